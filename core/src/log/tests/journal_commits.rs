//! The journal with the entries of a real log: commits, checkpoints, a full disk, and the replay after a power loss.

use std::ops::Range;

use super::{
    disk::{Disk, Keep},
    host::{Host, dir},
    sized_batches::{FIRST_SEGMENT, LARGE, NO_SPACE, add, journaled_log, stored},
};
use crate::{
    capacity::Capacity,
    logdir::{Journal, JournalConfig, JournalEvent, JournalReplay, Replayed},
    planted::PlantedSet,
    storage::{Completion, FULL_DISK_PAUSE_MS, FileOp, Owner, StorageQueue, WriteData},
};

const BLOCK: usize = 4096;
/// The headers of a record and of an entry for `orders-0`.
const RECORD_BYTES: usize = 24;
const ENTRY_BYTES: usize = 42;

/// One log supplies the entries for all keys of the journal.
struct Rig {
    host: Host,
    journal: Journal<u8>,
    is_disk_full: bool,
    /// The operations of the last call of [`Self::run`].
    performed: Vec<FileOp>,
}

impl Rig {
    fn closed(blocks: usize, planted: PlantedSet) -> Self {
        let config = JournalConfig {
            root: dir().parent(),
            bytes: blocks * BLOCK,
            append_bytes_max: 1 << 20,
            logs_max: 10,
            salt: 7,
            planted,
        };
        Self {
            host: journaled_log(LARGE),
            journal: Journal::new(Owner(2), config),
            is_disk_full: false,
            performed: Vec::new(),
        }
    }

    /// Returns an open journal, and a log with unflushed batches of these sizes.
    fn new(blocks: usize, planted: PlantedSet, sizes: &[usize]) -> Self {
        let mut rig = Self::closed(blocks, planted);
        rig.open();
        add(&mut rig.host, sizes);
        rig
    }

    /// Performs the journal's operations up to its next event.
    fn run(&mut self) -> Option<JournalEvent<u8>> {
        let Host {
            queue, disk, now, ..
        } = &mut self.host;
        self.performed.clear();
        while let Some(op) = queue.pop() {
            self.performed.push(op.op.clone());
            let result = match self.is_disk_full && !op.op.parts().is_empty() {
                true => Err(NO_SPACE),
                false => disk.run(op.op).map(drop),
            };
            if self.journal.awaits(op.id)
                && let Some(event) = self
                    .journal
                    .on_completion(queue, now.instant, result)
                    .unwrap()
            {
                return Some(event);
            }
        }
        None
    }

    fn open(&mut self) {
        self.journal.open(&mut self.host.queue);
        assert_eq!(self.run(), None);
    }

    fn commit(&mut self, logs: Range<u8>) -> Option<JournalEvent<u8>> {
        let entry = self.host.log.journal_entry().unwrap();
        for log in logs {
            assert!(self.fits(entry.size()));
            let first_held = self.journal.add(log, &entry);
            assert_eq!(self.journal.first_held(log), Some(first_held));
        }
        let commit = entry.pending();
        self.journal.commit(&mut self.host.queue);
        let event = self.run();
        if event == Some(JournalEvent::Committed) {
            self.host
                .with(|log, cx| log.on_journal_committed(cx, commit));
        }
        event
    }

    fn retire(&mut self) -> Option<JournalEvent<u8>> {
        self.journal.retire(&mut self.host.queue);
        self.run()
    }

    fn fits(&self, size: usize) -> bool {
        self.journal.fits("orders-0", size)
    }

    fn wait(&mut self, millis: u64) {
        self.host.now.instant = self.host.now.instant.plus_millis(millis);
        self.journal.on_timeout(self.host.now.instant);
    }

    /// Returns the size of the last record's write, and whether it leaves the disk's reserve.
    fn last_write(&self) -> (usize, bool) {
        let parts = self.performed[0].parts();
        (
            parts.iter().map(WriteData::len).sum(),
            parts[0].leaves_reserve,
        )
    }

