//! One segment: a run of batches in a `.log` file and its two indexes.

use crate::{
    config::LogConfig,
    ids::Offset,
    storage::{FileId, FilePath, Generation, SyncTarget},
    time::Timestamp,
};

use super::{
    memory_index::{MaxTimestamp, MemoryIndex, NewBatch},
    offset_index::OFFSET_ENTRY_BYTES,
    scan::BatchMetadata,
    time_index::TIME_ENTRY_BYTES,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
}

impl FileKind {
    pub(super) const ALL: [Self; 3] = [Self::Log, Self::OffsetIndex, Self::TimeIndex];

    pub(super) const fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
        }
    }

    pub(super) fn entry_bytes(self) -> u32 {
        let bytes = match self {
            Self::Log => unreachable!("batches vary in size"),
            Self::OffsetIndex => OFFSET_ENTRY_BYTES,
            Self::TimeIndex => TIME_ENTRY_BYTES,
        };
        u32::try_from(bytes).expect("an entry is small")
    }
}

pub(super) fn file_name(base: Offset, kind: FileKind) -> String {
    format!("{base:020}{}", kind.suffix())
}

pub(crate) fn segment_name(base: Offset) -> String {
    file_name(base, FileKind::Log)
}

/// Returns the base offset in the name of a `.log` file.
pub(crate) fn segment_base(name: &str) -> Option<Offset> {
    let (base, suffix) = parse_name(name)?;
    (suffix == FileKind::Log.suffix()).then_some(base)
}

/// Splits a file name into its base offset and suffix.
pub(super) fn parse_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, suffix) = name.split_at_checked(20)?;
    if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, suffix))
}

/// Returns whether an entry is a segment file, `partition.metadata` or the leader epoch checkpoint.
pub(crate) fn is_log_file(entry: &crate::storage::DirEntry) -> bool {
    let is_kind = |suffix| FileKind::ALL.iter().any(|kind| kind.suffix() == suffix);
    let name = entry.name.as_str();
    entry.kind != crate::storage::EntryKind::Dir
        && (parse_name(name).is_some_and(|(_, suffix)| is_kind(suffix))
            || [
                super::partition_metadata::FILE_NAME,
                super::epochs::EPOCH_FILE,
            ]
            .contains(&name))
}

/// An open file of a segment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Handle {
    /// Set once its open was submitted.
    pub(super) id: Option<FileId>,
    /// How often it was truncated.
    pub(super) generation: Generation,
}

impl Handle {
    /// Invalidates the file ranges and writes issued so far; returns the new generation.
    pub(super) const fn bump(&mut self) -> u32 {
        self.generation = Generation(self.generation.0.wrapping_add(1));
        self.generation.0
    }

    pub(super) fn sync_target(&self) -> Option<SyncTarget> {
        let generation = self.generation;
        self.id.map(|file| SyncTarget { file, generation })
    }
}

/// Where the indexes of a segment are.
#[derive(Clone, Debug)]
pub(super) enum Indexes {
    /// In memory, and partly in the files.
    Memory(Box<MemoryIndex>),
    /// Only in the files, with this many entries.
    Files { offsets: u32, times: u32 },
    /// Missing or corrupt: rebuilt from the batches before the next use.
    Broken,
}

#[derive(Clone, Debug)]
pub(super) struct Segment {
    /// Offset of its first record, and its name.
    pub(super) base: Offset,
    pub(super) log: Handle,
    pub(super) offset_index: Handle,
    pub(super) time_index: Handle,
    /// Bytes assigned to batches.
    pub(super) size: u32,
    /// Bytes known to be in the file, without gaps.
    pub(super) written: u32,

    /// Wall time of creation, or of opening.
    pub(super) created: Timestamp,
    /// Wall time of the last append since the log was opened.
    pub(super) last_write: Option<Timestamp>,
    /// Largest timestamp of the first batch, from which `segment.ms` counts.
    pub(super) first_timestamp: Option<i64>,
    /// The largest timestamp, once known.
    pub(super) max: Option<MaxTimestamp>,
    /// `max` came from the time index file, and no batch has confirmed it.
    pub(super) is_max_unconfirmed: bool,
    /// The largest timestamp in the batches that predate this process; `None` until they are read.
    pub(super) found_max: Option<i64>,
    pub(super) indexes: Indexes,
}

