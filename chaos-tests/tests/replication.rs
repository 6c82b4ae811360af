//! Durability and failover scenarios with three brokers, three replicas and `min.insync.replicas=2`.

use seedlog_chaos_tests::seeds::{allowed, check, effective, events, rejected};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::Survival,
    history::Acks,
    network::{Ends, NetworkPath},
    plan::{Aim, Decisive, Fault, LinkFault, Order, Trigger, node_id},
    report::Report,
    scenario::{CONTROL_PLANE, DATA_PLANE, FlushPolicy, Producers, Scenario},
};

const UNSYNCED: &str = "unsynced record lost by power loss";
const FAILOVER: &str = "record of a deposed leader that nobody else had";
const UNCLEAN: &str = "record lost by an unclean election";
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// Uses short timeouts, so that several failovers complete in half a minute.
fn scenario(name: &str, flush_policy: FlushPolicy) -> Scenario {
    Scenario::new("replication", name)
        .brokers(3)
        .property("broker.session.timeout.ms", "2000")
        .property("broker.heartbeat.interval.ms", "300")
        .property("replica.lag.time.max.ms", "5000")
        .topic("orders", 2, flush_policy)
        .replication(3, 2)
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(30_000)
}

fn leader(partition_ref: usize, fault: Fault) -> Fault {
    Fault::Aimed {
        at: Aim::Leader { partition_ref },
        fault: Box::new(fault),
    }
}

/// Blocks the fetches of a follower of the first partition. It stays connected to the controller and clients.
fn without_fetches(nth: usize, for_ms: u64) -> Fault {
    let blocked = NetworkPath {
        from: Ends::Node(NodeId(1)),
        to: Ends::Nodes,
        listener: Some(DATA_PLANE),
    };
    Fault::Aimed {
        at: Aim::Follower {
            partition_ref: 0,
            nth,
        },
        fault: Box::new(Fault::NetworkPartition { blocked, for_ms }),
    }
}

fn controller(fault: Fault) -> Fault {
    Fault::Aimed {
        at: Aim::Controller,
        fault: Box::new(fault),
    }
}

fn crash(down_ms: u64) -> Fault {
    Fault::Crash {
        node: NodeId(1),
        down_ms,
    }
}

const fn blocked(from: Ends, to: Ends, for_ms: u64) -> Fault {
    Fault::NetworkPartition {
        blocked: NetworkPath {
            from,
            to,
            listener: None,
        },
        for_ms,
    }
}

fn leaders_changed(reports: &[Report]) -> u64 {
    reports
        .iter()
        .map(|report| report.tally.leader_changes)
        .sum()
}

/// Without faults, every write is acknowledged and reaches every replica, and no leader changes.
#[test]
fn healthy_cluster_keeps_everything() {
    let scenario = scenario("healthy_cluster_keeps_everything", FlushPolicy::Durable);
    let reports = check(1, &scenario);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 500));
    assert!(reports.iter().all(|r| r.findings.allowed.is_empty()));
    assert_eq!(leaders_changed(&reports), 0);
}

