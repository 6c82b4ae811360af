//! The network layer of all clients, like Kafka's `NetworkClient`: connections, versions, correlation, timeouts and metadata.
//!
//! A client connects with [`Network::ensure`], sends requests, and receives each one's outcome exactly once from
//! [`Network::poll_reply`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    ClientConfig, ClientInput, ClientOutput, Cluster,
    backoff::Backoff,
    channel::{BrokerChannel, InFlight},
    refresh::Refresh,
};
use crate::{
    ids::{ConnectionId, Epoch, NodeId, TopicPartition},
    protocol::{ApiKey, ClientRequest, EncodeError, decode_response, encode_request},
    time::Instant,
};

/// The remote end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    /// A broker named by metadata.
    Broker(NodeId),
    /// An index into the bootstrap list; the broker id is unknown.
    Bootstrap(usize),
    /// A group member's own connection to its coordinator: a held JoinGroup blocks every request behind it.
    Coordinator,
}

/// The context of an in-flight request.
#[derive(Clone, Debug)]
pub(super) enum Tag<T> {
    Negotiate,
    /// A metadata refresh, by id; hedged requests share the id.
    Metadata(u64),
    Caller(T),
}

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The request never reached the driver.
    NotSent,
    Disconnected,
    TimedOut,
    Malformed,
}

/// How a request ended.
#[derive(Debug)]
pub(super) enum Reply<T> {
    /// The response, to be read with [`Network::decode`].
    Response {
        peer: Peer,
        tag: T,
        version: i16,
        frame: Bytes,
    },
    /// No response; the broker may or may not have processed the request.
    Lost { tag: T, loss: Loss },
}

enum SocketAction {
    Connect(ConnectionId, super::Address),
    Send(ConnectionId, Bytes),
    Close(ConnectionId),
}

/// `T` is the context that a client attaches to its requests.
pub(super) struct Network<T> {
    pub(super) config: ClientConfig,
    pub(super) rng: ChaCha8Rng,
    pub(super) cluster: Cluster,
    /// The highest finalized `transaction.version` that a broker has reported.
    pub(super) transaction_version: i16,
    pub(super) refresh: Refresh,
    pub(super) channels: BTreeMap<Peer, BrokerChannel<Tag<T>>>,
    by_connection: BTreeMap<ConnectionId, Peer>,
    outputs: VecDeque<SocketAction>,
    replies: VecDeque<Reply<T>>,
    next_connection: u64,
    connection_step: u64,
    next_correlation: i32,
}

