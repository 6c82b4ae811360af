//! Tests how a replica writes its own snapshots, and downloads and installs the leader's.

use bytes::Bytes;

use super::{
    Replica, batch, data, position, records, snapshot_file, snapshot_id, voter_change, voters,
};
use crate::{
    protocol::ErrorCode,
    raft::{
        BATCH_BYTES_MAX, FetchOutcome, Raft, RaftEvent, ReplyBody, SnapshotId, SnapshotPiece,
        snapshot::Snapshot,
    },
    storage::{FaultKind, Part},
};

const ID: SnapshotId = snapshot_id(1, 20);

fn content() -> Bytes {
    snapshot_file(ID, &[1, 2, 3], &["state"])
}

fn piece(position: usize, end: usize) -> SnapshotPiece {
    SnapshotPiece {
        snapshot: ID,
        size: content().len() as u64,
        position: position as u64,
        bytes: vec![Part::Bytes(content().slice(position..end))],
    }
}

impl Replica {
    fn has_loaded(&self) -> bool {
        let is_loaded = |it: &_| matches!(it, RaftEvent::SnapshotLoaded { .. });
        self.events.iter().any(is_loaded)
    }

    /// Returns a follower that requests a snapshot after every commit, and retains only the latest.
    fn eager_follower() -> Self {
        let mut replica = Self::follower();
        replica.raft.config.max_record_bytes_between_snapshots = 1;
        replica.raft.config.max_retention_bytes = 0;
        replica
    }
}

#[test]
fn log_is_replaced_only_once_the_fetched_snapshot_is_durable() {
    let mut replica = Replica::follower();
    replica.snapshot();
    replica.serve_batches(&[batch(4, 1, voter_change(&[2, 3]))], 4);
    replica.hold("sync part");
    replica.serve_snapshot(ID, snapshot_file(ID, &[1, 2, 4], &["state"]));
    replica.raft.take_voters_changed();
    replica.sent();
    replica.pass(5_000);
    assert_eq!((replica.log_end(), &*replica.sent()), (5, ""));
    assert!(!replica.raft.is_current() && !replica.has_loaded());
    replica.release();
    assert_eq!(replica.raft.last_position(), position(1, 20));
    assert_eq!(
        (replica.raft.high_watermark(), &*replica.sent()),
        (20, "Fetch 2")
    );
    assert_eq!(*replica.raft.voters(), voters(&[1, 2, 4]));
    assert!(replica.raft.take_voters_changed());
    assert_eq!(replica.files(".checkpoint").len(), 1);
    replica.serve_record(21);
    assert!(replica.raft.is_caught_up());

    let own = replica.snapshot();
    let bytes = replica
        .disk
        .content(&replica.files(".checkpoint")[1])
        .unwrap();
    let snapshot = Snapshot::decode(own, &Bytes::copy_from_slice(bytes)).unwrap();
    assert_eq!(snapshot.voters, voters(&[1, 2, 4]));
}

#[test]
fn installed_snapshot_is_all_that_a_replica_needs_to_catch_up_and_to_lead() {
    let mut replica = Replica::empty().join();
    replica.serve_snapshot(ID, content());
    replica.serve(FetchOutcome::default(), 20);
    assert!(replica.raft.is_caught_up() && replica.raft.is_current());
    let mut replica = replica.kill().start().forget();
    assert_eq!(replica.raft.last_position(), position(1, 20));
    replica.wait_for_role("Prospective");
    for voter in [2, 3, 2] {
        replica.grant(voter, true);
    }
    replica.acknowledge(2);
    assert_eq!(replica.raft.high_watermark(), 21, "no bootstrap records");
}

#[test]
fn snapshot_that_does_not_list_this_replica_ends_its_uncommitted_removal() {
    let mut replica = Replica::follower();
    let tail = Vec::from_iter((4..20).map(|at| batch(at, 1, data(&["record"]))));
    replica.serve_batches(&tail, 4);
    replica.serve_batches(&[batch(20, 1, voter_change(&[2, 3]))], 4);
    replica.serve_snapshot(ID, snapshot_file(ID, &[2, 3], &[]));
    assert_eq!((replica.role(), replica.log_end()), ("Observer", 20));
}

