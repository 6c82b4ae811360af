//! A focused scenario for the schema registry.

use seedlog_sim::{
    network::{Ends, NetworkPath},
    plan::{Aim, Fault},
    random::Stream,
    scenario::{FlushPolicy, Scenario, SchemasTopic},
};

use super::replication::{aimed, power_loss, restart};
use seedlog_core::ids::NodeId;

/// The leader of `_schemas` is replaced again and again. Every other time, it loses the other nodes but keeps its clients.
pub(super) fn failovers(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let at_leader = |fault| aimed(Aim::SchemaRegistry, fault);
    let mut at = stream.within(2_000..=5_000);
    for _ in 0..3 {
        let for_ms = stream.within(3_000..=9_000);
        for (from, to) in [
            (Ends::Node(NodeId(1)), Ends::Nodes),
            (Ends::Nodes, Ends::Node(NodeId(1))),
        ] {
            let blocked = NetworkPath {
                from,
                to,
                listener: None,
            };
            scenario =
                scenario.fault_at(at, at_leader(Fault::NetworkPartition { blocked, for_ms }));
        }
        at += for_ms + stream.within(0..=4_000);
        let for_ms = stream.within(100..=5_000);
        let faults = [
            restart(for_ms),
            power_loss(0, for_ms),
            Fault::Pause {
                node: NodeId(1),
                for_ms,
            },
        ];
        scenario = scenario.fault_at(at, at_leader(stream.pick(&faults).clone()));
        at += for_ms + stream.within(0..=4_000);
    }
    let topic = match stream.below(4) {
        0 => SchemasTopic::Uncompacted,
        1 => SchemasTopic::Automatic,
        _ => SchemasTopic::Compacted,
    };
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .schema_registry(5, topic)
        .lasting_ms(at)
}
