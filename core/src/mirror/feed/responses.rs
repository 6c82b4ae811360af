//! Judges the source's responses for one partition. Nothing is appended or deleted before the source has passed every check.

use super::{Feed, Stage};
use crate::{
    batch::{Batch, BatchHeader},
    ids::Offset,
    mirror::{Host, batches},
    planted::Planted,
    protocol::{
        ErrorCode,
        linking::{FailureKind, Skipped},
        source_fetch::SourceRecords,
    },
    replication::mirroring,
};

/// A network can corrupt one response, but hardly this many in a row.
const INVALID_RESPONSES_MAX: u8 = 3;
/// Producers with an open transaction are never evicted, so a source could add them without end.
const PRODUCERS_MAX: usize = 200_000;
const APPEND_RETRY_MS: u64 = 10;

impl Feed {
    pub(in crate::mirror) fn on_error(&mut self, host: &Host<'_, '_>, code: i16) {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        self.back_off(host, format!("the source returns {code}"));
        if code == ErrorCode::OffsetOutOfRange {
            self.progress.was_out_of_range = true;
        }
    }

    /// Takes the result of ListOffsets or OffsetForLeaderEpoch.
    pub(in crate::mirror) fn on_offset(
        &mut self,
        host: &Host<'_, '_>,
        offset: Offset,
        serves_epochs: bool,
    ) {
        let (end, last_epoch) = (self.partition(host).log().end(), self.last_epoch(host));
        let has_epochs = serves_epochs && last_epoch.is_some() && self.source_epoch().0 >= 0;
        let is_comparable = self.last_batch.is_some() && self.progress.listed.start < end;
        let fetch = if is_comparable {
            Stage::Comparing
        } else {
            Stage::Fetching
        };
        match self.stage {
            Stage::Start | Stage::End if !(0..batches::OFFSET_MAX).contains(&offset) => {
                self.back_off(host, format!("the source lists the offset {offset}"));
            }
            Stage::Start => (self.progress.listed.start, self.stage) = (offset, Stage::End),
            _ if self.has_planted_id(host) => {
                (self.progress.listed.end, self.stage) = (offset, Stage::Fetching)
            }
            // A deposed leader does not know the records of its successor.
            Stage::End if has_epochs && Some(self.source_epoch()) < last_epoch => {
                self.on_older_epoch(host)
            }
            // A high watermark may lag; the end of an epoch does not.
            Stage::End if offset < end && (!has_epochs || self.progress.was_out_of_range) => {
                self.fail(host, FailureKind::Diverged, offset);
            }
            Stage::End => {
                (self.progress.listed.end, self.progress.older_since) = (offset, None);
                self.stage = if has_epochs { Stage::Epoch } else { fetch };
            }
            Stage::Epoch if (0..end).contains(&offset) => {
                self.fail(host, FailureKind::Diverged, offset)
            }
            Stage::Epoch if offset < 0 && self.progress.listed.end < end => {
                self.fail(host, FailureKind::Diverged, self.progress.listed.end);
            }
            _ => self.stage = fetch,
        }
    }

    /// If the source's epoch stays below that of our last batch, it was restored or recreated.
    fn on_older_epoch(&mut self, host: &Host<'_, '_>) {
        const WAIT_MS: u64 = 30_000;
        if self
            .progress
            .older_since
            .get_or_insert_with(|| host.now())
            .plus_millis(WAIT_MS)
            <= host.now()
        {
            self.fail(
                host,
                FailureKind::Diverged,
                self.partition(host).log().end(),
            );
        } else {
            self.back_off(host, "the source's leader epoch has gone back".to_owned());
        }
    }

    fn has_planted_id(&self, host: &Host<'_, '_>) -> bool {
        host.env.io.planted.has(Planted::RECREATED_SOURCE_CONTINUED)
            && host
                .image()
                .links
                .topic(self.key.0)
                .is_some_and(|it| it.source_id != self.source_id)
    }

    /// `had_room` is whether the response could have held more records.
    pub(in crate::mirror) fn on_fetched(
        &mut self,
        host: &mut Host<'_, '_>,
        fetched: &SourceRecords,
        sent_ms: i64,
        had_room: bool,
    ) {
        match self.take(host, fetched, sent_ms, had_room) {
            Ok(()) => {}
            Err((FailureKind::Corrupt, _))
                if self.progress.invalid_responses < INVALID_RESPONSES_MAX =>
            {
                self.progress.invalid_responses += 1;
                self.back_off(host, "the source sent an invalid batch".to_owned());
            }
            Err((kind, offset)) => self.fail(host, kind, offset),
        }
    }

