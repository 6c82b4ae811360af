//! Compares a source's topics with their mirrors.

use std::collections::BTreeMap;

use super::{Job, MirroredPartition, Queue, Reading, comparison::Visibility, configs};
use crate::{
    capacity::Capacity,
    client::source::SourceResponse,
    config::{OverrideMap, topic_keys},
    controller::{
        Capability,
        decide::{
            DecisionContext, OFFSETS_TOPIC, invalid_topic_name, is_internal_topic,
            mirrors::sync_topic,
        },
        image::MetadataImage,
        records::{LinkExclusionsV1, LinkV1, MirrorTopicV1, Record},
    },
    ids::{Epoch, NodeId, TopicIdPartition, TopicPartition, Uuid},
    mirror::{Host, patterns},
    planted::PlantedSet,
    protocol::{
        ErrorCode,
        messages::{DescribeConfigsRequestData, MetadataRequestData, MetadataResponseTopic},
        private::linking::{LinkChange, NoteKind, Phase, SourceTopic},
    },
    registry,
};

const TOPICS_MAX: usize = 50_000;
/// The bit of the Read operation. A source that does not report operations sends a negative number.
const READ: i32 = 1 << 3;
/// The bits of Write, Delete and Alter, which a super user has on every topic.
const CHANGE: i32 = 1 << 4 | 1 << 6 | 1 << 7;
/// A copy may well take longer than this.
const SHORT_RETENTION_MS: i64 = 3_600_000;

/// A topic of the source that the link selects.
#[derive(Debug)]
pub(super) struct Found {
    /// Its configs are empty until the source has described them.
    topic: SourceTopic,
    leaders: Vec<NodeId>,
    /// The right that the link lacks.
    denied: Option<&'static str>,
    /// Set if its mirror needs a change that the controller will accept.
    proposal: Option<Proposed>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proposed {
    Creation,
    Update,
}

#[derive(Debug, Default)]
pub(super) struct Topics {
    found: BTreeMap<String, Found>,
    /// The link's user lacks a right on some topic.
    is_restricted: bool,
}

impl Topics {
    pub(super) fn on_metadata(
        &mut self,
        image: &MetadataImage,
        link: &LinkV1,
        exclusions: &LinkExclusionsV1,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let body = response.decode::<MetadataRequestData>()?;
        let mut topics = (body.error_code == 0).then_some(body.topics)?;
        let offsets = topics
            .iter()
            .filter(|topic| name_of(topic) == OFFSETS_TOPIC);
        let mut partitions = offsets.flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| partition.leader_id < 0) {
            reading.lacks_groups = true;
            let text = "some groups have no coordinator at the source".to_owned();
            reading.notes.add(NoteKind::Waiting, text);
        }
        let mut operations = topics.iter().map(|topic| topic.topic_authorized_operations);
        self.is_restricted = operations.any(|bits| bits > 0 && bits & CHANGE != CHANGE);
        topics.retain(is_eligible);
        // A mirror stays, whatever the patterns say of it later.
        let mirrors = image.links.topics_of(link.id);
        let mirrors = mirrors.filter_map(|mirror| image.topic_by_id(mirror.topic_id));
        let excluded = patterns::matching(
            &exclusions.topics,
            mirrors.map(|topic| topic.name().to_string()).collect(),
        );
        let names = topics.iter().map(|topic| name_of(topic).to_owned());
        let new = names.filter(|name| mirror_of(image, link, name).is_none());
        let mut selected = patterns::select(&link.topics, &exclusions.topics, new.collect());
        if selected
            .as_ref()
            .is_ok_and(|names| names.len() > TOPICS_MAX)
        {
            selected = Err(format!(
                "more than {TOPICS_MAX} topics match; narrow --topics"
            ));
        }
        if let Some(error) = selected.as_ref().err().or_else(|| excluded.as_ref().err()) {
            reading.lacks_topics = true;
            reading.notes.add(NoteKind::NotMirrored, error.clone());
        }
        for name in excluded.unwrap_or_default() {
            reading
                .excluded
                .extend(image.topic(&name).map(|topic| topic.id()));
        }
        let selected = selected.unwrap_or_default();
        for topic in topics {
            let mirror = mirror_of(image, link, name_of(&topic));
            let is_selected = mirror.is_some() || selected.contains(name_of(&topic));
            if is_selected && let Some(found) = Found::new(topic, mirror, reading) {
                self.found.insert(found.topic.name.clone(), found);
            }
        }
        Some(())
    }

