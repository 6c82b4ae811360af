//! A connection's socket with its TLS session and buffers. The event loop or one I/O thread owns it, and both use it alike.

use std::{
    io,
    pin::pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use rustix::net::{RecvFlags, Shutdown};
use seedlog_core::{
    admission::Sender,
    protocol::{FRAME_PREFIX_BYTES, FrameLimits, FrameStage},
};
use tokio::{io::AsyncReadExt, net::TcpStream};

use super::{
    Buffers, READ_BYTES,
    inbound::{Expected, HEAD_BYTES, Inbound, Next},
    memory::{Account, InTransit},
    outbound::{Flushed, Outbound},
};
use crate::tls::Tls;

/// Reading stops at this many unsent bytes.
const UNSENT_BYTES_MAX: usize = 64 * 1024;

/// A larger response gets its buffer as it arrives: its length may be the first bytes of another protocol.
const TRUSTED_RESPONSE_BYTES: usize = 128 << 20;

/// The most bytes that a connection reads before others have their turn.
pub(super) const SHARE_BYTES: usize = 1024 * 1024;

pub(super) struct Socket<Stream = TcpStream> {
    stream: Stream,
    tls: Option<Box<Tls>>,
    inbound: Inbound,
    pub(super) outbound: Outbound,
    account: Account,
}

/// A socket between two threads, which neither of them polls.
pub(super) type DetachedSocket = Socket<std::net::TcpStream>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    ClientListener,
    NodeListener,
    /// With the size of the largest response.
    Dialled(usize),
}

/// How far a peer is trusted, which decides the size of its frames and the memory that they get.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trust {
    pub(super) origin: Origin,
    pub(super) stage: FrameStage,
}

/// The result of a read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Received {
    /// 0 at the end of the stream.
    pub(super) bytes: usize,
    /// A short read has emptied the socket, and the runtime knows it.
    pub(super) is_drained: bool,
}

impl Trust {
    const fn expected(self, limits: &FrameLimits) -> Expected<'_> {
        match self.origin {
            Origin::Dialled(bytes_max) => Expected::Responses { bytes_max },
            Origin::ClientListener | Origin::NodeListener => Expected::Requests(limits, self.stage),
        }
    }

    const fn sender(self) -> Sender {
        match (self.stage, self.origin) {
            (FrameStage::Unauthenticated, _) => Sender::Unauthenticated,
            (_, Origin::ClientListener) => Sender::Client,
            (_, Origin::NodeListener | Origin::Dialled(_)) => Sender::Node,
        }
    }

    const fn may_preallocate(self, total: usize, is_admitted_whole: bool) -> bool {
        match self.origin {
            Origin::Dialled(_) => total <= TRUSTED_RESPONSE_BYTES,
            _ => is_admitted_whole && !matches!(self.stage, FrameStage::First),
        }
    }
}

impl<Stream> Socket<Stream> {
    fn convert<To>(self, convert: fn(Stream) -> io::Result<To>) -> io::Result<Socket<To>> {
        Ok(Socket {
            stream: convert(self.stream)?,
            tls: self.tls,
            inbound: self.inbound,
            outbound: self.outbound,
            account: self.account,
        })
    }
}

impl DetachedSocket {
    /// Registers the socket with this thread's runtime.
    pub(super) fn attach(self) -> io::Result<Socket> {
        self.convert(TcpStream::from_std)
    }
}

impl Socket {
    pub(super) fn new(stream: TcpStream, tls: Option<Box<Tls>>, account: Account) -> Self {
        Self {
            stream,
            tls,
            inbound: Inbound::default(),
            outbound: Outbound::default(),
            account,
        }
    }

    pub(super) fn detach(self) -> io::Result<DetachedSocket> {
        self.convert(TcpStream::into_std)
    }

    /// Ends the stream before closing it: with unread input, a close alone would only reset it.
    pub(super) fn close(mut self) {
        if let Some(tls) = &mut self.tls {
            tls.close(&self.stream);
        }
        // Fails if the peer is gone.
        let _ = rustix::net::shutdown(&self.stream, Shutdown::Write);
    }

    /// Returns whether the peer has left so much unread that it must send no more requests.
    pub(super) const fn is_backed_up(&self) -> bool {
        self.outbound.bytes() >= UNSENT_BYTES_MAX
    }

    /// Returns whether a large frame has begun. It is read even during a pause, which may last minutes, because others need its
    /// memory.
    pub(super) const fn has_large_buffer(&self) -> bool {
        self.inbound.is_large()
    }

    /// Returns whether sending is blocked only by a full socket buffer.
    pub(super) const fn waits_to_send(&self) -> bool {
        !self.outbound.is_empty() && !self.outbound.waits_for_file()
    }

    /// Returns whether a flush can go on. Otherwise the task is woken when it can.
    pub(super) fn poll_writable(&self, context: &mut Context<'_>) -> bool {
        self.waits_to_send() && self.stream.poll_write_ready(context).is_ready()
    }

