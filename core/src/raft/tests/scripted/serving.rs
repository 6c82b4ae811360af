//! Tests how a leader responds to Fetch and FetchSnapshot requests.

use super::{Replica, key, position, snapshot_id};
use crate::{
    batch::BatchIter,
    event::Event,
    ids::{Epoch, Offset},
    protocol::ErrorCode,
    raft::{
        FetchLogRequest, FetchOutcome, LogPosition, PeerReply, PeerRequest, PeerTicket, Raft,
        RaftEvent, ReplyBody, SnapshotId, follow::gather, messages::FetchSnapshotRequest,
    },
    storage::FaultKind,
};

/// The content of a Fetch response, with batches by their base offsets.
#[derive(Debug, PartialEq)]
enum Served {
    Batches(Vec<Offset>),
    Diverging(LogPosition),
    Snapshot(SnapshotId),
    Error(ErrorCode),
}

const NOTHING: Served = Served::Batches(Vec::new());

fn served(reply: PeerReply) -> Served {
    let ReplyBody::Fetch(body) = reply.body else {
        panic!("{reply:?}");
    };
    match body.news {
        _ if reply.error.is_error() => Served::Error(reply.error),
        FetchOutcome::Diverging(own) => Served::Diverging(own),
        FetchOutcome::Snapshot(id) => Served::Snapshot(id),
        FetchOutcome::Records(parts) => {
            let bytes = gather(parts);
            let offsets = BatchIter::new(&bytes, 0).map(|it| it.unwrap().header().base_offset());
            Served::Batches(offsets.collect())
        }
    }
}

impl Replica {
    fn poll(&mut self, from: i32, high_watermark: Option<Offset>) -> PeerTicket {
        self.submit(PeerRequest::Fetch(FetchLogRequest {
            high_watermark,
            max_wait_ms: 500,
            ..self.fetch_request(from)
        }))
    }

    fn submit_fetch(&mut self, from: i32, fetch: LogPosition) -> PeerTicket {
        self.submit(PeerRequest::Fetch(FetchLogRequest {
            fetch,
            ..self.fetch_request(from)
        }))
    }

    fn served(&self, ticket: PeerTicket) -> Option<Served> {
        self.response(ticket).map(served)
    }

    fn fetch(&mut self, fetch: LogPosition) -> Served {
        let ticket = self.submit_fetch(3, fetch);
        self.served(ticket).expect("a response")
    }

    fn chunk_request(&self, snapshot: SnapshotId, position: u64) -> PeerRequest {
        PeerRequest::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: None,
            replica: key(3),
            epoch: self.raft.epoch(),
            snapshot,
            position,
            max_bytes: 100,
        })
    }

    /// Returns the leader of epoch 2 with the uncommitted offsets 0 to 4, which has only the last in memory.
    fn elected_after_restart() -> Self {
        let mut replica = Self::follower().kill().start();
        replica.wait_for_role("Prospective");
        for voter in [2, 3, 2] {
            replica.grant(voter, true);
        }
        replica.forget()
    }

    fn corrupt(&mut self, suffix: &str, at: usize) {
        let path = self.files(suffix).remove(0);
        self.disk.tamper(&path, |bytes| bytes[at] ^= 1);
    }
}

#[test]
fn fetch_waits_until_its_deadline_or_the_next_one_of_its_replica() {
    let mut replica = Replica::leader();
    let older = replica.poll(2, Some(5));
    let other = replica.poll(3, None);
    replica.pass(100);
    let newer = replica.poll(2, Some(5));
    assert_eq!(replica.served(older), Some(NOTHING));
    assert_eq!(replica.wait(|it| it.served(other).is_some()), 400);
    assert_eq!(replica.wait(|it| it.served(newer).is_some()), 100);
}

#[test]
fn waiting_fetch_gets_a_record_before_the_leader_has_fsynced_it() {
    let mut replica = Replica::leader();
    let ticket = replica.poll(2, None);
    replica.hold("sync log");
    replica.append();
    assert_eq!(replica.served(ticket), Some(Served::Batches(vec![5])));
    replica.acknowledge(2);
    assert_eq!(replica.raft.high_watermark(), 5);
    replica.acknowledge(3);
    assert_eq!(replica.raft.high_watermark(), 6);
}

#[test]
fn commit_completes_only_the_fetches_that_carry_a_high_watermark() {
    let mut replica = Replica::leader();
    replica.append();
    let tickets = [replica.poll(8, Some(5)), replica.poll(9, None)];
    assert_eq!(tickets.map(|it| replica.served(it)), [None, None]);
    replica.acknowledge(2);
    assert_eq!(tickets.map(|it| replica.served(it)), [Some(NOTHING), None]);
}