    pub(super) fn queue_config_jobs(&self, node: NodeId, queue: &mut Queue, planted: PlantedSet) {
        let names = Vec::from_iter(self.found.keys().cloned());
        let per_request = Capacity::SurveyTopics.fit(planted, names.len()).max(1);
        for chunk in names.chunks(per_request) {
            queue.push(node, Job::Configs(chunk.to_vec()));
        }
    }

    pub(super) fn on_configs(
        &mut self,
        host: &Host<'_, '_>,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        for result in response.decode::<DescribeConfigsRequestData>()?.results {
            let found = self.found.get_mut(result.resource_name.as_str())?;
            if result.error_code == 0 {
                found.topic.configs = configs::choose(host, &result, &mut reading.notes);
                // As in Kafka, the replication factor caps it.
                found.topic.min_isr = configs::min_isr(&result)
                    .unwrap_or(1)
                    .min(found.topic.replicas);
            } else if result.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                found.denied = Some("DescribeConfigs");
            }
        }
        Some(())
    }

    /// Finds the changes that the controller will accept, and notes why it would reject the others.
    pub(super) fn decide(&mut self, host: &mut Host<'_, '_>, link: &LinkV1, reading: &mut Reading) {
        let (cluster, image) = (host.env.cluster(), host.image());
        let context = DecisionContext {
            node_id: cluster.node_id(),
            fixed: cluster.layers().fixed(),
            planted: host.env.io.planted,
        };
        for (name, found) in &mut self.found {
            let mirror = mirror_of(image, link, name);
            if mirror.is_some_and(|mirror| reading.excluded.contains(&mirror.topic_id)) {
                continue;
            }
            if let Some(mirror) = mirror.filter(|mirror| mirror.phase.is_stopped()) {
                found.watch(image, mirror, reading);
                continue;
            }
            // Any request to the registry creates its topic, even a read.
            if mirror.is_none()
                && registry::owns(&cluster.layers(), name)
                && image.supports(Capability::SchemasMirror)
            {
                found.topic.replaces = image.topic(name).map(|topic| topic.id());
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
                Ok(records) => found.on_accepted(image, mirror, &records, reading),
                Err(reason) => found.on_rejected(mirror, &reason, reading),
            }
        }
    }

    /// Withdraws the creation of a mirror. Returns whether there was one.
    pub(super) fn withdraw(&mut self, name: &str, reason: &str, reading: &mut Reading) -> bool {
        let found = self.found.get_mut(name);
        let Some(found) = found.filter(|it| it.proposal == Some(Proposed::Creation)) else {
            return false;
        };
        found.proposal = None;
        found.on_rejected(None, reason, reading);
        true
    }

    /// Leaves all creations to a later survey.
    pub(super) fn postpone_creations(&mut self, reading: &mut Reading) {
        reading.lacks_topics = true;
        for found in self.found.values_mut() {
            found.proposal.take_if(|it| *it == Proposed::Creation);
        }
    }

    /// Returns whether a change replaces the registry's topic here, which the registry must allow first.
    pub(super) fn replaces_registry(&self) -> bool {
        let found = self.found.get(registry::TOPIC);
        found.is_some_and(|it| it.proposal.is_some() && it.topic.replaces.is_some())
    }

    pub(super) const fn is_restricted(&self) -> bool {
        self.is_restricted
    }

    /// Returns the mirrors whose ACLs follow the source, and those about to be created.
    pub(super) fn followed(
        &self,
        image: &MetadataImage,
        link: &LinkV1,
    ) -> BTreeMap<String, Visibility> {
        let mut followed = BTreeMap::new();
        for mirror in image.links.topics_of(link.id) {
            let topic = image.topic_by_id(mirror.topic_id);
            let Some(name) = topic
                .filter(|_| !mirror.phase.is_stopped())
                .map(|it| it.name())
            else {
                continue;
            };
            let visibility = match self.found.get(name.as_str()) {
                None => Visibility::Unseen,
                Some(found) if found.topic.id == mirror.source_id => Visibility::Seen,
                // The ACLs of another topic must not open these records.
                Some(_) => continue,
            };
            followed.insert(name.to_string(), visibility);
        }

        let new = self
            .proposed()
            .filter(|it| it.proposal == Some(Proposed::Creation));
        followed.extend(new.map(|found| (found.name().to_owned(), Visibility::Seen)));
        followed
    }

    pub(super) fn proposed(&self) -> impl Iterator<Item = &Found> {
        self.found.values().filter(|found| found.proposal.is_some())
    }

    pub(super) fn changes(&self) -> Vec<LinkChange> {
        Vec::from_iter(
            self.proposed()
                .map(|found| LinkChange::Topic(found.topic.clone())),
        )
    }

    /// Returns whether all changes are committed.
    pub(super) fn is_synced(&self, image: &MetadataImage) -> bool {
        self.proposed().all(|Found { topic, leaders, .. }| {
            image.topic(&topic.name).is_some_and(|ours| {
                ours.partitions().len() >= leaders.len() && Some(ours.id()) != topic.replaces
            }) && image.mirror_phase(&topic.name) != Some(Phase::Resyncing)
                && configs::has_configs(image, &topic.name, &topic.configs)
        })
    }

    pub(super) fn queue_end_jobs(&self, image: &MetadataImage, link: &LinkV1, queue: &mut Queue) {
        let mut by_leader: BTreeMap<NodeId, Vec<MirroredPartition>> = BTreeMap::new();
        for (name, found) in &self.found {
            // The ends of a recreated topic say nothing about its mirror.
            let mirror = mirror_of(image, link, name);
            let mirror = mirror.filter(|mirror| mirror.source_id == found.topic.id);
            let keys = mirror.into_iter().flat_map(MirrorTopicV1::partitions);
            let sources = found.leaders.iter().zip(&found.topic.epochs);
            for (
                TopicIdPartition {
                    topic_id,
                    partition: index,
                },
                (&leader, &source_epoch),
            ) in keys.zip(sources)
            {
                if leader.0 >= 0 {
                    by_leader
                        .entry(leader)
                        .or_default()
                        .push(MirroredPartition {
                            name: TopicPartition::new(name, index),
                            topic_id,
                            source_epoch,
                        });
                }
            }
        }
        for (leader, partitions) in by_leader {
            queue.push(leader, Job::Ends(partitions));
        }
    }
}