#[test]
fn download_may_outlast_the_fetch_timeout() {
    let mut replica = Replica::follower();
    replica.serve(FetchOutcome::Snapshot(ID), 20);
    let len = content().len();
    replica.call(|raft, cx| raft.await_disk(cx));
    for position in (0..len).step_by(100) {
        replica.pass(1_000);
        replica.respond(
            2,
            ReplyBody::FetchSnapshot(piece(position, len.min(position + 100))),
        );
        assert!(replica.raft.live_leader().is_some());
    }
    assert!(replica.has_loaded());
    assert_eq!(replica.wait_for_role("Prospective"), 2_000);
}

#[test]
fn unexpected_or_corrupt_chunk_ends_the_download_with_a_backoff() {
    let changes: [fn(&mut SnapshotPiece); 6] = [
        |piece| piece.snapshot.end_offset += 1,
        |piece| piece.position -= 1,
        |piece| piece.size += 1,
        |piece| piece.bytes.clear(),
        |piece| piece.bytes.push(Part::Bytes(Bytes::from_static(b"x"))),
        |piece| piece.bytes = vec![Part::Bytes(vec![0; content().len() - 100].into())],
    ];
    for change in changes {
        let mut replica = Replica::follower();
        replica.serve(FetchOutcome::Snapshot(ID), 20);
        replica.respond(2, ReplyBody::FetchSnapshot(piece(0, 100)));
        let mut last = piece(100, content().len());
        change(&mut last);
        replica.sent();
        replica.respond(2, ReplyBody::FetchSnapshot(last));
        assert_eq!(replica.wait_for_request(), 20);
        assert_eq!((replica.log_end(), &*replica.sent()), (4, "Fetch 2"));
    }
}

#[test]
fn lost_chunk_is_requested_again() {
    let mut replica = Replica::follower();
    replica.serve(FetchOutcome::Snapshot(ID), 20);
    replica.disconnect(2);
    replica.pass(20);
    replica.respond(2, ReplyBody::FetchSnapshot(piece(0, content().len())));
    assert!(replica.has_loaded());
}

#[test]
fn snapshot_without_new_commits_is_not_fetched() {
    let mut replica = Replica::follower();
    replica.serve(FetchOutcome::Snapshot(snapshot_id(1, 4)), 4);
    assert_eq!(replica.wait_for_request(), 20);
    assert_eq!(replica.sent(), "Fetch 2");
}

#[test]
fn snapshot_of_another_cluster_or_of_a_lost_log_is_not_stored() {
    let mut replica = Replica::follower();
    replica.serve_snapshot(ID, snapshot_file(ID, &[1, 2, 3], &["cluster=other"]));
    replica.assert_fails("belongs to another cluster");
    assert_eq!(replica.files(".checkpoint"), [""; 0]);

    let mut replica = Replica::empty();
    replica.begin_epoch(2, 1);
    replica.serve(FetchOutcome::Snapshot(ID), 20);
    replica.reject(2, ErrorCode::InconsistentVoterSet);
    replica.serve_snapshot(ID, content());
    replica.assert_fails("must not vote again");
    assert_eq!(replica.files(".checkpoint"), [""; 0]);
}

#[test]
fn fetched_snapshot_waits_for_the_write_of_an_own_one() {
    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    replica.hold("sync part");
    replica.write_snapshot(5);
    replica.serve_record(6);
    replica.serve_snapshot(ID, content());
    assert_eq!(replica.pending(), ["sync part"]);
    replica.release();
    assert!(replica.has_loaded());
    assert_eq!(replica.files(".checkpoint").len(), 1);
    replica.call(Raft::on_timeout);
    assert_eq!(replica.snapshot_requests(), [5]);
}

