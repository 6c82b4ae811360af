//! Names a broker's inputs, operations and events for digests, counters and plans.

use seedlog_core::{
    broker::Call,
    event::Event,
    storage::{FileOp, StorageOp, WriteData},
};

use super::{ClusterEvent, Engine};
use crate::plan::Decisive;

pub(super) fn fold_input(engine: &mut Engine<ClusterEvent>, node: usize, call: &Call) {
    let (kind, detail) = match call {
        Call::Connected { connection, .. } => (1, connection.0),
        Call::Frame { connection, .. } => (2, connection.0),
        Call::Closed { connection } => (3, connection.0),
        Call::Sent { connection } => (4, connection.0),
        Call::Storage(completion) => (5 + u64::from(completion.result.is_err()), completion.id.seq),
        Call::StorageMany(completions) => {
            let last = completions.last().map_or(0, |done| done.id.seq);
            (11, last)
        }
        Call::RangeUnreadable { error, .. } => (7, error.file.0),
        Call::Timeout => (8, 0),
        Call::Stop => (9, 0),
        Call::Dialled { connection } => (10, connection.0),
        Call::Volume { usable_bytes, .. } => (12, *usable_bytes),
        _ => unreachable!("the simulator feeds no other call"),
    };
    engine.fold(kind << 32 | u64::try_from(node).unwrap_or(u64::MAX));
    engine.fold(detail);
}

pub(super) fn fold_op(engine: &mut Engine<ClusterEvent>, node: usize, op: &StorageOp) {
    engine.fold(u64::try_from(node).unwrap_or(u64::MAX));
    engine.fold(op.id.seq);
    if let FileOp::Write { at, .. } | FileOp::WriteMany { at, .. } = &op.op {
        engine.fold(*at);
        let slices = op.op.parts().iter().flat_map(WriteData::slices);
        slices.for_each(|bytes| engine.fold_bytes(bytes));
    }
}

pub(super) const fn decisive_of(event: &Event) -> Option<Decisive> {
    match event {
        Event::Ready => Some(Decisive::Ready),
        Event::LogOpened { .. } => Some(Decisive::LogOpened),
        Event::TailTruncated { .. } => Some(Decisive::TailTruncated),
        Event::SegmentRolled { .. } => Some(Decisive::SegmentRolled),
        Event::HighWatermark { .. } => Some(Decisive::HighWatermark),
        Event::LogStartMoved { .. } => Some(Decisive::LogStartMoved),
        Event::BecameLeader { .. } => Some(Decisive::BecameLeader),
        Event::BecameFollower { .. } => Some(Decisive::BecameFollower),
        Event::LogDiverged { .. } => Some(Decisive::LogDiverged),
        Event::IsrProposed { .. } => Some(Decisive::IsrProposed),
        Event::PartitionChanged { .. } => Some(Decisive::PartitionChanged),
        Event::BecameController { .. } => Some(Decisive::BecameController),
        _ => None,
    }
}

pub(super) const fn name_of(event: &Event) -> &'static str {
    match event {
        Event::Ready => "ready",
        Event::LogOpened { .. } => "log-opened",
        Event::TailTruncated { .. } => "tail-cut",
        Event::IndexRebuilt { .. } => "index-rebuilt",
        Event::PartitionOffline { .. } => "partition-offline",
        Event::TransactionTimedOut { .. } => "transaction-timed-out",
        Event::TransactionalIdExpired { .. } => "transactional-id-expired",
        Event::TransactionRejected { .. } => "transaction-rejected",
        Event::CoordinatorWanted { .. } => "coordinator-wanted",
        Event::ConfigWithoutEffect { .. } => "config-without-effect",
        Event::FlushIntervalElapsed(_) => "flush-by-time",
        Event::DiskFull { .. } => "disk-full",
        Event::ReplicaSetAside { .. } => "replica-set-aside",
        Event::StaleReplicaReplaced { .. } => "stale-replica-replaced",
        Event::ScrubFailed { .. } => "scrub-failed",
        Event::ScrubCompleted { .. } => "scrub-completed",
        Event::FileCorrupt { .. } => "file-corrupt",
        Event::JournalReplayed { bytes: 1.., .. } => "journal-replayed",
        Event::NodeDown { .. } => "node-down",
        Event::DiskStalled { .. } => "disk-stalled",
        Event::RemoteStorageFailed { .. } => "remote-storage-failed",
        Event::RemoteStorageRecovered => "remote-storage-recovered",
        Event::CoordinatorLoaded { .. } => "coordinator-loaded",
        Event::GroupAssigned { .. } => "group-assigned",
        Event::DiskRecovered => "disk-recovered",
        Event::DirectorySetAside { .. } => "folder-put-aside",
        Event::SegmentRolled { .. } => "segment-rolled",
        Event::LogCompacted { .. } => "log-compacted",
        Event::CompactionFailed { .. } => "compaction-failed",
        Event::LogStartMoved { .. } => "log-start-moved",
        Event::BecameLeader { .. } => "became-leader",
        Event::BecameFollower { .. } => "became-follower",
        Event::LogDiverged { .. } => "log-diverged",
        Event::IsrProposed { .. } => "isr-proposed",
        Event::IsrRejected { .. } => "isr-refused",
        Event::BecameController { .. } => "became-controller",
        Event::VotersChanged { .. } => "voters-changed",
        Event::PartitionChanged { .. } => "partition-changed",
        Event::LeaderElectedUncleanly { .. } => "leader-elected-uncleanly",
        Event::HighWatermark { .. } => "high-watermark",
        Event::LogDirFailed { .. } => "log-dir-failed",
        Event::FutureTimestamp { .. } => "future-timestamp",
        Event::ConnectionRefused { .. } => "connection-refused",
        Event::CleanShutdown { .. } => "clean-shutdown",
        Event::Fatal { .. } => "fatal",
        _ => "other",
    }
}
