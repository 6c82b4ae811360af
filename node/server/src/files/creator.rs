//! Creates files and directories ahead of the event loop, because allocating an inode can wait for the disk.
//!
//! The loop still performs each operation afterwards. It finds the entry in the kernel's cache, or gets the error itself.

use std::{
    io,
    path::PathBuf,
    sync::mpsc::{Receiver, Sender, channel},
    thread::{self, JoinHandle},
};

use super::private;

use seedlog_core::storage::{FileOp, LinkCounts};
use tokio::sync::mpsc::UnboundedSender;

use super::{Files, workers::Done};

/// The position of a creation in the thread's queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket(u64);

#[derive(Debug)]
enum Entry {
    Directory(PathBuf),
    File(PathBuf),
}

/// One thread, so that a directory is created before its files.
#[derive(Debug)]
pub(super) struct Creator {
    entries: Sender<Entry>,
    receipts: Receiver<()>,
    submitted: u64,
    finished: u64,
    /// Last, so that the closed channels end the thread first.
    _thread: Joined,
}

/// Joins on drop: nothing may change once the log directory is unlocked.
#[derive(Debug)]
pub(super) struct Joined(pub(super) Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        let _ = self.0.take().map(JoinHandle::join);
    }
}

impl Creator {
    pub(super) fn start(done: UnboundedSender<Done>) -> io::Result<Self> {
        let (entries, queue) = channel();
        let (receipt, receipts) = channel();
        let work = move || {
            for entry in queue {
                let _ = match entry {
                    Entry::Directory(path) => private::create_dir(&path),
                    Entry::File(path) => private::file_options(&path)
                        .create_new(true)
                        .open(&path)
                        .map(drop),
                };
                if receipt.send(()).is_err() || done.send(Done::Created).is_err() {
                    return;
                }
            }
        };
        let thread = thread::Builder::new()
            .name("seedlog-create".to_owned())
            .spawn(work)?;
        Ok(Self {
            entries,
            receipts,
            submitted: 0,
            finished: 0,
            _thread: Joined(Some(thread)),
        })
    }
}

impl Files {
    /// Starts to create the entry of an operation. `None` if it creates nothing, or if no client could be delayed by it.
    pub(crate) fn create_ahead(&mut self, op: &FileOp) -> Option<Ticket> {
        let creator = self.creator.as_mut().filter(|_| self.is_serving)?;
        // The table would take the file for an old one, and copy it.
        let must_see_creation = self.table.link_counts() == LinkCounts::Wrong;
        let entry = match op {
            FileOp::CreateDir { dir } => Entry::Directory(self.table.locate(dir).ok()?),
            FileOp::Open {
                path, create: true, ..
            } if !must_see_creation => Entry::File(self.table.locate(path).ok()?),
            _ => return None,
        };
        creator.entries.send(entry).ok()?;
        creator.submitted += 1;
        Some(Ticket(creator.submitted))
    }

    /// Returns whether a creation has ended; blocks until then if `must_wait`.
    pub(crate) fn is_created(&mut self, ticket: Ticket, must_wait: bool) -> bool {
        let creator = self.creator.as_mut().expect("it issued the ticket");
        while creator.finished < ticket.0 {
            if must_wait {
                creator
                    .receipts
                    .recv()
                    .expect("the thread outlives the loop");
            } else if creator.receipts.try_recv().is_err() {
                return false;
            }
            creator.finished += 1;
        }
        true
    }
}
