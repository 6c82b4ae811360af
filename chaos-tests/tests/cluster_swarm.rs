//! Random scenarios with three or five brokers: each seed selects topics, replicas, flush policies, clients and faults.

use seedlog_chaos_tests::{
    capsule::Capsule,
    drill, seeds,
    swarm::{CLUSTER_TEST, Family},
    sweep::{BUSY, Busy, Sweep},
};
use seedlog_sim::{plan::Fault, report::Report};

/// All checkers pass under any broker and network faults within the fault budget.
/// The coverage assertions need the 20 seeds of `.ci/long slow-tests`.
#[test]
fn cluster_swarm_holds_every_guarantee() {
    let seeds = seeds::seeds(3);
    let mut sweep = Sweep::default();
    for seed in &seeds {
        let began = std::time::Instant::now();
        let mut report = drill::run(Family::Cluster, *seed, None);
        report.assert_ok();
        if !Busy::of(&report).reaches(&BUSY) {
            println!("seed {seed:#x} is idle, and is repeated without a permanent crash");
            report = run_without_permanent_crash(*seed);
            report.assert_ok();
        }
        sweep.add(&report, began.elapsed());
    }
    println!("{sweep}");
    if seeds.len() < 20 {
        return;
    }
    assert!(sweep.idle.is_empty(), "{sweep}");
    for kind in ["crash", "power-loss", "pause", "cut", "link-reset"] {
        assert!(sweep.effective(kind) > 0, "no {kind}: {sweep}");
    }
    assert!(sweep.moved() > 0, "leaders change: {sweep}");
}

/// A command with another name would run no test, and pass.
#[test]
fn replay_command_names_the_test_of_the_swarm() {
    let test = std::any::type_name_of_val(&cluster_swarm_holds_every_guarantee);
    assert_eq!(test.split_once("::"), Some(CLUSTER_TEST));
}

/// A partition stays offline if the last member of its ISR never returns, as in seed 0xf. Any other idle run stays idle.
fn run_without_permanent_crash(seed: u64) -> Report {
    let mut capsule = Capsule::of(Family::Cluster, seed, None);
    let faults = &mut capsule.plan.faults;
    faults.retain(|fault| !matches!(fault.what, Fault::NeverReturn { .. }));
    capsule.run(&seeds::watch())
}
