//! Reserves the available records of the batches that a search has found.

use std::{collections::BTreeMap, ops::Range};

use super::search::Visit;
use crate::{
    batch::{BatchHeader, BatchIter},
    ids::Offset,
    log::{AbortedTxn, FetchSlice},
    share::{ShareSettings, Window},
    storage::Part,
};

/// Reserves the available records of a slice's batches, and returns the runs of batches that have any.
pub(super) fn reserve(
    window: &mut Window,
    slice: &FetchSlice,
    visit: &mut Visit,
    aborted: &Aborted,
    settings: &ShareSettings,
) -> Vec<Part> {
    let downloaded = slice.parts.first().and_then(Part::bytes);
    let downloaded = BatchIter::new(downloaded.map_or(&[], |it| &it[..]), 0).map_while(Result::ok);
    let listed =
        (slice.headers.iter()).map(|it| BatchHeader::read(it).expect("the log has parsed it"));

    let mut runs: Vec<(Range<usize>, Range<Offset>)> = Vec::new();
    let mut bytes = 0..0;
    // Records below the read may have become available meanwhile. They are no gap.
    visit.from = visit.read.0;
    for header in listed.chain(downloaded.map(|batch| batch.header())) {
        bytes = bytes.end..bytes.end + header.total_size();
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
                match runs.last_mut() {
                    Some(run) if run.0.end == bytes.start => {
                        (run.0.end, run.1.end) = (bytes.end, end)
                    }
                    _ => runs.push((bytes.clone(), header.base_offset()..end)),
                }
            }
        }
        visit.from = end;
    }
    let runs = runs.into_iter();
    runs.map(|(bytes, offsets)| slice.select(bytes, offsets))
        .collect()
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
