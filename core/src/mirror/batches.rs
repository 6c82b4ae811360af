//! Checks the batches of a source, and fills the gaps between them.

use std::ops::Range;

use bytes::Bytes;

use crate::{
    batch::{Batch, BatchHeader, BatchIter, Marker, Records, ScanFaultKind},
    controller::records::MirrorPartitionV1,
    ids::{Epoch, Offset},
    log::RECORDS_BYTES_MAX,
    planted::{Planted, PlantedSet},
    protocol::private::linking::{FailureKind, SourceEpochV1},
};

/// Leaves room for the records after a cutover.
pub(super) const OFFSET_MAX: Offset = 1 << 62;
/// As a source without leader epochs has it in its batches.
pub(super) const UNKNOWN_EPOCH: Epoch = Epoch(-1);
/// The most offsets of one batch, and so of one segment.
const SPAN_MAX: Offset = i32::MAX as Offset;
/// A gap takes one segment per filler.
const GAP_MAX: Offset = 1 << 40;

/// Returns the complete batches below the high watermark.
///
/// No checksum covers a base offset, and a wrong one may only show in a later batch, so disorder rejects them all.
pub(super) fn parse(
    records: &Bytes,
    high_watermark: Offset,
    planted: PlantedSet,
) -> Result<Vec<Batch>, FailureKind> {
    let (mut batches, mut next, mut follows_gap) = (Vec::new(), 0, false);
    for view in BatchIter::new(records, 0).with_crc() {
        let view = match view {
            Ok(view) => view,
            // The next response starts with that batch.
            Err(fault) if fault.kind.is_incomplete() || !batches.is_empty() => break,
            Err(fault) => {
                // An old message can be shorter than a header, but has its magic byte in the same place.
                let is_old = matches!(fault.kind, ScanFaultKind::Magic { magic: 0 | 1 })
                    || matches!(fault.kind, ScanFaultKind::TooSmall { length: 14.. })
                        && matches!(records.get(16), Some(0 | 1));
                return Err(if is_old {
                    FailureKind::OldFormat
                } else {
                    FailureKind::Corrupt
                });
            }
        };

        // Compaction may remove records from a batch, but never adds one.
        let (header, base) = (view.header(), view.header().base_offset());
        let after = header.next_offset().filter(|after| {
            next <= base && base < *after && (0..=after - base).contains(&header.count().into())
        });
        let after = after.ok_or(FailureKind::Corrupt)?;

        // The source may still lose a batch above its high watermark.
        if after > high_watermark && !planted.has(Planted::MIRROR_PASSES_HIGH_WATERMARK) {
            break;
        }
        follows_gap = base > next && !batches.is_empty();
        batches.push(Batch::split(&records.slice_ref(view.bytes())).ok_or(FailureKind::Corrupt)?);
        next = after;
    }

    // Only its successor or the high watermark confirms a batch after a gap. The next response starts with it.
    batches.pop_if(|_| follows_gap && next < high_watermark);
    Ok(batches)
}

pub(super) fn end_of(batch: &Batch) -> Offset {
    batch.header().next_offset().expect("the batch was parsed")
}

/// Returns whether compaction has removed records from a batch.
pub(super) fn is_compacted(header: BatchHeader<'_>) -> bool {
    header.count() <= header.last_offset_delta()
}

/// What the headers of two batches with a common offset show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    /// They can be the same batch, compacted or not.
    Same,
    /// Their bytes differ. They are the same batch, compressed anew, if they have the same [`digest`].
    Unproven,
    Different,
}

pub(super) fn likeness(ours: BatchHeader<'_>, theirs: BatchHeader<'_>) -> Likeness {
    let identity = |header: BatchHeader<'_>| {
        (
            header.base_offset(),
            header.last_offset(),
            header.producer_id(),
            header.base_sequence(),
        )
    };
    let is_rewritten =
        |header: BatchHeader<'_>| is_compacted(header) || header.delete_horizon().is_some();
    if ours.count() == 0 || theirs.count() == 0 {
        Likeness::Same
    } else if identity(ours) != identity(theirs) {
        Likeness::Different
    } else if is_rewritten(ours) || is_rewritten(theirs) || ours.crc() == theirs.crc() {
        Likeness::Same
    } else {
        Likeness::Unproven
    }
}

