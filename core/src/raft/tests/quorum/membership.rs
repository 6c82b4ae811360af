//! Changes of the voter set, at the moments that random runs rarely hit.

use crate::{
    ids::{Epoch, Uuid},
    log::tests::disk::Disk,
    raft::{Voter, VoterSet},
};

use super::{End, Quorum};

fn settled(seed: u64, voters: usize, observers: usize) -> (Quorum, usize) {
    let mut quorum = Quorum::bootstrapped(seed, voters, observers);
    let leader = settle(&mut quorum);
    (quorum, leader)
}

fn settle(quorum: &mut Quorum) -> usize {
    quorum.assert_settles(30_000);
    quorum.check();
    quorum.leader().unwrap()
}

fn change(quorum: &mut Quorum, leader: usize, ids: &[usize]) {
    let keys = ids.iter().map(|id| quorum.nodes[id - 1].key);
    let voters =
        VoterSet::new(keys.map(|key| Voter::without_endpoints(key.id, Some(key.directory))));
    quorum.act(leader, |node, moment| {
        node.call(moment, |raft, cx| {
            raft.change_voters(cx, voters);
        })
    });
}

#[test]
fn wiped_leader_or_follower_observes_without_voting() {
    for wiped in 1..=3 {
        let (mut quorum, _) = settled(2, 3, 0);
        quorum.end(wiped, End::Kill);
        quorum.at(wiped).disk = Disk::default();
        quorum.at(wiped).key.directory = Uuid([99; 16]);
        quorum.at(wiped).cluster_id = None;
        quorum.start(wiped);
        let leader = settle(&mut quorum);
        quorum.end(leader, End::Kill);
        quorum.run(10_000);
        let probe = quorum.live(wiped).raft.probe();
        assert_eq!(
            (probe.role, probe.voted, quorum.leader()),
            ("Observer", None, None)
        );
    }
}

#[test]
fn leader_that_alone_holds_its_removal_is_elected_to_commit_it() {
    for seed in 0..5 {
        let (mut quorum, leader) = settled(seed, 2, 0);
        let other = 3 - leader;
        quorum.isolate(leader);
        change(&mut quorum, leader, &[other]);
        quorum.run(100);
        quorum.end(leader, End::Power);
        quorum.start(leader);
        quorum.heal();
        assert_eq!(settle(&mut quorum), other);
        assert_eq!(quorum.live(leader).raft.probe().role, "Observer");
    }
}

#[test]
fn leader_of_two_idle_voters_that_resigns_before_its_removal_is_committed_finishes_it() {
    let (mut quorum, leader) = settled(1, 2, 0);
    let other = 3 - leader;
    quorum.isolate(leader);
    change(&mut quorum, leader, &[other]);
    quorum.run(10_000);
    assert_eq!(quorum.leader(), None);

    quorum.heal();
    assert_eq!(settle(&mut quorum), other);
}

#[test]
fn voter_change_of_an_idle_quorum_holds_back_the_next_until_it_is_committed() {
    let (mut quorum, leader) = settled(1, 3, 1);
    assert!(quorum.live(leader).raft.may_change_voters());
    change(&mut quorum, leader, &[1, 2, 3, 4]);
    assert!(!quorum.live(leader).raft.may_change_voters());

    assert_eq!(settle(&mut quorum), leader);
    assert!(quorum.live(leader).raft.may_change_voters());
}

#[test]
fn election_succeeds_although_one_of_two_survivors_missed_an_addition() {
    for is_new_voter_behind in [true, false] {
        let (mut quorum, leader) = settled(1, 2, 1);
        let behind = if is_new_voter_behind { 3 } else { 3 - leader };
        quorum.isolate(behind);
        change(&mut quorum, leader, &[1, 2, 3]);
        quorum.run(200);
        quorum.end(leader, End::Kill);
        quorum.heal();
        assert_ne!(settle(&mut quorum), behind);
        assert_eq!(quorum.live(behind).raft.probe().role, "Follower");
    }
}

#[test]
fn truncation_undoes_a_removal() {
    let (mut quorum, leader) = settled(3, 3, 0);
    quorum.isolate(leader);
    change(&mut quorum, leader, &[leader % 3 + 1, (leader + 1) % 3 + 1]);
    quorum.run(10_000);
    quorum.heal();
    settle(&mut quorum);
    let raft = &quorum.live(leader).raft;
    assert_eq!((raft.probe().role, raft.voters().len()), ("Follower", 3));
}

#[test]
fn added_voter_that_lost_its_log_but_kept_its_directory_id_stops_at_every_start() {
    let (mut quorum, leader) = settled(4, 2, 1);
    change(&mut quorum, leader, &[1, 2, 3]);
    settle(&mut quorum);
    quorum.at(3).disk = Disk::default();
    for _ in 0..2 {
        quorum.end(3, End::Kill);
        quorum.start(3);
        quorum.run(5_000);
        assert!(
            quorum
                .live(3)
                .fatal
                .as_ref()
                .unwrap()
                .contains("must not vote again")
        );
    }
}

#[test]
fn voter_added_beyond_the_first_fetch_that_lost_its_log_stops_at_every_start() {
    // A fetch ends with a segment.
    let mut quorum = Quorum::new(4, 2, 1)
        .with(|config| config.segment_bytes = 400)
        .found();
    let leader = settle(&mut quorum);
    for _ in 0..20 {
        assert!(quorum.append(leader));
        quorum.run(50);
    }
    change(&mut quorum, leader, &[1, 2, 3]);
    settle(&mut quorum);
    quorum.at(3).disk = Disk::default();
    for start in 0..3 {
        quorum.end(3, End::Kill);
        quorum.start(3);
        quorum.run(5_000);
        let fatal = quorum.live(3).fatal.clone().unwrap_or_default();
        assert!(
            fatal.contains("must not vote again"),
            "start {start}: {fatal:?}"
        );
    }
}

#[test]
fn removed_voter_or_observer_in_the_epoch_of_an_abandoned_election_follows_again() {
    for was_voter in [true, false] {
        let (mut quorum, leader) = settled(5, 3, 1);
        let (stays, removed) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let ahead = if was_voter { removed } else { 4 };
        let abandoned = Epoch(quorum.epoch().0 + 1);
        quorum.isolate(ahead);
        quorum.act(ahead, |node, moment| {
            node.call(moment, |raft, cx| raft.become_unattached(cx, abandoned))
        });
        change(&mut quorum, leader, &[leader, stays]);
        quorum.run(500);
        quorum.heal();
        settle(&mut quorum);
        assert!(quorum.epoch() > abandoned);
    }
}
