//! Tests what one replica sends while it changes its role, truncates or closes.

use bytes::Bytes;

use super::{
    Quorum,
    fencing::{STRANGER, Subject},
};
use crate::{
    ids::{Epoch, NodeId, Uuid},
    protocol::ErrorCode,
    raft::{
        PeerRequest, Phase, Raft, RaftContext, RaftEvent, ReplicaKey, ReplyBody, SnapshotId,
        entry::{Content, Entry},
        error::RaftError,
        messages::{FetchLogRequest, FetchOutcome, VoteRequest},
    },
};

/// Only a forced quorum skips this many epochs.
const FORCED_EPOCHS: i32 = 1 << 21;

impl Subject {
    /// Gives it an input, and completes no file operation.
    fn act(&mut self, act: impl FnOnce(&mut Raft, &mut RaftContext<'_>)) {
        (self.quorum).act(self.id, |node, moment| node.call(moment, act));
    }

    fn take_events(&mut self) -> Vec<RaftEvent> {
        std::mem::take(&mut self.quorum.at(self.id).live.as_mut().unwrap().events)
    }

    fn elapsed_ms(&mut self, wait: impl FnOnce(&mut Self)) -> u64 {
        let since = self.quorum.now_us;
        wait(self);
        (self.quorum.now_us - since) / 1_000
    }

    /// A follower whose truncation of an uncommitted entry waits for the disk.
    fn truncating() -> Self {
        let mut subject = Self::follower();
        let own = subject.raft().last_position();
        subject.respond(ErrorCode::None, subject.entry_in(subject.epoch));
        subject.next_request();
        let diverging = subject.fetched(FetchOutcome::Diverging(own));
        subject.respond(ErrorCode::None, diverging);
        assert!(subject.raft().is_truncating_or_installing());
        subject
    }

    /// Answers both voters' next pre-votes or votes.
    fn vote(&mut self, is_pre_vote: bool, granted: bool) {
        let is_wanted =
            |it: &_| matches!(it, PeerRequest::Vote(it) if it.is_pre_vote == is_pre_vote);
        while !is_wanted(&self.next_request()) {}
        self.respond(ErrorCode::None, ReplyBody::Vote { granted });
        if !granted {
            assert!(is_wanted(&self.next_request()));
            self.respond(ErrorCode::None, ReplyBody::Vote { granted });
        }
    }

    /// Loses an election, and returns how long it waits before the next.
    fn lose_election(&mut self) -> u64 {
        self.vote(true, true);
        self.vote(false, false);
        self.elapsed_ms(|subject| subject.vote(true, true))
    }
}

fn is_snapshot_needed(event: &RaftEvent) -> bool {
    matches!(event, RaftEvent::SnapshotNeeded { .. })
}

#[test]
fn truncating_follower_starts_neither_an_election_nor_a_snapshot() {
    let mut subject = Subject::truncating();
    subject.take_events();
    subject.quorum.now_us += 60_000_000;
    let leader = subject.leader.id;
    subject.act(|raft, cx| {
        raft.config.max_record_bytes_between_snapshots = 0;
        raft.on_timeout(cx);
        let mut round = raft.suspect(cx.now.instant, leader);
        while let Some(suspicion) = round {
            round = raft.act_on(cx, suspicion);
        }
    });
    assert_eq!(subject.take_request(), None);
    assert!(!subject.take_events().iter().any(is_snapshot_needed));
}

#[test]
fn suspicion_of_the_current_leader_starts_a_pre_vote() {
    let mut subject = Subject::follower();
    let leader = subject.leader.id;
    subject.act(|raft, cx| {
        let first = raft.suspect(cx.now.instant, leader).unwrap();
        let second = raft.act_on(cx, first).unwrap();
        raft.act_on(cx, second);
    });
    assert!(matches!(subject.take_request(), Some(PeerRequest::Vote(_))));
}

#[test]
fn closing_leader_takes_no_snapshot_and_waits_only_for_its_resignation() {
    let mut subject = Subject::leader();
    subject.take_events();
    subject.act(|raft, cx| {
        raft.config.max_record_bytes_between_snapshots = 0;
        raft.close(cx);
        raft.maybe_request_snapshot(cx);
    });
    for _ in 0..2 {
        assert!(subject.raft().deadline().is_some());
        assert!(matches!(
            subject.next_request(),
            PeerRequest::EndQuorumEpoch(_)
        ));
        subject.respond(ErrorCode::None, ReplyBody::EndQuorumEpoch);
    }
    assert_eq!(subject.raft().deadline(), None);
    assert!(!subject.take_events().iter().any(is_snapshot_needed));
}

#[test]
fn leader_announces_itself_to_silent_voters_with_a_pause_after_each_response() {
    for (error, pauses, warning) in [
        (ErrorCode::None, 900..1_100, None),
        (ErrorCode::BrokerNotAvailable, 1..100, None),
        (
            ErrorCode::InvalidVoterKey,
            900..1_100,
            Some("has caught up"),
        ),
        (
            ErrorCode::InconsistentVoterSet,
            900..1_100,
            Some("check the"),
        ),
    ] {
        let mut subject = Subject::leader();
        let announce = |subject: &mut Subject| {
            let request = subject.next_request();
            assert!(
                matches!(request, PeerRequest::BeginQuorumEpoch(_)),
                "{request:?}"
            );
        };
        // The first voter never responds.
        (0..2).for_each(|_| announce(&mut subject));
        subject.take_events();
        subject.respond(error, ReplyBody::BeginQuorumEpoch);
        let pause_ms = subject.elapsed_ms(announce);
        assert!(pauses.contains(&pause_ms), "{error:?}: {pause_ms}");
        let is_told = |event: &RaftEvent| matches!((event, warning), (RaftEvent::Warning { message }, Some(words)) if message.contains(words));
        assert_eq!(subject.take_events().iter().any(is_told), warning.is_some());
    }
}

#[test]
fn backoff_after_lost_elections_starts_anew_with_each_leader() {
    let mut subject = Subject::follower();
    for _ in 0..6 {
        // It is at most 200 ms at first, and doubles up to a second.
        let pause_ms = subject.lose_election();
        assert!(pause_ms <= 210, "{pause_ms}");
        for _ in 0..4 {
            subject.vote(false, false);
            subject.vote(true, true);
        }
        subject.begin(Epoch(subject.raft().epoch().0 + 1), None);
        subject.quorum.messages.clear();
    }
}

#[test]
fn observer_asks_one_voter_at_a_time_once_its_epoch_is_durable() {
    let mut subject = Subject::observer();
    let epoch = subject.epoch_plus(1);
    subject.act(|raft, cx| {
        raft.become_unattached(cx, epoch);
        raft.on_timeout(cx);
    });
    assert_eq!(subject.take_request(), None);
    assert!(matches!(subject.next_request(), PeerRequest::Fetch(_)));
    subject.act(Raft::on_timeout);
    assert_eq!(subject.take_request(), None);

    // The entries are for the request of a role that this response ends.
    let end = subject.raft().probe().log_end;
    let leader = subject.call.unwrap().0;
    subject.respond_in(
        (epoch, Some(leader)),
        ErrorCode::None,
        subject.entry_in(epoch),
    );
    let probe = subject.raft().probe();
    assert_eq!((probe.leader, probe.log_end), (Some(leader), end));
}

#[test]
fn voter_that_a_forced_quorum_has_superseded_neither_stands_nor_votes() {
    let mut subject = Subject::follower();
    let epoch = subject.epoch_plus(FORCED_EPOCHS);
    subject.act(|raft, cx| raft.become_unattached(cx, epoch));
    assert!(!subject.raft().is_voter());
    let request = VoteRequest {
        candidate: subject.third,
        epoch,
        last: subject.raft().last_position(),
        ..subject.pre_vote()
    };
    let reply = subject.round_trip(PeerRequest::Vote(request));
    assert_eq!(reply.body, ReplyBody::Vote { granted: false });
}

#[test]
fn empty_replica_that_is_named_leader_of_an_epoch_it_never_led_looks_for_its_double() {
    let mut quorum = Quorum::new(1, 3, 0);
    quorum.start(1);
    let mut subject = Subject::of(quorum, 1);
    let rejection = ReplyBody::Vote { granted: false };
    for (epoch, looks) in [(5, true), (4, false)] {
        while !matches!(subject.next_request(), PeerRequest::Vote(_)) {}
        let call = subject.call;
        subject.quorum.messages.clear();
        subject.call = call;
        let named = (Epoch(epoch), Some(NodeId(1)));
        subject.respond_in(named, ErrorCode::FencedLeaderEpoch, rejection.clone());
        let has_requested =
            subject.take_request().is_some() && subject.call.unwrap().0 == NodeId(1);
        assert_eq!(has_requested, looks, "epoch {epoch}");
    }
}

#[test]
fn resignation_in_the_current_epoch_needs_no_write() {
    let mut subject = Subject::follower();
    let before = subject.quorum.at(subject.id).disk.writes;
    subject.resign(subject.leader.id, subject.epoch);
    assert!(matches!(subject.next_request(), PeerRequest::Vote(_)));
    assert_eq!(subject.quorum.at(subject.id).disk.writes, before);
}

#[test]
fn observer_is_described_only_with_its_latest_directory() {
    let mut subject = Subject::leader();
    let directory = Uuid([10; 16]);
    let wiped = ReplicaKey {
        directory,
        ..STRANGER
    };
    for replica in [STRANGER, wiped] {
        subject.quorum.now_us += 10_000;
        subject.round_trip(PeerRequest::Fetch(FetchLogRequest {
            cluster_id: None,
            replica,
            epoch: subject.epoch,
            fetch: subject.raft().last_position(),
            high_watermark: None,
            max_wait_ms: 0,
            max_bytes: 1_000,
        }));
    }
    let described = subject.raft().describe_quorum(Default::default()).unwrap();
    let observers = Vec::from_iter(described.observers.iter().map(|it| it.replica));
    assert_eq!(observers, [wiped]);
}

#[test]
fn closing_replica_sends_no_more_fetches() {
    let mut follower = Subject::follower();
    follower.act(Raft::close);
    follower.respond(ErrorCode::None, follower.fetched(FetchOutcome::default()));
    assert_eq!(follower.take_request(), None);

    let mut observer = Subject::observer();
    let epoch = observer.epoch;
    observer.act(|raft, cx| {
        raft.become_unattached(cx, epoch);
        raft.close(cx);
    });
    assert_eq!(observer.take_request(), None);
}

#[test]
fn replay_rejects_a_gap_and_an_epoch_that_goes_back() {
    let entries = |positions: &[(i64, i32)]| {
        let entry = |&(offset, epoch): &(i64, i32)| {
            let content = Content::Data(vec![Bytes::from_static(b"record")]);
            let built = Entry::build(offset, Epoch(epoch), Default::default(), content);
            built.unwrap().1.to_bytes()
        };
        Bytes::from(Vec::from_iter(positions.iter().map(entry)).concat())
    };
    for positions in [[(0, 2), (2, 2)], [(0, 2), (1, 1)]] {
        let mut quorum = Quorum::new(1, 3, 0);
        quorum.start(1);
        let mut subject = Subject::of(quorum, 1);
        while !matches!(subject.raft().phase, Phase::Loading(_)) {
            assert!(subject.quorum.step(u64::MAX));
        }
        subject.act(|raft, cx| {
            let result = raft.on_replayed(cx, &entries(&positions));
            assert!(
                matches!(result, Err(RaftError::Sequence { .. })),
                "{result:?}"
            );
        });
    }
}

#[test]
fn observer_pauses_after_the_response_to_its_pre_vote() {
    let mut subject = Subject::observer();
    let peer = subject.third.id;
    subject.act(|raft, cx| {
        assert!(raft.requests.is_ready(peer, cx.now.instant));
        raft.on_vote_reply(cx, peer, ErrorCode::None, true).unwrap();
        assert!(!raft.requests.is_ready(peer, cx.now.instant));
    });
}

#[test]
fn voter_that_is_unknown_to_another_in_the_first_election_warns() {
    let mut quorum = Quorum::new(1, 3, 0);
    quorum.start(1);
    let mut subject = Subject::of(quorum, 1);
    while !matches!(subject.next_request(), PeerRequest::Vote(_)) {}
    subject.take_events();
    subject.respond(
        ErrorCode::InconsistentVoterSet,
        ReplyBody::Vote { granted: false },
    );
    let events = subject.take_events();
    assert!(
        events
            .iter()
            .any(|it| matches!(it, RaftEvent::Warning { .. }))
    );
}

#[test]
fn snapshot_of_another_epoch_is_not_within_the_log() {
    let mut subject = Subject::follower();
    let (own, epoch) = (subject.raft().last_position(), subject.epoch_plus(2));
    subject.begin(epoch, None);
    subject.next_request();
    subject.respond(ErrorCode::None, subject.entry_in(epoch));
    for (later, is_within) in [(0, true), (1, false)] {
        let id = SnapshotId {
            end_offset: own.end,
            epoch: Epoch(own.epoch.0 + later),
        };
        assert_eq!(subject.raft().is_within_log(id), is_within);
    }
}
