//! Writes the checkpoint files, persists log start offsets and applies retention.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Env, LogManager, metadata_log};
use crate::{
    controller::features::Capability,
    ids::{Offset, TopicIdPartition, TopicPartition},
    log::{Log, checkpoint},
    logdir::CheckpointKind,
    replica_manager::{PartitionChange, ReplicaEvent},
    replication::{Partition, PartitionState, Partitions, SlotId, Tiers},
    storage::{Completion, FaultKind, StorageFault},
};

impl LogManager {
    pub(super) fn on_checkpoint_completion(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        completion: Completion,
    ) {
        match self.checkpoints.on_completion(env.io.storage, completion) {
            Ok(None) => {}
            Ok(Some(CheckpointKind::LogStart)) => {
                self.stale_names.written(CheckpointKind::LogStart);
                self.on_log_starts_durable(env, partitions);
            }
            Ok(Some(CheckpointKind::RecoveryPoint)) => {
                self.stale_names.written(CheckpointKind::RecoveryPoint);
                self.truncations.written();
                self.phase
                    .on_checkpoint_ended(CheckpointKind::RecoveryPoint, true);
            }
            Ok(Some(CheckpointKind::HighWatermark)) => {
                self.stale_names.written(CheckpointKind::HighWatermark);
                self.on_watermarks_durable(env, partitions);
                self.phase
                    .on_checkpoint_ended(CheckpointKind::HighWatermark, true);
            }
            Ok(Some(CheckpointKind::MetaProperties)) => {
                self.events.push_back(ReplicaEvent::IdentityWritten)
            }
            Ok(Some(CheckpointKind::CleanShutdown)) => {
                self.events.push_back(ReplicaEvent::MarkedClean)
            }
            Err((kind, fault)) => self.on_checkpoint_failed(env, kind, fault),
        }
    }

    fn on_checkpoint_failed(&mut self, env: &Env<'_>, kind: CheckpointKind, fault: StorageFault) {
        let path = self.root.join(kind.file_name());
        // A full disk only lengthens a later recovery. Any other error is a device failure.
        let is_harmless = fault.kind == FaultKind::NoSpace
            && !matches!(
                kind,
                CheckpointKind::MetaProperties | CheckpointKind::CleanShutdown
            );
        if !is_harmless {
            return self.fail_at(path, fault);
        }
        self.stale_names.failed(kind, env.io.now.instant);
        if kind == CheckpointKind::RecoveryPoint {
            self.truncations.failed(env.io.now.instant);
        }
        if kind == CheckpointKind::HighWatermark {
            self.new_watermarks.failed(env.io.now.instant);
        }
        if kind == CheckpointKind::LogStart {
            self.new_starts.failed(env.io.now.instant);
            for slot in self.log_starts.finish().into_keys() {
                self.events.push_back(ReplicaEvent::Partition(
                    slot,
                    PartitionChange::LogStartFailed,
                ));
            }
        }
        self.phase.on_checkpoint_ended(kind, false);
    }

    /// Rewrites the checkpoints that still list deleted partitions.
    pub(in crate::replica_manager) fn checkpoint_stale_names(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
    ) {
        let kind = CheckpointKind::RecoveryPoint;
        if self.stale_names.wants(kind) && !self.checkpoints.is_writing(kind) {
            self.write_recovery_points(env, partitions);
        }
        if self.stale_names.wants(CheckpointKind::HighWatermark) {
            self.write_high_watermarks(env, partitions);
        }
    }

    /// Starts to checkpoint the requested log start offsets.
    pub(super) fn write_log_starts(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let kind = CheckpointKind::LogStart;
        let is_due = self.log_starts.is_due()
            || self.stale_names.wants(kind)
            || self.new_starts.is_due(env.io.now.instant);
        if !is_due || self.checkpoints.is_writing(kind) || !self.ensure_topic_ids(partitions) {
            return;
        }
        self.stale_names.writing(kind);
        self.log_starts.begin();
        self.new_starts.begin();
        let content = self.log_start_checkpoint(env, partitions);
        self.checkpoints
            .write(env.io.storage, CheckpointKind::LogStart, content);
    }

