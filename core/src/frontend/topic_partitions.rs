//! DescribeTopicPartitions: partitions with their eligible leader replicas, one page at a time (KIP-966).

use std::collections::BTreeSet;

use super::{
    Call, Frontend, RequestContext, Services,
    metadata::{TOPIC_OPERATIONS, text},
};
use crate::{
    acl::{Operation, Resource},
    config::broker_keys,
    controller::{
        decide::{invalid_topic_name, is_internal_topic},
        image::{MetadataImage, NO_LEADER, PartitionImage},
    },
    ids::NodeId,
    protocol::{
        ErrorCode,
        messages::{
            DescribeTopicPartitionsRequestData, DescribeTopicPartitionsResponseData as Response,
            describe_topic_partitions_response::{
                Cursor, DescribeTopicPartitionsResponsePartition as Partition,
                DescribeTopicPartitionsResponseTopic as Topic,
            },
        },
    },
};

/// Describes the requested topics, or all if none is named, in name order from the cursor on.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: &DescribeTopicPartitionsRequestData,
) {
    let names: BTreeSet<&str> = request
        .topics
        .iter()
        .map(|topic| topic.name.as_str())
        .collect();
    let cursor = request
        .cursor
        .as_ref()
        .map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    if cursor.is_some_and(|(name, index)| index < 0 || !(names.is_empty() || names.contains(name)))
    {
        let topics = request.topics.iter().map(|topic| {
            Topic::default()
                .with_name(Some(topic.name.clone()))
                .with_error_code(ErrorCode::InvalidRequest.code())
        });
        return frontend.respond(
            services,
            call,
            Response::default().with_topics(topics.collect()),
        );
    }
    let listener = frontend.listener_name(call.token.connection);
    let cluster = &*services.cluster;
    let limit = cluster
        .layers()
        .get(broker_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT)
        .unwrap_or(i64::MAX);
    let page = Page {
        image: cluster.image(),
        reachable: cluster.live_brokers(&listener).map(|(id, ..)| id).collect(),
        start: cursor.unwrap_or_default(),
        limit: limit.min(request.response_partition_limit.into()).max(1),
    };
    let is_visible = |name: &&str| {
        context.subject.as_ref().is_none_or(|subject| {
            subject.may(
                page.image.acls(),
                Operation::Describe,
                Resource::Topic,
                name,
            )
        })
    };
    let mut response = if names.is_empty() {
        page.describe(page.image.topic_names_from(page.start.0).filter(is_visible))
    } else {
        page.describe(names.iter().copied().filter(is_visible))
    };
    let denied = names.range(page.start.0..).filter(|name| !is_visible(name));
    response.topics.extend(denied.map(|name| {
        Topic::default()
            .with_name(Some(text(name)))
            .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
    }));
    frontend.respond(services, call, response);
}

struct Page<'a> {
    image: &'a MetadataImage,
    /// The unfenced brokers that have the client's listener.
    reachable: BTreeSet<NodeId>,
    start: (&'a str, i32),
    limit: i64,
}

impl<'a> Page<'a> {
    fn describe(&self, sorted_names: impl Iterator<Item = &'a str>) -> Response {
        let mut response = Response::default().with_next_cursor(None);
        let mut left = self.limit;
        let cursor = |name, index| {
            Some(
                Cursor::default()
                    .with_topic_name(text(name))
                    .with_partition_index(index)
                    .into(),
            )
        };
        for name in sorted_names.skip_while(|name| *name < self.start.0) {
            if left == 0 {
                return response.with_next_cursor(cursor(name, 0));
            }
            let mut topic = Topic::default()
                .with_name(Some(text(name)))
                .with_is_internal(is_internal_topic(name))
                .with_topic_authorized_operations(TOPIC_OPERATIONS);
            let Some(found) = self.image.topic(name) else {
                let error = match invalid_topic_name(name) {
                    Some(_) => ErrorCode::InvalidTopicException,
                    None => ErrorCode::UnknownTopicOrPartition,
                };
                response.topics.push(topic.with_error_code(error.code()));
                continue;
            };
            let mut index = if name == self.start.0 {
                self.start.1
            } else {
                0
            };
            while left > 0
                && let Some(partition) = found.partition(index)
            {
                topic.partitions.push(self.partition(partition, index));
                index += 1;
                left -= 1;
            }
            response.topics.push(topic.with_topic_id(found.id().into()));
            if found.partition(index).is_some() {
                return response.with_next_cursor(cursor(name, index));
            }
        }
        response
    }

    fn partition(&self, partition: &PartitionImage, index: i32) -> Partition {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        let offline = partition.replicas.iter().filter(|node| {
            !self.reachable.contains(node) || self.image.is_reported_offline(partition, **node)
        });
        Partition {
            partition_index: index,
            leader_id: self
                .reachable
                .get(&partition.leader)
                .unwrap_or(&NO_LEADER)
                .0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            eligible_leader_replicas: Some(ids(&partition.elr)),
            last_known_elr: Some(ids(&partition.last_known_elr)),
            offline_replicas: offline.map(|node| node.0).collect(),
            ..Partition::default()
        }
    }
}
