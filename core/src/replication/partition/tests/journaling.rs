//! Tests which appends a group commit takes to the journal, when the journal releases a log, and the budget of the tails.

use super::{
    fixtures::{
        FIRST_SEGMENT, FLUSHER, assignment, batch, batch_of, diverging, records, root, smallest,
        unreplicated,
    },
    replica::Replica,
};
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    log::{Log, OpenHint, ReadForm, ReadId, ReadRequest},
    logdir::JournalConfig,
    planted::PlantedSet,
    replication::{Acks, FlushPolicy, Outcome, Partition, Partitions, SlotId},
    storage::{FULL_DISK_PAUSE_MS, FaultKind, FileOp},
};

fn journal_config() -> JournalConfig {
    JournalConfig {
        root: root(),
        bytes: 1 << 20,
        append_bytes_max: 64 << 10,
        logs_max: 100,
        salt: 7,
        planted: PlantedSet::NONE,
    }
}

fn within(planted: PlantedSet) -> Replica {
    Replica::table(Partitions::new(FLUSHER).within(MemoryBudget::DEFAULT, planted))
}

/// Returns `count` durable logs with three records each, in place, and an open journal.
fn logs_in(mut logs: Replica, count: usize, config: JournalConfig) -> Replica {
    logs.partitions.group_commit().enable_journal(|| config);
    for _ in 0..count {
        logs.add(FlushPolicy::Durable, unreplicated(), OpenHint::default());
        logs = logs.opened();
        (0..3).for_each(|_| logs.produce(Acks::Leader));
    }
    logs.partitions.group_commit().checkpoint();
    logs.end_turn();
    logs.run();
    assert_eq!(journaled(&logs), vec![false; count]);
    logs.cleared()
}

fn logs(count: usize) -> Replica {
    logs_in(within(PlantedSet::NONE), count, journal_config())
}

/// Returns for each log whether it is durable only through the journal.
fn journaled(logs: &Replica) -> Vec<bool> {
    let is_journaled = |log: &Log| {
        assert_eq!(log.flushed_end(), log.end(), "a record is not durable");
        !log.is_synced_below(log.end())
    };
    logs.partitions
        .iter()
        .map(|(_, it)| is_journaled(it.log()))
        .collect()
}

fn is_held(logs: &mut Replica) -> bool {
    logs.partitions.group_commit().awaits_release(logs.slot)
}

/// Appends a batch to each of the first logs. Their reservations complete in one turn, which is still open.
fn reserve(logs: &mut Replica, sizes: &[usize]) {
    let first = logs.waiting.len();
    for (index, size) in sizes.iter().enumerate() {
        logs.slot = SlotId::new(index).unwrap();
        logs.append(batch_of(*size), Acks::Leader).unwrap();
    }
    sizes.iter().for_each(|_| logs.complete_in_turn(first));
}

/// Ends the turn and performs all operations. The table must not count as flushed before its records are.
fn commit(logs: &mut Replica) {
    assert!(!logs.partitions.is_flushed());
    logs.end_turn();
    logs.run_until(|it| {
        let has_unflushed = it
            .partitions
            .iter()
            .any(|(_, it)| it.log().flushed_end() < it.log().end());
        assert!(!(has_unflushed && it.partitions.is_flushed()));
        it.waiting.is_empty()
    });
    assert!(logs.partitions.is_flushed());
}

#[test]
fn journal_takes_small_appends_and_medium_ones_that_are_not_alone() {
    for (sizes, expected, commits) in [
        (&[200, 200][..], [true, true], 1),
        (&[8_192], [true, false], 1),
        (&[8_193], [false, false], 1),
        (&[8_193, 200], [true, true], 1),
        (&[200, 8_193], [true, true], 1),
        (&[70_000, 8_193], [false, true], 2),
    ] {
        let mut logs = logs(2);
        reserve(&mut logs, sizes);
        commit(&mut logs);
        assert_eq!(journaled(&logs), expected, "{sizes:?}");
        assert_eq!(
            (logs.acks.len(), logs.commits),
            (sizes.len(), commits),
            "{sizes:?}"
        );
    }
}

#[test]
fn log_under_replicated_is_written_at_once_and_not_journaled() {
    let mut logs = logs(1);
    logs.switch_to(FlushPolicy::Replicated);
    logs.append(batch(1, 5), Acks::Leader).unwrap();
    logs.complete(0);
    assert_eq!((logs.take_acks(), logs.waiting.len()), (vec![Ok(3)], 0));
}

