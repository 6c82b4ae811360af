//! Tests of the replica fetcher and of AlterPartition batching, against scripted responses.

use crate::{
    ids::{Epoch, NodeId, Offset, Uuid},
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        AlterPartitionCall, FetchPosition, FetchedPartition, Fetcher, FetcherRequest, Fetchers,
        IsrMember, IsrProposal, IsrProposals, IsrResponse, LeaderOffset, LeaderOffsetQuery,
        PartitionAltered, ProposalId, Readiness, ReplicaFetchRequest, ReplicaFetchResponse,
        ReplicationConfig, SlotId, TopicIdPartition,
    },
    storage::Owner,
    time::Instant,
};

fn at(ms: u64) -> Instant {
    Instant::ORIGIN.plus_millis(ms)
}

/// The slot whose operations this owner submits; slots are made by the table alone.
pub(super) fn slot(number: u32) -> SlotId {
    SlotId::of(Owner(64 + number)).unwrap()
}

pub(super) fn key(number: u32) -> TopicIdPartition {
    TopicIdPartition {
        topic_id: Uuid([1; 16]),
        partition: i32::try_from(number).unwrap(),
    }
}

pub(super) fn position(offset: Offset) -> FetchPosition {
    FetchPosition {
        leader_epoch: Epoch(3),
        offset,
        last_fetched_epoch: Some(Epoch(2)),
        log_start: 0,
        high_watermark: 0,
    }
}

/// The readiness of each partition, by index.
pub(super) type World = Vec<Readiness>;

pub(super) fn fetching(offsets: &[Offset]) -> World {
    let ready = offsets
        .iter()
        .map(|offset| Readiness::Fetch(position(*offset)));
    ready.collect()
}

pub(super) fn poll(fetcher: &mut Fetcher, ms: u64, world: &World) -> Option<FetcherRequest> {
    fetcher.poll(at(ms), |alter_request| {
        let at = (0..).find(|number| slot(*number) == alter_request).unwrap();
        world[usize::try_from(at).unwrap()]
    })
}

pub(super) fn fetch(fetcher: &mut Fetcher, ms: u64, world: &World) -> ReplicaFetchRequest {
    match poll(fetcher, ms, world) {
        Some(FetcherRequest::Fetch(request)) => request,
        other => panic!("a fetch was expected, not {other:?}"),
    }
}

fn following(world: &World) -> Fetcher {
    let mut fetcher = Fetcher::new(ReplicationConfig::default());
    for number in 0..u32::try_from(world.len()).unwrap() {
        fetcher.follow(slot(number), key(number));
    }
    fetcher
}

pub(super) fn response(session_id: i32, partitions: &[u32]) -> ReplicaFetchResponse {
    let partitions = partitions.iter();
    ReplicaFetchResponse {
        error: ErrorCode::None,
        session_id,
        partitions: partitions
            .map(|number| (key(*number), FetchedPartition::default()))
            .collect(),
    }
}

pub(super) fn wanted(request: &ReplicaFetchRequest) -> Vec<i32> {
    request
        .wanted
        .iter()
        .map(|want| want.partition.partition)
        .collect()
}

/// Opens session 9 with all partitions.
pub(super) fn opened(world: &World) -> Fetcher {
    let mut fetcher = following(world);
    let request = fetch(&mut fetcher, 0, world);
    assert_eq!((request.session_id, request.session_epoch), (0, 0));
    let all: Vec<u32> = (0..u32::try_from(world.len()).unwrap()).collect();
    let delivered = fetcher.on_fetched(at(0), request.number, response(9, &all));
    assert_eq!(delivered.len(), world.len());
    fetcher
}

#[test]
fn session_names_only_what_changed_and_one_request_is_in_flight() {
    let mut world = fetching(&[10, 20, 30]);
    let mut fetcher = opened(&world);
    world[1] = Readiness::Fetch(position(25));
    fetcher.wake(slot(1));
    fetcher.wake(slot(2));
    let request = fetch(&mut fetcher, 1, &world);
    assert_eq!((request.session_id, request.session_epoch), (9, 1));
    assert_eq!(wanted(&request), [1], "partition 2 stands where it stood");
    assert_eq!(poll(&mut fetcher, 1, &world), None);
    let delivered = fetcher.on_fetched(at(2), request.number, response(9, &[2]));
    assert_eq!(delivered[0].slot, slot(2));
    assert_eq!(delivered[0].sent, position(30));
    assert_eq!(fetch(&mut fetcher, 2, &world).session_epoch, 2);
}

