//! Deletes the oldest segments, or the whole partition directory.
//!
//! Each stage completes before the next: the log start moves; if all segments go, an empty one replaces them and its directory
//! entry is fsynced; the files are renamed to `.deleted`; the directory is fsynced; after `file.delete.delay.ms` the files are
//! removed. Whichever renames survive a power loss, a `.deleted` file shows recovery that all segments up to it are gone.
//!
//! A directory is renamed only after its `partition.metadata` is read. Its name proves nothing: the file system may ignore case,
//! or an operator may have moved another partition there.

use super::Segments;
use crate::{
    ids::{Offset, TopicPartition, Uuid},
    log::{
        LogEvent,
        durability::Durability,
        env::{Env, Pending},
        partition_metadata,
        producers::Producers,
        segment::{FileKind, Segment, file_name},
        side_files::Failure,
    },
    storage::{FULL_DISK_PAUSE_MS, FaultKind, FileId, FileOp, FilePath, OpResult, StorageFault},
    time::Instant,
};

/// Holds any valid `partition.metadata`.
const METADATA_BYTES_MAX: u32 = 4096;

/// The removal of a log's directory.
#[derive(Debug)]
pub(in crate::log) struct Unlink {
    to: FilePath,
    topic_id: Option<Uuid>,
    /// Cleared once the directory is known not to be the log's. The deletion then only frees the log's own state.
    may_rename: bool,
}

impl Unlink {
    pub(in crate::log) const fn new(
        to: FilePath,
        topic_id: Option<Uuid>,
        is_uncreated: bool,
    ) -> Self {
        Self {
            to,
            topic_id,
            may_rename: !is_uncreated,
        }
    }

