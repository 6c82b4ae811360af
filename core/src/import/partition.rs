//! Surveys one of Kafka's partitions, and writes it as Seedlog's.

use std::ops::Range;

use super::{
    Findings, ImportError, Progress,
    coordinators::Coordinators,
    disk::{Disk, Listing, Output},
    findings::Difference::MissingRecords,
    rewrites::Rewrites,
    segments::{self, Segment, Valid, Visit},
    transactions::OpenTransactions,
};
use crate::{
    batch::{Batch, BatchHeader, HEADER_SIZE},
    ids::{Epoch, Offset, TopicPartition, Uuid},
    log::{
        EPOCH_FILE, checkpoint,
        import::{ImportedLog, KafkaSnapshot},
        segment_name,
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
    pub(super) created_ms: i64,
    /// When it lost its leader, if it has none.
    pub(super) leaderless_ms: Option<i64>,
    pub(super) log_start: Offset,
    /// The log has reached this offset. Only the records after it may be torn, and only if Kafka was killed.
    pub(super) reached: Offset,
    pub(super) is_checkpointed: bool,
    pub(super) is_clean: bool,
    /// Compaction may have left gaps below this offset.
    pub(super) compacted_until: Offset,
}

/// A segment with records. Its length is that of its valid batches.
#[derive(Debug)]
struct Part {
    segment: Segment,
    end: Offset,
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
    /// The first gap that neither compaction nor a reported corruption explains, and the number of such gaps.
    unexplained: Option<(Range<Offset>, u64)>,
    /// Gaps below this offset are explained.
    explained_until: Offset,
    /// Kafka's producer snapshots may describe records that are missing.
    is_whole: bool,
    /// The largest timestamps of the first batch, and of the first segment, which retention deletes first.
    first_ms: Option<i64>,
    oldest_ms: Option<i64>,
    open: OpenTransactions,
    rewrites: Rewrites,
    /// The import appends these after `end`. Each has one record.
    appended: Vec<Batch>,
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
        let holds_start = segments.partition_point(|it| it.base <= known.log_start);
        segments.drain(..holds_start.saturating_sub(1));

        let base = segments.first().map_or(known.log_start, |it| it.base);
        let mut partition = Self::empty(known, base);
        partition.check_start(disk, &listing, findings)?;
        partition.known.log_start = partition.known.log_start.max(base);
        'log: for (index, segment) in segments.iter().enumerate() {
            let next_base = segments.get(index + 1).map(|it| it.base);
            let mut rest = Some(segment.clone());
            while let Some(piece) = rest.take() {
                let valid = partition.add(disk, &piece, coordinators)?;
                if valid.len == piece.len
                    || next_base.is_none_or(|it| it == valid.end)
                        && piece.is_padded(disk, valid.len)?
                {
                    break;
                } else if partition.is_torn(disk, &piece, valid, findings)? {
                    break 'log;
                }
                let indexed = piece.indexed(disk, &listing)?;
                rest = piece.after(disk, valid, &indexed)?;
                let resumed = rest.as_ref().map(|it| it.base).or(next_base);
                partition.skip_invalid(disk, (&piece, valid), resumed, findings)?;
            }
            progress.advance(disk, segment.len);
        }
        partition.open.finish();
        partition.check_end(&listing, findings);

        if partition.end < partition.known.log_start {
            let start = partition.known.log_start;
            return Ok(Self::empty(partition.known, start));
        }
        // Both brokers append to their last segment.
        if let Some(last) = partition.parts.last_mut() {
            last.is_shared = false;
        }
        partition.unshare_rewritten();
        Ok(partition)
    }

    pub(super) fn empty(known: Known, offset: Offset) -> Self {
        Self {
            explained_until: known.log_start.max(known.compacted_until),
            known,
            parts: Vec::new(),
            base: offset,
            end: offset,
            gaps: 0,
            has_pending_gap: false,
            unexplained: None,
            is_whole: true,
            first_ms: None,
            oldest_ms: None,
            open: OpenTransactions::default(),
            rewrites: Rewrites::default(),
            appended: Vec::new(),
        }
    }

    /// Returns how far the segment's valid batches reach.
    fn add(
        &mut self,
        disk: &mut dyn Disk,
        segment: &Segment,
        coordinators: &mut Coordinators,
    ) -> Result<Valid, ImportError> {
        if !(0..GAP_MAX).contains(&(segment.base - self.end)) {
            return Err(ImportError::new(format!(
                "{} does not continue the segment before it, which ends at offset {}; restore both, or move the wrong one and its \
                 indexes out of the directory",
                segment.path, self.end
            )));
        }

        let gaps_before = self.gaps;
        let begins_at_base = self.end == segment.base && !self.has_pending_gap;
        let valid = segment.read(disk, &mut |_, header, batch| {
            if self.parts.is_empty() {
                self.first_ms.get_or_insert_with(|| header.max_timestamp());
                self.oldest_ms = self.oldest_ms.max(Some(header.max_timestamp()));
            }
            self.skip_to(header.base_offset());
            self.end = header.next_offset().unwrap_or(self.end);
            self.open.on_batch(header);
            self.rewrites.on_batch(header);
            coordinators.check(&self.known.name, &segment.path, header, batch)
        })?;
        // An empty segment moves the end too. The next batch then follows a gap.
        let is_empty = valid.len == segment.start;
        self.has_pending_gap = self.end < valid.end || self.has_pending_gap && is_empty;
        self.skip_to(valid.end);

        // Seedlog's copy of any other segment has fillers, another name or another length.
        let is_unchanged = begins_at_base && self.gaps == gaps_before && valid.len == segment.len;
        let is_shared = is_unchanged
            && segment.start == 0
            && segment.path.ends_with(".log")
            && segment.len >= SHARED_BYTES_MIN
            && disk.can_share(&segment.path);
        if !is_empty {
            let segment = Segment {
                len: valid.len,
                ..segment.clone()
            };
            self.parts.push(Part {
                segment,
                end: valid.end,
                is_shared,
            });
        }
        Ok(valid)
    }

    /// Moves the end over offsets without records.
    fn skip_to(&mut self, offset: Offset) {
        if self.end.max(self.explained_until) < offset {
            let gap = self.end.max(self.known.log_start)..offset;
            self.unexplained.get_or_insert((gap, 0)).1 += 1;
        }
        self.gaps += u64::from(self.end < offset);
        self.end = offset;
    }

    /// Returns whether the log ends at an invalid batch that no client can have seen.
    fn is_torn(
        &self,
        disk: &mut dyn Disk,
        segment: &Segment,
        valid: Valid,
        findings: &mut Findings,
    ) -> Result<bool, ImportError> {
        if valid.end >= self.known.log_start
            && let Some(error) = segment.unsupported(disk, valid.len)?
        {
            return Err(error);
        }
        let is_torn = !self.known.is_clean && valid.end >= self.known.reached;
        if is_torn {
            findings.note(format!(
                "{} ends with a torn write at offset {}, which is left out, as in Kafka",
                self.known.name, valid.end
            ));
        }
        Ok(is_torn)
    }

    /// Reports the invalid batches before the offset `resumed`, unless Kafka has deleted their records.
    fn skip_invalid(
        &mut self,
        disk: &mut dyn Disk,
        (segment, valid): (&Segment, Valid),
        resumed: Option<Offset>,
        findings: &mut Findings,
    ) -> Result<(), ImportError> {
        let end = resumed.unwrap_or(self.known.reached);
        self.explained_until = self.explained_until.max(end);
        if end.max(valid.end + 1) <= self.known.log_start {
            return Ok(());
        } else if let Some(error) = segment.unsupported(disk, valid.len)? {
            return Err(error);
        }

        let (path, position) = (&segment.path, valid.len);
        let mut what = format!("{path} is corrupt: the batch at byte {position} is invalid");
        let first = valid.end.max(self.known.log_start);
        if first < end {
            what += &format!(", so {} are missing", offsets(&(first..end)));
        }
        self.report_missing(&what, findings);
        Ok(())
    }

    /// Finds missing first segments. When retention deletes one, Kafka also moves the start of the first leader epoch.
    fn check_start(
        &self,
        disk: &mut dyn Disk,
        listing: &Listing,
        findings: &mut Findings,
    ) -> Result<(), ImportError> {
        let epochs = checkpoint::parse_epochs(&listing.content(disk, EPOCH_FILE)?);
        let first = epochs.ok().and_then(|it| Some(it.first()?.1));
        let start = first.unwrap_or(self.base).max(self.known.log_start);
        if start < self.base {
            let (name, missing) = (&self.known.name, offsets(&(start..self.base)));
            let what = format!("{name} lacks its first segments: {missing} are missing");
            findings.differ(MissingRecords, &what);
        }
        Ok(())
    }

    /// Reports the gaps and a missing end. Offsets that clients have seen are not used again.
    fn check_end(&mut self, listing: &Listing, findings: &mut Findings) {
        let (name, reached) = (self.known.name.clone(), self.known.reached);
        if let Some((gap, count)) = self.unexplained.take() {
            let mut what = format!("{name} is not compacted, but {} are missing", offsets(&gap));
            if count > 1 {
                what += &format!(", in the first of {count} gaps");
            }
            self.report_missing(&what, findings);
        }

        // Nothing else shows that a compacted log lacks a segment.
        for base in segments::only_indexed(listing) {
            if base > self.base.max(self.known.log_start) {
                let what = format!("{name}/{} is missing", segment_name(base));
                self.report_missing(&what, findings);
            }
        }
        for offsets in segments::emptied(listing) {
            if offsets.end > self.known.log_start && offsets.start < self.known.compacted_until {
                let what = format!("{name}/{} has been emptied", segment_name(offsets.start));
                self.report_missing(&what, findings);
            }
        }

        let end = self.end.max(self.known.log_start);
        if end < reached {
            let cause = match self.known.is_clean {
                true => "",
                false => ", perhaps since a power failure",
            };
            let missing = offsets(&(end..reached));
            let what =
                format!("{name} ends below Kafka's checkpoint: {missing} are missing{cause}");
            self.report_missing(&what, findings);
            if reached - self.end < GAP_MAX {
                self.skip_to(reached);
            }
        }
    }

    fn report_missing(&mut self, what: &str, findings: &mut Findings) {
        self.is_whole = false;
        findings.differ(MissingRecords, what);
    }

    fn unshare_rewritten(&mut self) {
        for part in &mut self.parts {
            part.is_shared &= !self.rewrites.affects(part.segment.base, part.end);
        }
    }

    /// Removes the records of the batches with these base offsets.
    pub(super) fn empty_batches(&mut self, offsets: &[Offset]) {
        self.rewrites.empty(offsets);
        self.unshare_rewritten();
    }

    /// Adds a batch of one record after Kafka's.
    pub(super) fn append(&mut self, batch: Batch) {
        self.appended.push(batch);
    }

    /// Leaves out all of Kafka's batches.
    pub(super) fn clear(&mut self) {
        let known = Known {
            log_start: self.end,
            leader_epoch: self.leader_epoch(),
            ..self.known.clone()
        };
        *self = Self::empty(known, self.end);
    }

    /// Visits Kafka's batches again.
    pub(super) fn read(
        &self,
        disk: &mut dyn Disk,
        visit: &mut Visit<'_>,
    ) -> Result<(), ImportError> {
        (self.parts.iter()).try_for_each(|part| part.segment.read(disk, visit).map(drop))
    }

    pub(super) const fn open(&self) -> &OpenTransactions {
        &self.open
    }

    pub(super) const fn changes_epochs(&self) -> bool {
        self.rewrites.changes_epochs()
    }

    pub(super) const fn known(&self) -> &Known {
        &self.known
    }

    pub(super) const fn end(&self) -> Offset {
        self.end + self.appended.len() as Offset
    }

    /// Returns an epoch that is not below any record's.
    pub(super) fn leader_epoch(&self) -> Epoch {
        (self.rewrites.highest_epoch().into_iter()).fold(self.known.leader_epoch, Epoch::max)
    }

    pub(super) const fn first_ms(&self) -> Option<i64> {
        self.first_ms
    }

    pub(super) fn oldest_ms(&self) -> Option<i64> {
        self.oldest_ms.filter(|ms| *ms >= 0)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.parts.iter().map(|it| it.segment.bytes()).sum()
    }

    pub(super) fn shared_bytes(&self) -> u64 {
        let shared = self.parts.iter().filter(|it| it.is_shared);
        shared.map(|it| it.segment.len).sum()
    }

    pub(super) fn needed_bytes(&self) -> u64 {
        let files = (1 + self.parts.len() as u64) * OVERHEAD_BYTES;
        let added = self.gaps * HEADER_SIZE as u64 + self.bytes() / BYTES_PER_INDEX_BYTE;
        let appended: usize = self.appended.iter().map(Batch::size).sum();
        self.bytes() - self.shared_bytes() + added + appended as u64 + files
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

        for Part {
            segment, is_shared, ..
        } in &self.parts
        {
            writer.finish_segment(disk)?;
            writer.is_shared = *is_shared;
            if *is_shared {
                assert_eq!(
                    writer.log.end(),
                    segment.base,
                    "a shared file keeps its name"
                );
                writer.is_shared = writer.output.share(disk, &segment.path)?;
            }
            let valid = segment.read(disk, &mut |disk, header, batch| {
                let rewritten = self.rewrites.apply(header, batch);
                assert!(
                    rewritten.is_none() || !writer.is_shared,
                    "a shared file does not change"
                );
                let batch = rewritten.as_deref().unwrap_or(batch);
                let header = BatchHeader::read(batch).expect("the batch is intact");
                writer.fill(disk, header.base_offset(), header.partition_leader_epoch())?;
                writer.append(disk, header, batch)
            })?;
            if valid.len != segment.len {
                return Err(ImportError::changed(&segment.path));
            }
            progress.advance(disk, segment.bytes());
        }

        // Compaction may have removed the last records, whose offsets must not be used again.
        writer.fill(disk, self.end, self.leader_epoch())?;
        for mut batch in self.appended.iter().cloned() {
            let fits = batch.assign(writer.log.end(), self.leader_epoch());
            assert!(fits, "no log reaches the largest offset");
            writer.append(disk, batch.header(), &batch.to_bytes())?;
        }
        writer.finish_segment(disk)?;
        let mut files = writer.log.finish(self.known.log_start, self.known.topic_id);
        files.extend((self.base == self.end()).then(|| (segment_name(self.end), Vec::new())));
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
                && self.is_whole
            {
                snapshot = KafkaSnapshot::decode(&listing.content(disk, name)?, offset);
            }
        }
        let epochs = listing.content(disk, EPOCH_FILE)?;
        Ok(ImportedLog::new(self.base, &epochs, snapshot, now_ms))
    }
}

fn offsets(range: &Range<Offset>) -> String {
    format!("offsets {} to {}", range.start, range.end - 1)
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
