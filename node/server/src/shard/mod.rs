//! The event loop: one thread, called a shard, that owns a state machine and all sockets but the busy ones, which I/O threads take.
//!
//! A turn is one iteration: it reads a socket, feeds whole frames to the machine, performs non-blocking file operations and writes
//! the responses. A small request never changes threads, because a wake-up costs more than handling it. Each connection is a local
//! task that borrows the shard for one turn, never across an await.

use std::{
    cell::RefCell, io, panic::resume_unwind, rc::Rc, sync::Arc, task::Waker, time::Duration,
};

use rustc_hash::FxHashMap;
use seedlog_core::{
    broker::{Call, Effect},
    event::Event,
    ids::ConnectionId,
    storage::{Completion, FileOp, StorageOp},
    time::{Instant, Now},
};

use crate::{
    Clock,
    files::{Done, Files, SpillArea},
    machine::Machine,
    monitor::Monitor,
    tls::NodeSecurity,
};

mod accept;
mod addresses;
mod buffers;
mod closing;
mod connection;
mod deferred;
mod dial;
mod handoff;
mod inbound;
mod io_threads;
mod limits;
mod listener_limits;
mod log_limiter;
mod logins;
mod long_turns;
mod mapped;
mod memory;
mod monitoring;
mod outbound;
mod presync_read;
mod resources;
mod schemas;
mod security;
mod socket;
mod store;
mod tasks;
mod thread_task;
mod write_backlog;

pub(crate) use buffers::{Buffers, READ_BYTES};
use connection::Connection;
use deferred::{DeferredOps, WriteTime};
use dial::Dials;
use io_threads::IoThreads;
pub(crate) use io_threads::ThreadSettings;
pub use limits::Limits;
pub(crate) use log_limiter::LogLimiter;
use log_limiter::PeerLogs;
use memory::RequestMemory;
use outbound::Flushed;
pub use resources::ShardResources;
pub use tasks::{Exit, Stop};
use tokio::runtime::Builder;

/// Receives a machine's events, for logging and the ready line.
pub type Observer = Box<dyn FnMut(&Event)>;

/// Runs a machine until it has stopped.
///
/// # Errors
///
/// When the event loop cannot be made or a socket cannot be registered with it.
pub fn serve(
    resources: ShardResources,
    limits: Limits,
    clock: Clock,
    machine: Box<dyn Machine>,
    observer: Observer,
    stop: Stop,
) -> io::Result<Exit> {
    let runtime = Builder::new_current_thread().enable_all().build()?;

    let buffers = resources.files.buffers().sibling();
    buffers.keep_at_most(limits.partial_bytes_max / 2);
    let (threads, reports) = IoThreads::new(resources.threads, buffers.sibling());
    let connections_max = limits.connections_max.min(resources.connections_room);
    let memory = RequestMemory::new(limits.partial_bytes_max);
    let shard = Shard {
        clock,
        now: clock.now(),
        machine,
        spill_area: Arc::new(resources.files.spill_area(limits.partial_bytes_max / 2)),
        files: resources.files,
        limits: Limits {
            connections_max,
            ..limits
        },
        connections_room: resources.connections_room,
        connections: FxHashMap::default(),
        accepted: accept::Accepted::default(),
        security: resources.security,
        logins: logins::Logins::default(),
        next_connection: 0,
        dials: Dials::default(),
        buffers,
        presync_read: Vec::new(),
        memory,
        dirty: Vec::new(),
        current: None,
        last_active: None,
        last_active_since: Instant::default(),
        threads,
        write_waits: write_backlog::WriteWaits::default(),
        completed: Vec::new(),
        deferred: DeferredOps::default(),
        write_time: WriteTime::default(),
        later: None,
        observer,
        monitor: resources.monitor,
        stopped: false,
        fatal: None,
        timer: None,
        store: store::StoreQueue::default(),
        schemas: schemas::SchemaCommands::default(),
        main: None,
        work: long_turns::TurnWork::default(),
        long_turns: long_turns::LongTurns::default(),
        peer_logs: PeerLogs::default(),
    };
    let shard = Rc::new(RefCell::new(shard));

    let tasks = tokio::task::LocalSet::new();
    let spawner = tasks.enter();
    tasks::spawn(handoff::feed_reports(Rc::clone(&shard), reports));
    store::start(&shard, resources.store);
    if let Some(messages) = resources.schemas {
        tasks::spawn(schemas::run(Rc::clone(&shard), messages));
    }
    drop(spawner);
    let run = tasks::run(Rc::clone(&shard), resources.listeners, resources.done, stop);
    // As a task, it is not polled at every wake-up of the thread.
    let run = tasks.spawn_local(run);
    let run = async {
        run.await
            .unwrap_or_else(|error| resume_unwind(error.into_panic()))
    };
    let exit = tasks.block_on(&runtime, tasks::unless_killed(resources.kill, run));
    shard.borrow_mut().threads.stop();
    drop((tasks, shard));
    // Do not wait for DNS lookups or object store requests in progress.
    runtime.shutdown_background();
    exit
}

