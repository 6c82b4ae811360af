//! Writes the journal's live records to their segments after an unclean shutdown.
//!
//! Each step completes before the next, and a crash at any point repeats the whole replay. Bytes that a segment already has are
//! written again, because a failed fsync may have left their pages marked clean. So is the header, for the same reason.

use std::{collections::BTreeMap, mem::take};

use super::{
    format::{self, Contents, Header},
    sync_target,
};
use crate::{
    ids::{Offset, Uuid},
    log::{partition_metadata, segment_name},
    logdir::{StartError, files::JOURNAL},
    storage::{
        Completion, FaultKind, FileId, FileOp, FilePath, OpId, OpResult, Owner, StorageQueue,
        WriteData,
    },
};

/// The upper bound of `seedlog.journal.bytes`.
const FILE_BYTES_MAX: u32 = 1 << 30;
const METADATA_BYTES_MAX: u32 = 4096;

/// The result of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// The size of the batches that were written to segments.
    pub bytes: u64,
    /// Whether fsynced records were unreadable. Recovery finds the logs that lack them by their flushed offsets.
    pub is_corrupt: bool,
}

/// The step whose operations are in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Open,
    Read,
    OpenSegments,
    Write,
    SyncSegments,
    Retire,
    SyncJournal,
}

/// Replays the journal of a log directory. No log may be open.
#[derive(Debug)]
pub struct JournalReplay {
    owner: Owner,
    root: FilePath,
    journal: FileId,
    step: Step,
    /// The file that each operation in flight concerns.
    pending: BTreeMap<OpId, FilePath>,
    /// The files that were opened, each with its length if it exists.
    files: BTreeMap<FilePath, (FileId, Option<u64>)>,
    contents: Contents,
    /// The new name of a corrupt journal, whose unreadable records may be the last copy.
    set_aside: Option<FilePath>,
    /// The readable topic ids, by partition directory.
    topic_ids: BTreeMap<FilePath, Uuid>,
    written: Vec<FileId>,
    bytes: u64,
}

impl JournalReplay {
    /// Starts the replay. It is fine if there is no journal.
    pub fn start(storage: &mut StorageQueue, owner: Owner, root: FilePath) -> Self {
        let mut replay = Self {
            owner,
            journal: FileId(0),
            step: Step::Open,
            pending: BTreeMap::new(),
            files: BTreeMap::new(),
            contents: Contents::default(),
            set_aside: None,
            topic_ids: BTreeMap::new(),
            written: Vec::new(),
            bytes: 0,
            root,
        };
        replay.journal = replay.open(storage, replay.path());
        replay
    }

    /// Handles a completion; returns the result once the segments are durable and the journal is empty.
    ///
    /// # Errors
    /// A file could not be read or written. The journal keeps its records.
    pub fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<Option<Replayed>, StartError> {
        let Some(path) = self.pending.remove(&completion.id) else {
            return Ok(None);
        };
        let is_opening = matches!(self.step, Step::Open | Step::OpenSegments);
        match completion.result {
            Ok(OpResult::Opened { len }) => self.on_opened(storage, path, len),
            Ok(OpResult::Data(bytes)) if self.step == Step::Read => {
                self.contents = format::parse(&bytes);
                let name = || format!("{JOURNAL}.{:08x}.corrupt", crc32c::crc32c(&bytes));
                self.set_aside = self.contents.is_corrupt.then(|| self.root.join(&name()));
            }
            Ok(OpResult::Data(bytes)) => {
                let id = partition_metadata::parse(&bytes);
                self.topic_ids.extend(id.map(|id| (path.parent(), id)));
            }
            Ok(_) => {}
            // Deleted since, or lost; the log's recovery determines which.
            Err(fault) if is_opening && fault.kind == FaultKind::NotFound => {}
            // A directory without a readable id is taken to be the entry's: its name is not reused while the journal holds it.
            Err(_) if path.name() == partition_metadata::FILE_NAME => {}
            Err(fault) => return Err(StartError::Fault { path, fault }),
        }
        while self.pending.is_empty() {
            if self.advance(storage)? {
                return Ok(Some(self.finish(storage)));
            }
        }
        Ok(None)
    }

    fn on_opened(&mut self, storage: &mut StorageQueue, path: FilePath, len: u64) {
        let (file, known_len) = self.files.get_mut(&path).expect("it was being opened");
        *known_len = Some(len);
        if path.name() == partition_metadata::FILE_NAME {
            let (file, len) = (*file, METADATA_BYTES_MAX);
            self.submit(storage, path, FileOp::Read { file, at: 0, len });
        }
    }

