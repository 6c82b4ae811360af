//! What a recovery concludes from the names in a directory, its topic id and its log start offset.

use super::{
    compaction::{compacted, half_cleaned},
    disk::Disk,
    host::{Host, TOPIC_ID},
    stored_log::{Stored, Traced, batch_at, check, files_of, ten_batches},
};
use crate::{
    ids::Uuid,
    log::{EPOCH_FILE, partition_metadata},
    storage::FaultKind::{Io, NotFound},
};

const METADATA: &str = partition_metadata::FILE_NAME;

/// Adds the segments of an open log, and the files that it does not use.
fn layout(log: &mut Traced) -> String {
    if !log.host.log.is_open() {
        return log.outcome();
    }
    let mut files = files_of(&log.host.disk);
    files.retain(|name, _| name != METADATA && name != EPOCH_FILE);
    for base in log.bases() {
        for suffix in ["log", "index", "timeindex"] {
            files.remove(&format!("{base}.{suffix}"));
        }
    }
    let others = Vec::from_iter(files.keys().map(|name| format!(" {name}")));
    format!("{}; {:?}{}", log.outcome(), log.bases(), others.concat())
}

fn with_id(log: &Stored, id: Uuid) -> Stored {
    log.file(METADATA, partition_metadata::encode(id).as_bytes())
}

#[test]
fn leftovers_are_removed_and_deleted_files_only_after_an_fsync() {
    let names = [
        "0.log.cleaned",
        "20.index.swap",
        "20.index.deleted",
        "60.index",
        "notes",
    ];
    let log = (names.iter()).fold(Stored::new().unshared(), |log, name| log.file(name, b"x"));
    let mut log = log.open();
    assert_eq!(layout(&mut log), "0..56; [0, 20, 40] notes");
    assert_eq!(
        log.changes(),
        "remove 0.log.cleaned, remove 20.index.swap, remove 60.index, sync orders-0/, \
         remove 20.index.deleted"
    );
}

#[test]
fn deleted_file_takes_earlier_segments_only_if_no_swap_explains_it() {
    let log = Stored::new();
    let deleted = log.without("20.").file("20.log.deleted", b"");
    let deleted = deleted.epochs(&[(2, 40)]);
    let swapped = log.file("10.log.deleted", b"");
    check(
        layout,
        &[
            (deleted.start(40), "40..56; [40]"),
            (deleted.start(40).compacted(), "40..56; [40]"),
            (deleted.unshared(), "40..56; [40]"),
            (
                deleted.unverified(),
                "replaced log-start-offset-checkpoint, 40..56; [40]",
            ),
            (swapped.clone(), "0..56; [0, 20, 40]"),
            (swapped.unshared().compacted(), "0..56; [0, 20, 40]"),
            (
                swapped.unshared().file("cleaner-checkpoint", b""),
                "0..56; [0, 20, 40] cleaner-checkpoint",
            ),
            (
                log.unshared().file("20.log.deleted", b""),
                "0..56; [0, 20, 40]",
            ),
            (
                swapped.compacted().unverified().start(40),
                "replaced log-start-offset-checkpoint, 0..56; [0, 20, 40]",
            ),
        ],
    );
}

#[test]
fn indexes_without_a_segment_show_a_loss_only_of_flushed_records() {
    let log = Stored::new();
    check(
        layout,
        &[
            (log.without("20.log"), "offline: missing 20.log"),
            (log.without("0.log").start(5), "offline: missing 0.log"),
            (log.without("0.log 20.log"), "offline: missing 0.log"),
            (
                log.without("0.log 20.log").start(20),
                "offline: missing 20.log",
            ),
            (log.without("0.log").start(20), "20..56; [20, 40]"),
            (log.without("0.log 20.log").unshared(), "40..56; [40]"),
            (
                log.without("40.log").crashed(40, 40),
                "0..40 recovered; [0, 20]",
            ),
            // A swap has merged these segments into the first.
            (log.file("10.index", b""), "0..56; [0, 20, 40]"),
        ],
    );
}

