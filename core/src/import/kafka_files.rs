//! The files that Kafka has left in a log directory, before and after an import.

use std::collections::BTreeSet;

use super::{
    DATA_DIR, ImportError,
    disk::{Change, Disk, Listing, perform},
};
use crate::{
    log::{EPOCH_FILE, checkpoint, partition_metadata, segment_base},
    logdir::{
        files::{
            CLEAN_SHUTDOWN, FLUSHED_OFFSETS_FILE, HIGH_WATERMARK, LOG_START, META_PROPERTIES,
            RECOVERY_POINT,
        },
        names::{self, METADATA_LOG},
    },
};

pub(super) const QUORUM_STATE: &str = "quorum-state";
pub(super) const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";
/// The identity comes first. Without it, Kafka does not start on the rest.
const FILES: [&str; 8] = [
    META_PROPERTIES,
    CLEAN_SHUTDOWN,
    HIGH_WATERMARK,
    LOG_START,
    RECOVERY_POINT,
    CLEANER_CHECKPOINT,
    "bootstrap.checkpoint",
    ".lock",
];
/// A file in the imported directory. The rest of its name is the fingerprint of Kafka's partitions at the import, and its lines are
/// the checksums of their files. Release 0.4.0 left it empty.
const MARKER: &str = "imported-from-kafka.";

/// Returns whether Kafka has run on a directory. One that it has only formatted has no data.
pub fn is_kafka_directory(disk: &mut dyn Disk, dir: &str) -> Result<bool, ImportError> {
    let root = Listing::read(disk, dir)?;
    let state = Listing::read(disk, &root.path(METADATA_LOG))?.content(disk, QUORUM_STATE)?;

    // Seedlog adds a checksum. One corrupt file must not make its own directory pass for Kafka's, so each case needs two signs.
    let is_own_state = String::from_utf8_lossy(&state).contains("\"crc32c\"");
    let is_foreign_state = state.starts_with(b"{") && !is_own_state;
    Ok(root.has(CLEANER_CHECKPOINT) && !is_own_state
        || is_foreign_state && !root.has(FLUSHED_OFFSETS_FILE))
}

/// Kafka's files in a log directory. Anything else there is left alone.
#[derive(Debug)]
pub struct KafkaFiles {
    /// In the order of their removal.
    names: Vec<String>,
    bytes: u64,
    fingerprint: u32,
    /// One for the name and length of each segment, and one for the leader epochs of each partition.
    checksums: Vec<u32>,
}

impl KafkaFiles {
    /// Lists them, and reads one small file of each partition.
    pub fn read(disk: &mut dyn Disk) -> Result<Self, ImportError> {
        let root = Listing::read(disk, "")?;
        let mut found = Self {
            names: Vec::from(FILES.map(str::to_owned)),
            bytes: (root.files().filter(|it| FILES.contains(&it.0)))
                .map(|it| it.1)
                .sum(),
            fingerprint: 0,
            checksums: Vec::new(),
        };
        for name in root.directories().filter(|name| is_partition_name(name)) {
            let listing = Listing::read(disk, name)?;
            // An interrupted removal may leave any of a partition's files, or none.
            let is_empty = listing.files().count() + listing.directories().count() == 0;
            if is_empty || listing.files().any(|it| is_partition_file(it.0)) {
                found.add(disk, name, &listing)?;
            }
        }
        Ok(found)
    }

    fn add(
        &mut self,
        disk: &mut dyn Disk,
        name: &str,
        listing: &Listing,
    ) -> Result<(), ImportError> {
        // An index is small, or else preallocated and sparse.
        let files = listing.files().filter(|it| !it.0.ends_with("index"));
        self.bytes += files.map(|it| it.1).sum::<u64>();

        // A Kafka that gives up at the imported directory has already written to its metadata log, but has served nothing.
        if name == METADATA_LOG {
            self.names.insert(1, name.to_owned());
            return Ok(());
        }
        self.names.push(name.to_owned());

        // One that has served has begun a leader epoch in each partition.
        let mut state = name.to_owned();
        for (segment, len) in listing.files().filter(|it| segment_base(it.0).is_some()) {
            let file = format!(" {segment} {len}");
            self.checksums.push(checksum(name, file.as_bytes()));
            state += &file;
        }
        let epochs = listing.content(disk, EPOCH_FILE)?;
        (self.checksums).extend((!epochs.is_empty()).then(|| checksum(name, &epochs)));
        for part in [state.as_bytes(), &epochs] {
            self.fingerprint = crc32c::crc32c_append(self.fingerprint, part);
        }
        Ok(())
    }

