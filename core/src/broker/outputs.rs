//! Hands outputs and file operations to the driver.

use super::{Broker, Output};
use crate::storage::RecordWrite;

impl Broker {
    /// Takes the oldest output.
    pub fn poll_output(&mut self) -> Option<Output> {
        let id = self.storage.unassembled();
        if let (Some(_), Some(Output::Storage(op))) = (id, self.outputs.front_mut()) {
            self.storage.assemble(op);
        }
        self.outputs.pop_front()
    }

    pub(super) fn hand_out_storage(&mut self) {
        while let Some(op) = self.storage.pop_unassembled() {
            self.disk.on_submitted(self.now.instant, &op);
            self.outputs.push_back(Output::Storage(op));
        }
    }
}

/// Takes the write of a journal record out of the outputs, before [`Broker::poll_output`] would assemble it.
#[doc(hidden)]
#[inline]
pub fn take_record_write(broker: &mut Broker) -> Option<RecordWrite> {
    let id = broker.storage.unassembled()?;
    let is_it = |output: &Output| matches!(output, Output::Storage(op) if op.id == id);
    let at = broker.outputs.iter().rposition(is_it)?;
    broker.outputs.remove(at);
    broker.storage.take_record()
}