#[test]
fn first_segment_may_be_absent_only_below_a_recorded_log_start() {
    let log = Stored::new();
    let headless = log.without("0.");
    check(
        layout,
        &[
            (headless.clone(), "offline: missing 0.log"),
            (
                headless.start(5).epochs(&[(1, 5), (2, 30)]),
                "offline: missing 5.log",
            ),
            (headless.start(20), "20..56; [20, 40]"),
            (headless.unshared(), "20..56; [20, 40]"),
            (
                headless.level_4().epochs(&[(1, 5), (2, 30)]),
                "20..56; [20, 40]",
            ),
            (headless.crashed(56, 56), "offline: missing 0.log"),
            (headless.checkpointed(0, 0), "offline: missing 0.log"),
            (log.resized("0.log", 0), "offline: missing 0.log at 0"),
            (log.resized("0.log", 0).start(20), "20..56; [0, 20, 40]"),
            (
                log.without("40.").crashed(56, 0),
                "offline: missing 20.log at 1000",
            ),
        ],
    );
}

#[test]
fn unflushed_segments_after_a_lost_first_one_are_set_aside_and_reported() {
    let log = Stored::new().without("0.").with_empty_segment(56);
    check(
        layout,
        &[(
            log.crashed(0, 0),
            "20.log at 0 lost 1000 bytes to 0, 40.log at 0 lost 800 bytes to 0, 0..0; \
             [] 20.log.stray 40.log.stray 56.log.stray",
        )],
    );
}

#[test]
fn log_restarts_empty_if_its_start_is_above_its_records() {
    let log = Stored::new().crashed(56, 56);
    check(
        layout,
        &[
            (log.start(56), "56..56 recovered; [0, 20, 40]"),
            (log.start(58), "58..58 recovered; []"),
            (log.start(58).without("0. 20. 40."), "58..58; []"),
        ],
    );
}

#[test]
fn doubtful_log_start_offset_yields_to_the_epoch_checkpoint() {
    let log = Stored::new();
    let trimmed = log.epochs(&[(1, 5), (2, 30)]);
    let (from_0, from_5) = (
        "replaced log-start-offset-checkpoint, 0..56",
        "replaced log-start-offset-checkpoint, 5..56",
    );
    check(
        |it| it.outcome(),
        &[
            (log.start(44), "44..56"),
            (log.start(44).unverified(), from_0),
            (log.start(44).unverified().level_4(), from_0),
            (log.start(44).unverified().unshared(), "44..56"),
            (trimmed.start(5).unverified(), "5..56"),
            (trimmed.start(2).unverified(), from_5),
            (trimmed.start(2), "2..56"),
            (trimmed.clone(), from_5),
            (trimmed.crashed(0, 56), "0..56 recovered"),
            (
                log.level_4()
                    .epochs(&[(1, 5), (2, 30)])
                    .start(2)
                    .unverified(),
                "replaced leader-epoch-checkpoint, rebuilt 0.index, 2..56 recovered",
            ),
        ],
    );
}

#[test]
fn log_without_segments_opens_only_if_it_was_provably_emptied() {
    let log = Stored::new();
    let bare = log.without("0. 20. 40.");
    let emptied = "replaced log-start-offset-checkpoint, 56..56";
    check(
        |it| it.outcome(),
        &[
            (bare.epochs(&[(2, 56)]), emptied),
            (bare.epochs(&[]), emptied),
            (bare.epochs(&[(2, 30)]), "offline: missing 0.log"),
            (bare.level_4().epochs(&[(2, 56)]), "offline: missing 0.log"),
            (
                log.without("0. 20. 40.log").epochs(&[(2, 56)]),
                "offline: missing 0.log",
            ),
            (
                bare.epochs(&[(2, 56)]).unverified().start(20),
                "offline: missing 20.log",
            ),
        ],
    );
}

