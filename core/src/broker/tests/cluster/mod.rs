//! Tests a cluster of brokers on in-memory disks, over a network that only delays.

mod basics;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{
    single::{Disk, counted_turn, poll_local_effect, produce_request},
    *,
};
use crate::{
    ids::{ConnectionId, NodeId, Uuid},
    planted::PlantedSet,
    protocol::{
        self, ClientRequest, decode_response, encode_request,
        messages::{CreateTopicsResponseData, MetadataRequestData, MetadataResponseData},
    },
    storage::{Completion, Frame},
    test_requests::{creatable_topic, create_topics_request, metadata_topic},
    time::Timestamp,
};

pub(super) const CLIENT: ConnectionId = ConnectionId(1);
/// The connection on which a test sends Raft requests.
pub(super) const REPLICA: ConnectionId = ConnectionId(2);

pub(super) struct TestNode {
    pub(super) broker: Option<Broker>,
    pub(super) disk: Disk,
    pub(super) events: Vec<Event>,
    pub(super) responses: VecDeque<Bytes>,
    /// Its process does not run before then.
    pub(super) frozen_until: Instant,
    /// The extra delay of its packets, in each direction.
    pub(super) delay_ms: u64,
    /// The remote node of each connection, and that node's id for it.
    links: BTreeMap<ConnectionId, (usize, ConnectionId)>,
    next_accepted: u64,
    incarnation: u8,
}

impl TestNode {
    fn deadline(&self) -> Option<Instant> {
        Some(self.broker.as_ref()?.deadline()?.max(self.frozen_until))
    }
}

/// An input in transit to a node.
struct Packet {
    at: Instant,
    to: usize,
    incarnation: u8,
    input: Call,
}

/// A frame for a host outside the cluster, or for a connection that has ended.
pub(super) struct Outgoing {
    pub(super) node: usize,
    pub(super) connection: ConnectionId,
    pub(super) bytes: Bytes,
}

pub(super) struct Net {
    /// With their indexes, the names of the nodes' hosts. Any other host accepts connections, and its frames are `outgoing`.
    pub(super) host: &'static str,
    pub(super) outgoing: Vec<Outgoing>,
    /// Gives another cluster other ids.
    pub(super) seed: u8,
    pub(super) nodes: Vec<TestNode>,
    parcels: Vec<Packet>,
    pub(super) now: Now,
    correlation_id: i32,
    pub(super) properties: BTreeMap<String, String>,
    /// By node, from its next start on.
    pub(super) racks: &'static [&'static str],
    /// The first nodes are the voters and no brokers; with 0, every node is both.
    pub(super) dedicated_controllers: usize,
    pub(super) planted: PlantedSet,
    /// The most work that one input has caused on any node.
    pub(super) longest_turn: usize,
}

/// The one host outside the cluster that accepts no connection.
pub(super) const REFUSING_HOST: &str = "refusing";
const DELAY_MS: u64 = 1;
/// More turns than this at one instant mean a livelock.
const TURNS_MAX: usize = 10_000;

fn node_id(at: usize) -> NodeId {
    NodeId(i32::try_from(at).unwrap() + 1)
}

impl Net {
    pub(super) fn new(count: usize) -> Self {
        Self::configured(count, &[])
    }

    pub(super) fn configured(count: usize, overrides: &[(&str, &str)]) -> Self {
        let mut net = Self::unstarted(count, overrides);
        for at in 0..count {
            net.start(at);
        }
        net
    }

    pub(super) fn unstarted(count: usize, overrides: &[(&str, &str)]) -> Self {
        let seated = || TestNode {
            broker: None,
            disk: Disk::default(),
            events: Vec::new(),
            responses: VecDeque::new(),
            frozen_until: Instant::ORIGIN,
            delay_ms: 0,
            links: BTreeMap::new(),
            next_accepted: 10,
            incarnation: 0,
        };
        let properties = [
            ("default.replication.factor", "3"),
            ("min.insync.replicas", "2"),
        ];
        let own = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
        Self {
            host: "node",
            outgoing: Vec::new(),
            seed: 0,
            nodes: (0..count).map(|_| seated()).collect(),
            parcels: Vec::new(),
            now: Now {
                instant: Instant::ORIGIN,
                wall: Timestamp::from_millis(1_700_000_000_000),
            },
            correlation_id: 0,
            racks: &[],
            dedicated_controllers: 0,
            planted: PlantedSet::NONE,
            longest_turn: 0,
            properties: properties.iter().chain(overrides).map(own).collect(),
        }
    }

