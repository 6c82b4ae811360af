//! Generates a random scenario from a seed, for `hunt`, the swarm tests and the drill. One swarm has one broker, the other three
//! to five.

use seedlog_core::{ids::NodeId, planted::PlantedSet};
use seedlog_sim::{
    disk::Corruption,
    group::MemberFault,
    nemesis::{self, CLUSTER_KINDS, KINDS},
    plan::{Fault, Glob, Trigger},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// Which swarm a seed belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Family {
    /// One broker.
    #[default]
    Single,
    /// Three or five brokers.
    Cluster,
}

impl Family {
    /// Returns the name used in capsule files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Cluster => "cluster",
        }
    }

    /// Looks up a swarm by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Single, Self::Cluster];
        all.into_iter().find(|family| family.name() == name)
    }

    /// Returns the kinds of faults that its seeds draw.
    #[must_use]
    pub fn kinds(self) -> Vec<&'static str> {
        let own = match self {
            Self::Single => &[][..],
            Self::Cluster => CLUSTER_KINDS,
        };
        KINDS
            .iter()
            .chain(own)
            .chain(MemberFault::KINDS)
            .copied()
            .collect()
    }

    /// Draws the scenario of a seed.
    #[must_use]
    pub fn scenario(self, seed: u64, planted: PlantedSet) -> Scenario {
        if let Some(scenario) = crate::focused::scenario(seed) {
            return scenario.planted(planted);
        }
        let scenario = self.without_lasting_faults(seed, planted);
        let scenario = nemesis::with_lasting_faults(scenario, seed);
        let scenario = nemesis::with_setting_changes(nemesis::with_meetings(scenario, seed), seed);
        nemesis::with_small_capacities(scenario, seed).stale_twins()
    }

    /// Draws the scenario of a swarm seed without lasting faults and the layers after them, which may displace what a regression test
    /// needs.
    #[must_use]
    pub fn without_lasting_faults(self, seed: u64, planted: PlantedSet) -> Scenario {
        let scenario = nemesis::with_schemas(self.without_schemas(seed, planted), seed);
        let scenario = nemesis::with_link(scenario, seed);
        nemesis::with_second_faults(nemesis::with_operator_faults(scenario, seed), seed)
    }

    /// Draws the scenario of a swarm seed without the schema registry, the cluster link and the operator's mistakes.
    pub(crate) fn without_schemas(self, seed: u64, planted: PlantedSet) -> Scenario {
        let scenario = nemesis::with_growth(self.plain_scenario(seed, planted), seed);
        let scenario = nemesis::with_applications(scenario, seed);
        let scenario = nemesis::with_transactions(scenario, seed);
        let scenario = nemesis::with_share_group(scenario, seed);
        let scenario = nemesis::with_audits(scenario, seed);
        let scenario = nemesis::with_failed_disk(scenario, seed);
        let scenario = nemesis::with_bad_segments(scenario, seed);
        let scenario = nemesis::with_disasters(scenario, seed);
        let scenario = nemesis::with_tiering(scenario, seed);
        nemesis::with_follow_ups(nemesis::with_rare_paths(scenario, seed), seed)
    }

    /// Draws the scenario of a seed without idempotent producers and groups.
    #[must_use]
    pub fn plain_scenario(self, seed: u64, planted: PlantedSet) -> Scenario {
        let scenario = match self {
            Self::Single => plain_single(seed, planted),
            Self::Cluster => plain_cluster(seed, planted),
        };
        let scenario = nemesis::with_journal(scenario, seed).strict();
        // Clusters run on the previous formats until their operator finalizes the upgrade.
        if seed % 8 == 7 {
            return scenario.property("seedlog.initial.metadata.version", "4");
        }
        scenario
    }
}

/// File and name of the test that replays a seed of the swarm of one broker.
pub const TEST: (&str, &str) = ("swarm", "swarm_holds_every_guarantee");
/// File and name of the test that replays a seed of the swarm of several brokers.
pub const CLUSTER_TEST: (&str, &str) = ("cluster_swarm", "cluster_swarm_holds_every_guarantee");

/// Draws the scenario of a seed with three to five brokers.
#[must_use]
pub fn cluster(seed: u64, planted: PlantedSet) -> Scenario {
    Family::Cluster.scenario(seed, planted)
}