/// acks=-1 waits for the whole ISR.
#[test]
fn leader_crash_loses_nothing_that_all_acknowledged() {
    let scenario = (1..=4).fold(
        scenario(
            "leader_crash_loses_nothing_that_all_acknowledged",
            FlushPolicy::Replicated,
        ),
        |s, time| s.fault_at(time * 6_000, leader(0, crash(3_000))),
    );
    let reports = check(1, &scenario);
    assert!(
        events(&reports, "became-leader") >= 2 + 4,
        "one election per crash"
    );
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// acks=1 waits only for the leader. An isolated leader's unreplicated records are lost when it is deposed, and the checkers see
/// that.
#[test]
fn deposed_leader_loses_what_only_it_acknowledged() {
    let name = "deposed_leader_loses_what_only_it_acknowledged";
    let scenario = scenario(name, FlushPolicy::Durable)
        .producers(Producers::new(2, Acks::Leader))
        .fault_at(8_000, blocked(Ends::Node(NodeId(1)), Ends::Nodes, 8_000))
        .fault_at(8_000, blocked(Ends::Nodes, Ends::Node(NodeId(1)), 8_000));
    let reports = check(1, &scenario);
    assert!(leaders_changed(&reports) > 0);
    assert!(
        allowed(&reports, FAILOVER) > 0,
        "an allowed loss must be seen"
    );
}

/// An isolated controller resigns, another is elected, and no acknowledged record is lost.
#[test]
fn isolated_controller_is_replaced() {
    let isolated = |s: Scenario, at| {
        s.fault_at(
            at,
            controller(blocked(Ends::Node(NodeId(1)), Ends::All, 6_000)),
        )
        .fault_at(
            at,
            controller(blocked(Ends::All, Ends::Node(NodeId(1)), 6_000)),
        )
    };
    let scenario = scenario("isolated_controller_is_replaced", FlushPolicy::Durable);
    let scenario = [5_000, 16_000].into_iter().fold(scenario, isolated);
    let reports = check(1, &scenario);
    assert!(events(&reports, "became-controller") >= 3 * reports.len() as u64);
}

/// Only the control plane is partitioned: the broker is fenced, and its leaderships move.
#[test]
fn partitioned_control_plane_moves_leaderships_and_loses_nothing() {
    let control = |from, to| Fault::NetworkPartition {
        blocked: NetworkPath {
            from,
            to,
            listener: Some(CONTROL_PLANE),
        },
        for_ms: 7_000,
    };
    let name = "partitioned_control_plane_moves_leaderships_and_loses_nothing";
    let scenario = (0..3).fold(scenario(name, FlushPolicy::Replicated), |s, node| {
        let at = 3_000 + 9_000 * node as u64;
        s.fault_at(at, control(Ends::Node(node_id(node)), Ends::Nodes))
            .fault_at(at, control(Ends::Nodes, Ends::Node(node_id(node))))
    });
    let reports = check(1, &scenario);
    assert!(effective(&reports, "control-cut") > 0);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

#[test]
fn flapping_and_one_way_links_only_delay() {
    let flapping = (0..20).fold(
        scenario(
            "flapping_and_one_way_links_only_delay",
            FlushPolicy::Durable,
        ),
        |s, time| {
            let at = 3_000 + 700 * time;
            s.fault_at(
                at,
                blocked(Ends::Node(NodeId(1)), Ends::Node(NodeId(2)), 350),
            )
            .fault_at(
                at,
                blocked(Ends::Node(NodeId(2)), Ends::Node(NodeId(1)), 350),
            )
        },
    );
    let scenario = flapping.fault_at(
        19_000,
        blocked(Ends::Node(NodeId(3)), Ends::Node(NodeId(1)), 5_000),
    );
    check(1, &scenario);
}

/// A broker resumes after a pause that was longer than every timeout.
#[test]
fn zombie_harms_nothing() {
    let pause = || Fault::Pause {
        node: NodeId(1),
        for_ms: 6_000,
    };
    let scenario = scenario("zombie_harms_nothing", FlushPolicy::Replicated)
        .fault_at(4_000, leader(0, pause()))
        .fault_at(14_000, controller(pause()))
        .fault_at(24_000, leader(1, pause()));
    let reports = check(1, &scenario);
    assert!(leaders_changed(&reports) > 0);
}

/// A lagging follower leaves the ISR, so that writes continue, and rejoins once it has caught up.
#[test]
fn lagging_follower_leaves_and_comes_back() {
    let slow = Fault::Link {
        node: NodeId(3),
        fault: LinkFault::Slow {
            by_ms: 3_000,
            for_ms: 15_000,
        },
    };
    let scenario = scenario(
        "lagging_follower_leaves_and_comes_back",
        FlushPolicy::Durable,
    )
    .property("replica.lag.time.max.ms", "1000")
    .fault_at(5_000, slow);
    let reports = check(1, &scenario);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 200));
}

