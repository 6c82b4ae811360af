//! Requests about one partition, to one broker process and in one leader epoch.

use bytes::Bytes;
use seedlog_core::protocol::messages::{
    self as m, fetch_request as fetch, fetch_response::PartitionData, produce_request as produce,
};

use super::{
    Auditor,
    script::{Connection, Step, Stop, only, require, succeeded},
    text, topics,
};
use crate::{
    audit::Basis,
    workload::reader::{EARLIEST, LATEST},
};

pub(super) const FETCH_VERSION: i16 = 12;
/// A fetch is empty if the remote tier takes longer than its wait. A consumer then fetches again. These outlast the 10 s for which a
/// full cache keeps a block that its reader has left.
const EMPTY_FETCHES_MAX: usize = 60;

pub(super) struct Partition {
    pub(super) broker: Connection,
    pub(super) topic: String,
    pub(super) index: i32,
    pub(super) epoch: i32,
}

impl Partition {
    /// Connects to the leader of the audit's target.
    pub(super) async fn target(auditor: &mut Auditor) -> Step<Self> {
        let target = auditor.plan.target.clone();
        auditor.basis = Basis::Log(target.partition_ref);
        Self::leader(auditor, &target.topic, target.partition).await
    }

    pub(super) async fn leader(auditor: &mut Auditor, topic: &str, index: i32) -> Step<Self> {
        let mut found = topics::describe(&auditor.any_broker().await?, topic).await?;
        found.retain(|partition| partition.partition_index == index);
        require(!found.is_empty(), "the partition is unknown")?;
        let found = only(found)?;
        Ok(Self {
            broker: auditor.broker(found.leader_id).await?,
            topic: topic.to_owned(),
            index,
            epoch: found.leader_epoch,
        })
    }

    /// Creates a topic with one replica that only this attempt writes to.
    pub(super) async fn temporary(auditor: &mut Auditor, configs: &[(&str, &str)]) -> Step<Self> {
        let log = Self::missing(auditor).await?;
        log.create(auditor, configs).await?;
        Ok(log)
    }

    /// As [`Self::temporary`], with a follower if there is another broker.
    pub(super) async fn replicated(auditor: &mut Auditor, configs: &[(&str, &str)]) -> Step<Self> {
        let log = Self::missing(auditor).await?;
        let replicas = auditor.plan.nodes.min(2);
        log.create_with(auditor, replicas, configs).await?;
        Ok(log)
    }

    /// Names this attempt's topic without creating it.
    pub(super) async fn missing(auditor: &mut Auditor) -> Step<Self> {
        Ok(Self {
            broker: auditor.any_broker().await?,
            topic: auditor.name.clone(),
            index: 0,
            epoch: auditor.plan.first_epoch,
        })
    }

    pub(super) async fn create(&self, auditor: &mut Auditor, configs: &[(&str, &str)]) -> Step {
        self.create_with(auditor, 1, configs).await
    }

    async fn create_with(
        &self,
        auditor: &mut Auditor,
        replicas: usize,
        configs: &[(&str, &str)],
    ) -> Step {
        let mut request = topics::creation(&self.topic, -1, -1, configs);
        let nodes = (0..replicas).map(|step| (self.broker.node + step) % auditor.plan.nodes);
        let broker_ids = nodes.map(|node| node as i32 + 1).collect();
        request.topics[0].assignments =
            vec![message!(m::CreatableReplicaAssignment { broker_ids })];
        auditor.has_topic = true;
        succeeded(topics::create(&self.broker, &request).await?)?;
        topics::await_partitions(&self.broker, &self.topic, 1).await
    }

    /// Returns the offset and the timestamp that ListOffsets finds.
    pub(super) async fn list(&self, timestamp: i64) -> Step<(i64, i64)> {
        self.list_as(-1, timestamp).await
    }

    pub(super) async fn list_as(&self, replica_id: i32, timestamp: i64) -> Step<(i64, i64)> {
        let partitions = vec![message!(m::ListOffsetsPartition {
            partition_index: self.index,
            current_leader_epoch: self.epoch,
            timestamp
        })];
        let topics = vec![message!(m::ListOffsetsTopic {
            name: text(&self.topic),
            partitions
        })];
        let request = message!(m::ListOffsetsRequestData { replica_id, topics });
        let found = only(only(self.broker.call(7, &request).await?.topics)?.partitions)?;
        succeeded(found.error_code)?;
        Ok((found.offset, found.timestamp))
    }

    pub(super) async fn start(&self) -> Step<i64> {
        Ok(self.list(EARLIEST).await?.0)
    }

    pub(super) async fn end(&self) -> Step<i64> {
        Ok(self.list(LATEST).await?.0)
    }

    pub(super) fn fetch_request(
        &self,
        fetch_offset: i64,
        partition_max_bytes: i32,
    ) -> m::FetchRequestData {
        let partitions = vec![message!(fetch::FetchPartition {
            partition: self.index,
            current_leader_epoch: self.epoch,
            fetch_offset,
            partition_max_bytes
        })];
        let topics = vec![message!(fetch::FetchTopic {
            topic: text(&self.topic),
            partitions
        })];
        message!(m::FetchRequestData {
            replica_id: -1,
            max_wait_ms: 200,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics
        })
    }

    pub(super) async fn fetch(&self, offset: i64, max_bytes: i32) -> Step<PartitionData> {
        fetched(
            self.broker
                .call(FETCH_VERSION, &self.fetch_request(offset, max_bytes))
                .await?,
        )
    }

    /// Fetches from an offset below the high watermark.
    pub(super) async fn read(&self, offset: i64, max_bytes: i32) -> Step<Bytes> {
        for _ in 0..EMPTY_FETCHES_MAX {
            let response = self.fetch(offset, max_bytes).await?;
            succeeded(response.error_code)?;
            if let Some(records) = response.records.filter(|it| !it.is_empty()) {
                return Ok(records);
            }
        }
        Err(Stop::Interrupted(
            "no records below the high watermark".to_owned(),
        ))
    }

    pub(super) fn produce_request(&self, batch: Bytes) -> m::ProduceRequestData {
        let partition_data = vec![message!(produce::PartitionProduceData {
            index: self.index,
            records: Some(batch)
        })];
        let topic_data = vec![message!(produce::TopicProduceData {
            name: text(&self.topic),
            partition_data
        })];
        message!(m::ProduceRequestData {
            acks: -1,
            timeout_ms: 5_000,
            topic_data
        })
    }

    /// Returns the error code and the base offset.
    pub(super) async fn produce(&self, batch: Bytes) -> Step<(i16, i64)> {
        let request = self.produce_request(batch);
        let result =
            only(only(self.broker.call(9, &request).await?.responses)?.partition_responses)?;
        Ok((result.error_code, result.base_offset))
    }

    pub(super) async fn append(&self, batch: Bytes) -> Step<i64> {
        let (code, offset) = self.produce(batch).await?;
        succeeded(code).map(|()| offset)
    }
}

pub(super) fn fetched(response: m::FetchResponseData) -> Step<PartitionData> {
    succeeded(response.error_code)?;
    only(only(response.responses)?.partitions)
}
