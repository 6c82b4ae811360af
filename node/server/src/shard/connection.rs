//! The event loop's state of a connection, and the turns of one whose socket it has, with fairness and backpressure.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    broker::{Call, CheckedFrame},
    ids::ConnectionId,
    protocol::{ApiKey, FrameStage},
    storage::Frame,
    time::Instant,
};

use super::{
    READ_BYTES, Shard,
    handoff::OnThread,
    inbound::Next,
    logins::Login,
    outbound::Flushed,
    socket::{Origin, Received, SHARE_BYTES, Socket, Trust},
    tasks::wake_after_io,
};
use crate::tls::ClientCertificate;

/// The most frames fed per turn.
const FRAMES_MAX: usize = 64;

/// The default `request.timeout.ms` of clients.
const ENDED_LINGER: Duration = Duration::from_secs(30);

pub(super) struct Connection {
    pub(super) location: Location,
    peer: SocketAddr,
    pub(super) origin: Origin,
    /// Set on a SASL listener until the machine has authenticated the peer.
    pub(super) login: Option<Login>,
    pub(super) certificate: Option<Arc<ClientCertificate>>,
    /// The machine's budget for it is used up.
    pub(super) paused: bool,
    /// It is not read for now because of [writes on other threads](super::write_backlog).
    pub(super) awaits_writes: bool,
    /// The machine closed it; queued responses are still sent.
    pub(super) closing: bool,
    /// The machine has sent a response, so the peer speaks the Kafka protocol.
    established: bool,
    /// The peer has ended its stream, and the machine completes its requests.
    pub(super) has_ended: bool,
    /// A large read, a large response or a costly request has made it a candidate for an I/O thread.
    pub(super) is_busy: bool,
    /// It is in the shard's list of connections to flush.
    dirty: bool,
    /// Its task yielded with work left, and must reschedule itself.
    again: bool,
    waker: Option<Waker>,
    /// The time of the last read or write.
    pub(super) active: Instant,
}

/// Who has a connection's socket.
pub(super) enum Location {
    Loop(Socket),
    Thread(OnThread),
}

/// The next action of a connection's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Yield, then continue.
    Again,
    Wait,
}

impl Connection {
    pub(super) const fn new(
        socket: Socket,
        peer: SocketAddr,
        origin: Origin,
        now: Instant,
    ) -> Self {
        Self {
            location: Location::Loop(socket),
            peer,
            origin,
            login: None,
            certificate: None,
            paused: false,
            awaits_writes: false,
            closing: false,
            // The machine chose the address of a dialled peer.
            established: matches!(origin, Origin::Dialled(_)),
            has_ended: false,
            is_busy: false,
            dirty: false,
            again: false,
            waker: None,
            active: now,
        }
    }

    pub(super) const fn is_dialled(&self) -> bool {
        matches!(self.origin, Origin::Dialled(_))
    }

    pub(super) const fn peer(&self) -> SocketAddr {
        self.peer
    }

    pub(super) const fn trust(&self) -> Trust {
        let stage = match (&self.login, self.established) {
            (Some(_), _) => FrameStage::Unauthenticated,
            (None, false) => FrameStage::First,
            (None, true) => FrameStage::Established,
        };
        let origin = self.origin;
        Trust { origin, stage }
    }

    /// Returns the socket unless an I/O thread has it.
    pub(super) const fn socket(&mut self) -> Option<&mut Socket> {
        match &mut self.location {
            Location::Loop(socket) => Some(socket),
            Location::Thread(_) => None,
        }
    }

