use std::{fmt::Display, sync::Arc, time::Duration};

use seedlog_client::Topic;
use seedlog_core::config::StaticConfig;

use super::{Failure, Sim, TestResult, execution::Test, search};
use crate::{
    group::{OFFSETS_PARTITIONS, OFFSETS_TOPIC},
    history::Acks,
    report::Report,
    scenario::{FlushPolicy, Producers, Scenario},
    transaction::STATE_TOPIC,
    workload::TopicPlan,
};

/// The history checkers need unique values, so the simulator's own clients use a separate topic.
pub(super) const CANARY_TOPIC: &str = "seedlog-canary";

/// A simulated cluster, and the seeds to run a test with.
#[derive(Clone, Debug)]
#[must_use]
pub struct Simulation {
    brokers: u8,
    properties: Vec<(String, String)>,
    pub(super) topics: Vec<Topic>,
    pub(super) seeds: u64,
    pub(super) time_limit: Duration,
    pub(super) stall_limit: Duration,
    pub(super) long_fault_limit: Duration,
    extensions: Vec<fn(Scenario) -> Scenario>,
}

impl Default for Simulation {
    fn default() -> Self {
        Self::new()
    }
}

impl Simulation {
    /// Three brokers with the ids 1 to 3, and 20 seeds.
    pub const fn new() -> Self {
        Self {
            brokers: 3,
            properties: Vec::new(),
            topics: Vec::new(),
            seeds: 20,
            time_limit: Duration::from_secs(300),
            stall_limit: Duration::from_secs(60),
            long_fault_limit: Duration::from_secs(600),
            extensions: Vec::new(),
        }
    }

    /// Sets the number of brokers, at least one. Each is also a controller.
    #[track_caller]
    pub const fn brokers(mut self, count: u8) -> Self {
        assert!(count > 0, "a cluster needs at least one broker");
        self.brokers = count;
        self
    }

