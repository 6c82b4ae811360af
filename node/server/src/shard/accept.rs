//! New connections.

use std::{cell::RefCell, future::poll_fn, io, net::SocketAddr, rc::Rc, time::Duration};

use rustix::net::sockopt::set_socket_keepalive;
use seedlog_core::{broker::Input, ids::ConnectionId};
use tokio::net::{TcpListener, TcpStream};

use super::{Shard, connection::Connection, security::handshake};
use crate::{machine::Machine, tls::Tls};

/// Accepts connections of one listener for ever.
pub(super) async fn accept<M: Machine + 'static>(
    shard: Rc<RefCell<Shard<M>>>,
    listener: TcpListener,
    number: u16,
) {
    loop {
        // The system's queue holds them meanwhile, as Kafka's does.
        while shard.borrow().is_full(number) {
            tokio::time::sleep(WAIT).await;
        }
        match listener.accept().await {
            Ok((stream, peer)) => {
                // A socket for both families shows old addresses in the new form; one peer is one peer.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                admit(&shard, stream, peer, number);
            }
            Err(error) if is_of_peer(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; retrying");
                tokio::time::sleep(WAIT).await;
            }
        }
    }
}

fn admit<M: Machine + 'static>(
    shard: &Rc<RefCell<Shard<M>>>,
    mut stream: TcpStream,
    peer: SocketAddr,
    listener: u16,
) {
    if !shard.borrow().has_place_for(peer, listener) {
        shard.borrow_mut().refuse(peer);
        return;
    }
    // Answers are whole when they are written; waiting for more would only delay them.
    if let Err(error) = stream
        .set_nodelay(true)
        .and_then(|()| Ok(set_socket_keepalive(&stream, true)?))
    {
        tracing::debug!(%error, %peer, "connection closed during accept");
        return;
    }
    shard.borrow_mut().addresses.add(peer.ip());
    let acceptor = shard.borrow().security.acceptor(listener);
    let Some(acceptor) = acceptor else {
        return serve(shard, stream, peer, listener, None);
    };
    shard.borrow_mut().handshakes += 1;
    let shard = Rc::clone(shard);
    tokio::task::spawn_local(async move {
        let tls = handshake(&shard, &acceptor, &mut stream, peer).await;
        shard.borrow_mut().handshakes -= 1;
        match tls {
            Some(_) => serve(&shard, stream, peer, listener, tls),
            None => shard.borrow_mut().release_address(peer),
        }
    });
}

fn serve<M: Machine + 'static>(
    shard: &Rc<RefCell<Shard<M>>>,
    stream: TcpStream,
    peer: SocketAddr,
    listener: u16,
    tls: Option<(Box<Tls>, String)>,
) {
    let (tls, principal) = tls.unzip();
    let (mut read, write) = stream.into_split();
    let id = shard.borrow_mut().turn(|shard| {
        let id = ConnectionId(shard.next_connection);
        shard.next_connection += 1;
        let now = shard.now.instant;
        let mut connection = Connection::new(write, peer, now);
        connection.tls = tls;
        connection.unauthenticated_since = shard.security.uses_sasl(listener).then_some(now);
        shard.connections.insert(id, connection);
        shard.feed(Input::Connected {
            connection: id,
            peer,
            listener,
        });
        if let Some(name) = principal {
            shard.machine.on_peer_certificate(id, &name);
        }
        id
    });
    let shard = Rc::clone(shard);
    tokio::task::spawn_local(async move {
        poll_fn(|context| shard.borrow_mut().poll_connection(id, &mut read, context)).await;
    });
}

impl<M: Machine> Shard<M> {
    fn is_full(&self, listener: u16) -> bool {
        let held = self.connections.len() + self.handshakes;
        if self.limits.listeners_of_nodes.is_empty() {
            return held >= self.limits.connections_max;
        }
        // Some of the room is for other nodes alone.
        let kept = PLACES_FOR_NODES.min(self.connections_room / 10);
        let room = self.connections_room - kept;
        match self.limits.listeners_of_nodes.contains(&listener) {
            true => held >= self.connections_room,
            false => held >= self.limits.connections_max.min(room),
        }
    }

    pub(super) fn set_limits(&mut self, all: usize, per_address: usize) {
        self.limits.connections_max = all.min(self.connections_room);
        self.limits.connections_per_address_max = per_address;
        if let Some(broker) = self.machine.as_broker() {
            self.addresses.set_overrides(broker.connection_overrides());
        }
    }

    pub(super) fn release_address(&mut self, peer: SocketAddr) {
        self.addresses.remove(peer.ip());
    }

    fn refuse(&mut self, peer: SocketAddr) {
        let now = self.clock.instant();
        if let Some(more) = self.refusals.admit(now) {
            tracing::warn!(%peer, more, "rejected connection: max.connections.per.ip reached");
        }
    }

    fn has_place_for(&self, peer: SocketAddr, listener: u16) -> bool {
        if self.limits.listeners_of_controllers.contains(&listener) {
            return true;
        }
        self.addresses
            .has_room(peer.ip(), self.limits.connections_per_address_max)
    }
}

/// Tells a connection that failed before it was accepted from a shortage on this side.
fn is_of_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
            | io::ErrorKind::WouldBlock
    )
}

/// A few links with each of a dozen nodes.
const PLACES_FOR_NODES: usize = 64;

/// How long to wait when no connection can be taken.
const WAIT: Duration = Duration::from_millis(50);
