//! Copies large writes into the page cache on a thread of its own, while the event loop is the bottleneck.
//!
//! One thread keeps the writes in order. Any other operation on a file first waits for that file's writes, which takes no longer
//! than the event loop would have needed for them.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    thread,
};

use seedlog_core::{
    logdir::files::JOURNAL,
    storage::{Completion, FileId, FilePath},
};
use tokio::sync::mpsc::UnboundedSender;

use super::{Done, Files, OpenFile, creator::Joined, pending::PendingWrites};

/// A smaller write costs less than the two wake-ups.
const WRITE_BYTES_MIN: usize = 32 << 10;
/// With more queued, the event loop waits. Nothing else slows an `acks=0` producer.
const QUEUED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
struct Thread {
    writes: Sender<(PendingWrites, Arc<OpenFile>)>,
    results: Receiver<Vec<Completion>>,
    /// Last, so that the closed channels end the thread first.
    _thread: Joined,
}

impl Thread {
    fn start(done: UnboundedSender<Done>) -> io::Result<Self> {
        let (writes, queue) = channel::<(PendingWrites, Arc<OpenFile>)>();
        let (result, results) = channel();
        let work = move || {
            for (mut writes, file) in queue {
                let mut completed = Vec::new();
                writes.perform(Ok(&file), &mut completed);
                if result.send(completed).is_err() || done.send(Done::Written).is_err() {
                    return;
                }
            }
        };
        let thread = thread::Builder::new()
            .name("seedlog-write".to_owned())
            .spawn(work)?;
        Ok(Self {
            writes,
            results,
            _thread: Joined(Some(thread)),
        })
    }
}

#[derive(Debug)]
pub(super) struct Writer {
    /// Started on demand.
    thread: Option<Thread>,
    done: UnboundedSender<Done>,
    /// The file and size of each queued write, oldest first.
    queued: VecDeque<(FileId, usize)>,
    is_wanted: bool,
}

impl Writer {
    pub(super) const fn new(done: UnboundedSender<Done>) -> Self {
        Self {
            thread: None,
            done,
            queued: VecDeque::new(),
            is_wanted: false,
        }
    }

    pub(super) const fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub(super) fn has(&self, file: FileId) -> bool {
        self.queued.iter().any(|(queued, _)| *queued == file)
    }
}

impl Files {
    pub(crate) const fn set_offloading(&mut self, is_wanted: bool) {
        self.writer.is_wanted = is_wanted;
    }

    /// Gives the pending writes to the thread if that pays, or if they must follow others there.
    pub(super) fn offload_pending(&mut self, completed: &mut Vec<Completion>) {
        let (Some(file), bytes) = (self.pending.file(), self.pending.bytes()) else {
            return;
        };
        // A commit waits for the journal's write, and a check of the free space misses queued writes.
        let pays = self.writer.is_wanted
            && (bytes >= WRITE_BYTES_MIN || self.writer.has(file))
            && self.reserve.is_clear_for(QUEUED_BYTES_MAX)
            && self.table.path(file).map(FilePath::relative) != Some(JOURNAL);
        if pays && self.writer.thread.is_none() {
            self.writer.thread = Thread::start(self.writer.done.clone()).ok();
        }
        if pays
            && let Some(thread) = &self.writer.thread
            && let Ok(handle) = self.table.handle(file)
        {
            if let Some(entry) = self.table.entry(file) {
                entry.written();
            }
            let job = (std::mem::take(&mut self.pending), handle);
            thread
                .writes
                .send(job)
                .expect("the thread outlives the loop");
            self.writer.queued.push_back((file, bytes));
            self.collect_writes(completed, |writer| {
                writer.queued.iter().map(|it| it.1).sum::<usize>() > QUEUED_BYTES_MAX
            });
        } else {
            self.finish_writes(file, completed);
        }
    }

    /// Blocks until the thread has no write to `file`.
    pub(super) fn finish_writes(&mut self, file: FileId, completed: &mut Vec<Completion>) {
        self.collect_writes(completed, |writer| writer.has(file));
    }

    pub(crate) fn on_written(&mut self, completed: &mut Vec<Completion>) {
        self.collect_writes(completed, |_| false);
    }

    fn collect_writes(
        &mut self,
        completed: &mut Vec<Completion>,
        must_wait: impl Fn(&Writer) -> bool,
    ) {
        while let (Some(&(file, _)), Some(thread)) =
            (self.writer.queued.front(), &self.writer.thread)
        {
            completed.extend(match thread.results.try_recv() {
                Ok(results) => results,
                Err(_) if must_wait(&self.writer) => {
                    thread.results.recv().expect("the thread outlives the loop")
                }
                Err(_) => return,
            });
            self.writer.queued.pop_front();
            // An fsync that began meanwhile does not cover this write.
            if let Some(entry) = self.table.entry(file) {
                entry.written();
            }
        }
    }
}
