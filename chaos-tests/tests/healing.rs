//! Fast failover and replica repair, with the default timeouts.

use seedlog_chaos_tests::seeds::{activity, check, effective, events, seeds};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    broker::real_brokers,
    cluster::Cluster,
    disk::{Corruption, Survival},
    history::Acks,
    network::{Ends, NetworkPath},
    plan::{Aim, Audit, Fault, Glob, LinkFault, Order, PlannedDiskFault, Trigger, node_id},
    random::Streams,
    run::Watch,
    scenario::{FlushPolicy, Producers, Scenario},
    workload::{Producer, ProducerProfile},
};

fn scenario(name: &str, brokers: usize) -> Scenario {
    Scenario::new("healing", name)
        .brokers(brokers)
        .topic("orders", 3, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(Producers {
            pause_ms: (20, 60),
            ..Producers::new(1, Acks::All)
        })
        .lasting_ms(15_000)
}

fn aimed(at: Aim, fault: Fault) -> Fault {
    Fault::Aimed {
        at,
        fault: Box::new(fault),
    }
}

/// Returns a running cluster with one producer per partition.
fn loaded(brokers: usize, seed: u64) -> Cluster {
    let scenario = scenario("loaded", brokers);
    let mut cluster = scenario.cluster(seed, &real_brokers());
    for (number, target) in (1..).zip(scenario.targets()) {
        let profile = ProducerProfile {
            targets: vec![target],
            acks: Acks::All,
            records: (1, 1),
            padding: (0, 0),
            pause_ms: (20, 50),
            in_flight: 1,
            request_timeout_ms: 3_000,
            delivery_timeout_ms: 60_000,
            retries: true,
            by_id: false,
        };
        let stream = Streams::new(seed).numbered("producer", u64::from(number));
        cluster.add_client(Box::new(Producer::new(number, brokers, profile, stream)));
    }
    assert!(commits_within(&mut cluster, 3_000));
    cluster
}

/// Whether every partition commits more than the one record that may be in flight, and its retry.
fn commits_within(cluster: &mut Cluster, millis: u64) -> bool {
    let model = cluster.checkers().model();
    let before: Vec<_> = model
        .partition_table()
        .all()
        .map(|partition_ref| (partition_ref, model.committed_end(partition_ref)))
        .collect();
    let done = cluster.run(cluster.now().plus_millis(millis), |cluster| {
        before.iter().all(|(partition_ref, end)| {
            cluster.checkers().model().committed_end(*partition_ref) > end + 2
        })
    });
    let failed = &cluster.checkers().findings().failed;
    assert!(failed.is_empty(), "{failed:?}");
    done
}

#[test]
fn writes_resume_within_a_second_of_a_crash() {
    for seed in seeds(3) {
        for brokers in [3, 5] {
            // One of them is the active controller.
            for node in 0..brokers {
                let mut cluster = loaded(brokers, seed);
                cluster.strike(Fault::Crash {
                    node: node_id(node),
                    down_ms: 60_000,
                });
                assert!(
                    commits_within(&mut cluster, 1_000),
                    "seed {seed}, node {node} of {brokers}"
                );
            }
        }
    }
}

#[test]
fn restarted_broker_does_not_wait_for_its_old_session() {
    for seed in seeds(2) {
        // After a restart of all, the election takes up to two election timeouts, and may be repeated.
        for (nodes, down_ms, limit_ms) in [
            (0..1, 1, 2_000),
            (1..2, 1, 2_000),
            (2..3, 1, 2_000),
            (0..1, 300, 2_000),
            (0..3, 10, 6_000),
        ] {
            let mut cluster = loaded(3, seed);
            for node in nodes.clone() {
                cluster.strike(Fault::Crash {
                    node: node_id(node),
                    down_ms,
                });
            }
            assert!(
                cluster.run(cluster.now().plus_millis(limit_ms), Cluster::all_ready),
                "seed {seed}, nodes {nodes:?}"
            );
            assert!(commits_within(&mut cluster, 5_000));
        }
    }
}

#[test]
fn silence_waits_for_the_session_timeout() {
    let pause = Fault::Pause {
        node: NodeId(1),
        for_ms: 60_000,
    };
    let power_loss = Fault::PowerLoss {
        node: NodeId(1),
        down_ms: 60_000,
        survival: Survival::Nothing,
    };
    for fault in [pause, power_loss] {
        let mut cluster = loaded(3, 1);
        cluster.strike(fault);
        assert!(!commits_within(&mut cluster, 6_000));
        assert!(commits_within(&mut cluster, 20_000));
        assert_eq!(cluster.tally().events.get("node-down"), None);
    }
}

/// Injects the faults 60 times in 24 s; returns the number of controller and partition leader elections.
fn elections(seed: u64, faults: impl Fn(usize) -> Vec<Fault>) -> (u64, u64) {
    let mut cluster = loaded(3, seed);
    let before = cluster.tally().events;
    for round in 0..60 {
        for fault in faults(round) {
            cluster.strike(fault);
        }
        cluster.run(cluster.now().plus_millis(400), |_| false);
    }
    assert!(commits_within(&mut cluster, 10_000));
    let count = |name: &str| cluster.tally().events[name] - before[name];
    (count("became-controller"), count("became-leader"))
}

const fn reset(node: usize) -> Fault {
    Fault::Link {
        node: node_id(node),
        fault: LinkFault::Reset,
    }
}

const fn refuse(node: usize, for_ms: u64) -> Fault {
    Fault::Link {
        node: node_id(node),
        fault: LinkFault::Refuse { for_ms },
    }
}

#[test]
fn resets_refusals_and_one_way_links_alone_cause_no_election() {
    let one_way = |round: usize| {
        let blocked = NetworkPath {
            from: Ends::Node(node_id(round % 3)),
            to: Ends::Nodes,
            listener: None,
        };
        vec![
            Fault::NetworkPartition {
                blocked,
                for_ms: 150,
            },
            reset(round % 3),
        ]
    };
    for seed in seeds(1) {
        assert_eq!(elections(seed, |round| vec![reset(round % 3)]), (0, 0));
        assert_eq!(
            elections(seed, |_| vec![aimed(Aim::Controller, reset(0))]),
            (0, 0)
        );
        assert_eq!(
            elections(seed, |round| vec![refuse(round % 3, 2_000)]),
            (0, 0)
        );
        assert_eq!(elections(seed, one_way), (0, 0));
    }
}

/// The worst case: a live node looks dead on every flap. Each node is deposed at most once per hold-down.
#[test]
fn flapping_listeners_cause_no_election_storm() {
    for seed in seeds(1) {
        for node in 0..3 {
            let (controllers, leaders) = elections(seed, |_| vec![refuse(node, 200), reset(node)]);
            assert!(
                controllers <= 1 && (1..=3).contains(&leaders),
                "seed {seed}: {controllers}, {leaders}"
            );
        }
        let (controllers, leaders) = elections(seed, |_| {
            [refuse(0, 200), reset(0)]
                .map(|fault| aimed(Aim::Controller, fault))
                .into()
        });
        assert!(
            (1..=3).contains(&controllers) && leaders <= 9,
            "seed {seed}: {controllers}, {leaders}"
        );
    }
}

/// The node can connect to the others, so its heartbeats arrive, but nothing can connect to it.
#[test]
fn node_that_only_refuses_inbound_connections_is_deposed_once() {
    for node in 0..3 {
        let (controllers, leaders) = elections(1, |_| vec![refuse(node, 500), reset(node)]);
        assert!(controllers <= 1 && leaders <= 3, "{controllers}, {leaders}");
    }
}

fn corruption(node: usize, corruption: Corruption, clean: bool) -> Fault {
    Fault::CorruptOffline {
        node: node_id(node),
        corruption,
        file: Glob::new("orders-0/*.log"),
        down_ms: 100,
        clean,
    }
}

/// In the end no original replica is left, and every acknowledged record is.
#[test]
fn replicas_that_are_lost_in_turn_are_fetched_again() {
    let scenario = scenario("replicas_that_are_lost_in_turn_are_fetched_again", 3)
        .beyond_budget()
        .fault_at(2_000, corruption(0, Corruption::RemoveDirectory, false))
        .fault_at(5_000, corruption(1, Corruption::RemoveDirectory, true))
        .fault_at(13_000, corruption(2, Corruption::RemoveDirectory, false));
    let reports = check(1, &scenario);
    assert_eq!(
        events(&reports, "replica-repaired"),
        3 * reports.len() as u64
    );
    assert_eq!(events(&reports, "leader-elected-uncleanly"), 0);
    assert!(
        reports
            .iter()
            .flat_map(|report| report.findings.allowed.keys())
            .all(|what| !what.contains("record"))
    );
}

/// The corruption survives a clean restart unnoticed. The replica leads again when the final read hits it.
#[test]
fn leader_that_reads_corruption_hands_over_and_is_repaired() {
    let file = Glob::new("orders-0/00000000000000000000.log");
    let fault = Fault::CorruptOffline {
        node: NodeId(1),
        corruption: Corruption::Zero,
        file,
        down_ms: 100,
        clean: true,
    };
    let scenario = scenario("leader_that_reads_corruption_hands_over_and_is_repaired", 3)
        .config("segment.ms", "500")
        .fault_at(4_000, aimed(Aim::Leader { partition_ref: 0 }, fault))
        .fault_at(
            12_000,
            Fault::Ordered {
                order: Order::ElectPreferred { partition_ref: 0 },
            },
        );
    let reports = check(1, &scenario);
    assert_eq!(events(&reports, "replica-set-aside"), reports.len() as u64);
}

#[test]
fn last_replica_is_neither_discarded_nor_elected() {
    let scenario = Scenario::new("healing", "last_replica_is_neither_discarded_nor_elected")
        .topic("orders", 1, FlushPolicy::Durable)
        .config("unclean.leader.election.enable", "true")
        .producers(Producers::new(1, Acks::All))
        .lasting_ms(5_000)
        .beyond_budget()
        .fault_at(2_000, corruption(0, Corruption::RemoveDirectory, true))
        .fault_at(
            4_000,
            Fault::Crash {
                node: NodeId(1),
                down_ms: 10,
            },
        );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "directory-lost") > 0);
    assert_eq!(
        events(&reports, "replica-set-aside") + events(&reports, "leader-elected-uncleanly"),
        0
    );
}

