use super::*;
use crate::{
    controller::{
        balancer::Balancer,
        records::{BalancingV1, PartitionChangeV1},
    },
    ids::TopicIdPartition,
    protocol::{
        balancing::{BalanceCommand, BalanceReport},
        messages::{
            AlterPartitionReassignmentsRequestData,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        },
    },
    time::Instant,
};

/// Five brokers, and one partition with `min.insync.replicas=2`.
fn cluster(replicas: &[i32]) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[1, 2, 3, 4, 5].map(|id| (id, None)));
    fixture.replay(&[FeatureLevelV1 {
        name: METADATA_VERSION.into(),
        level: 3,
    }
    .into()]);
    add_topic(&mut fixture, replicas);
    fixture.set(2, "t", "min.insync.replicas", "2");
    fixture
}

fn complete(fixture: &mut Fixture) {
    let records = complete_reassignments(
        &fixture.image,
        &fixture.context(),
        [TopicIdPartition::new(directory(99), 0)].into_iter(),
    );
    fixture.replay(&records);
    let mut loaded = MetadataImage::new();
    for record in fixture.image.to_snapshot_records() {
        let _ = loaded.replay(&record).unwrap();
    }
    assert_eq!(loaded, fixture.image);
}

fn reassign(fixture: &mut Fixture, replicas: Option<&[i32]>) -> i16 {
    let partition = ReassignablePartition::default().with_replicas(replicas.map(<[i32]>::to_vec));
    let topic = ReassignableTopic::default()
        .with_name(wire_string("t"))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    let response =
        fixture.decide(|image, context, _| alter_reassignments(image, context, &request));
    complete(fixture);
    response.responses[0].partitions[0].error_code
}

/// Sets the ISR and returns the replicas afterwards.
fn sync(fixture: &mut Fixture, isr: &[i32]) -> Vec<i32> {
    let isr = Some(isr.iter().copied().map(NodeId).collect());
    fixture.replay(&[PartitionChangeV1 {
        isr,
        ..PartitionChangeV1::none(directory(99), 0)
    }
    .into()]);
    complete(fixture);
    ids(&partition(fixture).replicas)
}

fn command(fixture: &Fixture, command: BalanceCommand) -> Result<Decision<BalanceReport>, String> {
    assert_eq!(
        BalanceCommand::from_request(&command.to_request()),
        Some(Ok(command))
    );
    let mut balancer = Balancer::default();
    balancer.queue(Instant::ORIGIN, crate::controller::Ticket(1), command);
    let (_, outcome) = balancer
        .poll_command(Instant::ORIGIN, &fixture.image, &fixture.context())
        .unwrap();
    let decision = outcome?;
    assert_eq!(
        BalanceReport::from_response(&decision.reply.to_response()).as_ref(),
        Some(&decision.reply)
    );
    Ok(decision)
}

#[test]
fn old_replica_stays_until_the_new_one_is_in_sync_and_the_min_isr_holds() {
    let fixture = &mut cluster(&[1, 2, 3]);
    assert_eq!(reassign(fixture, Some(&[4, 2, 3])), 0);
    assert_eq!(sync(fixture, &[1, 2, 3]), [4, 2, 3, 1]);
    assert_eq!(sync(fixture, &[1, 4]), [4, 2, 3, 1]);
    assert_eq!(sync(fixture, &[1, 4, 2]), [4, 2, 3]);
    assert_eq!(state(fixture), (4, vec![4, 2], vec![], 1));
}

#[test]
fn cancellation_restores_the_replicas_from_before_the_first_target() {
    let fixture = &mut cluster(&[1, 2]);
    for target in [Some(&[1, 3][..]), Some(&[1, 4]), None] {
        assert_eq!(reassign(fixture, target), 0);
    }
    assert_eq!(ids(&partition(fixture).replicas), [1, 2]);
    assert_eq!(state(fixture), (1, vec![1, 2], vec![], 1));
    assert_eq!(
        reassign(fixture, None),
        ErrorCode::NoReassignmentInProgress.code()
    );
}