#[test]
fn appends_of_one_turn_share_an_fsync_and_followers_read_them_from_memory() {
    let mut replica = Replica::leader();
    replica.hold("write log");
    (0..3).for_each(|_| replica.append());
    replica.release();
    replica.acknowledge(2);
    assert_eq!(
        replica.fetch(position(2, 5)),
        Served::Batches(vec![5, 6, 7])
    );
    let count = |text| {
        replica
            .performed
            .iter()
            .filter(|it| it.contains(text))
            .count()
    };
    assert_eq!([count("sync log"), count("read")], [1, 0]);

    replica.append();
    replica.acknowledge(2);
    replica.fetch(position(2, 5));
    assert!(
        replica.performed.contains(&"read log".into()),
        "it is evicted"
    );
}

#[test]
fn resignation_rejects_waiting_and_reading_fetches() {
    let mut replica = Replica::elected_after_restart();
    replica.hold("read log");
    let tickets = [
        replica.poll(9, None),
        replica.submit_fetch(3, position(0, 0)),
    ];
    replica.begin_epoch(2, 3);
    replica.release();
    for ticket in tickets {
        let reply = replica.response(ticket).unwrap();
        assert_eq!(reply.error, ErrorCode::NotLeaderOrFollower);
        assert!(matches!(reply.body, ReplyBody::Fetch(it) if it.high_watermark.is_none()));
    }
}

#[test]
fn concurrent_reads_go_to_their_own_fetches() {
    let mut replica = Replica::elected_after_restart();
    replica.hold("read log");
    let fetches = [
        (2, position(0, 0)),
        (3, position(1, 3)),
        (9, position(0, 0)),
    ];
    let tickets = fetches.map(|(from, fetch)| replica.submit_fetch(from, fetch));
    replica.release();
    let first = tickets.map(|ticket| match replica.served(ticket) {
        Some(Served::Batches(offsets)) => offsets[0],
        other => panic!("{other:?}"),
    });
    assert_eq!(first, [0, 3, 0]);
}

#[test]
fn rejected_or_diverging_fetch_acknowledges_nothing() {
    for (epoch, fetch, outcome) in [
        (
            1,
            position(2, 5),
            Served::Error(ErrorCode::FencedLeaderEpoch),
        ),
        (
            3,
            position(2, 5),
            Served::Error(ErrorCode::UnknownLeaderEpoch),
        ),
        (2, position(2, -1), Served::Error(ErrorCode::InvalidRequest)),
        (2, position(1, 5), Served::Diverging(position(1, 4))),
        (2, position(2, 6), Served::Diverging(position(2, 5))),
    ] {
        let mut replica = Replica::elected();
        let reply = replica.round_trip(PeerRequest::Fetch(FetchLogRequest {
            epoch: Epoch(epoch),
            fetch,
            ..replica.fetch_request(3)
        }));
        assert_eq!(served(reply), outcome);
        assert_eq!(replica.raft.high_watermark(), 4, "{outcome:?}");
    }
}

#[test]
fn response_has_whole_batches_within_the_limit_and_at_least_one() {
    let mut replica = Replica::leader();
    (0..2).for_each(|_| replica.append());
    let reply = replica.round_trip(PeerRequest::Fetch(FetchLogRequest {
        fetch: position(2, 5),
        max_bytes: 1,
        ..replica.fetch_request(3)
    }));
    assert_eq!(served(reply), Served::Batches(vec![5]));
}

#[test]
fn fetch_at_the_log_start_continues_only_the_snapshot_that_ends_there() {
    let mut replica = Replica::leader();
    replica.raft.config.max_retention_bytes = 0;
    replica.snapshot();
    replica.append();
    replica.acknowledge(2);
    let latest = replica.snapshot();
    replica.append();
    assert_eq!(replica.raft.probe().log_start, 6);
    assert_eq!(replica.fetch(position(2, 6)), Served::Batches(vec![6]));
    for fetch in [position(0, 0), position(2, 5), position(1, 6)] {
        assert_eq!(replica.fetch(fetch), Served::Snapshot(latest), "{fetch:?}");
    }
}

#[test]
fn snapshot_stands_in_for_a_corrupt_batch_once_that_is_committed() {
    let mut replica = Replica::elected_after_restart();
    replica.corrupt(".log", 70);
    replica.submit_fetch(3, position(0, 0));
    replica.assert_fails("cannot be read");

    let mut replica = Replica::elected_after_restart();
    replica.acknowledge(2);
    replica.corrupt(".log", 70);
    let error = Served::Error(ErrorCode::KafkaStorageError);
    assert_eq!(replica.fetch(position(0, 0)), error);
    assert_eq!(replica.snapshot_requests(), [5]);
    replica.write_snapshot(5);
    let snapshot = Served::Snapshot(snapshot_id(2, 5));
    assert_eq!(replica.fetch(position(0, 0)), snapshot);
    let is_notice = |it: &_| matches!(it, RaftEvent::Notice(Event::FileCorrupt { .. }));
    assert!(replica.events.iter().any(is_notice));
}

