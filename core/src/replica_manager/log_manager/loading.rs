//! Startup: the directory's identity, and the checkpointed state that each log opens with.

use bytes::Bytes;

use super::{Env, Housekeeping, LogManager, metadata_log};
use crate::{
    event::Event,
    ids::{Offset, TopicIdPartition, TopicPartition, Uuid},
    log::{OpenHint, checkpoint},
    logdir::{
        CheckpointKind, Found, IdentityBackup, MarkerRemoval,
        files::{self, MetaProperties},
    },
    replica_manager::Provenance,
    replication::Partitions,
    storage::StorageQueue,
};

/// A log's entries in the checkpoint files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Checkpointed {
    recovery_point: Offset,
    log_start: Offset,
    high_watermark: Offset,
}

impl LogManager {
    /// Parses the files read at startup. A corrupt checkpoint is reported and ignored.
    pub(crate) fn load(&mut self, mut found: Found) -> Vec<Event> {
        let mut events = Vec::new();
        let mut parse = |bytes: &mut Option<Bytes>, name: &str, remedy: &str| {
            let offsets = checkpoint::parse_offsets(bytes.as_ref()?).ok();
            if offsets.is_none() {
                *bytes = None;
                events.push(Event::FileCorrupt {
                    file: self.root.join(name),
                    remedy: remedy.to_owned(),
                });
            }
            offsets
        };
        let recovery_points = parse(
            &mut found.recovery_points,
            files::RECOVERY_POINT,
            "every log is recovered in full",
        );
        let log_starts = parse(
            &mut found.log_starts,
            files::LOG_START,
            "each log takes its start from its own files",
        );
        let high_watermarks = parse(
            &mut found.high_watermarks,
            files::HIGH_WATERMARK,
            "the leaders compute them again",
        );
        // The marker claims that each log ends at its recovery point.
        found.clean.take_if(|_| recovery_points.is_none());
        for (name, offset) in recovery_points.unwrap_or_default() {
            self.checkpointed.entry(name).or_default().recovery_point = offset;
        }
        for (name, offset) in log_starts.unwrap_or_default() {
            self.checkpointed.entry(name).or_default().log_start = offset;
        }
        for (name, offset) in high_watermarks.unwrap_or_default() {
            self.checkpointed.entry(name).or_default().high_watermark = offset;
        }
        if let Some(flushed_offsets) = found.flushed_offsets_file.take() {
            self.flushed_offsets.load(&flushed_offsets);
        }
        self.found = found;
        events
    }

    /// Returns, during startup, whether a checksum covered the log start offsets.
    pub(in crate::replica_manager) fn has_verified_starts(&self) -> bool {
        self.found
            .log_starts
            .as_deref()
            .is_some_and(checkpoint::has_checksum)
    }

    pub(crate) const fn identity_backup(&mut self) -> &mut IdentityBackup {
        &mut self.identity_backup
    }

    /// Returns `meta.properties` during startup; `None` in a new directory.
    pub(crate) const fn identity(&self) -> Option<&MetaProperties> {
        self.found.meta.as_ref()
    }

    /// Sets the identity of a new directory, without writing it.
    pub(crate) fn set_identity(&mut self, meta: MetaProperties) {
        self.found.meta = Some(meta);
    }

    /// Writes `meta.properties` for the first time.
    pub(crate) fn write_identity(&mut self, storage: &mut StorageQueue) {
        if let Some(meta) = &self.found.meta {
            self.checkpoints.write_identity(storage, meta.encode());
        }
    }

    /// Writes the identity of a single voter that bootstraps a cluster, which starts at the highest feature level.
    pub(crate) fn write_identity_and_backup(&mut self, storage: &mut StorageQueue) {
        self.write_identity(storage);
        if let Some(meta) = &self.found.meta {
            self.identity_backup
                .write_if_missing(storage, super::LOG_DIR, meta);
        }
    }

    /// Binds the directory to a cluster.
    pub(crate) fn write_cluster_id(&mut self, storage: &mut StorageQueue, cluster_id: String) {
        if let Some(meta) = &mut self.found.meta {
            meta.cluster_id = Some(cluster_id);
        }
        self.rewrite_identity(storage);
    }

