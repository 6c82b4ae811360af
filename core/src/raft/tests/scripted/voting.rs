//! Tests whom a replica votes for, and when it sends its vote.

use super::{
    Make, Replica, config, first_entries, key, position, pre_vote, snapshot_file, snapshot_id,
    vote, wiped,
};
use crate::{
    ids::{Epoch, NodeId, Uuid},
    protocol::ErrorCode,
    raft::{PeerRequest, ReplicaKey, ReplyBody, VoteRequest},
};

const GRANTED: ReplyBody = ReplyBody::Vote { granted: true };

impl Replica {
    #[track_caller]
    fn votes_for(&mut self, request: VoteRequest) -> Result<bool, ErrorCode> {
        let reply = self.round_trip(PeerRequest::Vote(request));
        match reply.error {
            ErrorCode::None => Ok(reply.body == GRANTED),
            error => {
                assert_ne!(reply.body, GRANTED);
                Err(error)
            }
        }
    }

    fn is_bootstrap_voter(&self) -> bool {
        self.raft.election_store.durable().is_bootstrap_voter
    }
}

/// Names this replica as the recipient.
fn addressed(request: VoteRequest) -> VoteRequest {
    VoteRequest {
        voter: Some(key(1)),
        ..request
    }
}

#[test]
fn vote_is_sent_once_it_is_durable_and_only_to_one_candidate() {
    let mut replica = Replica::follower();
    replica.hold("sync quorum-state");
    let request = vote(3, 2, position(1, 4));
    let ticket = replica.submit(PeerRequest::Vote(request.clone()));
    assert_eq!(replica.votes_for(vote(2, 2, position(1, 9))), Ok(false));
    assert_eq!(replica.response(ticket), None);
    replica.release();
    assert_eq!(replica.response(ticket).unwrap().body, GRANTED);

    let mut replica = replica.kill().start().forget();
    let deadline = replica.raft.timing.role_deadline();
    assert_eq!(replica.votes_for(vote(2, 2, position(1, 9))), Ok(false));
    assert_eq!(replica.votes_for(request), Ok(true));
    assert_eq!(replica.performed, [""; 0]);
    assert_eq!(replica.raft.timing.role_deadline(), deadline);
}

#[test]
fn vote_in_a_known_epoch_waits_for_its_own_write() {
    let mut replica = Replica::follower();
    assert_eq!(replica.votes_for(vote(2, 2, position(1, 3))), Ok(false));
    assert_eq!(replica.raft.probe().voted_epoch, Epoch(2));
    replica.hold("sync quorum-state");
    let ticket = replica.submit(PeerRequest::Vote(vote(3, 2, position(1, 4))));
    assert_eq!(replica.response(ticket), None);
    replica.release();
    assert_eq!(replica.response(ticket).unwrap().body, GRANTED);
    assert_eq!(replica.raft.probe().voted, Some(key(3)));
}

#[test]
fn vote_that_is_decided_during_a_write_waits_for_the_next_write() {
    let mut replica = Replica::follower();
    replica.hold("sync __cluster");
    replica.begin_epoch(3, 2);
    let ticket = replica.submit(PeerRequest::Vote(vote(3, 3, position(1, 4))));
    assert_eq!(replica.pending().len(), 1, "one write at a time");
    replica.hold("sync quorum-state");
    assert_eq!(replica.raft.probe().voted_epoch, Epoch(2));
    assert_eq!(replica.response(ticket), None);
    replica.release();
    assert_eq!(replica.response(ticket).unwrap().body, GRANTED);
}

#[test]
fn first_vote_waits_until_the_directory_is_durable() {
    let mut replica = Replica::new(config(&[1, 2, 3]));
    replica.hold("sync root");
    let mut replica = replica.start();
    let ticket = replica.submit(PeerRequest::Vote(vote(2, 1, position(0, 0))));
    assert_eq!(replica.response(ticket), None);
    replica.release();
    assert_eq!(replica.response(ticket).unwrap().body, GRANTED);
}

#[test]
fn vote_needs_a_possible_epoch_and_a_log_that_is_up_to_date() {
    let invalid = Err(ErrorCode::InvalidRequest);
    let fenced = Err(ErrorCode::FencedLeaderEpoch);
    for (request, outcome, epoch) in [
        (vote(3, 2, position(2, 9)), invalid, 1),
        (pre_vote(3, 1, position(2, 9)), invalid, 1),
        (pre_vote(3, 0, position(0, 0)), fenced, 1),
        (vote(3, 2, position(1, 3)), Ok(false), 2),
        (vote(3, 2, position(0, 9)), Ok(false), 2),
        (vote(3, 2, position(1, 4)), Ok(true), 2),
        (vote(3, 3, position(2, 1)), Ok(true), 3),
        (pre_vote(3, 2, position(1, 3)), Ok(false), 2),
        (pre_vote(3, 2, position(1, 4)), Ok(true), 2),
    ] {
        let mut replica = Replica::follower();
        assert_eq!(replica.votes_for(request.clone()), outcome, "{request:?}");
        let probe = replica.raft.probe();
        assert_eq!(probe.epoch, Epoch(epoch), "{request:?}");
        assert_eq!(probe.leader.is_some(), epoch == 1, "{request:?}");
        let is_bound = outcome == Ok(true) && !request.is_pre_vote;
        assert_eq!(probe.voted == Some(key(3)), is_bound, "{request:?}");
    }
}

