//! Walks the remote segments of the partitions that this broker leads, at a bounded rate, and remembers the lost ones.

use std::{
    collections::BTreeMap,
    ops::{Bound, Range},
};

use rand::Rng;

use crate::{
    config::skips::{self, SKIP},
    controller::{Capability, image::MetadataImage, records::RemoteSegmentV1},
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
    pub(super) fn begin<T>(
        &mut self,
        rng: &mut impl Rng,
        partitions: &Partitions,
        leaders: &BTreeMap<SlotId, T>,
    ) {
        if leaders.is_empty() || std::mem::replace(&mut self.has_begun, true) {
            return;
        }
        let mut index = |len: usize| (rng.next_u32() as usize).checked_rem(len).unwrap_or(0);
        let slot = *leaders
            .keys()
            .nth(index(leaders.len()))
            .expect("it is in range");
        let manifest = partitions.get(slot).map(|it| Tiers::of(it).manifest());
        let offset = manifest
            .and_then(|it| it.segments().nth(index(it.len())))
            .map_or(0, |it| it.base);
        self.position = Some((Bound::Included(slot), offset));
    }

    pub(super) fn take_suspect(&mut self, partitions: &mut Partitions) {
        if let Some(name) = partitions.store().suspect.take() {
            let topic = partitions.topic_name(name.partition.topic_id);
            let slot = topic.and_then(|it| partitions.slot(it.as_str(), name.partition.partition));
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
            let segment = manifest.segments_from(offset).next()?;
            Some((slot, segment, losses.has(slot, segment.base)))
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
            // Bounds the walk over empty partitions.
            self.credit -= i64::from(!is_same);
        }
        None
    }
}

#[derive(Debug)]
struct Loss {
    partition: TopicPartition,
    segment: RemoteSegmentV1,
    offsets: Vec<Range<Offset>>,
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
        (offsets, key, is_on_disk): (Vec<Range<Offset>>, String, bool),
    ) {
        if self.all.len() < LOSSES_MAX {
            let loss = Loss {
                partition,
                segment,
                offsets,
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
    pub(super) fn conditions(&self, node: NodeId, image: &MetadataImage) -> Vec<Condition> {
        let configs = |loss: &Loss| image.topic_configs(loss.partition.topic.as_str());
        let mut ranges: Vec<(&Loss, Range<Offset>)> = Vec::new();
        for loss in self.all.values() {
            let skipped = skips::of_partition(configs(loss), loss.partition.partition);
            for offsets in &loss.offsets {
                match ranges.last_mut() {
                    _ if !loss.is_on_disk
                        && skipped
                            .iter()
                            .any(|it| it.start <= offsets.start && offsets.end <= it.end) => {}
                    Some((first, all))
                        if (&first.partition, first.is_on_disk, all.end)
                            == (&loss.partition, loss.is_on_disk, offsets.start) =>
                    {
                        all.end = offsets.end
                    }
                    _ => ranges.push((loss, offsets.clone())),
                }
            }
        }
        let describe = |(loss, offsets): &(&Loss, Range<Offset>)| {
            let (Loss { partition, key, .. }, first, last) = (loss, offsets.start, offsets.end - 1);
            let (topic, index) = (&partition.topic, partition.partition);
            let cannot = "cannot upload them again: restore the objects, or";
            let remedy = if loss.is_on_disk {
                "keeps those records and uploads them again".to_owned()
            } else if image.supports(Capability::SkippedOffsets) {
                let others = skips::parse(configs(loss)).unwrap_or_default().into_iter();
                let others = String::from_iter(
                    others.map(|(index, it)| format!("{index}:{}-{},", it.start, it.end - 1)),
                );
                // A heartbeat's report is small.
                if others.len() > 1000 {
                    format!(
                        "{cannot} let consumers skip them by adding {index}:{first}-{last} to the topic's {SKIP}"
                    )
                } else {
                    format!(
                        "{cannot} let consumers skip them with: seedlog topic alter {topic} --config {SKIP}={others}{index}:{first}-{last}"
                    )
                }
            } else {
                format!(
                    "{cannot} give up all records before them too with: seedlog topic trim {topic} -p {index} --before-offset {}",
                    loss.segment.end.max(offsets.end)
                )
            };
            format!(
                "offsets {first} to {last} of {partition} are missing or corrupt in the object store, first {key}; broker {node} {remedy}"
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
