//! Builds a batch of dead letters in Kafka's format.

use std::iter::Peekable;

use bytes::Bytes;

use crate::{
    batch::{
        BatchBuilder, BatchIter, BuildError, Compression, NewRecord, Record, RecordHeader, Records,
    },
    capacity::Capacity,
    ids::{Offset, TopicPartition},
    log::RECORDS_BYTES_MAX,
    planted::PlantedSet,
    share::Undeliverable,
};

/// What a batch may hold. The destination's limit may be below the one that this broker knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Content {
    #[default]
    Many,
    One,
    OneWithoutCopy,
}

pub(super) struct Letters<'a> {
    group: &'a str,
    source: &'a TopicPartition,
    timestamp: i64,
    bytes_max: usize,
    content: Content,
    builder: BatchBuilder,
    offsets: Vec<Offset>,
    planted: PlantedSet,
}

impl<'a> Letters<'a> {
    pub(super) fn new(
        group: &'a str,
        source: &'a TopicPartition,
        timestamp: i64,
        bytes_max: usize,
        content: Content,
        planted: PlantedSet,
    ) -> Self {
        Self {
            group,
            source,
            timestamp: timestamp.max(0),
            bytes_max,
            content,
            builder: BatchBuilder::new(Compression::None),
            offsets: Vec::new(),
            planted,
        }
    }

    /// Adds letters until the batch is full. `log` has all records that exist at the `due` offsets; the others get only headers.
    pub(super) fn fill(&mut self, due: impl Iterator<Item = Undeliverable>, log: &[u8]) {
        let (mut due, mut decompressed) = (due.peekable(), 0);
        for batch in BatchIter::new(log, 0).map_while(Result::ok) {
            if due
                .peek()
                .is_none_or(|next| Some(next.offset) >= batch.header().next_offset())
            {
                continue;
            }
            if decompressed > Capacity::DeadLetterBytes.size(self.planted)
                && !self.offsets.is_empty()
            {
                return Capacity::DeadLetterBytes.mark_full(self.planted);
            }
            let Ok(records) = Records::open(batch.bytes(), RECORDS_BYTES_MAX) else {
                continue;
            };
            decompressed += records.uncompressed_size();
            if !self.copy(&mut due, &records) {
                return;
            }
        }
        due.all(|it| self.add(it, None));
    }

    /// Returns whether there was room for all.
    fn copy(
        &mut self,
        due: &mut Peekable<impl Iterator<Item = Undeliverable>>,
        records: &Records<'_>,
    ) -> bool {
        for record in records.iter().map_while(Result::ok) {
            while let Some(next) = due.next_if(|it| it.offset <= record.offset) {
                if !self.add(next, Some(&record).filter(|it| it.offset == next.offset)) {
                    return false;
                }
            }
        }
        true
    }

    /// Returns whether there was room.
    fn add(&mut self, due: Undeliverable, original: Option<&Record<'_>>) -> bool {
        let [partition, offset, deliveries] = [
            self.source.partition.into(),
            due.offset,
            due.deliveries.into(),
        ]
        .map(|number| number.to_string());
        let cause = if due.is_rejected {
            "Offset rejected by client."
        } else {
            "Offset delivery count exceeded the threshold."
        };
        let headers = [
            ("__dlq.errors.topic", self.source.topic.as_str()),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", self.group),
            ("__dlq.errors.delivery.count", &deliveries),
            ("__dlq.errors.message", cause),
        ]
        .map(|(key, value)| RecordHeader {
            key: key.as_bytes(),
            value: Some(value.as_bytes()),
        });
        let (key, value) = original.map_or((None, None), |it| (it.key, it.value));
        let letter = NewRecord {
            timestamp: self.timestamp,
            key,
            value,
            headers: &headers,
        };
        let bytes_max = Capacity::DeadLetterBytes
            .size(self.planted)
            .min(self.bytes_max);
        let has_room = self.offsets.is_empty()
            || (self.content == Content::Many && self.builder.has_room_for(&letter, bytes_max));
        if !has_room || self.builder.append(&letter).is_err() {
            Capacity::DeadLetterBytes.mark_if_batches_fill(self.planted, self.builder.size());
            return false;
        }
        if self.offsets.is_empty() && original.is_some() && self.builder.size() > self.bytes_max {
            self.builder = BatchBuilder::new(Compression::None);
            return self.add(due, None);
        }
        self.offsets.push(due.offset);
        true
    }

    /// Returns the batch, and the offsets that it has letters for.
    pub(super) fn build(self) -> Result<(Bytes, Vec<Offset>), BuildError> {
        Ok((self.builder.build()?, self.offsets))
    }
}
