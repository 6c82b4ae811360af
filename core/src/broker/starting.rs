//! The first half of startup: reads the log directory, replays the journal and establishes the node's identity.

use std::mem::take;

use super::{Broker, Effect, LOG_DIR, Stage, repairing};
use crate::{
    event::Event,
    ids::NodeId,
    logdir::{
        BootstrapDenial, FlushedOffsetsRewrite, Found, JournalReplay, Replayed, StartError,
        cluster_id,
        files::{self, MetaProperties},
        names::METADATA_LOG,
    },
    replica_manager::random_id,
    storage::{Completion, DirEntry, EntryKind, FaultKind, FilePath, LogDirId},
};

/// A step of startup, and the state with which startup continues.
#[derive(Debug)]
pub(super) struct Pending<T> {
    step: T,
    found: Found,
    partition: Option<String>,
}

pub(super) type Rewriting = Pending<FlushedOffsetsRewrite>;
pub(super) type Replaying = Pending<JournalReplay>;

impl<T> Pending<T> {
    fn new(step: T, found: Found, partition: Option<String>) -> Box<Self> {
        Box::new(Self {
            step,
            found,
            partition,
        })
    }
}

impl Broker {
    pub(super) fn on_log_dir_completion(&mut self, completion: Completion) {
        let unusable = |error| format!("the log directory cannot be used: {error}");
        match &mut self.stage {
            Stage::Reading(startup) => match startup.on_completion(&mut self.storage, completion) {
                Ok(None) => {}
                Ok(Some(found)) => {
                    let partition = startup.partition().map(str::to_owned);
                    let backup = startup.backup().cloned();
                    if let Err(message) = self.check_owner(backup.as_ref().or(found.meta.as_ref()))
                    {
                        return self.fail(message);
                    }
                    if let Some(found) = self.check_identity(found, backup) {
                        self.rewrite_flushed_offsets(found, partition);
                    }
                }
                Err(error) => self.fail(unusable(error.to_string())),
            },
            Stage::Rewriting(it) => match it.step.on_completion(&mut self.storage, completion) {
                Ok(false) => {}
                Ok(true) => {
                    let (found, partition) = (take(&mut it.found), it.partition.take());
                    self.replay_journal(found, partition);
                }
                Err(error) => self.fail(unusable(error.to_string())),
            },
            Stage::Replaying(it) => match it.step.on_completion(&mut self.storage, completion) {
                Ok(None) => {}
                Ok(Some(Replayed { bytes, is_corrupt })) => {
                    let (found, partition) = (take(&mut it.found), it.partition.take());
                    self.emit(Event::JournalReplayed { bytes, is_corrupt });
                    self.on_found(found, partition);
                }
                Err(error) => self.fail(replay_failed(&error)),
            },
            Stage::Repairing(repair) => match repair.on_completion(&mut self.storage, completion) {
                Ok(false) => {}
                Ok(true) => self.start_over(),
                Err(error) => self.fail(unusable(error.to_string())),
            },
            Stage::Unmarking {
                removal,
                is_unfenced,
            } if removal.awaits(completion.id) => {
                let is_unfenced = *is_unfenced;
                match removal.on_completion(&mut self.storage, completion) {
                    Ok(false) => {}
                    Ok(true) => self.start_partitions(is_unfenced),
                    Err(fault) => {
                        self.fail(unusable(format!("{}: {fault}", files::CLEAN_SHUTDOWN)))
                    }
                }
            }
            _ => self.on_replica_completion(completion),
        }
    }

    /// Rejects another cluster's directory, before anything is written to it.
    fn check_owner(&self, meta: Option<&MetaProperties>) -> Result<(), String> {
        if let Some(stored) = meta.and_then(|it| it.cluster_id.as_deref())
            && let Some(chosen) = cluster_id::other_chosen(&self.config.properties, stored)
        {
            return Err(format!(
                "the log directory belongs to cluster {}, but this node is configured for cluster {chosen}: mount this node's \
                 own volume, or correct log.dirs or the id ({} or CLUSTER_ID)",
                cluster_id::reported(stored),
                cluster_id::CHOSEN
            ));
        }
        Ok(())
    }

