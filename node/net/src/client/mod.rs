//! Kafka clients on tokio. Applications start at [`connect`]; [`Driver`] runs one of the core's client machines on real sockets.

mod connection;
mod runtime;
mod security;
#[cfg(test)]
mod tests;
mod transport;
mod unsent;

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

pub use seedlog_client::{
    Admin, Client, Consumer, ConsumerEvent, Delivery, Error, ErrorCode, Message, Producer, Record,
    Result, StartAt, Timestamp, Topic, TopicPartition, Transaction, TransactionalProducer,
};
use seedlog_wire::{
    client::{Address, ClientInput, ClientMachine, ClientOutput},
    ids::ConnectionId,
    security::Authenticated,
    time::{Instant, Now},
};
use tokio::{sync::mpsc, time};

use self::connection::{Connection, ConnectionEvent};
pub use self::runtime::{connect, connect_with};
pub use self::security::{ClientSecurity, SecurityError};
pub use self::unsent::Unsent;
pub use self::{connection::read_frame, transport::Transport};
use crate::{
    Clock,
    oidc::TokenSource,
    sys,
    tls::{Connector, is_rejection, rejection},
};

/// An event from [`Driver::next`].
#[derive(Debug)]
pub enum DriverEvent<E> {
    /// The machine's event.
    Event(E),
    /// A connection attempt failed; the machine retries.
    CannotConnect {
        /// The broker's address.
        to: Address,
        /// A TLS or SASL rejection has the kind `PermissionDenied`.
        error: io::Error,
    },
}

/// A client machine with its sockets, on the runtime of the current thread.
#[derive(Debug)]
pub struct Driver<M> {
    machine: Authenticated<M>,
    tls: Option<Connector>,
    /// `None` without OAUTHBEARER, and while a token is being fetched.
    tokens: Option<Arc<TokenSource>>,
    /// The issuer was unavailable, so the failure of the last login is no rejection.
    lacks_token: bool,
    clock: Clock,
    connections: BTreeMap<ConnectionId, Connection>,
    incoming: mpsc::Receiver<ConnectionEvent>,
    reporter: mpsc::Sender<ConnectionEvent>,
    unsent: Unsent,
    frame_bytes_max: usize,
    /// After a process pause, timeouts are suspended until this time.
    settles: Instant,
}

impl<M: ClientMachine> Driver<M> {
    /// Creates a plaintext driver. `frame_bytes_max` limits the size of a response.
    #[must_use]
    pub fn new(machine: M, frame_bytes_max: usize) -> Self {
        Self::with_security(machine, frame_bytes_max, &ClientSecurity::default())
    }

    /// Like [`Self::new`], with TLS and SASL.
    ///
    /// # Panics
    /// If the system has no source of random bytes.
    #[must_use]
    pub fn with_security(machine: M, frame_bytes_max: usize, security: &ClientSecurity) -> Self {
        let seed = sys::random().expect("the system provides random bytes");
        // A full channel stops reads from the sockets.
        let (reporter, incoming) = mpsc::channel(4);
        Self {
            machine: Authenticated::new(machine, security.login.clone(), seed),
            tls: security.tls.clone(),
            tokens: security.tokens.clone(),
            lacks_token: false,
            clock: Clock::start(),
            connections: BTreeMap::new(),
            incoming,
            reporter,
            unsent: Unsent::default(),
            frame_bytes_max,
            settles: Instant::ORIGIN,
        }
    }

    /// Returns the machine.
    #[must_use]
    pub const fn machine(&self) -> &M {
        self.machine.machine()
    }

    /// Returns the machine, and the current time to pass to its methods.
    pub fn machine_now(&mut self) -> (&mut M, Now) {
        (self.machine.machine_mut(), self.clock.now())
    }

    /// Returns the counter of bytes not yet written to sockets. With acks=0, callers must wait on it for backpressure.
    #[must_use]
    pub fn unsent(&self) -> Unsent {
        self.unsent.clone()
    }

