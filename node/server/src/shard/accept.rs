//! Accepts connections and enforces the connection limits.

use std::{cell::RefCell, future::poll_fn, io, net::SocketAddr, rc::Rc, time::Duration};

use rustix::net::sockopt::set_socket_keepalive;
use seedlog_core::{
    broker::{Call, ConnectionRates},
    config::broker_keys,
    ids::ConnectionId,
};
use tokio::net::{TcpListener, TcpStream};

use super::{
    Shard,
    addresses::Addresses,
    connection::Connection,
    listener_limits::{ListenerLimits, Permit},
    logins::Login,
    security::handshake,
    socket::{Origin, Socket},
    tasks::spawn,
};
use crate::tls::{Tls, TlsClient};

/// The accepted connections, as the limits count them.
#[derive(Default)]
pub(super) struct Accepted {
    addresses: Addresses,
    listeners: ListenerLimits,
    rates: ConnectionRates,
    /// Counts the throttled connections that are still open.
    throttled: Permit,
}

pub(super) async fn accept(shard: Rc<RefCell<Shard>>, listener: TcpListener, number: u16) {
    let mut warned: Option<std::time::Instant> = None;
    loop {
        let limit = shard.borrow_mut().reached_limit(number);
        if let Some(limit) = limit {
            if warned.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
                warned = Some(std::time::Instant::now());
                let address = listener.local_addr().ok().map(tracing::field::display);
                tracing::warn!(address, "new connections wait: reached {limit}");
            }
            // New connections wait in the listen backlog, as in Kafka.
            tokio::time::sleep(WAIT).await;
            continue;
        }
        match listener.accept().await {
            Ok((stream, peer)) => {
                // A dual-stack socket reports IPv4-mapped addresses; limits need one form per peer.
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

fn admit(shard: &Rc<RefCell<Shard>>, stream: TcpStream, peer: SocketAddr, listener: u16) {
    if !shard.borrow().has_slot_for(peer, listener) {
        shard
            .borrow_mut()
            .reject(peer, broker_keys::MAX_CONNECTIONS_PER_IP.name());
        return;
    }
    let Some(mut stream) = unless_throttled(&mut shard.borrow_mut(), stream, peer, listener) else {
        return;
    };
    // Responses are written whole, so Nagle's algorithm would only delay them.
    if let Err(error) = stream
        .set_nodelay(true)
        .and_then(|()| Ok(set_socket_keepalive(&stream, true)?))
    {
        tracing::debug!(%error, %peer, "connection closed during accept");
        return;
    }
    let permit = shard.borrow_mut().count_accepted(peer, listener);
    let acceptor = shard.borrow().security.acceptor(listener);
    let Some(acceptor) = acceptor else {
        return serve(shard, stream, peer, (listener, permit), None);
    };
    shard.borrow_mut().logins.handshakes += 1;
    let shard = Rc::clone(shard);
    spawn(async move {
        let tls = handshake(&shard, &acceptor, &mut stream, peer).await;
        shard.borrow_mut().logins.handshakes -= 1;
        match tls {
            Some(_) => serve(&shard, stream, peer, (listener, permit), tls),
            None => shard.borrow_mut().release_address(peer),
        }
    });
}

/// Closes a connection that exceeds `connection_creation_rate`, after a delay that slows its client's retries.
fn unless_throttled(
    shard: &mut Shard,
    stream: TcpStream,
    peer: SocketAddr,
    listener: u16,
) -> Option<TcpStream> {
    let now = shard.clock.instant();
    let is_of_nodes = shard.limits.listeners_of_nodes.contains(&listener);
    let broker = shard.machine.broker().filter(|_| !is_of_nodes);
    let rates = &mut shard.accepted.rates;
    let Some(delay) = broker.and_then(|it| it.throttle_connection(rates, now, peer.ip())) else {
        return Some(stream);
    };

    shard.reject(peer, "connection_creation_rate");
    if Rc::strong_count(&shard.accepted.throttled) <= THROTTLED_MAX {
        let held = (stream, Rc::clone(&shard.accepted.throttled));
        spawn(async move {
            tokio::time::sleep(delay).await;
            drop(held);
        });
    }
    None
}

fn serve(
    shard: &Rc<RefCell<Shard>>,
    stream: TcpStream,
    peer: SocketAddr,
    (listener, permit): (u16, Permit),
    tls: Option<(Box<Tls>, TlsClient)>,
) {
    let (tls, client) = tls.unzip();
    let (principal, certificate) = client.map(|it| (it.name, it.certificate)).unzip();
    let id = shard.borrow_mut().turn(|shard| {
        let id = ConnectionId(shard.next_connection);
        shard.next_connection += 1;
        let now = shard.now.instant;
        let login = Login::new(now, tls.is_some());
        let origin = match shard.limits.listeners_of_nodes.contains(&listener) {
            true => Origin::NodeListener,
            false => Origin::ClientListener,
        };
        let socket = Socket::new(stream, tls, shard.memory.open_account(id));
        let mut connection = Connection::new(socket, peer, origin, now);
        connection.login = shard.security.uses_sasl(listener).then_some(login);
        connection.certificate = certificate.flatten();
        shard.connections.insert(id, connection);
        shard.feed(Call::Connected {
            connection: id,
            peer,
            listener,
        });
        if let Some(name) = principal {
            shard.feed(Call::PeerCertificate {
                connection: id,
                name,
            });
        }
        id
    });
    let shard = Rc::clone(shard);
    spawn(async move {
        poll_fn(|context| shard.borrow_mut().poll_connection(id, context)).await;
        drop(permit);
    });
}

impl Shard {
    /// Returns the limit that keeps a listener from accepting.
    fn reached_limit(&mut self, listener: u16) -> Option<&'static str> {
        let held = self.connections.len() + self.logins.handshakes;
        let is_of_nodes = self.limits.listeners_of_nodes.contains(&listener);
        if held
            >= if is_of_nodes {
                self.connections_room
            } else {
                self.room_for_clients()
            }
        {
            return Some("the limit of open files");
        }
        if !is_of_nodes && held >= self.limits.connections_max {
            return Some(broker_keys::MAX_CONNECTIONS.name());
        }
        let broker = self.machine.broker()?;
        self.accepted
            .listeners
            .reached(broker, (listener, is_of_nodes), self.clock.instant())
    }

    /// Some descriptors are reserved for inter-node connections.
    pub(super) fn room_for_clients(&self) -> usize {
        match self.limits.listeners_of_nodes.is_empty() {
            true => self.connections_room,
            false => self.connections_room - INTER_NODE_RESERVE.min(self.connections_room / 10),
        }
    }

    fn count_accepted(&mut self, peer: SocketAddr, listener: u16) -> Permit {
        let is_of_nodes = self.limits.listeners_of_nodes.contains(&listener);
        self.accepted.addresses.add(peer.ip());
        self.accepted
            .listeners
            .on_accepted((listener, is_of_nodes), self.clock.instant())
    }

    /// Closes the least recently used connections of an address that has most of the descriptors, once they have run out.
    pub(super) fn free_descriptors(&mut self) {
        let room = self.room_for_clients();
        if self.connections.len() + self.logins.handshakes < room {
            return;
        }
        let Some((address, count)) = self
            .accepted
            .addresses
            .busiest()
            .filter(|it| it.1 > room / 2)
        else {
            return;
        };
        let own = self
            .connections
            .iter()
            .filter(|(_, it)| it.origin == Origin::ClientListener && it.peer().ip() == address);
        let mut own: Vec<_> = own.map(|(id, it)| (it.active, *id)).collect();
        // Otherwise most are TLS handshakes, which time out.
        if own.len() < count / 2 {
            return;
        }
        own.sort();
        own.truncate((count / 4).min(EVICTIONS_MAX));
        tracing::warn!(%address, count, closed = own.len(), "one address has most connections at the limit of open files; set max.connections.per.ip");
        for (_, id) in own {
            self.drop_connection(id);
        }
    }

    pub(super) fn set_limits(&mut self, all: usize, per_address: usize) {
        self.limits.connections_max = all.min(self.connections_room);
        self.limits.connections_per_address_max = per_address;
        if let Some(broker) = self.machine.broker() {
            self.accepted
                .addresses
                .set_overrides(broker.connection_overrides());
        }
    }

    pub(super) fn release_address(&mut self, peer: SocketAddr) {
        self.accepted.addresses.remove(peer.ip());
    }

    fn reject(&mut self, peer: SocketAddr, limit: &str) {
        let now = self.clock.instant();
        if let Some(more) = self.peer_logs.rejections.admit(now) {
            tracing::warn!(%peer, more, "rejected connection: {limit} reached");
        }
    }

    fn has_slot_for(&self, peer: SocketAddr, listener: u16) -> bool {
        if self.limits.listeners_of_controllers.contains(&listener) {
            return true;
        }
        self.accepted
            .addresses
            .has_room(peer.ip(), self.limits.connections_per_address_max)
    }
}

/// Returns whether the peer's connection failed, as opposed to a local resource shortage.
fn is_of_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
            | io::ErrorKind::WouldBlock
    )
}

/// A few connections with each of a dozen nodes.
const INTER_NODE_RESERVE: usize = 64;

/// Further throttled connections are closed at once, because no limit counts their descriptors.
const THROTTLED_MAX: usize = 16;

/// The back-off while no connection can be accepted.
const WAIT: Duration = Duration::from_millis(50);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Bounds one turn.
const EVICTIONS_MAX: usize = 1_000;
