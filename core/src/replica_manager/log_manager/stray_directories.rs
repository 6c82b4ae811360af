//! Renames stray directories, which belong to no partition of this broker.
//!
//! Directories and checkpoints are keyed by topic name. If a topic is deleted or recreated while this broker is down, its
//! directory has no owner or the wrong topic id. As in Kafka, it is renamed to `<topic>-<partition>.<id>-stray` for the operator
//! to remove, and is never served, extended or deleted. A new partition of that name waits until the rename is durable and no
//! checkpoint lists the old one ([`StaleNames`](super::StaleNames)).
//!
//! A name alone proves nothing: `backup-2024` may be the operator's. A directory is renamed only if a checkpoint or its
//! `partition.metadata` shows that it is a partition's, or if a partition of the cluster has its name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Env, LogManager, random_id};
use crate::{
    controller::image::TopicImage,
    event::Event,
    ids::{TopicIdPartition, TopicPartition, Uuid},
    log::{partition_metadata, set_aside_name},
    logdir::names,
    replication::{ForeignDirectory, Partitions},
    storage::{
        Completion, EntryKind, FULL_DISK_PAUSE_MS, FaultKind, FileOp, FilePath, OpId, Owner,
        ReadFile, ReadProgress, StorageFault, StorageQueue,
    },
    time::Instant,
};

/// A larger `partition.metadata` is not valid.
const METADATA_BYTES_MAX: u32 = 4096;

#[derive(Clone, Debug)]
struct Move {
    name: TopicPartition,
    from: FilePath,
    to: FilePath,
    /// The directory holds no records.
    is_empty: bool,
}

#[derive(Debug, Default)]
pub(super) struct StrayDirectories {
    moving: BTreeMap<OpId, Move>,
    /// Renamed, but a power loss may still undo that.
    moved: Vec<Move>,
    syncing: Option<(OpId, Vec<Move>)>,
    /// Not renamed because the disk was full.
    waiting: Vec<Move>,
    retry_at: Option<Instant>,
    /// Directories that have the name of a partition, and are not known to be one.
    unknown: BTreeSet<TopicPartition>,
    /// Reads the `partition.metadata` of one of them, in the order of their names.
    probe: Option<(TopicPartition, ReadFile)>,
}

impl StrayDirectories {
    fn begin(&mut self, storage: &mut StorageQueue, owner: Owner, directory: Move) {
        let rename = FileOp::Rename {
            from: directory.from.clone(),
            to: directory.to.clone(),
        };
        self.moving.insert(storage.submit(owner, rename), directory);
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.moving.contains_key(&id)
            || matches!(self.syncing, Some((sync, _)) if sync == id)
            || self.probe.as_ref().is_some_and(|(_, read)| read.awaits(id))
    }

    /// Handles a completion and returns the names that are now durably free.
    ///
    /// # Errors
    /// The log directory has failed.
    fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        now: Instant,
        completion: Completion,
    ) -> Result<Vec<TopicPartition>, StorageFault> {
        let owner = completion.id.owner;
        let mut freed = Vec::new();
        if let Some(directory) = self.moving.remove(&completion.id) {
            match completion.result {
                Err(fault) if fault.kind == FaultKind::NoSpace => {
                    self.waiting.push(directory);
                    self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
                }
                Err(fault) if fault.kind != FaultKind::NotFound => return Err(fault),
                Ok(_) | Err(_) => self.moved.push(directory),
            }
        } else if let Some((_, directories)) = self.syncing.take_if(|(id, _)| *id == completion.id)
        {
            completion.result?;
            for directory in directories {
                if directory.is_empty {
                    storage.submit(Owner::NOBODY, FileOp::RemoveDir { dir: directory.to });
                }
                freed.push(directory.name);
            }
        }
        if self.moving.is_empty() && self.syncing.is_none() && !self.moved.is_empty() {
            let directories = std::mem::take(&mut self.moved);
            let sync = FileOp::sync_dir(directories[0].to.parent());
            self.syncing = Some((storage.submit(owner, sync), directories));
        }
        Ok(freed)
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Retries the renames that found the disk full.
    pub(super) fn on_timeout(&mut self, storage: &mut StorageQueue, owner: Owner, now: Instant) {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            for directory in std::mem::take(&mut self.waiting) {
                self.begin(storage, owner, directory);
            }
        }
    }
}

