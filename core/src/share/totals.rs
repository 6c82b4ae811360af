//! The metrics of share groups on a leader.

use super::Acknowledgement;

/// The share groups on the partitions that a broker leads.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ShareTotals {
    /// The open share sessions.
    pub sessions: usize,
    /// The records that members hold.
    pub locked: i64,
    /// The acknowledged offsets since the broker started, by [type](Self::ACKNOWLEDGE_TYPES).
    pub acknowledged: [u64; 5],
}

impl ShareTotals {
    /// The acknowledge types, in the order of their wire values.
    pub const ACKNOWLEDGE_TYPES: [&str; 5] = ["gap", "accept", "release", "reject", "renew"];

    pub(crate) fn count(&mut self, batches: &[Acknowledgement<'_>]) {
        for (offsets, kind) in batches.iter().flat_map(|batch| batch.runs()) {
            let total = &mut self.acknowledged[usize::from(kind.unsigned_abs())];
            *total = total.saturating_add(offsets.end.abs_diff(offsets.start));
        }
    }
}
