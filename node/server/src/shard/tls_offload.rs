//! Moves the encryption and socket calls of busy TLS connections to the I/O threads.
//!
//! A [`Transfer`] owns the session and the buffers for one write and one read, so nothing is locked or copied. The event loop
//! still waits for readiness and admits memory. A hand-off pays only while it has another busy connection to serve meanwhile.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use seedlog_core::{ids::ConnectionId, time::Instant};
use tokio::{io::Interest, net::tcp::OwnedWriteHalf};

use super::{
    Shard,
    connection::Connection,
    inbound::Inbound,
    outbound::{Flushed, Outbound},
};
use crate::{machine::Machine, tls::Tls};

/// A read or write of this size makes a connection busy.
const BUSY_BYTES: usize = 32 << 10;
/// How long it stays busy.
const BUSY_MS: u64 = 10;
/// A smaller write goes to a thread only if its connection's reads do.
const WRITE_BYTES_MIN: usize = 128 << 10;

pub(super) enum Transport {
    Plain,
    Tls(Box<Tls>),
    /// An I/O thread has the TLS session.
    Lent,
}

impl Transport {
    pub(super) fn new(tls: Option<Box<Tls>>) -> Self {
        tls.map_or(Self::Plain, Self::Tls)
    }

    pub(super) const fn is_plain(&self) -> bool {
        matches!(self, Self::Plain)
    }

    pub(super) const fn is_lent(&self) -> bool {
        matches!(self, Self::Lent)
    }

