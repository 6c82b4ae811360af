//! Finds the result for each resource in the response to an administrative request.

use std::{
    borrow::Cow,
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use crate::{
    ids::Uuid,
    protocol::{ErrorCode, KafkaString, ResponseBody as Body},
};

/// How a response refers to a part of its request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Whole,
    Name(Cow<'a, str>),
    /// A config resource, with its type.
    Typed(i8, &'a str),
    Id(Uuid),
    Position(usize),
}

impl<'a> Key<'a> {
    pub(super) fn name(name: &'a KafkaString) -> Self {
        Self::Name(name.as_str().into())
    }

    /// From version 10 an OffsetCommit has ids instead of names.
    pub(super) fn topic(name: &'a KafkaString, id: impl Into<Uuid>) -> Self {
        match name.is_empty() {
            true => Self::Id(id.into()),
            false => Self::name(name),
        }
    }
}

/// Returns a quota's entity as `client-id=app,user=alice`.
pub(super) fn entity<'a>(
    parts: impl Iterator<Item = (&'a KafkaString, &'a Option<KafkaString>)>,
) -> String {
    let parts = parts.map(|(kind, name)| {
        let name = name.as_ref().map_or("<default>", KafkaString::as_str);
        format!("{kind}={name}")
    });
    Vec::from_iter(BTreeSet::from_iter(parts)).join(",")
}

/// A user's two credentials can be deleted and set in one request.
const ENTRIES_PER_KEY_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Results<'a>(BTreeMap<Key<'a>, Outcome>);

#[derive(Debug, Default)]
struct Outcome {
    codes: BTreeSet<i16>,
    lookups: Cell<usize>,
}

impl<'a> Results<'a> {
    pub(super) fn of(responses: impl Iterator<Item = &'a Body>) -> Self {
        let mut all = Self::default();
        responses.for_each(|response| all.add(response));
        all
    }

    #[expect(clippy::too_many_lines, reason = "one arm per API")]
    fn add(&mut self, response: &'a Body) {
        let mut add =
            |key: Key<'a>, code: i16| _ = self.0.entry(key).or_default().codes.insert(code);
        macro_rules! each {
            ($list:expr, $name:ident) => {
                for it in $list {
                    add(Key::name(&it.$name), it.error_code);
                }
            };
            ($list:expr, $name:ident, $partitions:ident) => {
                for topic in $list {
                    for it in &topic.$partitions {
                        add(Key::name(&topic.$name), it.error_code);
                    }
                }
            };
        }
        macro_rules! typed {
            ($list:expr) => {
                for it in $list {
                    let key = Key::Typed(it.resource_type, it.resource_name.as_str());
                    add(key, it.error_code);
                }
            };
        }

        match response {
            Body::CreateTopics(body) => each!(&body.topics, name),
            Body::DeleteTopics(body) => {
                for it in &body.responses {
                    add(Key::Id(it.topic_id.into()), it.error_code);
                    if let Some(name) = &it.name {
                        add(Key::name(name), it.error_code);
                    }
                }
            }
            Body::CreatePartitions(body) => each!(&body.results, name),
            Body::DeleteRecords(body) => each!(&body.topics, name, partitions),
            Body::AlterConfigs(body) => typed!(&body.responses),
            Body::IncrementalAlterConfigs(body) => typed!(&body.responses),
            Body::CreateAcls(body) => {
                for (at, it) in body.results.iter().enumerate() {
                    add(Key::Position(at), it.error_code);
                }
            }
            Body::DeleteAcls(body) => {
                for (at, it) in body.filter_results.iter().enumerate() {
                    add(Key::Position(at), it.error_code);
                }
            }
            Body::AlterClientQuotas(body) => {
                for entry in &body.entries {
                    let parts = entry.entity.iter();
                    let name = entity(parts.map(|it| (&it.entity_type, &it.entity_name)));
                    add(Key::Name(name.into()), entry.error_code);
                }
            }
            Body::AlterUserScramCredentials(body) => each!(&body.results, user),
            Body::ElectLeaders(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.replica_election_results, topic, partition_result);
            }
            Body::AlterPartitionReassignments(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.responses, name, partitions);
            }
            Body::AlterReplicaLogDirs(body) => each!(&body.results, topic_name, partitions),
            Body::UpdateFeatures(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.results, feature);
            }
            Body::UnregisterBroker(body) => add(Key::Whole, body.error_code),
            Body::UnregisterController(body) => add(Key::Whole, body.error_code),
            Body::AddRaftVoter(body) => add(Key::Whole, body.error_code),
            Body::RemoveRaftVoter(body) => add(Key::Whole, body.error_code),
            Body::DeleteGroups(body) => each!(&body.results, group_id),
            Body::OffsetDelete(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.topics, name, partitions);
            }
            Body::OffsetCommit(body) => {
                for topic in &body.topics {
                    for it in &topic.partitions {
                        add(Key::name(&topic.name), it.error_code);
                        add(Key::Id(topic.topic_id.into()), it.error_code);
                    }
                }
            }
            Body::AlterShareGroupOffsets(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.responses, topic_name, partitions);
            }
            Body::DeleteShareGroupOffsets(body) => {
                add(Key::Whole, body.error_code);
                each!(&body.responses, topic_name);
            }
            Body::WriteTxnMarkers(body) => {
                let topics = body.markers.iter().flat_map(|it| &it.topics);
                each!(topics, name, partitions);
            }
            _ => {}
        }
    }

    /// Returns a resource's codes, and whether the request only repeats it. One that the response does not name has the result of
    /// the whole request.
    pub(super) fn get(&self, key: &Key<'_>) -> (Vec<ErrorCode>, bool) {
        let Some(outcome) = self.0.get(key).or_else(|| self.0.get(&Key::Whole)) else {
            return (Vec::new(), false);
        };
        outcome.lookups.update(|it| it + 1);
        // One filter may remove any number of ACLs.
        let is_repeated =
            outcome.lookups.get() > ENTRIES_PER_KEY_MAX && !matches!(key, Key::Position(_));

        let codes = outcome.codes.iter();
        let codes =
            codes.map(|code| ErrorCode::from_code(*code).unwrap_or(ErrorCode::UnknownServerError));
        (codes.collect(), is_repeated)
    }
}
