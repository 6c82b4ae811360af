//! Tests how a leader tracks its followers and changes the ISR, and what a mirror's leader appends.

use super::{
    fixtures::{BROKER_EPOCH, EPOCH, batch, brokers, mirror_history, nodes, placed},
    replica::Replica,
};
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord, ProducerState},
    event::Event,
    ids::{Epoch, NodeId, Offset},
    protocol::ErrorCode,
    replication::{
        Acks, AppendRejection, Elections, FollowerFetch, IsrResponse, KnownBrokers, Partition,
        PartitionAction, SettledProposal, partition::with_leadership,
    },
};

fn fetch(node: i32, fetch_offset: Offset, log_start: Offset) -> FollowerFetch {
    FollowerFetch {
        node: NodeId(node),
        broker_epoch: BROKER_EPOCH,
        fetch_offset,
        log_start,
    }
}

#[test]
fn followers_and_consumers_are_woken_once_for_each_advance() {
    let mut leader = Replica::leader(&[1, 2]);
    leader.produce(Acks::All);
    leader.on_fetch(2, 1);
    leader.on_fetch(2, 1);
    assert_eq!(leader.actions, [PartitionAction::Serve]);
    let (partition, offset) = (leader.partition().name().clone(), 1);
    assert_eq!(leader.events, [Event::HighWatermark { partition, offset }]);
    let leads_for = [1, 3, 4].map(|node| leader.partition().leads_for(NodeId(node)));
    assert_eq!(leads_for, [false, true, false]);
}

#[test]
fn follower_joins_the_isr_as_soon_as_its_broker_is_eligible() {
    let mut leader = Replica::leader(&[1, 2]);
    let unknown = KnownBrokers::default();
    leader
        .step(|it, log, effects| it.note_fetch(log, &fetch(3, 0, 0), &unknown, effects))
        .unwrap();
    assert_eq!(leader.actions, []);
    leader.step(|it, log, effects| it.on_broker(log, NodeId(3), &brokers(), effects));
    assert_eq!(leader.take_proposed_isrs(), [[1, 2, 3]]);

    let (partition, epoch) = (leader.partition().name().clone(), Epoch(EPOCH));
    let (from, isr) = (nodes(&[1, 2]), nodes(&[1, 2, 3]));
    let changing = Event::IsrChanging {
        partition: partition.clone(),
        epoch,
        from,
        to: isr.clone(),
    };
    assert_eq!(
        leader.events,
        [
            changing,
            Event::IsrProposed {
                partition,
                epoch,
                isr
            }
        ]
    );
}

#[test]
fn follower_that_the_controller_rejects_stops_holding_the_high_watermark() {
    for (response, error, high_watermark) in [
        (IsrResponse::NotApplied, ErrorCode::IneligibleReplica, 1),
        (
            IsrResponse::Accepted {
                partition_epoch: 11,
            },
            ErrorCode::None,
            0,
        ),
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.on_fetch(3, 0);
        let (slot, id) = (leader.slot, leader.take_proposals()[0].id);
        leader.produce(Acks::All);
        leader.on_fetch(2, 1);
        let settled = SettledProposal {
            slot,
            id,
            response,
            error,
        };
        leader.step(|it, log, effects| it.on_isr_response(log, settled, effects));
        assert_eq!(leader.offsets(), [0, high_watermark, 1]);
        let is_reported = leader
            .events
            .iter()
            .any(|it| matches!(it, Event::IsrRejected { .. }));
        assert_eq!(is_reported, error != ErrorCode::None);
    }
}

#[test]
fn follower_that_lags_or_straggles_is_proposed_for_removal() {
    let removals: [fn(&mut Replica); 2] = [
        |leader| leader.tick(30_000),
        |leader| {
            leader.step(|it, log, effects| {
                with_leadership(it, log, effects, |leadership, view| {
                    leadership.remove_straggler(false, view)
                });
            });
        },
    ];
    for remove in removals {
        let mut leader = Replica::leader(&[1, 2, 3]);
        leader.produce(Acks::All);
        leader.on_fetch(2, 1);
        remove(&mut leader);
        assert_eq!(leader.take_proposed_isrs(), [[1, 2]]);
    }
}

