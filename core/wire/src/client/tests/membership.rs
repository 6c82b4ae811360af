//! The group consumer and the group admin calls against a scripted coordinator.

use std::collections::BTreeMap;

use super::{
    broker::{InjectedFault, MockCluster, topic_partition},
    world::World,
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    client::{
        Admin, AdminCall, AdminResult, ClientConfig, ClientMachine, ConsumerConfig, ConsumerEvent,
        GroupConfig, GroupConsumer, GroupEvent, OffsetReset, request::wire,
    },
    ids::{NodeId, TopicName},
    protocol::{
        ApiKey, ErrorCode, RequestBody, ResponseBody,
        messages::{
            Coordinator, FindCoordinatorResponseData, HeartbeatResponseData, JoinGroupResponseData,
            LeaveGroupResponseData, OffsetCommitResponseData, OffsetFetchResponseData,
            SyncGroupResponseData,
            join_group_response::JoinGroupResponseMember,
            offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
            offset_fetch_response::{
                OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
            },
        },
    },
};

/// A group of one member that reads topic `t`.
#[derive(Debug, Default)]
pub(super) struct ScriptedGroup {
    coordinator: i32,
    offsets: BTreeMap<i32, i64>,
}

impl ScriptedGroup {
    pub(super) fn respond(
        &mut self,
        node: NodeId,
        request: &RequestBody,
        error: ErrorCode,
    ) -> ResponseBody {
        let code = if node.0 == self.coordinator {
            error
        } else {
            ErrorCode::NotCoordinator
        }
        .code();
        match request {
            RequestBody::FindCoordinator(_) => {
                let found = Coordinator::default()
                    .with_node_id(self.coordinator)
                    .with_host(wire("b"))
                    .with_port(9_000 + self.coordinator);
                FindCoordinatorResponseData::default()
                    .with_coordinators(vec![found])
                    .into()
            }
            RequestBody::JoinGroup(join) => {
                let member = JoinGroupResponseMember::default()
                    .with_member_id(wire("m"))
                    .with_metadata(join.protocols[0].metadata.clone());
                let response = JoinGroupResponseData::default().with_error_code(code);
                response
                    .with_leader(wire("m"))
                    .with_member_id(wire("m"))
                    .with_members(vec![member])
                    .into()
            }
            RequestBody::SyncGroup(sync) => SyncGroupResponseData::default()
                .with_error_code(code)
                .with_assignment(sync.assignments[0].assignment.clone())
                .into(),
            RequestBody::Heartbeat(_) => HeartbeatResponseData::default()
                .with_error_code(code)
                .into(),
            RequestBody::LeaveGroup(_) => LeaveGroupResponseData::default()
                .with_error_code(code)
                .into(),
            RequestBody::OffsetFetch(_) => self.fetch(code),
            RequestBody::OffsetCommit(commit) => {
                let rows = commit.topics[0].partitions.iter().map(|row| {
                    if code == 0 {
                        self.offsets
                            .insert(row.partition_index, row.committed_offset);
                    }
                    OffsetCommitResponsePartition::default()
                        .with_partition_index(row.partition_index)
                        .with_error_code(code)
                });
                let topic = OffsetCommitResponseTopic::default()
                    .with_name(wire("t"))
                    .with_partitions(rows.collect());
                OffsetCommitResponseData::default()
                    .with_topics(vec![topic])
                    .into()
            }
            other => panic!("no response for {:?}", other.api()),
        }
    }

    fn fetch(&self, code: i16) -> ResponseBody {
        let rows = (0..2).map(|index| {
            let offset = self.offsets.get(&index).copied().unwrap_or(-1);
            OffsetFetchResponsePartitions::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
        });
        let topic = OffsetFetchResponseTopics::default()
            .with_name(wire("t"))
            .with_partitions(rows.collect());
        let group = OffsetFetchResponseGroup::default()
            .with_error_code(code)
            .with_topics(vec![topic]);
        OffsetFetchResponseData::default()
            .with_groups(vec![group])
            .into()
    }
}

/// Broker 1 leads the partition, which has offsets 0 to 2. Broker 2 is the coordinator.
fn mock() -> MockCluster {
    let mut mock = MockCluster::new(&[1, 2, 3], 1);
    mock.group.coordinator = 2;
    (0..3).for_each(|_| append(&mut mock));
    mock
}