#[test]
fn snapshot_that_ends_at_a_corrupt_batch_does_not_stand_in_for_it() {
    let mut replica = Replica::sole_voter();
    replica.snapshot();
    replica.append();
    let last = replica
        .disk
        .content(&replica.files(".log")[0])
        .unwrap()
        .len()
        - 1;
    let mut replica = replica.kill().start();
    replica.corrupt(".log", last);
    let error = Served::Error(ErrorCode::KafkaStorageError);
    assert_eq!(replica.fetch(position(1, 5)), error);
    assert_eq!(replica.snapshot_requests(), [7]);
}

#[test]
fn chunks_add_up_to_the_snapshot_and_count_for_check_quorum() {
    let mut replica = Replica::leader();
    let id = replica.snapshot();
    let (mut content, open_files) = (Vec::new(), replica.disk.open_files());
    let whole = replica.disk.content(&replica.files(".checkpoint")[0]);
    let whole = whole.unwrap().to_vec();
    replica.pass(1_000);
    for position in (0..whole.len() as u64).step_by(100) {
        let reply = replica.round_trip(replica.chunk_request(id, position));
        let ReplyBody::FetchSnapshot(piece) = reply.body else {
            panic!("{reply:?}");
        };
        assert_eq!((piece.position, piece.size), (position, whole.len() as u64));
        content.extend_from_slice(&gather(piece.bytes));
    }
    assert_eq!((&content, replica.disk.open_files()), (&whole, open_files));
    assert_eq!(replica.snapshot_requests(), [5]);

    replica.pass(1_000);
    for (id, position, error) in [
        (id, whole.len() as u64, ErrorCode::PositionOutOfRange),
        (snapshot_id(1, 5), 0, ErrorCode::SnapshotNotFound),
    ] {
        let reply = replica.round_trip(replica.chunk_request(id, position));
        assert_eq!(reply.error, error);
    }
    assert_eq!(replica.wait_for_role("Resigned"), 2_000);
    let reply = replica.round_trip(replica.chunk_request(id, 0));
    assert_eq!(reply.error, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn unreadable_snapshot_is_not_served_and_is_replaced_if_it_is_the_latest() {
    let faults: [fn(&mut Replica); 3] = [
        |replica| replica.corrupt(".checkpoint", 300),
        |replica| replica.failing = Some(("open checkpoint", FaultKind::NotFound)),
        |replica| replica.failing = Some(("read checkpoint", FaultKind::Io)),
    ];
    for (fault, is_latest) in faults.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut replica = Replica::leader();
        let id = replica.snapshot();
        if !is_latest {
            replica.append();
            replica.acknowledge(2);
            replica.snapshot();
        }
        let mut replica = replica.forget();
        fault(&mut replica);
        let reply = replica.round_trip(replica.chunk_request(id, 0));
        assert_eq!(reply.error, ErrorCode::SnapshotNotFound);
        assert_eq!(replica.snapshot_requests().len(), usize::from(is_latest));
        assert_eq!(
            replica.events.len(),
            2 * usize::from(is_latest),
            "with a notice"
        );
    }
}

#[test]
fn concurrent_chunk_reads_each_get_a_response() {
    let mut replica = Replica::leader();
    let id = replica.snapshot();
    replica.hold("read checkpoint");
    let tickets = [100, 200].map(|position| replica.submit(replica.chunk_request(id, position)));
    replica.call(Raft::on_timeout);
    assert_eq!(tickets.map(|it| replica.response(it)), [None, None]);
    replica.release();
    let errors = tickets.map(|it| replica.response(it).unwrap().error);
    assert_eq!(errors, [ErrorCode::None; 2]);
}

#[test]
fn appends_during_an_fsync_share_the_next_one() {
    let mut replica = Replica::sole_voter();
    replica.hold("sync log");
    (0..3).for_each(|_| replica.append());
    assert_eq!(replica.pending().len(), 1);
    replica.release();
    assert_eq!(replica.raft.high_watermark(), 8);
}

#[test]
fn entries_carry_the_time_of_their_append() {
    let mut replica = Replica::leader();
    replica.append();
    let entry = &replica.raft.commits.uncommitted()[0];
    assert_eq!(entry.timestamp, replica.now().wall);
}

#[test]
fn request_for_a_snapshot_that_is_gone_creates_no_file() {
    let mut replica = Replica::leader();
    let id = replica.snapshot();
    replica.remove(".checkpoint");
    let reply = replica.round_trip(replica.chunk_request(id, 100));
    assert_eq!(reply.error, ErrorCode::SnapshotNotFound);
    assert_eq!(replica.files(".checkpoint"), [""; 0]);
}

#[test]
fn restarted_leader_serves_entries_below_its_first_known_epoch_as_a_snapshot() {
    let mut replica = Replica::sole_voter();
    replica.raft.config.max_retention_bytes = 0;
    replica.snapshot();
    replica.append();
    let latest = replica.snapshot();
    replica.append();
    let mut replica = replica.kill().start();
    assert_eq!(replica.fetch(position(1, 3)), Served::Snapshot(latest));
}