#[test]
fn nothing_is_committed_until_the_leader_has_confirmed_its_isr() {
    let mut leader = Replica::leader(&[1, 2]);
    let unconfirmed = Elections {
        is_isr_unconfirmed: true,
        ..Elections::default()
    };
    leader.set(|it, _, _| it.set_elections(unconfirmed));
    leader.produce(Acks::All);
    leader.on_fetch(2, 1);
    assert_eq!(leader.take_proposed_isrs(), [[1, 2]]);
    assert_eq!(leader.take_acks(), []);
    leader.set(|it, _, _| it.set_elections(Elections::default()));
    assert_eq!(leader.take_acks(), [Ok(0)]);
}

#[test]
fn fetch_is_ignored_only_if_an_outsiders_records_cannot_be_verified() {
    for (fetch, counts) in [
        (fetch(3, 2, 0), false),
        (fetch(3, 2, 2), true),
        (fetch(3, 3, 0), true),
        (fetch(2, 2, 0), true),
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        (0..3).for_each(|_| leader.produce(Acks::All));
        leader.on_fetch(2, 2);
        leader.delete_before(2);
        leader.elect(1, &[1, 2]);
        leader
            .step(|it, log, effects| it.note_fetch(log, &fetch, &brokers(), effects))
            .unwrap();
        let counted = leader.partition().leadership().unwrap().counted_ends();
        assert_eq!(counted.len(), usize::from(counts), "{fetch:?}");
    }
}

fn mirror(isr: &[i32]) -> Replica {
    let mut leader = Replica::leader(isr);
    leader.step(|it, log, _| it.set_mirror_history(log, mirror_history()));
    leader
}

fn copy(leader: &mut Replica, batch: Batch) -> bool {
    let batches = vec![placed(batch, leader.log().end(), 0)];
    let is_taken = leader.step(|it, log, effects| it.append_mirrored(log, batches, effects));
    leader.run();
    is_taken
}

#[test]
fn link_appends_only_to_an_open_mirror_with_enough_replicas() {
    let mut closing = mirror(&[1, 2]);
    closing.step(Partition::close);
    for (mut leader, end) in [
        (mirror(&[1, 2]), 1),
        (mirror(&[1]), 0),
        (closing, 0),
        (Replica::leader(&[1, 2]), 0),
    ] {
        assert_eq!(copy(&mut leader, batch(1, 5)), end == 1);
        assert_eq!(leader.log().end(), end);
    }
}

#[test]
fn mirror_rejects_producers_before_its_first_batch() {
    let rejection = mirror(&[1, 2]).append(batch(1, 5), Acks::Leader);
    assert_eq!(rejection, Err(AppendRejection::NotEnoughReplicas));
}

#[test]
fn mirror_takes_a_filler_only_once_gaps_are_durably_allowed() {
    let mut leader = mirror(&[1, 2]);
    let filler = Batch::filler(batch(1, 5).header(), 0..3).unwrap();
    assert!(!copy(&mut leader, filler.clone()));
    assert_eq!(leader.log().end(), 0);
    assert!(copy(&mut leader, filler));
    assert_eq!(leader.log().end(), 3);
}

#[test]
fn mirrors_end_is_final_once_a_sufficient_isr_has_fetched() {
    assert!(!mirror(&[1]).partition().has_final_end());
    let mut leader = mirror(&[1, 2]);
    assert!(!leader.partition().has_final_end());
    leader.on_fetch(2, 0);
    assert!(leader.partition().has_final_end());
}

#[test]
fn cutover_aborts_the_sources_transaction_unless_the_log_is_closing() {
    let producer = ProducerState {
        producer_id: 9,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(producer)
        .transactional(true);
    builder.append(&NewRecord::new(1_000, None, None)).unwrap();
    for (is_closing, end) in [(false, 2), (true, 1)] {
        let mut leader = mirror(&[1, 2]);
        assert!(copy(&mut leader, builder.build_batch().unwrap()));
        if is_closing {
            leader.step(Partition::close);
        }
        leader.elect(1, &[1, 2]);
        assert_eq!(leader.log().end(), end);
        leader.step(Partition::finish_cutover);
        assert_eq!(leader.log().end(), end);
    }
}
