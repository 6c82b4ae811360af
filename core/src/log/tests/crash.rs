//! A crash at every operation of appends, rolls, flushes, deletions and recoveries loses nothing that was flushed.

use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::StartReason,
    ids::Offset,
    log::{LogEvent, OpenHint},
    storage::{FaultKind, FileOp},
};

use super::{
    disk::{Disk, Draw, Keep},
    host::{Host, TOPIC_ID, batch, batch_of, fresh, small_config},
    layout::check_layout,
};

/// The offsets that the host has observed or checkpointed at the time of the crash.
#[derive(Clone, Debug, Default)]
struct Observed {
    start: Offset,
    flushed: Offset,
    end: Offset,
    checkpoint: Offset,
}

const BATCHES: i64 = 26;

/// Appends, flushes, checkpoints, rolls and deletes until the operation budget is exhausted.
fn run_workload(host: &mut Host, observed: &mut Observed) -> Option<()> {
    let run_and_observe = |host: &mut Host, observed: &mut Observed| {
        let is_alive = host.run();
        observed.flushed = observed.flushed.max(host.log.flushed_end());
        observed.end = observed.end.max(host.log.end());
        is_alive.then_some(())
    };
    host.open();
    run_and_observe(host, observed)?;
    for at in 0..BATCHES {
        host.append(&batch(at)).unwrap();
        observed.end = host.log.end();
        if at % 3 == 0 {
            run_and_observe(host, observed)?;
        }
        if at % 4 == 1 {
            host.flush();
            run_and_observe(host, observed)?;
        }
        if at % 9 == 8 {
            host.with(|log, cx| log.write_indexes(cx));
            run_and_observe(host, observed)?;
            observed.checkpoint = host.log.recovery_point();
        }
        if at == 20 {
            // The host makes the log start offset durable before it responds.
            observed.start = 17;
            host.with(|log, cx| log.delete_before(cx, 17, StartReason::DeleteRecords));
            run_and_observe(host, observed)?;
        }
        if at == 23 {
            host.now.instant = host.now.instant.plus_millis(60_000);
            host.with(|log, cx| log.on_timeout(cx));
            run_and_observe(host, observed)?;
        }
    }
    host.flush();
    run_and_observe(host, observed)?;
    observed.checkpoint = host.log.recovery_point();
    Some(())
}

fn stored(offset: Offset) -> Vec<u8> {
    let mut bytes = batch(offset / 2).to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&1_i32.to_be_bytes());
    bytes
}

/// Recovers the log and checks that it has every flushed record, and only records that were appended.
fn check(disk: Disk, observed: &Observed, context: &str) -> Host {
    let hint = hint(observed);
    let mut host = Host::opened(disk, small_config(), hint);
    assert!(
        host.log.is_open(),
        "{context}: {observed:?} {:?} {:?}",
        host.events,
        host.files().keys()
    );
    let (start, end) = (host.log.start(), host.log.end());
    assert!(
        end >= observed.flushed,
        "{context}: {observed:?} lost {end}"
    );
    assert!(
        end <= observed.end.max(observed.start),
        "{context}: {observed:?} invented {end}"
    );
    assert!(start >= observed.start, "{context}");
    let all = host
        .read_all()
        .unwrap_or_else(|error| panic!("{context}: {observed:?} {error} {:?}", host.events));
    let mut expected = Vec::new();
    let mut at = start / 2 * 2;
    while at < end {
        expected.extend(stored(at));
        at += 2;
    }
    assert_eq!(all, expected, "{context}: {observed:?}");
    host
}

fn hint(observed: &Observed) -> OpenHint {
    OpenHint {
        log_start: observed.start,
        recovery_point: observed.checkpoint,
        synced: observed.flushed,
        clean: false,
        fresh: Some(TOPIC_ID),
        shared_name: false,
    }
}

fn crashed(seed: u64, budget: u64) -> (Host, Observed, bool) {
    let mut host = Host::new(small_config(), fresh());
    host.order = (seed > 0).then_some(Draw(seed));
    host.budget = budget;
    let mut observed = Observed::default();
    let is_complete = run_workload(&mut host, &mut observed).is_some();
    (host, observed, is_complete)
}

