//! Loads and validates the metadata directory before the replica joins the quorum.
//!
//! ```text
//! list ─┬─ no directory ─── create it ── open the log ∥ election
//!       ├─ interrupted bootstrap ─── remove the directory, then as above
//!       └─ read quorum-state and synced-mark ── open the log ── latest valid snapshot ── replay ── checks ── election
//! ```
//!
//! All checks come first, because a vote cast under the wrong identity cannot be revoked.

use bytes::Bytes;

use crate::{
    ids::{Epoch, Offset},
    storage::{
        Completion, DirEntry, EntryKind, FaultKind, FileOp, OpId, OpResult, ReadFile, ReadProgress,
        StorageFault,
    },
};

use super::{
    Phase, Raft,
    config::RaftContext,
    error::RaftError,
    flushed_offset,
    log::MetadataLog,
    quorum_state::{self, ElectionState, StateFault},
    role::Role,
    snapshot::{SnapshotFault, SnapshotId, is_temporary_file},
};

#[derive(Debug)]
pub(super) struct Loading {
    pub(super) step: Step,
    /// Deletions of temporary files, which must finish before their names are reused.
    removing: Vec<OpId>,
    /// Temporary files, deleted only once the directory is known to be this replica's.
    temporary_files: Vec<String>,
    state: Option<ElectionState>,
    state_fault: Option<StateFault>,
    /// The flushed offset from the `synced-mark` file.
    pub(super) checkpoint: Option<Offset>,
    has_segments: bool,
    /// Snapshots not tried yet, the latest last.
    pub(super) untried: Vec<(SnapshotId, u64)>,
    /// The latest corrupt snapshot.
    pub(super) corrupt: Option<(SnapshotId, SnapshotFault)>,
    /// The next offset to replay.
    pub(super) next: Offset,
    pub(super) epoch: Epoch,
}

#[derive(Debug)]
pub(super) enum Step {
    Listing(OpId),
    /// Removes the directory of an interrupted bootstrap.
    Discarding(OpId),
    SyncingDiscarded(OpId),
    Creating(OpId),
    /// Reads `quorum-state` and `synced-mark`.
    Reading {
        state: Option<ReadFile>,
        checkpoint: Option<ReadFile>,
    },
    Opening,
    Snapshot(SnapshotId, u64, ReadFile),
    /// Replaces the log with a snapshot whose installation was interrupted.
    Replacing,
    Replaying,
    Replayed,
}

impl Loading {
    const fn new(list: OpId) -> Self {
        Self {
            step: Step::Listing(list),
            removing: Vec::new(),
            temporary_files: Vec::new(),
            state: None,
            state_fault: None,
            checkpoint: None,
            has_segments: false,
            untried: Vec::new(),
            corrupt: None,
            next: 0,
            epoch: Epoch(0),
        }
    }
}

impl Raft {
    /// Starts to load the metadata directory. Events report the outcome.
    pub(crate) fn start(&mut self, cx: &mut RaftContext<'_>) {
        if !matches!(self.phase, Phase::New) {
            return;
        }
        let dir = self.log.dir().clone();
        let list = cx.storage.submit(self.local.owner, FileOp::List { dir });
        self.phase = Phase::Loading(Box::new(Loading::new(list)));
    }

    /// Returns whether the start has failed over corrupt files.
    pub(crate) const fn is_corrupt(&self) -> bool {
        matches!(self.phase, Phase::Failed { is_corrupt: true })
    }