/// Seed 0xf0c5630000: with a full session cache, an idle follower and a rack-aware leader exchanged requests without a pause.
#[test]
fn fetch_without_a_session_has_the_current_high_watermarks() {
    let mut world = fetching(&[10]);
    let mut fetcher = following(&world);
    let request = fetch(&mut fetcher, 0, &world);
    let moved = FetchPosition {
        high_watermark: 10,
        ..position(10)
    };
    world[0] = Readiness::Fetch(moved);
    fetcher.on_fetched(at(1), request.number, response(0, &[0]));
    assert_eq!(fetch(&mut fetcher, 1, &world).wanted[0].position, moved);
}

#[test]
fn partition_that_waits_for_its_group_commit_holds_the_next_request_but_not_for_long() {
    let mut world = fetching(&[10, 20]);
    let mut fetcher = opened(&world);
    world[0] = Readiness::Soon;
    fetcher.wake(slot(0));
    assert_eq!(poll(&mut fetcher, 1, &world), None);
    assert_eq!(fetcher.deadline(), Some(at(501)));
    let request = fetch(&mut fetcher, 501, &world);
    assert_eq!(
        request.forgotten,
        [key(0)],
        "the leader must not send it the same again"
    );
    fetcher.on_fetched(at(502), request.number, response(9, &[]));
    world[0] = Readiness::Fetch(position(15));
    fetcher.wake(slot(0));
    assert_eq!(wanted(&fetch(&mut fetcher, 502, &world)), [0]);
}

#[test]
fn lost_response_starts_a_new_session_and_a_late_one_is_dropped() {
    let world = fetching(&[10]);
    let mut fetcher = opened(&world);
    let lost = fetch(&mut fetcher, 1, &world);
    fetcher.on_failed(at(100), lost.number);
    assert_eq!(
        poll(&mut fetcher, 1_099, &world),
        None,
        "after the back-off"
    );
    let request = fetch(&mut fetcher, 1_100, &world);
    assert_eq!((request.session_id, request.session_epoch), (9, 0));
    assert_eq!(wanted(&request), [0]);
    assert!(
        fetcher
            .on_fetched(at(1_101), lost.number, response(9, &[0]))
            .is_empty()
    );
    assert_eq!(
        fetcher
            .on_fetched(at(1_102), request.number, response(10, &[0]))
            .len(),
        1
    );
    assert_eq!(fetch(&mut fetcher, 1_103, &world).session_id, 10);
}

#[test]
fn session_that_is_gone_is_replaced_at_once() {
    let world = fetching(&[10]);
    let mut fetcher = opened(&world);
    let request = fetch(&mut fetcher, 1, &world);
    let gone = ReplicaFetchResponse {
        error: ErrorCode::FetchSessionIdNotFound,
        ..ReplicaFetchResponse::default()
    };
    assert!(fetcher.on_fetched(at(2), request.number, gone).is_empty());
    let request = fetch(&mut fetcher, 2, &world);
    assert_eq!((request.session_id, request.session_epoch), (0, 0));
    fetcher.on_fetched(at(3), request.number, response(0, &[0]));
    let request = fetch(&mut fetcher, 4, &world);
    assert_eq!(
        (request.session_id, request.session_epoch),
        (0, 0),
        "none was granted"
    );
    assert_eq!(wanted(&request), [0]);
}

#[test]
fn response_with_other_partitions_ends_the_session() {
    let world = fetching(&[10, 20]);
    let mut fetcher = following(&world);
    let request = fetch(&mut fetcher, 0, &world);
    assert!(
        fetcher
            .on_fetched(at(1), request.number, response(9, &[0]))
            .is_empty()
    );
    let request = fetch(&mut fetcher, 2_000, &world);
    assert_eq!((request.session_id, request.session_epoch), (9, 0));
    fetcher.on_fetched(at(2_001), request.number, response(10, &[0, 1]));
    let request = fetch(&mut fetcher, 2_002, &world);
    assert!(
        fetcher
            .on_fetched(at(2_003), request.number, response(10, &[7]))
            .is_empty()
    );
}

#[test]
fn list_offsets_is_sent_once_and_the_partition_leaves_the_session() {
    let mut world = fetching(&[10, 20]);
    let mut fetcher = opened(&world);
    let query = LeaderOffsetQuery {
        leader_epoch: Epoch(3),
        which: LeaderOffset::End,
    };
    world[0] = Readiness::Query(query);
    fetcher.wake(slot(0));
    let Some(FetcherRequest::Offset(request)) = poll(&mut fetcher, 1, &world) else {
        panic!("expected a ListOffsets request");
    };
    assert_eq!(fetch(&mut fetcher, 1, &world).forgotten, [key(0)]);
    fetcher.wake(slot(0));
    assert_eq!(poll(&mut fetcher, 1, &world), None);
    assert_eq!(fetcher.on_offset(request.number), Some((slot(0), query)));
    assert_eq!(fetcher.on_offset(request.number), None);
}