/// Returns a checksum of what a consumer gets from a batch, whatever its encoding; `None` if the records cannot be read.
pub(super) fn digest(batch: &Batch) -> Option<u32> {
    let (header, attributes) = (batch.header(), batch.header().attributes());
    let number = |crc, number: i64| crc32c::crc32c_append(crc, &number.to_be_bytes());
    let field = |crc, bytes: Option<&[u8]>| {
        let length = bytes.map_or(u64::MAX, |bytes| bytes.len() as u64);
        crc32c::crc32c_append(number(crc, length.cast_signed()), bytes.unwrap_or_default())
    };
    let flags = [attributes.is_transactional(), attributes.is_control()].map(u8::from);
    let mut crc = number(crc32c::crc32c(&flags), header.producer_epoch().into());
    for record in &Records::from_parts(header, batch.body(), RECORDS_BYTES_MAX).ok()? {
        let record = record.ok()?;
        crc = number(number(crc, record.offset), record.timestamp);
        crc = field(field(crc, record.key), record.value);
        for header in record.headers {
            crc = field(field(crc, Some(header.key)), header.value);
        }
    }
    Some(crc)
}

/// Returns the batches that continue a log from `end`, with fillers in their gaps.
pub(super) fn continue_at(
    end: Offset,
    batches: Vec<Batch>,
    planted: PlantedSet,
) -> Result<Vec<Batch>, FailureKind> {
    let (mut touching, mut next) = (Vec::with_capacity(batches.len()), end);
    for mut batch in batches.into_iter().filter(|batch| end_of(batch) > end) {
        let (base, after) = (batch.header().base_offset(), end_of(&batch));
        if base < next {
            // The source may have replaced our last records with one filler.
            let rest =
                Batch::filler(batch.header(), next..after).filter(|_| batch.header().count() == 0);
            batch = rest.ok_or(FailureKind::Diverged)?;
        } else if base - next > GAP_MAX {
            return Err(FailureKind::Corrupt);
        }

        // A log has no holes, and no batch spans more offsets than a segment can index.
        while next < base {
            let to = if planted.has(Planted::ONE_FILLER_PER_GAP) {
                base
            } else {
                base.min(next + SPAN_MAX)
            };
            touching.push(Batch::filler(batch.header(), next..to).ok_or(FailureKind::Corrupt)?);
            next = to;
        }
        assert_eq!(batch.header().base_offset(), next, "the gap is filled");
        touching.push(batch);
        next = after;

        // The rest comes with the next response, which bounds the segments that one append creates.
        if next - end > SPAN_MAX {
            break;
        }
    }
    Ok(touching)
}

/// Checks that [`bridge`] can span a gap that cuts off so many open transactions.
pub(super) fn check_bridge(gap: &Range<Offset>, transactions: usize) -> Result<(), FailureKind> {
    let length = gap.end - gap.start;
    if length > GAP_MAX {
        Err(FailureKind::Corrupt)
    } else if length.unsigned_abs() < transactions as u64 {
        // Nothing shows which of them ended in the gap, and a later marker would end those with the wrong outcome.
        Err(FailureKind::Compacted)
    } else {
        Ok(())
    }
}

/// Returns batches for offsets that the source has deleted: the given markers, and then fillers.
pub(super) fn bridge(gap: &Range<Offset>, markers: &[Marker], now_ms: i64) -> Vec<Batch> {
    assert!(
        check_bridge(gap, markers.len()).is_ok(),
        "each marker needs an offset"
    );
    let (mut batches, mut next) = (Vec::new(), gap.start);
    for marker in markers {
        let mut batch = marker.to_batch(now_ms);
        let is_assigned = batch.assign(next, Epoch(0));
        assert!(is_assigned, "the offset is below OFFSET_MAX");
        batches.push(batch);
        next += 1;
    }
    // A filler keeps nothing of its template.
    let template = Marker {
        producer_id: 0,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit: false,
    }
    .to_batch(now_ms);
    while next < gap.end {
        let to = gap.end.min(next + SPAN_MAX);
        batches.push(Batch::filler(template.header(), next..to).expect("the span fits a batch"));
        next = to;
    }
    batches
}

