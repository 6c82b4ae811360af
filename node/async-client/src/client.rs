//! The entry point, which creates producers, consumers and admin clients from shared settings.

use std::{fmt::Display, sync::Arc, time::Duration};

use seedlog_wire::client::{Address, ClientConfig};

use crate::{
    Admin, Consumer, Error, Message, Producer, Result, TransactionalProducer, reader,
    runtime::{self, Runtime},
    settings::Settings,
};

/// An application's access to a cluster, to timers and to tasks. It holds settings; producers and consumers hold the connections.
#[derive(Clone, Debug)]
pub struct Client {
    runtime: Arc<dyn Runtime>,
    settings: Result<Settings>,
}

impl Client {
    /// Creates a client on a runtime. Applications get theirs from `seedlog::client::connect` or from the test kit.
    #[must_use]
    pub fn new(runtime: Arc<dyn Runtime>, bootstrap: Vec<Address>) -> Self {
        let settings = if bootstrap.is_empty() {
            Err(Error::Invalid(
                "no bootstrap address: expected HOST:PORT".to_owned(),
            ))
        } else {
            Ok(Settings::new(ClientConfig::new(bootstrap, "seedlog", 0)))
        };
        Self { runtime, settings }
    }

    /// Returns a copy with one of Kafka's client settings changed. If it is invalid, making a producer, consumer or admin client fails.
    #[must_use]
    pub fn with(&self, name: &str, value: impl Display) -> Self {
        let mut client = self.clone();
        if let Ok(settings) = &mut client.settings
            && let Err(problem) = settings.set(name, value.to_string().trim())
        {
            client.settings = Err(Error::Invalid(format!(
                "client setting {name:?}: {problem}"
            )));
        }
        client
    }

    /// Creates a producer. It is idempotent unless the settings rule that out.
    pub fn producer(&self) -> Result<Producer> {
        Producer::new(&self.runtime, self.settings()?)
    }

    /// Creates a consumer that joins `group` and subscribes to `topics`.
    pub fn consumer(&self, group: &str, topics: &[&str]) -> Result<Consumer> {
        Consumer::subscribe(&self.runtime, self.settings()?, group, topics)
    }

    /// Creates a consumer of these partitions that joins no group. With `group` it starts at that group's offsets and can commit to it;
    /// a partition without an offset starts as `auto.offset.reset` says.
    pub async fn assign(
        &self,
        group: Option<&str>,
        partitions: &[(&str, i32)],
    ) -> Result<Consumer> {
        Consumer::assign(&self.runtime, self.settings()?, group, partitions).await
    }

    /// Creates a transactional producer. When this returns, earlier producers with this id are fenced and their transaction has ended.
    pub async fn transactional_producer(&self, id: &str) -> Result<TransactionalProducer> {
        TransactionalProducer::new(&self.runtime, self.settings()?, id).await
    }

    /// Creates an admin client.
    pub fn admin(&self) -> Result<Admin> {
        Ok(Admin::new(&self.runtime, self.settings()?))
    }

    /// Reads a whole topic into memory, ordered by partition and offset, up to its end at the time of the call.
    ///
    /// Under `read_committed` it waits for the transactions that are open at that time.
    pub async fn read_to_end(&self, topic: &str) -> Result<Vec<Message>> {
        let ends = self.admin()?.end_offsets(topic).await?;
        reader::read(&self.runtime, self.settings()?, topic, ends).await
    }

    /// Sleeps on the runtime's clock, which is virtual in a simulation.
    pub async fn sleep(&self, duration: Duration) {
        self.runtime.sleep(duration).await;
    }

    /// Returns the future's output, or drops it and returns `None` after `limit`.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        runtime::timeout(&*self.runtime, limit, future).await
    }

    /// Runs a task in the background. In a simulation it ends with its application.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(Box::pin(task));
    }

    fn settings(&self) -> Result<Settings> {
        let mut settings = self.settings.clone()?;
        settings.client.seed = self.runtime.random();
        Ok(settings)
    }
}
