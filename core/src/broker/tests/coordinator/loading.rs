//! Loading and unloading of coordinator shards.

use super::*;

/// Returns a broker on which `g` has committed offset 5 and its shard waits for a read.
fn stuck_in_a_load() -> Host {
    let mut host = coordinator();
    assert_eq!(host.commit("g", 5), 0);
    host.fail_a_commit();
    host.hold_reads();
    host.wait(1_000);
    host
}

#[test]
fn offsets_survive_a_clean_stop_and_a_kill() {
    let mut host = coordinator();
    assert_eq!(host.commit("g", 5), 0);
    let mut host = start(host.stop(), 2);
    assert_eq!(host.committed("g"), Ok(5));
    assert_eq!(host.commit("g", 6), 0);
    let mut host = start(host.kill(), 3);
    assert_eq!(host.committed("g"), Ok(6));
}

#[test]
fn unused_partitions_get_no_files() {
    let mut host = coordinator();
    assert_eq!(host.commit("hello", 5), 0);
    for (seed, end) in [(2, Host::stop as fn(Host) -> Disk), (3, Host::kill)] {
        host = start(end(host), seed);
        host.wait(3_600_000);
        assert_eq!(
            host.round_trip(4, &ListGroupsRequestData::default())
                .groups
                .len(),
            1
        );
        for path in host
            .disk()
            .paths()
            .into_iter()
            .filter(|path| path.starts_with(OFFSETS))
        {
            assert!(path.starts_with("__consumer_offsets-22/"), "{path}");
        }
    }
}

#[test]
fn long_log_loads_over_several_turns_while_the_request_waits() {
    let mut host = coordinator();
    for offset in 0..500 {
        assert_eq!(
            commit_error(&host.round_trip(7, &commit("g", offset, 4_000))),
            0
        );
    }
    let mut host = start(host.stop(), 2);
    assert!(host.round_trip_on(OTHER, 7, &fetch("g")).is_none());
    assert_eq!(host.produce("orders", -1, &["meanwhile"]), (0, 0));
    let turns = (1..100).find(|_| {
        host.wait(1);
        !host.sent.is_empty()
    });
    assert!(turns >= Some(3), "2 MB were replayed in {turns:?} turns");
    assert_eq!(
        fetched(&host.late_response::<OffsetFetchRequestData>(7)),
        Ok(499)
    );
}

#[test]
fn slow_load_rejects_requests_but_not_heartbeats() {
    let mut host = stuck_in_a_load();
    assert_eq!(host.committed("g"), Err(LOADING));
    assert_eq!(host.commit("g", 6), LOADING);
    assert_eq!(
        host.round_trip(4, &ListGroupsRequestData::default())
            .error_code,
        LOADING
    );
    let heartbeat = HeartbeatRequestData::default().with_group_id(text("g"));
    assert_eq!(host.round_trip(3, &heartbeat).error_code, 0);
    assert!(host.release_reads() > 0);
    assert_eq!(host.committed("g"), Ok(5));
}

#[test]
fn read_of_an_abandoned_load_does_not_reach_the_next_shard() {
    let mut host = stuck_in_a_load();
    let unprotect = crate::test_requests::set_config_request(OFFSETS, "seedlog.protected", "false");
    host.round_trip(1, &unprotect);
    host.delete_topic(OFFSETS);
    assert_eq!(host.committed("g"), Err(NOT_COORDINATOR));
    assert_eq!(host.round_trip(3, &find("g")).error_code, 0);
    assert!(host.release_reads() > 0);
    assert_eq!(host.committed("g"), Ok(-1));
    assert_eq!(host.commit("g", 1), 0);
}

#[test]
fn corrupt_log_is_never_served_in_part() {
    let mut host = coordinator();
    assert_eq!(host.commit("hello", 5), 0);
    assert_eq!(host.commit("hello", 6), 0);
    let mut disk = host.stop();
    let segment = "__consumer_offsets-22/00000000000000000000.log";
    disk.tamper(segment, |bytes| *bytes.last_mut().unwrap() ^= 1);
    let mut host = start(disk, 2);
    assert_eq!(host.committed("hello"), Err(NOT_COORDINATOR));
    assert_eq!(host.commit("g", 1), 0);
}

#[test]
fn parked_join_does_not_delay_shutdown() {
    let mut host = coordinator();
    assert!(host.round_trip_on(CLIENT, 3, &join("g")).is_none());
    host.handle(Call::Stop);
    assert_eq!(
        host.late_response::<JoinGroupRequestData>(3).error_code,
        NOT_COORDINATOR
    );
    host.stop();
}
