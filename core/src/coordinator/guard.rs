//! Detects a transaction that ended between its verification and the append (KIP-890).

use crate::{
    ids::{Epoch, Offset},
    replication::Partition,
};

/// A verification holds while this is unchanged: the same leadership, and no new marker of the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerificationGuard(Epoch, Offset);

impl VerificationGuard {
    /// Returns `None` unless the replica leads.
    pub(crate) fn of(partition: &Partition, producer_id: i64) -> Option<Self> {
        let producer = partition.log().producers().get(producer_id);
        Some(Self(
            partition.leader_epoch()?,
            producer.map_or(-1, |producer| producer.marker_offset),
        ))
    }
}
