//! The HTTP client for token issuers, schema registries and object stores. It blocks, follows no redirect and uses no proxy.
//!
//! TLS is a connector of ours, because ureq's own cannot take the rustls config that Kafka's `ssl.*` properties describe.

use std::{
    io::{self, Read as _, Write as _},
    sync::Arc,
    time::Duration,
};

use rustls::{ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName};
use ureq::{
    Agent, Error,
    config::ConfigBuilder,
    http::{StatusCode, request::Builder},
    typestate::AgentScope,
    unversioned::{
        resolver::DefaultResolver,
        transport::{
            Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector,
            Transport, TransportAdapter,
        },
    },
};

use crate::tls::{self, explain, rejection};

/// Returns the response's status and its body of at most `bytes_max`. `head` has the URL, the method and the caller's headers.
pub fn send(
    head: Builder,
    body: Option<String>,
    tls: Option<&tls::Connector>,
    timeout: Duration,
    bytes_max: u64,
) -> io::Result<(StatusCode, Vec<u8>)> {
    let settings = Agent::config_builder().timeout_global(Some(timeout));
    let agent = agent(settings, tls.map(tls::Connector::current));

    let exchange = || {
        let response = match body {
            Some(body) => agent.run(head.body(body)?)?,
            None => agent.run(head.body(())?)?,
        };
        let (head, body) = response.into_parts();
        let body = body.into_with_config().limit(bytes_max).read_to_vec()?;
        Ok((head.status, body))
    };
    exchange().map_err(|error| match error {
        Error::Timeout(_) => io::Error::other(format!("no response within {timeout:?}")),
        Error::BodyExceedsLimit(_) => {
            io::Error::other(format!("the response exceeds {bytes_max} bytes"))
        }
        other => describe(other),
    })
}

/// Makes a client that keeps its connections. Without `tls`, it refuses an `https` URL.
#[must_use]
pub fn agent(settings: ConfigBuilder<AgentScope>, tls: Option<Arc<ClientConfig>>) -> Agent {
    let settings = settings
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .user_agent("seedlog");
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector(tls));
    Agent::with_parts(settings.build(), connector, DefaultResolver::default())
}

/// Words a failure without quoting the URL or the response, which may hold a secret. A TLS failure is a [`rejection`].
#[must_use]
pub fn describe(error: Error) -> io::Error {
    let text = match error {
        Error::Io(error) => {
            let tls = error.get_ref().and_then(|it| it.downcast_ref());
            return tls.map(explain).map_or(error, rejection);
        }
        Error::Timeout(_) => "the request timed out",
        Error::HostNotFound => "host not found",
        Error::ConnectionFailed => "connection failed",
        _ => "invalid HTTP request or response",
    };
    io::Error::other(text)
}

#[derive(Debug)]
struct TlsConnector(Option<Arc<ClientConfig>>);

impl<Tcp: Transport> Connector<Tcp> for TlsConnector {
    type Out = Either<Tcp, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        tcp: Option<Tcp>,
    ) -> Result<Option<Self::Out>, Error> {
        let tcp = tcp.ok_or(Error::ConnectionFailed)?;
        if !details.needs_tls() {
            return Ok(Some(Either::A(tcp)));
        }

        let config = self.0.clone().ok_or(Error::TlsRequired)?;
        let host = details
            .uri
            .host()
            .unwrap_or_default()
            .trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| rejection(format!("{host} is not a valid TLS server name")))?;
        let mut session = ClientConnection::new(config, name).map_err(io::Error::other)?;

        let mut socket = TransportAdapter::new(tcp.boxed(), details.current_time.clone());
        socket.set_timeout(details.timeout);
        session.complete_io(&mut socket)?;

        let settings = details.config;
        Ok(Some(Either::B(TlsTransport {
            stream: StreamOwned::new(session, socket),
            buffers: LazyBuffers::new(settings.input_buffer_size(), settings.output_buffer_size()),
        })))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

/// Shows no session key and no buffered request.
impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        // A write returns before the socket's error does.
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let count = match self.stream.read(self.buffers.input_append_buf()) {
            // Many servers close without TLS's goodbye. HTTP's own framing tells whether the response was complete.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            result => result?,
        };
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
