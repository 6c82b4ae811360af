//! Tests how a leader begins, keeps and ends its epoch, changes voters, and how replicas shut down.

use super::{Make, Replica, config, key, position, records, vote, voters, wiped};
use crate::{
    ids::{Epoch, NodeId},
    protocol::ErrorCode,
    raft::{
        EndQuorumEpochRequest, Endpoint, FetchLogRequest, Freshness, PeerRequest, Raft, RaftEvent,
        ReplicaKey, ReplyBody, Voter, VoterSet, messages::BeginQuorumEpochRequest, role::Role,
    },
    time::Instant,
};

impl Replica {
    fn end_epoch(&mut self, leader: i32, epoch: i32, preferred: &[i32]) -> ErrorCode {
        let request = EndQuorumEpochRequest {
            cluster_id: None,
            leader: NodeId(leader),
            epoch: Epoch(epoch),
            preferred: preferred.iter().copied().map(key).collect(),
            endpoints: Vec::new(),
        };
        self.round_trip(PeerRequest::EndQuorumEpoch(request)).error
    }

    fn change_voters(&mut self, ids: &[i32]) {
        self.call(|raft, cx| raft.change_voters(cx, voters(ids)));
    }

    fn closed_events(&self) -> usize {
        let events = self.events.iter();
        events.filter(|it| **it == RaftEvent::Closed).count()
    }

    /// Returns the time in milliseconds up to which this replica is known to be current.
    fn observe(&self, freshness: &mut Freshness) -> Option<u64> {
        freshness.observe(&self.raft, self.now().instant);
        freshness.current_at().map(|at| at.as_nanos() / 1_000_000)
    }
}

fn begin(leader: i32, epoch: i32, voter: Option<ReplicaKey>) -> PeerRequest {
    PeerRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
        cluster_id: None,
        voter,
        leader: NodeId(leader),
        epoch: Epoch(epoch),
        endpoints: Vec::new(),
    })
}

#[test]
fn leader_resigns_one_and_a_half_fetch_timeouts_after_the_last_majority() {
    let mut replica = Replica::leader();
    replica.append();
    replica.pass(2_500);
    replica.acknowledge(3);
    replica.pass(500);
    replica.acknowledge(9);
    assert_eq!(replica.wait_for_role("Resigned"), 2_500);
    assert!(replica.sent().ends_with("End 2, End 3"));
    let PeerRequest::EndQuorumEpoch(request) = &replica.requests[&2].1 else {
        panic!("{:?}", replica.requests);
    };
    assert_eq!(request.preferred, [key(3), key(2)]);

    replica.respond(2, ReplyBody::EndQuorumEpoch);
    replica.disconnect(3);
    assert_eq!(replica.wait_for_request(), 20);
    assert_eq!(replica.sent(), "End 3");
}

#[test]
fn leader_announces_itself_again_to_each_voter_that_stops_fetching() {
    let mut replica = Replica::leader();
    replica.pass(300);
    replica.acknowledge(2);
    for (wait, request) in [(700, "Begin 3"), (300, "Begin 2")] {
        assert_eq!(replica.wait_for_request(), wait);
        assert_eq!(replica.sent(), request);
    }
}

#[test]
fn leader_that_committed_nothing_reports_no_lost_leadership() {
    let mut replica = Replica::elected();
    replica.wait_for_role("Resigned");
    let is_lost = |it: &RaftEvent| matches!(it, RaftEvent::LostLeadership { .. });
    assert!(!replica.events.iter().any(is_lost));
}

#[test]
fn host_learns_of_each_leader_once() {
    let mut replica = Replica::prospective();
    replica.wait_for_role("Follower");
    for epoch in [2, 2, 3] {
        replica.begin_epoch(3, epoch);
    }
    let changed = [2, 3].map(|epoch| RaftEvent::LeaderChanged {
        epoch: Epoch(epoch),
        leader: Some(NodeId(3)),
    });
    assert_eq!(replica.events, changed);
}

