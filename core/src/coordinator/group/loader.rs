//! Rebuilds groups from the log.
//!
//! Replay only keeps the last value of each key, and groups are built once it ends. The result
//! therefore cannot depend on which superseded records and tombstones compaction has removed.

use std::collections::BTreeMap;

use super::{
    Group, Id,
    classic::ClassicGroup,
    consumer::{ConsumerGroup, ConsumerRecords},
    membership::Membership,
    offsets::Offsets,
    records::{GroupMetadata, Key, Value},
    share::{ShareGroup, ShareRecords},
    step::Step,
};
use crate::{
    batch::Marker,
    coordinator::shard::CorruptRecord,
    planted::{Planted, PlantedSet},
};

#[derive(Debug, Default)]
pub(super) struct Loader(BTreeMap<Id, StoredGroup>);

#[derive(Debug, Default)]
pub(super) struct StoredGroup {
    classic: Option<GroupMetadata>,
    consumer: ConsumerRecords,
    share: ShareRecords,
    offsets: Offsets,
}

impl Loader {
    pub(super) fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        planted: PlantedSet,
    ) -> Result<(), CorruptRecord> {
        let Some((id, key)) = Key::decode(key)? else {
            return Ok(());
        };
        let group = match self.0.get_mut(id) {
            Some(group) => group,
            None if planted.has(Planted::REPLAY_DROPS_OFFSETS)
                && matches!(key, Key::Offset(..)) =>
            {
                return Ok(());
            }
            None => self.0.entry(id.into()).or_default(),
        };
        let consumer = &mut group.consumer;
        match key {
            Key::Offset(topic, partition) => match decode(value)? {
                Some(offset) => group.offsets.insert(topic, partition, offset),
                None => _ = group.offsets.remove(topic, partition),
            },
            Key::GroupMetadata => group.classic = decode(value)?,
            Key::GroupEpoch => consumer.epoch = decode(value)?,
            Key::TargetEpoch => consumer.target_epoch = decode(value)?,
            Key::MemberMetadata(member) => put(&mut consumer.members, member, decode(value)?),
            Key::TargetAssignment(member) => put(&mut consumer.targets, member, decode(value)?),
            Key::CurrentAssignment(member) => put(&mut consumer.currents, member, decode(value)?),
            Key::ShareMember(member) => put(&mut group.share.members, member, decode(value)?),
            Key::ShareEpoch => group.share.epoch = decode(value)?,
            Key::ShareTopics => group.share.topics = decode(value)?,
            Key::Regex(regex) => put(&mut consumer.regexes, regex, decode(value)?),
        }
        if group.is_empty() {
            self.0.remove(id);
        }
        Ok(())
    }

    /// Returns the group of the offset.
    pub(super) fn replay_pending(
        &mut self,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Id, CorruptRecord> {
        let (Some((id, Key::Offset(topic, partition))), Some(offset)) =
            (Key::decode(key)?, decode(value)?)
        else {
            return Err(CorruptRecord("a transactional record is not an offset"));
        };
        let id = Id::from(id);
        self.0
            .entry(id.clone())
            .or_default()
            .offsets
            .insert_pending(producer_id, topic, partition, offset);
        Ok(id)
    }

    pub(super) fn replay_marker(&mut self, id: &str, marker: Marker) {
        if let Some(group) = self.0.get_mut(id) {
            group.offsets.end_transaction(marker);
            if group.is_empty() {
                self.0.remove(id);
            }
        }
    }

    pub(super) fn into_groups(self) -> BTreeMap<Id, StoredGroup> {
        self.0
    }
}

impl StoredGroup {
    fn is_empty(&self) -> bool {
        self.offsets.len() == 0
            && self.classic.is_none()
            && self.consumer.is_empty()
            && self.share.is_empty()
    }

    pub(super) fn restore(self, step: &mut Step<'_>) -> Group {
        let membership = if !self.share.is_empty() {
            Membership::Share(ShareGroup::restore(step, self.share).into())
        } else if self.consumer.is_empty() {
            Membership::Classic(
                ClassicGroup::restore(step, self.classic.unwrap_or_default()).into(),
            )
        } else {
            Membership::Consumer(ConsumerGroup::restore(step, self.consumer).into())
        };
        Group {
            membership,
            offsets: self.offsets,
        }
    }
}

fn decode<V: Value>(value: Option<&[u8]>) -> Result<Option<V>, CorruptRecord> {
    value.map(V::decode).transpose()
}

fn put<V>(map: &mut BTreeMap<Id, V>, key: &str, value: Option<V>) {
    match value {
        Some(value) => map.insert(key.into(), value),
        None => map.remove(key),
    };
}
