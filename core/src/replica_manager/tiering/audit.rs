//! Walks the remote segments of the partitions that this broker leads, at a bounded rate, and remembers the lost ones.

use std::{collections::BTreeMap, ops::Bound};

use crate::{
    controller::records::RemoteSegmentV1,
    ids::{NodeId, Offset, TopicPartition},
    protocol::health::{Condition, ConditionKind},
    replication::{Partitions, SlotId, Tiers},
};

const LOSSES_MAX: usize = 10_000;
const NAMED_MAX: usize = 5;

/// A partition, and an offset in one of its segments.
type Position = (SlotId, Offset);

#[derive(Debug, Default)]
pub(super) struct Audit {
    /// `None` between two rounds.
    position: Option<(Bound<SlotId>, Offset)>,
    /// The requests that are left in this tick. A large segment overdraws them.
    credit: i64,
    recheck: Option<Position>,
}

impl Audit {
    /// At most one round starts per tick.
    pub(super) fn tick(&mut self, requests: i64, recheck: Option<Position>) {
        self.credit = self.credit.min(0) + requests;
        self.position.get_or_insert((Bound::Unbounded, 0));
        self.recheck = recheck;
    }

    pub(super) const fn charge(&mut self, requests: i64) {
        self.credit -= requests;
    }

    pub(super) fn next(
        &mut self,
        partitions: &Partitions,
        leaders: impl Fn(Bound<SlotId>) -> Option<SlotId>,
    ) -> Option<(SlotId, RemoteSegmentV1)> {
        let segment_at = |(slot, offset): Position| {
            let manifest = Tiers::of(partitions.get(slot)?).manifest();
            Some((slot, *manifest.segments_from(offset).first()?))
        };
        while self.credit > 0 {
            let Some((from, offset)) = self.position.take() else {
                // A round that needs all requests finds the lost segments itself.
                return segment_at(self.recheck.take()?);
            };
            let Some(slot) = leaders(from) else { continue };
            let is_same = from == Bound::Included(slot);
            let found = segment_at((slot, if is_same { offset } else { 0 }));
            let next = found.map_or((Bound::Excluded(slot), 0), |(_, it)| {
                (Bound::Included(slot), it.end)
            });
            self.position = Some(next);
            if found.is_some() {
                return found;
            }
        }
        None
    }
}

#[derive(Debug)]
struct Loss {
    partition: TopicPartition,
    segment: RemoteSegmentV1,
    key: String,
    is_on_disk: bool,
}

/// The segments with a missing or corrupt object, by partition and base offset.
#[derive(Debug, Default)]
pub(super) struct Losses {
    all: BTreeMap<Position, Loss>,
    rechecks: usize,
    has_changed: bool,
}

impl Losses {
    pub(super) fn add(
        &mut self,
        slot: SlotId,
        partition: TopicPartition,
        segment: RemoteSegmentV1,
        (key, is_on_disk): (String, bool),
    ) {
        if self.all.len() < LOSSES_MAX {
            let loss = Loss {
                partition,
                segment,
                key,
                is_on_disk,
            };
            self.has_changed |= self.all.insert((slot, segment.base), loss).is_none();
        }
    }

    pub(super) fn has(&self, slot: SlotId, base: Offset) -> bool {
        self.all.contains_key(&(slot, base))
    }

    pub(super) fn remove(&mut self, slot: SlotId, base: Offset) {
        self.has_changed |= self.all.remove(&(slot, base)).is_some();
    }

    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.all.retain(|key, _| key.0 != slot);
    }

    pub(super) fn drop_expired(&mut self, partitions: &Partitions) {
        self.all.retain(|(slot, _), loss| {
            partitions
                .get(*slot)
                .is_some_and(|it| Tiers::of(it).lists(&loss.segment))
        });
    }

    /// Another replica or an operator may have put the objects back.
    pub(super) fn next_to_recheck(&mut self) -> Option<Position> {
        self.rechecks = (self.rechecks + 1).checked_rem(self.all.len()).unwrap_or(0);
        self.all.keys().nth(self.rechecks).copied()
    }

    /// Describes the first few, with adjacent segments as one range.
    pub(super) fn conditions(&self, node: NodeId) -> Vec<Condition> {
        let mut ranges: Vec<(&Loss, Offset)> = Vec::new();
        for loss in self.all.values() {
            match ranges.last_mut() {
                Some((first, end))
                    if (&first.partition, first.is_on_disk, *end)
                        == (&loss.partition, loss.is_on_disk, loss.segment.base) =>
                {
                    *end = loss.segment.end
                }
                _ => ranges.push((loss, loss.segment.end)),
            }
        }
        let describe = |(loss, end): &(&Loss, Offset)| {
            let Loss { partition, key, .. } = loss;
            let remedy = if loss.is_on_disk {
                format!("broker {node} keeps those records and uploads them again")
            } else {
                format!(
                    "broker {node} cannot upload them again: restore the objects, or give up all records before them too with: \
                     seedlog topic trim {} -p {} --before-offset {end}",
                    partition.topic, partition.partition
                )
            };
            format!(
                "offsets {} to {} of {partition} are missing or corrupt in the object store, first {key}; {remedy}",
                loss.segment.base,
                end - 1
            )
        };
        let more = (ranges.len() > NAMED_MAX).then(|| {
            format!("broker {node} knows more than {NAMED_MAX} ranges that are missing or corrupt in the object store")
        });
        let messages = ranges.iter().take(NAMED_MAX).map(describe).chain(more);
        messages
            .map(|it| Condition::new(ConditionKind::ObjectsMissing, it))
            .collect()
    }
}