#[test]
fn pre_vote_is_granted_only_without_a_live_leader_and_changes_nothing() {
    let cases: [(Make, bool); 6] = [
        (Replica::follower, false),
        (Replica::observer, false),
        (Replica::leader, false),
        (|| Replica::follower().kill().start().forget(), true),
        (Replica::prospective, true),
        (Replica::candidate, true),
    ];
    for (make, granted) in cases {
        let mut replica = make();
        let before = replica.raft.probe();
        let request = pre_vote(3, before.epoch.0, replica.raft.last_position());
        assert_eq!(replica.votes_for(request), Ok(granted), "{before:?}");
        assert_eq!(replica.raft.probe(), before);
    }
}

#[test]
fn replica_that_knows_the_leader_gives_no_vote_in_its_epoch() {
    let mut replica = Replica::follower();
    replica.begin_epoch(2, 2);
    assert_eq!(replica.votes_for(vote(3, 2, position(1, 4))), Ok(false));
    assert_eq!(replica.role(), "Follower");
}

#[test]
fn unknown_candidate_needs_the_cluster_id_this_key_and_a_later_log() {
    let unknown = Err(ErrorCode::InconsistentVoterSet);
    let later = addressed(vote(9, 2, position(1, 5)));
    let anonymous = VoteRequest {
        cluster_id: None,
        ..later
    };
    for (request, outcome) in [
        (later, Ok(true)),
        (anonymous, unknown),
        (vote(9, 2, position(1, 5)), unknown),
        (addressed(vote(9, 2, position(1, 4))), unknown),
        (pre_vote(9, 1, position(1, 5)), unknown),
    ] {
        let mut replica = Replica::follower();
        assert_eq!(replica.votes_for(request.clone()), outcome, "{request:?}");
    }
}

#[test]
fn request_names_this_replica_with_its_directory_or_with_none() {
    let unspecified = ReplicaKey {
        id: NodeId(1),
        directory: Uuid::ZERO,
    };
    let other = ReplicaKey {
        id: NodeId(2),
        ..key(1)
    };
    for (voter, outcome) in [
        (key(1), Ok(true)),
        (unspecified, Ok(true)),
        (wiped(1), Err(ErrorCode::InvalidVoterKey)),
        (other, Err(ErrorCode::InvalidVoterKey)),
    ] {
        let request = VoteRequest {
            voter: Some(voter),
            ..vote(3, 2, position(1, 4))
        };
        assert_eq!(Replica::follower().votes_for(request), outcome, "{voter:?}");
    }
}

#[test]
fn observer_votes_only_if_the_candidate_lists_it() {
    let request = vote(3, 2, position(1, 5));
    assert_eq!(Replica::observer().votes_for(request.clone()), Ok(false));
    let mut replica = Replica::observer();
    assert_eq!(replica.votes_for(addressed(request)), Ok(true));
    assert_eq!(replica.role(), "Observer");
}

#[test]
fn empty_replica_is_a_witness_only_for_pre_votes_that_name_no_voter() {
    let unknown = Err(ErrorCode::InconsistentVoterSet);
    for (request, outcome) in [
        (pre_vote(9, 0, position(0, 0)), Ok(true)),
        (addressed(pre_vote(9, 0, position(0, 0))), unknown),
        (vote(9, 1, position(0, 0)), unknown),
    ] {
        assert_eq!(Replica::empty().votes_for(request), outcome);
    }
}

#[test]
fn empty_replica_votes_in_a_cluster_only_if_it_voted_in_its_bootstrap() {
    let mut replica = Replica::empty();
    assert_eq!(replica.votes_for(vote(3, 2, position(1, 4))), Ok(false));
    assert_eq!(replica.votes_for(vote(3, 3, position(1, 4))), Ok(false));

    let mut replica = Replica::empty().join().kill().start();
    assert_eq!(replica.votes_for(vote(3, 2, position(1, 3))), Ok(true));
    assert_eq!(replica.votes_for(vote(3, 3, position(1, 4))), Ok(true));
}

#[test]
fn replica_whose_directory_has_been_in_a_cluster_votes_in_no_bootstrap() {
    let mut replica = Replica::new(config(&[1, 2, 3]));
    replica.raft.peers.cluster_data = Some("orders-0".into());
    replica.raft.peers.was_reset = true;
    let request = vote(2, 1, position(0, 0));
    assert_eq!(replica.start().votes_for(request), Ok(false));
}

