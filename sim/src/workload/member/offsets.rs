//! OffsetCommit and OffsetFetch messages.

use bytes::Bytes;
use seedlog_core::protocol::messages::{
    OffsetCommitRequestData, OffsetFetchRequestData,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::{
        OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    },
};

use super::{
    Failure, check,
    profile::{Identity, Profile},
};
use crate::{application::Offsets, group::Protocol, workload::wire};

pub(super) fn commit_request(
    profile: &Profile,
    identity: &Identity,
    offsets: &Offsets,
) -> OffsetCommitRequestData {
    let topics = profile.topics().map(|(name, targets)| {
        let partitions = targets.iter().filter_map(|target| {
            Some(OffsetCommitRequestPartition {
                partition_index: target.partition,
                committed_offset: *offsets.get(&target.partition_ref)?,
                ..Default::default()
            })
        });
        OffsetCommitRequestTopic {
            name,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    OffsetCommitRequestData {
        group_id: profile.group.clone(),
        generation_id_or_member_epoch: identity.epoch,
        member_id: identity.member_id.clone(),
        group_instance_id: profile.instance.clone(),
        topics: topics
            .filter(|topic| !topic.partitions.is_empty())
            .collect(),
        ..Default::default()
    }
}

pub(super) fn read_commit(profile: &Profile, bytes: &Bytes) -> Result<(), Failure> {
    let response = wire::decode::<OffsetCommitRequestData>(profile.versions.commit, bytes)?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| check(partition.error_code))
}

/// Requests all subscribed partitions, so that members check each other's commits.
pub(super) fn fetch_request(profile: &Profile, identity: &Identity) -> OffsetFetchRequestData {
    let (group_id, partition_refs) = (profile.group.clone(), profile.partition_refs().collect());
    let topics = profile.by_topic(&partition_refs);
    if profile.versions.fetch < 8 {
        let topics = topics.map(|(name, _, partition_indexes)| OffsetFetchRequestTopic {
            name,
            partition_indexes,
            ..Default::default()
        });
        return OffsetFetchRequestData {
            group_id,
            topics: Some(topics.collect()),
            ..Default::default()
        };
    }
    let topics = topics.map(|(name, _, partition_indexes)| OffsetFetchRequestTopics {
        name,
        partition_indexes,
        ..Default::default()
    });
    let mut group = OffsetFetchRequestGroup {
        group_id,
        topics: Some(topics.collect()),
        ..Default::default()
    };
    if profile.protocol == Protocol::Consumer {
        (group.member_id, group.member_epoch) = (Some(identity.member_id.clone()), identity.epoch);
    }
    OffsetFetchRequestData {
        groups: vec![group],
        ..Default::default()
    }
}

pub(super) fn read_fetch(profile: &Profile, bytes: &Bytes) -> Result<Offsets, Failure> {
    let response = wire::decode::<OffsetFetchRequestData>(profile.versions.fetch, bytes)?;
    let mut offsets = Offsets::new();
    check(response.error_code)?;
    for topic in &response.topics {
        for partition in &topic.partitions {
            check(partition.error_code)?;
            offsets.insert(
                profile.partition_ref(&topic.name, partition.partition_index)?,
                partition.committed_offset,
            );
        }
    }
    for group in &response.groups {
        check(group.error_code)?;
        for topic in &group.topics {
            for partition in &topic.partitions {
                check(partition.error_code)?;
                offsets.insert(
                    profile.partition_ref(&topic.name, partition.partition_index)?,
                    partition.committed_offset,
                );
            }
        }
    }
    if offsets.len() != profile.partition_refs().count() {
        return Err(format!("OffsetFetch response lacks partitions: {offsets:?}").into());
    }
    Ok(offsets)
}
