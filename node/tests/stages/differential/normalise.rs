//! Makes two brokers' responses comparable: replaces ids, addresses and wall clock times with placeholders, and sorts lists whose
//! order Kafka leaves unspecified. Everything else is unchanged.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::{
    batch,
    cluster::{Cluster, Listener},
    wire,
};

const ZERO_ID: &str = "00000000-0000-0000-0000-000000000000";

/// The APIs whose responses include quorum state, which differs between any two clusters.
const ABOUT_THE_QUORUM: [&str; 5] = [
    "BeginQuorumEpoch",
    "DescribeQuorum",
    "EndQuorumEpoch",
    "FetchSnapshot",
    "Vote",
];

/// The id of `__cluster_metadata`.
pub(crate) const METADATA_ID: &str = "00000000-0000-0000-0000-000000000001";

/// The fields that identify a list element, in order of preference.
const KEYS: [&str; 16] = [
    "resourceName",
    "topic",
    "name",
    "topicId",
    "partitionIndex",
    "partition",
    "index",
    "nodeId",
    "brokerId",
    "apiKey",
    "configName",
    "batchIndex",
    "groupId",
    "memberId",
    "key",
    "producerId",
];

/// Lists whose order is significant.
const ORDERED: [&str; 2] = ["records", "synonyms"];

/// Lists of plain values that Kafka takes from hash sets.
const SETS: [&str; 2] = ["partitions", "subscribedTopicNames"];

/// The placeholders used in one case's responses.
#[derive(Debug)]
pub(crate) struct Names {
    prefix: String,
    host: String,
    ports: BTreeMap<i64, String>,
    ids: BTreeMap<String, String>,
    /// The random parts of member ids, in order of appearance.
    members: Vec<String>,
    /// Quorum epochs in responses are recorded relative to this one.
    pub(crate) quorum_epoch: Option<i64>,
}

