//! The replica fetcher for one leader. It keeps one Fetch in flight for all partitions, in an incremental fetch session (KIP-227),
//! so that idle partitions cost nothing.
//!
//! | session | next request | next state |
//! | --- | --- | --- |
//! | none | all ready partitions, epoch 0 | open, if the leader creates a session |
//! | open | changed and forgotten partitions | open, with the next epoch |
//! | unknown | all partitions, epoch 0, with the old id so that the leader closes it | as for none |
//!
//! The fetcher waits for appended records to be written or fsynced, so that the next request carries the new fetch offset. A slow
//! partition leaves the session until it is ready again.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    FetchPosition, FetchedPartition, LeaderOffsetQuery, Readiness, ReplicationConfig, SlotId,
    TopicIdPartition,
};
use crate::{protocol::ErrorCode, time::Instant};

/// One partition of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetchPartition {
    /// The topic id and partition index.
    pub partition: TopicIdPartition,
    /// The follower's offsets and epochs.
    pub position: FetchPosition,
}

/// A Fetch request to be sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaFetchRequest {
    /// The request number, passed back with the response.
    pub number: u64,
    /// The fetch session, or 0.
    pub session_id: i32,
    /// The session epoch; 0 requests a new session.
    pub session_epoch: i32,
    /// How long the leader may wait for records.
    pub max_wait_ms: u64,
    /// The partitions to add or update.
    pub wanted: Vec<ReplicaFetchPartition>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<TopicIdPartition>,
}

/// A ListOffsets request to be sent to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffsetRequest {
    /// The request number, passed back with the response.
    pub number: u64,
    /// The topic id and partition index.
    pub partition: TopicIdPartition,
    /// The offset to look up.
    pub question: LeaderOffsetQuery,
}

/// A request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetcherRequest {
    /// A Fetch request.
    Fetch(ReplicaFetchRequest),
    /// A ListOffsets request.
    Offset(LeaderOffsetRequest),
}

/// The response to a [`ReplicaFetchRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaFetchResponse {
    /// The top-level error code.
    pub error: ErrorCode,
    /// The id of the new or continued session; 0 for none.
    pub session_id: i32,
    /// The result for each partition.
    pub partitions: Vec<(TopicIdPartition, FetchedPartition)>,
}

/// One partition's response and fetch position, for [`Partition::on_fetched`](super::Partition::on_fetched).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The partition's local slot.
    pub slot: SlotId,
    /// The position that was sent.
    pub sent: FetchPosition,
    /// The leader's response for this partition.
    pub response: FetchedPartition,
}

const INITIAL_EPOCH: i32 = 0;
/// The long poll beside a ListOffsets request. After a whole one, the leader's log start may have moved again.
const QUERY_WAIT_MS: u64 = 10;

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    id: i32,
    epoch: i32,
}

impl Session {
    const fn is_full(self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// Makes the next request close this session and open a new one.
    const fn reset(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }

    const fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = match self.epoch {
            _ if id == 0 => INITIAL_EPOCH,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
    }
}

/// The fetches from one leader.
#[derive(Debug)]
pub struct Fetcher {
    config: ReplicationConfig,
    followed: BTreeMap<SlotId, TopicIdPartition>,
    slots: BTreeMap<TopicIdPartition, SlotId>,
    /// Partitions whose readiness may have changed.
    woken: BTreeSet<SlotId>,
    ready: BTreeMap<TopicIdPartition, FetchPosition>,
    soon: BTreeSet<SlotId>,
    /// Partitions whose entry in the session may be out of date.
    changed: BTreeSet<TopicIdPartition>,
    /// The positions last sent to the leader's session.
    sent: BTreeMap<TopicIdPartition, FetchPosition>,
    session: Session,
    in_flight: Option<u64>,
    queries: BTreeMap<u64, (SlotId, LeaderOffsetQuery)>,
    number: u64,
    retry_at: Option<Instant>,
    hold_until: Option<Instant>,
}

impl Fetcher {
    /// Makes a fetcher that follows nothing yet.
    #[must_use]
    pub fn new(config: ReplicationConfig) -> Self {
        Self {
            config,
            followed: BTreeMap::new(),
            slots: BTreeMap::new(),
            woken: BTreeSet::new(),
            ready: BTreeMap::new(),
            soon: BTreeSet::new(),
            changed: BTreeSet::new(),
            sent: BTreeMap::new(),
            session: Session::default(),
            in_flight: None,
            queries: BTreeMap::new(),
            number: 0,
            retry_at: None,
            hold_until: None,
        }
    }