#[test]
fn bootstrap_vote_excuses_an_empty_log_until_the_log_is_durable() {
    let mut replica = Replica::empty().join();
    replica.hold("sync log");
    replica.serve_batches(&first_entries(&[1, 2, 3]), 0);
    replica.begin_epoch(2, 2);
    assert!(replica.is_bootstrap_voter());
    replica.release();
    assert_eq!(replica.votes_for(vote(3, 3, position(1, 4))), Ok(true));
    assert!(!replica.is_bootstrap_voter());

    let mut replica = Replica::empty().join();
    let id = snapshot_id(1, 20);
    replica.hold("write synced-mark");
    replica.serve_snapshot(id, snapshot_file(id, &[1, 2, 3], &[]));
    let witness = replica.votes_for(pre_vote(9, 1, position(0, 0)));
    assert_eq!(witness, Err(ErrorCode::InconsistentVoterSet));
    replica.begin_epoch(2, 2);
    assert!(!replica.is_bootstrap_voter());
}

#[test]
fn replica_that_began_empty_votes_once_it_has_the_earlier_commits() {
    for (high_watermark, granted) in [(4, true), (5, false)] {
        let mut replica = Replica::empty();
        replica.begin_epoch(2, 1);
        replica.serve_batches(&first_entries(&[2, 3]), high_watermark);
        replica.reject(2, ErrorCode::InconsistentVoterSet);
        replica.serve_batches(&first_entries(&[2, 3]), high_watermark);
        let request = addressed(vote(3, 2, position(1, 9)));
        assert_eq!(replica.votes_for(request), Ok(granted));
    }
}

#[test]
fn request_of_another_cluster_or_far_ahead_changes_nothing() {
    let foreign = VoteRequest {
        cluster_id: Some("other".into()),
        ..vote(3, 2, position(1, 4))
    };
    let mut replica = Replica::follower();
    let before = replica.raft.probe();
    let (near, far) = (1 << 18, 1 + (1 << 18));
    assert_eq!(
        replica.votes_for(foreign),
        Err(ErrorCode::InconsistentClusterId)
    );
    assert_eq!(replica.begin_epoch(3, far), ErrorCode::UnknownLeaderEpoch);
    assert_eq!(replica.raft.probe(), before);
    assert_eq!(replica.begin_epoch(3, near), ErrorCode::None);
}

#[test]
fn replica_is_superseded_for_good_once_the_forced_epoch_is_durable() {
    let mut replica = Replica::follower();
    replica.hold("sync quorum-state");
    replica.respond_in((2, 1 + (1 << 20), Some(3)), ErrorCode::None, None);
    assert_eq!(replica.role(), "Observer");
    assert!(!replica.raft.is_superseded_offset(0));
    replica.release();
    let forced = 4 + (1 << 32);
    let offsets = [0, forced - 1, forced];
    let superseded = offsets.map(|offset| replica.raft.is_superseded_offset(offset));
    assert_eq!(superseded, [true, true, false]);
    assert_eq!(replica.kill().start().role(), "Observer");
}

#[test]
fn voter_that_lags_behind_the_high_watermark_still_votes() {
    let mut replica = Replica::follower();
    replica.begin_epoch(2, 2);
    replica.serve_record(9);
    assert_eq!(replica.votes_for(vote(3, 3, position(2, 9))), Ok(true));
}

#[test]
fn election_state_is_replaced_atomically_except_in_a_bootstrap() {
    let renames = |replica: &Replica| {
        let performed = replica.performed.iter();
        performed.filter(|it| *it == "rename quorum-state").count()
    };
    assert_eq!(renames(&Replica::new(config(&[1])).start()), 0);
    let mut replica = Replica::follower().kill().start();
    assert_eq!(renames(&replica), 1);
    replica.hold("sync quorum-state");
    for epoch in [2, 3, 4] {
        replica.begin_epoch(3, epoch);
    }
    replica.release();
    assert_eq!(renames(&replica), 3, "epoch 3 is never written");
    assert_eq!(replica.raft.probe().voted_epoch, Epoch(4));
}

#[test]
#[should_panic = "its vote or leader changed"]
fn second_vote_in_an_epoch_is_never_stored() {
    Replica::follower().call(|raft, cx| {
        let mut state = raft.next_state(Epoch(1));
        state.voted = Some(key(3));
        raft.decide(cx, state);
    });
}

#[test]
#[should_panic = "its vote or leader changed"]
fn second_leader_of_an_epoch_is_never_stored() {
    Replica::follower().call(|raft, cx| {
        let mut state = raft.next_state(Epoch(1));
        state.leader = Some(NodeId(3));
        raft.decide(cx, state);
    });
}