#[test]
fn append_during_a_commit_or_an_fsync_goes_to_the_next_commit() {
    // The first append is being journaled, written for an fsync, or fsynced.
    for (size, is_written) in [(200, false), (9_000, false), (70_000, true)] {
        let mut logs = logs(1);
        reserve(&mut logs, &[size]);
        logs.end_turn();
        if is_written {
            logs.write();
        }
        reserve(&mut logs, &[200]);
        commit(&mut logs);
        assert_eq!((journaled(&logs), logs.commits), (vec![true], 2), "{size}");
        assert_eq!(logs.take_acks(), [Ok(3), Ok(4)]);
    }
}

#[test]
fn logs_that_are_written_together_share_one_fsync() {
    let mut logs = logs(2);
    reserve(&mut logs, &[70_000, 70_000]);
    logs.end_turn();
    logs.step(Partition::settle);
    logs.complete(0);
    logs.step(Partition::settle);
    commit(&mut logs);
    assert_eq!((logs.acks.len(), logs.commits), (2, 1));
}

#[test]
fn entry_that_does_not_fit_a_record_waits_for_the_next() {
    let planted = smallest(Capacity::JournalRecordBytes);
    let mut logs = logs_in(
        within(PlantedSet::NONE),
        2,
        JournalConfig {
            planted,
            ..journal_config()
        },
    );
    reserve(&mut logs, &[600, 600]);
    commit(&mut logs);
    assert_eq!((journaled(&logs), logs.commits), (vec![true, true], 2));
}

#[test]
fn large_commit_keeps_medium_appends_out_of_the_journal_for_a_second() {
    // A commit of 512 bytes is large. The last size is fsynced in place.
    for (size, delay_ms, expected) in [
        (200, 0, true),
        (600, 999, false),
        (600, 1_000, true),
        (900, 0, false),
    ] {
        let config = JournalConfig {
            append_bytes_max: 800,
            planted: smallest(Capacity::JournalRecordBytes),
            ..journal_config()
        };
        let mut logs = logs_in(within(PlantedSet::NONE), 1, config);
        reserve(&mut logs, &[size]);
        commit(&mut logs);
        logs.ms += delay_ms;
        reserve(&mut logs, &[300]);
        commit(&mut logs);
        assert_eq!(journaled(&logs), [expected], "{size} {delay_ms}");
    }
}

#[test]
fn checkpoint_retires_records_only_once_their_segment_is_durable() {
    let mut logs = logs(1);
    logs.produce(Acks::Leader);
    logs.partitions
        .group_commit()
        .enable_journal(journal_config);
    assert!(is_held(&mut logs));
    logs.end_turn();
    // Only the journal's header is written with a plain write.
    logs.run_until(|it| {
        it.first_commit()
            .is_some_and(|at| matches!(it.waiting[at].1.op, FileOp::Write { .. }))
    });
    let durable = logs.disk.durable_content(FIRST_SEGMENT).unwrap();
    assert_eq!(durable.len() as u64, logs.log().size_bytes());
    assert!(is_held(&mut logs));
    logs.run();
    assert!(!is_held(&mut logs));
}

#[test]
fn closing_empties_the_journal_and_later_appends_are_fsynced_in_place() {
    let mut logs = logs(2);
    logs.produce(Acks::Leader);
    reserve(&mut logs, &[200]);
    logs.partitions.group_commit().close();
    logs.end_turn();
    logs.run_until(|it| it.partitions.is_flushed());
    assert_eq!(
        (journaled(&logs), logs.waiting.len()),
        (vec![false, false], 0)
    );

    logs.append(batch(1, 5), Acks::Leader).unwrap();
    logs.complete(0);
    assert_eq!(logs.log().written_end(), 5);
}

#[test]
fn deleted_logs_name_is_free_only_once_no_record_holds_it() {
    let mut logs = logs(1);
    logs.produce(Acks::Leader);
    logs.partitions.group_commit().checkpoint();
    logs.end_turn();
    // The running checkpoint does not cover this record.
    reserve(&mut logs, &[200]);
    logs.end_turn();
    logs.run_where(|op| op.id.owner == FLUSHER);
    logs.step(Partition::delete);
    logs.write();
    logs.run_until(|it| it.has(|outcome| matches!(outcome, Outcome::Unlinked(_))));
    assert!(!is_held(&mut logs));
}

#[test]
fn roll_releases_only_a_compacted_log_from_the_journal() {
    for compact in [false, true] {
        let mut logs = logs(1);
        logs.configure(|it| (it.segment_bytes, it.cleanup_policy.compact) = (400, compact));
        (0..3).for_each(|_| logs.produce(Acks::Leader));
        assert_eq!(is_held(&mut logs), !compact);
    }
}

