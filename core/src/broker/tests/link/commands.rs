//! Previews, promotions and proposals.

use super::*;
use crate::{
    broker::tests::{cluster::REPLICA, producer},
    ids::{NodeId, TopicIdPartition},
    protocol::{
        ErrorCode,
        messages::{
            AddPartitionsToTxnRequestData, AssignReplicasToDirsRequestData,
            FindCoordinatorRequestData, InitProducerIdRequestData,
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        },
        private::{
            Carrier,
            linking::{Failure, MirrorProposals, Proposal},
        },
        text,
    },
};

/// The bit of a batch's attributes.
const TRANSACTIONAL: u8 = 0x10;

#[test]
fn at_most_four_previews_run_at_once() {
    let mut link = Link::new();
    for topics in ["a", "b", "c", "d", "e", "f"] {
        link.command(LinkAction::Preview(spec(topics)));
    }
    // The source does not respond.
    link.mirror.run(100, |_| false);
    assert_eq!(link.mirror.outgoing.len(), 4);
}

#[test]
fn transaction_on_a_mirror_is_rejected_and_may_be_retried_during_a_promotion() {
    let mut link = Link::new().started();
    let find = FindCoordinatorRequestData::default().with_key(text("a"));
    link.mirror.round_trip(0, 3, &find.with_key_type(1));
    link.run(1_000);
    let init = InitProducerIdRequestData::default()
        .with_transactional_id(Some(text("a")))
        .with_transaction_timeout_ms(60_000);
    let granted = link.mirror.round_trip(0, 4, &init);
    let topic = AddPartitionsToTxnTopic::default().with_name(text("orders"));
    let request = AddPartitionsToTxnRequestData {
        v3_and_below_transactional_id: text("a"),
        v3_and_below_producer_id: granted.producer_id,
        v3_and_below_producer_epoch: granted.producer_epoch,
        v3_and_below_topics: vec![topic.with_partitions(vec![0])],
        ..Default::default()
    };
    let add = |net: &mut Net| {
        let topics = net.round_trip(0, 3, &request).results_by_topic_v3_and_below;
        topics[0].results_by_partition[0].partition_error_code
    };
    assert_eq!(add(&mut link.mirror), ErrorCode::PolicyViolation.code());
    assert_eq!(link.command(LinkAction::Promote(None)), 0);
    let retriable = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(add(&mut link.mirror), retriable);
}

#[test]
fn controller_ignores_the_proposal_of_an_earlier_broker_process() {
    let mut link = Link::new().started();
    let status = link.status();
    let broker = link.mirror.nodes[0].broker.as_ref().unwrap();
    let image = broker.cluster.as_ref().unwrap().image();
    let current = image.brokers()[&NodeId(1)].epoch;
    let mut record = image
        .links
        .partition(TopicIdPartition::new(status.topic_id, 0))
        .into_owned();
    let (kind, offset) = (FailureKind::Diverged, 3);
    (record.version, record.failure) = (record.version + 1, Some(Failure { kind, offset }));
    let proposals = vec![Proposal::Partition(status.leader.unwrap().epoch, record)];
    for (broker_epoch, failure) in [(current - 1, None), (current, Some(kind))] {
        let request = AssignReplicasToDirsRequestData {
            broker_id: 1,
            broker_epoch,
            ..Default::default()
        }
        .with_payload(&MirrorProposals(proposals.clone()));
        link.mirror.round_trip_on(REPLICA, 0, 0, &request);
        link.run(100);
        assert_eq!(link.state(), (3, failure));
    }
}

#[test]
fn failover_records_its_offset_once_the_disk_has_taken_the_abort_marker() {
    let mut link = Link::new().started();
    link.edit_fetched(|partition| {
        edit_batches(partition, |batch| {
            if (&batch[..]).get_i64() == 3 {
                batch[22] |= TRANSACTIONAL;
                let crc = crc32c::crc32c(&batch[21..]);
                batch[17..21].copy_from_slice(&crc.to_be_bytes());
            }
        });
    });
    link.source.round_trip(0, 9, &producer::request(0, 0, 1));
    link.run(1_000);
    link.mirror.nodes[0].disk.full = Some("orders");
    assert_eq!(link.command(LinkAction::Failover(None)), 0);
    link.run(2_000);
    assert_eq!(link.status().cutover, None);
    link.mirror.nodes[0].disk.full = None;
    link.run(2_000);
    let cutover = link.status().cutover.unwrap();
    assert_eq!((cutover.offset, cutover.aborted), (4, 1));
    assert_eq!(link.mirror.produce(0, "orders", "after the marker"), 5);
}
