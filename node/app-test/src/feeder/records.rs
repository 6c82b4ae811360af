//! The built-in input: records with unique ids.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use seedlog_server::client::{Client, Delivery, Record, Result};
use tokio::{sync::oneshot, task::JoinSet, time};

use super::{
    super::{
        args::{BadInput, Topics, Workload},
        history::{Id, Partition},
        template::Template,
    },
    Load, Pace, check_limits,
};

#[derive(Clone, Debug)]
pub(crate) struct Source {
    client: Client,
    inputs: Vec<Topics>,
    template: Template,
    keys: Option<u32>,
    last_id: Arc<AtomicU32>,
}

impl Source {
    pub(super) fn new(client: &Client, workload: &Workload, template: &Template) -> Self {
        Self {
            client: client.clone(),
            inputs: workload.inputs.clone(),
            template: template.clone(),
            keys: workload.keys,
            last_id: Arc::default(),
        }
    }

    /// Returns the next id, and its record for each --input.
    fn next(&self) -> Result<(Id, Vec<Record>), String> {
        let id = Id(self.last_id.fetch_add(1, Ordering::Relaxed) + 1);
        Ok((id, self.records(id, None)?))
    }

    /// Returns an id's records, or bad ones for the same topics. Those have no id.
    fn records(&self, id: Id, bad: Option<BadInput>) -> Result<Vec<Record>, String> {
        /// Neither UTF-8, nor the wire format of a schema registry, nor a Protobuf field.
        const UNDECODABLE: &[u8] = b"\xff\xfe{undecodable\x80";
        let key = |own: String| self.keys.map_or(own, |keys| format!("key-{}", id.0 % keys));
        let record = |topics: &Topics| {
            let (topic, bad_key) = (topic_of(topics, id), || key(format!("bad-{}", id.0)));
            Ok(match bad {
                Some(BadInput::Tombstone) => Record::tombstone(topic, bad_key()),
                Some(BadInput::Undecodable) => Record::new(topic, UNDECODABLE).key(bad_key()),
                Some(BadInput::Duplicate) | None => {
                    Record::new(topic, self.template.value(topic, id)?).key(key(id.to_string()))
                }
            })
        };
        self.inputs.iter().map(record).collect()
    }

    /// Writes bad records amid good ones, in the same batches. Returns the ids that they are made from.
    pub(crate) async fn write_bad(
        self,
        kind: BadInput,
    ) -> Result<Vec<Id>, Box<dyn std::error::Error>> {
        const IDS: usize = 30;
        const PAUSE: Duration = Duration::from_millis(500);
        let (producer, mut ids) = (self.client.with("linger.ms", 20).producer()?, Vec::new());
        // The duplicates of the second round are those of an earlier batch.
        for round in 0..2 {
            time::sleep(PAUSE * round as u32).await;
            let mut records = Vec::new();
            for index in 0..IDS {
                let (id, good) = self.next()?;
                ids.push(id);
                records.extend(good);
                if index == IDS / 2 {
                    for id in &ids[3 * round..][..3] {
                        records.extend(self.records(*id, Some(kind))?);
                    }
                }
            }
            let sends = JoinSet::from_iter(records.into_iter().map(|record| {
                let producer = producer.clone();
                async move { producer.send(record).await }
            }));
            sends
                .join_all()
                .await
                .into_iter()
                .try_for_each(|it| it.map(drop))?;
        }
        ids.truncate(6);
        Ok(ids)
    }

    /// Writes records in a transaction and aborts it. Returns the number of those in the log.
    pub(crate) async fn write_aborted(
        self,
        open_for: Duration,
    ) -> Result<usize, Box<dyn std::error::Error>> {
        const IDS: usize = 10;
        let mut producer = self
            .client
            .transactional_producer("seedlog-test-input")
            .await?;
        let mut transaction = producer.begin().await?;
        let (ids, records): (Vec<Id>, Vec<_>) = (0..IDS)
            .map(|_| self.next())
            .collect::<Result<_, String>>()?;
        for record in records.into_iter().flatten() {
            transaction.send(record).await?;
        }
        // An abort drops the records that have not been sent.
        time::sleep(open_for).await;
        transaction.abort().await?;
        let mut count = 0;
        for topic in self.inputs.iter().flatten() {
            let log = self.client.read_to_end(topic).await?;
            count += log
                .iter()
                .filter_map(|it| it.value.as_deref())
                .filter(|value| Id::all_in(value).any(|id| ids.contains(&id)))
                .count();
        }
        Ok(count)
    }

    pub(super) async fn feed(
        self,
        mut pace: Pace,
        load: Load,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<BTreeSet<Id>, String> {
        let producer = self.client.producer().map_err(|error| error.to_string())?;
        // One task per record, so that a partition without a leader does not hold up the others.
        let mut sends: JoinSet<Result<(Id, Arc<str>, Delivery)>> = JoinSet::new();
        let mut unsent: Vec<(usize, Id, Record)> = Vec::new();
        let mut is_running = true;
        loop {
            tokio::select! {
                _ = &mut stopped, if is_running => is_running = false,
                () = pace.tick(), if is_running => {
                    let (id, records) = self.next()?;
                    let count = id.0 as usize * records.len();
                    check_limits(count, count * self.template.text_bytes())?;
                    unsent.extend(records.into_iter().enumerate().map(|(input, record)| (input, id, record)));
                }
                Some(sent) = sends.join_next() => {
                    let (id, topic, stored) = sent.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
                    let partition = Partition { topic, index: stored.partition };
                    load.on_stored(id, partition, stored.offset.expect("the producer awaits acknowledgements"));
                }
                else => return Ok(BTreeSet::new()),
            }

            let is_skewed = is_running && load.is_skewed();
            for (input, id, record) in unsent.extract_if(.., |it| it.0 == 0 || !is_skewed) {
                let topic = Arc::from(topic_of(&self.inputs[input], id));
                let producer = producer.clone();
                sends.spawn(async move { producer.send(record).await.map(|it| (id, topic, it)) });
            }
        }
    }
}

/// The topics of one --input get the ids in turn.
fn topic_of(topics: &Topics, id: Id) -> &str {
    &topics[id.0 as usize % topics.len()]
}
