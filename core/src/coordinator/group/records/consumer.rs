//! The records of a KIP-848 group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Decoded, Protocols, Reader, Value, Writer};
use crate::{
    coordinator::{
        group::{ENTRY_BYTES, Id},
        shard::CorruptRecord,
    },
    ids::{TopicIdPartition, Uuid},
};

/// As a record, `ConsumerGroupTargetAssignmentMemberValue`.
pub(crate) type Partitions = BTreeSet<TopicIdPartition>;

pub(crate) fn by_topic<'set>(
    partitions: impl IntoIterator<Item = &'set TopicIdPartition>,
) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for key in partitions {
        topics.entry(key.topic_id).or_default().push(key.partition);
    }
    topics
}

impl Value for Partitions {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.array(by_topic(self).into_iter(), |writer, (topic, indexes)| {
            writer.raw(&topic.0);
            writer.array(indexes.into_iter(), Writer::i32);
            writer.end();
        });
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let mut partitions = Self::new();
        reader.array::<(), ()>(|reader| {
            let topic = Uuid(reader.fixed()?);
            let indexes: Vec<i32> = reader.array(Reader::i32)?;
            partitions.extend(
                indexes
                    .into_iter()
                    .map(|index| TopicIdPartition::new(topic, index)),
            );
            reader.end()
        })?;
        reader.end()?;
        Ok(partitions)
    }
}

/// Defines a record that consists of an epoch and a tagged `int64`.
macro_rules! epoch_record {
    ($(#[$doc:meta])* $name:ident, $tagged:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) struct $name {
            pub(crate) epoch: i32,
            pub(crate) $tagged: i64,
        }

        impl Default for $name {
            /// Epochs start at 1, because a member sends 0 to join.
            fn default() -> Self {
                Self { epoch: 1, $tagged: 0 }
            }
        }

        impl Value for $name {
            fn encode(&self) -> Bytes {
                let mut writer = Writer::new(0, true);
                writer.i32(self.epoch);
                writer.end_with_tag(self.$tagged != 0, |tag| tag.i64(self.$tagged));
                writer.finish()
            }

            fn decode(bytes: &[u8]) -> Decoded<Self> {
                let (mut reader, _) = Reader::value(bytes, 0)?;
                let epoch = reader.i32()?;
                let $tagged = reader.end_with_tag(Reader::i64)?;
                Ok(Self { epoch, $tagged })
            }
        }
    };
}

epoch_record!(
    /// `ConsumerGroupMetadataValue`.
    GroupEpoch,
    metadata_hash
);
epoch_record!(
    /// `ConsumerGroupTargetAssignmentMetadataValue`. In an empty group, the timestamp is the time
    /// at which the last member left.
    TargetEpoch,
    timestamp
);

/// The extra state of a member that uses the classic protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClassicSession {
    pub(crate) timeout_ms: i32,
    pub(crate) protocols: Protocols,
}

/// `ConsumerGroupMemberMetadataValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    pub(crate) instance_id: Option<Id>,
    pub(crate) rack_id: Option<Id>,
    pub(crate) client_id: Id,
    pub(crate) client_host: Id,
    pub(crate) topics: BTreeSet<Id>,
    /// Empty if there is none.
    pub(crate) regex: Id,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<Id>,
    pub(crate) classic: Option<ClassicSession>,
}

impl MemberMetadata {
    pub(crate) fn bytes(&self) -> usize {
        let names = self
            .topics
            .iter()
            .chain(&self.instance_id)
            .chain(&self.rack_id)
            .chain([&self.client_id, &self.regex]);
        let protocols = self
            .classic
            .as_ref()
            .map_or(0, |classic| classic.protocols.bytes());
        ENTRY_BYTES + protocols + names.map(|name| 48 + name.len()).sum::<usize>()
    }
}

