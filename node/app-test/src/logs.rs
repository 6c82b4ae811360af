//! Reads the topics' records at the end of a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use seedlog_server::client::{Client, ErrorCode, Message, Result};
use tokio::time::{self, Instant};

use super::history::{Content, History, Partition};

/// How long the followers get to replicate the last writes with `acks=1`.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    pub(crate) records: BTreeMap<i64, Stored>,
    /// The high watermark.
    pub(crate) end: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) content: Content,
    pub(crate) is_aborted: bool,
}

impl Log {
    pub(crate) fn committed(&self) -> impl DoubleEndedIterator<Item = (i64, &Content)> {
        let committed = self.records.iter().filter(|(_, stored)| !stored.is_aborted);
        committed.map(|(offset, stored)| (*offset, &stored.content))
    }
}

pub(crate) type Logs = BTreeMap<Partition, Log>;

/// Reads the topics that still exist, at least as far as the history reaches.
pub(crate) async fn read(
    client: &Client,
    topics: impl IntoIterator<Item = Arc<str>>,
    history: &History,
) -> Result<Logs> {
    let mut logs = Logs::new();
    for topic in topics {
        match read_topic(client, &topic, history).await {
            Ok(partitions) => logs.extend(partitions),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(logs)
}

async fn read_topic(client: &Client, topic: &Arc<str>, history: &History) -> Result<Logs> {
    let (admin, deadline) = (client.admin()?, Instant::now() + REPLICATION_TIMEOUT);
    let ends = loop {
        let ends = admin.end_offsets(topic).await?;
        let mut writes = history
            .writes
            .iter()
            .filter(|write| write.partition.topic == *topic);
        if writes.all(|write| write.acknowledged < ends.get(&write.partition.index).copied())
            || Instant::now() >= deadline
        {
            break ends;
        }
        time::sleep(POLL_INTERVAL).await;
    };
    let partition = |index| Partition {
        topic: Arc::clone(topic),
        index,
    };
    let mut logs: Logs = ends
        .into_iter()
        .map(|(index, end)| {
            (
                partition(index),
                Log {
                    end,
                    ..Log::default()
                },
            )
        })
        .collect();
    // The second read starts later and waits for open transactions, so it misses only aborted records.
    for (level, is_aborted) in [("read_uncommitted", true), ("read_committed", false)] {
        for message in client
            .with("isolation.level", level)
            .read_to_end(topic)
            .await?
        {
            let log = logs.entry(partition(message.partition)).or_default();
            log.records.insert(
                message.offset,
                Stored {
                    content: content(&message),
                    is_aborted,
                },
            );
        }
    }
    // Or records that were deleted meanwhile, as Kafka Streams does in its repartition topics.
    if logs
        .values()
        .any(|log| log.committed().count() < log.records.len())
    {
        let left = client
            .with("isolation.level", "read_uncommitted")
            .read_to_end(topic)
            .await?;
        let left: BTreeSet<_> = left.iter().map(|it| (it.partition, it.offset)).collect();
        for (partition, log) in &mut logs {
            log.records
                .retain(|offset, it| !it.is_aborted || left.contains(&(partition.index, *offset)));
        }
    }
    Ok(logs)
}

fn content(message: &Message) -> Content {
    let headers = message
        .headers
        .iter()
        .filter_map(|header| header.value.as_deref());
    Content::new(
        (message.key.as_deref(), message.value.as_deref()),
        headers,
        message.timestamp,
    )
}
