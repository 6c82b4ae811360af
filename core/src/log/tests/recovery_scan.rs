//! What a recovery reads, repairs and fsyncs in the segments from the recovery point on.

use super::stored_log::{
    Stored, Traced, batch_at, batches_below, check, files_of, padded, path_of, ten_batches,
};
use crate::{
    capacity::Capacity,
    config::LogConfig,
    ids::Offset,
    log::{EPOCH_FILE, sequenced_batch},
    planted::PlantedSet,
    storage::FaultKind::{Io, NoSpace, NotFound},
};

/// No index entry can span a gap up to here.
const FAR: Offset = 1 << 32;

fn scan_and_repair(log: &mut Traced) -> String {
    format!("{}; {}", log.outcome(), log.scans()) + &log.differences()
}

fn repair(log: &mut Traced) -> String {
    log.outcome() + &log.differences()
}

fn with_timestamp(timestamp: i64) -> Stored {
    let batches = (0..56).step_by(2).map(|at| padded(at, 1, timestamp, 0));
    Stored::of(ten_batches(), batches)
}

fn with_gaps(bases: &[Offset]) -> Stored {
    let mut config = ten_batches();
    config.cleanup_policy.compact = true;
    Stored::of(config, bases.iter().copied().map(batch_at))
}

fn in_small_chunks(log: &Stored) -> Stored {
    log.with(|it| it.planted = Capacity::RecoveryChunkBytes.shrunk(PlantedSet::NONE, 1))
}

#[test]
fn clean_start_reads_only_the_last_batches_and_writes_nothing() {
    let log = Stored::new();
    let rolled = log.with_empty_segment(56);
    check(
        |it| format!("{}; {}; {}", it.outcome(), it.scans(), it.changes()),
        &[
            (log.clone(), "0..56; 40.log 600+200; "),
            (log.level_4(), "0..56; 40.log 600+200; "),
            (log.replicas(1), "0..56; 40.log 600+200; "),
            (with_timestamp(7), "0..56; 40.log 0+800; "),
            (Stored::of(ten_batches(), []), "0..0; ; "),
            (rolled.clone(), "0..56; ; "),
            (
                rolled.without("56.index"),
                "0..56; ; create 56.index, create 56.timeindex",
            ),
            (
                rolled.checkpointed(60, 60),
                "offline: missing 56.log at 0; ; truncate 56.index 0, truncate 56.timeindex 0",
            ),
        ],
    );
    assert_eq!(rolled.open().ops(|op| op.starts_with("read 56.log")), "");
}

#[test]
fn scan_after_a_crash_starts_at_the_entry_below_the_recovery_point() {
    let log = Stored::new();
    check(
        scan_and_repair,
        &[
            (log.crashed(56, 56), "0..56 recovered; 40.log 600+200"),
            (log.crashed(53, 56), "0..56 recovered; 40.log 400+400"),
            (
                log.crashed(40, 40),
                "0..56 recovered; 20.log 800+200, 40.log 0+800",
            ),
            (
                log.crashed(0, 56),
                "0..56 recovered; 0.log 0+1000, 20.log 0+1000, 40.log 0+800",
            ),
            (
                log.crashed(0, 56).start(40),
                "40..56 recovered; 40.log 0+800",
            ),
            (
                with_timestamp(-1).crashed(56, 56),
                "0..56 recovered; 40.log 600+200",
            ),
        ],
    );
}

#[test]
fn stale_recovery_point_of_a_clean_shutdown_leaves_correct_indexes() {
    let (log, flat) = (Stored::new(), with_timestamp(7));
    check(
        repair,
        &[
            (log.checkpointed(54, 54), "0..56 recovered"),
            (log.checkpointed(55, 55), "0..56 recovered"),
            (flat.checkpointed(50, 50), "0..56 recovered"),
            (flat.checkpointed(53, 53), "0..56 recovered"),
            (flat.checkpointed(54, 56), "0..56 recovered"),
            (flat.checkpointed(38, 38), "0..56 recovered"),
        ],
    );
}

