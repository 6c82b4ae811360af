//! A recorded broker as a [`Machine`], for programs that wrap one.

use seedlog_core::{
    broker::{Broker, CompressedProduce, Effect, Input, Output},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    recording::Call,
    remote::StoreRequest,
    time::{Instant, Now},
};

use super::RecordedBroker;
use crate::Machine;

/// Leaves the schema registry's outcomes in the broker, where the driver of a [`Machine`] finds them.
fn poll(broker: &mut Broker) -> Option<Effect> {
    let output = broker.poll_output().map(Effect::from);
    output.or_else(|| broker.poll_store_request().map(Effect::Store))
}

const fn is_store_request(effect: &Effect) -> bool {
    matches!(effect, Effect::Store(_))
}

impl Machine for RecordedBroker {
    fn handle(&mut self, now: Now, input: Input) {
        self.record(now, input.into(), poll);
    }

    fn handle_prevalidated(
        &mut self,
        now: Now,
        connection: ConnectionId,
        request: CompressedProduce,
    ) {
        self.update(Call::Prevalidated(now, connection, request));
    }

    fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        self.update(Call::PeerCertificate(connection, name.to_owned()));
    }

    fn update(&mut self, call: Call) {
        let (now, call) = call.split();
        self.record(now.unwrap_or_default(), call, poll);
    }

    fn as_broker(&mut self) -> Option<&mut Broker> {
        Some(&mut self.broker)
    }

    fn poll_output(&mut self) -> Option<Output> {
        let Some(index) = self.effects.iter().position(|it| !is_store_request(it)) else {
            return self.broker.poll_output();
        };
        let output = self.effects.remove(index)?.try_into();
        Some(output.expect("only outputs and store requests are queued"))
    }

    fn poll_store_request(&mut self) -> Option<StoreRequest> {
        let index = self.effects.iter().position(is_store_request);
        match index.and_then(|index| self.effects.remove(index)) {
            Some(Effect::Store(request)) => Some(request),
            _ => self.broker.poll_store_request(),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.broker.deadline()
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