impl LogManager {
    /// Removes the directories of deleted partitions, renames unowned ones, and clears stale checkpoint entries so that a later
    /// partition of the same name does not inherit them.
    pub(in crate::replica_manager) fn clear_strays(
        &mut self,
        env: &mut Env<'_>,
        partitions: &Partitions,
    ) {
        let checkpointed = std::mem::take(&mut self.checkpointed);
        for name in checkpointed.keys() {
            if !self.is_owned(partitions, name) {
                self.stale_names.add(name.clone());
                self.stale_names.unlinked(name);
            }
        }
        for entry in std::mem::take(&mut self.found.entries) {
            if entry.kind != EntryKind::Dir {
                continue;
            }
            if names::is_deleted_partition(&entry.name) {
                let dir = self.root.join(&entry.name);
                env.io
                    .storage
                    .submit(Owner::NOBODY, FileOp::RemoveDir { dir });
            } else if let Some(name) = names::partition(&entry.name)
                && !self.is_owned(partitions, &name)
            {
                self.stray_directories.unknown.insert(name.clone());
                if checkpointed.contains_key(&name) {
                    self.vacate(env, &name);
                }
            }
        }
        self.probe(env, self.stray_directories.unknown.first().cloned());
    }

    /// Renames the unowned directory of this name, if there is one. A new partition must not adopt it: deleting the topic
    /// would erase its files.
    pub(in crate::replica_manager) fn vacate(&mut self, env: &mut Env<'_>, name: &TopicPartition) {
        if self.stray_directories.unknown.remove(name) {
            self.stale_names.add(name.clone());
            self.put_aside(env, name.clone(), None, false);
        }
    }

    /// Renames the unowned directories whose names differ from `name` only in case. Returns whether any directory of such a name
    /// is still being renamed.
    pub(in crate::replica_manager) fn vacate_other_cases(
        &mut self,
        env: &mut Env<'_>,
        name: &TopicPartition,
    ) -> bool {
        let is_other_case = |other: &TopicPartition| {
            other.partition == name.partition
                && other.topic != name.topic
                && (other.topic.as_str()).eq_ignore_ascii_case(name.topic.as_str())
        };
        let mut unknown = self.stray_directories.unknown.iter();
        if let Some(other) = unknown.find(|other| is_other_case(other)).cloned() {
            self.vacate(env, &other);
        }
        self.stale_names.still_linked().any(is_other_case)
    }

    fn probe(&mut self, env: &mut Env<'_>, name: Option<TopicPartition>) {
        self.stray_directories.probe = name.map(|name| {
            let dir = self.root.join(&name.to_string());
            let path = dir.join(partition_metadata::FILE_NAME);
            let read = ReadFile::start(env.io.storage, super::LOG_DIR, path, METADATA_BYTES_MAX);
            (name, read)
        });
    }

    fn on_probed(&mut self, env: &mut Env<'_>, name: &TopicPartition, topic_id: Option<Uuid>) {
        let image = env.cluster().image();
        let has_name = |topic: &Arc<TopicImage>| {
            *topic.name() == name.topic && topic.partition(name.partition).is_some()
        };
        let is_stray = match topic_id {
            // A live topic's id under another name means that an operator copied the directory.
            Some(id) => image.topic_by_id(id).is_none_or(has_name),
            // A replica that has since been reassigned may have lost its id in a power loss before the first fsync.
            None => image.topic(name.topic.as_str()).is_some_and(has_name),
        };
        if is_stray {
            self.vacate(env, name);
        }
        let next = self
            .stray_directories
            .unknown
            .range(name..)
            .find(|it| *it != name);
        self.probe(env, next.cloned());
    }

