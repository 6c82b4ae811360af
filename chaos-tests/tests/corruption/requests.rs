//! The requests of the enumeration's client. Every topic has one partition.

use bytes::Bytes;
use seedlog_core::protocol::{
    KafkaString,
    messages::{
        self as m, alter_partition_reassignments_request as reassign,
        alter_share_group_offsets_request as alter_share,
        describe_share_group_offsets_request as describe_share, fetch_request, fetch_response,
        offset_commit_request as commit, produce_request, share_acknowledge_request as acknowledge,
        share_fetch_request as share_fetch,
    },
};

use crate::world::{Step, World, require, succeeded};

macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

const GROUP: &str = "readers";
const SHARE_GROUP: &str = "workers";
const TRANSACTIONAL_ID: &str = "writer";

fn text(text: &str) -> KafkaString {
    text.to_owned().into()
}

fn id(node: usize) -> i32 {
    node as i32 + 1
}

impl World {
    fn topics(&mut self, node: usize) -> Step<Vec<m::MetadataResponseTopic>> {
        let request = message!(m::MetadataRequestData { topics: None });
        Ok(self.call(node, 12, &request)?.topics)
    }

    fn topic(&mut self, node: usize, name: &str) -> Step<m::MetadataResponseTopic> {
        let topics = Some(vec![message!(m::MetadataRequestTopic {
            name: Some(text(name))
        })]);
        let topic = self
            .call(node, 12, &message!(m::MetadataRequestData { topics }))?
            .topics
            .remove(0);
        succeeded(topic.error_code, "Metadata").map(|()| topic)
    }

    pub(crate) fn leader_epoch(&mut self, node: usize, topic: &str) -> Step<i32> {
        Ok(self.topic(node, topic)?.partitions[0].leader_epoch)
    }

    /// Returns the leader of the quorum, once every node is a voter with all committed metadata.
    pub(crate) fn controller(&mut self) -> Step<usize> {
        let partitions = vec![m::describe_quorum_request::PartitionData::default()];
        let topic_name = text("__cluster_metadata");
        let topics = vec![message!(m::describe_quorum_request::TopicData {
            topic_name,
            partitions
        })];
        let response = self.call(0, 2, &message!(m::DescribeQuorumRequestData { topics }))?;
        succeeded(response.error_code, "DescribeQuorum")?;
        let quorum = &response.topics[0].partitions[0];
        let current = quorum
            .current_voters
            .iter()
            .filter(|it| it.log_end_offset >= quorum.high_watermark);
        require(
            current.count() == self.nodes,
            "a voter is missing or behind",
        )?;
        Ok(quorum.leader_id as usize - 1)
    }

    /// Succeeds once `node` leads every partition and all replicas are in sync.
    pub(crate) fn lead(&mut self, node: usize) -> Step {
        let replicas: Vec<i32> = (0..self.nodes)
            .map(|at| id((node + at) % self.nodes))
            .collect();
        let mut topics = Vec::new();
        for topic in self.topics(node)? {
            let (name, partition) = (topic.name.unwrap_or_default(), &topic.partitions[0]);
            let isr = &partition.isr_nodes;
            require(
                isr.len() == self.nodes,
                format_args!("the ISR of {} is {isr:?}", name.as_str()),
            )?;
            if partition.leader_id != id(node) {
                let replicas = Some(replicas.clone());
                let partitions = vec![message!(reassign::ReassignablePartition { replicas })];
                topics.push(message!(reassign::ReassignableTopic { name, partitions }));
            }
        }
        if topics.is_empty() {
            return Ok(());
        }
        self.call(
            node,
            0,
            &message!(m::AlterPartitionReassignmentsRequestData { topics }),
        )?;
        self.call(
            node,
            2,
            &message!(m::ElectLeadersRequestData {
                topic_partitions: None
            }),
        )?;
        require(false, "another node leads")
    }

    /// Writes a config without effect that is large enough for a new metadata snapshot.
    pub(crate) fn grow_metadata_log(&mut self, node: usize) -> Step {
        let replicas: Vec<String> = (1..1_000)
            .map(|partition| format!("{partition}:9"))
            .collect();
        let (name, value) = (
            text("leader.replication.throttled.replicas"),
            Some(text(&replicas.join(","))),
        );
        let configs = vec![message!(m::AlterableConfig { name, value })];
        let resources = vec![message!(m::AlterConfigsResource {
            resource_type: 2,
            resource_name: text("plain"),
            configs
        })];
        let response = self.call(
            node,
            1,
            &message!(m::IncrementalAlterConfigsRequestData { resources }),
        )?;
        succeeded(response.responses[0].error_code, "IncrementalAlterConfigs")
    }

