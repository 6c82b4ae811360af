//! Describes committed metadata records as [`MetadataChange`] events.

use super::{Cluster, ClusterEvent};
use crate::{
    config::{ConfigKey, ConnectionLimits, StaticConfig, broker_key},
    controller::{
        decide::security_configs::SecuredListeners,
        image::{MetadataImage, NO_LEADER, ResourceKind},
        records::{ConfigV1, PartitionChangeV1, Record},
    },
    event::{Event, MetadataChange},
    ids::{NodeId, Offset, TopicName, TopicPartition},
};

impl Cluster {
    /// Starts to emit changes. The history that a node replays at startup is not emitted.
    pub(crate) const fn report_changes(&mut self) {
        self.reports_changes = true;
    }

    /// Call this before the batch is replayed: the image supplies the previous values.
    pub(super) fn report(&mut self, base_offset: Offset, records: &[Record]) {
        // A controller-only node is ready before it has caught up.
        if self.reports_changes
            && self.has_caught_up
            && base_offset >= self.controller.committed_end()
        {
            let mut changes = Vec::new();
            for record in records {
                describe(self.image(), self.layers().fixed(), record, &mut changes);
            }
            let events = changes.into_iter().map(Event::MetadataChanged);
            self.events.extend(events.map(ClusterEvent::Emit));
        }
    }
}

fn describe(
    image: &MetadataImage,
    fixed: &StaticConfig,
    record: &Record,
    changes: &mut Vec<MetadataChange>,
) {
    match record {
        Record::BrokerRegistrationChange(record) => {
            let is_controlled = record.in_controlled_shutdown == Some(true);
            changes.extend(
                record
                    .fenced
                    .and_then(|fenced| fencing(image, record.broker_id, fenced, is_controlled)),
            );
        }
        Record::RegisterBroker(record) => {
            changes.extend(fencing(image, record.broker_id, record.fenced, false))
        }
        Record::UnregisterBroker(record) => {
            changes.push(MetadataChange::BrokerUnregistered(record.broker_id))
        }
        Record::Topic(record) => changes.push(MetadataChange::Partitions {
            topic: TopicName::new(&record.name),
            from: 0,
            to: 0,
        }),
        // The partitions of one topic are consecutive in a batch, and make one event.
        Record::Partition(record) => {
            let known = image.topic_by_id(record.topic_id).map(|topic| topic.name());
            match changes.last_mut() {
                Some(MetadataChange::Partitions { topic, to, .. })
                    if known.is_none_or(|name| name == topic) =>
                {
                    *to += 1
                }
                _ => changes.extend(known.map(|topic| MetadataChange::Partitions {
                    topic: topic.clone(),
                    from: record.partition_id,
                    to: record.partition_id.saturating_add(1),
                })),
            }
        }
        Record::PartitionChange(record) => changes.extend(
            leader_and_isr(image, record)
                .into_iter()
                .flatten()
                .flatten(),
        ),
        Record::RemoveTopic(record) => {
            let topic = image.topic_by_id(record.topic_id);
            changes.extend(topic.map(|topic| MetadataChange::TopicDeleted(topic.name().clone())));
        }
        Record::Config(record) => changes.extend(config(image, fixed, record)),
        _ => {}
    }
}

fn fencing(
    image: &MetadataImage,
    broker: NodeId,
    fenced: bool,
    is_controlled: bool,
) -> Option<MetadataChange> {
    match (image.broker(broker).filter(|before| !before.fenced), fenced) {
        (Some(_), true) => Some(MetadataChange::BrokerFenced {
            broker,
            is_controlled,
        }),
        (None, false) => Some(MetadataChange::BrokerUnfenced(broker)),
        _ => None,
    }
}

fn leader_and_isr(
    image: &MetadataImage,
    record: &PartitionChangeV1,
) -> Option<[Option<MetadataChange>; 2]> {
    let topic = image.topic_by_id(record.topic_id)?;
    let before = topic.partition(record.partition_id)?;
    let partition = || TopicPartition {
        topic: topic.name().clone(),
        partition: record.partition_id,
    };
    let present = |leader: NodeId| (leader != NO_LEADER).then_some(leader);
    let leader = record.leader.filter(|leader| *leader != before.leader);
    let isr = record.isr.as_ref().filter(|isr| **isr != before.isr);
    Some([
        leader.map(|to| MetadataChange::Leader {
            partition: partition(),
            from: present(before.leader),
            to: present(to),
        }),
        isr.map(|to| MetadataChange::Isr {
            partition: partition(),
            from: before.isr.clone(),
            to: to.clone(),
        }),
    ])
}

fn config(
    image: &MetadataImage,
    fixed: &StaticConfig,
    record: &ConfigV1,
) -> Option<MetadataChange> {
    let name = record.name.clone();
    if ResourceKind::from_code(record.resource_type)? == ResourceKind::Topic {
        return Some(MetadataChange::TopicConfig {
            topic: image.topic(&record.resource_name)?.name().clone(),
            name,
            value: record.value.clone(),
        });
    }

    // Any other name is that of the cluster's own entries, which are no settings.
    let broker = match record.resource_name.as_str() {
        "" => None,
        id => Some(NodeId(id.parse().ok()?)),
    };
    Some(MetadataChange::BrokerConfig {
        broker,
        is_ignored: record.value.is_some()
            && !SecuredListeners::of(image, fixed, broker).reloads(&name)
            && !ConnectionLimits::is_scoped(&name)
            && !broker_key(&name).is_some_and(ConfigKey::is_applied_dynamically),
        name,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        controller::{
            decide::{BrokerSession, broker_heartbeat, fence_broker},
            messages::BrokerHeartbeatRequestData,
            records::{FeatureLevelV1, METADATA_VERSION, RegisterBrokerV1},
        },
        ids::Uuid,
    };

    #[test]
    fn crash_during_a_controlled_shutdown_is_not_a_controlled_fence() {
        let (mut image, broker) = (MetadataImage::new(), NodeId(1));
        let level = FeatureLevelV1 {
            name: METADATA_VERSION.into(),
            level: 1,
        };
        let stopping = RegisterBrokerV1 {
            broker_id: broker,
            broker_epoch: 7,
            incarnation_id: Uuid([1; 16]),
            endpoints: vec![],
            rack: None,
            log_dirs: vec![Uuid([2; 16])],
            features: vec![],
            fenced: false,
            in_controlled_shutdown: true,
        };
        for record in [Record::from(level), stopping.into()] {
            let _ = image.replay(&record).unwrap();
        }
        let heartbeat = BrokerHeartbeatRequestData {
            broker_id: 1,
            broker_epoch: 7,
            want_shut_down: true,
            ..Default::default()
        };
        let session = BrokerSession {
            is_valid: true,
            shutdown_seen: true,
        };
        let completed = broker_heartbeat(&image, &heartbeat, session).unwrap();
        let crashed = fence_broker(&image, broker).unwrap();
        for (record, is_controlled) in [(&completed.decision.records[0], true), (&crashed, false)] {
            let mut changes = Vec::new();
            describe(&image, &StaticConfig::default(), record, &mut changes);
            assert_eq!(
                changes,
                [MetadataChange::BrokerFenced {
                    broker,
                    is_controlled
                }]
            );
        }
    }
}