    /// A directory without a readable id counts as the log's: a crash or a bad sector leaves it so, and its name must become free.
    fn on_metadata(&mut self, text: &[u8]) {
        if let (Some(found), Some(expected)) = (partition_metadata::parse(text), self.topic_id) {
            self.may_rename = partition_metadata::is_same_topic(found, expected);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Deletion {
    id: u64,
    stage: Stage,
    outstanding: u32,
    /// Base offsets; empty if the whole directory is deleted.
    segments: Vec<Offset>,
    /// Set if the whole directory is deleted.
    directory: Option<Unlink>,
    open_files: Vec<FileId>,
    dir_changes: u64,
    due: Option<Instant>,
    /// Appends wait for it.
    is_urgent: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// Fsyncs the directory entry of the first remaining segment.
    #[default]
    Successor,
    /// Waits for a producer snapshot that covers the deleted batches.
    Snapshot,
    /// Reads the directory's topic id.
    Identify,
    Rename,
    Sync,
    Delay,
    Remove,
}

impl Segments {
    /// Takes the segments below the log start out of the list. Pass the returned id to [`Self::advance_deletion`].
    pub(in crate::log) fn delete_below_start(
        &mut self,
        env: &mut Env<'_>,
        durability: &Durability,
        producers: &mut Producers,
    ) -> Option<u64> {
        let end = durability.end();
        let mut count = (0..self.len())
            .take_while(|at| self.end_of(*at, end) <= self.start)
            .count();
        if count == self.len() {
            if self.last()?.size == 0 {
                count -= 1;
            } else {
                // The log end must survive the last segment.
                self.roll(env, producers, end);
            }
        }
        if count == 0 {
            return None;
        }
        let deleted: Vec<_> = self.list.drain(..count).collect();
        producers.on_segments_deleted(self, end);
        let deletion = Deletion {
            segments: deleted.iter().map(|segment| segment.base).collect(),
            open_files: deleted.iter().flat_map(Segment::open_files).collect(),
            ..self.new_deletion()
        };
        let id = deletion.id;
        self.deletions.insert(id, deletion);
        Some(id)
    }

    /// Renames the partition directory if it is the log's. `other_files` are closed with the segments' own.
    pub(in crate::log) fn delete_dir(
        &mut self,
        env: &mut Env<'_>,
        unlink: Unlink,
        other_files: impl Iterator<Item = FileId>,
    ) {
        let superseded = std::mem::take(&mut self.deletions).into_values();
        let open_files = (self.iter().flat_map(Segment::open_files))
            .chain(superseded.flat_map(|deletion| deletion.open_files))
            .chain(other_files)
            .collect();
        self.list.clear();
        let may_rename = unlink.may_rename;
        let mut deletion = Deletion {
            directory: Some(unlink),
            open_files,
            ..self.new_deletion()
        };
        if may_rename {
            deletion.read_topic_id(env);
        } else {
            deletion.stage = Stage::Sync;
            deletion.submit(env, FileOp::sync_dir(env.dir.parent()));
        }
        self.deletions.insert(deletion.id, deletion);
    }

    pub(in crate::log) fn advance_deletion(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
        id: u64,
    ) {
        let successor = self.first().map(|segment| segment.base);
        let deletion = self
            .deletions
            .get_mut(&id)
            .expect("the deletion is running");
        if deletion.advance(env, durability, producers, successor) {
            self.deletions.remove(&id);
        }
    }

    /// Continues the deletions that waited for a producer snapshot.
    pub(in crate::log) fn resume_deletions(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
    ) {
        let successor = self.first().map(|segment| segment.base);
        self.deletions.retain(|_, deletion| {
            deletion.stage != Stage::Snapshot
                || !deletion.advance(env, durability, producers, successor)
        });
    }

    pub(in crate::log) fn run_due_deletions(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
    ) {
        let successor = self.first().map(|segment| segment.base);
        self.deletions.retain(|_, deletion| {
            if deletion
                .due
                .take_if(|due| *due <= env.now.instant)
                .is_none()
            {
                return true;
            }
            match deletion.stage {
                Stage::Rename => deletion.rename(env),
                _ => deletion.remove(env),
            }
            !deletion.advance(env, durability, producers, successor)
        });
    }

    /// After a full truncation, removes the `.deleted` files at or above the new start without delay. Recovery would otherwise
    /// delete the new segments below them.
    pub(in crate::log) fn expedite_deletions(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
    ) {
        for deletion in self.deletions.values_mut() {
            if !deletion.is_urgent && deletion.segments.last() >= Some(&self.start) {
                deletion.is_urgent = true;
                deletion.due = deletion.due.map(|_| env.now.instant);
                durability.start_removal();
            }
        }
        self.run_due_deletions(env, durability, producers);
    }

    pub(in crate::log) fn on_deletion_step(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
        id: u64,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        // An offline log keeps deleting, and an earlier operation of this stage may have failed.
        let Some(deletion) = self.deletions.get_mut(&id) else {
            return Ok(());
        };
        deletion.outstanding -= 1;
        let is_sync = matches!(deletion.stage, Stage::Successor | Stage::Sync);
        let is_dir_rename = deletion.stage == Stage::Rename && deletion.directory.is_some();
        match result {
            Ok(OpResult::Data(text)) => {
                let unlink = deletion.directory.as_mut();
                unlink.expect("only it reads").on_metadata(&text);
            }
            Err(_) if deletion.stage == Stage::Identify => {}
            Ok(_) if is_sync && deletion.directory.is_none() => {
                durability.on_dir_synced(deletion.dir_changes)
            }
            Ok(_) => {}
            Err(fault) if fault.kind == FaultKind::NotFound => {}
            // The name must become free, or a recreated topic could never use it.
            Err(fault) if is_dir_rename && fault.kind == FaultKind::NoSpace => {
                deletion.due = Some(env.now.instant.plus_millis(FULL_DISK_PAUSE_MS));
                return Ok(());
            }
            Err(fault) => {
                self.deletions.remove(&id);
                let failure = if is_sync || is_dir_rename {
                    Failure::Sync
                } else {
                    Failure::Fault
                };
                return Err(failure(env.dir.clone(), fault));
            }
        }
        self.advance_deletion(env, durability, producers, id);
        Ok(())
    }

    pub(in crate::log) fn deletion_deadline(&self) -> Option<Instant> {
        if self.deletions.is_empty() {
            return None;
        }
        self.deletions.values().filter_map(|it| it.due).min()
    }

    fn new_deletion(&mut self) -> Deletion {
        self.next_deletion += 1;
        Deletion {
            id: self.next_deletion,
            ..Deletion::default()
        }
    }
}

impl Deletion {
    /// Runs until a stage must wait; returns whether the deletion is complete. `successor` is the log's first segment.
    fn advance(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        producers: &Producers,
        successor: Option<Offset>,
    ) -> bool {
        while self.outstanding == 0 {
            match self.stage {
                Stage::Successor => {
                    let is_opening =
                        |base| env.pending.opens().any(|it| it == (base, FileKind::Log));
                    if env.is_open
                        && (!durability.is_dir_synced() || successor.is_some_and(is_opening))
                    {
                        self.sync_dir(env, durability);
                    } else {
                        self.stage = Stage::Snapshot;
                    }
                }
                Stage::Snapshot
                    if successor.is_some_and(|it| producers.needs_records_below(it)) =>
                {
                    break;
                }
                Stage::Snapshot | Stage::Identify => self.rename(env),
                Stage::Rename => {
                    self.stage = Stage::Sync;
                    self.sync_dir(env, durability);
                }
                Stage::Sync if self.is_urgent => self.remove(env),
                Stage::Sync => {
                    self.stage = Stage::Delay;
                    self.due = Some(env.now.instant.plus_millis(env.config.file_delete_delay_ms));
                    if self.directory.is_some() {
                        env.events.push(LogEvent::Unlinked);
                    }
                }
                Stage::Delay => break,
                Stage::Remove => {
                    if self.is_urgent {
                        durability.end_removal();
                        durability.on_dir_changed();
                    }
                    if self.directory.is_some() {
                        env.events.push(LogEvent::Deleted);
                    }
                    return true;
                }
            }
        }
        false
    }

    fn sync_dir(&mut self, env: &mut Env<'_>, durability: &Durability) {
        self.dir_changes = durability.dir_changes();
        let dirs = match self.directory {
            Some(_) => vec![env.dir.parent()],
            None => vec![env.dir.clone()],
        };
        let files = Vec::new();
        self.submit(env, FileOp::Sync { files, dirs });
    }

    fn read_topic_id(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Identify;
        let (file, create) = (env.storage.new_file(), false);
        let path = env.dir.join(partition_metadata::FILE_NAME);
        self.submit(env, FileOp::Open { file, path, create });
        let len = METADATA_BYTES_MAX;
        self.submit(env, FileOp::Read { file, at: 0, len });
        env.close(file);
    }

    /// Returns the new name of the directory, if it gets one.
    fn new_dir(&self) -> Option<FilePath> {
        let unlink = self.directory.as_ref()?;
        unlink.may_rename.then(|| unlink.to.clone())
    }

    fn rename(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Rename;
        if let Some(to) = self.new_dir() {
            let from = env.dir.clone();
            self.submit(env, FileOp::Rename { from, to });
        }
        for name in self.file_names() {
            let (from, to) = (env.dir.join(&name), env.dir.join(&(name + ".deleted")));
            self.submit(env, FileOp::Rename { from, to });
        }
    }

    fn remove(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Remove;
        for file in std::mem::take(&mut self.open_files) {
            env.close(file);
        }
        if let Some(dir) = self.new_dir()
            && dir.name().ends_with("-delete")
        {
            self.submit(env, FileOp::RemoveDir { dir });
        }
        for name in self.file_names() {
            let path = env.dir.join(&(name + ".deleted"));
            self.submit(env, FileOp::Remove { path });
        }
    }

    fn submit(&mut self, env: &mut Env<'_>, op: FileOp) {
        self.outstanding += 1;
        env.submit(op, Pending::Deletion(self.id));
    }

    fn file_names(&self) -> Vec<String> {
        let names = |base: &Offset| FileKind::ALL.map(|kind| file_name(*base, kind));
        self.segments.iter().flat_map(names).collect()
    }
}

/// Returns Kafka's name for the directory of a removed partition, `<topic>-<partition>.<id>-<suffix>`, at most 255 characters long.
#[must_use]
pub fn set_aside_name(partition: &TopicPartition, id: Uuid, suffix: &str) -> String {
    let Uuid(id) = id;
    let hex: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
    let rest = format!("-{}.{hex}-{suffix}", partition.partition);
    let topic = partition.topic.as_str();
    let room = 255_usize.saturating_sub(rest.len());
    let prefix = topic.get(..room).unwrap_or(topic);
    format!("{prefix}{rest}")
}
