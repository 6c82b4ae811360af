//! The event loop's side of the schema registry's REST thread.

use std::{cell::RefCell, rc::Rc};

use seedlog_core::{
    broker::schemas::{Access, poll_outcome},
    recording::Call,
    registry::Outcome,
    sorted::SortedMap,
};
use tokio::sync::{mpsc, oneshot};

use super::Shard;
use crate::{machine::Machine, registry::Message};

/// The commands that wait for their outcomes, by id.
#[derive(Default)]
pub(super) struct SchemaCommands(SortedMap<u64, oneshot::Sender<Outcome>>);

impl SchemaCommands {
    pub(super) fn take_outcomes(&mut self, machine: &mut dyn Machine) {
        while !self.0.is_empty()
            && let Some((id, outcome)) = machine.as_broker().and_then(poll_outcome)
        {
            // A send fails if the HTTP client has left.
            let _ = self
                .0
                .remove(&id)
                .expect("a command has one outcome")
                .send(outcome);
        }
    }
}

pub(super) async fn run(shard: Rc<RefCell<Shard>>, mut messages: mpsc::Receiver<Message>) {
    let mut id = 0;
    while let Some(message) = messages.recv().await {
        shard.borrow_mut().turn(|shard| match message {
            Message::Command(command, sender) => {
                id += 1;
                shard.queues.schemas.0.insert(id, sender);
                shard.machine.update(Call::Schemas(shard.now, id, command));
                shard.process_outputs();
            }
            Message::Access(query) => {
                let now = shard.now;
                if let Some(access) = shard.machine.as_broker().and_then(|it| Access::at(it, now)) {
                    query(&access, now);
                }
            }
        });
    }
}
