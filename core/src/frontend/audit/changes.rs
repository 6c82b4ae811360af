//! Which requests are administrative, and the words for what they ask. Nothing here may print a secret.

use std::fmt::{self, Display, from_fn};

use super::{
    acls,
    results::{Key, entity},
};
use crate::{
    config::{group_keys, redact},
    controller::{decide::ConfigTarget, image::MetadataImage},
    frontend::loggers,
    ids::Uuid,
    protocol::{
        KafkaString, RequestBody as Body, ResponseBody,
        balancing::BalanceCommand,
        messages::AlterPartitionReassignmentsRequestData,
        private::{
            Carrier,
            linking::{LinkAction, LinkCommand, SyncStamp},
        },
    },
};

/// Takes the key of a result, the resource and the change.
pub(super) type Line<'a> = &'a mut dyn FnMut(Key<'_>, &dyn Display, &dyn Display);

/// Leaves out reads, the work of producers and of group members, and what nodes tell each other.
#[inline]
pub(super) fn is_administrative(request: &Body) -> bool {
    match request {
        Body::CreateTopics(_)
        | Body::DeleteTopics(_)
        | Body::CreatePartitions(_)
        | Body::DeleteRecords(_)
        | Body::AlterConfigs(_)
        | Body::IncrementalAlterConfigs(_)
        | Body::CreateAcls(_)
        | Body::DeleteAcls(_)
        | Body::AlterClientQuotas(_)
        | Body::AlterUserScramCredentials(_)
        | Body::ElectLeaders(_)
        | Body::AlterPartitionReassignments(_)
        | Body::AlterReplicaLogDirs(_)
        | Body::UpdateFeatures(_)
        | Body::UnregisterBroker(_)
        | Body::UnregisterController(_)
        | Body::AddRaftVoter(_)
        | Body::RemoveRaftVoter(_)
        | Body::DeleteGroups(_)
        | Body::OffsetDelete(_)
        | Body::AlterShareGroupOffsets(_)
        | Body::DeleteShareGroupOffsets(_)
        | Body::WriteTxnMarkers(_) => true,
        // Only a broker may send a link's stamp.
        Body::OffsetCommit(it) => {
            it.generation_id_or_member_epoch < 0 && !it.has_payload::<SyncStamp>()
        }
        _ => false,
    }
}

pub(super) fn is_dry_run(request: &Body) -> bool {
    match request {
        Body::CreateTopics(it) => it.validate_only,
        Body::CreatePartitions(it) => it.validate_only,
        Body::AlterConfigs(it) => it.validate_only,
        Body::IncrementalAlterConfigs(it) => it.validate_only,
        Body::AlterClientQuotas(it) => it.validate_only,
        Body::UpdateFeatures(it) => it.validate_only,
        Body::AlterPartitionReassignments(it) if !it.has_payload::<LinkCommand>() => matches!(
            it.payload(),
            Some(
                BalanceCommand::Rebalance { dry_run: true, .. }
                    | BalanceCommand::Decommission { dry_run: true, .. }
            )
        ),
        _ => false,
    }
}

/// Calls `line` for each resource of an administrative request.
#[expect(clippy::too_many_lines, reason = "one arm per API")]
pub(super) fn list(
    request: &Body,
    response: Option<&ResponseBody>,
    image: &MetadataImage,
    line: Line<'_>,
) {
    /// Formats nothing unless the line is written.
    macro_rules! line {
        ($key:expr, ($($resource:tt)*), $($change:tt)*) => {
            line($key, &format_args!($($resource)*), &format_args!($($change)*))
        };
    }
    macro_rules! topic {
        ($name:expr, $($change:tt)*) => { line!(Key::name($name), ("Topic:{}", $name), $($change)*) };
    }

    match request {
        Body::CreateTopics(request) => {
            for it in &request.topics {
                let (partitions, replicas) = match &it.assignments[..] {
                    [] => (
                        i64::from(it.num_partitions),
                        i64::from(it.replication_factor),
                    ),
                    all @ [first, ..] => (all.len() as i64, first.broker_ids.len() as i64),
                };
                let configs = each(&it.configs, |f, it| {
                    config(f, ConfigTarget::Topic.code(), &it.name, it.value.as_ref())
                });
                topic!(
                    &it.name,
                    "create partitions={partitions} replicas={replicas}{configs}"
                );
            }
        }
        Body::DeleteTopics(request) => {
            let names = request.topics.iter().filter_map(|it| it.name.as_ref());
            for name in request.topic_names.iter().chain(names) {
                topic!(name, "delete");
            }
            delete_by_id(
                request
                    .topics
                    .iter()
                    .filter(|it| it.name.is_none())
                    .map(|it| it.topic_id.into()),
                response,
                image,
                line,
            );
        }
        Body::CreatePartitions(request) => {
            for it in &request.topics {
                topic!(&it.name, "grow partitions={}", it.count);
            }
        }
        Body::DeleteRecords(request) => {
            for it in &request.topics {
                let ends = each(&it.partitions, |f, it| {
                    write!(f, "{}={}", it.partition_index, it.offset)
                });
                topic!(&it.name, "delete records before{ends}");
            }
        }
        Body::AlterConfigs(request) => {
            for it in &request.resources {
                let (kind, name) = (it.resource_type, it.resource_name.as_str());
                let configs = each(&it.configs, |f, it| {
                    config(f, kind, &it.name, it.value.as_ref())
                });
                line!(
                    Key::Typed(kind, name),
                    ("{}:{name}", config_resource(kind)),
                    "replace configs with{configs}"
                );
            }
        }
        Body::IncrementalAlterConfigs(request) => {
            for it in &request.resources {
                let (kind, name) = (it.resource_type, it.resource_name.as_str());
                let configs = each(&it.configs, |f, it| {
                    write!(f, "{} ", named(CONFIG_OPERATIONS, it.config_operation))?;
                    config(f, kind, &it.name, it.value.as_ref())
                });
                line!(
                    Key::Typed(kind, name),
                    ("{}:{name}", config_resource(kind)),
                    "configs:{configs}"
                );
            }
        }
        Body::CreateAcls(request) => acls::create(request, line),
        Body::DeleteAcls(request) => acls::delete(request, response, line),
        Body::AlterClientQuotas(request) => {
            for entry in &request.entries {
                let name = entity(
                    entry
                        .entity
                        .iter()
                        .map(|it| (&it.entity_type, &it.entity_name)),
                );
                let quotas = each(&entry.ops, |f, it| match it.remove {
                    true => write!(f, "delete {}", it.key),
                    false => write!(f, "set {}={}", it.key, it.value),
                });
                line!(
                    Key::Name(name.as_str().into()),
                    ("Quota:{name}"),
                    "quotas:{quotas}"
                );
            }
        }
        Body::AlterUserScramCredentials(request) => {
            let deleted = request
                .deletions
                .iter()
                .map(|it| ("delete", &it.name, it.mechanism));
            let set = request
                .upsertions
                .iter()
                .map(|it| ("set", &it.name, it.mechanism));
            for (verb, name, mechanism) in deleted.chain(set) {
                line!(
                    Key::name(name),
                    ("User:{name}"),
                    "{verb} {} credential",
                    named(MECHANISMS, mechanism)
                );
            }
        }
        Body::ElectLeaders(request) => {
            let kind = named(&["preferred", "unclean"], request.election_type);
            if request.topic_partitions.is_none() {
                line!(
                    Key::Whole,
                    ("Cluster"),
                    "start {kind} elections where needed"
                );
                if let Some(ResponseBody::ElectLeaders(response)) = response {
                    let results = response.replica_election_results.iter();
                    for it in results.filter(|it| !it.partition_result.is_empty()) {
                        let partitions = each(&it.partition_result, |f, it| it.partition_id.fmt(f));
                        topic!(&it.topic, "{kind} election in partitions{partitions}");
                    }
                }
            }
            for it in request.topic_partitions.iter().flatten() {
                topic!(
                    &it.topic,
                    "{kind} election in partitions {:?}",
                    it.partitions
                );
            }
        }
        Body::AlterPartitionReassignments(request) => reassignments(request, line),
        Body::AlterReplicaLogDirs(request) => {
            for dir in &request.dirs {
                for it in &dir.topics {
                    topic!(
                        &it.name,
                        "move partitions {:?} to {:.256}",
                        it.partitions,
                        dir.path.as_str()
                    );
                }
            }
        }
        Body::UpdateFeatures(request) => {
            for it in &request.feature_updates {
                line!(
                    Key::name(&it.feature),
                    ("Feature:{}", it.feature),
                    "set level={}",
                    it.max_version_level
                );
            }
        }
        Body::UnregisterBroker(it) => line!(Key::Whole, ("Broker:{}", it.broker_id), "unregister"),
        Body::UnregisterController(it) => line!(
            Key::Whole,
            ("Controller:{}", it.controller_id),
            "unregister"
        ),
        Body::AddRaftVoter(it) => line!(Key::Whole, ("Controller:{}", it.voter_id), "add voter"),
        Body::RemoveRaftVoter(it) => {
            line!(Key::Whole, ("Controller:{}", it.voter_id), "remove voter")
        }
        Body::DeleteGroups(request) => {
            for group in &request.groups_names {
                line!(Key::name(group), ("Group:{group}"), "delete");
            }
        }
        Body::OffsetDelete(request) => {
            for it in &request.topics {
                let partitions = each(&it.partitions, |f, it| it.partition_index.fmt(f));
                line!(
                    Key::name(&it.name),
                    ("Group:{}", request.group_id),
                    "delete offsets of {}:{partitions}",
                    it.name
                );
            }
        }
        Body::OffsetCommit(request) => {
            for it in &request.topics {
                let offsets = each(&it.partitions, |f, it| {
                    write!(f, "{}={}", it.partition_index, it.committed_offset)
                });
                let by_id = image.topic_by_id(it.topic_id.into());
                let topic = by_id.map_or_else(|| it.name.as_str(), |it| it.name().as_str());
                line!(
                    Key::topic(&it.name, it.topic_id),
                    ("Group:{}", request.group_id),
                    "set offsets of {topic}:{offsets}"
                );
            }
        }
        Body::AlterShareGroupOffsets(request) => {
            for it in &request.topics {
                let offsets = each(&it.partitions, |f, it| {
                    write!(f, "{}={}", it.partition_index, it.start_offset)
                });
                line!(
                    Key::name(&it.topic_name),
                    ("Group:{}", request.group_id),
                    "set offsets of {}:{offsets}",
                    it.topic_name
                );
            }
        }
        Body::DeleteShareGroupOffsets(request) => {
            for it in &request.topics {
                line!(
                    Key::name(&it.topic_name),
                    ("Group:{}", request.group_id),
                    "delete offsets of {}",
                    it.topic_name
                );
            }
        }
        Body::WriteTxnMarkers(request) => {
            for marker in &request.markers {
                let verb = if marker.transaction_result {
                    "commit"
                } else {
                    "abort"
                };
                for it in &marker.topics {
                    topic!(
                        &it.name,
                        "{verb} the transaction of producer {} in partitions {:?}",
                        marker.producer_id,
                        it.partition_indexes
                    );
                }
            }
        }
        other => unreachable!("{} is not administrative", other.api()),
    }
}

/// The metadata no longer has a topic that was deleted, and the response does not name one that was denied.
fn delete_by_id(
    ids: impl Iterator<Item = Uuid>,
    response: Option<&ResponseBody>,
    image: &MetadataImage,
    line: Line<'_>,
) {
    let results = match response {
        Some(ResponseBody::DeleteTopics(response)) => &response.responses[..],
        _ => &[],
    };
    let names = results
        .iter()
        .filter_map(|it| Some((Uuid::from(it.topic_id), it.name.as_ref()?.as_str())));
    let names = std::collections::BTreeMap::from_iter(names);

    for id in ids {
        let stored = image.topic_by_id(id).map(|it| it.name().as_str());
        let name = stored
            .or_else(|| names.get(&id).copied())
            .unwrap_or_default();
        line(
            Key::Id(id),
            &format_args!("Topic:{name}"),
            &format_args!("delete id={id}"),
        );
    }
}

/// The commands of links and of the balancer travel in this request too. Their queries change nothing.
fn reassignments(request: &AlterPartitionReassignmentsRequestData, line: Line<'_>) {
    if let Some(LinkCommand { name, action, .. }) = request.payload() {
        let change = match action {
            LinkAction::Preview(_) => return,
            LinkAction::Create(it) => format!("create topics={} groups={}", it.topics, it.groups),
            LinkAction::Alter(it) => format!("alter topics={} groups={}", it.topics, it.groups),
            LinkAction::Checkpoint(_) => "Checkpoint".to_owned(),
            other => format!("{other:?}"),
        };
        line(Key::Whole, &format_args!("Link:{name}"), &change);
    }
    if let Some(command) = request
        .payload::<BalanceCommand>()
        .filter(|it| *it != BalanceCommand::Status)
    {
        line(Key::Whole, &"Cluster", &format_args!("{command:?}"));
    }

    // The controller then ignores the topics.
    if request.payload::<LinkCommand>().is_some() || request.payload::<BalanceCommand>().is_some() {
        return;
    }
    for topic in &request.topics {
        let moves = each(&topic.partitions, |f, it| match &it.replicas {
            Some(replicas) => write!(f, "{}={replicas:?}", it.partition_index),
            None => write!(f, "{}=cancel", it.partition_index),
        });
        line(
            Key::name(&topic.name),
            &format_args!("Topic:{}", topic.name),
            &format_args!("reassign{moves}"),
        );
    }
}

/// Writes each item behind a space.
fn each<T>(items: &[T], item: impl Fn(&mut fmt::Formatter<'_>, &T) -> fmt::Result) -> impl Display {
    from_fn(move |f| {
        items.iter().try_for_each(|it| {
            f.write_str(" ")?;
            item(f, it)
        })
    })
}

/// Shows a value only if its setting is known, and is no password.
fn config(
    f: &mut fmt::Formatter<'_>,
    kind: i8,
    name: &KafkaString,
    value: Option<&KafkaString>,
) -> fmt::Result {
    let (name, Some(value)) = (name.as_str(), value.map(KafkaString::as_str)) else {
        return name.fmt(f);
    };
    let is_public = match ConfigTarget::from_code(kind) {
        Some(ConfigTarget::Group) => group_keys().iter().any(|key| key.name() == name),
        _ => kind == loggers::RESOURCE_TYPE && loggers::LEVELS.contains(&value),
    };
    let value = if is_public {
        value
    } else {
        redact(name, value)
    };
    write!(f, "{name}={value:.1000}")
}

const fn config_resource(kind: i8) -> &'static str {
    match kind {
        2 => "Topic",
        4 => "Broker",
        loggers::RESOURCE_TYPE => "BrokerLogger",
        32 => "Group",
        _ => "Unknown",
    }
}

/// Looks up one of Kafka's codes, which count from 0.
pub(super) fn named(names: &[&'static str], code: i8) -> &'static str {
    let name = usize::try_from(code).ok().and_then(|at| names.get(at));
    name.map_or("Unknown", |it| it)
}

const CONFIG_OPERATIONS: &[&str] = &["set", "delete", "append", "subtract"];
const MECHANISMS: &[&str] = &["Unknown", "SCRAM-SHA-256", "SCRAM-SHA-512"];
