//! A broker's client of another cluster. Every connection must show the expected cluster id before it carries a request.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    ClientConfig, ClientInput, ClientOutput, Cluster,
    network::{Loss, Network, Peer},
};
pub use super::{
    group_requests::{coordinator, fetch_offsets},
    negotiate::request as api_versions,
};
use crate::{
    id_ranges::{SOURCE_CLIENT_BITS, SOURCE_CONNECTIONS},
    ids::{ConnectionId, NodeId, TopicName, TopicPartition},
    protocol::{ApiKey, ClientRequest, decode_response, messages::MetadataRequestData},
    time::Instant,
};

const BROKERS_MAX: usize = 1_000;
const REJECTED_MS: u64 = 500;
const ERROR_CHARS_MAX: usize = 300;

/// Returns whether a connection leads to the source of a cluster link.
#[must_use]
pub const fn is_source(connection: ConnectionId) -> bool {
    connection.is_dialled() && connection.0 & SOURCE_CONNECTIONS != 0
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Ready(ConnectionId),
    Connecting,
    Down,
}

/// An undecoded response.
#[derive(Debug)]
pub struct SourceResponse {
    pub version: i16,
    pub frame: Bytes,
}

impl SourceResponse {
    pub fn decode<R: ClientRequest>(&self) -> Option<R::Response> {
        Some(decode_response::<R>(self.version, &self.frame).ok()?.1)
    }
}

#[derive(Debug)]
pub struct SourceClient {
    /// The request that checks a connection has no ticket.
    network: Network<Option<u64>>,
    first: ConnectionId,
    /// Without a pinned id, the first one that the source shows.
    cluster_id: Option<String>,
    checked: BTreeMap<Peer, ConnectionId>,
    last_ticket: u64,
    is_foreign: bool,
    error: Option<String>,
}

impl SourceClient {
    /// `serial` must differ between the clients of one broker.
    pub fn new(mut config: ClientConfig, serial: u64, cluster_id: Option<String>) -> Self {
        config.allow_auto_create_topics = false;
        let mut network = Network::new(config);
        let first = ConnectionId::dialled(SOURCE_CONNECTIONS | serial << SOURCE_CLIENT_BITS);
        network.number_connections(first.0, 1);
        Self {
            network,
            first,
            cluster_id,
            checked: BTreeMap::new(),
            last_ticket: 0,
            is_foreign: false,
            error: None,
        }
    }

    pub fn handle(&mut self, now: Instant, input: ClientInput) {
        self.network.handle(now, input);
        let cluster = &self.network.cluster;
        if cluster.brokers.len() > BROKERS_MAX {
            self.start_over(now, &format!("it has more than {BROKERS_MAX} brokers"));
        } else if !cluster.brokers.is_empty() {
            self.check(now, &cluster.cluster_id.clone().unwrap_or_default());
        }
    }

    fn check(&mut self, now: Instant, found: &str) -> bool {
        let expected = self.cluster_id.get_or_insert_with(|| found.to_owned());
        self.is_foreign = expected != found;
        if self.is_foreign {
            let error = format!("its cluster id is {found}, not {expected}");
            self.start_over(now, &error);
        }
        !self.is_foreign
    }

    /// Forgets all that the source has said, and returns to the bootstrap servers.
    fn start_over(&mut self, now: Instant, error: &str) {
        self.set_error(error);
        self.close(now);
        self.network.cluster = Cluster::default();
        self.network.channels.retain(|peer, channel| {
            channel.retry_at(now.plus_millis(REJECTED_MS));
            matches!(peer, Peer::Bootstrap(_))
        });
        self.refresh();
    }

    pub fn close(&mut self, now: Instant) {
        for peer in Vec::from_iter(self.network.channels.keys().copied()) {
            self.network.close(now, peer, Loss::Disconnected);
        }
    }

    pub fn set_error(&mut self, error: &str) {
        self.error = Some(error.chars().take(ERROR_CHARS_MAX).collect());
    }

