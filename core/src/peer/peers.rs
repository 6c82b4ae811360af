//! Routes inter-node calls to their connections, and reconnects with backoff.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{
    Call, CallError, CallId, CallResult, Lane, LaneConfig, PeerConfig, PeerOutput,
    channel::{PeerChannel, Sent, State, Waiting},
};
use crate::{
    client::{Address, backoff::Backoff},
    ids::{ConnectionId, NodeId},
    protocol::encode_call,
    time::Instant,
};

type ChannelKey<L> = (NodeId, L);

/// This node's outbound connections to other nodes: one for each node and lane. `L` names the lanes.
#[derive(Debug)]
pub(crate) struct Peers<L = Lane> {
    client_id: String,
    lanes: Vec<(L, LaneConfig)>,
    rng: ChaCha8Rng,
    channels: BTreeMap<ChannelKey<L>, PeerChannel>,
    by_connection: BTreeMap<ConnectionId, ChannelKey<L>>,
    next_connection: u64,
    next_correlation: i32,
    outputs: VecDeque<PeerOutput>,
    results: VecDeque<CallResult>,
}

impl Peers {
    /// Starts with no known nodes; `seed` drives the backoff jitter.
    ///
    /// Connections are numbered from `first_connection` on, with [`ConnectionId::dialled`].
    #[must_use]
    pub(crate) fn new(config: PeerConfig, seed: u64, first_connection: u64) -> Self {
        let lanes = Lane::ALL.map(|lane| (lane, *config.lane(lane)));
        Self::with_lanes(config.client_id, lanes.into(), seed, first_connection)
    }
}

impl<L: Copy + Ord> Peers<L> {
    /// Like [`Peers::new`], with every lane and its settings.
    pub(crate) fn with_lanes(
        client_id: String,
        lanes: Vec<(L, LaneConfig)>,
        seed: u64,
        first_connection: u64,
    ) -> Self {
        Self {
            client_id,
            lanes,
            rng: ChaCha8Rng::seed_from_u64(seed),
            channels: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            next_connection: first_connection,
            next_correlation: 0,
            outputs: VecDeque::new(),
            results: VecDeque::new(),
        }
    }

    /// Sets or clears a node's address on a lane.
    ///
    /// A change closes the existing connection and fails its calls.
    pub(crate) fn set_address(
        &mut self,
        now: Instant,
        node: NodeId,
        lane: L,
        address: Option<Address>,
    ) {
        let key = (node, lane);
        let known = self.channels.get(&key).map(|channel| &channel.address);
        if known == address.as_ref() {
            return;
        }
        self.close(now, key, None);
        self.channels.remove(&key);
        if let Some(address) = address {
            self.channels.insert(key, PeerChannel::new(address));
        }
    }

    /// Removes a node's addresses on all lanes.
    #[cfg(test)]
    pub(crate) fn forget(&mut self, now: Instant, node: NodeId) {
        for at in 0..self.lanes.len() {
            self.set_address(now, node, self.lanes[at].0, None);
        }
    }

    /// Submits a request; [`Self::poll_result`] returns its result exactly once.
    pub(crate) fn call(&mut self, now: Instant, node: NodeId, lane: L, id: CallId, call: Call) {
        let key = (node, lane);
        let limits = self.limits(lane);
        let rejection = match self.channels.get(&key).map(PeerChannel::waiting) {
            None => Some(CallError::NoAddress),
            Some((calls, bytes)) => {
                let is_full = calls >= limits.waiting_max
                    || bytes.saturating_add(call.body.len()) > limits.waiting_bytes_max;
                is_full.then_some(CallError::Overloaded)
            }
        };
        if let Some(error) = rejection {
            self.end(key, id, Err(error));
            return;
        }
        let deadline = now.plus_millis(call.timeout_ms);
        if let Some(channel) = self.channels.get_mut(&key) {
            channel.wait(Waiting { id, call, deadline });
        }
        self.advance(now, key);
    }

    /// Handles an established connection.
    pub(crate) fn on_dialled(&mut self, now: Instant, connection: ConnectionId) {
        let Some(key) = self.by_connection.get(&connection).copied() else {
            return;
        };
        if let Some(channel) = self.channels.get_mut(&key)
            && matches!(channel.state, State::Dialling { .. })
        {
            channel.state = State::Up { connection };
            self.advance(now, key);
        }
    }

    /// Handles a received frame, without its length prefix.
    pub(crate) fn on_frame(&mut self, now: Instant, connection: ConnectionId, frame: &Bytes) {
        let Some(key) = self.by_connection.get(&connection).copied() else {
            return;
        };
        let completed = self
            .channels
            .get_mut(&key)
            .and_then(|channel| channel.complete_call(frame));
        match completed {
            Some((id, body)) => {
                self.end(key, id, Ok(body));
                self.advance(now, key);
            }
            None => self.close(now, key, Some(CallError::Malformed)),
        }
    }

    /// Handles a disconnect or a failed connection attempt.
    pub(crate) fn on_closed(&mut self, now: Instant, connection: ConnectionId) {
        if let Some(key) = self.by_connection.remove(&connection) {
            self.lose(now, key, None);
        }
    }

