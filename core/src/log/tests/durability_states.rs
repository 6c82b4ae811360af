//! What [`Durability`] requires of a flush and allows a checkpoint, after each kind of change.

use super::{host::dir, sized_batches::IO_ERROR};
use crate::{
    ids::Offset,
    log::{
        FlushSet, OpenHint, durability::Durability, epochs::Epochs, producers::Producers,
        segments::Segments,
    },
    planted::PlantedSet,
    storage::{FaultKind, FileId, OpResult, StorageFault},
};

type Change = fn(&mut Durability);

const NOTHING: Change = |_| ();
const DIRECTORY: Change = Durability::on_dir_changed;
const PARENT: Change = Durability::on_parent_changed;
const METADATA: Change = |it| it.on_metadata_written(FileId(1));
const EMPTYING: Change = |it| it.truncate_fully(3, 10);
const CLOSING: Change = |it| it.set_closing(true);

fn after(changes: &[Change]) -> Durability {
    let mut durability = Durability::default();
    for change in changes {
        change(&mut durability);
    }
    durability
}

fn checkpointed_at(recovery_point: Offset) -> Durability {
    Durability::new(&OpenHint {
        recovery_point,
        ..OpenHint::default()
    })
}

fn recovery_point(durability: &Durability) -> Offset {
    durability.recovery_point(&Segments::new(0), &Epochs::default(), &Producers::default())
}

#[test]
fn journal_stands_in_for_nothing_but_records() {
    assert!(after(&[]).lacks_only_records());
    let changes = [
        DIRECTORY,
        PARENT,
        METADATA,
        EMPTYING,
        CLOSING,
        Durability::invalidate_flushes,
    ];
    for (case, change) in changes.into_iter().enumerate() {
        assert!(!after(&[change]).lacks_only_records(), "{case}");
    }
}

#[test]
fn directory_changes_need_their_own_flush_only_for_a_shutdown_or_a_full_truncation() {
    let cases = [
        ([DIRECTORY, PARENT], false),
        ([CLOSING, NOTHING], false),
        ([CLOSING, DIRECTORY], true),
        ([CLOSING, PARENT], true),
        ([EMPTYING, NOTHING], true),
        ([EMPTYING, Durability::start_removal], false),
    ];
    for (case, (changes, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            after(&changes).needs_flush(&Segments::new(0)),
            expected,
            "{case}"
        );
    }
}

#[test]
fn flush_names_exactly_the_changed_files_and_each_directory_once() {
    for (change, files, dirs) in [
        (NOTHING, 0, vec![]),
        (DIRECTORY, 0, vec![dir()]),
        (PARENT, 0, vec![dir().parent()]),
        (METADATA, 2, vec![]),
    ] {
        let mut set = FlushSet::default();
        for _ in 0..2 {
            after(&[change]).start_flush(&mut set, &Segments::new(0), &dir(), PlantedSet::NONE);
        }
        assert_eq!((set.files.len(), set.dirs), (files, dirs));
    }
}

#[test]
fn checkpoints_stay_at_the_old_start_until_its_removal_is_durable() {
    let mut durability = after(&[
        EMPTYING,
        Durability::start_removal,
        Durability::start_removal,
    ]);
    let missing = StorageFault::new(FaultKind::NotFound);
    for result in [Err(missing), Ok(OpResult::Done)] {
        assert!(durability.on_removed(dir(), result).is_ok());
        durability.maybe_lift_checkpoint_limit();
        assert_eq!(recovery_point(&durability), 3);
    }
    durability.on_dir_synced(durability.dir_changes());
    durability.maybe_lift_checkpoint_limit();
    assert_eq!(recovery_point(&durability), 10);

    durability.start_removal();
    assert!(durability.on_removed(dir(), Err(IO_ERROR)).is_err());
}

#[test]
fn truncation_lowers_every_offset_before_it_is_complete() {
    let mut durability = checkpointed_at(10);
    durability.on_recovered(10);
    durability.truncate(5, 4);
    let it = &durability;
    assert_eq!(
        [
            it.end(),
            it.readable_end(),
            it.written_end(),
            it.flushed_end(),
            it.synced_end()
        ],
        [5; 5]
    );
    assert_eq!(recovery_point(&durability), 4);
    durability.on_recovered(5);
    assert_eq!(recovery_point(&durability), 5);
}

#[test]
fn checkpointed_recovery_point_holds_only_as_far_as_the_log_reaches() {
    let mut durability = checkpointed_at(10);
    assert_eq!(recovery_point(&durability), 10);
    durability.on_recovered(4);
    assert_eq!(recovery_point(&durability), 4);
}