    /// Handles a completion of a startup step, and returns any other.
    pub(super) fn on_loading(
        &mut self,
        cx: &mut RaftContext<'_>,
        completion: Completion,
    ) -> Result<Option<Completion>, RaftError> {
        let Phase::Loading(loading) = &mut self.phase else {
            return Ok(Some(completion));
        };

        if let Some(at) = loading.removing.iter().position(|op| *op == completion.id) {
            loading.removing.swap_remove(at);
            match completion.result {
                Err(fault) if fault.kind != FaultKind::NotFound => return Err(self.fault(fault)),
                Ok(_) | Err(_) => self.maybe_finish_loading(cx)?,
            }
            return Ok(None);
        }

        match &mut loading.step {
            Step::Listing(op) if *op == completion.id => self.on_listing(cx, completion.result)?,
            Step::Creating(op) if *op == completion.id => self.on_created(cx, completion.result)?,
            Step::Discarding(op) if *op == completion.id => {
                completion.result.map_err(|fault| self.fault(fault))?;
                self.sync_discarded(cx);
            }
            Step::SyncingDiscarded(op) if *op == completion.id => {
                completion.result.map_err(|fault| self.fault(fault))?;
                self.create(cx);
            }
            Step::Reading {
                state: Some(read), ..
            } if read.awaits(completion.id) => {
                let progress = read.on_completion(cx.storage, completion);
                self.on_state_read(cx, progress)?;
            }
            Step::Reading {
                checkpoint: Some(read),
                ..
            } if read.awaits(completion.id) => {
                let progress = read.on_completion(cx.storage, completion);
                self.on_flushed_offset_read(cx, progress)?;
            }
            Step::Snapshot(id, len, read) if read.awaits(completion.id) => {
                let (id, len) = (*id, *len);
                let progress = read.on_completion(cx.storage, completion);
                self.on_snapshot_read(cx, (id, len), progress)?;
            }
            Step::Listing(_)
            | Step::Discarding(_)
            | Step::SyncingDiscarded(_)
            | Step::Creating(_)
            | Step::Reading { .. }
            | Step::Opening
            | Step::Snapshot(..)
            | Step::Replacing
            | Step::Replaying
            | Step::Replayed => return Ok(Some(completion)),
        }
        Ok(None)
    }

    fn on_listing(
        &mut self,
        cx: &mut RaftContext<'_>,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), RaftError> {
        let entries = match result {
            Ok(OpResult::Listing(entries)) => entries,
            Ok(_) => Vec::new(),
            Err(fault) if fault.kind == FaultKind::NotFound => {
                self.check_may_be_empty()?;
                self.create(cx);
                return Ok(());
            }
            Err(fault) => return Err(self.fault(fault)),
        };
        let owner = self.local.owner;
        let holds_entries = |entry: &DirEntry| {
            entry.name.ends_with(SEGMENT) && entry.kind != EntryKind::File { len: 0 }
        };
        let snapshots = snapshots_among(&entries);
        let is_there = |name: &str| entries.iter().any(|entry| entry.name == name);
        // With a flushed offset, recovery names the segment that is missing.
        if snapshots.is_empty()
            && !entries.iter().any(holds_entries)
            && !is_there(flushed_offset::FILE_NAME)
        {
            self.check_may_be_empty()?;
        }
        let mut read = |name: &str, len_max: u32| {
            is_there(name).then(|| {
                let path = self.log.dir().join(name);
                ReadFile::start(cx.storage, owner, path, len_max)
            })
        };
        let state = read(quorum_state::FILE_NAME, quorum_state::FILE_LEN_MAX);
        let checkpoint = read(flushed_offset::FILE_NAME, flushed_offset::FILE_LEN_MAX);
        if let Phase::Loading(loading) = &mut self.phase {
            let names = entries.iter().map(|entry| &entry.name);
            loading.temporary_files = names
                .filter(|name| is_temporary_file(name))
                .cloned()
                .collect();
            loading.untried = snapshots;
            loading.has_segments = entries.iter().any(|entry| entry.name.ends_with(SEGMENT));
            loading.step = Step::Reading { state, checkpoint };
        }
        self.maybe_open_log(cx)
    }

