//! Connects an endpoint of the async client to the simulated network.

use std::{cell::Cell, rc::Rc};

use seedlog_client::runtime::Endpoint;
use seedlog_core::{
    client::{Address, ClientMachine},
    time::{Instant, Now},
};

use super::Sockets;
use crate::client::{Client, ClientInput, ClientOutput};

/// The faults of the process that owns an endpoint.
#[derive(Debug, Default)]
pub(crate) struct Condition {
    pub(crate) is_dead: Cell<bool>,
    pub(crate) is_paused: Cell<bool>,
    /// Timers run, but traffic in both directions is held back until the isolation ends.
    pub(crate) is_isolated: Cell<bool>,
}

#[derive(Debug)]
pub(crate) struct Bridge {
    endpoint: Option<Endpoint>,
    sockets: Sockets,
    condition: Rc<Condition>,
    held: Vec<ClientInput>,
}

impl Bridge {
    pub(crate) const fn new(
        endpoint: Endpoint,
        brokers: Vec<Address>,
        condition: Rc<Condition>,
    ) -> Self {
        Self {
            endpoint: Some(endpoint),
            sockets: Sockets::new(brokers),
            condition,
            held: Vec::new(),
        }
    }

    fn close(&mut self) {
        self.endpoint = None;
        self.held.clear();
        self.sockets.close_all();
    }
}

impl Client for Bridge {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if self.condition.is_dead.get() {
            self.sockets
                .outputs
                .retain(|output| matches!(output, ClientOutput::Close(_)));
            self.close();
        }
        let Some(endpoint) = &mut self.endpoint else {
            return;
        };
        self.held.push(input);
        if self.condition.is_paused.get() {
            return;
        }
        let is_isolated = self.condition.is_isolated.get();
        for input in self.held.extract_if(.., |input| {
            !is_isolated || matches!(input, ClientInput::Timeout)
        }) {
            self.sockets.feed(endpoint, now, input);
            self.sockets.next_event(endpoint);
        }
        if endpoint.control().is_closed() {
            self.close();
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        if self.condition.is_isolated.get() && !self.condition.is_dead.get() {
            return None;
        }
        self.sockets.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        self.endpoint
            .as_ref()?
            .deadline()
            .filter(|_| !self.condition.is_paused.get())
    }

    fn is_idle(&self) -> bool {
        self.endpoint.is_none()
    }

    fn status(&self) -> String {
        "application under test".to_owned()
    }
}
