//! A consumer group as the admin APIs show it.

use super::ConsumerGroup;
use crate::{
    controller::image::MetadataImage,
    coordinator::group::{records::by_topic, responses::text, settings::Settings},
    ids::TopicIdPartition,
    protocol::messages::consumer_group_describe_response::{
        Assignment, DescribedGroup, Member, TopicPartitions,
    },
};

impl ConsumerGroup {
    pub(crate) fn state_name(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.group.epoch > self.target.epoch {
            "Assigning"
        } else if self.is_stable() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(crate) fn describe(&self, image: &MetadataImage, settings: &Settings) -> DescribedGroup {
        let members = self.roster.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            Member {
                member_id: text(id),
                instance_id: metadata.instance_id.as_deref().map(text),
                rack_id: metadata.rack_id.as_deref().map(text),
                member_epoch: member.current.epoch,
                client_id: text(&metadata.client_id),
                client_host: text(&metadata.client_host),
                subscribed_topic_names: metadata.topics.iter().map(|name| text(name)).collect(),
                subscribed_topic_regex: Some(text(&metadata.regex)),
                assignment: assignment(image, member.current.owned()),
                target_assignment: assignment(image, member.target.iter()),
                member_type: i8::from(metadata.classic.is_none()),
                ..Default::default()
            }
        });
        DescribedGroup {
            group_state: text(self.state_name()),
            group_epoch: self.group.epoch,
            // An empty group has nothing to assign.
            assignment_epoch: if self.roster.members.is_empty() {
                self.group.epoch
            } else {
                self.target.epoch
            },
            assignor_name: text(self.assignor(settings).name()),
            members: members.collect(),
            ..Default::default()
        }
    }
}

fn assignment<'member>(
    image: &MetadataImage,
    partitions: impl Iterator<Item = &'member TopicIdPartition>,
) -> Assignment {
    let topics = by_topic(partitions)
        .into_iter()
        .filter_map(|(id, partitions)| {
            Some(TopicPartitions {
                topic_id: id.into(),
                topic_name: text(image.topic_by_id(id)?.name().as_str()),
                partitions,
                ..Default::default()
            })
        });
    Assignment {
        topic_partitions: topics.collect(),
        ..Default::default()
    }
}
