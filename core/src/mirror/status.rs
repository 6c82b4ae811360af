//! Reports the links: the committed metadata, and what this broker knows as a leader or as the syncer.

use super::{Mirrors, feed::Feed, link::RunningLink};
use crate::{
    cluster::Cluster,
    controller::{
        Capability,
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    ids::{TopicIdPartition, Uuid},
    protocol::private::linking::{
        Checkpoint, LeaderStatus, LinkQuery, LinkReport, LinkStatus, MirrorState, MirrorStatus,
        OpenTransaction, Phase,
    },
    replication::{Partition, Partitions, Tiers},
    time::Now,
};

struct View<'broker> {
    now: Now,
    image: &'broker MetadataImage,
    partitions: &'broker Partitions,
    link: &'broker LinkV1,
    /// `None` while this broker runs an earlier version of the link, whose findings may no longer hold.
    running: Option<&'broker RunningLink>,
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
        let is_named = |link: &&LinkV1| query.name.as_ref().is_none_or(|name| *name == link.name);
        let mut links = Vec::from_iter(image.links.all().filter(is_named).map(|link| {
            let view = View {
                now,
                image,
                partitions,
                link,
                running: self.links.iter().find(|running| running.record() == link),
            };
            view.link(query)
        }));
        links.sort_by(|one, other| one.name.cmp(&other.name));
        LinkReport {
            metadata_offset: cluster.committed_end(),
            links,
            preview: None,
        }
    }
}

impl View<'_> {
    fn link(&self, query: &LinkQuery) -> LinkStatus {
        let (link, syncer) = (self.link, self.running.and_then(RunningLink::syncer));
        let (mut partitions, mut notes) = (Vec::new(), Vec::new());
        if !query.is_brief {
            for topic in self.image.links.topics_of(link.id) {
                let all = topic
                    .partitions()
                    .filter_map(|key| self.partition(topic, key.partition));
                partitions.extend(all.filter(|status| !query.only_led || status.leader.is_some()));
            }
            partitions.sort_by(|one, other| one.topic.cmp(&other.topic));
            notes.extend(
                syncer
                    .iter()
                    .flat_map(|syncer| syncer.notes(self.now.instant)),
            );
        }
        let has_checkpoints = self.image.supports(Capability::LinkCheckpoints);
        LinkStatus {
            name: link.name.clone(),
            spec: self.image.links.spec(link),
            cluster_id: link.cluster_id.clone(),
            is_paused: link.is_paused,
            phase: link.phase,
            sync: syncer.map(|syncer| syncer.status(self.now.instant)),
            notes,
            partitions,
            checkpoints: has_checkpoints.then(|| self.checkpoints(query.checkpoints_of)),
        }
    }

    fn checkpoints(&self, topic_id: Option<Uuid>) -> Vec<Checkpoint> {
        let Some(topic) = topic_id.and_then(|id| self.image.topic_by_id(id)) else {
            return Vec::new();
        };
        let stored = (0..topic.partition_count()).filter_map(|index| {
            self.image
                .links
                .checkpoint(self.link.id, TopicIdPartition::new(topic.id(), index))
        });
        Vec::from_iter(stored.map(|record| Checkpoint {
            topic_id: record.topic_id,
            partition: record.partition_id,
            state: record.state,
            pairs: record.pairs.clone(),
        }))
    }

    fn partition(&self, topic: &MirrorTopicV1, index: i32) -> Option<MirrorStatus> {
        let name = self.image.topic_by_id(topic.topic_id)?.name().as_str();
        let key = TopicIdPartition::new(topic.topic_id, index);
        let (record, slot) = (
            self.image.links.partition(key),
            self.partitions.slot(name, index),
        );
        let state = match topic.phase {
            Phase::Promoted | Phase::FailedOver => MirrorState::Stopped,
            _ if record.failure.is_some() => MirrorState::Failed,
            _ if self.image.links.is_held(topic.topic_id) => MirrorState::Paused,
            Phase::Mirroring if !self.link.is_paused => MirrorState::Mirroring,
            Phase::Promoting if !self.link.is_paused => MirrorState::Promoting,
            _ => MirrorState::Paused,
        };
        let feed = self
            .running
            .and_then(|running| running.fetcher().feed(slot?));
        let source_end = match state {
            MirrorState::Stopped => self
                .running
                .and_then(|running| running.syncer()?.late_end(key)),
            _ => feed.and_then(|feed| feed.progress().recent_end(self.now.instant)),
        };
        // The slot may still hold a deleted topic of the same name.
        let replica = slot.and_then(|slot| self.partitions.get(slot));
        let replica = replica.filter(|replica| replica.topic_id() == topic.topic_id);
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
            leader: replica.and_then(|replica| self.leader(replica, feed, state)),
        })
    }

    fn leader(
        &self,
        replica: &Partition,
        feed: Option<&Feed>,
        state: MirrorState,
    ) -> Option<LeaderStatus> {
        let (epoch, progress) = (replica.leader_epoch()?, feed.map(Feed::progress));
        let is_following = matches!(state, MirrorState::Mirroring | MirrorState::Promoting);
        // An error that a recent response has outlived is no news.
        let failing = progress
            .filter(|progress| is_following && progress.recent_end(self.now.instant).is_none());
        let client_error = || self.running?.fetch_client()?.last_error();
        let caught_up_ms = progress.and_then(|progress| progress.caught_up_ms);
        let (stable, end) = (replica.last_stable_offset(), replica.high_watermark());
        Some(LeaderStatus {
            epoch,
            start: Tiers::of(replica).start(),
            end,
            stable,
            source_epoch: progress.and_then(|progress| progress.verified_in),
            behind_ms: caught_up_ms
                .filter(|_| state != MirrorState::Stopped)
                .map(|time_ms| self.now.wall.as_millis().saturating_sub(time_ms).max(0)),
            error: failing
                .and_then(|progress| client_error().or(progress.error.as_deref()))
                .map(str::to_owned),
            open_transaction: (stable < end)
                .then(|| oldest_transaction(replica))
                .flatten(),
        })
    }
}

fn oldest_transaction(replica: &Partition) -> Option<OpenTransaction> {
    let open = replica
        .log()
        .producers()
        .iter()
        .filter_map(|(producer_id, producer)| {
            let first_offset = producer.transaction_start?;
            Some(OpenTransaction {
                producer_id,
                first_offset,
            })
        });
    open.min_by_key(|transaction| transaction.first_offset)
}
