//! The coordinator messages that both the group consumer and the admin client use.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    Address, ApiError, RequestError,
    network::{Network, Peer},
    request::{check, wire},
};
use crate::{
    ids::{NodeId, Offset, TopicName, TopicPartition},
    protocol::{
        ApiKey, ErrorCode, KafkaString, consumer,
        messages::{
            FindCoordinatorRequestData, FindCoordinatorResponseData, OffsetCommitRequestData,
            OffsetCommitResponseData, OffsetFetchRequestData, OffsetFetchResponseData,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
            offset_fetch_request::{
                OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
            },
        },
    },
    time::Instant,
};

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// Returns whether an error means that the coordinator must be looked up again.
pub(super) const fn is_coordinator_lost(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
    )
}

#[derive(Clone, Copy, Debug)]
pub(super) enum KeyType {
    Group,
    Transaction,
}

pub(super) fn find_coordinator<T>(
    network: &mut Network<T>,
    now: Instant,
    peer: Peer,
    tag: T,
    group: &str,
) -> Result<(), RequestError> {
    find_coordinator_of(network, now, peer, tag, (KeyType::Group, group))
}

pub(super) fn find_coordinator_of<T>(
    network: &mut Network<T>,
    now: Instant,
    peer: Peer,
    tag: T,
    (key_type, key): (KeyType, &str),
) -> Result<(), RequestError> {
    let (code, api) = match key_type {
        KeyType::Group => (0, ApiKey::JoinGroup),
        KeyType::Transaction => (1, ApiKey::EndTxn),
    };
    // A broker without such a coordinator would return COORDINATOR_NOT_AVAILABLE forever.
    if network.version(peer, api, i16::MAX).is_none() {
        return Err(RequestError::Unsupported(api));
    }
    if i16::try_from(key.len()).is_err() {
        return Err(RequestError::Unencodable(ApiKey::FindCoordinator));
    }
    network.request(now, peer, tag, |version| {
        let request = FindCoordinatorRequestData::default().with_key_type(code);
        if version >= 4 {
            request.with_coordinator_keys(vec![wire(key)])
        } else {
            request.with_key(wire(key))
        }
    })
}

pub fn coordinator(response: &FindCoordinatorResponseData) -> Result<(NodeId, Address), ApiError> {
    check(response.error_code, response.error_message.as_ref())?;
    let (id, host, port) = match response.coordinators.first() {
        Some(found) => {
            check(found.error_code, found.error_message.as_ref())?;
            (found.node_id, &found.host, found.port)
        }
        None => (response.node_id, &response.host, response.port),
    };
    let port = u16::try_from(port)
        .ok()
        .filter(|port| *port != 0)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok((NodeId(id), Address::new(host.as_str(), port)))
}

/// Builds a commit from outside the group; a member adds its id and generation.
pub(super) fn commit_offsets(group: &str, offsets: &Offsets) -> OffsetCommitRequestData {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, offset) in offsets {
        topics
            .entry(partition.topic.as_str())
            .or_default()
            .push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: *offset,
                committed_metadata: Some(KafkaString::default()),
                ..Default::default()
            });
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| OffsetCommitRequestTopic {
            name: wire(name),
            partitions,
            ..Default::default()
        });
    OffsetCommitRequestData {
        group_id: wire(group),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Returns the error code of each of `offsets`, or the coordinator error after which the whole commit is retried.
pub(super) fn commit_results(
    offsets: &Offsets,
    response: &OffsetCommitResponseData,
) -> Result<BTreeMap<TopicPartition, ErrorCode>, ApiError> {
    let mut results: BTreeMap<TopicPartition, ErrorCode> = offsets
        .keys()
        .map(|partition| (partition.clone(), ErrorCode::UnknownServerError))
        .collect();
    for topic in &response.topics {
        let name = TopicName::new(topic.name.as_str());
        for row in &topic.partitions {
            let code =
                ErrorCode::from_code(row.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if is_coordinator_lost(code) || code == ErrorCode::CoordinatorLoadInProgress {
                return Err(code.into());
            }
            if let Some(result) = results.get_mut(&partition(&name, row.partition_index)) {
                *result = code;
            }
        }
    }
    Ok(results)
}

/// Builds a member's request for the stable offsets of its `partitions`, or with `None` a request for all offsets.
pub fn fetch_offsets(
    version: i16,
    group: &str,
    partitions: Option<&BTreeSet<TopicPartition>>,
) -> OffsetFetchRequestData {
    let request =
        OffsetFetchRequestData::default().with_require_stable(version >= 7 && partitions.is_some());
    let topics = partitions.map(by_topic);
    if version < 8 {
        let topic = |(name, partition_indexes)| OffsetFetchRequestTopic {
            name,
            partition_indexes,
            ..Default::default()
        };
        return request
            .with_group_id(wire(group))
            .with_topics(topics.map(|topics| topics.map(topic).collect()));
    }
    let topic = |(name, partition_indexes)| OffsetFetchRequestTopics {
        name,
        partition_indexes,
        ..Default::default()
    };
    request.with_groups(vec![OffsetFetchRequestGroup {
        group_id: wire(group),
        topics: topics.map(|topics| topics.map(topic).collect()),
        ..Default::default()
    }])
}

/// Returns the offsets in a response; a partition without a commit has -1.
pub(super) fn fetched_offsets(response: &OffsetFetchResponseData) -> Result<Offsets, ApiError> {
    let mut offsets = Offsets::new();
    // The single-group and the batched form have distinct types with the same fields.
    macro_rules! collect {
        ($group:expr) => {
            check($group.error_code, None)?;
            for topic in &$group.topics {
                let name = TopicName::new(topic.name.as_str());
                for row in &topic.partitions {
                    check(row.error_code, None)?;
                    offsets.insert(partition(&name, row.partition_index), row.committed_offset);
                }
            }
        };
    }
    collect!(response);
    if let Some(group) = response.groups.first() {
        collect!(group);
    }
    Ok(offsets)
}

/// Decodes a consumer protocol assignment. A member that the leader left out receives no bytes.
pub(super) fn assigned_partitions(bytes: &Bytes) -> Option<BTreeSet<TopicPartition>> {
    if bytes.is_empty() {
        return Some(BTreeSet::new());
    }
    let (_, assignment) = consumer::decode_assignment(bytes).ok()?;
    Some(
        assignment
            .assigned_partitions
            .iter()
            .flat_map(|row| partitions(&row.topic, &row.partitions))
            .collect(),
    )
}

pub(super) fn by_topic(
    partitions: &BTreeSet<TopicPartition>,
) -> impl Iterator<Item = (KafkaString, Vec<i32>)> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(partition.topic.as_str())
            .or_default()
            .push(partition.partition);
    }
    topics
        .into_iter()
        .map(|(name, indexes)| (wire(name), indexes))
}

pub(super) fn partitions(
    topic: &KafkaString,
    indexes: &[i32],
) -> impl Iterator<Item = TopicPartition> {
    let name = TopicName::new(topic.as_str());
    indexes.iter().map(move |index| partition(&name, *index))
}

pub(super) fn partition(topic: &TopicName, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: topic.clone(),
        partition,
    }
}
