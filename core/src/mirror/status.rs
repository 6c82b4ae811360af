//! Reports the links: the committed metadata, and what this broker knows as a leader or as the syncer.

use super::{Mirrors, link::RunningLink};
use crate::{
    cluster::{Cluster, remote_logs::committed_end},
    controller::{
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    protocol::{
        health::{Condition, ConditionKind},
        linking::{
            LeaderStatus, LinkQuery, LinkReport, LinkStatus, MirrorState, MirrorStatus, NoteKind,
            Phase,
        },
    },
    replication::{Partitions, Tiers},
    time::{Instant, Now},
};

const CONDITIONS_MS: u64 = 1_000;
/// They share a heartbeat with the broker's other conditions.
const CONDITIONS_MAX: usize = 8;

struct View<'a> {
    now: Now,
    image: &'a MetadataImage,
    partitions: &'a Partitions,
    link: &'a LinkV1,
    running: Option<&'a RunningLink>,
}

impl Mirrors {
    pub(crate) fn report(
        &self,
        now: Now,
        cluster: &Cluster,
        partitions: &Partitions,
        query: &LinkQuery,
    ) -> LinkReport {
        let image = cluster.image();
        let named = image
            .links
            .all()
            .filter(|it| query.name.as_ref().is_none_or(|name| *name == it.name));
        let mut links = Vec::from_iter(named.map(|link| {
            let running = self.links.iter().find(|it| it.record == *link);
            View {
                now,
                image,
                partitions,
                link,
                running,
            }
            .link(query.only_led)
        }));
        links.sort_by(|a, b| a.name.cmp(&b.name));
        LinkReport {
            metadata_offset: committed_end(cluster),
            links,
            preview: None,
        }
    }

    /// Returns the conditions of the links when they are due for an update. A leader reports its fetches, and the syncer the rest.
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
        for link in image
            .links
            .all()
            .filter(|_| image.link_syncer() == Some(cluster.node_id()))
        {
            let name = &link.name;
            conditions.extend(paused(link));
            let keys = image
                .links
                .topics_of(link.id)
                .filter(|it| !it.phase.is_stopped())
                .flat_map(MirrorTopicV1::partitions);
            let mut failed = keys.filter_map(|key| {
                Some((
                    image.links.partition(key).failure?,
                    image.topic_by_id(key.0)?.name(),
                    key.1,
                ))
            });
            if let Some((failure, topic, index)) = failed.next() {
                let message = format!(
                    "link {name} no longer mirrors {topic}-{index}: {failure}; {}",
                    failure.kind.remedy()
                );
                conditions.push(Condition::new(ConditionKind::MirrorFailed, message));
            }
            let syncer = self
                .links
                .iter()
                .find(|it| it.record.id == link.id)
                .and_then(|it| it.syncer.as_ref());
            let mut notes = syncer.map(|it| it.notes()).unwrap_or_default();
            notes.dedup_by_key(|it| it.kind);
            for note in notes {
                let kind = match note.kind {
                    NoteKind::Unreachable if !link.phase.is_stopped() => {
                        ConditionKind::SourceUnreachable
                    }
                    NoteKind::LateWrites => ConditionKind::SourceWritten,
                    _ => continue,
                };
                conditions.push(Condition::new(
                    kind,
                    format!(
                        "link {name}: {}; see `seedlog link status {name}`",
                        note.text
                    ),
                ));
            }
        }
        conditions.extend(
            self.links
                .iter()
                .filter_map(|it| failing_fetch(it, now, cluster)),
        );
        Some(within_limit(conditions))
    }
}