    /// Returns whether every log whose start will move has a durable topic id in its directory, and schedules the missing fsyncs.
    /// Otherwise a crash could lose the id, and with it the checkpointed start.
    fn ensure_topic_ids(&self, partitions: &mut Partitions) -> bool {
        let moving = self.log_starts.wanted().chain(self.new_starts.wanted());
        let is_unnamed = |slot: &SlotId| {
            let partition = partitions.get(*slot);
            partition.is_some_and(|partition| {
                partition.state() == PartitionState::Open && !partition.log().is_named()
            })
        };
        let unnamed: Vec<SlotId> = moving.filter(is_unnamed).collect();
        for slot in &unnamed {
            partitions.mark_dirty(*slot);
        }
        unnamed.is_empty()
    }

    fn on_log_starts_durable(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        for (slot, start) in self.log_starts.finish() {
            partitions.with(&mut env.io, slot, |partition, log, effects| {
                partition.delete_before(log, start, effects);
                if partition.log().pending_start().is_some() {
                    self.log_starts.mark_late(slot);
                }
            });
            self.events
                .push_back(ReplicaEvent::Partition(slot, PartitionChange::LogStart));
        }
        for slot in self.new_starts.finish() {
            partitions.with(&mut env.io, slot, |partition, log, effects| {
                partition.start_is_durable(log, effects);
            });
        }
        self.phase
            .on_checkpoint_ended(CheckpointKind::LogStart, true);
    }

    pub(in crate::replica_manager) fn report_late_start(
        &mut self,
        partitions: &Partitions,
        slot: SlotId,
    ) {
        let pending = || partitions.get(slot)?.log().pending_start();
        if self.log_starts.take_late_if(slot, || pending().is_none()) {
            self.events
                .push_back(ReplicaEvent::Partition(slot, PartitionChange::LogStart));
        }
    }

    /// Applies retention to an open log, or opens a log that has not been checked yet.
    pub(super) fn apply_retention(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        slot: SlotId,
    ) {
        let Some(replica) = partitions.get(slot) else {
            return;
        };
        let now = env.retention_time(
            replica.name().topic.as_str(),
            Tiers::of(replica).needs_proof(),
        );
        let closed = partitions.with(&mut env.io, slot, |partition, log, effects| {
            partition.apply_retention(log, now, effects);
            partition.state() == PartitionState::Closed && !partition.log().is_uncreated()
        });
        if closed == Some(true) {
            self.opener.push(slot);
        }
    }

    /// Starts to replace the recovery-point checkpoint; no replacement may be under way.
    pub(super) fn write_recovery_points(&mut self, env: &mut Env<'_>, partitions: &Partitions) {
        self.stale_names.writing(CheckpointKind::RecoveryPoint);
        self.truncations.writing();
        let content = Self::recovery_point_checkpoint(env, partitions);
        self.checkpoints
            .write(env.io.storage, CheckpointKind::RecoveryPoint, content);
    }

    /// Writes the flushed offsets right after the group commit that advanced them. No request waits for this.
    pub(super) fn write_flushed_offsets(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        if partitions.has_synced() {
            self.advance_flushed_offsets(partitions);
        }
        self.flushed_offsets.write(env.io.storage);
    }

    fn advance_flushed_offsets(&mut self, partitions: &mut Partitions) {
        for slot in partitions.drain_synced() {
            let partition = partitions.get(slot);
            if let Some(partition) =
                partition.filter(|partition| partition.state() == PartitionState::Open)
                && !self.is_removing(TopicIdPartition::new(
                    partition.topic_id(),
                    partition.name().partition,
                ))
            {
                let synced = partition.flushed_checkpoint();
                self.flushed_offsets.advance(
                    partition.topic_id(),
                    partition.name().partition,
                    synced,
                );
            }
        }
    }

