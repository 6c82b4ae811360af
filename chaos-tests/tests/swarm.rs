//! Random single-broker scenarios: each seed selects topics, sizes, clients and kinds of faults.

use seedlog_chaos_tests::{
    drill, seeds,
    swarm::{Family, TEST},
    sweep::{BUSY, Busy, Sweep},
};
use seedlog_core::planted::PlantedSet;
use seedlog_sim::{broker::real_brokers, plan::Fault, report::Report};

/// All checkers pass under any faults within the fault budget. Log corruption exceeds the budget, and must be reported, never
/// silently truncated. The non-idle runs must cover every common kind of fault, which takes 20 seeds.
/// Every client activity takes the 80 of `.ci/long slow-tests`.
#[test]
fn swarm_holds_every_guarantee() {
    let seeds = seeds::seeds(5);
    let mut sweep = Sweep::default();
    for seed in &seeds {
        let began = std::time::Instant::now();
        let mut report = drill::run(Family::Single, *seed, None);
        report.assert_ok();
        if is_idle_beyond_budget(&report) {
            println!("seed {seed:#x} lost its only replica, and is repeated without its restore");
            report = run_without_restore(*seed);
            report.assert_ok();
        }
        sweep.add(&report, began.elapsed());
    }
    println!("{sweep}");
    if seeds.len() < 20 {
        return;
    }
    assert!(sweep.idle.is_empty(), "{sweep}");
    assert!(
        seeds.len() < 80 || sweep.missing_activities().is_empty(),
        "{sweep}"
    );
    for kind in [
        "crash",
        "power-loss",
        "unsynced-loss",
        "clean-stop",
        "pause",
    ] {
        assert!(sweep.effective(kind) > 0, "no {kind}: {sweep}");
    }
}

/// A command with another name would run no test, and pass.
#[test]
fn replay_command_names_the_test_of_the_swarm() {
    let test = std::any::type_name_of_val(&swarm_holds_every_guarantee);
    assert_eq!(test.split_once("::"), Some(TEST));
}

/// A new syncer listed the stored groups while their partition had no leader, and the source did not list the group either.
#[test]
fn link_is_not_green_while_its_stored_groups_cannot_be_listed() {
    drill::run(Family::Single, 0xb10_0209, None).assert_ok();
}

/// Restoring the only replica exceeds the fault budget, and can leave it offline for the rest of the run, as in seed 0x11.
fn is_idle_beyond_budget(report: &Report) -> bool {
    let offline = "partition without enough intact live replicas to elect a leader";
    !report.is_strict()
        && report.findings.allowed.contains_key(offline)
        && !Busy::of(report).reaches(&BUSY)
}

fn run_without_restore(seed: u64) -> Report {
    let scenario = Family::Single.scenario(seed, PlantedSet::NONE);
    let mut plan = scenario.planned().clone();
    plan.faults
        .retain(|fault| !matches!(fault.what, Fault::Restore { .. }));
    scenario
        .plan(plan)
        .run_watched(seed, &real_brokers(), &seeds::watch())
}
