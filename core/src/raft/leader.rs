//! Holds the leader's state: replica progress, the majority's flushed offset, and fetch times for check-quorum.

use std::collections::BTreeMap;

use crate::{
    ids::{Epoch, NodeId, Offset, Uuid},
    time::{Instant, Timestamp},
};

use super::{ReplicaKey, VoterSet, purgatory::FetchPurgatory};

/// How long an idle observer is tracked.
pub(super) const OBSERVER_SESSION_MS: u64 = 300_000;
const OBSERVERS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Leader {
    /// When the epoch began here.
    since: Instant,
    /// The offset of the epoch's first entry or of its latest voter set. Nothing is committed until that entry is.
    commit_floor: Offset,
    /// The flushed offset of each voter that has reported one in this epoch.
    durable_ends: BTreeMap<NodeId, Offset>,
    /// When each voter fetched last in this epoch.
    last_contact: BTreeMap<NodeId, Instant>,
    /// The directories of the voters that have fetched, until the voters are in the log.
    directories: BTreeMap<NodeId, Uuid>,
    /// The progress of each replica that fetched in this epoch, for DescribeQuorum.
    replicas: BTreeMap<ReplicaKey, Fetched>,
    granting_voters: Vec<NodeId>,
    /// The end offset of the epoch's first entries, once they are appended.
    first_entries_end: Option<Offset>,
    /// The epoch, once the host has been notified of this leadership.
    announced: Option<Epoch>,
    purgatory: FetchPurgatory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fetched {
    pub(super) end: Offset,
    pub(super) last_contact: Instant,
    pub(super) at: Timestamp,
    pub(super) caught_up_at: Timestamp,
    last_end: Offset,
    /// A later fetch had a lower offset.
    is_contradicted: bool,
}

impl Leader {
    #[must_use]
    pub(super) fn new(epoch_start: Offset, since: Instant, granting_voters: Vec<NodeId>) -> Self {
        Self {
            since,
            commit_floor: epoch_start,
            durable_ends: BTreeMap::new(),
            last_contact: BTreeMap::new(),
            directories: BTreeMap::new(),
            replicas: BTreeMap::new(),
            granting_voters,
            first_entries_end: None,
            announced: None,
            purgatory: FetchPurgatory::default(),
        }
    }

    pub(super) const fn since(&self) -> Instant {
        self.since
    }

    pub(super) const fn announced(&self) -> Option<Epoch> {
        self.announced
    }

    pub(super) const fn purgatory(&self) -> &FetchPurgatory {
        &self.purgatory
    }

    pub(super) const fn purgatory_mut(&mut self) -> &mut FetchPurgatory {
        &mut self.purgatory
    }

    pub(super) fn granting_voters(&self) -> &[NodeId] {
        &self.granting_voters
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.first_entries_end.is_some()
    }

    pub(super) fn begin(&mut self, first_entries_end: Offset) {
        assert!(!self.has_begun(), "the epoch began twice");
        assert!(first_entries_end > self.commit_floor, "the epoch is empty");
        self.first_entries_end = Some(first_entries_end);
    }

    pub(super) fn should_announce(&self, high_watermark: Offset) -> bool {
        self.announced.is_none()
            && self
                .first_entries_end
                .is_some_and(|end| high_watermark >= end)
    }

    pub(super) fn announce(&mut self, epoch: Epoch) {
        assert!(self.announced.is_none(), "leadership was announced twice");
        self.announced = Some(epoch);
    }

    /// Records a voter's flushed offset, which never decreases within an epoch. Non-voters are ignored, even the leader.
    pub(super) fn on_durable(&mut self, voters: &VoterSet, replica: ReplicaKey, end: Offset) {
        if voters.contains(replica) {
            let known = self.durable_ends.entry(replica.id).or_insert(end);
            *known = end.max(*known);
        }
    }

    /// Forgets a removed voter, and credits a new one with its last fetch as an observer.
    pub(super) fn on_voters_changed(&mut self, voters: &VoterSet, offset: Offset) {
        assert!(offset >= self.commit_floor, "the leader's log shrank");
        self.commit_floor = offset;
        self.durable_ends.retain(|id, _| voters.get(*id).is_some());
        self.last_contact.retain(|id, _| voters.get(*id).is_some());
        for voter in voters.iter() {
            if let Some(fetched) = self.progress(voter.key()) {
                self.last_contact
                    .entry(voter.id)
                    .or_insert(fetched.last_contact);
            }
        }
    }

    /// Returns whether the epoch's first entry and the latest voter set are committed.
    pub(super) const fn is_settled(&self, high_watermark: Offset) -> bool {
        high_watermark > self.commit_floor
    }

    pub(super) fn progress(&self, replica: ReplicaKey) -> Option<Fetched> {
        self.replicas.get(&replica).copied()
    }

    /// Returns whether the node has fetched with another directory since this replica last did.
    pub(super) fn is_superseded(&self, replica: ReplicaKey, last_contact: Instant) -> bool {
        let first = ReplicaKey {
            directory: Uuid::ZERO,
            ..replica
        };
        let mut same_node = self
            .replicas
            .range(first..)
            .take_while(|(key, _)| key.id == replica.id);
        same_node.any(|(_, other)| other.last_contact > last_contact)
    }

    pub(super) fn on_contact(&mut self, voters: &VoterSet, replica: ReplicaKey, now: Instant) {
        if voters.contains(replica) {
            self.last_contact.insert(replica.id, now);
            self.directories.insert(replica.id, replica.directory);
        }
    }

    /// Records progress for DescribeQuorum. A replica that reaches the log end offset of its previous fetch was caught up then.
    pub(super) fn on_fetched(
        &mut self,
        replica: ReplicaKey,
        end: Offset,
        log_end: Offset,
        (now, wall): (Instant, Timestamp),
    ) {
        // One fetch from a lower offset is a delayed one. A replica whose disk went back keeps fetching from there.
        if let Some(last) = self.replicas.get_mut(&replica).filter(|it| end < it.end)
            && !std::mem::replace(&mut last.is_contradicted, true)
        {
            return;
        }
        let last = self.replicas.get(&replica).copied();
        let caught_up_at = match last {
            _ if end >= log_end => wall,
            Some(last) if end >= last.last_end => last.at,
            Some(last) => last.caught_up_at,
            None => Timestamp::NONE,
        };
        let fetched = Fetched {
            end,
            last_contact: now,
            at: wall,
            caught_up_at,
            last_end: log_end,
            is_contradicted: false,
        };
        if last.is_none() {
            self.replicas
                .retain(|_, known| now < known.last_contact.plus_millis(OBSERVER_SESSION_MS));
        }
        if last.is_some() || self.replicas.len() < OBSERVERS_MAX {
            self.replicas.insert(replica, fetched);
        }
    }

    pub(super) fn replicas(&self) -> impl Iterator<Item = (ReplicaKey, Fetched)> {
        self.replicas.iter().map(|(key, fetched)| (*key, *fetched))
    }

    /// Returns the time of a voter's last fetch, or else the start of the epoch.
    #[must_use]
    pub(super) fn last_contact_with(&self, voter: NodeId) -> Instant {
        self.last_contact.get(&voter).copied().unwrap_or(self.since)
    }

    /// Returns the latest time since which a majority, counting the leader, has fetched. `None` if the leader alone is a majority.
    #[must_use]
    pub(super) fn majority_contact(&self, voters: &VoterSet, local: ReplicaKey) -> Option<Instant> {
        let others_needed = voters.majority() - usize::from(voters.contains(local));
        let mut last_contact: Vec<Instant> = voters
            .iter()
            .filter(|voter| voter.id != local.id)
            .map(|voter| self.last_contact_with(voter.id))
            .collect();
        last_contact.sort_unstable_by(|left, right| right.cmp(left));
        last_contact.get(others_needed.checked_sub(1)?).copied()
    }

    /// Returns each voter's flushed offset.
    #[must_use]
    pub(super) fn counted_ends(&self) -> Vec<(NodeId, Offset)> {
        let ends = self.durable_ends.iter();
        ends.map(|(voter, end)| (*voter, *end)).collect()
    }

    #[must_use]
    pub(super) fn directory_of(&self, voter: NodeId) -> Option<Uuid> {
        self.directories.get(&voter).copied()
    }

    /// Returns the other voters, longest log first.
    #[must_use]
    pub(super) fn successors(&self, voters: &VoterSet, local: NodeId) -> Vec<ReplicaKey> {
        let mut keys: Vec<(Offset, ReplicaKey)> = voters
            .iter()
            .filter(|voter| voter.id != local)
            .map(|voter| {
                let end = self.durable_ends.get(&voter.id).copied().unwrap_or(-1);
                (end, voter.key())
            })
            .collect();
        keys.sort_by_key(|(end, key)| (std::cmp::Reverse(*end), key.id));
        keys.into_iter().map(|(_, key)| key).collect()
    }

    /// Returns the majority's flushed offset once it covers an entry of this epoch. Replicating only entries of older epochs
    /// commits nothing (Raft, figure 8).
    #[must_use]
    pub(super) fn committed(&self, voters: &VoterSet) -> Option<Offset> {
        self.held_by_majority(voters)
            .filter(|end| *end > self.commit_floor)
    }

    /// Returns the offset up to which a majority of the voters holds the log durably.
    #[must_use]
    pub(super) fn held_by_majority(&self, voters: &VoterSet) -> Option<Offset> {
        let mut ends: Vec<Option<Offset>> = voters
            .iter()
            .map(|voter| self.durable_ends.get(&voter.id).copied())
            .collect();
        ends.sort_unstable_by(|left, right| right.cmp(left));
        ends.get(voters.majority().checked_sub(1)?).copied()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::Uuid, raft::voters::Voter};

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey {
            id: NodeId(id),
            directory: Uuid([1; 16]),
        }
    }

    fn voters(ids: impl IntoIterator<Item = i32>) -> VoterSet {
        VoterSet::new(
            ids.into_iter()
                .map(|id| Voter::without_endpoints(NodeId(id), Some(key(id).directory))),
        )
    }

    #[test]
    fn entry_is_committed_once_a_majority_holds_it() {
        let set = voters(1..=3);
        let mut leader = Leader::new(10, Instant::ORIGIN, vec![]);
        leader.on_durable(&set, key(1), 14);
        assert_eq!(leader.committed(&set), None);
        leader.on_durable(&set, key(2), 12);
        assert_eq!(leader.committed(&set), Some(12));
        leader.on_durable(&set, key(3), 13);
        assert_eq!(leader.committed(&set), Some(13));
    }

    /// Cluster seed 0x830123.
    #[test]
    fn one_delayed_fetch_does_not_lower_the_reported_offset() {
        let mut leader = Leader::new(0, Instant::ORIGIN, vec![]);
        for (end, reported) in [(8, 8), (3, 8), (9, 9), (3, 9), (4, 4)] {
            leader.on_fetched(key(2), end, 9, (Instant::ORIGIN, Timestamp::NONE));
            assert_eq!(leader.progress(key(2)).unwrap().end, reported);
        }
    }

    #[test]
    fn entries_of_older_epochs_commit_nothing() {
        let set = voters(1..=3);
        let mut leader = Leader::new(10, Instant::ORIGIN, vec![]);
        leader.on_durable(&set, key(1), 11);
        leader.on_durable(&set, key(2), 10);
        leader.on_durable(&set, key(3), 10);
        assert_eq!(leader.committed(&set), None);
        leader.on_durable(&set, key(3), 11);
        assert_eq!(leader.committed(&set), Some(11));
    }

    #[test]
    fn leader_outside_the_voter_set_does_not_count_itself() {
        let set = voters(2..=3);
        let mut leader = Leader::new(10, Instant::ORIGIN, vec![]);
        leader.on_durable(&set, key(1), 14);
        leader.on_durable(&set, key(2), 14);
        assert_eq!(leader.committed(&set), None);
        leader.on_durable(&set, key(3), 12);
        assert_eq!(leader.committed(&set), Some(12));
    }

    #[test]
    fn known_progress_never_falls() {
        let set = voters(1..=1);
        let mut leader = Leader::new(0, Instant::ORIGIN, vec![]);
        leader.on_durable(&set, key(1), 5);
        leader.on_durable(&set, key(1), 3);
        assert_eq!(leader.committed(&set), Some(5));
    }

    #[test]
    fn empty_voter_set_commits_nothing() {
        let leader = Leader::new(0, Instant::ORIGIN, vec![]);
        assert_eq!(leader.committed(&VoterSet::default()), None);
    }

    #[test]
    fn majority_contact_needs_enough_other_voters() {
        let set = voters(1..=5);
        let at = |millis| Instant::ORIGIN.plus_millis(millis);
        let mut leader = Leader::new(0, at(10), vec![]);
        leader.on_contact(&set, key(2), at(50));
        leader.on_contact(&set, key(9), at(80));
        assert_eq!(leader.majority_contact(&set, key(1)), Some(at(10)));
        leader.on_contact(&set, key(4), at(40));
        assert_eq!(leader.majority_contact(&set, key(1)), Some(at(40)));
        let alone = voters(1..=1);
        assert_eq!(leader.majority_contact(&alone, key(1)), None);
    }

    #[test]
    fn longest_log_is_the_first_successor() {
        let set = voters(1..=4);
        let mut leader = Leader::new(0, Instant::ORIGIN, vec![]);
        leader.on_durable(&set, key(1), 9);
        leader.on_durable(&set, key(3), 7);
        leader.on_durable(&set, key(2), 5);
        assert_eq!(leader.successors(&set, NodeId(1)), [key(3), key(2), key(4)]);
    }

    #[test]
    fn observer_catches_up_when_it_holds_the_end_of_its_last_fetch() {
        let mut leader = Leader::new(0, Instant::ORIGIN, vec![]);
        let now = |millis: i64| {
            let since = u64::try_from(millis).unwrap();
            (
                Instant::ORIGIN.plus_millis(since),
                Timestamp::from_millis(millis),
            )
        };
        leader.on_fetched(key(9), 0, 5, now(10));
        leader.on_fetched(key(9), 5, 8, now(20));
        let caught_up: Vec<_> = leader
            .replicas()
            .map(|(_, known)| known.caught_up_at)
            .collect();
        assert_eq!(caught_up, [Timestamp::from_millis(10)]);
        leader.on_fetched(key(9), 6, 8, now(30));
        leader.on_fetched(key(9), 8, 8, now(40));
        let caught_up: Vec<_> = leader
            .replicas()
            .map(|(_, known)| known.caught_up_at)
            .collect();
        assert_eq!(caught_up, [Timestamp::from_millis(40)]);
    }
}
