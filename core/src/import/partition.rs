//! Surveys one of Kafka's partitions, and writes it as Seedlog's.

use super::{
    Findings, ImportError, Progress,
    coordinators::Coordinators,
    disk::{Disk, Listing, Output},
    segments::{self, Segment},
    transactions::{OpenTransactions, Outcomes},
};
use crate::{
    batch::{BatchHeader, HEADER_SIZE, Marker},
    ids::{Epoch, Offset, TopicPartition, Uuid},
    log::{
        EPOCH_FILE,
        import::{ImportedLog, KafkaSnapshot},
        partition_metadata, segment_name,
    },
};

/// A smaller segment is not worth sharing.
const SHARED_BYTES_MIN: u64 = 1 << 20;
const WRITE_BYTES: usize = 4 << 20;
/// Bounds the fillers for a corrupt file name.
const GAP_MAX: Offset = 1 << 40;
/// The files of a partition and of a segment, each rounded up to a block.
const OVERHEAD_BYTES: u64 = 6 * 4096;
/// The two index entries for each 4 KiB of batches are about this fraction of them.
const BYTES_PER_INDEX_BYTE: u64 = 200;

/// What Kafka's metadata and checkpoints say about a partition.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) name: TopicPartition,
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: Epoch,
    pub(super) log_start: Offset,
    /// Only the records from this offset on may be torn.
    pub(super) flushed: Offset,
}

/// A segment with records. Its length is that of its valid batches.
#[derive(Debug)]
struct Part {
    segment: Segment,
    is_shared: bool,
}

#[derive(Debug)]
pub(super) struct Partition {
    known: Known,
    parts: Vec<Part>,
    /// The base offset of the first segment, which may lie below the log start offset.
    base: Offset,
    end: Offset,
    gaps: u64,
    /// The last batch ends below `end`.
    has_pending_gap: bool,
    last_epoch: Option<Epoch>,
    /// The largest timestamp of the first segment, which retention deletes first.
    oldest_ms: Option<i64>,
    open: OpenTransactions,
    /// The import appends these after `end`.
    markers: Vec<Marker>,
}

impl Partition {
    /// Reads every batch, and ends the log where Kafka's recovery would.
    pub(super) fn survey(
        disk: &mut dyn Disk,
        known: Known,
        coordinators: &mut Coordinators,
        progress: &mut Progress,
        findings: &mut Findings,
    ) -> Result<Self, ImportError> {
        let listing = Listing::read(disk, &known.name.to_string())?;
        let mut segments = segments::live(disk, &listing)?;
        let topic_id = listing.content(disk, partition_metadata::FILE_NAME)?;
        if partition_metadata::parse(&topic_id).is_some_and(|id| id != known.topic_id) {
            findings.note(format!(
                "{} belongs to a deleted topic of the same name, so the partition starts empty, as in Kafka",
                known.name
            ));
            let log_start = 0;
            return Ok(Self::empty(Known { log_start, ..known }, log_start));
        }
        let holds_start = segments.partition_point(|it| it.base <= known.log_start);
        segments.drain(..holds_start.saturating_sub(1));

        let base = segments.first().map_or(known.log_start, |it| it.base);
        let mut partition = Self::empty(known, base);
        partition.known.log_start = partition.known.log_start.max(base);
        for (index, segment) in segments.iter().enumerate() {
            let valid = partition.add(disk, segment, coordinators)?;
            progress.advance(disk, segment.len);
            if valid < segment.len {
                let later: u64 = segments[index..].iter().map(|it| it.len).sum();
                findings.note(format!(
                    "{} ends with a torn write, so its last {} bytes are left out, as in Kafka",
                    partition.known.name,
                    later - valid
                ));
                break;
            }
        }

        if partition.end < partition.known.log_start {
            let start = partition.known.log_start;
            return Ok(Self::empty(partition.known, start));
        }
        // Both brokers append to their last segment.
        if let Some(last) = partition.parts.last_mut() {
            last.is_shared = false;
        }
        Ok(partition)
    }

    fn empty(known: Known, offset: Offset) -> Self {
        Self {
            known,
            parts: Vec::new(),
            base: offset,
            end: offset,
            gaps: 0,
            has_pending_gap: false,
            last_epoch: None,
            oldest_ms: None,
            open: OpenTransactions::default(),
            markers: Vec::new(),
        }
    }

