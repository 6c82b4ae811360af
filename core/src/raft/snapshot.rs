//! Names, encodes and validates snapshot files (KIP-630).
//!
//! A snapshot replaces the log up to its end offset. It consists of a control batch with the header, KRaft version and voters;
//! batches of metadata records; and a control batch with the footer. A file without a footer is invalid.

use std::fmt;

use bytes::{Bytes, BytesMut};

use crate::{
    batch::{BatchIter, BuildError},
    ids::{Epoch, Offset},
    time::Timestamp,
};

use super::{
    control::{ControlRecord, builder},
    entry::{BATCH_BYTES_MAX, Content, Entry, EntryFault, data_record},
    voters::VoterSet,
};

/// Identifies a snapshot by its end offset and the epoch of its last entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// One past the last offset contained.
    pub end_offset: Offset,
    /// Epoch of the entry before it.
    pub epoch: Epoch,
}

impl SnapshotId {
    /// Returns the name of the file.
    #[must_use]
    pub fn file_name(self) -> String {
        format!("{self}{SUFFIX}")
    }

    /// Returns the temporary name used while the file is written.
    #[must_use]
    pub(crate) fn partial_file_name(self) -> String {
        format!("{self}{PARTIAL_SUFFIX}")
    }

    /// Reads the name of a complete snapshot's file.
    #[must_use]
    pub fn from_file_name(name: &str) -> Option<Self> {
        let (offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let id = Self {
            end_offset: offset.parse().ok()?,
            epoch: Epoch(epoch.parse().ok()?),
        };
        // Kafka's format step leaves a snapshot at offset 0. It has Kafka's records, and is no part of the log.
        (id.end_offset != 0 && id.file_name() == name).then_some(id)
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:010}", self.end_offset, self.epoch.0)
    }
}

