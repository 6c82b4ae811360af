//! Reads and writes one connection, with fairness and backpressure.

use std::{
    future::Future,
    io,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use seedlog_core::{
    admission::{PartialFrame, Sender},
    broker::Input,
    ids::ConnectionId,
    protocol::{FrameLimits, FrameStage},
    storage::Frame,
    time::Instant,
};
use tokio::{
    io::AsyncReadExt,
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use super::{
    READ_BYTES, Shard,
    inbound::{Expected, Inbound, Next},
    logins::Login,
    outbound::{Flushed, Outbound},
    tasks::wake_after_io,
    tls_offload::Transport,
};
use crate::machine::Machine;

/// The shard's state of a connection. Its task owns the socket's read half.
pub(super) struct Connection {
    pub(super) write: Arc<OwnedWriteHalf>,
    peer: SocketAddr,
    pub(super) transport: Transport,
    /// Set on a SASL listener until the machine has authenticated the peer.
    pub(super) login: Option<Login>,
    pub(super) inbound: Inbound,
    pub(super) outbound: Outbound,
    /// The machine's budget for it is used up.
    pub(super) paused: bool,
    /// The machine closed it; queued responses are still sent.
    pub(super) closing: bool,
    /// The machine has sent a response, so the peer speaks the Kafka protocol.
    established: bool,
    /// It is in the shard's list of connections to flush.
    dirty: bool,
    /// Its task yielded with work left, and must reschedule itself.
    pub(super) again: bool,
    /// Its share of the request memory.
    pub(super) memory: usize,
    waker: Option<Waker>,
    /// The time of the last read or write.
    pub(super) active: Instant,
    pub(super) origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    ClientListener,
    NodeListener,
    /// With the size of the largest response.
    Dialled(usize),
}

/// The next action of a connection's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Yield, then continue.
    Again,
    Wait,
}

impl Connection {
    pub(super) fn new(write: OwnedWriteHalf, peer: SocketAddr, now: Instant) -> Self {
        Self {
            write: Arc::new(write),
            peer,
            transport: Transport::Plain,
            login: None,
            inbound: Inbound::default(),
            outbound: Outbound::default(),
            paused: false,
            closing: false,
            established: false,
            dirty: false,
            again: false,
            memory: 0,
            waker: None,
            active: now,
            origin: Origin::ClientListener,
        }
    }

    /// Creates an outbound connection. The peer is trusted because the machine chose its address.
    pub(super) fn dialled(
        write: OwnedWriteHalf,
        peer: SocketAddr,
        now: Instant,
        response_bytes_max: usize,
    ) -> Self {
        Self {
            established: true,
            origin: Origin::Dialled(response_bytes_max),
            ..Self::new(write, peer, now)
        }
    }

    pub(super) const fn is_dialled(&self) -> bool {
        matches!(self.origin, Origin::Dialled(_))
    }

    pub(super) const fn peer(&self) -> SocketAddr {
        self.peer
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns whether to read more requests. A peer that does not read its responses is muted.
    fn may_read(&self) -> bool {
        !self.paused && !self.closing && self.outbound.bytes() < UNSENT_BYTES_MAX
    }

    const fn expected<'a>(&self, limits: &'a FrameLimits) -> Expected<'a> {
        match self.origin {
            Origin::Dialled(bytes_max) => Expected::Responses { bytes_max },
            _ if self.login.is_some() => Expected::Requests(limits, FrameStage::Unauthenticated),
            _ if self.established => Expected::Requests(limits, FrameStage::Established),
            _ => Expected::Requests(limits, FrameStage::First),
        }
    }

    /// Describes the frame that is arriving.
    pub(super) fn partial_frame(&self, id: ConnectionId) -> PartialFrame {
        let sender = match self.origin {
            _ if self.login.is_some() => Sender::Unauthenticated,
            Origin::ClientListener => Sender::Client,
            Origin::NodeListener | Origin::Dialled(_) => Sender::Node,
        };
        self.inbound.partial_frame(id, sender)
    }

    pub(super) fn socket(&self) -> &TcpStream {
        (*self.write).as_ref()
    }

    /// Returns whether sending is blocked only by a full socket buffer.
    pub(super) const fn waits_for_socket(&self) -> bool {
        !self.transport.is_lent() && !self.outbound.is_empty() && !self.outbound.is_warming()
    }
}

