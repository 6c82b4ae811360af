//! The REST thread's channel to the event loop, and its worker threads.

use std::sync::Arc;

use seedlog_core::{
    broker::schemas::Access,
    registry::{Command, Outcome},
    time::Now,
};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::spawn_blocking,
};

use super::{Result, failure};

type Query = Box<dyn FnOnce(&Access<'_>, Now) + Send>;

pub(crate) enum Message {
    Command(Command, oneshot::Sender<Outcome>),
    /// Dropped unless the broker serves clients, and its credentials and ACLs are current.
    Access(Query),
}

pub(crate) struct BrokerHandle(mpsc::Sender<Message>);

impl BrokerHandle {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Message>) {
        let (sender, receiver) = mpsc::channel(16);
        (Self(sender), receiver)
    }

    pub(super) async fn closed(&self) {
        self.0.closed().await;
    }

    pub(super) async fn run(&self, command: Command) -> Outcome {
        self.call(|sender| Message::Command(command, sender))
            .await?
    }

    pub(super) async fn access<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Access<'_>, Now) -> T + Send + 'static,
    ) -> Result<T> {
        self.call(|sender| {
            Message::Access(Box::new(|access, now| {
                drop(sender.send(query(access, now)))
            }))
        })
        .await
    }

    async fn call<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> Result<T> {
        let (sender, receiver) = oneshot::channel();
        // A failed send drops `sender` too.
        let _ = self.0.send(message(sender)).await;
        receiver
            .await
            .map_err(|_| failure(503, "The node is starting, stopping, or out of sync with the controller quorum (seedlog.access.max.staleness.ms)."))
    }
}

/// A bounded number of threads. A job counts until it ends, even if its client has left.
pub(super) struct Workers(Arc<Semaphore>);

impl Workers {
    pub(super) fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let (sender, result) = oneshot::channel();
        // The box spares a copy of tokio's task code for each type of job.
        let job: Box<dyn FnOnce() + Send> = Box::new(move || {
            let _permit = permit;
            let _client_has_left = sender.send(job());
        });
        spawn_blocking(job);
        // A job that panics drops the sender.
        result.await.map_err(|_| {
            failure(
                500,
                "An internal error ended the request; see the node's log.",
            )
        })
    }
}
