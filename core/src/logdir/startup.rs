//! Reads a log directory at startup: its identity, clean-shutdown marker and checkpoints.

use bytes::Bytes;

use super::{
    IDENTITY_BACKUP,
    files::{self, MetaProperties},
    identity_backup,
    names::{self, METADATA_LOG},
};
use crate::{
    log::is_log_file,
    planted::PlantedSet,
    storage::{
        Completion, DirEntry, EntryKind, FileOp, FilePath, OpId, OpResult, Owner, ReadFile,
        ReadProgress, StorageFault, StorageQueue,
    },
};

/// Larger small files cannot be valid: 100,000 partitions with names of 249 characters fit.
const SMALL_FILE_BYTES_MAX: u32 = 32 * 1024 * 1024;

/// The temporary file of an atomic replacement.
const META_PROPERTIES_NEW: &str = "meta.properties.tmp";

/// Some file systems create this in their root.
const LOST_AND_FOUND: &str = "lost+found";
/// The object store of `seedlog dev --tiered`.
const DEV_STORE: &str = "remote";

const NAMES: [&str; 7] = [
    files::META_PROPERTIES,
    files::CLEAN_SHUTDOWN,
    files::RECOVERY_POINT,
    files::LOG_START,
    files::HIGH_WATERMARK,
    files::FLUSHED_OFFSETS_FILE,
    IDENTITY_BACKUP,
];

/// The contents of a log directory at startup.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// `meta.properties`; `None` in an unused directory, or if the first start crashed while writing the file.
    pub meta: Option<MetaProperties>,
    /// Broker epoch of a valid clean-shutdown marker.
    pub clean: Option<i64>,
    /// Raw checkpoint of recovery points.
    pub recovery_points: Option<Bytes>,
    /// Raw checkpoint of log starts.
    pub log_starts: Option<Bytes>,
    /// Raw checkpoint of high watermarks.
    pub high_watermarks: Option<Bytes>,
    /// Raw checkpoint of flushed offsets.
    pub flushed_offsets_file: Option<Bytes>,
    /// Everything in the directory, in the order of names.
    pub entries: Vec<DirEntry>,
}

impl Found {
    /// Returns whether the directory has an entry with this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        let found = |entry: &DirEntry| entry.name.as_str().cmp(name);
        self.entries.binary_search_by(found).is_ok()
    }
}

/// Why a log directory cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The storage failed.
    #[error("{path}: {fault}")]
    Fault {
        /// The path of the failed operation.
        path: FilePath,
        /// The storage error.
        fault: StorageFault,
    },
    /// `meta.properties` is corrupt.
    #[error(transparent)]
    Meta(#[from] files::MetaError),
    /// A small file is larger than any valid one.
    #[error("{path} is too large to be valid")]
    TooLarge {
        /// The path of the oversized file.
        path: FilePath,
    },
}

#[derive(Debug)]
enum Step {
    Listing(OpId),
    Reading {
        files: Vec<(usize, ReadFile)>,
        contents: Box<[Option<Bytes>; NAMES.len()]>,
    },
    /// Lists the entry at this index, whose name is that of a partition.
    Probing(OpId, usize),
    Done,
}

/// The machine that reads a log directory at start.
///
/// It changes nothing. The caller must durably remove the clean-shutdown marker before it opens a partition.
#[derive(Debug)]
pub(crate) struct Startup {
    owner: Owner,
    root: FilePath,
    /// The first directory that holds a partition's files.
    partition: Option<String>,
    /// This node is the only voter, so it may create its metadata log concurrently with `meta.properties`.
    is_alone: bool,
    step: Step,
    found: Found,
    backup: Option<MetaProperties>,
}

impl Startup {
    /// Starts to read the directory.
    pub(crate) fn start(
        storage: &mut StorageQueue,
        owner: Owner,
        root: FilePath,
        _planted: PlantedSet,
        is_alone: bool,
    ) -> Self {
        let list = storage.submit(owner, FileOp::List { dir: root.clone() });
        Self {
            owner,
            root,
            partition: None,
            is_alone,
            step: Step::Listing(list),
            found: Found::default(),
            backup: None,
        }
    }

