//! Tests a replica that stands for election.

use std::collections::BTreeSet;

use super::{Make, Replica, batch, config, key, position, records, vote, voter_change, voters};
use crate::{
    ids::{Epoch, NodeId},
    logdir::BootstrapDenial,
    protocol::ErrorCode,
    raft::{EarlyElection, FetchOutcome, PeerRequest, Raft, RaftEvent, ReplyBody, timing::Timing},
    time::Instant,
};

impl Replica {
    /// Waits for the next pre-vote, and lets the peers grant it and the vote.
    fn win_election(&mut self, peers: &[i32]) {
        self.wait_for_role("Prospective");
        for _ in 0..2 {
            peers.iter().for_each(|peer| self.grant(*peer, true));
        }
    }

    fn suspect(&self, node: i32) -> Option<EarlyElection> {
        self.raft.suspect(self.now().instant, NodeId(node))
    }

    fn act_on(&mut self, round: Option<EarlyElection>) -> Option<EarlyElection> {
        self.call(|raft, cx| raft.act_on(cx, round.expect("a round")))
    }
}

/// Has the bootstrap server -2, which is also a witness.
fn with_witness(mut replica: Replica) -> Replica {
    replica.raft.peers.bootstrap_servers = vec![NodeId(-2)];
    replica.raft.peers.witnesses = vec![NodeId(-2)];
    replica.start()
}

#[test]
fn follower_stands_a_fetch_timeout_after_its_last_response() {
    let mut replica = Replica::follower();
    replica.pass(700);
    replica.serve(FetchOutcome::default(), 4);
    replica.sent();
    assert_eq!(replica.wait_for_role("Prospective"), 2_000);
    assert_eq!(replica.sent(), "PreVote 2, PreVote 3");
    assert!(!replica.raft.is_led());
    replica.grant(3, true);
    assert_eq!(replica.sent(), "Vote 2, Vote 3");
    replica.grant(3, true);
    assert_eq!(replica.sent(), "Begin 2, Begin 3");
    replica.acknowledge(3);
    let (epoch, leader) = (Epoch(2), None);
    replica
        .events
        .retain(|it| !matches!(it, RaftEvent::Notice(_)));
    let changed = RaftEvent::LeaderChanged { epoch, leader };
    assert_eq!(replica.events, [changed, RaftEvent::BecameLeader { epoch }]);
}

#[test]
fn lost_pre_vote_returns_to_the_last_leader() {
    let mut replica = Replica::prospective();
    replica.grant(3, false);
    assert_eq!((replica.role(), &*replica.sent()), ("Prospective", ""));
    replica.grant(2, false);
    assert_eq!((replica.role(), &*replica.sent()), ("Follower", "Fetch 2"));

    let waited = Replica::prospective().wait_for_role("Follower");
    assert!((1_000..2_000).contains(&waited), "{waited}");
}

#[test]
fn prospective_follows_a_reported_leader_unless_that_has_timed_out() {
    let mut replica = Replica::prospective();
    replica.respond_in((3, 1, Some(2)), ErrorCode::None, None);
    assert_eq!(replica.role(), "Prospective");

    let mut replica = Replica::candidate();
    replica.wait_for_role("Prospective");
    replica.respond_in((3, 2, Some(2)), ErrorCode::None, None);
    assert_eq!(replica.role(), "Follower");
}

#[test]
fn leader_of_an_earlier_epoch_is_not_followed() {
    let mut replica = Replica::candidate();
    replica.respond_in((3, 1, Some(2)), ErrorCode::None, None);
    assert_eq!(replica.role(), "Candidate");
}

#[test]
fn candidate_requests_votes_and_starts_its_timeout_once_its_vote_is_durable() {
    let mut replica = Replica::prospective();
    replica.hold("sync quorum-state");
    replica.grant(2, true);
    replica.pass(999);
    assert_eq!((replica.role(), &*replica.sent()), ("Candidate", ""));
    replica.release();
    assert_eq!(replica.sent(), "Vote 2, Vote 3");
    let waited = replica.wait_for_role("Prospective");
    assert!((1_000..2_000).contains(&waited), "{waited}");
}

