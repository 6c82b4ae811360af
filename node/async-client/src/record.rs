//! Records to write, and records that were read.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use seedlog_core::{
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
    /// Makes a record without a key.
    pub fn new(topic: &str, value: impl Into<Bytes>) -> Self {
        Self(ProduceRecord::new(TopicName::new(topic), value.into(), 0))
    }

    /// Makes a record without a value, which deletes its key from a compacted topic.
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
    /// One allocation per assignment, which identifies it.
    member: Option<Arc<GroupMetadata>>,
}

impl Message {
    /// Returns the value as text. Invalid UTF-8 is replaced, and a tombstone is empty.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default())
    }

    pub(crate) fn of_batch(
        batch: ConsumedBatch,
        member: Option<Arc<GroupMetadata>>,
    ) -> impl Iterator<Item = Self> {
        batch.records.into_iter().map(move |record| Self {
            topic: batch.partition.topic.clone(),
            partition: batch.partition.partition,
            offset: record.offset,
            timestamp: record.timestamp.as_millis(),
            key: record.key,
            value: record.value,
            headers: record.headers,
            member: member.clone(),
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

/// Returns the offsets that follow the messages, for each assignment that they were read under.
pub(crate) fn next_offsets<'a>(
    messages: impl IntoIterator<Item = &'a Message>,
) -> Result<Vec<(Arc<GroupMetadata>, Offsets)>> {
    let mut all: Vec<(Arc<GroupMetadata>, Offsets)> = Vec::new();
    for message in messages {
        let member = message.member.as_ref().ok_or_else(|| {
            Error::Invalid("only the messages of a group consumer can be committed".to_owned())
        })?;
        let index = all
            .iter()
            .position(|(known, _)| Arc::ptr_eq(known, member))
            .unwrap_or_else(|| {
                all.push((Arc::clone(member), Offsets::new()));
                all.len() - 1
            });
        let partition = TopicPartition {
            topic: message.topic.clone(),
            partition: message.partition,
        };
        let next = all[index].1.entry(partition).or_default();
        *next = message.offset.saturating_add(1).max(*next);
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