fn crash_modes(budget: u64) -> [Keep; 4] {
    [
        Keep::All,
        Keep::None,
        Keep::Some(budget.wrapping_mul(77) + 5),
        Keep::Some(budget.wrapping_mul(31) + 1013),
    ]
}

#[test]
fn crash_at_every_operation_loses_nothing_flushed() {
    for seed in 0..6 {
        for budget in 0.. {
            let (host, observed, is_complete) = crashed(seed * 7919, budget);
            for keep in crash_modes(budget + seed * 1000) {
                let mut disk = host.disk.clone();
                disk.crash(keep);
                let context = format!("seed {seed} budget {budget} {keep:?}");
                let mut host = check(disk, &observed, &context);
                // Recovered records must survive an immediate power loss.
                let served = Observed {
                    flushed: host.log.flushed_end(),
                    end: host.log.end(),
                    ..observed.clone()
                };
                let mut disk = host.disk.clone();
                disk.crash(Keep::None);
                check(disk, &served, &format!("{context}, then power loss"));
                host.run();
                host.flush_all();
                check_layout(&host, &context);
            }
            if is_complete {
                assert!(budget > 80, "too few crash points: {budget}");
                break;
            }
        }
    }
}

#[test]
fn crash_at_every_operation_of_recovery_loses_nothing_flushed() {
    for budget in (3..400).step_by(7) {
        let (host, observed, _) = crashed(budget * 31, budget);
        let mut disk = host.disk;
        disk.crash(Keep::Some(budget + 9));
        for again in 0.. {
            let mut host = Host::on(disk.clone(), small_config(), hint(&observed));
            host.budget = again;
            host.order = Some(Draw(budget + 17));
            host.open();
            let is_complete = host.run();
            for keep in crash_modes(again) {
                let mut disk = host.disk.clone();
                disk.crash(keep);
                check(
                    disk,
                    &observed,
                    &format!("budget {budget} again {again} {keep:?}"),
                );
            }
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn crash_at_every_operation_leaves_no_flushed_record_without_a_topic_id() {
    for budget in 0.. {
        let (host, observed, is_complete) = crashed(budget * 13, budget);
        for keep in crash_modes(budget) {
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let mut flushed = observed.flushed;
            let mut lost = keep;
            // Recover and crash twice. Without a flushed offset, only the topic id identifies the directory.
            for again in 0..2 {
                let hint = OpenHint {
                    synced: 0,
                    shared_name: true,
                    ..hint(&observed)
                };
                let mut host = Host::opened(disk, small_config(), hint);
                let context = format!("budget {budget} {keep:?} {again}: {:?}", host.events);
                for event in &host.events {
                    if let LogEvent::Foreign { owner, is_empty } = event {
                        assert_eq!(*owner, None, "{context}");
                        assert_eq!(flushed, 0, "{context}");
                        assert!(*is_empty || !matches!(lost, Keep::All), "{context}");
                    }
                }
                flushed = host.log.flushed_end().max(flushed);
                lost = Keep::None;
                host.disk.crash(lost);
                disk = host.disk;
            }
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn recovered_log_accepts_appends() {
    for budget in (40..300).step_by(11) {
        let (host, mut observed, _) = crashed(budget, budget);
        let mut disk = host.disk;
        disk.crash(Keep::Some(budget));
        let mut host = check(disk, &observed, "recovered");
        while host.log.end() < 70 {
            let seed = host.log.end() / 2;
            host.append(&batch(seed)).unwrap();
        }
        host.run();
        host.flush_all();
        observed.flushed = host.log.flushed_end();
        observed.end = host.log.end();
        observed.start = host.log.start();
        observed.checkpoint = host.log.recovery_point();
        assert_eq!(observed.flushed, 70);
        let mut disk = host.disk;
        disk.crash(Keep::None);
        let host = check(disk, &observed, "after more appends");
        check_layout(&host, "after more appends");
    }
}

#[test]
fn recovery_reads_only_past_the_recovery_point() {
    let config = LogConfig {
        index_interval_bytes: 100,
        ..LogConfig::default()
    };
    let mut host = Host::new(config.clone(), fresh());
    host.open();
    host.run();
    for at in 0..2000 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    host.with(|log, cx| log.write_indexes(cx));
    host.flush_all();
    let hint = OpenHint {
        recovery_point: host.log.recovery_point(),
        fresh: Some(TOPIC_ID),
        ..OpenHint::default()
    };
    assert_eq!(hint.recovery_point, 4000);
    let mut disk = host.disk;
    disk.crash(Keep::None);
    let host = Host::opened(disk, config, hint);
    assert_eq!(host.log.end(), 4000);
    let indexes: usize = host
        .files()
        .iter()
        .filter(|(name, _)| name.ends_with("index"))
        .map(|(_, bytes)| bytes.len())
        .sum();
    let log_bytes = host.read_bytes - u64::try_from(indexes).unwrap();
    assert!(
        log_bytes < 1000,
        "{log_bytes} of {} bytes",
        host.log.size_bytes()
    );
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_of_the_log_lose_data() {
    use crate::planted::Planted;
    for bug in [Planted::B34, Planted::B44, Planted::B46] {
        let mut lost = 0;
        for budget in 0..300 {
            let mut host = Host::new(small_config(), fresh());
            host.planted = crate::planted::PlantedSet::only(bug);
            host.budget = budget;
            let mut observed = Observed::default();
            run_workload(&mut host, &mut observed);
            let mut disk = host.disk;
            // Recovery from a process crash makes up for the fsyncs that the other two bugs omit.
            disk.crash(if bug != Planted::B46 {
                Keep::None
            } else {
                Keep::All
            });
            let mut host = Host::on(disk, small_config(), hint(&observed));
            host.planted = crate::planted::PlantedSet::only(bug);
            host.open();
            host.run();
            let flushed = host.log.flushed_end().max(observed.flushed);
            let mut disk = host.disk;
            disk.crash(Keep::None);
            let host = Host::opened(disk, small_config(), hint(&observed));
            lost += u32::from(!host.log.is_open() || host.log.end() < flushed);
        }
        assert!(lost > 0, "{bug:?} never loses data");
    }
}

#[test]
fn truncation_that_a_crash_interrupted_is_durable_after_recovery() {
    let segment = |host: &Host| host.files()["00000000000000000000.log"].len();
    for budget in 0.. {
        let mut host = Host::opened(Disk::new(), small_config(), fresh());
        for seed in 0..2 {
            host.append(&batch(seed)).unwrap();
        }
        host.flush_all();
        host.with(|log, cx| log.truncate_to(cx, 2));
        host.budget = budget;
        let is_complete = host.run();
        host.disk.crash(Keep::All);

        let mut host = Host::opened(
            host.disk,
            small_config(),
            OpenHint {
                recovery_point: 2,
                synced: 2,
                ..OpenHint::default()
            },
        );
        let recovered = segment(&host);
        host.disk.crash(Keep::None);
        assert_eq!(segment(&host), recovered, "after {budget} operations");
        if is_complete {
            break;
        }
    }
}

/// Seed 0x84 of the single-broker swarm found a flush that began while the truncation was in flight.
#[test]
fn undone_write_does_not_return_in_front_of_the_next_segment() {
    for seed in 0..600 {
        let mut host = Host::opened(Disk::new(), small_config(), fresh());
        host.append(&batch(0)).unwrap();
        host.flush_all();
        // The second write lands, and is truncated with the first.
        host.append(&batch(1)).unwrap();
        host.append(&batch(2)).unwrap();
        host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::NoSpace));
        while host.failed == 0 {
            host.step();
        }
        host.fail = None;
        host.order = Some(Draw(seed + 1));
        if seed % 3 == 0 {
            host.flush();
        }
        if seed % 3 != 2 {
            host.run();
        }
        host.append(&batch_of(&[1000; 34], 3, CompressionType::None))
            .unwrap();
        if seed % 2 == 1 {
            // A follower's truncation ends with an fsync of its own.
            let end = host.log.end();
            host.append(&batch(4)).unwrap();
            host.with(|log, cx| log.truncate_to(cx, end));
            host.run();
            assert_eq!(host.log.end(), end);
        }
        while host.log.flushed_end() < host.log.end() {
            host.flush();
            host.step();
        }

        host.disk.crash(Keep::Some(seed * 7_919));
        let files = host.files();
        assert!(files.contains_key("00000000000000000002.log"));
        assert_eq!(
            files["00000000000000000000.log"].len(),
            batch(0).len(),
            "seed {seed}"
        );
    }
}