    pub(super) fn start(&mut self, at: usize) {
        let listener = |name: &str, advertised_port, kind| Listener {
            name: name.into(),
            advertised_host: format!("{}-{at}", self.host),
            advertised_port,
            kind,
        };
        let voter = |at| Voter {
            node_id: node_id(at),
            host: format!("{}-{at}", self.host),
            port: 9093,
        };
        let mut config = BrokerConfig {
            node_id: node_id(at),
            listeners: vec![
                listener("PLAINTEXT", 9092, protocol::Listener::Broker),
                listener("CONTROLLER", 9093, protocol::Listener::Controller),
            ],
            voters: (0..self.nodes.len()).map(voter).collect(),
            rack: (self.racks.get(at)).map(|it| (*it).to_owned()),
            log_dirs: 1,
            properties: self.properties.clone(),
            planted: self.planted,
        };
        if self.dedicated_controllers > 0 {
            config.voters.truncate(self.dedicated_controllers);
            (config.listeners).remove(usize::from(at >= self.dedicated_controllers));
        }
        let listeners = (0..).take(config.listeners.len());
        let node = &mut self.nodes[at];
        node.incarnation += 1;
        let seed = self.seed + u8::try_from(at).unwrap() * 16 + node.incarnation;
        let identity = Identity {
            incarnation: Uuid::from_random([seed; 16]),
            seed: [seed; 32],
        };
        node.disk.kill();
        node.broker = Some(Broker::new(config, identity, self.now));
        self.drain(at);
        for (connection, listener) in [CLIENT, REPLICA].into_iter().zip(listeners) {
            let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5000));
            let connected = Call::Connected {
                connection,
                peer,
                listener,
            };
            self.feed(at, connected);
        }
    }

    /// Closes no connection, so the node stays in the ISR until its session expires.
    pub(super) fn power_off(&mut self, at: usize) {
        for (other, connection) in std::mem::take(&mut self.nodes[at].links).into_values() {
            self.nodes[other].links.remove(&connection);
        }
        self.kill(at);
    }

    pub(super) fn kill(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.broker = None;
        node.incarnation += 1;
        for (other, connection) in std::mem::take(&mut node.links).into_values() {
            self.nodes[other].links.remove(&connection);
            self.send(other, Call::Closed { connection });
        }
    }

    fn send(&mut self, to: usize, input: Call) {
        self.parcels.push(Packet {
            at: self.now.instant.plus_millis(DELAY_MS),
            to,
            incarnation: self.nodes[to].incarnation,
            input,
        });
    }

    pub(super) fn feed(&mut self, at: usize, input: Call) {
        if let Some(broker) = &mut self.nodes[at].broker {
            self.longest_turn = counted_turn(broker, self.now, input).max(self.longest_turn);
            self.drain(at);
        }
    }

    pub(super) fn drain(&mut self, at: usize) {
        let mut sent = VecDeque::new();
        loop {
            let mut done = Vec::new();
            while let Some(output) = self.nodes[at].broker.as_mut().and_then(poll_local_effect) {
                match output {
                    Effect::Storage(op) => {
                        let result = self.nodes[at].disk.run(op.op);
                        done.push(Completion { id: op.id, result });
                    }
                    Effect::Send { connection, frame } => {
                        self.carry(at, connection, frame);
                        sent.push_back(connection);
                    }
                    Effect::Event(event) => self.nodes[at].events.push(event),
                    Effect::Stopped => self.nodes[at].broker = None,
                    Effect::Dial {
                        connection,
                        host,
                        port,
                        ..
                    } => self.dial(at, connection, &host, port),
                    Effect::Close { connection } => self.hang_up(at, connection),
                    Effect::PauseReading { .. }
                    | Effect::ResumeReading { .. }
                    | Effect::LimitConnections { .. } => {}
                    other => panic!("no test expects {other:?}"),
                }
            }
            let input = if !done.is_empty() {
                Call::StorageMany(done)
            } else if let Some(connection) = sent.pop_front() {
                Call::Sent { connection }
            } else {
                return;
            };
            if let Some(broker) = &mut self.nodes[at].broker {
                self.longest_turn = counted_turn(broker, self.now, input).max(self.longest_turn);
            }
        }
    }

    fn dial(&mut self, from: usize, connection: ConnectionId, host: &str, port: u16) {
        let is_host = |at: &usize| format!("{}-{at}", self.host) == host;
        let Some(to) = (0..self.nodes.len()).find(is_host) else {
            return match host == REFUSING_HOST {
                true => self.send(from, Call::Closed { connection }),
                false => self.send(from, Call::Dialled { connection }),
            };
        };
        if self.nodes[to].broker.is_none() {
            return self.send(from, Call::Closed { connection });
        }
        let other = &mut self.nodes[to];
        other.next_accepted += 1;
        let accepted = ConnectionId(other.next_accepted);
        other.links.insert(accepted, (from, connection));
        self.nodes[from].links.insert(connection, (to, accepted));
        let connected = Call::Connected {
            connection: accepted,
            peer: std::net::SocketAddr::from(([127, 0, 0, 1], 6000)),
            listener: u16::from(port == 9093 && self.dedicated_controllers == 0),
        };
        self.send(to, connected);
        self.send(from, Call::Dialled { connection });
    }

    fn hang_up(&mut self, at: usize, connection: ConnectionId) {
        if let Some((other, theirs)) = self.nodes[at].links.remove(&connection) {
            self.nodes[other].links.remove(&theirs);
            self.send(other, Call::Closed { connection: theirs });
        }
    }

    fn carry(&mut self, at: usize, connection: ConnectionId, frame: Frame) {
        let bytes = self.nodes[at].disk.bytes(frame).slice(4..);
        if [CLIENT, REPLICA].contains(&connection) {
            self.nodes[at].responses.push_back(bytes);
        } else if let Some((other, theirs)) = self.nodes[at].links.get(&connection).copied() {
            let connection = theirs;
            self.send(other, Call::Frame { connection, bytes });
            let packet = self.parcels.last_mut().unwrap();
            packet.at =
                (packet.at).plus_millis(self.nodes[at].delay_ms + self.nodes[other].delay_ms);
        } else {
            let node = at;
            self.outgoing.push(Outgoing {
                node,
                connection,
                bytes,
            });
        }
    }

    /// Runs until `done`, for at most `millis`; returns whether it got there.
    pub(super) fn run(&mut self, millis: u64, mut done: impl FnMut(&Self) -> bool) -> bool {
        let end = self.now.instant.plus_millis(millis);
        let (mut since, mut turns) = (self.now.instant, 0);
        // Only a node that is fed changes, and unoptimised code is slow to compute a deadline.
        let mut deadlines = Vec::from_iter(self.nodes.iter().map(TestNode::deadline));
        loop {
            turns = if since == self.now.instant {
                turns + 1
            } else {
                0
            };
            since = self.now.instant;
            assert!(
                turns < TURNS_MAX,
                "time stands still: {:#?}",
                self.deadlines()
            );
            if done(self) {
                return true;
            }
            let packet = self.parcels.iter().map(|packet| self.arrival(packet)).min();
            let due = deadlines.iter().flatten().min().copied();
            let next = packet.into_iter().chain(due).min().unwrap_or(end).min(end);
            if next > self.now.instant {
                let passed = next.since(self.now.instant).as_millis();
                self.now.instant = next;
                let wall = self.now.wall.as_millis() + i64::try_from(passed).unwrap();
                self.now.wall = Timestamp::from_millis(wall);
            }
            if self.now.instant >= end {
                return done(self);
            }
            if let Some(at) = self
                .parcels
                .iter()
                .position(|packet| self.arrival(packet) <= self.now.instant)
            {
                let packet = self.parcels.remove(at);
                if self.nodes[packet.to].incarnation == packet.incarnation {
                    self.feed(packet.to, packet.input);
                    deadlines[packet.to] = self.nodes[packet.to].deadline();
                }
                continue;
            }
            for (at, deadline) in deadlines.iter_mut().enumerate() {
                if deadline.is_some_and(|deadline| deadline <= self.now.instant) {
                    self.feed(at, Call::Timeout);
                    *deadline = self.nodes[at].deadline();
                }
            }
        }
    }

    fn arrival(&self, packet: &Packet) -> Instant {
        packet.at.max(self.nodes[packet.to].frozen_until)
    }

    /// Returns each broker's deadlines, by component.
    fn deadlines(&self) -> Vec<[(&'static str, Option<Instant>); 4]> {
        let brokers = self.nodes.iter().filter_map(|node| node.broker.as_ref());
        let of = |broker: &Broker| {
            let cluster = broker.cluster.as_ref();
            [
                ("replicas", broker.replicas.deadline()),
                ("frontend", broker.frontend.deadline()),
                ("cluster", cluster.and_then(|cluster| cluster.deadline())),
                ("outbound", broker.outbound.deadline()),
            ]
        };
        brokers.map(of).collect()
    }

    pub(super) fn round_trip<R: ClientRequest>(
        &mut self,
        at: usize,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.round_trip_on(CLIENT, at, version, request)
    }

    pub(super) fn round_trip_on<R: ClientRequest>(
        &mut self,
        connection: ConnectionId,
        at: usize,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.correlation_id += 1;
        let frame = encode_request(version, self.correlation_id, "test", request).unwrap();
        self.nodes[at].responses.clear();
        self.feed(at, Call::request(connection, &frame));
        assert!(
            self.run(30_000, |net| !net.nodes[at].responses.is_empty()),
            "no response"
        );
        let response = self.nodes[at].responses.pop_front().unwrap();
        decode_response::<R>(version, &response).unwrap().1
    }

    fn is_ready(&self, at: usize) -> bool {
        self.nodes[at].events.contains(&Event::Ready)
    }

    pub(super) fn await_ready(&mut self) {
        let all = |net: &Self| (0..net.nodes.len()).all(|at| net.is_ready(at));
        let ready = self.run(30_000, all);
        let events: Vec<_> = self.nodes.iter().map(|node| node.events.clone()).collect();
        assert!(ready, "{events:#?}");
    }

    pub(super) fn create(&mut self, at: usize, topic: &str) -> CreateTopicsResponseData {
        let topic = creatable_topic(topic, 1, 3);
        let request = create_topics_request(vec![topic], 10_000);
        self.round_trip(at, 7, &request)
    }

    pub(super) fn describe(&mut self, at: usize, topic: &str) -> MetadataResponseData {
        let topic = metadata_topic(topic);
        let request = MetadataRequestData {
            topics: Some(vec![topic]),
            ..MetadataRequestData::default()
        };
        self.round_trip(at, 12, &request)
    }

    pub(super) fn leader(&mut self, at: usize, topic: &str) -> Option<usize> {
        let response = self.describe(at, topic);
        let partition = response.topics[0].partitions.first()?;
        usize::try_from(partition.leader_id - 1).ok()
    }

    /// Produces to the current leader, retrying as a client does.
    pub(super) fn produce(&mut self, via: usize, topic: &str, value: &str) -> i64 {
        for _ in 0..200 {
            if let Some(leader) = self.leader(via, topic)
                && self.nodes[leader].broker.is_some()
            {
                let response = self.round_trip(leader, 9, &produce_request(topic, -1, &[value]));
                let partition = &response.responses[0].partition_responses[0];
                if partition.error_code == 0 {
                    return partition.base_offset;
                }
            }
            self.run(100, |_| false);
        }
        panic!("{topic} takes no records");
    }
}
