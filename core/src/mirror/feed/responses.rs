//! Judges the source's responses for one partition. Nothing is appended or deleted before the source has passed every check.

use super::{
    Feed, LastBatch, Stage, Urgency,
    checks::{self, Epochs, Facts, Verdict},
};
use crate::{
    batch::Batch,
    ids::{NodeId, Offset},
    mirror::{
        Host,
        batches::{self, Likeness},
    },
    planted::Planted,
    protocol::{
        ErrorCode,
        private::linking::{Completeness, Failure, FailureKind},
        source_fetch::SourceRecords,
    },
};

/// A network can corrupt one response, but hardly this many in a row.
const INVALID_RESPONSES_MAX: u8 = 3;
/// Producers with an open transaction are never evicted, so a source could add them without end.
const PRODUCERS_MAX: usize = 200_000;
const APPEND_RETRY_MS: u64 = 10;
/// If the source's epoch stays below that of our last batch for this long, the source was restored or recreated.
const OLDER_LEADER_MS: u64 = 30_000;

/// One partition of a Fetch response.
pub(in crate::mirror) struct Fetched<'response> {
    pub(in crate::mirror) row: &'response SourceRecords,
    /// The wall time of the request. The response shows the source as it was then or later.
    pub(in crate::mirror) sent_ms: i64,
    /// Whether the response could have held more records.
    pub(in crate::mirror) had_room: bool,
}

impl Feed {
    pub(in crate::mirror) fn on_error(&mut self, host: &Host<'_, '_>, code: i16) {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        self.back_off(host, format!("the source returns {code}"));
        self.progress.was_out_of_range |= code == ErrorCode::OffsetOutOfRange;
    }

    pub(in crate::mirror) fn on_throttled(&mut self, node: NodeId) {
        self.progress.error = Some(format!(
            "source broker {node} throttles the link; raise its consumer_byte_rate quota there"
        ));
    }

    /// Takes the result of ListOffsets or OffsetForLeaderEpoch.
    pub(in crate::mirror) fn on_offset(
        &mut self,
        host: &Host<'_, '_>,
        offset: Offset,
        serves_epochs: bool,
    ) {
        let source_leader = self.source_epoch();
        let last_record = self.last_epoch(host);
        let facts = Facts {
            log_end: self.partition(host).log().end(),
            has_last_batch: self.last_batch.is_some(),
            epochs: last_record
                .filter(|_| serves_epochs && source_leader.0 >= 0)
                .map(|last_record| Epochs {
                    last_record,
                    source_leader,
                }),
            listed: self.progress.listed.clone(),
            was_out_of_range: self.progress.was_out_of_range,
        };

        let verdict = match checks::judge(self.stage, offset, &facts) {
            _ if self.stage == Stage::End && self.has_planted_id(host) => {
                Verdict::Continue(Stage::Fetching)
            }
            verdict => verdict,
        };

        match verdict {
            Verdict::Continue(next) => {
                if self.stage == Stage::Start {
                    self.progress.listed.start = offset;
                } else if self.stage == Stage::End {
                    (self.progress.listed.end, self.progress.older_since) = (offset, None);
                }
                self.stage = next;
            }
            Verdict::Invalid => {
                self.back_off(host, format!("the source lists the offset {offset}"))
            }
            Verdict::OlderLeader => {
                let since = *self.progress.older_since.get_or_insert_with(|| host.now());
                if since.plus_millis(OLDER_LEADER_MS) <= host.now() {
                    self.fail(host, FailureKind::Diverged, facts.log_end);
                } else {
                    self.back_off(host, "the source's leader epoch has gone back".to_owned());
                }
            }
            Verdict::Diverged(offset) => self.fail(host, FailureKind::Diverged, offset),
        }
    }

