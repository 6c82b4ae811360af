//! Describes a cluster, its workload and its faults. A run is a pure function of a scenario and a seed.

mod applications;
mod limits;
mod linking;
mod quorum;
pub(crate) mod schemas;
mod seats;
mod settings;
mod share;
mod strict;
mod tiering;
mod transactions;

use std::collections::BTreeMap;

use seedlog_core::{
    ids::{NodeId, TopicName, TopicPartition},
    planted::PlantedSet,
};

pub(crate) use self::{quorum::BOOTSTRAP_SERVERS, tiering::ENABLE_STORE};
pub use crate::schemas::SchemasTopic;
use crate::{
    budget::Budget,
    cluster::{Cluster, Surroundings},
    history::{Acks, PartitionRef, PartitionTable},
    model::Guarantee,
    node::NodeFactory,
    plan::{Fault, Plan, PlannedFault, Trigger, node_id, node_index},
    random::Streams,
    report::Report,
    run,
    workload::{Target, TopicPlan},
};

/// A topic's flush policy: when a replica may acknowledge a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FlushPolicy {
    /// `flush.messages=1`: after the fsync.
    Durable,
    /// Any other value: after the write to the page cache.
    Replicated,
}

/// Producers of one kind.
#[derive(Clone, Debug)]
pub struct Producers {
    /// The number of producers.
    pub count: usize,
    /// The `acks` setting.
    pub acks: Acks,
    /// Records of a batch.
    pub records: (u64, u64),
    /// Bytes added to each value.
    pub padding: (u64, u64),
    /// Milliseconds between batches.
    pub pause_ms: (u64, u64),
    /// The maximum number of in-flight requests.
    pub in_flight: usize,
    /// Whether they retry writes with an unknown outcome.
    pub retries: bool,
}

impl Producers {
    /// Creates `count` producers with default settings.
    #[must_use]
    pub const fn new(count: usize, acks: Acks) -> Self {
        Self {
            count,
            acks,
            records: (1, 10),
            padding: (1, 100),
            pause_ms: (1, 100),
            in_flight: 5,
            retries: true,
        }
    }
}

/// The cluster, workload and faults of a run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// File and name of the test, for the line that replays it.
    pub(crate) test: (String, String),
    pub(crate) brokers: usize,
    /// How many of the brokers are voters; all if `None`.
    pub(crate) voters: Option<usize>,
    /// Nodes that start later: a new broker, or one that duplicates another node's id.
    late: Vec<Option<usize>>,
    racks: Vec<String>,
    /// See [`Self::skewed_on_volumes`].
    pub(crate) volumes: Vec<u64>,
    pub(crate) properties: BTreeMap<String, String>,
    /// Properties of single brokers.
    own_properties: BTreeMap<usize, BTreeMap<String, String>>,
    pub(crate) topics: Vec<(TopicPlan, FlushPolicy)>,
    pub(crate) producers: Vec<Producers>,
    pub(crate) applications: applications::Applications,
    pub(crate) readers: usize,
    pub(crate) follower_readers: usize,
    pub(crate) operators: usize,
    pub(crate) surroundings: Surroundings,
    pub(crate) plan: Plan,
    pub(crate) budget: Budget,
    wants_strict: bool,
    pub(crate) safety_ms: u64,
    pub(crate) least_acknowledged: u64,
    pub(crate) patience_ms: u64,
    /// The quiet time of a multi-broker cluster before the final checks.
    pub(crate) calm_ms: u64,
    pub(crate) drain_ms: u64,
    pub(crate) planted: PlantedSet,
    pub(crate) sends_stale_twins: bool,
    pub(crate) omitted_check: Option<String>,
}

impl Scenario {
    /// Begins a scenario for a test, named by its file and its function.
    #[must_use]
    pub fn new(file: &str, name: &str) -> Self {
        Self {
            test: (file.to_owned(), name.to_owned()),
            brokers: 1,
            voters: None,
            late: Vec::new(),
            racks: Vec::new(),
            volumes: Vec::new(),
            properties: BTreeMap::new(),
            own_properties: BTreeMap::new(),
            topics: Vec::new(),
            producers: Vec::new(),
            applications: applications::Applications::default(),
            readers: 0,
            follower_readers: 0,
            operators: 0,
            surroundings: Surroundings::default(),
            plan: Plan::default(),
            budget: Budget::single(true),
            wants_strict: false,
            safety_ms: 10_000,
            least_acknowledged: 0,
            patience_ms: 0,
            calm_ms: 15_000,
            drain_ms: 120_000,
            planted: PlantedSet::NONE,
            sends_stale_twins: false,
            omitted_check: None,
        }
    }

