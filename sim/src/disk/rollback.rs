//! Faults that take a disk back in time: a restore from a snapshot, and fsyncs that lie.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::{
    ids::TopicPartition,
    storage::{FileId, FileOp, FilePath, LogDirId, StorageFault, WriteData},
};

use super::{CorruptionSite, Disk, InodeId, Survival, SyncScope, ledger::Ledger};
use crate::{model::METADATA_DIRECTORY, plan::Glob, random::Stream};

impl Disk {
    /// Returns an atomic copy in which everything is durable; `None` while the cache holds data whose fsync lied.
    pub(crate) fn snapshot(&self, stream: &mut Stream) -> Option<Self> {
        self.unwritten.is_empty().then(|| {
            let mut copy = self.clone();
            copy.lose_power(Survival::Everything, stream);
            copy
        })
    }

    /// Replaces all contents. No process may be running.
    pub(crate) fn restore(&mut self, snapshot: &Self) {
        *self = Self {
            step: self.step + 1,
            capacity: self.capacity,
            ..snapshot.clone()
        };
    }

    /// Replaces one of the matching partition directories that both disks have. No process may be running.
    pub(crate) fn restore_directory(
        &mut self,
        snapshot: &Self,
        directory: &Glob,
        stream: &mut Stream,
    ) -> Option<CorruptionSite> {
        let candidates: Vec<&String> = snapshot
            .names_in("")
            .filter(|name| directory.matches(name) && is_partition(name))
            .filter(|name| {
                [&*self, snapshot]
                    .iter()
                    .all(|disk| !disk.segments(name).is_empty())
            })
            .collect();
        if candidates.is_empty() {
            return None;
        }
        let name = *stream.pick(&candidates);
        let capacity = self.capacity.take();
        self.copy_directory(snapshot, name)
            .expect("an unlimited disk accepts the copy");
        self.capacity = capacity;
        let last = self.names_in(name).rfind(|file| Ledger::is_log(file))?;
        Some(CorruptionSite::new(format!("{name}/{last}"), 0))
    }

    fn copy_directory(&mut self, from: &Self, name: &str) -> Result<(), StorageFault> {
        let root = FilePath::root(LogDirId(0));
        let dir = root.join(name);
        self.remove_dir(&dir)?;
        self.apply(&FileOp::CreateDir { dir: dir.clone() })?;
        let mut files = Vec::new();
        for (file, entry) in (0..).map(FileId).zip(from.names_in(name)) {
            let bytes = from
                .read_file(&format!("{name}/{entry}"))
                .unwrap_or_default();
            let data = WriteData::from_body(Bytes::copy_from_slice(bytes));
            self.open(file, &dir.join(entry), true)?;
            self.apply(&FileOp::Write { file, at: 0, data })?;
            files.push(file);
        }
        let scope = self.sync_scope(&files, &[root, dir]);
        self.sync(&scope, true);
        self.crash();
        Ok(())
    }

    /// An fsync that leaves partition segments and their flushed offsets in the cache.
    pub(super) fn sync_except_logs(&mut self, scope: &SyncScope, everything: bool) {
        let is_skipped = |(id, _): &(InodeId, u64)| {
            self.directory_and_name(*id)
                .is_some_and(|(directory, name)| {
                    name == "synced-marks" || Ledger::is_log(name) && is_partition(directory)
                })
        };
        let (skipped, files): (Vec<_>, _) = scope.files.iter().copied().partition(is_skipped);
        self.sync(
            &SyncScope {
                files,
                ..scope.clone()
            },
            everything,
        );
        self.unwritten.extend(skipped.iter().map(|(id, _)| *id));
        for (id, _) in skipped {
            self.ledger.claim_synced(id, self.step);
        }
    }

    /// Makes the fsyncs that lied come true.
    pub(super) fn write_cache_out(&mut self) {
        for id in std::mem::take(&mut self.unwritten) {
            if let Some(content) = self.tree.file_mut(id) {
                content.sync(u64::MAX);
            }
        }
    }

    /// Call before a power loss. Returns one segment of each partition in which it can destroy fsynced data.
    pub(crate) fn take_unwritten(&mut self) -> Vec<CorruptionSite> {
        let unwritten = std::mem::take(&mut self.unwritten);
        let segments: BTreeMap<&str, &str> = unwritten
            .iter()
            .filter_map(|id| self.directory_and_name(*id))
            .filter(|(_, name)| Ledger::is_log(name))
            .collect();
        let done = |(directory, name)| CorruptionSite::new(format!("{directory}/{name}"), 0);
        segments.into_iter().map(done).collect()
    }

    /// Call before a power loss. If it can bring back a flushed offset that the broker has lowered, as it does for a rebuilt
    /// replica, returns all partitions with their topic ids, which the loss may take too. `state` adds those whose
    /// replica was removed from this disk.
    pub(crate) fn with_unwritten_offsets(
        &self,
        known: &crate::partition_table::PartitionTable,
    ) -> Vec<(TopicPartition, String)> {
        let mut files = self
            .unwritten
            .iter()
            .filter_map(|id| self.directory_and_name(*id));
        let is_unwritten = files.any(|(_, name)| name == "synced-marks");
        let identify = |directory: &String| {
            let (topic, index) = directory.rsplit_once('-')?;
            let partition = crate::partition_table::topic_partition(topic, index.parse().ok()?);
            let topic_id = crate::flushed_offsets::topic_of(self, &partition)?.to_owned();
            Some((partition, topic_id))
        };
        let directories = self
            .names_in("")
            .filter(|name| is_unwritten && is_partition(name));
        let removed = known
            .all()
            .filter(|_| is_unwritten)
            .filter_map(|partition_ref| {
                let (partition, topic_id) = (
                    crate::partition_table::real(known.partition(partition_ref)),
                    known.topic_id(partition_ref)?,
                );
                let is_removed = self.names_in("").all(|name| *name != partition.to_string());
                is_removed.then(|| (partition, topic_id.to_string()))
            });
        directories.filter_map(identify).chain(removed).collect()
    }

    /// Returns the last segment of each of these logs that ends below its flushed offset.
    pub(crate) fn short_logs(&self, logs: &[(TopicPartition, String)]) -> Vec<CorruptionSite> {
        let short = |(partition, topic_id): &(TopicPartition, String)| {
            let flushed = crate::flushed_offsets::of_topic(self, topic_id, partition.partition)?;
            let directory = partition.to_string();
            if self.names_in("").all(|name| *name != directory) {
                let path = format!("{directory}/{:020}.log", 0);
                return (flushed > 0).then_some(CorruptionSite { path, at: 0 });
            }
            let name = self
                .names_in(&directory)
                .rfind(|file| Ledger::is_log(file))?;
            let last = self.batches(*self.segments(&directory).last()?).last();
            let base = name.strip_suffix(".log")?.parse().ok()?;
            (last.map_or(base, |batch| batch.last + 1) < flushed)
                .then(|| CorruptionSite::new(format!("{directory}/{name}"), 0))
        };
        logs.iter().filter_map(short).collect()
    }

    pub(super) fn directory_and_name(&self, id: InodeId) -> Option<(&str, &str)> {
        let (parent, name) = self.tree.inode(id)?.parent.as_ref()?;
        let directory = self.tree.inode(*parent)?.parent.as_ref();
        Some((directory.map_or("", |(_, name)| name), name))
    }
}

fn is_partition(directory: &str) -> bool {
    let index = directory
        .rsplit_once('-')
        .map(|(_, index)| index.parse::<u32>());
    directory != METADATA_DIRECTORY && matches!(index, Some(Ok(_)))
}
