//! Validates the batches of a Fetch response before a follower appends them.

use bytes::Bytes;

use crate::{
    batch::{Batch, BatchHeader, BatchIter},
    event::PayloadFault,
    ids::{Epoch, Offset},
    log::AppendBatch,
};

/// The state of the log that the fetched batches must continue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    /// The follower's log end.
    pub(super) end: Offset,
    /// Whether the follower's log is empty: the first batch may then begin before its start.
    pub(super) is_empty: bool,
    /// The epoch of the follower's last record.
    pub(super) latest: Option<Epoch>,
    pub(super) leader_epoch: Epoch,
    /// A batch that starts below this offset may follow a gap, as compaction leaves them.
    pub(super) gaps_below: Offset,
}

/// Batches that continue the log; none if there is a fault.
#[derive(Debug, Default)]
pub(super) struct Payload {
    pub(super) batches: Vec<AppendBatch>,
    /// The offset at which to restart the log, if its start lies inside the first batch.
    pub(super) restart_at: Option<Offset>,
    /// The batches come from a compacted log.
    pub(super) has_gaps: bool,
    pub(super) fault: Option<PayloadFault>,
}

/// Checks every batch before any is appended: sizes, checksum, order of offsets and epochs.
///
/// An order fault may lie in an earlier batch than the one that shows it, so any fault drops the whole response.
pub(super) fn check(records: &Bytes, expected: &Expected) -> Payload {
    collect(records, expected).unwrap_or_else(|fault| Payload {
        fault: Some(fault),
        ..Payload::default()
    })
}

fn collect(records: &Bytes, expected: &Expected) -> Result<Payload, PayloadFault> {
    let mut payload = Payload::default();
    let (mut next, mut latest, mut follows_gap) = (expected.end, expected.latest, false);
    for view in BatchIter::new(records, 0).with_crc() {
        let (invalid, is_first) = (
            PayloadFault::Invalid { at: next },
            payload.batches.is_empty(),
        );
        let view = match view {
            // A response of limited size may end inside a batch, which comes again.
            Err(fault) if fault.kind.is_incomplete() && !is_first => break,
            view => view.map_err(|_| invalid)?,
        };
        let mut batch = Batch::split(&records.slice_ref(view.bytes())).ok_or(invalid)?;
        let (header, after) = (view.header(), view.header().next_offset().ok_or(invalid)?);
        // This log may end among records that the leader has replaced with one filler.
        if is_first && header.count() == 0 && header.base_offset() < next {
            batch = Batch::filler(header, next..after).unwrap_or(batch);
        }
        let restart_at = check_order(batch.header(), next, latest, expected, is_first)?;
        payload.restart_at = payload.restart_at.or(restart_at);
        follows_gap = header.base_offset() > next;
        payload.has_gaps |= follows_gap || header.count() == 0;
        payload.batches.push(batch.into());
        (next, latest) = (after, Some(header.partition_leader_epoch()));
    }
    // Only its successor confirms a batch after a gap. The next response starts with both.
    if follows_gap && payload.batches.len() > 1 {
        payload.batches.pop();
    }
    Ok(payload)
}

