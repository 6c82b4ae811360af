//! Identifies a partition within this broker.

use std::sync::Arc;

use crate::storage::Owner;

/// A partition's index in the table; never reused until the broker restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotId(u32);

/// Operations of slot `n` are owned by `FIRST_OWNER + n`.
const FIRST_OWNER: u32 = 64;

impl SlotId {
    pub(crate) fn new(index: usize) -> Option<Self> {
        u32::try_from(index).ok().map(Self)
    }

    pub(crate) const fn as_usize(self) -> usize {
        self.0 as usize
    }

    /// Returns the owner of the slot's storage operations.
    #[must_use]
    pub const fn owner(self) -> Owner {
        Owner(FIRST_OWNER + self.0)
    }

    /// Returns the slot that owns an operation; `None` if another machine does.
    #[must_use]
    pub const fn of(owner: Owner) -> Option<Self> {
        match owner.0.checked_sub(FIRST_OWNER) {
            Some(slot) => Some(Self(slot)),
            None => None,
        }
    }
}

/// The slots of one topic by partition. A clone is a cheap snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicSlots(Arc<Vec<Option<SlotId>>>);

impl TopicSlots {
    #[inline]
    pub(crate) fn get(&self, partition: i32) -> Option<SlotId> {
        *self.0.get(usize::try_from(partition).ok()?)?
    }

    pub(super) fn set(&mut self, partition: usize, slot: Option<SlotId>) {
        let slots = Arc::make_mut(&mut self.0);
        if slots.len() <= partition {
            slots.resize(partition + 1, None);
        }
        slots[partition] = slot;
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = SlotId> {
        self.0.iter().flatten().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_a_lower_partition_keeps_the_higher_ones() {
        let (mut slots, [high, low]) = (TopicSlots::default(), [0, 1].map(SlotId::new));
        slots.set(2, high);
        slots.set(0, low);
        assert_eq!([0, 1, 2].map(|it| slots.get(it)), [low, None, high]);
    }
}
