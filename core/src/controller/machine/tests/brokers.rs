use super::*;
use crate::protocol::messages::{
    AssignReplicasToDirsRequestData,
    assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
};
use crate::test_requests::{alter_partition_of, isr_member};
use crate::{
    controller::{
        Evidence, image::NO_LEADER, messages::alter_partition_request as wire_request,
        records::NoOpV1,
    },
    protocol::private::{BrokerHealth, Carrier, LogReport, ReplacedEpoch},
    test_requests::reported_log,
};

/// Three brokers and topic "t" with so many partitions on all of them, led by broker 2.
pub(super) fn three(partitions: i32) -> (Quorum, [i64; 3]) {
    let mut quorum = Quorum::begun();
    let epochs = [1, 2, 3].map(|id| quorum.join(id, 10 + u8::try_from(id).unwrap()));
    quorum.create_on(&[2, 3, 1], partitions);
    (quorum, epochs)
}

fn broker(quorum: &Quorum, id: i32) -> &crate::controller::image::BrokerImage {
    quorum.controller.committed().broker(NodeId(id)).unwrap()
}

fn leaders(quorum: &Quorum, leader: i32) -> usize {
    let topic = quorum.controller.committed().topic("t").unwrap();
    let led = |partition: &&PartitionImage| partition.leader == NodeId(leader);
    topic.partitions().iter().filter(led).count()
}

#[test]
fn silent_broker_is_fenced_when_its_session_is_over() {
    let mut quorum = Quorum::ready();
    let start = quorum.now;
    quorum.submit(10, create("t"));
    quorum.commit();
    let deadline = quorum.controller.deadline().unwrap();
    assert_eq!(deadline, start.plus_millis(9000));
    quorum.now = start.plus_millis(8999);
    assert!(!quorum.turn());
    quorum.now = deadline;
    quorum.settle();
    quorum.commit();
    assert!(broker(&quorum, 1).fenced);
    assert_eq!(quorum.partition(0).leader, NO_LEADER);
    assert_eq!(
        quorum.batches.last(),
        Some(&2),
        "one batch: the broker and its partition"
    );
    assert_eq!(
        quorum.controller.deadline(),
        Some(start.plus_millis(300_000)),
        "nothing but the periodic looks is left"
    );
}

#[test]
fn new_incarnation_waits_for_the_session_of_the_one_that_lives() {
    let mut quorum = Quorum::ready();
    let epoch = quorum.register(&registration_of(2, 7)).broker_epoch;
    let early = quorum.beat(&heartbeat_of(2, epoch, epoch - 1));
    assert!(early.is_fenced, "fenced, but alive");
    let second = registration_of(2, 8);
    assert_eq!(quorum.register(&second).error_code, 101, "duplicate");
    quorum.now = quorum.now.plus_millis(8000);
    let _ = quorum.beat(&heartbeat_of(2, epoch, epoch));
    quorum.now = quorum.now.plus_millis(8000);
    assert_eq!(
        quorum.register(&second).error_code,
        101,
        "each heartbeat counts"
    );
    quorum.now = quorum.now.plus_millis(1001);
    let later = quorum.register(&second);
    assert_eq!(later.error_code, 0);
    assert_eq!(
        quorum.beat(&heartbeat_of(2, epoch, 99)).error_code,
        77,
        "stale epoch"
    );
    // Before its first heartbeat it keeps out a late request of its dead predecessor, but not another node.
    let mut third = registration_of(2, 7);
    assert_eq!(quorum.register(&third).error_code, 101);
    third.log_dirs = vec![Uuid([77; 16]).into()];
    assert_eq!(quorum.register(&third).error_code, 0);
}