#[test]
fn candidate_requests_no_votes_before_its_directory_is_durable() {
    let mut replica = Replica::follower().kill();
    replica.hold("sync root");
    let mut replica = replica.start();
    replica.wait_for_role("Prospective");
    replica.sent();
    replica.grant(2, true);
    replica.grant(3, true);
    assert_eq!((replica.role(), &*replica.sent()), ("Candidate", ""));
    replica.release();
    replica.grant(2, true);
    assert_eq!(replica.role(), "Leader");
}

#[test]
fn sole_voter_leads_again_once_its_vote_and_directory_are_durable() {
    for held in ["sync root", "sync quorum-state"] {
        let mut replica = Replica::sole_voter().kill();
        replica.hold(held);
        let mut replica = replica.start();
        replica.pass(10_000);
        assert_eq!(replica.role(), "Candidate", "{held}");
        replica.release();
        assert!(replica.raft.is_leader(), "{held}");
        assert_eq!(replica.raft.epoch(), Epoch(2), "{held}");
    }
}

#[test]
fn identity_errors_are_rejections_and_other_errors_are_retried() {
    for (error, words) in [
        (ErrorCode::InvalidVoterKey, "node 2 has a different"),
        (ErrorCode::InconsistentVoterSet, "node 2 does not recognise"),
        (
            ErrorCode::InconsistentClusterId,
            "node 2 belongs to another",
        ),
    ] {
        let mut replica = Replica::prospective();
        let granted = Some(ReplyBody::Vote { granted: true });
        replica.respond_in((2, 1, None), error, granted);
        replica.grant(3, false);
        assert_eq!(replica.role(), "Follower", "{error}");
        replica.wait_for_role("Prospective");
        replica.reject(2, error);
        let warnings = replica.warnings();
        assert!(warnings.starts_with(words), "{warnings}");
        assert_eq!(warnings.lines().count(), 1, "{warnings}");
    }
    let mut replica = Replica::prospective();
    replica.reject(2, ErrorCode::BrokerNotAvailable);
    assert_eq!(replica.wait_for_request(), 20);
    assert_eq!(replica.sent(), "PreVote 2");
}

#[test]
fn first_pre_vote_after_a_start_waits_briefly_for_every_voter() {
    let won = || {
        let mut replica = Replica::follower().kill().start();
        replica.wait_for_role("Prospective");
        replica.grant(2, true);
        replica
    };
    assert_eq!(won().wait_for_role("Candidate"), 250);

    let mut replica = won();
    replica.grant(3, false);
    replica.grant(2, true);
    assert_eq!(replica.role(), "Leader");
    replica.wait_for_role("Prospective");
    replica.grant(2, true);
    assert_eq!(replica.role(), "Candidate");
}

#[test]
fn bootstrap_leader_appends_once_it_knows_every_directory() {
    let mut replica = Replica::empty();
    replica.win_election(&[2, 3]);
    assert!(replica.raft.election_store.durable().is_bootstrap_voter);
    replica.acknowledge(2);
    assert_eq!((replica.role(), replica.log_end()), ("Leader", 0));
    assert!(!replica.raft.is_elected() && !replica.raft.awaits_bootstrap());
    replica.acknowledge(3);
    assert_eq!(*replica.raft.voters(), voters(&[1, 2, 3]));
    assert!(replica.raft.is_elected() && replica.raft.is_founded());
    assert!(!replica.raft.is_leader());
    replica.acknowledge(3);
    assert_eq!(replica.raft.high_watermark(), 5);
    assert!(replica.raft.is_leader());
}

#[test]
fn only_the_candidate_of_a_bootstrap_with_peers_is_a_bootstrap_voter() {
    for replica in [Replica::sole_voter(), Replica::candidate()] {
        assert!(!replica.raft.election_store.durable().is_bootstrap_voter);
    }
}