impl Found {
    fn new(
        mut topic: MetadataResponseTopic,
        mirror: Option<&MirrorTopicV1>,
        reading: &mut Reading,
    ) -> Option<Self> {
        topic
            .partitions
            .sort_by_key(|partition| partition.partition_index);
        let (name, partitions) = (name_of(&topic).to_owned(), &topic.partitions);
        let indexes = partitions.iter().map(|partition| partition.partition_index);
        if topic.error_code != 0
            || partitions.is_empty()
            || (0..)
                .zip(indexes)
                .any(|(expected, index)| expected != index)
        {
            reading.lacks_topics = true;
            let text = format!("the source cannot describe topic {name}");
            reading.notes.add(NoteKind::Waiting, text);
            return None;
        }
        // A mirror from before the source had topic ids goes on without one.
        let lacks_id = mirror.is_some_and(|mirror| {
            mirror.source_id == Uuid::ZERO && mirror.phase != Phase::Resyncing
        });
        let operations = topic.topic_authorized_operations;
        // A partition that moves lists its old and its new replicas, but the new ones join the ISR only at the end.
        let listed = partitions.iter().map(|row| row.replica_nodes.len()).min();
        let in_sync = partitions.iter().map(|row| row.isr_nodes.len()).max();
        let replicas = listed.max(in_sync).unwrap_or(1);
        Some(Self {
            topic: SourceTopic {
                name,
                id: if lacks_id {
                    Uuid::ZERO
                } else {
                    topic.topic_id.into()
                },
                epochs: partitions
                    .iter()
                    .map(|row| Epoch(row.leader_epoch))
                    .collect(),
                configs: OverrideMap::new(),
                replaces: None,
                replicas,
                min_isr: 0,
            },
            leaders: partitions.iter().map(|row| NodeId(row.leader_id)).collect(),
            denied: (operations > 0 && operations & READ == 0).then_some("Read"),
            proposal: None,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.topic.name
    }

    /// The leader of each partition; negative if it has none.
    pub(super) fn leaders(&self) -> &[NodeId] {
        &self.leaders
    }

    /// Notes the risks of a new mirror.
    pub(super) fn warn(&self, reading: &mut Reading) {
        let SourceTopic { name, configs, .. } = &self.topic;
        let policy = configs.get(topic_keys::CLEANUP_POLICY.name());
        let tombstone_ms = configs.get(topic_keys::DELETE_RETENTION_MS.name());
        if policy.is_some_and(|policy| policy.contains("compact"))
            && let Some(Ok(millis @ ..SHORT_RETENTION_MS)) = tombstone_ms.map(|ms| ms.parse())
        {
            reading.notes.add(NoteKind::Differs, format!(
                "topic {name}: the mirror fails if it is behind for longer than delete.retention.ms={millis}; raise that at the source"
            ));
        }
    }

    /// Notes partitions that the source has gained since the cutover, unless a copy has dealt with them.
    fn watch(&self, image: &MetadataImage, mirror: &MirrorTopicV1, reading: &mut Reading) {
        let mut added = (0..)
            .take(self.leaders.len())
            .skip(mirror.first_epochs.len());
        let is_unknown = |index| {
            let key = TopicIdPartition::new(mirror.topic_id, index);
            image.links.checkpoint(mirror.link_id, key).is_none()
        };
        let remedy = if self.topic.id != mirror.source_id {
            "it was created anew there; stop its clients and delete it there, or exclude it"
        } else if added.any(is_unknown) {
            "add them here, and run `seedlog link late-records`"
        } else {
            return;
        };
        let name = self.name();
        let text = format!(
            "topic {name} has other partitions at the source than at the cutover: {remedy}"
        );
        reading.notes.add(NoteKind::LateWrites, text);
    }

    /// Takes the records that the controller would commit.
    fn on_accepted(
        &mut self,
        image: &MetadataImage,
        mirror: Option<&MirrorTopicV1>,
        records: &[Record],
        reading: &mut Reading,
    ) {
        let name = &self.topic.name;
        let is_new = records.iter().any(|it| matches!(it, Record::Topic(_)));
        let factor = match (records.last(), image.topic(name)) {
            (Some(Record::Partition(partition)), _) if is_new => Some(partition.replicas.len()),
            (_, Some(topic)) => topic
                .partitions()
                .iter()
                .map(|it| it.replication_factor())
                .min(),
            (_, None) => None,
        };
        let theirs = self.topic.replicas;
        if let Some(ours) = factor.filter(|ours| *ours < theirs) {
            reading.weaknesses.of_topic(name, format!(
                "the replication factor is {ours} here, and {theirs} there; once this cluster has {theirs} brokers, run \
                 `seedlog topic reassign TOPIC --replication-factor {theirs}` for each existing mirror"
            ));
        }

        if !records.is_empty() {
            // The survey does not wait for a higher min ISR, which an earlier release's controller never commits.
            reading.lacks_changes |= mirror.is_some_and(|it| it.phase == Phase::Promoting);
            self.proposal = Some(if is_new {
                Proposed::Creation
            } else {
                Proposed::Update
            });
        }
    }

    fn on_rejected(&self, mirror: Option<&MirrorTopicV1>, reason: &str, reading: &mut Reading) {
        let verb = if let Some(mirror) = mirror {
            reading.lacks_changes |= mirror.phase == Phase::Promoting;
            reading.lacks_topics |= mirror.first_epochs.len() < self.leaders.len();
            "updated"
        } else {
            "mirrored"
        };
        let text = format!("topic {} is not {verb}: {reason}", self.name());
        reading.notes.add(NoteKind::NotMirrored, text);
    }
}

/// A source may call `_schemas` internal, but its records are the user's.
fn is_eligible(topic: &MetadataResponseTopic) -> bool {
    let name = name_of(topic);
    let is_internal = topic.is_internal && name != registry::TOPIC
        || is_internal_topic(name)
        || name == "__remote_log_metadata";
    !is_internal && invalid_topic_name(name).is_none()
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

fn mirror_of<'image>(
    image: &'image MetadataImage,
    link: &LinkV1,
    name: &str,
) -> Option<&'image MirrorTopicV1> {
    let mirror = image.links.topic(image.topic(name)?.id());
    mirror.filter(|mirror| mirror.link_id == link.id)
}