impl<M: Machine> Shard<M> {
    /// Runs one turn of a connection's task. Returns `Ready` once it is closed.
    pub(super) fn poll_connection(
        &mut self,
        id: ConnectionId,
        read: &mut OwnedReadHalf,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        self.current = Some(id);
        let step = self.turn(|shard| shard.step(id, read, context));
        self.current = None;
        self.start_transfer();
        let Some(connection) = self.connections.get_mut(&id) else {
            return Poll::Ready(());
        };
        match &mut connection.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        let mut again = std::mem::take(&mut connection.again);
        if connection.waits_for_socket() {
            // The socket may have become writable since the flush. The next turn writes, or detects the disconnect.
            again |= connection.socket().poll_write_ready(context).is_ready();
        }
        again |= step == Step::Again && connection.may_read();
        if again {
            wake_after_io(context);
        }
        Poll::Pending
    }

    /// Flushes responses, then reads and feeds frames up to the turn's budget.
    fn step(
        &mut self,
        id: ConnectionId,
        read: &mut OwnedReadHalf,
        context: &mut Context<'_>,
    ) -> Step {
        let waits = self.connections.get(&id);
        if waits.is_some_and(Connection::waits_for_socket) {
            self.flush(id);
        }
        let mut frames = 0;
        let mut received = 0;
        loop {
            let Some(connection) = self.connections.get_mut(&id) else {
                return Step::Wait;
            };
            if !connection.may_read() {
                return Step::Again;
            }
            if self.validation.is_full(id) {
                return Step::Wait;
            }
            connection
                .login
                .take_if(|_| self.machine.is_authenticated(id));
            let expected = connection.expected(&self.limits.frames);
            let total = match connection.inbound.next(&expected) {
                Next::Frame(bytes) => {
                    frames += 1;
                    if let Some(login) = &mut connection.login {
                        login.on_request(self.now.instant);
                    }
                    let may_produce = connection.login.is_none() && !id.is_dialled();
                    if connection.inbound.memory() > READ_BYTES {
                        // The next read, which would release the buffer, may be a long time away.
                        connection.inbound.shrink(&mut self.buffers, false);
                        self.account(id);
                    }
                    self.admission.on_frame_ended(id);
                    if let Some(bytes) = self.validation.admit(id, bytes, may_produce) {
                        self.feed_frame(id, bytes);
                    }
                    if frames == FRAMES_MAX || self.is_long() {
                        return Step::Again;
                    }
                    continue;
                }
                Next::Invalid(error) => {
                    if let Some(more) = self.peer_logs.rejections.admit(self.now.instant) {
                        tracing::warn!(
                            peer = %connection.peer, more,
                            "closed connection: {error}"
                        );
                    }
                    self.drop_connection(id);
                    return Step::Wait;
                }
                Next::More { total } => total,
            };
            // More input is waiting, but must not delay responses or other connections. Read on only if it will share this turn's
            // fsync.
            let is_enough = frames > 0 && !self.files.can_batch_writes();
            if received > 0 && (is_enough || received >= SHARE_BYTES) {
                return Step::Again;
            }
            match self.receive(id, total, read, context) {
                Poll::Pending if self.read_before_fsync(id, total) => {}
                Poll::Pending => return Step::Wait,
                Poll::Ready(Received::All) => received = 0,
                Poll::Ready(Received::Some(count)) => received += count,
            }
        }
    }

    /// A large frame needs no others to share a group commit. Its writes complete at once, which frees its buffer for the next read.
    fn feed_frame(&mut self, connection: ConnectionId, bytes: Bytes) {
        let is_large = bytes.len() >= READ_BYTES;
        self.feed(Input::Frame { connection, bytes });
        if is_large {
            self.files.write_pending(&mut self.completed);
            self.feed_completions();
            self.process_outputs();
        }
    }

