//! Filters a handler's response, and adds the entries that were removed from its request.

use std::{collections::BTreeMap, mem::take, sync::Arc};

use super::Check;
use crate::{
    acl::{
        Acls, CLUSTER, Operation,
        Resource::{self, Cluster, Group, Topic, TransactionalId},
        Subject,
    },
    controller::image::MetadataImage,
    frontend::TopicRef,
    protocol::{
        ApiKey, ErrorCode, KafkaString, ResponseBody as Body, messages as m,
        messages::{
            consumer_group_describe_response::DescribedGroup,
            offset_fetch_response::OffsetFetchResponseTopics,
            share_group_describe_response::DescribedGroup as DescribedShareGroup,
        },
        private::{CarriedBy, Carrier, linking::GroupsOfLink},
    },
};

const HIDDEN_ASSIGNMENT: &str = "The group is assigned a topic that the client may not describe.";

#[derive(Debug)]
pub(in crate::frontend) struct ResponseFilter {
    subject: Arc<Subject>,
    removed: Vec<Body>,
    is_emptied: bool,
}

impl ResponseFilter {
    /// Returns `None` for a permitted Produce or Fetch, and for an envelope, whose request gets its own filter.
    pub(super) fn new(check: Check<'_>, api: ApiKey) -> Option<Self> {
        let is_needed = !check.removed.is_empty()
            || !matches!(api, ApiKey::Produce | ApiKey::Fetch | ApiKey::Envelope);
        is_needed.then(|| Self {
            subject: Arc::clone(check.subject),
            removed: check.removed,
            is_emptied: check.is_emptied,
        })
    }

    pub(in crate::frontend) fn apply(self, image: &MetadataImage, response: &mut Body) {
        self.hide(image, response);
        for part in self.removed {
            merge(response, part);
        }
    }

    fn hide(&self, image: &MetadataImage, response: &mut Body) {
        let acls = image.acls();
        let sees =
            |resource, name: &str| self.subject.may(acls, Operation::Describe, resource, name);
        let restrict = |operations: &mut i32, resource: Resource, name: &str| {
            self.subject.restrict(acls, operations, resource, name)
        };
        match response {
            Body::Metadata(body) => {
                self.restrict_cluster(acls, &mut body.cluster_authorized_operations);
                body.topics.retain_mut(|topic| {
                    let name = topic.name.as_ref().map_or("", KafkaString::as_str);
                    restrict(&mut topic.topic_authorized_operations, Topic, name);
                    !self.is_emptied && sees(Topic, name)
                });
            }
            Body::DescribeTopicPartitions(body) => {
                for topic in &mut body.topics {
                    let name = topic.name.as_ref().map_or("", KafkaString::as_str);
                    restrict(&mut topic.topic_authorized_operations, Topic, name);
                }
            }
            Body::DescribeCluster(body) => {
                self.restrict_cluster(acls, &mut body.cluster_authorized_operations)
            }
            Body::CreateTopics(body) => self.hide_configs(acls, body),
            Body::ListGroups(body)
                if body.has_payload::<GroupsOfLink>()
                    && self.subject.holds(acls, GroupsOfLink::permission(body)) => {}
            Body::ListGroups(body) if !sees(Cluster, CLUSTER) => {
                body.groups.retain(|it| sees(Group, it.group_id.as_str()))
            }
            Body::DescribeGroups(body) => {
                for it in &mut body.groups {
                    restrict(&mut it.authorized_operations, Group, it.group_id.as_str());
                }
            }
            Body::ConsumerGroupDescribe(body) => {
                for it in &mut body.groups {
                    restrict(&mut it.authorized_operations, Group, it.group_id.as_str());
                    self.hide_assignments(acls, it);
                }
            }
            Body::ShareGroupDescribe(body) => body
                .groups
                .iter_mut()
                .for_each(|it| self.hide_share_group(acls, it)),
            Body::OffsetFetch(body) => {
                for group in &mut body.groups {
                    group.topics.retain(|it| {
                        let topic = TopicRef::new(&it.name, &it.topic_id, it.name.is_empty());
                        is_group_denial(it) || topic.name(image).is_ok_and(|name| sees(Topic, name))
                    });
                }
            }
            Body::ListTransactions(body) => body
                .transaction_states
                .retain(|it| sees(TransactionalId, it.transactional_id.as_str())),
            Body::DescribeTransactions(body) => {
                for state in &mut body.transaction_states {
                    state.topics.retain(|it| sees(Topic, it.topic.as_str()));
                }
            }
            _ => {}
        }
    }