    /// Sets a property of all brokers.
    pub fn property(mut self, name: &str, value: impl Display) -> Self {
        self.properties.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds a topic with three replicas and `min.insync.replicas=2`, or with fewer in a smaller cluster.
    pub fn topic(self, name: &str, partitions: i32) -> Self {
        self.topic_with(Topic::new(name, partitions))
    }

    /// Adds a topic with its own replication factor or configs. It replaces an earlier one of the same name.
    pub fn topic_with(mut self, topic: Topic) -> Self {
        self.topics
            .retain(|other| other.as_ref().name != topic.as_ref().name);
        self.topics.push(topic);
        self
    }

    /// Runs the seeds `0..count`, unless `SEEDLOG_SEEDS` or `SEEDLOG_SEED` is set.
    pub const fn seeds(mut self, count: u64) -> Self {
        self.seeds = count;
        self
    }

    /// Sets the simulated time after which the test counts as hung. The default is five minutes.
    pub const fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Sets the real time for which a task may run without yielding. The default is one minute; raise it under a debugger.
    pub const fn stall_limit(mut self, limit: Duration) -> Self {
        self.stall_limit = limit;
        self
    }

    /// Sets the longest client timeout that [`Sim::random_faults`] outlasts. The default is ten minutes; zero disables long faults.
    pub const fn long_fault_limit(mut self, limit: Duration) -> Self {
        self.long_fault_limit = limit;
        self
    }

    /// Changes the underlying [`Scenario`], to add the simulator's own clients or a planted bug. It is for Seedlog's developers.
    pub fn scenario(mut self, change: fn(Scenario) -> Scenario) -> Self {
        self.extensions.push(change);
        self
    }

    /// Runs the test once per seed.
    ///
    /// # Panics
    ///
    /// Panics with the [`Failure`] of the first seed that fails.
    #[track_caller]
    pub fn check(&self, body: impl AsyncFn(Sim) -> TestResult + Send + Sync + 'static) {
        if let Err(failure) = self.run(body) {
            panic!("{failure}");
        }
    }

    /// Like [`Self::check`], but returns the failure, or the report of each seed.
    ///
    /// # Panics
    ///
    /// Panics if a broker property or an environment variable is invalid.
    #[track_caller]
    pub fn run(
        &self,
        body: impl AsyncFn(Sim) -> TestResult + Send + Sync + 'static,
    ) -> Result<Vec<Report>, Failure> {
        match StaticConfig::new(self.properties.clone()) {
            Ok(config) => config
                .findings()
                .iter()
                .for_each(|finding| eprintln!("warning: {finding}")),
            Err(errors) => panic!("invalid broker property: {}", errors[0].message()),
        }
        let body = Arc::new(body);
        search::run(&Arc::new(Test {
            simulation: self.clone(),
            body: Box::new(move |sim| {
                let body = Arc::clone(&body);
                Box::pin(async move { body(sim).await })
            }),
        }))
    }

    pub(super) fn build(&self) -> Scenario {
        let (replicas, min_isr) = (self.brokers.min(3), if self.brokers < 3 { 1 } else { 2 });
        let mut scenario = Scenario::new("", "")
            .brokers(self.brokers.into())
            .topic(CANARY_TOPIC, 1, FlushPolicy::Durable)
            .replication(replicas, min_isr)
            .idempotent_producers(Producers {
                pause_ms: (200, 1_000),
                ..Producers::new(1, Acks::All)
            })
            .readers(1)
            .lasting_ms(0);
        for (name, value) in [
            ("default.replication.factor", replicas),
            ("min.insync.replicas", min_isr),
            ("offsets.topic.num.partitions", OFFSETS_PARTITIONS),
            ("transaction.state.log.num.partitions", 1),
            ("group.initial.rebalance.delay.ms", 0),
        ] {
            scenario = scenario.property(name, &value.to_string());
        }
        scenario.properties.extend(self.properties.clone());
        let internal = [
            (OFFSETS_TOPIC, "offsets.topic.num.partitions"),
            (STATE_TOPIC, "transaction.state.log.num.partitions"),
        ]
        .map(|(name, key)| {
            Topic::new(name, scenario.properties[key].parse().unwrap_or(1))
                .replicas(replicas.into())
                .config("retention.ms", -1)
        });
        let topics = self
            .topics
            .iter()
            .filter(|topic| is_checked(topic))
            .chain(&internal);
        scenario.applications.foreign_topics = topics.map(|topic| plan(topic, &scenario)).collect();
        self.extensions
            .iter()
            .fold(scenario, |scenario, change| change(scenario))
    }
}

/// The replica checkers compare logs batch by batch, which compaction rules out. The admin client creates the other topics.
pub(super) fn is_checked(topic: &Topic) -> bool {
    topic.as_ref().partitions > Some(0)
        && config(topic, "cleanup.policy").is_none_or(|policy| !policy.contains("compact"))
}

fn config<'a>(topic: &'a Topic, name: &str) -> Option<&'a String> {
    topic.as_ref().configs.get(name)?.as_ref()
}

/// Spells out the configs that the reference model must know.
fn plan(topic: &Topic, scenario: &Scenario) -> (TopicPlan, FlushPolicy) {
    let mut topic = topic.clone();
    let [flush, min_isr, _] = [
        ("flush.messages", "log.flush.interval.messages", "1"),
        ("min.insync.replicas", "min.insync.replicas", "1"),
        (
            "unclean.leader.election.enable",
            "unclean.leader.election.enable",
            "false",
        ),
    ]
    .map(|(name, property, default)| {
        let value = config(&topic, name)
            .or_else(|| scenario.properties.get(property))
            .map_or(default, String::as_str)
            .to_owned();
        topic = topic.clone().config(name, &value);
        value
    });
    let new = topic.as_ref();
    let replicas = new.replication_factor.unwrap_or_else(|| {
        scenario.properties["default.replication.factor"]
            .parse()
            .unwrap_or(1)
    });
    let plan = TopicPlan {
        name: new.name.as_str().to_owned(),
        partitions: new.partitions.unwrap_or(1),
        replication_factor: replicas,
        min_isr: min_isr
            .parse()
            .unwrap_or(1)
            .min(usize::try_from(replicas).unwrap_or(1)),
        configs: new
            .configs
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), value.clone()?)))
            .collect(),
    };
    (
        plan,
        if flush == "1" {
            FlushPolicy::Durable
        } else {
            FlushPolicy::Replicated
        },
    )
}
