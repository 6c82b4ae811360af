//! Tests what one replica does with stale or wrong messages, which the test writes itself.

use bytes::Bytes;

use super::{End, Message, Quorum};
use crate::{
    ids::{Epoch, NodeId, Uuid},
    protocol::ErrorCode,
    raft::{
        CallId, PeerReply, PeerRequest, PeerTicket, Raft, ReplicaKey, ReplyBody, SnapshotId,
        entry::{Content, Entry},
        messages::{
            BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchLogReply, FetchLogRequest,
            FetchOutcome, FetchSnapshotRequest, LogPosition, SnapshotPiece, VoteRequest,
        },
    },
    storage::Part,
    time::Timestamp,
};

pub(super) const STRANGER: ReplicaKey = ReplicaKey {
    id: NodeId(9),
    directory: Uuid([9; 16]),
};
const SNAPSHOT: SnapshotId = SnapshotId {
    end_offset: 1_000,
    epoch: Epoch(1),
};

/// The one replica that still runs of a settled quorum of three.
pub(super) struct Subject {
    pub(super) quorum: Quorum,
    pub(super) id: usize,
    pub(super) epoch: Epoch,
    pub(super) leader: ReplicaKey,
    /// A follower other than the subject.
    pub(super) third: ReplicaKey,
    /// Its request in flight.
    pub(super) call: Option<(NodeId, CallId)>,
}

impl Subject {
    pub(super) fn leader() -> Self {
        Self::new(|leader| leader)
    }

    /// It has a Fetch in flight.
    pub(super) fn follower() -> Self {
        Self::new(|leader| leader % 3 + 1)
    }

    pub(super) fn observer() -> Self {
        Self::new(|_| 4)
    }

    /// Takes a replica that knows no leader.
    pub(super) fn of(quorum: Quorum, id: usize) -> Self {
        Self {
            id,
            epoch: quorum.epoch(),
            leader: STRANGER,
            third: STRANGER,
            call: None,
            quorum,
        }
    }

    fn new(choose: fn(usize) -> usize) -> Self {
        let observers = usize::from(choose(1) == 4);
        let mut quorum = Quorum::bootstrapped(1, 3, observers);
        // The log gets entries of two epochs.
        quorum.assert_settles(20_000);
        let first = quorum.leader().unwrap();
        quorum.end(first, End::Kill);
        quorum.start(first);
        quorum.assert_settles(20_000);
        let leader = quorum.leader().unwrap();
        let (id, third) = (choose(leader), (leader + 1) % 3 + 1);
        let mut subject = Self {
            leader: quorum.at(leader).key,
            third: quorum.at(third).key,
            ..Self::of(quorum, id)
        };
        if id != leader {
            assert!(matches!(subject.next_request(), PeerRequest::Fetch(_)));
        }
        for other in (1..=3).filter(|other| *other != id) {
            subject.quorum.end(other, End::Kill);
        }
        subject.quorum.messages.clear();
        subject
    }

    pub(super) fn raft(&self) -> &Raft {
        &self.quorum.live(self.id).raft
    }

    pub(super) fn epoch_plus(&self, step: i32) -> Epoch {
        Epoch(self.epoch.0 + step)
    }

    #[track_caller]
    fn assert_undisturbed(&self) {
        let state = (self.raft().epoch(), self.raft().leader_id());
        assert_eq!(state, (self.epoch, Some(self.leader.id)));
    }

    pub(super) fn round_trip(&mut self, request: PeerRequest) -> PeerReply {
        let (ticket, mut reply) = (PeerTicket(u64::MAX), None);
        self.quorum.act(self.id, |node, moment| {
            node.call(moment, |raft, cx| {
                raft.on_peer_request(cx, request, ticket);
                reply = std::iter::from_fn(|| raft.poll_reply()).find(|it| it.0 == ticket);
            })
        });
        reply.expect("it responds at once").1
    }

