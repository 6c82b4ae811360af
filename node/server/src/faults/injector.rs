//! Stands between a broker and its sockets, and drops or holds frames as the faults demand.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem::take,
    sync::Arc,
    thread,
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    broker::{Broker, Call, Effect},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    storage::Frame,
    time::{Instant, Now},
};

use super::{
    Action, FaultId, Observer, OnResponse, Registry,
    header::{Header, correlation_id},
    registry::{Hold, Message},
    rejection::Rejection,
    topics,
};
use crate::{machine::Machine, recording::RecordedBroker};

/// How often a thread checks whether a fault that holds it up has ended.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(POLL_MS);
const POLL_MS: u64 = 5;
/// Bounds the requests that are remembered per connection: those with `acks=0` get no response.
const IN_FLIGHT_MAX: usize = 1024;

pub(super) struct Injector {
    id: i32,
    broker: RecordedBroker,
    registry: Registry,
    observer: Option<Arc<dyn Observer>>,
    connections: BTreeMap<ConnectionId, Connection>,
    /// The connections that hold frames.
    holding: BTreeSet<ConnectionId>,
    /// These go to the driver before the broker's next effect.
    effects: VecDeque<Effect>,
    now: Now,
    next_poll: Instant,
    is_killed: bool,
}

#[derive(Default)]
struct Connection {
    /// The listener's position if it was accepted, the peer's port if it was dialled.
    endpoint: u16,
    client_id: Vec<u8>,
    in_flight: VecDeque<InFlight>,
    /// Frames that the broker has not seen, and the fault that holds the first.
    inbound: VecDeque<Bytes>,
    inbound_hold: Option<FaultId>,
    /// Frames that the driver has not seen, and the fault that holds the first.
    outbound: VecDeque<(Frame, Option<OnResponse>)>,
    outbound_hold: Option<FaultId>,
    is_paused_by_broker: bool,
    _token: Option<Arc<()>>,
}

struct InFlight {
    correlation_id: i32,
    api: i16,
    on_response: Option<OnResponse>,
    topics: Vec<String>,
    rejection: Option<Rejection>,
}

impl Injector {
    pub(super) fn new(
        id: i32,
        broker: RecordedBroker,
        now: Now,
        registry: Registry,
        observer: Option<Arc<dyn Observer>>,
    ) -> Self {
        Self {
            id,
            broker,
            registry,
            observer,
            connections: BTreeMap::new(),
            holding: BTreeSet::new(),
            effects: VecDeque::new(),
            now,
            next_poll: now.instant,
            is_killed: false,
        }
    }

    /// Blocks while the broker is paused, and returns whether it is alive.
    fn is_alive(&mut self) -> bool {
        loop {
            match self.registry.is_paused(self.id) {
                Some(true) => thread::sleep(POLL_INTERVAL),
                Some(false) => return true,
                None => {
                    self.is_killed = true;
                    return false;
                }
            }
        }
    }

    /// Returns whether a frame goes to the broker now. Otherwise it is held or dropped.
    fn admit(&mut self, id: ConnectionId, frame: &Bytes) -> bool {
        let topics = self.topics_of(id, frame);
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        let is_stalled = id.is_dialled() && self.registry.is_stalled(self.id, connection.endpoint);
        if is_stalled || !connection.inbound.is_empty() {
            connection.inbound.push_back(frame.clone());
            self.holding.insert(id);
            return false;
        }
        let Some(header) = Header::of_client(frame).filter(|_| !id.is_dialled()) else {
            return true;
        };
        let message = Message {
            broker: self.id,
            listener: connection.endpoint,
            api: header.api,
            client_id: header.client_id,
            topics: &topics,
            is_response: false,
        };
        let hit = match &self.observer {
            Some(observer) if observer.spares(self.id, connection.endpoint, frame) => None,
            _ => self.registry.on_message(&message),
        };
        match hit {
            Some((fault, action)) if action.is_hold() => {
                connection.inbound.push_back(frame.clone());
                connection.inbound_hold = Some(fault);
                if let Some(observer) = &self.observer {
                    observer.on_held(self.id, connection.endpoint, frame);
                }
                self.holding.insert(id);
                self.effects
                    .push_back(Effect::PauseReading { connection: id });
            }
            Some((fault, Action::RejectProduce)) => self.reject(id, frame, fault),
            Some(_) => self.reset(id),
            None if self.is_alive() => {
                self.track(id, frame);
                return true;
            }
            None => {}
        }
        false
    }

