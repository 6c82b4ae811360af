//! Tests elections: bootstrap, failover, disruptive replicas and identity checks.

use crate::{
    ids::{Epoch, Uuid},
    log::tests::disk::Disk,
    raft::{
        CallId, LogPosition, PeerRequest, RaftEvent, VoteRequest, quorum_state::ElectionState,
        tests::host::DIRECTORY,
    },
};

use super::{End, Quorum};

fn fatal(quorum: &Quorum, id: usize) -> String {
    quorum.live(id).fatal.clone().expect("a fatal error")
}

fn others(leader: usize) -> [usize; 2] {
    let mut others = (1..=3).filter(|id| *id != leader);
    [others.next().unwrap(), others.next().unwrap()]
}

fn durable_state(quorum: &Quorum, id: usize) -> ElectionState {
    let disk = &quorum.nodes[id - 1].disk;
    let content = disk.durable_content(&format!("{DIRECTORY}/quorum-state"));
    ElectionState::decode(content.expect("a vote")).unwrap()
}

#[test]
fn voters_bootstrap_a_cluster_with_one_id_and_all_their_directories() {
    for seed in 0..20 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 1);
        quorum.assert_settles(3_000);
        quorum.check();
        let id = quorum.at(1).cluster_id.clone().expect("a cluster");
        for node in &quorum.nodes {
            assert_eq!(node.cluster_id.as_ref(), Some(&id));
            let raft = &node.live.as_ref().expect("it runs").raft;
            assert!(raft.voters().all_directories_known());
            assert_eq!(raft.voters().len(), 3);
        }
    }
}

#[test]
fn cluster_is_not_bootstrapped_while_a_voter_is_missing() {
    let mut quorum = Quorum::new(1, 3, 0);
    quorum.start(1);
    quorum.start(3);
    quorum.run(20_000);
    assert_eq!(quorum.leader(), None);
    assert_eq!(quorum.epoch(), Epoch(0), "the epoch is not bumped");
    quorum.start(2);
    assert!(quorum.run_until(20_000, |quorum| quorum.leader().is_some()));
    quorum.check();
}

