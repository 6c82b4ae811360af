//! Reads a stopped node's metadata log with the startup code, and builds the files that recovery writes.

use bytes::Bytes;

use crate::{
    ids::{Epoch, NodeId, Offset, Uuid},
    planted::PlantedSet,
    replay_check::StoredState,
    storage::{
        Completion, FileOp, FilePath, LogDirId, OpResult, Owner, StorageFault, StorageQueue,
    },
    time::{Now, Timestamp},
};

use super::{
    LocalReplica, LogPosition, PeerSettings, Phase, Raft, RaftConfig, RaftContext, RaftEvent,
    ReplicaKey, Voter, VoterSet, entry::Content, forced, quorum_state::ElectionState,
    snapshot::Snapshot,
};

#[derive(Debug)]
pub(crate) struct StoredLog {
    /// The latest snapshot's records and all later ones, committed or not.
    pub(crate) records: Vec<Bytes>,
    pub(crate) voters: VoterSet,
    pub(crate) last: LogPosition,
    pub(super) epoch: Epoch,
    pub(super) state_path: FilePath,
}

impl StoredLog {
    /// Returns the log of a new node, whose metadata directory is `dir`.
    pub(crate) fn empty(dir: &FilePath) -> Self {
        Self {
            records: Vec::new(),
            voters: VoterSet::default(),
            last: LogPosition {
                epoch: Epoch(0),
                end: 0,
            },
            epoch: Epoch(0),
            state_path: dir.join(super::quorum_state::FILE_NAME),
        }
    }

    /// Reads the log through `perform`, which may drop every write. The error is a message for the operator.
    pub(crate) fn read(
        now: Now,
        perform: &mut dyn FnMut(FileOp) -> Result<OpResult, StorageFault>,
    ) -> Result<Self, String> {
        // An observer with an id that no node has: it starts no election, and the vote on disk cannot contradict it.
        let local = LocalReplica {
            key: ReplicaKey {
                id: NodeId(-1),
                directory: Uuid::ZERO,
            },
            log_dir: LogDirId(0),
            owner: Owner(1),
        };
        let config = RaftConfig::new(String::new(), |_, _| Ok(()), VoterSet::default());
        let mut raft = Raft::new(config, local);
        raft.configure_peers(PeerSettings {
            bootstrap_servers: vec![local.key.id],
            ..PeerSettings::default()
        });
        let mut cx = RaftContext {
            now,
            storage: &mut StorageQueue::default(),
            planted: PlantedSet::NONE,
        };
        raft.start(&mut cx);
        while let Some(op) = cx.storage.pop() {
            let (id, result) = (op.id, perform(op.op));
            if id.owner == local.owner && matches!(raft.phase, Phase::Loading(_)) {
                raft.on_completion(&mut cx, Completion { id, result });
            }
        }
        let mut records = Vec::new();
        while let Some(event) = raft.poll_event() {
            match event {
                RaftEvent::Fatal { message } => return Err(message),
                RaftEvent::SnapshotLoaded { records: all, .. } => records = all,
                _ => {}
            }
        }
        if !matches!(raft.phase, Phase::Running) {
            return Err("the metadata log could not be read to its end".to_owned());
        }
        records.extend(uncommitted(&raft));
        Ok(Self {
            records,
            last: raft.last_position(),
            epoch: raft.epoch(),
            state_path: raft.state_path(),
            voters: raft.voters().clone(),
        })
    }

    /// Returns a running replica's records from `applied_end` on, if all its state is durable and all committed records are applied.
    pub(crate) fn records_from(raft: &Raft, applied_end: Offset) -> Option<Vec<Bytes>> {
        let is_at_rest = matches!(raft.phase, Phase::Running)
            && !raft.is_truncating_or_installing()
            && raft.election_store.is_durable()
            && raft.log.flushed_end() == raft.log.end();
        (is_at_rest && applied_end == raft.commits.high_watermark()).then(|| uncommitted(raft))
    }

    /// Describes how a running replica differs from this log, apart from its records.
    pub(crate) fn compare(&self, raft: &Raft) -> Result<(), String> {
        let state = |epoch, last, voters| {
            let mut state = StoredState::default();
            state.add("the epoch", epoch);
            state.add("the log end", last);
            // Until the log has a voter set, the configured one is in effect.
            if raft.membership.has_voters() {
                state.add("the voter set", voters);
            }
            state
        };
        let memory = state(raft.epoch(), raft.last_position(), raft.voters());
        let replayed = state(self.epoch, self.last, &self.voters);
        memory.difference(&replayed).map_or(Ok(()), Err)
    }

    /// Returns the snapshot file that replaces this log with `records` and makes `voter` the whole quorum.
    pub(crate) fn forced_snapshot(
        &self,
        voter: Voter,
        records: Vec<Bytes>,
        now: Timestamp,
    ) -> Result<(FilePath, Bytes), String> {
        let id = forced::snapshot_id(self.epoch, self.last.end, now.as_millis())
            .ok_or("the quorum epoch has reached its maximum")?;
        let now = Timestamp::from_millis(now.as_millis().max(0));
        let snapshot = Snapshot {
            last_timestamp: now,
            voters: VoterSet::new([voter]),
            records,
        };
        let content = snapshot
            .encode(id, now)
            .map_err(|error| error.to_string())?;
        Ok((self.state_path.parent().join(&id.file_name()), content))
    }

    /// Returns `quorum-state` without its vote, for a replica that has a new directory id.
    pub(crate) fn state_without_vote(&self) -> (FilePath, Bytes) {
        let state = ElectionState {
            epoch: self.epoch,
            ..ElectionState::default()
        };
        (self.state_path.clone(), state.encode().into())
    }
}

fn uncommitted(raft: &Raft) -> Vec<Bytes> {
    let mut records = Vec::new();
    for entry in raft.commits.uncommitted() {
        if let Content::Data(more) = &entry.content {
            records.extend_from_slice(more);
        }
    }
    records
}