#[test]
fn fetched_snapshot_supersedes_a_requested_one() {
    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    replica.hold("sync part");
    replica.serve_snapshot(ID, content());
    replica.write_snapshot(5);
    replica.release();
    assert_eq!(replica.raft.probe().latest_snapshot, Some(ID));
    replica.serve_record(21);
    assert_eq!(replica.snapshot_requests(), [5, 21]);
}

#[test]
fn closing_replica_installs_no_snapshot() {
    let mut replica = Replica::follower();
    replica.serve(FetchOutcome::Snapshot(ID), 20);
    replica.call(Raft::close);
    replica.respond(2, ReplyBody::FetchSnapshot(piece(0, content().len())));
    assert_eq!(replica.files(".checkpoint"), [""; 0]);
}

#[test]
fn one_snapshot_is_taken_at_a_time_and_the_next_follows_at_once() {
    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    replica.serve_record(6);
    replica.write_snapshot(6);
    assert_eq!(
        replica.files(".checkpoint"),
        [""; 0],
        "it was not requested"
    );
    replica.hold("sync part");
    replica.write_snapshot(5);
    replica.serve_record(7);
    assert_eq!(replica.snapshot_requests(), [5]);
    replica.release();
    assert_eq!(replica.snapshot_requests(), [5, 7]);
    replica.hold("sync part");
    replica.write_snapshot(7);
    assert_eq!(replica.raft.probe().log_start, 0);
    replica.release();
    assert_eq!(replica.raft.probe().log_start, 7);
    assert_eq!(replica.files(".checkpoint").len(), 1);
}

#[test]
fn log_start_waits_for_an_fsync_beyond_it_and_for_a_truncation() {
    for is_truncating in [false, true] {
        let mut replica = Replica::eager_follower();
        replica.snapshot();
        replica.serve_record(5);
        if is_truncating {
            replica.serve_record(5);
            replica.serve_record(5);
            replica.hold("write synced-mark");
            replica.serve(FetchOutcome::Diverging(position(1, 6)), 5);
        } else {
            replica.hold("sync log");
            replica.serve_record(5);
        }
        replica.write_snapshot(5);
        assert_eq!(replica.raft.probe().log_start, 0);
        replica.release();
        replica.serve_record(5);
        assert_eq!(replica.raft.probe().log_start, 5);
    }
}

#[test]
fn snapshot_that_cannot_be_written_stops_the_replica_and_keeps_the_log() {
    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    replica.failing = Some(("write part", FaultKind::NoSpace));
    replica.write_snapshot(5);
    replica.assert_fails(".checkpoint: no space left");

    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    let large = vec![Bytes::from(vec![0; BATCH_BYTES_MAX])];
    replica.call(|raft, cx| raft.write_snapshot(cx, 5, large));
    replica.assert_fails("cannot be written");
}

#[test]
fn failed_replica_writes_no_snapshot() {
    let mut replica = Replica::eager_follower();
    replica.serve_record(5);
    replica.serve(FetchOutcome::Diverging(position(1, 4)), 5);
    replica.assert_fails("diverges");
    replica.performed.clear();
    replica.write_snapshot(5);
    assert_eq!(replica.performed, [""; 0]);
}

#[test]
fn snapshot_holds_its_end_offset_only_once_the_feature_level_permits() {
    for stores in [false, true] {
        let mut replica = Replica::follower();
        if stores {
            replica.raft.store_snapshot_offsets();
        }
        let id = replica.snapshot();
        let bytes = replica
            .disk
            .content(&replica.files(".checkpoint")[0])
            .unwrap();
        let bytes = Bytes::copy_from_slice(bytes);
        let snapshot = Snapshot::decode(id, &bytes).unwrap();
        assert_eq!(snapshot.records, records(&["state"]));
        assert_eq!(snapshot.last_timestamp.as_millis(), 1_000);
        assert_eq!(Snapshot::decode(snapshot_id(1, 5), &bytes).is_err(), stores);
    }
}
