//! The end of a partition, as a Fetch response reports it.
//!
//! Consumers take the high watermark for the end. That of a new leader or of a follower may be below acknowledged records, so they
//! get an upper bound of those instead. Records are still served only below the real high watermark.

use crate::{
    ids::Offset,
    replication::{Partition, Reader},
};

/// Returns whether the log has every acknowledged record. Any other replica has no upper bound to report.
pub(super) fn is_complete(partition: &Partition) -> bool {
    let assignment = partition.assignment();
    assignment.leader.is_some() && assignment.isr.contains(&assignment.local)
}

pub(super) fn reported_high_watermark(partition: &Partition, reader: Reader) -> Offset {
    match (reader, partition.leadership()) {
        (Reader::Follower(_), _) => partition.high_watermark(),
        (Reader::Consumer { .. }, Some(leadership)) => {
            partition.high_watermark().max(leadership.epoch_start())
        }
        (Reader::Consumer { .. }, None) => partition.log().end(),
    }
}