    pub(super) fn take_request(&mut self) -> Option<PeerRequest> {
        let own = self.quorum.at(self.id).key.id;
        let is_own = |_: &_, it: &mut _| matches!(it, Message::Request(from, ..) if *from == own);
        let (_, message) = self.quorum.messages.extract_if(.., is_own).next()?;
        let Message::Request(_, to, call, request) = message else {
            unreachable!("it is a request");
        };
        self.call = Some((to, call));
        Some(request)
    }

    pub(super) fn next_request(&mut self) -> PeerRequest {
        let until_us = self.quorum.now_us + 20_000_000;
        loop {
            if let Some(request) = self.take_request() {
                return request;
            }
            assert!(self.quorum.step(until_us), "it sends nothing");
        }
    }

    /// Responds to the last request, as a peer in the subject's epoch.
    pub(super) fn respond(&mut self, error: ErrorCode, body: ReplyBody) {
        let known = (self.raft().epoch(), self.raft().leader_id());
        self.respond_in(known, error, body);
    }

    pub(super) fn respond_in(
        &mut self,
        known: (Epoch, Option<NodeId>),
        error: ErrorCode,
        body: ReplyBody,
    ) {
        let (peer, call) = self.call.take().expect("a request is in flight");
        let reply = PeerReply {
            error,
            epoch: Some(known.0),
            leader: known.1,
            body,
        };
        let own = self.quorum.at(self.id).key.id;
        self.quorum
            .deliver(Message::Reply(peer, own, call, Ok(reply)));
    }

    pub(super) fn fetched(&self, news: FetchOutcome) -> ReplyBody {
        ReplyBody::Fetch(FetchLogReply {
            high_watermark: Some(self.raft().high_watermark()),
            log_start: 0,
            news,
        })
    }

    /// Returns a Fetch response with an entry at the log's end.
    pub(super) fn entry_in(&self, epoch: Epoch) -> ReplyBody {
        let (end, now) = (self.raft().probe().log_end, Timestamp::from_millis(0));
        let content = Content::Data(vec![Bytes::from_static(b"record")]);
        let (_, batch) = Entry::build(end, epoch, now, content).unwrap();
        let parts = vec![Part::Bytes(batch.to_bytes())];
        self.fetched(FetchOutcome::Records(parts))
    }

    pub(super) fn begin(&mut self, epoch: Epoch, voter: Option<ReplicaKey>) -> ErrorCode {
        let request = BeginQuorumEpochRequest {
            cluster_id: None,
            voter,
            leader: self.third.id,
            epoch,
            endpoints: Vec::new(),
        };
        self.round_trip(PeerRequest::BeginQuorumEpoch(request))
            .error
    }

    pub(super) fn resign(&mut self, leader: NodeId, epoch: Epoch) -> ErrorCode {
        let request = EndQuorumEpochRequest {
            cluster_id: None,
            leader,
            epoch,
            preferred: Vec::new(),
            endpoints: Vec::new(),
        };
        self.round_trip(PeerRequest::EndQuorumEpoch(request)).error
    }

    fn fetch(&mut self, epoch: Epoch, fetch: LogPosition) -> PeerReply {
        self.round_trip(PeerRequest::Fetch(FetchLogRequest {
            cluster_id: None,
            replica: self.third,
            epoch,
            fetch,
            high_watermark: None,
            max_wait_ms: 0,
            max_bytes: 1_000,
        }))
    }

    /// Returns a pre-vote for the next epoch from a replica that is no voter.
    pub(super) fn pre_vote(&self) -> VoteRequest {
        let cluster_id = self.raft().config.cluster_id.clone();
        VoteRequest {
            cluster_id: Some(cluster_id.unwrap_or_default()),
            voter: None,
            candidate: STRANGER,
            epoch: self.epoch_plus(1),
            last: LogPosition::default(),
            is_pre_vote: true,
        }
    }

