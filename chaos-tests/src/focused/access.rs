//! Focused scenarios for ACLs and quotas.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    group::{Group, Protocol},
    history::Acks,
    plan::{Audit, Fault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

/// ACLs and quotas change while nodes restart from metadata snapshots.
pub(super) fn single(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for _ in 0..3 {
        scenario = scenario.fault_at(
            stream.within(1_000..=5_000),
            Fault::Audit {
                audit: Audit::Access,
                partition_ref: 0,
            },
        );
    }
    let crash = Fault::Crash {
        node: NodeId(1),
        down_ms: stream.magnitude(1..=500),
    };
    scenario
        .property(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .property("allow.everyone.if.no.acl.found", "true")
        .property("metadata.log.max.record.bytes.between.snapshots", "1024")
        .topic("t0", 1, FlushPolicy::Durable)
        .idempotent_producers(Producers {
            pause_ms: (100, 300),
            ..Producers::new(1, Acks::All)
        })
        .group(Group::new("app").members(1, Protocol::Manual))
        .fault_at(stream.within(2_000..=5_000), crash)
        .lasting_ms(8_000)
}

pub(super) fn cluster(scenario: Scenario, stream: &mut Stream) -> Scenario {
    single(scenario, stream).property("super.users", "User:ANONYMOUS")
}
