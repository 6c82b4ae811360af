//! Keeps a consumer from taking a stale high watermark for the end of the partition.
//!
//! Consumers stop at a response without records whose high watermark is their fetch offset. Such a fetch waits, and then gets an
//! error. A higher high watermark is no alternative: the records above the real one may yet be truncated.

use super::{PartitionFetch, fetching::Sender};
use crate::{
    frontend::Services,
    ids::Offset,
    protocol::{EpochEndOffset, ErrorCode, private::HighWatermarkBound},
    replication::Partition,
};

/// Amends the response of a partition that may have acknowledged records above the reported high watermark.
pub(super) fn mark_if_stale(services: &Services<'_>, sender: &Sender, entry: &mut PartitionFetch) {
    let response = &mut entry.response;
    let reports_end = sender.follower().is_none()
        && response.error_code == ErrorCode::None
        && response.preferred_read_replica < 0
        && response.diverging_epoch == EpochEndOffset::default();
    let slot = entry.slot.ok().filter(|_| reports_end);
    let Some(partition) = slot.and_then(|slot| services.partitions.get(slot)) else {
        return;
    };
    let bound = acknowledged_bound(
        partition,
        services.reads_near && sender.wants_near_replica(),
    );
    if response.high_watermark >= bound {
        return;
    }
    if entry.wanted.fetch_offset < entry.limit {
        // For Seedlog's client, which also finds the end in a response with records. Other consumers ignore this field.
        HighWatermarkBound(bound).write(response);
    } else {
        // Unlike OFFSET_NOT_AVAILABLE, clients of every Fetch version retry this.
        entry.reject(ErrorCode::NotLeaderOrFollower);
    }
}

/// Returns the offset that the high watermark must reach to count as the end.
fn acknowledged_bound(partition: &Partition, is_rack_aware: bool) -> Offset {
    let assignment = partition.assignment();
    match partition.leadership() {
        Some(leadership) => leadership.epoch_start(),
        None if assignment.leader.is_none() || !assignment.isr.contains(&assignment.local) => {
            Offset::MAX
        }
        // Under load a follower always lags by a round trip, and an error would send these consumers back to the leader.
        None if is_rack_aware => 0,
        None => partition.log().end(),
    }
}
