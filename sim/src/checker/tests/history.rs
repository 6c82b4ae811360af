//! Constructed client histories.

use super::*;
use crate::checker::{
    acknowledgements::Acknowledgements, bench::records, inconsistent_offsets::InconsistentOffsets,
};

fn polled(from: i64, values: &[u64], high_watermark: i64, sent: SimTime) -> Note {
    Note::Polled {
        partition_ref: PartitionRef(0),
        from,
        records: records(from, values),
        high_watermark,
        log_start: 0,
        requested: sent.as_nanos(),
    }
}

#[test]
fn stale_high_watermark_comes_only_from_a_new_leader_and_with_records() {
    for (epoch, values, high_watermark, expected) in [
        (0, &[5][..], 10, None),
        (0, &[5], 5, Some("LinearRead")),
        (1, &[5], 5, None),
        (1, &[], 4, Some("LinearRead")),
        (1, &[5], 4, Some("HWSound")),
    ] {
        let mut bench = acknowledged(LogBounds::default(), REPLICATED, ALL);
        bench.probe(PartitionProbe {
            leader_epoch: Epoch(epoch),
            ..replica(0, ALL, 10)
        });
        bench.caused_note(polled(4, values, high_watermark, bench.now()), Some(0));
        assert_eq!(bench.failed_checker(), expected);
    }
}

#[test]
fn only_a_later_request_must_get_the_higher_end() {
    let mut bench = Bench::new(LogBounds::default(), true);
    bench.probe(sound());
    for (sent_ms, end, expected) in [(0, 5, None), (0, 4, None), (3, 4, Some("HWMonotonicView"))] {
        bench.caused_note(
            polled(end, &[], end, SimTime::from_millis(sent_ms)),
            Some(0),
        );
        assert_eq!(bench.failed_checker(), expected);
    }
}

#[test]
fn offsets_follow_the_pipeline_and_real_time() {
    for (second, overlaps, offset, expected) in [
        (9, false, 6, None),
        (9, true, -1, Some("AckOffset")),
        (9, true, 4, Some("PipelineOrder")),
        (1, true, 4, None),
        (1, false, 4, Some("RealTimeOrder")),
    ] {
        let mut bench = Bench::new(Acknowledgements::default(), true);
        bench.write(5, Acks::All, 1);
        bench.write(second, Acks::All, 1);
        bench.ack(5, 5);
        if !overlaps {
            bench.write(second, Acks::All, 1);
        }
        bench.ack(second, offset);
        bench.judge();
        assert_eq!(bench.failed_checker(), expected);
    }
}

#[test]
fn record_keeps_its_timestamp() {
    let mut bench = Bench::of(InconsistentOffsets::default(), REPLICATED);
    bench.read(0, &[1]);
    let mut again = polled(0, &[1], 1, bench.now());
    if let Note::Polled { records, .. } = &mut again {
        records[0].timestamp = 7;
    }
    bench.note(again);
    assert_eq!(bench.failed_checker(), Some("ReadRepeat"));
}

#[test]
fn acks_1_loses_nothing_without_a_fault() {
    let mut bench = Bench::new(LostWrite, false);
    bench.write(1, Acks::Leader, 1);
    bench.ack(1, 0);
    bench.drain(&[]);
    assert_eq!(bench.failed_checker(), Some("loss-budget"));
}
