//! The acknowledgements in a request.

use std::ops::Range;

use crate::ids::Offset;

pub(super) const GAP: i8 = 0;
pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;

/// An acknowledgement batch of a request, with one type for all its offsets or one for each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Acknowledgement<'request> {
    pub(crate) first: Offset,
    pub(crate) last: Offset,
    pub(crate) types: &'request [i8],
}

impl Acknowledgement<'_> {
    /// Checks the rules that depend on the request alone.
    pub(crate) fn are_valid(batches: &[Self], is_renewal: bool) -> bool {
        let highest = if is_renewal { RENEW } else { REJECT };
        let is_valid = |batch: &Self| {
            (0..=batch.last).contains(&batch.first)
                && batch.last < Offset::MAX
                && (batch.types.len() == 1
                    || usize::try_from(batch.last - batch.first + 1) == Ok(batch.types.len()))
                && batch
                    .types
                    .iter()
                    .all(|kind| (GAP..=highest).contains(kind))
        };
        batches.iter().all(is_valid) && batches.is_sorted_by(|a, b| a.last < b.first)
    }

    /// Iterates over the ranges of offsets with the same type.
    pub(crate) fn runs(self) -> impl Iterator<Item = (Range<Offset>, i8)> {
        let mut next = self.first;
        self.types.chunk_by(i8::eq).map(move |run| {
            let first = next;
            next = if self.types.len() == 1 {
                self.last + 1
            } else {
                first + run.len() as Offset
            };
            (first..next, run[0])
        })
    }
}