    fn restrict_cluster(&self, acls: &Acls, operations: &mut i32) {
        self.subject.restrict(acls, operations, Cluster, CLUSTER);
        // A negative value means that the client did not request the field.
        if *operations > 0
            && !self
                .subject
                .may(acls, Operation::Describe, Cluster, CLUSTER)
        {
            *operations = 0;
        }
    }

    fn hide_configs(&self, acls: &Acls, response: &mut m::CreateTopicsResponseData) {
        for topic in &mut response.topics {
            if topic.error_code == 0
                && !self
                    .subject
                    .may(acls, Operation::DescribeConfigs, Topic, topic.name.as_str())
            {
                topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = Some(Vec::new());
            }
        }
    }

    fn hide_share_group(&self, acls: &Acls, group: &mut DescribedShareGroup) {
        self.subject.restrict(
            acls,
            &mut group.authorized_operations,
            Group,
            group.group_id.as_str(),
        );
        let mut topics = group
            .members
            .iter()
            .flat_map(|member| &member.assignment.topic_partitions);
        if !topics.all(|it| {
            self.subject
                .may(acls, Operation::Describe, Topic, it.topic_name.as_str())
        }) {
            *group = DescribedShareGroup::default()
                .with_group_id(take(&mut group.group_id))
                .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
                .with_error_message(Some(KafkaString::from_static(HIDDEN_ASSIGNMENT)));
        }
    }

    fn hide_assignments(&self, acls: &Acls, group: &mut DescribedGroup) {
        let assignments = group
            .members
            .iter()
            .flat_map(|member| [&member.assignment, &member.target_assignment]);
        let is_visible = assignments
            .flat_map(|assignment| &assignment.topic_partitions)
            .all(|it| {
                self.subject
                    .may(acls, Operation::Describe, Topic, it.topic_name.as_str())
            });
        if !is_visible {
            *group = DescribedGroup::default()
                .with_group_id(take(&mut group.group_id))
                .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
                .with_error_message(Some(KafkaString::from_static(HIDDEN_ASSIGNMENT)));
        }
    }
}

/// OffsetFetch v1 reports a group's error in each requested partition.
fn is_group_denial(topic: &OffsetFetchResponseTopics) -> bool {
    topic
        .partitions
        .first()
        .is_some_and(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code())
}

pub(in crate::frontend) fn merge(whole: &mut Body, part: Body) {
    macro_rules! lists {
        ($($api:ident.$list:ident),*) => {
            match (whole, part) {
                $((Body::$api(whole), Body::$api(part)) => whole.$list.extend(part.$list),)*
                (Body::Produce(whole), Body::Produce(part)) => {
                    whole.topics = take(&mut whole.topics).into_iter().chain(part.topics).collect();
                }
                (Body::OffsetFetch(whole), Body::OffsetFetch(part)) => merge_offsets(whole, part),
                (_, part) => unreachable!("no entries are removed from {}", part.api()),
            }
        };
    }
    lists!(
        Metadata.topics,
        ListOffsets.topics,
        OffsetForLeaderEpoch.topics,
        DeleteRecords.topics,
        DescribeProducers.topics,
        CreateTopics.topics,
        DeleteTopics.responses,
        CreatePartitions.results,
        DescribeConfigs.results,
        AlterConfigs.responses,
        IncrementalAlterConfigs.responses,
        FindCoordinator.coordinators,
        OffsetCommit.topics,
        OffsetDelete.topics,
        TxnOffsetCommit.topics,
        DescribeGroups.groups,
        ConsumerGroupDescribe.groups,
        ShareGroupDescribe.groups,
        DescribeShareGroupOffsets.groups,
        DeleteGroups.results,
        AddPartitionsToTxn.results_by_topic_v3_and_below,
        DescribeTransactions.transaction_states
    );
}

/// `part` holds denied groups, or the denied topics of permitted groups.
fn merge_offsets(whole: &mut m::OffsetFetchResponseData, part: m::OffsetFetchResponseData) {
    let mut topics: BTreeMap<String, Vec<OffsetFetchResponseTopics>> = BTreeMap::new();
    for group in part.groups {
        match group.error_code {
            0 => topics
                .entry(group.group_id.as_str().to_owned())
                .or_default()
                .extend(group.topics),
            _ => whole.groups.push(group),
        }
    }
    for group in whole
        .groups
        .iter_mut()
        .filter(|group| group.error_code == 0)
    {
        group
            .topics
            .extend(topics.remove(group.group_id.as_str()).unwrap_or_default());
    }
}
