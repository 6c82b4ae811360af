//! Three brokers, three copies, two of which have what is committed: what a cluster keeps, and what it may lose.

use seedlog_chaos_tests::seeds::{allowed, check, effective, events, refused};
use seedlog_sim::{
    disk::Survival,
    history::Acks,
    network::{Cut, Ends},
    plan::{Aim, Decisive, Fault, LinkFault, Order, Trigger},
    report::Report,
    scenario::{CONTROL_PLANE, DATA_PLANE, Producers, Rule, Scenario},
};

const UNSYNCED: &str = "unsynced record lost by power loss";
const FAILOVER: &str = "record of a deposed leader that nobody else had";
const UNCLEAN: &str = "record lost by an unclean election";
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// Failures are noticed soon, so that a run of half a minute sees several of them through.
fn scenario(name: &str, rule: Rule) -> Scenario {
    Scenario::new("replication", name)
        .brokers(3)
        .property("broker.session.timeout.ms", "2000")
        .property("broker.heartbeat.interval.ms", "300")
        .property("replica.lag.time.max.ms", "5000")
        .topic("orders", 2, rule)
        .replication(3, 2)
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(30_000)
}

fn leader(place: usize, fault: Fault) -> Fault {
    Fault::Aimed {
        at: Aim::Leader { place },
        fault: Box::new(fault),
    }
}

/// A follower of the first partition fetches nothing for a while; the controller and clients still hear it.
fn without_fetches(nth: usize, for_ms: u64) -> Fault {
    let cut = Cut {
        from: Ends::Node(0),
        to: Ends::Nodes,
        listener: Some(DATA_PLANE),
    };
    Fault::Aimed {
        at: Aim::Follower { place: 0, nth },
        fault: Box::new(Fault::Cut { cut, for_ms }),
    }
}

fn controller(fault: Fault) -> Fault {
    Fault::Aimed {
        at: Aim::Controller,
        fault: Box::new(fault),
    }
}

fn crash(down_ms: u64) -> Fault {
    Fault::Crash { node: 0, down_ms }
}