    pub(in crate::mirror) fn on_fetched(&mut self, host: &mut Host<'_, '_>, fetched: &Fetched<'_>) {
        assert!(self.stage >= Stage::Comparing, "the checks come first");
        let (row, offset) = (fetched.row, self.fetch_offset(host));
        self.progress
            .on_fetch(offset, row.high_watermark, row.records.is_empty());
        match self.take(host, fetched) {
            Ok(()) => {}
            Err(Failure {
                kind: FailureKind::Corrupt,
                ..
            }) if self.progress.invalid_responses < INVALID_RESPONSES_MAX => {
                self.progress.invalid_responses += 1;
                self.back_off(host, "the source sent an invalid batch".to_owned());
            }
            Err(Failure { kind, offset }) => self.fail(host, kind, offset),
        }
    }

    /// Appends batches that continue the log without a gap.
    pub(super) fn append(&mut self, host: &mut Host<'_, '_>, batches: Vec<Batch>) {
        assert_eq!(
            self.stage,
            Stage::Fetching,
            "the source has passed every check"
        );
        let bytes = batches.iter().map(Batch::size).sum();
        let (partitions, ..) = host.replicas.for_clients();
        let is_taken = partitions.with(&mut host.env.io, self.slot, |partition, log, effects| {
            partition.append_mirrored(log, batches, effects)
        });
        if is_taken != Some(true) {
            self.retry_at = host.now().plus_millis(APPEND_RETRY_MS);
        }
        let end = self.partition(host).log().end();
        self.progress.on_append(host.now(), end, bytes);
        self.follow_log_start(host);
    }

    fn has_planted_id(&self, host: &Host<'_, '_>) -> bool {
        let topic = || host.image().links.topic(self.key.topic_id);
        host.has_planted(Planted::RECREATED_SOURCE_CONTINUED)
            && topic().is_some_and(|topic| topic.source_id != self.source_id)
    }

    fn take(&mut self, host: &mut Host<'_, '_>, fetched: &Fetched<'_>) -> Result<(), Failure> {
        let (log, offset) = (self.partition(host).log(), self.fetch_offset(host));
        let (end, row) = (log.end(), fetched.row);
        let at = |offset| move |kind| Failure { kind, offset };
        if !(0..batches::OFFSET_MAX).contains(&row.high_watermark)
            || log.producers().iter().len() > PRODUCERS_MAX
        {
            return Err(at(end)(FailureKind::Corrupt));
        }
        let parsed = batches::parse(&row.records, row.high_watermark, host.env.io.planted)
            .map_err(at(offset))?;

        // The source has accepted the fetch offset, so a higher log start is not to be trusted.
        let mut source_start = row.log_start.min(offset);

        // Nothing is copied until the source has shown that it still has our last batch.
        if self.stage == Stage::Comparing {
            match parsed.iter().find(|batch| batches::end_of(batch) >= end) {
                Some(theirs) if self.compare(host, theirs)? => self.wants_digest = false,
                Some(_) => {
                    self.wants_digest = true;
                    self.start_over();
                    return Ok(());
                }
                // Compaction has removed the source's last batches.
                None if fetched.had_room
                    && row.high_watermark >= end
                    && log.config().cleanup_policy.compact => {}
                None => return Ok(()),
            }
            self.stage = Stage::Fetching;
            if host.has_planted(Planted::MIRROR_TRIMS_TO_RESUME_OFFSET) {
                source_start = end;
            }
        }

        let complete_now = Completeness {
            offset: end,
            time_ms: fetched.sent_ms,
        };
        if row.high_watermark == 0 && !self.has_begun(host) {
            // Without this record, a successor would take a later deletion for the state before the link, and report no gap.
            self.propose(host, Urgency::Blocking, |record| {
                record.complete = complete_now
            });
            return Ok(());
        }

        self.progress.verified_in = Some(self.source_epoch());
        self.progress
            .on_source_end(host.now(), row.high_watermark, fetched.sent_ms);
        // A log without records or transactions can miss no tombstone or marker.
        if log.start() == end && !log.has_open_transaction() {
            self.progress.complete = Some(complete_now);
        }

        // The source has deleted the records after our end.
        if offset > end {
            if (0..offset).contains(&row.log_start) {
                self.back_off(host, "the source's log start has gone back".to_owned());
                return Ok(());
            }
            // The first batch may begin below the source's log start.
            let first = match parsed.first() {
                Some(batch) => batch.header().base_offset().min(offset),
                None if self.progress.listed.end == offset => offset,
                None => return Ok(()),
            };
            if first > end {
                return self.skip_to(host, first).map_err(at(end));
            }
        }

        self.copy(host, parsed, source_start).map_err(at(end))
    }

