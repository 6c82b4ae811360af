//! The member settings that outlive restarts: group, subscription and API versions.

use std::collections::BTreeSet;

use seedlog_core::protocol::KafkaString;

use crate::{
    group::{MemberPlan, Protocol},
    history::PartitionRef,
    random::Stream,
    workload::Target,
};

#[derive(Debug)]
pub(super) struct Profile {
    pub(super) group: KafkaString,
    pub(super) instance: Option<KafkaString>,
    pub(super) protocol: Protocol,
    pub(super) versions: GroupVersions,
    /// By partition index.
    targets: Vec<Target>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct GroupVersions {
    pub(super) join: i16,
    pub(super) sync: i16,
    pub(super) heartbeat: i16,
    pub(super) leave: i16,
    pub(super) commit: i16,
    pub(super) fetch: i16,
}

/// Clients of today, of Kafka 2.4 (static members) and of 2.0 (no MEMBER_ID_REQUIRED).
const VERSIONS: [GroupVersions; 3] = [
    GroupVersions {
        join: 9,
        sync: 5,
        heartbeat: 4,
        leave: 5,
        commit: 9,
        fetch: 9,
    },
    GroupVersions {
        join: 5,
        sync: 3,
        heartbeat: 3,
        leave: 3,
        commit: 7,
        fetch: 5,
    },
    GroupVersions {
        join: 3,
        sync: 2,
        heartbeat: 2,
        leave: 2,
        commit: 4,
        fetch: 4,
    },
];

impl Profile {
    pub(super) fn new(
        group: &str,
        plan: MemberPlan,
        targets: Vec<Target>,
        stream: &mut Stream,
    ) -> Self {
        let versions = match plan.protocol {
            Protocol::Consumer => &VERSIONS[..1],
            _ if plan.is_static => &VERSIONS[..2],
            _ => &VERSIONS[..],
        };
        Self {
            group: group.to_owned().into(),
            instance: plan
                .is_static
                .then(|| format!("instance-{:x}", stream.word()).into()),
            protocol: plan.protocol,
            versions: *stream.pick(versions),
            targets,
        }
    }

    pub(super) fn partition_refs(&self) -> impl Iterator<Item = PartitionRef> + use<> {
        (0..self.targets.len()).map(PartitionRef)
    }

    /// Returns the subscribed partitions, topic by topic.
    pub(super) fn topics(&self) -> impl Iterator<Item = (KafkaString, &[Target])> {
        let topics = self.targets.chunk_by(|one, other| one.topic == other.topic);
        topics.map(|targets| (targets[0].topic.clone().into(), targets))
    }

    /// Groups partitions by topic: its name, its first partition index, and the partition numbers.
    pub(super) fn by_topic(
        &self,
        partition_refs: &BTreeSet<PartitionRef>,
    ) -> impl Iterator<Item = (KafkaString, PartitionRef, Vec<i32>)> {
        self.topics().filter_map(|(name, targets)| {
            let chosen = targets
                .iter()
                .filter(|target| partition_refs.contains(&target.partition_ref));
            let partitions: Vec<i32> = chosen.map(|target| target.partition).collect();
            (!partitions.is_empty()).then_some((name, targets[0].partition_ref, partitions))
        })
    }

    pub(super) fn partition_ref(
        &self,
        topic: &KafkaString,
        partition: i32,
    ) -> Result<PartitionRef, String> {
        let mut targets = self.targets.iter();
        let target =
            targets.find(|target| target.topic == topic.as_str() && target.partition == partition);
        target
            .map(|target| target.partition_ref)
            .ok_or_else(|| format!("{topic}-{partition} is not subscribed to"))
    }
}

/// What identifies a member to its coordinator.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) member_id: KafkaString,
    /// The generation or member epoch of its assignment; -1 without one.
    pub(super) epoch: i32,
    pub(super) tenure: u32,
}
