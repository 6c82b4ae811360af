//! Serves one connection on an I/O thread: reads and frames its requests, checks their batches, and sends its responses.
//!
//! The task handles only the usual case. At an error or the end of the stream, it returns the socket to the event loop.

use std::{
    cell::RefCell,
    future::poll_fn,
    io,
    mem::take,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use seedlog_core::{
    batch::Validator, broker::CheckedFrame, ids::ConnectionId, protocol::FrameLimits,
};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender},
    task::{JoinHandle, spawn_blocking, yield_now},
};

use super::{
    Buffers,
    inbound::Next,
    memory::InTransit,
    outbound::{Flushed, Outbound, ReadAhead},
    socket::{DetachedSocket, SHARE_BYTES, Socket, Trust},
    tasks::wake_after_io,
};
use crate::files::Cold;

/// The most frames that a connection passes on before the event loop has allowed more.
pub(super) const FRAMES_IN_TRANSIT_MAX: usize = 8;

/// A request is checked before it is authorized, so it gets work only in proportion to its size.
const COMPRESSION_RATIO_MAX: usize = 64;

thread_local! {
    static VALIDATOR: RefCell<Validator> = RefCell::default();
}

/// From the event loop to a connection's task. Closing the channel closes the connection.
#[derive(Debug)]
pub(super) enum Command {
    Send(Outbound),
    /// The task may pass on this many more frames.
    Allow(usize),
    HoldBack(bool),
    /// See [`Outbound::probe`].
    Probe,
    Return,
}

/// From a connection's task to the event loop, in order.
pub(super) type Report = (ConnectionId, Outcome);

pub(super) enum Outcome {
    Frame(Frame),
    /// The socket has taken the first this many responses, and no other waits.
    Sent(u64),
    Returned(Box<Returned>),
    /// The socket is closed.
    Lost(io::Error),
}

pub(super) struct Frame {
    pub(super) bytes: Bytes,
    /// The batches, if it is a Produce request that was worth checking here.
    pub(super) checked: Option<Box<CheckedFrame>>,
    pub(super) in_transit: InTransit,
    /// How many of the allowed frames it has used up.
    pub(super) cost: usize,
}

pub(super) struct Returned {
    pub(super) socket: DetachedSocket,
    /// It may still hold responses.
    pub(super) commands: UnboundedReceiver<Command>,
    /// A range that is not in the page cache yet.
    pub(super) cold: Option<Cold>,
    pub(super) reason: Reason,
}

/// Why a task has stopped.
#[derive(Debug)]
pub(super) enum Reason {
    /// The event loop can go on where the task left off.
    Return,
    ReadFailed(io::Error),
    Flushed(Flushed),
    /// The event loop has forgotten the connection.
    Closed,
}

/// What a task needs beside its socket.
pub(super) struct Task {
    pub(super) reporter: Reporter,
    pub(super) commands: UnboundedReceiver<Command>,
    pub(super) has_sent: Arc<AtomicBool>,
    pub(super) trust: Trust,
    pub(super) limits: FrameLimits,
    pub(super) buffers: Buffers,
    /// A smaller request is validated by the core.
    pub(super) checked_bytes_min: usize,
    /// The request after one with compressed batches is left to the core.
    pub(super) shares_decompression: bool,
}

/// Reports the loss of the connection if it is dropped before the task's last report.
pub(super) struct Reporter {
    connection: ConnectionId,
    reports: UnboundedSender<Report>,
    has_ended: bool,
}

impl Reporter {
    pub(super) const fn new(connection: ConnectionId, reports: UnboundedSender<Report>) -> Self {
        Self {
            connection,
            reports,
            has_ended: false,
        }
    }

    fn report(&self, outcome: Outcome) {
        // Fails only if the shard was dropped.
        let _ = self.reports.send((self.connection, outcome));
    }

    fn end(mut self, outcome: Option<Outcome>) {
        self.has_ended = true;
        if let Some(outcome) = outcome {
            self.report(outcome);
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        if !self.has_ended {
            self.report(Outcome::Lost(io::Error::other("its I/O task has failed")));
        }
    }
}

/// A running task.
struct Serving<'a> {
    task: &'a mut Task,
    socket: &'a mut Socket,
    allowed_frames: usize,
    is_held_back: bool,
    /// The number of [`Command::Send`] so far, and how many of them were reported as sent.
    responses: u64,
    reported_responses: u64,
    /// The bytes read or checked since other tasks had their turn.
    work: usize,
    has_decompressed_last: bool,
    /// The range that a blocking thread brings into the page cache, and whether that has succeeded.
    warming: Option<(Cold, JoinHandle<bool>)>,
    read_ahead: ReadAhead,
}

pub(super) async fn run(socket: DetachedSocket, mut task: Task) {
    let mut socket = match socket.attach() {
        Ok(socket) => socket,
        Err(error) => return task.reporter.end(Some(Outcome::Lost(error))),
    };
    let mut serving = Serving {
        task: &mut task,
        socket: &mut socket,
        allowed_frames: FRAMES_IN_TRANSIT_MAX,
        is_held_back: false,
        responses: 0,
        reported_responses: 0,
        work: 0,
        has_decompressed_last: false,
        warming: None,
        read_ahead: ReadAhead::default(),
    };
    let reason = serving.serve().await;
    let cold = serving.warming.map(|(cold, _)| cold);
    if matches!(reason, Reason::Closed) {
        socket.close();
        return task.reporter.end(None);
    }
    let outcome = match socket.detach() {
        Ok(socket) => Outcome::Returned(Box::new(Returned {
            socket,
            commands: task.commands,
            cold,
            reason,
        })),
        Err(error) => Outcome::Lost(error),
    };
    task.reporter.end(Some(outcome));
}

