//! Focused scenarios in which records and offsets must go at the right time, and stay gone.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::Corruption,
    history::Acks,
    plan::{Audit, Cutover, Fault, Glob, SourceFault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

fn with_topic(scenario: Scenario, segment_bytes: u64) -> Scenario {
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", &segment_bytes.to_string())
        .producers(Producers {
            pause_ms: (50, 200),
            ..Producers::new(1, Acks::All)
        })
        .readers(1)
        .strict()
}

const fn audit(audit: Audit) -> Fault {
    Fault::Audit {
        audit,
        partition_ref: 0,
    }
}

/// The log start checkpoint is corrupted after each DeleteRecords request.
pub(super) fn corrupt_log_start(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = with_topic(scenario, stream.magnitude(4_000..=100_000)).lasting_ms(12_000);
    for at in [2_000, 5_000, 8_000] {
        let fault = Fault::CorruptOffline {
            node: NodeId(1),
            corruption: *stream.pick(&[
                Corruption::FlipField,
                Corruption::Zero,
                Corruption::Remove,
            ]),
            file: Glob::new("log-start-offset-checkpoint"),
            down_ms: 10,
            clean: true,
        };
        scenario = scenario
            .fault_at(at, audit(Audit::DeleteRecords))
            .fault_at(at + stream.within(500..=1_500), fault);
    }
    scenario
}

/// A group's mirrored offset is older than the cutover by a good part of its retention of one minute.
pub(super) fn mirrored_expiry(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let cutover_ms = stream.within(15_000..=25_000);
    let outage = SourceFault::Unreachable(cutover_ms);
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .property("offsets.retention.minutes", "1")
        .property("offsets.retention.check.interval.ms", "1000")
        .fault_at(stream.within(4_000..=8_000), Fault::Source(outage))
        .cluster_link(Cutover::Failover, cutover_ms)
        .lasting_ms(cutover_ms + 65_000)
}

/// The topic inherits its retention at times, and one broker then has a shorter one than the others.
pub(super) fn broker_retention(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = with_topic(scenario, 1_024)
        .replication(3, 2)
        .lasting_ms(30_000);
    for at in [5_000, 15_000] {
        scenario = scenario.fault_at(at + stream.below(3_000), audit(Audit::RetentionTime));
    }
    scenario
}
