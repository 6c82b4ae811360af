//! Offline recovery of a stopped node: forcing a quorum, admitting a disk that was restored from a backup, and accepting
//! the loss in a corrupt replica or metadata log.
//!
//! [`StoppedNode::read`] reads a log directory. Each operation returns a [`Plan`]: a report for the operator, and the file
//! changes. The caller holds the directory's lock from the read to the last change, and makes each change durable before the
//! next. A plan that is interrupted anywhere leaves a directory on which the operation can be repeated.

mod directory;
mod force;
mod remote;
mod replica;
mod restore;
mod salvage;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    controller::{image::MetadataImage, records::Record},
    ids::TopicName,
    logdir::files::{self, MetaProperties},
    raft::StoredLog,
    storage::{FileOp, FilePath, LogDirId, OpResult, StorageFault},
    time::Now,
};

pub use self::{
    remote::{Gap, PerformAll, Progress, RemoteBackup, RemoteHistory},
    replica::ReplicaPlan,
    salvage::salvage_metadata,
};

/// Why a node cannot be recovered, as a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RecoverError(String);

/// One change of the log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileChange {
    /// Creates or replaces a file atomically.
    Replace(FilePath, Bytes),
    /// Removes a file, if it exists.
    Remove(FilePath),
}

/// The file changes of a recovery operation, and a report of the data that it would lose.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    report: Vec<String>,
    loses_data: bool,
    changes: Vec<FileChange>,
    next_step: String,
}

impl Plan {
    /// Returns the lines to print before anything is changed.
    #[must_use]
    pub fn report(&self) -> &[String] {
        &self.report
    }

    /// Returns whether the operator must accept a loss first.
    #[must_use]
    pub const fn loses_data(&self) -> bool {
        self.loses_data
    }

    /// Returns the changes, in the order in which they must become durable.
    #[must_use]
    pub fn changes(&self) -> &[FileChange] {
        &self.changes
    }

    /// Returns the instruction for the operator to follow after the changes.
    #[must_use]
    pub fn next_step(&self) -> &str {
        &self.next_step
    }

    /// Reports a group of partitions under a heading, unless it is empty.
    fn list(&mut self, heading: &str, partitions: &PartitionList) {
        if !partitions.is_empty() {
            self.report.push(heading.to_owned());
        }
        for (topic, indexes) in partitions {
            self.report.push(format!("  {topic}: {}", join(indexes)));
        }
    }
}

type PartitionList = BTreeMap<TopicName, Vec<i32>>;

/// The identity and the metadata in the log directory of a node that is not running.
#[derive(Debug)]
pub struct StoppedNode {
    meta: MetaProperties,
    log: StoredLog,
    /// Includes the uncommitted records, which the lost voters may have committed.
    image: MetadataImage,
    /// The names in the log directory.
    entries: BTreeSet<String>,
    now: Now,
}

impl StoppedNode {
    /// Reads a log directory. `perform` must report success for every operation that writes, and drop it.
    ///
    /// # Errors
    /// If the metadata log is empty, unreadable or corrupt.
    pub fn read(
        meta: MetaProperties,
        now: Now,
        perform: &mut dyn FnMut(FileOp) -> Result<OpResult, StorageFault>,
    ) -> Result<Self, RecoverError> {
        let entries = match perform(FileOp::List { dir: root() }) {
            Ok(OpResult::Listing(entries)) => entries.into_iter().map(|it| it.name).collect(),
            Ok(_) => BTreeSet::new(),
            Err(fault) => return Err(RecoverError(fault.to_string())),
        };
        let log = StoredLog::read(now, perform).map_err(RecoverError)?;
        let mut image = MetadataImage::new();
        for bytes in &log.records {
            let record = Record::decode(bytes).map_err(|error| RecoverError(error.to_string()))?;
            replay(&mut image, &record)?;
        }
        let Some(found) = image.cluster_id() else {
            return Err(RecoverError(
                "this node's metadata log is empty, so there is nothing to recover from; use a disk or a backup that has one".to_owned(),
            ));
        };
        if let Some(own) = meta.cluster_id.as_deref()
            && own != found
        {
            return Err(RecoverError(format!(
                "{} names cluster {own}, but the metadata log belongs to cluster {found}",
                files::META_PROPERTIES
            )));
        }
        Ok(Self {
            meta,
            log,
            image,
            entries,
            now,
        })
    }

    fn describe_log(&self) -> String {
        format!(
            "Node {}: the metadata log ends in epoch {} at offset {}. Voters: {}.",
            self.meta.node_id,
            self.log.last.epoch,
            self.log.last.end,
            join(self.log.voters.iter().map(|voter| voter.id))
        )
    }
}

fn root() -> FilePath {
    FilePath::root(LogDirId(0))
}

fn replay(image: &mut MetadataImage, record: &Record) -> Result<(), RecoverError> {
    let replayed = image.replay(record).map(drop);
    replayed.map_err(|error| RecoverError(format!("cannot replay the metadata log: {error}")))
}

fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}