struct Shard {
    clock: Clock,
    /// Both clocks at the start of the turn.
    now: Now,
    machine: Box<dyn Machine>,
    files: Files,
    spill_area: Arc<SpillArea>,
    limits: Limits,
    /// The descriptor budget for connections.
    connections_room: usize,
    connections: FxHashMap<ConnectionId, Connection>,
    accepted: accept::Accepted,
    security: NodeSecurity,
    logins: logins::Logins,
    next_connection: u64,
    dials: Dials,
    buffers: Buffers,
    /// The buffer for the extra read before an inline fsync.
    presync_read: Vec<u8>,
    memory: RequestMemory,
    /// Connections to flush in this turn.
    dirty: Vec<ConnectionId>,
    /// The connection whose task runs; it needs no waking.
    current: Option<ConnectionId>,
    /// The last connection to transfer bytes, and since when no other has.
    last_active: Option<ConnectionId>,
    last_active_since: Instant,
    threads: IoThreads,
    write_waits: write_backlog::WriteWaits,
    completed: Vec<Completion>,
    deferred: DeferredOps,
    write_time: WriteTime,
    /// Wakes the task that runs deferred storage operations.
    later: Option<Waker>,
    observer: Observer,
    monitor: Monitor,
    stopped: bool,
    fatal: Option<String>,
    /// The sleeping timer task, and when it next wakes.
    timer: Option<(Waker, Instant)>,
    store: store::StoreQueue,
    schemas: schemas::SchemaCommands,
    main: Option<Waker>,
    work: long_turns::TurnWork,
    long_turns: long_turns::LongTurns,
    peer_logs: PeerLogs,
}

