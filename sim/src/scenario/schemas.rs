//! The schema registry of a scenario.

use seedlog_core::registry::{LISTENER, TOPIC};

use super::{FlushPolicy, Scenario};
use crate::{
    cluster::Cluster,
    random::Streams,
    schemas::SchemasTopic,
    workload::{TopicPlan, schemas},
};

impl Scenario {
    /// Turns the schema registry on, and adds clients that register, read and delete schemas.
    #[must_use]
    pub fn schema_registry(mut self, clients: usize, topic: SchemasTopic) -> Self {
        self.applications.registry = Some((clients, topic));
        if topic == SchemasTopic::Compacted {
            let backoff = self.properties.entry("log.cleaner.backoff.ms".to_owned());
            backoff.or_insert_with(|| "500".to_owned());
        }
        // The core only tests whether it is set.
        self.property(LISTENER, "registry:8081")
    }
}

/// Returns the scenario's `_schemas`, if it is of this kind.
pub(crate) fn topic(scenario: &Scenario, kind: SchemasTopic) -> Option<(TopicPlan, FlushPolicy)> {
    scenario
        .applications
        .registry
        .filter(|(_, it)| *it == kind)?;
    let factor = u8::try_from(scenario.brokers).unwrap_or(u8::MAX).min(3);
    let mut scenario = scenario
        .clone()
        .topic(TOPIC, 1, FlushPolicy::Durable)
        .replication(factor, factor.min(2))
        .config("retention.ms", "-1")
        .config("internal.segment.bytes", "4096");
    if kind == SchemasTopic::Compacted {
        scenario = scenario
            .config("cleanup.policy", "compact")
            .config("min.cleanable.dirty.ratio", "0.01")
            .config("delete.retention.ms", "500");
    }
    scenario.topics.pop()
}

pub(super) fn start_clients(scenario: &Scenario, cluster: &mut Cluster, streams: Streams) {
    let clients = scenario.applications.registry.map_or(0, |(count, _)| count);
    for number in (1..).take(clients) {
        let stream = streams.numbered("schema-client", number);
        cluster.add_application(schemas::client(scenario.nodes(), stream));
    }
}

pub(super) fn start_final_read(scenario: &Scenario, cluster: &mut Cluster, streams: Streams) {
    if scenario.applications.registry.is_some() {
        let stream = streams.stream("schema-final-read");
        cluster.add_application(schemas::final_read(scenario.nodes(), stream));
    }
}
