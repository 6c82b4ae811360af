//! The records of `__consumer_offsets`, in Kafka 4.3's format.
//!
//! A key starts with its record type and a value with its version, both as `int16`.

mod classic;
mod consumer;
mod share;

use bytes::Bytes;

pub(super) use self::{
    classic::{ClassicMember, GroupMetadata, Protocols},
    consumer::{
        ClassicSession, CurrentAssignment, GroupEpoch, MemberMetadata, MemberState, Partitions,
        ResolvedRegex, TargetEpoch, by_topic,
    },
    share::{ShareEpoch, ShareMember, StateTopic, StateTopics},
};
use crate::coordinator::{
    codec::{Decoded, Reader, Writer},
    inspect::Fields,
};
use crate::ids::Uuid;
use crate::protocol::private::linking::{Sighting, SyncStamp};

/// A record key without its first field, the group id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key<'key> {
    /// Topic and partition.
    Offset(&'key str, i32),
    GroupMetadata,
    GroupEpoch,
    MemberMetadata(&'key str),
    TargetEpoch,
    TargetAssignment(&'key str),
    CurrentAssignment(&'key str),
    Regex(&'key str),
    ShareMember(&'key str),
    ShareEpoch,
    ShareTopics,
}

impl<'key> Key<'key> {
    pub(super) fn encode(self, group: &str) -> Bytes {
        let (record_type, name) = match self {
            Self::Offset(topic, _) => (1, Some(topic)),
            Self::GroupMetadata => (2, None),
            Self::GroupEpoch => (3, None),
            Self::MemberMetadata(member) => (5, Some(member)),
            Self::TargetEpoch => (6, None),
            Self::TargetAssignment(member) => (7, Some(member)),
            Self::CurrentAssignment(member) => (8, Some(member)),
            Self::ShareMember(member) => (10, Some(member)),
            Self::ShareEpoch => (11, None),
            Self::ShareTopics => (15, None),
            Self::Regex(regex) => (16, Some(regex)),
        };
        let mut writer = Writer::new(record_type, false);
        writer.string(group);
        if let Some(name) = name {
            writer.string(name);
        }
        if let Self::Offset(_, partition) = self {
            writer.i32(partition);
        }
        writer.finish()
    }

    /// Returns the group id and the key, or `None` for an unknown record type, which Kafka skips too.
    pub(super) fn decode(bytes: &'key [u8]) -> Decoded<Option<(&'key str, Self)>> {
        let (mut reader, record_type) = Reader::key(bytes)?;
        let group = reader.str();
        let key = match record_type {
            0 | 1 => Self::Offset(reader.str()?, reader.i32()?),
            2 => Self::GroupMetadata,
            3 => Self::GroupEpoch,
            5 => Self::MemberMetadata(reader.str()?),
            6 => Self::TargetEpoch,
            7 => Self::TargetAssignment(reader.str()?),
            8 => Self::CurrentAssignment(reader.str()?),
            10 => Self::ShareMember(reader.str()?),
            11 => Self::ShareEpoch,
            15 => Self::ShareTopics,
            16 => Self::Regex(reader.str()?),
            _ => return Ok(None),
        };
        Ok(Some((group?, key)))
    }
}

pub(super) trait Value: Sized {
    fn encode(&self) -> Bytes;
    fn decode(bytes: &[u8]) -> Decoded<Self>;
}

/// `OffsetCommitValue`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommittedOffset {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) metadata: Box<str>,
    pub(super) commit_timestamp: i64,
    /// Set by the retention time of OffsetCommit v2 to v4, otherwise -1.
    pub(super) expire_timestamp: i64,
    /// Zero if there is an expire timestamp: no record version has both.
    pub(super) topic_id: Uuid,
    /// Set if a cluster link copied the offset. Such an offset has a topic id.
    pub(super) mirrored: Option<Box<Mirrored>>,
}

/// What a cluster link stores with an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mirrored {
    pub(super) stamp: SyncStamp,
    pub(super) sighting: Option<Sighting>,
}

/// Far above Kafka's own tags.
const MIRRORED_TAG: usize = 21_325;
const SIGHTING_TAG: usize = 21_326;

impl Value for CommittedOffset {
    fn encode(&self) -> Bytes {
        let version = if self.expire_timestamp == -1 { 4 } else { 1 };
        let mut writer = Writer::new(version, version == 4);
        writer.i64(self.offset);
        if version == 4 {
            writer.i32(self.leader_epoch);
        }
        writer.string(&self.metadata);
        writer.i64(self.commit_timestamp);
        if version == 1 {
            writer.i64(self.expire_timestamp);
        }
        if let Some(Mirrored { stamp, sighting }) = self.mirrored.as_deref() {
            let stamp = [stamp.generation, stamp.round].map(i64::to_be_bytes);
            let sighting = sighting.map(|it| it.interval_ms.map_or(-1, i64::from).to_be_bytes());
            let mut tags = vec![
                (0, &self.topic_id.0[..]),
                (MIRRORED_TAG, stamp.as_flattened()),
            ];
            tags.extend(sighting.iter().map(|bytes| (SIGHTING_TAG, &bytes[..])));
            writer.end_with_tags(&tags);
        } else {
            writer.end_with_tag(self.topic_id != Uuid::ZERO, |tag| tag.raw(&self.topic_id.0));
        }
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, version) = Reader::value(bytes, 4)?;
        let mut value = Self {
            offset: reader.i64()?,
            leader_epoch: if version >= 3 { reader.i32()? } else { -1 },
            metadata: reader.str()?.into(),
            commit_timestamp: reader.i64()?,
            expire_timestamp: if version == 1 { reader.i64()? } else { -1 },
            topic_id: Uuid::ZERO,
            mirrored: None,
        };
        reader.end_with_tags(|tag, field| {
            if tag == 0 {
                value.topic_id = Uuid(field.fixed()?);
            } else if tag == MIRRORED_TAG {
                let (generation, round) = (field.i64()?, field.i64()?);
                value.mirrored = Some(Box::new(Mirrored {
                    stamp: SyncStamp { generation, round },
                    sighting: None,
                }));
            } else if tag == SIGHTING_TAG
                && let Some(mirrored) = &mut value.mirrored
            {
                mirrored.sighting = Some(Sighting {
                    interval_ms: field.i64()?.try_into().ok(),
                });
            }
            Ok(())
        })?;
        Ok(value)
    }
}

pub(in crate::coordinator) fn inspect(key: &[u8], value: Option<&[u8]>) -> Option<Fields> {
    let (group, key) = Key::decode(key).ok()??;
    let fields = Fields::default().text("group", group);
    let fields = match key {
        Key::Offset(topic, partition) => fields.text("topic", topic).number("partition", partition),
        _ => fields.debug("kind", &key),
    };
    let Some(value) = value else {
        return Some(fields);
    };
    let state: &dyn std::fmt::Debug = match key {
        Key::Offset(..) => {
            let commit = CommittedOffset::decode(value).ok()?;
            return Some(
                fields
                    .number("committed_offset", commit.offset)
                    .number("leader_epoch", commit.leader_epoch)
                    .text("metadata", &commit.metadata),
            );
        }
        Key::GroupMetadata => {
            let group = GroupMetadata::decode(value).ok()?;
            let members: Vec<&str> = group.members.keys().map(|id| &**id).collect();
            return Some(
                fields
                    .number("generation", group.generation)
                    .text("protocol", group.protocol.as_deref().unwrap_or_default())
                    .text("members", &members.join(",")),
            );
        }
        Key::GroupEpoch => &GroupEpoch::decode(value).ok()?,
        Key::MemberMetadata(_) => &MemberMetadata::decode(value).ok()?,
        Key::TargetEpoch => &TargetEpoch::decode(value).ok()?,
        Key::TargetAssignment(_) => &Partitions::decode(value).ok()?,
        Key::CurrentAssignment(_) => &CurrentAssignment::decode(value).ok()?,
        Key::Regex(_) => &ResolvedRegex::decode(value).ok()?,
        Key::ShareMember(_) => &ShareMember::decode(value).ok()?,
        Key::ShareEpoch => &ShareEpoch::decode(value).ok()?,
        Key::ShareTopics => &StateTopics::decode(value).ok()?,
    };
    Some(fields.debug("state", state))
}
