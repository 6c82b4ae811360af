//! Tests how a follower or observer fetches, commits and truncates.

use bytes::Bytes;

use super::{Replica, batch, config, data, first_entries, position, voter_change, voters};
use crate::{
    ids::{Epoch, NodeId, Offset},
    log::tests::disk::Keep,
    protocol::ErrorCode,
    raft::{
        FetchLogRequest, FetchOutcome, PeerRequest, Raft, ReplyBody, error::RaftError,
        flushed_offset, tests::host::DIRECTORY,
    },
    storage::FaultKind,
};

impl Replica {
    fn last_fetch(&self, to: i32) -> &FetchLogRequest {
        match &self.requests[&to].1 {
            PeerRequest::Fetch(request) => request,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the flushed offset in the page cache, and the durable one.
    fn flushed_offsets(&self) -> [Option<Offset>; 2] {
        let path = format!("{DIRECTORY}/synced-mark");
        [self.disk.content(&path), self.disk.durable_content(&path)]
            .map(|content| flushed_offset::decode(content?))
    }

    /// Returns a follower with the uncommitted offsets 4 to 6, the last two in one batch.
    fn with_tail() -> Self {
        let mut replica = Self::follower();
        replica.serve_record(4);
        replica.serve_batches(&[batch(5, 1, data(&["a", "b"]))], 4);
        replica.forget()
    }

    /// Returns a replica without a bootstrap vote that has just been offered its first entries.
    fn offered_entries() -> Self {
        let mut replica = Self::empty();
        replica.begin_epoch(2, 1);
        replica.sent();
        replica.serve_batches(&first_entries(&[2, 3]), 5);
        assert_eq!((replica.log_end(), &*replica.sent()), (0, "PreVote 2"));
        replica
    }
}

#[test]
fn follower_acknowledges_and_commits_only_what_it_has_fsynced() {
    let mut replica = Replica::follower();
    replica.hold("sync log");
    replica.serve_record(5);
    assert_eq!((replica.raft.high_watermark(), &*replica.sent()), (4, ""));
    assert!(!replica.raft.is_current() && !replica.raft.is_caught_up());
    replica.release();
    assert_eq!(replica.raft.high_watermark(), 5);
    let fetch = replica.last_fetch(2);
    assert_eq!(
        (fetch.fetch, fetch.high_watermark),
        (position(1, 5), Some(5))
    );
}

#[test]
fn new_replica_fetches_only_once_its_directory_and_log_are_ready() {
    for held in ["sync root", "list"] {
        let mut replica = Replica::new(config(&[2]));
        replica.hold("create directory");
        let mut replica = replica.start();
        replica.hold(held);
        assert_eq!(replica.sent(), "", "{held}");
        replica.release();
        assert_eq!(replica.sent(), "Fetch 2", "{held}");
    }
}

#[test]
fn follower_is_not_current_before_the_first_commit() {
    let mut replica = Replica::empty().join();
    replica.serve_batches(&first_entries(&[1, 2, 3]), 0);
    assert!(!replica.raft.is_current());
    replica.serve(FetchOutcome::default(), 3);
    assert!(replica.raft.is_current());
}

#[test]
fn lost_fetch_is_repeated_after_a_backoff_without_a_long_poll() {
    let losses: [fn(&mut Replica); 2] = [
        |replica| replica.disconnect(2),
        |replica| replica.respond(2, ReplyBody::BeginQuorumEpoch),
    ];
    for lose in losses {
        let mut replica = Replica::follower();
        lose(&mut replica);
        assert_eq!(replica.wait_for_request(), 20);
        assert_eq!(replica.last_fetch(2).max_wait_ms, 0);
        replica.serve(FetchOutcome::default(), 4);
        assert_eq!(replica.last_fetch(2).max_wait_ms, 500);
    }
}

#[test]
fn fetch_without_a_response_is_repeated_after_the_request_timeout() {
    let mut config = config(&[1, 2, 3]);
    (config.request_timeout_ms, config.fetch_timeout_ms) = (400, 600);
    let mut replica = Replica::new(config).start().join().forget();
    assert_eq!(replica.last_fetch(2).max_wait_ms, 300);
    assert_eq!(replica.wait_for_request(), 420);
    assert_eq!(replica.last_fetch(2).max_wait_ms, 0);
}

#[test]
fn failed_fetch_is_retried_after_a_backoff_and_is_no_sign_of_life() {
    for error in [
        ErrorCode::KafkaStorageError,
        ErrorCode::InconsistentClusterId,
        ErrorCode::UnknownLeaderEpoch,
    ] {
        let mut replica = Replica::follower();
        replica.pass(500);
        replica.respond_in((2, 1, Some(2)), error, None);
        assert_eq!(replica.wait_for_request(), 20, "{error}");
        assert_eq!(replica.sent(), "Fetch 2", "{error}");
        assert_eq!(replica.wait_for_role("Prospective"), 1_480, "{error}");
    }
}

#[test]
fn follower_keeps_the_batches_before_an_invalid_one_and_backs_off() {
    let next = batch(5, 1, data(&["next"]));
    let corrupt = [&next[..next.len() - 1], b"x"].concat();
    let mut framed = next.to_vec();
    framed[16] = 9;
    let (gap, overlap) = (batch(6, 1, data(&["gap"])), batch(4, 1, data(&["overlap"])));
    for invalid in [Bytes::from(corrupt), Bytes::from(framed), gap, overlap] {
        let mut replica = Replica::follower();
        replica.serve_batches(&[batch(4, 1, data(&["valid"])), invalid, next.clone()], 4);
        assert_eq!((replica.log_end(), replica.wait_for_request()), (5, 20));
    }
}

#[test]
fn follower_joins_all_parts_of_a_response() {
    let mut replica = Replica::follower();
    replica.serve_batches(&[4, 5, 6].map(|at| batch(at, 1, data(&["record"]))), 4);
    assert_eq!(replica.log_end(), 7);
}

#[test]
fn follower_stops_at_a_record_of_another_cluster() {
    let mut replica = Replica::follower();
    replica.serve_batches(&[batch(4, 1, data(&["cluster=other"]))], 5);
    replica.assert_fails("belongs to another cluster");
    assert_eq!(replica.raft.high_watermark(), 4);
    assert!(!replica.raft.is_corrupt());
}

#[test]
fn high_watermark_inside_a_batch_commits_none_of_it() {
    let mut replica = Replica::with_tail();
    for (reported, committed) in [(6, 5), (6, 5), (7, 7)] {
        replica.serve(FetchOutcome::default(), reported);
        assert_eq!(replica.raft.high_watermark(), committed);
    }
}

#[test]
fn truncation_ends_at_a_batch_boundary_and_commits_nothing() {
    for (leader_end, end) in [(9, 7), (7, 7), (6, 5), (5, 5), (4, 4)] {
        let mut replica = Replica::with_tail();
        replica.serve(FetchOutcome::Diverging(position(1, leader_end)), 9);
        assert_eq!(replica.last_fetch(2).fetch, position(1, end));
        assert_eq!(replica.performed.is_empty(), end == 7);
        assert_eq!(replica.flushed_offsets()[0], Some(end));
        assert_eq!(replica.raft.high_watermark(), 4);
        replica.serve_record(end + 1);
        assert_eq!(replica.raft.high_watermark(), end + 1);
    }
}

#[test]
fn truncation_removes_the_epochs_that_the_leader_lacks() {
    let mut replica = Replica::with_tail();
    replica.begin_epoch(3, 2);
    replica.serve_record(4);
    replica.begin_epoch(2, 3);
    replica.serve(FetchOutcome::Diverging(position(1, 20)), 4);
    assert_eq!(replica.last_fetch(2).fetch, position(1, 7));
}

#[test]
fn flushed_offset_is_lowered_durably_before_the_log_is_truncated() {
    for held in ["write synced-mark", "sync synced-mark"] {
        let mut replica = Replica::with_tail();
        replica.pass(1_000);
        assert_eq!(replica.flushed_offsets(), [Some(7); 2]);
        replica.hold(held);
        replica.serve(FetchOutcome::Diverging(position(1, 4)), 4);
        replica.pass(5_000);
        assert_eq!((replica.log_end(), replica.role()), (7, "Follower"));
        assert_eq!(replica.sent(), "");
        replica.hold("truncate log");
        assert_eq!(replica.flushed_offsets(), [Some(4); 2]);
        replica.release();
        replica.serve_record(4);
        assert_eq!(replica.flushed_offsets()[0], Some(5));
        replica.disk.crash(Keep::None);
        assert_eq!(replica.kill().start().forget().log_end(), 5);
    }
}

#[test]
fn flushed_offset_is_durable_with_the_next_fsync_or_after_a_second() {
    let mut replica = Replica::follower();
    replica.pass(500);
    replica.serve_record(4);
    assert_eq!(replica.flushed_offsets(), [Some(5), Some(4)]);
    let mark = replica.disk.content(&format!("{DIRECTORY}/synced-mark"));
    let slots = Vec::from_iter(mark.unwrap().chunks(512).map(flushed_offset::decode));
    assert!(
        slots.contains(&Some(4)),
        "a torn write leaves the other slot"
    );
    replica.pass(999);
    replica.call(Raft::on_timeout);
    assert_eq!(replica.flushed_offsets(), [Some(5), Some(4)]);
    replica.performed.clear();
    replica.pass(1);
    assert_eq!(replica.flushed_offsets(), [Some(5); 2]);
    replica.pass(500);
    assert_eq!(replica.performed, ["sync synced-mark"]);
}

#[test]
fn flushed_offset_has_one_fsync_of_its_own_in_flight() {
    let mut replica = Replica::sole_voter();
    replica.hold("sync synced-mark");
    replica.pass(1_000);
    replica.append();
    replica.pass(2_000);
    replica.call(Raft::on_timeout);
    assert_eq!(replica.pending(), ["sync synced-mark"]);
    replica.release();
    replica.pass(0);
    assert_eq!(replica.flushed_offsets(), [Some(6); 2]);
}

#[test]
fn failed_write_or_fsync_stops_the_replica_before_it_acknowledges() {
    for failing in ["write log", "sync log"] {
        let mut replica = Replica::follower();
        replica.failing = Some((failing, FaultKind::Io));
        replica.serve_record(5);
        replica.assert_fails("input/output error");
        replica.now_ms += 10_000;
        replica.call(Raft::on_timeout);
        assert_eq!((replica.raft.high_watermark(), &*replica.sent()), (4, ""));
        assert_eq!(replica.role(), "Follower");
        assert_eq!(replica.begin_epoch(3, 2), ErrorCode::BrokerNotAvailable);
    }
}

#[test]
fn failure_during_a_truncation_stops_the_replica() {
    for failing in ["write synced-mark", "sync synced-mark", "truncate log"] {
        let mut replica = Replica::with_tail();
        replica.failing = Some((failing, FaultKind::Io));
        replica.serve(FetchOutcome::Diverging(position(1, 4)), 4);
        replica.assert_fails(DIRECTORY);
        assert_eq!(replica.sent(), "", "{failing}");
    }
}

#[test]
fn failed_replica_ignores_responses_and_completions() {
    let mut replica = Replica::leader();
    replica.hold("sync log");
    replica.append();
    replica.acknowledge(2);
    replica.pass(1_000);
    let error = RaftError::NoVoters;
    replica.call(|raft, _| raft.fail(&error));
    replica.call(|raft, _| raft.fail(&error));
    let before = replica.raft.probe();
    replica.release();
    replica.respond_in((2, 5, Some(2)), ErrorCode::FencedLeaderEpoch, None);
    assert_eq!(replica.raft.probe(), before);
    assert!(!replica.raft.is_leader());
    assert!(!replica.raft.is_elected() && !replica.raft.take_voters_changed());
    replica.assert_fails("no voter set");
}

#[test]
fn truncation_reverts_to_the_latest_remaining_voter_set() {
    let mut replica = Replica::follower();
    let sets: [&[i32]; 4] = [&[1, 2, 3], &[1, 2, 3, 4], &[1, 2, 3, 4, 5], &[2, 3, 4, 5]];
    for (offset, set) in (4..).zip(&sets[1..]) {
        replica.serve_batches(&[batch(offset, 1, voter_change(set))], 4);
    }
    assert_eq!(replica.role(), "Follower", "its removal is not committed");
    for end in [6, 5, 4] {
        replica.raft.take_voters_changed();
        replica.serve(FetchOutcome::Diverging(position(1, end)), 4);
        assert_eq!(*replica.raft.voters(), voters(sets[end as usize - 4]));
        assert!(replica.raft.take_voters_changed());
        assert_eq!(replica.raft.membership.removed_at(), None);
    }
}

#[test]
fn truncation_of_the_whole_log_reverts_to_the_configured_voters() {
    let mut replica = Replica::empty().join();
    replica.serve_batches(&first_entries(&[1, 2]), 0);
    replica.serve(FetchOutcome::Diverging(position(0, 0)), 0);
    assert_eq!(*replica.raft.voters(), config(&[1, 2, 3]).voters);
    assert!(!replica.raft.is_founded() && !replica.raft.take_voters_changed());
}

#[test]
fn voter_is_added_at_the_append_and_removed_at_the_commit() {
    let mut replica = Replica::observer();
    replica.serve_batches(&[batch(4, 1, voter_change(&[2, 3]))], 4);
    assert_eq!(replica.role(), "Observer");
    replica.serve_batches(&[batch(5, 1, voter_change(&[1, 2, 3]))], 5);
    assert_eq!(replica.role(), "Follower");
    replica.serve_batches(&[batch(6, 1, voter_change(&[2, 3]))], 6);
    replica.serve_record(6);
    replica.serve(FetchOutcome::Diverging(position(1, 7)), 6);
    assert_eq!(replica.role(), "Follower");
    replica.serve(FetchOutcome::default(), 7);
    assert_eq!(replica.role(), "Observer");
    assert_eq!(replica.raft.live_leader(), Some(NodeId(2)));
}

#[test]
fn voter_set_that_never_listed_this_replica_is_no_removal() {
    let mut replica = Replica::empty().join();
    replica.serve_batches(&first_entries(&[2, 3]), 0);
    assert_eq!(replica.role(), "Observer");
}

#[test]
fn observer_tries_known_voters_configured_ones_and_bootstrap_servers_in_turn() {
    let mut replica = Replica::empty().join().catch_up(&[2, 4]);
    replica.raft.peers.bootstrap_servers = vec![NodeId(-2)];
    assert_eq!(replica.wait(|it| !it.raft.is_led()), 2_000);
    for peer in [2, 4, 3, -2] {
        assert_eq!(replica.sent(), format!("Fetch {peer}"));
        replica.reject(peer, ErrorCode::NotLeaderOrFollower);
    }
    assert_eq!(replica.wait_for_request(), 20);
    assert_eq!(replica.sent(), "Fetch 2");
    replica.reject(2, ErrorCode::None);
    assert_eq!(replica.sent(), "Fetch 4", "node 2 is not known to lead");
}

#[test]
fn observer_that_is_ahead_of_the_leader_reports_its_epoch_with_a_pre_vote() {
    for (error, leader, next) in [
        (ErrorCode::UnknownLeaderEpoch, Some(2), "PreVote 2"),
        (ErrorCode::UnknownLeaderEpoch, None, "Fetch 3"),
        (ErrorCode::BrokerNotAvailable, Some(2), "Fetch 3"),
    ] {
        let mut replica = Replica::observer();
        replica.call(|raft, cx| raft.become_unattached(cx, Epoch(2)));
        assert_eq!(replica.sent(), "Fetch 2");
        replica.respond_in((2, 1, leader), error, None);
        assert_eq!(replica.sent(), next);
    }
}

#[test]
fn observer_keeps_its_leader_while_its_disk_is_slow() {
    let mut replica = Replica::observer();
    replica.hold("sync log");
    replica.serve_record(4);
    replica.pass(10_000);
    assert_eq!(replica.raft.leader_id(), Some(NodeId(2)));
}

#[test]
fn observer_looks_for_no_leader_while_it_truncates() {
    let mut replica = Replica::observer();
    replica.serve_record(4);
    replica.hold("synced-mark");
    replica.sent();
    replica.serve(FetchOutcome::Diverging(position(1, 4)), 4);
    replica.pass(5_000);
    assert_eq!(replica.sent(), "");
}

#[test]
fn empty_replica_stores_nothing_until_the_leader_confirms_that_it_is_no_voter() {
    let mut replica = Replica::offered_entries();
    replica.reject(2, ErrorCode::BrokerNotAvailable);
    assert_eq!(replica.wait_for_request(), 20);
    replica.sent();
    replica.serve(FetchOutcome::default(), 5);
    assert_eq!(replica.sent(), "Fetch 2");
    replica.serve_batches(&first_entries(&[2, 3]), 5);
    replica.grant(2, false);
    replica.assert_fails("must not vote again");
    assert_eq!(replica.log_end(), 0);
}

#[test]
fn voter_set_below_the_first_high_watermark_proves_a_lost_log() {
    for (offset, is_lost) in [(4, true), (5, false)] {
        let mut replica = Replica::offered_entries();
        replica.reject(2, ErrorCode::InconsistentVoterSet);
        let mut batches = first_entries(&[2, 3]).to_vec();
        batches.extend((4..offset).map(|at| batch(at, 1, data(&["record"]))));
        batches.push(batch(offset, 1, voter_change(&[1, 2, 3])));
        replica.serve_batches(&batches, 5);
        assert_eq!(replica.fatal().contains("must not vote again"), is_lost);
        assert_eq!(replica.log_end(), if is_lost { 0 } else { 6 });
    }
    let mut replica = Replica::offered_entries();
    replica.reject(2, ErrorCode::InconsistentVoterSet);
    replica.serve_batches(&first_entries(&[1, 2, 3]), 0);
    replica.assert_fails("must not vote again");
}

#[test]
fn flushed_offset_waits_for_the_epoch_checkpoint() {
    let mut replica = Replica::follower();
    replica.begin_epoch(3, 2);
    replica.hold("rename leader-epoch-checkpoint");
    replica.serve_record(4);
    assert_eq!(replica.flushed_offsets()[0], Some(4));
    replica.release();
    assert_eq!(replica.flushed_offsets()[0], Some(5));
}

#[test]
fn next_fetched_batch_retries_an_epoch_checkpoint() {
    let mut replica = Replica::follower();
    replica.begin_epoch(3, 2);
    replica.disk.full = Some("__cluster_metadata-0/leader-epoch");
    (0..2).for_each(|_| replica.serve_record(4));
    replica.serve(FetchOutcome::Diverging(position(2, 5)), 4);
    assert_eq!(replica.flushed_offsets()[0], Some(4));
    replica.disk.full = None;
    replica.serve_record(4);
    assert_eq!(replica.flushed_offsets()[0], Some(6));
}

#[test]
fn failure_of_a_running_replica_is_no_corrupt_start() {
    let mut replica = Replica::follower();
    let (log_end, snapshot) = (4, 20);
    replica.call(|raft, _| raft.fail(&RaftError::LogShort { log_end, snapshot }));
    assert!(!replica.raft.is_corrupt());
}
