//! The stored state of a share partition.
//!
//! Merging is idempotent and commutative, so a retried or delayed write cannot undo a later one.

use std::ops::Range;

use crate::ids::Offset;

/// The start offset of a share partition that no leader has served yet.
pub(crate) const UNSET: Offset = -1;

/// The values are Kafka's. Acquired records are stored as available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// Will not be delivered again, and waits for its dead letter.
    Archiving = 3,
    Archived = 4,
}

impl DeliveryState {
    const fn is_complete(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateBatch {
    pub(crate) offsets: Range<Offset>,
    pub(crate) state: DeliveryState,
    pub(crate) deliveries: i16,
}

impl StateBatch {
    /// Validates the fields of a request or record.
    pub(crate) fn new(first: Offset, last: Offset, state: i8, deliveries: i16) -> Option<Self> {
        let states = [
            DeliveryState::Available,
            DeliveryState::Acknowledged,
            DeliveryState::Archiving,
            DeliveryState::Archived,
        ];
        let batch = Self {
            offsets: first..last.checked_add(1)?,
            state: states.into_iter().find(|known| *known as i8 == state)?,
            deliveries,
        };
        ((0..=last).contains(&first) && deliveries >= 0).then_some(batch)
    }

    /// A record only moves up in this order.
    fn rank(&self) -> (bool, bool, i16, DeliveryState) {
        (
            self.state.is_complete(),
            self.state != DeliveryState::Available,
            self.deliveries,
            self.state,
        )
    }
}

/// Records below the start offset are complete. Those that no batch covers were never delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    start: Offset,
    /// Ascending, disjoint, and not below `start`.
    batches: Vec<StateBatch>,
}

impl Default for Progress {
    fn default() -> Self {
        Self::at(UNSET)
    }
}

impl Progress {
    pub(crate) const fn at(start: Offset) -> Self {
        Self {
            start,
            batches: Vec::new(),
        }
    }

    /// Returns `None` if batches overlap.
    pub(crate) fn new(start: Offset, mut batches: Vec<StateBatch>) -> Option<Self> {
        batches.sort_by_key(|batch| batch.offsets.start);
        let is_disjoint = batches.is_sorted_by(|a, b| a.offsets.end <= b.offsets.start);
        let mut progress = Self::at(start.max(UNSET));
        batches.into_iter().for_each(|batch| progress.push(batch));
        is_disjoint.then_some(progress)
    }

    pub(crate) const fn start(&self) -> Offset {
        self.start
    }

    pub(crate) fn batches(&self) -> &[StateBatch] {
        &self.batches
    }

    /// Appends the part of a batch that is not below the start offset.
    pub(super) fn push(&mut self, mut batch: StateBatch) {
        batch.offsets.start = batch.offsets.start.max(self.start);
        match self.batches.last_mut() {
            _ if batch.offsets.is_empty() => {}
            Some(last)
                if last.offsets.end == batch.offsets.start && last.rank() == batch.rank() =>
            {
                last.offsets.end = batch.offsets.end;
            }
            _ => self.batches.push(batch),
        }
    }

    /// Returns the further state of each record.
    pub(crate) fn merged(&self, other: &Self) -> Self {
        let batches = self.batches.iter().chain(&other.batches);
        let mut bounds: Vec<Offset> = batches
            .flat_map(|batch| [batch.offsets.start, batch.offsets.end])
            .collect();
        bounds.sort_unstable();
        bounds.dedup();
        let mut merged = Self::at(self.start.max(other.start));
        for pair in bounds.windows(2) {
            let covering = [self, other]
                .into_iter()
                .filter_map(|it| it.batch_of(pair[0]));
            if let Some(batch) = covering.max_by_key(|batch| batch.rank()) {
                merged.push(StateBatch {
                    offsets: pair[0]..pair[1],
                    ..*batch
                });
            }
        }
        merged
    }

    fn batch_of(&self, offset: Offset) -> Option<&StateBatch> {
        let at = self
            .batches
            .partition_point(|batch| batch.offsets.end <= offset);
        self.batches
            .get(at)
            .filter(|batch| batch.offsets.contains(&offset))
    }

    /// Forgets the records from `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.start = self.start.min(end);
        self.batches.retain_mut(|batch| {
            batch.offsets.end = batch.offsets.end.min(end);
            !batch.offsets.is_empty()
        });
    }

    /// Counts the complete records from the start offset on; -1 without a start offset.
    pub(crate) fn complete_count(&self) -> i32 {
        let complete = self
            .batches
            .iter()
            .filter(|batch| batch.state.is_complete());
        let count: i64 = complete
            .map(|batch| batch.offsets.end - batch.offsets.start)
            .sum();
        match self.start {
            UNSET => -1,
            _ => i32::try_from(count).unwrap_or(i32::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_inside_an_acknowledged_range_frees_the_offsets_behind_it() {
        let acknowledged = |last| {
            let batch = StateBatch::new(5, last, DeliveryState::Acknowledged as i8, 1);
            Progress::new(0, Vec::from_iter(batch)).unwrap()
        };
        let mut progress = acknowledged(9);
        progress.truncate(7);
        assert_eq!(progress, acknowledged(6));
    }
}
