//! An operator's commands for cluster links.

use std::collections::BTreeSet;

use rand::Rng;

use super::{
    ApiError, DecisionContext, create_topics::random_id, invalid_topic_name, mirrors::cut_over,
};
use crate::{
    controller::{
        Capability,
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1, Record, RemoveLinkV1},
    },
    ids::Uuid,
    protocol::{
        ErrorCode,
        linking::{Failure, FailureKind, LinkAction, LinkCommand, LinkSpec, Phase},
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
    LinkCommand { name, action }: LinkCommand,
) -> Result<Vec<Vec<Record>>, ApiError> {
    check(image, &name, &action)?;
    let mut link = match (image.links.all().find(|it| it.name == name), &action) {
        (Some(link), _) => link.clone(),
        (None, LinkAction::Create(spec)) if image.links.all().count() < LINKS_MAX => {
            return Ok(vec![vec![
                LinkV1::new(random_id(rng), &name, spec.clone()).into(),
            ]]);
        }
        (None, LinkAction::Create(_)) => {
            return Err(invalid(format!("A cluster has at most {LINKS_MAX} links.")));
        }
        (None, _) => return Err(invalid(format!("There is no link '{name}'."))),
    };
    let mut groups = Vec::new();
    match action {
        LinkAction::Create(spec) if spec == link.spec() && link.phase == Phase::Mirroring => {
            return Ok(groups);
        }
        LinkAction::Create(_) | LinkAction::Preview(_) => {
            return Err(invalid(format!("Link '{name}' already exists.")));
        }
        LinkAction::Alter(spec) => {
            (link.source, link.topics, link.groups) = (spec.source, spec.topics, spec.groups)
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
    groups.push(vec![link.into()]);
    Ok(groups)
}

/// Checks the parts of a command that do not depend on existing links. The name becomes that of a file.
pub(crate) fn check(
    image: &MetadataImage,
    name: &str,
    action: &LinkAction,
) -> Result<(), ApiError> {
    image
        .require(Capability::ClusterLinks)
        .map_err(|text| ApiError::new(ErrorCode::UnsupportedVersion, text))?;
    if name.len() > NAME_BYTES_MAX || invalid_topic_name(name).is_some() {
        return Err(invalid(format!(
            "A link's name has up to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'."
        )));
    }
    if let LinkAction::Create(spec) | LinkAction::Alter(spec) | LinkAction::Preview(spec) = action
        && let LinkSpec {
            source,
            topics,
            groups,
        } = spec
        && [source, topics, groups]
            .iter()
            .any(|it| it.len() > SETTING_BYTES_MAX)
    {
        return Err(invalid(format!(
            "A link's setting has at most {SETTING_BYTES_MAX} bytes."
        )));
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
                    offset: partition.complete.0,
                });
            }
            groups.extend((retried.is_some() || is_unidentified).then(|| vec![partition.into()]));
        }
        groups
            .extend((topic.phase != Phase::Mirroring).then(|| with_phase(topic, Phase::Mirroring)));
    }
    groups
}
