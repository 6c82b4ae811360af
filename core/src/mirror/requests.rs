//! Builds the requests about a source's partitions, and reads the offsets in the responses.

use std::collections::BTreeMap;

use super::{Host, feed::Feed};
use crate::{
    client::source::SourceResponse,
    ids::{Epoch, Offset, TopicName, TopicPartition},
    protocol::{
        KafkaString,
        messages::{
            FetchRequestData, ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic,
            OffsetForLeaderEpochRequestData, OffsetForLeaderPartition, OffsetForLeaderTopic,
            wire::fetch_request::{FetchPartition, FetchTopic},
        },
        text,
    },
};

pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
/// A longer name is that of no topic, and would be slow to compare for each of its partitions.
pub(super) const NAME_BYTES_MAX: usize = 249;
const CONSUMER: i32 = -1;
const PARTITION_BYTES_MAX: i32 = 4 << 20;

/// An offset or an error code for each partition.
pub(super) type ListedOffsets = BTreeMap<TopicPartition, Result<Offset, i16>>;

fn by_topic<'a, T>(
    rows: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> impl Iterator<Item = (KafkaString, Vec<T>)> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (name, row) in rows {
        topics.entry(name.topic.as_str()).or_default().push(row);
    }
    topics.into_iter().map(|(name, rows)| (text(name), rows))
}

pub(super) fn list_offsets<'a>(
    partitions: impl Iterator<Item = (&'a TopicPartition, Epoch)>,
    timestamp: i64,
) -> ListOffsetsRequestData {
    let rows = partitions.map(|(name, epoch)| {
        (
            name,
            ListOffsetsPartition {
                partition_index: name.partition,
                current_leader_epoch: epoch.0,
                timestamp,
                ..Default::default()
            },
        )
    });
    let topics = by_topic(rows).map(|(name, partitions)| ListOffsetsTopic {
        name,
        partitions,
        ..Default::default()
    });
    ListOffsetsRequestData {
        replica_id: CONSUMER,
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(super) fn epoch_ends(host: &Host<'_, '_>, feeds: &[&Feed]) -> OffsetForLeaderEpochRequestData {
    let rows = feeds.iter().map(|feed| {
        let row = OffsetForLeaderPartition {
            partition: feed.name().partition,
            current_leader_epoch: feed.source_epoch().0,
            leader_epoch: feed.last_epoch(host).map_or(-1, |epoch| epoch.0),
            ..Default::default()
        };
        (feed.name(), row)
    });
    let topics = by_topic(rows).map(|(topic, partitions)| OffsetForLeaderTopic {
        topic,
        partitions,
        ..Default::default()
    });
    OffsetForLeaderEpochRequestData {
        replica_id: CONSUMER,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Reads uncommitted records: the other isolation level withholds commit markers behind an open transaction.
pub(super) fn fetch(
    host: &Host<'_, '_>,
    feeds: &[&Feed],
    max_wait_ms: i32,
    bytes: usize,
) -> FetchRequestData {
    let partition = |feed: &&Feed| FetchPartition {
        partition: feed.name().partition,
        current_leader_epoch: feed.source_epoch().0,
        fetch_offset: feed.fetch_offset(host),
        partition_max_bytes: PARTITION_BYTES_MAX,
        ..Default::default()
    };
    let topics = feeds
        .chunk_by(|one, next| one.name().topic == next.name().topic)
        .map(|run| FetchTopic {
            topic: text(run[0].name().topic.as_str()),
            topic_id: run[0].source_id().into(),
            partitions: run.iter().map(partition).collect(),
            ..Default::default()
        });
    FetchRequestData {
        replica_id: CONSUMER,
        max_wait_ms,
        min_bytes: 1,
        max_bytes: bytes.try_into().unwrap_or(i32::MAX),
        session_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Asks for one batch, which a broker sends whole if it is the first in the response.
pub(super) fn fetch_one(name: &TopicPartition, offset: Offset) -> FetchRequestData {
    let partition = FetchPartition {
        partition: name.partition,
        current_leader_epoch: -1,
        fetch_offset: offset,
        partition_max_bytes: 1,
        ..Default::default()
    };
    FetchRequestData {
        replica_id: CONSUMER,
        max_bytes: 1,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: text(name.topic.as_str()),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn results(topic: &KafkaString, rows: impl Iterator<Item = (i32, i16, Offset)>) -> ListedOffsets {
    if topic.len() > NAME_BYTES_MAX {
        return ListedOffsets::new();
    }
    let topic = TopicName::new(topic.as_str());
    ListedOffsets::from_iter(rows.map(|(partition, code, offset)| {
        (
            TopicPartition {
                topic: topic.clone(),
                partition,
            },
            if code == 0 { Ok(offset) } else { Err(code) },
        )
    }))
}

pub(super) fn listed_offsets(response: &SourceResponse) -> Option<ListedOffsets> {
    let topics = response.decode::<ListOffsetsRequestData>()?.topics;
    let rows = topics.iter().flat_map(|topic| {
        results(
            &topic.name,
            topic
                .partitions
                .iter()
                .map(|row| (row.partition_index, row.error_code, row.offset)),
        )
    });
    Some(rows.collect())
}

pub(super) fn ended_epochs(response: &SourceResponse) -> Option<ListedOffsets> {
    let topics = response.decode::<OffsetForLeaderEpochRequestData>()?.topics;
    let rows = topics.iter().flat_map(|topic| {
        results(
            &topic.topic,
            topic
                .partitions
                .iter()
                .map(|row| (row.partition, row.error_code, row.end_offset)),
        )
    });
    Some(rows.collect())
}
