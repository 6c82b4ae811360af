//! The boundary of releases up to 0.3.0, as wrappers around [`Broker::call`] and [`Broker::poll_effect`].
//!
//! Programs written against those releases need it. No code of Seedlog but its tests uses it, and it gains nothing new.

mod components;
mod enums;

use std::sync::Arc;

pub use self::enums::{Input, Output};
use super::{Broker, Call, Effect};
pub use crate::frontend::CheckedFrame as CompressedProduce;
use crate::{
    frontend::VolumeSize,
    ids::ConnectionId,
    remote::{StoreRequest, StoreResult},
    security::TokenVerifier,
    time::{Instant, Now},
};

impl Broker {
    /// Like [`Self::call`], for an [`Input`].
    pub fn handle(&mut self, now: Now, input: Input) {
        self.call(now, input.into());
    }

    /// Makes a [`Call::CheckedFrame`].
    pub fn handle_prevalidated(
        &mut self,
        now: Now,
        connection: ConnectionId,
        request: CompressedProduce,
    ) {
        let frame = Box::new(request);
        self.call(now, Call::CheckedFrame { connection, frame });
    }

    /// Makes a [`Call::Store`].
    pub fn on_store_result(&mut self, now: Now, id: u64, result: &StoreResult) {
        let result = result.clone();
        self.call(now, Call::Store { id, result });
    }

    /// Makes a [`Call::PeerCertificate`].
    pub fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        let name = name.to_owned();
        self.call(self.now, Call::PeerCertificate { connection, name });
    }

    /// Makes a [`Call::FsyncProgress`].
    pub fn on_fsync_progress(&mut self, oldest_seq: u64) {
        self.call(self.now, Call::FsyncProgress { oldest_seq });
    }

    /// Does what [`Call::Volume`] does.
    pub const fn set_volume(&mut self, total_bytes: u64, usable_bytes: u64) {
        // A `const fn` cannot make a call.
        self.frontend.volume = Some(VolumeSize {
            total_bytes,
            usable_bytes,
        });
    }

    /// Replaces the keys that verify the bearer tokens of a listener, by its index. Call it after every successful fetch.
    ///
    /// # Panics
    /// Unless [`uses_bearer_tokens`](crate::security::uses_bearer_tokens) holds for the listener.
    pub fn set_token_keys(&mut self, now: Instant, listener: usize, keys: Arc<dyn TokenVerifier>) {
        let call = Call::TokenKeys {
            fetched_at: now,
            listener,
            key_set: String::new(),
            verifier: Some(keys),
        };
        self.call(self.now, call);
    }

    /// Like [`Self::poll_effect`], for the effects that are an [`Output`].
    pub fn poll_output(&mut self) -> Option<Output> {
        let effect = self.outputs.pop_front()?;
        let output = effect.assemble(self.storage.record_buffer()).try_into();
        Some(output.expect("other effects wait in the queues of their components"))
    }

    /// Like [`Self::poll_effect`], for [`Effect::Store`]. With `remote.log.storage.system.enable=true`, a driver drains these as
    /// it does the outputs.
    pub fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.replicas.poll_store_request()
    }

    /// Like [`Self::poll_effect`], for the schema registry's outcomes.
    #[doc(hidden)]
    pub fn poll_schema_outcome(&mut self) -> Option<Effect> {
        self.poll_registry()
    }
}
