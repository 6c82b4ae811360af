//! The log directory: checkpoints, flushed offsets, retention, stray directories and the clean-shutdown marker.
//!
//! A log owns the files in its own directory. The files that all logs share are written here, in an order that is safe
//! across a crash at any point.

mod checkpointing;
mod cleaning;
mod housekeeping;
mod loading;
mod opener;
mod removals;
mod scrubbing;
mod shutdown;
mod stale_names;
mod stray_directories;
mod truncations;
mod unflushed_topics;

use std::collections::{BTreeMap, VecDeque};

use rand_chacha::{ChaCha12Rng, rand_core::Rng};

pub use self::scrubbing::ScrubTotals;
use self::{
    cleaning::CleanerSchedule,
    housekeeping::Housekeeping,
    loading::Checkpointed,
    opener::Opener,
    scrubbing::ScrubSchedule,
    shutdown::Phase,
    stale_names::StaleNames,
    stray_directories::StrayDirectories,
    truncations::{AwaitedCheckpoint, PendingTruncations},
    unflushed_topics::UnflushedTopics,
};
use super::{Env, ReplicaEvent};
use crate::{
    deadline::earliest,
    ids::{Offset, TopicPartition, Uuid},
    logdir::{
        CheckpointKind, Checkpoints, ClosedSizes, FlushedOffsets, Found, IdentityBackup, LogStarts,
    },
    planted::Planted,
    replication::{Partitions, SlotId, TopicIdPartition},
    storage::{Completion, FilePath, Owner, StorageFault},
    time::Instant,
};

/// The owner of storage operations on the log directory's own files.
pub(crate) const LOG_DIR: Owner = Owner(2);

/// The topic whose only partition is the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

#[derive(Debug)]
pub(crate) struct LogManager {
    root: FilePath,
    phase: Phase,
    /// The directory as it was at startup; empty once all partitions are added.
    found: Found,
    checkpointed: BTreeMap<TopicPartition, Checkpointed>,
    checkpoints: Checkpoints,
    flushed_offsets: FlushedOffsets,
    log_starts: LogStarts<SlotId>,
    closed_sizes: ClosedSizes<SlotId>,
    housekeeping: Option<Housekeeping>,
    cleaner: Option<CleanerSchedule>,
    scrub: Option<ScrubSchedule>,
    opener: Opener,
    removals: removals::Removals,
    truncations: PendingTruncations,
    new_starts: AwaitedCheckpoint,
    new_watermarks: AwaitedCheckpoint,
    identity_backup: IdentityBackup,
    stale_names: StaleNames,
    stray_directories: StrayDirectories,
    unflushed_topics: UnflushedTopics,
    events: VecDeque<ReplicaEvent>,
}

impl LogManager {
    pub(super) fn new(root: FilePath) -> Self {
        Self {
            phase: Phase::Running,
            found: Found::default(),
            checkpointed: BTreeMap::new(),
            checkpoints: Checkpoints::new(LOG_DIR, root.clone()),
            flushed_offsets: FlushedOffsets::new(LOG_DIR, &root),
            log_starts: LogStarts::default(),
            closed_sizes: ClosedSizes::new(),
            housekeeping: None,
            cleaner: None,
            scrub: None,
            opener: Opener::default(),
            removals: removals::Removals::default(),
            truncations: PendingTruncations::default(),
            new_starts: AwaitedCheckpoint::default(),
            new_watermarks: AwaitedCheckpoint::default(),
            identity_backup: IdentityBackup::default(),
            stale_names: StaleNames::default(),
            stray_directories: StrayDirectories::default(),
            unflushed_topics: UnflushedTopics::new(&root),
            events: VecDeque::new(),
            root,
        }
    }

    /// Takes the oldest event caused by a storage completion.
    pub(crate) fn poll_event(&mut self) -> Option<ReplicaEvent> {
        self.events.pop_front()
    }

    pub(super) const fn root(&self) -> &FilePath {
        &self.root
    }

    pub(super) fn scrub_totals(&self) -> ScrubTotals {
        self.scrub
            .as_ref()
            .map(ScrubSchedule::totals)
            .unwrap_or_default()
    }