#[test]
fn rolling_restart_loses_nothing() {
    let scenario = (0..3).fold(
        scenario("rolling_restart_loses_nothing", FlushPolicy::Replicated)
            .producers(Producers::new(1, Acks::Leader)),
        |s, node| {
            let at = 3_000 + 8_000 * node as u64;
            let down_ms = 500;
            s.fault_at(
                at,
                Fault::CleanStop {
                    node: node_id(node),
                    down_ms,
                },
            )
        },
    );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "clean-stop") >= 2);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// Leadership moves away and back several times without writes, which leaves empty leader epochs.
#[test]
fn leaders_in_a_row_without_a_write_lose_nothing() {
    let name = "leaders_in_a_row_without_a_write_lose_nothing";
    let away = || Fault::CleanStop {
        node: NodeId(1),
        down_ms: 10,
    };
    let back = || Fault::Ordered {
        order: Order::ElectPreferred { partition_ref: 0 },
    };
    let scenario = (0..3).fold(
        scenario(name, FlushPolicy::Durable).fault_at(5_000, Fault::Lull { for_ms: 15_000 }),
        |s, time| {
            let at = 6_000 + 4_000 * time;
            s.fault_at(at, leader(0, away()))
                .fault_at(at + 1_000, back())
        },
    );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "preferred-election") >= 2);
    assert!(reports.iter().all(|r| r.tally.unwritten_epochs >= 4));
}

/// Below `min.insync.replicas`, acks=-1 is rejected and no acknowledged record is lost. Writes resume when the replicas return.
#[test]
fn writes_are_rejected_below_min_isr_and_resume_above_it() {
    let name = "writes_are_rejected_below_min_isr_and_resume_above_it";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, without_fetches(0, 8_000))
        .fault_at(5_000, without_fetches(1, 8_000));
    let reports = check(1, &scenario);
    assert!(rejected(&reports, NOT_ENOUGH_REPLICAS) > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// KIP-966: one follower leaves while the ISR is still large enough, and misses records; the second joins the ELR. When the last
/// ISR member dies, the eligible replica is elected and nothing is lost.
#[test]
fn eligible_replica_takes_over_from_the_last_isr_member() {
    let name = "eligible_replica_takes_over_from_the_last_isr_member";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(4_000, without_fetches(0, 8_000))
        .fault_at(8_000, without_fetches(1, 4_000))
        .fault_at(11_500, leader(0, crash(8_000)));
    let reports = check(1, &scenario);
    assert!(events(&reports, "became-leader") > 2, "of two partitions");
    assert_eq!(events(&reports, "leader-elected-uncleanly"), 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// The last ISR member is gone, and an operator requests an unclean election. Only the records unique to that replica are lost,
/// and every broker reports it.
#[test]
fn unclean_election_on_request_loses_what_only_the_dead_had() {
    let name = "unclean_election_on_request_loses_what_only_the_dead_had";
    let anyone = Fault::Ordered {
        order: Order::ElectUncleanly { partition_ref: 0 },
    };
    let scenario = scenario(name, FlushPolicy::Durable)
        .replication(3, 1)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, without_fetches(0, 7_000))
        .fault_at(5_000, without_fetches(1, 7_000))
        .fault_at(11_500, leader(0, crash(12_000)))
        .fault_at(13_000, anyone);
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "unclean-election"), 1);
    assert!(events(&reports, "leader-elected-uncleanly") > 0);
    assert!(
        allowed(&reports, UNCLEAN) > 0,
        "an allowed loss must be seen"
    );
}

/// The controller dies just as a leader proposes an ISR change. The next controller decides it, once.
#[test]
fn change_of_the_isr_survives_the_controller() {
    let name = "change_of_the_isr_survives_the_controller";
    let proposed = |node| Trigger::Event {
        node,
        event: Decisive::IsrProposed,
        nth: 1,
        after_ms: 0,
    };
    let scenario = (0..3).fold(
        scenario(name, FlushPolicy::Replicated)
            .property("replica.lag.time.max.ms", "1000")
            .fault_at(5_000, without_fetches(0, 6_000)),
        |s, node| s.fault(proposed(node_id(node)), controller(crash(2_000))),
    );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "crash") > 0);
    assert!(events(&reports, "isr-proposed") > 1);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