/// Keeps the first condition of every kind, since checks and alerts go by kind.
fn within_limit(conditions: Vec<Condition>) -> Vec<Condition> {
    let mut kept: Vec<Condition> = Vec::new();
    for condition in conditions {
        if kept.len() < CONDITIONS_MAX || kept.iter().all(|it| it.kind != condition.kind) {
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

fn failing_fetch(link: &RunningLink, now: Instant, cluster: &Cluster) -> Option<Condition> {
    let client = link
        .fetch_client
        .as_ref()
        .filter(|_| !link.record.is_paused)?;
    let feeds = link.fetcher.feeds.values();
    let error = feeds
        .filter(|it| it.is_following(cluster.image()))
        .map(|it| &it.progress)
        .filter(|it| it.recent_end(now).is_none())
        .find_map(|it| client.last_error().or(it.error.as_deref()))?;
    let (name, node) = (&link.record.name, cluster.node_id());
    let message = format!(
        "link {name}: broker {node} cannot copy records: {error}; see `seedlog link status {name}`"
    );
    Some(Condition::new(ConditionKind::SourceUnreachable, message))
}

impl View<'_> {
    fn link(&self, only_led: bool) -> LinkStatus {
        let (link, syncer) = (self.link, self.running.and_then(|it| it.syncer.as_ref()));
        let topics = self.image.links.topics_of(link.id);
        let all = topics.flat_map(|topic| {
            topic
                .partitions()
                .filter_map(|(_, index)| self.partition(topic, index))
        });
        let mut partitions = Vec::from_iter(all.filter(|it| !only_led || it.leader.is_some()));
        partitions.sort_by(|a, b| a.topic.cmp(&b.topic));
        LinkStatus {
            name: link.name.clone(),
            spec: link.spec(),
            cluster_id: link.cluster_id.clone(),
            is_paused: link.is_paused,
            phase: link.phase,
            sync: syncer.map(|it| it.status(self.now.instant)),
            notes: syncer.map(|it| it.notes()).unwrap_or_default(),
            partitions,
        }
    }

    fn partition(&self, topic: &MirrorTopicV1, index: i32) -> Option<MirrorStatus> {
        let (key, name) = (
            (topic.topic_id, index),
            self.image.topic_by_id(topic.topic_id)?.name().as_str(),
        );
        let (record, slot) = (
            self.image.links.partition(key),
            self.partitions.slot(name, index),
        );
        let state = match topic.phase {
            Phase::Promoted | Phase::FailedOver => MirrorState::Stopped,
            _ if record.failure.is_some() => MirrorState::Failed,
            Phase::Mirroring if !self.link.is_paused => MirrorState::Mirroring,
            Phase::Promoting if !self.link.is_paused => MirrorState::Promoting,
            _ => MirrorState::Paused,
        };
        let progress = self
            .running
            .and_then(|it| Some(&it.fetcher.feeds.get(&slot?)?.progress));
        let source_end = match state {
            MirrorState::Stopped => self
                .running
                .and_then(|it| it.syncer.as_ref()?.late_end(key)),
            _ => progress.and_then(|it| it.recent_end(self.now.instant)),
        };
        let is_following = matches!(state, MirrorState::Mirroring | MirrorState::Promoting);
        let client_error = || {
            self.running?
                .fetch_client
                .as_ref()?
                .last_error()
                .map(str::to_owned)
        };
        let replica = slot
            .and_then(|it| self.partitions.get(it))
            .filter(|it| it.topic_id() == topic.topic_id);
        let leader = replica.and_then(|replica| {
            Some(LeaderStatus {
                epoch: replica.leader_epoch()?,
                start: Tiers::of(replica).start(),
                end: replica.high_watermark(),
                stable: replica.last_stable_offset(),
                source_epoch: progress.and_then(|it| it.verified_in),
                behind_ms: progress
                    .and_then(|it| it.caught_up_ms)
                    .filter(|_| state != MirrorState::Stopped)
                    .map(|at| self.now.wall.as_millis().saturating_sub(at).max(0)),
                error: progress
                    .filter(|_| is_following && source_end.is_none())
                    .and_then(|it| client_error().or_else(|| it.error.clone())),
            })
        });
        Some(MirrorStatus {
            topic: name.to_owned(),
            topic_id: topic.topic_id,
            source_id: topic.source_id,
            partition: index,
            phase: topic.phase,
            state,
            failure: record.failure,
            skipped: record.skipped,
            cutover: record.cutover,
            source_end,
            leader,
        })
    }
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
