//! The fetch purgatory: holds and indexes the requests that wait for records or for the disk.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fetching, Key, Services};
use crate::{
    config::{StaticConfig, broker_keys},
    ids::ConnectionId,
    planted::PlantedSet,
    protocol::FetchPartition,
    replication::{ByteRateLimiter, FetchSessions, SlotId},
    time::Instant,
};

const WAIT_AFTER_ELECTION_MS: u64 = 10;
/// The default of `fetch.max.bytes`, and the most that takes effect.
const RESPONSE_BYTES_MAX: usize = 55 << 20;

/// All Fetch requests that wait, and the sessions they belong to.
#[derive(Debug)]
pub(in crate::frontend) struct ParkedFetches {
    pub(super) sessions: FetchSessions<Key, FetchPartition>,
    fetches: BTreeMap<u64, Fetching>,
    by_connection: BTreeMap<ConnectionId, u64>,
    by_slot: BTreeMap<SlotId, BTreeSet<u64>>,
    by_session: BTreeMap<i32, u64>,
    pub(super) throttle: ByteRateLimiter,
    pub(super) response_bytes_max: usize,
    deadlines: BTreeSet<(Instant, u64)>,
    /// When this broker last took over a replicated partition.
    elected_at: Option<Instant>,
    next: u64,
}

impl ParkedFetches {
    pub(in crate::frontend) fn new(
        fixed: &StaticConfig,
        session_slots: usize,
        planted: PlantedSet,
    ) -> Self {
        let configured = fixed
            .text_of(broker_keys::FETCH_MAX_BYTES)
            .and_then(|text| text.parse().ok());
        Self {
            response_bytes_max: configured
                .unwrap_or(RESPONSE_BYTES_MAX)
                .min(RESPONSE_BYTES_MAX),
            sessions: FetchSessions::new(session_slots).within(planted),
            fetches: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            by_slot: BTreeMap::new(),
            by_session: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            throttle: ByteRateLimiter::NEW,
            elected_at: None,
            next: 0,
        }
    }

    pub(in crate::frontend) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    pub(in crate::frontend) fn on_closed(&mut self, connection: ConnectionId) {
        if let Some(id) = self.by_connection.get(&connection).copied() {
            self.take(id);
        }
        self.sessions.on_closed(connection);
    }

    /// Ends the wait of a connection's request.
    pub(in crate::frontend) fn end_wait(&mut self, connection: ConnectionId) {
        self.end_wait_by(connection, Instant::ORIGIN);
    }

    /// Makes the wait of a connection's request end at `latest`, unless it ends earlier.
    pub(in crate::frontend) fn end_wait_by(&mut self, connection: ConnectionId, latest: Instant) {
        let Some(id) = self.by_connection.get(&connection).copied() else {
            return;
        };
        let Some(fetching) = self.fetches.get_mut(&id) else {
            return;
        };
        let deadline = fetching.deadline;
        fetching.deadline = deadline.min(latest);
        if self.deadlines.remove(&(deadline, id)) {
            self.deadlines.insert((fetching.deadline, id));
        }
    }

    /// Ends the long polls of followers: they cannot add the new partition to a request that is parked.
    pub(super) fn on_elected(&mut self, now: Instant) {
        if self.elected_at.replace(now) == Some(now) {
            return;
        }
        let followers = self
            .fetches
            .values()
            .filter(|it| it.sender.follower().is_some());
        let connections: Vec<ConnectionId> = followers.map(|it| it.call.token.connection).collect();
        for connection in connections {
            self.end_wait(connection);
        }
    }

    /// Limits a follower's long poll to the time since the last election, which it may be about to learn of.
    pub(super) fn follower_wait_ms_max(&self, now: Instant) -> u64 {
        let elapsed = self
            .elected_at
            .and_then(|at| u64::try_from(now.since(at).as_millis()).ok());
        elapsed.map_or(u64::MAX, |elapsed| elapsed.max(WAIT_AFTER_ELECTION_MS))
    }

    pub(super) const fn new_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Parks a request until there is more to read or its wait expires.
    pub(super) fn park(&mut self, id: u64, mut fetching: Fetching) {
        fetching.drop_records();
        for slot in fetching.slots() {
            self.by_slot.entry(slot).or_default().insert(id);
        }
        if let Some(session) = fetching.session() {
            self.by_session.insert(session, id);
        }
        self.deadlines.insert((fetching.deadline, id));
        self.put(id, fetching);
    }

    /// Holds a request, as during a disk read. That read has the id of its request.
    pub(super) fn put(&mut self, id: u64, fetching: Fetching) {
        self.by_connection
            .insert(fetching.call.token.connection, id);
        self.fetches.insert(id, fetching);
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Fetching> {
        self.fetches.get_mut(&id)
    }

    /// Returns whether a parked request needs a new round, now that one of its partitions has more.
    pub(super) fn would_be_enough(
        &mut self,
        services: &Services<'_>,
        id: u64,
        slot: SlotId,
        keys: &[Key],
    ) -> bool {
        let fetching = self.fetches.get_mut(&id).expect("the request is parked");
        let at = fetching.locate(&self.sessions, slot, keys);
        at.is_none_or(|at| fetching.would_be_enough(services, slot, at))
    }

    pub(super) fn take(&mut self, id: u64) -> Option<Fetching> {
        let fetching = self.fetches.remove(&id)?;
        self.by_connection.remove(&fetching.call.token.connection);
        let was_parked = self.deadlines.remove(&(fetching.deadline, id));
        // A request comes here once per disk read, so it must not visit all its partitions.
        if !was_parked {
            return Some(fetching);
        }
        for slot in fetching.slots() {
            if let Some(waiting) = self.by_slot.get_mut(&slot) {
                waiting.remove(&id);
                if waiting.is_empty() {
                    self.by_slot.remove(&slot);
                }
            }
        }
        if let Some(session) = fetching.session()
            && self.by_session.get(&session) == Some(&id)
        {
            self.by_session.remove(&session);
        }
        Some(fetching)
    }

    /// Returns whether any request or session reads any partition.
    pub(super) fn has_readers(&self) -> bool {
        !self.by_slot.is_empty() || self.sessions.has_watchers()
    }

    /// Returns the parked requests that read a partition, directly or by their sessions.
    pub(super) fn waiting_for(&self, slot: SlotId, keys: &[Key]) -> BTreeSet<u64> {
        let mut waiting = self.by_slot.get(&slot).cloned().unwrap_or_default();
        let watchers = keys.iter().flat_map(|key| self.sessions.watchers(key));
        waiting.extend(watchers.filter_map(|session| self.by_session.get(&session)));
        waiting
    }

    pub(super) fn parked(&self) -> Vec<u64> {
        self.deadlines.iter().map(|(_, id)| *id).collect()
    }

    pub(super) fn overdue(&self, now: Instant) -> Option<u64> {
        self.deadlines
            .first()
            .filter(|(deadline, _)| *deadline <= now)
            .map(|(_, id)| *id)
    }
}
