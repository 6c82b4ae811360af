//! Reserves the available records of the batches that a search has read.

use std::collections::BTreeMap;

use super::search::Visit;
use crate::{
    batch::{BatchHeader, BatchIter},
    ids::Offset,
    log::AbortedTxn,
    share::{ShareSettings, Window},
};

/// Reserves the available records of the batches in `bytes`, and returns the batches that have any.
pub(super) fn reserve<'a>(
    window: &mut Window,
    bytes: &'a [u8],
    visit: &mut Visit,
    aborted: &Aborted,
    settings: &ShareSettings,
) -> Vec<&'a [u8]> {
    let mut batches = Vec::new();
    // Records below the read may have become available meanwhile. They are no gap.
    visit.from = visit.read.0;
    for batch in BatchIter::new(bytes, 0).map_while(Result::ok) {
        let header = batch.header();
        let next = window
            .next_available(visit.from, settings)
            .filter(|_| !visit.claim.is_full());
        let Some((first, end)) = next.zip(header.next_offset()) else {
            break;
        };
        if header.count() == 0 || header.attributes().is_control() || aborted.contains(header) {
            window.skip(first..end.max(first));
        } else {
            // Compaction has removed the records before the batch.
            window.skip(first..header.base_offset().max(first));
            if window.reserve(
                first.max(header.base_offset())..end,
                &mut visit.claim,
                settings,
            ) {
                batches.push(batch.bytes());
            }
        }
        visit.from = end;
    }
    batches
}

/// The first offsets of the aborted transactions that a group skips, by producer and marker offset.
pub(super) struct Aborted(BTreeMap<(i64, Offset), Offset>);

impl Aborted {
    pub(super) fn of(aborted: &[AbortedTxn], settings: &ShareSettings) -> Self {
        let skipped = aborted.iter().filter(|_| settings.is_read_committed);
        Self(
            skipped
                .map(|it| ((it.producer_id, it.last_offset), it.first_offset))
                .collect(),
        )
    }

    fn contains(&self, header: BatchHeader<'_>) -> bool {
        let (producer, base) = (header.producer_id(), header.base_offset());
        let next = self
            .0
            .range((producer, base)..=(producer, Offset::MAX))
            .next();
        header.attributes().is_transactional() && next.is_some_and(|(_, first)| *first <= base)
    }
}