    /// Returns a request's topics while a fault needs them.
    fn topics_of(&mut self, id: ConnectionId, frame: &Bytes) -> Vec<String> {
        match self.broker.broker() {
            Some(broker) if !id.is_dialled() && self.registry.matches_topics() => {
                topics::of_request(broker, frame)
            }
            _ => Vec::new(),
        }
    }

    fn reject(&mut self, connection: ConnectionId, frame: &Bytes, fault: FaultId) {
        let parts = self.registry.status(fault).zip(self.broker.broker());
        let Some((rejection, bytes)) =
            parts.and_then(|(it, broker)| Rejection::split(frame, &it.fault, broker))
        else {
            return self.reset(connection);
        };
        self.track(connection, frame);
        let requests = self
            .connections
            .get_mut(&connection)
            .map(|it| &mut it.in_flight);
        requests
            .and_then(VecDeque::back_mut)
            .expect("the request is tracked")
            .rejection = Some(rejection);
        self.broker
            .call(self.now, Call::Frame { connection, bytes });
    }

    /// Remembers a request that the broker is about to handle.
    fn track(&mut self, id: ConnectionId, frame: &Bytes) {
        let topics = self.topics_of(id, frame);
        let (Some(connection), Some(header)) =
            (self.connections.get_mut(&id), Header::of_client(frame))
        else {
            return;
        };
        header.client_id.clone_into(&mut connection.client_id);
        if connection.in_flight.len() == IN_FLIGHT_MAX {
            connection.in_flight.pop_front();
        }
        let observer = self.observer.clone();
        connection.in_flight.push_back(InFlight {
            correlation_id: header.correlation_id,
            api: header.api,
            topics,
            rejection: None,
            on_response: observer
                .and_then(|observer| observer.on_request(self.id, connection.endpoint, frame)),
        });
    }

    fn on_send(&mut self, id: ConnectionId, frame: Frame) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let correlation_id = correlation_id(&frame);
        let position = connection
            .in_flight
            .iter()
            .position(|request| Some(request.correlation_id) == correlation_id);
        let request =
            position.and_then(|position| connection.in_flight.drain(..=position).next_back());
        let rejection = request.as_ref().and_then(|it| it.rejection.clone());
        let Some(frame) = rejection
            .map(|it| it.response(&frame))
            .unwrap_or(Some(frame))
        else {
            return self.reset(id);
        };
        let is_queued = !connection.outbound.is_empty();
        let hit = request.as_ref().filter(|_| !is_queued).and_then(|request| {
            self.registry.on_message(&Message {
                broker: self.id,
                listener: connection.endpoint,
                api: request.api,
                client_id: &connection.client_id,
                topics: &request.topics,
                is_response: true,
            })
        });
        connection
            .outbound
            .push_back((frame, request.and_then(|request| request.on_response)));
        match hit {
            Some((fault, action)) if action.is_hold() => connection.outbound_hold = Some(fault),
            Some(_) => return self.reset(id),
            None => {}
        }
        if is_queued
            || hit.is_some()
            || (id.is_dialled() && self.registry.is_stalled(self.id, connection.endpoint))
        {
            self.holding.insert(id);
        } else {
            self.release_outbound(id);
        }
    }

    fn release_outbound(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.outbound_hold = None;
        for (frame, on_response) in connection.outbound.drain(..) {
            if let Some(on_response) = on_response {
                on_response(&frame, true);
            }
            self.effects.push_back(Effect::Send {
                connection: id,
                frame,
            });
        }
    }

    fn release_inbound(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let was_hit = connection.inbound_hold.take().is_some();
        if was_hit && !connection.is_paused_by_broker {
            self.effects
                .push_back(Effect::ResumeReading { connection: id });
        }
        for (index, bytes) in take(&mut connection.inbound).into_iter().enumerate() {
            // The faults have counted the first already.
            if was_hit && index == 0 {
                self.track(id, &bytes);
            } else if !self.admit(id, &bytes) {
                continue;
            }
            self.broker.call(
                self.now,
                Call::Frame {
                    connection: id,
                    bytes,
                },
            );
        }
    }

    /// Delivers or discards the frames whose faults have ended.
    fn poll_holds(&mut self) {
        self.next_poll = self.now.instant.plus_millis(POLL_MS);
        for id in take(&mut self.holding) {
            let Some(connection) = self.connections.get(&id) else {
                continue;
            };
            let is_stalled =
                id.is_dialled() && self.registry.is_stalled(self.id, connection.endpoint);
            let holds =
                [connection.inbound_hold, connection.outbound_hold].map(|fault| match fault {
                    Some(fault) => self.registry.hold(fault),
                    None if is_stalled => Hold::Keep,
                    None => Hold::Deliver,
                });
            if holds.contains(&Hold::Discard) {
                self.reset(id);
                continue;
            }
            if holds.contains(&Hold::Keep) {
                self.holding.insert(id);
            }
            if holds[1] == Hold::Deliver {
                self.release_outbound(id);
            }
            if holds[0] == Hold::Deliver {
                self.release_inbound(id);
            }
        }
    }

    /// Closes a connection for both the broker and the peer.
    fn reset(&mut self, connection: ConnectionId) {
        self.remove(connection);
        self.effects.push_back(Effect::Close { connection });
        self.broker.call(self.now, Call::Closed { connection });
    }

    fn remove(&mut self, id: ConnectionId) {
        self.holding.remove(&id);
        let unsent = self.connections.remove(&id).unwrap_or_default().outbound;
        for (frame, on_response) in unsent {
            if let Some(on_response) = on_response {
                on_response(&frame, false);
            }
        }
    }

    fn open(&mut self, id: ConnectionId, endpoint: u16) {
        let observer = self.observer.as_ref().filter(|_| !id.is_dialled());
        self.connections.insert(
            id,
            Connection {
                endpoint,
                _token: observer.and_then(|it| it.on_connected(endpoint)),
                ..Connection::default()
            },
        );
    }

    fn on_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Send { connection, frame } => return self.on_send(connection, frame),
            Effect::Dial {
                connection, port, ..
            } => self.open(connection, port),
            Effect::Close { connection } => self.remove(connection),
            Effect::PauseReading { connection } | Effect::ResumeReading { connection } => {
                if let Some(connection) = self.connections.get_mut(&connection) {
                    connection.is_paused_by_broker = matches!(effect, Effect::PauseReading { .. });
                    if connection.inbound_hold.is_some() {
                        return;
                    }
                }
            }
            _ => {}
        }
        self.effects.push_back(effect);
    }
}

