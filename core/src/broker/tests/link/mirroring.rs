//! What a mirror does when its source, or its own cluster, misbehaves.

use super::*;
use crate::batch::{Batch, BatchIter, Compression, recompress};
use crate::broker::tests::cluster::REFUSING_HOST;
use crate::protocol::{
    messages::{DeleteRecordsPartition, DeleteRecordsRequestData, DeleteRecordsTopic},
    text,
};

impl Link {
    /// The checksum does not cover a batch's leader epoch.
    fn show_epoch(&mut self, epoch: i32) {
        self.edit_fetched(move |partition| {
            edit_batches(partition, |it| {
                it[12..16].copy_from_slice(&epoch.to_be_bytes())
            });
        });
    }
}

#[test]
fn three_invalid_responses_in_a_row_are_retried_and_a_fourth_fails_the_mirror() {
    for (invalid, state) in [(3, (4, None)), (4, (3, Some(FailureKind::Corrupt)))] {
        let mut link = Link::new().started();
        let mut left = invalid;
        link.edit_fetched(move |partition| {
            // A response counts as valid if its first batch is.
            let mut is_first = true;
            edit_batches(partition, |batch| {
                if (&batch[..]).get_i64() == 3 && left > 0 {
                    (left, batch[17]) = (left - i32::from(is_first), !batch[17]);
                }
                is_first = false;
            });
        });
        link.write();
        link.run(5_000);
        assert_eq!(link.state(), state);
    }
}

#[test]
fn impossible_offset_is_named_and_asked_for_again_after_a_pause() {
    let mut link = Link::new().started();
    link.edit::<ListOffsetsRequestData>(|it| it.topics[0].partitions[0].offset = -7);
    link.disconnect();
    link.run(2_000);
    link.assert_error("the source lists the offset -7");
    let before = link.requests;
    link.run(1_000);
    assert!(link.requests - before < 30, "{}", link.requests - before);
}

#[test]
fn unreachable_source_and_empty_response_are_named() {
    let mut link = Link::new().started();
    link.edit::<FetchRequestData>(|it| it.responses.clear());
    link.run(2_000);
    link.assert_error("source broker 1: no valid response");

    let mut link = Link::new().started();
    link.edit::<MetadataRequestData>(|it| it.brokers[0].host = text(REFUSING_HOST));
    link.disconnect();
    link.run(2_000);
    let error = link.status().leader.unwrap().error.unwrap_or_default();
    assert!(error.starts_with("source broker 1: "), "{error:?}");
    assert!(!error.contains("no valid response"), "{error:?}");
}

#[test]
fn source_whose_epoch_ends_below_the_mirror_has_diverged() {
    let mut link = Link::new().started();
    link.edit::<OffsetForLeaderEpochRequestData>(|it| it.topics[0].partitions[0].end_offset = 2);
    link.disconnect();
    link.run(3_000);
    assert_eq!(link.state(), (3, Some(FailureKind::Diverged)));
}

#[test]
fn same_batch_in_another_epoch_is_a_divergence_unless_the_first_epoch_is_unknown() {
    for (first, failure) in [(0, Some(FailureKind::Diverged)), (-1, None)] {
        let mut link = Link::new();
        link.show_epoch(first);
        let mut link = link.started();
        link.show_epoch(1);
        link.disconnect();
        link.run(3_000);
        assert_eq!(link.state(), (3, failure));
    }
}

#[test]
fn batch_that_is_compressed_anew_is_a_divergence_only_if_its_records_differ() {
    let diverged = (3, Some(FailureKind::Diverged));
    for (flipped, compression, state) in [
        (0, Compression::Snappy, (4, None)),
        (1, Compression::Snappy, diverged),
        (1, Compression::None, diverged),
    ] {
        let mut link = Link::new().started();
        link.edit_fetched(move |partition| {
            edit_batches(partition, |batch| {
                // The last byte of the value.
                batch[batch.len() - 2] ^= flipped;
                let crc = crc32c::crc32c(&batch[21..]);
                batch[17..21].copy_from_slice(&crc.to_be_bytes());
            });
            let records = partition.records.take().unwrap();
            let batches = BatchIter::new(&records, 0).flat_map(|view| {
                let batch = Batch::split(&records.slice_ref(view.unwrap().bytes())).unwrap();
                recompress(&batch, compression, 1 << 20).unwrap().to_bytes()
            });
            partition.records = Some(batches.collect());
        });
        link.disconnect();
        link.write();
        link.run(3_000);
        assert_eq!(link.state(), state);
    }
}

#[test]
fn source_that_needs_seconds_to_read_a_batch_is_given_them() {
    let mut link = Link::new().started();
    let max_wait_ms = Rc::clone(&link.max_wait_ms);
    link.edit_fetched(move |partition| {
        if max_wait_ms.get() < 9_000 {
            partition.records = Some(Bytes::new());
        }
    });
    // The second round also reads the last batch again, to compare it.
    for end in [4, 5] {
        link.write();
        link.run(3_000);
        assert_eq!(link.state(), (end, None));
        assert_eq!(link.max_wait_ms.get(), 500, "it has caught up");
        link.disconnect();
    }
}

#[test]
fn source_leader_of_an_earlier_epoch_is_awaited_for_thirty_seconds() {
    let mut link = Link::new();
    link.show_epoch(5);
    let mut link = link.started();
    link.disconnect();
    link.run(25_000);
    link.assert_error("leader epoch has gone back");
    assert_eq!(link.state(), (3, None));
    link.run(10_000);
    assert_eq!(link.state(), (3, Some(FailureKind::Diverged)));
}

#[test]
fn mirror_skips_no_offsets_while_the_source_contradicts_its_own_log_start() {
    let mut link = Link::new().started();
    link.command(LinkAction::Pause);
    link.run(1_000);
    (0..3).for_each(|_| link.write());
    let mut topic = DeleteRecordsTopic::default().with_name(text("orders"));
    topic.partitions = vec![DeleteRecordsPartition::default().with_offset(5)];
    let delete = DeleteRecordsRequestData::default().with_topics(vec![topic]);
    link.source.round_trip(0, 2, &delete.with_timeout_ms(5_000));
    link.edit_fetched(|partition| partition.log_start_offset = 0);
    link.command(LinkAction::Resume);
    link.run(3_000);
    assert_eq!((link.state(), link.status().skipped), ((3, None), None));
    link.edits.clear();
    link.run(3_000);
    let skipped = link.status().skipped.unwrap();
    assert_eq!((link.state(), skipped.from, skipped.to), ((6, None), 3, 5));
}

#[test]
fn full_disk_is_named_and_loses_no_record() {
    let mut link = Link::new().started();
    link.mirror.nodes[0].disk.full = Some("orders");
    link.write();
    let is_named = (0..200).any(|_| {
        link.run(10);
        let error = link.status().leader.unwrap().error;
        error.is_some_and(|it| it.contains("cannot write the records"))
    });
    assert!(is_named);
    link.mirror.nodes[0].disk.full = None;
    link.run(3_000);
    assert_eq!(link.state(), (4, None));
}

#[test]
fn mirror_below_its_min_isr_fetches_nothing_and_says_why() {
    let mirror = Net::configured(3, &[("min.insync.replicas", "3")]);
    let mut link = Link::into(mirror).started();
    let leader = link.mirror.leader(0, "orders").unwrap();
    link.mirror.kill(if leader == 2 { 1 } else { 2 });
    link.run(15_000);
    link.write();
    link.run(2_000);
    link.assert_error("too few replicas are in sync");
    assert_eq!(link.state(), (3, None));
}