    /// Returns their size, including the segments that the imported directory shares.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn marker(&self) -> String {
        format!("{MARKER}{:08x}", self.fingerprint)
    }

    /// Returns the content of the marker.
    pub(super) fn checksums(&self) -> String {
        let lines = self.checksums.iter().map(|it| format!("{it:08x}\n"));
        Vec::from_iter(lines).concat()
    }

    /// Returns the names of the files and directories, some of which may be missing.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns whether they may hold records that [`DATA_DIR`] has not imported. Files that are gone hold none.
    pub fn have_changed(&self, disk: &mut dyn Disk) -> Result<bool, ImportError> {
        let imported = Listing::read(disk, DATA_DIR)?;
        if imported.has(&self.marker()) {
            return Ok(false);
        }

        let mut known = BTreeSet::new();
        for (name, _) in imported.files().filter(|it| it.0.starts_with(MARKER)) {
            let content = imported.content(disk, name)?;
            let content = String::from_utf8_lossy(&content);
            known.extend(content.lines().flat_map(|it| u32::from_str_radix(it, 16)));
        }

        // A removal begins with the identity, and without checksums its rest cannot be compared.
        if known.is_empty() && !Listing::read(disk, "")?.has(META_PROPERTIES) {
            return Ok(false);
        }

        // After a removal, Kafka's image formats the directory again, but creates no partition.
        let is_node = imported.has(META_PROPERTIES);
        Ok(!is_node || self.checksums.iter().any(|it| !known.contains(it)))
    }

    /// Returns one of their partitions whose directory [`DATA_DIR`] has lost, although its checkpoint names it.
    pub fn only_copy(&self, disk: &mut dyn Disk) -> Result<Option<String>, ImportError> {
        let imported = Listing::read(disk, DATA_DIR)?;
        let expected = checkpoint::parse_offsets(&imported.content(disk, RECOVERY_POINT)?);
        let expected = expected.unwrap_or_default();
        let is_lost = |name: &&String| {
            names::partition(name).is_some_and(|it| expected.contains_key(&it))
                && !imported.has_directory(name)
        };
        Ok(self.names.iter().find(is_lost).cloned())
    }

    /// Removes them. After an interruption, Kafka cannot start on the rest, and the removal can be repeated.
    pub fn remove(self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        for (index, name) in self.names.iter().enumerate() {
            perform(disk, Change::Remove(name))?;
            if index == 0 {
                perform(disk, Change::SyncDir(""))?;
            }
        }
        perform(disk, Change::SyncDir(""))?;

        let imported = Listing::read(disk, DATA_DIR)?;
        for (name, _) in imported.files().filter(|it| it.0.starts_with(MARKER)) {
            perform(disk, Change::Remove(&imported.path(name)))?;
        }
        perform(disk, Change::SyncDir(DATA_DIR))
    }
}

fn checksum(partition: &str, state: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(partition.as_bytes()), state)
}

/// Includes the names that Kafka gives a directory which it has set aside.
fn is_partition_name(name: &str) -> bool {
    let suffixes = ["-delete", "-stray", "-future"];
    let set_aside = suffixes.iter().find_map(|it| name.strip_suffix(it));
    let name = set_aside.map_or(name, |it| it.rsplit_once('.').map_or(it, |it| it.0));
    names::partition(name).is_some()
}

fn is_partition_file(name: &str) -> bool {
    let has_offset = name
        .get(..20)
        .is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_digit()));
    has_offset || [partition_metadata::FILE_NAME, EPOCH_FILE, QUORUM_STATE].contains(&name)
}