#[test]
fn journaled_records_are_backed_up_and_truncated_after_their_release() {
    let mut follower = Replica::empty_follower();
    follower
        .partitions
        .group_commit()
        .enable_journal(journal_config);
    for offset in 0..4 {
        follower.respond(&records(offset, &[1], 4));
        follower.run();
    }
    assert_eq!(journaled(&follower), [true]);
    follower.respond(&diverging(1, 3, 0));
    follower.run();
    assert!(is_held(&mut follower));
    follower.end_turn();
    follower.finish();
    assert_eq!(follower.offsets(), [0, 3, 3]);
}

#[test]
fn full_journal_falls_back_to_an_fsync_and_resumes_after_a_pause() {
    let mut logs = logs(1);
    reserve(&mut logs, &[200]);
    logs.end_turn();
    assert_eq!(logs.fail(0, FaultKind::NoSpace), None);
    logs.run();
    assert_eq!(
        (logs.take_acks(), journaled(&logs)),
        (vec![Ok(3)], vec![false])
    );
    logs.advance(FULL_DISK_PAUSE_MS);
    logs.run();
    logs.produce(Acks::Leader);
    assert_eq!(journaled(&logs), [true]);
}

#[test]
fn journal_acknowledges_nothing_while_the_tails_exceed_their_budget() {
    for (size, expected) in [(1_000, true), (3_000, false)] {
        let mut logs = logs_in(within(smallest(Capacity::TailMemory)), 1, journal_config());
        reserve(&mut logs, &[size]);
        commit(&mut logs);
        assert_eq!(journaled(&logs), [expected]);
    }
}

#[test]
fn journaled_batch_reaches_its_segment_after_a_second() {
    let mut logs = logs(2);
    logs.advance(5_000);
    assert_eq!(logs.partitions.deadline(), None);
    for _ in 0..2 {
        logs.produce(Acks::Leader);
        logs.slot = SlotId::new(0).unwrap();
        logs.advance(400);
    }
    for (ms, written_ends) in [(199, [3, 3]), (1, [3, 4]), (400, [4, 4])] {
        logs.advance(ms);
        logs.run();
        let seen = Vec::from_iter(logs.partitions.iter().map(|(_, it)| it.log().written_end()));
        assert_eq!(seen, written_ends, "at {} ms", logs.ms);
    }
    assert_eq!(logs.partitions.deadline(), None);
}

#[test]
fn oldest_tails_are_released_until_a_quarter_of_the_budget_is_free() {
    // The budget is 2,048 bytes, and each batch takes 512.
    let mut leaders = within(smallest(Capacity::TailMemory));
    let append = |leaders: &mut Replica| {
        leaders.append(batch_of(352), Acks::All).unwrap();
        leaders.run();
        Vec::from_iter(
            leaders
                .partitions
                .iter()
                .map(|(_, it)| it.log().tail().usage().bytes),
        )
    };
    for count in 1..=3 {
        leaders.add(
            FlushPolicy::Replicated,
            assignment(1, &[1, 2]),
            OpenHint::default(),
        );
        leaders = leaders.opened();
        assert_eq!(append(&mut leaders), vec![512; count]);
    }
    // Tails that outlast their age stay in the queue.
    leaders.advance(1_000);
    assert_eq!(append(&mut leaders), [0, 512, 1_024]);
    assert_eq!(append(&mut leaders), [0, 0, 1_536]);
}

#[test]
fn fast_appends_bypass_the_page_cache_unless_the_file_is_read() {
    let fast = smallest(Capacity::CachedBurstBytes);
    for (planted, is_read, expected) in [
        (fast, false, true),
        (fast, true, false),
        (PlantedSet::NONE, false, false),
    ] {
        let mut logs = logs_in(within(planted), 1, journal_config());
        if is_read {
            let request = ReadRequest {
                offset: 0,
                max_bytes: 100,
                min_one_batch: true,
                limit: 3,
                form: ReadForm::Bytes,
                id: ReadId(1),
            };
            logs.step(|it, log, effects| it.read(log, request, effects));
            logs.run();
        }
        reserve(&mut logs, &[70_000]);
        logs.end_turn();
        let write = &logs.waiting[0].1.op;
        assert!(
            matches!(write, FileOp::WriteMany { bypasses_cache, .. } if *bypasses_cache == expected),
            "{is_read} {expected}"
        );
    }
}
