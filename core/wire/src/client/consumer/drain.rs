//! Decodes buffered Fetch responses into record events, one batch at a time.

use bytes::Bytes;

use super::{
    ConsumeFault, ConsumedBatch, ConsumedRecord, Consumer, ConsumerConfig, ConsumerEvent, Position,
    isolation::AbortedFilter,
};
use crate::{
    batch::{BatchIter, BatchView, Record, Records, ScanFaultKind},
    client::Header,
    ids::{Offset, TopicPartition},
    time::Timestamp,
};

/// One partition's fetched batches that await delivery.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) partition: TopicPartition,
    pub(super) generation: u64,
    /// The batches not yet delivered.
    pub(super) bytes: Bytes,
    /// Whether the response had any record bytes.
    pub(super) had_bytes: bool,
    pub(super) fetch_offset: Offset,
    pub(super) high_watermark: Offset,
    /// The end of the partition at this isolation level.
    pub(super) end: Offset,
    pub(super) aborted: AbortedFilter,
}

/// The result of decoding one batch.
enum Step {
    Records(ConsumedBatch, usize),
    /// The batch has no records for the application.
    Skipped(Offset, usize),
    /// The size limit of the response truncated the batch.
    Truncated,
}

impl Consumer {
    /// Turns the next buffered batch into events. Returns whether it made progress.
    pub(super) fn drain(&mut self) -> bool {
        let Some(mut fetched) = self.fetched.pop_front() else {
            return false;
        };
        let current = self
            .assigned
            .get(&fetched.partition)
            .filter(|assigned| assigned.generation == fetched.generation);
        let Some(Position::At(position)) = current.map(|assigned| assigned.position) else {
            return true;
        };
        if fetched.bytes.is_empty() {
            self.drained(&fetched, position);
            return true;
        }
        match self.step(&mut fetched, position) {
            Ok(Step::Records(batch, size)) => {
                self.set_position(&fetched.partition, batch.next_offset);
                self.events.push_back(ConsumerEvent::Batch(batch));
                fetched.bytes = fetched.bytes.slice(size..);
                self.fetched.push_front(fetched);
            }
            Ok(Step::Skipped(next, size)) => {
                self.set_position(&fetched.partition, next);
                fetched.bytes = fetched.bytes.slice(size..);
                self.fetched.push_front(fetched);
            }
            Ok(Step::Truncated) => self.drained(&fetched, position),
            Err(fault) => self.stop(&fetched.partition, Some(position), fault),
        }
        true
    }

    fn set_position(&mut self, partition: &TopicPartition, next: Offset) {
        if let Some(assigned) = self.assigned.get_mut(partition) {
            assigned.position = Position::At(next);
        }
    }

    /// Makes the partition fetchable again once its buffered response is consumed.
    fn drained(&mut self, fetched: &Fetched, position: Offset) {
        let Some(assigned) = self.assigned.get_mut(&fetched.partition) else {
            return;
        };
        assigned.buffered = false;
        // Bytes that do not advance the position would be fetched forever.
        if position == fetched.fetch_offset && fetched.had_bytes {
            let fault = ConsumeFault::Corrupt(ScanFaultKind::Incomplete {
                have: fetched.bytes.len(),
                need: 0,
            });
            self.stop(&fetched.partition, Some(position), fault);
            return;
        }
        let at_end = position >= fetched.end;
        if at_end && assigned.reported_end != Some(position) {
            assigned.reported_end = Some(position);
            self.events.push_back(ConsumerEvent::EndOfPartition {
                partition: fetched.partition.clone(),
                offset: position,
            });
        }
    }

    fn step(&self, fetched: &mut Fetched, position: Offset) -> Result<Step, ConsumeFault> {
        let mut batches = BatchIter::new(&fetched.bytes, 0);
        if self.config.check_crcs {
            batches = batches.with_crc();
        }
        let batch = match batches.next() {
            Some(Ok(batch)) => batch,
            Some(Err(fault)) if !fault.kind.is_incomplete() => {
                return Err(ConsumeFault::Corrupt(fault.kind));
            }
            Some(Err(_)) | None => return Ok(Step::Truncated),
        };
        let header = batch.header();
        let size = batch.bytes().len();
        let next = header
            .next_offset()
            .filter(|_| header.last_offset_delta() >= 0);
        let next = next.ok_or(ConsumeFault::Malformed(crate::batch::RecordFault::Offset))?;
        let is_aborted = fetched.aborted.is_aborted(&batch, next);
        if is_aborted || next <= position || header.attributes().is_control() {
            return Ok(Step::Skipped(next.max(position), size));
        }
        let records = decode_records(&self.config, &fetched.bytes, &batch, |offset| {
            offset >= position
        })?;
        if records.is_empty() {
            return Ok(Step::Skipped(next, size));
        }
        let batch = ConsumedBatch {
            partition: fetched.partition.clone(),
            records,
            leader_epoch: header.partition_leader_epoch(),
            timestamp_type: header.attributes().timestamp_type(),
            next_offset: next,
            high_watermark: fetched.high_watermark,
        };
        Ok(Step::Records(batch, size))
    }
}

/// Returns the wanted records of a batch that lies in `whole`.
pub(super) fn decode_records(
    config: &ConsumerConfig,
    whole: &Bytes,
    batch: &BatchView<'_>,
    is_wanted: impl Fn(Offset) -> bool,
) -> Result<Vec<ConsumedRecord>, ConsumeFault> {
    let decompressed = Records::open(batch.bytes(), config.unpacked_bytes_max)
        .map_err(ConsumeFault::Unreadable)?;
    let mut records = Vec::new();
    for record in &decompressed {
        let record = record.map_err(ConsumeFault::Malformed)?;
        if is_wanted(record.offset) {
            records.push(owned(whole, &record));
        }
    }
    Ok(records)
}

/// Returns an owned record: slices of the response, or one copy if the batch was compressed.
fn owned(whole: &Bytes, record: &Record<'_>) -> ConsumedRecord {
    let field = |bytes: &[u8]| {
        if whole.as_ptr_range().contains(&bytes.as_ptr()) {
            whole.slice_ref(bytes)
        } else {
            Bytes::copy_from_slice(bytes)
        }
    };
    ConsumedRecord {
        offset: record.offset,
        timestamp: Timestamp::from_millis(record.timestamp),
        key: record.key.map(field),
        value: record.value.map(field),
        headers: record
            .headers
            .map(|header| Header {
                key: field(header.key),
                value: header.value.map(field),
            })
            .collect(),
    }
}
