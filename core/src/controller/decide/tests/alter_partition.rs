use super::*;
use crate::test_requests::{alter_partition_of, isr_member};
use crate::{
    controller::messages::{
        AlterPartitionRequestData, alter_partition_request as wire_request,
        alter_partition_response as wire_response,
    },
    controller::records::{PartitionChangeV1, RemoveTopicV1},
};

/// Brokers 1 to 4 and topic "t" on 1, 2, 3, all in sync, led by 1.
fn fixture() -> Fixture {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None), (4, None)]);
    add_topic(&mut fixture, &[1, 2, 3]);
    fixture
}

/// Proposes an ISR with the current broker and partition epochs.
fn proposal(fixture: &Fixture, isr: &[i32]) -> wire_request::PartitionData {
    let partition = partition(fixture);
    let member = |id: &i32| {
        isr_member(
            *id,
            fixture
                .image
                .broker(NodeId(*id))
                .map_or(-1, |known| known.epoch),
        )
    };
    wire_request::PartitionData {
        partition_index: 0,
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch,
        new_isr: isr.to_vec(),
        new_isr_with_epochs: isr.iter().map(member).collect(),
        leader_recovery_state: 0,
        ..wire_request::PartitionData::default()
    }
}

fn request(leader: i32, partitions: Vec<wire_request::PartitionData>) -> AlterPartitionRequestData {
    alter_partition_of(
        leader,
        i64::from(leader) * 10,
        wire_uuid(directory(99)),
        partitions,
    )
}

fn submit(
    fixture: &mut Fixture,
    request: &AlterPartitionRequestData,
    version: i16,
) -> Vec<wire_response::PartitionData> {
    let decision = alter_partition(
        &fixture.image,
        &fixture.context(),
        &|_| None,
        request,
        version,
    )
    .unwrap();
    fixture.replay(&decision.records);
    decision
        .reply
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .collect()
}

fn alter(fixture: &mut Fixture, leader: i32, partition: wire_request::PartitionData) -> ErrorCode {
    let response = submit(fixture, &request(leader, vec![partition]), 3);
    ErrorCode::from_code(response[0].error_code).unwrap()
}

#[test]
fn leader_shrinks_and_grows_its_in_sync_set() {
    let mut fixture = fixture();
    let smaller = proposal(&fixture, &[1, 2]);
    let response = submit(&mut fixture, &request(1, vec![smaller]), 3);
    let expected = wire_response::PartitionData {
        partition_index: 0,
        leader_id: 1,
        leader_epoch: 0,
        isr: vec![1, 2],
        leader_recovery_state: 0,
        partition_epoch: 1,
        ..wire_response::PartitionData::default()
    };
    assert_eq!(response, [expected]);
    let larger = proposal(&fixture, &[1, 2, 3]);
    assert_eq!(alter(&mut fixture, 1, larger), ErrorCode::None);
    assert_eq!(state(&fixture), (1, vec![1, 2, 3], vec![], 0));
    assert_eq!(partition(&fixture).partition_epoch, 2);
    let same = proposal(&fixture, &[1, 2, 3]);
    let response = submit(&mut fixture, &request(1, vec![same]), 3);
    assert_eq!(
        (response[0].error_code, response[0].partition_epoch),
        (0, 2),
        "nothing to agree on"
    );
}

#[test]
fn members_that_leave_below_min_isr_stay_eligible_until_it_is_reached_again() {
    let mut fixture = fixture();
    fixture.set(2, "t", "min.insync.replicas", "2");
    let alone = proposal(&fixture, &[1]);
    assert_eq!(alter(&mut fixture, 1, alone), ErrorCode::None);
    assert_eq!(state(&fixture), (1, vec![1], vec![2, 3], 0));
    let pair = proposal(&fixture, &[1, 3]);
    assert_eq!(alter(&mut fixture, 1, pair), ErrorCode::None);
    assert_eq!(state(&fixture), (1, vec![1, 3], vec![], 0));
}

