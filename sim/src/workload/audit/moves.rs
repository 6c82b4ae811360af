//! Reassignments, rebalances and decommissions of the scenario's own partitions.
//!
//! Under faults several of these overlap, so they only issue commands, and the checkers judge the effects. In the healed cluster
//! each runs alone and checks its result.

use seedlog_core::{
    ids::NodeId,
    protocol::{
        ErrorCode,
        balancing::{BalanceCommand, BalanceReport},
        messages::{
            self as m, alter_partition_reassignments_request as alter,
            alter_replica_log_dirs_request as dirs,
        },
    },
};

use super::{
    Auditor,
    script::{Connection, Step, Stop, check, equal, expect_error, only, require, succeeded},
    text, topics,
};
use crate::workload::Target;

pub(super) async fn reassignment(auditor: &mut Auditor) -> Step {
    let (broker, target) = (&auditor.any_broker().await?, &auditor.plan.target.clone());
    let draining = balance(broker, BalanceCommand::Status).await?.draining;
    let mut brokers: Vec<i32> = (1..)
        .take(auditor.plan.nodes)
        .filter(|id| !draining.contains(&NodeId(*id)))
        .collect();
    if auditor.plan.must_complete {
        let replicas = draw_replicas(auditor, &mut brokers);
        checked_reassignment(broker, target, replicas).await?;
        return log_directory(broker, target).await;
    }
    let first = replicas_of(broker, target).await?;
    succeeded(reassign(broker, target, Some(draw_replicas(auditor, &mut brokers))).await?)?;
    auditor.io.sleep(auditor.stream.magnitude(1..=2_000)).await;
    let next = match auditor.stream.below(5) {
        0 => return Ok(()),
        1 => None,
        2 => Some(draw_replicas(auditor, &mut brokers)),
        // Back to brokers that may still be deleting their replicas.
        _ => Some(first),
    };
    reassign(broker, target, next).await.map(drop)
}

/// The reference model cannot follow a partition from several replicas to one.
fn draw_replicas(auditor: &mut Auditor, brokers: &mut [i32]) -> Vec<i32> {
    brokers.sort_by_cached_key(|_| auditor.stream.word());
    brokers
        .iter()
        .copied()
        .take(*auditor.stream.pick(&[2, 2, 3, 3, 3, 4]))
        .collect()
}

async fn checked_reassignment(broker: &Connection, target: &Target, replicas: Vec<i32>) -> Step {
    succeeded(reassign(broker, target, Some(replicas.clone())).await?)?;
    patiently(broker, async || {
        let listed = broker
            .call(
                0,
                &message!(m::ListPartitionReassignmentsRequestData { topics: None }),
            )
            .await?;
        succeeded(listed.error_code)?;
        // The move of another audit's topic may have stalled for good.
        let topic = listed
            .topics
            .iter()
            .find(|it| it.name == text(&target.topic));
        for ongoing in topic.iter().flat_map(|topic| &topic.partitions) {
            let staying = ongoing
                .replicas
                .iter()
                .filter(|id| !ongoing.removing_replicas.contains(id));
            check(
                staying.eq(&replicas),
                "a reassignment is listed with its target",
                ongoing,
            )?;
        }
        Ok(topic.is_none())
    })
    .await?;
    expect_error(
        reassign(broker, target, None).await?,
        ErrorCode::NoReassignmentInProgress,
        "a completed reassignment cannot be cancelled",
    )?;
    for invalid in [vec![], vec![1, 1], vec![99]] {
        expect_error(
            reassign(broker, target, Some(invalid)).await?,
            ErrorCode::InvalidReplicaAssignment,
            "an invalid target is rejected",
        )?;
    }
    let response = broker
        .call(
            0,
            &message!(m::UnregisterBrokerRequestData { broker_id: 99 }),
        )
        .await?;
    expect_error(
        response.error_code,
        ErrorCode::BrokerIdNotRegistered,
        "an unknown broker cannot be unregistered",
    )?;
    broker
        .until("Metadata does not show the target", async || {
            Ok(replicas_of(broker, target).await? == replicas)
        })
        .await
}

async fn log_directory(broker: &Connection, target: &Target) -> Step {
    broker.io.sleep(1_000).await;
    let described = broker
        .call(
            4,
            &message!(m::DescribeLogDirsRequestData {
                topics: Some(Vec::new())
            }),
        )
        .await?;
    let is_replica = replicas_of(broker, target)
        .await?
        .contains(&(broker.node as i32 + 1));
    let own = if is_replica {
        ErrorCode::None
    } else {
        ErrorCode::ReplicaNotAvailable
    };
    for (path, expected) in [
        (only(described.results)?.log_dir, own),
        (text("/other"), ErrorCode::LogDirNotFound),
    ] {
        let topics = vec![message!(dirs::AlterReplicaLogDirTopic {
            name: text(&target.topic),
            partitions: vec![target.partition]
        })];
        let dirs = vec![message!(dirs::AlterReplicaLogDir { path, topics })];
        let response = broker
            .call(2, &message!(m::AlterReplicaLogDirsRequestData { dirs }))
            .await?;
        // A removed replica lingers until its flushed offset is reset.
        let code = only(only(response.results)?.partitions)?.error_code;
        require(
            code == expected.code(),
            &format!("error {code} instead of {expected:?}"),
        )?;
    }
    Ok(())
}

