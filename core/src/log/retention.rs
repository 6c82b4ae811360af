//! Decides which segments to delete: those below the log start, over `retention.bytes`, or older than `retention.ms`.
//!
//! As in Kafka, a segment's age is that of its largest timestamp, so a record from the future retains its segment and all later
//! ones. `message.timestamp.after.max.ms` bounds that, and [`Event::FutureTimestamp`] reports it.

use super::{Log, LogContext, LogEvent, set_aside_name, write_times::LastRecord};
use crate::{
    batch::NO_LEADER_EPOCH,
    event::{Event, StartReason},
    ids::{Offset, Uuid},
    planted::Planted,
    time::Timestamp,
};

/// The arguments of [`Log::apply_retention`].
#[derive(Clone, Copy, Debug)]
pub(super) struct RetentionCheck {
    now: Timestamp,
    high_watermark: Offset,
}

impl Log {
    /// Advances the log start to `offset` and deletes the segments below it. The caller has checked the high watermark and
    /// made the new start durable.
    pub fn delete_before(&mut self, cx: &mut LogContext<'_>, offset: Offset, reason: StartReason) {
        if !self.is_open() || offset <= self.start() || offset > self.readable_end() {
            return;
        }
        let mut w = self.writer(cx);
        let retained = offset..w.durability.end();
        if w.env.integrity.needs_start_witness() {
            w.epochs.record_start(&mut w.env, retained, reason);
            self.apply_recorded_start(cx);
        } else {
            w.epochs.truncate_from_start(&mut w.env, retained);
            self.advance_start(cx, offset, reason);
        }
    }

    /// Deletes the whole log in any state: its directory is renamed to `<topic>-<partition>.<id>-delete`, then removed after
    /// `file.delete.delay.ms`. [`LogEvent::Deleted`] follows.
    ///
    /// The host removes any such directory that it finds at startup.
    pub fn delete(&mut self, cx: &mut LogContext<'_>) {
        let id = self.topic_id().unwrap_or(Uuid::ZERO);
        let name = set_aside_name(self.partition(), id, "delete");
        self.unlink_to(cx, self.dir().parent().join(&name));
    }

    /// Runs the snapshots, deletions and cleaner steps that are due.
    pub fn on_timeout(&mut self, cx: &mut LogContext<'_>) {
        let now = cx.now.instant;
        if self.writer(cx).producers.on_timeout(now) {
            self.poll_producers(cx);
        }

        let mut w = self.writer(cx);
        w.segments
            .run_due_deletions(&mut w.env, w.durability, w.producers);
        self.poll_cleaner(cx);
    }

    /// Emits [`LogEvent::RetentionDue`] if segments below the high watermark have expired. The check may first have to read
    /// largest timestamps; one that is under way continues with these arguments.
    pub(crate) fn apply_retention(
        &mut self,
        cx: &mut LogContext<'_>,
        now: Timestamp,
        high_watermark: Offset,
    ) {
        let check = RetentionCheck {
            now,
            high_watermark,
        };
        if self.is_open() && !self.source(cx).0.queue_retention(check) {
            self.resume_retention(cx);
        }
    }

    pub(super) fn resume_retention(&mut self, cx: &mut LogContext<'_>) {
        let Some(check) = self.source(cx).0.take_retention() else {
            return;
        };
        self.delete_below_start(cx);
        if !self.config().cleanup_policy.delete || cx.planted.has(Planted::RETENTION_NEVER_RUNS) {
            return;
        }
        self.expire(cx, self.count_oversize(check), StartReason::RetentionSize);
        self.expire_by_time(cx, check);
        self.save_write_times(cx);
    }

    pub(super) fn delete_below_start(&mut self, cx: &mut LogContext<'_>) {
        if self.cleaner().has_pass() {
            // The end of the pass calls this again.
            return;
        }
        let mut w = self.writer(cx);
        if let Some(id) = w
            .segments
            .delete_below_start(&mut w.env, w.durability, w.producers)
        {
            let first = w.segments[0].base;
            w.reader.on_segments_deleted(first);
            // Records that only the journal had are deleted without ever being written.
            w.tail.forget_below(first);
            let written_end = first.clamp(w.durability.written_end(), w.durability.readable_end());
            w.tail.advance_written(w.durability, written_end);
            self.continue_writing(cx);
            self.poll_producers(cx);
            let mut w = self.writer(cx);
            w.segments
                .advance_deletion(&mut w.env, w.durability, w.producers, id);
        }
    }

    /// Returns how many segments can go while the log stays at or above `retention.bytes`.
    fn count_oversize(&self, check: RetentionCheck) -> usize {
        let Some(limit) = self
            .config()
            .retention_bytes
            .and_then(|it| u64::try_from(it).ok())
        else {
            return 0;
        };
        let mut size = self.size_bytes();
        let oversize = self
            .segments()
            .iter()
            .enumerate()
            .take_while(|(at, segment)| {
                size -= u64::from(segment.size);
                size >= limit && self.is_deletable(*at, check)
            });
        oversize.count()
    }

