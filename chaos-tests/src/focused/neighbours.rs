//! Focused scenarios for clients and brokers that must not stall the others.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    cluster::Surroundings,
    disk::Latency,
    history::Acks,
    network::LinkProfile,
    plan::{Audit, Fault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

/// The bystander's audit with a small memory budget. The third broker is well, freezes, or runs for 20 ms of every 520.
pub(super) fn bystander(scenario: Scenario, stream: &mut Stream) -> Scenario {
    // Round trips show in the bound, and no chance delay does.
    let surroundings = Surroundings {
        links: LinkProfile {
            delay: (4_000_000, 5_000_000),
            slow_permille: 0,
            ..LinkProfile::default()
        },
        disks: Latency {
            slow_permille: 0,
            ..Latency::default()
        },
        ..Surroundings::default()
    };
    let (audit, partition_ref) = (Audit::Bystander, 0);
    let scenario = scenario
        .surroundings(surroundings)
        .property("seedlog.memory.budget.bytes", "4194304")
        .topic("t0", 2, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(Producers::new(1, Acks::All))
        .fault_at(
            500,
            Fault::Audit {
                audit,
                partition_ref,
            },
        )
        .lasting_ms(9_000);
    let pauses = match stream.below(3) {
        0 => Vec::new(),
        1 => vec![stream.within(1_000..=5_000)],
        _ => vec![500; 14],
    };
    let times = (stream.within(1_500..=2_500)..).step_by(520);
    times.zip(pauses).fold(scenario, |scenario, (at, for_ms)| {
        scenario.fault_at(
            at,
            Fault::Pause {
                node: NodeId(3),
                for_ms,
            },
        )
    })
}
