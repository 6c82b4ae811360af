//! The client machines that Seedlog ships, driven as applications so that the checkers judge them too.

#[cfg(all(feature = "madsim", madsim))]
pub(super) mod bridge;
mod consumer;
mod processor;
mod producer;

use std::collections::{BTreeMap, VecDeque};

pub(crate) use consumer::ShippedConsumer;
pub(crate) use processor::ShippedProcessor;
pub(crate) use producer::ShippedProducer;
use seedlog_core::{
    client::{self, Address, ClientConfig, ClientMachine},
    ids::ConnectionId,
    time::Now,
};

use crate::{
    client::{ClientInput, ClientLink, ClientOutput},
    history::Note,
};

/// Connects a [`ClientMachine`] to the simulated network.
#[derive(Debug)]
struct Sockets {
    /// Indexed by node.
    brokers: Vec<Address>,
    /// The machine's id of each connection, and whether it is established.
    links: BTreeMap<ClientLink, (ConnectionId, bool)>,
    last_link: u32,
    outputs: VecDeque<ClientOutput>,
}

impl Sockets {
    const fn new(brokers: Vec<Address>) -> Self {
        Self {
            brokers,
            links: BTreeMap::new(),
            last_link: 0,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the defaults, with timeouts that fit a run of a minute.
    fn config(&self, seed: u64) -> ClientConfig {
        ClientConfig {
            request_timeout_ms: 4_000,
            connection_setup_timeout_ms: 3_000,
            ..ClientConfig::new(self.brokers.clone(), "shipped", seed)
        }
    }

    fn feed(&mut self, machine: &mut impl ClientMachine, now: Now, input: ClientInput) {
        if let Some(input) = self.translate(input) {
            machine.handle(now, input);
        }
    }

    fn translate(&mut self, input: ClientInput) -> Option<client::ClientInput> {
        Some(match input {
            ClientInput::Opened(link) => {
                let (connection, is_open) = self.links.get_mut(&link)?;
                *is_open = true;
                client::ClientInput::Connected {
                    connection: *connection,
                }
            }
            ClientInput::Frame(link, bytes) => client::ClientInput::Frame {
                connection: self.links.get(&link)?.0,
                bytes,
            },
            ClientInput::Closed(link) => match self.links.remove(&link)? {
                (connection, true) => client::ClientInput::Disconnected { connection },
                (connection, false) => client::ClientInput::ConnectFailed { connection },
            },
            ClientInput::Start | ClientInput::Timeout => client::ClientInput::Timeout,
            ClientInput::Rest(_) | ClientInput::WindDown => return None,
        })
    }

    /// Carries out the machine's outputs up to its next event.
    fn next_event<M: ClientMachine>(&mut self, machine: &mut M) -> Option<M::Event> {
        loop {
            match machine.poll_output()? {
                client::ClientOutput::Event(event) => return Some(event),
                client::ClientOutput::Connect { connection, to } => {
                    let Some(node) = self.brokers.iter().position(|broker| *broker == to) else {
                        self.note(Note::Garbled {
                            what: format!("{to} is no broker's address"),
                        });
                        continue;
                    };
                    self.last_link += 1;
                    let link = ClientLink(self.last_link);
                    self.links.insert(link, (connection, false));
                    self.outputs.push_back(ClientOutput::Dial(link, node));
                }
                client::ClientOutput::Send { connection, frame } => {
                    let link = self.link(connection);
                    self.outputs
                        .extend(link.map(|link| ClientOutput::Send(link, frame)));
                }
                client::ClientOutput::Close { connection } => {
                    if let Some(link) = self.link(connection) {
                        self.links.remove(&link);
                        self.outputs.push_back(ClientOutput::Close(link));
                    }
                }
            }
        }
    }

    fn link(&self, connection: ConnectionId) -> Option<ClientLink> {
        self.links
            .iter()
            .find_map(|(link, (id, _))| (*id == connection).then_some(*link))
    }

    fn close_all(&mut self) {
        let links = std::mem::take(&mut self.links);
        self.outputs
            .extend(links.into_keys().map(ClientOutput::Close));
    }

    fn note(&mut self, note: Note) {
        self.outputs.push_back(ClientOutput::Note(note));
    }
}