    fn receive(
        &mut self,
        id: ConnectionId,
        total: usize,
        read: &mut OwnedReadHalf,
        context: &mut Context<'_>,
    ) -> Poll<Received> {
        let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|it| !it.transport.is_lent())
        else {
            return Poll::Pending;
        };
        // An unauthenticated peer never keeps a whole read buffer.
        let is_unauthenticated = connection.login.is_some();
        // Check readiness first, so that an idle connection needs no buffer.
        let has_input = connection
            .transport
            .tls()
            .is_some_and(|tls| tls.has_input());
        if !has_input && read.as_ref().poll_read_ready(context).is_pending() {
            let scarce = self.admission.is_scarce();
            connection
                .inbound
                .shrink(&mut self.buffers, scarce || is_unauthenticated);
            self.account(id);
            return Poll::Pending;
        }
        if !self.has_memory(id, total) {
            return Poll::Pending;
        }
        let Some(connection) = self.connections.get_mut(&id) else {
            return Poll::Pending;
        };
        let trusted = id.is_dialled() && total <= TRUSTED_RESPONSE_BYTES
            || connection.established && self.admission.may_preallocate(total);
        let mut room = connection
            .inbound
            .make_room(&mut self.buffers, total, trusted);
        if !connection.transport.is_plain() {
            room = room.min(SHARE_BYTES);
            if !is_unauthenticated && self.plan_read(id, room) {
                self.account(id);
                return Poll::Pending;
            }
        }
        let connection = self.connections.get_mut(&id).expect("it was just found");
        let tls = connection.transport.tls();
        let polled = connection.inbound.fill(room, |mut target| match tls {
            Some(tls) => tls.poll_read(read.as_ref(), context, &mut target),
            None => pin!(read.read_buf(target)).poll(context),
        });
        if polled.is_pending() {
            connection
                .inbound
                .shrink(&mut self.buffers, is_unauthenticated);
        }
        self.account(id);
        match self.on_received(id, std::task::ready!(polled)) {
            None => Poll::Pending,
            // A short read has emptied the socket, and the event loop knows it.
            Some(count) if count < room => Poll::Ready(Received::All),
            Some(count) => Poll::Ready(Received::Some(count)),
        }
    }

    /// Returns the size of a read, unless the stream has ended.
    pub(super) fn on_received(
        &mut self,
        id: ConnectionId,
        result: io::Result<usize>,
    ) -> Option<usize> {
        match result {
            // EOF is read again after the last frame has been fed.
            Ok(0) if self.validation.has_frames(id) => {}
            Ok(0) => {
                // A peer that half-closes after its request still gets a response that is ready.
                self.flush_inline(id);
                self.drop_connection(id);
            }
            Ok(count) => {
                self.on_read(id, count);
                return Some(count);
            }
            Err(error) => {
                let peer = self.connections.get(&id)?.peer;
                self.log_tls_failure(None, &peer.to_string(), &error);
                tracing::debug!(%error, connection = id.0, "connection failed");
                self.drop_connection(id);
            }
        }
        None
    }

    /// Queues a frame, to be sent at the end of the turn.
    pub(super) fn on_send(&mut self, id: ConnectionId, frame: Frame) {
        if let Some(recorder) = &mut self.monitor.recorder {
            recorder.on_send(self.clock.instant(), id, &frame);
        }
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.established = true;
        match connection.outbound.push(frame, &mut self.files) {
            Ok(()) => self.mark_dirty(id),
            Err((file, fault)) => self.on_unreadable(id, file, fault),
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
            self.mark_dirty(id);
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

    fn flush(&mut self, id: ConnectionId) {
        if !self.offload_flush(id) {
            self.flush_inline(id);
        }
    }

    fn flush_inline(&mut self, id: ConnectionId) {
        let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|it| !it.transport.is_lent())
        else {
            return;
        };
        let before = connection.outbound.bytes();
        let was_held_up = !connection.may_read();
        let flushed = connection
            .outbound
            .flush((*connection.write).as_ref(), connection.transport.tls());
        let sent = before - connection.outbound.bytes();
        if was_held_up && connection.may_read() && self.current != Some(id) {
            connection.wake();
        }
        self.on_traffic(id, sent);
        self.on_flushed(id, flushed);
    }

    pub(super) fn on_flushed(&mut self, id: ConnectionId, flushed: Flushed) {
        let is_closing = self.connections[&id].closing;
        match flushed {
            Flushed::All if is_closing => self.remove_connection(id),
            Flushed::All => self.feed(Input::Sent { connection: id }),
            // The task must poll for write readiness itself.
            Flushed::Blocked => self.wake(id),
            Flushed::Share => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.again = true;
                }
                self.wake(id);
            }
            Flushed::Cold { source, at, len } => self.files.warm(id, source, at, len),
            Flushed::Gone(error) => {
                tracing::debug!(%error, connection = id.0, "connection failed");
                self.drop_connection(id);
            }
            Flushed::Unreadable(file, fault) => {
                self.on_unreadable(id, file, fault);
                self.process_outputs();
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Received {
    /// The socket is drained.
    All,
    /// The buffer is full.
    Some(usize),
}

/// Reading stops at this many unsent bytes.
const UNSENT_BYTES_MAX: usize = 64 * 1024;

/// A larger response gets its buffer as it arrives: its length may be the first bytes of another protocol.
const TRUSTED_RESPONSE_BYTES: usize = 128 << 20;

/// The most frames fed per turn.
const FRAMES_MAX: usize = 64;

/// The most bytes of a large frame read per turn.
const SHARE_BYTES: usize = 1024 * 1024;