/// Returns how many batches are in the epochs that the committed table gives them.
pub(super) fn count_listed(record: &MirrorPartitionV1, batches: &[Batch]) -> usize {
    let is_listed = |batch: &&Batch| {
        let entry = record
            .epochs
            .iter()
            .rfind(|entry| entry.from < end_of(batch));
        entry.is_some_and(|entry| {
            entry.from <= batch.header().base_offset()
                && entry.epoch == batch.header().partition_leader_epoch()
        })
    };
    batches.iter().take_while(is_listed).count()
}

/// Replaces the table's entries from `end` on with the first epochs of the batches that start there.
pub(super) fn list_epochs(epochs: &mut Vec<SourceEpochV1>, end: Offset, batches: &[Batch]) {
    const NEW_MAX: usize = MirrorPartitionV1::EPOCHS_MAX / 4;
    epochs.retain(|entry| entry.from < end);
    let epoch_of = |batch: &Batch| batch.header().partition_leader_epoch();
    for run in batches
        .chunk_by(|one, next| epoch_of(one) == epoch_of(next))
        .take(NEW_MAX)
    {
        let (epoch, from) = (epoch_of(&run[0]), run[0].header().base_offset());
        let first = run.iter().find(|batch| batch.header().count() > 0);
        let base = first.map_or_else(
            || end_of(&run[run.len() - 1]),
            |batch| batch.header().base_offset(),
        );
        if epochs.last().is_none_or(|entry| entry.epoch != epoch) {
            epochs.push(SourceEpochV1 { epoch, from, base });
        }
    }
    epochs.drain(..epochs.len().saturating_sub(MirrorPartitionV1::EPOCHS_MAX));
}

