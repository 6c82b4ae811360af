//! Defers storage operations to later turns of the event loop, so that thousands of them delay no heartbeat.
//!
//! Directory operations are always deferred, and writes once a turn is long. Each kind has its own queue, so that no write waits
//! for the creation of other files. Later operations on a file join its queue. The metadata log's operations are few, and skip both
//! queues unless their file is in one.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, Hash},
    time::Duration,
};

use rustc_hash::FxHashMap;
use seedlog_core::{
    storage::{FileId, FileOp, FilePath, Owner, StorageOp},
    time::Instant,
};

use crate::{
    Clock,
    files::{Files, Ticket, written},
};

/// With more write data queued outside the memory budget, the loop works it off before it reads a socket. Nothing else slows an
/// `acks=0` producer.
const BYTES_MAX: usize = 32 << 20;

/// The capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 64;

/// Writes are deferred once a turn is this long.
const WRITES_SHARE: Duration = Duration::from_millis(10);

/// Reading the clock costs a tenth of a small write, so this many share one reading.
const WRITES_PER_CHECK: u32 = 4;

/// The time that the writes of one turn have taken.
#[derive(Debug, Default)]
pub(super) struct WriteTime {
    writes: u32,
    is_used_up: bool,
}

impl WriteTime {
    /// Counts a write, and returns whether to look at the clock.
    pub(super) const fn is_check_due(&mut self) -> bool {
        self.writes = self.writes.wrapping_add(1);
        self.writes.is_multiple_of(WRITES_PER_CHECK)
    }

    /// Counts a write, and returns whether it must wait for a later turn.
    pub(super) fn is_used_up(&mut self, clock: Clock, turn_start: Instant) -> bool {
        if !self.is_used_up && self.is_check_due() {
            self.is_used_up = clock.instant().since(turn_start) >= WRITES_SHARE;
        }
        self.is_used_up
    }
}

#[derive(Debug, Default)]
pub(super) struct DeferredOps {
    directories: Queue,
    writes: Queue,
    /// The queues take turns.
    prefers_writes: bool,
    /// The number of queued renames and removals in each top-level entry. No creation there may start before them.
    unlinks: HashMap<String, u32>,
    bytes: usize,
    /// The size of the pending Produce requests, which the memory budget limits.
    pub(super) budgeted_bytes: usize,
}

impl DeferredOps {
    /// Queues an operation, or returns it if it can run now.
    pub(super) fn take(
        &mut self,
        op: StorageOp,
        files: &mut Files,
        is_long_turn: impl FnOnce() -> bool,
    ) -> Option<StorageOp> {
        let is_bulk = op.id.owner != Owner::METADATA;
        let needs_directories = match &op.op {
            // It covers only completed writes, so it waits for nothing but the opening of its files.
            FileOp::Sync { .. } => {
                used(&op.op).any(|file| self.directories.has(file) && !files.has_file(file))
            }
            FileOp::Open { .. } => is_bulk,
            FileOp::Reserve { .. } => false,
            other => (other.file()).map_or(is_bulk, |file| self.directories.has(file)),
        };
        let queue = if needs_directories {
            &mut self.directories
        } else if op.op.file().is_some_and(|file| self.writes.has(file))
            || (is_bulk && written(&op.op) > 0 && is_long_turn())
        {
            &mut self.writes
        } else {
            return Some(op);
        };
        let ticket = match &op.op {
            FileOp::CreateDir { dir: path } | FileOp::Open { path, .. }
                if !self.unlinks.contains_key(top_level(path)) =>
            {
                files.create_ahead(&op.op)
            }
            _ => None,
        };
        for name in unlinked(&op.op) {
            *self.unlinks.entry(name).or_default() += 1;
        }
        self.bytes += written(&op.op);
        queue.push(op, ticket);
        None
    }

    pub(super) fn is_ready(&mut self, files: &mut Files) -> bool {
        !self.writes.ops.is_empty() || self.is_directory_ready(files)
    }

    fn is_directory_ready(&mut self, files: &mut Files) -> bool {
        let must_wait = self.is_full() && self.writes.ops.is_empty();
        self.directories
            .ops
            .front_mut()
            .is_some_and(|(op, ticket)| {
                *ticket = ticket.or_else(|| files.create_ahead(&op.op));
                // A queued fsync draws the later operations on its files into this queue.
                !used(&op.op).any(|file| self.writes.has(file))
                    && ticket.is_none_or(|ticket| files.is_created(ticket, must_wait))
            })
    }

    /// Takes an operation that can run.
    pub(super) fn next(&mut self, files: &mut Files) -> Option<StorageOp> {
        self.prefers_writes = !self.prefers_writes && !self.writes.ops.is_empty();
        let op = if !self.prefers_writes && self.is_directory_ready(files) {
            self.directories.pop()?
        } else {
            self.writes.pop()?
        };
        unlinked(&op.op).for_each(|name| decrement(&mut self.unlinks, &name));
        self.bytes -= written(&op.op);
        Some(op)
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes > BYTES_MAX + self.budgeted_bytes
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// Each with the creation that it waits for.
    ops: VecDeque<(StorageOp, Option<Ticket>)>,
    /// The number of operations on each file.
    files: FxHashMap<FileId, u32>,
}

impl Queue {
    fn has(&self, file: FileId) -> bool {
        self.files.contains_key(&file)
    }

    fn push(&mut self, op: StorageOp, ticket: Option<Ticket>) {
        for file in used(&op.op) {
            *self.files.entry(file).or_default() += 1;
        }
        self.ops.push_back((op, ticket));
    }