const READ_ERROR_THEN_RESTART: &str = r#"
# seed: 0xd7
# lasting-ms: 9068
# fails: HWMonotonicView, the end of a log, as told to clients, does not go back
{"when":{"At":6428},"what":{"Disk":{"node":0,"fault":{"FailRead":{"file":"*","times":1}}}}}
{"when":{"At":5343},"what":{"Disk":{"node":0,"fault":{"FailSync":{"file":"*checkpoint*","times":1}}}}}
{"when":{"At":2842},"what":{"Disk":{"node":0,"fault":{"FailRead":{"file":"*.log","times":1}}}}}
{"when":{"At":5263},"what":{"PowerLoss":{"node":0,"down_ms":5,"survival":"Mixed"}}}
{"when":{"At":6601},"what":{"PowerLoss":{"node":0,"down_ms":15,"survival":"Mixed"}}}
{"when":{"At":4061},"what":{"Audit":{"audit":"Defaults","place":4}}}
{"when":{"At":0},"what":{"Limit":{"part":"overtime-ms","to":0}}}
{"when":{"At":0},"what":{"Limit":{"part":"topic t1","to":0}}}
{"when":{"At":0},"what":{"Limit":{"part":"readers","to":1}}}
{"when":{"At":0},"what":{"Limit":{"part":"producers 3","to":0}}}
{"when":{"At":0},"what":{"Limit":{"part":"producers 2","to":0}}}
{"when":{"At":0},"what":{"Limit":{"part":"producers 0","to":0}}}
{"when":{"At":0},"what":{"Limit":{"part":"topic t0","to":0}}}
"#;

