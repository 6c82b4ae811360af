//! Replicates the metadata log with KRaft (KIP-595; snapshots KIP-630, directory ids KIP-853, pre-vote KIP-996).
//!
//! [`Raft`] elects the quorum's leader and decides which entries are committed. Metadata records are opaque to it: the host
//! applies them in the order of [`RaftEvent`]s, snapshots its state on request, and transports each [`PeerRequest`] and
//! [`PeerReply`].
//!
//! # Roles
//!
//! | from | to | when |
//! | --- | --- | --- |
//! | start | `Observer` | this replica is not in the voter set |
//! | start | `Resigned` | it voted for itself in this epoch, so it may have led |
//! | start | `Follower` | `quorum-state` names another voter as leader |
//! | start | `Unattached` | otherwise |
//! | any | `Unattached` | a peer reports a later epoch without a leader |
//! | any | `Follower` | a peer reports the leader of a later epoch or, except to a `Leader`, of this one |
//! | `Unattached`, `Resigned` | `Prospective` | the election timeout expires; immediately on a sole voter |
//! | `Follower` | `Prospective` | the fetch timeout expires |
//! | `Follower` | `Unattached` | the leader resigns |
//! | `Prospective` | `Candidate` | it wins the pre-vote, and votes for itself in the next epoch |
//! | `Prospective` | `Follower`, `Unattached` | it loses the pre-vote, or the election timeout expires |
//! | `Candidate` | `Leader` | a majority voted for it, the log is open, and the log's directory is durable |
//! | `Candidate` | `Prospective` | it loses the election |
//! | `Leader` | `Resigned` | no majority has fetched for 1.5 fetch timeouts, or this replica shuts down |
//!
//! An `Observer` fetches like a follower. `reconfiguration.rs` has the transitions between voter and observer.
//!
//! # Invariants
//!
//! 1. Epoch, vote and voted directory id form one record, which is replaced atomically and is durable before it is relied on.
//! 2. A leader writes entries only after its vote is durable; a single-voter bootstrap delays their commit instead. An epoch that
//!    may have been visible to others is never led twice.
//! 3. The high watermark advances only to an entry of the current epoch that a majority of voters has *fsynced*. The leader counts
//!    with its flushed offset, and only if it is a voter.
//! 4. The log start offset moves only to the end of a durable snapshot.
//! 5. A corrupt file causes a specific error, and is never treated as empty.
//! 6. A vote is sent only once it is durable, and a Fetch request only once the log below its offset is.
//! 7. A response must match an in-flight request, and no request outlives the role that sent it.
//! 8. A diverging Fetch response causes only a truncation, and never below the high watermark.
//! 9. A bootstrap needs all configured voters, each with an empty log, and records their directory ids. Afterwards an empty log
//!    means data loss: a listed replica with no record of its bootstrap vote neither votes nor follows.
//!
//! # What the host must guarantee
//!
//! Besides the storage contract of [`crate::storage`]: the directory id and node id are durable before [`Raft::start`]; all
//! completions for [`LocalReplica::owner`] reach [`Raft::on_completion`]; events are applied in order; and a snapshot holds the
//! state at exactly the event that requested it. Messages may be lost, delayed, duplicated and reordered.

use crate::{
    ids::{Epoch, NodeId, Offset},
    log::LogEvent,
    storage::{Completion, FilePath, StorageFault},
    time::Instant,
};

mod bootstrap;
mod commit;
mod commit_state;
mod config;
mod control;
mod description;
mod early_election;
mod election;
mod election_store;
mod encoding;
mod entry;
mod error;
mod event;
mod flushed_offset;
mod follow;
mod forced;
mod freshness;
mod install;
mod leader;
mod leadership;
mod lifecycle;
mod log;
mod membership;
mod messages;
mod outbox;
mod peers;
mod probe;
mod purgatory;
mod quorum_state;
mod reconfiguration;
mod replay;
mod request_manager;
mod role;
mod salvage;
mod serve;
mod snapshot;
mod snapshots;
mod stall;
mod startup;
mod stored;
#[cfg(test)]
mod tests;
mod timing;
mod transitions;
mod truncate;
mod vote;
mod voters;
pub mod wire;

use commit_state::CommitState;
use election_store::ElectionStore;
use error::{Position, RaftError};
use lifecycle::{BootstrapState, Lifecycle};
use log::{MetadataLog, Progress};
use membership::Membership;
use outbox::Outbox;
use request_manager::RequestManager;
use role::Role;
use snapshots::Snapshots;
use startup::Loading;
use timing::Timing;

