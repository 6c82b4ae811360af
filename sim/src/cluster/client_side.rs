//! Drives simulated clients and routes their frames and history entries.

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
};

use super::{Cluster, ClusterEvent};
use crate::{
    application::Application,
    checker::{Cause, Seen},
    client::{Client, ClientInput, ClientLink, ClientOutput},
    clock::Clock,
    history::{Note, Outcome},
    network::{End, LinkId, Packet, Stamp},
    plan::RECREATION,
    time::SimTime,
    trace::What,
};

/// A client of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub usize);

#[derive(Debug)]
pub(super) enum Machine {
    Plain(Box<dyn Client>),
    Application(Box<dyn Application>),
}

impl Deref for Machine {
    type Target = dyn Client;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Plain(client) => client.as_ref(),
            Self::Application(application) => application.as_ref(),
        }
    }
}

impl DerefMut for Machine {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Self::Plain(client) => client.as_mut(),
            Self::Application(application) => application.as_mut(),
        }
    }
}

#[derive(Debug)]
pub(super) struct HostedClient {
    pub(super) machine: Machine,
    pub(super) clock: Clock,
    pub(super) links: BTreeMap<ClientLink, LinkId>,
    armed: Option<SimTime>,
    /// The node whose frame is being handled, and when the frame left.
    pub(super) cause: Option<(usize, Stamp)>,
}

impl Cluster {
    /// Adds a client, which starts at once.
    pub fn add_client(&mut self, machine: Box<dyn Client>) -> ClientId {
        self.add_machine(Machine::Plain(machine))
    }

    pub(super) fn add_machine(&mut self, machine: Machine) -> ClientId {
        let client = self.visitors.len();
        self.visitors.push(HostedClient {
            machine,
            clock: Clock::new(0),
            links: BTreeMap::new(),
            armed: None,
            cause: None,
        });
        self.feed_client(client, ClientInput::Start);
        ClientId(client)
    }

    /// Makes all clients finish their pending work and start no more.
    pub(crate) fn wind_down(&mut self) {
        for client in 0..self.visitors.len() {
            self.feed_client(client, ClientInput::WindDown);
        }
    }

    /// Whether a client has no pending work.
    #[must_use]
    pub fn is_idle(&self, client: ClientId) -> bool {
        self.visitors[client.0].machine.is_idle()
    }

    /// Whether all clients are idle.
    #[must_use]
    pub(crate) fn all_idle(&self) -> bool {
        self.visitors
            .iter()
            .all(|visitor| visitor.machine.is_idle())
    }

    /// Describes the clients' pending work.
    #[must_use]
    pub(crate) fn client_status(&self) -> String {
        let busy = self.visitors.iter().enumerate();
        let busy = busy.filter(|(_, visitor)| !visitor.machine.is_idle());
        let lines =
            busy.map(|(client, visitor)| format!("client {client}: {}", visitor.machine.status()));
        lines.collect::<Vec<_>>().join("; ")
    }

    pub(super) fn client_timer(&mut self, client: usize) {
        let now = self.engine.now();
        let visitor = &mut self.visitors[client];
        if visitor.armed != Some(now) {
            return;
        }
        visitor.armed = None;
        let due = visitor
            .machine
            .deadline()
            .is_some_and(|deadline| deadline <= visitor.clock.read(now).instant);
        if due {
            self.feed_client(client, ClientInput::Timeout);
        } else {
            self.arm_client(client);
        }
    }

    pub(super) fn visit(&mut self, client: usize, link: LinkId, packet: Packet) {
        if let Packet::Knock(listener) = packet {
            return self.accept_at_source(client, link, listener);
        }
        let Some((_, own)) = self.links_of_clients.get(&link).copied() else {
            return;
        };
        let input = match packet {
            Packet::Opened => ClientInput::Opened(own),
            Packet::Frame(bytes, stamp) => {
                if let Some([_, End::Node(node)]) = self.network.ends(link) {
                    self.visitors[client].cause = Some((node, stamp));
                }
                ClientInput::Frame(own, bytes)
            }
            Packet::Closed => {
                self.links_of_clients.remove(&link);
                self.visitors[client].links.remove(&own);
                ClientInput::Closed(own)
            }
            Packet::Knock(_) => return,
        };
        self.feed_client(client, input);
        self.visitors[client].cause = None;
    }

