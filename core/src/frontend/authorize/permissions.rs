//! The permissions that each API needs. The match is exhaustive, so an API without a rule does not compile.

use std::mem::take;

use super::{
    check::{Check, Outcome},
    rejections,
};
use crate::{
    acl::{
        Operation::{
            self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
            IdempotentWrite, Read, Write,
        },
        Resource,
    },
    batch::BatchHeader,
    frontend::{TopicRef, fetch, produce},
    protocol::{
        ErrorCode, FetchRequest, KafkaString, KafkaUuid, Listener, ProduceRequest, ProduceTopic,
        RequestBody as Body,
        extended::{HasTopicId, TXN_OFFSETS_BY_ID},
        messages as m,
        messages::offset_fetch_request::OffsetFetchRequestTopics,
        private::{Permission, request_permission},
    },
};

/// From this version OffsetCommit and OffsetFetch name topics by id.
const OFFSETS_BY_ID: i16 = 10;

/// Applies a rule to each entry of a request's list; see [`Check::each`].
macro_rules! each {
    ($check:ident, $api:ident, $request:ident.$list:ident, $rule:expr) => {{
        let part = |entries| {
            let mut part = Body::$api(Default::default());
            if let Body::$api(request) = &mut part {
                request.$list = entries;
            }
            part
        };
        $check.each(&mut $request.$list, part, $rule)
    }};
}

