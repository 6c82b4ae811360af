//! Compares a source's topics and configs with their mirrors.

use std::collections::BTreeMap;

use super::{Job, Reading};
use crate::{
    client::source::SourceResponse,
    config::{ConfigSource, OverrideMap, validate_topic_overrides},
    controller::{
        decide::{
            DecisionContext, OFFSETS_TOPIC, invalid_topic_name, is_internal_topic,
            mirrors::{LinkChange, MIRRORED_CONFIGS, SourceTopic, sync_topic},
        },
        image::{MetadataImage, ResourceKind},
        records::{LinkV1, MirrorTopicV1, Record},
    },
    ids::{Epoch, NodeId, TopicPartition, Uuid},
    mirror::{Host, retain_matches},
    protocol::{
        ErrorCode,
        linking::{NoteKind, Phase},
        messages::{
            DescribeConfigsRequestData, DescribeConfigsResource, MetadataRequestData,
            MetadataResponseTopic,
        },
        text,
    },
    registry,
};

const TOPICS_PER_REQUEST: usize = 200;
const TOPICS_MAX: usize = 50_000;
const VALUE_BYTES_MAX: usize = 100;
/// The bit of the Read operation. A source that does not report operations sends a negative number.
const READ: i32 = 1 << 3;
/// Our defaults must not delete the records of a source that does not report these.
const KEEP_ALL: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];
/// A copy may well take longer than this.
const SHORT_RETENTION_MS: i64 = 3_600_000;

#[derive(Debug)]
struct Found {
    /// Its configs are empty until the source has described them.
    topic: SourceTopic,
    leaders: Vec<NodeId>,
    replicas: usize,
    /// The right that the link lacks.
    denied: Option<&'static str>,
    is_proposed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Topics(BTreeMap<String, Found>);

impl Topics {
    pub(super) fn on_metadata(
        &mut self,
        image: &MetadataImage,
        link: &LinkV1,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let mut topics = response
            .decode::<MetadataRequestData>()
            .filter(|it| it.error_code == 0)?
            .topics;
        if topics.iter().any(|it| {
            name_of(it) == OFFSETS_TOPIC && it.partitions.iter().any(|it| it.leader_id < 0)
        }) {
            reading.lacks_groups = true;
            reading.notes.add(
                NoteKind::Waiting,
                "some groups have no coordinator at the source".to_owned(),
            );
        }
        topics.retain(is_eligible);
        let (mirrored, mut new): (Vec<_>, Vec<_>) = topics
            .into_iter()
            .partition(|it| mirror_of(image, link, name_of(it)).is_some());
        let mut matched = retain_matches(&link.topics, &mut new, name_of);
        if new.len() > TOPICS_MAX {
            (matched, new) = (
                Err(format!(
                    "more than {TOPICS_MAX} topics match; narrow --topics"
                )),
                Vec::new(),
            );
        }
        if let Err(error) = matched {
            reading.lacks_topics = true;
            reading.notes.add(NoteKind::NotMirrored, error);
        }
        for mut topic in mirrored.into_iter().chain(new) {
            topic.partitions.sort_by_key(|it| it.partition_index);
            let (name, partitions) = (name_of(&topic).to_owned(), &topic.partitions);
            if topic.error_code != 0
                || partitions.is_empty()
                || (0..)
                    .zip(partitions)
                    .any(|(at, it)| at != it.partition_index)
            {
                reading.lacks_topics = true;
                reading.notes.add(
                    NoteKind::Waiting,
                    format!("the source cannot describe topic {name}"),
                );
                continue;
            }
            // A mirror from before the source had topic ids goes on without one.
            let lacks_id = mirror_of(image, link, &name)
                .is_some_and(|it| it.source_id == Uuid::ZERO && it.phase != Phase::Resyncing);
            let operations = topic.topic_authorized_operations;
            let found = Found {
                topic: SourceTopic {
                    name: name.clone(),
                    id: if lacks_id {
                        Uuid::ZERO
                    } else {
                        topic.topic_id.into()
                    },
                    epochs: partitions.iter().map(|it| Epoch(it.leader_epoch)).collect(),
                    configs: OverrideMap::new(),
                },
                leaders: partitions.iter().map(|it| NodeId(it.leader_id)).collect(),
                replicas: partitions[0].replica_nodes.len(),
                denied: (operations > 0 && operations & READ == 0).then_some("Read"),
                is_proposed: false,
            };
            self.0.insert(name, found);
        }
        Some(())
    }

