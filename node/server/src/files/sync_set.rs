//! Collects the results of the parallel fsyncs of one operation.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread::{self, Thread},
};

use seedlog_core::storage::{Completion, OpId, OpResult};

use super::{
    fault::fault,
    workers::{Done, locked},
};

/// Completes when its last fsync does.
#[derive(Debug)]
pub(crate) struct SyncSet {
    end: End,
    has_one_part: bool,
    open: AtomicUsize,
    error: Mutex<Option<io::Error>>,
}

/// The recipient of a set's result.
#[derive(Debug)]
enum End {
    Completion(OpId),
    Waiter(Thread),
}

impl SyncSet {
    /// Creates a set of `parts` fsyncs for an operation of the core.
    pub(super) fn new(id: OpId, parts: usize) -> Arc<Self> {
        Self::start(End::Completion(id), parts)
    }

    /// Creates a set of `parts` fsyncs that this thread will wait for.
    pub(super) fn awaited(parts: usize) -> Arc<Self> {
        Self::start(End::Waiter(thread::current()), parts)
    }

    fn start(end: End, parts: usize) -> Arc<Self> {
        Arc::new(Self {
            end,
            has_one_part: parts == 1,
            open: AtomicUsize::new(parts),
            error: Mutex::new(None),
        })
    }

    pub(super) const fn has_one_part(&self) -> bool {
        self.has_one_part
    }

    pub(super) const fn id(&self) -> Option<OpId> {
        match self.end {
            End::Completion(id) => Some(id),
            End::Waiter(_) => None,
        }
    }

    /// Records the result of one fsync. The last one returns the completion or wakes the waiter.
    pub(super) fn end(&self, result: io::Result<()>) -> Option<Done> {
        if let Err(error) = result {
            locked(&self.error).get_or_insert(error);
        }
        if self.open.fetch_sub(1, Ordering::AcqRel) > 1 {
            return None;
        }
        match &self.end {
            End::Completion(id) => {
                let result = self.take_result().map_err(|error| fault(&error));
                Some(Done::Storage(Completion { id: *id, result }, None))
            }
            End::Waiter(thread) => {
                thread.unpark();
                None
            }
        }
    }

    fn take_result(&self) -> io::Result<OpResult> {
        match locked(&self.error).take() {
            None => Ok(OpResult::Done),
            Some(error) => Err(error),
        }
    }

    /// Blocks until an [awaited](Self::awaited) set is complete.
    pub(super) fn wait(&self) -> io::Result<OpResult> {
        while self.open.load(Ordering::Acquire) > 0 {
            thread::park();
        }
        self.take_result()
    }
}