fn append(mock: &mut MockCluster) {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(&NewRecord::default()).unwrap();
    mock.logs
        .get_mut(&topic_partition("t", 0))
        .unwrap()
        .append(&batch.build().unwrap());
}

fn member(mock: MockCluster) -> World<GroupConsumer> {
    let config = ConsumerConfig {
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    };
    let group = GroupConfig::new("g", [TopicName::new("t")]);
    World::new(
        GroupConsumer::new(
            ClientConfig::new(mock.bootstrap(), "test", 1),
            config,
            group,
        ),
        mock,
    )
}

fn joined() -> World<GroupConsumer> {
    let mut world = member(mock());
    assert_eq!(run(&mut world, 50), "assigned 0 1 2");
    world
}

/// Runs the member and summarises its events.
fn run(world: &mut World<GroupConsumer>, millis: u64) -> String {
    world.run_for(millis);
    let words = world.events.drain(..).filter_map(|event| {
        Some(match event {
            GroupEvent::Consumer(ConsumerEvent::Batch(batch)) => {
                batch.records[0].offset.to_string()
            }
            GroupEvent::Consumer(_) => return None,
            GroupEvent::Assigned { .. } => "assigned".into(),
            GroupEvent::Revoked { lost } => if lost { "lost" } else { "revoked" }.into(),
            GroupEvent::Committed { .. } => "committed".into(),
            GroupEvent::CommitFailed { error, .. } => error.to_string(),
            GroupEvent::Failed(error) => error.to_string(),
            GroupEvent::Closed => "closed".into(),
            GroupEvent::Reassigned { .. } => panic!("only a cooperative member gets {event:?}"),
        })
    });
    words.collect::<Vec<_>>().join(" ")
}

fn rebalance(world: &mut World<GroupConsumer>, error: ErrorCode) -> String {
    world
        .mock
        .faults
        .push_back((ApiKey::Heartbeat, InjectedFault::Reject(error)));
    run(world, 3_100)
}

fn fail_coordinator<M: ClientMachine>(world: &mut World<M>, freezes: bool) {
    if freezes {
        world.mock.silent.push(2);
    } else {
        world.mock.down.push(2);
        world.disconnect(2);
    }
    world.run_for(9_000);
    world.mock.fenced.push(2);
    world.mock.group.coordinator = 3;
}

#[test]
fn only_stored_offsets_of_owned_partitions_are_committed() {
    let mut world = joined();
    assert_eq!(run(&mut world, 20_000), "");
    world.machine.store_offset(&topic_partition("t", 0), 1);
    world.machine.store_offset(&topic_partition("t", 1), 1);
    world.machine.close(world.now(), 1_000);
    assert_eq!(run(&mut world, 50), "committed closed");
    assert_eq!(world.mock.group.offsets, [(0, 1)].into());
    assert_eq!(world.mock.requested(ApiKey::LeaveGroup), 1);
}

#[test]
fn last_offsets_are_committed_before_a_rebalance_unless_the_member_is_fenced() {
    for (error, revoked, resumed) in [
        (
            ErrorCode::RebalanceInProgress,
            "revoked",
            "committed assigned 2",
        ),
        (
            ErrorCode::IllegalGeneration,
            "lost",
            "ILLEGAL_GENERATION assigned 0 1 2",
        ),
        (
            ErrorCode::UnknownMemberId,
            "lost",
            "UNKNOWN_MEMBER_ID assigned 0 1 2",
        ),
    ] {
        let mut world = joined();
        assert_eq!(rebalance(&mut world, error), revoked);
        assert_eq!(run(&mut world, 10_000), "");
        world.machine.store_offset(&topic_partition("t", 0), 2);
        world.machine.release();
        assert_eq!(run(&mut world, 1_000), resumed);
    }
}

#[test]
fn commits_and_joins_follow_a_new_coordinator() {
    for freezes in [false, true] {
        let mut world = joined();
        world.machine.store_offset(&topic_partition("t", 0), 3);
        fail_coordinator(&mut world, freezes);
        assert_eq!(run(&mut world, 5_000), "committed");

        let mut world = joined();
        rebalance(&mut world, ErrorCode::RebalanceInProgress);
        world.machine.release();
        fail_coordinator(&mut world, freezes);
        assert_eq!(run(&mut world, 5_000), "assigned 0 1 2");
    }
}

