//! Keeps the bytes that recoveries and truncations hold within the budget's share for reads.
//!
//! A recovery gets memory only by reading, and any storage operation may take any time. So this delays reads on their way to the
//! driver, and no step of a recovery knows of it. Fsyncs hold no memory, and those of all recoveries still overlap.
//!
//! Every wait ends: only a log with operations at the driver counts as holding memory, and reads go first come, first served.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry};

use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    planted::PlantedSet,
    storage::{FileId, FileOp, OpId, Owner, StorageOp, StorageQueue},
};

#[derive(Debug)]
pub(super) struct RecoveryMemory {
    limit: usize,
    planted: PlantedSet,
    /// The sum over `holders`.
    bytes: usize,
    holders: BTreeMap<Owner, Holder>,
    /// Reads, and the later operations on their files, which must not overtake them.
    waiting: VecDeque<StorageOp>,
    /// How many operations wait for each file.
    waiting_files: BTreeMap<FileId, usize>,
}

/// A log's operations at the driver. A recovery keeps what it has read until its whole step is complete, so they count together.
#[derive(Debug, Default)]
struct Holder {
    ops: BTreeSet<u64>,
    bytes: usize,
}

impl RecoveryMemory {
    pub(super) fn new(memory: MemoryBudget, planted: PlantedSet) -> Self {
        Self {
            limit: Capacity::ReadMemory.size_within(planted, memory.reads()),
            planted,
            bytes: 0,
            holders: BTreeMap::new(),
            waiting: VecDeque::new(),
            waiting_files: BTreeMap::new(),
        }
    }

    /// Takes back the operations that a log's step has queued from position `first` on, and passes on those that need not wait.
    #[inline]
    pub(super) fn after_step(
        &mut self,
        storage: &mut StorageQueue,
        first: usize,
        is_opening: bool,
    ) {
        // A log that went offline or was deleted while its read waits still closes the file.
        if is_opening || !self.waiting.is_empty() {
            self.sort_out(storage, first, is_opening);
        }
    }

    /// Frees a log's memory with its last operation. Call [`Self::admit`] after the log's step, which may write the bytes back.
    #[inline]
    pub(super) fn on_completion(&mut self, id: OpId) {
        if let Some(holder) = self.holders.get_mut(&id.owner)
            && holder.ops.remove(&id.seq)
            && holder.ops.is_empty()
        {
            self.bytes -= holder.bytes;
            self.holders.remove(&id.owner);
        }
    }

    /// Passes on the waiting operations that fit.
    #[inline]
    pub(super) fn admit(&mut self, storage: &mut StorageQueue) {
        while self.waiting.front().is_some_and(|it| self.fits(&it.op))
            && let Some(op) = self.waiting.pop_front()
        {
            let file = op.op.file().expect("only operations on a file wait");
            if let Entry::Occupied(mut count) = self.waiting_files.entry(file) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
            self.pass(storage, op);
        }
    }

    fn sort_out(&mut self, storage: &mut StorageQueue, first: usize, is_opening: bool) {
        for op in storage.take_from(first) {
            let must_wait = is_opening
                && matches!(op.op, FileOp::Read { .. })
                && !(self.waiting.is_empty() && self.fits(&op.op));
            match op.op.file() {
                Some(file) if must_wait || self.waiting_files.contains_key(&file) => {
                    *self.waiting_files.entry(file).or_default() += 1;
                    self.waiting.push_back(op);
                }
                _ if is_opening => self.pass(storage, op),
                _ => storage.put_back(op),
            }
        }
    }

    /// A read that exceeds the whole share runs alone. A write always fits, because its bytes exist already.
    fn fits(&self, op: &FileOp) -> bool {
        let fits = !matches!(op, FileOp::Read { .. })
            || self.bytes == 0
            || self.bytes + bytes_of(op) <= self.limit;
        if !fits {
            Capacity::ReadMemory.mark_full(self.planted);
        }
        fits
    }

    fn pass(&mut self, storage: &mut StorageQueue, op: StorageOp) {
        // No completion comes back for nobody's operation, and an fsync would keep memory counted that is long free.
        if op.id.owner != Owner::NOBODY && !matches!(op.op, FileOp::Sync { .. }) {
            let (holder, bytes) = (
                self.holders.entry(op.id.owner).or_default(),
                bytes_of(&op.op),
            );
            holder.ops.insert(op.id.seq);
            holder.bytes += bytes;
            self.bytes += bytes;
        }
        storage.put_back(op);
    }
}

