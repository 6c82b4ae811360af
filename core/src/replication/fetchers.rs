//! The fetchers of this broker, one for each leader that any of its partitions follows.

use std::collections::BTreeMap;

use super::{Fetcher, FetcherRequest, Readiness, ReplicationConfig, SlotId, TopicIdPartition};
use crate::{ids::NodeId, time::Instant};

/// Assigns each follower partition to its leader's fetcher.
#[derive(Debug)]
pub(crate) struct Fetchers {
    config: ReplicationConfig,
    by_leader: BTreeMap<NodeId, Fetcher>,
    leaders: BTreeMap<SlotId, NodeId>,
}

impl Fetchers {
    /// Makes an empty set.
    #[must_use]
    pub(crate) const fn new(config: ReplicationConfig) -> Self {
        Self {
            config,
            by_leader: BTreeMap::new(),
            leaders: BTreeMap::new(),
        }
    }

    /// Moves a partition to a leader's fetcher.
    pub(crate) fn follow(&mut self, slot: SlotId, partition: TopicIdPartition, leader: NodeId) {
        self.unfollow(slot);
        self.leaders.insert(slot, leader);
        self.by_leader
            .entry(leader)
            .or_insert_with(|| Fetcher::new(self.config))
            .follow(slot, partition);
    }

    /// Stops fetching for a partition.
    pub(crate) fn unfollow(&mut self, slot: SlotId) {
        let Some(leader) = self.leaders.remove(&slot) else {
            return;
        };
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            // An empty fetcher is retained, since its request numbers identify late responses.
            fetcher.unfollow(slot);
        }
    }

    /// Records that a partition's readiness may have changed.
    pub(crate) fn wake(&mut self, slot: SlotId) {
        if let Some(leader) = self.leaders.get(&slot)
            && let Some(fetcher) = self.by_leader.get_mut(leader)
        {
            fetcher.wake(slot);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_leader.is_empty()
    }

    /// Returns the next request to any leader.
    pub(crate) fn poll(
        &mut self,
        now: Instant,
        mut readiness: impl FnMut(SlotId) -> Readiness,
    ) -> Option<(NodeId, FetcherRequest)> {
        self.by_leader
            .iter_mut()
            .find_map(|(leader, fetcher)| Some((*leader, fetcher.poll(now, &mut readiness)?)))
    }

    /// Returns the fetcher that handles a leader's responses.
    pub(crate) fn fetcher(&mut self, leader: NodeId) -> Option<&mut Fetcher> {
        self.by_leader.get_mut(&leader)
    }

    /// Returns the leaders to which this broker needs a connection.
    #[cfg(test)]
    pub(crate) fn leaders(&self) -> impl Iterator<Item = NodeId> {
        let fetchers = self.by_leader.iter();
        fetchers
            .filter(|(_, fetcher)| !fetcher.is_empty())
            .map(|(leader, _)| *leader)
    }

    /// Returns when [`Fetchers::poll`] is next due without new input.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.by_leader.values().filter_map(Fetcher::deadline).min()
    }
}
