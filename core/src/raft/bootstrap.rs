//! Bootstraps a single-voter cluster with one round of concurrent writes.
//!
//! The vote, the first entries, the directory and a new node identity are written concurrently. Nothing is committed or visible to
//! peers until all are durable, so a crash breaks no guarantee. The next start may find any subset, possibly torn:
//!
//! | a crash left | the next start |
//! | --- | --- |
//! | no directory | bootstraps |
//! | a directory, and no identity | removes the directory, bootstraps with a new identity |
//! | a torn vote, or entries without a vote | removes the directory, bootstraps |
//! | a vote, with intact entries, torn ones or none | continues in the next epoch |
//!
//! This applies only to a directory without a flushed offset, which is first written after the bootstrap. A directory with one has
//! been in use, and a missing file there is a fatal error.

use crate::{logdir::BootstrapDenial, storage::FileOp};

use super::{Phase, Raft, config::RaftContext, error::RaftError, event::RaftEvent, startup::Step};

impl Raft {
    /// Returns whether this replica has found a voter set in its log or snapshot.
    #[must_use]
    pub(crate) const fn is_founded(&self) -> bool {
        self.membership.has_voters()
    }

    /// Returns why this voter of a new cluster does not bootstrap it.
    pub(crate) fn bootstrap_denial(&self) -> Option<&BootstrapDenial> {
        let denial = self.peers.bootstrap_denial.as_ref();
        denial.filter(|_| !self.is_founded() && self.voters().contains(self.local.key))
    }

    /// Starts the bootstrap in a new directory, if this replica is the sole voter.
    pub(super) fn begin_bootstrap(&mut self) {
        if !self.is_only_voter() {
            return;
        }
        let awaits_identity = self.config.is_new_identity;
        self.bootstrap.begin(awaits_identity);
        self.log.hold_flushed_offset();
        if awaits_identity {
            self.outbox.emit(RaftEvent::Bootstrapping);
        }
    }

    /// Reports that the identity requested by [`RaftEvent::Bootstrapping`] is durable.
    pub(crate) fn identity_written(&mut self, cx: &mut RaftContext<'_>) {
        self.bootstrap.on_identity_written();
        self.maybe_finish_bootstrap(cx);
        self.finish(cx, Ok(()));
    }

    /// Ends the bootstrap once the vote, identity and directory are durable. Flushed entries can then commit.
    pub(super) fn maybe_finish_bootstrap(&mut self, cx: &mut RaftContext<'_>) {
        if self.election_store.has_own_vote(self.local.key) && self.bootstrap.try_finish() {
            self.log.release_flushed_offset(cx);
            self.update_leader_progress(cx);
        }
    }

    /// Returns whether the directory can only stem from an interrupted bootstrap, and so holds nothing committed.
    pub(super) fn is_bootstrap_incomplete(&self) -> bool {
        let Phase::Loading(loading) = &self.phase else {
            return false;
        };
        let was_synced = loading.checkpoint.is_some()
            || self.config.recovery_point > 0
            || self.peers.cluster_data.is_some();
        self.is_only_voter() && !was_synced && !self.config.clean && loading.untried.is_empty()
    }

    /// Rejects an empty metadata log on a configured voter whose directory has been part of a cluster. It would bootstrap
    /// another one, in which all its partitions are strays. Also rejects it on a sole voter that may not bootstrap, since that has
    /// nobody to wait for.
    pub(super) fn check_may_be_empty(&self) -> Result<(), RaftError> {
        match &self.peers.cluster_data {
            Some(found)
                if !self.peers.was_reset && self.config.voters.get(self.local.key.id).is_some() =>
            {
                Err(RaftError::LogMissing {
                    directory: self.log.dir().clone(),
                    found: found.clone(),
                })
            }
            _ => match self.bootstrap_denial().filter(|_| self.is_only_voter()) {
                Some(denial) => Err(RaftError::BootstrapDenied(denial.clone())),
                None => Ok(()),
            },
        }
    }

    /// Removes the directory of an interrupted bootstrap. The removal is fsynced before the directory is recreated.
    pub(super) fn discard(&mut self, cx: &mut RaftContext<'_>) {
        let dir = self.log.dir().clone();
        let remove = FileOp::RemoveDir { dir };
        let remove = cx.storage.submit(self.local.owner, remove);
        if let Phase::Loading(loading) = &mut self.phase {
            loading.step = Step::Discarding(remove);
        }
    }

    pub(super) fn sync_discarded(&mut self, cx: &mut RaftContext<'_>) {
        let sync = FileOp::sync_dir(self.log.dir().parent());
        let sync = cx.storage.submit(self.local.owner, sync);
        if let Phase::Loading(loading) = &mut self.phase {
            loading.step = Step::SyncingDiscarded(sync);
        }
    }

    pub(super) fn create(&mut self, cx: &mut RaftContext<'_>) {
        let dir = self.log.dir().clone();
        let create = FileOp::CreateDir { dir };
        let create = cx.storage.submit(self.local.owner, create);
        if let Phase::Loading(loading) = &mut self.phase {
            loading.step = Step::Creating(create);
        }
    }

    pub(super) fn identity_lost(&self) -> RaftError {
        RaftError::IdentityLost {
            directory: self.log.dir().clone(),
        }
    }
}