fn bytes_of(op: &FileOp) -> usize {
    if let FileOp::Read { len, .. } = op {
        *len as usize
    } else if let FileOp::Write { data, .. } = op {
        data.len()
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{FilePath, LogDirId, WriteData};

    /// The default share is 32 MiB.
    const MIB: u32 = 1 << 20;

    struct Bench {
        memory: RecoveryMemory,
        storage: StorageQueue,
    }

    impl Bench {
        fn new() -> Self {
            Self {
                memory: RecoveryMemory::new(MemoryBudget::DEFAULT, PlantedSet::NONE),
                storage: StorageQueue::default(),
            }
        }

        fn step(&mut self, log: u32, is_opening: bool, op: FileOp) -> OpId {
            let first = self.storage.len();
            let id = self.storage.submit(Owner(log), op);
            self.memory.after_step(&mut self.storage, first, is_opening);
            id
        }

        fn read(&mut self, log: u32, mib: u32) -> OpId {
            self.step(log, true, read(log, mib))
        }

        fn complete(&mut self, id: OpId) -> Vec<OpId> {
            self.memory.on_completion(id);
            self.passed()
        }

        fn passed(&mut self) -> Vec<OpId> {
            self.memory.admit(&mut self.storage);
            std::iter::from_fn(|| self.storage.pop().map(|op| op.id)).collect()
        }
    }

    fn read(log: u32, mib: u32) -> FileOp {
        let (file, len) = (FileId(log.into()), mib * MIB);
        FileOp::Read { file, at: 0, len }
    }

    #[test]
    fn read_above_the_share_runs_alone_and_is_not_overtaken() {
        let mut bench = Bench::new();
        let [small, large, later] =
            [(1, 1), (2, 40), (3, 1)].map(|(log, mib)| bench.read(log, mib));
        assert_eq!(bench.passed(), [small]);
        assert_eq!(bench.complete(small), [large]);
        assert_eq!(bench.complete(large), [later]);
        assert_eq!(bench.complete(later), []);
        assert!(bench.memory.holders.is_empty() && bench.memory.waiting_files.is_empty());
    }

    #[test]
    fn bytes_count_until_they_are_written_back() {
        let mut bench = Bench::new();
        let [first, second] = [1, 2].map(|log| bench.read(log, 32));
        assert_eq!(bench.passed(), [first]);

        bench.memory.on_completion(first);
        let (file, data) = (FileId(1), WriteData::from_body(vec![0; 100].into()));
        let write = bench.step(1, true, FileOp::Write { file, at: 0, data });
        assert_eq!(bench.passed(), [write]);
        assert_eq!(bench.complete(write), [second]);
    }

    #[test]
    fn bytes_count_until_their_step_is_complete_but_not_during_an_fsync() {
        let mut bench = Bench::new();
        let (file, root) = (FileId(9), FilePath::root(LogDirId(0)));
        let truncation = bench.step(1, true, FileOp::Truncate { file, len: 0 });
        let sync = bench.step(1, true, FileOp::sync_dir(root));
        let [first, second] = [1, 2].map(|log| bench.read(log, 20));
        assert_eq!(bench.passed(), [truncation, sync, first]);
        assert_eq!(bench.complete(first), []);
        assert_eq!(bench.complete(truncation), [second]);
    }

    #[test]
    fn close_stays_behind_a_waiting_read_and_open_logs_do_not_wait() {
        let mut bench = Bench::new();
        let [first, second] = [1, 2].map(|log| bench.read(log, 20));
        let close = bench.step(0, false, FileOp::Close { file: FileId(2) });
        let fetch = bench.step(3, false, read(3, 20));
        assert_eq!(bench.passed(), [first, fetch]);
        assert_eq!(bench.complete(first), [second, close]);
        assert_eq!(bench.complete(second), []);
        assert!(bench.memory.holders.is_empty());
    }

    #[test]
    fn reads_share_the_memory_exactly_and_an_fsync_frees_none() {
        let mut bench = Bench::new();
        let sync = bench.step(1, true, FileOp::sync_dir(FilePath::root(LogDirId(0))));
        let [first, second, third] =
            [(1, 16), (2, 16), (3, 1)].map(|(log, mib)| bench.read(log, mib));
        let truncation = bench.step(
            4,
            true,
            FileOp::Truncate {
                file: FileId(4),
                len: 0,
            },
        );
        assert_eq!(bench.passed(), [sync, first, second, truncation]);
        assert_eq!(bench.complete(sync), []);
        assert_eq!(bench.complete(second), [third]);
    }

    #[test]
    fn write_waits_only_for_the_reads_of_its_file() {
        let mut bench = Bench::new();
        let [first, second, third] = [1, 2, 2].map(|log| bench.read(log, 32));
        assert_eq!(bench.passed(), [first]);
        assert_eq!(bench.complete(first), [second]);

        let (file, data) = (FileId(2), WriteData::from_body(vec![0; 100].into()));
        let write = bench.step(2, true, FileOp::Write { file, at: 0, data });
        assert_eq!(bench.passed(), []);
        assert_eq!(bench.complete(second), [third, write]);
    }
}