impl Shard {
    /// Runs one turn: `act` feeds the machine, then its effects are sent.
    fn turn<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        let begin = self.begin_turn();
        let result = act(self);
        self.end_turn(begin);
        result
    }

    fn begin_turn(&mut self) -> Instant {
        self.now = self.clock.now();
        self.work = long_turns::TurnWork::default();
        self.files.begin_turn();
        self.write_time = WriteTime::default();
        if self.files.has_copy_threads() != self.threads.takes_copies() {
            self.files.set_copy_threads(self.threads.for_copies());
        }
        self.files.set_single_client(self.is_single_client());
        self.now.instant
    }

    fn end_turn(&mut self, begin: Instant) {
        self.settle();
        if !self.write_waits.is_empty() {
            self.end_write_waits();
            self.settle();
        }
        self.report_held_bytes();
        self.wake_timer();
        if self.deferred.is_ready(&mut self.files)
            && let Some(waker) = self.later.take()
        {
            waker.wake();
        }
        self.report_turn(self.clock.instant().since(begin));
    }

    fn note_activity(&mut self, id: ConnectionId) {
        if self.last_active != Some(id) {
            self.last_active = Some(id);
            self.last_active_since = self.now.instant;
            self.files.set_single_client(self.is_single_client());
        }
    }

    /// Returns whether only one connection has been active lately. An fsync cannot delay idle ones, such as a bootstrap
    /// connection.
    fn is_single_client(&self) -> bool {
        let unchanged = self.now.instant.since(self.last_active_since);
        !self.threads.has_connections() && (self.connections.len() <= 1 || unchanged >= IDLE_AFTER)
    }

    /// Performs the pending writes and inline fsyncs, and sends the resulting responses.
    fn settle(&mut self) {
        loop {
            // Queued responses do not depend on the pending writes, so send them first.
            self.flush_dirty();
            self.files.write_pending(&mut self.completed);
            if !self.completed.is_empty() {
                self.feed_completions();
                self.process_effects();
            } else if self.dirty.is_empty() {
                if !self.files.sync_waiting(&mut self.completed) {
                    return;
                }
                self.work.disk_waits += 1;
            }
        }
    }

    /// Makes one call and processes its effects.
    fn feed(&mut self, call: Call) {
        self.record(&call);
        self.machine.call(self.now, call);
        self.process_effects();
    }

    fn record(&mut self, call: &Call) {
        self.work.on_call(call);
        if let Some(recorder) = &mut self.monitor.recorder {
            recorder.on_call(self.now.instant, call);
        }
    }

    /// Processes the machine's effects, feeding back immediate completions, and then some deferred operations.
    fn process_effects(&mut self) {
        loop {
            self.process_immediate_effects();
            self.deferred.budgeted_bytes = self.machine.pending_produce_bytes();
            if !self.deferred.is_ready(&mut self.files) || self.share_used() {
                return;
            }
            self.flush_dirty();
            while let Some(op) = self.deferred.next(&mut self.files) {
                let is_write = is_write(&op.op);
                self.submit(op);
                if (!is_write || self.write_time.is_check_due()) && self.share_used() {
                    break;
                }
            }
        }
    }

    /// Returns whether deferred operations have used their time in this turn. At startup, without connections, they get the whole
    /// turn.
    fn share_used(&self) -> bool {
        (self.files.is_serving() || !self.connections.is_empty())
            && !self.deferred.is_full()
            && self.clock.instant().since(self.now.instant) >= DIRECTORIES_SHARE
    }

    fn process_immediate_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Send { connection, frame } => self.on_send(connection, frame),
                Effect::Storage(op) => self.on_storage(op),
                Effect::Store(request) => self.store.submit(request),
                Effect::Schemas(id, outcome) => self.schemas.complete(id, *outcome),
                Effect::Close { connection } => self.on_close(connection),
                Effect::Dial {
                    connection,
                    host,
                    port,
                    frame_bytes_max,
                } => self.on_dial(connection, host, port, frame_bytes_max),
                Effect::PauseReading { connection } => self.set_paused(connection, true),
                Effect::ResumeReading { connection } => self.set_paused(connection, false),
                Effect::LimitConnections { all, per_address } => self.set_limits(all, per_address),
                Effect::Event(event) => self.on_event(&event),
                Effect::Stopped => {
                    self.stopped = true;
                    if let Some(waker) = self.main.take() {
                        waker.wake();
                    }
                }
            }
        }
    }

    /// Submits an operation now, unless it must wait for a later turn.
    fn on_storage(&mut self, op: StorageOp) {
        let is_long = || self.write_time.is_used_up(self.clock, self.now.instant);
        if let Some(op) = self.deferred.take(op, &mut self.files, is_long) {
            self.submit(op);
        }
    }

    fn set_paused(&mut self, id: ConnectionId, is_paused: bool) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.paused = is_paused;
            self.update_reading(id);
        }
    }

    /// Performs an operation and feeds back what completed at once. Writes complete together at the end of the turn, so that they
    /// share one group commit.
    fn submit(&mut self, op: StorageOp) {
        let is_write = is_write(&op.op);
        self.files.submit(op, &mut self.completed);
        if self.files.has_read_much() && self.is_long() {
            self.files.end_reads();
        }
        if !is_write {
            self.feed_completions();
        }
    }

    /// Returns whether the turn has exceeded its time budget.
    fn is_long(&self) -> bool {
        self.clock.instant().since(self.now.instant) >= self.files.turn_max()
    }

    fn feed_completions(&mut self) {
        self.work.on_completions(&self.completed);
        // Feed completions together, so that the machine requests one fsync for all.
        let call = match self.completed.len() {
            0 => return,
            1 => self.completed.pop().map(Call::Storage),
            _ => Some(Call::StorageMany(std::mem::take(&mut self.completed))),
        };
        if let Some(call) = call {
            self.machine.call(self.now, call);
        }
    }

    fn on_done(&mut self, done: Done) {
        match done {
            Done::Storage(completion, file) => {
                self.files.on_done(completion, file, &mut self.completed);
                self.feed_completions();
                self.process_effects();
            }
            // The end of the turn wakes the task that runs the operation.
            Done::Created => {}
            Done::Copied(copied) => {
                self.files.on_copied(copied, &mut self.completed);
                self.feed_completions();
                self.process_effects();
            }
            Done::Gathered(completion, file, end) => {
                (self.files).on_gathered(completion, (file, end), &mut self.completed);
                self.feed_completions();
                self.process_effects();
            }
            Done::Unshared(replacement, result) => {
                (self.files).on_unshared(replacement, result, &mut self.completed);
                self.feed_completions();
                self.process_effects();
            }
            Done::Warmed(id, result) => {
                let Some(socket) = self.connections.get_mut(&id).and_then(Connection::socket)
                else {
                    return;
                };
                match (socket.outbound.on_warm(), result) {
                    (Some(mut error), Err(fault)) => {
                        error.fault = Some(fault);
                        self.on_unreadable(id, error);
                        self.process_effects();
                    }
                    // As after a full share: the connection's own turn goes on, and may move it to an I/O thread first.
                    _ => self.on_flushed(id, Flushed::Share),
                }
            }
        }
    }

    fn on_event(&mut self, event: &Event) {
        if let Event::Fatal { message } = event {
            self.fatal.get_or_insert_with(|| message.clone());
        }
        if let Event::ConnectionEvicted { connection, .. } = event {
            self.remove_connection(*connection);
        }
        if let Event::TokenKeysWanted { listener } = event {
            let issuers = self.security.issuers().iter();
            issuers.for_each(|(_, issuer)| issuer.refresh_for(listener));
        }
        if *event == Event::Ready {
            self.files.begin_service();
        }
        self.work.on_event(event);
        self.monitor.on_event(self.now.instant, event);
        (self.observer)(event);
    }

    /// Wakes the timer task if the machine's deadline has moved earlier.
    fn wake_timer(&mut self) {
        if let Some(due) = self.machine.deadline()
            && let Some((waker, _)) = self.timer.take_if(|(_, armed)| due < *armed)
        {
            waker.wake();
        }
    }

    fn wake(&mut self, id: ConnectionId) {
        if self.current != Some(id)
            && let Some(connection) = self.connections.get_mut(&id)
        {
            connection.wake();
        }
    }
}

const fn is_write(op: &FileOp) -> bool {
    matches!(
        op,
        FileOp::Write { .. } | FileOp::WriteMany { .. } | FileOp::Reserve { .. }
    )
}

/// Directory operations yield once a turn is this long.
const DIRECTORIES_SHARE: Duration = Duration::from_millis(1);

/// A connection without traffic for this long counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);
