//! The client's connection state and in-flight requests for one broker.
//!
//! | state | meaning | next states |
//! | --- | --- | --- |
//! | down | disconnected until at least `retry_at` | connecting |
//! | connecting | the driver is connecting | negotiating, down |
//! | negotiating | ApiVersions is in flight | ready, down |
//! | ready | requests may be sent | down |

use std::collections::{BTreeMap, VecDeque};

use super::Address;
use crate::{
    ids::ConnectionId,
    protocol::{ApiKey, VersionRange},
    time::Instant,
};

#[derive(Clone, Debug)]
pub(super) struct InFlight<T> {
    pub(super) correlation_id: i32,
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) sent: Instant,
    /// How long the broker may hold the request on purpose (a long poll, a rebalance).
    pub(super) held_ms: u64,
    pub(super) deadline: Instant,
    pub(super) tag: T,
}

#[derive(Clone, Debug)]
enum State {
    Down,
    Connecting {
        connection: ConnectionId,
        deadline: Instant,
    },
    Negotiating {
        connection: ConnectionId,
    },
    Ready {
        connection: ConnectionId,
        versions: BTreeMap<ApiKey, VersionRange>,
    },
}

#[derive(Clone, Debug)]
pub(super) struct BrokerChannel<T> {
    pub(super) address: Address,
    state: State,
    /// When the last connection attempt started.
    begun: Instant,
    failures: u32,
    retry_at: Instant,
    in_flight: VecDeque<InFlight<T>>,
}

impl<T> BrokerChannel<T> {
    pub(super) const fn new(address: Address) -> Self {
        Self {
            address,
            state: State::Down,
            begun: Instant::ORIGIN,
            failures: 0,
            retry_at: Instant::ORIGIN,
            in_flight: VecDeque::new(),
        }
    }

    pub(super) fn begin(&mut self, connection: ConnectionId, now: Instant, deadline: Instant) {
        self.begun = now;
        self.state = State::Connecting {
            connection,
            deadline,
        };
    }

    pub(super) fn connected(&mut self, connection: ConnectionId) {
        self.state = State::Negotiating { connection };
    }

    pub(super) fn negotiated(&mut self, versions: BTreeMap<ApiKey, VersionRange>) {
        if let State::Negotiating { connection } = self.state {
            self.failures = 0;
            self.state = State::Ready {
                connection,
                versions,
            };
        }
    }

    /// Drops the connection and returns its in-flight requests.
    pub(super) fn down(&mut self) -> VecDeque<InFlight<T>> {
        self.state = State::Down;
        self.failures = self.failures.saturating_add(1);
        std::mem::take(&mut self.in_flight)
    }

    pub(super) const fn retry_at(&mut self, at: Instant) {
        self.retry_at = at;
    }

    pub(super) fn sent(&mut self, request: InFlight<T>) {
        self.in_flight.push_back(request);
    }

    /// Allows the broker to hold the newest request for this much longer.
    pub(super) fn allow_hold(&mut self, held_ms: u64) {
        if let Some(newest) = self.in_flight.back_mut() {
            newest.held_ms = held_ms;
            newest.deadline = newest.deadline.plus_millis(held_ms);
        }
    }

    /// Returns the time from which a response or a connection is expected.
    pub(super) fn expected_from(&self) -> Option<Instant> {
        if self.is_establishing() {
            return Some(self.begun);
        }
        self.oldest()
            .map(|oldest| oldest.sent.plus_millis(oldest.held_ms))
    }

    pub(super) fn complete_request(&mut self) -> Option<InFlight<T>> {
        self.in_flight.pop_front()
    }

    pub(super) fn oldest(&self) -> Option<&InFlight<T>> {
        self.in_flight.front()
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) const fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) const fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            State::Down => None,
            State::Connecting { connection, .. }
            | State::Negotiating { connection }
            | State::Ready { connection, .. } => Some(connection),
        }
    }

    pub(super) const fn is_connecting(&self) -> bool {
        matches!(self.state, State::Connecting { .. })
    }

    pub(super) const fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready { .. })
    }

    pub(super) fn may_connect(&self, now: Instant) -> bool {
        matches!(self.state, State::Down) && now >= self.retry_at
    }

    pub(super) const fn is_establishing(&self) -> bool {
        matches!(
            self.state,
            State::Connecting { .. } | State::Negotiating { .. }
        )
    }

    /// Returns since when a response has been pending that the broker should send at once.
    pub(super) fn pending_since(&self) -> Option<Instant> {
        match self.state {
            State::Down => None,
            State::Connecting { .. } | State::Negotiating { .. } => Some(self.begun),
            State::Ready { .. } => {
                // Fetch and Produce may wait for records or replication.
                let may_wait = |api: ApiKey| matches!(api, ApiKey::Fetch | ApiKey::Produce);
                let owed = self.in_flight.iter().find(|request| !may_wait(request.api));
                owed.map(|request| request.sent)
            }
        }
    }

    /// Returns the highest version up to `cap` that both sides speak.
    pub(super) fn version(&self, api: ApiKey, cap: i16) -> Option<i16> {
        let State::Ready { versions, .. } = &self.state else {
            return None;
        };
        let theirs = versions.get(&api)?;
        let ours = api.spec().served;
        let version = theirs.max.min(ours.max).min(cap);
        (version >= theirs.min.max(ours.min)).then_some(version)
    }

    /// Returns when the connection attempt or the pending request times out.
    pub(super) fn expires(&self) -> Option<Instant> {
        match self.state {
            State::Connecting { deadline, .. } => Some(deadline),
            State::Down | State::Negotiating { .. } | State::Ready { .. } => {
                self.in_flight.front().map(|oldest| oldest.deadline)
            }
        }
    }

    /// Returns when the channel next needs attention after `now`.
    pub(super) fn wakes(&self, now: Instant, hedge_delay_ms: u64) -> Option<Instant> {
        match self.state {
            // The reconnect backoff ends.
            State::Down => Some(self.retry_at).filter(|at| *at > now),
            // Requests that any broker can serve then try another one.
            State::Connecting { .. } | State::Negotiating { .. } => {
                let overdue = Some(self.begun.plus_millis(hedge_delay_ms)).filter(|at| *at > now);
                overdue.into_iter().chain(self.expires()).min()
            }
            State::Ready { .. } => self.expires(),
        }
    }
}