    fn pop(&mut self) -> Option<StorageOp> {
        let (op, _) = self.ops.pop_front()?;
        used(&op.op).for_each(|file| decrement(&mut self.files, &file));
        if self.ops.is_empty() {
            self.ops.shrink_to(IDLE_CAPACITY);
            self.files.shrink_to(IDLE_CAPACITY);
        }
        Some(op)
    }
}

fn decrement<K: Eq + Hash>(counts: &mut HashMap<K, u32, impl BuildHasher>, key: &K) {
    let count = counts.get_mut(key).expect("it was counted when queued");
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
}

/// Includes the files of an fsync, which a close must not overtake.
fn used(op: &FileOp) -> impl Iterator<Item = FileId> {
    let targets = match op {
        FileOp::Sync { files, .. } => &files[..],
        _ => &[],
    };
    targets.iter().map(|target| target.file).chain(op.file())
}

fn unlinked(op: &FileOp) -> impl Iterator<Item = String> {
    let paths = match op {
        FileOp::Rename { from, to } => [Some(from), Some(to)],
        FileOp::Remove { path } | FileOp::RemoveDir { dir: path } => [Some(path), None],
        _ => [None, None],
    };
    paths
        .into_iter()
        .flatten()
        .map(|path| top_level(path).to_owned())
}

fn top_level(path: &FilePath) -> &str {
    path.relative().split('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use seedlog_core::storage::{LogDirId, OpId, WriteData};
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    use super::*;
    use crate::files::Done;

    struct Loop {
        deferred: DeferredOps,
        files: Files,
        done: UnboundedReceiver<Done>,
        dir: tempfile::TempDir,
    }

    impl Loop {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let (sender, done) = unbounded_channel();
            let mut files = Files::open(&[dir.path().to_owned()], 100, sender).unwrap();
            files.begin_service();
            Self {
                deferred: DeferredOps::default(),
                files,
                done,
                dir,
            }
        }

        fn queues(&mut self, op: FileOp, is_long_turn: bool) -> bool {
            self.queues_for(Owner(9), op, is_long_turn)
        }

        fn queues_for(&mut self, owner: Owner, op: FileOp, is_long_turn: bool) -> bool {
            let id = OpId { owner, seq: 1 };
            self.deferred
                .take(StorageOp { id, op }, &mut self.files, || is_long_turn)
                .is_none()
        }

        fn step(&mut self) {
            while !self.deferred.is_ready(&mut self.files) {
                self.done.blocking_recv().unwrap();
            }
            let op = self.deferred.next(&mut self.files).unwrap();
            let mut completed = Vec::new();
            self.files.submit(op, &mut completed);
            self.files.write_pending(&mut completed);
            assert!(completed[0].result.is_ok());
        }
    }

    fn path(name: &str) -> FilePath {
        FilePath::root(LogDirId(0)).join(name)
    }

    fn create(file: u64, name: &str) -> FileOp {
        FileOp::Open {
            file: FileId(file),
            path: path(name),
            create: true,
        }
    }

    fn write(file: u64, len: usize) -> FileOp {
        FileOp::Write {
            file: FileId(file),
            at: 0,
            data: WriteData::from_body(vec![1; len].into()),
        }
    }

    #[test]
    fn operations_on_a_file_wait_for_its_opening_and_those_on_others_do_not() {
        let mut it = Loop::new();
        assert!(it.queues(create(1, "new"), false));
        assert!(it.queues(write(1, 1), false));
        assert!(!it.queues(write(2, 1), false));
        it.step();
        assert!(it.queues(write(1, 1), false), "one before it still waits");
        (0..2).for_each(|_| it.step());
        assert!(!it.queues(write(1, 1), false));
        assert!(it.queues(write(1, 1), true), "the turn is long");
    }

    #[test]
    fn creation_runs_off_the_loop_but_never_before_a_rename_of_its_directory() {
        let mut it = Loop::new();
        let root = it.dir.path().to_owned();
        fs::create_dir(root.join("t-0")).unwrap();
        let (from, to) = (path("t-0"), path("old"));
        for op in [
            FileOp::Rename { from, to },
            FileOp::CreateDir { dir: path("t-0") },
            create(1, "t-0/log"),
            create(2, "other"),
        ] {
            assert!(it.queues(op, false));
        }
        it.done.blocking_recv().unwrap();
        assert!(root.join("other").exists());
        (0..4).for_each(|_| it.step());
        assert!(root.join("t-0/log").exists() && !root.join("old/log").exists());
    }

    #[test]
    fn a_write_of_a_long_turn_does_not_wait_for_other_files() {
        let mut it = Loop::new();
        (0..10).for_each(|file| assert!(it.queues(create(file, &file.to_string()), false)));
        it.step();
        assert!(it.queues(write(0, 7), true));
        assert!(it.queues(FileOp::Close { file: FileId(0) }, false));
        it.step();
        assert_eq!(fs::read(it.dir.path().join("0")).unwrap().len(), 7);
    }

    #[test]
    fn the_metadata_log_waits_only_for_operations_on_the_same_file() {
        let mut it = Loop::new();
        assert!(it.queues(create(1, "bulk"), false) && it.queues(write(2, 1), true));
        let (from, to) = (path("quorum-state.tmp"), path("quorum-state"));
        for op in [create(3, "vote"), write(3, 1), FileOp::Rename { from, to }] {
            assert!(!it.queues_for(Owner::METADATA, op, true));
        }
        assert!(it.queues_for(Owner::METADATA, write(2, 1), false));
    }

    #[test]
    fn a_full_queue_waits_for_the_creation() {
        let mut it = Loop::new();
        assert!(it.queues(create(1, "new"), false) && it.queues(write(1, BYTES_MAX + 1), false));
        assert!(it.deferred.is_full() && it.deferred.is_ready(&mut it.files));
        (0..2).for_each(|_| it.step());
        assert!(!it.deferred.is_full());
    }
}
