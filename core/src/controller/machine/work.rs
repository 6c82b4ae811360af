//! Runs work that scales with the partition count in slices, one per turn, so that it does not block requests.
//!
//! A slice waits until the one before it is committed. Otherwise all would be committed at once, and every broker would apply them
//! in one turn.

use std::collections::VecDeque;

use super::Controller;
use crate::{
    capacity::Capacity,
    config::BrokerSettings,
    controller::{
        decide::{Sweep, fence_broker, sweep_slice},
        image::{MetadataImage, NO_LEADER},
        messages::BrokerRegistrationRequestData,
        request::Ticket,
        sessions::Sessions,
    },
    ids::{Offset, TopicIdPartition},
    time::Instant,
};

#[derive(Debug)]
pub(super) enum Work {
    Sweep {
        sweep: Sweep,
        after: Option<TopicIdPartition>,
    },
    /// Registers a broker, after the cleanup of its previous incarnation.
    Register {
        ticket: Ticket,
        request: Box<BrokerRegistrationRequestData>,
    },
}

/// Pending and periodic work.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    queue: VecDeque<Work>,
    /// The end of the last turn, which is when the queued work became due.
    since: Instant,
    /// The log end after the last slice that left work to do.
    slice_end: Offset,
    balance: Option<Periodic>,
    unclean: Option<Periodic>,
}

#[derive(Clone, Copy, Debug)]
struct Periodic {
    due: Instant,
    interval_ms: u64,
}

impl Periodic {
    fn new(now: Instant, interval_ms: i64) -> Self {
        let interval_ms = u64::try_from(interval_ms).unwrap_or(1).max(1);
        Self {
            due: now.plus_millis(interval_ms),
            interval_ms,
        }
    }

    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self.due <= now;
        if is_due {
            self.due = now.plus_millis(self.interval_ms);
        }
        is_due
    }
}

impl WorkQueue {
    /// Queues the sweeps that the previous controller may have left unfinished.
    pub(super) fn begin(now: Instant, image: &MetadataImage, settings: &BrokerSettings) -> Self {
        let mut work = Self {
            since: now,
            balance: settings.auto_leader_rebalance_enable.then(|| {
                let seconds = settings.leader_imbalance_check_interval_seconds;
                Periodic::new(now, seconds.saturating_mul(1000))
            }),
            unclean: Some(Periodic::new(
                now,
                settings.unclean_leader_election_interval_ms,
            )),
            ..Self::default()
        };
        let brokers = || image.brokers().values();
        for broker in brokers().filter(|broker| !broker.is_active()) {
            work.sweep(Sweep::Unfit(broker.id));
        }
        if image.partitions_in_sync_with(NO_LEADER).next().is_some() {
            work.sweep(Sweep::Leaderless);
        }
        for broker in brokers().filter(|broker| broker.is_active()) {
            work.sweep(Sweep::Unfit(broker.id));
        }
        work
    }

    /// Queues a sweep, unless an equal one has yet to start.
    pub(super) fn sweep(&mut self, wanted: Sweep) {
        let will_do =
            |work: &Work| matches!(work, Work::Sweep { sweep, after: None } if *sweep == wanted);
        if !self.queue.iter().any(will_do) {
            self.queue.push_back(Work::Sweep {
                sweep: wanted,
                after: None,
            });
        }
    }

    pub(super) fn register(&mut self, ticket: Ticket, request: BrokerRegistrationRequestData) {
        self.queue.push_back(Work::Register {
            ticket,
            request: Box::new(request),
        });
    }

    /// Returns the next deadline, which is in the past while work is queued and `may_continue`.
    pub(super) fn deadline(&self, may_continue: bool) -> Option<Instant> {
        let left = (may_continue && !self.queue.is_empty()).then_some(self.since);
        let periodic = [self.balance, self.unclean].into_iter().flatten();
        periodic.map(|periodic| periodic.due).chain(left).min()
    }

    /// Returns the tickets of the requests that wait for queued work.
    pub(super) fn into_tickets(self) -> impl Iterator<Item = Ticket> {
        self.queue.into_iter().filter_map(|work| match work {
            Work::Register { ticket, .. } => Some(ticket),
            Work::Sweep { .. } => None,
        })
    }

    fn begin_periodic(&mut self, now: Instant) {
        if self.balance.as_mut().is_some_and(|it| it.is_due(now)) {
            self.sweep(Sweep::Preferred);
        }
        if self.unclean.as_mut().is_some_and(|it| it.is_due(now)) {
            self.sweep(Sweep::Leaderless);
        }
    }
}