#[test]
fn epoch_keeps_its_leader_and_a_repeated_announcement_changes_nothing() {
    for make in [Replica::follower, Replica::prospective, Replica::leader] {
        let mut replica = make();
        let before = replica.raft.probe();
        replica.begin_epoch(3, before.epoch.0);
        assert_eq!(replica.raft.probe(), before);
    }
    let mut replica = Replica::follower();
    replica.begin_epoch(2, 1);
    assert_eq!(replica.sent(), "");

    replica.end_epoch(2, 1, &[3]);
    replica.begin_epoch(2, 1);
    assert_eq!(replica.raft.leader_id(), None, "the epoch has ended");
}

#[test]
fn unknown_leader_must_name_the_cluster_and_cannot_depose_a_sole_voter() {
    let unknown = ErrorCode::InconsistentVoterSet;
    let mut replica = Replica::follower();
    assert_eq!(replica.round_trip(begin(9, 2, None)).error, unknown);
    assert_eq!(replica.end_epoch(9, 2, &[]), unknown);
    assert_eq!(replica.raft.epoch(), Epoch(1));
    assert_eq!(replica.begin_epoch(9, 2), ErrorCode::None);
    assert_eq!(Replica::leader().begin_epoch(9, 3), ErrorCode::None);
    assert_eq!(Replica::sole_voter().begin_epoch(9, 2), unknown);
}

#[test]
fn announcement_for_the_previous_disk_names_the_leader_if_it_is_a_voter() {
    for (leader, followed) in [(3, 3), (9, 2)] {
        let mut replica = Replica::follower();
        let reply = replica.round_trip(begin(leader, 2, Some(wiped(1))));
        assert_eq!(reply.error, ErrorCode::InvalidVoterKey);
        assert_eq!(replica.raft.leader_id(), Some(NodeId(followed)));
    }
}

#[test]
fn successors_stand_in_their_order_of_preference() {
    for (epoch, preferred, wait) in [
        (1, &[1, 3][..], 0),
        (1, &[3, 1], 200),
        (1, &[3, 4], 400),
        (1, &[3, 4, 5, 6, 1], 1_000),
        (2, &[3, 1], 200),
    ] {
        let mut replica = Replica::follower();
        replica.end_epoch(epoch + 1, epoch, preferred);
        assert_eq!(replica.raft.epoch(), Epoch(epoch));
        assert_eq!(replica.wait_for_role("Prospective"), wait, "{preferred:?}");
    }
}

#[test]
fn resignation_interrupts_an_election_or_a_leader_only_from_a_later_epoch() {
    let cases: [(Make, i32); 3] = [
        (Replica::prospective, 2),
        (Replica::candidate, 2),
        (Replica::leader, 1),
    ];
    for (make, leader) in cases {
        let mut replica = make();
        let before = replica.raft.probe();
        replica.end_epoch(leader, before.epoch.0, &[1]);
        assert_eq!(replica.raft.probe(), before);
        replica.end_epoch(3, before.epoch.0 + 1, &[1]);
        assert_eq!(replica.wait_for_role("Prospective"), 0);
    }
}

#[test]
fn voter_without_a_leader_heeds_a_resignation_unless_it_is_its_own() {
    for (leader, is_heeded) in [(3, true), (1, false)] {
        let mut replica = Replica::follower();
        replica.round_trip(PeerRequest::Vote(vote(3, 2, position(1, 4))));
        replica.end_epoch(leader, 2, &[1]);
        assert_eq!(replica.wait_for_role("Prospective") == 0, is_heeded);
    }
}

#[test]
fn observer_looks_for_the_next_leader_after_a_resignation() {
    let mut replica = Replica::observer();
    replica.end_epoch(2, 1, &[]);
    assert_eq!((replica.role(), &*replica.sent()), ("Observer", "Fetch 2"));
    assert_eq!(replica.wait_for_request(), 2_000);
}

#[test]
fn stalled_leader_resigns_only_if_the_others_can_elect_a_successor() {
    for (is_stalled, silence, role) in [
        (true, 1_999, "Resigned"),
        (true, 2_000, "Leader"),
        (false, 0, "Leader"),
    ] {
        let mut replica = Replica::leader();
        replica.pass(silence);
        replica.acknowledge(2);
        replica.call(|raft, cx| raft.set_disk_stalled(cx, is_stalled));
        assert_eq!(replica.role(), role, "{silence}");
        assert_eq!(replica.sent().contains("End"), role == "Resigned");
    }
}