    pub(super) fn config_jobs(&self, node: NodeId) -> Vec<(NodeId, Job)> {
        let names = Vec::from_iter(self.0.keys().cloned());
        names
            .chunks(TOPICS_PER_REQUEST)
            .map(|it| (node, Job::Configs(it.to_vec())))
            .collect()
    }

    pub(super) fn on_configs(
        &mut self,
        host: &Host<'_, '_>,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let layers = host.env.cluster().layers();
        for result in response.decode::<DescribeConfigsRequestData>()?.results {
            let topic = result.resource_name.as_str();
            let found = self.0.get_mut(topic)?;
            if result.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                found.denied = Some("DescribeConfigs");
            }
            if result.error_code != 0 {
                continue;
            }
            let mut differs = |name: &str, value: &str| {
                reading.notes.add(
                    NoteKind::Differs,
                    format!("topic {topic}: {name}={value} does not carry over"),
                );
            };
            let mut valid = OverrideMap::from(
                KEEP_ALL.map(|(name, value)| (name.to_owned(), value.to_owned())),
            );
            let mut all = valid.clone();
            for (config, value) in result
                .configs
                .iter()
                .filter_map(|it| Some((it, it.value.as_ref()?.as_str())))
            {
                if MIRRORED_CONFIGS.contains(&config.name.as_str())
                    && value.len() <= VALUE_BYTES_MAX
                {
                    all.insert(config.name.to_string(), value.to_owned());
                } else if config.config_source == ConfigSource::Topic.code() {
                    differs(config.name.as_str(), value);
                }
            }
            if !has_configs(host.image(), topic, &all)
                && validate_topic_overrides(&layers, &all).is_err()
            {
                for (name, value) in all {
                    let mut more = valid.clone();
                    more.insert(name.clone(), value.clone());
                    match validate_topic_overrides(&layers, &more) {
                        Ok(()) => valid = more,
                        Err(_) => differs(&name, &value),
                    }
                }
                all = valid;
            }
            found.topic.configs = all;
        }
        Some(())
    }

    /// Returns the changes that the controller will accept, and notes why it would reject the others.
    pub(super) fn changes(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        reading: &mut Reading,
        is_preview: bool,
    ) -> Vec<LinkChange> {
        let (cluster, image) = (host.env.cluster(), host.image());
        let context = DecisionContext {
            node_id: cluster.node_id(),
            fixed: cluster.layers().fixed(),
            planted: host.env.io.planted,
        };
        let mut changes = Vec::new();
        for (name, found) in &mut self.0 {
            let mirror = mirror_of(image, link, name);
            if let Some(mirror) = mirror.filter(|it| it.phase.is_stopped()) {
                if found.leaders.len() > mirror.first_epochs.len()
                    || found.topic.id != mirror.source_id
                {
                    reading.notes.add(
                        NoteKind::LateWrites,
                        format!(
                            "topic {name} has other partitions at the source than at the cutover"
                        ),
                    );
                }
                continue;
            }
            let result = if let Some(right) = found.denied {
                Err(format!("The link lacks {right} on it."))
            } else if found.topic.configs.is_empty() {
                reading.lacks_topics = true;
                Err("The source has not described its configs.".to_owned())
            } else {
                sync_topic(image, &context, host.env.rng, link, &found.topic).map_err(|error| {
                    // That ends when brokers return.
                    reading.lacks_topics |= error.code == ErrorCode::InvalidReplicationFactor;
                    error.message.unwrap_or_default()
                })
            };
            match result {
                Ok(records) if records.is_empty() => {}
                Ok(records) => {
                    if is_preview {
                        found.warn(&records, reading);
                    }
                    found.is_proposed = true;
                    changes.push(LinkChange::Topic(found.topic.clone()));
                }
                Err(reason) => {
                    reading.lacks_changes |= mirror.is_some_and(|it| it.phase == Phase::Promoting);
                    reading.lacks_topics |=
                        mirror.is_some_and(|it| it.first_epochs.len() < found.leaders.len());
                    let verb = if mirror.is_some() {
                        "updated"
                    } else {
                        "mirrored"
                    };
                    reading.notes.add(
                        NoteKind::NotMirrored,
                        format!("topic {name} is not {verb}: {reason}"),
                    );
                }
            }
        }
        changes
    }

