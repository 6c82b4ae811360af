//! Messages of the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    protocol::messages::{
        ConsumerGroupHeartbeatRequestData, consumer_group_heartbeat_request::TopicPartitions,
    },
};

use super::{
    Failure, check,
    fetcher::Fetcher,
    profile::{Identity, Profile},
};
use crate::{group::REBALANCE_TIMEOUT_MS, history::PartitionRef, random::Stream, workload::wire};

pub(super) const VERSION: i16 = 1;

/// The fields that a process sends only in full heartbeats, and what it has reported so far.
#[derive(Debug)]
pub(super) struct Heartbeats {
    assignor: Option<&'static str>,
    by_regex: bool,
    /// The partitions last reported as owned; `None` makes the next heartbeat a full one.
    reported: Option<BTreeSet<PartitionRef>>,
}

impl Heartbeats {
    pub(super) fn new(stream: &mut Stream) -> Self {
        Self {
            assignor: *stream.pick(&[None, Some("uniform"), Some("range")]),
            by_regex: stream.one_in(4),
            reported: None,
        }
    }

    /// Makes the next heartbeat a full one, as the protocol requires after an error.
    pub(super) fn reset(&mut self) {
        self.reported = None;
    }

    pub(super) fn request(
        &mut self,
        profile: &Profile,
        identity: &Identity,
        fetcher: &Fetcher,
    ) -> ConsumerGroupHeartbeatRequestData {
        let mut request = request(profile, identity, identity.epoch.max(0));
        if self.reported.is_none() {
            request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS.into();
            request.server_assignor = self.assignor.map(|name| name.to_owned().into());
            let names = profile.topics().map(|(name, _)| name);
            if self.by_regex {
                let names: Vec<String> = names
                    .map(|name| name.as_str().replace('.', "\\."))
                    .collect();
                request.subscribed_topic_regex = Some(names.join("|").into());
                request.subscribed_topic_names = Some(Vec::new());
            } else {
                request.subscribed_topic_names = Some(names.collect());
            }
        }
        let owned = fetcher.owned();
        if self.reported.as_ref() != Some(&owned) {
            let topics = profile
                .by_topic(&owned)
                .map(|(_, partition_ref, partitions)| TopicPartitions {
                    topic_id: fetcher
                        .topic_id(partition_ref)
                        .expect("an owned topic is known")
                        .into(),
                    partitions,
                    ..Default::default()
                });
            request.topic_partitions = Some(topics.collect());
            self.reported = Some(owned);
        }
        request
    }
}

/// A static member leaves temporarily, with epoch -2.
pub(super) fn leave_request(
    profile: &Profile,
    identity: &Identity,
) -> ConsumerGroupHeartbeatRequestData {
    request(
        profile,
        identity,
        if profile.instance.is_some() { -2 } else { -1 },
    )
}

fn request(
    profile: &Profile,
    identity: &Identity,
    member_epoch: i32,
) -> ConsumerGroupHeartbeatRequestData {
    ConsumerGroupHeartbeatRequestData {
        group_id: profile.group.clone(),
        member_id: identity.member_id.clone(),
        member_epoch,
        instance_id: profile.instance.clone(),
        ..Default::default()
    }
}

/// Returns the member epoch, and the assignment if the response has one.
pub(super) fn read_heartbeat(
    profile: &Profile,
    fetcher: &Fetcher,
    bytes: &Bytes,
) -> Result<(i32, Option<BTreeSet<PartitionRef>>), Failure> {
    let response = wire::decode::<ConsumerGroupHeartbeatRequestData>(VERSION, bytes)?;
    check(response.error_code)?;
    let Some(assignment) = response.assignment else {
        return Ok((response.member_epoch, None));
    };
    let mut partition_refs = BTreeSet::new();
    for assigned in &assignment.topic_partitions {
        let id = Uuid::from(assigned.topic_id);
        let topic = profile
            .topics()
            .find(|(_, targets)| fetcher.topic_id(targets[0].partition_ref) == Some(id));
        let (name, _) = topic.ok_or_else(|| format!("assigned topic {id} is not subscribed to"))?;
        for partition in &assigned.partitions {
            partition_refs.insert(profile.partition_ref(&name, *partition)?);
        }
    }
    Ok((response.member_epoch, Some(partition_refs)))
}
