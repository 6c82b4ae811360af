//! DescribeLogDirs: the size of each replica on this broker.

use super::{Call, Frontend, Services, metadata::text};
use crate::{
    protocol::{
        messages::{
            DescribeLogDirsRequestData, DescribeLogDirsResponseData,
            describe_log_dirs_response::{
                DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
            },
        },
        private::Carrier,
    },
    replication::{Partitions, SlotId, Tiers},
    sorted::{SortedMap, SortedSet},
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct VolumeSize {
    pub(crate) total_bytes: u64,
    pub(crate) usable_bytes: u64,
}

/// Returns the local replicas that a request names; null names all.
pub(super) fn slots(
    partitions: &Partitions,
    request: &DescribeLogDirsRequestData,
) -> SortedSet<SlotId> {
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

/// Responds once the logs are open. Offline replicas are left out.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &DescribeLogDirsRequestData,
) {
    let mut topics: SortedMap<&str, Vec<DescribeLogDirsPartition>> = SortedMap::new();
    let replicas = slots(services.partitions, request)
        .into_iter()
        .filter_map(|slot| services.partitions.get(slot));
    for replica in replicas.filter(|replica| replica.log().is_open()) {
        let (name, log) = (replica.name(), replica.log());
        let mut partition = DescribeLogDirsPartition::default()
            .with_partition_index(name.partition)
            .with_partition_size(log.size_bytes().cast_signed())
            .with_offset_lag((replica.high_watermark() - log.end()).max(0));
        // Earlier versions have no tagged fields.
        if let Some(remote) = Tiers::of(replica).status().filter(|_| call.version >= 2) {
            partition.set_payload(&remote);
        }
        topics
            .entry(name.topic.as_str())
            .or_default()
            .push(partition);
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
    frontend.respond(
        services,
        call,
        DescribeLogDirsResponseData::default().with_results(vec![result]),
    );
}

pub(super) fn path(services: &Services<'_>) -> String {
    let layers = services.cluster.layers();
    ["log.dirs", "log.dir"]
        .iter()
        .find_map(|name| layers.broker_value(name).text)
        .unwrap_or_default()
}