    fn start_download(&mut self) {
        self.respond(
            ErrorCode::None,
            self.fetched(FetchOutcome::Snapshot(SNAPSHOT)),
        );
        assert!(matches!(self.next_request(), PeerRequest::FetchSnapshot(_)));
    }
}

fn chunk(position: u64) -> ReplyBody {
    ReplyBody::FetchSnapshot(SnapshotPiece {
        snapshot: SNAPSHOT,
        size: 100,
        position,
        bytes: vec![Part::Bytes(Bytes::from_static(b"chunk"))],
    })
}

#[test]
fn announcement_of_an_old_epoch_or_for_another_replica_is_rejected() {
    let mut subject = Subject::follower();
    let (old, new) = (subject.epoch_plus(-1), subject.epoch_plus(1));
    assert_eq!(subject.begin(old, None), ErrorCode::FencedLeaderEpoch);
    assert_eq!(
        subject.begin(new, Some(STRANGER)),
        ErrorCode::InvalidVoterKey
    );
    subject.assert_undisturbed();
}

#[test]
fn only_the_resignation_of_the_current_leader_ends_an_epoch() {
    let mut subject = Subject::follower();
    let (leader, epoch, old) = (subject.leader.id, subject.epoch, subject.epoch_plus(-1));
    assert_eq!(subject.resign(leader, old), ErrorCode::FencedLeaderEpoch);
    subject.resign(subject.third.id, epoch);
    subject.assert_undisturbed();
    assert_eq!(subject.resign(leader, epoch), ErrorCode::None);
    assert_eq!(subject.raft().leader_id(), None);
}

#[test]
fn vote_request_for_another_replica_changes_nothing() {
    let mut subject = Subject::follower();
    let request = VoteRequest {
        voter: Some(STRANGER),
        candidate: subject.third,
        ..subject.pre_vote()
    };
    let reply = subject.round_trip(PeerRequest::Vote(request));
    assert_eq!(reply.error, ErrorCode::InvalidVoterKey);
    subject.assert_undisturbed();
}

#[test]
fn non_voter_raises_the_epoch_only_with_a_later_pre_vote_that_names_the_cluster() {
    let mut subject = Subject::follower();
    let changes: [fn(&mut VoteRequest); 3] = [
        |request| request.is_pre_vote = false,
        |request| request.cluster_id = None,
        |request| request.epoch.0 -= 1,
    ];
    for change in changes {
        let mut request = subject.pre_vote();
        change(&mut request);
        let reply = subject.round_trip(PeerRequest::Vote(request));
        assert_eq!(reply.error, ErrorCode::InconsistentVoterSet);
        subject.assert_undisturbed();
    }
    subject.round_trip(PeerRequest::Vote(subject.pre_vote()));
    assert_eq!(subject.raft().epoch(), subject.epoch_plus(1));
}

#[test]
fn leader_counts_no_fetch_of_an_old_epoch_or_of_entries_that_it_lacks() {
    let mut subject = Subject::leader();
    let own = subject.raft().last_position();
    let reply = subject.fetch(subject.epoch_plus(-1), own);
    assert_eq!(reply.error, ErrorCode::FencedLeaderEpoch);

    let epoch = subject.epoch_plus(1);
    let reply = subject.fetch(subject.epoch, LogPosition { epoch, ..own });
    assert_eq!(reply.body, subject.fetched(FetchOutcome::Diverging(own)));
}