    /// `partition` names one of the partition directories, if there are any.
    fn on_found(&mut self, found: Found, partition: Option<String>) {
        let meta = found.meta.clone();
        // A single voter writes its identity together with its metadata log, so that log alone proves nothing.
        let metadata_log =
            (!self.config.is_alone() && found.has(METADATA_LOG)).then_some(METADATA_LOG);
        if meta.is_none()
            && let Some(name) = partition.as_deref().or(metadata_log)
        {
            return self.fail(identity_missing(name));
        }
        let may_be_unsynced = partition.is_none() && is_only_identity(&found);
        let set_aside = repairing::set_aside_log(&found).filter(|_| !self.config.is_alone());
        self.bootstrap_denial = BootstrapDenial::of(&self.fixed, &found);
        self.coordinators.schemas.on_found(&found);
        let logs = self.replicas.logs();
        self.outputs
            .extend(logs.load(found).into_iter().map(Effect::Event));
        let checkpoint =
            (logs.metadata_recovery_point() > 0).then(|| files::RECOVERY_POINT.to_owned());
        match meta {
            Some(meta) if meta.node_id == self.config.node_id && may_be_unsynced && set_aside.is_none() => {
                self.stage = Stage::Identifying;
                logs.rewrite_identity(&mut self.storage);
            }
            Some(meta) if meta.node_id == self.config.node_id => {
                self.join(&meta, false, set_aside.or(partition).or(checkpoint));
            }
            Some(meta) => self.fail(format!(
                "the log directory belongs to node {}, but node.id is {}: restore the original node.id, or set log.dirs to \
                 this node's own directory",
                meta.node_id, self.config.node_id
            )),
            None => self.identify(),
        }
    }

    /// Creates the identity of a new log directory. It must be durable before any peer sees it. A single voter instead writes it
    /// concurrently with the other bootstrap files.
    fn identify(&mut self) {
        // With other voters, the first leader chooses the cluster id and this node reads it from the metadata log.
        let cluster_id = self
            .config
            .is_alone()
            .then(|| cluster_id::generate(&self.config.properties, random_id(&mut self.rng)));
        let meta = MetaProperties {
            cluster_id,
            node_id: self.config.node_id,
            directory_id: random_id(&mut self.rng),
        };
        self.replicas.logs().set_identity(meta.clone());
        if self.config.is_alone() {
            return self.join(&meta, true, None);
        }
        self.stage = Stage::Identifying;
        self.replicas.logs().write_identity(&mut self.storage);
    }

    /// `meta.properties` is durable: either new, or updated with the cluster id.
    pub(super) fn on_identified(&mut self) {
        let now = self.now;
        match (&mut self.cluster, self.replicas.logs().identity().cloned()) {
            (Some(cluster), _) if self.config.is_alone() => {
                cluster.identity_written(now, &mut self.storage);
            }
            (Some(cluster), Some(meta)) => {
                if let Some(cluster_id) = meta.cluster_id {
                    cluster.join(now, cluster_id);
                }
            }
            (None, Some(meta)) => self.join(&meta, false, None),
            (_, None) => {}
        }
    }

    fn rewrite_flushed_offsets(&mut self, found: Found, partition: Option<String>) {
        let content = found
            .flushed_offsets_file
            .clone()
            .filter(|it| !it.is_empty());
        let Some(content) = content.filter(|_| is_own(&found, self.config.node_id)) else {
            return self.replay_journal(found, partition);
        };
        let root = FilePath::root(LogDirId(0));
        let rewrite = FlushedOffsetsRewrite::start(&mut self.storage, LOG_DIR, &root, content);
        self.stage = Stage::Rewriting(Pending::new(rewrite, found, partition));
    }

    fn replay_journal(&mut self, found: Found, partition: Option<String>) {
        if !needs_replay(&found, self.config.node_id) {
            return self.on_found(found, partition);
        }
        let (root, planted) = (FilePath::root(LogDirId(0)), self.config.planted);
        let replay = JournalReplay::start(&mut self.storage, LOG_DIR, root, planted);
        self.stage = Stage::Replaying(Pending::new(replay, found, partition));
    }
}

/// Another node's directory is left untouched.
fn is_own(found: &Found, node_id: NodeId) -> bool {
    found.meta.as_ref().is_some_and(|it| it.node_id == node_id)
}

/// A clean shutdown leaves the journal empty.
fn needs_replay(found: &Found, node_id: NodeId) -> bool {
    is_own(found, node_id) && found.clean.is_none() && found.has(files::JOURNAL)
}

fn replay_failed(error: &StartError) -> String {
    let remedy = match error {
        StartError::Fault { fault, .. } if fault.kind == FaultKind::NoSpace => {
            "free space, with room for a copy of that segment if it may have a hard link"
        }
        _ => "fix the cause or move a failed partition's directory away",
    };
    format!(
        "the journal cannot be replayed: {error}; it holds acknowledged records, so keep it, {remedy}, and restart"
    )
}

/// Checkpoints follow a durable identity. Kafka's file has another length, and must stay as it is.
fn is_only_identity(found: &Found) -> bool {
    let later_files = [files::RECOVERY_POINT, files::FLUSHED_OFFSETS_FILE];
    let len = found.meta.as_ref().map_or(0, |it| it.encode().len() as u64);
    let is_own = |entry: &DirEntry| {
        entry.name == files::META_PROPERTIES && entry.kind == EntryKind::File { len }
    };
    !later_files.iter().any(|name| found.has(name)) && found.entries.iter().any(is_own)
}

fn identity_missing(name: &str) -> String {
    format!(
        "{name} has data, but meta.properties is missing; it holds this node's identity, so restore it from a backup, \
         or set log.dirs to an empty directory"
    )
}
