//! Reads what is left of a corrupt metadata log: the latest valid snapshot, and every later batch whose CRC holds.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    LogPosition, SnapshotId, StoredLog, VoterSet,
    entry::{BATCH_BYTES_MAX, Content, Entry},
    flushed_offset,
    quorum_state::{self, ElectionState, StateFault},
    snapshot::Snapshot,
    truncate::voters_of,
};
use crate::{
    batch::{BatchIter, LOG_OVERHEAD, MAGIC_V2},
    ids::{Epoch, Offset},
    log::segment_base,
    storage::FilePath,
};

const LENGTH_POSITION: usize = 8;
const MAGIC_POSITION: usize = 16;

impl StoredLog {
    /// Salvages the `files` of the log's directory, by name. Also returns how many fsynced offsets are known to be lost.
    pub(crate) fn salvage(
        directory: &FilePath,
        files: &BTreeMap<String, Bytes>,
    ) -> Result<(Self, Offset), String> {
        let state = match files
            .get(quorum_state::FILE_NAME)
            .map(|content| ElectionState::decode(content))
        {
            Some(Err(fault @ StateFault::Foreign)) => return Err(format!("{directory}: {fault}")),
            state => state.and_then(Result::ok),
        };
        let mut log = Self {
            records: Vec::new(),
            voters: VoterSet::default(),
            last: LogPosition::default(),
            epoch: Epoch(0),
            state_path: directory.join(quorum_state::FILE_NAME),
        };
        let latest = files.iter().rev().find_map(|(name, content)| {
            let id = SnapshotId::from_file_name(name)?;
            Some((id, Snapshot::decode(id, content).ok()?))
        });
        if let Some((id, snapshot)) = latest {
            (log.records, log.voters) = (snapshot.records, snapshot.voters);
            (log.last.epoch, log.last.end) = (id.epoch, id.end_offset);
        }
        let segments = files
            .iter()
            .filter_map(|(name, content)| Some(entries(segment_base(name)?, content)));
        let mut lost = 0;
        for entry in segments.flatten() {
            if entry.base_offset >= log.last.end {
                lost += entry.base_offset - log.last.end;
                log.append(entry);
            }
        }
        let flushed = files
            .get(flushed_offset::FILE_NAME)
            .and_then(|content| flushed_offset::decode(content));
        lost += (flushed.unwrap_or(0) - log.last.end).max(0);
        log.last.end = log.last.end.max(flushed.unwrap_or(0));
        // Unlike the epoch of a batch, this one has a checksum.
        log.epoch = state.map_or(log.last.epoch, |state| state.epoch);
        Ok((log, lost))
    }

    fn append(&mut self, entry: Entry) {
        (self.last.epoch, self.last.end) = (entry.epoch, entry.next_offset);
        if let Some(voters) = voters_of(&entry) {
            self.voters = voters;
        }
        if let Content::Data(records) = entry.content {
            self.records.extend(records);
        }
    }
}

/// Returns the intact batches of a segment. The header fields that no CRC covers are derived from the neighbours.
fn entries(base: Offset, segment: &Bytes) -> Vec<Entry> {
    let (mut entries, mut at, mut expected) = (Vec::new(), 0, Some(base));
    while at < segment.len() {
        let (entry, end) = match read(&segment.slice(at..)) {
            Some((entry, size)) => (Some(entry), at + size),
            None => {
                let next = (at + 1..segment.len()).find(|at| read(&segment.slice(*at..)).is_some());
                let end = next.unwrap_or(segment.len());
                (reframe(&segment[at..end]), end)
            }
        };
        at = end;
        let Some(mut entry) = entry else {
            expected = None;
            continue;
        };
        let is_confirmed = read(&segment.slice(at..))
            .is_some_and(|(next, _)| next.base_offset == entry.next_offset);
        if let Some(base) = expected.filter(|_| !is_confirmed) {
            (entry.base_offset, entry.next_offset) = (
                base,
                base.saturating_add(entry.next_offset - entry.base_offset),
            );
        }
        expected = Some(entry.next_offset);
        entries.push(entry);
    }
    entries
}

/// Returns the first batch of `bytes` and its size.
fn read(bytes: &Bytes) -> Option<(Entry, usize)> {
    let view = BatchIter::new(bytes, 0)
        .with_size_max(BATCH_BYTES_MAX)
        .next()?
        .ok()?;
    Some((Entry::read(&view, bytes).ok()?, view.bytes().len()))
}

/// Reads `bytes` as one batch, whatever its length and magic fields say.
fn reframe(bytes: &[u8]) -> Option<Entry> {
    let mut bytes = bytes.to_vec();
    *bytes.get_mut(MAGIC_POSITION)? = MAGIC_V2.cast_unsigned();
    let length = u32::try_from(bytes.len() - LOG_OVERHEAD).ok()?;
    bytes[LENGTH_POSITION..LOG_OVERHEAD].copy_from_slice(&length.to_be_bytes());
    Some(read(&bytes.into())?.0)
}
