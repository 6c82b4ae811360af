//! Tracks a replica's unflushed records: `flush.messages` and `flush.ms` under `replicated`, and switches to `durable`.

use crate::{
    event::Event,
    ids::{Offset, TopicPartition},
    log::Log,
    replication::{Effects, FlushPolicy, TopicSettings},
    time::Instant,
};

#[derive(Debug, Default)]
pub(super) struct FlushState {
    /// When the oldest record was written that no fsync covers, finished or in flight.
    oldest: Option<Instant>,
    /// `flush.ms` has elapsed, and the log waits for the next group commit.
    is_elapsed: bool,
    /// The end of the records that the fsync in flight covers.
    in_flight: Option<Offset>,
    /// The log end offset at the last switch to `durable`.
    unflushed_end: Offset,
    /// Set only by the planted bug B104.
    skips_fsync: bool,
}

impl FlushState {
    /// Returns whether `flush.messages` records are unflushed. As in Kafka, acknowledgements then wait for the fsync.
    pub(super) fn is_full(log: &Log, settings: &TopicSettings) -> bool {
        log.readable_end() - log.flushed_end() >= settings.log.flush_messages
    }

    /// Requests an fsync if one is due, or if a response `is_waiting` for it.
    pub(super) fn poll(
        &mut self,
        name: &TopicPartition,
        log: &Log,
        settings: &TopicSettings,
        is_waiting: bool,
        now: Instant,
        effects: &mut Effects,
    ) {
        let covered = self.in_flight.unwrap_or_else(|| log.flushed_end());
        if settings.flush_policy == FlushPolicy::Durable
            || !log.is_open()
            || log.readable_end() <= covered
        {
            self.oldest = None;
            return;
        }
        self.oldest.get_or_insert(now);
        effects.dirty |= self.in_flight.is_none() && is_waiting;
        if self.deadline(settings).is_some_and(|due| due <= now) {
            self.is_elapsed = true;
            effects.dirty = true;
            effects
                .events
                .push(Event::FlushIntervalElapsed(name.clone()));
        }
    }

    /// Notes that a group commit has taken the log's records up to `end`, or found nothing to fsync.
    pub(super) fn on_submitted(&mut self, end: Option<Offset>) {
        (self.in_flight, self.oldest, self.is_elapsed) = (end, None, false);
    }

    pub(super) fn on_switch_to_durable(&mut self, log: &Log) {
        self.unflushed_end = log.end();
    }

    /// Returns whether all records from before the last switch to `durable` are fsynced.
    pub(super) fn is_switch_complete(&self, log: &Log) -> bool {
        log.flushed_end() >= self.unflushed_end.min(log.end())
    }

    pub(super) const fn skip_fsync(&mut self) {
        self.skips_fsync = true;
    }

    pub(super) const fn skips_fsync(&self) -> bool {
        self.skips_fsync
    }

    pub(super) const fn on_flushed(&mut self) {
        self.in_flight = None;
    }

    pub(super) fn deadline(&self, settings: &TopicSettings) -> Option<Instant> {
        let oldest = self.oldest.filter(|_| !self.is_elapsed)?;
        let due = oldest.plus_millis(u64::try_from(settings.log.flush_ms).unwrap_or(0));
        (due != Instant::NEVER).then_some(due)
    }
}
