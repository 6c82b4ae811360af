//! Derives the indexes, leader epochs and producer state of a log from the batches that Kafka wrote.

use bytes::Bytes;

pub(crate) use super::producers::import::KafkaSnapshot;
use super::{
    EPOCH_FILE, checkpoint,
    cleaner::CHECKPOINT_FILE,
    epoch_cache::EpochCache,
    memory_index::{MemoryIndex, NewBatch, relative},
    partition_metadata,
    producers::import::ImportedProducers,
    scan::{BatchMetadata, is_crc_valid},
    segment::{FileKind, file_name},
    tiering::fillers,
};
use crate::{
    batch::BatchHeader,
    ids::{Epoch, Offset, Uuid},
};

/// Kafka's default. An index with any interval is valid.
const INDEX_INTERVAL_BYTES: u32 = 4096;

/// The names and contents of files in a partition's directory.
pub(super) type Files = Vec<(String, Vec<u8>)>;

/// Returns whether a whole batch has valid offsets and a valid checksum.
pub(crate) fn is_intact(batch: &[u8]) -> bool {
    BatchMetadata::read(batch).is_some() && is_crc_valid(batch)
}

/// A log whose batches arrive in order and without gaps.
#[derive(Debug)]
pub(crate) struct ImportedLog {
    end: Offset,
    segment_base: Offset,
    segment_bytes: u32,
    index: MemoryIndex,
    epochs: EpochCache,
    /// Kafka's checkpoint alone knows the epochs of records that compaction has removed.
    kafka_epochs: EpochCache,
    producers: ImportedProducers,
    has_fillers: bool,
}

impl ImportedLog {
    pub(crate) fn new(
        base: Offset,
        epoch_checkpoint: &[u8],
        snapshot: Option<KafkaSnapshot>,
        now_ms: i64,
    ) -> Self {
        let kafka_epochs = checkpoint::parse_epochs(epoch_checkpoint).unwrap_or_default();
        Self {
            end: base,
            segment_base: base,
            segment_bytes: 0,
            index: MemoryIndex::new(base),
            epochs: EpochCache::default(),
            kafka_epochs: EpochCache::from_entries(kafka_epochs),
            producers: ImportedProducers::new(base, snapshot, now_ms),
            has_fillers: false,
        }
    }

    pub(crate) const fn end(&self) -> Offset {
        self.end
    }

    pub(crate) const fn segment_base(&self) -> Offset {
        self.segment_base
    }

    /// Returns the next filler for the gap before `offset`, at which a batch has `next_epoch`. It lies within one epoch.
    pub(crate) fn filler(&self, offset: Offset, next_epoch: Epoch) -> Bytes {
        let mut starts = self.kafka_epochs.entries().iter().map(|it| it.1);
        let epoch_end = starts.find(|start| *start > self.end).unwrap_or(offset);
        let end = offset.min(epoch_end).min(self.end + i64::from(i32::MAX));

        // The checkpoint may be older than the log, so the batches on both sides bound it.
        let epoch = (self.kafka_epochs.epoch_for(self.end)).max(self.epochs.latest());
        fillers(
            epoch.map_or(next_epoch, |it| it.min(next_epoch)),
            self.end..end,
        )
    }

    /// Returns whether the indexes of the current segment can address a further batch.
    pub(crate) fn has_room(&self, header: BatchHeader<'_>) -> bool {
        let bytes = self.segment_bytes as usize + header.total_size();
        let last = header.last_offset().unwrap_or(Offset::MAX);
        i32::try_from(bytes).is_ok() && relative(self.segment_base, last).is_some()
    }

    pub(crate) fn append(&mut self, batch: &[u8]) {
        let facts = BatchMetadata::read(batch).expect("the batch is intact");
        assert_eq!(facts.base, self.end, "fillers close every gap");
        self.has_fillers |= BatchHeader::read(batch).is_ok_and(|it| it.count() == 0);
        let indexed = NewBatch {
            last: facts.last,
            position: self.segment_bytes,
            size: facts.size,
            max_timestamp: facts.max_timestamp,
        };
        self.index.on_batch(indexed, INDEX_INTERVAL_BYTES);
        self.epochs.assign(facts.epoch, facts.base);
        self.producers.append(self.segment_base, batch);
        self.segment_bytes += facts.size;
        self.end = facts.next();
    }

    /// Ends the current segment, and returns its indexes unless it is empty.
    pub(crate) fn roll(&mut self) -> Files {
        let base = std::mem::replace(&mut self.segment_base, self.end);
        let mut index = std::mem::replace(&mut self.index, MemoryIndex::new(self.end));
        if std::mem::take(&mut self.segment_bytes) == 0 {
            return Files::new();
        }

        index.finish();
        let (mut offsets, mut times) = (Vec::new(), Vec::new());
        (index.offsets().iter()).for_each(|entry| entry.encode(&mut offsets));
        (index.times().iter()).for_each(|entry| entry.encode(&mut times));
        vec![
            (file_name(base, FileKind::OffsetIndex), offsets),
            (file_name(base, FileKind::TimeIndex), times),
        ]
    }

    /// Returns the files that describe the whole log.
    pub(crate) fn finish(mut self, log_start: Offset, topic_id: Uuid) -> Files {
        self.epochs.truncate_from_start(log_start);
        let epochs = checkpoint::with_checksum(&checkpoint::encode_epochs(self.epochs.entries()));
        let id = partition_metadata::encode(topic_id);
        let mut files = vec![
            (partition_metadata::FILE_NAME.to_owned(), id.into()),
            (EPOCH_FILE.to_owned(), epochs.into()),
        ];

        // Its presence marks the log as compacted. Without entries, the next pass covers the whole log.
        if self.has_fillers {
            let empty = super::checksummed::encode(&[], 1);
            files.push((CHECKPOINT_FILE.to_owned(), empty.into()));
        }
        files.extend(self.producers.finish(self.end));
        files
    }
}