pub(crate) use config::PeerSettings;
pub(crate) use config::{LocalReplica, RaftConfig, RaftContext};
pub use description::{QuorumDescription, ReplicaProgress};
pub(crate) use early_election::EarlyElection;
pub use entry::BATCH_BYTES_MAX;
pub use event::AppendError;
pub(crate) use event::RaftEvent;
pub(crate) use freshness::Freshness;
pub(crate) use messages::{CallId, LinkLost, PeerRequest, PeerTicket};
#[cfg(test)]
pub(crate) use messages::{EndQuorumEpochRequest, VoteRequest};
pub use messages::{
    FetchLogReply, FetchLogRequest, FetchOutcome, LogPosition, PeerReply, ReplyBody, SnapshotPiece,
};
pub use probe::RaftProbe;
pub use snapshot::SnapshotId;
pub(crate) use stored::StoredLog;
pub use voters::{Endpoint, ReplicaKey, Voter, VoterSet};

/// The replica of the metadata log on this node.
#[derive(Debug)]
pub(crate) struct Raft {
    config: RaftConfig,
    local: LocalReplica,
    peers: PeerSettings,
    phase: Phase,
    lifecycle: Lifecycle,
    bootstrap: BootstrapState,
    election_store: ElectionStore,
    role: Role,
    timing: Timing,
    membership: Membership,
    log: MetadataLog,
    commits: CommitState,
    snapshots: Snapshots,
    requests: RequestManager,
    outbox: Outbox,
}

#[derive(Debug)]
enum Phase {
    New,
    Loading(Box<Loading>),
    Running,
    Failed { is_corrupt: bool },
}

impl Raft {
    /// Makes a replica that has not started.
    #[must_use]
    pub(crate) fn new(config: RaftConfig, local: LocalReplica) -> Self {
        let partition = MetadataLog::partition().to_string();
        let directory = FilePath::root(local.log_dir).join(&partition);
        let synced = (0, config.recovery_point);
        let log = MetadataLog::new(&config, directory.clone(), local.owner, synced);
        let mut timing = Timing::new(&config);
        Self {
            snapshots: Snapshots::new(local.owner, directory),
            membership: Membership::new(config.voters.clone()),
            requests: RequestManager::new(timing.draw()),
            timing,
            config,
            local,
            log,
            peers: PeerSettings::default(),
            phase: Phase::New,
            lifecycle: Lifecycle::default(),
            bootstrap: BootstrapState::default(),
            election_store: ElectionStore::default(),
            role: Role::Unattached { leader: None },
            commits: CommitState::new(),
            outbox: Outbox::default(),
        }
    }

    /// Handles the completion of one of this replica's file operations.
    pub(crate) fn on_completion(&mut self, cx: &mut RaftContext<'_>, completion: Completion) {
        if !matches!(self.phase, Phase::Failed { .. }) {
            let taken = self.route(cx, completion);
            self.finish(cx, taken);
        }
    }

