//! Records a broker's calls for `seedlog replay`. [`seedlog_core::recording`] has the format.

mod files;
pub mod panics;
mod writer;

use std::{collections::VecDeque, sync::Arc};

use seedlog_core::{
    broker::{Broker, BrokerConfig, Call, Effect, Identity},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    recording::{Digest, Entry, encode_call},
    time::{Instant, Now},
};

pub use self::files::BUILD_ID;
use self::{files::Settings, writer::Recorder};
use crate::{machine::Machine, oidc::KeySet};

/// A broker that records its inputs if `seedlog.record.dir` is set. Pass [`Self::new`] to [`run`](crate::run).
#[derive(Debug)]
pub struct RecordedBroker {
    broker: Broker,
    recorder: Option<Recorder>,
    digest: Digest,
    /// Effects that the digest covers and the driver has not taken.
    effects: VecDeque<Effect>,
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

        let mut machine = Self {
            broker: Broker::new(config, identity, now),
            recorder,
            digest: Digest::default(),
            effects: VecDeque::new(),
        };
        machine.record_effects();
        machine
    }

    fn record_effects(&mut self) {
        self.recorder.take_if(|recorder| {
            while let Some(effect) = self.broker.poll_effect() {
                self.digest.add_effect(&effect);
                self.effects.push_back(effect);
            }
            !recorder.append(|buffer| Entry::Digest(self.digest.value()).encode(buffer))
        });
    }
}

/// Makes a call, for both a running node and a replay.
pub fn apply(broker: &mut Broker, now: Now, mut call: Call) {
    // A recording keeps an issuer's keys as text, and the core cannot parse that.
    if let Call::TokenKeys {
        key_set, verifier, ..
    } = &mut call
        && let Ok(keys) = KeySet::parse(key_set)
    {
        *verifier = Some(Arc::new(keys));
    }
    broker.call(now, call);
}

impl Machine for RecordedBroker {
    fn call(&mut self, now: Now, call: Call) {
        // The call is written first, so that the recording includes one that panics.
        self.recorder
            .take_if(|recorder| !recorder.append(|buffer| encode_call(now, &call, buffer)));
        apply(&mut self.broker, now, call);
        self.record_effects();
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        if self.effects.is_empty() {
            return self.broker.poll_effect();
        }
        self.effects.pop_front()
    }

    fn broker(&mut self) -> Option<&Broker> {
        Some(&self.broker)
    }

    fn takes_end_of_stream(&mut self, _connection: ConnectionId) -> bool {
        true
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
