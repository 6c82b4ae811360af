//! A cluster link and the faults of its source in a swarm.

use super::{cluster::aimed, crash, power_loss};
use crate::{
    linking::TABLE,
    plan::{Aim, Cutover, Fault, Plan, SourceFault},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// The API that carries the operator's commands.
const COMMAND: &str = "AlterPartitionReassignments";

/// Adds a cluster link to about one seed in five. Call it after the audits are drawn.
///
/// It draws from a stream of its own. A scenario that changes always [`has_source_faults`].
#[must_use]
pub fn with_link(scenario: Scenario, seed: u64) -> Scenario {
    // These all have the current metadata level. One is tiered, and one has a schema registry.
    if !matches!(seed % 16, 3 | 5 | 9 | 10 | 12) {
        return scenario;
    }
    add_link(scenario, &mut Streams::new(seed).stream("link"))
}

/// Adds a cluster link, with faults of its source and of a mirror's leader.
#[must_use]
pub fn add_link(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let lasting_ms = scenario.safety_ms;
    let cutover_ms = if stream.one_in(4) {
        100 * lasting_ms
    } else {
        stream.within(lasting_ms / 4..=lasting_ms * 3 / 4)
    };
    let mirroring_ms = mirroring_ms(&scenario, cutover_ms);
    for fault in source_faults(stream) {
        scenario = scenario.fault_at(stream.within(1..=mirroring_ms), Fault::Source(fault));
    }
    for _ in 0..stream.within(1..=3) {
        let fault = leader_fault(&scenario, stream);
        scenario = scenario.fault_at(stream.within(1..=lasting_ms), fault);
    }
    if cutover_ms < lasting_ms {
        let fault = leader_fault(&scenario, stream).into();
        scenario = scenario.fault_at(
            cutover_ms,
            Fault::After(
                COMMAND.to_owned(),
                stream.magnitude(1_000..=7_000_000),
                fault,
            ),
        );
        // The mirrors lag at the cutover.
        let (before_ms, after_ms) = (stream.within(500..=5_000), stream.magnitude(500..=10_000));
        let lags = [SourceFault::Throttle, SourceFault::Unreachable];
        if let Some(lag) = lags.get(stream.index(3)) {
            scenario = scenario.fault_at(
                cutover_ms.saturating_sub(before_ms),
                Fault::Source(lag(before_ms + after_ms)),
            );
        }
    }
    let cutover = *stream.pick(&[Cutover::Promote, Cutover::Failover]);
    if stream.one_in(2) {
        let purge = Fault::Source(SourceFault::Purge);
        scenario = scenario.fault_at(stream.within(1..=mirroring_ms), purge);
    }
    if stream.one_in(2) {
        // It holds the group offsets back, often until the cutover.
        let (before_ms, for_ms) = (stream.within(1_000..=15_000), stream.within(5_000..=25_000));
        scenario = scenario.fault_at(
            cutover_ms.min(lasting_ms).saturating_sub(before_ms).max(1),
            Fault::Source(SourceFault::LongTransaction(for_ms)),
        );
    }
    for fault in group_faults(stream) {
        scenario = scenario.fault_at(stream.within(1..=2_000), Fault::Source(fault));
    }
    scenario.cluster_link(cutover, cutover_ms)
}

/// The source cleans or trims its compacted topic while the link cannot reach it, so the change meets the mirror's last batch.
///
/// # Panics
///
/// Panics unless the scenario has a link.
#[must_use]
pub fn with_changes_in_outages(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (_, cutover_ms) = scenario.applications.link.expect("the scenario has a link");
    let until_ms = mirroring_ms(&scenario, cutover_ms);
    let change = *stream.pick(&[SourceFault::Compact, SourceFault::Trim(TABLE)]);
    for _ in 0..stream.below(4) {
        let (at, for_ms) = (stream.within(1..=until_ms), stream.within(1_000..=4_000));
        scenario = scenario
            .fault_at(at, Fault::Source(SourceFault::Unreachable(for_ms)))
            .fault_at(at + for_ms - 1, Fault::Source(change));
    }
    scenario
}

/// Returns until when the source's faults can affect the mirrors.
fn mirroring_ms(scenario: &Scenario, cutover_ms: u64) -> u64 {
    scenario.safety_ms.min(cutover_ms + 6_000)
}

fn group_faults(stream: &mut Stream) -> Vec<SourceFault> {
    let mut faults = vec![
        // Its pauses are longer than the source must stand still.
        SourceFault::StrayConsumer(stream.within(7_000..=9_000)),
        SourceFault::UnmatchedGroup(stream.one_in(2)),
        SourceFault::StaleListing,
    ];
    faults.retain(|_| stream.one_in(2));
    faults
}

/// Returns whether a plan has a fault of [`with_link`].
#[must_use]
pub fn has_source_faults(plan: &Plan) -> bool {
    plan.faults
        .iter()
        .any(|it| matches!(it.what, Fault::Source(_)))
}

fn source_faults(stream: &mut Stream) -> Vec<SourceFault> {
    let mut faults = Vec::from_iter((0..stream.within(8..=24)).map(|_| match stream.below(12) {
        0 => SourceFault::Unreachable(stream.magnitude(100..=10_000)),
        1 => SourceFault::Throttle(stream.magnitude(500..=10_000)),
        2 => SourceFault::Gap(*stream.pick(&[1, 1_000, (1 << 31) - 1, 1 << 31, 5 << 30])),
        3..=5 => SourceFault::Elect(stream.index(4)),
        6..=8 => SourceFault::Trim(*stream.pick(&[0, 1, 3])),
        _ => SourceFault::Compact,
    }));
    // All but the first may stop a mirror, so each is absent from most seeds.
    for (one_in, fault) in [
        (2, SourceFault::AddPartition),
        (4, SourceFault::LoseTail(stream.index(4))),
        (5, SourceFault::Recreate(stream.magnitude(1..=12_000))),
        (8, SourceFault::Garble(stream.magnitude(100..=5_000))),
        (8, SourceFault::Impostor(stream.within(500..=12_000))),
    ] {
        faults.extend(stream.one_in(one_in).then_some(fault));
    }
    faults
}

fn leader_fault(scenario: &Scenario, stream: &mut Stream) -> Fault {
    if scenario.brokers > 1 {
        aimed(Aim::Mirror, stream)
    } else if stream.one_in(2) {
        crash(0, stream)
    } else {
        power_loss(0, stream)
    }
}
