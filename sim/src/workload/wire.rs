//! Encodes the workloads' requests and decodes their responses.

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    protocol::{
        ClientRequest, ErrorCode, KafkaString, KafkaUuid, decode_response, encode_request,
        messages::{
            CreatableTopic, CreatableTopicConfig, CreateTopicsRequestData, FetchRequestData,
            ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic, MetadataRequestData,
            MetadataRequestTopic, MetadataResponsePartition, ProduceRequestData,
            wire::{
                fetch_request::{FetchPartition, FetchTopic},
                produce_request::{PartitionProduceData, TopicProduceData},
            },
        },
    },
};

use crate::{
    history::{Acked, Acks, Outcome, PartitionRef, PartitionTable},
    partition_table,
    random::Stream,
};

/// The partition that a request addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Its index in the scenario.
    pub partition_ref: PartitionRef,
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// The topic id, if requests use it instead of the name (KIP-516).
    pub topic_id: Option<Uuid>,
}

impl Target {
    /// Creates the target for a partition index.
    #[must_use]
    pub fn new(partition_table: &PartitionTable, partition_ref: PartitionRef) -> Self {
        let partition = partition_table::real(partition_table.partition(partition_ref));
        Self {
            partition_ref,
            topic: partition.topic.as_str().to_owned(),
            partition: partition.partition,
            topic_id: None,
        }
    }

    /// Returns the topic name for a request, which is empty if the id is used.
    fn name(&self) -> KafkaString {
        let name = if self.topic_id.is_some() {
            String::new()
        } else {
            self.topic.clone()
        };
        name.into()
    }

    fn id(&self) -> KafkaUuid {
        self.topic_id.unwrap_or(Uuid::ZERO).into()
    }

    /// Whether a response entry refers to this topic.
    fn is(&self, name: &KafkaString, id: KafkaUuid) -> bool {
        match self.topic_id {
            Some(own) => Uuid::from(id) == own,
            None => name.as_str() == self.topic,
        }
    }
}

/// One client's API versions. With topic ids it uses the first version that supports them, or a later one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Versions {
    produce: i16,
    fetch: i16,
    list_offsets: i16,
    create_topics: i16,
    metadata: i16,
    /// Whether requests carry the current leader epoch.
    is_fenced: bool,
}

/// The cached metadata of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionMetadata {
    pub(super) leader: Option<usize>,
    pub(super) epoch: i32,
    pub(super) topic_id: Uuid,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
}

impl PartitionMetadata {
    /// The only node leads everything.
    pub(super) const ALONE: Self = Self {
        leader: Some(0),
        epoch: -1,
        topic_id: Uuid([0; 16]),
        replicas: 1,
        in_sync: 1,
    };

    fn of(topic_id: Uuid, part: &MetadataResponsePartition) -> Self {
        Self {
            leader: node(part.leader_id),
            epoch: part.leader_epoch,
            topic_id,
            replicas: part.replica_nodes.len(),
            in_sync: part.isr_nodes.len(),
        }
    }
}

/// A decoded Metadata response.
#[derive(Clone, Debug)]
pub(super) struct Described {
    pub(super) brokers: Vec<usize>,
    /// For each target.
    pub(super) found: Vec<Option<PartitionMetadata>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FetchOptions<'a> {
    pub(super) max_wait_ms: i32,
    pub(super) max_bytes: i32,
    pub(super) found: Option<PartitionMetadata>,
    pub(super) rack: Option<&'a str>,
}

/// A decoded Fetch response.
#[derive(Clone, Debug)]
pub(super) struct Fetched {
    pub(super) code: i16,
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
    pub(super) records: Bytes,
    /// The preferred read replica (KIP-392).
    pub(super) read_replica: Option<usize>,
}

impl Versions {
    fn draw(stream: &mut Stream) -> Self {
        let mut version =
            |low: u64, high: u64| i16::try_from(stream.within(low..=high)).unwrap_or(i16::MAX);
        Self {
            produce: version(3, 12),
            fetch: version(4, 12),
            list_offsets: version(1, 10),
            create_topics: version(2, 7),
            metadata: 13,
            is_fenced: false,
        }
    }

    /// Draws the versions for so many nodes; some matter only where there is more than one.
    pub(super) fn for_nodes(nodes: usize, stream: &mut Stream) -> Self {
        let mut versions = Self::draw(stream);
        if nodes > 1 {
            versions.metadata = i16::try_from(stream.within(10..=13)).unwrap_or(13);
            versions.is_fenced = stream.one_in(2);
        }
        versions
    }

    fn produce_of(self, target: &Target) -> i16 {
        target.topic_id.map_or(self.produce, |_| PRODUCE_BY_ID)
    }

    fn fetch_of(self, target: &Target) -> i16 {
        let by_id = FETCH_BY_ID + self.fetch % 5;
        target.topic_id.map_or(self.fetch, |_| by_id)
    }

    /// Selects a Fetch version that supports racks.
    pub(super) fn with_racks(mut self) -> Self {
        self.fetch = self.fetch.max(11);
        self
    }

