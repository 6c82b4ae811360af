//! The records in flight of one share partition, as ranges of offsets with the same state.
//!
//! ```text
//! available -> reserved -> acquired -> acknowledged | archived
//!     ^-----------'-----------'-> archiving -> archived
//! ```
//!
//! A fetch reserves records while it waits for the share coordinator. Their locks start when its response is queued, and again
//! when that has reached the socket. Only then can the delivery count against them.
//!
//! With a dead-letter topic, a record that is rejected or at its delivery limit is archiving until its dead letter is committed.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{
    Claim, DeliveryState, Isolation, Progress, ShareSettings, StateBatch,
    acknowledgement::{ACCEPT, Acknowledgement, GAP, REJECT, RELEASE, RENEW},
    span::{Span, State, Write},
};
use crate::{
    ids::{ConnectionId, Offset},
    protocol::ErrorCode,
    time::Instant,
};

/// A batch is acquired whole even beyond `share.partition.max.record.locks`, but only up to this window. It keeps the stored
/// state to about 400 kB.
const RECORDS_MAX: i64 = 20_000;

/// A record whose dead letter is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Undeliverable {
    pub(crate) offset: Offset,
    pub(crate) deliveries: i16,
    /// Otherwise it has reached the delivery limit.
    pub(crate) is_rejected: bool,
}

#[derive(Debug)]
pub(crate) struct Window {
    start: Offset,
    /// By first offset, without gaps from `start` on.
    spans: BTreeMap<Offset, Span>,
}

impl Window {
    pub(crate) fn new(progress: &Progress) -> Self {
        let mut window = Self {
            start: progress.start(),
            spans: BTreeMap::new(),
        };
        for batch in progress.batches() {
            window.extend_to(batch.offsets.start);
            let state = match batch.state {
                DeliveryState::Available => State::Available,
                DeliveryState::Acknowledged => State::Acknowledged,
                DeliveryState::Archiving => State::Archiving {
                    is_rejected: None,
                    write: Write::Committed,
                },
                DeliveryState::Archived => State::Archived,
            };
            let span = Span {
                end: batch.offsets.end,
                state,
                deliveries: batch.deliveries,
                // The cause of a failure is not stored.
                was_abandoned: batch.deliveries > 0,
            };
            window.spans.insert(batch.offsets.start, span);
        }
        window.normalize();
        window
    }

    /// Returns the state to store. As in Kafka, a delivery counts only once its lock has ended, so the failure of a broker uses
    /// up no attempt.
    pub(crate) fn progress(&self) -> Progress {
        let mut progress = Progress::at(self.start);
        for (first, span) in &self.spans {
            let (state, deliveries) = match span.state {
                State::Available | State::Reserved(_) => {
                    (DeliveryState::Available, span.deliveries)
                }
                State::Acquired { .. } => (DeliveryState::Available, span.deliveries - 1),
                State::Acknowledged => (DeliveryState::Acknowledged, span.deliveries),
                State::Archiving { .. } => (DeliveryState::Archiving, span.deliveries),
                State::Archived => (DeliveryState::Archived, span.deliveries),
            };
            if state != DeliveryState::Available || deliveries > 0 {
                progress.push(StateBatch {
                    offsets: *first..span.end,
                    state,
                    deliveries,
                });
            }
        }
        progress
    }

    fn end(&self) -> Offset {
        self.spans
            .last_key_value()
            .map_or(self.start, |(_, span)| span.end)
    }

    /// Counts the records that are reserved or acquired.
    pub(crate) fn locked(&self) -> i64 {
        let spans = self.spans.iter();
        let locked = spans
            .filter(|(_, span)| matches!(span.state, State::Reserved(_) | State::Acquired { .. }));
        locked.map(|(first, span)| span.end - first).sum()
    }

