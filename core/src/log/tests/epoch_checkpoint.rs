//! How `leader-epoch-checkpoint` is verified by a recovery, and when and how an open log writes it.

use super::stored_log::{
    Stored, Traced, batch_at, batches_below, check, padded, path_of, ten_batches,
};
use crate::{
    event::StartReason,
    ids::{Epoch, Offset},
    log::{EPOCH_FILE, LogEvent, checkpoint::has_checksum},
    storage::FaultKind::{Io, NoSpace},
};

const IN_PLACE: &str = "sync leader-epoch-checkpoint orders-0/";
const REPLACED: &str = "sync leader-epoch-checkpoint.tmp, sync orders-0/";

fn recovered_epochs(log: &mut Traced) -> String {
    if !log.host.log.is_open() {
        return log.outcome();
    }
    let mut parts = vec![log.outcome(), log.epochs()];
    if log.host.log.undisputed_end() != log.host.log.end() {
        parts.push(format!("disputed at {}", log.host.log.undisputed_end()));
    }
    if log.changes().contains(EPOCH_FILE) {
        parts.push("written".to_owned());
    }
    parts.join("; ")
}

fn recorded(log: &Traced) -> Vec<i32> {
    let epochs = log.host.events.iter().filter_map(|event| match event {
        LogEvent::EpochRecorded { epoch } => Some(epoch.0),
        _ => None,
    });
    epochs.collect()
}

fn assign(log: &mut Traced, epoch: i32) {
    log.call(|log, cx| log.assign_epoch(cx, Epoch(epoch)));
}

fn delete_before(log: &mut Traced, offset: Offset) {
    log.call(|log, cx| log.delete_before(cx, offset, StartReason::DeleteRecords));
}

#[test]
fn batches_above_the_flushed_offset_overrule_the_checkpoint_and_are_disputed() {
    let log = Stored::new();
    let late = log.level_4().epochs(&[(1, 0), (2, 34)]);
    check(
        recovered_epochs,
        &[
            (log.crashed(0, 0), "0..56 recovered; 1@0 2@30"),
            (
                log.crashed(0, 0).without(EPOCH_FILE),
                "0..56 recovered; 1@0 2@30; written",
            ),
            (
                log.crashed(30, 30).epochs(&[(1, 0)]),
                "0..56 recovered; 1@0 2@30; disputed at 30; written",
            ),
            (
                log.crashed(40, 40).epochs(&[(1, 0), (2, 30), (5, 50)]),
                "0..56 recovered; 1@0 2@30; disputed at 50; written",
            ),
            (
                log.epochs(&[(1, 0), (2, 30), (5, 60)]),
                "0..56; 1@0 2@30; written",
            ),
            // Without a checksum, the checkpoint binds only below the recovery point.
            (
                late.crashed(20, 40),
                "0..56 recovered; 1@0 2@30; disputed at 40; written",
            ),
            (late.crashed(20, 56), "0..56 recovered; 1@0 2@30; written"),
        ],
    );
}

#[test]
fn only_a_single_replica_rebuilds_a_contradicted_checkpoint_without_a_checksum() {
    let log = Stored::new();
    let (old, wrong) = (log.level_4().replicas(1), [(1, 0), (2, 34)]);
    let rebuilt =
        "replaced leader-epoch-checkpoint, rebuilt 0.index, 0..56 recovered; 1@0 2@30; written";
    let offline = "offline: corrupt 20.log at 500";
    check(
        recovered_epochs,
        &[
            (old.clone(), "0..56; 1@0 2@30"),
            (old.epochs(&wrong), rebuilt),
            (old.epochs(&[(1, 0), (2, 26)]), rebuilt),
            (old.epochs(&[(3, 0)]), rebuilt),
            (old.epochs(&wrong).replicas(3), offline),
            (log.epochs(&wrong).replicas(1).crashed(0, 56), offline),
            (
                old.without("0. 40.")
                    .start(20)
                    .checkpointed(40, 40)
                    .epochs(&[(1, 20)]),
                "replaced leader-epoch-checkpoint, rebuilt 20.index, 20..40 recovered; \
                 1@20 2@30; written",
            ),
        ],
    );
}

#[test]
fn checkpoint_that_is_missing_or_may_lack_its_first_epoch_is_rebuilt() {
    let log = Stored::new();
    let late = log.level_4().epochs(&[(1, 5), (2, 30)]);
    let rebuilt =
        "replaced leader-epoch-checkpoint, rebuilt 0.index, 0..56 recovered; 1@0 2@30; written";
    check(
        recovered_epochs,
        &[
            (log.without(EPOCH_FILE), rebuilt),
            (log.patched(EPOCH_FILE, 4, b"0"), rebuilt),
            (late.clone(), rebuilt),
            (late.unshared(), "0..56; 1@5 2@30"),
        ],
    );
}

