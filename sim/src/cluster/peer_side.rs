//! Manages the connections that nodes open to each other.

use seedlog_core::{broker::Call, ids::ConnectionId};

use super::{Cluster, ClusterEvent};
use crate::{
    network::{End, LinkId, Packet, Side},
    node::Seat,
    scenario::CONTROL_PLANE,
};

impl Cluster {
    /// Connects to the node or the link source that listens on this address.
    pub(super) fn dial(
        &mut self,
        node: usize,
        connection: ConnectionId,
        (host, port): (&str, u16),
        frame_bytes_max: usize,
    ) {
        let now = self.engine.now();
        let Some((to, listener)) = self.who_listens(host, port) else {
            let delay = self.chance.magnitude(50_000..=2_000_000);
            let incarnation = self.hosts[node].incarnation;
            let unreachable = ClusterEvent::Unreachable {
                node,
                incarnation,
                connection,
            };
            self.engine.schedule_in(delay, unreachable);
            return;
        };
        let (link, knock) = self.network.dial(now, End::Node(node), to, listener);
        self.links_of_nodes.insert(link, connection);
        let dialled = &mut self.hosts[node].dialled;
        dialled.insert(connection, (link, frame_bytes_max));
        if let Some((at, arrival)) = knock {
            self.schedule_arrival(at, arrival);
        }
    }

    pub(super) fn unreachable(&mut self, node: usize, incarnation: u64, connection: ConnectionId) {
        if self.hosts[node].incarnation == incarnation {
            self.feed(node, Call::Closed { connection });
        }
    }

    /// Delivers a packet to the node that opened the connection.
    pub(super) fn deliver_dialled(&mut self, node: usize, link: LinkId, packet: Packet) {
        let Some(connection) = self.links_of_nodes.get(&link).copied() else {
            return;
        };
        match packet {
            Packet::Opened => self.feed(node, Call::Dialled { connection }),
            Packet::Frame(bytes, _) => {
                let dialled = self.hosts[node].dialled.get(&connection);
                if dialled.is_some_and(|(_, max)| bytes.len() > *max) {
                    self.hang_up(node, connection);
                    self.feed(node, Call::Closed { connection });
                } else {
                    self.deliver_response(node, link, bytes);
                }
            }
            Packet::Closed => {
                self.links_of_nodes.remove(&link);
                self.hosts[node].dialled.remove(&connection);
                self.feed(node, Call::Closed { connection });
            }
            Packet::Knock(_) => {}
        }
    }

    /// Closes an inbound or outbound connection.
    pub(super) fn hang_up(&mut self, node: usize, connection: ConnectionId) {
        let now = self.engine.now();
        let Some((link, side)) = self.link_of(node, connection) else {
            return;
        };
        if side == Side::Dialer {
            self.links_of_nodes.remove(&link);
            self.hosts[node].dialled.remove(&connection);
        }
        if let Some((at, arrival)) = self.network.close(now, link, side) {
            self.schedule_arrival(at, arrival);
        }
    }

    /// Returns a node's connection as the network knows it, and which side the node is on.
    pub(super) fn link_of(&self, node: usize, connection: ConnectionId) -> Option<(LinkId, Side)> {
        if !connection.is_dialled() {
            return Some((LinkId(connection.0), Side::Acceptor));
        }
        let (link, _) = self.hosts[node].dialled.get(&connection)?;
        Some((*link, Side::Dialer))
    }

    /// Drops a dead process's outbound connections.
    pub(super) fn forget_dialled(&mut self, node: usize) {
        for (link, _) in std::mem::take(&mut self.hosts[node].dialled).into_values() {
            self.links_of_nodes.remove(&link);
        }
    }

    fn who_listens(&self, host: &str, port: u16) -> Option<(End, u16)> {
        let node = self.hosts.iter().enumerate().find_map(|(node, seated)| {
            let mut listeners = seated.seat.config.listeners.iter();
            let number = listeners.position(|listener| {
                listener.advertised_host == host && listener.advertised_port == port
            })?;
            Some((
                End::Node(node),
                u16::try_from(number).ok()? + first_listener(&seated.seat),
            ))
        });
        node.or_else(|| self.source_listener(host, port))
    }
}

