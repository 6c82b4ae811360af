//! Records a broker's inputs for `seedlog replay`. [`seedlog_core::recording`] has the format.

mod files;
#[doc(hidden)]
pub mod panics;
mod writer;

use std::{collections::VecDeque, fmt, sync::Arc};

use seedlog_core::{
    broker::{
        BoxedBroker, Broker, BrokerConfig, CompressedProduce, Identity, Input, Output, mirroring,
        schemas,
    },
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    recording::{Call, Digest, Entry},
    remote::StoreRequest,
    storage::RecordWrite,
    time::{Instant, Now},
};

#[doc(hidden)]
pub use self::files::BUILD_ID;
use self::{files::Settings, writer::Recorder};
use crate::{Machine, oidc::KeySet};

/// A broker that records its inputs if `seedlog.record.dir` is set. Pass [`Self::new`] to [`run`](crate::run).
///
/// A change through [`Machine::as_broker`] is not recorded.
pub struct RecordedBroker {
    broker: BoxedBroker,
    recorder: Option<Recorder>,
    digest: Digest,
    /// Outputs that the digest covers and the driver has not taken.
    outputs: VecDeque<Output>,
    store_requests: VecDeque<StoreRequest>,
}

impl fmt::Debug for RecordedBroker {
    // Only its callers compile the `Debug` code of the whole broker.
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Broker::fmt(&self.broker, f)
    }
}

impl RecordedBroker {
    /// Like [`Broker::new`]. If the recording cannot start, it logs a warning and runs without.
    #[must_use]
    pub fn new(config: BrokerConfig, identity: Identity, now: Now) -> Self {
        let mut recorder = Settings::of(&config)
            .and_then(|settings| Recorder::start(&settings, config.node_id, now.wall));
        recorder.take_if(|it| {
            !it.append(|buffer| {
                Entry::Start(Box::new(config.clone()), identity, now).encode(buffer)
            })
        });
        let broker = BoxedBroker::new(Broker::new(config, identity, now));
        let mut machine = Self {
            broker,
            recorder,
            digest: Digest::default(),
            outputs: VecDeque::new(),
            store_requests: VecDeque::new(),
        };
        machine.record_outputs();
        machine
    }

    /// Every change of a recorded broker goes through here.
    fn call(&mut self, call: Call) {
        self.recorder
            .take_if(|recorder| !recorder.append(|buffer| call.encode(buffer)));
        apply(&mut self.broker, call);
        self.record_outputs();
    }

    fn record_outputs(&mut self) {
        self.recorder.take_if(|recorder| {
            while let Some(output) = self.broker.poll_output() {
                self.digest.add(&output);
                self.outputs.push_back(output);
            }
            while let Some(request) = self.broker.poll_store_request() {
                self.digest.add_store_request(&request);
                self.store_requests.push_back(request);
            }
            !recorder.append(|buffer| Entry::Digest(self.digest.value()).encode(buffer))
        });
    }
}

/// Makes a call, for both a running node and a replay.
#[doc(hidden)]
pub fn apply(broker: &mut Broker, call: Call) {
    match call {
        Call::Input(now, input) => broker.handle(now, input),
        Call::Prevalidated(now, connection, request) => {
            broker.handle_prevalidated(now, connection, request)
        }
        Call::PeerCertificate(connection, name) => broker.on_peer_certificate(connection, &name),
        Call::Volume(total_bytes, usable_bytes) => broker.set_volume(total_bytes, usable_bytes),
        Call::FsyncProgress(oldest_seq) => broker.on_fsync_progress(oldest_seq),
        Call::TokenKeys(now, listener, keys) => {
            if let Ok(keys) = KeySet::parse(&keys) {
                broker.set_token_keys(now, listener, Arc::new(keys));
            }
        }
        Call::Store(now, id, result) => broker.on_store_result(now, id, &result),
        Call::DialFailed(connection, reason) => {
            mirroring::on_dial_failed(broker, connection, &reason)
        }
        Call::EndOfStream(now, connection) => broker.on_end_of_stream(now, connection),
        Call::RequestsWaited(seconds) => broker.on_requests_waited(seconds),
        Call::Schemas(now, id, command) => schemas::submit(broker, now, id, command),
        _ => unreachable!("the node knows every call of its core"),
    }
}

impl Machine for RecordedBroker {
    fn handle(&mut self, now: Now, input: Input) {
        match self.recorder {
            Some(_) => self.call(Call::Input(now, input)),
            None => self.broker.handle(now, input),
        }
    }

    fn handle_prevalidated(
        &mut self,
        now: Now,
        connection: ConnectionId,
        request: CompressedProduce,
    ) {
        self.call(Call::Prevalidated(now, connection, request));
    }

    fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        self.call(Call::PeerCertificate(connection, name.to_owned()));
    }

    fn update(&mut self, call: Call) {
        self.call(call);
    }

    fn as_broker(&mut self) -> Option<&mut Broker> {
        Some(&mut self.broker)
    }

    fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            return self.broker.poll_output();
        }
        self.outputs.pop_front()
    }

    /// While a recording runs, its digest has taken every output already.
    #[inline]
    fn take_record_write(&mut self) -> Option<RecordWrite> {
        self.broker.take_record_write()
    }

    fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.store_requests
            .pop_front()
            .or_else(|| self.broker.poll_store_request())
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
