//! Records to write, and records that were read.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use seedlog_wire::{
    client::{ConsumedBatch, GroupMetadata, Header, ProduceRecord},
    ids::{Offset, TopicName, TopicPartition},
    time::Timestamp,
};

use crate::{Error, Result};

/// A record to write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Record(pub(crate) ProduceRecord);

impl Record {
    /// Creates a record without a key.
    pub fn new(topic: &str, value: impl Into<Bytes>) -> Self {
        Self(ProduceRecord::new(TopicName::new(topic), value.into(), 0))
    }

    /// Creates a record without a value, which deletes its key from a compacted topic.
    pub fn tombstone(topic: &str, key: impl Into<Bytes>) -> Self {
        let mut record = Self::new(topic, "").key(key);
        record.0.value = None;
        record
    }

    /// Sets the key, which selects the same partition as in Kafka's Java client.
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.0.key = Some(key.into());
        self
    }

    /// Sets the partition.
    pub const fn partition(mut self, partition: i32) -> Self {
        self.0.partition = Some(partition);
        self
    }

    /// Sets the timestamp, in milliseconds since 1970. The default is the time of sending.
    pub const fn timestamp(mut self, millis: i64) -> Self {
        self.0.timestamp = Some(Timestamp::from_millis(millis));
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: impl Into<Bytes>) -> Self {
        self.0.headers.push(Header {
            key: name.to_owned().into(),
            value: Some(value.into()),
        });
        self
    }
}

/// Where a record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The partition.
    pub partition: i32,
    /// The offset; `None` with `acks=0`.
    pub offset: Option<i64>,
}

/// A record that was read.
#[derive(Clone, Debug)]
pub struct Message {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// Milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` in a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
    ownership: Option<Arc<Ownership>>,
}

impl Message {
    /// Returns the value as text. Invalid UTF-8 is replaced, and a tombstone is empty.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default())
    }

    pub(crate) fn of_batch(
        batch: ConsumedBatch,
        ownership: Option<Arc<Ownership>>,
    ) -> impl Iterator<Item = Self> {
        batch.records.into_iter().map(move |record| Self {
            topic: batch.partition.topic.clone(),
            partition: batch.partition.partition,
            offset: record.offset,
            timestamp: record.timestamp.as_millis(),
            key: record.key,
            value: record.value,
            headers: record.headers,
            ownership: ownership.clone(),
        })
    }

    pub(crate) fn size(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .flat_map(|header| header.value.iter().chain([&header.key]));
        self.key
            .iter()
            .chain(&self.value)
            .chain(headers)
            .map(Bytes::len)
            .sum()
    }
}

pub(crate) type Offsets = BTreeMap<TopicPartition, Offset>;

/// One member's hold on one partition, from its assignment to its release. The allocation identifies it.
///
/// It follows the member through cooperative rebalances. After the release its generation goes stale, which fences transactions.
#[derive(Debug)]
pub(crate) struct Ownership(Mutex<GroupMetadata>);

impl Ownership {
    pub(crate) fn new(member: GroupMetadata) -> Arc<Self> {
        Arc::new(Self(Mutex::new(member)))
    }

    pub(crate) fn renew(&self, member: GroupMetadata) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = member;
    }

    pub(crate) fn member(&self) -> GroupMetadata {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

pub(crate) type NextOffset = (TopicPartition, Arc<Ownership>, Offset);

/// Returns the offset that follows the messages, for each ownership that they were read under.
pub(crate) fn next_offsets<'a>(
    messages: impl IntoIterator<Item = &'a Message>,
) -> Result<Vec<NextOffset>> {
    let mut all: Vec<NextOffset> = Vec::new();
    for message in messages {
        let ownership = message.ownership.as_ref().ok_or_else(|| {
            Error::Invalid("only the messages of a group consumer can be committed".to_owned())
        })?;
        let next = message.offset.saturating_add(1);
        let partition = TopicPartition {
            topic: message.topic.clone(),
            partition: message.partition,
        };
        let mut known = all.iter_mut();
        match known.rfind(|(name, known, _)| Arc::ptr_eq(known, ownership) && *name == partition) {
            Some((_, _, offset)) => *offset = next.max(*offset),
            None => all.push((partition, Arc::clone(ownership), next)),
        }
    }
    Ok(all)
}

pub(crate) fn list(items: impl Iterator<Item = impl ToString>) -> String {
    format!(
        "[{}]",
        items
            .map(|item| item.to_string())
            .collect::<Vec<_>>()
            .join(", ")
    )
}

pub(crate) fn list_offsets(offsets: &Offsets) -> String {
    list(
        offsets
            .iter()
            .map(|(partition, offset)| format!("{partition}@{offset}")),
    )
}