    pub(super) const fn log_starts(&mut self) -> &mut LogStarts<SlotId> {
        &mut self.log_starts
    }

    pub(super) const fn for_clients(
        &mut self,
    ) -> (&mut LogStarts<SlotId>, &mut ClosedSizes<SlotId>) {
        (&mut self.log_starts, &mut self.closed_sizes)
    }

    pub(super) const fn unflushed_topics(&mut self) -> &mut UnflushedTopics {
        &mut self.unflushed_topics
    }

    pub(super) fn on_completion(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        completion: Completion,
    ) {
        if self.flushed_offsets.awaits(completion.id) {
            self.on_flushed_offsets_completion(env, completion);
        } else if self.unflushed_topics.awaits(completion.id) {
            let file = &mut self.unflushed_topics;
            if let Err((path, fault)) = file.on_completion(env.io.storage, partitions, completion) {
                self.fail_at(path, fault);
            }
        } else if self.identity_backup.awaits(completion.id) {
            if let Err((path, fault)) = self
                .identity_backup
                .on_completion(env.io.storage, completion)
            {
                self.fail_at(path, fault);
            }
        } else if self.closed_sizes.awaits(completion.id) {
            if self.closed_sizes.on_completion(completion) {
                self.events.push_back(ReplicaEvent::SizesKnown);
            }
        } else if self.stray_directories.awaits(completion.id) {
            self.on_stray_completion(env, completion);
        } else {
            self.on_checkpoint_completion(env, partitions, completion);
        }
    }

    pub(super) fn on_timeout(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        self.flushed_offsets.on_timeout(env.io.storage, now);
        self.stray_directories
            .on_timeout(env.io.storage, LOG_DIR, now);
        self.stale_names.on_timeout(now);
        self.new_starts.on_timeout(now);
        self.new_watermarks.on_timeout(now);
        if let Some(cleaner) = &mut self.cleaner {
            cleaner.on_timeout(env, partitions);
        }
        if let (Some(scrub), Phase::Running) = (&mut self.scrub, &self.phase) {
            scrub.on_timeout(env, partitions);
        }
        self.run_periodic_tasks(env, partitions);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        // A checkpoint is retried only after the write in progress has ended.
        let retry = |at: Option<Instant>, kind| at.filter(|_| !self.checkpoints.is_writing(kind));
        earliest!(
            self.housekeeping.as_ref().map(Housekeeping::deadline),
            self.cleaner.as_ref().and_then(CleanerSchedule::deadline),
            self.scrub
                .as_ref()
                .map(ScrubSchedule::deadline)
                .filter(|_| matches!(self.phase, Phase::Running)),
            self.flushed_offsets.deadline(),
            self.truncations
                .deadline()
                .filter(|_| self.phase.may_truncate()),
            retry(self.new_starts.deadline(), CheckpointKind::LogStart),
            retry(
                self.new_watermarks.deadline(),
                CheckpointKind::HighWatermark,
            ),
            self.stale_names.deadline(),
            self.stray_directories.deadline(),
        )
    }

    pub(super) fn end_turn(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        if let Some(cleaner) = &mut self.cleaner {
            cleaner.end_turn(env.io.now.instant, partitions);
        }
        self.write_log_starts(env, partitions);
        if self.phase.may_truncate()
            && self.truncations.wants_checkpoint(env.io.now.instant)
            && !self.checkpoints.is_writing(CheckpointKind::RecoveryPoint)
        {
            self.write_recovery_points(env, partitions);
        }
        self.write_lowered_watermarks(env, partitions);
        while matches!(self.phase, Phase::Running)
            && let Some(slot) = self.opener.next(env.io.planted)
        {
            if partitions.open(&mut env.io, slot) {
                self.opener.started(slot);
            }
        }
        if self.phase.may_truncate() {
            self.unflushed_topics.write(env.io.storage);
        }
        self.write_flushed_offsets(env, partitions);
        (self.closed_sizes).submit(env.io.storage, LOG_DIR, env.io.planted);
    }

    pub(super) fn open_later(&mut self, slot: SlotId) {
        self.opener.push(slot);
    }

