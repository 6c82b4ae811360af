//! Defines the fatal errors of a quorum replica, each with its remedy.

use crate::{
    batch::BuildError,
    event::OfflineReason,
    ids::{Epoch, NodeId, Offset, Uuid},
    log::{AppendError, ReadError},
    logdir::BootstrapDenial,
    storage::{FilePath, StorageFault},
};

use super::{entry::EntryFault, quorum_state::StateFault, snapshot::SnapshotFault};

/// A fatal error. The replica never guesses a repair, because a vote or a commit may depend on the lost data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RaftError {
    #[error("{path}: {fault}; fix the metadata log directory and restart")]
    Storage { path: FilePath, fault: StorageFault },

    #[error("{path}: {fault}")]
    Foreign { path: FilePath, fault: StateFault },

    #[error(
        "{path} is corrupt: {fault}; it holds this node's vote, so do not remove it; restore it from a backup"
    )]
    State { path: FilePath, fault: StateFault },

    #[error(
        "{path} is missing although the metadata log holds records; it holds this node's vote, restore it from a backup"
    )]
    StateMissing { path: FilePath },

    #[error(
        "{path} has epoch {state} but the metadata log has epoch {log}: {segment} is corrupt, or one is from an older \
         copy of the disk; restore both from the same backup"
    )]
    StateBehind {
        path: FilePath,
        state: Epoch,
        segment: FilePath,
        log: Epoch,
    },

    #[error(
        "{directory} has data, but meta.properties is missing or corrupt; it holds this node's identity, so restore it from a \
         backup"
    )]
    IdentityLost { directory: FilePath },

    #[error(
        "the metadata log {directory} is missing or empty, but {found} shows that this log directory belongs to a cluster; \
         restore the metadata log, or set log.dirs to an empty directory to start as a new disk; a directory of Apache Kafka \
         can only be imported, with seedlog.import.kafka=true"
    )]
    LogMissing { directory: FilePath, found: String },

    #[error(transparent)]
    BootstrapDenied(BootstrapDenial),

    #[error(
        "voter {node} is recorded with directory id {recorded}, but found {own}: this is another disk; restore the original \
         disk or its meta.properties"
    )]
    OtherDirectory {
        node: NodeId,
        recorded: Uuid,
        own: Uuid,
    },

    #[error(
        "node {node} is configured as the only controller but is not among the cluster's committed voters; list the cluster's \
         controllers in controller.quorum.bootstrap.servers"
    )]
    NotAVoter { node: NodeId },

    #[error(
        "voter {node} (directory id {directory}) has an empty metadata log and must not vote again; restore its original disk, \
         or empty the whole log directory so that the node rejoins with a new directory id"
    )]
    Emptied { node: NodeId, directory: Uuid },

    #[error(
        "node {node} is quorum leader in epoch {epoch}, but this process never led it: another process runs with this node.id; \
         make node.id unique"
    )]
    DuplicateNodeId { node: NodeId, epoch: Epoch },

    #[error(
        "the controllers belong to another cluster, not {cluster}; check the controller.quorum settings and log.dirs"
    )]
    ForeignQuorum { cluster: String },

    #[error(
        "the leader's metadata log diverges in epoch {epoch} at offset {leader}, below the local high watermark {committed}: \
         other voters lost committed records; keep this replica and restore the others from backups"
    )]
    Diverged {
        committed: Offset,
        leader: Offset,
        epoch: Epoch,
    },

    #[error(
        "the metadata log belongs to another cluster: {reason}; check log.dirs and controller.quorum.voters"
    )]
    OtherCluster { reason: String },

    #[error(
        "{path} is corrupt: {fault}; no older snapshot reaches the log start offset {log_start}; restore it from a backup"
    )]
    Snapshot {
        path: FilePath,
        fault: SnapshotFault,
        log_start: Offset,
    },

    #[error(
        "the metadata log starts at offset {log_start} but the latest snapshot ends at {snapshot}: records between \
         them are missing, restore them from a backup; the first segment is __cluster_metadata-0/{log_start:020}.log"
    )]
    Hole { snapshot: Offset, log_start: Offset },

    #[error(
        "the metadata log ends at offset {log_end}, before its snapshot at {snapshot}: fsynced records are missing; restore \
         them from a backup"
    )]
    LogShort { log_end: Offset, snapshot: Offset },

    #[error("the metadata log is corrupt at offset {offset}: {fault}; restore it from a backup")]
    Corrupt { offset: Offset, fault: EntryFault },

    #[error(
        "the metadata log is corrupt at offset {expected}: found a batch with offset {found} and epoch {epoch}; restore it \
         from a backup"
    )]
    Sequence {
        expected: Offset,
        found: Offset,
        epoch: Epoch,
    },

    #[error(
        "the metadata log has records but no voter set, so Seedlog did not write it; check log.dirs"
    )]
    NoVoters,

    #[error(
        "{file}{position}: {reason}; the metadata log cannot be used, restore it from a backup"
    )]
    Offline {
        file: FilePath,
        position: Position,
        reason: OfflineReason,
    },

    #[error("the quorum epoch has reached its maximum, {epoch}")]
    NoMoreEpochs { epoch: Epoch },

    #[error("metadata cannot be written: {0}")]
    Build(#[from] BuildError),

    #[error("cannot append to the metadata log: {error}; restart this node")]
    Append { error: AppendError },

    #[error("the metadata log cannot be read: {error}; restart this node")]
    Read { error: ReadError },
}

impl RaftError {
    /// Returns whether this replica's files are corrupt, as opposed to unreadable or another's.
    pub(super) const fn is_corruption(&self) -> bool {
        matches!(
            self,
            Self::State { .. }
                | Self::StateMissing { .. }
                | Self::StateBehind { .. }
                | Self::Snapshot { .. }
                | Self::Hole { .. }
                | Self::LogShort { .. }
                | Self::Corrupt { .. }
                | Self::Sequence { .. }
                | Self::Offline {
                    reason: OfflineReason::Corrupt | OfflineReason::Missing,
                    ..
                }
        )
    }
}

/// A position in a file, where it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position(pub(super) Option<u64>);

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.map_or(Ok(()), |at| write!(f, " at byte {at}"))
    }
}
