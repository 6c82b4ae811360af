//! A queue of disk jobs with its threads. It starts further threads only when all that it has are busy.

use std::{
    sync::{Arc, Condvar, Mutex, PoisonError},
    thread,
};

use super::{
    queue::{Kind, Queue},
    workers::{Job, Shared, locked},
};

#[derive(Debug)]
pub(super) struct Pool {
    name: &'static str,
    queue: Mutex<Queue>,
    wake: Condvar,
    shared: Arc<Shared>,
}

impl Pool {
    /// The first thread starts the others, up to `threads_min`.
    pub(super) fn new(name: &'static str, threads_min: usize, shared: Arc<Shared>) -> Arc<Self> {
        let mut queue = Queue::default();
        queue.wanted = threads_min;
        Arc::new(Self {
            name,
            queue: Mutex::new(queue),
            wake: Condvar::new(),
            shared,
        })
    }

    pub(super) fn submit(self: &Arc<Self>, jobs: impl Iterator<Item = Job>) {
        let (waiting, idle, threads) = {
            let mut queue = locked(&self.queue);
            jobs.for_each(|job| queue.push(job));
            (queue.waiting(), queue.idle, queue.threads)
        };
        for _ in 0..waiting.min(idle) {
            self.wake.notify_one();
        }
        if threads == 0 && !self.start_thread() {
            // Without any thread, the caller runs the jobs.
            self.drain(Queue::take_any);
        }
    }

    /// Runs fsyncs on the pool and this thread. Some may still be running when it returns.
    pub(super) fn perform_with_help(self: &Arc<Self>, jobs: Vec<Job>) {
        let mut jobs = jobs.into_iter();
        let own = jobs.next();
        let is_shared = jobs.len() > 0;
        if is_shared {
            locked(&self.queue).is_helped = true;
            self.submit(jobs);
        }
        if let Some(own) = own {
            self.shared.perform(own);
        }
        if is_shared {
            self.drain(Queue::take_sync);
            locked(&self.queue).is_helped = false;
        }
    }

    /// Ends the threads once the queue is empty.
    pub(super) fn close(&self) {
        locked(&self.queue).closed = true;
        self.wake.notify_all();
    }

    pub(super) fn start_thread(self: &Arc<Self>) -> bool {
        let pool = Arc::clone(self);
        locked(&self.queue).threads += 1;
        let started = thread::Builder::new()
            .name(self.name.to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || pool.work());
        match started {
            Ok(_) => true,
            Err(error) => {
                let mut queue = locked(&self.queue);
                queue.threads -= 1;
                tracing::warn!(%error, threads = queue.threads, "cannot start another disk thread");
                false
            }
        }
    }

    fn work(self: &Arc<Self>) {
        let is_wanted = {
            let queue = locked(&self.queue);
            queue.threads < queue.wanted
        };
        if is_wanted {
            self.start_thread();
        }
        let mut queue = locked(&self.queue);
        loop {
            if let Some(job) = queue.take() {
                let kind = job.kind();
                if matches!(kind, Kind::Sync | Kind::Write) && queue.wants_another() {
                    self.wake.notify_one();
                }
                drop(queue);
                self.shared.perform(job);
                queue = locked(&self.queue);
                queue.ended(kind);
                if kind == Kind::WriteBack {
                    self.wake.notify_all();
                }
                // Starting a thread costs more than many an fsync. Add one at a time, only if a backlog remains after a whole job,
                // and not while the event loop waits.
                let is_missed = queue.waiting() > queue.threads && queue.threads < THREADS_MAX;
                if is_missed && !queue.is_helped {
                    drop(queue);
                    self.start_thread();
                    queue = locked(&self.queue);
                }
            } else if queue.closed {
                return;
            } else {
                queue.idle += 1;
                queue = self
                    .wake
                    .wait(queue)
                    .unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            }
        }
    }

    fn drain(&self, next: impl Fn(&mut Queue) -> Option<Job>) {
        loop {
            let Some(job) = next(&mut locked(&self.queue)) else {
                return;
            };
            self.shared.perform(job);
        }
    }
}

/// Syncs of several files overlap in the device; more threads than this gain nothing on any disk that was measured.
const THREADS_MAX: usize = 8;

/// The deepest call is a recursive directory removal, two levels in Kafka's layout.
const STACK_BYTES: usize = 128 * 1024;