#[test]
fn deferred_bootstrap_waits_for_the_records_of_the_host() {
    let elected = || {
        let mut replica = Replica::new(config(&[1, 2]));
        replica.raft.defer_bootstrap();
        let mut replica = replica.start();
        assert!(!replica.raft.awaits_bootstrap());
        replica.win_election(&[2]);
        replica.acknowledge(2);
        assert!(replica.raft.awaits_bootstrap());
        replica
    };
    let mut replica = elected();
    assert_eq!(replica.log_end(), 0);
    replica.call(|raft, cx| raft.bootstrap(cx, records(&["imported"])));
    assert_eq!(replica.raft.probe().flushed_end, 4);

    let mut replica = Replica::sole_voter().kill();
    replica.raft.defer_bootstrap();
    assert!(replica.start().raft.is_leader(), "the cluster exists");

    let mut replica = Replica::new(config(&[1]));
    replica.raft.defer_bootstrap();
    let mut replica = replica.start();
    assert!(replica.raft.awaits_bootstrap());
    replica.call(Raft::close);
    assert!(!replica.raft.awaits_bootstrap());
}

#[test]
fn bootstrap_needs_the_pre_vote_of_every_witness() {
    for granted in [false, true] {
        let mut replica = with_witness(Replica::new(config(&[1])));
        assert_eq!(replica.role(), "Unattached");
        replica.wait_for_role("Prospective");
        assert_eq!(replica.sent(), "PreVote -2");
        replica.grant(-2, granted);
        assert_eq!(replica.raft.is_leader(), granted);
        assert_eq!(replica.sent(), "");
    }
}

#[test]
fn existing_cluster_needs_no_witness_and_counts_none() {
    assert!(with_witness(Replica::sole_voter().kill()).raft.is_leader());

    let mut replica = with_witness(Replica::follower().kill());
    replica.wait_for_role("Prospective");
    replica.grant(-2, true);
    replica.pass(500);
    assert_eq!(replica.role(), "Prospective");

    let mut replica = with_witness(Replica::follower().kill());
    replica.wait_for_role("Prospective");
    replica.sent();
    replica.reject(-2, ErrorCode::InconsistentVoterSet);
    replica.grant(2, true);
    replica.grant(3, true);
    assert_eq!(replica.sent(), "Vote 2, Vote 3");
    assert_eq!(replica.warnings(), "");
}

#[test]
fn foreign_bootstrap_server_is_reported_without_its_placeholder_id() {
    let mut replica = with_witness(Replica::new(config(&[1])));
    replica.wait_for_role("Prospective");
    replica.reject(-2, ErrorCode::InconsistentClusterId);
    assert!(replica.warnings().starts_with("a bootstrap server belongs"));
}

#[test]
fn empty_voter_that_an_existing_cluster_does_not_list_gives_no_warning() {
    let mut replica = Replica::empty();
    replica.round_trip(PeerRequest::Vote(vote(2, 2, position(1, 4))));
    replica.wait_for_role("Prospective");
    replica.reject(2, ErrorCode::InconsistentVoterSet);
    assert_eq!((replica.role(), &*replica.warnings()), ("Unattached", ""));
}

#[test]
fn node_that_was_reset_or_not_formatted_stands_only_in_an_existing_cluster() {
    for was_reset in [false, true] {
        let start = |mut replica: Replica| {
            let denial = BootstrapDenial::Unformatted("data".into());
            replica.raft.peers.bootstrap_denial = (!was_reset).then_some(denial);
            replica.raft.peers.was_reset = was_reset;
            let mut replica = replica.start();
            replica.wait_for_role("Prospective");
            replica.grant(2, true);
            replica.grant(3, !replica.raft.is_founded());
            replica
        };
        let replica = start(Replica::new(config(&[1, 2, 3])));
        assert_eq!(replica.role(), "Prospective");
        assert_eq!(replica.raft.bootstrap_denial().is_none(), was_reset);
        assert!(was_reset || !replica.requests.contains_key(&1));

        let replica = start(Replica::follower().kill());
        assert_eq!(replica.role(), "Candidate");
        assert_eq!(replica.raft.bootstrap_denial(), None);
    }
}