impl Controller {
    /// Fences brokers whose session has expired, and continues queued work.
    pub fn on_timeout(&mut self, now: Instant) {
        self.fence_expired_sessions(now);
        self.cancel_overdue_promotions(now);
        if let Some(leading) = &mut self.leading {
            leading.work.begin_periodic(now);
        }
        self.work(now);
    }

    fn fence_expired_sessions(&mut self, now: Instant) {
        let sessions = self.leading.as_ref().map(|leading| &leading.sessions);
        let Some(over) = sessions
            .and_then(Sessions::deadline)
            .filter(|over| *over <= now)
        else {
            return;
        };
        let grace = u64::try_from(self.settings().broker_heartbeat_interval_ms).unwrap_or(0);
        if let Some(leading) = &mut self.leading {
            // A timer this late means that this node was paused, and may have unread heartbeats.
            if over.plus_millis(grace) < now {
                leading.sessions.extend(now, now.plus_millis(grace));
            }
            while let Some(broker) = leading.sessions.expired(now) {
                leading.sessions.forget(broker);
                if let Some(record) = fence_broker(&leading.speculative, broker) {
                    leading.append(vec![record], &mut self.outputs);
                    leading.work.sweep(Sweep::Unfit(broker));
                }
            }
        }
    }

    pub(super) fn may_continue_work(&self) -> bool {
        (self.leading.as_ref()).is_none_or(|it| it.is_committed_below(it.work.slice_end))
    }

    /// Runs one slice of queued work, and ends the turn.
    pub(super) fn work(&mut self, now: Instant) {
        if self.may_continue_work() {
            self.run_slice(now);
        }
        self.balance(now);
        self.finish_elections(now);
        if let Some(leading) = &mut self.leading {
            leading.work.since = now;
            leading.emit_batch(&mut self.outputs);
            leading.release(self.committed_end, &mut self.outputs, &mut self.responses);
        }
    }

    fn run_slice(&mut self, now: Instant) {
        let mut budget = Capacity::ControllerSlice.size(self.planted);
        while budget > 0
            && let Some(work) = self
                .leading
                .as_mut()
                .and_then(|leading| leading.work.queue.pop_front())
        {
            let spent = match work {
                Work::Sweep { sweep, after } => self.sweep(sweep, after, budget),
                Work::Register { ticket, request } => self.register(now, ticket, request),
            };
            budget = budget.saturating_sub(spent.max(1));
        }

        if let Some(leading) = self.leading.as_mut().filter(|it| !it.work.queue.is_empty()) {
            Capacity::ControllerSlice.mark_full(self.planted);
            leading.work.slice_end = leading.log_end;
        }
    }

    /// Does the next slice of a sweep; returns how many partitions were looked at.
    fn sweep(&mut self, sweep: Sweep, after: Option<TopicIdPartition>, limit: usize) -> usize {
        let context = self.context();
        let Some(leading) = &self.leading else {
            return 0;
        };
        let (image, reports) = (&leading.speculative, Some(&leading.log_reports));
        let slice = sweep_slice(image, &context, reports, (sweep, after), limit);
        if sweep == Sweep::Preferred {
            self.append_planned(slice.records);
        } else if let Some(leading) = &mut self.leading {
            leading.append(slice.records, &mut self.outputs);
        }
        let Some(leading) = &mut self.leading else {
            return 0;
        };
        if slice.after.is_some() {
            let after = slice.after;
            leading.work.queue.push_front(Work::Sweep { sweep, after });
        } else if let Sweep::Unfit(broker) = sweep {
            let image = &leading.speculative;
            if leading.log_reports.is_awaiting() {
                // An election may have waited for this broker's report.
                leading.work.sweep(Sweep::Leaderless);
            }
            let is_leaving = image
                .broker(broker)
                .is_some_and(|broker| broker.in_controlled_shutdown && !broker.fenced);
            if is_leaving && image.partitions_in_sync_with(broker).next().is_none() {
                // The other brokers must replay this offset before the broker may stop.
                let last = leading.last_to_read(&mut self.outputs);
                leading.sessions.shuts_down(broker, last);
            }
        }
        slice.seen
    }

    /// Does the next step of a registration; returns what it cost in partitions.
    fn register(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: Box<BrokerRegistrationRequestData>,
    ) -> usize {
        let Some(records) = self.registration_step(now, ticket, &request) else {
            return 1;
        };
        let spent = records.len();
        if let Some(leading) = &mut self.leading {
            leading.append(records, &mut self.outputs);
            let work = Work::Register { ticket, request };
            leading.work.queue.push_front(work);
        }
        spent
    }
}