    /// Connects to a broker and checks its cluster id, as far as needed.
    pub fn reach(&mut self, now: Instant, node: NodeId) -> Reach {
        let peer = Peer::Broker(node);
        let is_ready = self.network.ensure(now, peer);
        let Some(connection) = self
            .network
            .channels
            .get(&peer)
            .and_then(|it| it.connection())
        else {
            return Reach::Down;
        };
        if self.checked.get(&peer) == Some(&connection) {
            return Reach::Ready(connection);
        }
        if is_ready && self.network.in_flight(peer) == 0 {
            let request = |_| MetadataRequestData::default().with_topics(Some(Vec::new()));
            if self.network.request(now, peer, None, request).is_err() {
                return Reach::Down;
            }
        }
        Reach::Connecting
    }

    /// Sends a request to a ready broker, and returns its ticket; `None` if the broker is too old for it.
    pub fn send<R: ClientRequest>(
        &mut self,
        now: Instant,
        node: NodeId,
        version_max: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Option<u64> {
        self.last_ticket += 1;
        let ticket = Some(self.last_ticket);
        let sent = self
            .network
            .request_up_to(now, Peer::Broker(node), ticket, version_max, build);
        sent.inspect_err(|error| self.set_error(&error.to_string()))
            .ok()
            .and(ticket)
    }

    /// Returns the next request that has ended, with its response unless that was lost.
    pub fn poll_response(&mut self, now: Instant) -> Option<(u64, Option<SourceResponse>)> {
        loop {
            let (ticket, response) = self.network.poll_response()?;
            if let Some(ticket) = ticket {
                return Some((
                    ticket,
                    response.map(|it| SourceResponse {
                        version: it.version,
                        frame: it.frame,
                    }),
                ));
            }
            if let Ok(metadata) = self
                .network
                .read::<MetadataRequestData>(now, response.as_ref())
                && self.check(now, metadata.cluster_id.unwrap_or_default().as_str())
                && let Some(peer) = response.map(|it| it.peer)
                && let Some(connection) = self
                    .network
                    .channels
                    .get(&peer)
                    .and_then(|it| it.connection())
            {
                self.checked
                    .retain(|peer, _| self.network.channels.contains_key(peer));
                self.checked.insert(peer, connection);
                self.error = None;
            }
        }
    }

    pub fn pump(&mut self, now: Instant) {
        self.network.pump(now);
    }

    pub fn poll_output(&mut self) -> Option<ClientOutput<()>> {
        self.network.poll_output()
    }

    pub const fn refresh(&mut self) {
        self.network.refresh.request();
    }

    pub fn track(&mut self, topic: &TopicName) {
        self.network.refresh.want(topic);
    }

    pub fn untrack(&mut self, topic: &TopicName) {
        self.network.refresh.forget(topic);
    }

    /// Leaves a partition without a leader until the next Metadata response, even one with a lower epoch.
    pub fn forget_leader(&mut self, name: &TopicPartition) {
        let topic = self.network.cluster.topics.get_mut(&name.topic);
        if let Some(partition) = topic.and_then(|it| it.partitions.get_mut(&name.partition)) {
            (partition.leader, partition.leader_epoch.0) = (None, -1);
        }
        self.refresh();
    }

    pub const fn cluster(&self) -> &Cluster {
        &self.network.cluster
    }

    pub const fn refreshed_at(&self) -> Instant {
        self.network.refresh.updated_at
    }

    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Returns whether the last broker that responded belongs to another cluster.
    pub const fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    pub fn last_error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub fn error(&self) -> &str {
        self.error.as_deref().unwrap_or("no response")
    }

    pub fn supports(&self, node: NodeId, api: ApiKey) -> bool {
        self.network
            .version(Peer::Broker(node), api, i16::MAX)
            .is_some()
    }

    pub const fn owns(&self, connection: ConnectionId) -> bool {
        connection.0 >> SOURCE_CLIENT_BITS == self.first.0 >> SOURCE_CLIENT_BITS
    }

    pub const fn response_bytes_max(&self) -> usize {
        self.network.config.response_bytes_max
    }

    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        self.network.deadline(now)
    }
}