    /// Opens the log once the small files are read.
    fn maybe_open_log(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let is_bootstrap_incomplete = self.is_bootstrap_incomplete();
        let Phase::Loading(loading) = &mut self.phase else {
            return Ok(());
        };
        let Step::Reading {
            state: None,
            checkpoint: None,
        } = loading.step
        else {
            return Ok(());
        };

        if let Some(fault @ StateFault::Foreign) = loading.state_fault {
            let path = self.state_path();
            return Err(RaftError::Foreign { path, fault });
        }

        // Only a bootstrap that never completed may start over: no peer relies on its votes or entries yet.
        let is_whole = loading.state.is_some() || !loading.has_segments;
        if self.config.is_new_identity && !is_bootstrap_incomplete {
            return Err(self.identity_lost());
        }
        let is_left = self.config.is_new_identity || loading.state_fault.is_some() || !is_whole;
        if is_bootstrap_incomplete && is_left {
            self.discard(cx);
            return Ok(());
        }
        if let Some(fault) = loading.state_fault {
            let path = self.state_path();
            return Err(RaftError::State { path, fault });
        }

        loading.step = Step::Opening;
        for name in std::mem::take(&mut loading.temporary_files) {
            let path = self.log.dir().join(&name);
            let remove = cx.storage.submit(self.local.owner, FileOp::Remove { path });
            loading.removing.push(remove);
        }

        let (checkpoint, has_segments) = (loading.checkpoint, loading.has_segments);
        let snapshot = loading.untried.last().map(|(id, _)| id.end_offset);
        self.sync_parent_directory(cx);

        // A truncation lowers `synced-mark` but not the broker's checkpoint, which is written only periodically and at a clean
        // shutdown. A snapshot's end offset is durable too, but the log's epoch cache and indexes may not reach it.
        let synced = match checkpoint {
            Some(checkpoint) if !self.config.clean => checkpoint,
            checkpoint => checkpoint.unwrap_or(0).max(self.config.recovery_point),
        };

        // A log replaced by a snapshot starts at the snapshot's end, and has no segment until its first append.
        let start = snapshot.filter(|_| !has_segments).unwrap_or(0);
        let owner = self.local.owner;
        self.log = MetadataLog::new(&self.config, self.log.dir().clone(), owner, (start, synced));
        let controllers = self.config.voters.len().max(1) + self.peers.bootstrap_servers.len();
        self.log.recover(cx, controllers);
        Ok(())
    }

    /// A new directory has no vote or record, so the log opens concurrently with the election.
    fn on_created(
        &mut self,
        cx: &mut RaftContext<'_>,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), RaftError> {
        result.map_err(|fault| self.fault(fault))?;
        self.sync_parent_directory(cx);
        self.begin_bootstrap();
        self.log.open(cx);
        self.begin(cx, ElectionState::default())
    }

    /// Fsyncs the parent directory. The metadata directory may be new, or its creator may have crashed before this fsync.
    fn sync_parent_directory(&mut self, cx: &mut RaftContext<'_>) {
        let sync = FileOp::sync_dir(self.log.dir().parent());
        let sync = cx.storage.submit(self.local.owner, sync);
        self.bootstrap.await_directory_sync(sync);
    }

    fn on_state_read(
        &mut self,
        cx: &mut RaftContext<'_>,
        progress: Result<ReadProgress, StorageFault>,
    ) -> Result<(), RaftError> {
        let path = self.state_path();
        let state = match progress {
            Ok(ReadProgress::Pending) => return Ok(()),
            Ok(ReadProgress::Missing) => Ok(None),
            Ok(ReadProgress::TooLarge) => Err(StateFault::TooLarge),
            Ok(ReadProgress::Content(content)) => ElectionState::decode(&content).map(Some),
            Err(fault) => return Err(RaftError::Storage { path, fault }),
        };
        if let Phase::Loading(loading) = &mut self.phase {
            loading.state_fault = state.err();
            loading.state = state.unwrap_or_default();
            if let Step::Reading { state, .. } = &mut loading.step {
                *state = None;
            }
        }
        self.maybe_open_log(cx)
    }