    /// Returns the length of the segment's valid batches.
    fn add(
        &mut self,
        disk: &mut dyn Disk,
        segment: &Segment,
        coordinators: &mut Coordinators,
    ) -> Result<u64, ImportError> {
        let corrupt = |what: String| {
            ImportError::new(format!(
                "{} is corrupt: {what}; restore it, or in Kafka delete its records with kafka-delete-records",
                segment.path
            ))
        };
        if !(0..GAP_MAX).contains(&(segment.base - self.end)) {
            return Err(corrupt(format!(
                "the segment before it ends at offset {}",
                self.end
            )));
        }

        let gaps_before = self.gaps;
        let begins_at_base = self.end == segment.base && !self.has_pending_gap;
        let valid = segment.read(disk, &mut |_, header, batch| {
            let epoch = Some(header.partition_leader_epoch());
            if epoch < self.last_epoch {
                let offset = header.base_offset();
                return Err(corrupt(format!(
                    "the leader epoch falls at offset {offset}"
                )));
            }
            if self.parts.is_empty() {
                self.oldest_ms = self.oldest_ms.max(Some(header.max_timestamp()));
            }
            self.gaps += u64::from(header.base_offset() > self.end);
            (self.last_epoch, self.end) = (epoch, header.next_offset().unwrap_or(self.end));
            self.open.on_batch(header);
            coordinators.check(self.known.name.topic.as_str(), &segment.path, header, batch)
        })?;
        // An empty segment moves the end too. The next batch then follows a gap.
        self.gaps += u64::from(self.end < valid.end);
        self.has_pending_gap = self.end < valid.end || self.has_pending_gap && valid.len == 0;
        self.end = valid.end;
        if valid.len < segment.len && valid.end < self.known.flushed {
            let position = valid.len;
            return Err(corrupt(format!("the batch at byte {position} is invalid")));
        }

        // Seedlog's copy of any other segment has fillers, another name or another length.
        let is_unchanged = begins_at_base && self.gaps == gaps_before && valid.len == segment.len;
        let is_shared = is_unchanged
            && segment.path.ends_with(".log")
            && segment.len >= SHARED_BYTES_MIN
            && disk.can_share(&segment.path);
        if valid.len > 0 {
            let segment = Segment {
                len: valid.len,
                ..segment.clone()
            };
            self.parts.push(Part { segment, is_shared });
        }
        Ok(valid.len)
    }

    pub(super) fn add_missing_markers(&mut self, outcomes: &Outcomes, findings: &mut Findings) {
        self.markers = outcomes.missing(&self.open);
        for marker in &self.markers {
            let outcome = if marker.is_commit {
                "committed"
            } else {
                "aborted"
            };
            findings.note(format!(
                "Kafka {outcome} a transaction of producer {} without a marker in {}, so the import adds one",
                marker.producer_id, self.known.name
            ));
        }
    }

    pub(super) const fn known(&self) -> &Known {
        &self.known
    }

    pub(super) const fn end(&self) -> Offset {
        self.end + self.markers.len() as Offset
    }

    /// Returns an epoch that is not below any record's.
    pub(super) fn leader_epoch(&self) -> Epoch {
        (self.last_epoch.into_iter()).fold(self.known.leader_epoch, Epoch::max)
    }

    pub(super) fn oldest_ms(&self) -> Option<i64> {
        self.oldest_ms.filter(|ms| *ms >= 0)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.parts.iter().map(|it| it.segment.len).sum()
    }

    pub(super) fn shared_bytes(&self) -> u64 {
        let shared = self.parts.iter().filter(|it| it.is_shared);
        shared.map(|it| it.segment.len).sum()
    }

    pub(super) fn needed_bytes(&self) -> u64 {
        let files = (1 + self.parts.len() as u64) * OVERHEAD_BYTES;
        let added = self.gaps * HEADER_SIZE as u64 + self.bytes() / BYTES_PER_INDEX_BYTE;
        self.bytes() - self.shared_bytes() + added + files
    }