impl<T> std::fmt::Debug for Network<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network")
            .field("connections", &self.by_connection)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl<T> Network<T> {
    pub(super) fn new(config: ClientConfig) -> Self {
        let bootstrap = config.bootstrap.iter().cloned().enumerate();
        Self {
            channels: bootstrap
                .map(|(at, address)| (Peer::Bootstrap(at), BrokerChannel::new(address)))
                .collect(),
            rng: ChaCha8Rng::seed_from_u64(config.seed),
            cluster: Cluster::default(),
            transaction_version: 0,
            refresh: Refresh::new(),
            by_connection: BTreeMap::new(),
            outputs: VecDeque::new(),
            replies: VecDeque::new(),
            next_connection: 0,
            connection_step: 1,
            next_correlation: 0,
            config,
        }
    }

    /// Gives two unused networks disjoint connection ids, so that one driver serves both. Each ignores the other's inputs.
    pub(super) const fn interleave<U>(&mut self, other: &mut Network<U>) {
        self.number_connections(0, 2);
        other.number_connections(1, 2);
    }

    pub(super) const fn number_connections(&mut self, first: u64, step: u64) {
        (self.next_connection, self.connection_step) = (first, step);
    }

    /// Takes one input; the machine then takes the replies and calls [`pump`](Self::pump).
    pub(super) fn handle(&mut self, now: Instant, input: ClientInput) {
        match input {
            ClientInput::Connected { connection } => {
                let peer = self.by_connection.get(&connection).copied();
                if let Some(peer) = peer
                    && let Some(channel) = self.channels.get_mut(&peer)
                    && channel.is_connecting()
                {
                    channel.connected(connection);
                    // Version 5 adds only fields that this client does not set, and costs a round trip with an older broker.
                    self.negotiate(now, peer, 4);
                }
            }
            ClientInput::ConnectFailed { connection }
            | ClientInput::Disconnected { connection } => {
                if let Some(peer) = self.by_connection.remove(&connection) {
                    self.lose(now, peer, Loss::Disconnected);
                }
            }
            ClientInput::Frame { connection, bytes } => {
                if let Some(peer) = self.by_connection.get(&connection).copied() {
                    self.on_frame(now, peer, bytes);
                }
            }
            ClientInput::Timeout => self.expire(now),
        }
    }

    /// Closes timed-out connections. Runs only on a timeout input: after any other input, responses may still be queued.
    fn expire(&mut self, now: Instant) {
        let late = |channel: &BrokerChannel<Tag<T>>| channel.expires().is_some_and(|at| at <= now);
        let late: Vec<Peer> = self
            .channels
            .iter()
            .filter(|(_, channel)| late(channel))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in late {
            self.close(now, peer, Loss::TimedOut);
        }
    }

    /// Keeps metadata fresh.
    pub(super) fn pump(&mut self, now: Instant) {
        self.refresh_metadata(now);
    }

    pub(super) fn poll_reply(&mut self) -> Option<Reply<T>> {
        self.replies.pop_front()
    }

    pub(super) fn poll_output<E>(&mut self) -> Option<ClientOutput<E>> {
        Some(match self.outputs.pop_front()? {
            SocketAction::Connect(connection, to) => ClientOutput::Connect { connection, to },
            SocketAction::Send(connection, frame) => ClientOutput::Send { connection, frame },
            SocketAction::Close(connection) => ClientOutput::Close { connection },
        })
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let hedge_delay = self.config.broker_patience_ms;
        let channels = self.channels.values();
        let channels = channels.filter_map(|channel| channel.wakes(now, hedge_delay));
        let refreshes = self.refresh.due().into_iter().chain(self.stall_check_at());
        channels.chain(refreshes.filter(|at| *at > now)).min()
    }

    /// Returns whether requests can be sent to a broker; starts to connect if not.
    ///
    /// A dead broker cannot redirect its clients, so metadata is refreshed for as long as a needed broker is unreachable.
    pub(super) fn ensure(&mut self, now: Instant, peer: Peer) -> bool {
        self.connect(now, peer);
        let channel = self.channels.get(&peer);
        if channel.is_none_or(|channel| channel.failures() > 0) {
            self.refresh.request();
        }
        channel.is_some_and(BrokerChannel::is_ready)
    }

    fn connect(&mut self, now: Instant, peer: Peer) {
        let Some(channel) = self.channels.get_mut(&peer) else {
            return;
        };
        if channel.may_connect(now) {
            self.next_connection += self.connection_step;
            let connection = ConnectionId(self.next_connection);
            let hedge_delay = self.config.connection_setup_timeout_ms;
            channel.begin(connection, now, now.plus_millis(hedge_delay));
            let address = channel.address.clone();
            self.by_connection.insert(connection, peer);
            self.outputs
                .push_back(SocketAction::Connect(connection, address));
        }
    }

    /// Returns whether a response is so overdue that other brokers should be tried.
    fn is_silent(&self, now: Instant, channel: &BrokerChannel<Tag<T>>) -> bool {
        let hedge_delay = self.config.broker_patience_ms;
        let since = channel.pending_since();
        since.is_some_and(|since| since.plus_millis(hedge_delay) <= now)
    }

    /// Returns whether a broker is worth waiting for: it is neither unresponsive nor unreachable.
    pub(super) fn is_responsive(&self, now: Instant, peer: Peer) -> bool {
        let channel = self.channels.get(&peer);
        channel.is_some_and(|channel| channel.failures() <= 1 && !self.is_silent(now, channel))
    }

    /// Returns the ready broker with the fewest requests in flight. If none is ready, starts connecting to one, and to another in
    /// parallel if that is slow.
    ///
    /// Unresponsive brokers and those in `tried` are a last resort.
    pub(super) fn any_peer(&mut self, now: Instant, tried: &BTreeSet<Peer>) -> Option<Peer> {
        let channels = self.channels.range(..Peer::Coordinator);
        let ready = channels.clone().filter(|(_, channel)| channel.is_ready());
        let ranked = ready.map(|(peer, channel)| {
            let is_silent = self.is_silent(now, channel);
            (is_silent, tried.contains(peer), channel.in_flight(), *peer)
        });
        let best = ranked.min();
        if let Some((false, false, _, peer)) = best {
            return Some(peer);
        }
        if channels
            .clone()
            .any(|(_, channel)| channel.is_establishing() && !self.is_silent(now, channel))
        {
            return None;
        }
        // Fall back to the bootstrap list when no known broker responds.
        let known = |peer: &Peer| matches!(peer, Peer::Broker(_));
        let lost = self.channels.iter().all(|(peer, channel)| {
            !known(peer) || channel.failures() > 1 || self.is_silent(now, channel)
        });
        let choices: Vec<Peer> = channels
            .filter(|(peer, channel)| channel.may_connect(now) && (lost || known(peer)))
            .map(|(peer, _)| *peer)
            .collect();
        let draw = usize::try_from(self.rng.next_u32()).unwrap_or_default();
        let next = draw.checked_rem(choices.len());
        match next.and_then(|at| choices.get(at).copied()) {
            Some(peer) => {
                self.connect(now, peer);
                None
            }
            None => best.map(|(.., peer)| peer),
        }
    }

    pub(super) fn in_flight(&self, peer: Peer) -> usize {
        self.channels.get(&peer).map_or(0, BrokerChannel::in_flight)
    }

    /// Returns the highest version up to `cap` that a ready broker and this client speak.
    pub(super) fn version(&self, peer: Peer, api: ApiKey, cap: i16) -> Option<i16> {
        self.channels.get(&peer)?.version(api, cap)
    }

    /// Sends a request; [`poll_reply`](Self::poll_reply) reports its outcome.
    pub(super) fn send<R: ClientRequest>(
        &mut self,
        now: Instant,
        peer: Peer,
        version: i16,
        request: &R,
        tag: T,
    ) -> Result<(), EncodeError> {
        self.transmit(now, peer, version, request, Tag::Caller(tag))
    }

    /// Allows `peer` to hold the request that was just sent for `held_ms` before the request timeout starts.
    pub(super) fn allow_hold(&mut self, peer: Peer, held_ms: u64) {
        if let Some(channel) = self.channels.get_mut(&peer) {
            channel.allow_hold(held_ms);
        }
    }

    /// Sends a Produce with acks=0, which has no response. Returns whether it was passed to the driver.
    pub(super) fn send_without_response<R: ClientRequest>(
        &mut self,
        peer: Peer,
        version: i16,
        request: &R,
    ) -> Result<bool, EncodeError> {
        let id = self.correlation_id();
        let frame = encode_request(version, id, &self.config.client_id, request)?;
        let connection = self.channels.get(&peer).and_then(BrokerChannel::connection);
        if let Some(connection) = connection {
            self.outputs
                .push_back(SocketAction::Send(connection, frame));
        }
        Ok(connection.is_some())
    }

    /// Decodes a response, and closes the connection if it is malformed.
    pub(super) fn decode<R: ClientRequest>(
        &mut self,
        now: Instant,
        peer: Peer,
        version: i16,
        frame: &Bytes,
    ) -> Option<R::Response> {
        match decode_response::<R>(version, frame) {
            Ok((_, response)) => Some(response),
            Err(_) => {
                self.close(now, peer, Loss::Malformed);
                None
            }
        }
    }

    /// Applies a leader hint, and refreshes metadata if the hint is insufficient.
    pub(super) fn hint_leader(&mut self, partition: &TopicPartition, leader: i32, epoch: i32) {
        let leader = NodeId(leader);
        let known = self.cluster.brokers.contains_key(&leader);
        if !known || !self.cluster.update_leader(partition, leader, Epoch(epoch)) {
            self.refresh.request();
        }
    }

    pub(super) fn transmit<R: ClientRequest>(
        &mut self,
        now: Instant,
        peer: Peer,
        version: i16,
        request: &R,
        tag: Tag<T>,
    ) -> Result<(), EncodeError> {
        let correlation_id = self.correlation_id();
        let frame = encode_request(version, correlation_id, &self.config.client_id, request)?;
        self.enqueue(now, peer, (R::API, version, correlation_id), frame, tag);
        Ok(())
    }

    pub(super) fn enqueue(
        &mut self,
        now: Instant,
        peer: Peer,
        header: (ApiKey, i16, i32),
        frame: Bytes,
        tag: Tag<T>,
    ) {
        let (api, version, correlation_id) = header;
        let deadline = now.plus_millis(self.config.request_timeout_ms);
        let request = InFlight {
            correlation_id,
            api,
            version,
            sent: now,
            held_ms: 0,
            deadline,
            tag,
        };
        let channel = self.channels.get_mut(&peer);
        match channel.and_then(|channel| Some((channel.connection()?, channel))) {
            Some((connection, channel)) => {
                channel.sent(request);
                self.outputs
                    .push_back(SocketAction::Send(connection, frame));
            }
            None => self.end_lost(now, peer, request.tag, Loss::NotSent),
        }
    }

    /// Closes a connection and fails its in-flight requests.
    pub(super) fn close(&mut self, now: Instant, peer: Peer, loss: Loss) {
        let connection = self.channels.get(&peer).and_then(BrokerChannel::connection);
        if let Some(connection) = connection {
            self.by_connection.remove(&connection);
            self.outputs.push_back(SocketAction::Close(connection));
        }
        self.lose(now, peer, loss);
    }

    /// Reassigns a bootstrap connection to the broker that has its address.
    pub(super) fn rename(&mut self, from: Peer, to: Peer) {
        let Some(channel) = self.channels.remove(&from) else {
            return;
        };
        self.channels
            .insert(from, BrokerChannel::new(channel.address.clone()));
        if let Some(connection) = channel.connection() {
            self.by_connection.insert(connection, to);
        }
        self.channels.insert(to, channel);
    }

    fn lose(&mut self, now: Instant, peer: Peer, loss: Loss) {
        let backoff = Backoff {
            first_ms: self.config.reconnect_backoff_ms,
            max_ms: self.config.reconnect_backoff_max_ms,
        };
        let Some(channel) = self.channels.get_mut(&peer) else {
            return;
        };
        let lost = channel.down();
        let wait = backoff.wait_ms(channel.failures(), &mut self.rng);
        channel.retry_at(now.plus_millis(wait));
        for request in lost {
            self.end_lost(now, peer, request.tag, loss);
        }
    }

    fn end_lost(&mut self, now: Instant, peer: Peer, tag: Tag<T>, loss: Loss) {
        match tag {
            Tag::Negotiate => {}
            Tag::Metadata(refresh_id) => self.metadata_lost(now, peer, refresh_id),
            Tag::Caller(tag) => self.replies.push_back(Reply::Lost { tag, loss }),
        }
    }

    fn on_frame(&mut self, now: Instant, peer: Peer, frame: Bytes) {
        let Some(channel) = self.channels.get_mut(&peer) else {
            return;
        };
        let id = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
        let expected = channel.oldest().is_some_and(|oldest| {
            let max = match oldest.api {
                ApiKey::Fetch => self.config.response_bytes_max,
                _ => ClientConfig::CONTROL_BYTES_MAX,
            };
            id == Some(oldest.correlation_id) && frame.len() <= max
        });
        let request = if expected {
            channel.complete_request()
        } else {
            None
        };
        let Some(request) = request else {
            self.close(now, peer, Loss::Malformed);
            return;
        };
        match request.tag {
            Tag::Negotiate => self.on_versions(now, peer, request.version, &frame),
            Tag::Metadata(refresh_id) => {
                self.on_metadata(now, peer, refresh_id, request.version, &frame);
            }
            Tag::Caller(tag) => self.replies.push_back(Reply::Response {
                peer,
                tag,
                version: request.version,
                frame,
            }),
        }
    }

    pub(super) const fn correlation_id(&mut self) -> i32 {
        let id = self.next_correlation;
        self.next_correlation = id.wrapping_add(1) & i32::MAX;
        id
    }
}