    fn take(
        &mut self,
        host: &mut Host<'_, '_>,
        fetched: &SourceRecords,
        sent_ms: i64,
        had_room: bool,
    ) -> Result<(), (FailureKind, Offset)> {
        let (log, offset, planted) = (
            self.partition(host).log(),
            self.fetch_offset(host),
            host.env.io.planted,
        );
        let (end, high_watermark) = (log.end(), fetched.high_watermark);
        if !(0..batches::OFFSET_MAX).contains(&high_watermark)
            || log.producers().iter().len() > PRODUCERS_MAX
        {
            return Err((FailureKind::Corrupt, end));
        }
        let parsed =
            batches::parse(&fetched.records, high_watermark).map_err(|kind| (kind, offset))?;
        let mut start = fetched.log_start.min(offset);
        if self.stage == Stage::Comparing {
            match parsed.iter().find(|it| batches::end_of(it) >= end) {
                Some(theirs) => self.compare(host, theirs.header())?,
                // Compaction has removed the source's last batches.
                None if had_room && high_watermark >= end && log.config().compact => {}
                None => return Ok(()),
            }
            self.stage = Stage::Fetching;
            start = if planted.has(Planted::MIRROR_TRIMS_TO_RESUME_OFFSET) {
                end
            } else {
                start
            };
        }
        if high_watermark == 0 && !self.has_begun(host) {
            self.propose(host, true, |it| it.complete = (0, sent_ms));
            return Ok(());
        }
        self.progress.verified_in = Some(self.source_epoch());
        self.progress
            .on_source_end(host.now(), high_watermark, sent_ms);
        if log.start() == end && !log.has_open_transaction() {
            self.progress.complete = Some((end, sent_ms));
        }
        if offset > end {
            // The first batch may begin below the source's log start.
            let is_empty = self.progress.listed.end == offset;
            match parsed
                .first()
                .map(|it| it.header().base_offset().min(offset))
                .or_else(|| is_empty.then_some(offset))
            {
                _ if (0..offset).contains(&fetched.log_start) => {
                    self.back_off(host, "the source's log start has gone back".to_owned())
                }
                Some(first) if first > end => self.restart(host, first),
                Some(_) => self
                    .append(host, parsed, start)
                    .map_err(|kind| (kind, end))?,
                None => {}
            }
            return Ok(());
        }
        self.append(host, parsed, start).map_err(|kind| (kind, end))
    }

    fn compare(
        &self,
        host: &Host<'_, '_>,
        theirs: BatchHeader<'_>,
    ) -> Result<(), (FailureKind, Offset)> {
        let ours = self
            .last_batch
            .as_ref()
            .and_then(|it| BatchHeader::read(it).ok());
        let Some(ours) = ours.filter(|it| Some(theirs.base_offset()) < it.next_offset()) else {
            return Ok(());
        };
        let is_same_epoch = ours.count().min(theirs.count()) == 0
            || self
                .last_epoch(host)
                .is_none_or(|it| it == theirs.partition_leader_epoch());
        if is_same_epoch && batches::agree(ours, theirs) {
            return Ok(());
        }
        Err((FailureKind::Diverged, ours.base_offset()))
    }

    /// Returns whether any leader has followed the source. An empty log cannot show that, so the metadata must.
    fn has_begun(&self, host: &Host<'_, '_>) -> bool {
        self.partition(host).log().end() > 0 || self.record(host).complete != (0, 0)
    }

    /// The source has deleted all that we have, and more.
    fn restart(&mut self, host: &Host<'_, '_>, to: Offset) {
        let from = self.partition(host).log().end();
        let had_begun = self.has_begun(host);
        self.propose(host, true, |record| {
            let total = record
                .skipped
                .map_or(0, |it| it.total)
                .saturating_add(to - from);
            record.skipped = had_begun.then_some(Skipped { from, to, total });
            (record.start, record.epochs) = (to, Vec::new());
        });
    }

    fn append(
        &mut self,
        host: &mut Host<'_, '_>,
        parsed: Vec<Batch>,
        source_start: Offset,
    ) -> Result<(), FailureKind> {
        let (end, record) = (self.partition(host).log().end(), self.record(host));
        let mut new = batches::continue_at(end, parsed, host.env.io.planted)?;
        let retention_ms = self.progress.delete_retention_ms;
        let marks = self.progress.complete.into_iter().chain([record.complete]);
        // A time in the future is from a wrong clock, and must not pass for a recent one.
        let age_ms = |time: i64| host.wall_ms().saturating_sub(time).saturating_abs();
        let complete_ms = marks
            .filter(|(offset, _)| *offset <= end)
            .map(|(_, time)| time)
            .min_by_key(|time| age_ms(*time))
            .unwrap_or(0);
        let log = self.partition(host).log();
        let (has_state, is_compact) = (
            log.start() < end || log.has_open_transaction(),
            log.config().compact,
        );
        if has_state
            && age_ms(complete_ms) > retention_ms
            && new.iter().any(|it| batches::is_compacted(it.header()))
        {
            return Err(FailureKind::Compacted);
        }
        self.progress.source_start = Some(source_start);
        let listed = batches::count_listed(&record, &new);
        // The next leader needs the time only roughly.
        let store_ms = (retention_ms / 4).max(if is_compact { 1_000 } else { 600_000 });
        if let Some(first) = new.get(listed) {
            let from = first.header().base_offset();
            self.propose(host, true, |it| {
                batches::list_epochs(&mut it.epochs, from, &new[listed..])
            });
        } else if has_state
            && self.wanted.is_none()
            && complete_ms.abs_diff(record.complete.1) > store_ms.unsigned_abs()
        {
            self.propose(host, false, |_| {});
        }
        new.truncate(listed);
        if new.is_empty() {
            return Ok(());
        }
        let bytes = new.iter().map(Batch::size).sum();
        let partitions = host.replicas.for_clients().0;
        let is_taken = partitions.with(&mut host.env.io, self.slot, |partition, log, effects| {
            mirroring::append(partition, log, new, effects)
        });
        if is_taken != Some(true) {
            self.retry_at = host.now().plus_millis(APPEND_RETRY_MS);
        }
        self.appends = [self.appends[1], (self.partition(host).log().end(), bytes)];
        (self.progress.served_at, self.progress.invalid_responses) = (host.now(), 0);
        self.follow_log_start(host);
        Ok(())
    }
}
