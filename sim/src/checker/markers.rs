//! MarkerRetention: compaction neither removes a transaction's marker nor starts its expiry while the log has a batch of that
//! transaction.
//!
//! A replica that is built from such a log would see the transaction as open, or as part of the producer's next one. The check
//! compares the two versions of a segment, so it needs no such replica.

use std::collections::BTreeMap;

use seedlog_core::batch::{BatchHeader, BatchIter};

use super::Check;
use crate::disk::Disk;

pub(crate) const NAME: &str = "MarkerRetention";

/// The headers of the transactional batches and the markers, by base offset.
type Transactional<'disk> = BTreeMap<i64, BatchHeader<'disk>>;

/// Checks the complete file `cleaned` of a log directory, before it replaces the segments that it covers.
pub(crate) fn check_cleaned(disk: &Disk, directory: &str, cleaned: &str) -> Check {
    let read = |name: &str| {
        disk.read_file(&format!("{directory}/{name}"))
            .unwrap_or_default()
    };
    let Some(last) = headers(read(cleaned)).last() else {
        return Ok(());
    };
    let names = disk
        .names_in(directory)
        .filter(|name| name.ends_with(".log"));
    let (earlier, covered): (Vec<_>, Vec<_>) =
        names.partition(|name| !cleaned.starts_with(name.as_str()) && name.as_str() < cleaned);

    let mut before = transactional(covered.into_iter().map(|name| read(name)));
    before.retain(|base, _| *base <= last.base_offset());
    let earlier = earlier.into_iter().map(|name| read(name));
    check(&before, &transactional(earlier.chain([read(cleaned)])))
}

fn check(before: &Transactional<'_>, after: &Transactional<'_>) -> Check {
    for (offset, marker) in before.iter().filter(|(_, it)| is_marker(it)) {
        // A follower may have fetched the marker with its leader's delete horizon.
        let is_unchanged =
            (after.get(offset)).is_some_and(|it| it.delete_horizon() == marker.delete_horizon());
        if is_unchanged {
            continue;
        }
        let mut earlier = after.range(..offset).map(|(_, it)| it);
        let previous = earlier.rfind(|it| it.producer_id() == marker.producer_id());
        if let Some(batch) = previous {
            ensure!(
                is_marker(batch), at *offset,
                NAME: "a marker outlives every batch of its transaction",
                "the marker at offset {offset} expires, although the batch at {} stays", batch.base_offset()
            );
        }
    }
    Ok(())
}

fn transactional<'disk>(files: impl Iterator<Item = &'disk [u8]>) -> Transactional<'disk> {
    let batches = files.flat_map(headers);
    let batches = batches.filter(|it| it.attributes().is_transactional());
    batches.map(|it| (it.base_offset(), it)).collect()
}

fn headers(file: &[u8]) -> impl Iterator<Item = BatchHeader<'_>> {
    BatchIter::new(file, 0).map_while(|batch| Some(batch.ok()?.header()))
}

fn is_marker(header: &BatchHeader<'_>) -> bool {
    header.attributes().is_control()
}
