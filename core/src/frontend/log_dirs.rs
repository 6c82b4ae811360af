//! DescribeLogDirs: the size of each replica on this broker.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Frontend, Services, metadata::text};
use crate::{
    config::broker_keys,
    controller::image::published::is_cordoned,
    ids::ConnectionId,
    logdir::{ClosedSize, ClosedSizes},
    protocol::{
        messages::{
            DescribeLogDirsRequestData, DescribeLogDirsResponseData,
            describe_log_dirs_response::{
                DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
            },
        },
        private::{Carrier, UsageQuery},
    },
    replication::{Partition, PartitionState, Partitions, SlotId, Tiers},
    time::Instant,
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct VolumeSize {
    pub(crate) total_bytes: u64,
    pub(crate) usable_bytes: u64,
}

/// The requests that wait for the sizes of closed logs: one of a connection at most.
#[derive(Debug, Default)]
pub(super) struct PendingDescriptions {
    waiting: BTreeMap<ConnectionId, (Call, DescribeLogDirsRequestData)>,
    /// Their sizes are known. Each response may list every partition, so a turn builds only one.
    ready: BTreeMap<ConnectionId, (Call, DescribeLogDirsRequestData)>,
}

impl PendingDescriptions {
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.ready.is_empty()).then_some(Instant::ORIGIN)
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.waiting.remove(&connection);
        self.ready.remove(&connection);
    }
}

impl Frontend {
    pub(crate) fn on_sizes_known(&mut self, services: &mut Services<'_>) {
        let waiting = std::mem::take(&mut self.log_dirs.waiting);
        self.log_dirs.ready.extend(waiting);
        resume_next(self, services);
    }
}

pub(super) fn resume_next(frontend: &mut Frontend, services: &mut Services<'_>) {
    if let Some((_, (call, request))) = frontend.log_dirs.ready.pop_first() {
        execute(frontend, services, call, request);
    }
}

/// Returns the logs whose description needs more than their size on disk: a recovery may truncate one, and the upload lag of a
/// tiered one depends on its offsets.
pub(super) fn slots_to_open(
    partitions: &Partitions,
    request: &DescribeLogDirsRequestData,
) -> BTreeSet<SlotId> {
    let must_open =
        |it: &Partition| it.state() == PartitionState::Opening || Tiers::of(it).is_tiered();
    let mut slots = slots(partitions, request);
    slots.retain(|slot| partitions.get(*slot).is_some_and(must_open));
    slots
}

/// Returns the local replicas that a request names; null names all.
fn slots(partitions: &Partitions, request: &DescribeLogDirsRequestData) -> BTreeSet<SlotId> {
    let Some(topics) = &request.topics else {
        return partitions.iter().map(|(slot, _)| slot).collect();
    };
    topics
        .iter()
        .flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.filter_map(|index| partitions.slot(topic.topic.as_str(), *index))
        })
        .collect()
}

/// Responds once all sizes are known. Offline replicas are left out, but corruption is only found when a log opens.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: DescribeLogDirsRequestData,
) {
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    let mut must_wait = false;
    for slot in slots(services.partitions, &request) {
        let size = replica_size(services.partitions, services.closed_sizes, slot);
        must_wait |= size == ClosedSize::Pending;
        let (ClosedSize::Known(size), Some(replica)) = (size, services.partitions.get(slot)) else {
            continue;
        };
        let (name, log) = (replica.name(), replica.log());

        let lag = log.is_open().then(|| replica.high_watermark() - log.end());
        let mut partition = DescribeLogDirsPartition::default()
            .with_partition_index(name.partition)
            .with_partition_size(size.cast_signed())
            .with_offset_lag(lag.unwrap_or(0).max(0));
        // Earlier versions have no tagged fields.
        if let Some(remote) = Tiers::of(replica).status().filter(|_| call.version >= 2) {
            partition.set_payload(&remote);
        }
        topics
            .entry(name.topic.as_str())
            .or_default()
            .push(partition);
    }
    if must_wait {
        let waiting = &mut frontend.log_dirs.waiting;
        waiting.insert(call.token.connection, (call, request));
        return;
    }

    let topics = topics.into_iter().map(|(name, partitions)| {
        DescribeLogDirsTopic::default()
            .with_name(text(name))
            .with_partitions(partitions)
    });
    let mut result = DescribeLogDirsResult::default()
        .with_log_dir(path(services).into())
        .with_topics(topics.collect());
    if let Some(volume) = frontend.volume.filter(|_| call.version >= 4) {
        result.total_bytes = i64::try_from(volume.total_bytes).unwrap_or(i64::MAX);
        result.usable_bytes = i64::try_from(volume.usable_bytes).unwrap_or(i64::MAX);
    }
    let cluster = &services.cluster;
    result.is_cordoned = call.version >= 5 && is_cordoned(cluster.image(), cluster.node_id());

    let usage =
        (request.has_payload::<UsageQuery>()).then(|| frontend.usage.report(services.now.instant));
    let response = DescribeLogDirsResponseData::default()
        .with_results(vec![result])
        .with_optional_payload(usage.as_ref());
    frontend.respond(services, call, response);
}

/// Returns the size of a replica's local log. A free slot and an offline replica count as unreadable.
pub(crate) fn replica_size(
    partitions: &Partitions,
    closed_sizes: &mut ClosedSizes<SlotId>,
    slot: SlotId,
) -> ClosedSize {
    let Some(replica) = partitions.get(slot) else {
        return ClosedSize::Unreadable;
    };
    match replica.state() {
        PartitionState::Open => ClosedSize::Known(replica.log().size_bytes()),
        PartitionState::Offline(_) | PartitionState::Deleted => ClosedSize::Unreadable,
        _ if replica.log().is_uncreated() => ClosedSize::Known(0),
        _ => closed_sizes.find(slot, replica.log().dir()),
    }
}

pub(super) fn path(services: &Services<'_>) -> String {
    let layers = services.cluster.layers();
    layers
        .get(broker_keys::LOG_DIRS)
        .or_else(|| layers.get(broker_keys::LOG_DIR))
        .unwrap_or_default()
}