const fn cut(from: Ends, to: Ends, for_ms: u64) -> Fault {
    Fault::Cut {
        cut: Cut {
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

/// Without a fault every write is answered and found again, on every copy; nothing is lost and no leader changes.
#[test]
fn healthy_cluster_keeps_everything() {
    let scenario = scenario("healthy_cluster_keeps_everything", Rule::Durable);
    let reports = check(1, &scenario);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 500));
    assert!(reports.iter().all(|r| r.findings.allowed.is_empty()));
    assert_eq!(leaders_changed(&reports), 0);
}

/// acks=-1 waits for all in-sync replicas: a leader that dies takes nothing along that was acknowledged.
#[test]
fn leader_crash_loses_nothing_that_all_acknowledged() {
    let scenario = (1..=4).fold(
        scenario(
            "leader_crash_loses_nothing_that_all_acknowledged",
            Rule::Replicated,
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

/// acks=1 waits for the leader alone: what only a leader has that is cut off from the other brokers is lost with its leadership,
/// and the loss is seen.
#[test]
fn deposed_leader_loses_what_only_it_acknowledged() {
    let name = "deposed_leader_loses_what_only_it_acknowledged";
    let scenario = scenario(name, Rule::Durable)
        .producers(Producers::new(2, Acks::Leader))
        .fault_at(8_000, cut(Ends::Node(0), Ends::Nodes, 8_000))
        .fault_at(8_000, cut(Ends::Nodes, Ends::Node(0), 8_000));
    let reports = check(1, &scenario);
    assert!(leaders_changed(&reports) > 0);
    assert!(
        allowed(&reports, FAILOVER) > 0,
        "an allowed loss must be seen"
    );
}

/// A controller that nobody hears gives up; another one takes its place, and nothing acknowledged is lost.
#[test]
fn isolated_controller_is_replaced() {
    let isolated = |s: Scenario, at| {
        s.fault_at(at, controller(cut(Ends::Node(0), Ends::All, 6_000)))
            .fault_at(at, controller(cut(Ends::All, Ends::Node(0), 6_000)))
    };
    let scenario = scenario("isolated_controller_is_replaced", Rule::Durable);
    let scenario = [5_000, 16_000].into_iter().fold(scenario, isolated);
    let reports = check(1, &scenario);
    assert!(events(&reports, "became-controller") >= 3 * reports.len() as u64);
}

/// The control plane alone is cut: the broker is fenced, and its leaderships move.
#[test]
fn cut_control_plane_moves_leaderships_and_loses_nothing() {
    let control = |from, to| Fault::Cut {
        cut: Cut {
            from,
            to,
            listener: Some(CONTROL_PLANE),
        },
        for_ms: 7_000,
    };
    let name = "cut_control_plane_moves_leaderships_and_loses_nothing";
    let scenario = (0..3).fold(scenario(name, Rule::Replicated), |s, node| {
        let at = 3_000 + 9_000 * node as u64;
        s.fault_at(at, control(Ends::Node(node), Ends::Nodes))
            .fault_at(at, control(Ends::Nodes, Ends::Node(node)))
    });
    let reports = check(1, &scenario);
    assert!(effective(&reports, "control-cut") > 0);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// Links that come and go, and links that carry only one way, only delay.
#[test]
fn flapping_and_one_way_links_only_delay() {
    let flapping = (0..20).fold(
        scenario("flapping_and_one_way_links_only_delay", Rule::Durable),
        |s, time| {
            let at = 3_000 + 700 * time;
            s.fault_at(at, cut(Ends::Node(0), Ends::Node(1), 350))
                .fault_at(at, cut(Ends::Node(1), Ends::Node(0), 350))
        },
    );
    let scenario = flapping.fault_at(19_000, cut(Ends::Node(2), Ends::Node(0), 5_000));
    check(1, &scenario);
}

/// A broker that was stopped for longer than every timeout goes on in a cluster that went on without it.
#[test]
fn zombie_harms_nothing() {
    let pause = || Fault::Pause {
        node: 0,
        for_ms: 6_000,
    };
    let scenario = scenario("zombie_harms_nothing", Rule::Replicated)
        .fault_at(4_000, leader(0, pause()))
        .fault_at(14_000, controller(pause()))
        .fault_at(24_000, leader(1, pause()));
    let reports = check(1, &scenario);
    assert!(leaders_changed(&reports) > 0);
}

/// A follower that lags leaves the in-sync replicas, so that writes go on, and comes back when it has caught up.
#[test]
fn lagging_follower_leaves_and_comes_back() {
    let slow = Fault::Link {
        node: 2,
        fault: LinkFault::Slow {
            by_ms: 3_000,
            for_ms: 15_000,
        },
    };
    let scenario = scenario("lagging_follower_leaves_and_comes_back", Rule::Durable)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, slow);
    let reports = check(1, &scenario);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 200));
}

/// All brokers restart in good order, one after the other: nothing is lost.
#[test]
fn rolling_restart_loses_nothing() {
    let scenario = (0..3).fold(
        scenario("rolling_restart_loses_nothing", Rule::Replicated)
            .producers(Producers::new(1, Acks::Leader)),
        |s, node| {
            let at = 3_000 + 8_000 * node as u64;
            let down_ms = 500;
            s.fault_at(at, Fault::CleanStop { node, down_ms })
        },
    );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "clean-stop") >= 2);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// Leaderships move away and back, several times in a row, while nobody writes: an epoch without a record harms nothing.
#[test]
fn leaders_in_a_row_without_a_write_lose_nothing() {
    let name = "leaders_in_a_row_without_a_write_lose_nothing";
    let away = || Fault::CleanStop {
        node: 0,
        down_ms: 10,
    };
    let back = || Fault::Ordered {
        order: Order::ElectPreferred { place: 0 },
    };
    let scenario = (0..3).fold(
        scenario(name, Rule::Durable).fault_at(5_000, Fault::Lull { for_ms: 15_000 }),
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

/// `min.insync.replicas`: with fewer in sync acks=-1 is refused, and nothing acknowledged is lost; when they are back, writes go on.
#[test]
fn writes_are_refused_below_min_isr_and_go_on_above_it() {
    let name = "writes_are_refused_below_min_isr_and_go_on_above_it";
    let scenario = scenario(name, Rule::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, without_fetches(0, 8_000))
        .fault_at(5_000, without_fetches(1, 8_000));
    let reports = check(1, &scenario);
    assert!(refused(&reports, NOT_ENOUGH_REPLICAS) > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// KIP-966: of two followers that left, one did so while the in-sync set was large enough without it, and misses records; the other is
/// eligible. When the last copy in sync dies, the eligible one leads, and nothing is lost.
#[test]
fn eligible_replica_takes_over_from_the_last_copy_in_sync() {
    let name = "eligible_replica_takes_over_from_the_last_copy_in_sync";
    let scenario = scenario(name, Rule::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(4_000, without_fetches(0, 8_000))
        .fault_at(8_000, without_fetches(1, 4_000))
        .fault_at(11_500, leader(0, crash(8_000)));
    let reports = check(1, &scenario);
    assert!(events(&reports, "became-leader") > 2, "of two partitions");
    assert_eq!(events(&reports, "leader-elected-uncleanly"), 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// The only copy in sync is gone, and an operator wants any leader rather than none: what only that copy had is lost, every broker reports
/// it, and nothing else is lost.
#[test]
fn unclean_election_on_request_loses_what_only_the_dead_had() {
    let name = "unclean_election_on_request_loses_what_only_the_dead_had";
    let anyone = Fault::Ordered {
        order: Order::ElectUncleanly { place: 0 },
    };
    let scenario = scenario(name, Rule::Durable)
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

/// The controller dies at the moment at which a leader proposes other in-sync replicas: the next one decides, once.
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
        scenario(name, Rule::Replicated)
            .property("replica.lag.time.max.ms", "1000")
            .fault_at(5_000, without_fetches(0, 6_000)),
        |s, node| s.fault(proposed(node), controller(crash(2_000))),
    );
    let reports = check(1, &scenario);
    assert!(effective(&reports, "crash") > 0);
    assert!(events(&reports, "isr-proposed") > 1);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

fn configure(name: &str, value: &str) -> Fault {
    let order = Order::Configure {
        place: 0,
        name: name.to_owned(),
        value: value.to_owned(),
    };
    Fault::Ordered { order }
}

/// `min.insync.replicas` is lowered while only the leader is left in sync: writes that were refused go on, and nothing is lost. Raised
/// again, it wants as many copies as before.
#[test]
fn lowered_min_isr_lets_the_last_copy_take_writes() {
    let name = "lowered_min_isr_lets_the_last_copy_take_writes";
    let scenario = scenario(name, Rule::Replicated)
        .property("replica.lag.time.max.ms", "1000")
        .fault_at(5_000, without_fetches(0, 12_000))
        .fault_at(5_000, without_fetches(1, 12_000))
        .fault_at(9_000, configure("min.insync.replicas", "1"))
        .fault_at(13_000, configure("min.insync.replicas", "2"));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "config-change"), 2);
    assert!(refused(&reports, NOT_ENOUGH_REPLICAS) > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// `flush.messages=1` on a topic that runs: from the next leader epoch on acks=-1 survives a power loss of all machines.
#[test]
fn switch_to_durable_holds_from_the_next_leader_on() {
    let name = "switch_to_durable_holds_from_the_next_leader_on";
    let restart = Fault::CleanStop {
        node: 0,
        down_ms: 100,
    };
    let scenario = scenario(name, Rule::Replicated)
        .fault_at(3_000, configure("flush.messages", "1"))
        .fault_at(4_000, leader(0, restart.clone()))
        .fault_at(7_000, leader(1, restart))
        .fault_at(15_000, lose_all(Survival::Nothing));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "power-loss-all"), 1);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// `flush.messages` is set to Kafka's default on a topic that runs: from then on a power loss of all machines takes what was unsynced, and
/// the loss is seen.
#[test]
fn switch_to_replicated_loses_only_what_was_unsynced() {
    let name = "switch_to_replicated_loses_only_what_was_unsynced";
    let scenario = scenario(name, Rule::Durable)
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
    let scenario = scenario(name, Rule::Replicated)
        .fault_at(3_000, configure("flush.messages", "20"))
        .fault_at(
            6_000,
            leader(
                0,
                Fault::CleanStop {
                    node: 0,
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

/// A topic is another one once it is created anew under its name (KIP-516): brokers that were away, or heard nothing of it, put the old log
/// aside and begin with an empty one, and nobody reads, extends or misses what was the old one's.
#[test]
fn topic_recreated_while_a_broker_is_away_mixes_nothing() {
    let name = "topic_recreated_while_a_broker_is_away_mixes_nothing";
    let node = 1;
    let down_ms = 7_000;
    let scenario = [6_000, 8_000, 19_000].into_iter().fold(
        scenario(name, Rule::Durable)
            .property("metadata.log.max.record.bytes.between.snapshots", "1000")
            .fault_at(5_000, Fault::Crash { node, down_ms })
            .fault_at(18_000, cut(Ends::Node(2), Ends::Nodes, 5_000))
            .fault_at(18_000, cut(Ends::Nodes, Ends::Node(2), 5_000)),
        |s, at| {
            let (place, pause_ms) = (0, 100);
            s.fault_at(at, Fault::Recreate { place, pause_ms })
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

/// Whether a node gave up in each run, and said why in these words.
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
        node: 0,
        down_ms: 500,
    };
    let reports = check(
        1,
        &scenario(name, Rule::Durable)
            .fault_at(6_000, controller(wipe))
            .fault(Trigger::Heal, controller(crash(3_600_000))),
    );
    assert_eq!(effective(&reports, "wipe"), 1);
    assert_eq!(effective(&reports, "standing-crash"), 1);
    assert!(events(&reports, "UpdateRaftVoter") > 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A new broker is started beside a cluster that runs: it is registered and serves. Without balancing, no leader changes.
#[test]
fn new_broker_joins_a_running_cluster() {
    let name = "new_broker_joins_a_running_cluster";
    let scenario = scenario(name, Rule::Replicated)
        .property("seedlog.balance.auto.enable", "false")
        .late_broker()
        .fault_at(5_000, Fault::Join { node: 3 });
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
        .topic("orders", 40, Rule::Durable)
        .replication(3, 2)
        .idempotent_producers(Producers::new(1, Acks::All))
        .lasting_ms(14_000);
    for node in 3..30 {
        let at = if node < 10 { 2_000 } else { 8_000 };
        scenario = scenario.late_broker().fault_at(at, Fault::Join { node });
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

/// A topic that is created once a new broker has joined may live there, and is as safe as any.
#[test]
fn topic_created_after_a_broker_joined_loses_nothing() {
    let created = Fault::Recreate {
        place: 0,
        pause_ms: 100,
    };
    let name = "topic_created_after_a_broker_joined_loses_nothing";
    let scenario = scenario(name, Rule::Durable)
        .late_broker()
        .fault_at(3_000, Fault::Join { node: 3 })
        .fault_at(7_000, created)
        .fault_at(15_000, leader(0, crash(2_000)));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "join"), 1);
    assert_eq!(effective(&reports, "recreation"), 1);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A second node is started with the `node.id` of one that runs: it is refused by name, and harms nothing.
#[test]
fn second_node_of_one_id_is_refused_by_name() {
    let name = "second_node_of_one_id_is_refused_by_name";
    let scenario = scenario(name, Rule::Replicated)
        .double_of(1)
        .lasting_ms(70_000)
        .fault_at(5_000, Fault::Join { node: 3 });
    let reports = check(1, &scenario);
    assert!(gave_up(&reports, 3, "node.id"));
    assert_eq!(events(&reports, "UpdateRaftVoter"), 0);
    assert_eq!(leaders_changed(&reports), 0);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

/// A node dies and stays dead: the others elect leaders among themselves, and all that can be written is.
#[test]
fn cluster_gets_on_without_a_node_that_stays_dead() {
    let name = "cluster_gets_on_without_a_node_that_stays_dead";
    let scenario = scenario(name, Rule::Durable).fault(Trigger::Heal, leader(0, crash(3_600_000)));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "standing-crash"), 1);
    assert_eq!(allowed(&reports, UNSYNCED) + allowed(&reports, FAILOVER), 0);
}

fn all_lose_power(name: &str, rule: Rule) -> Vec<Report> {
    let scenario = scenario(name, rule)
        .producers(Producers::new(1, Acks::Leader))
        .fault_at(6_000, lose_all(Survival::Nothing))
        .fault_at(16_000, lose_all(Survival::Scattered));
    check(1, &scenario)
}

/// Rule `durable`: all machines lose power at once, and nothing acknowledged is lost.
#[test]
fn power_loss_of_all_loses_nothing_under_durable() {
    let name = "power_loss_of_all_loses_nothing_under_durable";
    let reports = all_lose_power(name, Rule::Durable);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// Rule `replicated`: when all machines lose power at once, unsynced records are lost, and the loss is seen.
#[test]
fn power_loss_of_all_loses_what_was_unsynced_under_replicated() {
    let name = "power_loss_of_all_loses_what_was_unsynced_under_replicated";
    let reports = all_lose_power(name, Rule::Replicated);
    assert!(
        allowed(&reports, UNSYNCED) > 0,
        "an allowed loss must be seen"
    );
}

/// Rule `replicated`: one machine's power loss is less than `min.insync.replicas` copies, and loses nothing.
#[test]
fn power_loss_of_one_loses_nothing_under_replicated() {
    let loss = |node| Fault::PowerLoss {
        node,
        down_ms: 500,
        survival: Survival::Nothing,
    };
    let name = "power_loss_of_one_loses_nothing_under_replicated";
    let scenario = (0..3).fold(scenario(name, Rule::Replicated), |s, node| {
        s.fault_at(3_000 + 9_000 * node as u64, loss(node))
    });
    let reports = check(1, &scenario);
    assert_eq!(allowed(&reports, UNSYNCED), 0);
}

/// Two of three are gone: nothing is acknowledged by all, and when they are back everything goes on.
#[test]
fn lost_majority_is_regained() {
    let name = "lost_majority_is_regained";
    let scenario = scenario(name, Rule::Durable)
        .fault_at(
            5_000,
            Fault::Crash {
                node: 0,
                down_ms: 6_000,
            },
        )
        .fault_at(
            6_000,
            Fault::Crash {
                node: 1,
                down_ms: 6_000,
            },
        )
        .fault_at(
            18_000,
            Fault::Crash {
                node: 1,
                down_ms: 6_000,
            },
        )
        .fault_at(
            19_000,
            Fault::Crash {
                node: 2,
                down_ms: 6_000,
            },
        );
    check(1, &scenario);
}

/// Readers that read from the replica in their own rack see nothing that a failover takes back (KIP-392).
#[test]
fn follower_reads_survive_a_failover() {
    let scenario = (1..=3).fold(
        scenario("follower_reads_survive_a_failover", Rule::Replicated)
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