    /// Handles a completion; returns the directory's contents once all reads are done.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<Option<Found>, StartError> {
        match &mut self.step {
            Step::Listing(op) if *op == completion.id => self.on_listing(storage, completion),
            Step::Reading { .. } => self.on_read(storage, completion),
            Step::Probing(op, at) if *op == completion.id => {
                let at = *at;
                // A directory that cannot be listed is not Seedlog's, or fails again when its partition opens.
                if matches!(completion.result, Ok(OpResult::Listing(entries)) if entries.iter().any(is_log_file))
                {
                    self.partition = Some(self.found.entries[at].name.clone());
                    return Ok(Some(self.finish()));
                }
                Ok(self.probe_from(storage, at + 1))
            }
            Step::Listing(_) | Step::Probing(..) | Step::Done => Ok(None),
        }
    }

    /// Returns the name of one partition's directory, if there is any. Valid once everything is read.
    pub(crate) fn partition(&self) -> Option<&str> {
        self.partition.as_deref()
    }

    /// Returns the identity in a valid backup of `meta.properties`. Valid once everything is read.
    pub(crate) const fn backup(&self) -> Option<&MetaProperties> {
        self.backup.as_ref()
    }

    /// Lists the next directory that may be a partition's, or finishes if there is none.
    fn probe_from(&mut self, storage: &mut StorageQueue, from: usize) -> Option<Found> {
        let mut entries = self.found.entries.iter().enumerate().skip(from);
        let Some((at, entry)) = entries.find(|(_, entry)| {
            entry.kind == EntryKind::Dir
                && entry.name != METADATA_LOG
                && names::partition(&entry.name).is_some()
        }) else {
            return Some(self.finish());
        };
        let dir = self.root.join(&entry.name);
        self.step = Step::Probing(storage.submit(self.owner, FileOp::List { dir }), at);
        None
    }

    fn on_listing(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<Option<Found>, StartError> {
        match completion.result {
            Ok(OpResult::Listing(mut entries)) => {
                entries.sort_by(|one, other| one.name.cmp(&other.name));
                self.found.entries = entries;
            }
            Ok(_) => {}
            Err(fault) => return Err(self.fault("", fault)),
        }
        let reads: Vec<_> = NAMES
            .iter()
            .enumerate()
            .filter(|(_, name)| self.found.has(name))
            .map(|(at, name)| {
                let path = self.root.join(name);
                (
                    at,
                    ReadFile::start(storage, self.owner, path, SMALL_FILE_BYTES_MAX),
                )
            })
            .collect();
        if reads.is_empty() {
            return Ok(self.probe_from(storage, 0));
        }
        self.step = Step::Reading {
            files: reads,
            contents: Default::default(),
        };
        Ok(None)
    }

    fn on_read(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<Option<Found>, StartError> {
        let Step::Reading {
            files: reads,
            contents,
        } = &mut self.step
        else {
            return Ok(None);
        };
        let Some(at) = reads
            .iter()
            .position(|(_, read)| read.awaits(completion.id))
        else {
            return Ok(None);
        };
        let (name, read) = &mut reads[at];
        let name = *name;
        match read.on_completion(storage, completion) {
            Ok(ReadProgress::Pending) => return Ok(None),
            Ok(ReadProgress::Missing) => {}
            Ok(ReadProgress::Content(bytes)) => contents[name] = Some(bytes),
            Ok(ReadProgress::TooLarge) => {
                return Err(StartError::TooLarge {
                    path: self.root.join(NAMES[name]),
                });
            }
            Err(fault) => return Err(self.fault(NAMES[name], fault)),
        }
        reads.swap_remove(at);
        if !reads.is_empty() {
            return Ok(None);
        }
        let [
            meta,
            marker,
            recovery_points,
            log_starts,
            high_watermarks,
            flushed_offsets_file,
            backup,
        ] = *std::mem::take(contents);
        self.backup = backup.as_deref().and_then(identity_backup::parse);
        self.found.meta = match meta.as_deref().map(MetaProperties::parse) {
            Some(Ok(meta)) => Some(meta),
            // The first start crashed while writing the file. At most a metadata log exists, which was not bootstrapped either and
            // handles that in its own startup.
            Some(Err(_)) if self.holds_nothing_else() => None,
            Some(Err(_)) if self.backup.is_some() => None,
            Some(Err(error)) => return Err(error.into()),
            None => None,
        };
        self.found.recovery_points = recovery_points;
        self.found.log_starts = log_starts;
        self.found.high_watermarks = high_watermarks;
        self.found.flushed_offsets_file = flushed_offsets_file;
        self.found.clean = marker.as_deref().and_then(files::parse_clean_shutdown);
        Ok(self.probe_from(storage, 0))
    }

    /// Returns whether the directory has only entries that can exist before `meta.properties` is durable.
    fn holds_nothing_else(&self) -> bool {
        let is_nothing = |name: &str| {
            matches!(
                name,
                files::META_PROPERTIES
                    | META_PROPERTIES_NEW
                    | files::BOOTSTRAP_PROPERTIES
                    | IDENTITY_BACKUP
                    | LOST_AND_FOUND
                    | DEV_STORE
            ) || (self.is_alone && name == METADATA_LOG)
        };
        self.found
            .entries
            .iter()
            .all(|entry| is_nothing(&entry.name))
    }

    fn finish(&mut self) -> Found {
        self.step = Step::Done;
        std::mem::take(&mut self.found)
    }

    fn fault(&self, name: &str, fault: StorageFault) -> StartError {
        let path = if name.is_empty() {
            self.root.clone()
        } else {
            self.root.join(name)
        };
        StartError::Fault { path, fault }
    }
}
