//! Decodes requests, and matches each response to its request.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    rc::Rc,
};

use bytes::Bytes;
use seedlog_core::{
    broker::{Call, Effect},
    ids::ConnectionId,
    protocol::{DecodeLimits, Listener, Request, RequestBody, decode_request},
};

use crate::frames::flatten;

/// Bounds the requests that are remembered per connection.
const IN_FLIGHT_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Message {
    pub(super) connection: ConnectionId,
    pub(super) is_inbound: bool,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    Request(Rc<Request>),
    /// Without its length prefix, and with zeros for the records that the driver reads from files.
    Response(Rc<Request>, Bytes),
    /// The size of a frame that is neither, such as a bare SASL token.
    Unknown(usize),
    /// No frame: a client has connected from this address.
    Connected(SocketAddr),
}

#[derive(Debug, Default)]
pub(super) struct Exchanges(BTreeMap<ConnectionId, VecDeque<Rc<Request>>>);

impl Exchanges {
    pub(super) fn on_call(&mut self, call: &Call) -> Option<Message> {
        if let Some((connection, bytes)) = call.frame() {
            return Some(self.on_frame(connection, true, bytes));
        }
        match call {
            Call::Connected {
                connection, peer, ..
            } => {
                return Some(Message {
                    connection: *connection,
                    is_inbound: true,
                    content: Content::Connected(*peer),
                });
            }
            Call::Closed { connection } => drop(self.0.remove(connection)),
            _ => {}
        }
        None
    }

    pub(super) fn on_effect(&mut self, effect: &Effect) -> Option<Message> {
        match effect {
            Effect::Send { connection, frame } => {
                return Some(self.on_frame(*connection, false, &flatten(frame)));
            }
            Effect::Close { connection } => drop(self.0.remove(connection)),
            _ => {}
        }
        None
    }

    fn on_frame(&mut self, connection: ConnectionId, is_inbound: bool, frame: &Bytes) -> Message {
        let content = if is_inbound == connection.is_dialled() {
            self.response(connection, frame)
        } else {
            self.request(connection, frame)
        };
        Message {
            connection,
            is_inbound,
            content: content.unwrap_or_else(|| Content::Unknown(frame.len())),
        }
    }

    fn request(&mut self, connection: ConnectionId, frame: &Bytes) -> Option<Content> {
        let decode = |listener| decode_request(frame, &DecodeLimits::new(listener)).ok();
        let request = Rc::new(decode(Listener::Broker).or_else(|| decode(Listener::Controller))?);
        let in_flight = self.0.entry(connection).or_default();
        if in_flight.len() < IN_FLIGHT_MAX
            && !matches!(&request.body, RequestBody::Produce(produce) if produce.acks == 0)
        {
            in_flight.push_back(Rc::clone(&request));
        }
        Some(Content::Request(request))
    }

    fn response(&mut self, connection: ConnectionId, frame: &Bytes) -> Option<Content> {
        let (in_flight, id) = (
            self.0.get_mut(&connection)?,
            i32::from_be_bytes(*frame.first_chunk()?),
        );
        let position = in_flight
            .iter()
            .position(|request| request.header.correlation_id == id)?;
        Some(Content::Response(
            in_flight.drain(..=position).next_back()?,
            frame.clone(),
        ))
    }
}
