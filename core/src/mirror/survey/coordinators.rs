//! Checks that a source's brokers, which list only their own groups, coordinate all groups between them.
//!
//! A partition of the offsets topic without a leader hides its groups, and no listing has an error for that.

use std::collections::BTreeSet;

use crate::{
    controller::decide::OFFSETS_TOPIC,
    ids::NodeId,
    protocol::{
        messages::{MetadataRequestData, MetadataRequestTopic, MetadataResponseData},
        text,
    },
};

/// The first version of Metadata that can decline to create a topic.
const NO_CREATION_SINCE: i16 = 4;

/// The partitions of the source's offsets topic. There are none if the link may not describe it.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    partitions: BTreeSet<i32>,
    /// Those that a broker says it leads. Another broker's word would not show that it knows.
    led: BTreeSet<i32>,
}

impl Coordinators {
    pub(super) fn request(version: i16) -> MetadataRequestData {
        let topic = MetadataRequestTopic::default().with_name(Some(text(OFFSETS_TOPIC)));
        MetadataRequestData::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(version < NO_CREATION_SINCE)
    }

    pub(super) fn on_response(&mut self, node: NodeId, response: &MetadataResponseData) {
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            self.partitions.insert(partition.partition_index);
            if partition.leader_id == node.0 {
                self.led.insert(partition.partition_index);
            }
        }
    }

    /// Returns the first partition whose groups no broker has listed.
    pub(super) fn first_unled(&self) -> Option<i32> {
        self.partitions.difference(&self.led).next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::messages::{MetadataResponsePartition, MetadataResponseTopic};

    fn view(leaders: &[i32]) -> MetadataResponseData {
        let partitions = (0..).zip(leaders).map(|(index, leader)| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(*leader)
        });
        let topic = MetadataResponseTopic::default().with_partitions(partitions.collect());
        MetadataResponseData::default().with_topics(vec![topic])
    }

    #[test]
    fn each_partition_needs_a_broker_that_knows_that_it_leads() {
        let cases: [(&[i32], &[i32], Option<i32>); 4] = [
            (&[1, 2], &[1, 2], None),
            (&[1, -1], &[1, -1], Some(1)),
            // Broker 1 has resigned, and broker 2 has not heard of it.
            (&[2, 2], &[1, 2], Some(0)),
            (&[], &[], None),
        ];
        for (first, second, unled) in cases {
            let mut coordinators = Coordinators::default();
            coordinators.on_response(NodeId(1), &view(first));
            coordinators.on_response(NodeId(2), &view(second));
            assert_eq!(coordinators.first_unled(), unled);
        }
    }
}