    /// To be called whenever the connection's task runs, with whether it may read.
    pub(super) fn on_polled(&mut self, may_read: bool) {
        self.account.on_polled(may_read);
    }

    pub(super) fn flush(&mut self) -> Flushed {
        self.outbound.flush(&self.stream, self.tls.as_deref_mut())
    }

    /// Takes the next frame if it has arrived. [`Self::end_frame`] must follow it.
    pub(super) fn next_frame(&mut self, trust: Trust, limits: &FrameLimits) -> Next {
        self.inbound.next(&trust.expected(limits))
    }

    pub(super) fn begin_transit(&self, frame: &[u8]) -> InTransit {
        self.account.begin_transit(frame.len())
    }

    /// Gives back the memory of a large or an admitted frame at once: the next read may be a long time away.
    pub(super) fn end_frame(&mut self, frame: &mut Bytes, trust: Trust, buffers: &Buffers) {
        let is_large = frame.len() + FRAME_PREFIX_BYTES > READ_BYTES;
        if is_large || self.account.has_requested() {
            if !is_large {
                *frame = buffers.copy(frame);
            }
            self.account.on_admitted_frame_ended(frame.len());
            self.inbound.shrink(buffers, false);
            self.update_account(trust);
        }
    }

    /// Reads more of a frame of `total` bytes, once the socket has bytes and the node has memory for them.
    pub(super) fn poll_receive(
        &mut self,
        total: usize,
        trust: Trust,
        buffers: &Buffers,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Received>> {
        // An unauthenticated peer never keeps a whole read buffer.
        let is_unauthenticated = trust.sender() == Sender::Unauthenticated;
        // Check readiness first, so that an idle connection needs no buffer.
        let has_input = self.tls.as_ref().is_some_and(|tls| tls.has_input());
        if !has_input && self.stream.poll_read_ready(context).is_pending() {
            let is_scarce = !self.inbound.is_empty() && self.account.is_scarce();
            (self.inbound).shrink(buffers, is_scarce || is_unauthenticated);
            self.update_account(trust);
            return Poll::Pending;
        }
        let mut preallocates = false;
        let is_frugal = total <= READ_BYTES && self.account.is_scarce();
        // A small frame that has waited must ask again, and one without its head cannot ask yet.
        let requests_memory = (is_frugal && total > HEAD_BYTES) || self.account.has_requested();
        if total > READ_BYTES || requests_memory {
            let frame = (self.inbound).partial_frame(self.account.connection(), trust.sender());
            let Some(is_admitted_whole) = self.account.admit(&frame, context.waker()) else {
                self.inbound.shrink(buffers, true);
                self.update_account(trust);
                return Poll::Pending;
            };
            preallocates = trust.may_preallocate(total, is_admitted_whole);
        }
        let mut room = self.inbound.make_room(buffers, total, preallocates);
        if is_frugal {
            room = room.min(self.inbound.frugal_room(total));
        }
        if self.tls.is_some() {
            room = room.min(SHARE_BYTES);
        }
        let polled = self.inbound.fill(room, |mut target| match &mut self.tls {
            Some(tls) => tls.poll_read(&self.stream, context, &mut target),
            None => pin!(self.stream.read_buf(target)).poll(context),
        });
        if polled.is_pending() {
            self.inbound.shrink(buffers, is_unauthenticated);
        }
        self.update_account(trust);
        let bytes = ready!(polled)?;
        let is_drained = bytes < room;
        Poll::Ready(Ok(Received { bytes, is_drained }))
    }

    /// Reads more of a small plaintext frame although the runtime has reported no readiness. Returns whether any bytes arrived.
    ///
    /// This is safe: the runtime needs no readiness event for bytes that were already read.
    pub(super) fn receive_unannounced(
        &mut self,
        total: usize,
        trust: Trust,
        buffers: &Buffers,
        scratch: &mut Vec<u8>,
    ) -> bool {
        if total > READ_BYTES || self.tls.is_some() {
            return false;
        }
        scratch.resize(READ_BYTES, 0);
        let room = self.inbound.make_room(buffers, total, false);
        let target = &mut scratch[..room.min(READ_BYTES)];
        // The next turn detects the end of the stream or an error.
        let seen = rustix::net::recv(&self.stream, target, RecvFlags::DONTWAIT);
        let count = seen.map_or(0, |(count, _)| count);
        (self.inbound).fill(count, |target| target.put_slice(&scratch[..count]));
        if count == 0 {
            self.inbound.shrink(buffers, false);
        }
        self.update_account(trust);
        count > 0
    }

    fn update_account(&mut self, trust: Trust) {
        let frame = (self.inbound).partial_frame(self.account.connection(), trust.sender());
        self.account.update(self.inbound.memory(), frame);
    }
}
