//! A compacted topic in a swarm, with crashes aimed at its segment swaps.

use crate::{
    disk::Survival,
    group::OFFSETS_RETENTION,
    plan::{Audit, Fault, Glob, Moment, OpKind, Trigger, node_id},
    random::Streams,
    scenario::Scenario,
};

pub(super) fn is_compacted(scenario: &Scenario) -> bool {
    let mut audits = scenario.plan.audits();
    audits.any(|(audit, _)| matches!(audit, Audit::Compaction | Audit::CoordinatorCompaction))
}

pub(super) fn with_compaction(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("compaction");
    if stream.one_in(2) {
        return scenario;
    }
    // With applications, the reference model tracks the internal topics batch by batch, so they are not compacted.
    let audit = if scenario.applications.is_empty() {
        scenario = scenario
            .property(OFFSETS_RETENTION, "525600")
            .property("offsets.topic.num.partitions", "1")
            .property("transaction.state.log.num.partitions", "1");
        Audit::CoordinatorCompaction
    } else {
        Audit::Compaction
    };
    for _ in 0..stream.below(3) {
        let (node, down_ms) = (stream.index(scenario.brokers), stream.magnitude(1..=3_000));
        let file = Glob::new(stream.pick::<&str>(&["*.cleaned", "*.swap", "audit-*.log"]));
        let when = Trigger::Storage {
            node: node_id(node),
            kind: OpKind::Rename,
            file,
            nth: stream.within(1..=30),
            moment: Moment::After,
        };
        let fault = if stream.one_in(2) {
            Fault::Crash {
                node: node_id(node),
                down_ms,
            }
        } else {
            Fault::power_loss(node, down_ms, Survival::Scattered)
        };
        scenario = scenario.fault(when, fault);
    }
    // Long enough for the audit to move a replica away, for tombstones to expire, and for the replica to be moved back.
    if scenario.brokers > 1 && stream.one_in(2) {
        let (node, down_ms) = (
            stream.index(scenario.brokers),
            stream.within(15_000..=25_000),
        );
        scenario = scenario.fault_at(
            stream.within(5_000..=15_000),
            Fault::Crash {
                node: node_id(node),
                down_ms,
            },
        );
    }
    scenario
        .property(
            "log.cleaner.backoff.ms",
            &stream.within(300..=1_500).to_string(),
        )
        // The small factor leaves room for five keys, so passes end in the middle of batches and transactions.
        .property(
            "log.cleaner.io.buffer.load.factor",
            stream.pick::<&str>(&["0.9", "0.000001"]),
        )
        .fault_at(
            1,
            Fault::Audit {
                audit,
                partition_ref: 0,
            },
        )
}