    pub(super) fn feed_client(&mut self, client: usize, input: ClientInput) {
        let now = self.engine.now();
        self.engine
            .fold(u64::try_from(client).unwrap_or(u64::MAX) | CLIENT_TAG);
        let visitor = &mut self.visitors[client];
        let local = visitor.clock.read(now);
        visitor.machine.handle(local, input);
        while let Some(output) = self.visitors[client].machine.poll_output() {
            self.obey(client, output);
        }
        self.collect_observations(client);
        self.arm_client(client);
    }

    fn obey(&mut self, client: usize, output: ClientOutput) {
        let now = self.engine.now();
        match output {
            ClientOutput::Dial(own, node) => {
                let from = End::Client(client);
                let listeners = self
                    .hosts
                    .get(node)
                    .into_iter()
                    .flat_map(|host| &host.seat.config.listeners);
                let sasl = (0..)
                    .zip(listeners)
                    .find(|(_, it)| own.0 & ClientLink::SASL != 0 && it.name == "SASL");
                let listener = sasl.map_or(0, |(index, _)| index);
                let (link, knock) = self.network.dial(now, from, End::Node(node), listener);
                self.network.limit(link, own.speed().bytes_per_ms());
                self.links_of_clients.insert(link, (client, own));
                self.visitors[client].links.insert(own, link);
                if let Some((at, arrival)) = knock {
                    self.schedule_arrival(at, arrival);
                }
            }
            ClientOutput::Send(own, frame) => {
                let Some(link) = self.visitors[client].links.get(&own).copied() else {
                    return;
                };
                self.engine.fold_bytes(&frame);
                self.send_request(own, link, &frame);
            }
            ClientOutput::Close(own) => {
                let Some(link) = self.visitors[client].links.remove(&own) else {
                    return;
                };
                self.links_of_clients.remove(&link);
                if let Some((at, arrival)) = self.network.close(now, link, own.side()) {
                    self.schedule_arrival(at, arrival);
                }
            }
            ClientOutput::Note(note) => self.note(client, &note),
            ClientOutput::NoteOn(topic_id, mut note) => {
                self.attribute_note(topic_id, &mut note);
                self.note(client, &note);
            }
        }
    }

    fn note(&mut self, client: usize, note: &Note) {
        self.trace_line(|| match note {
            Note::Polled {
                partition_ref,
                from,
                records,
                high_watermark,
                ..
            } => What::Read(
                client,
                partition_ref.0,
                *from,
                records.len(),
                *high_watermark,
            ),
            other => What::Note(client, Box::new(other.clone())),
        });
        match note {
            Note::Transmitted { .. } => self.writes_under_way += 1,
            Note::Responded { outcome, .. } => {
                self.writes_under_way = self.writes_under_way.saturating_sub(1);
                match outcome {
                    Outcome::Ok(_) => self.tally.acknowledged += 1,
                    Outcome::Failed(code) | Outcome::Unknown(code) => {
                        *self.tally.rejections.entry(*code).or_default() += 1;
                    }
                }
            }
            Note::Obeyed { order, .. } => self.tally.fault(order.kind()).effective += 1,
            Note::Recreated => self.tally.fault(RECREATION).effective += 1,
            Note::TopicsReady => self.tally.topics_ready = true,
            _ => {}
        }
        let moment = self.moment();
        let cause = self.visitors[client].cause.map(|(node, stamp)| Cause {
            node,
            left: stamp.at,
            step: stamp.step,
            disk: &self.hosts[node].device.disk,
        });
        let seen = Seen::Note {
            client,
            note,
            cause,
        };
        self.checkers.see(moment, &seen);
    }

    fn arm_client(&mut self, client: usize) {
        let now = self.engine.now();
        let visitor = &mut self.visitors[client];
        let Some(deadline) = visitor.machine.deadline() else {
            return;
        };
        let at = visitor.clock.when(deadline).max(now.plus_nanos(1));
        if visitor.armed.is_none_or(|armed| at < armed || armed < now) {
            visitor.armed = Some(at);
            self.engine
                .schedule(at, ClusterEvent::ClientTimer { client });
        }
    }

    /// Returns whether the dialling end of a link takes what it is sent.
    pub(super) fn is_read(&self, link: LinkId) -> bool {
        let client = self.links_of_clients.get(&link);
        client.is_none_or(|(_, own)| own.0 & ClientLink::STALLED == 0)
    }
}

const CLIENT_TAG: u64 = 1 << 40;
