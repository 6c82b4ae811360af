//! One sync of several files and folders, which threads do beside each other.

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

/// The files and folders of one sync; ends when the last of them has.
#[derive(Debug)]
pub(crate) struct SyncSet {
    end: End,
    has_one_part: bool,
    open: AtomicUsize,
    error: Mutex<Option<io::Error>>,
}

/// Who learns of the end of a set.
#[derive(Debug)]
enum End {
    /// The core, by the completion of this operation.
    Completion(OpId),
    /// A thread that waits for it.
    Waiter(Thread),
}

impl SyncSet {
    /// Starts a set of `parts` files and folders that is an operation of the core.
    pub(super) fn new(id: OpId, parts: usize) -> Arc<Self> {
        Self::start(End::Completion(id), parts)
    }

    /// Starts a set of `parts` files and folders whose end this thread waits for.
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

    /// Returns the operation of the core, unless a thread waits for the set instead.
    pub(super) const fn id(&self) -> Option<OpId> {
        match self.end {
            End::Completion(id) => Some(id),
            End::Waiter(_) => None,
        }
    }

    /// Notes the end of one part; the last one yields the completion of the whole, or wakes who waits for it.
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

    /// Waits for the end of an [awaited](Self::awaited) set.
    pub(super) fn wait(&self) -> io::Result<OpResult> {
        while self.open.load(Ordering::Acquire) > 0 {
            thread::park();
        }
        self.take_result()
    }
}