#[test]
fn invalid_index_is_rebuilt_from_its_last_trustworthy_entry() {
    let log = Stored::new();
    let whole = "rebuilt 40.index, 0..56 recovered; 40.log 0+800";
    let half = "rebuilt 40.index, 0..56 recovered; 40.log 400+400";
    check(
        scan_and_repair,
        &[
            (log.without("40.index"), whole),
            (log.resized("40.index", 25), whole),
            (log.patched("40.index", 16, &[0; 8]), half),
            (log.patched("40.timeindex", 36, &[0; 12]), half),
            (log.failing("read 40.index", Io), whole),
            (log.failing("read 40.timeindex", Io), whole),
            (log.failing("open 40.index", NotFound), whole),
            (log.without("40.index").failing("create", NoSpace), whole),
            (
                log.without("40.index")
                    .failing("truncate 40.index", NoSpace),
                whole,
            ),
        ],
    );
}

#[test]
fn index_that_contradicts_a_batch_is_rebuilt_from_the_start() {
    let log = Stored::new();
    let wrong_position = |log: &Stored| log.patched("40.index", 20, &500_u32.to_be_bytes());
    let rescanned = "rebuilt 40.index, 0..56 recovered; 40.log 600+200, 40.log 0+800";
    check(
        scan_and_repair,
        &[
            (
                wrong_position(&log),
                "rebuilt 40.index, 0..56 recovered; 40.log 500+300, 40.log 0+800",
            ),
            (
                wrong_position(&with_timestamp(7)),
                "rebuilt 40.index, 0..56 recovered; 40.log 0+800, 40.log 0+800",
            ),
            (log.patched("40.timeindex", 41, &[1]), rescanned),
            (log.resized("40.timeindex", 0), rescanned),
        ],
    );
}

#[test]
fn indexing_continues_after_a_restart_as_if_there_was_none() {
    let expected = &files_of(&Stored::of(ten_batches(), batches_below(20)).disk)["0.index"];
    for end in [2, 6, 8] {
        let stored = Stored::of(ten_batches(), batches_below(end));
        for stored in [stored.crashed(end, end), stored] {
            let mut log = stored.open();
            for base in (end..20).step_by(2) {
                log.append(&batch_at(base));
            }
            log.close();
            assert_eq!(&files_of(&log.host.disk)["0.index"], expected, "{end}");
        }
    }
}

#[test]
fn segment_ms_counts_from_the_first_batch_after_any_restart() {
    let stored = Stored::new().with(|it| it.config.segment_ms = 100);
    for stored in [stored.crashed(56, 56), stored.crashed(0, 0), stored] {
        let mut log = stored.open();
        log.append(&padded(56, 2, 1140, 0));
        log.append(&padded(58, 2, 1141, 0));
        assert_eq!(log.bases(), [0, 20, 40, 58], "{:?}", stored.hint);
    }
}

#[test]
fn torn_tail_is_truncated_durably_and_reported_with_its_size() {
    let log = Stored::new();
    let (late, early) = (log.crashed(40, 40), log.crashed(20, 20));
    let last_batch = "40.log at 700 lost 100 bytes to 54, 0..54 recovered";
    check(
        repair,
        &[
            (
                late.resized("40.log", 750),
                "40.log at 700 lost 50 bytes to 54, 0..54 recovered",
            ),
            (
                log.crashed(54, 54).patched("40.log", 707, &[55]),
                last_batch,
            ),
            (late.patched("40.log", 715, &[1]), last_batch),
            (late.patched("40.log", 715, &[3]).in_epoch(2), last_batch),
            (late.in_epoch(1), "0..56 recovered"),
            (
                early.patched("20.log", 599, &[1]),
                "20.log at 500 lost 1300 bytes to 30, 0..30 recovered",
            ),
            (
                early.resized("20.log", 500),
                "20.log at 500 lost 800 bytes to 30, 0..30 recovered",
            ),
            (
                log.resized("40.log", 830),
                "40.log at 800 lost 30 bytes to 56, 0..56 recovered",
            ),
        ],
    );
}

