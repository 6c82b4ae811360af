//! The actions that a partition requests from the replica manager.

use crate::{
    ids::{NodeId, Offset},
    replication::IsrProposal,
};

/// Work that a partition cannot do itself. A checkpoint action supersedes an unfinished one of the same kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PartitionAction {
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
    WakeFetcher,
    /// Send AlterPartition, and pass the response to [`Partition::on_isr_response`](super::Partition::on_isr_response).
    ProposeIsr(IsrProposal),
    /// Durably checkpoint [`Partition::recovery_point`](super::Partition::recovery_point) and
    /// [`Partition::flushed_checkpoint`](super::Partition::flushed_checkpoint), which are now at most this offset. Then call
    /// [`Partition::truncate`](super::Partition::truncate).
    LowerRecoveryPoint(Offset),
    /// The log has a new start. Durably checkpoint [`Partition::log_start_checkpoint`](super::Partition::log_start_checkpoint), then call
    /// [`Partition::start_is_durable`](super::Partition::start_is_durable).
    KeepLogStart,
    /// The checkpointed high watermark may exceed the log end. Durably lower it to
    /// [`Partition::high_watermark_checkpoint`](super::Partition::high_watermark_checkpoint), then call
    /// [`Partition::high_watermark_is_durable`](super::Partition::high_watermark_is_durable).
    KeepHighWatermark,
    /// Wake the followers' delayed fetches: the log has grown.
    Serve,
}