fn configure(name: &str, value: &str) -> Fault {
    let order = Order::Configure {
        partition_ref: 0,
        name: name.to_owned(),
        value: value.to_owned(),
    };
    Fault::Ordered { order }
}

/// Lowering `min.insync.replicas` lets a leader that is alone in the ISR accept writes again, without loss. Raising it restores
/// the requirement.
#[test]
fn lowered_min_isr_lets_the_last_replica_accept_writes() {
    let name = "lowered_min_isr_lets_the_last_replica_accept_writes";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, without_fetches(0, 12_000))
        .fault_at(5_000, without_fetches(1, 12_000))
        .fault_at(9_000, configure("min.insync.replicas", "1"))
        .fault_at(13_000, configure("min.insync.replicas", "2"));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "config-change"), 2);
    assert!(rejected(&reports, NOT_ENOUGH_REPLICAS) > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// After `flush.messages=1` is set on a live topic, acks=-1 survives a cluster-wide power loss from the next leader epoch on.
#[test]
fn switch_to_durable_holds_from_the_next_leader_on() {
    let name = "switch_to_durable_holds_from_the_next_leader_on";
    let restart = Fault::CleanStop {
        node: NodeId(1),
        down_ms: 100,
    };
    let scenario = scenario(name, FlushPolicy::Replicated)
        .fault_at(3_000, configure("flush.messages", "1"))
        .fault_at(4_000, leader(0, restart.clone()))
        .fault_at(7_000, leader(1, restart))
        .fault_at(15_000, lose_all(Survival::Nothing));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "power-loss-all"), 1);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// After `flush.messages` is set to Kafka's default on a live topic, a cluster-wide power loss loses unflushed records, and the
/// checkers see that.
#[test]
fn switch_to_replicated_loses_only_what_was_unsynced() {
    let name = "switch_to_replicated_loses_only_what_was_unsynced";
    let scenario = scenario(name, FlushPolicy::Durable)
        .fault_at(8_000, configure("flush.messages", "9223372036854775807"))
        .fault_at(15_000, lose_all(Survival::Nothing));
    let reports = check(1, &scenario);
    assert!(
        allowed(&reports, UNSYNCED) > 0,
        "an allowed loss must be seen"
    );
}

/// Followers apply `flush.messages` too, so the bound holds whichever replica leads after all machines lose power.
#[test]
fn flush_messages_bounds_the_loss_on_every_replica() {
    let name = "flush_messages_bounds_the_loss_on_every_replica";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .fault_at(3_000, configure("flush.messages", "20"))
        .fault_at(
            6_000,
            leader(
                0,
                Fault::CleanStop {
                    node: NodeId(1),
                    down_ms: 100,
                },
            ),
        )
        .fault_at(15_000, lose_all(Survival::Nothing));
    for report in check(1, &scenario).chunks(1) {
        assert_eq!(effective(report, "power-loss-all"), 1);
        let lost = allowed(report, UNSYNCED);
        assert!(lost < 2 * 20, "two partitions lost {lost} records");
    }
}

/// A recreated topic has a new id (KIP-516). Brokers that were down or missed the change treat the old log as stray and start an
/// empty one. The old log is never read, appended to or reported as lost.
#[test]
fn topic_recreated_while_a_broker_is_away_mixes_nothing() {
    let name = "topic_recreated_while_a_broker_is_away_mixes_nothing";
    let node = NodeId(2);
    let down_ms = 7_000;
    let scenario = [6_000, 8_000, 19_000].into_iter().fold(
        scenario(name, FlushPolicy::Durable)
            .property("metadata.log.max.record.bytes.between.snapshots", "1000")
            .fault_at(5_000, Fault::Crash { node, down_ms })
            .fault_at(18_000, blocked(Ends::Node(NodeId(3)), Ends::Nodes, 5_000))
            .fault_at(18_000, blocked(Ends::Nodes, Ends::Node(NodeId(3)), 5_000)),
        |s, at| {
            let (partition_ref, pause_ms) = (0, 100);
            s.fault_at(
                at,
                Fault::Recreate {
                    partition_ref,
                    pause_ms,
                },
            )
        },
    );
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "recreation"), 3 * reports.len() as u64);
    assert!(events(&reports, "folder-put-aside") >= 2 * reports.len() as u64);
}