#[test]
fn only_replica_serves_no_stale_high_watermark_before_it_leads() {
    seedlog_chaos_tests::regression::check(file!(), READ_ERROR_THEN_RESTART);
}

fn outage(scenario: Scenario, at: u64) -> Scenario {
    (0..3).fold(scenario, |scenario, node| {
        scenario.fault_at(
            at,
            Fault::Crash {
                node: node_id(node),
                down_ms: 100,
            },
        )
    })
}

#[test]
fn two_nodes_serve_everything_after_an_outage() {
    for node in 0..3 {
        let scenario = scenario("two_nodes_serve_everything_after_an_outage", 3)
            .replication(3, 1)
            .lasting_ms(5_000);
        let reports = check(
            1,
            &outage(scenario, 3_000).fault_at(
                3_000,
                Fault::NeverReturn {
                    node: node_id(node),
                },
            ),
        );
        assert_eq!(effective(&reports, "never-returns"), reports.len() as u64);
        let mut allowed = reports
            .iter()
            .flat_map(|report| report.findings.allowed.keys());
        assert!(allowed.all(|what| what.starts_with("node exempt")));
    }
}

#[test]
fn one_disk_that_goes_back_in_an_outage_loses_nothing() {
    let node = NodeId(3);
    let restore = |directory| Fault::Restore {
        node,
        directory,
        down_ms: 1,
    };
    let lie = Fault::Disk {
        node,
        fault: PlannedDiskFault::LieAboutLogs { for_ms: 5_000 },
    };
    let power_loss = Fault::PowerLoss {
        node,
        down_ms: 1,
        survival: Survival::Nothing,
    };
    for (kind, first, second) in [
        ("disk-restored", Fault::Snapshot { node }, restore(None)),
        (
            "directory-restored",
            Fault::Snapshot { node },
            restore(Some(Glob::any())),
        ),
        ("lying-sync", lie, power_loss),
    ] {
        let scenario = scenario("one_disk_that_goes_back_in_an_outage_loses_nothing", 3)
            .replication(3, 1)
            .lasting_ms(5_000);
        // The disk lies only about segments, whose records the journal would save.
        let scenario = match kind {
            "lying-sync" => scenario.property("seedlog.journal.bytes", "0"),
            _ => scenario,
        };
        let reports = check(
            1,
            &outage(scenario, 3_000)
                .fault_at(1_500, first)
                .fault_at(3_000, second),
        );
        assert_eq!(effective(&reports, kind), reports.len() as u64);
        for (what, count) in reports.iter().flat_map(|it| &it.findings.allowed) {
            // Each of the lying disk's three logs recovers short once. A loss in the partition would count every record.
            let is_own_loss = kind == "lying-sync" && what.contains("synced mark") && *count == 3;
            assert!(is_own_loss || !what.contains("record"), "{kind}: {what}");
        }
    }
}

