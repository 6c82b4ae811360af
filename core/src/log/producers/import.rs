//! Derives the producer files of a log that Kafka wrote.
//!
//! The aborted transactions come from the batches, since Kafka's `.txnindex` has no checksum and may be stale. The producers come
//! from Kafka's last snapshot and the batches after it: only the snapshot knows those whose batches are deleted, or that have expired.

use super::{
    aborted::{AbortedIndex, IndexFile},
    is_tracked, snapshot,
    store::{INDEX, MARKER, SNAPSHOT},
    table::ProducerTable,
};
use crate::{
    batch::{BatchHeader, HEADER_SIZE, Marker},
    ids::Offset,
    log::import::Files,
};

/// The state of the producers below an offset.
#[derive(Debug)]
pub(crate) struct KafkaSnapshot {
    offset: Offset,
    table: ProducerTable,
}

impl KafkaSnapshot {
    /// Returns `None` if the file is corrupt.
    pub(crate) fn decode(file: &[u8], offset: Offset) -> Option<Self> {
        let (table, _) = snapshot::decode(file, offset)?;
        Some(Self { offset, table })
    }
}

#[derive(Debug)]
pub(in crate::log) struct ImportedProducers {
    base: Offset,
    table: ProducerTable,
    aborted: AbortedIndex,
    /// Replaces the table once the batches have reached its offset.
    snapshot: Option<KafkaSnapshot>,
    is_used: bool,
    now_ms: i64,
}

impl ImportedProducers {
    pub(in crate::log) fn new(base: Offset, snapshot: Option<KafkaSnapshot>, now_ms: i64) -> Self {
        Self {
            base,
            table: ProducerTable::default(),
            aborted: AbortedIndex::default(),
            snapshot,
            is_used: false,
            now_ms,
        }
    }

    fn reach(&mut self, offset: Offset) {
        if let Some(snapshot) = self.snapshot.take_if(|it| it.offset <= offset) {
            self.table = snapshot.table;
        }
    }

    /// Applies a batch of the segment that starts at `segment`.
    pub(in crate::log) fn append(&mut self, segment: Offset, batch: &[u8]) {
        let Some(header) = BatchHeader::read(batch).ok().filter(|it| is_tracked(*it)) else {
            return;
        };
        self.reach(header.base_offset());
        self.is_used = true;

        let marker = Marker::read(header, &batch[HEADER_SIZE..]);
        if let Some(aborted) = self.table.apply(header, marker, self.now_ms) {
            self.aborted.push(segment, aborted);
        }
        // The only replica has committed all that it has.
        self.table.unstable.on_high_watermark(Offset::MAX);
        self.table.evict();
    }

    pub(in crate::log) fn finish(mut self, end: Offset) -> Files {
        self.reach(end);
        if !self.is_used && self.table.iter().len() == 0 {
            return Files::new();
        }

        let indexes = self.aborted.files();
        let digests = Vec::from_iter(indexes.iter().map(IndexFile::digest));
        let content = snapshot::with_offset(&snapshot::encode(&self.table, &digests), end);
        let mut files = vec![
            (format!("{:020}{MARKER}", self.base), Vec::new()),
            (format!("{end:020}{SNAPSHOT}"), content.into()),
        ];
        for index in indexes {
            let name = format!("{:020}{INDEX}", index.digest().base);
            files.push((name, index.content().into()));
        }
        files
    }
}
