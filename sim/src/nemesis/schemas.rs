//! The schema registry and its faults in a swarm.

use super::{cluster::aimed, crash, power_loss};
use crate::{
    plan::{Aim, Fault, Plan},
    random::Streams,
    scenario::{Scenario, SchemasTopic},
};

/// The API that carries the registry's commands.
const COMMAND: &str = "ReadShareGroupState";

/// Adds the schema registry to a quarter of the seeds. Call it when the nodes are known.
///
/// It draws from a stream of its own. A scenario that changes always [`has_schema_faults`].
#[must_use]
pub fn with_schemas(mut scenario: Scenario, seed: u64) -> Scenario {
    // These all have the current metadata level, and the last is tiered.
    if !matches!(seed % 16, 8 | 12 | 13 | 14) {
        return scenario;
    }
    let stream = &mut Streams::new(seed).stream("schemas");
    // A recreation may hit any modelled topic. Only a model follows the fault budget of a topic that gains replicas.
    let grows = scenario.nodes() > scenario.brokers;
    let topic = if scenario.plan.recreates() || !grows && stream.one_in(2) {
        SchemasTopic::Compacted
    } else {
        SchemasTopic::Uncompacted
    };
    for _ in 0..stream.within(2..=4) {
        let fault = if scenario.brokers > 1 {
            aimed(Aim::SchemaRegistry, stream)
        } else if stream.one_in(2) {
            crash(0, stream)
        } else {
            power_loss(0, stream)
        };
        let fault = Fault::After(
            COMMAND.to_owned(),
            stream.magnitude(100..=50_000),
            fault.into(),
        );
        let at = stream.within(1..=scenario.safety_ms);
        scenario = scenario.fault_at(at, fault);
    }
    scenario.schema_registry(2 + stream.index(3), topic)
}

/// Returns whether a plan has a fault of [`with_schemas`].
#[must_use]
pub fn has_schema_faults(plan: &Plan) -> bool {
    let mut faults = plan.faults.iter();
    faults.any(|it| matches!(&it.what, Fault::After(name, ..) if name == COMMAND))
}
