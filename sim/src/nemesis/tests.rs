use super::*;
use crate::budget::Budget;

#[test]
fn plan_is_drawn_from_the_seed_alone() {
    let plan = |seed| swarm("swarm", "swarm", seed).planned().clone();
    assert_eq!(plan(1), plan(1));
    assert_ne!(plan(1), plan(2));
    assert!(plan(1).faults.len() >= 20);
}

#[test]
fn every_kind_is_drawn_and_left_out_over_some_seeds() {
    let kinds_of = |seed| -> std::collections::BTreeSet<&'static str> {
        let scenario = swarm("swarm", "swarm", seed);
        let faults = &scenario.planned().faults;
        faults.iter().map(|fault| fault.what.kind()).collect()
    };
    let all: Vec<_> = (0..200).map(kinds_of).collect();
    for kind in [
        "crash",
        "power-loss",
        "pause",
        "clean-stop",
        "failed-sync",
        "write-error",
        "read-error",
        "disk-stall",
        "disk-full",
        "bit-flip",
        "file-lost",
        "clock-jump",
        "clock-stall",
        "link-reset",
        "half-open",
    ] {
        let with = all.iter().filter(|kinds| kinds.contains(kind)).count();
        assert!(with > 0 && with < 200, "{kind} in {with} of 200");
    }
}

#[test]
fn budget_allows_every_fault_drawn_within_it() {
    for seed in 0..200 {
        for fault in &swarm("swarm", "swarm", seed).planned().faults {
            assert!(Budget::single(true).allows(&fault.what, 0), "{fault:?}");
        }
    }
}