#[test]
fn replica_is_fetching_for_a_fetch_timeout_and_caught_up_at_the_high_watermark() {
    let mut replica = Replica::leader();
    let status = |replica: &Replica, key| {
        let (raft, now) = (&replica.raft, replica.now().instant);
        (raft.is_fetching(key, now), raft.has_caught_up(key, now))
    };
    replica.append();
    assert_eq!(status(&replica, key(3)), (true, true));
    assert_eq!(status(&replica, wiped(3)), (false, false));
    replica.acknowledge(2);
    replica.pass(1_999);
    assert_eq!(status(&replica, key(3)), (true, false));
    replica.pass(1);
    assert_eq!(status(&replica, key(2)), (false, false));
    assert_eq!(status(&replica, key(1)), (true, true));
    assert_eq!(status(&Replica::follower(), key(1)), (false, false));
}

#[test]
fn new_voter_counts_for_commits_at_once_and_keeps_its_last_fetch() {
    let mut replica = Replica::leader();
    assert!(replica.raft.take_voters_changed());
    assert!(!replica.raft.take_voters_changed());
    replica.pass(1_500);
    replica.acknowledge(4);
    replica.pass(1_000);
    replica.change_voters(&[1, 2, 3, 4]);
    assert!(replica.raft.take_voters_changed());
    assert!(!replica.raft.is_silent(NodeId(4), replica.now().instant));
    replica.acknowledge(2);
    assert_eq!(replica.raft.high_watermark(), 5);
    replica.acknowledge(4);
    assert_eq!(replica.raft.high_watermark(), 6);
}

#[test]
fn removed_voter_is_forgotten_before_its_replacement_is_added() {
    let mut replica = Replica::leader();
    replica.pass(1_000);
    replica.acknowledge(3);
    replica.change_voters(&[1, 2]);
    replica.acknowledge(2);
    assert_eq!(
        replica.raft.counted_ends(),
        [(NodeId(1), 6), (NodeId(2), 6)]
    );
    replica.pass(1_500);
    let replacement = Voter::without_endpoints(NodeId(3), Some(wiped(3).directory));
    let all = VoterSet::new(voters(&[1, 2]).iter().cloned().chain([replacement]));
    replica.call(|raft, cx| raft.change_voters(cx, all));
    assert!(replica.raft.is_silent(NodeId(3), replica.now().instant));
}

#[test]
fn removed_leader_resigns_once_the_others_hold_its_removal() {
    let mut replica = Replica::leader();
    replica.change_voters(&[2, 3]);
    replica.acknowledge(2);
    let described = replica.raft.describe_quorum(replica.now().wall).unwrap();
    assert_eq!(described.high_watermark, 5);
    assert_eq!(described.observers[0].replica, key(1));
    replica.submit(PeerRequest::Fetch(replica.fetch_request(3)));
    assert_eq!(replica.sent(), "End 2, End 3");
    replica.respond(2, ReplyBody::EndQuorumEpoch);
    assert_eq!(replica.role(), "Resigned");
    replica.respond(3, ReplyBody::EndQuorumEpoch);
    assert_eq!((replica.role(), &*replica.sent()), ("Observer", "Fetch 2"));
}

#[test]
fn removed_leader_whose_voters_are_silent_observes_after_a_timeout() {
    let mut replica = Replica::leader();
    replica.change_voters(&[2, 3]);
    replica.acknowledge(2);
    replica.acknowledge(3);
    replica.wait_for_role("Observer");
    assert!(!replica.sent().contains("PreVote"));
}

#[test]
fn voters_may_change_only_on_a_leader_that_has_committed_its_epoch() {
    let mut closing = Replica::sole_voter();
    closing.call(Raft::close);
    for replica in [Replica::follower(), Replica::elected(), closing] {
        assert!(!replica.raft.may_change_voters());
    }
}

#[test]
#[should_panic = "at most one voter"]
fn voter_cannot_be_replaced_in_one_change() {
    Replica::leader().change_voters(&[1, 2, 4]);
}

