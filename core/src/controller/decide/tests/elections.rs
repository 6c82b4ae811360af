use super::*;
use crate::controller::{
    image::Change,
    messages::{ElectLeadersRequestData, elect_leaders_request::TopicPartitions},
    records::{ClearElrV1, PartitionChangeV1},
};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(super) fn fixture(replicas: &[i32]) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None)]);
    add_topic(&mut fixture, replicas);
    fixture
}

fn change(fixture: &mut Fixture, isr: &[i32], leader: i32, elr: &[i32]) {
    let list = |ids: &[i32]| Some(ids.iter().copied().map(NodeId).collect());
    let change = PartitionChangeV1 {
        isr: list(isr),
        leader: Some(NodeId(leader)),
        elr: list(elr),
        ..PartitionChangeV1::none(directory(99), 0)
    };
    fixture.replay(&[change.into()]);
}

fn request(kind: i8, partitions: Option<&[(&str, i32)]>) -> ElectLeadersRequestData {
    ElectLeadersRequestData {
        election_type: kind,
        topic_partitions: partitions.map(|partitions| {
            let of = |(topic, partition): &(&str, i32)| TopicPartitions {
                topic: wire_string(topic),
                partitions: vec![*partition],
                ..TopicPartitions::default()
            };
            partitions.iter().map(of).collect()
        }),
        ..ElectLeadersRequestData::default()
    }
}

/// The topic, partition, error code and message of each result.
type ElectionResults = Vec<(String, i32, i16, Option<String>)>;

fn submit(fixture: &mut Fixture, request: &ElectLeadersRequestData) -> (i16, ElectionResults) {
    let reply = fixture.decide(|image, context, _| elect_leaders(image, context, None, request));
    let results = reply.replica_election_results.iter().flat_map(|topic| {
        topic.partition_result.iter().map(|partition| {
            let message = partition.error_message.as_ref();
            (
                topic.topic.as_str().to_owned(),
                partition.partition_id,
                partition.error_code,
                message.map(|message| message.as_str().to_owned()),
            )
        })
    });
    (reply.error_code, results.collect())
}

fn elect(fixture: &mut Fixture, kind: i8) -> (i16, Option<String>) {
    let (error_code, results) = submit(fixture, &request(kind, Some(&[("t", 0)])));
    assert_eq!(error_code, 0);
    (results[0].2, results[0].3.clone())
}

#[test]
fn preferred_replica_gets_the_lead_back_if_it_is_in_sync() {
    let mut fixture = fixture(&[1, 2, 3]);
    let not_needed = Some("Leader election not needed for topic partition.".to_owned());
    assert_eq!(elect(&mut fixture, PREFERRED), (84, not_needed));
    change(&mut fixture, &[2, 3], 2, &[]);
    let unavailable = Some("The preferred leader was not available.".to_owned());
    assert_eq!(elect(&mut fixture, PREFERRED), (80, unavailable));
    change(&mut fixture, &[2, 3, 1], 2, &[]);
    assert_eq!(elect(&mut fixture, PREFERRED), (0, None));
    assert_eq!(state(&fixture), (1, vec![2, 3, 1], vec![], 3));
}

#[test]
fn unclean_election_must_be_requested_and_is_reported() {
    let mut fixture = fixture(&[1, 2, 3]);
    assert_eq!(elect(&mut fixture, UNCLEAN).0, 84, "it has a leader");
    change(&mut fixture, &[1], 1, &[]);
    fixture.fence(1);
    assert_eq!(state(&fixture), (-1, vec![], vec![1], 2));
    assert_eq!(elect(&mut fixture, PREFERRED).0, 80);
    let context = fixture.context();
    let decision = elect_leaders(
        &fixture.image,
        &context,
        None,
        &request(UNCLEAN, Some(&[("t", 0)])),
    );
    let reported = fixture.image.clone().replay(&decision.records[0]).unwrap();
    assert!(matches!(
        reported,
        Change::LeaderElectedUncleanly {
            partition_id: 0,
            ..
        }
    ));
    fixture.replay(&decision.records);
    assert_eq!(state(&fixture), (2, vec![2], vec![], 3));
    assert!(partition(&fixture).leader_recovering);
}