    pub(super) fn on_flushed_offsets_completion(&mut self, env: &Env<'_>, completion: Completion) {
        let result = self
            .flushed_offsets
            .on_completion(env.io.now.instant, completion);
        if let Err(fault) = result {
            let path = self.flushed_offsets.path().clone();
            self.fail_at(path, fault);
        }
    }

    pub(super) fn checkpoint_high_watermarks(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
    ) {
        if self.new_watermarks.is_outdated {
            self.write_high_watermarks(env, partitions);
        }
    }

    /// Replaces the high-watermark checkpoint at once if a log waits for it.
    pub(super) fn write_lowered_watermarks(&mut self, env: &mut Env<'_>, partitions: &Partitions) {
        if self.new_watermarks.is_due(env.io.now.instant) {
            self.write_high_watermarks(env, partitions);
        }
    }

    fn on_watermarks_durable(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        for slot in self.new_watermarks.finish() {
            partitions.with(&mut env.io, slot, |partition, log, effects| {
                partition.high_watermark_is_durable(log, effects);
            });
        }
    }

    /// Starts to replace the high-watermark checkpoint, unless a replacement is under way.
    fn write_high_watermarks(&mut self, env: &mut Env<'_>, partitions: &Partitions) {
        let kind = CheckpointKind::HighWatermark;
        if self.checkpoints.is_writing(kind) {
            return;
        }

        self.stale_names.writing(kind);
        self.new_watermarks.begin();
        let content = Self::high_watermark_checkpoint(env, partitions);
        self.checkpoints.write(env.io.storage, kind, content);
    }

    pub(super) fn recovery_point_checkpoint(env: &Env<'_>, partitions: &Partitions) -> Bytes {
        let mut entries = Self::offsets(partitions, |_, partition| partition.recovery_point());
        let metadata = env.cluster.map_or(0, |cluster| cluster.recovery_point());
        if metadata > 0 {
            entries.insert(metadata_log(), metadata);
        }
        encode(env, &entries)
    }

    pub(super) fn high_watermark_checkpoint(env: &Env<'_>, partitions: &Partitions) -> Bytes {
        let entries = Self::offsets(partitions, |_, partition| {
            partition.high_watermark_checkpoint()
        });
        encode(env, &entries)
    }

    pub(super) fn log_start_checkpoint(&self, env: &Env<'_>, partitions: &Partitions) -> Bytes {
        let entries = Self::offsets(partitions, |slot, partition| {
            let start = partition.log_start_checkpoint();
            self.log_starts
                .moved(slot)
                .map_or(start, |moved| moved.max(start))
        });
        // A checksum must not cover an entry that was only copied from a file without one.
        let is_unverified = |log: &Log| log.integrity.is_start_unverified && log.start() > 0;
        if partitions
            .iter()
            .any(|(_, it)| it.state() != PartitionState::Deleted && is_unverified(it.log()))
        {
            return checkpoint::encode_offsets(&entries).into();
        }
        encode(env, &entries)
    }

    /// Collects one offset per partition, omitting zeros.
    fn offsets(
        partitions: &Partitions,
        offset: impl Fn(SlotId, &Partition) -> Offset,
    ) -> BTreeMap<TopicPartition, Offset> {
        partitions
            .iter()
            .filter(|(_, partition)| partition.state() != PartitionState::Deleted)
            .map(|(slot, partition)| (partition.name().clone(), offset(slot, partition)))
            .filter(|(_, offset)| *offset > 0)
            .collect()
    }
}

fn encode(env: &Env<'_>, entries: &BTreeMap<TopicPartition, Offset>) -> Bytes {
    let text = checkpoint::encode_offsets(entries);
    if env
        .cluster
        .is_some_and(|it| it.image().supports(Capability::Checksums))
    {
        checkpoint::with_checksum(&text).into()
    } else {
        text.into()
    }
}