/// Returns the network's number for a node's first listener. A partition of the control plane must hit a dedicated controller too.
pub(super) fn first_listener(seat: &Seat) -> u16 {
    if seat.config.is_broker() {
        0
    } else {
        CONTROL_PLANE
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::node_id;
    use std::{cell::RefCell, collections::VecDeque, rc::Rc};

    use bytes::{BufMut as _, Bytes, BytesMut};
    use seedlog_core::{
        broker::{BrokerConfig, Call, Effect, Listener},
        event::Event,
        ids::NodeId,
        storage::Frame,
        time::{Instant, Now},
    };

    use super::*;
    use crate::{
        checker::{Checkers, Phase},
        cluster::Surroundings,
        history::PartitionTable,
        model::ReferenceModel,
        network::{Ends, NetworkPath},
        node::{Node, NodeFactory, Probe, Seat},
        plan::{Fault, LinkFault, Plan, PlannedFault, Trigger},
        random::Streams,
        trace::Trace,
    };

    /// The test nodes' observations, in order.
    #[derive(Debug, Default)]
    struct Seen {
        responses: u64,
        lost: u64,
        refused: u64,
    }

    /// A test node that sends numbered requests to its peer and responds to the peer's. It reconnects after each disconnect.
    #[derive(Debug)]
    struct Caller {
        outputs: VecDeque<Effect>,
        other: String,
        dials: u64,
        /// The current connection, whether it is established, and the last number sent.
        current: Option<(ConnectionId, bool, u64)>,
        again: Option<Instant>,
        response_bytes: usize,
        seen: Rc<RefCell<Seen>>,
    }

    impl Caller {
        fn dial(&mut self) {
            self.dials += 1;
            let connection = ConnectionId::dialled(self.dials);
            self.current = Some((connection, false, 0));
            self.outputs.push_back(Effect::Dial {
                connection,
                host: self.other.clone(),
                port: 9092,
                frame_bytes_max: RESPONSE_BYTES_MAX,
            });
        }

        fn send_request(&mut self) {
            let (connection, is_up, number) = self.current.as_mut().expect("there is a connection");
            assert!(*is_up, "nothing can be sent before it is there");
            *number += 1;
            let frame = Frame::Whole(frame(&number.to_be_bytes()));
            let connection = *connection;
            self.outputs.push_back(Effect::Send { connection, frame });
        }
    }

    impl Node for Caller {
        fn call(&mut self, now: Now, input: Call) {
            match input {
                Call::Dialled { connection } => {
                    let current = self.current.as_mut().expect("it was requested");
                    assert_eq!((current.0, current.1), (connection, false));
                    current.1 = true;
                    self.send_request();
                }
                Call::Frame { connection, bytes } if connection.is_dialled() => {
                    let (current, _, number) = self.current.expect("it was requested");
                    assert_eq!(connection, current, "nothing comes of an older connection");
                    assert_eq!(
                        &bytes[..8],
                        number.to_be_bytes(),
                        "responses keep their order"
                    );
                    self.seen.borrow_mut().responses += 1;
                    self.send_request();
                }
                Call::Frame { connection, bytes } => {
                    let mut response = bytes.to_vec();
                    response.resize(self.response_bytes.max(8), 0);
                    let frame = Frame::Whole(frame(&response));
                    self.outputs.push_back(Effect::Send { connection, frame });
                }
                Call::Closed { connection } if connection.is_dialled() => {
                    let (current, was_up, _) = self.current.take().expect("it was requested");
                    assert_eq!(connection, current, "each connection ends once");
                    let mut seen = self.seen.borrow_mut();
                    seen.lost += u64::from(was_up);
                    seen.refused += u64::from(!was_up);
                    self.again = Some(now.instant.plus_millis(5));
                }
                Call::Timeout if self.again.is_some_and(|at| at <= now.instant) => {
                    self.again = None;
                    self.dial();
                }
                _ => {}
            }
        }

        fn poll_effect(&mut self) -> Option<Effect> {
            self.outputs.pop_front()
        }

        fn deadline(&self) -> Option<Instant> {
            self.again
        }

        fn probe(&self, _: &mut Probe) {}

        fn state_hash(&self) -> u64 {
            self.dials
        }
    }

    const RESPONSE_BYTES_MAX: usize = 1000;

    fn frame(body: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_u32(u32::try_from(body.len()).expect("small"));
        frame.put_slice(body);
        frame.freeze()
    }

    fn name(node: i32) -> String {
        format!("node-{node}")
    }

    /// Two nodes that call each other; `elsewhere` overrides the first one's target.
    fn pair(
        seed: u64,
        elsewhere: Option<&str>,
        response_bytes: usize,
    ) -> (Cluster, Rc<RefCell<Seen>>) {
        let seen = Rc::new(RefCell::new(Seen::default()));
        let elsewhere = elsewhere.map(str::to_owned);
        let shared = Rc::clone(&seen);
        let factory = NodeFactory::new(move |seat, _, now| {
            let own = seat.id.0;
            let mut caller = Caller {
                outputs: VecDeque::from([Effect::Event(Event::Ready)]),
                other: elsewhere
                    .clone()
                    .filter(|_| own == 0)
                    .unwrap_or_else(|| name(1 - own)),
                dials: 0,
                current: None,
                again: None,
                response_bytes,
                seen: Rc::clone(&shared),
            };
            caller.call(now, Call::Timeout);
            caller.dial();
            Box::new(caller)
        });
        let seat = |node| Seat {
            id: NodeId(node),
            config: BrokerConfig {
                node_id: NodeId(node),
                listeners: vec![Listener {
                    name: "PLAINTEXT".to_owned(),
                    advertised_host: name(node),
                    advertised_port: 9092,
                    kind: seedlog_core::protocol::Listener::Broker,
                }],
                voters: Vec::new(),
                rack: None,
                log_dirs: 1,
                properties: std::collections::BTreeMap::default(),
                planted: seedlog_core::planted::PlantedSet::default(),
            },
            is_late: false,
        };
        let seats = vec![(seat(0), factory.clone()), (seat(1), factory)];
        let checkers = Checkers::new(
            ReferenceModel::new(PartitionTable::new(Vec::new()), &[]),
            Vec::new(),
        );
        let surroundings = Surroundings::default();
        let streams = Streams::new(seed);
        let cluster = Cluster::new(streams, seats, &surroundings, checkers, Trace::new(0));
        (cluster, seen)
    }

    fn run_ms(cluster: &mut Cluster, millis: u64) {
        let until = cluster.now().plus_millis(millis);
        cluster.run(until, |_| false);
    }

    #[test]
    fn peer_responses_arrive_in_order() {
        let (mut cluster, seen) = pair(1, None, 8);
        run_ms(&mut cluster, 1000);
        let seen = seen.borrow();
        assert!(seen.responses > 1000, "{seen:?}");
        assert_eq!((seen.lost, seen.refused), (0, 0));
    }

    #[test]
    fn connections_end_with_their_process_and_reconnect() {
        for seed in 0..20 {
            let (mut cluster, seen) = pair(seed, None, 8);
            let faults = (1..=8).map(|time| {
                let node = node_id(usize::try_from(time % 2).expect("small"));
                let fault = match time % 4 {
                    0 => Fault::Link {
                        node,
                        fault: LinkFault::Reset,
                    },
                    _ => Fault::Crash { node, down_ms: 40 },
                };
                PlannedFault {
                    when: Trigger::At(time * 100),
                    what: fault,
                }
            });
            let faults = faults.collect();
            let plan = Plan { faults };
            run_ms(&mut cluster, 20);
            cluster.enter(Phase::Safety);
            cluster.set_plan(plan);
            run_ms(&mut cluster, 1500);
            let before = seen.borrow().responses;
            assert!(seen.borrow().lost >= 4, "{:?}", seen.borrow());
            run_ms(&mut cluster, 500);
            assert!(
                seen.borrow().responses > before + 200,
                "{:?}",
                seen.borrow()
            );
        }
    }

    #[test]
    fn partition_delays_responses_and_loses_none() {
        for seed in 0..20 {
            let (mut cluster, seen) = pair(seed, None, 8);
            run_ms(&mut cluster, 100);
            cluster.enter(Phase::Safety);
            let blocked = NetworkPath::all_listeners(Ends::Node(NodeId(1)), Ends::Node(NodeId(2)));
            let faults = vec![PlannedFault {
                when: Trigger::At(10),
                what: Fault::NetworkPartition {
                    blocked,
                    for_ms: 500,
                },
            }];
            cluster.set_plan(Plan { faults });
            run_ms(&mut cluster, 100);
            let before = seen.borrow().responses;
            run_ms(&mut cluster, 400);
            assert_eq!(seen.borrow().responses, before, "seed {seed}");
            run_ms(&mut cluster, 1_500);
            let seen = seen.borrow();
            assert!(seen.responses > before + 200, "seed {seed}: {seen:?}");
            assert_eq!((seen.lost, seen.refused), (0, 0), "seed {seed}");
        }
    }

    #[test]
    fn unknown_address_is_reported_as_closed() {
        let (mut cluster, seen) = pair(1, Some("nowhere"), 8);
        run_ms(&mut cluster, 200);
        assert!(seen.borrow().refused > 10, "{:?}", seen.borrow());
    }

    #[test]
    fn node_may_dial_itself() {
        let (mut cluster, seen) = pair(1, Some("node-0"), 8);
        run_ms(&mut cluster, 300);
        assert!(seen.borrow().responses > 300, "{:?}", seen.borrow());
        assert_eq!(seen.borrow().refused, 0);
    }

    #[test]
    fn oversized_response_closes_the_connection() {
        let (mut cluster, seen) = pair(1, None, RESPONSE_BYTES_MAX);
        run_ms(&mut cluster, 100);
        assert!(seen.borrow().responses > 10);
        let (mut cluster, seen) = pair(1, None, RESPONSE_BYTES_MAX + 1);
        run_ms(&mut cluster, 100);
        assert_eq!(seen.borrow().responses, 0);
        assert!(seen.borrow().lost > 3, "{:?}", seen.borrow());
    }

    #[test]
    fn run_of_nodes_that_call_each_other_is_a_function_of_its_seed() {
        let digest = |seed| {
            let (mut cluster, _) = pair(seed, None, 8);
            run_ms(&mut cluster, 200);
            cluster.seal()
        };
        assert_eq!(digest(3), digest(3));
        assert_ne!(digest(3), digest(4));
    }
}