impl Serving<'_> {
    async fn serve(&mut self) -> Reason {
        loop {
            let mut bytes = match poll_fn(|context| self.poll_frame(context)).await {
                Ok(bytes) => bytes,
                Err(reason) => return reason,
            };
            // Before the buffer is given back, so that the frame always counts.
            let in_transit = self.socket.begin_transit(&bytes);
            (self.socket).end_frame(&mut bytes, self.task.trust, &self.task.buffers);
            let checked = self.check(&bytes).await;
            let cost = match in_transit.is_crowded {
                true => self.allowed_frames,
                false => 1,
            };
            self.allowed_frames -= cost;
            self.task.reporter.report(Outcome::Frame(Frame {
                bytes,
                checked,
                in_transit,
                cost,
            }));
        }
    }

    /// Follows commands and sends responses until the next frame has arrived.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Reason>> {
        self.take_commands(context)?;
        self.socket.on_polled(self.may_read());
        self.flush(context)?;
        let trust = self.task.trust;
        while self.may_read() {
            let total = match self.socket.next_frame(trust, &self.task.limits) {
                Next::Frame(bytes) => return Poll::Ready(Ok(bytes)),
                // The event loop finds the same fault, and logs it.
                Next::Invalid(_) => return Poll::Ready(Err(Reason::Return)),
                Next::More { total } => total,
            };
            if self.has_used_share() {
                wake_after_io(context);
                break;
            }
            let buffers = &self.task.buffers;
            match ready!(self.socket.poll_receive(total, trust, buffers, context)) {
                Ok(received) if received.bytes > 0 => self.work += received.bytes,
                // The event loop finds the end of the stream again, unless the frames before it have paused the connection.
                Ok(_) => return Poll::Ready(Err(Reason::Return)),
                Err(error) => return Poll::Ready(Err(Reason::ReadFailed(error))),
            }
        }
        Poll::Pending
    }

    const fn may_read(&self) -> bool {
        self.allowed_frames > 0
            && (!self.is_held_back || self.socket.has_large_buffer())
            && !self.socket.is_backed_up()
    }

    fn take_commands(&mut self, context: &mut Context<'_>) -> Result<(), Reason> {
        while let Poll::Ready(command) = self.task.commands.poll_recv(context) {
            match command.ok_or(Reason::Closed)? {
                Command::Send(response) => {
                    self.socket.outbound.append(response);
                    self.responses += 1;
                }
                Command::Allow(frames) => self.allowed_frames += frames,
                Command::HoldBack(is_held_back) => self.is_held_back = is_held_back,
                Command::Probe => self.socket.outbound.probe(),
                Command::Return => return Err(Reason::Return),
            }
        }
        Ok(())
    }

    fn flush(&mut self, context: &mut Context<'_>) -> Result<(), Reason> {
        if let Some((_, read)) = &mut self.warming
            && let Poll::Ready(is_read) = Pin::new(read).poll(context)
        {
            if !is_read.unwrap_or(false) {
                // The event loop tries again, and reports the error.
                return Err(Reason::Return);
            }
            self.warming = None;
            self.socket.outbound.on_warm();
        }

        let before = self.socket.outbound.bytes();
        let flushed = self.socket.flush();
        if self.socket.outbound.bytes() < before {
            self.task.has_sent.store(true, Ordering::Relaxed);
        }
        match flushed {
            Flushed::All if self.reported_responses == self.responses => {}
            Flushed::All => {
                self.reported_responses = self.responses;
                self.task.reporter.report(Outcome::Sent(self.responses));
            }
            Flushed::Blocked if !self.socket.poll_writable(context) => {}
            Flushed::Blocked | Flushed::Share => wake_after_io(context),
            Flushed::Cold(cold) => {
                let range = cold.clone();
                let read = spawn_blocking(move || range.warm().is_ok());
                self.read_ahead.on_miss(&self.socket.outbound, &cold);
                self.warming = Some((cold, read));
                // The next poll waits for it.
                context.waker().wake_by_ref();
            }
            unusual => return Err(Reason::Flushed(unusual)),
        }
        Ok(())
    }

    /// Checks the batches of a Produce request. The core validates whatever this leaves out or finds flawed.
    async fn check(&mut self, frame: &Bytes) -> Option<Box<CheckedFrame>> {
        if frame.len() < self.task.checked_bytes_min || self.task.reporter.connection.is_dialled() {
            return None;
        }
        if self.task.shares_decompression && take(&mut self.has_decompressed_last) {
            return None;
        }
        let mut request = CheckedFrame::decode_all(frame)?;
        let mut checked_bytes = 0;
        let mut batches = request.prevalidation(frame.len().saturating_mul(COMPRESSION_RATIO_MAX));
        while let Some(work) = VALIDATOR.with_borrow_mut(|validator| batches.check_next(validator))
        {
            self.work += work;
            checked_bytes += work;
            if self.has_used_share() {
                yield_now().await;
            }
        }
        self.has_decompressed_last = checked_bytes > frame.len();
        Some(Box::new(request))
    }

    /// Returns whether other tasks must have their turn now, and starts the next share if so.
    const fn has_used_share(&mut self) -> bool {
        let is_used = self.work >= SHARE_BYTES;
        if is_used {
            self.work = 0;
        }
        is_used
    }
}
