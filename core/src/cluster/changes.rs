//! Describes committed metadata records as [`MetadataChange`] events.

use super::{Cluster, ClusterEvent};
use crate::{
    config::{ConfigKey, StaticConfig, broker_key},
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
            self.events.extend(events.map(ClusterEvent::Told));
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
            changes.extend(
                record
                    .fenced
                    .and_then(|fenced| fencing(image, record.broker_id, fenced)),
            );
        }
        Record::RegisterBroker(record) => {
            changes.extend(fencing(image, record.broker_id, record.fenced))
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

fn fencing(image: &MetadataImage, broker: NodeId, fenced: bool) -> Option<MetadataChange> {
    match (image.broker(broker).filter(|before| !before.fenced), fenced) {
        (Some(before), true) => Some(MetadataChange::BrokerFenced {
            broker,
            is_controlled: before.in_controlled_shutdown,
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
    let broker = record.resource_name.parse().ok().map(NodeId);
    Some(MetadataChange::BrokerConfig {
        broker,
        is_ignored: record.value.is_some()
            && !SecuredListeners::of(image, fixed, broker).reloads(&name)
            && !broker_key(&name).is_some_and(ConfigKey::is_applied_dynamically),
        name,
    })
}