    /// Makes the brokers create the coordinators' topics.
    pub(crate) fn find_coordinators(&mut self) -> Step<usize> {
        let mut coordinator = 0;
        for (key_type, key) in [(1, TRANSACTIONAL_ID), (0, GROUP)] {
            let request = message!(m::FindCoordinatorRequestData {
                key_type,
                key: text(key)
            });
            let response = self.call(0, 3, &request)?;
            succeeded(response.error_code, "FindCoordinator")?;
            coordinator = response.node_id as usize - 1;
        }
        Ok(coordinator)
    }

    pub(crate) fn produce(
        &mut self,
        node: usize,
        topic: &str,
        batch: &Bytes,
        is_transactional: bool,
    ) -> Step<i64> {
        let records = Some(batch.clone());
        let partition_data = vec![message!(produce_request::PartitionProduceData { records })];
        let topic_data = vec![message!(produce_request::TopicProduceData {
            name: text(topic),
            partition_data
        })];
        let transactional_id = is_transactional.then(|| text(TRANSACTIONAL_ID));
        let request = message!(m::ProduceRequestData {
            transactional_id,
            acks: -1,
            timeout_ms: 1_500,
            topic_data
        });
        let response = self.call(node, 12, &request)?;
        let result = &response.responses[0].partition_responses[0];
        succeeded(result.error_code, "Produce").map(|()| result.base_offset)
    }