impl Names {
    pub(crate) fn new(prefix: &str, cluster: &Cluster) -> Self {
        Self {
            prefix: prefix.to_owned(),
            host: cluster.address(1, Listener::Clients).ip().to_string(),
            ports: ports(cluster),
            ids: BTreeMap::new(),
            members: Vec::new(),
            quorum_epoch: None,
        }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Remembers the topic and member ids in a response.
    pub(crate) fn learn(&mut self, response: &Value) {
        match response {
            Value::Array(items) => items.iter().for_each(|item| self.learn(item)),
            Value::Object(fields) => {
                let text = |key: &str| fields.get(key).and_then(Value::as_str);
                let found = fields.get("errorCode").is_none_or(|code| *code == 0);
                if let (Some(name), Some(id), true) = (text("name"), text("topicId"), found)
                    && id != ZERO_ID
                {
                    self.ids.insert(id.to_owned(), self.without_prefix(name));
                }
                if let Some(random) = text("memberId").and_then(random_part)
                    && !self.members.iter().any(|known| known == random)
                {
                    self.members.push(random.to_owned());
                }
                fields.values().for_each(|value| self.learn(value));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    pub(crate) fn normalise(&mut self, api: &str, request: &Value, mut response: Value) -> Value {
        self.learn(&response);
        if api == "Metadata"
            && lists_all(request)
            && let Some(topics) = response["topics"].as_array_mut()
        {
            let own = |name: &Value| {
                name.as_str()
                    .is_some_and(|name| name.starts_with(&self.prefix))
            };
            topics.retain(|topic| topic["errorCode"] != 0 || own(&topic["name"]));
        }
        if api == "ListGroups"
            && let Some(groups) = response["groups"].as_array_mut()
        {
            groups.retain(|group| {
                group["groupId"]
                    .as_str()
                    .is_some_and(|id| id.starts_with(&self.prefix))
            });
        }
        if ABOUT_THE_QUORUM.contains(&api) || (api == "Fetch" && mentions(request, METADATA_ID)) {
            hide_progress(&mut response, self.quorum_epoch);
        }
        self.value("", request, response)
    }

    fn value(&self, field: &str, request: &Value, value: Value) -> Value {
        match value {
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| {
                    let value = self.value(&name, request, value);
                    (name, value)
                });
                Value::Object(fields.collect())
            }
            Value::Array(items) => {
                let mut items: Vec<_> = items
                    .into_iter()
                    .map(|item| self.value(field, request, item))
                    .collect();
                if SETS.contains(&field) && items.iter().all(usable) {
                    items.sort_by_key(Value::to_string);
                }
                if ORDERED.contains(&field) {
                    items.into()
                } else {
                    keyed(items)
                }
            }
            Value::String(text) => self.text(field, request, text),
            Value::Number(number) => self
                .number(field, number.as_i64())
                .unwrap_or(Value::Number(number)),
            Value::Null | Value::Bool(_) => value,
        }
    }

    fn text(&self, field: &str, request: &Value, text: String) -> Value {
        match field {
            "records" => batch::view(&wire::unhex(&text)),
            "clusterId" => "<cluster>".into(),
            "host" if text == self.host => "<host>".into(),
            "topicId" => match self.ids.get(&text) {
                Some(name) => format!("<id of {name}>").into(),
                None if text == ZERO_ID || mentions(request, &text) => text.into(),
                None => "<id>".into(),
            },
            "batchIndexErrorMessage" => self.without_prefix(&without_bounds(text)).into(),
            _ => {
                let named = self.ids.iter().fold(text, |text, (id, name)| {
                    text.replace(id, &format!("<id of {name}>"))
                });
                let named = self.ids.iter().fold(named, |text, (id, name)| {
                    text.replace(&base64_id(id), &format!("<id of {name}>"))
                });
                let members = self.members.iter().enumerate();
                let named = members.fold(named, |text, (number, id)| {
                    text.replace(id, &format!("<member {number}>"))
                });
                self.without_prefix(&named).into()
            }
        }
    }

    fn number(&self, field: &str, number: Option<i64>) -> Option<Value> {
        match (field, number?) {
            ("port", port) => Some(self.ports.get(&port)?.clone().into()),
            ("finalizedFeaturesEpoch" | "brokerEpoch", epoch) if epoch >= 0 => {
                Some("<epoch>".into())
            }
            ("sessionId", id) if id != 0 => Some("<session>".into()),
            ("logAppendTimeMs", time) if time > 0 => Some("<now>".into()),
            _ => None,
        }
    }

    fn without_prefix(&self, text: &str) -> String {
        // Subscriptions and assignments hold topic names as bytes.
        let in_bytes = wire::hex(self.prefix.as_bytes());
        text.replace(&self.prefix, "").replace(&in_bytes[2..], "")
    }
}

/// The UUID in a generated member id: all of it in base64 (KIP-848), or hyphenated after the client or instance id.
fn random_part(member: &str) -> Option<&str> {
    match member.len() {
        22 => Some(member),
        length => member.get(length.checked_sub(36)?..),
    }
}

/// The placeholder of each listener's port.
fn ports(cluster: &Cluster) -> BTreeMap<i64, String> {
    let named = (1..=cluster.size()).flat_map(|id| {
        [
            (Listener::Controllers, "controllers' port"),
            (Listener::Brokers, "brokers' port"),
            (Listener::Clients, "port"),
        ]
        .map(|(listener, what)| {
            let port = cluster.address(id, listener).port();
            (i64::from(port), format!("<{what} of {id}>"))
        })
    });
    named.collect()
}

/// Masks quorum offsets and timestamps, which differ between clusters. Keeps "unknown" values, and epochs relative to `first`.
fn hide_progress(response: &mut Value, first: Option<i64>) {
    const OWN: [&str; 7] = [
        "endOffset",
        "epoch",
        "leaderEpoch",
        "highWatermark",
        "logEndOffset",
        "lastFetchTimestamp",
        "lastCaughtUpTimestamp",
    ];
    match response {
        Value::Array(items) => items.iter_mut().for_each(|item| hide_progress(item, first)),
        Value::Object(fields) => {
            for (name, value) in fields {
                let known = value.as_i64().filter(|value| *value > 0);
                if let Some(number) = known.filter(|_| OWN.contains(&name.as_str())) {
                    *value = match first.filter(|_| name.to_lowercase().ends_with("epoch")) {
                        Some(first) => format!("<epoch {:+}>", number - first).into(),
                        None => format!("<{name}>").into(),
                    };
                } else if name == "replicaDirectoryId" && value != ZERO_ID {
                    *value = "<directory>".into();
                } else {
                    hide_progress(value, first);
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The bounds that a message gives for timestamps move with the clock.
fn without_bounds(text: String) -> String {
    match text.split_once("within [") {
        Some((before, _)) => format!("{before}within <bounds>"),
        None => text,
    }
}

/// Kafka prints ids in its messages as URL-safe base64.
fn base64_id(id: &str) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bytes = wire::unhex(&format!("0x{}", id.replace('-', "")));
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let word = chunk
            .iter()
            .fold(0_u32, |word, byte| word << 8 | u32::from(*byte))
            << (8 * (3 - chunk.len()));
        for digit in 0..=chunk.len() {
            let index = usize::try_from(word >> (18 - 6 * digit) & 63).expect("six bits");
            text.push(char::from(DIGITS[index]));
        }
    }
    text
}

fn lists_all(request: &Value) -> bool {
    request["topics"].as_array().is_none_or(Vec::is_empty)
}

fn mentions(request: &Value, text: &str) -> bool {
    match request {
        Value::String(own) => own == text,
        Value::Array(items) => items.iter().any(|item| mentions(item, text)),
        Value::Object(fields) => fields.values().any(|value| mentions(value, text)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Converts a list of structures to a map by their identifying field, so that order does not matter.
fn keyed(items: Vec<Value>) -> Value {
    let Some(key) = KEYS
        .into_iter()
        .find(|key| items.iter().all(|item| usable(&item[key])))
    else {
        return items.into();
    };
    if items.is_empty() {
        return items.into();
    }
    let mut map = Map::new();
    for item in items {
        let name = match &item[key] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        if let Some(partitions) = map.get(&name).and_then(|first| merged(first, &item)) {
            map.insert(name, partitions);
            continue;
        }
        let again = (2..).map(|n| format!("{name}#{n}"));
        let free = std::iter::once(name.clone())
            .chain(again)
            .find(|name| !map.contains_key(name));
        map.insert(free.expect("an endless list of names"), item);
    }
    map.into()
}

/// Merges two entries of one topic with disjoint partitions, since the grouping of partitions is unspecified.
fn merged(first: &Value, second: &Value) -> Option<Value> {
    let field = ["partitions", "partitionResponses"]
        .into_iter()
        .find(|field| first[field].is_object() && second[field].is_object())?;
    let mut whole = first.clone();
    let partitions = whole[field].as_object_mut()?;
    for (index, partition) in second[field].as_object()? {
        if partitions
            .insert(index.clone(), partition.clone())
            .is_some()
        {
            return None;
        }
    }
    Some(whole)
}

fn usable(key: &Value) -> bool {
    key.is_string() || key.is_number()
}

/// One mismatch between two transcripts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The step's number and name, then the path in the response.
    pub(crate) path: String,
    /// The first broker's value.
    pub(crate) left: String,
    /// The second broker's value.
    pub(crate) right: String,
}

pub(crate) fn differences(left: &[Value], right: &[Value]) -> Vec<Difference> {
    let mut found = Vec::new();
    let absent = json!({ "step": "absent" });
    for index in 0..left.len().max(right.len()) {
        let (l, r) = (
            left.get(index).unwrap_or(&absent),
            right.get(index).unwrap_or(&absent),
        );
        let name = if l == &absent { r } else { l }["step"]
            .as_str()
            .unwrap_or_default();
        compare(&format!("{}:{name}", index + 1), l, r, &mut found);
    }
    found
}

fn compare(path: &str, left: &Value, right: &Value, found: &mut Vec<Difference>) {
    match (left, right) {
        (Value::Object(l), Value::Object(r)) => {
            let mut names: Vec<_> = l
                .keys()
                .chain(r.keys().filter(|name| !l.contains_key(*name)))
                .collect();
            names.sort();
            for name in names {
                let inner = if name == "answer" {
                    path.to_owned()
                } else {
                    format!("{path}.{name}")
                };
                match (l.get(name), r.get(name)) {
                    (Some(l), Some(r)) => compare(&inner, l, r, found),
                    (l, r) => found.push(Difference {
                        path: inner,
                        left: shown(l),
                        right: shown(r),
                    }),
                }
            }
        }
        (Value::Array(l), Value::Array(r)) => {
            for index in 0..l.len().max(r.len()) {
                let inner = format!("{path}[{index}]");
                match (l.get(index), r.get(index)) {
                    (Some(l), Some(r)) => compare(&inner, l, r, found),
                    (l, r) => found.push(Difference {
                        path: inner,
                        left: shown(l),
                        right: shown(r),
                    }),
                }
            }
        }
        _ if left == right => {}
        _ => found.push(Difference {
            path: path.to_owned(),
            left: shown(Some(left)),
            right: shown(Some(right)),
        }),
    }
}

fn shown(value: Option<&Value>) -> String {
    value.map_or_else(|| "absent".to_owned(), Value::to_string)
}
