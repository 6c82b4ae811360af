//! Decompresses and checks large Produce requests on I/O threads, and feeds each connection's frames in their order.

use std::{
    cell::RefCell,
    collections::{HashMap, VecDeque},
    rc::Rc,
};

use bytes::Bytes;
use seedlog_core::{
    batch::Validator,
    broker::{CompressedProduce, Input},
    ids::ConnectionId,
};
use tokio::sync::mpsc::UnboundedReceiver;

use super::{
    Shard,
    io_threads::{IoThreads, Job, Message},
};
use crate::machine::Machine;

/// Fewer compressed bytes cost less than the two wake-ups.
const COMPRESSED_BYTES_MIN: usize = 16 << 10;
/// A connection is not read while this many of its frames wait.
const FRAMES_MAX: usize = 8;
/// With more waiting, over all connections, the event loop validates by itself.
const BYTES_MAX: usize = 32 << 20;
/// The decompression that the event loop does in one turn.
const LOOP_BYTES_MAX: usize = 4 << 20;

/// A frame that has not reached the machine.
#[derive(Debug)]
struct Waiting {
    frame: Bytes,
    /// The job that it waits for.
    job: Option<u64>,
    result: Option<CompressedProduce>,
}

pub(super) struct Validation {
    pub(super) threads: IoThreads,
    /// No queue is empty.
    queues: HashMap<ConnectionId, VecDeque<Waiting>>,
    bytes: usize,
    next_job: u64,
}

impl Validation {
    pub(super) fn new(threads: IoThreads) -> Self {
        Self {
            threads,
            queues: HashMap::new(),
            bytes: 0,
            next_job: 0,
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_frames(&self, id: ConnectionId) -> bool {
        self.queues.contains_key(&id)
    }

    /// Returns whether a connection must not be read until some of its frames are fed.
    pub(super) fn is_full(&self, id: ConnectionId) -> bool {
        let queue = self.queues.get(&id);
        queue.is_some_and(|queue| queue.len() >= FRAMES_MAX || self.bytes > BYTES_MAX)
    }

    /// Returns the frame if it can be fed now. Only a peer that may send Produce requests gets any work done.
    pub(super) fn admit(
        &mut self,
        id: ConnectionId,
        frame: Bytes,
        may_produce: bool,
    ) -> Option<Bytes> {
        let has_room = self.bytes + frame.len() <= BYTES_MAX;
        let request = (may_produce && has_room && self.threads.is_enabled())
            .then(|| CompressedProduce::decode(&frame, COMPRESSED_BYTES_MIN))
            .flatten();
        if request.is_none() && !self.has_frames(id) {
            return Some(frame);
        }
        let job = request.map(|request| {
            self.next_job += 1;
            self.threads.submit(Job::new(id, self.next_job, request));
            self.next_job
        });
        self.bytes += frame.len();
        let result = None;
        let waiting = Waiting { frame, job, result };
        self.queues.entry(id).or_default().push_back(waiting);
        None
    }

    fn on_done(&mut self, job: Job) {
        let mut queue = self.queues.get_mut(&job.connection).into_iter().flatten();
        if let Some(waiting) = queue.find(|waiting| waiting.job == Some(job.id)) {
            (waiting.job, waiting.result) = (None, Some(job.request));
        }
    }

    fn pop_ready(&mut self, id: ConnectionId) -> Option<Waiting> {
        let queue = self.queues.get_mut(&id)?;
        let ready = queue.pop_front_if(|waiting| waiting.job.is_none())?;
        if queue.is_empty() {
            self.queues.remove(&id);
        }
        self.bytes -= ready.frame.len();
        Some(ready)
    }

    /// Takes a connection's frames, validated or not.
    pub(super) fn remove(&mut self, id: ConnectionId) -> Vec<Bytes> {
        let Some(queue) = self.queues.remove(&id) else {
            return Vec::new();
        };
        self.threads.cancel(id);
        self.bytes -= queue.iter().map(|it| it.frame.len()).sum::<usize>();
        queue.into_iter().map(|it| it.frame).collect()
    }
}

/// Feeds the results of the I/O threads. While they are behind, the event loop takes jobs too.
pub(super) async fn run<M: Machine>(
    shard: Rc<RefCell<Shard<M>>>,
    mut messages: UnboundedReceiver<Message>,
) {
    let mut validator = Validator::default();
    while let Some(message) = messages.recv().await {
        let job = match message {
            Message::Done(job) => Some(job),
            Message::Transferred(transfer) => {
                shard
                    .borrow_mut()
                    .turn(|shard| shard.on_transferred(*transfer));
                None
            }
            Message::Backlog => {
                // Sockets come first: only the event loop can serve them.
                tokio::task::yield_now().await;
                let job = shard.borrow().validation.threads.steal();
                job.map(|job| job.run(&mut validator, LOOP_BYTES_MAX))
            }
        };
        if let Some(job) = job {
            shard.borrow_mut().turn(|shard| shard.on_validated(job));
        }
    }
}

impl<M: Machine> Shard<M> {
    fn on_validated(&mut self, job: Job) {
        let connection = job.connection;
        let was_full = self.validation.is_full(connection);
        self.validation.on_done(job);
        while let Some(Waiting { frame, result, .. }) = self.validation.pop_ready(connection) {
            let input = Input::Frame {
                connection,
                bytes: frame,
            };
            let Some(request) = result else {
                self.feed(input);
                continue;
            };
            self.record(&input);
            self.machine
                .handle_prevalidated(self.now, connection, request);
            self.process_outputs();
        }
        if was_full || !self.validation.has_frames(connection) {
            self.wake(connection);
        }
    }
}