#[test]
fn voter_with_an_emptied_disk_is_rejected_and_gives_no_vote() {
    let mut quorum = Quorum::bootstrapped(2, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    let [emptied, _] = others(leader);
    quorum.end(emptied, End::Kill);
    quorum.at(emptied).disk = Disk::default();
    quorum.start(emptied);
    quorum.run(5_000);
    let message = fatal(&quorum, emptied);
    assert!(message.contains("must not vote again"), "{message}");
    assert_eq!(quorum.live(emptied).raft.probe().voted, None);
    assert!(quorum.append(leader));
    quorum.run(2_000);
    assert_eq!(quorum.model.violation, None);
    assert_eq!(
        quorum.live(leader).raft.probe().high_watermark,
        quorum.model.end
    );
}

#[test]
fn bootstrap_voter_whose_first_entries_were_never_durable_starts_again() {
    for seed in 0..10 {
        let mut quorum = Quorum::new(seed, 3, 0);
        for id in 1..=3 {
            quorum.start(id);
        }
        let leads = |quorum: &Quorum, id: &usize| quorum.live(*id).raft.probe().role == "Leader";
        let find_leader = |quorum: &Quorum| (1..=3).find(|id| leads(quorum, id));
        assert!(quorum.run_until(20_000, |quorum| find_leader(quorum).is_some()));
        let first = find_leader(&quorum).unwrap();
        let [slow, _] = others(first);
        quorum.at(slow).log_sync_us = 60_000_000;
        assert!(quorum.run_until(5_000, |quorum| quorum.leader().is_some()));
        let bootstrap_epoch = quorum.epoch();
        let has_entries = |quorum: &Quorum| quorum.live(slow).raft.probe().log_end > 0;
        assert!(quorum.run_until(5_000, has_entries));
        quorum.act(first, |node, moment| {
            node.call(moment, |raft, cx| raft.close(cx))
        });
        // The next epoch is on its disk, the entries of the first one are not.
        let is_in_next = |quorum: &Quorum| durable_state(quorum, slow).epoch > bootstrap_epoch;
        assert!(quorum.run_until(10_000, is_in_next));
        assert_eq!(quorum.live(slow).raft.probe().flushed_end, 0);
        quorum.end(slow, End::TotalPowerLoss);
        quorum.at(slow).log_sync_us = 0;
        quorum.start(slow);
        quorum.end(first, End::Kill);
        quorum.start(first);
        let is_well = quorum.run_until(20_000, Quorum::is_settled);
        assert!(is_well, "seed {seed}: {:?}", quorum.probes());
        quorum.check();
        assert!(quorum.live(slow).raft.probe().flushed_end > 0);
    }
}

#[test]
fn emptied_voters_neither_elect_a_stale_one_nor_bootstrap_again() {
    for keeps_directory in [true, false] {
        let mut quorum = Quorum::bootstrapped(4, 3, 0);
        let leader = quorum.leader().unwrap();
        let [first, second] = others(leader);
        quorum.end(first, End::Kill);
        for _ in 0..5 {
            quorum.append(leader);
        }
        quorum.run(1_000);
        quorum.end(leader, End::Kill);
        quorum.end(second, End::Kill);
        for emptied in [leader, second] {
            quorum.at(emptied).disk = Disk::default();
            if !keeps_directory {
                quorum.at(emptied).key.directory = Uuid([50; 16]);
                quorum.at(emptied).cluster_id = None;
            }
        }
        for id in 1..=3 {
            quorum.start(id);
        }
        quorum.run(20_000);
        assert_eq!(quorum.leader(), None, "{:?}", quorum.probes());
        assert_eq!(quorum.model.violation, None);
    }
}

#[test]
fn node_of_another_cluster_is_rejected() {
    let mut quorum = Quorum::bootstrapped(5, 3, 1);
    quorum.end(4, End::Kill);
    quorum.at(4).disk = Disk::default();
    quorum.at(4).cluster_id = Some("somewhere-else".into());
    quorum.start(4);
    quorum.run(5_000);
    let message = fatal(&quorum, 4);
    assert!(message.contains("another cluster"), "{message}");
}

#[test]
fn stranger_at_a_voters_address_does_not_stop_an_observer() {
    for seed in 0..10 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 1);
        assert!(quorum.run_until(3_000, Quorum::is_settled));
        let leader = quorum.leader().unwrap();
        let [stranger, _] = others(leader);
        quorum.end(stranger, End::Kill);
        quorum.at(stranger).disk = Disk::default();
        quorum.at(stranger).cluster_id = Some("somewhere-else".into());
        quorum.start(stranger);
        quorum.block_link(leader, 4);
        quorum.block_link(4, leader);
        // Long enough for leader discovery to try every voter.
        quorum.run(10_000);
        quorum.heal();
        assert!(quorum.append(leader));
        let has_all = |quorum: &Quorum| {
            let [own, leaders] = [4, leader].map(|id| quorum.live(id).raft.probe());
            own.high_watermark == leaders.log_end
        };
        assert!(quorum.run_until(5_000, has_all), "{:?}", quorum.probes());
        assert_eq!(quorum.live(4).fatal, None);
        let mut events = quorum.live(4).events.iter();
        let has_warned = events.any(|event| matches!(event, RaftEvent::Warning { .. }));
        assert!(has_warned, "seed {seed}: no request to the foreign node");
        assert_eq!(quorum.model.violation, None);
    }
}

#[test]
fn survivors_elect_a_leader_and_the_old_one_comes_back_as_a_follower() {
    for seed in 0..10 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 0);
        let old = quorum.leader().unwrap();
        quorum.append(old);
        quorum.run(500);
        quorum.end(old, End::Power);
        let elected = quorum.run_until(10_000, |quorum| quorum.leader().is_some());
        assert!(elected, "{:?}", quorum.probes());
        quorum.start(old);
        quorum.assert_settles(10_000);
        assert_ne!(quorum.leader(), Some(old));
        quorum.check();
    }
}

#[test]
fn partitioned_replica_does_not_depose_the_leader() {
    for seed in 0..10 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 0);
        quorum.run_until(3_000, Quorum::is_settled);
        let (leader, epoch) = (quorum.leader().unwrap(), quorum.epoch());
        let [lonely, _] = others(leader);
        quorum.isolate(lonely);
        quorum.run(15_000);
        quorum.heal();
        quorum.run(10_000);
        assert_eq!((quorum.leader(), quorum.epoch()), (Some(leader), epoch));
        assert!(quorum.is_settled());
        quorum.check();
    }
}

