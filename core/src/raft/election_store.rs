//! Owns the election state (epoch, leader and vote) and persists it to `quorum-state`.

use bytes::Bytes;

use crate::ids::{Epoch, NodeId};
use crate::storage::{AtomicFile, Completion, FilePath, OpId, Owner, StorageFault, StorageQueue};

use super::{
    PeerReply, PeerTicket, outbox::Outbox, quorum_state::ElectionState, voters::ReplicaKey,
};

/// The latest and the durable election state.
///
/// Decisions use [`ElectionStore::latest`], so a vote that is still being written cannot be granted twice. Guarantees to peers use only
/// [`ElectionStore::durable`].
#[derive(Debug, Default)]
pub(super) struct ElectionStore {
    durable: ElectionState,
    latest: ElectionState,
    saving: Option<(ElectionState, AtomicFile)>,
    /// The latest epoch whose leader is known to have resigned.
    ended: Option<Epoch>,
    /// Vote responses that wait for their vote to be durable.
    delayed: Vec<(ElectionState, PeerTicket, PeerReply)>,
}

impl ElectionStore {
    /// Loads the state from the file. A killed process may have left it only in the page cache, so it is not durable until
    /// [`ElectionStore::persist`] has rewritten it.
    pub(super) const fn restore(&mut self, state: ElectionState) {
        self.latest = state;
    }

    /// Persists the latest state unless a write is in flight.
    pub(super) fn persist(&mut self, storage: &mut StorageQueue, owner: Owner, path: FilePath) {
        if self.saving.is_none() {
            self.save(storage, owner, path, false);
        }
    }

    pub(super) const fn durable(&self) -> &ElectionState {
        &self.durable
    }

    pub(super) const fn latest(&self) -> &ElectionState {
        &self.latest
    }

    pub(super) fn is_durable(&self) -> bool {
        self.durable == self.latest
    }

    /// Returns whether a vote, or a later epoch, is durable.
    pub(super) fn holds(&self, vote: &ElectionState) -> bool {
        self.durable.epoch > vote.epoch
            || (self.durable.epoch == vote.epoch && self.durable.voted == vote.voted)
    }

    /// Returns whether this replica's vote for itself in the current epoch is durable.
    pub(super) fn has_own_vote(&self, local: ReplicaKey) -> bool {
        self.durable.epoch == self.latest.epoch && self.durable.voted == Some(local)
    }

    /// Sets the state and persists it. If the directory `is_new` the file is written in place, so a crash may tear it.
    pub(super) fn decide(
        &mut self,
        storage: &mut StorageQueue,
        owner: Owner,
        path: FilePath,
        (next, is_new): (ElectionState, bool),
    ) {
        let last = &self.latest;
        let is_unchanged = last.voted.is_none_or(|voted| next.voted == Some(voted))
            && last.leader.is_none_or(|leader| next.leader == Some(leader));
        assert!(
            next.epoch > last.epoch || (next.epoch == last.epoch && is_unchanged),
            "the epoch decreased, or its vote or leader changed"
        );
        self.latest = next;
        // Intermediate states are never written.
        if self.saving.is_none() {
            self.save(storage, owner, path, is_new);
        }
    }

    fn save(&mut self, storage: &mut StorageQueue, owner: Owner, path: FilePath, is_new: bool) {
        if !self.is_durable() {
            let content = Bytes::from(self.latest.encode());
            let file = if is_new {
                AtomicFile::start_first(storage, owner, path, content)
            } else {
                AtomicFile::start(storage, owner, path, content)
            };
            self.saving = Some((self.latest, file));
        }
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.saving
            .as_ref()
            .is_some_and(|(_, file)| file.awaits(id))
    }

    /// Returns true once a new state is durable.
    pub(super) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StorageFault> {
        let Some((next, file)) = &mut self.saving else {
            return Ok(false);
        };
        let (owner, path) = (completion.id.owner, file.path().clone());
        if !file.on_completion(storage, completion)? {
            return Ok(false);
        }
        self.durable = *next;
        self.saving = None;
        self.save(storage, owner, path, false);
        Ok(true)
    }

    pub(super) fn end_epoch(&mut self, epoch: Epoch) {
        assert_eq!(epoch, self.latest.epoch, "only the current epoch can end");
        self.ended = Some(epoch);
    }

    /// Returns whether `leader` can still be leading the current epoch.
    pub(super) fn accepts_leader(&self, leader: NodeId) -> bool {
        self.ended != Some(self.latest.epoch) && self.latest.leader.is_none_or(|id| id == leader)
    }

    pub(super) fn delay(&mut self, vote: ElectionState, ticket: PeerTicket, reply: PeerReply) {
        self.delayed.push((vote, ticket, reply));
    }

    /// Sends the delayed responses whose votes are durable.
    pub(super) fn release(&mut self, outbox: &mut Outbox) {
        for (vote, ticket, reply) in std::mem::take(&mut self.delayed) {
            if self.holds(&vote) {
                outbox.respond(ticket, reply);
            } else {
                self.delay(vote, ticket, reply);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::Uuid,
        storage::{FileOp, LogDirId, OpResult},
    };

    /// Regression test for a bug found by single-broker swarm seed 0x2e2.
    #[test]
    fn vote_that_was_read_counts_only_once_it_was_rewritten() {
        let candidate = ReplicaKey {
            id: NodeId(2),
            directory: Uuid([2; 16]),
        };
        let vote = ElectionState {
            epoch: Epoch(7),
            voted: Some(candidate),
            ..ElectionState::default()
        };
        let mut election_store = ElectionStore::default();
        election_store.restore(vote);
        assert_eq!(
            *election_store.latest(),
            vote,
            "the vote cannot be granted again"
        );
        assert!(
            !election_store.holds(&vote),
            "a power loss may take it back"
        );
        let mut storage = StorageQueue::default();
        let path = FilePath::root(LogDirId(0)).join("quorum-state");
        election_store.persist(&mut storage, Owner(1), path);
        while let Some(op) = storage.pop() {
            assert!(!election_store.holds(&vote), "before {:?}", op.op);
            let result = match op.op {
                FileOp::Open { .. } => OpResult::Opened { len: 0 },
                _ => OpResult::Done,
            };
            let completion = Completion {
                id: op.id,
                result: Ok(result),
            };
            if election_store.awaits(completion.id) {
                let is_durable = election_store.on_completion(&mut storage, completion);
                assert_eq!(is_durable.unwrap(), election_store.holds(&vote));
            }
        }
        assert!(election_store.holds(&vote));
    }

    #[test]
    fn vote_for_the_same_replica_in_an_earlier_epoch_does_not_count() {
        let local = ReplicaKey {
            id: NodeId(1),
            directory: Uuid([1; 16]),
        };
        let vote_in = |epoch| ElectionState {
            epoch: Epoch(epoch),
            voted: Some(local),
            ..ElectionState::default()
        };
        let election_store = ElectionStore {
            durable: vote_in(7),
            latest: vote_in(8),
            ..ElectionStore::default()
        };
        assert!(!election_store.has_own_vote(local));
        let held = [6, 7, 8].map(|epoch| election_store.holds(&vote_in(epoch)));
        assert_eq!(held, [true, true, false]);
    }
}