impl Check<'_> {
    /// Applies the permission of the request's private payload, or else Kafka's rule.
    pub(super) fn request(&mut self, body: &mut Body) -> Outcome {
        match request_permission(body) {
            Some(Permission::ClusterAction) => self.cluster(ClusterAction),
            Some(Permission::ClusterActionOrApi(_)) if self.has_cluster(ClusterAction) => Ok(()),
            Some(Permission::ClusterActionOrApi(_) | Permission::Api(_)) | None => {
                self.kafka_rule(body)
            }
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm per API")]
    #[deny(
        clippy::wildcard_enum_match_arm,
        clippy::match_wildcard_for_single_variants
    )]
    fn kafka_rule(&mut self, body: &mut Body) -> Outcome {
        let is_controller = self.listener == Listener::Controller;
        match body {
            Body::ApiVersions(_) | Body::SaslHandshake(_) | Body::SaslAuthenticate(_) => Ok(()),
            // They always fail.
            Body::CreateDelegationToken(_)
            | Body::RenewDelegationToken(_)
            | Body::ExpireDelegationToken(_)
            | Body::DescribeDelegationToken(_)
            | Body::StreamsGroupHeartbeat(_)
            | Body::StreamsGroupTopologyDescriptionUpdate(_)
            | Body::StreamsGroupDescribe(_) => Ok(()),
            Body::DescribeCluster(_) if is_controller => self.cluster(Alter),
            // Their responses are filtered.
            Body::DescribeCluster(_) | Body::ListGroups(_) | Body::ListTransactions(_) => Ok(()),

            Body::Produce(request) => self.produce(request),
            Body::Fetch(_) if is_controller => self.cluster(ClusterAction),
            // These two handlers reject each topic themselves. The check only logs the denial.
            Body::Fetch(request) => self.fetch(request).or(Ok(())),
            Body::DescribeTopicPartitions(request) => request
                .topics
                .iter()
                .try_for_each(|it| self.topic(Describe, &it.name))
                .or(Ok(())),
            Body::Metadata(request) => self.metadata(request),
            Body::ListOffsets(request) => each!(self, ListOffsets, request.topics, |check, it| {
                check.topic(Describe, &it.name)
            }),
            Body::OffsetForLeaderEpoch(_) if self.has_cluster(ClusterAction) => Ok(()),
            Body::OffsetForLeaderEpoch(request) => {
                each!(self, OffsetForLeaderEpoch, request.topics, |check, it| {
                    check.topic(Describe, &it.topic)
                })
            }
            Body::DeleteRecords(request) => {
                each!(self, DeleteRecords, request.topics, |check, it| {
                    check.topic(Delete, &it.name)
                })
            }
            Body::DescribeProducers(request) => {
                each!(self, DescribeProducers, request.topics, |check, it| {
                    check.topic(Read, &it.name)
                })
            }
            Body::CreateTopics(_) if self.has_cluster(Create) => Ok(()),
            Body::CreateTopics(request) => {
                each!(self, CreateTopics, request.topics, |check, it| {
                    check.topic(Create, &it.name)
                })
            }
            Body::DeleteTopics(_) if self.has_cluster(Delete) => Ok(()),
            Body::DeleteTopics(request) => {
                each!(self, DeleteTopics, request.topic_names, Self::delete_topic)?;
                each!(self, DeleteTopics, request.topics, |check, it| {
                    match &it.name {
                        Some(name) => check.delete_topic(name),
                        None => check.topic_ref(Delete, TopicRef::Id(it.topic_id.into())),
                    }
                })
            }
            Body::CreatePartitions(request) => {
                each!(self, CreatePartitions, request.topics, |check, it| {
                    check.topic(Alter, &it.name)
                })
            }
            Body::DescribeConfigs(request) => {
                each!(self, DescribeConfigs, request.resources, |check, it| {
                    check.config(DescribeConfigs, it.resource_type, &it.resource_name)
                })
            }
            Body::AlterConfigs(request) => {
                each!(self, AlterConfigs, request.resources, |check, it| {
                    check.config(AlterConfigs, it.resource_type, &it.resource_name)
                })
            }
            Body::IncrementalAlterConfigs(request) => each!(
                self,
                IncrementalAlterConfigs,
                request.resources,
                |check, it| { check.config(AlterConfigs, it.resource_type, &it.resource_name) }
            ),

            Body::FindCoordinator(request) => self.find_coordinator(request),
            Body::JoinGroup(request) => self.group(Read, &request.group_id),
            Body::SyncGroup(request) => self.group(Read, &request.group_id),
            Body::Heartbeat(request) => self.group(Read, &request.group_id),
            Body::LeaveGroup(request) => self.group(Read, &request.group_id),
            Body::ConsumerGroupHeartbeat(request) => {
                self.group(Read, &request.group_id)?;
                request
                    .subscribed_topic_names
                    .iter()
                    .flatten()
                    .try_for_each(|name| self.topic(Describe, name))
            }
            Body::OffsetCommit(request) => {
                self.group(Read, &request.group_id)?;
                let by_id = self.version >= OFFSETS_BY_ID;
                each!(self, OffsetCommit, request.topics, |check, it| {
                    check.topic_ref(Read, TopicRef::new(&it.name, &it.topic_id, by_id))
                })
            }
            Body::OffsetFetch(request) => self.offset_fetch(request),
            Body::OffsetDelete(request) => {
                self.group(Delete, &request.group_id)?;
                each!(self, OffsetDelete, request.topics, |check, it| {
                    check.topic(Read, &it.name)
                })
            }
            Body::DescribeGroups(request) => {
                each!(self, DescribeGroups, request.groups, |check, id| {
                    check.group(Describe, id)
                })
            }
            Body::ConsumerGroupDescribe(request) => each!(
                self,
                ConsumerGroupDescribe,
                request.group_ids,
                |check, id| { check.group(Describe, id) }
            ),
            Body::DeleteGroups(request) => {
                each!(self, DeleteGroups, request.groups_names, |check, id| {
                    check.group(Delete, id)
                })
            }

            Body::ShareGroupHeartbeat(request) => {
                self.group(Read, &request.group_id)?;
                let mut names = request.subscribed_topic_names.iter().flatten();
                names.try_for_each(|name| self.topic(Describe, name))
            }
            Body::ShareGroupDescribe(request) => {
                each!(self, ShareGroupDescribe, request.group_ids, |check, id| {
                    check.group(Describe, id)
                })
            }
            // These five handlers reject each topic themselves. The check of the topics only logs the denial.
            Body::ShareFetch(request) => self.share_topics(
                &request.group_id,
                request.topics.iter().map(|it| it.topic_id),
            ),
            Body::ShareAcknowledge(request) => self.share_topics(
                &request.group_id,
                request.topics.iter().map(|it| it.topic_id),
            ),
            Body::DescribeShareGroupOffsets(request) => {
                each!(
                    self,
                    DescribeShareGroupOffsets,
                    request.groups,
                    |check, it| { check.group(Describe, &it.group_id) }
                )?;
                let mut topics = request
                    .groups
                    .iter()
                    .flat_map(|group| group.topics.iter().flatten());
                topics
                    .try_for_each(|it| self.topic(Describe, &it.topic_name))
                    .or(Ok(()))
            }
            Body::AlterShareGroupOffsets(request) => {
                self.group(Read, &request.group_id)?;
                request
                    .topics
                    .iter()
                    .try_for_each(|it| self.topic(Read, &it.topic_name))
                    .or(Ok(()))
            }
            Body::DeleteShareGroupOffsets(request) => {
                self.group(Delete, &request.group_id)?;
                request
                    .topics
                    .iter()
                    .try_for_each(|it| self.topic(Read, &it.topic_name))
                    .or(Ok(()))
            }

            Body::InitProducerId(request) => match &request.transactional_id {
                Some(id) => self.transaction(Write, id),
                None if self
                    .subject
                    .may_any(self.node.image().acls(), Write, Resource::Topic) =>
                {
                    Ok(())
                }
                None => self.cluster(IdempotentWrite),
            },
            // Only brokers send version 4 and later.
            Body::AddPartitionsToTxn(_) if self.version >= 4 => self.cluster(ClusterAction),
            Body::AddPartitionsToTxn(request) => {
                self.transaction(Write, &request.v3_and_below_transactional_id)?;
                each!(
                    self,
                    AddPartitionsToTxn,
                    request.v3_and_below_topics,
                    |check, it| { check.topic(Write, &it.name) }
                )?;
                self.removed
                    .is_empty()
                    .then_some(())
                    .ok_or(ErrorCode::OperationNotAttempted)
            }
            Body::AddOffsetsToTxn(request) => {
                self.transaction(Write, &request.transactional_id)?;
                self.group(Read, &request.group_id)
            }
            Body::TxnOffsetCommit(request) => {
                self.transaction(Write, &request.transactional_id)?;
                self.group(Read, &request.group_id)?;
                let by_id = self.version >= TXN_OFFSETS_BY_ID;
                each!(self, TxnOffsetCommit, request.topics, |check, it| {
                    check.topic_ref(Read, TopicRef::new(&it.name, &it.topic_id(), by_id))
                })
            }
            Body::EndTxn(request) => self.transaction(Write, &request.transactional_id),
            Body::DescribeTransactions(request) => each!(
                self,
                DescribeTransactions,
                request.transactional_ids,
                |check, id| { check.transaction(Describe, id) }
            ),
            Body::WriteTxnMarkers(_) if self.has_cluster(Alter) => Ok(()),

            Body::WriteTxnMarkers(_)
            | Body::InitializeShareGroupState(_)
            | Body::ReadShareGroupState(_)
            | Body::WriteShareGroupState(_)
            | Body::DeleteShareGroupState(_)
            | Body::ReadShareGroupStateSummary(_)
            | Body::Vote(_)
            | Body::BeginQuorumEpoch(_)
            | Body::EndQuorumEpoch(_)
            | Body::FetchSnapshot(_)
            | Body::UpdateRaftVoter(_)
            | Body::Envelope(_)
            | Body::AlterPartition(_)
            | Body::BrokerRegistration(_)
            | Body::BrokerHeartbeat(_)
            | Body::AllocateProducerIds(_)
            | Body::AssignReplicasToDirs(_) => self.cluster(ClusterAction),
            Body::CreateAcls(_)
            | Body::DeleteAcls(_)
            | Body::ElectLeaders(_)
            | Body::UpdateFeatures(_)
            | Body::AlterPartitionReassignments(_)
            | Body::AlterReplicaLogDirs(_)
            | Body::UnregisterBroker(_)
            | Body::UnregisterController(_)
            | Body::AddRaftVoter(_)
            | Body::RemoveRaftVoter(_)
            | Body::AlterUserScramCredentials(_) => self.cluster(Alter),
            Body::DescribeAcls(_)
            | Body::DescribeLogDirs(_)
            | Body::DescribeQuorum(_)
            | Body::ListPartitionReassignments(_)
            | Body::DescribeUserScramCredentials(_) => self.cluster(Describe),
            Body::DescribeClientQuotas(_) | Body::ListConfigResources(_) => {
                self.cluster(DescribeConfigs)
            }
            Body::AlterClientQuotas(_) => self.cluster(AlterConfigs),
            _ => unreachable!("clippy checks that every API has an arm"),
        }
    }

    fn produce(&mut self, request: &mut ProduceRequest) -> Outcome {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let mut headers =
            partitions.filter_map(|it| BatchHeader::read(it.records.as_deref()?).ok());
        // The handler rejects a transactional batch without a transactional id.
        if let Some(id) = &request.transactional_id
            && headers.any(|header| header.attributes().is_transactional())
        {
            self.transaction(Write, id)?;
        }
        let by_id = self.version >= produce::TOPIC_ID_SINCE;
        let rule = |check: &mut Self, it: &ProduceTopic| {
            check.topic_ref(Write, TopicRef::new(&it.name, &it.topic_id, by_id))
        };
        if request.topics.iter().all(|topic| rule(self, topic).is_ok()) {
            return Ok(());
        }
        let mut topics: Vec<ProduceTopic> = take(&mut request.topics).into_iter().collect();
        let part = |topics: Vec<ProduceTopic>| {
            Body::Produce(ProduceRequest {
                topics: topics.into(),
                ..request.clone()
            })
        };
        let outcome = self.each(&mut topics, part, rule);
        request.topics = topics.into();
        outcome
    }

    fn fetch(&mut self, request: &FetchRequest) -> Outcome {
        if request.replica_id >= 0 {
            return self.cluster(ClusterAction);
        }
        let by_id = fetch::is_by_id(self.version);
        let outcomes = request
            .topics
            .iter()
            .map(|it| self.topic_ref(Read, TopicRef::new(&it.topic, &it.topic_id, by_id)));
        outcomes
            .filter(|outcome| *outcome != Err(ErrorCode::UnknownTopicId))
            .collect()
    }

    /// The handlers reject a request without a group.
    fn share_topics(
        &mut self,
        group: &Option<KafkaString>,
        mut topics: impl Iterator<Item = KafkaUuid>,
    ) -> Outcome {
        group.iter().try_for_each(|group| self.group(Read, group))?;
        topics
            .try_for_each(|id| self.topic_ref(Read, TopicRef::Id(id.into())))
            .or(Ok(()))
    }

    /// Never rejects the whole request, since the client needs the brokers.
    fn metadata(&mut self, request: &mut m::MetadataRequestData) -> Outcome {
        let Some(topics) = &mut request.topics else {
            return Ok(());
        };
        let needs_create = (self.version < 4 || request.allow_auto_topic_creation)
            && self.node.settings.auto_create_topics_enable
            && !self.has_cluster(Create);
        let failed = self.partition(topics, |check, topic| {
            if topic.topic_id != KafkaUuid::ZERO {
                return check.topic_ref(Describe, TopicRef::Id(topic.topic_id.into()));
            }
            let name = topic.name.as_ref().map_or("", KafkaString::as_str);
            check.require(Describe, Resource::Topic, name)?;
            if needs_create && check.node.image().topic(name).is_none() {
                check.require(Create, Resource::Topic, name)?;
            }
            Ok(())
        });
        self.is_emptied = topics.is_empty() && !failed.is_empty();
        for (error, topics) in failed {
            self.removed
                .push(rejections::metadata(topics, self.version, error));
        }
        Ok(())
    }

    /// A client that may describe a topic may learn that it does not exist.
    fn delete_topic(&mut self, name: &KafkaString) -> Outcome {
        self.topic(Describe, name)?;
        let exists = self.node.image().topic(name.as_str()).is_some();
        self.topic(Delete, name).map_err(|error| {
            if exists {
                error
            } else {
                ErrorCode::UnknownTopicOrPartition
            }
        })
    }

    fn config(&mut self, operation: Operation, resource_type: i8, name: &KafkaString) -> Outcome {
        const TOPIC: i8 = 2;
        const GROUP: i8 = 32;
        match resource_type {
            TOPIC => self.topic(operation, name),
            GROUP => self.group(operation, name),
            _ => self.cluster(operation),
        }
    }

    fn find_coordinator(&mut self, request: &mut m::FindCoordinatorRequestData) -> Outcome {
        let resource = match request.key_type {
            0 => Resource::Group,
            1 => Resource::TransactionalId,
            _ => return self.cluster(ClusterAction),
        };
        if self.version < 4 {
            return self.require(Describe, resource, request.key.as_str());
        }
        each!(
            self,
            FindCoordinator,
            request.coordinator_keys,
            |check, key| { check.require(Describe, resource, key.as_str()) }
        )
    }

    fn offset_fetch(&mut self, request: &mut m::OffsetFetchRequestData) -> Outcome {
        if self.version < 8 {
            self.group(Describe, &request.group_id)?;
            let failed = request
                .topics
                .as_mut()
                .map(|topics| self.partition(topics, |check, it| check.topic(Describe, &it.name)));
            for (error, topics) in failed.unwrap_or_default() {
                let topics = topics.into_iter().map(|it| {
                    OffsetFetchRequestTopics::default()
                        .with_name(it.name)
                        .with_partition_indexes(it.partition_indexes)
                });
                let groups = vec![rejections::offsets(
                    &request.group_id,
                    topics.collect(),
                    error,
                )];
                self.removed.push(
                    m::OffsetFetchResponseData::default()
                        .with_groups(groups)
                        .into(),
                );
            }
            return Ok(());
        }
        each!(self, OffsetFetch, request.groups, |check, it| {
            check.group(Describe, &it.group_id)
        })?;
        let by_id = self.version >= OFFSETS_BY_ID;
        let mut removed = m::OffsetFetchResponseData::default();
        for group in &mut request.groups {
            let Some(topics) = &mut group.topics else {
                continue;
            };
            let failed = self.partition(topics, |check, it| {
                check.topic_ref(Describe, TopicRef::new(&it.name, &it.topic_id, by_id))
            });
            removed.groups.extend(
                failed
                    .into_iter()
                    .map(|(error, topics)| rejections::offsets(&group.group_id, topics, error)),
            );
        }
        self.removed.push(removed.into());
        Ok(())
    }
}
