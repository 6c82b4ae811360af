//! How many records of one partition a fetch may reserve, and which.

use std::ops::Range;

use crate::ids::Offset;

/// How far a record must be kept apart from others, because it has failed before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    None,
    /// It has used half of its deliveries. It shares a response only with records of its partition that have the same count.
    Suspect,
    /// It has one delivery left, and the previous one ended without an acknowledgement, which any record of that member may have
    /// caused. Its next member must hold no other record.
    Quarantined,
}

/// Returns the delivery count from which a record is a suspect.
pub(super) fn suspect_threshold(limit: i16) -> i16 {
    ((limit + 1) / 2).max(2)
}

/// Offsets that a fetch has reserved, and the number of this delivery.
pub(crate) type Acquired = (Range<Offset>, i16);

/// The remaining allowance of one fetch in one partition.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    fetch: u64,
    left: i64,
    /// `left` also holds within a batch.
    is_exact: bool,
    /// The delivery count of the suspect records that this claim is limited to.
    suspects: Option<i16>,
    /// The most that the fetch can provide.
    isolation: Isolation,
    acquired: Vec<Acquired>,
}

impl Claim {
    pub(crate) const fn new(
        fetch: u64,
        max_records: i64,
        is_exact: bool,
        isolation: Isolation,
    ) -> Self {
        Self {
            fetch,
            left: max_records,
            is_exact,
            suspects: None,
            isolation,
            acquired: Vec::new(),
        }
    }

    pub(super) const fn fetch(&self) -> u64 {
        self.fetch
    }

    pub(super) const fn is_exact(&self) -> bool {
        self.is_exact
    }

    pub(super) const fn close(&mut self) {
        self.left = 0;
    }

    pub(crate) const fn has_suspects(&self) -> bool {
        self.suspects.is_some()
    }

    pub(crate) const fn left(&self) -> i64 {
        self.left
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.left <= 0
    }

    pub(crate) fn acquired(&self) -> &[Acquired] {
        &self.acquired
    }

    /// Delivers records that have failed often in ever smaller groups, and alone for the last time. A record that crashes its
    /// consumer then takes no others with it. Returns whether records with this count may join the claim.
    pub(super) fn admits(
        &mut self,
        isolation: Isolation,
        deliveries: i16,
        len: i64,
        limit: i16,
    ) -> bool {
        if isolation > self.isolation {
            return false;
        }
        if self.suspects.is_none() && isolation > Isolation::None && self.acquired.is_empty() {
            let is_last = deliveries >= limit - 1;
            let most = if is_last {
                1
            } else {
                (len >> (deliveries - suspect_threshold(limit) + 1)).max(1)
            };
            (self.left, self.is_exact, self.suspects) =
                (self.left.min(most), true, Some(deliveries));
        }
        self.suspects
            .map_or(isolation == Isolation::None, |count| count == deliveries)
    }

    pub(super) fn add(&mut self, offsets: Range<Offset>, delivery: i16) {
        self.left -= offsets.end - offsets.start;
        match self.acquired.last_mut() {
            Some((last, count)) if last.end == offsets.start && *count == delivery => {
                last.end = offsets.end
            }
            _ => self.acquired.push((offsets, delivery)),
        }
    }
}