#[test]
fn admin_call_follows_a_new_coordinator() {
    for freezes in [false, true] {
        let mock = mock();
        let mut world = World::new(
            Admin::new(ClientConfig::new(mock.bootstrap(), "test", 1), 60_000),
            mock,
        );
        let offsets = BTreeMap::from([(topic_partition("t", 0), 2)]);
        world.machine.call(
            world.now(),
            AdminCall::CommitOffsets {
                group: "g".into(),
                offsets: offsets.clone(),
            },
        );
        world.run_for(1_000);
        world
            .machine
            .call(world.now(), AdminCall::FetchOffsets { group: "g".into() });
        fail_coordinator(&mut world, freezes);
        world.run_for(5_000);
        assert_eq!(
            world.events[1].result,
            Ok(AdminResult::CommittedOffsets(offsets))
        );
    }
}

#[test]
fn every_step_of_a_join_is_retried() {
    for api in [
        ApiKey::FindCoordinator,
        ApiKey::JoinGroup,
        ApiKey::SyncGroup,
        ApiKey::OffsetFetch,
    ] {
        for fault in [
            InjectedFault::HangUp,
            InjectedFault::Garbage("x".into()),
            InjectedFault::Reject(ErrorCode::CoordinatorLoadInProgress),
        ] {
            let mut mock = mock();
            mock.group.offsets.insert(0, 1);
            mock.faults.push_back((api, fault));
            assert_eq!(run(&mut member(mock), 1_000), "assigned 1 2", "{api}");
        }
    }
}

#[test]
fn join_may_be_held_beyond_the_request_timeout() {
    let mut mock = mock();
    mock.faults
        .push_back((ApiKey::JoinGroup, InjectedFault::DoSlowly(100_000)));
    let mut world = member(mock);
    assert_eq!(run(&mut world, 101_000), "assigned 0 1 2");
    assert_eq!(world.mock.requested(ApiKey::JoinGroup), 1);
}

#[test]
fn close_waits_neither_for_a_held_join_nor_beyond_its_timeout() {
    let mut world = joined();
    rebalance(&mut world, ErrorCode::RebalanceInProgress);
    world
        .mock
        .faults
        .push_back((ApiKey::JoinGroup, InjectedFault::DoSilently));
    world.machine.release();
    world.run_for(100);
    world.machine.close(world.now(), 10_000);
    assert_eq!(run(&mut world, 200), "closed");
    assert_eq!(world.mock.requested(ApiKey::LeaveGroup), 1);

    let mut world = joined();
    world.mock.silent.push(2);
    world.machine.store_offset(&topic_partition("t", 0), 3);
    world.machine.close(world.now(), 1_000);
    assert_eq!(run(&mut world, 1_000), "REQUEST_TIMED_OUT closed");
}

#[test]
fn records_are_withheld_while_the_session_may_have_expired() {
    let mut world = joined();
    world.mock.down.push(2);
    world.disconnect(2);
    world.run_for(46_000);
    append(&mut world.mock);
    assert_eq!(run(&mut world, 5_000), "");
    world.mock.down.clear();
    assert_eq!(run(&mut world, 5_000), "3");
}

#[test]
fn leader_rebalances_when_a_topic_appears_or_grows() {
    let mut mock = mock();
    let log = mock.logs.remove(&topic_partition("t", 0)).unwrap();
    let mut world = member(mock);
    assert_eq!(run(&mut world, 1_000), "assigned");
    for (index, within_ms) in [(0, 4_000), (1, 301_000)] {
        world
            .mock
            .logs
            .insert(topic_partition("t", index), log.clone());
        assert_eq!(run(&mut world, within_ms), "revoked");
        world.machine.release();
        assert_eq!(run(&mut world, 2_000), "assigned 0 1 2");
        world.mock.group.offsets.insert(index, 3);
    }
}

#[test]
fn broker_without_groups_fails_the_member() {
    let mut mock = mock();
    mock.caps.insert(ApiKey::JoinGroup.key(), -1);
    assert_eq!(
        run(&mut member(mock), 100),
        "the broker does not support JoinGroup closed"
    );
}