    pub(super) fn write(
        &self,
        disk: &mut dyn Disk,
        output: &mut Output,
        now_ms: i64,
        progress: &mut Progress,
    ) -> Result<(), ImportError> {
        let dir = self.known.name.to_string();
        output.create_dir(disk, &dir)?;
        let mut writer = Writer {
            dir: &dir,
            log: self.begin_log(disk, &dir, now_ms)?,
            output,
            buffer: Vec::new(),
            written: 0,
            is_shared: false,
        };

        for Part { segment, is_shared } in &self.parts {
            writer.finish_segment(disk)?;
            writer.is_shared = *is_shared;
            if *is_shared {
                assert_eq!(
                    writer.log.end(),
                    segment.base,
                    "a shared file keeps its name"
                );
                writer.output.share(disk, &segment.path)?;
            }
            let valid = segment.read(disk, &mut |disk, header, batch| {
                writer.fill(disk, header.base_offset(), header.partition_leader_epoch())?;
                writer.append(disk, header, batch)
            })?;
            if valid.len != segment.len {
                return Err(ImportError::changed(&segment.path));
            }
            progress.advance(disk, segment.len);
        }

        // Compaction may have removed the last records, whose offsets must not be used again.
        writer.fill(disk, self.end, self.leader_epoch())?;
        for marker in &self.markers {
            let mut batch = marker.to_batch(now_ms);
            let fits = batch.assign(writer.log.end(), self.leader_epoch());
            assert!(fits, "no log reaches the largest offset");
            writer.append(disk, batch.header(), &batch.to_bytes())?;
        }
        writer.finish_segment(disk)?;
        let mut files = writer.log.finish(self.known.log_start, self.known.topic_id);
        files.extend((self.base == self.end).then(|| (segment_name(self.end), Vec::new())));
        (files.iter()).try_for_each(|(name, content)| {
            output.write(disk, &format!("{dir}/{name}"), 0, content)
        })
    }

    /// Loads Kafka's leader epochs, and the producer snapshot from which Kafka would replay.
    fn begin_log(
        &self,
        disk: &mut dyn Disk,
        dir: &str,
        now_ms: i64,
    ) -> Result<ImportedLog, ImportError> {
        let listing = Listing::read(disk, dir)?;
        let mut snapshot = None;
        for (name, _) in listing.files().rev() {
            let offset = name
                .strip_suffix(".snapshot")
                .and_then(|it| it.parse().ok());
            if let Some(offset) = offset.filter(|it| (self.base..=self.end).contains(it))
                && snapshot.is_none()
                && self.end > 0
            {
                snapshot = KafkaSnapshot::decode(&listing.content(disk, name)?, offset);
            }
        }
        let epochs = listing.content(disk, EPOCH_FILE)?;
        Ok(ImportedLog::new(self.base, &epochs, snapshot, now_ms))
    }
}

/// Writes the batches of a log into segments.
struct Writer<'a> {
    dir: &'a str,
    log: ImportedLog,
    output: &'a mut Output,
    /// The unwritten end of the current segment, and the length before it.
    buffer: Vec<u8>,
    written: u64,
    is_shared: bool,
}

impl Writer<'_> {
    /// Closes the gap before `offset`, at which the next batch has `epoch`.
    fn fill(
        &mut self,
        disk: &mut dyn Disk,
        offset: Offset,
        epoch: Epoch,
    ) -> Result<(), ImportError> {
        while self.log.end() < offset {
            let filler = self.log.filler(offset, epoch);
            let header = BatchHeader::read(&filler).expect("a filler is a batch");
            self.append(disk, header, &filler)?;
        }
        Ok(())
    }

    fn append(
        &mut self,
        disk: &mut dyn Disk,
        header: BatchHeader<'_>,
        batch: &[u8],
    ) -> Result<(), ImportError> {
        if !self.log.has_room(header) {
            assert!(!self.is_shared, "a segment of Kafka's fits as it is");
            self.finish_segment(disk)?;
        }
        self.log.append(batch);
        if !self.is_shared {
            self.buffer.extend_from_slice(batch);
        }
        if self.buffer.len() >= WRITE_BYTES {
            self.flush(disk)?;
        }
        Ok(())
    }

    fn flush(&mut self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        if !self.buffer.is_empty() {
            let path = format!("{}/{}", self.dir, segment_name(self.log.segment_base()));
            self.output.write(disk, &path, self.written, &self.buffer)?;
            self.written += self.buffer.len() as u64;
            self.buffer.clear();
        }
        Ok(())
    }

    fn finish_segment(&mut self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        self.flush(disk)?;
        self.written = 0;
        for (name, content) in self.log.roll() {
            (self.output).write(disk, &format!("{}/{name}", self.dir), 0, &content)?;
        }
        Ok(())
    }
}