#[test]
fn recovery_rewrites_and_fsyncs_what_may_not_be_durable() {
    let log = Stored::new();
    let is_durable_write =
        |op: &str| op.starts_with("sync") || op.starts_with("write") && !op.contains("index");
    check(
        |it| it.ops(is_durable_write),
        &[
            (log.crashed(56, 56), "sync 40.log orders-0/"),
            (
                log.crashed(40, 40),
                "write 40.log 0+800, sync 20.log 40.log orders-0/",
            ),
            (log.crashed(56, 0), "sync 40.log orders-0/ ./"),
            (
                log.checkpointed(54, 54),
                "write 40.log 600+200, sync 40.log orders-0/",
            ),
            (
                with_timestamp(7).checkpointed(54, 54),
                "write 40.log 0+800, sync 40.log orders-0/",
            ),
            (log.resized("40.log", 830), "sync 40.log orders-0/"),
            (log.with_empty_segment(60), "sync 40.log orders-0/"),
            (log.without("40.index"), "sync 40.index"),
        ],
    );
}

#[test]
fn offset_index_is_shortened_durably_before_the_time_index() {
    let log = Stored::new();
    let shortened = |base, len| {
        format!("truncate {base}.index {len}, sync {base}.index, truncate {base}.index {len}")
    };
    let changes = log.patched("40.index", 16, &[0; 8]).open().changes();
    assert_eq!(changes, shortened(40, 16) + ", truncate 40.timeindex 24");
    let changes = log.without(EPOCH_FILE).open().changes();
    let expected = shortened(20, 0) + ", truncate 20.timeindex 0";
    assert!(changes.contains(&expected), "{changes}");

    let mut recovered = log.crashed(56, 56).open();
    assert_eq!(recovered.flush().unwrap(), "sync 40.timeindex 40.index");
}

#[test]
fn first_flush_covers_the_directories_that_recovery_has_not() {
    let log = Stored::new();
    let without_id = |log: &Stored| log.with(|it| it.hint.fresh = None);
    let flushed_dirs = |it: &mut Traced| {
        it.append(&batch_at(it.host.log.end()));
        it.run();
        let sync = it.flush().unwrap();
        Vec::from_iter(sync.split(' ').filter(|it| it.ends_with('/'))).join(" ")
    };
    check(
        flushed_dirs,
        &[
            (log.clone(), "orders-0/ ./"),
            (without_id(&log), ""),
            (log.crashed(56, 56), ""),
            // The fsync of the epoch checkpoint has covered the partition's directory.
            (
                without_id(&Stored::of(ten_batches(), [])).crashed(0, 0),
                "./",
            ),
        ],
    );
    let mut truncated = log.in_service();
    truncated.call(|log, cx| log.truncate_to(cx, 50));
    truncated.run();
    assert_eq!(flushed_dirs(&mut truncated), "");
}

#[test]
fn producer_state_is_loaded_only_from_a_durable_listing() {
    let mut first = sequenced_batch(7, 0, 0, 2).to_vec();
    first[12..16].copy_from_slice(&1_i32.to_be_bytes());
    let batches = [first.into()].into_iter().chain(batches_below(8).skip(1));
    let log = Stored::of(ten_batches(), batches);
    let emptied = log.without("0.log 0.index 0.timeindex").start(8);
    check(
        |it| it.syncs(),
        &[
            (log.clone(), ""),
            (log.crashed(8, 8), "sync 0.log orders-0/"),
            (log.without("0.index"), "sync 0.index, sync orders-0/"),
            (emptied.epochs(&[]).crashed(8, 8), "sync orders-0/"),
        ],
    );

    let mut truncated = log.in_service();
    truncated.append(&batch_at(8));
    truncated.run();
    truncated.call(|log, cx| log.truncate_to(cx, 8));
    truncated.run();
    assert_eq!(truncated.syncs(), "sync 0.log orders-0/ ./, sync orders-0/");

    let unmarked = log.without("0.producers 8.snapshot").crashed(0, 8).open();
    assert!(unmarked.host.log.producers().get(7).is_some());
}

#[test]
fn gap_between_segments_is_valid_only_if_flushed_and_compacted() {
    let log = with_gaps(&[0, 2, FAR]).epochs(&[(1, 0)]);
    let uncompacted = log.with(|it| it.config.cleanup_policy.compact = false);
    check(
        |it| it.outcome(),
        &[
            (log.crashed(0, FAR), "0..4294967298 recovered"),
            (
                log.crashed(0, 4),
                "0.log at 200 lost 100 bytes to 4, 0..4 recovered",
            ),
            (uncompacted.crashed(0, FAR), "offline: missing 0.log at 200"),
            (
                log.crashed(0, FAR)
                    .patched("4294967296.log", 3, &[0, 0, 0, 0, 4]),
                "4294967296.log at 0 lost 100 bytes to 4294967296, 0..4294967296 recovered",
            ),
        ],
    );
}