#[test]
fn own_listeners_take_precedence_over_those_in_the_voter_set() {
    let at = |port| {
        let (name, host) = ("CONTROLLER".into(), "host".into());
        vec![Endpoint { name, host, port }]
    };
    let mut config = config(&[]);
    config.voters = VoterSet::new([Voter {
        endpoints: at(1),
        ..Voter::without_endpoints(NodeId(1), None)
    }]);
    let mut raft = Replica::new(config).raft;
    assert_eq!(raft.local_endpoints(), at(1));
    raft.peers.endpoints = at(2);
    assert_eq!(raft.local_endpoints(), at(2));
}

#[test]
fn description_has_each_voter_by_its_directory_and_the_recent_observers() {
    let mut replica = Replica::elected();
    let describe = |replica: &Replica| {
        let all = replica.raft.describe_quorum(replica.now().wall).unwrap();
        [all.voters, all.observers]
            .map(|them| Vec::from_iter(them.iter().map(|it| (it.replica, it.log_end))))
    };
    replica.acknowledge(2);
    replica.submit(PeerRequest::Fetch(FetchLogRequest {
        replica: wiped(3),
        ..replica.fetch_request(3)
    }));
    replica.pass(1);
    replica.acknowledge(4);
    let voters = vec![(key(1), 5), (key(2), 5), (key(3), -1)];
    assert_eq!(
        describe(&replica),
        [voters, vec![(wiped(3), 5), (key(4), 5)]]
    );
    replica.now_ms += 299_999;
    replica.acknowledge(2);
    assert_eq!(describe(&replica)[1], [(key(4), 5)]);
}

#[test]
fn closing_leader_waits_for_every_voter_or_the_request_timeout() {
    for responds in [true, false] {
        let mut replica = Replica::leader();
        replica.call(Raft::close);
        replica.respond(2, ReplyBody::EndQuorumEpoch);
        replica.disconnect(3);
        assert_eq!(replica.begin_epoch(2, 3), ErrorCode::BrokerNotAvailable);
        replica.pass(1_999);
        assert_eq!(replica.closed_events(), 0);
        assert_eq!(replica.sent(), "End 2, End 3, End 3");
        if responds {
            replica.respond(3, ReplyBody::EndQuorumEpoch);
        } else {
            replica.pass(1);
        }
        assert_eq!(replica.closed_events(), 1);
        replica.call(Raft::on_timeout);
        assert_eq!(
            (replica.closed_events(), replica.raft.deadline()),
            (1, None)
        );
    }
}

#[test]
fn closing_replica_waits_for_its_disk_beyond_the_request_timeout() {
    let mut replica = Replica::leader();
    replica.hold("sync log");
    replica.append();
    replica.call(Raft::close);
    replica.pass(10_000);
    assert_eq!((replica.closed_events(), replica.role()), (0, "Resigned"));
    replica.release();
    assert_eq!(replica.closed_events(), 1);
}

#[test]
fn closing_sole_voter_commits_what_it_has_appended() {
    let mut replica = Replica::sole_voter();
    replica.hold("write log");
    replica.append();
    replica.call(Raft::close);
    assert!(!replica.raft.is_elected());
    assert!(
        replica
            .call(|raft, cx| raft.append(cx, records(&["late"])))
            .is_err()
    );
    replica.release();
    assert_eq!(
        (replica.closed_events(), replica.raft.high_watermark()),
        (1, 6)
    );
}

#[test]
fn closing_follower_is_not_current_and_starts_no_election() {
    let mut replica = Replica::follower();
    replica.call(Raft::close);
    assert_eq!(replica.closed_events(), 1);
    assert!(!replica.raft.is_current());
    replica.now_ms += 10_000;
    replica.call(Raft::on_timeout);
    assert_eq!((replica.role(), &*replica.sent()), ("Follower", ""));
}

#[test]
fn replica_that_is_still_starting_closes_at_once() {
    for (mut replica, held) in [
        (Replica::follower().kill(), "read log"),
        (Replica::follower().kill(), "remove part"),
        (Replica::new(config(&[1, 2])), "open"),
    ] {
        if replica.files(".log").len() == 1 {
            let part = "__cluster_metadata-0/00000000000000000004-0000000001.checkpoint.part";
            replica.disk.put(part, b"");
        }
        replica.hold(held);
        let mut replica = replica.start();
        replica.call(Raft::close);
        assert_eq!(replica.closed_events(), 1, "{held}");
        replica.release();
        replica.pass(10_000);
        assert_eq!(
            (replica.closed_events(), &*replica.sent()),
            (1, ""),
            "{held}"
        );
    }
}