const fn lose_all(survival: Survival) -> Fault {
    Fault::PowerLossAll {
        down_ms: 200,
        survival,
    }
}

/// Whether the node exited with this reason in every run.
fn gave_up(reports: &[Report], node: usize, why: &str) -> bool {
    let mut words = reports
        .iter()
        .map(|report| report.tally.last_words.get(&node));
    words.all(|words| words.is_some_and(|words| words.contains(why)))
}

/// The controller comes back with an empty disk: it replaces its voter entry, and the quorum then survives the loss of another node.
#[test]
fn controller_with_an_empty_disk_rejoins() {
    let name = "controller_with_an_empty_disk_rejoins";
    let wipe = Fault::Wipe {
        node: NodeId(1),
        down_ms: 500,
    };
    let reports = check(
        1,
        &scenario(name, FlushPolicy::Durable)
            .fault_at(6_000, controller(wipe))
            .fault(Trigger::Heal, controller(crash(3_600_000))),
    );
    assert_eq!(effective(&reports, "wipe"), 1);
    assert_eq!(effective(&reports, "standing-crash"), 1);
    assert!(events(&reports, "UpdateRaftVoter") > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A new broker registers with a running cluster and serves. Without balancing, no leader changes.
#[test]
fn new_broker_joins_a_running_cluster() {
    let name = "new_broker_joins_a_running_cluster";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .property("seedlog.balance.auto.enable", "false")
        .late_broker()
        .fault_at(5_000, Fault::Join { node: NodeId(4) });
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "join"), 1);
    assert_eq!(leaders_changed(&reports), 0);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 500));
}

/// The ReplicaMoves checker demands replica counts within one of each other: four on each broker.
#[test]
fn cluster_grows_from_3_to_30_brokers_and_ends_balanced() {
    let name = "cluster_grows_from_3_to_30_brokers_and_ends_balanced";
    let mut scenario = Scenario::new("replication", name)
        .brokers(3)
        .topic("orders", 40, FlushPolicy::Durable)
        .replication(3, 2)
        .idempotent_producers(Producers::new(1, Acks::All))
        .lasting_ms(14_000);
    for node in 3..30 {
        let at = if node < 10 { 2_000 } else { 8_000 };
        scenario = scenario.late_broker().fault_at(
            at,
            Fault::Join {
                node: node_id(node),
            },
        );
    }
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "join"), 27 * reports.len() as u64);
    // Growing to 10 takes 7 * 12 moves, and growing to 30 another 20 * 4.
    let moves = events(&reports, "replica-deletion") / reports.len() as u64;
    assert!((164..=180).contains(&moves), "{moves} replicas moved");
    assert!(
        reports
            .iter()
            .all(|report| report.findings.allowed.is_empty())
    );
}

#[test]
fn topic_created_after_a_broker_joined_loses_nothing() {
    let created = Fault::Recreate {
        partition_ref: 0,
        pause_ms: 100,
    };
    let name = "topic_created_after_a_broker_joined_loses_nothing";
    let scenario = scenario(name, FlushPolicy::Durable)
        .late_broker()
        .fault_at(3_000, Fault::Join { node: NodeId(4) })
        .fault_at(7_000, created)
        .fault_at(15_000, leader(0, crash(2_000)));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "join"), 1);
    assert_eq!(effective(&reports, "recreation"), 1);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A node with a duplicate `node.id` is rejected with a specific error, and does not affect the cluster.