    /// Starts the next step; returns whether there is none.
    fn advance(&mut self, storage: &mut StorageQueue) -> Result<bool, StartError> {
        let (file, path) = (self.journal, self.path());
        let sync = |files: &[FileId]| FileOp::Sync {
            files: files.iter().copied().map(sync_target).collect(),
            dirs: Vec::new(),
        };
        self.step = match self.step {
            Step::Open => {
                let Some(len) = self.files[&path].1 else {
                    return Ok(true);
                };
                let Some(len) = u32::try_from(len).ok().filter(|len| *len <= FILE_BYTES_MAX) else {
                    return Err(StartError::TooLarge { path });
                };
                self.submit(storage, path, FileOp::Read { file, at: 0, len });
                Step::Read
            }
            Step::Read => {
                self.open_segments(storage);
                Step::OpenSegments
            }
            Step::OpenSegments => {
                self.write_segments(storage);
                Step::Write
            }
            Step::Write => {
                if !self.written.is_empty() {
                    self.submit(storage, self.root.clone(), sync(&self.written));
                }
                Step::SyncSegments
            }
            Step::SyncSegments => {
                let data = WriteData::from_body(Header::EMPTY.encode());
                let op = match self.set_aside.clone() {
                    Some(to) => FileOp::Rename {
                        from: path.clone(),
                        to,
                    },
                    None => FileOp::Write { file, at: 0, data },
                };
                self.submit(storage, path, op);
                Step::Retire
            }
            Step::Retire => {
                let (files, dirs) = (
                    vec![sync_target(file)],
                    self.set_aside.iter().map(FilePath::parent).collect(),
                );
                self.submit(storage, path, FileOp::Sync { files, dirs });
                Step::SyncJournal
            }
            Step::SyncJournal => return Ok(true),
        };
        Ok(false)
    }

    fn open_segments(&mut self, storage: &mut StorageQueue) {
        let entries = take(&mut self.contents.entries);
        for entry in &entries {
            let segment = self.segment(&entry.directory, entry.segment);
            self.open(
                storage,
                segment.parent().join(partition_metadata::FILE_NAME),
            );
            self.open(storage, segment);
        }
        self.contents.entries = entries;
    }

    fn write_segments(&mut self, storage: &mut StorageQueue) {
        for entry in take(&mut self.contents.entries) {
            let path = self.segment(&entry.directory, entry.segment);
            let topic_id = self.topic_ids.get(&path.parent());
            let Some((file, Some(len))) = self.files.get_mut(&path) else {
                continue;
            };
            // A segment that has lost fsynced bytes stays short, so that recovery notices. The hole of a corrupt record lies above
            // the recovery point, where recovery finds it too, and the batches after it can still be salvaged.
            let leaves_hole = entry.position > *len && !self.contents.is_corrupt;
            if leaves_hole
                || topic_id
                    .is_some_and(|id| !partition_metadata::is_same_topic(*id, entry.topic_id))
            {
                continue;
            }
            let (file, at, size) = (*file, entry.position, entry.batches.len() as u64);
            *len = (at + size).max(*len);
            self.bytes += size;
            self.written.push(file);
            let data = WriteData::from_body(entry.batches);
            self.submit(storage, path, FileOp::Write { file, at, data });
        }
        self.written.sort_unstable();
        self.written.dedup();
    }

    fn finish(&mut self, storage: &mut StorageQueue) -> Replayed {
        for (file, len) in take(&mut self.files).into_values() {
            if len.is_some() {
                storage.submit(Owner::NOBODY, FileOp::Close { file });
            }
        }
        Replayed {
            bytes: self.bytes,
            is_corrupt: self.contents.is_corrupt,
        }
    }

    fn open(&mut self, storage: &mut StorageQueue, path: FilePath) -> FileId {
        if let Some((file, _)) = self.files.get(&path) {
            return *file;
        }
        let (file, create) = (storage.new_file(), false);
        self.files.insert(path.clone(), (file, None));
        self.submit(storage, path.clone(), FileOp::Open { file, path, create });
        file
    }

    fn submit(&mut self, storage: &mut StorageQueue, path: FilePath, op: FileOp) {
        self.pending.insert(storage.submit(self.owner, op), path);
    }

    fn path(&self) -> FilePath {
        self.root.join(JOURNAL)
    }

    fn segment(&self, directory: &str, base: Offset) -> FilePath {
        self.root.join(directory).join(&segment_name(base))
    }
}
