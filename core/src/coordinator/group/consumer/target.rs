//! The group epoch and the target assignment.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Assignor, ConsumerGroup,
    assignor::Topics,
    roster::{Member, PARTITION_BYTES},
};
use crate::{
    controller::image::MetadataImage,
    coordinator::group::{
        Id,
        counts::Counts,
        records::{GroupEpoch, Key, Partitions, TargetEpoch},
        responses::Rejection,
        settings::Settings,
        step::Step,
        subscriptions::SharedTopics,
    },
    ids::{TopicIdPartition, Uuid},
    planted::Planted,
};

impl ConsumerGroup {
    /// Raises the group epoch if `reason` or a change of topics demands it, and computes the target
    /// assignment if one is due.
    pub(super) fn update_target(
        &mut self,
        step: &mut Step<'_>,
        id: &Id,
        reason: Option<&'static str>,
    ) -> Result<(), Rejection> {
        let matches_changed = self
            .regexes
            .refresh(step, &self.roster.members[id].metadata.regex);
        let checked = self.topics_version.replace(step.topics_version);
        if let Some(reason) = reason {
            self.bump_epoch(step, reason, Some(id));
        } else if matches_changed
            || (checked != self.topics_version
                && self.metadata_hash(step.image) != self.group.metadata_hash)
        {
            self.bump_epoch(step, "subscribed topics changed", None);
        } else if checked.is_none()
            && self.target.epoch >= self.group.epoch
            && !self.target_is_complete(step.image)
        {
            // The group was converted during a rebalance, or the log ends within a step.
            self.bump_epoch(step, "partitions are unassigned", None);
        }
        if self.target.epoch >= self.group.epoch {
            return Ok(());
        }
        let interval_ms =
            u64::try_from(step.setting(&step.settings.consumer.assignment_interval)).unwrap_or(0);
        if self
            .assigned_at
            .is_some_and(|at| step.now.instant < at.plus_millis(interval_ms))
        {
            return Ok(());
        }
        self.assign(step)
    }

    pub(super) fn bump_epoch(
        &mut self,
        step: &mut Step<'_>,
        reason: &'static str,
        member: Option<&str>,
    ) {
        self.group = GroupEpoch {
            epoch: self.group.epoch.saturating_add(1),
            metadata_hash: self.metadata_hash(step.image),
        };
        step.write(Key::GroupEpoch, &self.group);
        let known = member.and_then(|id| self.roster.members.get(id));
        let client = known.map(|it| (&*it.metadata.client_id, &*it.metadata.client_host));
        step.rebalance_started(self.group.epoch, reason, member, client);
    }

    /// Hashes the ids and partition counts of the subscribed topics.
    pub(super) fn metadata_hash(&self, image: &MetadataImage) -> i64 {
        let mut hash = 0;
        for topic in self
            .subscribed_topics()
            .iter()
            .filter_map(|name| image.topic(name))
        {
            hash = crc32c::crc32c_append(hash, &topic.id().0);
            hash = crc32c::crc32c_append(hash, &topic.partition_count().to_be_bytes());
        }
        i64::from(hash)
    }

    fn subscription<'group>(
        &'group self,
        member: &'group Member,
    ) -> impl Iterator<Item = &'group Id> {
        member
            .metadata
            .topics
            .union(self.regexes.topics(&member.metadata.regex))
    }

    pub(super) fn subscribed_ids(&self, image: &MetadataImage, member: &Member) -> BTreeSet<Uuid> {
        self.subscription(member)
            .filter_map(|name| Some(image.topic(name)?.id()))
            .collect()
    }

    /// Returns the subscribed topics that exist, grouped by their subscribers' positions in `members`.
    fn topics(&self, image: &MetadataImage, members: &[(&Id, &Member)]) -> Vec<Topics> {
        let ids = members.iter().map(|(id, _)| *id);
        let shared =
            (self.roster.subscriptions).shared_topics(ids, |it| Some(self.regexes.topics(it)));
        let existing = |SharedTopics { subscribers, names }| {
            let topics = names.iter().filter_map(|name| image.topic(name));
            let sizes: Vec<_> = topics.map(|it| (it.id(), it.partition_count())).collect();
            (!sizes.is_empty()).then_some(Topics { sizes, subscribers })
        };
        shared.into_iter().filter_map(existing).collect()
    }

    /// Returns whether each partition is in the target of one of its subscribers.
    fn target_is_complete(&self, image: &MetadataImage) -> bool {
        let members: Vec<(&Id, &Member)> = self.roster.members.iter().collect();
        let mut owners: BTreeMap<TopicIdPartition, Vec<usize>> = BTreeMap::new();
        for (position, (_, member)) in members.iter().enumerate() {
            for partition in &member.target {
                owners.entry(*partition).or_default().push(position);
            }
        }

        self.topics(image, &members).iter().all(|topics| {
            let subscribes = |owner: &usize| topics.subscribers.binary_search(owner).is_ok();
            topics.partitions().all(|partition| {
                let owners = owners.get(&partition);
                owners.is_some_and(|it| it.iter().any(subscribes))
            })
        })
    }

    /// Returns the assignor that most members request, or the broker's default.
    pub(super) fn assignor(&self, settings: &Settings) -> Assignor {
        let mut votes = Counts::default();
        votes.add(
            self.roster
                .members
                .values()
                .filter_map(|member| member.metadata.assignor.as_ref()),
        );
        let requested = votes
            .most_frequent()
            .and_then(|name| settings.assignor(name));
        requested.unwrap_or(settings.assignors[0])
    }

    fn assign(&mut self, step: &mut Step<'_>) -> Result<(), Rejection> {
        // Ordering static members by instance id keeps their ranges across restarts.
        let mut members: Vec<(&Id, &Member)> = self.roster.members.iter().collect();
        members.sort_by_key(|(_, member)| {
            (
                member.metadata.instance_id.is_none(),
                &member.metadata.instance_id,
            )
        });
        let topics = self.topics(step.image, &members);
        let previous: Vec<&Partitions> = members.iter().map(|(_, member)| &member.target).collect();
        let assignor = self.assignor(step.settings);
        let targets = assignor.assign(&topics, &previous);

        let before: usize = previous.iter().map(|target| target.len()).sum();
        let after: usize = targets.iter().map(Partitions::len).sum();
        step.check_room(after.saturating_sub(before + self.vacated) * PARTITION_BYTES)?;
        let mut changes = Vec::new();
        for ((id, member), target) in members.into_iter().zip(targets) {
            if target != member.target {
                changes.push((
                    id.clone(),
                    step.record(Key::TargetAssignment(id), &target)?,
                    target,
                ));
            }
        }
        for (id, record, target) in changes {
            if !step.planted.has(Planted::TARGET_NOT_STORED) {
                step.append([record]);
            }
            self.roster.update(&id, |member| member.target = target);
        }
        self.target = TargetEpoch {
            epoch: self.group.epoch,
            timestamp: step.now.wall.as_millis(),
        };
        self.vacated = 0;
        self.assigned_at = Some(step.now.instant);
        step.write(Key::TargetEpoch, &self.target);
        step.assigned(self.target.epoch, self.len(), assignor.name());
        Ok(())
    }
}