#[test]
fn second_process_with_this_node_id_stops() {
    let mut replica = Replica::empty();
    replica.wait_for_role("Prospective");
    replica.respond_in((2, 5, Some(1)), ErrorCode::FencedLeaderEpoch, None);
    assert_eq!(
        (replica.role(), replica.raft.epoch()),
        ("Unattached", Epoch(5))
    );
    replica.respond_in((1, 5, Some(1)), ErrorCode::None, None);
    replica.assert_fails("another process runs with this node.id");
}

#[test]
fn empty_observer_that_is_named_leader_waits_for_the_next_election() {
    let mut replica = Replica::new(config(&[2])).start().forget();
    replica.respond_in((2, 5, Some(1)), ErrorCode::FencedLeaderEpoch, None);
    assert_eq!(replica.wait_for_request(), 20);
    assert_eq!(replica.sent(), "Fetch 2");
}

#[test]
fn replica_that_may_have_led_is_not_disturbed_when_named_leader() {
    let mut replica = Replica::empty();
    replica.win_election(&[2, 3]);
    replica.respond_in((2, 1, Some(1)), ErrorCode::None, None);
    assert_eq!(replica.role(), "Leader");

    let mut replica = Replica::follower();
    replica.respond_in((2, 5, Some(1)), ErrorCode::FencedLeaderEpoch, None);
    assert_eq!((replica.role(), &*replica.sent()), ("Unattached", ""));
}

#[test]
fn follower_with_a_stalled_disk_stands_only_after_the_stall() {
    let mut replica = Replica::follower();
    replica.call(|raft, cx| raft.set_disk_stalled(cx, true));
    assert_eq!(replica.raft.live_leader(), Some(NodeId(2)));
    replica.pass(5_000);
    assert_eq!(
        (replica.role(), replica.raft.live_leader()),
        ("Follower", None)
    );
    replica.call(|raft, cx| raft.set_disk_stalled(cx, false));
    assert_eq!(replica.wait_for_role("Prospective"), 1_000);
}

#[test]
fn sole_voter_with_a_stalled_disk_stands_all_the_same() {
    let mut replica = Replica::sole_voter().kill();
    replica.call(|raft, cx| raft.set_disk_stalled(cx, true));
    assert!(replica.start().raft.is_leader());
}

#[test]
fn suspicion_starts_pre_votes_in_the_order_of_the_survivors() {
    let mut replica = Replica::follower();
    assert!(replica.suspect(3).is_none());
    let next = replica.act_on(replica.suspect(2));
    assert_eq!(replica.sent(), "PreVote 2, PreVote 3");
    assert_eq!(
        next.unwrap().deadline(),
        replica.now().instant.plus_millis(50)
    );

    let mut replica = Replica::follower();
    replica.serve_batches(&[batch(4, 1, voter_change(&[0, 1, 2, 3]))], 4);
    let next = replica.act_on(replica.suspect(2));
    assert_eq!(
        (replica.role(), replica.raft.live_leader()),
        ("Follower", None)
    );
    replica.act_on(next);
    assert_eq!(replica.role(), "Prospective");

    let mut replica = Replica::observer();
    replica.act_on(replica.suspect(2));
    assert_eq!(replica.raft.leader_id(), None);
}

#[test]
fn suspicion_repeats_a_pre_vote_only_after_a_rejection() {
    let mut replica = Replica::prospective();
    let next = replica.act_on(replica.suspect(2));
    assert_eq!(replica.sent(), "");
    replica.grant(3, false);
    replica.act_on(next);
    assert_eq!(replica.sent(), "PreVote 2, PreVote 3");
}

#[test]
fn split_vote_does_not_wait_for_the_suspected_voter() {
    for is_split in [false, true] {
        let mut replica = Replica::prospective();
        let round = replica.suspect(2);
        replica.grant(3, true);
        if is_split {
            replica.grant(3, false);
        }
        let next = replica.act_on(round);
        let deadline = replica.raft.timing.role_deadline();
        replica.act_on(next);
        assert_eq!(replica.raft.timing.role_deadline(), deadline);
        let waited = replica.wait_for_role("Prospective");
        assert_eq!(waited <= 200, is_split, "{waited}");
    }
}

