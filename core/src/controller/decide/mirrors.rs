//! Commits the changes of mirror topics that brokers propose.
//!
//! The proposer learns the result from the metadata log.

use std::borrow::Cow;

use rand::Rng;

use super::{
    ApiError, DecisionContext, creatable,
    create_partitions::add_partitions,
    create_topics, is_internal_topic, link_acls,
    links::invalid,
    min_isr::{MIN_INSYNC_REPLICAS, clear_outdated_elr},
    topic_rules,
};
use crate::{
    config::{ConfigKey, OverrideMap, topic_key, validate_topic_overrides},
    controller::{
        image::{MetadataImage, NO_LEADER, ResourceKind},
        records::{
            ConfigV1, LinkV1, MirrorPartitionV1, MirrorTopicV1, PartitionChangeV1, Record,
            RemoveTopicV1,
        },
    },
    ids::{Epoch, NodeId, TopicIdPartition, Uuid},
    protocol::{
        ErrorCode,
        messages::{CreatableTopicConfig, CreatePartitionsTopic, CreateTopicsRequestData},
        private::linking::{LinkChange, Phase, Proposal, SourceTopic},
        text,
    },
    registry,
};

/// Returns whether a topic config follows the source.
pub(crate) fn is_mirrored(name: &str) -> bool {
    topic_key(name).is_some_and(ConfigKey::is_mirrored)
}

/// A mirror's leader epochs start this far above the source's, so that no client brings a higher one.
const EPOCH_GAP: i32 = 1 << 22;
const SOURCE_EPOCH_MAX: i32 = 1 << 30;
/// A topic's creation and its cutover must each fit one metadata batch.
const TOPIC_PARTITIONS_MAX: usize = 9_000;
/// A link's status must fit one response.
const LINK_PARTITIONS_MAX: usize = 20_000;
const CLUSTER_ID_BYTES_MAX: usize = 1_024;

/// Returns `None` for a stale or invalid proposal. The caller has checked the broker epoch.
pub(crate) fn commit(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    rng: &mut dyn Rng,
    broker: NodeId,
    proposal: Proposal,
) -> Option<Vec<Record>> {
    let (link, change) = match proposal {
        Proposal::Partition(epoch, record) => {
            return commit_partition(image, (broker, epoch), record);
        }
        Proposal::Link(id, version, change) => {
            let is_current = |it: &&LinkV1| {
                it.version == version && !it.is_paused && image.link_syncer() == Some(broker)
            };
            (image.links.get(id).filter(is_current)?, change)
        }
    };
    match change {
        LinkChange::Pin(id) => (link.cluster_id.is_none() && id.len() <= CLUSTER_ID_BYTES_MAX)
            .then(|| {
                vec![
                    LinkV1 {
                        cluster_id: Some(id),
                        ..link.clone()
                    }
                    .into(),
                ]
            }),
        LinkChange::Topic(topic) => sync_topic(image, context, rng, link, &topic).ok(),
        LinkChange::Acls(changes) => link_acls::commit(image, link, &changes),
        LinkChange::Hold(id, is_held) => link_acls::hold(image, link, id, is_held),
        LinkChange::Promote(id, count) => {
            let topic = image
                .links
                .topic(id)
                .filter(|it| !image.links.has_failed(it))?;
            ((topic.link_id, topic.phase, topic.first_epochs.len())
                == (link.id, Phase::Promoting, count))
                .then(|| cut_over(image, topic, Phase::Promoted))
        }
        LinkChange::Abandon(id) => {
            let topic = image.links.topic(id)?;
            (topic.link_id == link.id && topic.phase == Phase::Promoting)
                .then(|| cut_over(image, topic, Phase::FailedOver))
        }
        LinkChange::Finish => {
            let is_done = image
                .links
                .topics_of(link.id)
                .all(|it| it.phase.is_stopped());
            (is_done && link.phase == Phase::Promoting).then(|| {
                vec![
                    LinkV1 {
                        phase: Phase::Promoted,
                        ..link.clone()
                    }
                    .into(),
                ]
            })
        }
    }
}

fn commit_partition(
    image: &MetadataImage,
    leader: (NodeId, Epoch),
    record: MirrorPartitionV1,
) -> Option<Vec<Record>> {
    let (topic_id, index) = (record.topic_id, record.partition_id);
    let key = TopicIdPartition::new(topic_id, index);
    let (topic, old) = (image.links.topic(topic_id)?, image.links.partition(key));
    let partition = image.topic_by_id(topic_id)?.partition(index)?;
    let restarts = record.start != old.start;
    if (partition.leader, partition.leader_epoch) != leader
        || record.version != old.version.wrapping_add(1)
        || record.epochs.len() > MirrorPartitionV1::EPOCHS_MAX
        || restarts && topic.phase.is_stopped()
    {
        return None;
    }
    let start = record.start;
    let mut records = vec![record.into()];
    if restarts {
        if let Some(manifest) = image.remote.get(key) {
            let mut header = manifest.header(key);
            header.start = header.start.max(start);
            records.push(header.into());
        }
        // A log restarts only as a leadership begins.
        records.push(next_epoch(key, partition.leader));
    }
    Some(records)
}