    pub(crate) fn fetch(
        &mut self,
        node: usize,
        topic: &str,
        fetch_offset: i64,
    ) -> Step<fetch_response::PartitionData> {
        let partitions = vec![message!(fetch_request::FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20
        })];
        let topics = vec![message!(fetch_request::FetchTopic {
            topic: text(topic),
            partitions
        })];
        let mut response = self.call(
            node,
            12,
            &message!(m::FetchRequestData {
                isolation_level: 1,
                topics
            }),
        )?;
        succeeded(response.error_code, "Fetch")?;
        let partition = response.responses.remove(0).partitions.remove(0);
        succeeded(partition.error_code, "Fetch").map(|()| partition)
    }

    pub(crate) fn list_offset(&mut self, node: usize, topic: &str, timestamp: i64) -> Step<i64> {
        let partitions = vec![message!(m::ListOffsetsPartition { timestamp })];
        let topics = vec![message!(m::ListOffsetsTopic {
            name: text(topic),
            partitions
        })];
        let request = message!(m::ListOffsetsRequestData {
            replica_id: -1,
            isolation_level: 1,
            topics
        });
        let response = self.call(node, 7, &request)?;
        let found = &response.topics[0].partitions[0];
        succeeded(found.error_code, "ListOffsets").map(|()| found.offset)
    }

    pub(crate) fn delete_records(&mut self, node: usize, topic: &str, offset: i64) -> Step {
        let partitions = vec![message!(m::DeleteRecordsPartition { offset })];
        let topics = vec![message!(m::DeleteRecordsTopic {
            name: text(topic),
            partitions
        })];
        let response = self.call(
            node,
            2,
            &message!(m::DeleteRecordsRequestData {
                topics,
                timeout_ms: 1_500
            }),
        )?;
        succeeded(response.topics[0].partitions[0].error_code, "DeleteRecords")
    }

    /// Returns the producer id and epoch.
    pub(crate) fn init_transactions(&mut self, node: usize) -> Step<(i64, i16)> {
        let transactional_id = Some(text(TRANSACTIONAL_ID));
        let request = message!(m::InitProducerIdRequestData {
            transactional_id,
            transaction_timeout_ms: 60_000
        });
        let response = self.call(node, 5, &request)?;
        succeeded(response.error_code, "InitProducerId")?;
        Ok((response.producer_id, response.producer_epoch))
    }

    pub(crate) fn end_transaction(
        &mut self,
        node: usize,
        producer: (i64, i16),
        committed: bool,
    ) -> Step<(i64, i16)> {
        let (transactional_id, (producer_id, producer_epoch)) = (text(TRANSACTIONAL_ID), producer);
        let request = message!(m::EndTxnRequestData {
            transactional_id,
            producer_id,
            producer_epoch,
            committed
        });
        let response = self.call(node, 5, &request)?;
        succeeded(response.error_code, "EndTxn")?;
        Ok((response.producer_id, response.producer_epoch))
    }

    pub(crate) fn commit(&mut self, node: usize, topic: &str, committed_offset: i64) -> Step {
        let partitions = vec![message!(commit::OffsetCommitRequestPartition {
            committed_offset
        })];
        let topics = vec![message!(commit::OffsetCommitRequestTopic {
            name: text(topic),
            partitions
        })];
        let request = message!(m::OffsetCommitRequestData {
            group_id: text(GROUP),
            topics
        });
        succeeded(
            self.call(node, 9, &request)?.topics[0].partitions[0].error_code,
            "OffsetCommit",
        )
    }

    pub(crate) fn committed(&mut self, node: usize) -> Step<Option<i64>> {
        let request = message!(m::OffsetFetchRequestData {
            group_id: text(GROUP),
            topics: None
        });
        let response = self.call(node, 7, &request)?;
        succeeded(response.error_code, "OffsetFetch")?;
        Ok(response
            .topics
            .first()
            .map(|topic| topic.partitions[0].committed_offset))
    }

    pub(crate) fn create_share_group(&mut self, node: usize, topic: &str) -> Step {
        let partitions = vec![alter_share::AlterShareGroupOffsetsRequestPartition::default()];
        let topics = vec![message!(alter_share::AlterShareGroupOffsetsRequestTopic {
            topic_name: text(topic),
            partitions
        })];
        let request = message!(m::AlterShareGroupOffsetsRequestData {
            group_id: text(SHARE_GROUP),
            topics
        });
        let response = self.call(node, 0, &request)?;
        succeeded(response.error_code, "AlterShareGroupOffsets")?;
        succeeded(
            response.responses[0].partitions[0].error_code,
            "AlterShareGroupOffsets",
        )
    }

    /// Acquires and accepts the next records; returns the offset after them.
    pub(crate) fn accept_shared(&mut self, node: usize, topic: &str) -> Step<i64> {
        let topic_id = self.topic(node, topic)?.topic_id;
        let (group_id, member_id) = (Some(text(SHARE_GROUP)), Some(text("member")));
        let partitions = vec![share_fetch::FetchPartition::default()];
        let topics = vec![message!(share_fetch::FetchTopic {
            topic_id,
            partitions
        })];
        let request = message!(m::ShareFetchRequestData {
            group_id,
            member_id,
            max_wait_ms: 200,
            min_bytes: 1,
            max_records: 2,
            batch_size: 2,
            topics
        });
        let response = self.call(node, 1, &request)?;
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        let acquired: Vec<_> = partitions.flat_map(|it| &it.acquired_records).collect();
        require(!acquired.is_empty(), format_args!("{response:?}"))?;

        let (first_offset, last_offset) = (acquired[0].first_offset, acquired[0].last_offset);
        let acknowledgement_batches = vec![message!(acknowledge::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![1]
        })];
        let partitions = vec![message!(acknowledge::AcknowledgePartition {
            acknowledgement_batches
        })];
        let topics = vec![message!(acknowledge::AcknowledgeTopic {
            topic_id,
            partitions
        })];
        let (group_id, member_id) = (request.group_id, request.member_id);
        let request = message!(m::ShareAcknowledgeRequestData {
            group_id,
            member_id,
            share_session_epoch: -1,
            topics
        });
        let response = self.call(node, 1, &request)?;
        succeeded(
            response.responses[0].partitions[0].error_code,
            "ShareAcknowledge",
        )?;
        Ok(last_offset + 1)
    }

    pub(crate) fn share_start(&mut self, node: usize) -> Step<Option<i64>> {
        let groups = vec![message!(
            describe_share::DescribeShareGroupOffsetsRequestGroup {
                group_id: text(SHARE_GROUP),
                topics: None
            }
        )];
        let response = self.call(
            node,
            0,
            &message!(m::DescribeShareGroupOffsetsRequestData { groups }),
        )?;
        succeeded(response.groups[0].error_code, "DescribeShareGroupOffsets")?;
        let found = response.groups[0]
            .topics
            .first()
            .map(|topic| &topic.partitions[0]);
        succeeded(
            found.map_or(0, |it| it.error_code),
            "DescribeShareGroupOffsets",
        )?;
        Ok(found.map(|it| it.start_offset))
    }
}
