//! Runs ureq over the Kafka clients' sockets, because its own TLS supports only some of the `ssl.*` properties.

use std::{fmt, io, sync::Arc, time::Duration};

use seedlog_core::client::Address;
use tokio::{
    runtime::{self, Runtime},
    time::{self, Instant},
};
use ureq::unversioned::transport::{self, Buffers, ConnectionDetails, LazyBuffers, NextTimeout};

use crate::{client::Transport, tls::Connector};

const BUFFER_BYTES: usize = 128 << 10;

/// Connects for one request. It must not be used inside another runtime.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    runtime: Arc<Runtime>,
    deadline: Instant,
    tls: Option<Connector>,
}

impl Dialer {
    pub(super) fn new(tls: Option<Connector>, timeout: Duration) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        Ok(Self {
            runtime: Arc::new(runtime),
            deadline: Instant::now() + timeout,
            tls,
        })
    }

    pub(super) fn wait<T>(&self, operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let result = self
            .runtime
            .block_on(async { time::timeout_at(self.deadline, operation).await });
        result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl transport::Connector for Dialer {
    type Out = Connection;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Connection>, ureq::Error> {
        let host = details
            .uri
            .host()
            .unwrap_or_default()
            .trim_matches(['[', ']']);
        let default_port = if details.needs_tls() { 443 } else { 80 };
        let address = Address::new(host, details.uri.port_u16().unwrap_or(default_port));
        Ok(Some(Connection {
            socket: self.wait(Transport::connect(&address, self.tls.clone()))?,
            buffers: LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES),
            dialer: self.clone(),
        }))
    }
}

pub(super) struct Connection {
    socket: Transport,
    buffers: LazyBuffers,
    dialer: Dialer,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl transport::Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        let mut rest = &self.buffers.output()[..amount];
        while !rest.is_empty() {
            let count = self.dialer.wait(self.socket.write(rest))?;
            rest = &rest[count..];
        }
        Ok(())
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        let mut free = self.buffers.input_append_buf();
        let before = free.len();
        let result = self.dialer.wait(self.socket.read(&mut free));
        let count = before - free.len();
        self.buffers.input_appended(count);
        match result {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error.into()),
            _ => Ok(count > 0),
        }
    }

    /// Keeps the connection out of ureq's pool.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        self.dialer.tls.is_some()
    }
}
