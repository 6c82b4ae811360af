//! Moves busy connections to the I/O threads and quiet ones back, and feeds what the threads report.
//!
//! A connection starts on the event loop, so a login and a lone small request need no hand-off. Its socket has one owner at a
//! time, and its reports and commands each keep their order.

use std::{
    cell::RefCell,
    io, mem,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use seedlog_core::{
    broker::Call,
    ids::ConnectionId,
    protocol::FrameStage,
    storage::{Frame, RangeError},
    time::Instant,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{
    Shard,
    connection::Location,
    io_threads::IoThreads,
    outbound::Outbound,
    thread_task::{
        self, Command, FRAMES_IN_TRANSIT_MAX, Outcome, Reason, Report, Reporter, Returned, Task,
    },
};
use crate::files::{Files, SpillArea};

/// A connection without a large frame for this long returns to the event loop.
const QUIET_AFTER: Duration = Duration::from_secs(1);

/// The event loop's end of a connection whose socket an I/O thread has.
#[derive(Debug)]
pub(super) struct OnThread {
    commands: UnboundedSender<Command>,
    /// The responses that the thread was given, and how many of them it has reported as sent.
    responses: u64,
    sent_responses: u64,
    /// The thread sets it whenever the socket takes a part of a response.
    has_sent: Arc<AtomicBool>,
    /// The frames that were fed since the thread was last allowed more.
    fed_frames: usize,
    is_held_back: bool,
    last_large_frame: Instant,
}

impl OnThread {
    pub(super) const fn has_unsent(&self) -> bool {
        self.sent_responses < self.responses
    }

    /// Records a request or a response.
    pub(super) const fn on_frame(&mut self, bytes: usize, threads: &IoThreads, now: Instant) {
        if bytes >= threads.frame_bytes_min() {
            self.last_large_frame = now;
        }
    }

    /// Pins a response's file ranges, and passes it on.
    pub(super) fn send(
        &mut self,
        frame: Frame,
        files: &mut Files,
        spill_area: &Arc<SpillArea>,
    ) -> Result<(), RangeError> {
        let mut response = Outbound::default();
        response.push(frame, files, spill_area)?;
        self.send_queue(response);
        Ok(())
    }

    fn send_queue(&mut self, queue: Outbound) {
        self.responses += 1;
        self.command(Command::Send(queue));
    }

    pub(super) fn set_held_back(&mut self, is_held_back: bool) {
        if mem::replace(&mut self.is_held_back, is_held_back) != is_held_back {
            self.command(Command::HoldBack(is_held_back));
        }
    }

    /// Returns whether the socket has taken bytes since the last call.
    pub(super) fn take_has_sent(&self) -> bool {
        self.has_sent.swap(false, Ordering::Relaxed)
    }

    pub(super) fn probe(&self) {
        self.command(Command::Probe);
    }

    pub(super) fn recall(&self) {
        self.command(Command::Return);
    }

    /// Allows more frames half a window at a time, which saves wake-ups.
    fn on_fed(&mut self, frames: usize) {
        self.fed_frames += frames;
        if self.fed_frames >= FRAMES_IN_TRANSIT_MAX / 2 {
            self.command(Command::Allow(self.fed_frames));
            self.fed_frames = 0;
        }
    }

    fn command(&self, command: Command) {
        // Fails only if the task has lost its socket, which it reports.
        let _ = self.commands.send(command);
    }
}

/// Feeds the reports of the I/O threads. Those that have queued up share a turn, and so their writes share a job.
pub(super) async fn feed_reports(
    shard: Rc<RefCell<Shard>>,
    mut reports: UnboundedReceiver<Report>,
) {
    while let Some(first) = reports.recv().await {
        let must_yield = shard.borrow_mut().turn(|shard| {
            shard.on_report(first);
            if !shard.threads.takes_copies() {
                // There is no job to share, and a response would wait while the core decompresses the next request.
                return true;
            }
            while let Ok(next) = reports.try_recv() {
                shard.on_report(next);
                if shard.is_long() {
                    return true;
                }
            }
            false
        });
        if must_yield {
            tokio::task::yield_now().await;
        }
    }
}

impl Shard {
    /// To be called between turns.
    pub(super) fn hand_off_if_busy(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id).filter(|it| it.is_busy) else {
            return;
        };
        let (trust, is_held_back) = (connection.trust(), connection.is_held_back());
        let may_move = matches!(trust.stage, FrameStage::Established)
            && !connection.closing
            && !connection.has_ended
            && !connection.awaits_writes
            && (connection.socket()).is_some_and(|socket| !socket.outbound.is_warming());
        let Some(runtime) = may_move.then(|| self.threads.start()).flatten() else {
            return;
        };
        connection.is_busy = false;
        let (commands, receiver) = unbounded_channel();
        let has_sent = Arc::<AtomicBool>::default();
        let mut thread = OnThread {
            has_sent: Arc::clone(&has_sent),
            commands,
            responses: 0,
            sent_responses: 0,
            fed_frames: 0,
            is_held_back: false,
            last_large_frame: self.now.instant,
        };
        thread.set_held_back(is_held_back);
        if let Some(socket) = connection.socket().filter(|it| !it.outbound.is_empty()) {
            thread.send_queue(mem::take(&mut socket.outbound));
        }
        let Location::Loop(socket) =
            mem::replace(&mut connection.location, Location::Thread(thread))
        else {
            unreachable!("the event loop had the socket");
        };
        self.threads.on_taken();
        let task = Task {
            reporter: Reporter::new(id, self.threads.reports.clone()),
            commands: receiver,
            has_sent,
            trust,
            limits: self.limits.frames,
            buffers: self.threads.buffers.clone(),
            checked_bytes_min: self.threads.frame_bytes_min(),
            shares_decompression: self.threads.shares_decompression(),
        };
        // Otherwise the dropped task reports the loss.
        if let Ok(socket) = socket.detach() {
            runtime.spawn(thread_task::run(socket, task));
        }
    }

    /// Runs once a second.
    pub(super) fn recall_quiet_connections(&mut self) {
        if !self.threads.has_connections() {
            return;
        }
        #[expect(clippy::iter_over_hash_type, reason = "no input depends on the order")]
        for connection in self.connections.values_mut() {
            if let Location::Thread(thread) = &connection.location
                && self.now.instant.since(thread.last_large_frame) >= QUIET_AFTER
            {
                thread.recall();
            }
        }
    }

    fn on_report(&mut self, (id, outcome): Report) {
        // Dropping the report of a closed connection frees what it holds.
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Location::Thread(thread) = &mut connection.location else {
            unreachable!("a task reports nothing after it has returned the socket");
        };
        match outcome {
            Outcome::Frame(_) if connection.closing => {}
            Outcome::Frame(frame) => {
                connection.active = self.now.instant;
                thread.on_frame(frame.bytes.len(), &self.threads, self.now.instant);
                self.feed_frame(id, frame.bytes, frame.checked);
                self.report_held_bytes();
                drop(frame.in_transit);
                // After any pause that the frame has caused.
                let location = self.connections.get_mut(&id).map(|it| &mut it.location);
                if let Some(Location::Thread(thread)) = location {
                    thread.on_fed(frame.cost);
                }
            }
            Outcome::Sent(responses) => {
                connection.active = self.now.instant;
                thread.sent_responses = responses;
                if !thread.has_unsent() && !connection.closing {
                    self.feed(Call::Sent { connection: id });
                }
            }
            Outcome::Returned(returned) => self.on_returned(id, *returned),
            Outcome::Lost(error) => self.on_lost(id, &error),
        }
    }

    fn on_returned(&mut self, id: ConnectionId, mut returned: Returned) {
        let mut socket = match returned.socket.attach() {
            Ok(socket) => socket,
            Err(error) => return self.on_lost(id, &error),
        };
        while let Ok(command) = returned.commands.try_recv() {
            if let Command::Send(response) = command {
                socket.outbound.append(response);
            }
        }
        let connection = self.connections.get_mut(&id).expect("it has reported");
        let needs_flush = connection.has_unsent() || connection.closing;
        if let Location::Thread(thread) =
            mem::replace(&mut connection.location, Location::Loop(socket))
            && thread.take_has_sent()
        {
            connection.active = self.now.instant;
        }
        connection.wake();
        self.threads.on_left();
        if needs_flush {
            self.mark_dirty(id);
        }
        if let Some(cold) = returned.cold {
            self.files.warm(id, cold);
        }
        match returned.reason {
            Reason::Return => {}
            Reason::ReadFailed(error) => self.end_input(id, Some(error)),
            Reason::Flushed(flushed) => self.on_flushed(id, flushed),
            Reason::Closed => unreachable!("a closed socket is not returned"),
        }
    }

    fn on_lost(&mut self, id: ConnectionId, error: &io::Error) {
        tracing::warn!(%error, connection = id.0, "closed connection: cannot serve it on an I/O thread");
        self.drop_connection(id);
    }
}
