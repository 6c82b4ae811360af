//! Writes the input records.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::oneshot,
    task::{JoinHandle, JoinSet},
    time,
};

use super::history::Id;
use crate::client::{Client, Record, Result};

/// Bounds the memory that the verdict needs for the input.
const RECORDS_MAX: u32 = 1_000_000;
const BYTES_MAX: usize = 256 << 20;

/// Makes records with unique ids.
#[derive(Clone, Debug)]
struct Source {
    topic: String,
    template: String,
    last_id: Arc<AtomicU32>,
}

impl Source {
    fn next(&self) -> (Id, Record) {
        let id = Id(self.last_id.fetch_add(1, Ordering::Relaxed) + 1);
        let key = id.to_string();
        (
            id,
            Record::new(&self.topic, self.template.replace("{id}", &key)).key(key),
        )
    }
}

#[derive(Debug)]
pub(super) struct Feeder {
    client: Client,
    source: Source,
    /// Dropped to end the task.
    running: oneshot::Sender<()>,
    task: JoinHandle<Result<(), String>>,
}

impl Feeder {
    pub(super) fn start(client: &Client, topic: &str, template: &str, rate: u32) -> Self {
        let source = Source {
            topic: topic.to_owned(),
            template: template.to_owned(),
            last_id: Arc::default(),
        };
        let (running, stopped) = oneshot::channel();
        let task = tokio::spawn(feed(client.clone(), source.clone(), rate, stopped));
        Self {
            client: client.clone(),
            source,
            running,
            task,
        }
    }

    /// Returns a future that writes records in a transaction and aborts it. Its output is the number of those in the log.
    pub(super) fn write_aborted(
        &self,
        open_for: Duration,
    ) -> impl Future<Output = Result<usize>> + use<> {
        const RECORDS: usize = 10;
        let (client, source) = (self.client.clone(), self.source.clone());
        async move {
            let mut producer = client.transactional_producer("seedlog-test-input").await?;
            let mut transaction = producer.begin().await?;
            let (ids, records): (Vec<Id>, Vec<Record>) =
                (0..RECORDS).map(|_| source.next()).unzip();
            for record in records {
                transaction.send(record).await?;
            }
            // An abort drops the records that have not been sent.
            time::sleep(open_for).await;
            transaction.abort().await?;
            let log = client.read_to_end(&source.topic).await?;
            let keys: Vec<String> = ids.iter().map(Id::to_string).collect();
            Ok(keys
                .iter()
                .filter(|key| {
                    log.iter()
                        .any(|message| message.key.as_deref() == Some(key.as_bytes()))
                })
                .count())
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until every record is acknowledged.
    pub(super) async fn finish(self) -> Result<(), String> {
        drop(self.running);
        let result = self
            .task
            .await
            .unwrap_or_else(|error| Err(error.to_string()));
        result.map_err(|error| format!("cannot write the input: {error}"))
    }
}

async fn feed(
    client: Client,
    source: Source,
    rate: u32,
    mut stopped: oneshot::Receiver<()>,
) -> Result<(), String> {
    let producer = client.producer().map_err(|error| error.to_string())?;
    let mut ticks = time::interval(Duration::from_secs(1) / rate);
    // One task per record, so that a partition without a leader does not hold up the others.
    let mut sends = JoinSet::new();
    let mut is_running = true;
    loop {
        tokio::select! {
            _ = &mut stopped, if is_running => is_running = false,
            _ = ticks.tick(), if is_running => {
                let (producer, (id, record)) = (producer.clone(), source.next());
                if id.0 > RECORDS_MAX || id.0 as usize * source.template.len() > BYTES_MAX {
                    return Err(format!("it exceeds the limit of {RECORDS_MAX} records or {} MiB; lower --rate", BYTES_MAX >> 20));
                }
                sends.spawn(async move { producer.send(record).await });
            }
            Some(sent) = sends.join_next() => {
                sent.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
            }
            else => return Ok(()),
        }
    }
}
