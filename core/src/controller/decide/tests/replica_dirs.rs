use super::*;
use crate::{
    controller::{image::LOST_DIRECTORY, messages::ElectLeadersRequestData},
    protocol::messages::{
        AssignReplicasToDirsRequestData,
        assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
    },
};

fn fixture(replicas: &[i32], level: u16) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None)]);
    fixture.replay(&[FeatureLevelV1 {
        name: METADATA_VERSION.into(),
        level,
    }
    .into()]);
    add_topic(&mut fixture, replicas);
    fixture
}

/// Returns the top-level error code and then those of the partitions.
fn assign(fixture: &mut Fixture, broker: i32, to: Uuid, partitions: &[i32]) -> Vec<i16> {
    let partitions = partitions
        .iter()
        .map(|index| PartitionData::default().with_partition_index(*index));
    let topic = TopicData::default()
        .with_topic_id(wire_uuid(directory(99)))
        .with_partitions(partitions.collect());
    let request = AssignReplicasToDirsRequestData::default()
        .with_broker_id(broker)
        .with_broker_epoch(i64::from(broker) * 10)
        .with_directories(vec![
            DirectoryData::default()
                .with_id(wire_uuid(to))
                .with_topics(vec![topic]),
        ]);
    let reply =
        fixture.decide(|image, context, _| assign_replicas_to_dirs(image, context, &request));
    let results = reply
        .directories
        .iter()
        .flat_map(|it| &it.topics[0].partitions);
    std::iter::once(reply.error_code)
        .chain(results.map(|it| it.error_code))
        .collect()
}

#[test]
fn offline_replica_leaves_isr_and_elr_in_a_new_leader_epoch() {
    let mut fixture = fixture(&[1, 2, 3], 3).setting("min.insync.replicas", "3");
    assign(&mut fixture, 3, LOST_DIRECTORY, &[0]);
    assert_eq!(state(&fixture), (1, vec![1, 2], vec![], 1));
    assign(&mut fixture, 1, LOST_DIRECTORY, &[0]);
    assert_eq!(state(&fixture), (2, vec![2], vec![], 2));
}

#[test]
fn offline_replica_is_elected_only_after_its_report_is_withdrawn() {
    let mut fixture = fixture(&[1], 3).setting("unclean.leader.election.enable", "true");
    assign(&mut fixture, 1, LOST_DIRECTORY, &[0]);
    fixture.sweep(Sweep::Leaderless);
    let unclean = ElectLeadersRequestData::default()
        .with_election_type(1)
        .with_topic_partitions(None);
    fixture.decide(|image, context, _| elect_leaders(image, context, None, &unclean));
    assert_eq!(state(&fixture), (-1, vec![], vec![], 1));
    assign(&mut fixture, 1, directory(1), &[0]);
    assert_eq!(state(&fixture), (1, vec![1], vec![], 2));
}

#[test]
fn empty_disk_cannot_pass_for_the_recovered_last_replica() {
    let mut fixture = fixture(&[1], 3);
    assign(&mut fixture, 1, LOST_DIRECTORY, &[0]);
    fixture.replay(&[RegisterBrokerV1 {
        log_dirs: vec![directory(7)],
        ..broker(1, None, false)
    }
    .into()]);
    for to in [directory(7), LOST_DIRECTORY, directory(7)] {
        assign(&mut fixture, 1, to, &[0]);
        assert_eq!(state(&fixture).0, -1);
    }
}

#[test]
fn invalid_reports_are_rejected() {
    assert_eq!(assign(&mut fixture(&[1], 2), 1, LOST_DIRECTORY, &[0]), [35]);
    let mut fixture = fixture(&[1, 2], 3);
    assert_eq!(assign(&mut fixture, 9, LOST_DIRECTORY, &[0]), [77]);
    assert_eq!(assign(&mut fixture, 3, LOST_DIRECTORY, &[0]), [0, 6]);
    assert_eq!(assign(&mut fixture, 1, directory(2), &[0, -1]), [0, 57, 3]);
    assert_eq!(partition(&fixture).partition_epoch, 0);
    assert_eq!(assign(&mut fixture, 2, LOST_DIRECTORY, &[0, 0]), [0, 0, 42]);
}