    /// Runs until the next event. Cancel-safe.
    pub async fn next(&mut self) -> DriverEvent<M::Event> {
        self.machine.set_time(self.clock.now());
        loop {
            while let Some(output) = self.machine.poll_output() {
                if let Some(event) = self.perform(output) {
                    return DriverEvent::Event(event);
                }
            }
            if let Some((to, reason)) = self.machine.poll_failure() {
                let error = match std::mem::take(&mut self.lacks_token) {
                    true => io::Error::other(reason),
                    false => rejection(reason),
                };
                return DriverEvent::CannotConnect { to, error };
            }
            self.fetch_token();
            let sleep = self.sleep();
            let before = self.clock.instant();
            let input = tokio::select! {
                biased;
                incoming = self.incoming.recv() => match incoming {
                    Some(ConnectionEvent::Input(input)) => input,
                    Some(ConnectionEvent::CannotConnect { connection, to, error }) => {
                        self.connections.remove(&connection);
                        let input = ClientInput::ConnectFailed { connection };
                        self.machine.handle(self.clock.now(), input);
                        return DriverEvent::CannotConnect { to, error };
                    }
                    Some(ConnectionEvent::Token(source, token)) => {
                        self.on_token(source, token);
                        continue;
                    }
                    // This side keeps a sender, so the channel never closes.
                    None => ClientInput::Timeout,
                },
                () = time::sleep(sleep) => {
                    let now = self.clock.instant();
                    if now.since(before) >= sleep + PAUSE_THRESHOLD {
                        // Responses that arrived during the pause are still in the sockets, and must not time out.
                        self.settles = now.plus_millis(SETTLING_MS);
                        continue;
                    }
                    ClientInput::Timeout
                }
            };
            if let ClientInput::Disconnected { connection } = input {
                self.connections.remove(&connection);
            }
            self.machine.handle(self.clock.now(), input);
        }
    }

    /// Sends all queued frames, so that acks=0 requests are not lost, and closes the connections. Gives up after `timeout`
    /// without progress. Returns the number of unsent bytes, including those of connections that closed earlier.
    pub async fn finish(mut self, timeout: Duration) -> usize {
        // Connection tasks must not block on a channel that is no longer read.
        self.incoming.close();
        let mut connections = std::mem::take(&mut self.connections);
        connections.values_mut().for_each(Connection::end);
        let all = async {
            for open in connections.values_mut() {
                open.ended().await;
            }
        };
        tokio::select! {
            () = all => {}
            () = self.unsent.await_no_progress(timeout) => {}
        }
        self.unsent.bytes()
    }

    fn fetch_token(&mut self) {
        if let Some(source) = self.tokens.take_if(|_| self.machine.wants_token()) {
            spawn_token_fetch(source, self.reporter.clone());
        }
    }

    fn on_token(&mut self, source: Arc<TokenSource>, token: io::Result<String>) {
        self.tokens = Some(source);
        self.lacks_token =
            self.machine.wants_token() && token.as_ref().is_err_and(|error| !is_rejection(error));
        let token = token.map_err(|error| error.to_string());
        self.machine
            .on_token(token.as_deref().map_err(String::as_str));
    }

    fn sleep(&self) -> Duration {
        let deadline = self.machine.deadline().unwrap_or(Instant::NEVER);
        deadline
            .max(self.settles)
            .since(self.clock.instant())
            .min(SLEEP_MAX)
    }

    fn perform(&mut self, output: ClientOutput<M::Event>) -> Option<M::Event> {
        match output {
            ClientOutput::Connect { connection, to } => {
                let reporter = self.reporter.clone();
                let open = Connection::open(
                    connection,
                    to,
                    self.tls.clone(),
                    reporter,
                    self.frame_bytes_max,
                );
                self.connections.insert(connection, open);
            }
            ClientOutput::Send { connection, frame } => {
                if let Some(open) = self.connections.get(&connection) {
                    open.send(self.unsent.frame(frame));
                }
            }
            ClientOutput::Close { connection } => {
                self.connections.remove(&connection);
            }
            ClientOutput::Event(event) => return Some(event),
        }
        None
    }
}

/// A wake-up this late means that the process was paused or starved of CPU.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(1);

/// How long timeouts are suspended after such a pause.
const SETTLING_MS: u64 = 200;

/// The deadline is rechecked at least this often.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);

/// Not a method of the generic driver, which would compile the task again for each machine.
fn spawn_token_fetch(source: Arc<TokenSource>, reporter: mpsc::Sender<ConnectionEvent>) {
    tokio::spawn(async move {
        let token = source.token().await;
        let _driver_is_gone = reporter.send(ConnectionEvent::Token(source, token)).await;
    });
}