impl Value for MemberMetadata {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.nullable_string(self.instance_id.as_deref());
        writer.nullable_string(self.rack_id.as_deref());
        writer.string(&self.client_id);
        writer.string(&self.client_host);
        writer.array(self.topics.iter(), |writer, topic| writer.string(topic));
        writer.string(&self.regex);
        writer.i32(self.rebalance_timeout_ms);
        writer.nullable_string(self.assignor.as_deref());
        // Kafka reads a missing tag as an empty struct, so null must be explicit.
        writer.end_with_tag(true, |tag| {
            tag.raw(&[u8::from(self.classic.is_some())]);
            if let Some(classic) = &self.classic {
                tag.i32(classic.timeout_ms);
                tag.array(classic.protocols.0.iter(), |tag, (name, metadata)| {
                    tag.string(name);
                    tag.bytes(metadata);
                    tag.end();
                });
                tag.end();
            }
        });
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        Ok(Self {
            instance_id: reader.nullable_id()?,
            rack_id: reader.nullable_id()?,
            client_id: reader.id()?,
            client_host: reader.id()?,
            topics: reader.array(Reader::id)?,
            regex: reader.nullable_id()?.unwrap_or_default(),
            rebalance_timeout_ms: reader.i32()?,
            assignor: reader.nullable_id()?,
            classic: reader.end_with_tag(|tag| {
                if tag.fixed()? == [0] {
                    return Ok(None);
                }
                Ok(Some(ClassicSession {
                    timeout_ms: tag.i32()?,
                    protocols: tag.array(|tag| {
                        let protocol = (tag.id()?, tag.bytes()?);
                        tag.end().map(|()| protocol)
                    })?,
                }))
            })?,
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    #[default]
    Stable = 0,
    /// The member must revoke partitions before its epoch advances.
    Unrevoked = 1,
    /// The member waits for partitions that another member still owns.
    Unreleased = 2,
}

/// `ConsumerGroupCurrentMemberAssignmentValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// Each partition with the epoch in which the member received it.
    pub(crate) assigned: BTreeMap<TopicIdPartition, i32>,
    pub(crate) revoking: BTreeMap<TopicIdPartition, i32>,
}

impl CurrentAssignment {
    /// Returns the partitions that the member may still be consuming.
    pub(crate) fn owned(&self) -> impl Iterator<Item = &TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

impl Value for CurrentAssignment {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.i32(self.epoch);
        writer.i32(self.previous_epoch);
        writer.raw(&[self.state as u8]);
        for partitions in [&self.assigned, &self.revoking] {
            writer.array(
                by_topic(partitions.keys()).into_iter(),
                |writer, (topic, indexes)| {
                    writer.raw(&topic.0);
                    writer.array(indexes.iter().copied(), Writer::i32);
                    let epochs = indexes
                        .iter()
                        .map(|index| partitions[&TopicIdPartition::new(topic, *index)]);
                    writer.end_with_tag(true, |tag| tag.array(epochs, Writer::i32));
                },
            );
        }
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let mut current = Self {
            epoch: reader.i32()?,
            previous_epoch: reader.i32()?,
            state: match reader.fixed()? {
                [0] => MemberState::Stable,
                [1] => MemberState::Unrevoked,
                [2] => MemberState::Unreleased,
                _ => return Err(CorruptRecord("unknown member state")),
            },
            ..Self::default()
        };
        let default_epoch = current.epoch.max(0);
        for partitions in [&mut current.assigned, &mut current.revoking] {
            reader.array::<(), ()>(|reader| {
                let topic = Uuid(reader.fixed()?);
                let indexes: Vec<i32> = reader.array(Reader::i32)?;
                let mut epochs: Vec<i32> = reader.end_with_tag(|tag| tag.array(Reader::i32))?;
                epochs.resize(indexes.len(), default_epoch);
                partitions.extend(
                    indexes
                        .into_iter()
                        .map(|index| TopicIdPartition::new(topic, index))
                        .zip(epochs),
                );
                Ok(())
            })?;
        }
        reader.end()?;
        Ok(current)
    }
}

/// `ConsumerGroupRegularExpressionValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: BTreeSet<Id>,
    /// Kafka's metadata offset. Written as 0: a regex is resolved again after every load.
    pub(crate) version: i64,
    pub(crate) timestamp: i64,
}

impl Value for ResolvedRegex {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.array(self.topics.iter(), |writer, topic| writer.string(topic));
        writer.i64(self.version);
        writer.i64(self.timestamp);
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let resolved = Self {
            topics: reader.array(Reader::id)?,
            version: reader.i64()?,
            timestamp: reader.i64()?,
        };
        reader.end().map(|()| resolved)
    }
}