#[test]
fn topic_id_is_written_again_if_it_is_lost_or_may_not_be_durable() {
    let log = Stored::of(ten_batches(), [batch_at(0)]);
    let mut flipped = TOPIC_ID;
    flipped.0[3] ^= 1;
    let show = |it: &mut Traced| {
        let id = partition_metadata::parse(&it.host.files()[METADATA]);
        assert_eq!([id, it.host.log.topic_id()], [Some(TOPIC_ID); 2]);
        let is_written = it.changes().contains("write partition.metadata");
        let is_synced = it.syncs().contains(METADATA) || !it.host.log.is_named();
        assert_eq!(is_written, is_synced);
        it.outcome() + if is_written { "; written" } else { "" }
    };
    let replaced = "replaced partition.metadata, 0..2; written";
    check(
        show,
        &[
            (log.without(METADATA), replaced),
            (log.resized(METADATA, 20), replaced),
            (with_id(&log, flipped).checkpointed(2, 0), replaced),
            (
                log.without(METADATA).unshared().crashed(0, 0),
                "0..2 recovered; written",
            ),
            (log.without("0. partition").start(2), "2..2; written"),
            (log.crashed(0, 0), "0..2 recovered; written"),
            (log.crashed(0, 2), "0..2 recovered"),
            (log.checkpointed(0, 0), "0..2 recovered"),
        ],
    );
}

#[test]
fn foreign_directory_is_empty_only_without_records_and_unknown_content() {
    let own = Stored::of(ten_batches(), [batch_at(0)]).checkpointed(2, 0);
    let log = with_id(&own, Uuid([9; 16]));
    let empty = log.resized("0.log", 0);
    check(
        |it| it.outcome(),
        &[
            (log.clone(), "foreign"),
            (own.without(METADATA), "foreign"),
            (empty.clone(), "foreign and empty"),
            (empty.file("notes", b""), "foreign and empty"),
            (empty.file("notes", b"x"), "foreign"),
            (
                log.with(|it| it.hint.fresh = Some(Uuid::METADATA_TOPIC)),
                "offline: corrupt partition.metadata",
            ),
        ],
    );
}

#[test]
fn failed_operation_takes_the_log_offline_and_names_its_file() {
    let log = Stored::new();
    let stale = log.file("20.log.cleaned", b"");
    check(
        |it| it.outcome(),
        &[
            (log.failing("mkdir", Io), "offline: failed orders-0"),
            (log.failing("list", NotFound), "offline: missing orders-0"),
            (
                log.crashed(0, 0).failing("list", Io),
                "offline: failed orders-0",
            ),
            (
                log.failing("read partition", Io),
                "offline: failed partition.metadata",
            ),
            (
                log.failing("read leader", Io),
                "offline: failed leader-epoch-checkpoint",
            ),
            (
                log.failing("open 40.log", NotFound),
                "offline: missing 40.log",
            ),
            (log.failing("open 40.index", Io), "offline: failed 40.index"),
            (log.failing("read 40.log 0+", Io), "offline: failed 40.log"),
            (
                log.failing("read 40.log 600+", Io),
                "offline: failed 40.log",
            ),
            (
                log.crashed(56, 56).failing("sync", Io),
                "fsync failed, offline: failed orders-0",
            ),
            (stale.failing("remove", NotFound), "0..56"),
        ],
    );
}

#[test]
fn missing_directory_is_an_empty_log_if_nothing_was_flushed() {
    let log =
        Stored::of(ten_batches(), []).with(|it| (it.disk, it.hint.fresh) = (Disk::new(), None));
    check(|it| it.outcome() + &it.changes(), &[(log.clone(), "0..0")]);
    assert_eq!(log.open().ops(|_| true), "list");
}

#[test]
fn oversized_checkpoint_is_replaced_without_being_read() {
    let log = Stored::of(ten_batches(), [batch_at(0)]);
    let log = log.file(EPOCH_FILE, &vec![0; (4 << 20) + 1]).open();
    assert_eq!(log.ops(|op| op.starts_with("read leader")), "");
    assert_eq!(log.epochs(), "1@0");
}

#[test]
fn cleaner_continues_after_a_restart_where_it_was() {
    let host = half_cleaned();
    let first_dirty = host.log.first_dirty_offset();
    assert!(first_dirty > 0);
    let (disk, hint) = host.stop();
    let host = Host::opened(disk, compacted(), hint);
    assert_eq!(host.log.first_dirty_offset(), first_dirty);
}