fn next_epoch(
    TopicIdPartition {
        topic_id,
        partition: index,
    }: TopicIdPartition,
    leader: NodeId,
) -> Record {
    PartitionChangeV1 {
        leader: Some(leader),
        ..PartitionChangeV1::none(topic_id, index)
    }
    .into()
}

/// Makes a topic writable from each partition's next leader epoch on.
pub(super) fn cut_over(image: &MetadataImage, mirror: &MirrorTopicV1, phase: Phase) -> Vec<Record> {
    let partitions = || {
        image
            .topic_by_id(mirror.topic_id)
            .into_iter()
            .flat_map(|it| it.partitions())
    };
    let cutover_epochs = partitions()
        .map(|it| Epoch(it.leader_epoch.0.saturating_add(1)))
        .collect();
    let mut records = vec![
        MirrorTopicV1 {
            phase,
            cutover_epochs,
            ..mirror.clone()
        }
        .into(),
    ];
    let led = mirror
        .partitions()
        .zip(partitions())
        .filter(|(_, it)| it.leader != NO_LEADER);
    records.extend(led.map(|(key, it)| next_epoch(key, it.leader)));
    records
}

/// Returns the records that create, replace or update the mirror of a topic; none if it is up to date.
pub(crate) fn sync_topic(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    rng: &mut dyn Rng,
    link: &LinkV1,
    source: &SourceTopic,
) -> Result<Vec<Record>, ApiError> {
    let is_foreign = |name: &String| !is_mirrored(name);
    if is_internal_topic(&source.name)
        || source.configs.keys().any(is_foreign)
        || source.epochs.iter().any(|it| it.0 > SOURCE_EPOCH_MAX)
    {
        return Err(invalid("Its name, configs or leader epochs are invalid."));
    }
    let Some(local) = image.topic(&source.name) else {
        return create(image, context, rng, link, source);
    };
    let mirror = image.links.topic(local.id());
    if mirror.is_none() && source.name == registry::TOPIC && source.replaces == Some(local.id()) {
        return create(image, context, rng, link, source);
    }
    let mirror = mirror
        .filter(|mirror| mirror.link_id == link.id)
        .ok_or_else(|| invalid("A topic of that name exists here."))?;
    if mirror.phase == Phase::Resyncing {
        return create(image, context, rng, link, source);
    }
    // The configs of another topic must not compact these records.
    if mirror.phase.is_stopped()
        || mirror.source_id != source.id
        || source.id == Uuid::ZERO && image.links.has_failed(mirror)
    {
        return Ok(Vec::new());
    }
    let grows = source.epochs.len() > mirror.first_epochs.len();
    let mut records = match update_configs(image, context, source) {
        // The records of new partitions must not wait for that. The next sync reports it.
        Err(error) if grows && error.code == ErrorCode::PolicyViolation => Vec::new(),
        outcome => outcome?,
    };
    // First, so that no leader commits under a new min ISR while the ELR is still listed.
    let cleared = clear_outdated_elr(image, &records);
    records.splice(..0, cleared);
    if grows {
        let request = CreatePartitionsTopic {
            name: text(&source.name),
            count: check_count(image, link, source, mirror.first_epochs.len())?,
            assignments: None,
            ..Default::default()
        };
        records.extend(add_partitions(
            image,
            context,
            rng,
            &request,
            TOPIC_PARTITIONS_MAX,
        )?);
        mark_partitions(&mut records, mirror.clone(), source);
    }
    Ok(records)
}

fn check_count(
    image: &MetadataImage,
    link: &LinkV1,
    source: &SourceTopic,
    existing: usize,
) -> Result<i32, ApiError> {
    let total: usize = image
        .links
        .topics_of(link.id)
        .map(|it| it.first_epochs.len())
        .sum();
    let count = source.epochs.len();
    let fits = count <= TOPIC_PARTITIONS_MAX && total - existing + count <= LINK_PARTITIONS_MAX;
    i32::try_from(count).ok().filter(|_| fits).ok_or_else(|| {
        invalid(format!("A mirror has at most {TOPIC_PARTITIONS_MAX} partitions, and a link {LINK_PARTITIONS_MAX}."))
    })
}

