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
    FetchPosition, FetchedPartition, OffsetQuestion, Readiness, ReplicationConfig, SlotId,
    TopicIdPartition,
};
use crate::{protocol::ErrorCode, time::Instant};

/// One partition of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchWant {
    /// The topic id and partition index.
    pub partition: TopicIdPartition,
    /// The follower's offsets and epochs.
    pub position: FetchPosition,
}

/// A Fetch request to be sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchAsk {
    /// The request number, passed back with the response.
    pub number: u64,
    /// The fetch session, or 0.
    pub session_id: i32,
    /// The session epoch; 0 requests a new session.
    pub session_epoch: i32,
    /// How long the leader may wait for records.
    pub max_wait_ms: u64,
    /// The partitions to add or update.
    pub wanted: Vec<FetchWant>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<TopicIdPartition>,
}

/// A ListOffsets request to be sent to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetAsk {
    /// The request number, passed back with the response.
    pub number: u64,
    /// The topic id and partition index.
    pub partition: TopicIdPartition,
    /// The offset to look up.
    pub question: OffsetQuestion,
}

/// A request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetcherAsk {
    /// A Fetch request.
    Fetch(FetchAsk),
    /// A ListOffsets request.
    Offset(OffsetAsk),
}

/// The response to a [`FetchAsk`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchAnswer {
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
    pub answer: FetchedPartition,
}

const INITIAL_EPOCH: i32 = 0;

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
    const fn doubt(&mut self) {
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
    news: BTreeSet<SlotId>,
    ready: BTreeMap<TopicIdPartition, FetchPosition>,
    soon: BTreeSet<SlotId>,
    /// Partitions whose entry in the session may be out of date.
    changed: BTreeSet<TopicIdPartition>,
    /// The positions last sent to the leader's session.
    sent: BTreeMap<TopicIdPartition, FetchPosition>,
    session: Session,
    in_flight: Option<u64>,
    questions: BTreeMap<u64, (SlotId, OffsetQuestion)>,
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
            news: BTreeSet::new(),
            ready: BTreeMap::new(),
            soon: BTreeSet::new(),
            changed: BTreeSet::new(),
            sent: BTreeMap::new(),
            session: Session::default(),
            in_flight: None,
            questions: BTreeMap::new(),
            number: 0,
            retry_at: None,
            hold_until: None,
        }
    }

    /// Adds a partition.
    pub fn follow(&mut self, slot: SlotId, partition: TopicIdPartition) {
        self.followed.insert(slot, partition);
        self.slots.insert(partition, slot);
        self.news.insert(slot);
    }

    /// Removes a partition.
    pub fn unfollow(&mut self, slot: SlotId) {
        let Some(partition) = self.followed.remove(&slot) else {
            return;
        };
        self.slots.remove(&partition);
        self.news.remove(&slot);
        self.soon.remove(&slot);
        self.ready.remove(&partition);
        self.changed.insert(partition);
        self.questions.retain(|_, (asking, _)| *asking != slot);
    }

    /// Records that a partition's readiness may have changed.
    pub fn wake(&mut self, slot: SlotId) {
        if self.followed.contains_key(&slot) {
            self.news.insert(slot);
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
    ) -> Option<FetcherAsk> {
        if self.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        self.retry_at = None;
        while let Some(slot) = self.news.pop_first() {
            let Some(partition) = self.followed.get(&slot).copied() else {
                continue;
            };
            let readiness = readiness(slot);
            self.place(slot, partition, readiness);
            if let Readiness::Ask(question) = readiness
                && let Some(ask) = self.ask(slot, partition, question)
            {
                return Some(FetcherAsk::Offset(ask));
            }
        }
        self.fetch(now).map(FetcherAsk::Fetch)
    }

    fn place(&mut self, slot: SlotId, partition: TopicIdPartition, readiness: Readiness) {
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
            Readiness::Ask(_) | Readiness::Later => {
                self.ready.remove(&partition);
            }
        }
    }

    fn ask(
        &mut self,
        slot: SlotId,
        partition: TopicIdPartition,
        question: OffsetQuestion,
    ) -> Option<OffsetAsk> {
        if self
            .questions
            .values()
            .any(|known| *known == (slot, question))
        {
            return None;
        }
        self.number += 1;
        self.questions.insert(self.number, (slot, question));
        Some(OffsetAsk {
            number: self.number,
            partition,
            question,
        })
    }

    fn fetch(&mut self, now: Instant) -> Option<FetchAsk> {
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
        Some(FetchAsk {
            number: self.number,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            max_wait_ms: self.config.replica_fetch_wait_max_ms,
            wanted,
            forgotten,
        })
    }

    /// Computes the partitions to update in the session, and those to forget.
    fn difference(
        &mut self,
        changed: BTreeSet<TopicIdPartition>,
    ) -> (Vec<FetchWant>, Vec<TopicIdPartition>) {
        let (mut wanted, mut forgotten) = (Vec::new(), Vec::new());
        for partition in changed {
            match self.ready.get(&partition) {
                Some(position) => {
                    let known = self.sent.insert(partition, *position);
                    if known.is_none_or(|known| !known.asks_the_same(position)) {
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
    pub fn on_fetched(&mut self, now: Instant, number: u64, answer: FetchAnswer) -> Vec<Delivery> {
        if self.in_flight != Some(number) {
            return Vec::new();
        }
        self.in_flight = None;
        if answer.error.is_error() {
            self.on_session_error(now, answer.error);
            return Vec::new();
        }
        let is_full = self.session.is_full();
        let is_known = |(partition, _): &(TopicIdPartition, _)| self.sent.contains_key(partition);
        let all_known = answer.partitions.iter().all(is_known);
        let answered: BTreeSet<_> = answer.partitions.iter().map(|(key, _)| *key).collect();
        let all_answered = !is_full || answered.len() == self.sent.len();
        if !all_known || !all_answered || answered.len() != answer.partitions.len() {
            // Leader and follower disagree about the session's contents.
            self.session.id = answer.session_id;
            self.session.doubt();
            self.pause(now);
            return Vec::new();
        }
        self.session.advance(answer.session_id);
        let partitions = answer.partitions.into_iter();
        let deliveries = partitions.filter_map(|(partition, answer)| {
            Some(Delivery {
                slot: *self.slots.get(&partition)?,
                sent: *self.sent.get(&partition)?,
                answer,
            })
        });
        deliveries.collect()
    }

    fn on_session_error(&mut self, now: Instant, error: ErrorCode) {
        if error == ErrorCode::FetchSessionIdNotFound {
            self.session.id = 0;
        }
        self.session.doubt();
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
    pub fn on_failed(&mut self, now: Instant, number: u64) {
        if self.in_flight == Some(number) {
            self.in_flight = None;
            self.session.doubt();
            self.pause(now);
        }
    }

    /// Completes a ListOffsets request, successful or not, and returns its partition and query.
    pub fn on_offset(&mut self, number: u64) -> Option<(SlotId, OffsetQuestion)> {
        self.questions.remove(&number)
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

fn want((partition, position): (&TopicIdPartition, &FetchPosition)) -> FetchWant {
    FetchWant {
        partition: *partition,
        position: *position,
    }
}