    /// Fails timed-out calls, and reconnects channels whose backoff has passed.
    pub(crate) fn on_timeout(&mut self, now: Instant) {
        let due =
            |channel: &PeerChannel| channel.deadline().is_some_and(|deadline| deadline <= now);
        let ways: Vec<ChannelKey<L>> = self
            .channels
            .iter()
            .filter(|(_, channel)| due(channel))
            .map(|(key, _)| *key)
            .collect();
        for key in ways {
            let Some(channel) = self.channels.get_mut(&key) else {
                continue;
            };
            if channel.is_stuck(now) {
                self.close(now, key, None);
                continue;
            }
            for id in channel.overdue(now) {
                self.end(key, id, Err(CallError::TimedOut));
            }
            self.advance(now, key);
        }
    }

    /// Returns when [`Self::on_timeout`] is next due.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.channels
            .values()
            .filter_map(PeerChannel::deadline)
            .min()
    }

    /// Returns the next action for the driver.
    pub(crate) fn poll_output(&mut self) -> Option<PeerOutput> {
        self.outputs.pop_front()
    }

    /// Returns whether an output or a completed call waits to be taken.
    pub(crate) fn has_work(&self) -> bool {
        !self.outputs.is_empty() || !self.results.is_empty()
    }

    /// Returns the next completed call.
    pub(crate) fn poll_result(&mut self) -> Option<CallResult> {
        self.results.pop_front()
    }

    /// Returns whether a lane to a node is connected.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_up(&self, node: NodeId, lane: L) -> bool {
        let channel = self.channels.get(&(node, lane));
        channel.is_some_and(|channel| matches!(channel.state, State::Up { .. }))
    }

    /// Returns the number of queued and in-flight calls to a node on a lane.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn pending(&self, node: NodeId, lane: L) -> usize {
        self.channels
            .get(&(node, lane))
            .map_or(0, |channel| channel.in_flight() + channel.waiting().0)
    }

    /// Returns whether a connection is one of these channels.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn owns(&self, connection: ConnectionId) -> bool {
        self.by_connection.contains_key(&connection)
    }

    pub(crate) fn key(&self, connection: ConnectionId) -> Option<ChannelKey<L>> {
        self.by_connection.get(&connection).copied()
    }

    fn limits(&self, lane: L) -> LaneConfig {
        let found = self.lanes.iter().find(|(other, _)| *other == lane);
        found.expect("every lane has settings").1
    }

    /// Connects, or sends queued calls.
    fn advance(&mut self, now: Instant, key: ChannelKey<L>) {
        let limits = self.limits(key.1);
        let Some(channel) = self.channels.get_mut(&key) else {
            return;
        };
        if channel.wants_dial(now) {
            let connection = ConnectionId::dialled(self.next_connection);
            self.next_connection = self.next_connection.saturating_add(1);
            channel.state = State::Dialling {
                connection,
                deadline: now.plus_millis(limits.setup_timeout_ms),
            };
            self.by_connection.insert(connection, key);
            self.outputs.push_back(PeerOutput::Dial {
                connection,
                host: channel.address.host.to_string(),
                port: channel.address.port,
                frame_bytes_max: limits.response_bytes_max,
            });
        }
        while let Some(channel) = self.channels.get_mut(&key)
            && let Some(connection) = channel.connection()
            && let Some(waiting) = channel.next(limits.in_flight_max)
        {
            let Waiting { id, call, deadline } = waiting;
            let correlation_id = self.next_correlation;
            self.next_correlation = correlation_id.wrapping_add(1) & i32::MAX;
            let api = (call.api_key, call.version);
            match encode_call(api, correlation_id, &self.client_id, &call.body) {
                Ok(frame) => {
                    channel.sent(Sent {
                        id,
                        api,
                        correlation_id,
                        deadline,
                        response_bytes_max: call.response_bytes_max.min(limits.response_bytes_max),
                    });
                    self.outputs
                        .push_back(PeerOutput::Send { connection, frame });
                }
                Err(_) => self.end(key, id, Err(CallError::TooLong)),
            }
        }
    }

    /// Closes a connection; `oldest` is the error for its oldest call.
    fn close(&mut self, now: Instant, key: ChannelKey<L>, oldest: Option<CallError>) {
        let connection = self.channels.get(&key).and_then(PeerChannel::connection);
        if let Some(connection) = connection {
            self.by_connection.remove(&connection);
            self.outputs.push_back(PeerOutput::Close { connection });
        }
        self.lose(now, key, oldest);
    }

    /// Fails every call of a disconnected channel.
    fn lose(&mut self, now: Instant, key: ChannelKey<L>, oldest: Option<CallError>) {
        let limits = self.limits(key.1);
        let backoff = Backoff {
            first_ms: limits.backoff_ms,
            max_ms: limits.backoff_max_ms,
        };
        let Some(channel) = self.channels.get_mut(&key) else {
            return;
        };
        channel.failures = channel.failures.saturating_add(1);
        let wait = backoff.wait_ms(channel.failures, &mut self.rng);
        channel.state = State::Down {
            retry_at: now.plus_millis(wait),
        };
        for (id, error) in channel.down(now, oldest) {
            self.end(key, id, Err(error));
        }
    }

    fn end(&mut self, (node, _): ChannelKey<L>, id: CallId, outcome: Result<Bytes, CallError>) {
        self.results.push_back(CallResult { id, node, outcome });
    }
}
