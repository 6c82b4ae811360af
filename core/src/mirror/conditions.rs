//! The conditions of links in `cluster status`. A leader reports its fetches, and the syncer the rest.

use super::{Mirrors, link::RunningLink};
use crate::{
    cluster::Cluster,
    controller::{
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    ids::TopicIdPartition,
    protocol::{
        health::{Condition, ConditionKind},
        private::linking::NoteKind,
    },
    time::Instant,
};

const CONDITIONS_MS: u64 = 1_000;
/// They share a heartbeat with the broker's other conditions.
const CONDITIONS_MAX: usize = 8;

impl Mirrors {
    /// Returns the conditions of the links when they are due for an update.
    pub(crate) fn take_conditions(
        &mut self,
        now: Instant,
        cluster: &Cluster,
    ) -> Option<Vec<Condition>> {
        if now < self.conditions_at {
            return None;
        }
        self.conditions_at = now.plus_millis(CONDITIONS_MS);
        let (image, mut conditions) = (cluster.image(), Vec::new());
        let is_syncer = image.link_syncer() == Some(cluster.node_id());
        for link in self.links.iter().filter(|link| !link.is_preview()) {
            if is_syncer {
                conditions.extend(paused(link.record()));
                conditions.extend(of_partitions(image, link.record()));
                conditions.extend(of_notes(now, link));
            }
            conditions.extend(failing_fetch(now, cluster, link));
        }
        Some(within_limit(conditions))
    }
}

/// Keeps the first condition of every kind, since checks and alerts go by kind.
fn within_limit(conditions: Vec<Condition>) -> Vec<Condition> {
    let mut kept: Vec<Condition> = Vec::new();
    for condition in conditions {
        if kept.len() < CONDITIONS_MAX || kept.iter().all(|other| other.kind != condition.kind) {
            kept.push(condition);
        }
    }
    kept
}

fn paused(link: &LinkV1) -> Option<Condition> {
    let name = &link.name;
    (link.is_paused && !link.phase.is_stopped()).then(|| {
        let message = format!(
            "link {name} is paused, so its mirrors fall behind; see `seedlog link status {name}`"
        );
        Condition::new(ConditionKind::LinkPaused, message)
    })
}

/// Reports the first mirror that has failed, and the first that has skipped offsets.
fn of_partitions(image: &MetadataImage, link: &LinkV1) -> impl Iterator<Item = Condition> {
    let (name, mut failed, mut skipped) = (&link.name, None, None);
    let mirrors = image.links.topics_of(link.id);
    let mirrors = mirrors.filter(|topic| !topic.phase.is_stopped());
    for key @ TopicIdPartition {
        topic_id,
        partition: index,
    } in mirrors.flat_map(MirrorTopicV1::partitions)
    {
        let record = image.links.partition(key);
        let topic = || {
            image
                .topic_by_id(topic_id)
                .map_or("", |topic| topic.name().as_str())
        };
        if let Some(failure) = record.failure.filter(|_| failed.is_none()) {
            let (topic, remedy) = (topic(), failure.kind.remedy());
            let message =
                format!("link {name} no longer mirrors {topic}-{index}: {failure}; {remedy}");
            failed = Some(Condition::new(ConditionKind::MirrorFailed, message));
        }
        if let Some(gap) = record.skipped.filter(|_| skipped.is_none()) {
            let message = format!(
                "link {name}: the source deleted {} offsets of {}-{index} before they were mirrored; accept that with `seedlog link resume {name} --accept-skipped`",
                gap.total,
                topic()
            );
            skipped = Some(Condition::new(ConditionKind::LinkIncomplete, message));
        }
    }
    failed.into_iter().chain(skipped)
}

/// Reports the first note of each kind that needs attention.
fn of_notes(now: Instant, link: &RunningLink) -> impl Iterator<Item = Condition> {
    let (name, is_stopped) = (&link.record().name, link.record().phase.is_stopped());
    let mut notes = link
        .syncer()
        .map(|syncer| syncer.notes(now))
        .unwrap_or_default();
    notes.dedup_by_key(|note| note.kind);
    notes.into_iter().filter_map(move |note| {
        let kind = match note.kind {
            NoteKind::LateWrites => ConditionKind::SourceWritten,
            // After the cutover, the source may be shut down or get other uses.
            _ if is_stopped => return None,
            NoteKind::Unreachable => ConditionKind::SourceUnreachable,
            NoteKind::Weaker | NoteKind::NotMirrored | NoteKind::Conflict => {
                ConditionKind::LinkIncomplete
            }
            NoteKind::Stale => ConditionKind::LinkBehind,
            NoteKind::Waiting | NoteKind::Differs => return None,
        };
        let message = format!(
            "link {name}: {}; see `seedlog link status {name}`",
            note.text
        );
        Some(Condition::new(kind, message))
    })
}

fn failing_fetch(now: Instant, cluster: &Cluster, link: &RunningLink) -> Option<Condition> {
    let client = link.fetch_client().filter(|_| !link.record().is_paused)?;
    let error = link
        .fetcher()
        .feeds()
        .filter(|feed| feed.is_following(cluster.image()))
        .filter(|feed| feed.progress().recent_end(now).is_none())
        .find_map(|feed| {
            client
                .last_error()
                .or_else(|| feed.progress().error.as_deref())
        })?;
    let (name, node) = (&link.record().name, cluster.node_id());
    let message = format!(
        "link {name}: broker {node} cannot copy records: {error}; see `seedlog link status {name}`"
    );
    Some(Condition::new(ConditionKind::SourceUnreachable, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paused_links_hide_no_failed_mirror() {
        let condition = |kind| Condition::new(kind, String::new());
        let failed = condition(ConditionKind::MirrorFailed);
        let mut conditions = vec![condition(ConditionKind::LinkPaused); 20];
        conditions.extend([failed.clone(), failed.clone()]);
        assert_eq!(within_limit(conditions)[CONDITIONS_MAX..], [failed]);
    }
}
