//! The idempotent producers and consumer groups of a scenario.

use std::collections::BTreeMap;

use seedlog_core::{client::Address, registry};

use super::{
    CLIENT_PORT, FlushPolicy, Producers, Scenario, SchemasTopic, host_name, linking, schemas,
};
use crate::{
    checker::ApplicationCheckers,
    cluster::Cluster,
    group::{self, Group, OFFSETS_PARTITIONS, OFFSETS_TOPIC},
    history::{Acks, PartitionRef, PartitionTable},
    plan::{Aim, Cutover},
    random::Streams,
    share::DEAD_LETTER_TOPIC,
    transaction::Processor,
    workload::{Target, TopicPlan},
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Applications {
    pub(crate) idempotent: Vec<Producers>,
    pub(crate) shipped_producers: usize,
    pub(crate) groups: Vec<Group>,
    /// Read-process-write loops, each with its number of instances.
    pub(crate) loops: Vec<(usize, Processor)>,
    /// The members of the share group, and its delivery limit.
    pub(super) share_group: Option<(usize, i16)>,
    pub(super) has_dead_letters: bool,
    /// The number of schema registry clients, and the kind of its topic.
    pub(super) registry: Option<(usize, SchemasTopic)>,
    /// How the cluster link ends, and when.
    pub(crate) link: Option<(Cutover, u64)>,
    /// The topics of applications under test. Their replicas are checked; their values mean nothing to the simulator.
    pub(crate) foreign_topics: Vec<(TopicPlan, FlushPolicy)>,
    offsets_flush_policy: Option<FlushPolicy>,
}

impl Applications {
    const fn has_producers(&self) -> bool {
        !self.idempotent.is_empty() || self.shipped_producers > 0 || !self.loops.is_empty()
    }

    const fn commits_offsets(&self) -> bool {
        !self.groups.is_empty() || !self.loops.is_empty() || self.share_group.is_some()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        !self.has_producers() && !self.commits_offsets()
    }

    pub(super) fn mark_foreign(&self, mut partition_table: PartitionTable) -> PartitionTable {
        partition_table.foreign = self
            .foreign_topics
            .iter()
            .map(|(topic, _)| topic.name.clone())
            .chain(self.registry.map(|_| registry::TOPIC.to_owned()))
            .chain(self.has_dead_letters.then(|| DEAD_LETTER_TOPIC.to_owned()))
            .collect();
        partition_table
    }

    /// Returns the broker properties that apply unless the scenario sets them.
    pub(super) fn properties(&self) -> BTreeMap<String, String> {
        let groups = group::PROPERTIES.iter().filter(|_| self.commits_offsets());
        let transactions = super::transactions::PROPERTIES
            .iter()
            .filter(|_| !self.loops.is_empty());
        let share = super::share::PROPERTIES
            .iter()
            .filter(|_| self.share_group.is_some());
        // Clock faults exceed the default of a day, and an expired producer has no guarantee.
        let producers = self
            .has_producers()
            .then_some(("producer.id.expiration.ms", i32::MAX.unsigned_abs()));
        groups
            .chain(transactions)
            .chain(share)
            .copied()
            .chain(producers)
            .map(|(name, value)| (name.to_owned(), value.to_string()))
            .collect()
    }
}

impl Scenario {
    /// Adds idempotent producers that write to all partitions. `in_flight` counts per partition and is capped at five.
    ///
    /// With [`Fault::Recreate`](crate::plan::Fault::Recreate), they and the groups use only the topics before the recreated one.
    ///
    /// # Panics
    ///
    /// Panics unless they use `acks=all` and retry, as Kafka requires.
    #[must_use]
    pub fn idempotent_producers(mut self, producers: Producers) -> Self {
        assert!(
            producers.acks == Acks::All && producers.retries,
            "idempotence requires acks=all and retries"
        );
        self.applications.idempotent.push(producers);
        self
    }

    /// Adds instances of Seedlog's own producer, with idempotence.
    #[must_use]
    pub const fn shipped_producers(mut self, count: usize) -> Self {
        self.applications.shipped_producers += count;
        self
    }

    /// Adds a consumer group. The scenario gets a `__consumer_offsets` of two partitions and short group timeouts.
    ///
    /// # Panics
    ///
    /// Panics if the group has no members, or its id is taken.
    #[must_use]
    pub fn group(mut self, group: Group) -> Self {
        let groups = &mut self.applications.groups;
        assert!(
            !group.members.is_empty(),
            "group {} has no members",
            group.id
        );
        assert!(
            groups.iter().all(|other| other.id != group.id),
            "group {} is added twice",
            group.id
        );
        groups.push(group);
        self
    }

    /// Sets the flush policy of `__consumer_offsets`; the default is durable.
    #[must_use]
    pub const fn offsets_flush_policy(mut self, policy: FlushPolicy) -> Self {
        self.applications.offsets_flush_policy = Some(policy);
        self
    }

    /// Aims a fault at a group's coordinator. Call it after the last topic is added.
    #[must_use]
    pub fn coordinator(&self, group: &str) -> Aim {
        Aim::Leader {
            partition_ref: self.offsets_partition(group).0,
        }
    }

    /// Returns the partitions that idempotent producers and groups use.
    pub(crate) fn application_targets(&self) -> Vec<Target> {
        let partition_table = self.partition_table();
        let used = partition_table.of_applications();
        used.map(|partition_ref| Target::new(&partition_table, partition_ref))
            .collect()
    }

    fn offsets_partition(&self, group: &str) -> PartitionRef {
        PartitionRef(self.targets().len() + group::offsets_partition(group))
    }

    /// Returns the topics to create. The internal topics and those of transactions are last; the reference model tracks them like any other.
    pub(crate) fn all_topics(&self) -> Vec<(TopicPlan, FlushPolicy)> {
        let mut topics = self.workload_topics();
        topics.extend(schemas::topic(self, SchemasTopic::Uncompacted));
        for foreign in &self.applications.foreign_topics {
            if topics.iter().all(|(topic, _)| topic.name != foreign.0.name) {
                topics.push(foreign.clone());
            }
        }
        topics
    }

    fn workload_topics(&self) -> Vec<(TopicPlan, FlushPolicy)> {
        if !self.applications.commits_offsets() {
            return self.clone().with_tiered_topics().topics;
        }
        let factor = u8::try_from(self.brokers).unwrap_or(u8::MAX).min(3);
        let policy = self
            .applications
            .offsets_flush_policy
            .unwrap_or(FlushPolicy::Durable);
        self.clone()
            .topic(OFFSETS_TOPIC, OFFSETS_PARTITIONS.into(), policy)
            .replication(factor, factor.min(2))
            .config("retention.ms", "-1")
            .config("internal.segment.bytes", "8192")
            .with_transaction_topics(factor)
            .with_share_topic(factor)
            .with_tiered_topics()
            .topics
    }

    pub(crate) fn application_checkers(&self) -> ApplicationCheckers {
        let groups = self
            .applications
            .groups
            .iter()
            .map(|group| (group.id.clone(), self.offsets_partition(&group.id)));
        ApplicationCheckers::new(groups.collect())
            .with_loops(self.loops())
            .with_share_group(self.share_plan())
            .with_registry(self.applications.registry.is_some())
            .with_link(self.applications.link.is_some())
    }

    /// Starts the clients that are scripts.
    pub(crate) fn start_scripts(&self, cluster: &mut Cluster, streams: Streams) {
        self.start_loops(cluster, streams);
        self.start_share_members(cluster, streams);
        schemas::start_clients(self, cluster, streams);
        linking::start_clients(self, cluster, streams);
    }

    /// Starts the scripts that follow the faults.
    pub(crate) fn start_final_scripts(&self, cluster: &mut Cluster, streams: Streams) {
        self.start_final_read(cluster, streams);
        self.start_last_share_member(cluster, streams);
        schemas::start_final_read(self, cluster, streams);
        linking::start_last_client(self, cluster, streams);
    }

    pub(crate) fn addresses(&self) -> Vec<Address> {
        (0..self.nodes())
            .map(|node| Address::new(&host_name(node), CLIENT_PORT))
            .collect()
    }
}
