//! The inputs and outputs of a sans-IO client state machine.

use std::{fmt, sync::Arc};

use bytes::Bytes;

use crate::{
    ids::ConnectionId,
    time::{Instant, Now},
};

/// An event that the driver feeds to a client.
#[derive(Clone, Debug)]
pub enum ClientInput {
    /// A requested connection was established.
    Connected {
        /// The established connection.
        connection: ConnectionId,
    },
    /// A connection attempt failed.
    ConnectFailed {
        /// The failed connection.
        connection: ConnectionId,
    },
    /// One whole frame arrived, without its length prefix.
    Frame {
        /// The connection that it arrived on.
        connection: ConnectionId,
        /// Header and body.
        bytes: Bytes,
    },
    /// The broker disconnected or sent invalid framing.
    Disconnected {
        /// The lost connection.
        connection: ConnectionId,
    },
    /// The deadline has passed.
    Timeout,
}

/// An action for the driver, to be performed in order.
#[derive(Clone, Debug)]
pub enum ClientOutput<E> {
    /// Connect, then report [`ClientInput::Connected`] or [`ClientInput::ConnectFailed`].
    Connect {
        /// The client's number for the connection; never used twice.
        connection: ConnectionId,
        /// The broker's address.
        to: Address,
    },
    /// Send one frame.
    Send {
        /// The connection, which may already be closed.
        connection: ConnectionId,
        /// The frame with its length prefix.
        frame: Bytes,
    },
    /// Close a connection or abort the attempt. The client expects no further input for it.
    Close {
        /// The connection to close.
        connection: ConnectionId,
    },
    /// An event for the application.
    Event(E),
}

/// The driver's interface to a sans-IO producer, consumer or admin client.
///
/// After every input and every call that may cause work, the driver drains the outputs, then sleeps until
/// [`deadline`](Self::deadline). If it cannot deliver an event, it may pause draining, which applies backpressure.
pub trait ClientMachine {
    /// The events emitted to the application.
    type Event;

    /// Takes one input.
    fn handle(&mut self, now: Now, input: ClientInput);

    /// Removes and returns the oldest pending output.
    fn poll_output(&mut self) -> Option<ClientOutput<Self::Event>>;

    /// Returns when [`ClientInput::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: Arc<str>,
    /// The port.
    pub port: u16,
}

impl Address {
    /// Creates an address.
    #[must_use]
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: Arc::from(host),
            port,
        }
    }

    /// Reads a comma-separated list of `host:port`, as `bootstrap.servers` has it.
    ///
    /// # Errors
    ///
    /// Returns the first [`AddressError`].
    pub fn parse_list(text: &str) -> Result<Vec<Self>, AddressError> {
        text.split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .map(str::parse)
            .collect()
    }
}

impl std::str::FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let missing = || AddressError::Port { text: text.into() };
        // Kafka's clients accept a listener name, as in `SSL://host:9093`, and ignore it.
        let address = text.split_once("://").map_or(text, |(_, rest)| rest);
        let (host, port) = address.rsplit_once(':').ok_or_else(missing)?;
        let port = port.parse().ok().filter(|port| *port != 0);
        let bracketed = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
        let host = bracketed.unwrap_or(host);
        // Without brackets the last group of an IPv6 address would be taken for the port.
        if host.is_empty() || (bracketed.is_none() && host.contains(':')) {
            return Err(AddressError::Host { text: text.into() });
        }
        Ok(Self::new(host, port.ok_or_else(missing)?))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Why a string is not a valid `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The port is missing or is no number from 1 to 65535.
    #[error("\"{text}\" needs a port, as in localhost:9092")]
    Port {
        /// The invalid input.
        text: Box<str>,
    },
    /// The host is missing, or an IPv6 address has no brackets.
    #[error("\"{text}\" has no valid host; expected a form such as localhost:9092 or [::1]:9092")]
    Host {
        /// The invalid input.
        text: Box<str>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_servers_are_read_as_kafka_writes_them() {
        assert_eq!(
            Address::parse_list("a:1, [::1]:9092,"),
            Ok(vec![Address::new("a", 1), Address::new("::1", 9092)])
        );
        assert_eq!(Address::new("::1", 2).to_string(), "[::1]:2");
        for bad in ["localhost", "localhost:", "a:0", "a:70000", "a:x"] {
            assert!(
                matches!(bad.parse::<Address>(), Err(AddressError::Port { .. })),
                "{bad}"
            );
        }
        for bad in [":9092", "::1:9092"] {
            assert!(
                matches!(bad.parse::<Address>(), Err(AddressError::Host { .. })),
                "{bad}"
            );
        }
    }
}
