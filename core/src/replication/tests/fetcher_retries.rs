//! Tests when the replica fetcher and AlterPartition batching wait, retry and give up.

use super::{
    fetchers::{
        World, alter_request, altered, fetch, fetching, key, opened, poll, position, proposal,
        response, slot, wanted,
    },
    table::at,
};
use crate::{
    ids::{Epoch, NodeId},
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        Fetcher, FetcherRequest, IsrProposals, LeaderOffset, LeaderOffsetQuery, Readiness,
        ReplicaFetchResponse,
    },
};

const QUERY: LeaderOffsetQuery = LeaderOffsetQuery {
    leader_epoch: Epoch(3),
    which: LeaderOffset::End,
};

fn set(fetcher: &mut Fetcher, world: &mut World, number: u32, readiness: Readiness) {
    world[number as usize] = readiness;
    fetcher.wake(slot(number));
}

/// Returns the number of a partition's ListOffsets request.
fn query(fetcher: &mut Fetcher, world: &mut World, number: u32) -> u64 {
    set(fetcher, world, number, Readiness::Query(QUERY));
    match poll(fetcher, 1, world) {
        Some(FetcherRequest::Offset(request)) => request.number,
        other => panic!("a ListOffsets request was expected, not {other:?}"),
    }
}

#[test]
fn bad_response_delivers_nothing_and_only_a_session_error_is_retried_at_once() {
    let failed = |error| ReplicaFetchResponse {
        error,
        ..response(9, &[0])
    };
    for (response, session_id, retry_ms) in [
        (failed(ErrorCode::FetchSessionIdNotFound), 0, 0),
        (failed(ErrorCode::InvalidFetchSessionEpoch), 9, 0),
        (failed(ErrorCode::UnknownServerError), 9, 1_000),
        (response(9, &[0, 7]), 9, 1_000),
        (response(9, &[0, 0]), 9, 1_000),
    ] {
        let world = fetching(&[10, 20]);
        let mut fetcher = opened(&world);
        let request = fetch(&mut fetcher, 0, &world);
        assert_eq!(fetcher.on_fetched(at(0), request.number, response), []);
        assert_eq!(fetcher.deadline(), (retry_ms > 0).then_some(at(retry_ms)));

        let request = fetch(&mut fetcher, retry_ms, &world);
        assert_eq!((request.session_id, request.session_epoch), (session_id, 0));
        assert_eq!((wanted(&request), fetcher.deadline()), (vec![0, 1], None));
    }
}

#[test]
fn failure_of_an_earlier_request_leaves_the_one_in_flight() {
    let world = fetching(&[10]);
    let mut fetcher = opened(&world);
    let request = fetch(&mut fetcher, 0, &world);
    fetcher.on_failed(at(0), request.number - 1);
    assert_eq!(
        fetcher
            .on_fetched(at(0), request.number, response(9, &[0]))
            .len(),
        1
    );
    fetcher
        .poll(at(0), |_| panic!("an idle partition is visited"))
        .unwrap();
}

#[test]
fn unfollowed_partition_gets_no_response_and_leaves_the_session_once() {
    for readiness in [Readiness::Fetch(position(10)), Readiness::Soon] {
        let mut world = fetching(&[10, 20]);
        let mut fetcher = opened(&world);
        let request = fetch(&mut fetcher, 0, &world);
        if readiness == Readiness::Soon {
            set(&mut fetcher, &mut world, 0, readiness);
            assert_eq!(poll(&mut fetcher, 0, &world), None);
        }
        fetcher.unfollow(slot(0));
        assert_eq!(
            fetcher.on_fetched(at(0), request.number, response(9, &[0])),
            []
        );
        let request = fetch(&mut fetcher, 0, &world);
        assert_eq!(request.forgotten, [key(0)]);

        fetcher.on_fetched(at(0), request.number, response(9, &[]));
        fetcher.follow(slot(0), key(0));
        world[0] = Readiness::Later;
        assert_eq!(fetch(&mut fetcher, 0, &world).forgotten, []);
    }
}

#[test]
fn each_partition_has_its_own_query_and_fetches_beside_one_are_short() {
    let mut world = fetching(&[10, 20, 30]);
    let mut fetcher = opened(&world);
    let [first, second] = [0, 1].map(|number| query(&mut fetcher, &mut world, number));
    let request = fetch(&mut fetcher, 1, &world);
    assert_eq!(request.max_wait_ms, 10);
    fetcher.on_fetched(at(1), request.number, response(9, &[]));

    fetcher.unfollow(slot(1));
    assert_eq!(fetcher.on_offset(second), None);
    assert_eq!(fetcher.on_offset(first), Some((slot(0), QUERY)));
    assert_eq!(fetch(&mut fetcher, 1, &world).max_wait_ms, 500);
}

#[test]
fn fetcher_without_a_ready_partition_sends_nothing_and_has_no_deadline() {
    for is_given_up in [false, true] {
        let mut world = fetching(&[10]);
        let mut fetcher = opened(&world);
        set(&mut fetcher, &mut world, 0, Readiness::Soon);
        assert_eq!(poll(&mut fetcher, 0, &world), None);
        assert_eq!(fetcher.deadline(), Some(at(500)));
        if !is_given_up {
            set(&mut fetcher, &mut world, 0, Readiness::Later);
        }
        for ms in [500, 501] {
            assert_eq!(
                (poll(&mut fetcher, ms, &world), fetcher.deadline()),
                (None, None)
            );
        }
    }
}

#[test]
fn proposals_have_a_deadline_only_while_one_awaits_its_retry() {
    let mut proposals = IsrProposals::default();
    proposals.submit(slot(0), key(0), proposal(1));
    let lost = alter_request(&mut proposals, 0);
    proposals.on_failed(at(0), lost.number);
    assert_eq!(proposals.deadline(), Some(at(50)));

    let request = alter_request(&mut proposals, 50);
    proposals.on_failed(at(50), lost.number);
    assert_eq!(proposals.deadline(), None);
    let settled = proposals.on_response(at(50), request.number, Ok(&[altered(ErrorCode::None)]));
    assert_eq!(settled.len(), 1);

    proposals.submit(slot(0), key(0), proposal(2));
    assert_eq!(proposals.deadline(), None);
    let request = alter_request(&mut proposals, 50);
    proposals.on_failed(at(50), request.number);
    proposals.withdraw(slot(0));
    assert_eq!(proposals.deadline(), None);
    assert_eq!(
        proposals.poll(at(100), NodeId(1), 77, PlantedSet::NONE),
        None
    );
}