    pub(super) fn metadata(self, correlation: i32, targets: &[Target]) -> Bytes {
        let mut names: Vec<&str> = targets.iter().map(|target| target.topic.as_str()).collect();
        names.dedup();
        let topics = names.into_iter().map(|name| MetadataRequestTopic {
            name: Some(name.to_owned().into()),
            ..Default::default()
        });
        let request = MetadataRequestData {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        frame(self.metadata, correlation, &request)
    }

    pub(super) fn described(self, bytes: &Bytes, targets: &[Target]) -> Result<Described, String> {
        let response = decode::<MetadataRequestData>(self.metadata, bytes)?;
        let find = |target: &Target| {
            let topic = response.topics.iter().find(|topic| {
                topic.error_code == 0
                    && topic
                        .name
                        .as_ref()
                        .is_some_and(|name| name.as_str() == target.topic)
            })?;
            let mut parts = topic.partitions.iter();
            let part = parts.find(|part| part.partition_index == target.partition)?;
            Some(PartitionMetadata::of(Uuid::from(topic.topic_id), part))
        };
        let brokers = response.brokers.iter();
        Ok(Described {
            brokers: brokers.filter_map(|broker| node(broker.node_id)).collect(),
            found: targets.iter().map(find).collect(),
        })
    }

    /// Returns the epoch that a request names, if it names one.
    fn epoch(self, version: i16, since: i16, found: Option<PartitionMetadata>) -> i32 {
        let named = self.is_fenced && version >= since;
        found.filter(|_| named).map_or(-1, |found| found.epoch)
    }

    pub(super) fn produce(
        self,
        correlation: i32,
        target: &Target,
        acks: Acks,
        timeout_ms: i32,
        records: Bytes,
    ) -> Bytes {
        let request = ProduceRequestData {
            acks: acks.wire(),
            timeout_ms,
            topic_data: vec![TopicProduceData {
                name: target.name(),
                topic_id: target.id(),
                partition_data: vec![PartitionProduceData {
                    index: target.partition,
                    records: Some(records),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        frame(self.produce_of(target), correlation, &request)
    }

    /// Decodes a Produce response; `Err` describes a protocol violation.
    pub(super) fn produced(self, bytes: &Bytes, target: &Target) -> Result<Outcome, String> {
        let response = decode::<ProduceRequestData>(self.produce_of(target), bytes)?;
        let mut topics = response.responses.iter();
        let topic = topics.find(|topic| target.is(&topic.name, topic.topic_id));
        let part = topic.and_then(|topic| {
            let mut parts = topic.partition_responses.iter();
            parts.find(|part| part.index == target.partition)
        });
        let part = part.ok_or_else(|| format!("produce answer without {target:?}"))?;
        Ok(match part.error_code {
            0 => Outcome::Ok(Acked {
                base: part.base_offset,
                append_time: part.log_append_time_ms,
                log_start: part.log_start_offset,
            }),
            code if STORED_NOTHING.contains(&code) => Outcome::Failed(code),
            code => Outcome::Unknown(code),
        })
    }

    pub(super) fn fetch(
        self,
        correlation: i32,
        target: &Target,
        from: i64,
        options: FetchOptions<'_>,
    ) -> Bytes {
        let FetchOptions {
            max_wait_ms,
            max_bytes,
            found,
            rack,
        } = options;
        let request = FetchRequestData {
            replica_id: -1,
            max_wait_ms,
            min_bytes: 1,
            max_bytes,
            session_id: 0,
            session_epoch: -1,
            rack_id: rack.unwrap_or_default().to_owned().into(),
            topics: vec![FetchTopic {
                topic: target.name(),
                topic_id: target.id(),
                partitions: vec![FetchPartition {
                    partition: target.partition,
                    current_leader_epoch: self.epoch(self.fetch_of(target), 9, found),
                    fetch_offset: from,
                    last_fetched_epoch: -1,
                    log_start_offset: -1,
                    partition_max_bytes: max_bytes,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        frame(self.fetch_of(target), correlation, &request)
    }

    pub(super) fn fetched(self, bytes: &Bytes, target: &Target) -> Result<Fetched, String> {
        let response = decode::<FetchRequestData>(self.fetch_of(target), bytes)?;
        if response.error_code != 0 {
            return Ok(Fetched {
                code: response.error_code,
                high_watermark: -1,
                log_start: -1,
                records: Bytes::new(),
                read_replica: None,
            });
        }
        let mut topics = response.responses.iter();
        let topic = topics.find(|topic| target.is(&topic.topic, topic.topic_id));
        let part = topic.and_then(|topic| {
            let mut parts = topic.partitions.iter();
            parts.find(|part| part.partition_index == target.partition)
        });
        let part = part.ok_or_else(|| format!("fetch answer without {target:?}"))?;
        Ok(Fetched {
            code: part.error_code,
            high_watermark: part.high_watermark,
            // Versions before 5 lack this field.
            log_start: if self.fetch_of(target) < 5 {
                -1
            } else {
                part.log_start_offset
            },
            records: part.records.clone().unwrap_or_default(),
            read_replica: node(part.preferred_read_replica),
        })
    }

    pub(super) fn list_offsets(
        self,
        correlation: i32,
        target: &Target,
        found: Option<PartitionMetadata>,
        timestamp: i64,
    ) -> Bytes {
        let request = ListOffsetsRequestData {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: target.topic.clone().into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: target.partition,
                    current_leader_epoch: self.epoch(self.list_offsets, 4, found),
                    timestamp,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        frame(self.list_offsets, correlation, &request)
    }

    /// Decodes a ListOffsets response into the offset or the error code.
    pub(super) fn listed(self, bytes: &Bytes, target: &Target) -> Result<Result<i64, i16>, String> {
        let response = decode::<ListOffsetsRequestData>(self.list_offsets, bytes)?;
        let topic = response
            .topics
            .iter()
            .find(|topic| topic.name.as_str() == target.topic);
        let part = topic.and_then(|topic| {
            let mut parts = topic.partitions.iter();
            parts.find(|part| part.partition_index == target.partition)
        });
        let part = part.ok_or_else(|| format!("ListOffsets answer without {target:?}"))?;
        Ok(match part.error_code {
            0 => Ok(part.offset),
            code => Err(code),
        })
    }

    pub(super) fn create_topics(
        self,
        correlation: i32,
        topics: &[super::TopicPlan],
        timeout_ms: i32,
    ) -> Bytes {
        let topics = topics.iter().map(|topic| CreatableTopic {
            name: topic.name.clone().into(),
            num_partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic
                .configs
                .iter()
                .map(|(name, value)| CreatableTopicConfig {
                    name: name.clone().into(),
                    value: Some(value.clone().into()),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        let request = CreateTopicsRequestData {
            topics: topics.collect(),
            timeout_ms,
            ..Default::default()
        };
        frame(self.create_topics, correlation, &request)
    }

    /// Returns the first error other than TOPIC_ALREADY_EXISTS in a CreateTopics response.
    pub(super) fn created(self, bytes: &Bytes) -> Result<Option<i16>, String> {
        let response = decode::<CreateTopicsRequestData>(self.create_topics, bytes)?;
        let mut codes = response.topics.iter().map(|topic| topic.error_code);
        Ok(codes.find(|code| *code != 0 && *code != TOPIC_ALREADY_EXISTS))
    }
}

/// Returns the index of a node by its id; nodes are numbered from 1.
pub(super) fn node(id: i32) -> Option<usize> {
    usize::try_from(id).ok()?.checked_sub(1)
}

pub(super) fn frame<R: ClientRequest>(version: i16, correlation: i32, request: &R) -> Bytes {
    encode_request(version, correlation, CLIENT_ID, request)
        .expect("workloads fill only fields that their version has")
}

pub(super) fn decode<R: ClientRequest>(version: i16, bytes: &Bytes) -> Result<R::Response, String> {
    decode_response::<R>(version, bytes)
        .map(|(_, response)| response)
        .map_err(|error| error.to_string())
}

pub(crate) const CLIENT_ID: &str = "workload";
/// The versions since which topics are named by id.
const PRODUCE_BY_ID: i16 = 13;
const FETCH_BY_ID: i16 = 13;
const TOPIC_ALREADY_EXISTS: i16 = 36;
/// OFFSET_OUT_OF_RANGE.
pub(super) const OUT_OF_RANGE: i16 = 1;

/// Whether Kafka's producer retries after this error.
pub(super) fn is_retriable(code: i16) -> bool {
    ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable)
}

/// Whether an error indicates stale metadata: UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER,
/// REPLICA_NOT_AVAILABLE, KAFKA_STORAGE_ERROR, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, UNKNOWN_TOPIC_ID, INCONSISTENT_TOPIC_ID.
pub(super) fn is_stale_metadata(code: i16) -> bool {
    matches!(code, 3 | 5 | 6 | 9 | 56 | 74 | 75 | 100 | 103)
}

/// Errors of a produce that rule out that this transmission was stored: CORRUPT_MESSAGE, UNKNOWN_TOPIC_OR_PARTITION,
/// LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, MESSAGE_TOO_LARGE, INVALID_TOPIC_EXCEPTION, RECORD_LIST_TOO_LARGE,
/// NOT_ENOUGH_REPLICAS, INVALID_REQUIRED_ACKS, TOPIC_AUTHORIZATION_FAILED, INVALID_TIMESTAMP, UNSUPPORTED_VERSION,
/// UNSUPPORTED_FOR_MESSAGE_FORMAT, UNSUPPORTED_COMPRESSION_TYPE, INVALID_RECORD, UNKNOWN_TOPIC_ID.
const STORED_NOTHING: &[i16] = &[2, 3, 5, 6, 10, 17, 18, 19, 21, 29, 32, 35, 43, 76, 87, 100];
