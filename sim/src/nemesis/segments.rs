//! Missing segments and corrupt files in a swarm, and the scrub that finds them.

use super::compaction::is_compacted;
use crate::{
    disk::Corruption,
    plan::{Audit, Fault, Glob, node_id},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// The segments of the topics that the compaction audit writes.
const COMPACTED_SEGMENTS: &str = "audit-*-compacted-0/*.log";

const LOG_STARTS: &str = "log-start-offset-checkpoint";

/// The other files that flipped fields are aimed at. All but the indexes are read only at a start.
const AFTER_ANY_STOP: &[&str] = &[
    LOG_STARTS,
    "*-offset-checkpoint",
    "t0-*/leader-epoch-checkpoint",
    "*/cleaner-checkpoint",
    "*/write-times",
    "*synced-mark*",
    "unflushed-topics",
    "journal",
    "meta.properties*",
    "*index",
    "*.txnindex",
    "*.snapshot",
    "__cluster_metadata-0/quorum-state",
];

/// After a crash, the last writes to these are not known to be durable, so corruption there passes for a torn write.
const AFTER_CLEAN_STOP: &[&str] = &[
    "__cluster_metadata-0/*.log",
    "*/partition.metadata",
    ".kafka_cleanshutdown",
];

/// Harms one file in some scenarios; if the node is running, its scrub is made faster. Call it after the audits are drawn.
///
/// It draws from a stream of its own, so the other seeds run unchanged.
#[must_use]
pub fn with_bad_segments(scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("segments");
    let file = if scenario.brokers == 1 {
        return with_corrupt_log_start(scenario, stream);
    } else if is_compacted(&scenario) && stream.one_in(2) {
        Glob::new(COMPACTED_SEGMENTS)
    } else if stream.one_in(6) {
        Glob::new("t0-*/*.log")
    } else {
        return with_flipped_field(scenario, stream);
    };
    let (node, at) = (
        node_id(stream.index(scenario.brokers)),
        stream.within(5_000..=35_000),
    );
    if stream.one_in(3) {
        let corruption = *stream.pick(&[
            Corruption::FlipBit,
            Corruption::Truncate,
            Corruption::Zero,
            Corruption::Remove,
        ]);
        return with_scrub(scenario, stream).fault_at(
            at,
            Fault::Corrupt {
                node,
                corruption,
                file,
            },
        );
    }
    let fault = Fault::CorruptOffline {
        node,
        corruption: *stream.pick(&[
            Corruption::FlipBit,
            Corruption::Truncate,
            Corruption::Remove,
            Corruption::Remove,
            Corruption::Remove,
        ]),
        file,
        down_ms: stream.magnitude(1..=2_000),
        clean: stream.one_in(2),
    };
    scenario.fault_at(at, fault)
}

/// Corrupts the log start checkpoint soon after a DeleteRecords request. A sole broker has no peer that knows the log start.
fn with_corrupt_log_start(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let deletes = (scenario.plan.audits()).any(|(audit, _)| audit == Audit::DeleteRecords);
    if !deletes || !scenario.has_latest_formats() {
        return scenario;
    }
    let fault = Fault::CorruptOffline {
        node: node_id(0),
        corruption: *stream.pick(&[Corruption::FlipField, Corruption::Zero, Corruption::Remove]),
        file: Glob::new(LOG_STARTS),
        down_ms: stream.magnitude(1..=500),
        clean: true,
    };
    let after_us = stream.magnitude(50_000..=2_000_000);
    let at = stream.within(0..=scenario.safety_ms / 2);
    scenario.fault_at(
        at,
        Fault::After("DeleteRecords".to_owned(), after_us, fault.into()),
    )
}

/// Aims one flipped bit at an unprotected field, in half of the scenarios.
fn with_flipped_field(scenario: Scenario, stream: &mut Stream) -> Scenario {
    if stream.one_in(2) {
        return scenario;
    }
    let (node, at) = (
        node_id(stream.index(scenario.brokers)),
        stream.within(3_000..=scenario.safety_ms.max(3_000)),
    );
    let corruption = Corruption::FlipField;
    let segments = if is_compacted(&scenario) {
        COMPACTED_SEGMENTS
    } else {
        "t0-*/*.log"
    };
    let (file, clean) = match stream.below(8) {
        0 => {
            return with_scrub(scenario, stream).fault_at(
                at,
                Fault::Corrupt {
                    node,
                    corruption,
                    file: Glob::new(segments),
                },
            );
        }
        1 => (segments, stream.one_in(2)),
        2 | 3 => (*stream.pick(AFTER_CLEAN_STOP), true),
        _ => (*stream.pick(AFTER_ANY_STOP), stream.one_in(3)),
    };
    let (file, down_ms) = (Glob::new(file), stream.magnitude(1..=2_000));
    scenario.fault_at(
        at,
        Fault::CorruptOffline {
            node,
            corruption,
            file,
            down_ms,
            clean,
        },
    )
}

fn with_scrub(scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario
        .property(
            "seedlog.scrub.interval.ms",
            &stream.within(3_000..=15_000).to_string(),
        )
        .property(
            "seedlog.scrub.bytes.per.second",
            &stream.magnitude(200_000..=8_000_000).to_string(),
        )
}
