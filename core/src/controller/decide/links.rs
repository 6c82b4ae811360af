//! An operator's commands for cluster links.
//!
//! | a topic's phase | on | becomes |
//! | --- | --- | --- |
//! | mirroring | promote; resync | promoting; resyncing |
//! | promoting | the syncer finds the source drained | promoted, or failed over if the link excludes it |
//! | promoting | resume, its deadline, or a new controller | mirroring |
//! | resyncing | the syncer finds the source's topic; resume | a new topic; mirroring |
//! | any of these | failover | failed over |
//!
//! A command for the whole link gives the link the same phase, and new topics take the link's.

use std::collections::BTreeSet;

use rand::Rng;

use super::{
    ApiError, DecisionContext, create_topics::random_id, invalid_topic_name, mirrors::cut_over,
};
use crate::{
    controller::{
        Capability,
        image::MetadataImage,
        records::{LinkCheckpointV1, LinkV1, MirrorTopicV1, Record, RemoveLinkV1},
    },
    ids::{TopicIdPartition, Uuid},
    protocol::{
        ErrorCode,
        private::linking::{
            Checkpoint, Failure, FailureKind, LinkAction, LinkCommand, LinkSpec, Phase,
        },
    },
};

const LINKS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 64;
const SETTING_BYTES_MAX: usize = 16 << 10;

/// Returns groups of records. Each must commit atomically, and a retry completes the rest.
pub(crate) fn command(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    rng: &mut dyn Rng,
    command: &LinkCommand,
) -> Result<Vec<Vec<Record>>, ApiError> {
    let (name, action) = (command.name.as_str(), command.action.clone());
    check(image, name, &action)?;
    if command.accepts_weaker && matches!(action, LinkAction::Create(_) | LinkAction::Alter(_)) {
        require(image, Capability::LinkAcls)?;
    }
    let Some(mut link) = image.links.all().find(|link| link.name == name).cloned() else {
        return create(image, rng, command).map(|records| vec![records]);
    };
    let consent = Vec::from_iter(change_consent(image, link.id, command));
    let (mut groups, mut with_link) = (Vec::new(), consent);
    match action {
        LinkAction::Create(spec) if is_unchanged(image, &link, &spec) => return Ok(groups),
        LinkAction::Create(_) | LinkAction::Preview(_) => {
            return Err(invalid(format!("Link '{name}' already exists.")));
        }
        LinkAction::Alter(spec) => {
            with_link.extend(change_exclusions(image, link.id, &spec));
            (link.source, link.topics, link.groups) = (spec.source, spec.topics, spec.groups);
        }
        LinkAction::AcceptSkipped => groups = accept_skipped(image, &link),
        // Checkpoints come every few seconds, and outdate no proposal.
        LinkAction::Checkpoint(update) => {
            return store_checkpoints(image, &link, update.checkpoints);
        }
        LinkAction::Pause => link.is_paused = true,
        LinkAction::Resume => groups = resume(image, &mut link),
        LinkAction::Delete if select(image, &link, None)?.is_empty() => {
            return Ok(vec![vec![RemoveLinkV1 { id: link.id }.into()]]);
        }
        LinkAction::Delete => {
            return Err(invalid(
                "The link still has mirror topics. Promote them, fail over, or pause the link and delete them.",
            ));
        }
        LinkAction::Promote(topics) => groups = promote(image, &mut link, topics.as_deref())?,
        LinkAction::Failover(topics) => {
            let selected = select(image, &link, topics.as_deref())?.into_iter();
            groups.extend(selected.map(|it| cut_over(image, it, Phase::FailedOver)));
            if topics.is_none() && !link.phase.is_stopped() {
                link.phase = Phase::FailedOver;
            }
        }
        LinkAction::Resync(_) if !context.settings(image).delete_topic_enable => {
            return Err(invalid(
                "A resync deletes topics, but delete.topic.enable is false.",
            ));
        }
        LinkAction::Resync(topics) => groups = resync(image, &mut link, &topics)?,
    }
    link.version = link.version.wrapping_add(1);
    with_link.push(link.into());
    groups.push(with_link);
    Ok(groups)
}

/// Cancels the promotions for which `has_ended` holds. It gets a link's id, and a topic's unless it is asked about the link itself.
pub(crate) fn cancel_promotions(
    image: &MetadataImage,
    has_ended: &dyn Fn(Uuid, Option<Uuid>) -> bool,
) -> Vec<Vec<Record>> {
    let mut groups = Vec::new();
    for link in image.links.all() {
        let (mut link, before) = (link.clone(), groups.len());
        for topic in image.links.topics_of(link.id) {
            if topic.phase == Phase::Promoting && has_ended(link.id, Some(topic.topic_id)) {
                groups.push(with_phase(topic, Phase::Mirroring));
            }
        }
        if link.phase == Phase::Promoting && has_ended(link.id, None) {
            link.phase = Phase::Mirroring;
        } else if groups.len() == before {
            continue;
        }
        link.version = link.version.wrapping_add(1);
        groups.push(vec![link.into()]);
    }
    groups
}