#[test]
fn duplicate_node_id_is_rejected() {
    let name = "duplicate_node_id_is_rejected";
    let scenario = scenario(name, FlushPolicy::Replicated)
        .double_of(NodeId(2))
        .lasting_ms(70_000)
        .fault_at(5_000, Fault::Join { node: NodeId(4) });
    let reports = check(1, &scenario);
    assert!(gave_up(&reports, 3, "node.id"));
    assert_eq!(events(&reports, "UpdateRaftVoter"), 0);
    assert_eq!(leaders_changed(&reports), 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A node dies permanently. The others elect new leaders, and partitions with enough replicas accept writes.
#[test]
fn cluster_gets_on_without_a_node_that_stays_dead() {
    let name = "cluster_gets_on_without_a_node_that_stays_dead";
    let scenario =
        scenario(name, FlushPolicy::Durable).fault(Trigger::Heal, leader(0, crash(3_600_000)));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "standing-crash"), 1);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

fn all_lose_power(name: &str, flush_policy: FlushPolicy) -> Vec<Report> {
    let scenario = scenario(name, flush_policy)
        .producers(Producers::new(1, Acks::Leader))
        .fault_at(6_000, lose_all(Survival::Nothing))
        .fault_at(16_000, lose_all(Survival::Scattered));
    check(1, &scenario)
}

#[test]
fn power_loss_of_all_loses_nothing_under_durable() {
    let name = "power_loss_of_all_loses_nothing_under_durable";
    let reports = all_lose_power(name, FlushPolicy::Durable);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// The checkers must observe the loss.
#[test]
fn power_loss_of_all_loses_what_was_unsynced_under_replicated() {
    let name = "power_loss_of_all_loses_what_was_unsynced_under_replicated";
    let reports = all_lose_power(name, FlushPolicy::Replicated);
    assert!(
        allowed(&reports, UNSYNCED) > 0,
        "an allowed loss must be seen"
    );
}

/// The power loss affects fewer than `min.insync.replicas` replicas.
#[test]
fn power_loss_of_one_loses_nothing_under_replicated() {
    let loss = |node| Fault::PowerLoss {
        node,
        down_ms: 500,
        survival: Survival::Nothing,
    };
    let name = "power_loss_of_one_loses_nothing_under_replicated";
    let scenario = (0..3).fold(scenario(name, FlushPolicy::Replicated), |s, node| {
        s.fault_at(3_000 + 9_000 * node as u64, loss(node_id(node)))
    });
    let reports = check(1, &scenario);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// While two of three nodes are down, no acks=-1 write succeeds. The cluster recovers when they return.
#[test]
fn lost_majority_is_regained() {
    let name = "lost_majority_is_regained";
    let scenario = scenario(name, FlushPolicy::Durable)
        .fault_at(
            5_000,
            Fault::Crash {
                node: NodeId(1),
                down_ms: 6_000,
            },
        )
        .fault_at(
            6_000,
            Fault::Crash {
                node: NodeId(2),
                down_ms: 6_000,
            },
        )
        .fault_at(
            18_000,
            Fault::Crash {
                node: NodeId(2),
                down_ms: 6_000,
            },
        )
        .fault_at(
            19_000,
            Fault::Crash {
                node: NodeId(3),
                down_ms: 6_000,
            },
        );
    check(1, &scenario);
}

/// Consumers that fetch from a follower in their rack never see records that a failover truncates (KIP-392).
#[test]
fn follower_reads_survive_a_failover() {
    let scenario = (1..=3).fold(
        scenario("follower_reads_survive_a_failover", FlushPolicy::Replicated)
            .racks(&["a", "b", "c"])
            .property(
                "replica.selector.class",
                "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            )
            .follower_readers(3),
        |s, time| s.fault_at(time * 8_000, leader(1, crash(3_000))),
    );
    let reports = check(1, &scenario);
    assert!(
        events(&reports, "became-leader") >= 2 + 3,
        "one election per crash"
    );
}

/// An unclean election has replaced committed records of the follower, which lie below the leader's local start.
#[test]
fn follower_drops_diverged_records_below_the_local_start() {
    let seed = 0xf0_c51d_0039;
    let scenario = seedlog_chaos_tests::swarm::Family::Cluster
        .scenario(seed, seedlog_core::planted::PlantedSet::NONE);
    scenario
        .run(seed, &seedlog_sim::broker::real_brokers())
        .assert_ok();
}