/// Returns whether a file remains from an interrupted write or deletion of a snapshot.
#[must_use]
pub(super) fn is_temporary_file(name: &str) -> bool {
    [PARTIAL_SUFFIX, DELETED_SUFFIX]
        .iter()
        .filter_map(|suffix| name.strip_suffix(suffix))
        .any(|id| SnapshotId::from_file_name(&format!("{id}{SUFFIX}")).is_some())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// Timestamp of the last entry contained.
    pub(super) last_timestamp: Timestamp,
    pub(super) voters: VoterSet,
    pub(super) records: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SnapshotFault {
    #[error(transparent)]
    Entry(#[from] EntryFault),
    /// Offsets or epochs are not those of this snapshot.
    #[error("inconsistent offsets or epochs")]
    Sequence,
    /// The first batch is not a header with the quorum's voters.
    #[error("it does not start with a header and the voters")]
    Header,
    /// The last batch is not a footer.
    #[error("it does not end with a footer")]
    Footer,
    #[error("it is too large")]
    TooLarge,
}

impl Snapshot {
    /// Writes the content of the file.
    ///
    /// # Errors
    /// A record is larger than a batch may be.
    pub(super) fn encode(&self, id: SnapshotId, now: Timestamp) -> Result<Bytes, BuildError> {
        self.encode_with(id, now, false)
    }

    pub(super) fn encode_with(
        &self,
        id: SnapshotId,
        now: Timestamp,
        stores_end_offset: bool,
    ) -> Result<Bytes, BuildError> {
        let mut file = File {
            id,
            now,
            next_offset: 0,
            bytes: BytesMut::new(),
        };
        file.control(vec![
            ControlRecord::SnapshotHeader {
                last_contained_log_timestamp: self.last_timestamp,
                end_offset: stores_end_offset.then_some(id.end_offset),
            },
            ControlRecord::current_kraft_version(),
            ControlRecord::Voters(self.voters.clone()),
        ])?;
        file.data(&self.records)?;
        file.control(vec![ControlRecord::SnapshotFooter])?;
        Ok(file.bytes.freeze())
    }

    /// Decodes and validates the file.
    ///
    /// # Errors
    /// The file is corrupt or does not match `id`.
    pub(super) fn decode(id: SnapshotId, bytes: &Bytes) -> Result<Self, SnapshotFault> {
        let mut entries = Vec::new();
        let mut next_offset = 0;
        for view in BatchIter::new(bytes, 0).with_size_max(BATCH_BYTES_MAX) {
            let entry = Entry::read(&view.map_err(EntryFault::from)?, bytes)?;
            if entry.base_offset != next_offset || entry.epoch != id.epoch {
                return Err(SnapshotFault::Sequence);
            }
            next_offset = entry.next_offset;
            entries.push(entry.content);
        }
        let Some(Content::Control(footer)) = entries.pop() else {
            return Err(SnapshotFault::Footer);
        };
        if footer != [ControlRecord::SnapshotFooter] {
            return Err(SnapshotFault::Footer);
        }
        let mut entries = entries.into_iter();
        let Some(Content::Control(header)) = entries.next() else {
            return Err(SnapshotFault::Header);
        };
        let [
            ControlRecord::SnapshotHeader {
                last_contained_log_timestamp,
                end_offset,
            },
            ControlRecord::KraftVersion { .. },
            ControlRecord::Voters(voters),
        ] = header.as_slice()
        else {
            return Err(SnapshotFault::Header);
        };
        if end_offset.is_some_and(|offset| offset != id.end_offset) {
            return Err(SnapshotFault::Sequence);
        }
        let mut records = Vec::new();
        for content in entries {
            match content {
                Content::Data(more) => records.extend(more),
                Content::Control(_) => return Err(SnapshotFault::Sequence),
            }
        }
        Ok(Self {
            last_timestamp: *last_contained_log_timestamp,
            voters: voters.clone(),
            records,
        })
    }
}

struct File {
    id: SnapshotId,
    now: Timestamp,
    next_offset: Offset,
    bytes: BytesMut,
}

impl File {
    fn control(&mut self, records: Vec<ControlRecord>) -> Result<(), BuildError> {
        let content = Content::Control(records);
        let (entry, batch) = Entry::build(self.next_offset, self.id.epoch, self.now, content)?;
        self.next_offset = entry.next_offset;
        self.bytes.extend_from_slice(batch.head());
        self.bytes.extend_from_slice(batch.body());
        Ok(())
    }

    fn data(&mut self, records: &[Bytes]) -> Result<(), BuildError> {
        let mut rest = records;
        while !rest.is_empty() {
            let mut batch = builder(self.next_offset, self.id.epoch);
            let mut taken = 0;
            for record in rest {
                let record = data_record(self.now, record);
                if !batch.has_room_for(&record, BATCH_BYTES_MAX) {
                    break;
                }
                batch.append(&record)?;
                taken += 1;
            }
            let built = batch.build_batch()?;
            if built.size() > BATCH_BYTES_MAX {
                return Err(BuildError::TooLarge);
            }
            self.next_offset += i64::from(batch.count());
            self.bytes.extend_from_slice(built.head());
            self.bytes.extend_from_slice(built.body());
            rest = &rest[taken..];
        }
        Ok(())
    }
}

const SUFFIX: &str = ".checkpoint";
const PARTIAL_SUFFIX: &str = ".checkpoint.part";
const DELETED_SUFFIX: &str = ".checkpoint.deleted";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{NodeId, Uuid},
        raft::voters::Voter,
    };

    const ID: SnapshotId = SnapshotId {
        end_offset: 42,
        epoch: Epoch(3),
    };

    fn snapshot(records: usize, size: usize) -> Snapshot {
        Snapshot {
            last_timestamp: Timestamp::from_millis(77),
            voters: VoterSet::new([Voter::without_endpoints(NodeId(1), Some(Uuid([7; 16])))]),
            records: (0..records).map(|_| Bytes::from(vec![9; size])).collect(),
        }
    }

    fn encoded(snapshot: &Snapshot) -> Bytes {
        snapshot
            .encode(ID, Timestamp::from_millis(99))
            .expect("records fit")
    }

    #[test]
    fn file_name_is_kafkas() {
        assert_eq!(ID.file_name(), "00000000000000000042-0000000003.checkpoint");
        assert_eq!(SnapshotId::from_file_name(&ID.file_name()), Some(ID));
        for other in [
            "00000000000000000042-0000000003.checkpoint.part",
            "42-3.checkpoint",
            "-0000000000000000042-0000000003.checkpoint",
            "00000000000000000042.log",
        ] {
            assert_eq!(SnapshotId::from_file_name(other), None, "{other}");
        }
        assert!(is_temporary_file(&ID.partial_file_name()));
        assert!(!is_temporary_file(&ID.file_name()));
    }

    #[test]
    fn snapshot_is_read_as_it_was_written() {
        for written in [snapshot(0, 0), snapshot(3, 10), snapshot(5, 3 << 20)] {
            assert_eq!(Snapshot::decode(ID, &encoded(&written)), Ok(written));
        }
    }

    #[test]
    fn snapshot_truncated_anywhere_is_rejected() {
        let whole = encoded(&snapshot(3, 10));
        for len in 0..whole.len() {
            assert!(Snapshot::decode(ID, &whole.slice(..len)).is_err(), "{len}");
        }
    }

    #[test]
    fn snapshot_with_any_corrupt_byte_is_rejected() {
        let whole = encoded(&snapshot(3, 10));
        for at in 0..whole.len() {
            let mut bad = whole.to_vec();
            bad[at] ^= 0x10;
            assert!(Snapshot::decode(ID, &Bytes::from(bad)).is_err(), "{at}");
        }
    }

    #[test]
    fn snapshot_under_another_epoch_is_rejected() {
        let whole = encoded(&snapshot(1, 1));
        let other = SnapshotId {
            epoch: Epoch(4),
            ..ID
        };
        assert_eq!(
            Snapshot::decode(other, &whole),
            Err(SnapshotFault::Sequence)
        );
    }

    #[test]
    fn record_larger_than_a_batch_is_rejected() {
        let large = snapshot(1, BATCH_BYTES_MAX);
        assert_eq!(
            large.encode(ID, Timestamp::from_millis(0)),
            Err(BuildError::TooLarge)
        );
    }
}
