//! Tests which fetch sessions are evicted, and that a session misses no change of its partitions.

use super::{
    fetch_sessions::{Sessions, goes_on, open, read, request},
    table::at,
};
use crate::{
    ids::ConnectionId,
    replication::{FetchContext, ReadPartition, SessionRequest},
};

/// Requests a session with this many partitions, and returns whether it was granted.
fn open_as(sessions: &mut Sessions, ms: u64, id: i32, (is_follower, size): (bool, u32)) -> bool {
    let wanted = Vec::from_iter((0..size).map(|key| (key, 0)));
    let request = SessionRequest {
        is_follower,
        ..request(0, 0, &wanted)
    };
    let context = sessions.begin(at(ms), request).unwrap();
    let read = Vec::from_iter((0..size).map(|key| (key, read(5, false))));
    sessions.finish(at(ms), context, &read, || id).session_id == id
}

#[test]
fn session_is_evicted_if_it_is_idle_or_old_and_smaller_or_a_consumers() {
    const OLD: u64 = 120_001;
    // The session has two partitions.
    for (is_follower, used_ms, rival, rival_ms, is_evicted) in [
        (false, 0, (false, 9), OLD - 1, false),
        (true, 0, (false, 1), OLD, true),
        (false, OLD - 1, (false, 9), OLD, false),
        (false, OLD, (false, 3), OLD, true),
        (false, OLD, (false, 2), OLD, false),
        (false, 1, (true, 1), 1, true),
        (true, 1, (true, 9), 1, false),
        (true, OLD, (true, 3), OLD, true),
        (true, OLD, (true, 2), OLD, false),
        (true, OLD, (false, 9), OLD, false),
    ] {
        let mut sessions = Sessions::new(1);
        assert!(open_as(&mut sessions, 0, 1, (is_follower, 2)));
        sessions.begin(at(used_ms), request(1, 1, &[])).unwrap();
        let case = (is_follower, used_ms, rival, rival_ms);
        assert_eq!(
            open_as(&mut sessions, rival_ms, 2, rival),
            is_evicted,
            "{case:?}"
        );
        assert_eq!(sessions.wanted(1, &0).is_none(), is_evicted, "{case:?}");
    }
}

#[test]
fn request_that_cannot_get_a_session_evicts_none() {
    for size in [0, 5] {
        let mut sessions = Sessions::new(1).with_partitions_max(4);
        assert!(open_as(&mut sessions, 0, 1, (false, 1)));
        assert!(!open_as(&mut sessions, 0, 2, (true, size)));
        assert_eq!(sessions.wanted(1, &0), Some(&0));
    }
}

#[test]
fn new_session_gets_an_id_that_is_neither_zero_nor_in_use() {
    let mut sessions = Sessions::default();
    open(&mut sessions, at(0), 77, &[1]);
    let context = sessions.begin(at(0), request(0, 0, &[(1, 0)])).unwrap();
    let mut draws = [0, 77, 78].into_iter();
    let response = sessions.finish(at(0), context, &[], || draws.next().unwrap());
    assert_eq!(response.session_id, 78);
}

#[test]
fn closed_session_leaves_nothing_behind() {
    let mut sessions = Sessions::default();
    open(&mut sessions, at(0), 77, &[1, 2]);
    for (epoch, wanted, forgotten) in [
        (1, [(1, 5), (3, 0)], vec![9]),
        (2, [(4, 0), (5, 0)], vec![2]),
    ] {
        let request = SessionRequest {
            reader: ConnectionId(2),
            forgotten,
            ..request(77, epoch, &wanted)
        };
        sessions.begin(at(200_000), request).unwrap();
    }
    let context = sessions.begin(at(200_000), request(77, -1, &[(1, 5), (2, 6), (1, 7)]));
    assert_eq!(context, Ok(FetchContext::Sessionless(vec![(1, 7), (2, 6)])));
    assert_eq!(
        format!("{sessions:?}"),
        format!("{:?}", Sessions::default())
    );
}

#[test]
fn partition_is_due_once_after_any_change_of_it_or_of_its_request() {
    let mut sessions = Sessions::default();
    open(&mut sessions, at(0), 77, &[1, 2, 3]);
    let context = sessions
        .begin(at(1), request(77, 1, &[(2, 5), (4, 6)]))
        .unwrap();
    sessions.changed(&2);
    assert_eq!(sessions.due(&context), [(2, 5), (4, 6)]);
    sessions.finish(
        at(1),
        context,
        &[(2, read(5, false)), (4, read(5, false))],
        || 0,
    );

    let context = goes_on(&mut sessions, 77, 2);
    sessions.changed(&4);
    assert_eq!(sessions.due(&context), [(4, 6)]);
}

#[test]
fn uncommitted_records_make_a_partition_due_only_for_followers() {
    let mut sessions = Sessions::default();
    for (id, is_follower) in [(1, false), (2, true), (3, true)] {
        assert!(open_as(&mut sessions, 0, id, (is_follower, 1)));
    }
    sessions.begin(at(0), request(3, -1, &[])).unwrap();
    sessions.grew(&0);
    for (id, due) in [(1, 0), (2, 1)] {
        let context = goes_on(&mut sessions, id, 1);
        assert_eq!(sessions.due(&context).len(), due);
    }
}

#[test]
fn response_includes_only_news_and_what_had_records_or_more_stays_due() {
    let unchanged = read(5, false);
    let has_more = ReadPartition {
        has_more: true,
        ..unchanged
    };
    for (key, read, is_included, due) in [
        (0, unchanged, false, 0),
        (0, read(5, true), true, 1),
        (0, has_more, false, 1),
        (9, read(5, true), false, 1),
    ] {
        let mut sessions = Sessions::default();
        assert!(open_as(&mut sessions, 0, 77, (true, 1)));
        let context = sessions.begin(at(1), request(77, 1, &[(0, 0)])).unwrap();
        let response = sessions.finish(at(1), context, &[(key, read)], || 0);
        assert_eq!(response.included, [is_included], "{read:?}");
        let context = goes_on(&mut sessions, 77, 2);
        assert_eq!(sessions.due(&context).len(), due, "{read:?}");
    }
}

#[test]
fn session_is_suspended_with_the_connection_that_it_has_moved_to() {
    let mut sessions = Sessions::default();
    open(&mut sessions, at(0), 77, &[1]);
    let moved = SessionRequest {
        reader: ConnectionId(2),
        ..request(77, 1, &[])
    };
    sessions.begin(at(1), moved).unwrap();
    sessions.on_closed(ConnectionId(2));
    assert!(!sessions.has_watchers());
    goes_on(&mut sessions, 77, 2);
    sessions.on_closed(ConnectionId(2));
    assert!(sessions.has_watchers());
}