#[test]
fn proposal_must_rest_on_the_partition_as_it_is() {
    let mut fixture = fixture();
    let known = PartitionChangeV1 {
        leader: Some(NodeId(1)),
        ..PartitionChangeV1::none(directory(99), 0)
    };
    fixture.replay(&[known.into()]);
    let good = proposal(&fixture, &[1, 2]);
    let with = |leader_epoch, partition_epoch| wire_request::PartitionData {
        leader_epoch: good.leader_epoch + leader_epoch,
        partition_epoch: good.partition_epoch + partition_epoch,
        ..good.clone()
    };
    for (leader, proposal, code) in [
        (1, with(1, 0), ErrorCode::NotController),
        (1, with(0, 1), ErrorCode::NotController),
        (1, with(-1, 1), ErrorCode::NotController),
        (1, with(-1, 0), ErrorCode::FencedLeaderEpoch),
        (1, with(-1, -1), ErrorCode::FencedLeaderEpoch),
        (2, with(0, 0), ErrorCode::InvalidRequest),
        (2, with(0, -1), ErrorCode::InvalidRequest),
        (1, with(0, -1), ErrorCode::InvalidUpdateVersion),
    ] {
        assert_eq!(
            alter(&mut fixture, leader, proposal.clone()),
            code,
            "{proposal:?}"
        );
    }
    assert_eq!(partition(&fixture).partition_epoch, 1, "nothing changed");
    assert_eq!(alter(&mut fixture, 1, good), ErrorCode::None);
}

#[test]
fn proposal_must_make_sense() {
    let mut fixture = fixture();
    let recovering = |fixture: &Fixture, isr: &[i32], state| wire_request::PartitionData {
        leader_recovery_state: state,
        ..proposal(fixture, isr)
    };
    for (isr, recovery_state) in [
        (&[][..], 0),
        (&[1, 4], 0),
        (&[1, 1, 2], 0),
        (&[1, -1], 0),
        (&[1], 1),
        (&[1, 2], 1),
        (&[1], 2),
    ] {
        let proposal = recovering(&fixture, isr, recovery_state);
        assert_eq!(
            alter(&mut fixture, 1, proposal),
            ErrorCode::InvalidRequest,
            "{isr:?}"
        );
    }
}

#[test]
fn member_must_be_active_and_of_the_registered_epoch() {
    let mut fixture = fixture();
    let pair = |fixture: &Fixture| proposal(fixture, &[1, 2]);
    let mut stale = pair(&fixture);
    stale.new_isr_with_epochs[1].broker_epoch = 19;
    assert_eq!(alter(&mut fixture, 1, stale), ErrorCode::IneligibleReplica);
    let mut unnamed = pair(&fixture);
    unnamed.new_isr_with_epochs[1].broker_epoch = -1;
    assert_eq!(
        alter(&mut fixture, 1, unnamed),
        ErrorCode::None,
        "not known is not checked"
    );
    let leaving = RegisterBrokerV1 {
        in_controlled_shutdown: true,
        ..broker(2, None, false)
    };
    fixture.replay(&[leaving.into()]);
    let proposal = pair(&fixture);
    assert_eq!(
        alter(&mut fixture, 1, proposal),
        ErrorCode::IneligibleReplica
    );
    fixture.replay(&[broker(2, None, true).into()]);
    let proposal = pair(&fixture);
    assert_eq!(
        alter(&mut fixture, 1, proposal),
        ErrorCode::IneligibleReplica
    );
}

#[test]
fn late_duplicate_of_a_rejected_proposal_fails_though_its_member_is_eligible_again() {
    let mut fixture = fixture();
    let shrunk = proposal(&fixture, &[1, 2]);
    assert_eq!(alter(&mut fixture, 1, shrunk), ErrorCode::None);
    let grown = proposal(&fixture, &[1, 2, 3]);
    fixture.replay(&[broker(3, None, true).into()]);
    let first = alter(&mut fixture, 1, grown.clone());
    assert_eq!(first, ErrorCode::IneligibleReplica);
    fixture.replay(&[broker(3, None, false).into()]);
    let late = alter(&mut fixture, 1, grown);
    assert_eq!(late, ErrorCode::InvalidUpdateVersion);
    let retry = proposal(&fixture, &[1, 2, 3]);
    assert_eq!(alter(&mut fixture, 1, retry), ErrorCode::None);
}

