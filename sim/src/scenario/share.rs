//! The share group of a scenario.

use super::{FlushPolicy, Scenario};
use crate::{
    cluster::Cluster,
    group::{OFFSETS_TOPIC, offsets_partition},
    plan::Aim,
    random::Streams,
    share::{DEAD_LETTER_TOPIC, GROUP, LOCK_MS, STATE_TOPIC, SharePlan},
    transaction::{self, OUTPUT_TOPIC},
    workload::{Target, share},
};

/// Broker properties of a scenario with a share group, unless it sets them itself.
pub(super) const PROPERTIES: &[(&str, u32)] = &[
    ("share.coordinator.state.topic.num.partitions", 1),
    ("share.coordinator.write.timeout.ms", 2_000),
    ("group.share.max.delivery.count.limit", 25),
    ("group.share.min.record.lock.duration.ms", LOCK_MS),
    ("group.share.record.lock.duration.ms", LOCK_MS),
    ("group.share.min.heartbeat.interval.ms", 1_000),
    ("group.share.heartbeat.interval.ms", 1_000),
    ("group.share.min.session.timeout.ms", 4_000),
    ("group.share.session.timeout.ms", 4_000),
];

impl Scenario {
    /// Adds a share group that consumes all topics, and the committed output of [processors](Self::processors). Its members
    /// accept, release, reject and renew records, stall beyond their locks, and crash.
    ///
    /// # Panics
    ///
    /// Panics without a member, or with a delivery limit outside 2 to 25.
    #[must_use]
    pub fn share_group(mut self, members: usize, delivery_limit: i16) -> Self {
        assert!(members > 0, "a share group has a member");
        assert!(
            (2..=25).contains(&delivery_limit),
            "the delivery limit is 2 to 25"
        );
        self.applications.share_group = Some((members, delivery_limit));
        self
    }

    /// Gives the [share group](Self::share_group) a dead-letter topic with copies of the records.
    #[must_use]
    pub const fn dead_letters(mut self) -> Self {
        self.applications.has_dead_letters = true;
        self
    }

    /// Aims a fault at the leader of the dead-letter topic. Call it after the last topic is added.
    ///
    /// # Panics
    ///
    /// Panics unless the scenario has [dead letters](Self::dead_letters).
    #[must_use]
    pub fn dead_letter_leader(&self) -> Aim {
        let target = self.share_plan().and_then(|plan| plan.dead_letters);
        Aim::Leader {
            partition_ref: target
                .expect("the scenario has dead letters")
                .partition_ref
                .0,
        }
    }

    /// Aims a fault at the share coordinator. Call it after the last topic is added.
    ///
    /// # Panics
    ///
    /// Panics unless the scenario has a [share group](Self::share_group).
    #[must_use]
    pub fn share_coordinator(&self) -> Aim {
        let plan = self.share_plan().expect("the scenario has a share group");
        Aim::Leader {
            partition_ref: plan.state.partition_ref.0,
        }
    }

    pub(super) fn with_share_topic(mut self, factor: u8) -> Self {
        if self.applications.share_group.is_none() {
            return self;
        }
        if self.applications.has_dead_letters {
            self = self
                .topic(DEAD_LETTER_TOPIC, 1, FlushPolicy::Durable)
                .replication(factor, factor.min(2))
                .config("retention.ms", "-1")
                .config("errors.deadletterqueue.group.enable", "true");
        }
        self.topic(STATE_TOPIC, 1, FlushPolicy::Durable)
            .replication(factor, factor.min(2))
            .config("retention.ms", "-1")
            .config("internal.segment.bytes", "65536")
    }

    pub(crate) fn share_plan(&self) -> Option<SharePlan> {
        let (_, delivery_limit) = self.applications.share_group?;
        let partition_table = self.partition_table();
        let targets = |topic: &'static str| {
            let all = partition_table
                .all()
                .map(|partition_ref| Target::new(&partition_table, partition_ref));
            all.filter(move |target| target.topic == topic)
        };
        Some(SharePlan {
            nodes: self.brokers,
            delivery_limit,
            state: targets(STATE_TOPIC).next()?,
            offsets: targets(OFFSETS_TOPIC).nth(offsets_partition(GROUP))?,
            data: self
                .application_targets()
                .into_iter()
                .chain(targets(OUTPUT_TOPIC))
                .collect(),
            transactions: targets(transaction::STATE_TOPIC)
                .next()
                .map(|target| target.partition_ref),
            dead_letters: targets(DEAD_LETTER_TOPIC).next(),
        })
    }

    /// Sets the group's configs before any member or fault starts.
    pub(crate) fn configure_share_group(&self, cluster: &mut Cluster) {
        if let Some(plan) = self.share_plan() {
            cluster.add_application(share::configure(plan));
        }
    }

    pub(super) fn start_share_members(&self, cluster: &mut Cluster, streams: Streams) {
        let Some((plan, (members, _))) = self.share_plan().zip(self.applications.share_group)
        else {
            return;
        };
        for number in (1..).take(members) {
            cluster.add_application(share::member(
                plan.clone(),
                number,
                streams.numbered("share-member", number),
            ));
        }
        if plan.dead_letters.is_some() {
            cluster.add_application(share::watcher(
                plan.clone(),
                streams.stream("share-watcher"),
            ));
        }
        cluster.add_application(share::administrator(
            plan,
            streams.stream("share-administrator"),
        ));
    }

    pub(super) fn start_last_share_member(&self, cluster: &mut Cluster, streams: Streams) {
        if let Some(plan) = self.share_plan() {
            cluster.add_application(share::last_member(
                plan,
                streams.stream("last-share-member"),
            ));
        }
    }
}
