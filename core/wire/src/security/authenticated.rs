//! SASL for any client machine.

use std::collections::BTreeMap;

use super::{ClientStep, Login, SaslClient, generator};
use crate::{
    client::{Address, ClientInput, ClientMachine, ClientOutput},
    ids::ConnectionId,
    time::{Instant, Now},
};

/// A client machine whose connections authenticate with SASL before it uses them.
#[derive(Debug)]
pub struct Authenticated<M> {
    machine: M,
    sasl: Option<Box<SaslClient>>,
    addresses: BTreeMap<ConnectionId, Address>,
    failure: Option<(Address, String)>,
    /// The time of the last input.
    now: Option<Now>,
}

impl<M> Authenticated<M> {
    /// Wraps a machine; without a login it behaves as before. SCRAM nonces come from `seed`, which must be unpredictable.
    #[must_use]
    pub fn new(machine: M, login: Option<Login>, seed: [u8; 32]) -> Self {
        Self {
            machine,
            sasl: login
                .map(|login| Box::new(SaslClient::new(login, generator(seed, "client nonces")))),
            addresses: BTreeMap::new(),
            failure: None,
            now: None,
        }
    }

    /// Returns the wrapped machine.
    #[must_use]
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the wrapped machine, to give it work. Inputs and outputs must pass through the wrapper.
    pub const fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Updates the time without an input. A driver that may have been blocked past its deadline calls this before it takes
    /// outputs, so that no request is sent on an expired session.
    pub const fn set_time(&mut self, now: Now) {
        self.now = Some(now);
    }

    /// Returns whether an OAUTHBEARER exchange waits for [`Self::on_token`].
    #[must_use]
    pub fn wants_token(&self) -> bool {
        let mut waiting = self.sasl.iter().flat_map(|sasl| sasl.awaiting_token());
        waiting.next().is_some()
    }

    /// Continues the exchanges that wait for a bearer token, or fails them with a reason.
    pub fn on_token(&mut self, token: Result<&str, &str>) {
        if let Some(sasl) = &mut self.sasl {
            sasl.on_bearer_token(token);
        }
    }

    /// Takes the broker and the reason of the latest failed authentication. The machine retries as after a lost connection.
    pub const fn poll_failure(&mut self) -> Option<(Address, String)> {
        self.failure.take()
    }
}

impl<M: ClientMachine> ClientMachine for Authenticated<M> {
    type Event = M::Event;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = Some(now);
        if let Some(sasl) = &mut self.sasl {
            match &input {
                ClientInput::Connected { connection }
                    if self.addresses.contains_key(connection) =>
                {
                    return sasl.authenticate(*connection);
                }
                ClientInput::Frame { connection, bytes }
                    if sasl.on_frame(now.instant, *connection, bytes) =>
                {
                    return;
                }
                ClientInput::ConnectFailed { connection }
                | ClientInput::Disconnected { connection } => {
                    self.addresses.remove(connection);
                    sasl.on_closed(*connection);
                }
                _ => {}
            }
        }
        self.machine.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<ClientOutput<M::Event>> {
        let Some(sasl) = &mut self.sasl else {
            return self.machine.poll_output();
        };
        loop {
            while let Some(((connection, step), now)) = sasl.poll().zip(self.now) {
                match step {
                    ClientStep::Send(frame) => {
                        return Some(ClientOutput::Send { connection, frame });
                    }
                    ClientStep::Ready => self
                        .machine
                        .handle(now, ClientInput::Connected { connection }),
                    ClientStep::Failed(reason) => {
                        self.failure = self.addresses.remove(&connection).zip(Some(reason));
                        self.machine
                            .handle(now, ClientInput::Disconnected { connection });
                        return Some(ClientOutput::Close { connection });
                    }
                }
            }
            let output = self.machine.poll_output()?;
            match output {
                ClientOutput::Send { connection, frame } => {
                    sasl.send(self.now?.instant, connection, frame);
                    continue;
                }
                ClientOutput::Connect { connection, ref to } => {
                    self.addresses.insert(connection, to.clone());
                }
                ClientOutput::Close { connection } => {
                    self.addresses.remove(&connection);
                    sasl.on_closed(connection);
                }
                ClientOutput::Event(_) => {}
            }
            return Some(output);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        // Outputs carry no time, so a timeout has to advance `now` past a renewal.
        let renewal = self
            .sasl
            .as_ref()
            .zip(self.now)
            .and_then(|(sasl, now)| sasl.next_renewal(now.instant));
        self.machine.deadline().into_iter().chain(renewal).min()
    }
}
