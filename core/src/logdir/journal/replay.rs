//! Writes the journal's live records to their segments after an unclean shutdown.
//!
//! Each step completes before the next, and a crash at any point repeats the whole replay. Bytes that a segment already has are
//! written again, because a failed fsync may have left their pages marked clean. So is the header, for the same reason.
//!
//! Only one piece of the journal is in memory, so each step that needs the records reads them again. Whether the journal is corrupt
//! decides which entries are written, and is known before the first write.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use super::{
    format::{self, Entry, Header, RING_START},
    reading::{Checksum, Contents, Search, Unread, Window},
    sync_target,
};
use crate::{
    capacity::Capacity,
    ids::Uuid,
    log::{partition_metadata, segment_name},
    logdir::{StartError, files::JOURNAL},
    planted::PlantedSet,
    storage::{
        Completion, FaultKind, FileId, FileOp, FilePath, OpId, OpResult, Owner, StorageFault,
        StorageQueue, WriteData,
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
#[derive(Debug)]
enum Step {
    Open,
    Search(Search),
    OpenSegments,
    /// A corrupt journal's new name has the CRC of the whole file.
    Name(Checksum),
    Write,
    SyncSegments,
    Retire,
    SyncJournal,
}

/// Why a step cannot go on.
enum Halt {
    Unread(Unread),
    Failed(StartError),
}

impl From<Unread> for Halt {
    fn from(unread: Unread) -> Self {
        Self::Unread(unread)
    }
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
    piece_bytes: usize,
    window: Window,
    contents: Contents,
    /// How many of the records the step has handled.
    visited: usize,
    /// The new name of a corrupt journal, whose unreadable records may be the last copy.
    set_aside: Option<FilePath>,
    /// The readable topic ids, by partition directory.
    topic_ids: BTreeMap<FilePath, Uuid>,
    written: BTreeSet<FileId>,
    bytes: u64,
}

impl JournalReplay {
    /// Starts the replay. It is fine if there is no journal.
    pub fn start(
        storage: &mut StorageQueue,
        owner: Owner,
        root: FilePath,
        planted: PlantedSet,
    ) -> Self {
        let piece_bytes = Capacity::RecoveryChunkBytes.size(planted).max(RING_START);
        let mut replay = Self {
            owner,
            journal: FileId(0),
            step: Step::Open,
            pending: BTreeMap::new(),
            files: BTreeMap::new(),
            piece_bytes,
            window: Window::new(0, piece_bytes),
            contents: Contents::default(),
            visited: 0,
            set_aside: None,
            topic_ids: BTreeMap::new(),
            written: BTreeSet::new(),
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
        let is_reading = self.window.is_reading();
        let is_opening = matches!(self.step, Step::Open | Step::OpenSegments) && !is_reading;
        match completion.result {
            Ok(OpResult::Opened { len }) => self.on_opened(storage, path, len),
            Ok(OpResult::Data(bytes)) if is_reading => self.window.on_read(bytes),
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
            match self.advance(storage) {
                Ok(true) => return Ok(Some(self.finish(storage))),
                Ok(false) => {}
                Err(Halt::Unread(unread)) if self.pending.is_empty() => self.read(storage, unread),
                // Writes in flight keep the last piece in memory.
                Err(Halt::Unread(_)) => {}
                Err(Halt::Failed(error)) => return Err(error),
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

    /// Continues the step, or starts the next; returns whether there is none.
    fn advance(&mut self, storage: &mut StorageQueue) -> Result<bool, Halt> {
        let (file, path) = (self.journal, self.path());
        let has_visited_all = self.visited == self.contents.records.len();
        self.step = match &mut self.step {
            Step::Open => {
                let Some(len) = self.files[&path].1 else {
                    return Ok(true);
                };
                let Some(len) = u32::try_from(len).ok().filter(|len| *len <= FILE_BYTES_MAX) else {
                    return Err(Halt::Failed(StartError::TooLarge { path }));
                };
                self.window = Window::new(len as usize, self.piece_bytes);
                Step::Search(Search::default())
            }
            Step::Search(search) => {
                self.contents = search.run(&self.window)?;
                Step::OpenSegments
            }
            Step::OpenSegments if !has_visited_all => {
                self.visit_entries(storage, Self::open_segment)?;
                Step::OpenSegments
            }
            Step::OpenSegments => {
                self.visited = 0;
                match self.contents.is_corrupt {
                    true => Step::Name(Checksum::of(0..usize::MAX)),
                    false => Step::Write,
                }
            }
            Step::Name(checksum) => {
                let name = format!("{JOURNAL}.{:08x}.corrupt", checksum.run(&self.window)?);
                self.set_aside = Some(self.root.join(&name));
                Step::Write
            }
            Step::Write if !has_visited_all => {
                self.visit_entries(storage, Self::write_entry)?;
                Step::Write
            }
            Step::Write => {
                self.sync_segments(storage);
                Step::SyncSegments
            }
            Step::SyncSegments => {
                self.retire(storage);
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

    fn read(&mut self, storage: &mut StorageQueue, unread: Unread) {
        let range = self.window.start_read(unread);
        let len = u32::try_from(range.len()).expect("the file's length is bounded");
        let (file, at) = (self.journal, range.start as u64);
        self.submit(storage, self.path(), FileOp::Read { file, at, len });
    }

    /// Visits the entries of the remaining records, as far as those are in memory.
    fn visit_entries(
        &mut self,
        storage: &mut StorageQueue,
        visit: fn(&mut Self, &mut StorageQueue, Entry),
    ) -> Result<(), Halt> {
        while let Some(record) = self.contents.records.get(self.visited) {
            // Two reads that differ are a fault of the device, and the journal is kept for another attempt.
            let Some(entries) = record.entries(&self.window)? else {
                let (path, fault) = (self.path(), StorageFault::new(FaultKind::Io));
                return Err(Halt::Failed(StartError::Fault { path, fault }));
            };
            let is_valid = format::visit_entries(entries, |entry| visit(self, storage, entry));
            self.contents.is_corrupt |= !is_valid;
            self.visited += 1;
        }
        Ok(())
    }

    fn open_segment(&mut self, storage: &mut StorageQueue, entry: Entry) {
        let segment = self.segment(&entry);
        self.open(
            storage,
            segment.parent().join(partition_metadata::FILE_NAME),
        );
        self.open(storage, segment);
    }

    fn write_entry(&mut self, storage: &mut StorageQueue, entry: Entry) {
        let path = self.segment(&entry);
        let topic_id = self.topic_ids.get(&path.parent());
        let Some((file, Some(len))) = self.files.get_mut(&path) else {
            return;
        };
        // A segment that has lost fsynced bytes stays short, so that recovery notices. The hole of a corrupt record lies above
        // the recovery point, where recovery finds it too, and the batches after it can still be salvaged.
        let leaves_hole = entry.position > *len && !self.contents.is_corrupt;
        if leaves_hole
            || topic_id.is_some_and(|id| !partition_metadata::is_same_topic(*id, entry.topic_id))
        {
            return;
        }

        let (file, at, size) = (*file, entry.position, entry.batches.len() as u64);
        *len = (at + size).max(*len);
        self.bytes += size;
        self.written.insert(file);
        let data = WriteData::from_body(entry.batches);
        self.submit(storage, path, FileOp::Write { file, at, data });
    }

    fn sync_segments(&mut self, storage: &mut StorageQueue) {
        if !self.written.is_empty() {
            let files = self.written.iter().copied().map(sync_target).collect();
            let dirs = Vec::new();
            self.submit(storage, self.root.clone(), FileOp::Sync { files, dirs });
        }
    }

    /// Empties the journal, or sets it aside.
    fn retire(&mut self, storage: &mut StorageQueue) {
        let (file, from) = (self.journal, self.path());
        let data = WriteData::from_body(Header::EMPTY.encode());
        let op = match self.set_aside.clone() {
            Some(to) => FileOp::Rename { from, to },
            None => FileOp::Write { file, at: 0, data },
        };
        self.submit(storage, self.path(), op);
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

    fn segment(&self, entry: &Entry) -> FilePath {
        self.root
            .join(&entry.directory)
            .join(&segment_name(entry.segment))
    }
}