fn create(
    image: &MetadataImage,
    rng: &mut dyn Rng,
    command: &LinkCommand,
) -> Result<Vec<Record>, ApiError> {
    let name = &command.name;
    let LinkAction::Create(spec) = command.action.clone() else {
        return Err(invalid(format!("There is no link '{name}'.")));
    };
    if image.links.all().count() >= LINKS_MAX {
        return Err(invalid(format!("A cluster has at most {LINKS_MAX} links.")));
    }
    let id = random_id(rng);
    let exclusions = change_exclusions(image, id, &spec);
    let mut records = vec![LinkV1::new(id, name, spec).into()];
    records.extend(exclusions);
    records.extend(change_consent(image, id, command));
    Ok(records)
}

fn is_unchanged(image: &MetadataImage, link: &LinkV1, spec: &LinkSpec) -> bool {
    link.phase == Phase::Mirroring
        && (&link.source, &link.topics, &link.groups) == (&spec.source, &spec.topics, &spec.groups)
        && change_exclusions(image, link.id, spec).is_none()
}

fn change_exclusions(image: &MetadataImage, link_id: Uuid, spec: &LinkSpec) -> Option<Record> {
    let old = image.links.exclusions(link_id);
    let new = old.with(spec);
    (new != old).then(|| new.into())
}

/// Below the level that stores it, a promotion of weaker mirrors never completes. A forced one then ends in a failover.
fn change_consent(image: &MetadataImage, link_id: Uuid, command: &LinkCommand) -> Option<Record> {
    let old = image.links.consent(link_id);
    let mut new = old;
    match command.action {
        LinkAction::Create(_) | LinkAction::Alter(_) => {
            new.to_weaker_mirrors = command.accepts_weaker
        }
        LinkAction::Promote(_) => new.to_weaker_promotion = command.accepts_weaker,
        _ => {}
    }
    (new != old && image.supports(Capability::LinkAcls)).then(|| new.into())
}

fn accept_skipped(image: &MetadataImage, link: &LinkV1) -> Vec<Vec<Record>> {
    let mut groups = Vec::new();
    for key in image
        .links
        .topics_of(link.id)
        .flat_map(MirrorTopicV1::partitions)
    {
        let mut partition = image.links.partition(key).into_owned();
        if partition.skipped.take().is_some() {
            partition.version = partition.version.wrapping_add(1);
            groups.push(vec![partition.into()]);
        }
    }
    groups
}

fn store_checkpoints(
    image: &MetadataImage,
    link: &LinkV1,
    checkpoints: Vec<Checkpoint>,
) -> Result<Vec<Vec<Record>>, ApiError> {
    let mut groups = Vec::new();
    for checkpoint in checkpoints {
        require(image, Capability::LinkCheckpoints)?;
        let Checkpoint {
            topic_id,
            partition,
            state,
            pairs,
        } = checkpoint;
        let is_ascending = pairs
            .windows(2)
            .all(|two| two[0].here <= two[1].here && two[0].source <= two[1].source);
        if !is_ascending || !(1..=Checkpoint::PAIRS_MAX).contains(&pairs.len()) {
            return Err(invalid(format!(
                "A checkpoint has 1 to {} ascending pairs of offsets.",
                Checkpoint::PAIRS_MAX
            )));
        }
        if image
            .partition_at(TopicIdPartition::new(topic_id, partition))
            .is_none()
        {
            return Err(invalid("A topic was deleted during the copy."));
        }
        let record = LinkCheckpointV1 {
            link_id: link.id,
            topic_id,
            partition_id: partition,
            state,
            pairs,
        };
        groups.push(vec![record.into()]);
    }
    Ok(groups)
}

fn require(image: &MetadataImage, capability: Capability) -> Result<(), ApiError> {
    image
        .require(capability)
        .map_err(|text| ApiError::new(ErrorCode::UnsupportedVersion, text))
}

/// Checks the parts of a command that do not depend on existing links. The name becomes that of a file.
pub(crate) fn check(
    image: &MetadataImage,
    name: &str,
    action: &LinkAction,
) -> Result<(), ApiError> {
    require(image, Capability::ClusterLinks)?;
    if name.len() > NAME_BYTES_MAX || invalid_topic_name(name).is_some() {
        return Err(invalid(format!(
            "A link's name has up to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'."
        )));
    }
    let (LinkAction::Create(spec) | LinkAction::Alter(spec) | LinkAction::Preview(spec)) = action
    else {
        return Ok(());
    };
    let mut exclusions = spec.exclude_topics.iter().chain(&spec.exclude_groups);
    let settings = [&spec.source, &spec.topics, &spec.groups].into_iter();
    if settings
        .chain(exclusions.clone())
        .any(|setting| setting.len() > SETTING_BYTES_MAX)
    {
        return Err(invalid(format!(
            "A link's setting has at most {SETTING_BYTES_MAX} bytes."
        )));
    }
    if exclusions.any(|regex| !regex.is_empty()) {
        require(image, Capability::LinkExclusions)?;
    }
    Ok(())
}