pub(super) async fn decommission(auditor: &mut Auditor) -> Step {
    let broker = &auditor.any_broker().await?;
    let id = NodeId((auditor.plan.target.partition_ref.0 % auditor.plan.nodes) as i32 + 1);
    let command = BalanceCommand::Decommission {
        broker: id,
        dry_run: false,
    };
    let code = broker.call(1, &command.to_request()).await?.error_code;
    if !auditor.plan.must_complete {
        return succeeded(code);
    }
    if code == ErrorCode::InvalidReplicaAssignment.code() {
        let widest = assignments(broker).await?.1.iter().map(Vec::len).max();
        return equal(
            widest,
            Some(auditor.plan.nodes),
            "a decommission is rejected only if a partition needs every broker",
        );
    }
    succeeded(code)?;
    await_balancer(broker).await?;
    broker
        .until("the broker still has replicas", async || {
            Ok(!assignments(broker).await?.1.concat().contains(&id.0))
        })
        .await?;
    balance(broker, BalanceCommand::CancelDecommission { broker: id })
        .await
        .map(drop)
}

pub(super) async fn rebalance(auditor: &mut Auditor) -> Step {
    let broker = &auditor.any_broker().await?;
    let plan = balance(
        broker,
        BalanceCommand::Rebalance {
            include_manual: true,
            dry_run: false,
        },
    )
    .await?;
    if !auditor.plan.must_complete {
        return Ok(());
    }
    await_balancer(broker).await?;
    broker
        .until(
            "replica counts in a rack differ by more than one",
            async || {
                let (mut brokers, partitions) = assignments(broker).await?;
                brokers.retain(|it| !plan.draining.contains(&NodeId(it.node_id)));
                let count = |it: &m::MetadataResponseBroker| {
                    partitions
                        .iter()
                        .filter(|replicas| replicas.contains(&it.node_id))
                        .count()
                };
                Ok(brokers.iter().all(|one| {
                    brokers
                        .iter()
                        .all(|other| one.rack != other.rack || count(one) <= count(other) + 1)
                }))
            },
        )
        .await
}

async fn await_balancer(broker: &Connection) -> Step {
    patiently(broker, async || {
        Ok(balance(broker, BalanceCommand::Status).await?.is_done)
    })
    .await
}

/// Copying a long log over a slow link takes longer than [`Connection::until`] waits.
async fn patiently(broker: &Connection, holds: impl AsyncFn() -> Step<bool>) -> Step {
    for _ in 0..100 {
        if holds().await? {
            return Ok(());
        }
        broker.io.sleep(500).await;
    }
    require(false, "the moves did not complete")
}

async fn balance(broker: &Connection, command: BalanceCommand) -> Step<BalanceReport> {
    let response = broker.call(1, &command.to_request()).await?;
    succeeded(response.error_code)?;
    BalanceReport::from_response(&response).ok_or_else(|| {
        Stop::Wrong(
            "the balancer responds with a report",
            format!("{response:?}"),
        )
    })
}

async fn reassign(broker: &Connection, target: &Target, replicas: Option<Vec<i32>>) -> Step<i16> {
    reassign_partition(broker, &target.topic, target.partition, replicas).await
}

pub(super) async fn reassign_partition(
    broker: &Connection,
    topic: &str,
    partition_index: i32,
    replicas: Option<Vec<i32>>,
) -> Step<i16> {
    let partitions = vec![message!(alter::ReassignablePartition {
        partition_index,
        replicas
    })];
    let topics = vec![message!(alter::ReassignableTopic {
        name: text(topic),
        partitions
    })];
    let response = broker
        .call(
            0,
            &message!(m::AlterPartitionReassignmentsRequestData { topics }),
        )
        .await?;
    succeeded(response.error_code)?;
    Ok(only(only(response.responses)?.partitions)?.error_code)
}

async fn replicas_of(broker: &Connection, target: &Target) -> Step<Vec<i32>> {
    let mut partitions = topics::describe(broker, &target.topic).await?;
    partitions.retain(|it| it.partition_index == target.partition);
    require(!partitions.is_empty(), "the partition is unknown")?;
    Ok(only(partitions)?.replica_nodes)
}

/// Returns the live brokers and the replicas of every partition.
async fn assignments(broker: &Connection) -> Step<(Vec<m::MetadataResponseBroker>, Vec<Vec<i32>>)> {
    let metadata = broker
        .call(12, &message!(m::MetadataRequestData { topics: None }))
        .await?;
    let partitions = metadata
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions);
    Ok((
        metadata.brokers,
        partitions.map(|it| it.replica_nodes).collect(),
    ))
}
