//! Runs the machine's object store requests on blocking threads. The machine limits how many are in flight.

use std::{cell::RefCell, rc::Rc};

use seedlog_core::{
    broker::Call,
    remote::{StoreError, StoreRequest},
};
use tokio::{
    sync::mpsc::{UnboundedSender, unbounded_channel},
    task::spawn_blocking,
};

use super::{Shard, tasks::spawn};
use crate::remote::ObjectStore;

/// The queue to the task that starts requests. Neither exists without tiered storage.
#[derive(Default)]
pub(super) struct StoreQueue(Option<UnboundedSender<StoreRequest>>);

impl StoreQueue {
    pub(super) fn submit(&self, request: StoreRequest) {
        if let Some(sender) = &self.0 {
            // The receiver is dropped only when the event loop ends.
            let _ = sender.send(request);
        }
    }
}

pub(super) fn start(shard: &Rc<RefCell<Shard>>, store: Option<ObjectStore>) {
    let Some(store) = store else { return };
    let (sender, mut requests) = unbounded_channel();
    shard.borrow_mut().store = StoreQueue(Some(sender));
    let shard = Rc::clone(shard);
    spawn(async move {
        while let Some(request) = requests.recv().await {
            spawn(perform(Rc::clone(&shard), store.clone(), request));
        }
    });
}

async fn perform(shard: Rc<RefCell<Shard>>, store: ObjectStore, request: StoreRequest) {
    let StoreRequest { id, op } = request;
    let result = spawn_blocking(move || store.perform(&op))
        .await
        .unwrap_or_else(|_| Err(StoreError::Failed("the request was aborted".to_owned())));
    shard
        .borrow_mut()
        .turn(|shard| shard.feed(Call::Store { id, result }));
}
