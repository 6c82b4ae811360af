//! The one way out of a broker.

use super::{Broker, Effect};

impl Broker {
    /// Takes the oldest effect. After each [`Self::call`], a driver takes all of them.
    #[inline]
    pub fn poll_effect(&mut self) -> Option<Effect> {
        // Nothing depends on the order between these three queues.
        self.outputs
            .pop_front()
            .or_else(|| self.replicas.poll_store_request().map(Effect::Store))
            .or_else(|| self.poll_registry())
    }

    pub(super) fn poll_registry(&mut self) -> Option<Effect> {
        let (id, outcome) = self.coordinators.schemas.router.poll_outcome()?;
        Some(Effect::Schemas(id, Box::new(outcome)))
    }

    /// Queues the file operations of a step behind its other effects.
    pub(super) fn hand_out_storage(&mut self) {
        while let Some(op) = self.storage.pop() {
            self.disk.on_submitted(self.now.instant, &op);
            self.outputs.push_back(Effect::Storage(op));
        }
    }
}