    pub(super) const fn has_unsent(&self) -> bool {
        match &self.location {
            Location::Loop(socket) => !socket.outbound.is_empty(),
            Location::Thread(thread) => thread.has_unsent(),
        }
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns whether the node has stopped reading for a reason of its own.
    pub(super) const fn is_held_back(&self) -> bool {
        self.paused || self.awaits_writes
    }

    /// Returns whether a peer that has ended its stream has waited too long for a response. It has probably gone, which only a
    /// response would show. A pause ends by itself.
    pub(super) fn has_lingered(&self, now: Instant) -> bool {
        self.has_ended && !self.paused && now.since(self.active) > ENDED_LINGER
    }

    /// Notes that its task runs. Returns whether the event loop has something to send.
    fn on_polled(&mut self) -> bool {
        let may_read = self.may_read();
        self.socket().is_some_and(|socket| {
            socket.on_polled(may_read);
            socket.waits_to_send()
        })
    }

    /// Returns whether the event loop may read more requests.
    const fn may_read(&self) -> bool {
        matches!(&self.location, Location::Loop(socket)
            if !socket.is_backed_up() && (!self.is_held_back() || socket.has_large_buffer()))
            && !self.closing
            && !self.has_ended
    }
}

impl Shard {
    /// Runs one turn of a connection's task. Returns `Ready` once it is closed.
    pub(super) fn poll_connection(
        &mut self,
        id: ConnectionId,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        // Before the turn too, because a lagging consumer ends each of its turns in a wait for the disk.
        if self.threads.is_enabled() {
            self.hand_off_if_busy(id);
        }
        self.current = Some(id);
        let step = self.turn(|shard| shard.step(id, context));
        self.current = None;
        if self.threads.is_enabled() {
            self.hand_off_if_busy(id);
        }
        let Some(connection) = self.connections.get_mut(&id) else {
            return Poll::Ready(());
        };
        match &mut connection.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        let mut again = std::mem::take(&mut connection.again);
        // The socket may have become writable since the flush. The next turn writes, or detects the disconnect.
        again |= (connection.socket()).is_some_and(|socket| socket.poll_writable(context));
        again |= step == Step::Again && connection.may_read();
        if again {
            wake_after_io(context);
        }
        Poll::Pending
    }

    /// Flushes responses, then reads and feeds frames up to the turn's budget.
    fn step(&mut self, id: ConnectionId, context: &mut Context<'_>) -> Step {
        if (self.connections.get_mut(&id)).is_some_and(Connection::on_polled) {
            self.flush(id);
        }
        let (mut frames, mut received) = (0, 0);
        while let Some(connection) = self.connections.get_mut(&id) {
            if !connection.may_read() {
                return Step::Again;
            }
            connection
                .login
                .take_if(|_| self.machine.is_authenticated(id));
            let trust = connection.trust();
            let socket = connection.socket().expect("the loop may read it");
            let total = match socket.next_frame(trust, &self.limits.frames) {
                Next::Frame(mut bytes) => {
                    socket.end_frame(&mut bytes, trust, &self.buffers);
                    if let Some(login) = &mut connection.login {
                        login.on_request(self.now.instant);
                    }
                    connection.is_busy |=
                        connection.login.is_none() && self.threads.is_costly(&bytes);
                    self.feed_own_frame(id, bytes);
                    frames += 1;
                    if frames == FRAMES_MAX || self.is_long() {
                        return Step::Again;
                    }
                    continue;
                }
                Next::Invalid(error) => {
                    if let Some(more) = self.peer_logs.rejections.admit(self.now.instant) {
                        tracing::warn!(peer = %connection.peer, more, "closed connection: {error}");
                    }
                    self.drop_connection(id);
                    break;
                }
                Next::More { total } => total,
            };
            // More input is waiting, but must not delay responses or other connections. Read on only if it will share this turn's
            // fsync.
            let is_enough = frames > 0 && !self.files.can_batch_writes();
            if received > 0 && (is_enough || received >= SHARE_BYTES) {
                return Step::Again;
            }
            if total > READ_BYTES {
                let requests = self.machine.pending_produce_bytes();
                (self.memory).set_held_bytes(
                    requests,
                    self.files.write_backlog(self.limits.tail_bytes_max),
                );
            }
            match socket.poll_receive(total, trust, &self.buffers, context) {
                Poll::Pending => {
                    if !self.read_before_fsync(id, total) {
                        break;
                    }
                }
                Poll::Ready(Ok(Received { bytes, is_drained })) if bytes > 0 => {
                    received = if is_drained { 0 } else { received + bytes };
                    connection.active = self.now.instant;
                    connection.is_busy |= self.threads.is_large(bytes);
                    self.note_activity(id);
                }
                Poll::Ready(end) => {
                    // The buffer of a large frame that is cut short must not wait for earlier requests.
                    let cut_short = (total > READ_BYTES).then(|| ErrorKind::UnexpectedEof.into());
                    self.end_input(id, end.err().or(cut_short));
                    break;
                }
            }
        }
        Step::Wait
    }

    /// A large frame needs no others to share a group commit. Its writes complete at once, which frees its buffer for the next read.
    fn feed_own_frame(&mut self, id: ConnectionId, bytes: Bytes) {
        let is_large = bytes.len() >= READ_BYTES;
        self.feed_frame(id, bytes, None);
        if is_large {
            self.files.write_pending(&mut self.completed);
            self.feed_completions();
            self.process_effects();
        }
    }