    /// Returns when [`Raft::on_timeout`] is next due.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if !matches!(self.phase, Phase::Running) {
            return None;
        }
        if self.lifecycle.is_closing() {
            let by = self.lifecycle.close_deadline().filter(|by| {
                !self.is_resignation_acknowledged() && *by > self.timing.last_input()
            })?;
            return self.requests.deadline().into_iter().chain([by]).min();
        }
        let snapshots = self.snapshots.deadline(&self.config);
        let deadlines = [
            snapshots.filter(|_| !self.is_truncating_or_installing()),
            self.log.deadline(),
            self.timing.role_deadline(),
            self.leader_deadline(),
            self.requests.deadline(),
            self.fetches_due(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Handles all expired timers.
    pub(crate) fn on_timeout(&mut self, cx: &mut RaftContext<'_>) {
        if !matches!(self.phase, Phase::Running) {
            return;
        }
        let done = self.on_due(cx);
        self.finish(cx, done);
    }

    fn on_due(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let now = cx.now.instant;
        for call in self.requests.expire(now) {
            self.on_request_failed(cx, call);
        }
        self.requests.expire_backoffs(now);
        if self.lifecycle.is_closing() {
            return Ok(());
        }
        self.on_role_timeout(cx)?;
        self.retry_delayed_fetches(cx);
        self.log.on_timeout(cx);
        self.maybe_request_snapshot(cx);
        if self.snapshots.cleaning_is_due(now) && !self.is_truncating_or_installing() {
            self.clean(cx)
        } else {
            self.drain_log(cx)
        }
    }

    /// Returns the next event for the host.
    pub(crate) fn poll_event(&mut self) -> Option<RaftEvent> {
        self.outbox.poll_event()
    }

    /// Returns whether this replica is the leader and has emitted all previously committed records.
    #[must_use]
    pub(crate) const fn is_leader(&self) -> bool {
        matches!(self.phase, Phase::Running)
            && matches!(&self.role, Role::Leader(leader) if leader.announced().is_some())
            && !self.lifecycle.is_closing()
    }

    /// Returns the current epoch.
    #[must_use]
    pub(crate) const fn epoch(&self) -> Epoch {
        self.election_store.latest().epoch
    }

    /// Returns the leader of the current epoch, if known.
    #[must_use]
    pub(crate) const fn leader_id(&self) -> Option<NodeId> {
        self.role.leader(self.local.key.id)
    }

    /// Returns whether this replica leads, or follows a leader that has not timed out.
    #[must_use]
    pub(crate) const fn is_led(&self) -> bool {
        self.role.is_led()
    }

    /// Returns one past the last committed offset that this replica knows.
    #[must_use]
    pub(crate) const fn high_watermark(&self) -> Offset {
        self.commits.high_watermark()
    }

    /// Returns the flushed offset for `recovery-point-offset-checkpoint`.
    #[must_use]
    pub(crate) fn recovery_point(&self) -> Offset {
        self.log.recovery_point()
    }

    fn route(&mut self, cx: &mut RaftContext<'_>, completion: Completion) -> Result<(), RaftError> {
        if self.bootstrap.awaits(completion.id) {
            completion.result.map_err(|fault| self.fault(fault))?;
            self.bootstrap.on_directory_synced();
            self.release_votes();
            self.count_own_vote(cx)?;
            self.maybe_finish_bootstrap(cx);
            return Ok(());
        }
        if self.election_store.awaits(completion.id) {
            return self.on_election_state_written(cx, completion);
        }
        if self.snapshots.awaits(completion.id) {
            return self.on_snapshot_written(cx, completion);
        }
        let Some(completion) = self.on_chunk_read(cx, completion) else {
            return Ok(());
        };
        let Some(completion) = self.on_loading(cx, completion)? else {
            return Ok(());
        };
        for progress in self.log.on_completion(cx, completion) {
            self.on_progress(cx, progress)?;
        }
        if self.lifecycle.is_closing() {
            self.log.flush(cx);
        }
        Ok(())
    }

    /// Handles the log's pending events.
    fn drain_log(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        for progress in self.log.take_progress(cx) {
            self.on_progress(cx, progress)?;
        }
        if self.lifecycle.is_closing() {
            self.log.flush(cx);
        }
        Ok(())
    }

    fn on_progress(
        &mut self,
        cx: &mut RaftContext<'_>,
        progress: Progress,
    ) -> Result<(), RaftError> {
        match progress {
            Progress::Opened => {
                self.on_opened(cx)?;
                self.maybe_lead(cx)
            }
            Progress::Flushed => {
                self.update_leader_progress(cx);
                self.follow_commit(cx);
                self.log.flush(cx);
                self.maybe_move_start(cx)
            }
            Progress::Read(bytes) => self.on_replayed(cx, &bytes),
            // `LogEvent::Offline` follows, with the file.
            Progress::ReadFailed(crate::log::ReadError::Offline) => Ok(()),
            Progress::ReadFailed(error) => Err(RaftError::Read { error }),
            Progress::Served(id, result) => self.on_served(cx, id, result),
            Progress::Lowered if self.log.is_truncating() => {
                self.log.truncate(cx);
                self.drain_log(cx)
            }
            Progress::Lowered => Ok(()),
            Progress::Truncated => self.on_truncated(cx),
            Progress::Fault(path, fault) => Err(RaftError::Storage { path, fault }),
            Progress::Other(event) => self.on_log_event(cx, event),
        }
    }

    fn on_log_event(&mut self, cx: &mut RaftContext<'_>, event: LogEvent) -> Result<(), RaftError> {
        match event {
            LogEvent::Readable { .. } => {
                self.log.flush(cx);
                self.update_leader_progress(cx);
                self.retry_delayed_fetches(cx);
                Ok(())
            }
            LogEvent::AppendFailed { fault, .. } => Err(self.fault(fault)),
            LogEvent::SyncFailed { path, fault } => Err(RaftError::Storage { path, fault }),
            LogEvent::Offline { file, at, reason } => Err(RaftError::Offline {
                file,
                position: Position(at),
                reason,
            }),
            LogEvent::StartMoved { start, .. } => {
                self.snapshots.remove_before(cx.storage, start);
                Ok(())
            }
            LogEvent::Notice(notice) => {
                self.outbox.emit(RaftEvent::Notice(notice));
                Ok(())
            }
            LogEvent::Closed => {
                self.lifecycle.on_log_closed();
                Ok(())
            }
            // The other events do not apply to a log that is always flushed and never deleted.
            _ => Ok(()),
        }
    }

    fn fault(&self, fault: StorageFault) -> RaftError {
        RaftError::Storage {
            path: self.log.dir().clone(),
            fault,
        }
    }

    fn fail(&mut self, error: &RaftError) {
        if matches!(self.phase, Phase::Failed { .. }) {
            return;
        }
        let is_corrupt = matches!(self.phase, Phase::Loading(_)) && error.is_corruption();
        self.phase = Phase::Failed { is_corrupt };
        self.outbox.emit(RaftEvent::Fatal {
            message: error.to_string(),
        });
    }
}