    /// Sets a property of all brokers, by Kafka's name.
    #[must_use]
    pub fn property(mut self, name: &str, value: &str) -> Self {
        self.properties.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Sets a property of one broker, by Kafka's name.
    #[must_use]
    pub fn property_of(mut self, node: NodeId, name: &str, value: &str) -> Self {
        let own = self.own_properties.entry(node_index(node)).or_default();
        own.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Sets up so many brokers; each is a voter of the controller quorum too.
    ///
    /// # Panics
    ///
    /// Panics without a broker.
    #[must_use]
    pub fn brokers(mut self, count: usize) -> Self {
        assert!(count > 0, "a cluster has a broker");
        self.brokers = count;
        self
    }

    /// Adds a broker-only node with the next id. [`Fault::Join`] starts it.
    #[must_use]
    pub fn late_broker(mut self) -> Self {
        self.late.push(None);
        self
    }

    /// Adds a node with the config and `node.id` of `node`. [`Fault::Join`] with the next id starts it on an empty disk.
    #[must_use]
    pub fn double_of(mut self, node: NodeId) -> Self {
        self.late.push(Some(node_index(node)));
        self
    }

    /// Returns how many nodes clients may use: the brokers, late ones included.
    pub(crate) const fn nodes(&self) -> usize {
        self.brokers + self.late.len()
    }

    /// Assigns `broker.rack` round robin.
    #[must_use]
    pub fn racks(mut self, racks: &[&str]) -> Self {
        self.racks = racks.iter().map(|rack| (*rack).to_owned()).collect();
        self
    }

    /// Gives each node a volume, in percent of one copy of all records, and makes the partitions unequal: each producer writes to half
    /// of the partitions of the one before it.
    ///
    /// # Panics
    ///
    /// Panics unless there is one size for each node.
    #[must_use]
    pub fn skewed_on_volumes(mut self, percents: &[u64]) -> Self {
        assert_eq!(percents.len(), self.nodes(), "each node has a volume");
        self.volumes = percents.to_vec();
        self
    }

    /// Sets the replication factor and `min.insync.replicas` of the topic added last.
    ///
    /// # Panics
    ///
    /// Panics if there is no topic yet.
    #[must_use]
    pub fn replication(mut self, factor: u8, min_isr: u8) -> Self {
        let (topic, _) = self.topics.last_mut().expect("a topic to replicate");
        topic.replication_factor = i16::from(factor);
        topic.min_isr = usize::from(min_isr.clamp(1, factor.max(1)));
        let (name, value) = ("min.insync.replicas".to_owned(), min_isr.to_string());
        topic.configs.retain(|(known, _)| *known != name);
        topic.configs.push((name, value));
        self.update_budget();
        self
    }

    /// Adds a topic.
    #[must_use]
    pub fn topic(mut self, name: &str, partitions: i32, policy: FlushPolicy) -> Self {
        let flush = match policy {
            FlushPolicy::Durable => "1",
            FlushPolicy::Replicated => "9223372036854775807",
        };
        let topic = TopicPlan {
            name: name.to_owned(),
            partitions,
            replication_factor: 1,
            min_isr: 1,
            configs: vec![("flush.messages".to_owned(), flush.to_owned())],
        };
        self.topics.push((topic, policy));
        self.update_budget();
        self
    }

    /// Derives the fault budget from the topic with the weakest guarantee.
    fn update_budget(&mut self) {
        let topics = || self.topics.iter();
        self.budget.durable = topics().all(|topic| topic.1 == FlushPolicy::Durable);
        let factors = topics().map(|(it, _)| usize::try_from(it.replication_factor).unwrap_or(1));
        self.budget.replication_factor = factors.min().unwrap_or(1);
        self.budget.min_isr = topics().map(|(topic, _)| topic.min_isr).min().unwrap_or(1);
    }

    /// Configures the topic added last, by Kafka's name.
    ///
    /// # Panics
    ///
    /// Panics if there is no topic yet.
    #[must_use]
    pub fn config(mut self, name: &str, value: &str) -> Self {
        let (topic, _) = self.topics.last_mut().expect("a topic to configure");
        topic.configs.retain(|(known, _)| known != name);
        topic.configs.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds producers that write to all partitions.
    #[must_use]
    pub fn producers(mut self, producers: Producers) -> Self {
        self.producers.push(producers);
        self
    }

    /// Adds readers of all partitions.
    #[must_use]
    pub const fn readers(mut self, count: usize) -> Self {
        self.readers += count;
        self
    }

    /// Adds readers that read from the replica in their own rack, if there is one (KIP-392).
    #[must_use]
    pub const fn follower_readers(mut self, count: usize) -> Self {
        self.follower_readers += count;
        self
    }

    /// Adds admin clients that request preferred leader elections and change harmless configs.
    #[must_use]
    pub const fn operators(mut self, count: usize) -> Self {
        self.operators += count;
        self
    }

    /// Sets the duration of the workload and its faults.
    #[must_use]
    pub const fn lasting_ms(mut self, millis: u64) -> Self {
        self.safety_ms = millis;
        self
    }

    /// Extends the workload until `writes` writes are acknowledged, within a limit of `patience_ms`.
    #[must_use]
    pub const fn at_least_acknowledged(mut self, writes: u64, patience_ms: u64) -> Self {
        self.least_acknowledged = writes;
        self.patience_ms = patience_ms;
        self
    }

    /// Adds a fault at a time, in milliseconds.
    #[must_use]
    pub fn fault_at(self, at_ms: u64, fault: Fault) -> Self {
        self.fault(Trigger::At(at_ms), fault)
    }

    /// Adds a fault.
    #[must_use]
    pub fn fault(mut self, when: Trigger, what: Fault) -> Self {
        self.plan.faults.push(PlannedFault { when, what });
        self
    }

    /// Takes a whole plan instead of the faults so far.
    #[must_use]
    pub fn plan(mut self, plan: Plan) -> Self {
        self.plan = plan;
        self
    }

    /// Allows faults beyond the fault budget.
    #[must_use]
    pub const fn beyond_budget(mut self) -> Self {
        self.budget.beyond = true;
        self
    }

    /// Sets delays of network and disks.
    #[must_use]
    pub fn surroundings(mut self, surroundings: Surroundings) -> Self {
        self.surroundings = surroundings;
        self
    }

    /// Plants historical bugs, to see that the checkers find them.
    #[must_use]
    pub const fn planted(mut self, planted: PlantedSet) -> Self {
        self.planted = planted;
        self
    }

    /// Follows a sample of the successful requests with a copy whose epoch, generation or member is stale.
    #[must_use]
    pub const fn stale_twins(mut self) -> Self {
        self.sends_stale_twins = true;
        self
    }

    /// Turns WriteAhead, MemoryReplay or StaleRequest off, to see what the other checkers find without it.
    #[must_use]
    pub fn without_check(mut self, name: Option<&str>) -> Self {
        self.omitted_check = name.map(str::to_owned);
        self
    }

    /// Runs the scenario with a seed.
    #[must_use]
    pub fn run(&self, seed: u64, factory: &NodeFactory) -> Report {
        run::run(self, seed, factory, &run::Watch::default())
    }

    /// Like [`Self::run`], with checking and tracing options.
    #[must_use]
    pub fn run_watched(&self, seed: u64, factory: &NodeFactory, watch: &run::Watch) -> Report {
        run::run(self, seed, factory, watch)
    }

    /// Starts the nodes and creates the topics. The caller adds clients and faults, and drives the cluster.
    ///
    /// # Panics
    ///
    /// Panics if the cluster does not become ready.
    #[must_use]
    pub fn cluster(&self, seed: u64, factory: &NodeFactory) -> Cluster {
        run::start_cluster(self, seed, factory, &run::Watch::default())
    }

    /// Returns the partitions, as clients name them.
    #[must_use]
    pub fn targets(&self) -> Vec<Target> {
        let partition_table = self.partition_table();
        let all = partition_table.of_clients();
        all.map(|partition_ref| Target::new(&partition_table, partition_ref))
            .collect()
    }

    /// Returns the fault plan.
    #[must_use]
    pub const fn planned(&self) -> &Plan {
        &self.plan
    }

    pub(crate) fn partition_table(&self) -> PartitionTable {
        let topics = self.all_topics();
        let partitions = topics.iter().flat_map(|(topic, _)| {
            let name = TopicName::new(&topic.name);
            (0..topic.partitions).map(move |partition| TopicPartition {
                topic: name.clone(),
                partition,
            })
        });
        let partitions: Vec<TopicPartition> = partitions.collect();
        let recreated = self.plan.faults.iter().filter_map(|it| match it.what {
            Fault::Recreate { partition_ref, .. } => {
                let topic = &partitions[partition_ref.checked_rem(partitions.len())?].topic;
                partitions.iter().position(|it| it.topic == *topic)
            }
            _ => None,
        });
        let first_recreated = recreated.min().map(PartitionRef);
        let mut partition_table = PartitionTable::new(partitions);
        partition_table.first_recreated = first_recreated;
        self.applications.mark_foreign(partition_table)
    }

    pub(crate) fn guarantees(&self) -> Vec<Guarantee> {
        let of_topic = |(topic, policy): &(TopicPlan, FlushPolicy)| {
            let guarantee = Guarantee {
                durable: *policy == FlushPolicy::Durable,
                replication_factor: usize::try_from(topic.replication_factor).unwrap_or(1),
                min_isr: topic.min_isr,
                unclean: topic.configs.iter().any(|(name, value)| {
                    name == "unclean.leader.election.enable" && value == "true"
                }),
            };
            (0..topic.partitions).map(move |_| guarantee)
        };
        self.all_topics().iter().flat_map(of_topic).collect()
    }

    /// Returns the rack of a broker, or of the reader of the same number.
    pub(crate) fn rack(&self, number: usize) -> Option<String> {
        let count = self.racks.len().max(1);
        self.racks.get(number % count).cloned()
    }

    pub(crate) fn streams(seed: u64) -> Streams {
        Streams::new(seed)
    }
}

const CLIENT_PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;
const SASL_PORT: u16 = 9094;
/// The index of the listener for clients and replication, for partitioning the data plane.
pub const DATA_PLANE: u16 = 0;
/// The index of the controller listener, for partitioning the control plane.
pub const CONTROL_PLANE: u16 = 1;

fn host_name(node: usize) -> String {
    format!("node-{node}")
}
