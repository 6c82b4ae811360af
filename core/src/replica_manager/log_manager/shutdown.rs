//! Shutdown: background work stops, then the final checkpoints and the clean-shutdown marker are written.

use super::{Env, LogManager};
use crate::{
    logdir::{CheckpointKind, files},
    replication::{PartitionState, Partitions},
};

#[derive(Debug)]
pub(super) enum Phase {
    Running,
    /// Leadership moves to other brokers. Logs are no longer opened in the background.
    HandingOver,
    /// Logs are no longer truncated either; a follower finds the divergence again after its restart.
    Draining,
    Checkpointing {
        /// Files that are not durable yet.
        left: Vec<CheckpointKind>,
        /// Whether the recovery points on disk will be the ends of closed logs.
        is_clean: bool,
    },
}

impl Phase {
    pub(super) const fn may_truncate(&self) -> bool {
        matches!(self, Self::Running | Self::HandingOver)
    }

    pub(super) fn on_checkpoint_ended(&mut self, kind: CheckpointKind, is_written: bool) {
        if let Self::Checkpointing { left, is_clean } = self {
            left.retain(|other| *other != kind);
            // A marker beside older recovery points would claim that the logs end there.
            *is_clean &= is_written || kind != CheckpointKind::RecoveryPoint;
        }
    }
}

impl LogManager {
    pub(crate) fn begin_handover(&mut self) {
        self.phase = Phase::HandingOver;
    }

    pub(crate) fn begin_draining(&mut self) {
        self.phase = Phase::Draining;
    }

    /// Stops periodic checkpoints, so that the final ones are the last.
    pub(crate) fn stop_housekeeping(&mut self) {
        self.housekeeping = None;
        self.cleaner = None;
    }

    /// Starts the final checkpoints. Returns false, and writes nothing, while an older write of one of them is in progress.
    pub(in crate::replica_manager) fn write_final_checkpoints(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
        all_closed: bool,
    ) -> bool {
        let kinds = [
            CheckpointKind::RecoveryPoint,
            CheckpointKind::LogStart,
            CheckpointKind::HighWatermark,
        ];
        if kinds.iter().any(|kind| self.checkpoints.is_writing(*kind)) {
            return false;
        }
        let contents = [
            Self::recovery_point_checkpoint(env, partitions),
            self.log_start_checkpoint(env, partitions),
            Self::high_watermark_checkpoint(env, partitions),
        ];
        self.phase = Phase::Checkpointing {
            left: kinds.to_vec(),
            is_clean: all_closed,
        };
        for (kind, content) in kinds.into_iter().zip(contents) {
            self.checkpoints.write(env.io.storage, kind, content);
        }
        true
    }

    pub(crate) const fn has_final_checkpoints(&self) -> bool {
        matches!(&self.phase, Phase::Checkpointing { left, .. } if left.is_empty())
    }

    /// Starts to write the clean-shutdown marker. Returns false, and writes nothing, if any log may need recovery.
    pub(in crate::replica_manager) fn mark_clean(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
    ) -> bool {
        let is_clean = matches!(self.phase, Phase::Checkpointing { is_clean: true, .. })
            && partitions
                .iter()
                .all(|(_, partition)| match partition.state() {
                    PartitionState::Open | PartitionState::Deleted => true,
                    // Never opened: as clean as it was found.
                    PartitionState::Closed => partition.is_vouched(),
                    PartitionState::Opening | PartitionState::Offline(_) => false,
                });
        let Some(epoch) = env.cluster().broker_epoch().filter(|_| is_clean) else {
            return false;
        };
        let content = files::encode_clean_shutdown(epoch);
        self.checkpoints
            .write(env.io.storage, CheckpointKind::CleanShutdown, content);
        true
    }
}