    /// Feeds a frame, with its batches if an I/O thread has checked them.
    pub(super) fn feed_frame(
        &mut self,
        connection: ConnectionId,
        bytes: Bytes,
        checked: Option<Box<CheckedFrame>>,
    ) {
        let is_produce =
            !connection.is_dialled() && bytes.starts_with(&ApiKey::Produce.key().to_be_bytes());
        self.feed(match checked {
            Some(frame) => Call::CheckedFrame { connection, frame },
            None => Call::Frame { connection, bytes },
        });
        if is_produce && self.threads.is_enabled() {
            self.on_produce_fed(connection);
        }
    }

    /// Makes a connection stop or resume reading, after [`Connection::is_held_back`] may have changed.
    pub(super) fn update_reading(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let is_held_back = connection.is_held_back();
        match &mut connection.location {
            Location::Thread(thread) => thread.set_held_back(is_held_back),
            Location::Loop(_) if is_held_back => {}
            // A running task may have checked already, and cannot be woken.
            Location::Loop(_) if self.current == Some(id) => connection.again = true,
            Location::Loop(_) => connection.wake(),
        }
    }

    /// Queues a frame, to be sent at the end of the turn or by the connection's I/O thread.
    pub(super) fn on_send(&mut self, id: ConnectionId, frame: Frame) {
        if let Some(recorder) = &mut self.monitor.recorder {
            recorder.on_send(self.clock.instant(), id, &frame);
        }
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.established = true;
        let queued = match &mut connection.location {
            Location::Thread(thread) => {
                thread.on_frame(frame.len(), &self.threads, self.now.instant);
                thread.send(frame, &mut self.files, &self.spill_area)
            }
            Location::Loop(socket) => {
                let queued = socket
                    .outbound
                    .push(frame, &mut self.files, &self.spill_area);
                if self.threads.is_large_response(socket.outbound.bytes()) {
                    connection.is_busy = true;
                    if self.current != Some(id) {
                        connection.wake();
                    }
                }
                if !std::mem::replace(&mut connection.dirty, true) {
                    self.dirty.push(id);
                }
                queued
            }
        };
        if let Err(error) = queued {
            self.on_unreadable(id, error);
        }
    }

    /// Closes a connection once its queued frames are sent.
    pub(super) fn on_close(&mut self, id: ConnectionId) {
        if id.is_dialled() && self.stop_dialling(id) {
            return;
        }
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.closing = true;
            connection.active = self.now.instant;
            match &connection.location {
                Location::Loop(_) => self.mark_dirty(id),
                Location::Thread(thread) => thread.recall(),
            }
        }
    }

    pub(super) fn mark_dirty(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id)
            && !std::mem::replace(&mut connection.dirty, true)
        {
            self.dirty.push(id);
        }
    }

    pub(super) fn flush_dirty(&mut self) {
        while let Some(id) = self.dirty.pop() {
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.dirty = false;
                self.flush(id);
            }
        }
    }

    pub(super) fn flush(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let was_held_up = !connection.may_read();
        let Some(socket) = connection.socket() else {
            return;
        };
        let before = socket.outbound.bytes();
        let flushed = socket.flush();
        let has_sent = socket.outbound.bytes() < before;
        if was_held_up && connection.may_read() && self.current != Some(id) {
            connection.wake();
        }
        if has_sent {
            connection.active = self.now.instant;
            self.note_activity(id);
        }
        self.on_flushed(id, flushed);
    }

    pub(super) fn on_flushed(&mut self, id: ConnectionId, flushed: Flushed) {
        let connection = self.connections.get_mut(&id).expect("it was flushed");
        match flushed {
            Flushed::All if connection.closing => self.remove_connection(id),
            Flushed::All => self.feed(Call::Sent { connection: id }),
            // The task must poll for write readiness itself.
            Flushed::Blocked => self.wake(id),
            Flushed::Share => {
                connection.again = true;
                self.wake(id);
            }
            Flushed::Cold(cold) => self.files.warm(id, cold),
            Flushed::Gone(error) => {
                tracing::debug!(%error, connection = id.0, "connection failed");
                self.drop_connection(id);
            }
            Flushed::Unreadable(error) => {
                self.on_unreadable(id, error);
                self.process_effects();
            }
        }
    }
}
