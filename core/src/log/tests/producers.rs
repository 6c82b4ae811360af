//! The producer state equals a model of the log after crashes, truncations, failed writes and deletions.

use std::collections::BTreeMap;

use super::{
    disk::{Disk, Draw, Keep},
    host::{Host, batch, dir, fresh, small_config},
};
use crate::{
    config::LogConfig,
    event::{Event, StartReason},
    ids::Offset,
    log::{LogEvent, OpenHint, sequenced_batch},
    storage::{FaultKind, FileOp},
};

/// The offsets and sequences of each producer's last five batches, newest first.
type Windows = BTreeMap<i64, Vec<(Offset, i32)>>;

/// Every batch has one record. Sequences are never reused, so stale state from before a truncation cannot match by
/// chance.
#[derive(Default)]
struct Model {
    batches: BTreeMap<Offset, (i64, i32)>,
    next_sequence: i32,
}

impl Model {
    fn append(&mut self, host: &mut Host, producer: i64, count: u64) {
        for _ in 0..count {
            let appended = host.append(&sequenced_batch(producer, 0, self.next_sequence, 1));
            self.batches.insert(
                appended.unwrap().base_offset,
                (producer, self.next_sequence),
            );
            self.next_sequence += 1;
        }
    }

    fn check(&self, host: &Host, context: &str) {
        assert!(host.log.is_open(), "{context}: {:?}", host.events);
        let mut expected = Windows::new();
        for (offset, (producer, sequence)) in self.batches.range(..host.log.end()) {
            let window = expected.entry(*producer).or_default();
            window.insert(0, (*offset, *sequence));
            window.truncate(5);
        }
        expected.remove(&-1);
        let actual = host.log.producers().iter().map(|(id, entry)| {
            let batches = entry.batches().iter();
            (
                id,
                batches
                    .map(|batch| (batch.last_offset, batch.last_sequence))
                    .collect(),
            )
        });
        assert_eq!(
            actual.collect::<Windows>(),
            expected,
            "{context}: {:?}",
            host.files().keys()
        );
    }
}

fn open(config: LogConfig) -> (Host, Model) {
    (Host::opened(Disk::new(), config, fresh()), Model::default())
}

fn snapshots(host: &Host) -> Vec<String> {
    host.files()
        .into_keys()
        .filter(|name| name.ends_with(".snapshot"))
        .collect()
}

#[test]
fn replay_skips_a_deleted_segment_that_came_back_torn() {
    for batch_boundary in [false, true] {
        let (mut host, mut model) = open(small_config());
        model.append(&mut host, 1, 2);
        model.append(&mut host, 2, 30);
        host.flush_all();
        let (start, names) = (host.log.probe().segments[1].0, snapshots(&host));
        let first = "00000000000000000000.log";
        let mut torn = host.files()[first].clone();
        torn.truncate(torn.len() / start as usize * 3 + usize::from(!batch_boundary));
        let mut disk = host.disk.clone();
        disk.crash(Keep::All);
        disk.overwrite(&dir().join(first), Some(torn));
        names
            .iter()
            .for_each(|name| disk.overwrite(&dir().join(name), None));
        let hint = OpenHint {
            log_start: start,
            ..OpenHint::default()
        };
        model.batches.retain(|offset, _| *offset >= start);
        model.check(&Host::opened(disk, small_config(), hint), "torn");
    }
}

/// Appends, rolls, truncates, deletes and closes until the host's budget runs out.
fn run_workload(host: &mut Host, model: &mut Model, hint: &mut OpenHint) -> Option<()> {
    let flush = |host: &mut Host, hint: &mut OpenHint| {
        host.flush();
        let is_alive = host.flush_all();
        hint.recovery_point = host.log.recovery_point();
        is_alive.then_some(())
    };
    for (producer, count) in [(-1, 2), (1, 3), (2, 7), (3, 8)] {
        model.append(host, producer, count);
        flush(host, hint)?;
    }
    model.append(host, 1, 9);
    hint.recovery_point = 14;
    host.with(|log, cx| log.truncate_to(cx, 14));
    host.run().then_some(())?;
    model.check(host, "truncated");
    model.append(host, 4, 7);
    flush(host, hint)?;
    for start in [10, 21] {
        hint.log_start = start;
        host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
        flush(host, hint)?;
    }
    model.append(host, 2, 2);
    host.with(|log, cx| log.close(cx));
    flush(host, hint)
}

