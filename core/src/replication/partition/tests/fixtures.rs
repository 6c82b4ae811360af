//! Builds the settings, assignments, batches and responses of these tests.

use std::{ops::Range, sync::Arc};

use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord, ProduceRules},
    capacity::Capacity,
    config::{
        LogConfig,
        tiering::{TierConfig, TierLimit},
    },
    controller::records::RemoteSegmentV1,
    ids::{Epoch, NodeId, Offset, Uuid},
    log::{mirroring::MirrorHistory, sequenced_batch},
    planted::PlantedSet,
    protocol::ErrorCode,
    remote::tests::index,
    replication::{
        EpochEnd, FetchedPartition, FlushPolicy, KnownBroker, KnownBrokers, LeaderAssignment,
        TopicSettings,
    },
    storage::{FilePath, LogDirId, Owner},
    time::Instant,
};

pub(super) const LOCAL: NodeId = NodeId(1);
pub(super) const EPOCH: i32 = 5;
pub(super) const BROKER_EPOCH: i64 = 7;
pub(super) const TOPIC_ID: Uuid = Uuid([7; 16]);
pub(super) const FLUSHER: Owner = Owner(2);
pub(super) const FIRST_SEGMENT: &str = "orders-0/00000000000000000000.log";
/// The default of `replica.fetch.backoff.ms`.
pub(super) const BACKOFF_MS: u64 = 1_000;

pub(super) fn at(ms: u64) -> Instant {
    Instant::ORIGIN.plus_millis(ms)
}

pub(super) fn root() -> FilePath {
    FilePath::root(LogDirId(0))
}

pub(super) fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

pub(super) fn settings(flush_policy: FlushPolicy) -> TopicSettings {
    TopicSettings {
        log: Arc::new(LogConfig {
            file_delete_delay_ms: 100,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            ..LogConfig::default()
        }),
        produce_rules: ProduceRules::default(),
        flush_policy,
        min_insync_replicas: 2,
    }
}

/// Brokers 1 to 3 are the replicas, and 1 is the local one. A leader of 0 is none.
pub(super) fn assignment(leader: i32, isr: &[i32]) -> LeaderAssignment {
    LeaderAssignment {
        epoch: Epoch(EPOCH),
        partition_epoch: 10,
        leader: (leader > 0).then_some(NodeId(leader)),
        local: LOCAL,
        replicas: nodes(&[1, 2, 3]),
        adding: 0,
        isr: nodes(isr),
    }
}

/// Returns a batch whose records all have one key.
pub(super) fn batch(count: usize, value_bytes: usize) -> Batch {
    let (mut builder, value) = (BatchBuilder::new(Compression::None), vec![7; value_bytes]);
    for _ in 0..count {
        let record = NewRecord::new(1_000, Some(b"key"), Some(&value));
        builder.append(&record).unwrap();
    }
    builder.build_batch().unwrap()
}

pub(super) fn placed(mut batch: Batch, offset: Offset, epoch: i32) -> Batch {
    assert!(batch.assign(offset, Epoch(epoch)));
    batch
}

pub(super) fn fetched(batches: &[Batch], high_watermark: Offset) -> FetchedPartition {
    let bytes = Vec::from_iter(batches.iter().map(Batch::to_bytes));
    FetchedPartition {
        records: bytes.concat().into(),
        high_watermark,
        ..FetchedPartition::default()
    }
}

/// Returns a response with one record in each of these epochs.
pub(super) fn records(from: Offset, epochs: &[i32], high_watermark: Offset) -> FetchedPartition {
    let batches = (from..).zip(epochs);
    let batches = batches.map(|(offset, epoch)| placed(batch(1, 5), offset, *epoch));
    fetched(&Vec::from_iter(batches), high_watermark)
}

pub(super) fn diverging(epoch: i32, end_offset: Offset, log_start: Offset) -> FetchedPartition {
    let epoch = Epoch(epoch);
    FetchedPartition {
        diverging: Some(EpochEnd { epoch, end_offset }),
        log_start,
        ..FetchedPartition::default()
    }
}

pub(super) fn failed(error: ErrorCode) -> FetchedPartition {
    FetchedPartition {
        error,
        ..FetchedPartition::default()
    }
}

/// Returns a remote segment of 100 bytes.
pub(super) fn segment(offsets: Range<Offset>, epoch: i32) -> RemoteSegmentV1 {
    RemoteSegmentV1 {
        epoch: Epoch(epoch),
        ..index(offsets, EPOCH, 1).segment
    }
}

pub(super) fn brokers() -> KnownBrokers {
    let known = KnownBroker {
        epoch: BROKER_EPOCH,
        is_active: true,
    };
    (1..=4).map(|id| (NodeId(id), known)).collect()
}

pub(super) const fn tier_config(uploads: bool) -> TierConfig {
    let limit = TierLimit {
        total: None,
        local: None,
    };
    TierConfig {
        is_copy_disabled: !uploads,
        ms: limit,
        bytes: limit,
    }
}

/// Broker 1 leads, and is the only replica.
pub(super) fn unreplicated() -> LeaderAssignment {
    LeaderAssignment {
        replicas: vec![LOCAL],
        ..assignment(1, &[1])
    }
}

/// Returns a batch of one record. Its size is exact from 140 to 8,200 bytes.
pub(super) fn batch_of(bytes: usize) -> Batch {
    batch(1, bytes - 73)
}

/// Returns the first batch of an idempotent producer, with two records.
pub(super) fn idempotent_batch() -> Batch {
    Batch::split(&sequenced_batch(9, 0, 0, 2)).unwrap()
}

/// The partition is a mirror until the next leader epoch.
pub(super) const fn mirror_history() -> MirrorHistory {
    MirrorHistory {
        first_epoch: Epoch(3),
        cutover_epoch: Epoch(EPOCH + 1),
        cutover_offset: None,
        start: 0,
        source_epochs: Vec::new(),
    }
}

pub(super) fn smallest(capacity: Capacity) -> PlantedSet {
    capacity.shrunk(PlantedSet::NONE, 1)
}