/// Regression test for a bug found by cluster swarm seed 0x50a.
#[test]
fn leader_that_leaves_hands_over_and_stays_eligible() {
    let mut fixture = fixture();
    fixture.set(2, "t", "min.insync.replicas", "2");
    let others = proposal(&fixture, &[2]);
    assert_eq!(alter(&mut fixture, 1, others), ErrorCode::None);
    // The old leader may still have all records, and serve them after a restart.
    assert_eq!(state(&fixture), (2, vec![2], vec![1, 3], 1));
}

#[test]
fn version_two_names_members_without_epochs() {
    let mut fixture = fixture();
    let mut proposal = proposal(&fixture, &[1, 3]);
    proposal.new_isr_with_epochs.clear();
    let response = submit(&mut fixture, &request(1, vec![proposal]), 2);
    assert_eq!(
        (response[0].error_code, response[0].isr.as_slice()),
        (0, &[1, 3][..])
    );
}

#[test]
fn stale_broker_fails_the_request_and_unknown_partitions_fail_individually() {
    let mut fixture = fixture();
    let good = proposal(&fixture, &[1, 2]);
    for (id, epoch) in [(1, 9), (7, 70)] {
        let stale = AlterPartitionRequestData {
            broker_id: id,
            broker_epoch: epoch,
            ..request(1, vec![good.clone()])
        };
        let error =
            alter_partition(&fixture.image, &fixture.context(), &|_| None, &stale, 3).unwrap_err();
        assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
    }
    let unknown = wire_request::PartitionData {
        partition_index: 8,
        ..good.clone()
    };
    let codes: Vec<i16> = submit(
        &mut fixture,
        &request(1, vec![unknown, good.clone(), good.clone()]),
        3,
    )
    .iter()
    .map(|partition| partition.error_code)
    .collect();
    assert_eq!(
        codes,
        [3, 0, 95],
        "the third rests on the epoch before the second"
    );
    fixture.replay(&[RemoveTopicV1 {
        topic_id: directory(99),
    }
    .into()]);
    let response = submit(&mut fixture, &request(1, vec![good]), 3);
    assert_eq!(response[0].error_code, ErrorCode::UnknownTopicId.code());
}

#[test]
fn recovered_leader_lets_others_in() {
    let mut fixture = fixture();
    let uncleanly = PartitionChangeV1 {
        isr: Some(vec![NodeId(1)]),
        leader: Some(NodeId(1)),
        leader_recovering: Some(true),
        ..PartitionChangeV1::none(directory(99), 0)
    };
    fixture.replay(&[uncleanly.into()]);
    let early = wire_request::PartitionData {
        leader_recovery_state: 1,
        ..proposal(&fixture, &[1, 2])
    };
    assert_eq!(alter(&mut fixture, 1, early), ErrorCode::InvalidRequest);
    let recovered = proposal(&fixture, &[1]);
    assert_eq!(alter(&mut fixture, 1, recovered), ErrorCode::None);
    assert!(!partition(&fixture).leader_recovering);
    let pair = proposal(&fixture, &[1, 2]);
    assert_eq!(alter(&mut fixture, 1, pair), ErrorCode::None);
}

#[test]
fn member_that_comes_back_with_another_disk_is_in_sync_on_that_one() {
    let mut fixture = fixture();
    let shrunk = proposal(&fixture, &[1, 3]);
    assert_eq!(alter(&mut fixture, 1, shrunk), ErrorCode::None);
    let wiped = RegisterBrokerV1 {
        log_dirs: vec![directory(22)],
        ..broker(2, None, false)
    };
    fixture.replay(&[wiped.into()]);
    let grown = proposal(&fixture, &[1, 3, 2]);
    assert_eq!(alter(&mut fixture, 1, grown), ErrorCode::None);
    assert_eq!(
        partition(&fixture).directories,
        [directory(1), directory(22), directory(3)]
    );
    fixture.fence(1);
    assert_eq!(state(&fixture).0, 2, "and may lead again");
}
