//! One partition of the model source. Deleted batches stay in memory below the log start.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::{
    batch::{Batch, BatchBuilder, BatchHeader, Compression, NewRecord, ProducerState, Records},
    ids::Epoch,
};

use crate::{
    clock::Clock,
    linking::{BatchKind, Record, SourceBatch},
    time::SimTime,
};

/// Above those of this cluster, whose transactions a mirrored one would therefore fence.
const TRANSACTION_EPOCH: u8 = 200;

#[derive(Debug)]
struct Stored {
    batch: SourceBatch,
    sequence: i32,
    at: SimTime,
    /// When the cleaner may remove its tombstones, or the marker that it is.
    horizon: Option<SimTime>,
}

#[derive(Debug, Default)]
pub(super) struct SourceLog {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) leader: i32,
    /// A new leader's high watermark, and until when it has it.
    pub(super) stale: (i64, SimTime),
    batches: Vec<Stored>,
    /// Each leader epoch with its first offset; empty if the source has none.
    epochs: Vec<(i32, i64)>,
    sequences: BTreeMap<i64, i32>,
    /// The cleaner has relied on the batches below this offset.
    cleaned_end: i64,
    pub(super) fetched_end: i64,
}

impl SourceLog {
    pub(super) fn new(start: i64, leader: i32, epoch: Option<i32>) -> Self {
        Self {
            start,
            end: start,
            leader,
            epochs: Vec::from_iter(epoch.map(|it| (it, start))),
            ..Self::default()
        }
    }

    pub(super) fn append(
        &mut self,
        at: SimTime,
        producer: i64,
        kind: BatchKind,
        records: &[Record],
    ) -> SourceBatch {
        let offsets = self.end..self.end + records.len().max(1) as i64;
        self.end = offsets.end;
        let next = self.sequences.entry(producer).or_default();
        let sequence = if producer < 0 || records.is_empty() {
            -1
        } else {
            *next
        };
        *next += records.len() as i32;
        let records = offsets.clone().zip(records.iter().copied()).collect();
        let batch = SourceBatch {
            offsets,
            epoch: self.epoch(),
            producer,
            kind,
            records,
        };
        self.batches.push(Stored {
            batch: batch.clone(),
            sequence,
            at,
            horizon: None,
        });
        batch
    }

    pub(super) fn elect(&mut self, leader: i32) {
        self.leader = leader;
        if let Some(&(epoch, _)) = self.epochs.last() {
            self.epochs.retain(|(_, first)| *first < self.end);
            self.epochs.push((epoch + 1, self.end));
        }
    }

    /// Returns the end of the log without up to `count` of its last batches.
    pub(super) fn end_without(&self, count: usize) -> i64 {
        let ends = self
            .batches
            .iter()
            .rev()
            .take(count + 1)
            .map(|it| it.batch.offsets.end);
        ends.filter(|end| *end >= self.start.max(self.cleaned_end))
            .min()
            .unwrap_or(self.end)
    }

    pub(super) fn truncate(&mut self, to: i64) {
        self.batches.retain(|it| it.batch.offsets.end <= to);
        self.end = to;
    }

    /// Returns whether a batch is gone that was never fetched.
    pub(super) fn trim(&mut self, to: i64) -> bool {
        let unfetched = self.fetched_end.max(self.start) + 1..=to;
        self.start = to;
        self.batches
            .iter()
            .any(|it| unfetched.contains(&it.batch.offsets.end))
    }

    /// Cleans all batches before the last one and the first open transaction, as Kafka does.
    pub(super) fn compact(&mut self, now: SimTime, retention_ms: u64) {
        let fate = |at: usize| {
            self.batches[at]
                .batch
                .is_committed(self.batches[at..].iter().map(|it| &it.batch))
        };
        let fates = Vec::from_iter((0..self.batches.len().saturating_sub(1)).map_while(fate));
        let committed = self
            .batches
            .iter()
            .zip(&fates)
            .filter(|(_, is_committed)| **is_committed);
        let latest = BTreeMap::from_iter(
            committed
                .flat_map(|(it, _)| &it.batch.records)
                .map(|(offset, it)| (it.key, *offset)),
        );
        let (mut fates, mut with_records) = (fates.iter(), BTreeSet::new());
        self.batches.retain_mut(|Stored { batch, horizon, .. }| {
            if fates.next().is_none() || batch.is_marker() && with_records.remove(&batch.producer) {
                return true;
            }
            let is_young = now <= *horizon.get_or_insert_with(|| now.plus_millis(retention_ms));
            batch.records.retain(|offset, it| {
                latest.get(&it.key) == Some(offset) && (is_young || it.value.is_some())
            });
            if !batch.records.is_empty() {
                with_records.insert(batch.producer);
            }
            !batch.records.is_empty() || batch.is_marker() && is_young
        });
        self.cleaned_end = self.end;
    }

