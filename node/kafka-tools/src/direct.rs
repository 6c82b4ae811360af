//! Sends a request to an address, without the metadata that other clients start from.
//!
//! A controller listener serves no metadata, and a broker's advertised address may be unreachable from its own container.

use std::{collections::VecDeque, io, time::Duration};

use bytes::Bytes;
use seedlog_commands::{
    bootstrap::{Bootstrap, CommandError, retriable},
    connect_errors::ConnectErrors,
};
use seedlog_core::{
    client::{Address, ClientConfig, ClientInput, ClientMachine, ClientOutput},
    ids::ConnectionId,
    protocol::{ClientRequest, decode_response, encode_request},
    time::{Instant, Now},
};
use seedlog_server::client::DriverEvent;
use tokio::time;

use super::admin::POLL_INTERVAL;

/// A broker that is down must not use up the time of another's health check.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes one attempt.
pub(crate) async fn request<R: ClientRequest>(
    bootstrap: &Bootstrap,
    to: &Address,
    version: i16,
    request: &R,
) -> io::Result<R::Response> {
    let exchange = Exchange {
        frame: encode_request(version, 0, "seedlog-admin", request).map_err(io::Error::other)?,
        outputs: [ClientOutput::Connect {
            connection: ConnectionId::dialled(0),
            to: to.clone(),
        }]
        .into(),
    };
    let mut driver = bootstrap.driver(exchange, ClientConfig::CONTROL_BYTES_MAX);
    match time::timeout(ATTEMPT_TIMEOUT, driver.next()).await? {
        DriverEvent::Event(Some(frame)) => Ok(decode_response::<R>(version, &frame)
            .map_err(io::Error::other)?
            .1),
        // The cause of a rejected login follows at once.
        DriverEvent::Event(None) => match time::timeout(Duration::ZERO, driver.next()).await {
            Ok(DriverEvent::CannotConnect { error, .. }) => Err(error),
            _ => Err(io::Error::other("the node closed the connection")),
        },
        DriverEvent::CannotConnect { error, .. } => Err(error),
    }
}

/// Tries the bootstrap addresses in turn, until an attempt succeeds, a login is rejected or the time is up.
pub(crate) async fn retry<T>(
    bootstrap: &Bootstrap,
    attempt: impl AsyncFn(&Address) -> io::Result<T>,
) -> Result<T, CommandError> {
    let (mut errors, start) = (ConnectErrors::default(), time::Instant::now());
    while start.elapsed() < Duration::from_millis(bootstrap.effective_timeout_ms()) {
        for to in &bootstrap.bootstrap_server.addresses {
            match attempt(to).await {
                Ok(result) => return Ok(result),
                Err(error) => errors.report(to, retriable(to, error)?),
            }
        }
        time::sleep(POLL_INTERVAL).await;
    }
    Err(bootstrap.unreachable(errors.take_last()))
}

struct Exchange {
    frame: Bytes,
    outputs: VecDeque<ClientOutput<Option<Bytes>>>,
}

impl ClientMachine for Exchange {
    /// The response, unless the connection was closed.
    type Event = Option<Bytes>;

    fn handle(&mut self, _now: Now, input: ClientInput) {
        self.outputs.push_back(match input {
            ClientInput::Connected { connection } => ClientOutput::Send {
                connection,
                frame: self.frame.clone(),
            },
            ClientInput::Frame { bytes, .. } => ClientOutput::Event(Some(bytes)),
            ClientInput::Disconnected { .. } => ClientOutput::Event(None),
            // The driver reports a failed connection with its cause.
            ClientInput::ConnectFailed { .. } | ClientInput::Timeout => return,
        });
    }

    fn poll_output(&mut self) -> Option<ClientOutput<Self::Event>> {
        self.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