#[test]
fn state_matches_the_log_after_a_crash_at_every_operation() {
    for seed in 0..6 {
        for budget in 0.. {
            let (mut host, mut model) = open(small_config());
            host.order = (seed > 0).then_some(Draw(seed * 7919));
            host.budget = budget;
            let mut hint = fresh();
            let is_complete = run_workload(&mut host, &mut model, &mut hint).is_some();
            for keep in [Keep::All, Keep::None, Keep::Some(budget * 77 + seed + 1)] {
                let mut disk = host.disk.clone();
                disk.crash(keep);
                model.check(
                    &Host::opened(disk, small_config(), hint),
                    &format!("seed {seed} budget {budget} {keep:?}"),
                );
            }
            if is_complete {
                assert!(budget > 100 && host.events.contains(&LogEvent::Closed));
                break;
            }
        }
    }
}

#[test]
fn state_matches_the_log_in_random_histories() {
    for seed in 1..150 {
        let mut rng = Draw(seed * 104_729);
        let (mut host, mut model) = open(small_config());
        for step in 0..30 {
            host.order = Some(Draw(rng.next()));
            model.append(
                &mut host,
                i64::try_from(rng.below(5)).unwrap() - 1,
                rng.below(14),
            );
            host.budget = rng.below(40);
            host.run();
            host.budget = u64::MAX;
            match rng.below(6) {
                0 => {
                    let to = (host.log.end() - i64::try_from(rng.below(20)).unwrap()).max(0);
                    host.with(|log, cx| log.truncate_to(cx, to));
                }
                1 => {
                    host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::NoSpace))
                }
                2 => {
                    host.disk.crash(if step % 2 == 0 {
                        Keep::All
                    } else {
                        Keep::Some(rng.next())
                    });
                    host = Host::opened(host.disk, small_config(), fresh());
                }
                3 => {
                    let (disk, hint) = host.stop();
                    host = Host::opened(disk, small_config(), hint);
                }
                _ => host.flush(),
            }
            host.run();
            host.fail = None;
            model.check(&host, &format!("seed {seed} step {step}"));
        }
    }
}

#[test]
fn corrupt_or_missing_snapshots_are_rebuilt() {
    for content in [None, Some(Vec::new()), Some(vec![1; 56])] {
        let (mut host, mut model) = open(small_config());
        model.append(&mut host, 1, 12);
        model.append(&mut host, -1, 30);
        let (disk, hint) = host.stop();
        let names = snapshots(&Host::on(disk.clone(), small_config(), hint));
        let mut disk = disk;
        assert!(!names.is_empty());
        for name in names.iter().rev() {
            disk.overwrite(&dir().join(name), content.clone());
            let host = Host::opened(disk.clone(), small_config(), hint);
            model.check(&host, name);
            let warns = |event: &LogEvent| {
                matches!(
                    event,
                    LogEvent::Notice(Event::ProducerSnapshotCorrupt { .. })
                )
            };
            assert_eq!(host.events.iter().any(warns), content.is_some());
        }
    }
}