#[test]
fn replica_partitioned_from_the_leader_is_not_disruptive() {
    let mut quorum = Quorum::bootstrapped(7, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let (leader, epoch) = (quorum.leader().unwrap(), quorum.epoch());
    let [deaf, _] = others(leader);
    quorum.block_link(leader, deaf);
    for _ in 0..20 {
        quorum.append(leader);
        quorum.run(1_000);
    }
    assert_eq!((quorum.leader(), quorum.epoch()), (Some(leader), epoch));
    quorum.heal();
    assert!(quorum.run_until(5_000, Quorum::is_settled));
    assert_eq!(quorum.epoch(), epoch);
    quorum.check();
}

#[test]
fn leader_without_a_majority_resigns_and_commits_nothing_more() {
    let mut quorum = Quorum::bootstrapped(8, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let old = quorum.leader().unwrap();
    let (epoch, end) = (quorum.epoch(), quorum.model.end);
    quorum.isolate(old);
    assert!(quorum.append(old));
    quorum.run(4_000);
    let lost = RaftEvent::LostLeadership { epoch };
    assert!(quorum.live(old).events.contains(&lost));
    assert!(!quorum.append(old), "it leads no more");
    assert_eq!(quorum.live(old).raft.high_watermark(), end);
    assert!(quorum.run_until(6_000, |quorum| quorum.leader().is_some()));
    quorum.heal();
    quorum.assert_settles(10_000);
    quorum.check();
}

#[test]
fn vote_requested_in_an_epoch_that_has_a_leader_changes_nothing() {
    let mut quorum = Quorum::bootstrapped(12, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let (leader, epoch) = (quorum.leader().unwrap(), quorum.epoch());
    let [follower, rival] = others(leader);
    for recipient in [leader, follower] {
        let candidate = quorum.at(rival).key;
        let request = PeerRequest::Vote(VoteRequest {
            cluster_id: None,
            voter: None,
            candidate,
            epoch,
            last: LogPosition {
                epoch: Epoch(epoch.0 - 1),
                ..quorum.live(leader).raft.last_position()
            },
            is_pre_vote: false,
        });
        let role = quorum.live(recipient).raft.probe().role;
        quorum.act(recipient, |node, moment| {
            node.take_request(moment, (candidate.id, CallId(1)), request)
        });
        assert_eq!(quorum.live(recipient).raft.probe().role, role);
    }
    quorum.run(5_000);
    assert_eq!((quorum.leader(), quorum.epoch()), (Some(leader), epoch));
    quorum.check();
}

#[test]
fn closed_leader_hands_over_without_a_timeout() {
    for seed in 0..10 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 0);
        quorum.run_until(3_000, Quorum::is_settled);
        let old = quorum.leader().unwrap();
        quorum.act(old, |node, moment| {
            node.call(moment, |raft, cx| raft.close(cx))
        });
        let is_over = quorum.run_until(700, |quorum| {
            quorum.live(old).is_closed && quorum.leader().is_some()
        });
        assert!(is_over, "{:?}", quorum.probes());
        assert_ne!(quorum.leader(), Some(old));
        quorum.check();
    }
}

#[test]
fn closed_leader_whose_peers_are_silent_closes_all_the_same() {
    let mut quorum = Quorum::bootstrapped(9, 3, 0);
    let old = quorum.leader().unwrap();
    quorum.isolate(old);
    quorum.act(old, |node, moment| {
        node.call(moment, |raft, cx| raft.close(cx))
    });
    assert!(quorum.run_until(2_500, |quorum| quorum.live(old).is_closed));
    quorum.check();
}

#[test]
fn five_voters_elect_with_two_missing_and_not_with_three() {
    let mut quorum = Quorum::bootstrapped(10, 5, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    let other = leader % 5 + 1;
    quorum.end(leader, End::Power);
    quorum.end(other, End::Power);
    assert!(quorum.run_until(10_000, |quorum| quorum.leader().is_some()));
    let next = quorum.leader().unwrap();
    quorum.end(next, End::Power);
    quorum.run(10_000);
    assert_eq!(quorum.leader(), None);
    quorum.start(leader);
    assert!(quorum.run_until(10_000, |quorum| quorum.leader().is_some()));
    quorum.check();
}
