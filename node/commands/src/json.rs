//! The documents that `--json` prints. Fields are only ever added; an unknown value is null.

use std::{fmt::Display, io};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use seedlog_core::{
    client::{
        BrokerFeatures, BrokerStatus, ConfigEntry, MemberDescription, PartitionMetadata,
        QuorumReplica, QuorumStatus, TopicMetadata,
    },
    ids::{NodeId, TopicName},
};
use seedlog_server::logging::is_unprintable;
use serde_json::{Map, Value, json};

use super::output;

pub fn print(document: impl Into<Value>) -> io::Result<()> {
    output::print(line(&document.into()))
}

/// Characters that JSON allows raw but terminals interpret are escaped too.
pub(crate) fn line(document: &impl Display) -> String {
    let mut line = String::new();
    for character in document.to_string().chars() {
        if is_unprintable(character) {
            line += &format!("\\u{:04x}", u32::from(character));
        } else {
            line.push(character);
        }
    }
    line
}

/// A key or value: a string if it is UTF-8, else `{"base64": ...}`.
pub(crate) fn bytes(bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => Value::Null,
        Some((_, Ok(text))) => text.into(),
        Some((bytes, Err(_))) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}

pub(crate) fn header(key: &[u8], value: Option<&[u8]>) -> Value {
    json!({ "key": bytes(Some(key)), "value": bytes(value) })
}

pub(crate) fn topic(name: &TopicName, topic: &TopicMetadata) -> Value {
    json!({
        "topic": name.as_str(),
        "id": topic.id.to_string(),
        "internal": topic.is_internal,
        "partition_count": topic.partitions.len(),
        "replication_factor": topic.partitions.get(&0).map(|first| first.replicas.len()),
    })
}

pub(crate) fn described_topic(
    name: &TopicName,
    metadata: &TopicMetadata,
    configs: Option<&Vec<ConfigEntry>>,
) -> Value {
    let own = configs.map(|entries| {
        let own = entries
            .iter()
            .filter(|entry| entry.source == ConfigEntry::TOPIC);
        own.map(|entry| (entry.name.clone(), json!(entry.value)))
            .collect::<Map<_, _>>()
    });
    let mut document = topic(name, metadata);
    document["configs"] = own.into();
    document["partitions"] = metadata
        .partitions
        .iter()
        .map(|(index, metadata)| partition(*index, metadata))
        .collect();
    document
}

pub(crate) fn partition(index: i32, partition: &PartitionMetadata) -> Value {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Value>();
    json!({
        "partition": index,
        "leader": partition.leader.map(|leader| leader.0),
        "replicas": ids(&partition.replicas),
        "isr": ids(&partition.isr),
        "offline_replicas": ids(&partition.offline),
    })
}

pub(crate) fn broker(broker: &BrokerStatus) -> Value {
    json!({
        "id": broker.id.0,
        "address": broker.address.to_string(),
        "rack": broker.rack,
        "fenced": broker.is_fenced,
    })
}

pub(crate) fn quorum(quorum: &QuorumStatus) -> Value {
    let leader_end = quorum.voters.iter().map(|voter| voter.log_end).max();
    let replica = |replica: &QuorumReplica| {
        let end = Some(replica.log_end).filter(|end| *end >= 0);
        json!({
            "id": replica.id.0,
            "directory_id": replica.directory.to_string(),
            "log_end_offset": end,
            "lag": leader_end.zip(end).map(|(leader, end)| leader.saturating_sub(end)),
            "last_fetch_ms": replica.last_fetch.map(|time| time.as_millis()),
        })
    };
    json!({
        "leader": quorum.leader.0,
        "epoch": quorum.leader_epoch.0,
        "high_watermark": quorum.high_watermark,
        "voters": quorum.voters.iter().map(replica).collect::<Value>(),
        "observers": quorum.observers.iter().map(replica).collect::<Value>(),
    })
}

pub(crate) fn member(member: &MemberDescription) -> Value {
    let assignment = member
        .partitions
        .iter()
        .map(|name| json!({ "topic": name.topic.as_str(), "partition": name.partition }));
    json!({
        "member_id": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "host": member.host,
        "assignment": assignment.collect::<Value>(),
    })
}

pub(crate) fn features((broker, features): (&NodeId, &BrokerFeatures)) -> Value {
    let levels = features.supported.iter().map(|(name, range)| {
        let finalized = features.finalized.get(name);
        (
            name.clone(),
            json!({ "min": range.min, "max": range.max, "finalized": finalized }),
        )
    });
    json!({ "broker": broker.0, "features": levels.collect::<Map<_, _>>() })
}