#[test]
fn shutdown_waits_for_the_bootstrap() {
    let mut replica = Replica::new(config(&[1]));
    replica.raft.config.is_new_identity = true;
    let mut replica = replica.start();
    replica.call(Raft::close);
    assert_eq!(replica.closed_events(), 0);
    replica.call(Raft::identity_written);
    assert_eq!(replica.closed_events(), 1);
}

#[test]
fn follower_is_current_as_of_the_fetch_whose_high_watermark_it_has_reached() {
    let (mut replica, freshness) = (Replica::follower(), &mut Freshness::default());
    assert_eq!(replica.observe(freshness), Some(1_000));
    for (high_watermark, current_at) in [(5, 1_000), (9, 1_000), (7, 1_000), (0, 1_000), (9, 1_400)]
    {
        replica.pass(100);
        replica.serve_record(high_watermark);
        assert_eq!(replica.observe(freshness), Some(current_at));
    }
    replica.reject(2, ErrorCode::None);
    assert_eq!(replica.observe(freshness), Some(1_400), "no high watermark");
}

#[test]
fn leader_distrusts_fetches_for_a_fetch_timeout_after_a_pause() {
    let freshness = &mut Freshness::default();
    assert_eq!(Replica::elected().observe(freshness), None);
    let mut replica = Replica::leader();
    assert_eq!(replica.observe(freshness), Some(3_010));
    for (pause, current_at) in [(2_000, 5_010), (2_001, 5_010), (1_999, 5_010), (1, 9_011)] {
        replica.now_ms += pause;
        replica.acknowledge(2);
        assert_eq!(replica.observe(freshness), Some(current_at));
    }
}

#[test]
fn sole_voter_is_current_for_as_long_as_it_leads() {
    let (mut replica, freshness) = (Replica::sole_voter(), &mut Freshness::default());
    replica.observe(freshness);
    assert_eq!(freshness.current_at(), Some(Instant::NEVER));
    replica.call(Raft::close);
    assert_eq!(replica.observe(freshness), Some(1_000));
}

#[test]
fn voter_with_another_disk_counts_neither_for_commits_nor_for_check_quorum() {
    let mut replica = Replica::elected();
    replica.pass(1_000);
    replica.submit(PeerRequest::Fetch(FetchLogRequest {
        replica: wiped(3),
        ..replica.fetch_request(3)
    }));
    assert_eq!(replica.raft.high_watermark(), 4);
    assert_eq!(replica.wait_for_role("Resigned"), 2_000);
}

#[test]
fn sole_voter_that_does_not_lead_yet_follows_a_leader_of_its_cluster() {
    let mut replica = Replica::sole_voter().kill();
    replica.hold("sync quorum-state");
    assert_eq!(replica.start().begin_epoch(9, 5), ErrorCode::None);
}

#[test]
fn description_says_when_a_replica_last_had_the_whole_log() {
    let mut replica = Replica::leader();
    // The log ends at 6, 7, and so on.
    for (end, caught_up_at) in [(5, 3_010), (5, 3_010), (7, 3_030), (9, 3_050), (9, 3_050)] {
        replica.pass(10);
        replica.append();
        let mut request = replica.fetch_request(2);
        request.fetch.end = end;
        replica.submit(PeerRequest::Fetch(request));
        let now = replica.now().wall;
        let voter = replica.raft.describe_quorum(now).unwrap().voters[1];
        assert_eq!((voter.log_end, voter.last_fetch), (end, now));
        assert_eq!(voter.last_caught_up.as_millis(), caught_up_at, "{end}");
    }
}

#[test]
fn leader_forgets_idle_observers_when_a_new_one_arrives() {
    let mut replica = Replica::sole_voter();
    for observer in [7, 8] {
        replica.acknowledge(observer);
        replica.pass(1);
    }
    replica.pass(299_998);
    replica.acknowledge(9);
    let Role::Leader(leader) = &replica.raft.role else {
        panic!("{}", replica.role());
    };
    assert!(leader.replicas().map(|it| it.0).eq([key(8), key(9)]));
}
