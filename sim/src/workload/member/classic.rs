//! Messages of the classic protocol, and the assignor that a group leader runs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::protocol::{
    consumer::{self, AssignedPartitions, Assignment, OwnedPartitions, Subscription},
    messages::{
        HeartbeatRequestData, JoinGroupRequestData, JoinGroupResponseData, LeaveGroupRequestData,
        SyncGroupRequestData, join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity, sync_group_request::SyncGroupRequestAssignment,
    },
};

use super::{
    Failure, check,
    profile::{Identity, Profile},
};
use crate::{
    group::{Protocol, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS},
    history::PartitionRef,
    workload::wire,
};

const EMBEDDED_VERSION: i16 = 3;

pub(super) fn join_request(
    profile: &Profile,
    identity: &Identity,
    owned: &BTreeSet<PartitionRef>,
) -> JoinGroupRequestData {
    let owned = profile
        .by_topic(owned)
        .map(|(topic, _, partitions)| OwnedPartitions {
            topic,
            partitions,
            ..Default::default()
        });
    let subscription = Subscription {
        topics: profile.topics().map(|(name, _)| name).collect(),
        owned_partitions: owned.collect(),
        generation_id: identity.epoch,
        ..Default::default()
    };
    // The shipped consumer's first choice: after a failover a group supports only the protocol that it had selected.
    let assignor = if profile.protocol == Protocol::Cooperative {
        "cooperative-sticky"
    } else {
        "range"
    };
    JoinGroupRequestData {
        group_id: profile.group.clone(),
        session_timeout_ms: SESSION_TIMEOUT_MS.into(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS.into(),
        member_id: identity.member_id.clone(),
        group_instance_id: profile.instance.clone(),
        protocol_type: "consumer".to_owned().into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: assignor.to_owned().into(),
            metadata: consumer::encode_subscription(EMBEDDED_VERSION, &subscription)
                .expect("a valid subscription"),
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub(super) fn sync_request(
    profile: &Profile,
    joined: &JoinGroupResponseData,
) -> Result<SyncGroupRequestData, String> {
    let assigns = joined.leader == joined.member_id && !joined.skip_assignment;
    let names_protocol = profile.versions.sync >= 5;
    Ok(SyncGroupRequestData {
        group_id: profile.group.clone(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        group_instance_id: profile.instance.clone(),
        protocol_type: joined.protocol_type.clone().filter(|_| names_protocol),
        protocol_name: joined.protocol_name.clone().filter(|_| names_protocol),
        assignments: if assigns {
            assign(profile, joined)?
        } else {
            Vec::new()
        },
        ..Default::default()
    })
}

/// Assigns round robin. A partition that another member still claims is withheld until the next rebalance (KIP-429).
fn assign(
    profile: &Profile,
    joined: &JoinGroupResponseData,
) -> Result<Vec<SyncGroupRequestAssignment>, String> {
    let mut claims: BTreeMap<&str, BTreeSet<PartitionRef>> = BTreeMap::new();
    for member in &joined.members {
        let (_, subscription) = consumer::decode_subscription(&member.metadata)
            .map_err(|fault| format!("subscription: {fault:?}"))?;
        let claimed = claims.entry(member.member_id.as_str()).or_default();
        for owned in subscription
            .owned_partitions
            .iter()
            .filter(|_| profile.protocol == Protocol::Cooperative)
        {
            for partition in &owned.partitions {
                claimed.insert(profile.partition_ref(&owned.topic, *partition)?);
            }
        }
    }
    let assignments = claims.keys().enumerate().map(|(index, member)| {
        let is_free = |partition_ref: &PartitionRef| {
            claims
                .iter()
                .all(|(other, claimed)| other == member || !claimed.contains(partition_ref))
        };
        let partition_refs = profile
            .partition_refs()
            .skip(index)
            .step_by(claims.len())
            .filter(is_free)
            .collect();
        let topics = profile
            .by_topic(&partition_refs)
            .map(|(topic, _, partitions)| AssignedPartitions {
                topic,
                partitions,
                ..Default::default()
            });
        let assignment = Assignment {
            assigned_partitions: topics.collect(),
            ..Default::default()
        };
        SyncGroupRequestAssignment {
            member_id: (*member).to_owned().into(),
            assignment: consumer::encode_assignment(EMBEDDED_VERSION, &assignment)
                .expect("a valid assignment"),
            ..Default::default()
        }
    });
    Ok(assignments.collect())
}

/// Returns the assignment; `None` if the leader left the member out.
pub(super) fn read_sync(
    profile: &Profile,
    bytes: &Bytes,
) -> Result<Option<BTreeSet<PartitionRef>>, Failure> {
    let response = wire::decode::<SyncGroupRequestData>(profile.versions.sync, bytes)?;
    check(response.error_code)?;
    if response.assignment.is_empty() {
        return Ok(None);
    }
    let (_, assignment) = consumer::decode_assignment(&response.assignment)
        .map_err(|fault| format!("assignment: {fault:?}"))?;
    let mut partition_refs = BTreeSet::new();
    for assigned in &assignment.assigned_partitions {
        for partition in &assigned.partitions {
            partition_refs.insert(profile.partition_ref(&assigned.topic, *partition)?);
        }
    }
    Ok(Some(partition_refs))
}

pub(super) fn heartbeat_request(profile: &Profile, identity: &Identity) -> HeartbeatRequestData {
    HeartbeatRequestData {
        group_id: profile.group.clone(),
        generation_id: identity.epoch,
        member_id: identity.member_id.clone(),
        group_instance_id: profile.instance.clone(),
        ..Default::default()
    }
}

pub(super) fn leave_request(profile: &Profile, identity: &Identity) -> LeaveGroupRequestData {
    let (group_id, member_id) = (profile.group.clone(), identity.member_id.clone());
    if profile.versions.leave < 3 {
        return LeaveGroupRequestData {
            group_id,
            member_id,
            ..Default::default()
        };
    }
    let member = MemberIdentity {
        member_id,
        group_instance_id: profile.instance.clone(),
        ..Default::default()
    };
    LeaveGroupRequestData {
        group_id,
        members: vec![member],
        ..Default::default()
    }
}
