//! Orders the operations on one file while other threads use it.
//!
//! Reads run concurrently with each other and with writes past their end, so an append never waits for a cold read. An operation
//! that could change the bytes being read waits, and so do all later ones. Everything waits for a [commit](super::journal), and for
//! the writes that an [I/O thread](super::copying) has, and for a [replacement](super::unsharing) of the file.

use std::collections::VecDeque;

use seedlog_core::storage::{FileOp, StorageOp};

/// The operations in flight on a file, and those that they block.
#[derive(Debug, Default)]
pub(super) struct Order {
    reads: usize,
    /// The highest end position of the reads in flight.
    reads_end: u64,
    is_committing: bool,
    is_unsharing: bool,
    /// The writes in flight. They belong to one job, which performs them in order.
    writes: usize,
    waiting: VecDeque<StorageOp>,
}

impl Order {
    pub(super) fn holds_back(&self, op: &FileOp) -> bool {
        !self.waiting.is_empty() || self.conflicts(op)
    }

    pub(super) fn wait(&mut self, op: StorageOp) {
        self.waiting.push_back(op);
    }

    /// Puts back an operation that was about to start.
    pub(super) fn wait_first(&mut self, op: StorageOp) {
        self.waiting.push_front(op);
    }

    pub(super) const fn set_unsharing(&mut self, is_unsharing: bool) {
        self.is_unsharing = is_unsharing;
    }

    pub(super) const fn has_writes(&self) -> bool {
        self.writes > 0
    }

    pub(super) const fn begin_write(&mut self) {
        self.writes += 1;
    }

    pub(super) const fn end_write(&mut self) {
        self.writes -= 1;
    }

    pub(super) fn begin_read(&mut self, end: u64) {
        self.reads += 1;
        self.reads_end = self.reads_end.max(end);
    }

    pub(super) const fn has_reads(&self) -> bool {
        self.reads > 0
    }

    pub(super) const fn begin_commit(&mut self) {
        assert!(
            self.reads == 0 && self.writes == 0 && !self.is_committing,
            "a commit runs alone"
        );
        self.is_committing = true;
    }

    /// Returns whether one was in flight.
    pub(super) const fn end_commit(&mut self) -> bool {
        std::mem::replace(&mut self.is_committing, false)
    }

    pub(super) const fn end_read(&mut self) {
        self.reads = self.reads.saturating_sub(1);
        if self.reads == 0 {
            self.reads_end = 0;
        }
    }

    /// Takes the oldest waiting operation, unless it is still blocked.
    pub(super) fn take_free(&mut self) -> Option<StorageOp> {
        let next = self.waiting.front()?;
        if self.conflicts(&next.op) {
            return None;
        }
        self.waiting.pop_front()
    }

    const fn conflicts(&self, op: &FileOp) -> bool {
        match op {
            _ if self.is_committing || self.is_unsharing || self.writes > 0 => true,
            FileOp::Read { .. } => false,
            FileOp::Write { at, .. } | FileOp::WriteMany { at, .. } => *at < self.reads_end,
            _ => self.reads > 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use seedlog_core::storage::{FileId, Owner, StorageQueue, WriteData};

    use super::*;

    const FILE: FileId = FileId(1);

    fn write(at: u64) -> FileOp {
        let data = WriteData::from_body(Bytes::from_static(b"bytes"));
        FileOp::Write {
            file: FILE,
            at,
            data,
        }
    }

    fn read() -> FileOp {
        FileOp::Read {
            file: FILE,
            at: 0,
            len: 10,
        }
    }

    #[test]
    fn appends_and_reads_go_ahead_of_a_read_and_changes_of_its_bytes_do_not() {
        let truncate = || FileOp::Truncate { file: FILE, len: 0 };
        let mut order = Order::default();
        assert!(!order.holds_back(&truncate()));
        order.begin_read(100);
        order.begin_read(50);
        assert!(!order.holds_back(&read()));
        assert!(!order.holds_back(&write(100)));
        assert!(order.holds_back(&write(99)));
        assert!(order.holds_back(&truncate()));
        assert!(order.holds_back(&FileOp::Close { file: FILE }));
    }

    #[test]
    fn operations_after_a_blocked_one_stay_in_order() {
        let mut order = Order::default();
        order.begin_read(100);
        let mut queue = StorageQueue::default();
        let ops = [write(0), write(100), read(), write(0)];
        for op in ops {
            assert!(order.holds_back(&op));
            queue.submit(Owner(1), op);
            order.wait(queue.pop().unwrap());
        }
        assert!(order.take_free().is_none());
        order.end_read();
        for seq in 1..=3 {
            assert_eq!(order.take_free().map(|op| op.id.seq), Some(seq));
        }
        // The read among them goes to a worker again.
        order.begin_read(10);
        assert!(order.take_free().is_none());
        order.end_read();
        assert!(order.take_free().is_some() && order.take_free().is_none());
    }
}