    /// Adds a partition.
    pub fn follow(&mut self, slot: SlotId, partition: TopicIdPartition) {
        self.followed.insert(slot, partition);
        self.slots.insert(partition, slot);
        self.woken.insert(slot);
    }

    /// Removes a partition.
    pub(crate) fn unfollow(&mut self, slot: SlotId) {
        let Some(partition) = self.followed.remove(&slot) else {
            return;
        };
        self.slots.remove(&partition);
        self.woken.remove(&slot);
        self.soon.remove(&slot);
        self.ready.remove(&partition);
        self.changed.insert(partition);
        self.queries.retain(|_, (owner, _)| *owner != slot);
    }

    /// Records that a partition's readiness may have changed.
    pub fn wake(&mut self, slot: SlotId) {
        if self.followed.contains_key(&slot) {
            self.woken.insert(slot);
        }
    }

    /// Returns whether no partition follows this leader.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.followed.is_empty()
    }

    /// Returns the next request, given each partition's `readiness`.
    pub fn poll(
        &mut self,
        now: Instant,
        mut readiness: impl FnMut(SlotId) -> Readiness,
    ) -> Option<FetcherRequest> {
        if self.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        self.retry_at = None;
        while let Some(slot) = self.woken.pop_first() {
            let Some(partition) = self.followed.get(&slot).copied() else {
                continue;
            };
            let readiness = readiness(slot);
            self.set_readiness(slot, partition, readiness);
            if let Readiness::Query(query) = readiness
                && let Some(offset_request) = self.offset_request(slot, partition, query)
            {
                return Some(FetcherRequest::Offset(offset_request));
            }
        }
        self.fetch(now).map(FetcherRequest::Fetch)
    }

    fn set_readiness(&mut self, slot: SlotId, partition: TopicIdPartition, readiness: Readiness) {
        self.changed.insert(partition);
        self.soon.remove(&slot);
        match readiness {
            Readiness::Fetch(position) => {
                self.ready.insert(partition, position);
            }
            Readiness::Soon => {
                self.ready.remove(&partition);
                self.soon.insert(slot);
            }
            Readiness::Query(_) | Readiness::Later => {
                self.ready.remove(&partition);
            }
        }
    }

    fn offset_request(
        &mut self,
        slot: SlotId,
        partition: TopicIdPartition,
        query: LeaderOffsetQuery,
    ) -> Option<LeaderOffsetRequest> {
        if self.queries.values().any(|known| *known == (slot, query)) {
            return None;
        }
        self.number += 1;
        self.queries.insert(self.number, (slot, query));
        Some(LeaderOffsetRequest {
            number: self.number,
            partition,
            question: query,
        })
    }

    fn fetch(&mut self, now: Instant) -> Option<ReplicaFetchRequest> {
        if self.in_flight.is_some() {
            return None;
        }
        if self.ready.is_empty() && self.soon.is_empty() {
            self.hold_until = None;
            return None;
        }
        if !self.soon.is_empty() {
            let wait = self.config.replica_fetch_wait_max_ms;
            let until = self.hold_until.unwrap_or_else(|| now.plus_millis(wait));
            self.hold_until = Some(until);
            if until > now {
                return None;
            }
            // Stop waiting for slow partitions. They rejoin once they are ready.
            self.soon.clear();
        }
        self.hold_until = None;
        if self.ready.is_empty() {
            return None;
        }
        self.number += 1;
        self.in_flight = Some(self.number);
        let changed = std::mem::take(&mut self.changed);
        let (wanted, forgotten) = if self.session.is_full() {
            self.sent.clone_from(&self.ready);
            let all = self.ready.iter();
            (all.map(want).collect(), Vec::new())
        } else {
            self.difference(changed)
        };
        let mut max_wait_ms = self.config.replica_fetch_wait_max_ms;
        if !self.queries.is_empty() {
            max_wait_ms = max_wait_ms.min(QUERY_WAIT_MS);
        }
        Some(ReplicaFetchRequest {
            number: self.number,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            max_wait_ms,
            wanted,
            forgotten,
        })
    }