/// Replaces a topic of the same name in one batch, so that no client can create it in between.
fn create(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    rng: &mut dyn Rng,
    link: &LinkV1,
    source: &SourceTopic,
) -> Result<Vec<Record>, ApiError> {
    if link.phase.is_stopped() {
        return Err(invalid("The link has stopped."));
    }
    let mut topic = creatable(&context.layers(image), &source.name);
    let wanted = wanted_configs(image, context, source);
    let configs = image.topic_configs(&source.name).iter().chain(&wanted);
    topic.configs.extend(configs.map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    }));
    let (mut records, mut rest) = (Vec::<Record>::new(), Cow::Borrowed(image));
    if let Some(old) = image.topic(&source.name) {
        topic_rules::require_unprotected(image, &source.name)?;
        let factor = old
            .partitions()
            .first()
            .and_then(|it| it.target_replicas().len().try_into().ok());
        topic.replication_factor = factor.unwrap_or(-1);
        records.push(RemoveTopicV1 { topic_id: old.id() }.into());
        let _ = rest.to_mut().replay(&records[0]).expect("the topic exists");
    }
    topic.replication_factor = replication_factor(image, context, topic.replication_factor, source);
    topic.num_partitions = check_count(&rest, link, source, 0)?;
    let created = create_topics(
        &rest,
        context,
        rng,
        &CreateTopicsRequestData::default().with_topics(vec![topic]),
    );
    let result = &created.reply.topics[0];
    if let Some(code) = ErrorCode::from_code(result.error_code).filter(|it| it.is_error()) {
        return Err(ApiError {
            code,
            message: result.error_message.as_ref().map(ToString::to_string),
        });
    }
    let mirror = MirrorTopicV1 {
        topic_id: result.topic_id.into(),
        link_id: link.id,
        source_id: source.id,
        phase: link.phase,
        first_epochs: Vec::new(),
        cutover_epochs: Vec::new(),
    };
    records.extend(created.records);
    mark_partitions(&mut records, mirror, source);
    Ok(records)
}

/// Raises the factor that a topic would get here, -1 for the default, to the source's.
fn replication_factor(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    own: i16,
    source: &SourceTopic,
) -> i16 {
    let own = match own {
        -1 => context.settings(image).default_replication_factor,
        own => own,
    };
    // A broker that is shutting down counts. The mirror then waits for it, instead of keeping a replica less for good.
    let brokers = image.brokers().keys().filter(|id| !image.is_draining(**id));
    let possible = source.replicas.min(brokers.count());
    own.max(possible.try_into().unwrap_or(i16::MAX))
}

/// Returns the source's configs, with its min ISR if the topic would have a lower one here.
fn wanted_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    source: &SourceTopic,
) -> OverrideMap {
    let mut configs = source.configs.clone();
    if source.min_isr > 1 {
        let own = image.topic_configs(&source.name).get(MIN_INSYNC_REPLICAS);
        let default = || {
            context
                .layers(image)
                .topic_default(MIN_INSYNC_REPLICAS)
                .text
        };
        let own = own.cloned().or_else(default);
        if own.and_then(|it| it.trim().parse().ok()) < Some(source.min_isr) {
            configs.insert(MIN_INSYNC_REPLICAS.to_owned(), source.min_isr.to_string());
        }
    }
    configs
}

/// Raises the leader epochs of new partitions, and puts the record that makes them read-only before them.
fn mark_partitions(records: &mut Vec<Record>, mut mirror: MirrorTopicV1, source: &SourceTopic) {
    for record in records.iter_mut() {
        if let Record::Partition(partition) = record {
            partition.leader_epoch =
                Epoch(source.epochs[mirror.first_epochs.len()].0.max(0) + EPOCH_GAP);
            mirror.first_epochs.push(partition.leader_epoch);
        }
    }
    let first = records
        .iter()
        .position(|it| matches!(it, Record::Partition(_)));
    records.insert(first.unwrap_or(records.len()), mirror.into());
}

fn update_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    source: &SourceTopic,
) -> Result<Vec<Record>, ApiError> {
    let old = image.topic_configs(&source.name);
    let wanted = wanted_configs(image, context, source);
    let changed = wanted
        .iter()
        .filter(|(name, value)| old.get(*name) != Some(value));
    let records = Vec::from_iter(changed.map(|(name, value)| ConfigV1 {
        resource_type: ResourceKind::Topic.code(),
        resource_name: source.name.clone(),
        name: name.clone(),
        value: Some(value.clone()),
    }));
    if !records.is_empty() {
        super::alter_configs::check_sizes(&records)?;
        let mut new = old.clone();
        new.extend(wanted);
        validate_topic_overrides(&context.layers(image), &new)
            .map_err(|error| invalid(error.message()))?;
        let topic = image.topic(&source.name).expect("the mirror exists");
        topic_rules::check_new_configs(image, context, topic, &new)?;
    }
    Ok(records.into_iter().map(Record::from).collect())
}

/// Rejects a client's change of something that follows the source.
pub(super) fn require_writable(image: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    image.mirror_phase(topic).map_or(Ok(()), |_| {
        let message =
            format!("Topic '{topic}' is a mirror. Change it at the source, or promote it first.");
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    })
}