    /// Returns whether all changes are committed.
    pub(super) fn is_synced(&self, image: &MetadataImage) -> bool {
        self.0
            .iter()
            .filter(|(_, it)| it.is_proposed)
            .all(|(name, found)| {
                image
                    .topic(name)
                    .is_some_and(|it| it.partitions().len() >= found.leaders.len())
                    && image.mirror_phase(name) != Some(Phase::Resyncing)
                    && has_configs(image, name, &found.topic.configs)
            })
    }

    pub(super) fn end_jobs(&self, image: &MetadataImage, link: &LinkV1) -> Vec<(NodeId, Job)> {
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for (name, found) in &self.0 {
            let mirror = mirror_of(image, link, name).filter(|it| it.source_id == found.topic.id);
            let keys = mirror.into_iter().flat_map(MirrorTopicV1::partitions);
            for ((topic_id, index), (leader, epoch)) in
                keys.zip(found.leaders.iter().zip(&found.topic.epochs))
            {
                by_leader.entry(*leader).or_default().push((
                    TopicPartition::new(name, index),
                    topic_id,
                    *epoch,
                ));
            }
        }
        by_leader
            .into_iter()
            .filter(|(leader, _)| leader.0 >= 0)
            .map(|(leader, it)| (leader, Job::Ends(it)))
            .collect()
    }
}

impl Found {
    /// Notes the risks of a mirror that these records would create.
    fn warn(&self, records: &[Record], reading: &mut Reading) {
        let SourceTopic { name, configs, .. } = &self.topic;
        if let Some(Record::Partition(it)) = records.last()
            && it.replicas.len() < self.replicas
        {
            let (ours, theirs) = (it.replicas.len(), self.replicas);
            reading.notes.add(NoteKind::Differs, format!("topic {name}: the replication factor is {ours} here, and {theirs} at the source"));
        }
        if configs
            .get("cleanup.policy")
            .is_some_and(|it| it.contains("compact"))
            && let Some(Ok(millis @ ..SHORT_RETENTION_MS)) =
                configs.get("delete.retention.ms").map(|it| it.parse())
        {
            reading.notes.add(NoteKind::Differs, format!("topic {name}: the mirror fails if it is behind for longer than delete.retention.ms={millis}"));
        }
    }
}

pub(super) fn describe_configs(topics: &[String], wants_all: bool) -> DescribeConfigsRequestData {
    let keys = (!wants_all).then(|| MIRRORED_CONFIGS.map(text).to_vec());
    let resources = topics.iter().map(|name| DescribeConfigsResource {
        resource_type: ResourceKind::Topic.code(),
        resource_name: text(name),
        configuration_keys: keys.clone(),
        ..Default::default()
    });
    DescribeConfigsRequestData::default().with_resources(resources.collect())
}

fn has_configs(image: &MetadataImage, topic: &str, configs: &OverrideMap) -> bool {
    let own = image.topic_configs(topic);
    configs
        .iter()
        .all(|(name, value)| own.get(name) == Some(value))
}

fn is_eligible(topic: &MetadataResponseTopic) -> bool {
    let name = name_of(topic);
    let is_internal = topic.is_internal && name != registry::TOPIC
        || is_internal_topic(name)
        || name == "__remote_log_metadata";
    !is_internal && invalid_topic_name(name).is_none()
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |it| it.as_str())
}

fn mirror_of<'a>(image: &'a MetadataImage, link: &LinkV1, name: &str) -> Option<&'a MirrorTopicV1> {
    image
        .links
        .topic(image.topic(name)?.id())
        .filter(|it| it.link_id == link.id)
}
