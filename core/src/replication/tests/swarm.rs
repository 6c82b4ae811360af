//! Runs many seeds with faults, and verifies that a check detects each planted bug.

use crate::{planted::PlantedSet, replication::FlushPolicy};

use super::cluster::{Cluster, Setup};

fn run(seed: u64, flush_policy: FlushPolicy, planted: PlantedSet) -> (Cluster, Result<(), String>) {
    let mut cluster = Cluster::new(Setup {
        seed,
        flush_policy,
        planted,
        moves_leaders: seed.is_multiple_of(4),
    });
    let result = cluster.run();
    (cluster, result)
}

fn swarm(seeds: std::ops::Range<u64>, flush_policy: FlushPolicy) {
    let (mut acknowledged, mut epochs) = (0, 0);
    for seed in seeds.clone() {
        let (cluster, result) = run(seed, flush_policy, PlantedSet::NONE);
        if let Err(violation) = result {
            panic!("seed {violation}");
        }
        acknowledged += cluster.acknowledged;
        epochs += cluster.controller.partition.epoch.0;
    }
    let runs = seeds.end - seeds.start;
    assert!(acknowledged > 40 * runs, "too little was acknowledged");
    assert!(
        i64::from(epochs) > 3 * i64::try_from(runs).unwrap(),
        "too quiet"
    );
}

/// Regression test for a bug found by cluster swarm seed 0x5fd.
#[test]
fn durable_policy_survives_crashes_and_power_losses() {
    swarm(0..120, FlushPolicy::Durable);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn replicated_policy_survives_process_crashes() {
    swarm(1_000..1_060, FlushPolicy::Replicated);
}

#[test]
fn same_seed_runs_the_same() {
    let view = |seed| {
        let (cluster, _) = run(seed, FlushPolicy::Durable, PlantedSet::NONE);
        let partition = cluster.controller.partition.clone();
        (partition, cluster.acknowledged, cluster.counts)
    };
    assert_eq!(view(5), view(5));
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use super::*;
    use crate::planted::Planted;

    /// Runs seeds with a planted bug until one of the named checks fails.
    fn seen(bug: Planted, names: &[&str], seeds: impl Iterator<Item = u64>) {
        let mut others = Vec::new();
        for seed in seeds {
            let ran = std::panic::catch_unwind(|| {
                run(seed, FlushPolicy::Durable, PlantedSet::only(bug)).1
            });
            let violation = match ran {
                Ok(Ok(())) => continue,
                Ok(Err(violation)) => violation,
                Err(panic) => format!("NoPanic {:?}", panic.downcast_ref::<String>()),
            };
            if names.iter().any(|name| violation.contains(name)) {
                return;
            }
            others.push(violation.lines().next().unwrap_or_default().to_owned());
        }
        panic!("{} was not seen as {names:?}, but as {others:?}", bug.id());
    }

    #[test]
    fn joining_on_an_old_high_watermark_is_seen() {
        seen(Planted::B01, &["StrongIsr", "CommittedAgreement"], 0..400);
    }

    #[test]
    fn counting_a_removal_in_flight_is_seen() {
        seen(Planted::B04, &["StrongIsr", "QuorumSuperset"], 0..400);
    }

    #[test]
    fn committing_below_min_isr_is_seen() {
        seen(Planted::B05, &["MinIsrCommit"], 0..100);
    }

    #[test]
    fn truncating_to_the_high_watermark_is_seen() {
        seen(Planted::B13, &["StrongIsr"], 0..100);
    }

    #[test]
    fn taking_equal_length_for_equal_content_is_seen() {
        seen(
            Planted::B14,
            &["LogMatching", "CommittedAgreement", "StrongIsr"],
            0..400,
        );
    }

    #[test]
    fn using_the_end_of_an_unknown_epoch_is_seen() {
        seen(
            Planted::B15,
            &["LogMatching", "CommittedAgreement"],
            (0..400).step_by(4),
        );
    }

    #[test]
    fn leaving_a_high_watermark_below_the_log_start_is_seen() {
        seen(Planted::B03, &["HWSound", "NoPanic"], 0..100);
    }

    #[test]
    fn promising_before_the_flush_is_seen() {
        seen(
            Planted::B33,
            &["CommitDurable", "StrongIsr", "MatchSound"],
            0..100,
        );
    }
}