    pub(super) fn on_opened(&mut self, slot: SlotId) {
        self.opener.finished(slot);
        self.closed_sizes.forget(slot);
    }

    pub(super) const fn on_high_watermark_moved(&mut self) {
        self.new_watermarks.is_outdated = true;
    }

    /// Notifies the partition once the checkpoint holds its log start offset.
    pub(super) fn await_log_start(&mut self, slot: SlotId) {
        self.new_starts.want(slot);
    }

    /// Notifies the partition once the checkpoint holds its lowered high watermark.
    pub(super) fn await_high_watermark(&mut self, slot: SlotId) {
        self.new_watermarks.want(slot);
    }

    /// Starts to lower a log's recovery point and flushed offset to the truncation offset.
    pub(super) fn prepare_truncation(&mut self, slot: SlotId, log: TopicIdPartition, to: Offset) {
        self.truncations
            .want(slot, TopicIdPartition::new(log.topic_id, log.partition));
        self.flushed_offsets.lower(log.topic_id, log.partition, to);
    }

    /// A truncation that was overtaken must not keep requesting checkpoints of the journal.
    pub(super) fn cancel_truncation(&mut self, slot: SlotId) {
        self.truncations.forget(slot);
    }

    /// Returns whether [`Self::truncate_logs`] has anything to look at.
    pub(super) fn has_truncations(&self) -> bool {
        self.flushed_offsets.has_lowered()
            || self.removals.has_reset()
            || !self.truncations.is_empty()
    }

    /// Truncates logs whose checkpoints are at or below the truncation offset, and that the journal does not hold.
    pub(super) fn truncate_logs(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) -> bool {
        let mut busy = false;
        for log in self.flushed_offsets.take_lowered() {
            self.removals.on_reset(log);
            self.truncations.on_flushed_offset_lowered(log);
        }
        while let Some(log) = self.removals.pop_due(env, partitions) {
            busy |= self.finish_removal(env, partitions, log);
        }
        let ignores_journal = env
            .io
            .planted
            .has(Planted::JOURNAL_REPLAYED_OVER_TRUNCATION);
        while self.phase.may_truncate()
            && let Some(slot) = self
                .truncations
                .pop_due(|slot| !ignores_journal && partitions.group_commit().awaits_release(slot))
        {
            busy = true;
            partitions.with(&mut env.io, slot, |partition, log, effects| {
                partition.truncate(log, effects);
            });
        }
        busy
    }

    /// Blocks the names of a deleted topic's partitions until no file refers to them.
    pub(super) fn on_topic_deleted(
        &mut self,
        now: Instant,
        topic_id: Uuid,
        names: Vec<TopicPartition>,
    ) {
        for name in names {
            self.stale_names.add(name);
        }
        self.stale_names.defer(now);
        self.flushed_offsets.forget(topic_id);
        self.removals.on_topic_deleted(topic_id);
    }

    pub(super) fn on_unlinked(&mut self, name: &TopicPartition) {
        self.stale_names.unlinked(name);
    }

    /// Takes a partition that waited for its name and can be added now.
    pub(super) fn pop_unblocked(&mut self) -> Option<TopicIdPartition> {
        self.stale_names.pop_free()
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.log_starts.forget(slot);
        self.closed_sizes.forget(slot);
        self.truncations.forget(slot);
        self.new_starts.forget(slot);
        self.new_watermarks.forget(slot);
    }

    pub(super) fn fail(&mut self, fault: StorageFault) {
        self.fail_at(self.root.clone(), fault);
    }

    fn fail_at(&mut self, path: FilePath, fault: StorageFault) {
        self.events
            .push_back(ReplicaEvent::LogDirFailed(path, fault));
    }
}

/// Returns the metadata log's name in checkpoints.
pub(super) fn metadata_log() -> TopicPartition {
    TopicPartition::new(METADATA_TOPIC, 0)
}

/// Draws an id. As in Kafka it never starts with a dash, which a command line would take for an option.
pub(crate) fn random_id(rng: &mut ChaCha12Rng) -> Uuid {
    loop {
        let mut bytes = [0; 16];
        rng.fill_bytes(&mut bytes);
        let id = Uuid::from_random(bytes);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}