/// The FailedDisk checker demands the handover; the others, that the node returns.
#[test]
fn node_with_a_stalled_disk_hands_over_and_returns() {
    let fault = PlannedDiskFault::Stall {
        for_ms: 30_000,
        syncs_only: true,
    };
    let stall = |node| Fault::Disk {
        node,
        fault: fault.clone(),
    };
    let name = "node_with_a_stalled_disk_hands_over_and_returns";
    let cluster = scenario(name, 3).lasting_ms(40_000);
    let with_observer = cluster
        .clone()
        .late_broker()
        .fault_at(1, Fault::Join { node: NodeId(4) });
    for scenario in [
        cluster.fault_at(2_000, aimed(Aim::Controller, stall(NodeId(1)))),
        with_observer.fault_at(6_000, stall(NodeId(4))),
    ] {
        let reports = check(1, &scenario);
        assert_eq!(events(&reports, "disk-stalled"), reports.len() as u64);
        assert_eq!(events(&reports, "disk-recovered"), reports.len() as u64);
    }
}

/// Found by cluster seed 0x30: the last checkpoints waited for the disk for ever.
#[test]
fn node_with_a_hung_disk_can_be_stopped() {
    let fault = PlannedDiskFault::Hang { syncs_only: true };
    let stop = Fault::CleanStop {
        node: NodeId(2),
        down_ms: 100,
    };
    let scenario = scenario("node_with_a_hung_disk_can_be_stopped", 3)
        .fault_at(
            2_000,
            Fault::Disk {
                node: NodeId(2),
                fault,
            },
        )
        .fault_at(3_000, stop)
        .lasting_ms(70_000);
    for report in check(1, &scenario) {
        let mut allowed = report.findings.allowed.keys();
        assert!(allowed.all(|what| !what.contains("orderly stop")));
    }
}

