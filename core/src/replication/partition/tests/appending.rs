//! Tests which appends a leader accepts, and when it acknowledges them.

use super::{
    fixtures::{EPOCH, FIRST_SEGMENT, batch, batch_of, idempotent_batch, nodes},
    replica::Replica,
};
use crate::{
    event::Event,
    ids::Epoch,
    replication::{
        Acks, AppendFailure, AppendRejection, FlushPolicy, Outcome, Partition, PartitionAction,
    },
    storage::FileOp,
};

#[test]
fn rejected_append_names_its_reason_and_leaves_the_log_unchanged() {
    let (mut closing, mut offline) = (Replica::leader(&[1, 2]), Replica::leader(&[1, 2]));
    closing.step(Partition::close);
    offline.go_offline();
    for (mut replica, rejection) in [
        (Replica::leader(&[1]), AppendRejection::NotEnoughReplicas),
        (Replica::empty_follower(), AppendRejection::NotLeader),
        (closing, AppendRejection::NotLeader),
        (offline, AppendRejection::Offline),
    ] {
        assert_eq!(replica.append(batch(1, 5), Acks::All), Err(rejection));
        assert_eq!(replica.log().end(), 0);
    }
}

#[test]
fn acks_1_waits_for_the_write_and_acks_all_for_the_isr() {
    let mut leader = Replica::leader(&[1, 2]);
    leader.append(batch(1, 5), Acks::Leader).unwrap();
    assert_eq!(leader.take_acks(), []);
    leader.produce(Acks::All);
    assert_eq!(leader.take_acks(), [Ok(0)]);
    leader.on_fetch(2, 1);
    assert_eq!(leader.take_acks(), []);
    leader.on_fetch(2, 2);
    assert_eq!(leader.take_acks(), [Ok(1)]);
}

#[test]
fn acks_1_waits_for_the_isr_while_an_only_replica_moves() {
    for (replicas, adding, acks, waits) in [
        (&[1, 2][..], 1, Acks::Leader, true),
        (&[1, 2], 1, Acks::Coordinator, false),
        (&[1, 2], 0, Acks::Leader, false),
        (&[1, 2, 3], 1, Acks::Leader, false),
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.reassign(|it| (it.replicas, it.adding) = (nodes(replicas), adding));
        leader.produce(acks);
        assert_eq!(
            leader.acks.is_empty(),
            waits,
            "{replicas:?} {adding} {acks:?}"
        );
        leader.on_fetch(2, 1);
        assert_eq!(leader.take_acks(), [Ok(0)]);
    }
}

#[test]
fn retry_gets_the_original_offset_without_waiting_for_later_appends() {
    let mut leader = Replica::leader(&[1, 2]);
    leader.append(idempotent_batch(), Acks::All).unwrap();
    leader.produce(Acks::All);
    leader.append(idempotent_batch(), Acks::All).unwrap();
    assert_eq!((leader.log().end(), leader.acks.len()), (3, 0));
    leader.on_fetch(2, 2);
    assert_eq!(leader.take_acks(), [Ok(0), Ok(0)]);
}

#[test]
fn only_producers_that_were_idle_since_the_cutoff_expire() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.append(idempotent_batch(), Acks::All).unwrap();
    leader.run();
    for (cutoff_ms, count) in [(0, 1), (2_000_000, 0)] {
        leader.step(|it, _, _| it.expire_producers(cutoff_ms));
        assert_eq!(leader.log().producers().iter().len(), count);
    }
}

#[test]
fn waiting_appends_fail_when_the_leadership_ends() {
    for failure in [
        AppendFailure::NotLeader,
        AppendFailure::Deleted,
        AppendFailure::Offline,
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.produce(Acks::All);
        match failure {
            AppendFailure::NotLeader => leader.elect(2, &[1, 2]),
            AppendFailure::Deleted => leader.step(Partition::delete),
            _ => leader.go_offline(),
        }
        assert_eq!(leader.take_acks(), [Err(failure)]);
        assert_eq!(leader.partition().leader_epoch(), None);
        assert!(leader.has(|it| matches!(it, Outcome::Changed(_))));
        assert!(!leader.actions.contains(&PartitionAction::Unfollow));
    }
}

#[test]
fn elected_replica_leads_once_its_write_has_succeeded_or_failed() {
    for (full, epoch_start) in [(None, 1), (Some(FIRST_SEGMENT), 0)] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.append(batch(1, 5), Acks::All).unwrap();
        leader.elect(1, &[1, 2]);
        assert_eq!(leader.partition().leader_epoch(), None);
        leader.disk.full = full;
        leader.run();
        let became_leader = Event::BecameLeader {
            partition: leader.partition().name().clone(),
            epoch: Epoch(EPOCH + 1),
            start: epoch_start,
        };
        assert!(
            leader.events.contains(&became_leader),
            "{:?}",
            leader.events
        );
    }
}

#[test]
fn batch_is_copied_only_if_the_tail_would_outlive_its_request() {
    for (mut leader, acks, is_copied) in [
        (Replica::leader(&[1, 2]), Acks::Leader, true),
        (Replica::leader(&[1, 2]), Acks::All, false),
        (Replica::sole(FlushPolicy::Replicated), Acks::Leader, false),
    ] {
        let request = batch_of(5_000);
        leader.append(request.clone(), acks).unwrap();
        let is_shared = leader.waiting.iter().any(|(_, it)| {
            matches!(&it.op, FileOp::Write { data, .. } if data.body.as_ptr() == request.body().as_ptr())
        });
        assert_eq!(is_shared, !is_copied, "{acks:?}");
    }
}

#[test]
fn tail_keeps_a_batch_only_while_a_follower_may_fetch_it() {
    let releases: [fn(&mut Replica); 3] = [
        |leader| leader.on_fetch(2, 1),
        |leader| leader.elect(2, &[1, 2]),
        |leader| leader.step(|it, log, _| it.release_tail(log)),
    ];
    for release in releases {
        let mut leader = Replica::leader(&[1, 2]);
        leader.produce(Acks::All);
        assert_ne!(leader.log().tail().usage().bytes, 0);
        release(&mut leader);
        assert_eq!(leader.log().tail().usage().bytes, 0);
    }
}
