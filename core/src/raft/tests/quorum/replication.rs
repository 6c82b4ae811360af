//! Tests replication to a majority, and truncation of uncommitted entries.

use bytes::Bytes;

use crate::{
    raft::{FetchOutcome, ReplyBody},
    storage::Part,
};

use super::{End, Message, Quorum};

fn states(quorum: &Quorum) -> Vec<Vec<Bytes>> {
    (1..=quorum.nodes.len())
        .map(|id| quorum.live(id).state.clone())
        .collect()
}

#[test]
fn record_is_committed_on_every_replica_and_observer() {
    let mut quorum = Quorum::bootstrapped(1, 3, 2);
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    for _ in 0..50 {
        assert!(quorum.append(leader));
        quorum.run(20);
    }
    assert!(quorum.run_until(1_000, Quorum::is_settled));
    let states = states(&quorum);
    assert_eq!(states[0].len(), 2 + 50);
    assert!(states.iter().all(|state| *state == states[0]));
    quorum.check();
}

#[test]
fn commit_reaches_followers_without_waiting_for_a_poll() {
    let mut quorum = Quorum::bootstrapped(2, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    quorum.run(700);
    let leader = quorum.leader().unwrap();
    quorum.append(leader);
    quorum.assert_settles(60);
    quorum.check();
}

#[test]
fn uncommitted_entries_of_an_isolated_leader_are_truncated() {
    for seed in 0..20 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 0);
        quorum.run_until(3_000, Quorum::is_settled);
        let old = quorum.leader().unwrap();
        quorum.isolate(old);
        for _ in 0..3 {
            assert!(quorum.append(old));
        }
        let is_other = |quorum: &Quorum| quorum.leader().is_some_and(|id| id != old);
        assert!(quorum.run_until(10_000, is_other), "{:?}", quorum.probes());
        let new = quorum.leader().unwrap();
        quorum.append(new);
        quorum.run(500);
        if seed % 2 == 0 {
            quorum.end(old, End::Kill);
            quorum.start(old);
        }
        quorum.heal();
        quorum.assert_settles(10_000);
        let states = states(&quorum);
        assert!(states.iter().all(|state| *state == states[0]));
        assert_eq!(states[0].len(), 2 + 1);
        quorum.check();
    }
}

#[test]
fn power_loss_of_all_replicas_at_once_loses_nothing_committed() {
    for seed in 0..20 {
        let mut quorum = Quorum::bootstrapped(seed, 3, 0);
        let leader = quorum.leader().unwrap();
        for _ in 0..5 {
            quorum.append(leader);
            quorum.run(3);
        }
        for id in 1..=3 {
            quorum.end(
                id,
                if seed % 2 == 0 {
                    End::TotalPowerLoss
                } else {
                    End::Power
                },
            );
        }
        for id in 1..=3 {
            quorum.start(id);
        }
        quorum.assert_settles(10_000);
        assert_eq!(quorum.live(1).state.len(), quorum.model.committed.len());
        quorum.check();
    }
}

#[test]
fn corrupt_response_is_dropped_and_fetched_again() {
    let mut quorum = Quorum::bootstrapped(4, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    let mut corrupt = 0;
    for _ in 0..40 {
        quorum.append(leader);
        for _ in 0..60 {
            quorum.step(u64::MAX);
            for message in quorum.messages.values_mut() {
                corrupt += usize::from(corrupt < 30 && flip_bit(message));
            }
        }
    }
    assert!(corrupt >= 30, "only {corrupt} responses were corrupted");
    quorum.assert_settles(5_000);
    quorum.check();
}

/// Flips a bit in the records of a response.
fn flip_bit(message: &mut Message) -> bool {
    let Message::Reply(_, _, _, Ok(reply)) = message else {
        return false;
    };
    let ReplyBody::Fetch(fetch) = &mut reply.body else {
        return false;
    };
    let FetchOutcome::Records(parts) = &mut fetch.news else {
        return false;
    };
    let Some(Part::Bytes(bytes)) = parts.first_mut() else {
        return false;
    };
    let mut bad = bytes.to_vec();
    let at = bad.len() / 2;
    bad[at] ^= 4;
    *bytes = Bytes::from(bad);
    true
}

#[test]
fn single_voter_commits_alone_and_its_observers_follow() {
    let mut quorum = Quorum::bootstrapped(5, 1, 2);
    quorum.run_until(3_000, Quorum::is_settled);
    quorum.append(1);
    quorum.assert_settles(3_000);
    quorum.end(1, End::TotalPowerLoss);
    quorum.start(1);
    quorum.assert_settles(10_000);
    quorum.check();
}

#[test]
fn idle_quorum_sends_a_few_messages_a_second() {
    let mut quorum = Quorum::bootstrapped(6, 3, 0);
    quorum.run_until(3_000, Quorum::is_settled);
    quorum.run(1_000);
    let before = quorum.sent;
    quorum.run(10_000);
    let sent = quorum.sent - before;
    assert!(sent <= 100, "{sent} messages in ten idle seconds");
}

/// These bugs also affect partitions, so the drill can find them without the quorum's part.
#[cfg(feature = "planted-bugs")]
mod planted {
    use super::*;
    use crate::planted::{Planted, PlantedSet};

    fn settled_with(bug: Planted) -> (Quorum, usize) {
        let mut quorum = Quorum::bootstrapped(1, 3, 0);
        quorum.assert_settles(3_000);
        quorum.planted = PlantedSet::only(bug);
        let leader = quorum.leader().unwrap();
        (quorum, leader)
    }

    #[test]
    fn replicas_counted_before_their_sync_are_caught() {
        let (mut quorum, leader) = settled_with(Planted::B33);
        for follower in (1..=3).filter(|id| *id != leader) {
            quorum.at(follower).log_sync_us = 500_000;
        }
        assert!(quorum.append(leader));
        quorum.run(1_000);
        assert_eq!(quorum.model.violation.unwrap().0, "CommitRule");
    }

    #[test]
    fn truncation_to_the_own_high_watermark_is_caught() {
        let (mut quorum, leader) = settled_with(Planted::B13);
        assert!(quorum.append(leader));
        let end = quorum.live(leader).raft.probe().log_end;
        let probe = |quorum: &Quorum, id| quorum.live(id).raft.probe();
        assert!(quorum.run_until(1_000, |quorum| {
            (1..=3).all(|id| probe(quorum, id).log_end == end)
        }));
        // The followers never learn that the record is committed.
        (1..=3).for_each(|id| quorum.block_link(leader, id));
        assert!(quorum.run_until(1_000, |quorum| probe(quorum, leader).high_watermark == end));
        quorum.end(leader, End::Kill);
        quorum.run(10_000);
        assert_eq!(quorum.model.violation.unwrap().0, "TruncBelowHW");
    }
}
