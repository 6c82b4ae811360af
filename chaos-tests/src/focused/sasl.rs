//! Focused scenarios for SASL and SCRAM credentials.

use seedlog_sim::{
    history::Acks,
    plan::{Audit, Fault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

use super::replication::{elections, power_loss};

const MECHANISM: &str = "SCRAM-SHA-256";
const LOGIN: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required username=node password=secret;";

/// Users change while a lone broker loses power.
pub(super) fn credentials(scenario: Scenario, stream: &mut Stream) -> Scenario {
    secured(scenario, stream, 3_000)
        .topic("t0", 1, FlushPolicy::Durable)
        .fault_at(stream.within(1_000..=3_000), power_loss(0, 300))
        .lasting_ms(5_000)
}

/// All links authenticate, and re-authenticate every few seconds, while controllers fail.
pub(super) fn links(scenario: Scenario, stream: &mut Stream) -> Scenario {
    secured(elections(scenario, stream), stream, 25_000).property(
        "seedlog.access.max.staleness.ms",
        stream.pick::<&str>(&["2000", "3000", "30000"]),
    )
}

fn secured(mut scenario: Scenario, stream: &mut Stream, until_ms: u64) -> Scenario {
    for _ in 0..3 {
        scenario = scenario.fault_at(
            stream.within(500..=until_ms),
            Fault::Audit {
                audit: Audit::Credentials,
                partition_ref: 0,
            },
        );
    }
    scenario
        .producers(Producers {
            pause_ms: (50, 200),
            ..Producers::new(1, Acks::All)
        })
        .property(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        )
        .property("inter.broker.listener.name", "SASL")
        .property("sasl.enabled.mechanisms", MECHANISM)
        .property("sasl.mechanism.inter.broker.protocol", MECHANISM)
        .property("sasl.mechanism.controller.protocol", MECHANISM)
        .property("listener.name.sasl.scram-sha-256.sasl.jaas.config", LOGIN)
        .property(
            "listener.name.controller.scram-sha-256.sasl.jaas.config",
            LOGIN,
        )
        .property(
            "seedlog.scram.initial.users",
            "SCRAM-SHA-256=[name=node,password=secret]",
        )
        .property(
            "connections.max.reauth.ms",
            &stream.within(3_000..=10_000).to_string(),
        )
}
