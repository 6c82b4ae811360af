//! The extra I/O threads of `num.network.threads`, started on demand.

use std::{
    collections::VecDeque,
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
};

use seedlog_core::{batch::Validator, broker::CompressedProduce, ids::ConnectionId};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::tls_offload::Transfer;

/// A request is checked here before it is authorized, so it gets work only in proportion to its size.
const COMPRESSION_RATIO_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Job {
    pub(super) connection: ConnectionId,
    pub(super) id: u64,
    pub(super) request: CompressedProduce,
}

impl Job {
    pub(super) const fn new(connection: ConnectionId, id: u64, request: CompressedProduce) -> Self {
        Self {
            connection,
            id,
            request,
        }
    }

    pub(super) fn run(mut self, validator: &mut Validator, bytes_max: usize) -> Self {
        let share = self
            .request
            .frame()
            .len()
            .saturating_mul(COMPRESSION_RATIO_MAX);
        let work = || self.request.prevalidate(validator, bytes_max.min(share));
        // The connection must not wait for ever. The core validates the batch again, and panics where that is noticed.
        if catch_unwind(AssertUnwindSafe(work)).is_err() {
            *validator = Validator::default();
        }
        self
    }
}

pub(super) enum Message {
    Done(Job),
    Transferred(Box<Transfer>),
    /// More jobs wait than the threads will take next.
    Backlog,
}

#[derive(Default)]
struct Queue {
    /// These run first.
    transfers: VecDeque<Box<Transfer>>,
    jobs: VecDeque<Job>,
    started: usize,
    idle: usize,
    is_closed: bool,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
}

pub(super) struct IoThreads {
    threads_max: usize,
    shared: Arc<Shared>,
    messages: UnboundedSender<Message>,
}

impl IoThreads {
    /// `threads` includes the event loop.
    pub(super) fn new(threads: usize) -> (Self, UnboundedReceiver<Message>) {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let (messages, receiver) = unbounded_channel();
        let threads = Self {
            threads_max: threads.min(cores).saturating_sub(1),
            shared: Arc::default(),
            messages,
        };
        (threads, receiver)
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.threads_max > 0
    }

    pub(super) fn submit(&self, job: Job) {
        let mut queue = self.shared.lock();
        queue.jobs.push_back(job);
        // Without any thread every job is a backlog, so it still gets done.
        self.grow(&mut queue);
        let (has_backlog, has_idle) = (queue.has_backlog(), queue.idle > 0);
        drop(queue);
        if has_idle {
            self.shared.wake.notify_one();
        }
        if has_backlog {
            // The receiver is gone only when the shard is.
            let _ = self.messages.send(Message::Backlog);
        }
    }

    pub(super) fn transfer(&self, transfer: Box<Transfer>) {
        let mut queue = self.shared.lock();
        queue.transfers.push_back(transfer);
        self.grow(&mut queue);
        let (has_thread, has_idle) = (queue.started > 0, queue.idle > 0);
        let own = queue.transfers.pop_front_if(|_| !has_thread);
        drop(queue);
        if let Some(transfer) = own {
            run_transfer(transfer, &self.messages);
        } else if has_idle {
            self.shared.wake.notify_one();
        }
    }

    /// Returns whether every thread has its next transfer waiting.
    pub(super) fn is_saturated(&self) -> bool {
        self.shared.lock().transfers.len() >= self.threads_max
    }

    fn grow(&self, queue: &mut Queue) {
        if queue.jobs.len() + queue.transfers.len() > queue.idle && queue.started < self.threads_max
        {
            let (shared, messages) = (Arc::clone(&self.shared), self.messages.clone());
            let thread = thread::Builder::new().name("seedlog-io".to_owned());
            queue.started += usize::from(thread.spawn(move || shared.work(&messages)).is_ok());
        }
    }

    /// Takes a job for the event loop, if that leaves one for each thread.
    pub(super) fn steal(&self) -> Option<Job> {
        let mut queue = self.shared.lock();
        queue.has_backlog().then(|| queue.jobs.pop_front())?
    }

    pub(super) fn cancel(&self, connection: ConnectionId) {
        let mut queue = self.shared.lock();
        queue.jobs.retain(|job| job.connection != connection);
    }
}

impl Drop for IoThreads {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.wake.notify_all();
    }
}

impl Queue {
    fn has_backlog(&self) -> bool {
        self.jobs.len() > self.started
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work(&self, messages: &UnboundedSender<Message>) {
        let mut validator = Validator::default();
        let mut queue = self.lock();
        while !queue.is_closed {
            if let Some(transfer) = queue.transfers.pop_front() {
                drop(queue);
                run_transfer(transfer, messages);
                queue = self.lock();
            } else if let Some(job) = queue.jobs.pop_front() {
                drop(queue);
                let _ = messages.send(Message::Done(job.run(&mut validator, usize::MAX)));
                queue = self.lock();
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
}

fn run_transfer(mut transfer: Box<Transfer>, messages: &UnboundedSender<Message>) {
    transfer.run();
    let _ = messages.send(Message::Transferred(transfer));
}
