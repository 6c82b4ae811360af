//! Records the application's timeouts, and compares the gaps between its requests with them.

use std::time::Duration;

use seedlog_core::protocol::RequestBody;

use super::{
    super::{judge::Library, limits::Limit},
    Origin, Recorder, State,
};

impl Recorder {
    /// A held fetch also holds the requests behind it on its connection, so the time until now is not the application's.
    pub(crate) fn on_fetches_released(&self) {
        let now = self.now();
        for process in self.lock().history.incarnations.values_mut() {
            process.last_contact = process.last_contact.and(Some(now));
            process.transaction_since = process.transaction_since.and(Some(now));
        }
    }
}

impl State {
    pub(super) fn watch_limits(&mut self, origin: Origin, body: &RequestBody) {
        let limits = &mut self.history.limits;
        match body {
            RequestBody::JoinGroup(request) => {
                limits.declare(Limit::Session, request.session_timeout_ms);
                limits.declare(Limit::PollInterval, request.rebalance_timeout_ms);
                self.on_contact(origin);
            }
            RequestBody::Heartbeat(_) | RequestBody::OffsetCommit(_) => self.on_contact(origin),
            RequestBody::LeaveGroup(_) => self.on_leave(origin),
            RequestBody::ConsumerGroupHeartbeat(request) => {
                limits.declare(Limit::PollInterval, request.rebalance_timeout_ms);
                match request.member_epoch {
                    ..0 => self.on_leave(origin),
                    0 => self.on_joined(origin, false),
                    _ => {}
                }
            }
            RequestBody::InitProducerId(request) if request.transactional_id.is_some() => {
                limits.declare(Limit::Transaction, request.transaction_timeout_ms);
                self.on_transaction_step(origin, false);
            }
            RequestBody::Produce(request) if request.transactional_id.is_some() => {
                self.on_transaction_step(origin, true);
            }
            RequestBody::AddPartitionsToTxn(_)
            | RequestBody::AddOffsetsToTxn(_)
            | RequestBody::TxnOffsetCommit(_) => self.on_transaction_step(origin, true),
            RequestBody::EndTxn(_) => self.on_transaction_step(origin, false),
            _ => {}
        }
    }

    /// Only a classic member declares its session timeout.
    pub(super) fn on_joined(&mut self, origin: Origin, is_classic: bool) {
        if let Some(process) = self.sender(origin) {
            process.joined = Some(origin.at);
            process.last_contact = is_classic.then_some(origin.at);
        }
    }

    /// A request that renews a classic member's session.
    fn on_contact(&mut self, origin: Origin) {
        // The session does not run while the member waits for the others.
        let process = self.sender(origin).filter(|it| it.joining.is_empty());
        if let Some(last) = process.and_then(|it| it.last_contact.as_mut()) {
            let since = std::mem::replace(last, origin.at);
            self.check_limit(Limit::Session, origin, since);
        }
    }

    fn on_leave(&mut self, origin: Origin) {
        self.on_contact(origin);
        let joined = self.sender(origin).and_then(|process| {
            process.last_contact = None;
            process.joined.take()
        });

        // A member that has just committed is not stuck in a batch: it leaves of its own accord.
        let history = &self.history;
        let recently = history
            .limits
            .timeout(Limit::PollInterval)
            .unwrap_or_default()
            / 2;
        let mut commits = history.commits_since(origin.at.saturating_sub(recently));
        let may_be_late = Library::any_may(&history.libraries, Library::limits_its_polls)
            && !commits.any(|it| it.instance == origin.instance);
        drop(commits);
        if let Some(joined) = joined.filter(|_| may_be_late) {
            self.check_limit(Limit::PollInterval, origin, joined);
        }
    }

    fn on_transaction_step(&mut self, origin: Origin, stays_open: bool) {
        let Some(process) = self.sender(origin) else {
            return;
        };
        let since = process.transaction_since.unwrap_or(origin.at);
        let is_over = self.check_limit(Limit::Transaction, origin, since);
        if let Some(process) = self.sender(origin) {
            process.transaction_since = (stays_open && !is_over).then_some(since);
        }
    }

    fn check_limit(&mut self, limit: Limit, origin: Origin, since: Duration) -> bool {
        let limits = &mut self.history.limits;
        let is_over = limits.check(limit, origin.instance, since..origin.at);
        self.events += usize::from(is_over);
        is_over
    }
}
