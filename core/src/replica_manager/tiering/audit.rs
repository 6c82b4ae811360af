//! Walks the remote segments of the partitions that this broker leads, at a bounded rate, and remembers the lost ones.

use std::{collections::BTreeMap, ops::Bound};

use rand::Rng;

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
    /// A segment that a consumer could not read.
    suspect: Option<Position>,
    has_begun: bool,
}

impl Audit {
    /// Begins the first round anywhere, so that a broker that restarts often reaches all segments.
    pub(super) fn begin(&mut self, rng: &mut impl Rng, partitions: &Partitions, tiered: &[SlotId]) {
        if tiered.is_empty() || std::mem::replace(&mut self.has_begun, true) {
            return;
        }
        let mut index = |len: usize| (rng.next_u32() as usize).checked_rem(len).unwrap_or(0);
        let slot = tiered[index(tiered.len())];
        let segments = partitions
            .get(slot)
            .map_or(&[][..], |it| Tiers::of(it).manifest().segments());
        let offset = segments.get(index(segments.len())).map_or(0, |it| it.base);
        self.position = Some((Bound::Included(slot), offset));
    }

    pub(super) fn take_suspect(&mut self, partitions: &mut Partitions) {
        if let Some(name) = partitions.store().suspect.take() {
            let topic = partitions.topic_name(name.partition.0);
            let slot = topic.and_then(|it| partitions.slot(it.as_str(), name.partition.1));
            self.suspect = slot.map(|slot| (slot, name.base));
        }
    }

    /// At most one round starts per tick.
    pub(super) fn tick(&mut self, requests: i64, recheck: Option<Position>) {
        self.credit = self.credit.min(0) + requests;
        self.position.get_or_insert((Bound::Unbounded, 0));
        self.recheck = recheck;
    }

    pub(super) const fn charge(&mut self, requests: i64) {
        self.credit -= requests;
    }

    /// Returns the next segment, and whether there is a reason to doubt its content.
    pub(super) fn next(
        &mut self,
        partitions: &Partitions,
        leaders: impl Fn(Bound<SlotId>) -> Option<SlotId>,
        losses: &Losses,
    ) -> Option<(SlotId, RemoteSegmentV1, bool)> {
        let segment_at = |(slot, offset): Position| {
            let manifest = Tiers::of(partitions.get(slot)?).manifest();
            let segment = manifest.segments_from(offset).first()?;
            Some((slot, *segment, losses.has(slot, segment.base)))
        };
        if let Some((slot, segment, false)) = self.suspect.take().and_then(segment_at) {
            return Some((slot, segment, true));
        }
        while self.credit > 0 {
            let Some((from, offset)) = self.position.take() else {
                // A round that needs all requests finds the lost segments itself.
                return segment_at(self.recheck.take()?);
            };
            let Some(slot) = leaders(from) else { continue };
            let is_same = from == Bound::Included(slot);
            let found = segment_at((slot, if is_same { offset } else { 0 }));
            let next = found.map(|(_, it, _)| (Bound::Included(slot), it.end));
            self.position = next.or(Some((Bound::Excluded(slot), 0)));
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

    fn has(&self, slot: SlotId, base: Offset) -> bool {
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