/// Returns the base offset of a batch that holds the start of an empty log.
fn check_order(
    header: BatchHeader<'_>,
    next: Offset,
    latest: Option<Epoch>,
    expected: &Expected,
    is_first: bool,
) -> Result<Option<Offset>, PayloadFault> {
    let base = header.base_offset();
    let invalid = PayloadFault::Invalid { at: next };
    let after = header.next_offset().ok_or(invalid)?;
    if base < 0 || after <= base {
        return Err(invalid);
    }
    let holds_start = is_first && expected.is_empty && base < next && next < after;
    if base != next && !(next < base && base < expected.gaps_below) && !holds_start {
        return Err(PayloadFault::Unordered {
            expected: next,
            found: base,
        });
    }
    let epoch = header.partition_leader_epoch();
    if epoch.0 < 0 || epoch > expected.leader_epoch || latest.is_some_and(|latest| epoch < latest) {
        return Err(PayloadFault::Epoch {
            at: base,
            found: epoch,
        });
    }
    Ok(holds_start.then_some(base))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchBuilder, Compression, CompressionType, NewRecord};

    fn batch(base: Offset, epoch: i32, records: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::of(CompressionType::None));
        for at in 0..records {
            builder
                .append(&NewRecord::new(1_000 + at, None, Some(b"value")))
                .unwrap();
        }
        let mut batch = Batch::split(&builder.build().unwrap()).unwrap();
        assert!(batch.assign(base, Epoch(epoch)));
        batch.to_bytes().to_vec()
    }

    fn expected(end: Offset) -> Expected {
        Expected {
            end,
            is_empty: false,
            latest: Some(Epoch(2)),
            leader_epoch: Epoch(4),
            gaps_below: 0,
        }
    }

    #[test]
    fn contiguous_batches_are_accepted_and_a_partial_one_waits() {
        let mut bytes = batch(10, 2, 2);
        bytes.extend(batch(12, 4, 1));
        let third = batch(13, 4, 1);
        bytes.extend(&third[..third.len() - 1]);
        let payload = check(&bytes.into(), &expected(10));
        assert_eq!(payload.batches.len(), 2);
        assert_eq!(payload.fault, None);
    }

    #[test]
    fn corrupt_byte_gap_and_wrong_epoch_are_rejected() {
        let mut corrupt = batch(10, 2, 2);
        *corrupt.last_mut().unwrap() ^= 1;
        let fault = |bytes: Vec<u8>| check(&bytes.into(), &expected(10)).fault;
        assert_eq!(fault(corrupt), Some(PayloadFault::Invalid { at: 10 }));
        assert_eq!(
            fault(batch(11, 2, 1)),
            Some(PayloadFault::Unordered {
                expected: 10,
                found: 11
            })
        );
        let of = |found| {
            Some(PayloadFault::Epoch {
                at: 10,
                found: Epoch(found),
            })
        };
        assert_eq!(fault(batch(10, 1, 1)), of(1), "older than our last record");
        assert_eq!(fault(batch(10, 5, 1)), of(5), "newer than the leader");
        assert_eq!(
            fault(batch(10, 2, 2)[..40].to_vec()),
            Some(PayloadFault::Invalid { at: 10 })
        );
    }

    #[test]
    fn empty_log_starting_inside_a_batch_restarts_with_it() {
        let mut expected = expected(11);
        let bytes: Bytes = batch(10, 2, 3).into();
        assert!(check(&bytes, &expected).fault.is_some());
        expected.is_empty = true;
        expected.latest = None;
        let payload = check(&bytes, &expected);
        assert_eq!(payload.restart_at, Some(10));
        assert_eq!(payload.batches.len(), 1);
    }

    #[test]
    fn shifted_batch_is_not_taken_whether_or_not_its_successor_is_in_the_response() {
        let expected = Expected {
            gaps_below: 300,
            ..expected(10)
        };
        let batches = [batch(10, 3, 1), batch(139, 3, 1), batch(12, 3, 1)];
        let whole = check(&batches.concat().into(), &expected);
        assert!(whole.batches.is_empty() && whole.fault.is_some());
        let unconfirmed = check(&batches[..2].concat().into(), &expected);
        assert_eq!((unconfirmed.batches.len(), unconfirmed.fault), (1, None));
        assert!(
            check(&batch(1 << 40, 3, 1).into(), &expected)
                .fault
                .is_some()
        );
    }

    #[test]
    fn filler_around_the_log_end_is_trimmed() {
        let next = batch(15, 3, 1);
        let filler = Batch::filler(BatchHeader::read(&next).unwrap(), 4..15).unwrap();
        let payload = check(&[&filler.head()[..], &next].concat().into(), &expected(10));
        let first = BatchHeader::read(&payload.batches[0].head).unwrap();
        assert_eq!(
            (
                first.base_offset(),
                first.next_offset(),
                payload.batches.len()
            ),
            (10, Some(15), 2)
        );
    }

    #[test]
    fn compacted_topic_may_have_gaps_between_batches() {
        let mut expected = expected(10);
        expected.gaps_below = 16;
        let payload = check(&batch(15, 3, 1).into(), &expected);
        assert_eq!((payload.batches.len(), payload.fault), (1, None));
    }

    #[test]
    fn first_batch_of_a_log_needs_an_epoch() {
        let expected = Expected {
            latest: None,
            ..expected(10)
        };
        let (at, found) = (10, Epoch(-1));
        let fault = check(&batch(at, found.0, 1).into(), &expected).fault;
        assert_eq!(fault, Some(PayloadFault::Epoch { at, found }));
    }

    fn filler(offsets: std::ops::Range<Offset>) -> Vec<u8> {
        let model = batch(0, 3, 1);
        let filler = Batch::filler(BatchHeader::read(&model).unwrap(), offsets);
        filler.unwrap().head().to_vec()
    }

    #[test]
    fn corrupt_or_overlapping_batch_drops_the_whole_response_even_of_an_empty_log() {
        let mut corrupt = batch(12, 3, 1);
        *corrupt.last_mut().unwrap() ^= 1;
        let expected = Expected {
            is_empty: true,
            gaps_below: 20,
            ..expected(10)
        };
        for (case, batches) in [
            [batch(10, 3, 2), corrupt],
            [batch(10, 3, 2), batch(11, 3, 2)],
            [batch(10, 3, 2), filler(11..15)],
            [batch(8, 3, 2), batch(10, 3, 1)],
            [batch(20, 3, 1), batch(21, 3, 1)],
        ]
        .into_iter()
        .enumerate()
        {
            let payload = check(&batches.concat().into(), &expected);
            assert!(
                payload.fault.is_some() && payload.batches.is_empty(),
                "case {case}"
            );
        }
    }

    #[test]
    fn batch_with_impossible_offsets_is_invalid() {
        let mut negative = batch(0, 3, 3);
        negative[..8].copy_from_slice(&(-1_i64).to_be_bytes());
        // Its last offset delta is -1, under a valid checksum.
        let mut reversed = batch(0, 3, 1);
        reversed[23..27].fill(0xff);
        let crc = crc32c::crc32c(&reversed[21..]);
        reversed[17..21].copy_from_slice(&crc.to_be_bytes());

        let expected = Expected {
            is_empty: true,
            ..expected(0)
        };
        for bytes in [negative, reversed] {
            assert_eq!(
                check(&bytes.into(), &expected).fault,
                Some(PayloadFault::Invalid { at: 0 })
            );
        }
    }

    #[test]
    fn gap_or_filler_marks_the_response_as_compacted_and_keeps_its_offsets() {
        let expected = Expected {
            gaps_below: 20,
            ..expected(10)
        };
        for (first, has_gaps) in [
            (batch(10, 3, 5), false),
            (batch(12, 3, 3), true),
            (filler(10..15), true),
            (filler(12..15), true),
        ] {
            let payload = check(&[&first[..], &batch(15, 3, 1)].concat().into(), &expected);
            assert_eq!((payload.has_gaps, payload.batches.len()), (has_gaps, 2));
            assert!(first.starts_with(&payload.batches[0].head));
        }
    }
}