#[test]
fn offsets_and_epochs_near_their_limits_survive_a_forced_quorum() {
    let offset = (1 << 32) - 20;
    let scenario = scenario(
        "offsets_and_epochs_near_their_limits_survive_a_forced_quorum",
        3,
    )
    .lasting_ms(3_000)
    .fault_at(0, Fault::StartHigh { offset })
    .fault(Trigger::End, Fault::ForceQuorum { node: NodeId(2) });
    let watch = Watch {
        shown_lines: usize::MAX,
        ..Watch::timeline()
    };
    for seed in seeds(2) {
        let report = scenario.run_watched(seed, &real_brokers(), &watch);
        report.assert_ok();
        assert_eq!(report.tally.faults["forced-quorum"].effective, 1);
        assert!(
            report
                .trace
                .contains(&format!("acknowledged at offset {offset}"))
        );
        assert!(report.trace.contains("became leader in epoch 21463836"));
    }
}

/// Only a leader sends AlterPartition, and it has a reason to once a follower is back.
#[test]
fn second_fault_hits_the_sender_of_a_report() {
    let crash = Fault::Crash {
        node: NodeId(1),
        down_ms: 100,
    };
    let both = Fault::Together(vec![
        Fault::Pause {
            node: NodeId(1),
            for_ms: 1,
        },
        crash.clone(),
    ]);
    let scenario = scenario("second_fault_hits_the_sender_of_a_report", 5)
        .lasting_ms(6_000)
        .fault_at(
            1_000,
            aimed(
                Aim::Follower {
                    partition_ref: 0,
                    nth: 0,
                },
                crash,
            ),
        )
        .fault_at(
            1_000,
            Fault::AfterSending("FetchSnapshot AlterPartition".to_owned(), 0, both.into()),
        );
    assert!(effective(&check(3, &scenario), "pause") > 0);
}

/// Whatever levels a setting has had, the most specific one that is left applies, also on a broker that was down meanwhile.
#[test]
fn settings_change_at_every_level_across_a_failover() {
    let audit = |audit| Fault::Audit {
        audit,
        partition_ref: 0,
    };
    let scenario = scenario("settings_change_at_every_level_across_a_failover", 3)
        .fault_at(100, audit(Audit::MinIsr))
        .fault_at(500, audit(Audit::Settings))
        .fault_at(
            2_000,
            aimed(
                Aim::Controller,
                Fault::Crash {
                    node: NodeId(1),
                    down_ms: 3_000,
                },
            ),
        );
    let reports = check(2, &scenario);
    for audit in [Audit::MinIsr, Audit::Settings] {
        assert!(activity(&reports, audit.name()) >= reports.len() as u64);
    }
}