/// Broker 1 shares the controller's process, and the session of broker 2 is over.
#[test]
fn late_registration_of_a_dead_incarnation_replaces_nobody() {
    let (mut quorum, epochs) = three(1);
    quorum.now = quorum.now.plus_millis(10_000);
    for (id, epoch) in [(1, epochs[0]), (2, epochs[1])] {
        let mut request = registration_of(id, 7);
        request.set_payload(&ReplacedEpoch(epoch - 1));
        let reply = quorum.register(&request);
        assert_eq!((reply.error_code, reply.broker_epoch), (77, epoch));
        assert_eq!(broker(&quorum, id).epoch, epoch);
        request.set_payload(&ReplacedEpoch(epoch));
        assert!(quorum.register(&request).broker_epoch > epoch);
    }
}

#[test]
fn evidence_applies_to_one_incarnation_and_a_reset_admits_only_the_same_node() {
    let (mut quorum, [_, two, _]) = three(1);
    quorum
        .controller
        .on_broker_failure(quorum.now, NodeId(2), two - 1, Evidence::Dead);
    quorum
        .controller
        .on_broker_failure(quorum.now, NodeId(2), two, Evidence::Reset);
    let mut restarted = registration_of(2, 8);
    restarted.log_dirs = vec![Uuid([77; 16]).into()];
    assert_eq!(quorum.register(&restarted).error_code, 101);
    assert!(!broker(&quorum, 2).fenced);
    restarted.log_dirs = registration_of(2, 12).log_dirs;
    assert_eq!(quorum.register(&restarted).error_code, 0);
}

#[test]
fn fencing_a_broker_with_many_partitions_lets_requests_through() {
    let (mut quorum, [_, two, _]) = three(2500);
    quorum.batches.clear();
    let fence = heartbeat_of(2, two, 9999).with_want_fence(true);
    quorum.submit_only(10, ControllerRequest::BrokerHeartbeat(fence));
    quorum.submit_only(11, create("u"));
    assert!(!quorum.turn(), "the next slice waits for the first");
    quorum.commit();
    assert_eq!(
        quorum.tickets(),
        [10, 11],
        "nobody waits for all partitions"
    );
    assert!(quorum.turn() || quorum.partition(2499).leader == NodeId(3));
    quorum.settle();
    quorum.commit();
    assert_eq!(quorum.batches, [1001, 2, 1000, 500]);
    assert_eq!((leaders(&quorum, 2), leaders(&quorum, 3)), (0, 2500));
    assert!(!quorum.log.is_empty());
}

#[test]
fn next_controller_goes_on_where_the_log_ends() {
    let (mut quorum, [_, two, _]) = three(2500);
    let fence = heartbeat_of(2, two, 9999).with_want_fence(true);
    quorum.submit_only(10, ControllerRequest::BrokerHeartbeat(fence));
    quorum.commit();
    quorum.controller.resign();
    assert_eq!(leaders(&quorum, 3), 1000);
    quorum.lead();
    quorum.settle();
    quorum.commit();
    assert_eq!(leaders(&quorum, 3), 2500);
    assert_eq!(
        quorum
            .controller
            .committed()
            .partitions_in_sync_with(NodeId(2))
            .count(),
        0
    );
}

