//! The cluster link of a scenario.

use std::{cell::RefCell, rc::Rc};

use super::Scenario;
use crate::{
    cluster::Cluster,
    group::{OFFSETS_PARTITIONS, OFFSETS_RETENTION},
    linking::{Cutover, OFFSETS_AGE_MS_MAX},
    random::Streams,
    source::{SharedSource, Source},
    workload::linking::LinkPlan,
};

impl Scenario {
    /// Mirrors a model source, and cuts over `at_ms` after the faults begin, or in the healed cluster if they end first. Call it
    /// when the brokers are known.
    #[must_use]
    pub fn cluster_link(mut self, cutover: Cutover, at_ms: u64) -> Self {
        self.applications.link = Some((cutover, at_ms));
        let factor = self.brokers.min(3);
        let mut replication = vec![
            ("default.replication.factor", factor),
            ("min.insync.replicas", factor.min(2)),
            ("offsets.topic.replication.factor", factor),
            ("transaction.state.log.replication.factor", factor),
        ];
        // The defaults follow a cluster as it grows.
        replication.retain(|_| self.nodes() == self.brokers);
        let others = [
            ("offsets.topic.num.partitions", OFFSETS_PARTITIONS as usize),
            ("transaction.state.log.num.partitions", 1),
            ("seedlog.link.sync.interval.ms", 1_000),
            (
                "seedlog.link.offsets.max.age.ms",
                OFFSETS_AGE_MS_MAX as usize,
            ),
            ("log.cleaner.backoff.ms", 1_500),
            // Clock faults exceed these two defaults.
            ("producer.id.expiration.ms", i32::MAX as usize),
            (OFFSETS_RETENTION, 525_600),
        ];
        for (name, value) in replication.into_iter().chain(others) {
            self.properties
                .entry(name.to_owned())
                .or_insert_with(|| value.to_string());
        }
        self
    }
}

pub(super) fn start_clients(scenario: &Scenario, cluster: &mut Cluster, streams: Streams) {
    if let Some((cutover, at_ms)) = scenario.applications.link {
        let source = Rc::new(RefCell::new(Source::new(
            cluster.now(),
            streams.stream("source"),
        )));
        cluster.attach_source(&source);
        let plan = plan(scenario, cutover, source);
        for client in plan.clients(cluster.now().plus_millis(at_ms), streams) {
            cluster.add_application(client);
        }
    }
}

pub(super) fn start_last_client(scenario: &Scenario, cluster: &mut Cluster, streams: Streams) {
    if let Some(((cutover, _), source)) = scenario.applications.link.zip(cluster.source()) {
        let plan = plan(scenario, cutover, source);
        cluster.add_application(plan.last_client(streams));
    }
}

fn plan(scenario: &Scenario, cutover: Cutover, source: SharedSource) -> LinkPlan {
    LinkPlan {
        nodes: scenario.nodes(),
        is_tiered: scenario.is_tiered(),
        do_producers_expire: scenario.do_producers_expire(),
        do_offsets_expire: scenario.do_offsets_expire(),
        cutover,
        source,
    }
}
