//! The records of a share group. Its assignment is not stored: members own nothing, so a new coordinator computes another.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Decoded, Reader, Value, Writer};
use crate::{
    coordinator::group::{ENTRY_BYTES, Id},
    ids::Uuid,
};

/// `ShareGroupMetadataValue`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareEpoch(pub(crate) i32);

impl Value for ShareEpoch {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.i32(self.0);
        // Kafka's hash of the subscribed topics.
        writer.i64(0);
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let (epoch, _hash) = (reader.i32()?, reader.i64()?);
        reader.end().map(|()| Self(epoch))
    }
}

/// `ShareGroupMemberMetadataValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareMember {
    pub(crate) rack_id: Option<Id>,
    pub(crate) client_id: Id,
    pub(crate) client_host: Id,
    pub(crate) topics: BTreeSet<Id>,
}

impl ShareMember {
    pub(crate) fn bytes(&self) -> usize {
        let names = self
            .topics
            .iter()
            .chain(&self.rack_id)
            .chain([&self.client_id]);
        ENTRY_BYTES + names.map(|name| 96 + name.len()).sum::<usize>()
    }
}

impl Value for ShareMember {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.nullable_string(self.rack_id.as_deref());
        writer.string(&self.client_id);
        writer.string(&self.client_host);
        writer.array(self.topics.iter(), |writer, topic| writer.string(topic));
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let member = Self {
            rack_id: reader.nullable_id()?,
            client_id: reader.id()?,
            client_host: reader.id()?,
            topics: reader.array(Reader::id)?,
        };
        reader.end().map(|()| member)
    }
}

/// A topic for which share coordinators may hold state of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateTopic {
    pub(crate) name: Id,
    /// The partitions that are known to have state. Only these are assigned.
    pub(crate) initialized: BTreeSet<i32>,
    pub(crate) is_deleting: bool,
}

/// `ShareGroupStatePartitionMetadataValue`.
pub(crate) type StateTopics = BTreeMap<Uuid, StateTopic>;

impl Value for StateTopics {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true);
        // The lists of initializing, initialized and deleting topics.
        for list in [(false, true), (false, false), (true, true)] {
            let topics = self
                .iter()
                .filter(|(_, topic)| (topic.is_deleting, topic.initialized.is_empty()) == list);
            writer.array(
                topics.collect::<Vec<_>>().into_iter(),
                |writer, (id, topic)| {
                    writer.raw(&id.0);
                    writer.string(&topic.name);
                    if !topic.is_deleting {
                        writer.array(topic.initialized.iter().copied(), Writer::i32);
                    }
                    writer.end();
                },
            );
        }
        writer.end();
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let mut topics = Self::new();
        for (is_initializing, is_deleting) in [(true, false), (false, false), (false, true)] {
            reader.array::<(), ()>(|reader| {
                let (id, name) = (Uuid(reader.fixed()?), reader.id()?);
                let mut initialized = if is_deleting {
                    BTreeSet::new()
                } else {
                    reader.array(Reader::i32)?
                };
                // Kafka lists the partitions whose state it has only begun to create.
                if is_initializing {
                    initialized.clear();
                }
                topics.insert(
                    id,
                    StateTopic {
                        name,
                        initialized,
                        is_deleting,
                    },
                );
                reader.end()
            })?;
        }
        reader.end().map(|()| topics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_format<V: Value + PartialEq + std::fmt::Debug>(value: &V, bytes: &[u8]) {
        assert_eq!(value.encode(), bytes);
        assert_eq!(V::decode(bytes).unwrap(), *value);
        assert!((0..bytes.len()).all(|len| V::decode(&bytes[..len]).is_err()));
    }

    /// The fixtures of `share.version` 1.
    #[test]
    fn records_keep_their_format() {
        assert_format(&ShareEpoch(7), b"\0\0\0\0\0\x07\0\0\0\0\0\0\0\0\0");
        let member = ShareMember {
            rack_id: None,
            client_id: "app".into(),
            client_host: "/::1".into(),
            topics: ["jobs".into()].into(),
        };
        assert_format(&member, b"\0\0\0\x04app\x05/::1\x02\x05jobs\0");

        let topic = |id, name: &str, initialized: &[i32], is_deleting| {
            let (name, initialized) = (name.into(), initialized.iter().copied().collect());
            (
                Uuid([id; 16]),
                StateTopic {
                    name,
                    initialized,
                    is_deleting,
                },
            )
        };
        let topics = StateTopics::from([
            topic(1, "a", &[], false),
            topic(2, "b", &[3], false),
            topic(3, "c", &[], true),
        ]);
        let bytes: [&[u8]; 7] = [
            b"\0\0\x02",
            &[1; 16],
            b"\x02a\x01\0\x02",
            &[2; 16],
            b"\x02b\x02\0\0\0\x03\0\x02",
            &[3; 16],
            b"\x02c\0\0",
        ];
        assert_format(&topics, &bytes.concat());
    }
}