/// Replaces the table's entries from `from` on with one for offsets that the mirror never saw.
pub(super) fn list_unknown_epoch(epochs: &mut Vec<SourceEpochV1>, from: Offset) {
    epochs.retain(|entry| entry.from < from);
    epochs.push(SourceEpochV1 {
        epoch: UNKNOWN_EPOCH,
        from,
        base: from,
    });
    epochs.drain(..epochs.len().saturating_sub(MirrorPartitionV1::EPOCHS_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Compression, NewRecord, RecordHeader};

    fn batch(base: Offset, epoch: i32, value: &str) -> Batch {
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..2 {
            builder
                .append(&NewRecord::new(1, None, Some(value.as_bytes())))
                .unwrap();
        }
        let mut batch = builder.build_batch().unwrap();
        assert!(batch.assign(base, Epoch(epoch)));
        batch
    }

    fn bytes(bases: &[Offset]) -> Vec<u8> {
        bases
            .iter()
            .flat_map(|base| batch(*base, 0, "a").to_bytes())
            .collect()
    }

    #[test]
    fn wide_gap_gets_several_fillers_in_the_next_epoch() {
        let fetched = vec![batch(0, 1, "a"), batch(1 << 32, 3, "b")];
        let filled = continue_at(0, fetched, PlantedSet::NONE).unwrap();
        assert_eq!(filled.len(), 4);
        assert!(
            filled
                .windows(2)
                .all(|it| end_of(&it[0]) == it[1].header().base_offset())
        );
        let mut record = MirrorPartitionV1::default();
        assert_eq!(count_listed(&record, &filled), 0);
        list_epochs(&mut record.epochs, 0, &filled);
        assert_eq!(count_listed(&record, &filled), 4);
        assert_eq!(
            record.epochs[1],
            SourceEpochV1 {
                epoch: Epoch(3),
                from: 2,
                base: 1 << 32
            }
        );
    }

    #[test]
    fn bridge_ends_each_open_transaction_and_covers_its_gap() {
        let marker = |producer_id| Marker {
            producer_id,
            producer_epoch: 0,
            coordinator_epoch: 0,
            is_commit: false,
        };
        let batches = bridge(&(10..1 << 32), &[marker(7), marker(8)], 0);
        let mut next = 10;
        for batch in &batches {
            assert_eq!(batch.header().base_offset(), next);
            next = end_of(batch);
        }
        assert_eq!(next, 1 << 32);
        let producers = Vec::from_iter(batches.iter().map(|batch| batch.header().producer_id()));
        assert_eq!(producers, [7, 8, -1, -1]);
        assert_eq!(check_bridge(&(10..12), 2), Ok(()));
        assert_eq!(check_bridge(&(10..11), 2), Err(FailureKind::Compacted));
        assert_eq!(
            check_bridge(&(0..GAP_MAX + 1), 0),
            Err(FailureKind::Corrupt)
        );
    }

    #[test]
    fn other_records_at_the_log_end_are_a_divergence() {
        assert_eq!(
            continue_at(1, vec![batch(0, 0, "a")], PlantedSet::NONE),
            Err(FailureKind::Diverged)
        );
        let ours = batch(0, 0, "a");
        for (theirs, expected) in [
            (batch(0, 9, "a"), Likeness::Same),
            (batch(0, 0, "b"), Likeness::Unproven),
            (batch(1, 0, "a"), Likeness::Different),
        ] {
            assert_eq!(likeness(ours.header(), theirs.header()), expected);
        }
    }

    #[test]
    fn digest_ignores_the_codec_and_nothing_that_a_consumer_sees() {
        let of = |compression, record: &NewRecord<'_>| {
            let mut builder = BatchBuilder::new(compression);
            builder.append(record).unwrap();
            digest(&builder.build_batch().unwrap()).unwrap()
        };
        let record = NewRecord::new(1, Some(b"k"), Some(b""));
        let plain = of(Compression::None, &record);
        assert_eq!(of(Compression::Snappy, &record), plain);
        let headers = &[RecordHeader {
            key: b"h",
            value: None,
        }];
        for other in [
            NewRecord::new(2, Some(b"k"), Some(b"")),
            NewRecord::new(1, Some(b""), Some(b"k")),
            NewRecord::new(1, Some(b"k"), None),
            NewRecord { headers, ..record },
        ] {
            assert_ne!(of(Compression::Snappy, &other), plain);
        }
    }

    #[test]
    fn only_ordered_and_confirmed_batches_are_taken() {
        let count =
            |bytes: Vec<u8>, end| parse(&bytes.into(), end, PlantedSet::NONE).map(|it| it.len());
        assert_eq!(count(bytes(&[0, 2, 4]), 5), Ok(2));
        assert_eq!(count(bytes(&[0, 8]), 20), Ok(1));
        assert_eq!(count(bytes(&[0, 8]), 10), Ok(2));
        assert_eq!(count(bytes(&[0, 8, 4]), 20), Err(FailureKind::Corrupt));
        for (at, expected) in [(16, FailureKind::OldFormat), (30, FailureKind::Corrupt)] {
            let mut changed = bytes(&[0]);
            changed[at] = 1;
            assert_eq!(count(changed, 2), Err(expected));
        }
    }

    #[test]
    fn no_changed_byte_causes_a_panic() {
        let valid = bytes(&[0, 2, 9]);
        for (at, value) in (0..valid.len()).flat_map(|at| [0, 0x7f, 0x80, 0xff].map(|it| (at, it)))
        {
            let mut changed = valid.clone();
            changed[at] = value;
            let filled = parse(&changed.into(), OFFSET_MAX, PlantedSet::NONE)
                .and_then(|it| continue_at(0, it, PlantedSet::NONE));
            assert!(
                filled
                    .unwrap_or_default()
                    .windows(2)
                    .all(|it| end_of(&it[0]) == it[1].header().base_offset())
            );
        }
    }

    #[test]
    fn batch_of_a_new_epoch_waits_for_its_entry_and_an_epoch_is_listed_once() {
        let mut record = MirrorPartitionV1::default();
        list_epochs(&mut record.epochs, 0, &[batch(0, 1, "a")]);
        let next = [batch(2, 1, "b"), batch(4, 2, "c")];
        assert_eq!(count_listed(&record, &next), 1);
        list_epochs(&mut record.epochs, 2, &next);
        let listed = record
            .epochs
            .iter()
            .map(|entry| (entry.epoch.0, entry.from));
        assert_eq!(Vec::from_iter(listed), [(1, 0), (2, 4)]);
    }
}