    fn expire_by_time(&mut self, cx: &mut LogContext<'_>, check: RetentionCheck) {
        let Some(retention) = self.config().retention_ms else {
            return;
        };
        let now = check.now.as_millis();
        let mut count = 0;
        while count < self.segments().len() && self.is_deletable(count, check) {
            let segment = &self.segments()[count];
            let Some(max) = segment.max_timestamp() else {
                self.run_reader(cx, |reader, src| {
                    reader.suspend_retention(src, check, count)
                });
                break;
            };
            let largest = max.timestamp.max(segment.found_max.unwrap_or(-1));
            let newest = if largest >= 0 {
                largest
            } else {
                self.last_write_ms(count)
            };
            let present = now.max(cx.now.wall.as_millis());
            if segment.has_unverified_future(present) {
                return self.expire_and_scan(cx, check, count);
            }
            if newest > present {
                cx.events.push(LogEvent::Notice(Event::FutureTimestamp {
                    partition: self.partition().clone(),
                    offset: max.offset,
                    timestamp: newest,
                }));
            }
            if now.saturating_sub(newest) <= retention
                && !cx.planted.has(Planted::RETENTION_DELETES_ALL)
            {
                break;
            }
            // The time index has no checksum, so the batches must confirm it before a deletion.
            if segment.found_max.is_none() {
                return self.expire_and_scan(cx, check, count);
            }
            count += 1;
        }
        self.expire(cx, count, StartReason::RetentionTime);
    }

    /// Expires the first `count` segments. The check resumes once the timestamps of the next are read from its batches.
    fn expire_and_scan(&mut self, cx: &mut LogContext<'_>, check: RetentionCheck, count: usize) {
        let base = self.segments()[count].base;
        self.expire(cx, count, StartReason::RetentionTime);
        self.run_reader(cx, |reader, src| {
            reader.queue_retention(check);
            reader.scan_timestamps(src, base)
        });
    }

    /// Records at or above the high watermark stay, and so does an empty active segment.
    fn is_deletable(&self, at: usize, check: RetentionCheck) -> bool {
        let is_empty_active = at + 1 == self.segments().len() && self.segments()[at].size == 0;
        self.segments().end_of(at, self.end()) <= check.high_watermark && !is_empty_active
    }

    /// Reports that the first `count` segments have expired. The host checkpoints the new log start before it takes effect,
    /// so that a power loss cannot lower a start that consumers have seen.
    fn expire(&self, cx: &mut LogContext<'_>, count: usize, reason: StartReason) {
        let start = count
            .checked_sub(1)
            .map(|last| self.segments().end_of(last, self.end()));
        if let Some(start) = start.filter(|start| *start > self.start()) {
            cx.events.push(LogEvent::RetentionDue { start, reason });
        }
    }

    pub(super) fn last_record(&self, at: usize) -> LastRecord {
        let offset = self.segments().end_of(at, self.end()) - 1;
        let epoch = self.epochs().epoch_for(offset);
        (offset, epoch.unwrap_or(NO_LEADER_EPOCH))
    }

    /// Returns the time of a segment's last write, or a later time if that is unknown.
    pub(super) fn last_write_ms(&self, at: usize) -> i64 {
        let segment = &self.segments()[at];
        segment
            .last_write
            .map(Timestamp::as_millis)
            .or_else(|| self.write_times().get(self.last_record(at)))
            .unwrap_or_else(|| segment.created.as_millis())
    }

    /// Persists the last write time of each segment without record timestamps, and the largest timestamps of the others.
    pub(super) fn save_write_times(&mut self, cx: &mut LogContext<'_>) {
        let segments = self.segments();
        let lacks_timestamps = |at: &usize| match segments[*at].max_timestamp() {
            Some(max) => max.timestamp < 0 && segments[*at].size > 0,
            None => self.write_times().get(self.last_record(*at)).is_some(),
        };
        let times = (0..segments.len())
            .filter(lacks_timestamps)
            .map(|at| (self.last_record(at), self.last_write_ms(at)))
            .chain(self.max_timestamp_entries())
            .collect();
        let mut side = self.side_files(cx);
        side.write_times.save(&mut side.io, times);
    }

    pub(super) fn apply_recorded_start(&mut self, cx: &mut LogContext<'_>) {
        if self.is_open()
            && let Some((start, reason)) = self.writer(cx).epochs.take_recorded_start()
            && start > self.start()
        {
            self.advance_start(cx, start, reason);
        }
    }

    fn advance_start(&mut self, cx: &mut LogContext<'_>, start: Offset, reason: StartReason) {
        debug_assert!(
            start <= self.readable_end(),
            "a truncation cancels a pending log start offset"
        );
        let mut w = self.writer(cx);
        w.segments.advance_start(start);
        w.env.events.push(LogEvent::StartMoved { start, reason });
        let partition = w.env.partition.clone();
        w.env.emit(Event::LogStartMoved {
            partition,
            start,
            reason,
        });
        self.delete_below_start(cx);
    }
}