    /// Computes the partitions to update in the session, and those to forget.
    fn difference(
        &mut self,
        changed: BTreeSet<TopicIdPartition>,
    ) -> (Vec<ReplicaFetchPartition>, Vec<TopicIdPartition>) {
        let (mut wanted, mut forgotten) = (Vec::new(), Vec::new());
        for partition in changed {
            match self.ready.get(&partition) {
                Some(position) => {
                    let known = self.sent.insert(partition, *position);
                    if known.is_none_or(|known| !known.requests_the_same(position)) {
                        wanted.push(want((&partition, position)));
                    }
                }
                None if self.sent.remove(&partition).is_some() => forgotten.push(partition),
                None => {}
            }
        }
        (wanted, forgotten)
    }

    /// Handles a Fetch response. Ignores it unless its request is in flight.
    pub(crate) fn on_fetched(
        &mut self,
        now: Instant,
        number: u64,
        response: ReplicaFetchResponse,
    ) -> Vec<Delivery> {
        if self.in_flight != Some(number) {
            return Vec::new();
        }
        self.in_flight = None;
        if response.error.is_error() {
            self.on_session_error(now, response.error);
            return Vec::new();
        }
        let is_full = self.session.is_full();
        let is_known = |(partition, _): &(TopicIdPartition, _)| self.sent.contains_key(partition);
        let all_known = response.partitions.iter().all(is_known);
        let responded: BTreeSet<_> = response.partitions.iter().map(|(key, _)| *key).collect();
        let all_responded = !is_full || responded.len() == self.sent.len();
        if !all_known || !all_responded || responded.len() != response.partitions.len() {
            // Leader and follower disagree about the session's contents.
            self.session.id = response.session_id;
            self.session.reset();
            self.pause(now);
            return Vec::new();
        }
        self.session.advance(response.session_id);
        if response.session_id == 0 {
            // The next request names every partition again. A leader answers at once if it has an old high watermark.
            self.woken.extend(self.followed.keys().copied());
        }
        let partitions = response.partitions.into_iter();
        let deliveries = partitions.filter_map(|(partition, response)| {
            Some(Delivery {
                slot: *self.slots.get(&partition)?,
                sent: *self.sent.get(&partition)?,
                response,
            })
        });
        deliveries.collect()
    }

    fn on_session_error(&mut self, now: Instant, error: ErrorCode) {
        if error == ErrorCode::FetchSessionIdNotFound {
            self.session.id = 0;
        }
        self.session.reset();
        let is_of_session = matches!(
            error,
            ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
                | ErrorCode::FetchSessionTopicIdError
        );
        if !is_of_session {
            self.pause(now);
        }
    }

    /// Handles a Fetch that got no response.
    pub(crate) fn on_failed(&mut self, now: Instant, number: u64) {
        if self.in_flight == Some(number) {
            self.in_flight = None;
            self.session.reset();
            self.pause(now);
        }
    }

    /// Completes a ListOffsets request, successful or not, and returns its partition and query.
    pub(crate) fn on_offset(&mut self, number: u64) -> Option<(SlotId, LeaderOffsetQuery)> {
        self.queries.remove(&number)
    }

    fn pause(&mut self, now: Instant) {
        self.retry_at = Some(now.plus_millis(self.config.replica_fetch_backoff_ms));
    }

    /// Returns when [`Fetcher::poll`] is next due without new input.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        [self.retry_at, self.hold_until].into_iter().flatten().min()
    }
}

fn want((partition, position): (&TopicIdPartition, &FetchPosition)) -> ReplicaFetchPartition {
    ReplicaFetchPartition {
        partition: *partition,
        position: *position,
    }
}