    /// Returns whether a replica has the directory of this name, or waits for it.
    pub(in crate::replica_manager) fn is_owned(
        &self,
        partitions: &Partitions,
        name: &TopicPartition,
    ) -> bool {
        let topic = name.topic.as_str();
        topic == super::METADATA_TOPIC
            || partitions.slot(topic, name.partition).is_some()
            || self.stale_names.is_wanted(name)
    }

    /// Handles a log whose directory belongs to another topic. The partition is recreated once the name is free.
    pub(in crate::replica_manager) fn on_foreign(
        &mut self,
        env: &mut Env<'_>,
        directory: ForeignDirectory,
    ) {
        let ForeignDirectory {
            name,
            wanted_by,
            owner,
            is_empty,
        } = directory;
        self.stale_names.add(name.clone());
        let successor = TopicIdPartition::new(wanted_by.topic_id, wanted_by.partition);
        self.stale_names.hold(&name, successor);
        self.put_aside(env, name, owner, is_empty && owner.is_none());
    }

    fn put_aside(
        &mut self,
        env: &mut Env<'_>,
        name: TopicPartition,
        owner: Option<Uuid>,
        is_empty: bool,
    ) {
        let suffix = if is_empty { "delete" } else { "stray" };
        let from = self.root.join(&name.to_string());
        let id = random_id(env.rng);
        let to = self.root.join(&set_aside_name(&name, id, suffix));
        if !is_empty {
            env.emit(Event::DirectorySetAside {
                partition: name.clone(),
                directory: to.clone(),
                topic_id: owner,
            });
        }
        let directory = Move {
            name,
            from,
            to,
            is_empty,
        };
        self.stray_directories
            .begin(env.io.storage, super::LOG_DIR, directory);
    }

    pub(super) fn on_stray_completion(&mut self, env: &mut Env<'_>, completion: Completion) {
        if let Some((name, read)) = &mut self.stray_directories.probe
            && read.awaits(completion.id)
        {
            let topic_id = match read.on_completion(env.io.storage, completion) {
                Ok(ReadProgress::Pending) => return,
                Ok(ReadProgress::Content(text)) => partition_metadata::parse(&text),
                Ok(ReadProgress::Missing | ReadProgress::TooLarge) | Err(_) => None,
            };
            let name = name.clone();
            return self.on_probed(env, &name, topic_id);
        }
        let now = env.io.now.instant;
        match self
            .stray_directories
            .on_completion(env.io.storage, now, completion)
        {
            Ok(freed) => {
                for name in freed {
                    self.stale_names.unlinked(&name);
                }
            }
            Err(fault) => self.fail(fault),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::storage::LogDirId;

    #[test]
    fn rename_that_found_the_disk_full_is_repeated_after_a_pause() {
        let (mut strays, storage) = (StrayDirectories::default(), &mut StorageQueue::default());
        let root = FilePath::root(LogDirId(0));
        let directory = Move {
            name: TopicPartition::new("orders", 0),
            from: root.join("orders-0"),
            to: root.join("orders-0.stray"),
            is_empty: false,
        };
        strays.begin(storage, Owner(1), directory);
        let (id, result) = (
            storage.pop().unwrap().id,
            Err(StorageFault::new(FaultKind::NoSpace)),
        );
        let freed = strays.on_completion(storage, Instant::ORIGIN, Completion { id, result });
        assert_eq!(freed.unwrap(), []);
        for (millis, is_repeated) in [(0, false), (FULL_DISK_PAUSE_MS, true)] {
            strays.on_timeout(storage, Owner(1), Instant::ORIGIN.plus_millis(millis));
            assert_eq!(storage.pop().is_some(), is_repeated);
        }
    }
}