#[test]
fn unclean_election_prefers_who_is_eligible() {
    let mut fixture = fixture(&[1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "2");
    change(&mut fixture, &[], -1, &[3]);
    assert_eq!(elect(&mut fixture, UNCLEAN), (0, None));
    assert_eq!(state(&fixture), (3, vec![3], vec![], 2));
    assert!(!partition(&fixture).leader_recovering, "nothing was lost");
    for id in 1..=3 {
        fixture.fence(id);
    }
    let nobody = Some("Eligible topic partition leaders are not available.".to_owned());
    assert_eq!(elect(&mut fixture, UNCLEAN), (83, nobody));
}

#[test]
fn partition_whose_only_disk_was_replaced_is_led_again_once_an_operator_forces_it() {
    let mut fixture = fixture(&[1]);
    fixture.fence(1);
    let replaced = RegisterBrokerV1 {
        log_dirs: vec![directory(22)],
        ..broker(1, None, false)
    };
    let emptied = PartitionChangeV1 {
        elr: Some(vec![]),
        ..PartitionChangeV1::none(directory(99), 0)
    };
    fixture.replay(&[emptied.into(), replaced.into()]);
    fixture.sweep(Sweep::Leaderless);
    assert_eq!(
        state(&fixture).0,
        -1,
        "what it had is lost: nobody decides that alone"
    );
    assert_eq!(elect(&mut fixture, PREFERRED).0, 80);
    assert_eq!(elect(&mut fixture, UNCLEAN), (0, None));
    let (leader, isr, elr, _) = state(&fixture);
    assert_eq!((leader, isr, elr), (1, vec![1], vec![]));
    assert!(partition(&fixture).leader_recovering);
    assert_eq!(partition(&fixture).directories, [directory(22)]);
}

#[test]
fn forced_election_takes_a_replaced_disk_only_if_no_other_is_left() {
    let mut fixture = fixture(&[1, 2]);
    let replaced = RegisterBrokerV1 {
        log_dirs: vec![directory(22)],
        ..broker(1, None, false)
    };
    fixture.replay(&[replaced.into()]);
    change(&mut fixture, &[], -1, &[]);
    assert_eq!(elect(&mut fixture, UNCLEAN), (0, None));
    assert_eq!(state(&fixture).0, 2);
    assert_eq!(partition(&fixture).directories, [1, 2].map(directory));
}

#[test]
fn all_partitions_are_meant_where_none_is_named() {
    let mut fixture = fixture(&[1, 2, 3]);
    fixture.replay(&[partition_of(directory(99), 1, &[2, 3]).into()]);
    change(&mut fixture, &[2, 3, 1], 2, &[]);
    assert_eq!(
        submit(&mut fixture, &request(PREFERRED, None)),
        (0, vec![("t".to_owned(), 0, 0, None)])
    );
    assert_eq!(submit(&mut fixture, &request(PREFERRED, None)), (0, vec![]));
}

#[test]
fn invalid_elections_are_rejected_as_in_kafka() {
    let mut fixture = fixture(&[1, 2, 3]);
    change(&mut fixture, &[2, 3, 1], 2, &[]);
    let requested = [("x", 0), ("t", 5), ("t", 0), ("t", 0)];
    let (_, results) = submit(&mut fixture, &request(PREFERRED, Some(&requested)));
    let codes: Vec<i16> = results.iter().map(|response| response.2).collect();
    assert_eq!(codes, [3, 3, 0, 84]);
    assert_eq!(results[0].3.as_deref(), Some("No such topic as x"));
    assert_eq!(results[1].3.as_deref(), Some("No such partition as t-5"));
    assert_eq!(state(&fixture).3, 2, "elected once, though named twice");
    let (error_code, results) = submit(&mut fixture, &request(7, Some(&[("t", 0)])));
    let message = Some("Unknown election type 7".to_owned());
    assert_eq!(
        (error_code, results),
        (42, vec![("t".to_owned(), 0, 42, message)])
    );
}

#[test]
fn error_messages_for_unknown_partitions_are_limited() {
    let mut fixture = fixture(&[1, 2]);
    let unknown: Vec<_> = (0..1_200).map(|number| ("x", number)).collect();
    let (_, results) = submit(&mut fixture, &request(0, Some(&unknown)));
    let reported = results
        .iter()
        .filter(|response| response.3.is_some())
        .count();
    assert_eq!((results.len(), reported), (1_200, 1_000));
}

#[test]
fn min_isr_that_is_lowered_without_a_leader_leaves_a_clean_way_back() {
    let mut fixture = fixture(&[1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "3");
    for id in [1, 2, 3] {
        fixture.fence(id);
    }
    assert_eq!(state(&fixture).2, [1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "1");
    fixture.replay(&[ClearElrV1 {
        topic_name: Some("t".into()),
    }
    .into()]);
    assert_eq!(state(&fixture).2, [1, 2, 3], "nothing was committed since");
    fixture.replay(&[broker(2, None, false).into()]);
    fixture.sweep(Sweep::Leaderless);
    // The leader alone satisfies the min ISR, so the others fall behind from here on.
    let (leader, isr, elr, _) = state(&fixture);
    assert_eq!((leader, isr, elr), (2, vec![2], vec![]));
    assert!(!partition(&fixture).leader_recovering);
}

#[test]
fn min_isr_that_changes_under_a_leader_clears_who_is_eligible() {
    let mut fixture = fixture(&[1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "3");
    fixture.fence(3);
    assert_eq!(state(&fixture).2, [3]);
    fixture.set(2, "t", "min.insync.replicas", "1");
    let cleared = fixture
        .image
        .replay(&ClearElrV1 { topic_name: None }.into())
        .unwrap();
    assert_eq!(
        cleared,
        Change::ElrCleared(vec![crate::ids::TopicIdPartition::new(directory(99), 0)])
    );
    assert_eq!(state(&fixture).2, Vec::<i32>::new());
}

#[test]
fn sweeps_go_on_where_their_last_slice_ended() {
    let mut fixture = fixture(&[1, 2, 3]);
    let more: Vec<Record> = (1..5)
        .map(|number| partition_of(directory(99), number, &[1, 2]).into())
        .collect();
    fixture.replay(&more);
    fixture.replay(&[broker(1, None, true).into()]);
    assert_eq!(fixture.sweep(Sweep::Unfit(NodeId(1))), 3);
    assert_eq!(fixture.image.partitions_in_sync_with(NodeId(1)).count(), 0);
    assert_eq!(fixture.image.partitions_led_elsewhere(None).count(), 5);
    fixture.replay(&[broker(1, None, false).into()]);
    let all = [1, 2].map(NodeId).to_vec();
    let back: Vec<Record> = (0..5)
        .map(|number| {
            PartitionChangeV1 {
                isr: Some(all.clone()),
                ..PartitionChangeV1::none(directory(99), number)
            }
            .into()
        })
        .collect();
    fixture.replay(&back);
    assert_eq!(fixture.sweep(Sweep::Preferred), 3);
    assert_eq!(fixture.image.partitions_led_elsewhere(None).count(), 0);
}

#[test]
fn sweep_leaves_a_broker_alone_that_is_back() {
    let mut fixture = fixture(&[1, 2, 3]);
    let before = fixture.image.state_hash();
    fixture.sweep(Sweep::Unfit(NodeId(1)));
    fixture.sweep(Sweep::Leaderless);
    fixture.sweep(Sweep::Preferred);
    assert_eq!(fixture.image.state_hash(), before);
}