#[test]
fn recovery_adds_a_checksum_once_the_feature_level_has_them() {
    for writes_checksums in [false, true] {
        let stored = Stored::new().level_4().start(4);
        for stored in [stored.epochs(&[(1, 4), (2, 30)]), stored] {
            let log = stored.with(|it| it.integrity.writes_checksums = writes_checksums);
            let disk = log.open().host.disk;
            let file = disk.durable_content(&path_of(EPOCH_FILE)).unwrap();
            assert_eq!(has_checksum(file), writes_checksums);
        }
    }
}

#[test]
fn epoch_without_records_survives_a_restart_only_in_an_emptied_partition() {
    let log = Stored::new();
    let rolled = log.with_empty_segment(56).start(4);
    let emptied = log.without("0. 20. 40.").start(56).epochs(&[(2, 56)]);
    check(
        |it| format!("{}; {}", it.epochs(), it.host.log.has_begun_no_epoch()),
        &[
            (
                rolled.epochs(&[(1, 4), (2, 30), (5, 56)]).in_epoch(5),
                "1@4 2@30; false",
            ),
            (
                Stored::of(ten_batches(), []).epochs(&[(1, 0)]).in_epoch(1),
                "; true",
            ),
            (emptied.in_epoch(2), "2@56; true"),
            (emptied.in_epoch(1), "; true"),
        ],
    );
    let mut log = emptied.in_epoch(2).open();
    log.call(|log, cx| log.truncate_fully_and_start_at(cx, 70));
    assert!(log.host.log.has_begun_no_epoch());
}

#[test]
fn skipped_segments_are_read_only_where_nothing_else_confirms_them() {
    let log = Stored::new();
    check(
        |it| format!("{}; {}", it.outcome(), it.scans()),
        &[
            (
                log.replicas(3),
                "0..56; 40.log 600+200, 0.log 800+200, 20.log 800+200",
            ),
            (
                log.replicas(3).start(20),
                "20..56; 40.log 600+200, 20.log 800+200",
            ),
            (
                log.replicas(1).level_4(),
                "0..56; 40.log 600+200, 20.log 400+600, 20.log 400+600",
            ),
            (
                log.replicas(3).level_4().crashed(0, 56),
                "0..56 recovered; 0.log 0+1000, 20.log 0+1000, 40.log 0+800",
            ),
        ],
    );
    let outcome = log.replicas(3).without("20.").open().outcome();
    assert_eq!(outcome, "offline: missing 0.log at 1000");
}

#[test]
fn only_the_first_checkpoint_of_an_empty_log_is_written_in_place() {
    let empty = Stored::of(ten_batches(), []);
    let assigned = |log: &mut Traced| {
        log.forget();
        assign(log, 1);
        log.run();
        assert!(log.has_durable_epochs() && !log.has_leaked_a_file());
        log.syncs()
    };
    check(
        assigned,
        &[
            (empty.clone(), IN_PLACE),
            (empty.epochs(&[]), REPLACED),
            (empty.start(8), REPLACED),
        ],
    );

    let mut log = empty.in_service();
    log.call(|log, cx| log.truncate_fully_and_start_at(cx, 0));
    log.run();
    assert_eq!(log.syncs(), REPLACED);
    let filled = Stored::of(ten_batches(), [batch_at(0)]);
    let syncs = filled.without(EPOCH_FILE).crashed(0, 2).open().syncs();
    assert!(syncs.ends_with(REPLACED), "{syncs}");
}

#[test]
fn epoch_is_reported_once_durable_and_an_old_one_writes_nothing() {
    let mut log = Stored::new().in_service();
    for epoch in [1, 2] {
        assign(&mut log, epoch);
        log.call(|log, cx| log.start_leader_epoch(cx, Epoch(epoch)));
    }
    log.append(&batch_at(56));
    log.run();
    assert_eq!(recorded(&log), [2; 4]);
    assert_eq!(log.changes(), "write 40.log 800+100");

    log.forget();
    assign(&mut log, 3);
    assign(&mut log, 4);
    log.run_only(|op| op != "sync orders-0/");
    assert_eq!(recorded(&log), [0; 0]);
    log.run();
    assert_eq!(recorded(&log), [3, 4]);
    assert_eq!(log.epochs(), "1@0 2@30 4@58");
    assert!(log.has_durable_epochs());

    log.forget();
    log.append(&padded(58, 4, 1058, 0));
    log.run();
    assert_eq!(log.changes(), "write 40.log 900+100");
}

#[test]
fn leader_epoch_waits_for_its_first_batch_unless_the_log_is_empty() {
    let elected = |log: &mut Traced| {
        log.forget();
        log.call(|log, cx| log.start_leader_epoch(cx, Epoch(3)));
        log.run();
        log.syncs()
    };
    check(
        elected,
        &[
            (Stored::new(), ""),
            (Stored::of(ten_batches(), []), IN_PLACE),
        ],
    );
}

