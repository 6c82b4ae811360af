//! The control batch that ends a transaction on one partition.

use super::{
    Batch, BatchBuilder, BatchHeader, Compression, NO_SEQUENCE, NewRecord, ProducerState, Records,
    control::ControlRecordType,
};
use crate::protocol::messages::write_txn_markers_request::WritableTxnMarker;

/// Markers are not compressed; this only bounds a corrupt one.
const DECOMPRESSED_BYTES_MAX: usize = 1024;

/// A commit or abort marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub is_commit: bool,
}

impl Marker {
    /// Returns `None` for any other batch, and for a marker that compaction has emptied.
    pub fn read(header: BatchHeader<'_>, body: &[u8]) -> Option<Self> {
        if !header.attributes().is_control() {
            return None;
        }
        let records = Records::from_parts(header, body, DECOMPRESSED_BYTES_MAX).ok()?;
        let record = records.iter().next()?.ok()?;
        let is_commit = match ControlRecordType::from_key(record.key?)? {
            ControlRecordType::Commit => true,
            ControlRecordType::Abort => false,
            _ => return None,
        };
        Some(Self {
            producer_id: header.producer_id(),
            producer_epoch: header.producer_epoch(),
            coordinator_epoch: i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?),
            is_commit,
        })
    }

    pub fn to_batch(self, now_ms: i64) -> Batch {
        let kind = if self.is_commit {
            ControlRecordType::Commit
        } else {
            ControlRecordType::Abort
        };
        // Version 0, then the coordinator epoch.
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        let key = kind.key();
        let record = NewRecord::new(now_ms.max(0), Some(&key), Some(&value));
        let producer = ProducerState {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: NO_SEQUENCE,
        };
        let mut builder = BatchBuilder::new(Compression::None)
            .producer(producer)
            .transactional(true)
            .control(true);
        builder
            .append(&record)
            .and_then(|()| builder.build_batch())
            .expect("a marker is one small record")
    }
}

impl From<&WritableTxnMarker> for Marker {
    fn from(marker: &WritableTxnMarker) -> Self {
        Self {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            is_commit: marker.transaction_result,
        }
    }
}
