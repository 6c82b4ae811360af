//! The event loop's side of the schema registry's REST thread, and of the logins to the monitoring listener.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use seedlog_core::{
    broker::{Call, schemas::Access},
    registry::Outcome,
};
use tokio::sync::{mpsc, oneshot};

use super::Shard;
use crate::registry::Message;

/// The commands that wait for their outcomes, by id.
#[derive(Default)]
pub(super) struct SchemaCommands(BTreeMap<u64, oneshot::Sender<Outcome>>);

impl SchemaCommands {
    pub(super) fn complete(&mut self, id: u64, outcome: Outcome) {
        let sender = self.0.remove(&id).expect("a command has one outcome");
        // A send fails if the HTTP client has left.
        let _ = sender.send(outcome);
    }
}

pub(super) async fn run(shard: Rc<RefCell<Shard>>, mut messages: mpsc::Receiver<Message>) {
    let mut id = 0;
    while let Some(message) = messages.recv().await {
        shard.borrow_mut().turn(|shard| match message {
            Message::Command(command, sender) => {
                id += 1;
                shard.schemas.0.insert(id, sender);
                let command = Box::new(command);
                shard.feed(Call::Schemas { id, command });
            }
            Message::Access(query) => {
                let now = shard.now;
                if let Some(access) = shard.machine.broker().and_then(|it| Access::at(it, now)) {
                    query(&access, now);
                }
            }
        });
    }
}