#[test]
fn suspicion_ends_after_twenty_rounds_or_when_it_is_pointless() {
    let mut replica = Replica::follower();
    let rounds = std::iter::successors(replica.suspect(2), |it| replica.act_on(Some(*it)));
    assert_eq!(rounds.take(99).count(), 21);

    let ends: [fn(&mut Replica); 3] = [
        |replica| assert_eq!(replica.begin_epoch(3, 2), ErrorCode::None),
        |replica| replica.call(Raft::close),
        |replica| replica.serve(FetchOutcome::Diverging(position(1, 0)), 0),
    ];
    for end in ends {
        let mut replica = Replica::follower();
        let round = replica.suspect(2);
        end(&mut replica);
        assert!(replica.act_on(round).is_none());
        assert_eq!(replica.role(), "Follower");
    }
}

#[test]
fn status_follows_the_role() {
    // Each row has: is led, is current, is caught up, has a live leader.
    let cases: [(Make, [bool; 4]); 7] = [
        (Replica::empty, [false; 4]),
        (Replica::follower, [true; 4]),
        (Replica::observer, [true; 4]),
        (
            || Replica::follower().kill().start(),
            [true, false, false, false],
        ),
        (Replica::prospective, [false; 4]),
        (Replica::elected, [true, false, false, true]),
        (Replica::leader, [true, true, false, true]),
    ];
    for (make, expected) in cases {
        let raft = make().raft;
        let is_live = raft.live_leader().is_some();
        let status = [
            raft.is_led(),
            raft.is_current(),
            raft.is_caught_up(),
            is_live,
        ];
        assert_eq!(status, expected, "{:?}", raft.probe());
    }
}

#[test]
fn timeouts_are_random_within_bounds_that_double_with_lost_elections() {
    let mut timing = Timing::new(&config(&[1]));
    let millis = |at: Instant| at.as_nanos() / 1_000_000;
    let waits = (0..200).map(|_| millis(timing.election_deadline(Instant::ORIGIN)));
    let waits = BTreeSet::from_iter(waits);
    assert!(waits.len() > 100 && waits.iter().all(|it| (1_000..2_000).contains(it)));
    for bound in [200, 400, 800, 1_000, 1_000] {
        let waits = BTreeSet::from_iter((0..2_000).map(|_| {
            timing.back_off(Instant::ORIGIN);
            millis(timing.role_deadline().unwrap())
        }));
        assert!(waits.iter().all(|it| (1..=bound).contains(it)));
        assert!(waits.last() > Some(&(bound * 9 / 10)), "{bound}");
        timing.count_lost_election();
    }
}

#[test]
fn backoff_grows_with_each_lost_election() {
    let mut replica = Replica::candidate();
    let waits = (0..8).map(|_| {
        replica.grant(2, false);
        replica.grant(3, false);
        let waited = replica.wait_for_role("Prospective");
        replica.grant(2, true);
        waited
    });
    let longest = waits.max().unwrap();
    assert!((201..=1_000).contains(&longest), "{longest}");
    assert_eq!(replica.raft.probe().voted, Some(key(1)));
}

#[test]
fn bootstrap_leader_is_announced_only_with_its_bootstrap_records() {
    let mut replica = Replica::empty();
    replica.win_election(&[2, 3]);
    replica.acknowledge(2);
    replica.acknowledge(3);
    let mut request = replica.fetch_request(2);
    request.fetch.end = 3;
    replica.submit(PeerRequest::Fetch(request));
    assert_eq!(replica.raft.high_watermark(), 3);
    assert!(!replica.raft.is_leader());
}

#[test]
fn voter_that_the_removal_of_its_leader_leaves_alone_takes_over() {
    let mut replica = Replica::empty().join().catch_up(&[1, 2]);
    replica.serve_batches(&[batch(4, 1, voter_change(&[1]))], 4);
    replica.begin_epoch(2, 2);
    assert_eq!(replica.wait_for_role("Leader"), 2_000);
}

#[test]
fn suspected_leader_takes_no_turn_among_the_survivors() {
    let mut replica = Replica::empty().join().catch_up(&[0, 1, 2]);
    replica.begin_epoch(0, 2);
    replica.act_on(replica.suspect(0));
    assert_eq!(replica.role(), "Prospective");
}