    fn replay_after_power_loss(&self) -> (Disk, Replayed) {
        let (mut disk, mut storage) = (self.host.disk.clone(), StorageQueue::default());
        disk.crash(Keep::None);
        let mut replay =
            JournalReplay::start(&mut storage, Owner(2), dir().parent(), PlantedSet::NONE);
        loop {
            let op = storage.pop().unwrap();
            let (id, result) = (op.id, disk.run(op.op));
            if let Some(replayed) = replay
                .on_completion(&mut storage, Completion { id, result })
                .unwrap()
            {
                return (disk, replayed);
            }
        }
    }
}

/// A checkpoint fsyncs one block at a time.
fn small_steps() -> PlantedSet {
    Capacity::JournalStepBytes.shrunk(PlantedSet::NONE, 1)
}

#[test]
fn committed_batches_of_every_size_survive_a_power_loss() {
    let mut rig = Rig::new(256, PlantedSet::NONE, &[]);
    let mut all = vec![100];
    for sizes in [
        &[100][..],
        &[1084, 1085, 100],
        &[100, 4156, 4157, 100, 9000],
    ] {
        add(&mut rig.host, sizes);
        all.extend(sizes);
        assert_eq!(rig.commit(0..2), Some(JournalEvent::Committed));
        let (disk, replayed) = rig.replay_after_power_loss();
        assert!(!replayed.is_corrupt);
        assert!(
            disk.durable_content(FIRST_SEGMENT).unwrap() == stored(&all),
            "{sizes:?}"
        );
    }
}

#[test]
fn commit_is_one_direct_write_of_whole_blocks_and_one_fsync() {
    let mut rig = Rig::new(256, PlantedSet::NONE, &[]);
    // The first record grows the file by a block more than it needs.
    for expected in [(2 * BLOCK, true), (BLOCK, false)] {
        add(&mut rig.host, &[100]);
        rig.commit(0..1);
        assert_eq!(rig.last_write(), expected);
        assert!(
            matches!(&rig.performed[..], [FileOp::WriteMany { bypasses_cache: true, .. }, FileOp::Sync { dirs, .. }] if dirs.is_empty()),
            "{:?}",
            rig.performed
        );
    }
}

#[test]
fn record_refers_to_a_large_batch_instead_of_copying_it() {
    let mut rig = Rig::new(256, PlantedSet::NONE, &[4157]);
    rig.commit(0..1);
    let body = &rig
        .host
        .log
        .tail()
        .batches_from(1)
        .next()
        .unwrap()
        .data
        .body;
    let mut parts = rig.performed[0].parts().iter();
    assert!(parts.any(|it| it.body.as_ptr() == body.as_ptr()));
}

#[test]
fn record_is_limited_by_the_ring_and_by_its_own_maximum() {
    let record_bytes_max = Capacity::JournalRecordBytes.default_size();
    for (blocks, limit) in [(4, 2 * BLOCK), (4096, record_bytes_max)] {
        let mut rig = Rig::new(blocks, PlantedSet::NONE, &[100]);
        let room = limit - RECORD_BYTES - ENTRY_BYTES;
        assert!(rig.fits(room) && !rig.fits(room + 1));
        rig.journal.add(0, &rig.host.log.journal_entry().unwrap());
        let room = room - ENTRY_BYTES - 100;
        assert!(rig.fits(room) && !rig.fits(room + 1));
    }
}

#[test]
fn checkpoint_begins_at_half_of_the_ring_or_one_step_for_each_log() {
    let filling = |blocks| blocks * BLOCK - RECORD_BYTES - ENTRY_BYTES;
    for (planted, logs, size, is_due) in [
        (PlantedSet::NONE, 1, filling(3), false),
        (PlantedSet::NONE, 1, filling(4), true),
        (small_steps(), 1, 100, true),
        (small_steps(), 2, 100, false),
    ] {
        let mut rig = Rig::new(8, planted, &[size]);
        rig.commit(0..logs);
        assert_eq!(
            !rig.journal.poll_checkpoint().is_empty(),
            is_due,
            "{logs} of {size}"
        );
    }
}

