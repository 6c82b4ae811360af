//! A small snapshot of broker state, so that white-box checkers need no private fields.

use std::hash::Hasher as _;

use fnv::FnvHasher;

use super::Broker;
use crate::{
    ids::{Epoch, NodeId, Offset, TopicPartition, Uuid},
    log::LogState,
    raft::Raft,
    replication::{FlushPolicy, Leadership, Partition, PartitionState},
};

/// A broker at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Whether the broker serves clients.
    pub ready: bool,
    /// The controller quorum as this node knows it.
    pub quorum: QuorumProbe,
    /// The replicated end offset of each voter; empty unless this node leads the quorum.
    pub voter_ends: Vec<(NodeId, Offset)>,
    /// Every partition, by name.
    pub partitions: Vec<PartitionProbe>,
    /// The number of requests that await a response.
    pub pending_requests: usize,
}

/// The controller quorum at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumProbe {
    /// The epoch.
    pub epoch: Epoch,
    /// First offset of the metadata log.
    pub log_start: Offset,
    /// One past the last record.
    pub log_end: Offset,
    /// One past the last durable record.
    pub flushed: Offset,
    /// One past the last committed record.
    pub committed: Offset,
    /// The leader of the epoch, where it is known.
    pub leader: Option<NodeId>,
    /// The epoch of the durable vote.
    pub voted_epoch: Epoch,
    /// The candidate of the durable vote.
    pub voted: Option<NodeId>,
    /// The end offset of the latest durable metadata snapshot.
    pub snapshot: Option<Offset>,
}

/// A partition at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProbe {
    /// Its name.
    pub name: TopicPartition,
    /// Its topic's id.
    pub topic_id: Uuid,
    /// The flush policy.
    pub flush_policy: FlushPolicy,
    /// The state of the log.
    pub state: PartitionState,
    /// Whether a truncation is in progress; the offsets are inconsistent until it completes.
    pub is_truncating: bool,
    /// The log start offset.
    pub start: Offset,
    /// One past the last assigned offset.
    pub end: Offset,
    /// One past the last record in the page cache.
    pub written: Offset,
    /// One past the last durable record.
    pub flushed: Offset,
    /// One past the last record that consumers may read.
    pub high_watermark: Offset,
    /// The epoch in which this broker leads.
    pub leader_epoch: Option<Epoch>,
    /// The leader epoch that was assigned last.
    pub assigned_epoch: Epoch,
    /// The leader of that epoch.
    pub leader: Option<NodeId>,
    /// The partition epoch that was assigned last.
    pub partition_epoch: i32,
    /// The in-sync replicas of that partition epoch.
    pub isr: Vec<NodeId>,
    /// The ISR plus the replicas that a pending AlterPartition would add; empty unless this broker leads.
    pub maximal_isr: Vec<NodeId>,
    /// Whether an AlterPartition is in flight.
    pub is_isr_changing: bool,
    /// The replicated end offset of each follower that has fetched in this epoch; empty unless this broker leads.
    pub follower_ends: Vec<(NodeId, Offset)>,
    /// The leader-epoch cache: each epoch with its first offset.
    pub epochs: Vec<(Epoch, Offset)>,
}

pub(super) fn take(broker: &Broker) -> Probe {
    let quorum = broker
        .cluster
        .as_ref()
        .map(|cluster| quorum(cluster.raft()))
        .unwrap_or_default();
    let voter_ends = broker
        .cluster
        .as_ref()
        .map(|cluster| cluster.raft().counted_ends())
        .unwrap_or_default();
    let mut partitions: Vec<PartitionProbe> = broker
        .replicas
        .partitions()
        .iter()
        .map(|(_, partition)| of(partition))
        .collect();
    partitions.sort_by(|one, other| one.name.cmp(&other.name));
    Probe {
        ready: broker.is_serving(),
        quorum,
        voter_ends,
        partitions,
        pending_requests: broker.frontend.pending_requests(),
    }
}

fn quorum(raft: &Raft) -> QuorumProbe {
    let raft = raft.probe();
    QuorumProbe {
        epoch: raft.epoch,
        log_start: raft.log_start,
        log_end: raft.log_end,
        flushed: raft.flushed_end,
        committed: raft.high_watermark,
        leader: raft.leader,
        voted_epoch: raft.voted_epoch,
        voted: raft.voted.map(|voted| voted.id),
        snapshot: raft.latest_snapshot.map(|snapshot| snapshot.end_offset),
    }
}

fn of(partition: &Partition) -> PartitionProbe {
    let log = partition.log();
    let assignment = partition.assignment();
    PartitionProbe {
        name: partition.name().clone(),
        topic_id: partition.topic_id(),
        flush_policy: partition.settings().flush_policy,
        state: partition.state(),
        is_truncating: log.state() == LogState::Opening,
        start: log.start(),
        end: log.end(),
        written: log.stored_end(),
        flushed: log.flushed_end(),
        high_watermark: partition.high_watermark(),
        leader_epoch: partition.leader_epoch(),
        assigned_epoch: assignment.epoch,
        leader: assignment.leader,
        partition_epoch: assignment.partition_epoch,
        isr: assignment.isr.clone(),
        maximal_isr: partition
            .leadership()
            .map(Leadership::maximal_isr)
            .unwrap_or_default(),
        is_isr_changing: partition.leadership().is_some_and(Leadership::is_changing),
        follower_ends: partition
            .leadership()
            .map(Leadership::counted_ends)
            .unwrap_or_default(),
        epochs: log.epoch_entries().to_vec(),
    }
}

/// Folds the probe and the committed metadata into one number: FNV-1a over their printed form, which names every field.
pub(super) fn hash(broker: &Broker) -> u64 {
    let mut fold = FnvHasher::default();
    fold.write(format!("{:?}", take(broker)).as_bytes());
    let image = broker
        .cluster
        .as_ref()
        .map_or(0, |cluster| cluster.image().state_hash());
    fold.write(format!("{image:x}").as_bytes());
    fold.finish()
}