#[test]
fn batch_after_a_gap_is_corrupt_if_it_overlaps_a_known_boundary() {
    let log = with_gaps(&[0, 2, 10, 12, 20]);
    check(
        |it| it.outcome(),
        &[
            (log.crashed(0, 22), "0..22 recovered"),
            (log.crashed(0, 14), "0..22 recovered"),
            (log.crashed(0, 4), "0..22 recovered"),
            (log.crashed(16, 16).start(16), "16..22 recovered"),
            (
                log.crashed(0, 2).patched("0.log", 207, &[11]),
                "0.log at 200 lost 300 bytes to 4, 0..4 recovered",
            ),
            (
                log.crashed(0, 22).patched("0.log", 407, &[21]),
                "offline: corrupt 0.log at 400",
            ),
        ],
    );
}

#[test]
fn offset_gap_belongs_to_the_epoch_after_it() {
    let log = with_gaps(&[0, 2, 40, 42]).without(EPOCH_FILE);
    assert_eq!(log.open().epochs(), "1@0 2@4");
}

#[test]
fn long_segment_is_scanned_in_chunks_that_grow_for_a_large_batch() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..ten_batches()
    };
    let large = padded(20, 1, 1020, 1898);
    assert_eq!(large.len(), 2000);
    let batches = batches_below(20).chain([large, batch_at(22)]);
    let mut log = in_small_chunks(&Stored::of(config, batches).crashed(0, 2)).open();
    assert_eq!(
        log.ops(|op| op.starts_with("write 0.log")),
        "write 0.log 0+1000, write 0.log 1000+2000, write 0.log 3000+100"
    );
    assert_eq!(
        scan_and_repair(&mut log),
        "0..24 recovered; 0.log 0+1024, 0.log 1000+1024, 0.log 1000+2000, 0.log 3000+100"
    );
}

#[test]
fn file_that_shrinks_after_the_listing_ends_the_scan() {
    let swap = [batch_at(2), batch_at(38)].concat();
    let log = Stored::new();
    for (stored, name) in [
        (log.crashed(0, 56), "0.log"),
        (log.file("0.log.swap", &swap), "0.log.swap"),
    ] {
        let mut log = stored.opening();
        log.run_only(|op| ["mkdir", "list"].contains(&op));
        log.host.disk.tamper(&path_of(name), |it| it.truncate(180));
        log.run();
        assert_eq!(log.outcome(), format!("offline: corrupt {name} at 100"));
    }
}

#[test]
fn swap_file_replaces_segments_only_if_all_its_batches_are_valid() {
    let log = Stored::new().compacted();
    let swap = |bases: &[Offset]| {
        let batches = Vec::from_iter(bases.iter().copied().map(batch_at));
        log.file("0.log.swap", &batches.concat())
    };
    let long = swap(&Vec::from_iter((10..40).step_by(2)));
    check(
        |it| format!("{}; {:?}", it.outcome(), it.bases()),
        &[
            (swap(&[2, 38]), "0..56; [0, 40]"),
            (swap(&[2, 18]), "0..56; [0, 20, 40]"),
            (swap(&[]), "offline: corrupt 0.log.swap at 0; []"),
            (swap(&[38, 2]), "offline: corrupt 0.log.swap at 100; []"),
            (
                swap(&[2, 38]).resized("0.log.swap", 180),
                "offline: corrupt 0.log.swap at 100; []",
            ),
        ],
    );
    let log = in_small_chunks(&long).open();
    assert_eq!(log.bases(), [0, 40]);
    assert_eq!(
        log.ops(|op| op.contains(".swap") && !op.starts_with("close")),
        "open 0.log.swap, read 0.log.swap 0+1024, open 0.log.swap, read 0.log.swap 1000+1024, \
         rename 0.log.swap"
    );
}
