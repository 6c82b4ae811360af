use super::*;
use crate::{
    controller::{
        messages::{AlterPartitionRequestData, ElectLeadersRequestData, alter_partition_request},
        records::PartitionChangeV1,
    },
    protocol::private::{Carrier, HandoverRequests, HandoverSupport},
};

const ELECTION: u64 = 7;

/// Broker 2 leads in place of the preferred broker 1, and an operator has requested an election. Returns the brokers' epochs.
fn electing() -> (Quorum, [i64; 2]) {
    let mut quorum = Quorum::begun();
    let epochs = [quorum.join(1, 8), quorum.join(2, 9)];
    quorum.create_on(&[1, 2], 1);
    let topic_id = quorum.controller.committed().topic("t").unwrap().id();
    let change = PartitionChangeV1 {
        leader: Some(NodeId(2)),
        ..PartitionChangeV1::none(topic_id, 0)
    };
    quorum.controller.append_own(vec![change.into()]);
    quorum.drain();
    quorum.commit();
    assert_eq!(requests(&mut quorum, epochs[1]), None);

    let request = ElectLeadersRequestData::default().with_topic_partitions(None);
    quorum.submit(ELECTION, ControllerRequest::ElectLeaders(request));
    quorum.commit();
    assert_eq!(quorum.partition(0).leader, NodeId(2));
    assert!(quorum.replies.is_empty());
    (quorum, epochs)
}

/// Sends a heartbeat of broker 2; returns how many partitions it is to hand over.
fn requests(quorum: &mut Quorum, epoch: i64) -> Option<usize> {
    let response = quorum.beat(&heartbeat_of(2, epoch, 9999).with_payload(&HandoverSupport));
    response.payload::<HandoverRequests>().map(|it| it.0.len())
}

fn election_error(quorum: &Quorum) -> i16 {
    match quorum
        .replies
        .iter()
        .find(|(ticket, _)| *ticket == ELECTION)
    {
        Some((_, ControllerReply::ElectLeaders(reply))) => {
            reply.replica_election_results[0].partition_result[0].error_code
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn preferred_replica_is_elected_when_the_leader_resigns_and_the_isr_stays_whole() {
    let (mut quorum, epochs) = electing();
    for expected in [Some(1), None, Some(1)] {
        assert_eq!(requests(&mut quorum, epochs[1]), expected);
    }

    let member = alter_partition_request::BrokerState::default()
        .with_broker_id(1)
        .with_broker_epoch(epochs[0]);
    let partition = alter_partition_request::PartitionData::default()
        .with_leader_epoch(quorum.partition(0).leader_epoch.0)
        .with_partition_epoch(quorum.partition(0).partition_epoch)
        .with_new_isr_with_epochs(vec![member]);
    let topic_id = quorum.controller.committed().topic("t").unwrap().id();
    let topic = alter_partition_request::TopicData::default()
        .with_topic_id(wire_uuid(topic_id))
        .with_partitions(vec![partition]);
    let request = AlterPartitionRequestData::default()
        .with_broker_id(2)
        .with_broker_epoch(epochs[1])
        .with_topics(vec![topic]);
    quorum.submit(1, ControllerRequest::AlterPartition(request, 3));
    quorum.commit();

    assert_eq!(election_error(&quorum), 0);
    assert_eq!(quorum.partition(0).leader, NodeId(1));
    assert_eq!(quorum.partition(0).isr, [1, 2].map(NodeId));
}

#[test]
fn election_times_out_while_the_leader_has_not_resigned() {
    let (mut quorum, _) = electing();
    quorum.now = quorum.now.plus_millis(5_000);
    quorum.settle();
    quorum.commit();
    assert_eq!(election_error(&quorum), ErrorCode::RequestTimedOut.code());
    assert_eq!(quorum.partition(0).leader, NodeId(2));
}

#[test]
fn leader_of_an_earlier_release_is_replaced_without_being_asked() {
    let (mut quorum, epochs) = electing();
    let heartbeat = heartbeat_of(2, epochs[1], 9999);
    quorum.submit(1, ControllerRequest::BrokerHeartbeat(heartbeat));
    quorum.commit();
    assert_eq!(election_error(&quorum), 0);
    assert_eq!(quorum.partition(0).leader, NodeId(1));
}
