//! Catching up from a snapshot.

use crate::raft::{Raft, RaftConfig};

use super::{End, Quorum};

/// Frequent snapshots, small segments and no retention.
fn eager(config: &mut RaftConfig) {
    config.segment_bytes = 500;
    config.max_record_bytes_between_snapshots = 700;
    config.max_retention_bytes = 0;
}

fn busy(quorum: &mut Quorum, records: usize) {
    for _ in 0..records {
        if let Some(leader) = quorum.leader() {
            quorum.append(leader);
        }
        quorum.run(20);
    }
}

/// Cluster seed 0xb80ea.
#[test]
fn stalled_leader_resigns_once_a_voter_that_needs_a_snapshot_returns() {
    let mut quorum = Quorum::new(1, 3, 0).with(eager).found();
    assert!(quorum.run_until(3_000, Quorum::is_settled));
    let leader = quorum.leader().unwrap();
    let away = leader % 3 + 1;
    quorum.end(away, End::Power);
    busy(&mut quorum, 40);
    quorum.run(5_000);
    let still_leads = |quorum: &mut Quorum| {
        quorum.act(leader, |node, moment| {
            node.call(moment, |raft, cx| raft.set_disk_stalled(cx, true))
        });
        quorum.live(leader).raft.is_elected()
    };
    assert!(still_leads(&mut quorum), "one voter elects no successor");
    quorum.start(away);
    while still_leads(&mut quorum) {
        assert!(quorum.step(quorum.now_us + 10_000_000));
    }
    let log_start = |id| quorum.live(id).raft.probe().log_start;
    assert!(
        log_start(away) < log_start(leader),
        "it has no snapshot yet"
    );
}

/// Cluster seed 0x800048. An interval of a millisecond is sure to end during the installation.
#[test]
fn snapshot_timers_wait_for_an_installation() {
    let mut quorum = Quorum::new(1, 3, 0).with(eager).found();
    assert!(quorum.run_until(3_000, Quorum::is_settled));
    let away = quorum.leader().unwrap() % 3 + 1;
    busy(&mut quorum, 2);
    quorum.end(away, End::Power);
    busy(&mut quorum, 40);
    quorum.start(away);
    let is_written = |raft: &Raft| raft.snapshots.is_installing() && raft.log.is_truncating();
    while !is_written(&quorum.live(away).raft) {
        assert!(quorum.step(quorum.now_us + 10_000_000));
    }
    quorum.act(away, |node, moment| {
        node.call(moment, |raft, cx| {
            raft.config.max_snapshot_interval_ms = 1;
            raft.snapshots.committed(1);
            raft.on_timeout(cx);
            assert!(raft.snapshots.deadline(&raft.config).unwrap() <= cx.now.instant);
            assert!(raft.deadline().is_none_or(|it| it > cx.now.instant));
        })
    });
}

#[test]
fn replica_that_was_away_catches_up_from_a_snapshot() {
    for seed in 0..10 {
        let mut quorum = Quorum::new(seed, 3, 1).with(eager).found();
        quorum.run_until(3_000, Quorum::is_settled);
        let leader = quorum.leader().unwrap();
        let away = leader % 3 + 1;
        quorum.end(away, End::Power);
        quorum.end(4, End::Power);
        busy(&mut quorum, 40);
        let start = quorum.live(leader).raft.probe().log_start;
        assert!(start > 10, "the log was trimmed: {start}");
        quorum.start(away);
        quorum.start(4);
        quorum.assert_settles(10_000);
        for id in [away, 4] {
            assert_eq!(quorum.live(id).state, quorum.live(leader).state);
            assert!(quorum.live(id).raft.probe().log_start >= start);
        }
        busy(&mut quorum, 10);
        for id in [away, 4] {
            quorum.end(id, End::TotalPowerLoss);
            quorum.start(id);
        }
        quorum.assert_settles(10_000);
        quorum.check();
    }
}

#[test]
fn crash_at_any_moment_of_an_installation_is_survived() {
    for (seed, end) in (0..60).zip(
        [End::Kill, End::Power, End::TotalPowerLoss]
            .into_iter()
            .cycle(),
    ) {
        let mut quorum = Quorum::new(seed, 3, 0).with(eager).found();
        quorum.run_until(3_000, Quorum::is_settled);
        let away = quorum.leader().unwrap() % 3 + 1;
        quorum.end(away, End::Power);
        busy(&mut quorum, 20);
        quorum.start(away);
        let begins = |quorum: &Quorum| quorum.live(away).raft.is_truncating_or_installing();
        quorum.run_until(5_000, begins);
        for _ in 0..quorum.dice.roll(60) {
            quorum.step(u64::MAX);
        }
        quorum.end(away, end);
        quorum.start(away);
        quorum.assert_settles(10_000);
        quorum.check();
    }
}

