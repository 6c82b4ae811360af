//! The actions that a partition requests from the replica manager.

use crate::{
    ids::{NodeId, Offset},
    replication::IsrProposal,
};

/// Work that a partition cannot do itself. A checkpoint action supersedes an unfinished one of the same kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionAction {
    /// Open the log, although no request needs it.
    Open,
    /// Start fetching. [`Partition::readiness`](super::Partition::readiness) returns the next request.
    Follow {
        /// The broker to fetch from.
        leader: NodeId,
    },
    /// Stop fetching for this replica.
    Unfollow,
    /// Wake the fetcher: [`Partition::readiness`](super::Partition::readiness) has changed.
    Ask,
    /// Send AlterPartition, and pass the response to [`Partition::on_isr_answer`](super::Partition::on_isr_answer).
    ProposeIsr(IsrProposal),
    /// Durably checkpoint [`Partition::recovery_point`](super::Partition::recovery_point) and
    /// [`Partition::synced_mark`](super::Partition::synced_mark), which are now at most this offset. Then call
    /// [`Partition::cut`](super::Partition::cut).
    LowerRecoveryPoint(Offset),
    /// The log has a new start. Durably checkpoint [`Partition::log_start_mark`](super::Partition::log_start_mark), then call
    /// [`Partition::start_is_durable`](super::Partition::start_is_durable).
    KeepLogStart,
    /// The checkpointed high watermark may exceed the log end. Durably lower it to
    /// [`Partition::high_watermark_mark`](super::Partition::high_watermark_mark), then call
    /// [`Partition::high_watermark_is_durable`](super::Partition::high_watermark_is_durable).
    KeepHighWatermark,
    /// Wake the followers' delayed fetches: the log has grown.
    Serve,
}