    /// Returns when the first lock expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let expiry = |span: &Span| match span.state {
            State::Acquired { until, .. } => Some(until),
            _ => None,
        };
        self.spans.values().filter_map(expiry).min()
    }

    /// Returns the first offset from `from` on that may be acquired.
    pub(crate) fn next_available(&self, from: Offset, settings: &ShareSettings) -> Option<Offset> {
        let (from, end) = (from.max(self.start), self.end());
        let mut spans = self.spans_in(from..end);
        let available = spans.find(|(_, span)| span.state == State::Available);
        let has_room = from <= end && end - self.start < settings.max_locks;
        available
            .map(|(first, _)| from.max(*first))
            .or_else(|| has_room.then_some(end))
    }

    pub(crate) fn isolation_at(&self, offset: Offset, settings: &ShareSettings) -> Isolation {
        let span = self.spans_in(offset..offset + 1).next();
        span.map_or(Isolation::None, |(_, span)| span.isolation(settings))
    }

    /// Returns the strictest isolation among a member's records; `None` if it holds none.
    pub(crate) fn held_by(&self, member: &str, settings: &ShareSettings) -> Option<Isolation> {
        let held = self.spans.values().filter(|span| span.is_held_by(member));
        held.map(|span| span.isolation(settings)).max()
    }

    pub(crate) fn has_quarantined(&self, settings: &ShareSettings) -> bool {
        let mut spans = self.spans.values();
        spans.any(|span| span.isolation(settings) == Isolation::Quarantined)
    }

    /// Returns the end of the records among `offsets` that a claim would reserve. It may take far fewer than it has left, if they
    /// have failed before or the window is full.
    pub(crate) fn reach(
        &self,
        offsets: Range<Offset>,
        claim: &Claim,
        settings: &ShareSettings,
    ) -> Offset {
        let (mut from, mut claim) = (offsets.start, claim.clone());
        while let Some(first) = self.next_available(from, settings)
            && first < offsets.end
            && !claim.is_full()
            && let Some((end, deliveries)) = self.admit(first, &mut claim, settings)
        {
            from = end.min(first + claim.left());
            claim.add(first..from, deliveries.saturating_add(1));
        }
        from.min(offsets.end)
    }

    /// Returns the end and the delivery count of the available records at `first`, if a claim takes any of them.
    fn admit(
        &self,
        first: Offset,
        claim: &mut Claim,
        settings: &ShareSettings,
    ) -> Option<(Offset, i16)> {
        let room = if claim.is_exact() {
            settings.max_locks
        } else {
            RECORDS_MAX
        };
        let span = self.spans_in(first..first + 1).next();
        let fresh = (self.start.saturating_add(room), 0);
        let (end, deliveries) = span.map_or(fresh, |(_, span)| (span.end, span.deliveries));

        let isolation = self.isolation_at(first, settings);
        let is_admitted = !(claim.is_exact() && claim.is_full())
            && claim.admits(isolation, deliveries, end - first, settings.delivery_limit);
        is_admitted.then_some((end, deliveries))
    }

    /// Reserves the available records of a batch, as far as the claim allows. Returns whether there were any.
    pub(crate) fn reserve(
        &mut self,
        batch: Range<Offset>,
        claim: &mut Claim,
        settings: &ShareSettings,
    ) -> bool {
        let mut from = batch.start;
        let mut has_reserved = false;
        while let Some(first) = self
            .next_available(from, settings)
            .filter(|first| *first < batch.end)
        {
            let Some((end, deliveries)) = self.admit(first, claim, settings) else {
                claim.close();
                break;
            };
            from = end.min(batch.end);
            if claim.is_exact() {
                from = from.min(first + claim.left());
            }
            self.extend_to(from);
            self.update(first..from, |span| {
                span.state = State::Reserved(claim.fetch())
            });
            claim.add(first..from, deliveries.saturating_add(1));
            has_reserved = true;
        }
        has_reserved
    }

    /// Archives the available offsets of a range that has no record to deliver. It must not start above the window's end.
    pub(crate) fn skip(&mut self, offsets: Range<Offset>) {
        assert!(
            offsets.start <= self.end(),
            "a skip leaves no record behind"
        );
        self.extend_to(offsets.end);
        self.update(offsets, |span| {
            if span.state == State::Available {
                span.state = State::Archived;
            }
        });
    }

    /// Starts the locks of a fetch whose response is queued.
    pub(crate) fn lock(
        &mut self,
        fetch: u64,
        member: &Arc<str>,
        connection: ConnectionId,
        until: Instant,
    ) {
        self.update_all(
            |span| span.state == State::Reserved(fetch),
            |span| {
                span.state = State::Acquired {
                    member: Arc::clone(member),
                    until,
                    unsent: Some(connection),
                };
                span.deliveries = span.deliveries.saturating_add(1);
            },
        );
    }

    /// Restarts the locks whose responses have reached the socket of `connection`.
    pub(crate) fn on_sent(&mut self, connection: ConnectionId, expiry: Instant) {
        for span in self.spans.values_mut() {
            if let State::Acquired { until, unsent, .. } = &mut span.state
                && *unsent == Some(connection)
            {
                (*until, *unsent) = (expiry, None);
            }
        }
    }

    /// Frees a member's records without counting their delivery.
    pub(crate) fn revoke(&mut self, member: &str) {
        self.update_all(|span| span.is_held_by(member), Span::revoke);
    }

    /// Frees the records of a fetch that will not deliver them.
    pub(crate) fn cancel(&mut self, fetch: u64) {
        self.update_all(
            |span| span.state == State::Reserved(fetch),
            |span| span.state = State::Available,
        );
    }

    /// Releases a member's records; returns whether it had any.
    pub(crate) fn release(&mut self, member: &str, settings: &ShareSettings) -> bool {
        self.update_all(
            |span| span.is_held_by(member),
            |span| span.abandon(settings),
        )
    }

    /// Releases the records whose locks have expired; returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant, settings: &ShareSettings) -> bool {
        let is_expired =
            |span: &Span| matches!(span.state, State::Acquired { until, .. } if until <= now);
        self.update_all(is_expired, |span| span.abandon(settings))
    }

    /// Applies all of a member's valid acknowledgements, or none. Those below the start offset are ignored.
    pub(crate) fn acknowledge(
        &mut self,
        member: &Arc<str>,
        batches: &[Acknowledgement<'_>],
        now: Instant,
        settings: &ShareSettings,
    ) -> Result<(), (ErrorCode, &'static str)> {
        for batch in batches.iter().filter(|batch| batch.last >= self.start) {
            if batch.last >= self.end() && !self.spans.is_empty() {
                return Err((
                    ErrorCode::InvalidRequest,
                    "The offsets are above all acquired records.",
                ));
            }
            let mut spans = self.spans_in(batch.first..batch.last + 1);
            if self.spans.is_empty() || !spans.all(|(_, span)| span.is_held_by(member)) {
                return Err((
                    ErrorCode::InvalidRecordState,
                    "The member does not hold these records; their locks may have expired.",
                ));
            }
            if !settings.may_renew && batch.types.contains(&RENEW) {
                return Err((
                    ErrorCode::InvalidRecordState,
                    "share.renew.acknowledge.enable is false for this group.",
                ));
            }
        }
        let until = settings.lock_expiry(now);
        for (offsets, kind) in batches.iter().flat_map(|batch| batch.runs()) {
            self.update(offsets, |span| match kind {
                ACCEPT => span.state = State::Acknowledged,
                RELEASE => span.release(settings),
                RENEW => {
                    span.state = State::Acquired {
                        member: Arc::clone(member),
                        until,
                        unsent: None,
                    }
                }
                REJECT => span.state = State::undeliverable(true, settings),
                GAP => span.state = State::Archived,
                other => unreachable!("type {other} was validated"),
            });
        }
        self.normalize();
        Ok(())
    }

    /// A write of [`Self::progress`] begins.
    pub(crate) fn on_write_sent(&mut self) {
        self.advance_write(Write::Unsent, Write::Sent);
    }

    pub(crate) fn on_write_committed(&mut self) {
        self.advance_write(Write::Sent, Write::Committed);
    }

    fn advance_write(&mut self, from: Write, to: Write) {
        for span in self.spans.values_mut() {
            if let State::Archiving { write, .. } = &mut span.state
                && *write == from
            {
                *write = to;
            }
        }
    }

    pub(crate) fn has_due_letters(&self) -> bool {
        self.due_letters(i16::MAX).next().is_some()
    }

    /// Returns the records whose dead letters may be written, in ascending order.
    pub(crate) fn due_letters(&self, delivery_limit: i16) -> impl Iterator<Item = Undeliverable> {
        let due = self.spans.iter().filter_map(move |(first, span)| {
            let State::Archiving {
                is_rejected,
                write: Write::Committed,
            } = span.state
            else {
                return None;
            };
            let deliveries = span.deliveries;
            let is_rejected = is_rejected.unwrap_or(deliveries < delivery_limit);
            Some((*first..span.end).map(move |offset| Undeliverable {
                offset,
                deliveries,
                is_rejected,
            }))
        });
        due.flatten()
    }

    /// Completes archiving records.
    pub(crate) fn archive(&mut self, offsets: &[Offset]) {
        for offset in offsets {
            self.update(*offset..offset + 1, |span| span.state = State::Archived);
        }
        self.normalize();
    }

    /// Forgets the records below the log start offset, except those that await a dead letter. Returns whether there were any.
    pub(crate) fn advance_start(&mut self, start: Offset) -> bool {
        if start <= self.start {
            return false;
        }
        self.extend_to(start);
        self.split(start);
        let mut has_changed = false;
        for (_, span) in self.spans.range_mut(..start) {
            if !span.state.is_archiving()
                && !matches!(span.state, State::Acknowledged | State::Archived)
            {
                (span.state, has_changed) = (State::Archived, true);
            }
        }
        self.normalize();
        has_changed
    }

    /// Joins equal neighbours, and moves the start offset past the complete records. Must follow `reserve` and `skip`.
    pub(crate) fn normalize(&mut self) {
        let mut spans: Vec<(Offset, Span)> = Vec::new();
        for (first, span) in std::mem::take(&mut self.spans) {
            match spans.last_mut() {
                None if matches!(span.state, State::Acknowledged | State::Archived) => {
                    self.start = span.end
                }
                Some((_, last))
                    if (&last.state, last.deliveries, last.was_abandoned)
                        == (&span.state, span.deliveries, span.was_abandoned) =>
                {
                    last.end = span.end
                }
                _ => spans.push((first, span)),
            }
        }
        self.spans = spans.into_iter().collect();
    }

    fn spans_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = (&Offset, &Span)> {
        let floor = self.spans.range(..=offsets.start).next_back();
        let spans = self
            .spans
            .range(floor.map_or(self.start, |(first, _)| *first)..);
        spans
            .take_while(move |(first, _)| **first < offsets.end)
            .filter(move |(_, span)| span.end > offsets.start)
    }

    fn extend_to(&mut self, end: Offset) {
        let first = self.end();
        if first < end {
            self.spans.insert(
                first,
                Span {
                    end,
                    state: State::Available,
                    deliveries: 0,
                    was_abandoned: false,
                },
            );
        }
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, span)) = self.spans.range_mut(..at).next_back()
            && span.end > at
        {
            let upper = span.clone();
            span.end = at;
            self.spans.insert(at, upper);
        }
    }

    fn update(&mut self, offsets: Range<Offset>, change: impl Fn(&mut Span)) {
        if offsets.start > offsets.end {
            return;
        }
        self.split(offsets.start);
        self.split(offsets.end);
        self.spans
            .range_mut(offsets)
            .for_each(|(_, span)| change(span));
    }

    fn update_all(&mut self, matches: impl Fn(&Span) -> bool, change: impl Fn(&mut Span)) -> bool {
        let mut has_changed = false;
        for span in self.spans.values_mut().filter(|span| matches(span)) {
            change(span);
            has_changed = true;
        }
        if has_changed {
            self.normalize();
        }
        has_changed
    }
}