#[test]
fn follower_serves_no_snapshot() {
    let mut subject = Subject::follower();
    let reply = subject.round_trip(PeerRequest::FetchSnapshot(FetchSnapshotRequest {
        cluster_id: None,
        replica: subject.third,
        epoch: subject.epoch,
        snapshot: SNAPSHOT,
        position: 0,
        max_bytes: 1_000,
    }));
    assert_eq!(reply.error, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn follower_appends_no_entry_from_before_its_last_or_after_its_epoch() {
    let mut subject = Subject::follower();
    let end = subject.raft().probe().log_end;
    for step in [-1, 1] {
        subject.respond(ErrorCode::None, subject.entry_in(subject.epoch_plus(step)));
        assert_eq!(subject.raft().probe().log_end, end);
        assert_eq!(subject.take_request(), None, "it backs off");
        subject.next_request();
    }
    subject.respond(ErrorCode::None, subject.entry_in(subject.epoch));
    assert_eq!(subject.raft().probe().log_end, end + 1);
}

#[test]
fn response_from_a_later_epoch_does_not_answer_the_request_of_an_earlier_one() {
    let mut subject = Subject::follower();
    let end = subject.raft().probe().log_end;
    let later = (subject.epoch_plus(1), Some(subject.leader.id));
    subject.respond_in(later, ErrorCode::None, subject.entry_in(later.0));
    let probe = subject.raft().probe();
    assert_eq!((probe.epoch, probe.log_end), (later.0, end));
}

#[test]
fn follower_stops_instead_of_truncating_a_committed_entry() {
    let mut subject = Subject::follower();
    let own = subject.raft().last_position();
    let diverging = FetchOutcome::Diverging(LogPosition { end: 1, ..own });
    subject.respond(ErrorCode::None, subject.fetched(diverging));
    assert!(subject.quorum.live(subject.id).fatal.is_some());
    assert_eq!(subject.raft().last_position(), own);
}

#[test]
fn follower_of_a_new_leader_fetches_once_the_epoch_is_durable_and_awaits_its_first_commit() {
    let mut subject = Subject::follower();
    let epoch = subject.epoch_plus(1);
    assert_eq!(subject.begin(epoch, None), ErrorCode::None);
    assert!(matches!(subject.next_request(), PeerRequest::Fetch(_)));
    assert_eq!(subject.raft().probe().voted_epoch, epoch);
    subject.respond(ErrorCode::None, subject.fetched(FetchOutcome::default()));
    assert!(!subject.raft().is_caught_up());
}

#[test]
fn follower_leaves_a_leader_that_denies_being_one() {
    let mut subject = Subject::follower();
    let empty = subject.fetched(FetchOutcome::default());
    subject.respond(ErrorCode::NotLeaderOrFollower, empty);
    assert_eq!(subject.raft().leader_id(), None);

    let mut subject = Subject::follower();
    subject.start_download();
    subject.respond(ErrorCode::NotLeaderOrFollower, chunk(0));
    assert_eq!(subject.raft().leader_id(), None);
}

#[test]
fn failed_or_misplaced_chunk_ends_a_download() {
    for (error, position, goes_on) in [
        (ErrorCode::None, 0, true),
        (ErrorCode::None, 1, false),
        (ErrorCode::KafkaStorageError, 0, false),
    ] {
        let mut subject = Subject::follower();
        subject.start_download();
        subject.respond(error, chunk(position));
        let is_download = matches!(subject.next_request(), PeerRequest::FetchSnapshot(_));
        assert_eq!(is_download, goes_on, "{error:?} at {position}");
    }
}

#[test]
fn pre_vote_outlasts_unavailable_voters_and_ends_at_the_leader_of_a_later_epoch() {
    let mut subject = Subject::follower();
    while !matches!(subject.next_request(), PeerRequest::Vote(_)) {}
    let rejection = ReplyBody::Vote { granted: false };
    for _ in 0..2 {
        subject.respond(ErrorCode::BrokerNotAvailable, rejection.clone());
        assert!(matches!(subject.next_request(), PeerRequest::Vote(_)));
    }
    let later = (subject.epoch_plus(1), Some(subject.third.id));
    subject.respond_in(later, ErrorCode::FencedLeaderEpoch, rejection);
    assert_eq!((subject.raft().epoch(), subject.raft().leader_id()), later);
}