    fn on_flushed_offset_read(
        &mut self,
        cx: &mut RaftContext<'_>,
        progress: Result<ReadProgress, StorageFault>,
    ) -> Result<(), RaftError> {
        let content = match progress {
            Ok(ReadProgress::Pending) => return Ok(()),
            // An unreadable flushed offset is treated as absent, so it is never too high.
            Ok(ReadProgress::Missing | ReadProgress::TooLarge) => Bytes::new(),
            Ok(ReadProgress::Content(content)) => content,
            Err(fault) => {
                let path = self.log.dir().join(flushed_offset::FILE_NAME);
                return Err(RaftError::Storage { path, fault });
            }
        };
        if let Phase::Loading(loading) = &mut self.phase {
            loading.checkpoint = flushed_offset::decode(&content);
            if let Step::Reading { checkpoint, .. } = &mut loading.step {
                *checkpoint = None;
            }
        }
        self.maybe_open_log(cx)
    }

    pub(super) fn on_opened(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        match &self.phase {
            Phase::Loading(loading) if matches!(loading.step, Step::Opening) => {
                self.next_snapshot(cx)
            }
            Phase::New | Phase::Loading(_) | Phase::Running | Phase::Failed { .. } => Ok(()),
        }
    }

    pub(super) fn maybe_finish_loading(
        &mut self,
        cx: &mut RaftContext<'_>,
    ) -> Result<(), RaftError> {
        let Phase::Loading(loading) = &self.phase else {
            return Ok(());
        };
        if !matches!(loading.step, Step::Replayed) || !loading.removing.is_empty() {
            return Ok(());
        }
        let (state, log_epoch) = (loading.state, loading.epoch);
        let forced = state.and_then(|state| self.forced_epoch(state.epoch));
        let state = forced.map_or(state, |epoch| {
            Some(ElectionState {
                epoch,
                ..ElectionState::default()
            })
        });
        let is_empty =
            self.commits.uncommitted().is_empty() && self.membership.committed().is_none();
        if is_empty {
            self.check_may_be_empty()?;
        } else {
            self.check_state(state, log_epoch)?;
        }
        self.check_identity(state.and_then(|state| state.voted))?;
        self.begin(cx, state.unwrap_or_default())
    }

    /// Ends loading and enters the initial role.
    fn begin(&mut self, cx: &mut RaftContext<'_>, state: ElectionState) -> Result<(), RaftError> {
        self.phase = Phase::Running;
        self.log.start_serving();
        self.election_store.restore(state);
        let role = Role::at_start(&state, self.voters(), self.local.key);
        self.snapshots.started(cx.now.instant);
        self.enter(cx, role);
        self.maybe_elect(cx)?;
        // If an election has already begun, the write of its vote supersedes this one.
        let path = self.state_path();
        self.election_store
            .persist(cx.storage, self.local.owner, path);
        Ok(())
    }

    fn check_state(&self, state: Option<ElectionState>, log: Epoch) -> Result<(), RaftError> {
        let path = self.state_path();
        let Some(state) = state else {
            return Err(RaftError::StateMissing { path });
        };
        if state.epoch < log {
            return Err(RaftError::StateBehind {
                path,
                state: state.epoch,
                segment: self.log.last_segment(),
                log,
            });
        }
        if !self.membership.has_voters() {
            return Err(RaftError::NoVoters);
        }
        Ok(())
    }
}

const SEGMENT: &str = ".log";

/// Finds the snapshots in a listing, the latest last.
fn snapshots_among(entries: &[DirEntry]) -> Vec<(SnapshotId, u64)> {
    let mut found: Vec<_> = entries
        .iter()
        .filter_map(|entry| {
            let EntryKind::File { len } = entry.kind else {
                return None;
            };
            SnapshotId::from_file_name(&entry.name).map(|id| (id, len))
        })
        .collect();
    found.sort();
    found
}