    /// Checks that the source's batch at our last offset is our last batch. Returns false if that takes the digest of ours.
    fn compare(&self, host: &Host<'_, '_>, batch: &Batch) -> Result<bool, Failure> {
        let (last, theirs) = (self.last_batch.as_ref(), batch.header());
        let ours = last.and_then(LastBatch::header);
        // If theirs begins later, compaction has removed ours there.
        let Some(ours) = ours.filter(|ours| Some(theirs.base_offset()) < ours.next_offset()) else {
            return Ok(true);
        };
        // A filler has the epoch of its neighbour.
        let is_same_epoch = ours.count().min(theirs.count()) == 0
            || self
                .last_epoch(host)
                .is_none_or(|epoch| epoch == theirs.partition_leader_epoch());
        match batches::likeness(ours, theirs) {
            Likeness::Same if is_same_epoch => Ok(true),
            Likeness::Unproven if is_same_epoch && !self.wants_digest => Ok(false),
            Likeness::Unproven
                if is_same_epoch && last.is_some_and(|last| last.has_records_of(batch)) =>
            {
                Ok(true)
            }
            Likeness::Same | Likeness::Unproven | Likeness::Different => Err(Failure {
                kind: FailureKind::Diverged,
                offset: ours.base_offset(),
            }),
        }
    }

    /// Appends the fetched batches whose source epochs are committed, and proposes the others' epochs.
    fn copy(
        &mut self,
        host: &mut Host<'_, '_>,
        parsed: Vec<Batch>,
        source_start: Offset,
    ) -> Result<(), FailureKind> {
        let (log, record) = (self.partition(host).log(), self.record(host));
        let (end, tombstone_ms) = (log.end(), self.retention.tombstone_ms);
        let mut new = batches::continue_at(end, parsed, host.env.io.planted)?;
        // A time in the future is from a wrong clock, and must not pass for a recent one.
        let age_ms = |time_ms: i64| host.wall_ms().saturating_sub(time_ms).saturating_abs();
        let marks = self.progress.complete.into_iter().chain([record.complete]);
        let complete_ms = marks
            .filter(|mark| mark.offset <= end)
            .map(|mark| mark.time_ms)
            .min_by_key(|time_ms| age_ms(*time_ms))
            .unwrap_or(0);
        // The cleaner may have removed a tombstone or a marker that our records need.
        let has_state = log.start() < end || log.has_open_transaction();
        let is_compacted = |batch: &Batch| batches::is_compacted(batch.header());
        if has_state && age_ms(complete_ms) > tombstone_ms && new.iter().any(is_compacted) {
            return Err(FailureKind::Compacted);
        }
        self.on_source_start(host, source_start);
        let listed = batches::count_listed(&record, &new);
        // The next leader needs the time only roughly.
        let store_ms = (tombstone_ms / 4).max(if log.config().cleanup_policy.compact {
            1_000
        } else {
            600_000
        });
        if let Some(first) = new.get(listed) {
            let from = first.header().base_offset();
            self.propose(host, Urgency::Blocking, |record| {
                batches::list_epochs(&mut record.epochs, from, &new[listed..])
            });
        } else if has_state
            && self.wanted.is_none()
            && complete_ms.abs_diff(record.complete.time_ms) > store_ms.unsigned_abs()
        {
            self.propose(host, Urgency::Background, |_| {});
        }
        new.truncate(listed);
        if !new.is_empty() {
            self.append(host, new);
        }
        Ok(())
    }
}