impl Machine for Injector {
    fn call(&mut self, now: Now, call: Call) {
        self.now = now;
        if !self.is_alive() {
            return;
        }

        let is_forwarded = match &call {
            Call::Connected {
                connection,
                listener,
                ..
            } => {
                self.open(*connection, *listener);
                true
            }
            Call::Frame { connection, bytes } => self.admit(*connection, bytes),
            Call::CheckedFrame { connection, frame } => self.admit(*connection, frame.frame()),
            Call::Closed { connection } => {
                self.remove(*connection);
                true
            }
            // A held response still needs its segment files.
            Call::Sent { connection } => self
                .connections
                .get(connection)
                .is_some_and(|it| it.outbound.is_empty()),
            Call::Timeout => {
                self.poll_holds();
                !self.is_killed && self.broker.deadline().is_some_and(|due| due <= now.instant)
            }
            _ => true,
        };
        if is_forwarded {
            self.broker.call(now, call);
        }
    }

    /// A close would overtake the frames that a fault holds, so they are lost with the connection.
    fn takes_end_of_stream(&mut self, connection: ConnectionId) -> bool {
        self.is_alive() && !self.holding.contains(&connection)
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        while !self.is_killed {
            if let Some(effect) = self.effects.pop_front() {
                return Some(effect);
            }
            let effect = self.broker.poll_effect()?;
            self.on_effect(effect);
        }
        None
    }

    fn deadline(&self) -> Option<Instant> {
        let poll = (!self.holding.is_empty()).then_some(self.next_poll);
        self.broker
            .deadline()
            .into_iter()
            .chain(poll)
            .min()
            .filter(|_| !self.is_killed)
    }

    fn broker(&mut self) -> Option<&Broker> {
        self.broker.broker()
    }

    fn pending_produce_bytes(&self) -> usize {
        self.broker.pending_produce_bytes()
    }

    fn is_authenticated(&self, connection: ConnectionId) -> bool {
        self.broker.is_authenticated(connection)
    }

    fn dialled_listener(&self, connection: ConnectionId) -> Option<Listener> {
        self.broker.dialled_listener(connection)
    }

    fn dynamic_tls_settings(&self) -> OverrideMap {
        self.broker.dynamic_tls_settings()
    }
}