#[test]
fn unreadable_snapshot_is_kept_for_the_producers_that_only_it_knows() {
    let (mut host, mut model) = open(small_config());
    model.append(&mut host, 1, 2);
    model.append(&mut host, 2, 30);
    host.flush_all();
    host.with(|log, cx| log.delete_before(cx, 25, StartReason::DeleteRecords));
    host.flush_all();
    let (disk, hint) = host.stop();
    let mut host = Host::on(disk, small_config(), hint);
    let is_snapshot = |op: &FileOp| match op {
        FileOp::Open { path, .. } => path.relative().ends_with(".snapshot"),
        _ => false,
    };
    host.fail = Some((is_snapshot, FaultKind::Io));
    host.open();
    host.run();
    assert!(host.failed > 0);
    let is_open = host.log.is_open();
    host.disk.crash(Keep::All);
    model.check(&Host::opened(host.disk, small_config(), hint), "reopened");
    assert!(!is_open);
}

#[test]
fn recovery_reads_the_same_amount_from_a_short_and_a_long_log() {
    let read_bytes = |segments: u64| {
        let (mut host, mut model) = open(small_config());
        for _ in 0..segments {
            model.append(&mut host, 1, 9);
            host.flush_all();
        }
        let hint = OpenHint {
            recovery_point: host.log.recovery_point(),
            ..fresh()
        };
        host.disk.crash(Keep::None);
        let host = Host::opened(host.disk, small_config(), hint);
        model.check(&host, "recovered");
        host.read_bytes
    };
    assert_eq!(read_bytes(3), read_bytes(60));
}

#[test]
fn records_before_the_first_producer_id_cost_no_files_and_no_replay() {
    let (mut host, mut model) = open(small_config());
    for at in 0..300 {
        host.append(&batch(at)).unwrap();
    }
    let (disk, hint) = host.stop();
    let mut host = Host::opened(disk, small_config(), hint);
    assert!(
        host.files()
            .keys()
            .all(|name| !name.contains("producer") && !name.contains("snapshot"))
    );
    model.append(&mut host, 1, 1);
    host.flush_all();
    host.disk.crash(Keep::None);
    let host = Host::opened(
        host.disk,
        small_config(),
        OpenHint {
            clean: false,
            ..hint
        },
    );
    model.check(&host, "recovered");
    assert!(host.read_bytes < host.log.size_bytes() / 10);
}

#[test]
fn snapshots_do_not_accumulate() {
    let (mut host, mut model) = open(LogConfig::default());
    for _ in 0..6 {
        model.append(&mut host, 1, 1);
        let (disk, hint) = host.stop();
        host = Host::opened(disk, LogConfig::default(), hint);
    }
    assert_eq!(snapshots(&host).len(), 2);
    host.with(|log, cx| log.delete_before(cx, 6, StartReason::RetentionTime));
    host.run();
    assert_eq!(snapshots(&host), ["00000000000000000006.snapshot"]);
    model.check(&host, "deleted");
}

#[test]
fn full_truncation_clears_producer_state_durably() {
    for steps in 0..70 {
        let (mut host, mut model) = open(small_config());
        model.append(&mut host, 1, 12);
        host.budget = steps;
        host.run();
        host.budget = u64::MAX;
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 3));
        while !host.log.is_appendable() {
            host.step();
        }
        model.batches.clear();
        model.append(&mut host, 2, 8);
        model.check(&host, "truncated");
        host.flush_all();
        host.disk.crash(Keep::None);
        model.check(
            &Host::opened(
                host.disk,
                small_config(),
                OpenHint {
                    log_start: 3,
                    ..fresh()
                },
            ),
            "restarted",
        );
    }
}

#[test]
fn deleting_the_log_closes_the_snapshot_being_written() {
    for steps in 0..70 {
        let (mut host, mut model) = open(small_config());
        model.append(&mut host, 1, 12);
        host.budget = steps;
        host.run();
        host.budget = u64::MAX;
        host.with(|log, cx| log.delete(cx));
        host.run();
        host.now.instant = host.now.instant.plus_millis(60_000);
        host.with(|log, cx| log.on_timeout(cx));
        host.run();
        assert!(host.events.contains(&LogEvent::Deleted));
        assert_eq!(host.disk.open_files(), 0, "after {steps} steps");
    }
}
