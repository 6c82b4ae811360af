//! The source's brokers as one endpoint of the simulated network.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::{
    protocol::{DecodeLimits, Listener, Request, RequestBody, decode_request},
    time::{Instant, Now},
};

use super::{BROKERS, SharedSource, faults::Outages, responses::Broker};
use crate::{
    application::{Application, Observation},
    client::{Client, ClientInput, ClientLink, ClientOutput},
    time::SimTime,
};

pub(super) const HOST: &str = "source";
/// A broker's port is this plus its id.
pub(super) const PORT_BASE: i32 = 9_000;

/// Returns the id of the source's broker at an address.
pub(crate) fn broker_at(host: &str, port: u16) -> Option<u16> {
    let id = i32::from(port) - PORT_BASE;
    (host == HOST && (1..=BROKERS).contains(&id)).then_some(id as u16)
}

pub(crate) fn bootstrap_servers() -> String {
    format!("{HOST}:{},{HOST}:{}", PORT_BASE + 1, PORT_BASE + 2)
}

#[derive(Debug)]
struct Connection {
    opened: SimTime,
    is_impostor: bool,
    /// Each with the end of its long poll.
    requests: VecDeque<(Request, SimTime)>,
}

#[derive(Debug)]
pub(crate) struct Server {
    source: SharedSource,
    connections: BTreeMap<ClientLink, Connection>,
    outputs: VecDeque<ClientOutput>,
}

impl Server {
    pub(crate) const fn new(source: SharedSource) -> Self {
        Self {
            source,
            connections: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    fn serve(&mut self, now: SimTime) {
        let source = &mut *self.source.borrow_mut();
        if source.next_step.is_some_and(|at| at <= now) {
            source.step(now);
        }
        source.advance_stray(now);
        self.connections.retain(|link, connection| {
            let Outages {
                unreachable,
                restarted,
                impostor,
                ..
            } = source.outages;
            if now < unreachable
                || connection.opened < restarted
                || connection.is_impostor != (now < impostor)
            {
                self.outputs.push_back(ClientOutput::Close(*link));
                return false;
            }
            let mut broker = Broker {
                source,
                id: link.listener().into(),
                now,
            };
            while let Some((request, until)) = connection.requests.front()
                && let Some(frame) = broker.respond(request, now < *until)
            {
                self.outputs.push_back(ClientOutput::Send(*link, frame));
                connection.requests.pop_front();
            }
            true
        });
    }
}

impl Client for Server {
    fn handle(&mut self, now: Now, input: ClientInput) {
        let now = SimTime::from_nanos(now.instant.as_nanos());
        match input {
            ClientInput::Opened(link) => {
                let is_impostor = now < self.source.borrow().outages.impostor;
                self.connections.insert(
                    link,
                    Connection {
                        opened: now,
                        is_impostor,
                        requests: VecDeque::new(),
                    },
                );
            }
            ClientInput::Frame(link, frame) => {
                let request = decode_request(&frame, &DecodeLimits::new(Listener::Broker))
                    .expect("a link sends valid requests");
                let until = match &request.body {
                    RequestBody::Fetch(fetch) => {
                        now.plus_millis(fetch.max_wait_ms.unsigned_abs().into())
                    }
                    _ => now,
                };
                self.connections
                    .entry(link)
                    .and_modify(|it| it.requests.push_back((request, until)));
            }
            ClientInput::Closed(link) => _ = self.connections.remove(&link),
            ClientInput::WindDown => {
                let mut source = self.source.borrow_mut();
                (source.next_step, source.outages) = (None, Outages::default());
            }
            ClientInput::Start | ClientInput::Timeout | ClientInput::Rest(_) => {}
        }
        self.serve(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        let polls = self
            .connections
            .values()
            .filter_map(|it| Some(it.requests.front()?.1));
        Some(Instant::from_nanos(
            polls
                .chain(self.source.borrow().next_step)
                .min()?
                .as_nanos(),
        ))
    }

    fn is_idle(&self) -> bool {
        true
    }

    fn status(&self) -> String {
        format!("source with {} connections", self.connections.len())
    }
}

impl Application for Server {
    fn take_observations(&mut self) -> Vec<Observation> {
        self.source
            .borrow_mut()
            .observations
            .drain(..)
            .map(Observation::Link)
            .collect()
    }
}