#[test]
fn checkpoint_retires_nothing_before_every_step_is_fsynced() {
    // Five blocks are used, so the smaller ring is about to fill up.
    for (blocks, step) in [(9, 1), (8, 5)] {
        let mut rig = Rig::new(blocks, small_steps(), &[4000]);
        rig.commit(0..5);
        for _ in 0..5 / step {
            assert_eq!(rig.retire(), None);
            let logs = rig.journal.poll_checkpoint();
            assert_eq!(logs.len(), step);
            assert!(rig.journal.poll_checkpoint().is_empty());
            for log in logs {
                assert_eq!(rig.retire(), None);
                rig.journal.on_segments_synced(log);
            }
        }
        assert_eq!(
            rig.retire(),
            Some(JournalEvent::Retired(vec![0, 1, 2, 3, 4]))
        );
        assert!(rig.fits(5 * BLOCK), "the space is free again");
        assert_eq!(rig.replay_after_power_loss().1, Replayed::default());
    }
}

#[test]
fn record_that_is_committed_during_a_checkpoint_stays_live() {
    let mut rig = Rig::new(256, PlantedSet::NONE, &[100]);
    assert!(rig.journal.poll_checkpoint().is_empty() && rig.journal.is_empty());
    rig.commit(0..1);
    assert!(!rig.journal.is_empty());
    rig.journal.release_all();
    assert_eq!(rig.journal.poll_checkpoint(), [0]);
    assert!(!rig.journal.is_empty());

    add(&mut rig.host, &[90]);
    rig.commit(0..1);
    assert_eq!(rig.journal.first_held(0), Some(1));
    rig.host.flush_all();
    rig.journal.on_segments_synced(0);
    assert_eq!(rig.retire(), Some(JournalEvent::Retired(vec![0])));
    assert_eq!(rig.journal.first_held(0), Some(2));
    assert_eq!(rig.replay_after_power_loss().1.bytes, 90);
    assert!(rig.journal.poll_checkpoint().is_empty(), "none is due");
}

#[test]
fn no_record_follows_an_aborted_one_before_that_is_retired() {
    let mut rig = Rig::new(256, PlantedSet::NONE, &[100]);
    rig.commit(0..1);
    rig.journal.release(0);
    assert_eq!(rig.journal.poll_checkpoint(), [0]);
    add(&mut rig.host, &[9000]);
    rig.is_disk_full = true;
    assert_eq!(rig.commit(1..2), Some(JournalEvent::Aborted));
    rig.is_disk_full = false;
    rig.wait(FULL_DISK_PAUSE_MS);
    assert!(rig.journal.poll_checkpoint().is_empty(), "one at a time");

    for (log, next) in [(0, &[1][..]), (1, &[])] {
        assert!(!rig.fits(100));
        rig.journal.on_segments_synced(log);
        assert_eq!(rig.retire(), Some(JournalEvent::Retired(vec![log])));
        assert_eq!(rig.journal.poll_checkpoint(), next);
    }
    assert_eq!(rig.commit(0..1), Some(JournalEvent::Committed));
    assert!(rig.last_write().1, "the file has yet to grow");
    assert!(!rig.replay_after_power_loss().1.is_corrupt);
}

#[test]
fn retirement_on_a_full_disk_is_repeated_after_a_pause() {
    let mut rig = Rig::new(256, small_steps(), &[100]);
    rig.commit(0..1);
    rig.journal.poll_checkpoint();
    rig.journal.on_segments_synced(0);
    rig.is_disk_full = true;
    assert_eq!(rig.retire(), None);
    rig.is_disk_full = false;
    rig.wait(FULL_DISK_PAUSE_MS - 1);
    assert!(rig.retire().is_none() && !rig.fits(100));
    rig.wait(1);
    assert_eq!(rig.retire(), Some(JournalEvent::Retired(vec![0])));
}

#[test]
fn opening_on_a_full_disk_leaks_no_file_and_is_repeated_after_a_pause() {
    let mut rig = Rig::closed(256, PlantedSet::NONE);
    let files = rig.host.disk.open_files();
    let open = |rig: &mut Rig| {
        rig.open();
        (rig.host.disk.open_files() - files, rig.fits(100))
    };
    rig.is_disk_full = true;
    assert_eq!(open(&mut rig), (0, false));
    rig.is_disk_full = false;
    assert_eq!(open(&mut rig), (0, false));
    rig.wait(FULL_DISK_PAUSE_MS);
    assert_eq!(open(&mut rig), (1, true));
    assert_eq!(open(&mut rig), (1, true));
}