    /// Returns one whole batch if there is any, and may end within a later one.
    pub(super) fn read(&mut self, now: SimTime, offset: i64, bytes_max: usize) -> Vec<u8> {
        let (mut bytes, limit) = (Vec::new(), self.high_watermark(now));
        let first = self
            .batches
            .partition_point(|it| it.batch.offsets.end <= offset);
        for stored in self.batches[first..]
            .iter()
            .take_while(|it| it.batch.offsets.end <= limit)
        {
            let whole = bytes.len();
            bytes.extend_from_slice(&stored.encode());
            if whole > 0 && bytes.len() > bytes_max {
                bytes.truncate(bytes_max.max(whole));
                break;
            }
            self.fetched_end = self.fetched_end.max(stored.batch.offsets.end);
        }
        bytes
    }

    pub(super) fn high_watermark(&self, now: SimTime) -> i64 {
        if now < self.stale.1 {
            self.stale.0.clamp(self.start, self.end)
        } else {
            self.end
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epochs.last().map_or(-1, |(epoch, _)| *epoch)
    }

    /// Returns the result of OffsetForLeaderEpoch.
    pub(super) fn epoch_end(&self, epoch: i32) -> (i32, i64) {
        let floor = self
            .epochs
            .iter()
            .rfind(|it| it.0 <= epoch)
            .map_or(epoch, |it| it.0);
        match self.epochs.iter().find(|it| it.0 > epoch) {
            Some((_, first)) => (floor, self.start.max(*first)),
            None if floor == epoch => (epoch, self.end),
            None => (-1, -1),
        }
    }

    /// Returns the producers with an open transaction.
    pub(super) fn open(&self) -> Vec<i64> {
        let last = |id: i64| {
            self.batches
                .iter()
                .rfind(|it| it.batch.producer == id)
                .map(|it| it.batch.kind)
        };
        self.sequences
            .keys()
            .copied()
            .filter(|id| last(*id) == Some(BatchKind::Transactional))
            .collect()
    }
}

impl Stored {
    fn encode(&self) -> Bytes {
        let (batch, timestamp) = (&self.batch, Clock::new(0).read(self.at).wall.as_millis());
        let (base, is_transactional) = (batch.offsets.start, batch.kind != BatchKind::Plain);
        let producer_epoch = if is_transactional {
            TRANSACTION_EPOCH.into()
        } else {
            batch.producer.min(0) as i16
        };
        let mut builder = BatchBuilder::new(Compression::None)
            .base_offset(base)
            .leader_epoch(Epoch(batch.epoch))
            .producer(ProducerState {
                producer_id: batch.producer,
                producer_epoch,
                base_sequence: self.sequence,
            })
            .transactional(is_transactional)
            .control(batch.is_marker());
        let mut append = |offset: i64, key: &[u8], value: Option<&[u8]>| {
            let record = NewRecord {
                timestamp,
                key: Some(key),
                value,
                headers: &[],
            };
            builder
                .append_at((offset - base) as i32, &record)
                .expect("a small record");
        };
        if batch.is_marker() {
            append(
                base,
                &[0, 0, 0, (batch.kind == BatchKind::Commit).into()],
                Some(&[0, 0, 0, 0, 0, TRANSACTION_EPOCH]),
            );
        }
        for (offset, record) in &batch.records {
            append(
                *offset,
                &record.key.to_be_bytes(),
                record
                    .value
                    .map(u64::to_be_bytes)
                    .as_ref()
                    .map(|it| &it[..]),
            );
        }
        builder
            .extend_to((batch.offsets.end - 1 - base) as i32)
            .expect("its records lie within it");
        self.with_horizon(builder.build().expect("the cleaner drops empty batches"))
    }

    /// Kafka's cleaner writes the delete horizon into a batch that has a tombstone or is a marker, which changes its bytes.
    fn with_horizon(&self, encoded: Bytes) -> Bytes {
        let has_tombstone = self.batch.records.values().any(|it| it.value.is_none());
        let Some(horizon) = self
            .horizon
            .filter(|_| has_tombstone || self.batch.is_marker())
        else {
            return encoded;
        };
        let header = BatchHeader::read(&encoded).expect("it was just built");
        let records = Records::open(&encoded, encoded.len()).expect("it was just built");
        let horizon_ms = Clock::new(0).read(horizon).wall.as_millis();
        let batch = Batch::retaining(header, records.iter().flatten(), Some(horizon_ms));
        batch.expect("it has a record").to_bytes()
    }
}