#[test]
fn log_that_is_being_truncated_starts_no_epoch() {
    let mut log = Stored::new().in_service();
    log.call(|log, cx| log.truncate_to(cx, 50));
    assign(&mut log, 3);
    log.call(|log, cx| log.start_leader_epoch(cx, Epoch(4)));
    assert_eq!(log.epochs(), "1@0 2@30");
}

#[test]
fn full_disk_holds_back_the_flushed_checkpoint_until_the_epoch_is_durable() {
    let mut log = Stored::new().in_service();
    log.append(&padded(56, 3, 1056, 0));
    log.run_only(|op| op.contains("40.log"));
    log.flush();
    assert_eq!(log.host.log.flushed_end(), 58);
    assert_eq!(log.host.log.flushed_checkpoint(), 56, "in flight");

    log.fault = Some(("write leader", NoSpace));
    log.run();
    assert!(log.host.log.is_open() && !log.has_leaked_a_file());
    assert_eq!(log.host.log.flushed_checkpoint(), 56, "failed");

    log.call(|log, cx| log.retry_epoch_checkpoint(cx));
    log.run();
    assert_eq!(log.host.log.flushed_checkpoint(), 58);
    assert!(log.has_durable_epochs());
}

#[test]
fn device_error_in_a_checkpoint_takes_the_log_offline_for_good() {
    let mut log = Stored::new().failing("write leader", Io).in_service();
    assign(&mut log, 3);
    log.run();
    assert_eq!(log.outcome(), "offline: failed leader-epoch-checkpoint");
    log.forget();
    log.call(|log, cx| log.retry_epoch_checkpoint(cx));
    log.run();
    assert_eq!(log.changes(), "");
}

#[test]
fn close_completes_with_the_checkpoint_in_flight() {
    let mut log = Stored::new().with(|it| it.hint.fresh = None).in_service();
    assign(&mut log, 3);
    log.call(|log, cx| log.close(cx));
    assert!(!log.host.events.contains(&LogEvent::Closed));
    log.run();
    assert!(log.host.events.contains(&LogEvent::Closed));
}

#[test]
fn log_start_waits_for_the_checkpoint_only_in_partitions_at_level_4() {
    let log = Stored::new();
    let old = log.level_4().replicas(1);
    let deleted = |log: &mut Traced| {
        delete_before(log, 10);
        let at_once = log.host.log.start();
        log.run();
        assert!(log.has_durable_epochs() && log.host.log.pending_start().is_none());
        format!("{at_once} then {}; {}", log.host.log.start(), log.epochs())
    };
    let immediate = "10 then 10; 1@10 2@30";
    let without_epochs = (0..12).step_by(2).map(|base| padded(base, -1, 1000, 0));
    let without_epochs = Stored::of(ten_batches(), without_epochs).level_4();
    check(
        deleted,
        &[
            (old.clone(), "0 then 10; 1@10 2@30"),
            (without_epochs.epochs(&[]).replicas(1), "0 then 10; "),
            (log.replicas(1), immediate),
            (log.level_4(), immediate),
            (
                old.with(|it| it.integrity.survives_corrupt_reads = true),
                immediate,
            ),
        ],
    );
}

#[test]
fn pending_log_start_only_rises_and_a_repetition_writes_nothing() {
    let stored = Stored::of(ten_batches(), batches_below(18)).level_4();
    let stored = stored.epochs(&[(1, 0)]).replicas(1);
    for (second, start, writes) in [(6, 10, 1), (10, 10, 1), (14, 14, 2)] {
        let mut log = stored.in_service();
        delete_before(&mut log, 10);
        delete_before(&mut log, second);
        log.run();
        assert_eq!(
            (log.host.log.start(), recorded(&log).len()),
            (start, writes)
        );
    }
}

#[test]
fn pending_log_start_does_not_lower_the_flushed_checkpoint() {
    let mut log = Stored::new().level_4().replicas(1).in_service();
    delete_before(&mut log, 10);
    log.append(&padded(56, 3, 1056, 0));
    log.run_only(|op| op.contains("40.log"));
    log.flush();
    assert_eq!(log.host.log.flushed_checkpoint(), 56);
}

#[test]
fn truncation_cancels_a_pending_log_start() {
    let stored = Stored::new().level_4().replicas(1);
    for (is_full, start, epochs) in [(false, 0, "1@0 2@30"), (true, 44, "")] {
        let mut log = stored.in_service();
        delete_before(&mut log, 50);
        log.call(|log, cx| match is_full {
            true => log.truncate_fully_and_start_at(cx, 44),
            false => log.truncate_to(cx, 44),
        });
        assert_eq!(log.host.log.pending_start(), None);
        log.run();
        log.call(|log, cx| log.write_indexes(cx));
        log.run();
        assert_eq!((log.host.log.start(), log.host.log.end()), (start, 44));
        assert_eq!(log.epochs(), epochs);
        assert!(log.has_durable_epochs());
    }
}