fn plain_cluster(seed: u64, planted: PlantedSet) -> Scenario {
    let (file, name) = CLUSTER_TEST;
    let mut stream = Streams::new(seed).stream("chaos");
    let scenario = nemesis::cluster_swarm(file, name, seed).planted(planted);
    let scenario = with_checkpoints(scenario, &mut stream);
    let scenario = with_corruption(scenario, seed);
    with_snapshots(scenario, seed)
}

fn with_corruption(scenario: Scenario, seed: u64) -> Scenario {
    let mut stream = Streams::new(seed).stream("corruption");
    if !stream.one_in(4) {
        return scenario;
    }
    let (node, at) = (stream.index(3), stream.within(10_000..=50_000));
    crate::focused::healing::corrupt_replica(scenario, node, at, &mut stream)
}

/// For some seeds, takes a metadata snapshot every few records.
fn with_snapshots(scenario: Scenario, seed: u64) -> Scenario {
    let mut stream = Streams::new(seed).stream("snapshots");
    if !stream.one_in(3) {
        return scenario;
    }
    let bytes = stream.magnitude(300..=30_000);
    let property = "metadata.log.max.record.bytes.between.snapshots";
    scenario.property(property, &bytes.to_string())
}

/// Generates the single-broker scenario of a seed.
///
/// In addition to the nemesis's faults, checkpoints are frequent, so that recovery depends on them, and some seeds corrupt logs at
/// rest. A single replica cannot survive that, but must report it.
#[must_use]
pub fn scenario(seed: u64, planted: PlantedSet) -> Scenario {
    Family::Single.scenario(seed, planted)
}

fn plain_single(seed: u64, planted: PlantedSet) -> Scenario {
    let (file, name) = TEST;
    let mut stream = Streams::new(seed).stream("chaos");
    let scenario = nemesis::swarm(file, name, seed).planted(planted);
    let mut scenario = with_checkpoints(scenario, &mut stream);
    if stream.one_in(6) {
        scenario = corrupting_logs(scenario, &mut stream);
    }
    scenario
}

fn with_checkpoints(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for property in [
        "log.flush.offset.checkpoint.interval.ms",
        "log.flush.start.offset.checkpoint.interval.ms",
        "replica.high.watermark.checkpoint.interval.ms",
    ] {
        if stream.permille(800) {
            let millis = stream.magnitude(50..=60_000);
            scenario = scenario.property(property, &millis.to_string());
        }
    }
    scenario
}

/// Corrupts log segments while their broker is down. Sometimes corrupts the index too, so that recovery reads the whole segment.
fn corrupting_logs(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = scenario.beyond_budget();
    for _ in 0..stream.within(1..=4) {
        let at = stream.within(15_000..=60_000);
        let corruption = *stream.pick(&[
            Corruption::FlipBit,
            Corruption::Truncate,
            Corruption::Zero,
            Corruption::Remove,
        ]);
        let down_ms = stream.magnitude(1..=500);
        let clean = stream.one_in(4);
        let dir = *stream.pick(&["t*", "t0-0", "t0-0", "t1-0"]);
        let mut faults = vec![(corruption, "log", clean)];
        if !clean && stream.one_in(2) {
            let corruption =
                *stream.pick(&[Corruption::Remove, Corruption::Zero, Corruption::Truncate]);
            faults.push((corruption, "index", false));
        }
        for (corruption, kind, clean) in faults {
            let fault = Fault::CorruptOffline {
                node: NodeId(1),
                corruption,
                file: Glob::new(&format!("{dir}/*.{kind}")),
                down_ms,
                clean,
            };
            scenario = scenario.fault(Trigger::At(at), fault);
        }
    }
    scenario
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_seeds_corrupt_logs_and_most_do_not() {
        let corruptions = |seed: &u64| {
            let scenario = scenario(*seed, PlantedSet::NONE);
            let mut faults = scenario.planned().faults.iter();
            faults.any(|fault| {
                matches!(&fault.what, Fault::CorruptOffline { file, .. } if file.matches("t0-0/0.log"))
            })
        };
        let corrupting = (0..300).filter(corruptions).count();
        assert!((20..100).contains(&corrupting), "{corrupting} of 300");
    }
}