#[test]
fn pending_registration_fails_when_the_controller_resigns() {
    let (mut quorum, _) = three(1500);
    quorum.now = quorum.now.plus_millis(9000);
    let restarted = ControllerRequest::RegisterBroker(registration_of(2, 99));
    quorum.submit_only(10, restarted.clone());
    quorum.commit();
    assert!(quorum.replies.is_empty(), "its partitions come first");
    quorum.controller.resign();
    quorum.drain();
    assert_eq!(quorum.replies, [(10, ControllerReply::NotController)]);
    quorum.replies.clear();
    quorum.lead();
    quorum.settle();
    quorum.submit(11, restarted);
    quorum.commit();
    match quorum.replies.pop() {
        Some((11, ControllerReply::RegisterBroker(reply))) => {
            assert_eq!(
                reply.broker_epoch,
                quorum.end() - 1,
                "the offset of its record"
            );
            assert_eq!(broker(&quorum, 2).epoch, reply.broker_epoch);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn stopping_broker_waits_until_all_others_have_read_that_it_leads_nothing() {
    let (mut quorum, [one, two, three]) = three(2);
    let end = quorum.end();
    let stop = |offset| heartbeat_of(2, two, offset).with_want_shut_down(true);
    for (id, epoch) in [(1, one), (3, three)] {
        let _ = quorum.beat(&heartbeat_of(id, epoch, end));
    }
    let first = quorum.beat(&stop(end));
    assert!(!first.should_shut_down && !first.is_fenced);
    assert_eq!(leaders(&quorum, 3), 2);
    let last = quorum.end() - 1;
    assert!(!quorum.beat(&stop(last)).should_shut_down);
    let _ = quorum.beat(&heartbeat_of(1, one, last));
    assert!(!quorum.beat(&stop(last)).should_shut_down, "broker 3 lags");
    let _ = quorum.beat(&heartbeat_of(3, three, last));
    let done = quorum.beat(&stop(last));
    assert!(done.should_shut_down && done.is_fenced);
    assert!(broker(&quorum, 2).fenced);
    assert!(
        quorum.beat(&stop(last)).should_shut_down,
        "a retry gets a response too"
    );
    let restarted = quorum.register(&registration_of(2, 99));
    assert_eq!(restarted.error_code, 0, "what was let go need not run out");
}

#[test]
fn controlled_shutdown_waits_for_new_heartbeats_after_a_failover() {
    let (mut quorum, [one, two, three]) = three(1);
    let stop = heartbeat_of(2, two, 99).with_want_shut_down(true);
    let _ = quorum.beat(&stop);
    quorum.controller.resign();
    quorum.lead();
    quorum.settle();
    assert!(!quorum.beat(&stop).should_shut_down);
    for (id, epoch) in [(1, one), (3, three)] {
        let _ = quorum.beat(&heartbeat_of(id, epoch, quorum.end() - 1));
    }
    assert!(quorum.beat(&stop).should_shut_down);
}

#[test]
fn record_that_a_new_controller_leads_with_holds_up_no_shutdown() {
    let (mut quorum, [one, two, three]) = three(1);
    let stop = heartbeat_of(2, two, 99).with_want_shut_down(true);
    let _ = quorum.beat(&stop);
    quorum.controller.resign();
    // This offset holds a Raft control record, which brokers never report.
    let control = quorum.end();
    quorum.log.push(NoOpV1 {}.into());
    quorum.lead();
    quorum.settle();
    quorum.commit();
    let last = quorum.end() - 1;
    let read = if last == control { last - 1 } else { last };
    for (id, epoch) in [(1, one), (3, three)] {
        let _ = quorum.beat(&heartbeat_of(id, epoch, read));
    }
    assert!(quorum.beat(&stop).should_shut_down);
}

#[test]
fn preferred_leader_gets_its_partitions_back_in_time() {
    let (mut quorum, [one, _, three]) = three(3);
    let start = quorum.now;
    quorum.now = start.plus_millis(8000);
    for (id, epoch) in [(1, one), (3, three)] {
        let _ = quorum.beat(&heartbeat_of(id, epoch, 99));
    }
    quorum.now = start.plus_millis(9000);
    quorum.settle();
    quorum.commit();
    assert_eq!(leaders(&quorum, 3), 3);
    let two = quorum.join(2, 40);
    let rejoined = (0..3).map(|number| {
        let partition = quorum.partition(number);
        let member = |(id, epoch): &(i32, i64)| isr_member(*id, *epoch);
        wire_request::PartitionData {
            partition_index: number,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch,
            new_isr_with_epochs: [(3, three), (1, one), (2, two)]
                .iter()
                .map(member)
                .collect(),
            ..wire_request::PartitionData::default()
        }
    });
    let request = alter_partition_of(
        3,
        three,
        wire_uuid(quorum.controller.committed().topic("t").unwrap().id()),
        rejoined.collect(),
    );
    quorum.submit(12, ControllerRequest::AlterPartition(request, 3));
    quorum.commit();
    assert_eq!(leaders(&quorum, 3), 3);
    // All brokers keep heartbeating until the periodic check is due.
    while quorum.now < start.plus_millis(300_000) {
        quorum.now = quorum.now.plus_millis(3000);
        for (id, epoch) in [(1, one), (2, two), (3, three)] {
            let _ = quorum.beat(&heartbeat_of(id, epoch, 9999));
        }
    }
    quorum.settle();
    quorum.commit();
    assert_eq!(leaders(&quorum, 2), 3);
}

#[test]
fn allowing_unclean_leaders_elects_one_at_once() {
    let (mut quorum, [one, two, three]) = three(1);
    for (id, epoch) in [(3, three), (2, two)] {
        let fence = heartbeat_of(id, epoch, 9999).with_want_fence(true);
        let _ = quorum.beat(&fence);
    }
    assert_eq!(quorum.partition(0).leader, NodeId(1));
    let leave = heartbeat_of(1, one, 9999).with_want_fence(true);
    let _ = quorum.beat(&leave);
    assert_eq!(
        (quorum.partition(0).leader, quorum.partition(0).elr.len()),
        (NO_LEADER, 1)
    );
    let _ = quorum.beat(&heartbeat_of(3, three, 9999));
    assert_eq!(
        quorum.partition(0).leader,
        NO_LEADER,
        "not in sync, not eligible"
    );
    quorum.submit(13, set_config("t", UNCLEAN_LEADER_ELECTION, "true"));
    let changes = quorum.commit();
    assert_eq!(quorum.partition(0).leader, NodeId(3));
    let reported = |change: &Change| matches!(change, Change::LeaderElectedUncleanly { .. });
    assert!(changes.iter().any(reported));
}

#[test]
fn controller_that_slept_hears_what_was_sent_meanwhile() {
    let (mut quorum, [one, two, three]) = three(1);
    quorum.now = quorum.now.plus_millis(60_000);
    quorum.turn();
    quorum.commit();
    assert!(!broker(&quorum, 2).fenced, "its heartbeats may lie unread");
    for (id, epoch) in [(1, one), (2, two)] {
        let _ = quorum.beat(&heartbeat_of(id, epoch, 9999));
    }
    let _ = three;
    quorum.now = quorum.now.plus_millis(2000);
    quorum.settle();
    quorum.commit();
    assert!(!broker(&quorum, 2).fenced);
    assert!(broker(&quorum, 3).fenced, "nothing came");
}

#[test]
fn stalled_broker_is_fenced_only_if_another_can_take_over() {
    let (mut quorum, epochs) = three(1);
    let beat = |quorum: &mut Quorum, id: usize, is_stalled: bool| {
        let mut request = heartbeat_of(id.try_into().unwrap(), epochs[id - 1], epochs[2]);
        if is_stalled {
            request.want_fence = true;
            request.set_payload(&BrokerHealth::STALLED_DISK);
        }
        quorum.beat(&request).is_fenced
    };
    assert!(!beat(&mut quorum, 1, true), "it is the controller");
    assert!(beat(&mut quorum, 2, true));
    assert_eq!(quorum.partition(0).leader, NodeId(3));
    assert!(!beat(&mut quorum, 3, true), "its follower is stalled too");
    assert!(beat(&mut quorum, 2, true), "it stays fenced");
    assert_eq!(quorum.controller.stalled_disks(), [1, 2, 3].map(NodeId));

    assert!(!beat(&mut quorum, 1, false));
    assert!(beat(&mut quorum, 3, true));
    assert_eq!(quorum.partition(0).leader, NodeId(1));
    assert!(!beat(&mut quorum, 2, false));
    assert_eq!(quorum.controller.stalled_disks(), [NodeId(3)]);
}

#[test]
fn stalled_sole_isr_member_is_fenced_once_a_former_member_is_back() {
    let (mut quorum, epochs) = three(1);
    let beat = |quorum: &mut Quorum, id: usize, (is_stalled, want_fence): (bool, bool)| {
        let mut request = heartbeat_of(id.try_into().unwrap(), epochs[id - 1], epochs[2]);
        request.want_fence = want_fence;
        if is_stalled {
            request.want_fence = true;
            request.set_payload(&BrokerHealth::STALLED_DISK);
        }
        quorum.beat(&request).is_fenced
    };
    assert!(beat(&mut quorum, 1, (false, true)) && beat(&mut quorum, 2, (false, true)));
    assert!(!beat(&mut quorum, 3, (true, false)));
    assert_eq!(quorum.partition(0).isr, [NodeId(3)]);
    assert!(!beat(&mut quorum, 2, (false, false)));
    assert!(beat(&mut quorum, 3, (true, false)));
}

/// Cluster seed 0x13b.
#[test]
fn stalled_sole_isr_member_is_fenced_if_an_election_waits_for_its_log() {
    let (mut quorum, epochs) = three(1);
    for (id, epoch) in (1..).map(NodeId).zip(epochs) {
        (quorum.controller).on_broker_failure(quorum.now, id, epoch, Evidence::Dead);
        quorum.settle();
    }
    for id in 1..=3 {
        assert_eq!(quorum.register(&registration_of(id, 20)).error_code, 0);
    }
    let epochs = [1, 2, 3].map(|id| quorum.join(id, 20));
    let mut alone = creatable_topic("alone", -1, -1);
    alone.assignments = vec![CreatableReplicaAssignment::default().with_broker_ids(vec![3])];
    let request = CreateTopicsRequestData::default().with_topics(vec![alone]);
    quorum.submit(10, ControllerRequest::CreateTopics(request));
    quorum.commit();
    assert_eq!(code(&quorum.replies.pop().unwrap().1), 0);
    assert_eq!(quorum.partition(0).leader, NO_LEADER);

    let mut request = heartbeat_of(3, epochs[2], quorum.end());
    request.want_fence = true;
    request.set_payload(&BrokerHealth::STALLED_DISK);
    assert!(quorum.beat(&request).is_fenced);
}

#[test]
fn election_stops_waiting_for_a_replica_that_registers_again() {
    let (mut quorum, epochs) = three(1);
    for (id, epoch) in (1..).map(NodeId).zip(epochs) {
        quorum
            .controller
            .on_broker_failure(quorum.now, id, epoch, Evidence::Dead);
        quorum.settle();
    }
    for id in 1..=3 {
        assert_eq!(quorum.register(&registration_of(id, 20)).error_code, 0);
    }
    let epochs = [1, 2, 3].map(|id| quorum.join(id, 20));
    let report = LogReport {
        leader_epoch: quorum.partition(0).leader_epoch,
        ..reported_log(&[(0, 0)], 10)
    };
    let entry = PartitionData::default().with_payload(&report);
    let topic_id = quorum.controller.committed().topic("t").unwrap().id();
    let topic = TopicData::default()
        .with_topic_id(wire_uuid(topic_id))
        .with_partitions(vec![entry]);
    let leading = quorum.controller.leading.as_mut().unwrap();
    for (id, epoch) in (1..=2).zip(epochs) {
        let request = AssignReplicasToDirsRequestData::default()
            .with_broker_id(id)
            .with_broker_epoch(epoch)
            .with_directories(vec![
                DirectoryData::default().with_topics(vec![topic.clone()]),
            ]);
        leading.log_reports.add(&leading.speculative, &request);
    }
    leading.work.sweep(Sweep::Leaderless);
    quorum
        .controller
        .on_broker_failure(quorum.now, NodeId(3), epochs[2], Evidence::Reset);
    quorum.settle();
    quorum.commit();
    assert_eq!(quorum.partition(0).leader, NO_LEADER);
    assert_eq!(quorum.register(&registration_of(3, 21)).error_code, 0);
    quorum.commit();
    assert_eq!(quorum.partition(0).leader, NodeId(2));
}