#[test]
fn partition_follows_one_leader_at_a_time() {
    let mut fetchers = Fetchers::new(ReplicationConfig::default());
    fetchers.follow(slot(0), key(0), NodeId(1));
    fetchers.follow(slot(0), key(0), NodeId(2));
    assert_eq!(fetchers.leaders().collect::<Vec<_>>(), [NodeId(2)]);
    let alter_request = fetchers.poll(at(0), |_| Readiness::Fetch(position(10)));
    assert!(matches!(
        alter_request,
        Some((NodeId(2), FetcherRequest::Fetch(_)))
    ));
    fetchers.unfollow(slot(0));
    assert_eq!(fetchers.leaders().count(), 0);
}

pub(super) fn proposal(number: u64) -> IsrProposal {
    IsrProposal {
        id: ProposalId {
            leader_epoch: Epoch(3),
            number,
        },
        partition_epoch: 5,
        isr: vec![IsrMember {
            node: NodeId(1),
            broker_epoch: -1,
        }],
    }
}

pub(super) fn altered(error: ErrorCode) -> PartitionAltered {
    PartitionAltered {
        partition: key(0),
        error,
        leader_epoch: Epoch(3),
        partition_epoch: 6,
    }
}

pub(super) fn alter_request(proposals: &mut IsrProposals, ms: u64) -> AlterPartitionCall {
    proposals
        .poll(at(ms), NodeId(1), 77, PlantedSet::NONE)
        .unwrap()
}

#[test]
fn lost_request_is_sent_again_and_a_settled_one_is_not() {
    let mut proposals = IsrProposals::default();
    proposals.submit(slot(0), key(0), proposal(1));
    let request = alter_request(&mut proposals, 0);
    assert_eq!(
        request.alterations[0].proposal.isr[0].broker_epoch, 77,
        "the leader's own epoch is filled in"
    );
    assert_eq!(proposals.poll(at(0), NodeId(1), 77, PlantedSet::NONE), None);
    proposals.on_failed(at(10), request.number);
    assert_eq!(
        proposals.poll(at(10), NodeId(1), 77, PlantedSet::NONE),
        None
    );
    let again = alter_request(&mut proposals, 60);
    let late = proposals.on_response(at(61), request.number, Ok(&[altered(ErrorCode::None)]));
    assert!(late.is_empty(), "nobody waits for it any more");
    let settled = proposals.on_response(at(62), again.number, Ok(&[altered(ErrorCode::None)]));
    assert_eq!(
        settled[0].response,
        IsrResponse::Accepted { partition_epoch: 6 }
    );
    assert_eq!(
        proposals.poll(at(1_000), NodeId(1), 77, PlantedSet::NONE),
        None
    );
}

#[test]
fn not_controller_is_retried_and_a_rejection_is_final() {
    let mut proposals = IsrProposals::default();
    proposals.submit(slot(0), key(0), proposal(1));
    let request = alter_request(&mut proposals, 0);
    let rejected = Err(ErrorCode::NotController);
    assert!(
        proposals
            .on_response(at(0), request.number, rejected)
            .is_empty()
    );
    let request = alter_request(&mut proposals, 50);
    let moved = altered(ErrorCode::NotController);
    assert!(
        proposals
            .on_response(at(50), request.number, Ok(&[moved]))
            .is_empty()
    );
    let request = alter_request(&mut proposals, 100);
    let behind = altered(ErrorCode::InvalidUpdateVersion);
    let settled = proposals.on_response(at(100), request.number, Ok(&[behind]));
    assert_eq!(settled[0].response, IsrResponse::AwaitMetadata);
}

#[test]
fn newer_proposal_survives_the_response_to_an_older_one() {
    let mut proposals = IsrProposals::default();
    proposals.submit(slot(0), key(0), proposal(1));
    let request = alter_request(&mut proposals, 0);
    proposals.submit(slot(0), key(0), proposal(2));
    let rejected = altered(ErrorCode::IneligibleReplica);
    let settled = proposals.on_response(at(1), request.number, Ok(&[rejected]));
    assert_eq!(settled[0].id, proposal(1).id);
    assert_eq!(alter_request(&mut proposals, 1).alterations[0].proposal, {
        let mut second = proposal(2);
        second.isr[0].broker_epoch = 77;
        second
    });
}