pub(crate) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Returns the named topics that are still mirrors.
fn select<'a>(
    image: &'a MetadataImage,
    link: &LinkV1,
    ids: Option<&[Uuid]>,
) -> Result<Vec<&'a MirrorTopicV1>, ApiError> {
    let ids: Option<BTreeSet<&Uuid>> = ids.map(BTreeSet::from_iter);
    let mut topics = Vec::from_iter(image.links.topics_of(link.id));
    if let Some(ids) = ids {
        topics.retain(|it| ids.contains(&it.topic_id));
        if topics.len() < ids.len() {
            return Err(invalid("A topic does not belong to the link."));
        }
    }
    topics.retain(|it| !it.phase.is_stopped());
    Ok(topics)
}

fn with_phase(topic: &MirrorTopicV1, phase: Phase) -> Vec<Record> {
    vec![
        MirrorTopicV1 {
            phase,
            ..topic.clone()
        }
        .into(),
    ]
}

fn require_running(link: &LinkV1) -> Result<(), ApiError> {
    if link.is_paused {
        return Err(invalid("The link is paused. Resume it first."));
    }
    Ok(())
}

fn promote(
    image: &MetadataImage,
    link: &mut LinkV1,
    ids: Option<&[Uuid]>,
) -> Result<Vec<Vec<Record>>, ApiError> {
    require_running(link)?;
    let topics = select(image, link, ids)?;
    let stuck = topics
        .iter()
        .find(|it| !it.partitions().all(|key| image.links.is_following(key)));
    if let Some(topic) = stuck.and_then(|it| image.topic_by_id(it.topic_id)) {
        let name = topic.name();
        return Err(invalid(format!(
            "Topic '{name}' does not follow the source. See `seedlog link status`."
        )));
    }
    if ids.is_none() && !link.phase.is_stopped() {
        link.phase = Phase::Promoting;
    }
    Ok(topics
        .iter()
        .map(|it| with_phase(it, Phase::Promoting))
        .collect())
}

fn resync(
    image: &MetadataImage,
    link: &mut LinkV1,
    ids: &[Uuid],
) -> Result<Vec<Vec<Record>>, ApiError> {
    require_running(link)?;
    let topics = select(image, link, Some(ids))?;
    if topics.len() < ids.len() {
        return Err(invalid(
            "A writable topic cannot be resynced. Delete it instead.",
        ));
    }
    let keys = topics.iter().flat_map(|it| it.partitions());
    let mut failures = keys.filter_map(|key| image.links.partition(key).failure);
    if failures.any(|it| it.kind == FailureKind::ClusterChanged) {
        if topics.len() < image.links.topics_of(link.id).count() {
            return Err(invalid(
                "A link can move to another cluster only if all its topics are resynced.",
            ));
        }
        link.cluster_id = None;
    }
    Ok(topics
        .iter()
        .map(|it| with_phase(it, Phase::Resyncing))
        .collect())
}

fn resume(image: &MetadataImage, link: &mut LinkV1) -> Vec<Vec<Record>> {
    link.is_paused = false;
    if link.phase == Phase::Promoting {
        link.phase = Phase::Mirroring;
    }
    let mut groups = Vec::new();
    for topic in image
        .links
        .topics_of(link.id)
        .filter(|it| !it.phase.is_stopped())
    {
        let has_id = topic.source_id != Uuid::ZERO;
        // A resync may have unpinned the cluster id, and nothing else identifies such a topic.
        let is_unidentified = topic.phase == Phase::Resyncing && !has_id;
        for key in topic.partitions() {
            let mut partition = image.links.partition(key).into_owned();
            // Only failures that the leader is sure to find again.
            let retried = partition.failure.take_if(|it| match it.kind {
                FailureKind::Diverged | FailureKind::Compacted => false,
                FailureKind::TopicDeleted | FailureKind::TopicRecreated => has_id,
                FailureKind::ClusterChanged | FailureKind::OldFormat | FailureKind::Corrupt => true,
            });
            partition.version = partition.version.wrapping_add(1);
            if is_unidentified {
                partition.failure.get_or_insert(Failure {
                    kind: FailureKind::TopicRecreated,
                    offset: partition.complete.offset,
                });
            }
            groups.extend((retried.is_some() || is_unidentified).then(|| vec![partition.into()]));
        }
        groups
            .extend((topic.phase != Phase::Mirroring).then(|| with_phase(topic, Phase::Mirroring)));
    }
    groups
}