    /// Replaces `meta.properties`. After a failed fsync the file is readable, but no later fsync would write it.
    pub(crate) fn rewrite_identity(&mut self, storage: &mut StorageQueue) {
        if let Some(meta) = &self.found.meta {
            self.checkpoints
                .write(storage, CheckpointKind::MetaProperties, meta.encode());
        }
    }

    /// Returns the broker epoch in the clean-shutdown marker found at startup.
    pub(crate) const fn clean_epoch(&self) -> Option<i64> {
        self.found.clean
    }

    /// Starts to remove the clean-shutdown marker, valid or not, if one was found.
    pub(crate) fn remove_marker(&self, storage: &mut StorageQueue) -> Option<MarkerRemoval> {
        self.found
            .has(files::CLEAN_SHUTDOWN)
            .then(|| MarkerRemoval::start(storage, super::LOG_DIR, self.root.clone()))
    }

    pub(crate) fn metadata_recovery_point(&self) -> Offset {
        let entry = self.checkpointed.get(&metadata_log());
        entry.map_or(0, |entry| entry.recovery_point)
    }

    /// Returns how to open a log, and its checkpointed high watermark; `None` while an earlier topic blocks the name.
    pub(in crate::replica_manager) fn claim(
        &mut self,
        name: &TopicPartition,
        topic_id: Uuid,
        provenance: Provenance,
    ) -> Option<(OpenHint, Offset)> {
        let synced = self.flushed_offsets.get(topic_id, name.partition);
        let mut entry = self.checkpointed.get(name).copied().unwrap_or_default();
        let mut fresh = provenance == Provenance::Created;
        if !fresh && synced == 0 && !self.found.has(&name.to_string()) {
            // Created while this broker was down. Checkpoint entries under this name belong to an earlier topic.
            fresh = true;
            if entry != Checkpointed::default() {
                self.stale_names.add(name.clone());
                self.stale_names.unlinked(name);
            }
        }
        if fresh {
            if self
                .stale_names
                .hold(name, TopicIdPartition::new(topic_id, name.partition))
            {
                return None;
            }
            entry = Checkpointed::default();
        }
        let hint = OpenHint {
            log_start: entry.log_start,
            recovery_point: entry.recovery_point,
            synced,
            clean: provenance == Provenance::CleanStart && !fresh,
            fresh: Some(topic_id),
            shared_name: !fresh,
        };
        Some((hint, entry.high_watermark))
    }

    /// Returns, during startup, whether a partition has a directory.
    pub(in crate::replica_manager) fn was_found(&self, name: &TopicPartition) -> bool {
        self.found.has(&name.to_string())
    }

    /// During startup, takes a directory whose name differs only in case for this partition's. Its log then checks the topic id.
    pub(in crate::replica_manager) fn list_in_own_case(&mut self, name: &TopicPartition) {
        if self.was_found(name) {
            return;
        }
        let (own, entries) = (name.to_string(), &mut self.found.entries);
        if let Some(entry) =
            (entries.iter_mut()).find(|entry| entry.name.eq_ignore_ascii_case(&own))
        {
            entry.name = own;
            entries.sort_by(|one, other| one.name.cmp(&other.name));
        }
    }

    /// Clears everything that no partition has claimed, and starts the periodic tasks.
    pub(in crate::replica_manager) fn finish_loading(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
    ) {
        let cluster = env.cluster();
        self.cleaner = Some(super::CleanerSchedule::new(env.io.now.instant, cluster));
        self.scrub = Some(super::ScrubSchedule::new(env.io.now.instant, cluster));
        self.housekeeping = Some(Housekeeping::new(env.io.now.instant, cluster));
        self.flushed_offsets
            .retain(|topic_id| cluster.image().topic_by_id(topic_id).is_some());
        if self.found.has(super::unflushed_topics::FILE_NAME) {
            self.unflushed_topics.load(env.io.storage);
        }
        self.clear_strays(env, partitions);
        self.found = Found::default();
    }
}
