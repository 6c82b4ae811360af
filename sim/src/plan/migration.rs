//! Reads a fault of a plan without a version, as releases up to 0.4.0 saved it. Such a plan counts nodes from 0, and has other names.

use super::node_ids::NODE_MEMBERS;
use serde_json::{Value, json};

const MEMBERS: [(&str, &str); 5] = [
    ("Cut", "NetworkPartition"),
    ("Damage", "CorruptOffline"),
    ("cut", "blocked"),
    ("damage", "corruption"),
    ("place", "partition_ref"),
];

/// The member, and its old and new value.
const VALUES: [(&str, &str, &str); 4] = [
    ("damage", "Cut", "Truncate"),
    // The capacity that took its place.
    ("name", "VerifiedSpans", "HeaderReadBytes"),
    ("event", "Answered", "Responded"),
    ("event", "TailCut", "TailTruncated"),
];

/// Two aims were leaders of partitions that no scenario has.
const AIMS: [(u32, &str); 2] = [(u32::MAX, "SchemaRegistry"), (u32::MAX - 1, "Mirror")];

pub(super) fn from_version_1(value: Value) -> Value {
    if let Some((_, aim)) = AIMS
        .iter()
        .find(|(place, _)| value == json!({"Leader": {"place": place}}))
    {
        return json!(aim);
    }

    match value {
        Value::Array(items) => items.into_iter().map(from_version_1).collect(),
        Value::Object(members) => members.into_iter().map(member).collect(),
        other => other,
    }
}

fn member((name, value): (String, Value)) -> (String, Value) {
    let value = if NODE_MEMBERS.contains(&name.as_str()) {
        to_ids(value)
    } else if let Some((.., new)) = VALUES
        .iter()
        .find(|(of, old, _)| *of == name && value == *old)
    {
        json!(new)
    } else {
        from_version_1(value)
    };

    let renamed = MEMBERS.iter().find(|(old, _)| *old == name);
    (renamed.map_or(name, |(_, new)| (*new).to_owned()), value)
}

fn to_ids(value: Value) -> Value {
    match value {
        Value::Array(nodes) => nodes.into_iter().map(to_ids).collect(),
        _ => value
            .as_u64()
            .map_or(value, |index| json!(index.saturating_add(1))),
    }
}