impl Segment {
    pub(super) fn new(base: Offset, created: Timestamp) -> Self {
        Self {
            base,
            log: Handle::default(),
            offset_index: Handle::default(),
            time_index: Handle::default(),
            size: 0,
            written: 0,

            created,
            last_write: None,
            first_timestamp: None,
            max: None,
            is_max_unconfirmed: false,
            found_max: Some(-1),
            indexes: Indexes::Memory(Box::new(MemoryIndex::new(base))),
        }
    }

    pub(super) const fn handle(&self, kind: FileKind) -> &Handle {
        match kind {
            FileKind::Log => &self.log,
            FileKind::OffsetIndex => &self.offset_index,
            FileKind::TimeIndex => &self.time_index,
        }
    }

    pub(super) const fn handle_mut(&mut self, kind: FileKind) -> &mut Handle {
        match kind {
            FileKind::Log => &mut self.log,
            FileKind::OffsetIndex => &mut self.offset_index,
            FileKind::TimeIndex => &mut self.time_index,
        }
    }

    pub(super) fn open_files(&self) -> impl Iterator<Item = FileId> {
        FileKind::ALL
            .into_iter()
            .filter_map(|kind| self.handle(kind).id)
    }

    pub(super) fn path(&self, dir: &FilePath, kind: FileKind) -> FilePath {
        dir.join(&file_name(self.base, kind))
    }

    pub(super) fn max_timestamp(&self) -> Option<MaxTimestamp> {
        match &self.indexes {
            Indexes::Memory(index) => Some(index.max()),
            Indexes::Files { .. } | Indexes::Broken => self.max,
        }
    }

    /// Returns whether only the time index file says that a record is from the future. A flipped bit says so too.
    pub(super) fn has_unverified_future(&self, now_ms: i64) -> bool {
        self.found_max.is_none()
            && self.memory().is_none()
            && self.max.is_some_and(|max| max.timestamp > now_ms)
    }

    /// Returns the largest timestamp if only the time index file tells it. A flipped bit may have lowered it.
    pub(super) fn unverified_max(&self) -> Option<i64> {
        let is_unverified =
            self.is_max_unconfirmed && self.found_max.is_none() && self.memory().is_none();
        self.max.filter(|_| is_unverified).map(|max| max.timestamp)
    }

    pub(super) fn memory(&self) -> Option<&MemoryIndex> {
        match &self.indexes {
            Indexes::Memory(index) => Some(index),
            Indexes::Files { .. } | Indexes::Broken => None,
        }
    }

    /// Frees the in-memory indexes if their files are complete and durable; returns whether it did.
    pub(super) fn release_index(&mut self) -> bool {
        let Some(index) = self.memory() else {
            return false;
        };
        let counts = (
            u32::try_from(index.offsets().len()),
            u32::try_from(index.times().len()),
        );
        let (Ok(offsets), Ok(times)) = counts else {
            return false;
        };
        if !index.is_durable() || self.written < self.size {
            return false;
        }
        (self.max, self.is_max_unconfirmed) = (Some(index.max()), false);
        self.indexes = Indexes::Files { offsets, times };
        true
    }

    pub(super) fn memory_mut(&mut self) -> Option<&mut MemoryIndex> {
        match &mut self.indexes {
            Indexes::Memory(index) => Some(index),
            Indexes::Files { .. } | Indexes::Broken => None,
        }
    }
}

pub(super) fn index_batch(
    index: &mut MemoryIndex,
    facts: &BatchMetadata,
    position: u32,
    config: &LogConfig,
) {
    let batch = NewBatch {
        last: facts.last,
        position,
        size: facts.size,
        max_timestamp: facts.max_timestamp,
    };
    index.on_batch(batch, config.index_interval_bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_twenty_digits_and_a_suffix() {
        assert_eq!(file_name(0, FileKind::Log), "00000000000000000000.log");
        assert_eq!(
            file_name(1234, FileKind::TimeIndex),
            "00000000000000001234.timeindex"
        );
        assert_eq!(
            parse_name("00000000000000001234.log.deleted"),
            Some((1234, ".log.deleted"))
        );
        assert_eq!(parse_name("99999999999999999999.log"), None);
        assert_eq!(parse_name("partition.metadata"), None);
        assert_eq!(parse_name("0000000000000000é123.log"), None);
    }
}