#[test]
fn cancellation_keeps_a_new_replica_that_commits_rely_on() {
    let fixture = &mut cluster(&[1, 2]);
    reassign(fixture, Some(&[3, 4]));
    sync(fixture, &[1, 3]);
    assert_eq!(reassign(fixture, None), 0);
    assert_eq!(ids(&partition(fixture).replicas), [1, 2, 3, 4]);
    assert_eq!(sync(fixture, &[1, 3, 2]), [1, 2]);

    reassign(fixture, Some(&[3, 4]));
    sync(fixture, &[1, 3]);
    fixture.fence(1);
    assert_eq!(
        reassign(fixture, None),
        ErrorCode::InvalidReplicaAssignment.code()
    );
}

#[test]
fn added_replica_is_not_eligible_while_the_only_original_one_commits_alone() {
    let fixture = &mut cluster(&[1]);
    reassign(fixture, Some(&[1, 2, 3]));
    sync(fixture, &[1, 2]);
    fixture.fence(2);
    assert_eq!(state(fixture), (1, vec![1], vec![], 1));
}

#[test]
fn unregistered_broker_is_neither_in_sync_nor_eligible() {
    let fixture = &mut cluster(&[1, 2]);
    let records = unregister_broker(&fixture.image, &fixture.context(), NodeId(1)).unwrap();
    fixture.replay(&records);
    assert_eq!(state(fixture), (2, vec![2], vec![], 1));
    assert!(fixture.image.broker(NodeId(1)).is_none());
}

#[test]
fn only_a_decommission_moves_a_manual_assignment() {
    let fixture = &mut cluster(&[1, 2]);
    fixture.replay(&[partition_of(directory(99), 1, &[1, 2]).into()]);
    let records = fixture.image.mark_manual(directory(99), [0, 1]);
    fixture.replay(&records);
    for include_manual in [false, true] {
        let plan = command(
            fixture,
            BalanceCommand::Rebalance {
                include_manual,
                dry_run: true,
            },
        )
        .unwrap();
        assert_eq!(
            (plan.reply.queued > 0, plan.records.len()),
            (include_manual, 0)
        );
    }
    let plan = command(
        fixture,
        BalanceCommand::Decommission {
            broker: NodeId(2),
            dry_run: false,
        },
    )
    .unwrap();
    assert_eq!(plan.reply.queued, 2);
    fixture.replay(&plan.records);
    assert_eq!(
        reassign(fixture, Some(&[2, 3])),
        ErrorCode::InvalidReplicaAssignment.code()
    );
}

#[test]
fn impossible_plans_are_rejected_with_the_reason() {
    let decommission = |id| BalanceCommand::Decommission {
        broker: NodeId(id),
        dry_run: false,
    };
    let rebalance = BalanceCommand::Rebalance {
        include_manual: false,
        dry_run: false,
    };
    for (replicas, request, reason) in [
        (
            &[1, 2, 3, 4][..],
            decommission(1),
            "t-0 has replication factor 4, but only 3 live",
        ),
        (&[5], decommission(5), "t-0 has no leader"),
        (&[1], decommission(9), "broker 9 is not registered"),
        (&[1], rebalance, "broker 5 is down"),
    ] {
        let fixture = &mut cluster(replicas);
        fixture.fence(5);
        let error = command(fixture, request).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn join_starts_a_rebalance_in_a_new_cluster_and_in_an_upgraded_one_that_opted_in() {
    for (is_automatic, setting, starts) in [
        (true, None, true),
        (false, None, false),
        (false, Some("TRUE"), true),
        (true, Some("false"), false),
    ] {
        let fixture = &mut cluster(&[1]);
        fixture.replay(&[BalancingV1 {
            is_automatic,
            joining: vec![NodeId(5)],
            ..BalancingV1::default()
        }
        .into()]);
        if let Some(value) = setting {
            fixture.set(4, "", "seedlog.balance.auto.enable", value);
        }
        let mut balancer = Balancer::new(&fixture.image);
        balancer.schedule(Instant::ORIGIN, &fixture.image);
        let records = balancer.step(
            balancer.deadline().unwrap(),
            &fixture.image,
            &fixture.context(),
        );
        fixture.replay(&records);
        // There is nothing to move, so the rebalance ends in its first step.
        assert_eq!(fixture.image.balancing().joining.is_empty(), starts);
        assert_eq!(balancer.deadline(), None);
    }
}