#[test]
fn snapshot_replaces_a_conflicting_log() {
    for seed in 0..10 {
        let mut quorum = Quorum::new(seed, 3, 0).with(eager).found();
        quorum.run_until(3_000, Quorum::is_settled);
        let old = quorum.leader().unwrap();
        quorum.isolate(old);
        for _ in 0..10 {
            quorum.append(old);
        }
        let is_other = |quorum: &Quorum| quorum.leader().is_some_and(|id| id != old);
        assert!(quorum.run_until(10_000, is_other));
        busy(&mut quorum, 40);
        quorum.heal();
        quorum.assert_settles(10_000);
        let new = quorum.leader().unwrap();
        assert_eq!(quorum.live(old).state, quorum.live(new).state);
        quorum.check();
    }
}

/// After a restart the log holds entries below the last snapshot, with unknown epochs. A follower's log diverges in that range.
#[test]
fn leader_that_restarted_takes_no_foreign_tail_for_its_own() {
    for seed in 0..10 {
        let mut quorum = Quorum::new(seed, 3, 0).with(eager).found();
        quorum.run_until(3_000, Quorum::is_settled);
        let old = quorum.leader().unwrap();
        quorum.isolate(old);
        for _ in 0..60 {
            quorum.append(old);
        }
        let is_other = |quorum: &Quorum| quorum.leader().is_some_and(|id| id != old);
        assert!(quorum.run_until(10_000, is_other));
        busy(&mut quorum, 10 + usize::try_from(seed).unwrap());
        for id in (1..=3).filter(|id| *id != old) {
            quorum.end(id, End::Kill);
            quorum.start(id);
        }
        assert!(quorum.run_until(10_000, is_other));
        quorum.heal();
        quorum.assert_settles(10_000);
        let new = quorum.leader().unwrap();
        assert_eq!(quorum.live(old).state, quorum.live(new).state);
        quorum.check();
    }
}

#[test]
fn snapshot_larger_than_a_piece_is_fetched_whole() {
    let mut quorum = Quorum::new(3, 3, 0).with(eager).found();
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    let away = leader % 3 + 1;
    quorum.end(away, End::Kill);
    let large = bytes::Bytes::from(vec![b'x'; 5 << 20]);
    for _ in 0..2 {
        let record = large.clone();
        quorum.act(leader, |node, moment| {
            node.call(moment, |raft, cx| {
                raft.append(cx, vec![record]).expect("a leader");
            })
        });
        quorum.run(300);
    }
    busy(&mut quorum, 20);
    quorum.start(away);
    quorum.assert_settles(10_000);
    assert_eq!(quorum.live(away).state, quorum.live(leader).state);
    quorum.check();
}

/// Cluster seed 0xaa: each download outlasted its snapshot.
#[test]
fn slow_download_ends_although_the_leader_keeps_taking_snapshots() {
    let mut quorum = Quorum::new(3, 3, 0).with(eager).found();
    quorum.run_until(3_000, Quorum::is_settled);
    let leader = quorum.leader().unwrap();
    let away = leader % 3 + 1;
    quorum.end(away, End::Kill);
    busy(&mut quorum, 40);
    let end = quorum.live(leader).raft.high_watermark();
    quorum.start(away);
    quorum.act(away, |node, moment| {
        node.call(moment, |raft, _| raft.peers.snapshot_chunk_bytes = Some(1))
    });
    busy(&mut quorum, 1_000);
    assert!(quorum.live(away).raft.high_watermark() > end);
    quorum.check();
}

/// Cluster seed 0x11320bd.
#[test]
fn loss_of_the_first_segment_after_an_installation_is_a_torn_tail_only_if_it_was_not_flushed() {
    for was_flushed in [false, true] {
        let mut quorum = Quorum::new(1, 3, 0).with(eager).found();
        quorum.run_until(3_000, Quorum::is_settled);
        let away = quorum.leader().unwrap() % 3 + 1;
        quorum.end(away, End::Power);
        busy(&mut quorum, 40);
        // It installs a snapshot and fills several segments, but takes no snapshot of its own.
        quorum.at(away).config.max_record_bytes_between_snapshots = 1 << 20;
        quorum.start(away);
        quorum.assert_settles(10_000);
        busy(&mut quorum, 20);
        quorum.end(away, End::Kill);

        let disk = &mut quorum.at(away).disk;
        let paths = disk.paths();
        let first = paths.iter().find_map(|it| it.strip_suffix(".log")).unwrap();
        for suffix in [".log", ".index", ".timeindex"] {
            disk.remove(&format!("{first}{suffix}"));
        }
        if !was_flushed {
            let mark = paths.iter().find(|it| it.ends_with("synced-mark")).unwrap();
            let zero = [&[0; 8][..], &crc32c::crc32c(&[0; 8]).to_be_bytes()].concat();
            disk.tamper(mark, |bytes| *bytes = zero);
        }

        quorum.start(away);
        quorum.run(2_000);
        let fatal = &quorum.live(away).fatal;
        assert_eq!(fatal.is_some(), was_flushed, "{fatal:?}");
        if !was_flushed {
            quorum.assert_settles(10_000);
            let leader = quorum.leader().unwrap();
            assert_eq!(quorum.live(away).state, quorum.live(leader).state);
        }
    }
}
