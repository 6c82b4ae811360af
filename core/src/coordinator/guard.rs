//! Detects a transaction that ended between its verification and the append (KIP-890).

use crate::{
    ids::{Epoch, Offset},
    planted::PlantedSet,
    protocol::{ErrorCode, RequestBody},
    replication::Partition,
};

/// A verification holds while this is unchanged: the same leadership, and no new marker of the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerificationGuard(Epoch, Offset);

impl VerificationGuard {
    /// Returns `None` unless the replica leads.
    pub(crate) fn of(partition: &Partition, producer_id: i64) -> Option<Self> {
        Some(Self(
            partition.leader_epoch()?,
            partition.log().producers().marker_offset(producer_id),
        ))
    }
}

/// Checks a transactional write to the offsets topic against the log's producer state.
pub(super) fn check_producer(
    request: &RequestBody,
    guard: Option<VerificationGuard>,
    partition: &Partition,
    planted: PlantedSet,
) -> Result<(), ErrorCode> {
    let producers = partition.log().producers();
    match request {
        RequestBody::WriteTxnMarkers(request) => {
            producers.check_marker(&request.markers[0], planted)
        }
        RequestBody::TxnOffsetCommit(request) => {
            let epoch = producers
                .get(request.producer_id)
                .map_or(0, |entry| entry.epoch);
            if request.producer_id < 0 {
                Err(ErrorCode::InvalidProducerIdMapping)
            } else if request.producer_epoch < epoch {
                Err(ErrorCode::InvalidProducerEpoch)
            } else if guard != VerificationGuard::of(partition, request.producer_id) {
                Err(ErrorCode::CoordinatorLoadInProgress)
            } else {
                Ok(())
            }
        }
        _ => Ok(()),
    }
}