    pub(super) fn tls(&mut self) -> Option<&mut Tls> {
        match self {
            Self::Plain => None,
            Self::Tls(tls) => Some(tls),
            Self::Lent => unreachable!("only the I/O thread uses the socket"),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct TlsOffload {
    /// The last two connections to become busy, latest first, and until when they are.
    busy: [Option<(ConnectionId, Instant)>; 2],
    /// The transfer that starts when the connection's turn ends, and the room for its read. The turn's responses go with it.
    planned: Option<(ConnectionId, Option<usize>)>,
    reading_until: Instant,
}

impl TlsOffload {
    /// Returns whether the I/O threads have been reading lately.
    pub(super) fn is_reading(&self, now: Instant) -> bool {
        now < self.reading_until
    }

    fn on_busy(&mut self, id: ConnectionId, until: Instant) {
        if self.busy[0].is_some_and(|(latest, _)| latest != id) {
            self.busy[1] = self.busy[0];
        }
        self.busy[0] = Some((id, until));
    }

    fn is_another_busy(&self, id: ConnectionId, now: Instant) -> bool {
        self.busy
            .iter()
            .flatten()
            .any(|(other, until)| *other != id && now < *until)
    }
}

pub(super) struct Transfer {
    id: ConnectionId,
    socket: Arc<OwnedWriteHalf>,
    tls: Box<Tls>,
    outbound: Option<Outbound>,
    /// With the room for the read.
    inbound: Option<(Inbound, usize)>,
    flushed: Option<Flushed>,
    received: Poll<io::Result<usize>>,
}

impl Transfer {
    fn new(id: ConnectionId, connection: &mut Connection, room: Option<usize>) -> Box<Self> {
        let outbound = connection
            .waits_for_socket()
            .then(|| connection.outbound.lend());
        let Transport::Tls(tls) = std::mem::replace(&mut connection.transport, Transport::Lent)
        else {
            unreachable!("the connection has its TLS session");
        };
        Box::new(Self {
            id,
            socket: Arc::clone(&connection.write),
            tls,
            outbound,
            inbound: room.map(|room| (std::mem::take(&mut connection.inbound), room)),
            flushed: None,
            received: Poll::Pending,
        })
    }

    pub(super) fn run(&mut self) {
        let (socket, tls) = ((*self.socket).as_ref(), &mut *self.tls);
        let work = || {
            self.flushed = self.outbound.as_mut().map(|it| it.flush(socket, Some(tls)));
            if let Some((inbound, room)) = &mut self.inbound {
                // The connection's task polls the socket again afterwards.
                let context = &mut Context::from_waker(Waker::noop());
                self.received = inbound.fill(*room, |mut target| {
                    tls.poll_read(socket, context, &mut target)
                });
            }
        };
        if catch_unwind(AssertUnwindSafe(work)).is_err() {
            self.flushed = Some(Flushed::Gone(io::Error::other("an I/O thread panicked")));
        }
    }
}

impl<M: Machine> Shard<M> {
    /// Records that a connection has read or written `bytes`.
    pub(super) fn on_traffic(&mut self, id: ConnectionId, bytes: usize) {
        let Some(connection) = self.connections.get_mut(&id).filter(|_| bytes > 0) else {
            return;
        };
        connection.active = self.now.instant;
        if bytes >= BUSY_BYTES {
            self.offload
                .on_busy(id, self.now.instant.plus_millis(BUSY_MS));
        }
        self.note_activity(id);
    }

    /// Records the size of a read, which predicts that of the next.
    pub(super) fn on_read(&mut self, id: ConnectionId, bytes: usize) {
        self.on_traffic(id, bytes);
        if bytes >= BUSY_BYTES
            && let Some(connection) = self.connections.get_mut(&id)
        {
            connection.inbound.busy_until = self.now.instant.plus_millis(BUSY_MS);
        }
    }

    fn may_offload(&self, id: ConnectionId) -> bool {
        // Decompression can occupy the threads for long.
        self.validation.threads.is_enabled()
            && self.validation.bytes() == 0
            && self.offload.is_another_busy(id, self.now.instant)
    }

    /// Returns whether an I/O thread will do a TLS connection's next read, for which room was made.
    pub(super) fn plan_read(&mut self, id: ConnectionId, room: usize) -> bool {
        let is_planned = room >= BUSY_BYTES / 2
            && self.now.instant < self.connections[&id].inbound.busy_until
            && self.may_offload(id);
        if is_planned {
            self.offload.planned = Some((id, Some(room)));
            self.offload.reading_until = self.now.instant.plus_millis(BUSY_MS);
        }
        is_planned
    }

    pub(super) fn start_transfer(&mut self) {
        if let Some((id, room)) = self.offload.planned.take()
            && let Some(connection) = self.connections.get_mut(&id)
        {
            self.validation
                .threads
                .transfer(Transfer::new(id, connection, room));
        }
    }

    /// Returns whether the event loop must leave a connection's queued frames to an I/O thread.
    pub(super) fn offload_flush(&mut self, id: ConnectionId) -> bool {
        let Some(connection) = self
            .connections
            .get(&id)
            .filter(|it| !it.transport.is_plain())
        else {
            return false;
        };
        if connection.transport.is_lent() || self.offload.planned.is_some_and(|it| it.0 == id) {
            return true;
        }
        // A fetch leaves the event loop little else to do, so it encrypts too while the threads are behind.
        let is_large = connection.outbound.bytes() >= WRITE_BYTES_MIN
            && !self.validation.threads.is_saturated();
        let pays = (is_large || self.now.instant < connection.inbound.busy_until)
            && connection.waits_for_socket()
            && self.may_offload(id)
            && connection
                .socket()
                .try_io(Interest::WRITABLE, || Ok(()))
                .is_ok();
        if pays && self.current == Some(id) {
            self.offload.planned = Some((id, None));
        } else if pays {
            self.wake(id);
        }
        pays
    }

    pub(super) fn on_transferred(&mut self, transfer: Transfer) {
        let id = transfer.id;
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.transport = Transport::Tls(transfer.tls);
        if let Some((inbound, _)) = transfer.inbound {
            connection.inbound = inbound;
        }
        let before = connection.outbound.bytes();
        if let Some(unsent) = transfer.outbound {
            connection.outbound.restore(unsent);
        }
        let (left, is_closing) = (connection.outbound.bytes(), connection.closing);
        // The task sends what was queued meanwhile, and feeds what was read.
        connection.wake();
        self.on_traffic(id, before - left);
        match transfer.flushed {
            Some(Flushed::All) if left > 0 => {}
            Some(flushed) => self.on_flushed(id, flushed),
            None if is_closing => self.mark_dirty(id),
            None => {}
        }
        if let Poll::Ready(result) = transfer.received {
            self.on_received(id, result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lone_busy_connection_stays_on_the_event_loop() {
        let [first, second] = [1, 2].map(ConnectionId);
        let at = Instant::from_nanos;
        let mut offload = TlsOffload::default();
        offload.on_busy(first, at(10));
        assert!(!offload.is_another_busy(first, at(0)));
        offload.on_busy(second, at(20));
        offload.on_busy(second, at(30));
        assert!(offload.is_another_busy(second, at(9)));
        assert!(!offload.is_another_busy(second, at(10)));
    }
}
