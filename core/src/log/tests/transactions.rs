//! The last stable offset and the aborted transactions equal a model after crashes, truncations and failed writes.

use std::collections::BTreeMap;

use super::{
    disk::{Disk, Draw, Keep},
    host::{Host, dir, fresh, small_config},
};
use crate::{
    batch::{BatchBuilder, Compression, Marker, NewRecord, ProducerState},
    event::StartReason,
    ids::Offset,
    storage::{FaultKind, FileOp},
};

/// The producer of each offset, and whether its marker commits; `None` for a record.
#[derive(Default)]
struct Model(BTreeMap<Offset, (i64, Option<bool>)>);

impl Model {
    fn append(&mut self, host: &mut Host, producer_id: i64, outcome: Option<bool>) {
        let batch = if let Some(is_commit) = outcome {
            Marker {
                producer_id,
                producer_epoch: 0,
                coordinator_epoch: 0,
                is_commit,
            }
            .to_batch(0)
        } else {
            let producer = ProducerState {
                producer_id,
                producer_epoch: 0,
                base_sequence: 0,
            };
            let mut builder = BatchBuilder::new(Compression::None)
                .producer(producer)
                .transactional(true);
            builder.append(&NewRecord::default()).unwrap();
            builder.build_batch().unwrap()
        };
        let offset = host.append(&batch.to_bytes()).unwrap().base_offset;
        self.0.insert(offset, (producer_id, outcome));
    }

    fn check(&self, host: &Host, context: &str) {
        let log = &host.log;
        assert!(log.is_open(), "{context}: {:?}", host.events);
        let (mut open, mut aborted) = (BTreeMap::new(), Vec::new());
        for (&offset, &(producer, outcome)) in self.0.range(..log.end()) {
            if outcome.is_none() {
                open.entry(producer).or_insert(offset);
            } else if let (Some(first), Some(false)) = (open.remove(&producer), outcome) {
                aborted.push((producer, first, offset));
            }
            let stable = open.values().copied().min().unwrap_or(offset + 1);
            if offset >= log.start() {
                assert_eq!(
                    log.last_stable_offset(offset + 1),
                    stable.max(log.start()),
                    "{context}"
                );
            }
        }
        for from in log.start()..log.end() {
            let expected = aborted
                .iter()
                .filter(|(_, first, last)| *first < from + 3 && *last >= from);
            let actual = log
                .aborted_transactions(from, from + 3)
                .map(|txn| (txn.producer_id, txn.first_offset, txn.last_offset));
            assert_eq!(
                actual.collect::<Vec<_>>(),
                expected.copied().collect::<Vec<_>>(),
                "{context}"
            );
        }
    }
}

fn restart(host: Host) -> Host {
    let (disk, hint) = host.stop();
    Host::opened(disk, small_config(), hint)
}

fn index_files(host: &Host) -> Vec<String> {
    host.files()
        .into_keys()
        .filter(|name| name.ends_with(".txnindex"))
        .collect()
}

/// Producer 1 aborts 20 transactions, at the odd offsets.
fn aborts() -> (Host, Model) {
    let (mut host, mut model) = (
        Host::opened(Disk::new(), small_config(), fresh()),
        Model::default(),
    );
    for outcome in [None, Some(false)].repeat(20) {
        model.append(&mut host, 1, outcome);
        host.run();
    }
    (restart(host), model)
}

#[test]
fn state_matches_the_log_in_random_histories() {
    for seed in 1..100 {
        let mut rng = Draw(seed * 104_729);
        let (mut host, mut model) = (
            Host::opened(Disk::new(), small_config(), fresh()),
            Model::default(),
        );
        for step in 0..25 {
            host.order = Some(Draw(rng.next()));
            for _ in 0..rng.below(14) {
                let outcome = (rng.below(2) == 0).then(|| rng.below(3) == 0);
                model.append(&mut host, rng.below(3).cast_signed(), outcome);
            }
            host.budget = rng.below(40);
            host.run();
            host.budget = u64::MAX;
            match rng.below(6) {
                0 => {
                    let to = (host.log.end() - rng.below(20).cast_signed()).max(0);
                    host.with(|log, cx| log.truncate_to(cx, to));
                }
                1 => {
                    host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::NoSpace))
                }
                2 => {
                    host.disk.crash(Keep::Some(rng.next()));
                    host = Host::opened(host.disk, small_config(), fresh());
                }
                3 => host = restart(host),
                _ => host.flush(),
            }
            host.run();
            host.fail = None;
            model.check(&host, &format!("seed {seed} step {step}"));
        }
    }
}

#[test]
fn missing_or_mismatched_index_is_rebuilt() {
    let (host, model) = aborts();
    let (names, before) = (index_files(&host), host.files());
    let (mut disk, hint) = host.stop();
    let (from, to) = (dir().join(&names[2]), dir().join(&names[1]));
    disk.perform(&FileOp::Rename { from, to }, 0).unwrap();
    let host = Host::opened(disk, small_config(), hint);
    model.check(&host, "rebuilt");
    let after = restart(host).files();
    assert!(names.iter().all(|name| before[name] == after[name]));
}

#[test]
fn unreadable_index_takes_the_log_offline_and_removes_nothing() {
    let (disk, hint) = aborts().0.stop();
    let before = disk.files(&dir());
    let mut host = Host::on(disk, small_config(), hint);
    let is_index = |op: &FileOp| match op {
        FileOp::Open { path, .. } => path.relative().ends_with(".txnindex"),
        _ => false,
    };
    host.fail = Some((is_index, FaultKind::Io));
    host.open();
    host.run();
    assert!(!host.log.is_open());
    assert_eq!(host.files(), before);
}

#[test]
fn deletion_removes_index_files_and_keeps_an_open_transaction() {
    let (mut host, mut model) = aborts();
    for producer in [2].into_iter().chain([3; 30]) {
        model.append(&mut host, producer, None);
    }
    host.flush_all();
    host.with(|log, cx| log.delete_before(cx, 70, StartReason::DeleteRecords));
    host.flush_all();
    host.log.expire_producers(i64::MAX);
    let mut host = restart(host);
    assert_eq!(index_files(&host), [""; 0]);
    model.append(&mut host, 2, Some(false));
    model.check(&host, "deleted");
}

#[test]
fn abort_marker_is_removable_only_once_its_entry_is_durably_removed() {
    let (mut host, _) = aborts();
    host.with(|log, cx| log.remove_aborted_below(cx, 14));
    assert!(!host.log.may_remove_abort_marker(13));
    host.run();
    let host = restart(host);
    assert_eq!(
        [13, 15].map(|offset| host.log.may_remove_abort_marker(offset)),
        [true, false]
    );
}

#[test]
fn snapshots_within_the_compacted_range_are_removed() {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    for _ in 0..40 {
        Model::default().append(&mut host, 1, None);
        host.run();
    }
    let oldest = |host: &Host| {
        host.files()
            .keys()
            .find_map(|name| name.strip_suffix(".snapshot")?.parse::<Offset>().ok())
            .unwrap()
    };
    assert!(oldest(&host) < 20);
    host.with(|log, cx| log.remove_aborted_below(cx, 20));
    host.run();
    assert!(oldest(&host) >= 20);
}
