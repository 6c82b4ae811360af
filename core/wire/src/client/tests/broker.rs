//! A mock cluster for client tests, with logs, leaders and fault injection.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::membership::ScriptedGroup;
use crate::{
    batch::{Batch, BatchHeader, BatchIter},
    client::Address,
    ids::{Epoch, NodeId, Offset, TopicName, TopicPartition, Uuid},
    protocol::{
        ApiKey, DecodeLimits, ErrorCode, FetchPartitionResponse, FetchRecords, FetchRequest,
        FetchResponse, FetchTopicResponse, FramePart, KafkaString, Listener,
        ProducePartitionResponse, ProduceRequest, ProduceResponse, ProduceTopicResponse, Request,
        RequestBody, ResponseBody, SmallArray, api_versions, decode_request, encode_fetch_response,
        encode_response,
        messages::{
            ApiVersionsResponseData, CreatableTopicResult, CreateTopicsRequestData,
            CreateTopicsResponseData, DeletableTopicResult, DeleteTopicsRequestData,
            DeleteTopicsResponseData, DescribeConfigsRequestData, DescribeConfigsResourceResult,
            DescribeConfigsResponseData, DescribeConfigsResult, InitProducerIdResponseData,
            ListOffsetsPartitionResponse, ListOffsetsRequestData, ListOffsetsResponseData,
            ListOffsetsTopicResponse, MetadataRequestData, MetadataResponseBroker,
            MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic,
        },
        unsupported_api_versions_response,
    },
};

pub(super) enum Reaction {
    Respond { after_ms: u64, bytes: Bytes },
    Hangup,
}

/// The fault to inject into the next request of an API.
#[derive(Clone, Debug)]
pub(super) enum InjectedFault {
    /// Returns this error for each partition, without applying the request.
    Reject(ErrorCode),
    /// Applies the request, then disconnects.
    DoAndHangUp,
    /// Disconnects without applying the request.
    HangUp,
    /// Applies the request and never responds.
    DoSilently,
    /// Applies the request and responds after this many milliseconds.
    DoSlowly(u64),
    /// Responds with these bytes after the correlation id.
    Garbage(Bytes),
}

/// The error message of every rejected batch.
pub(super) const REASON: &str = "The moon is full.";

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) batches: Vec<Bytes>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) batch_bytes_max: Option<usize>,
}

impl Log {
    pub(super) fn append(&mut self, bytes: &Bytes) -> Offset {
        let base = self.end;
        let mut batch = Batch::split(bytes).unwrap();
        assert!(batch.assign(base, Epoch(self.epoch)));
        let stored = batch.to_bytes();
        let next = BatchIter::new(&stored, 0).next().unwrap().unwrap();
        self.end = next.header().next_offset().unwrap();
        self.batches.push(stored.clone());
        base
    }

    /// Appends a batch under Kafka's sequence rules; returns the offset and append time to report.
    fn produce(&mut self, bytes: &Bytes) -> Result<(Offset, i64), ErrorCode> {
        let new = BatchIter::new(bytes, 0)
            .with_crc()
            .next()
            .unwrap()
            .unwrap()
            .header();
        if self.batch_bytes_max.is_some_and(|max| bytes.len() > max) {
            return Err(ErrorCode::MessageTooLarge);
        }
        let stored = self
            .batches
            .iter()
            .rev()
            .map(|batch| BatchHeader::read(batch).unwrap());
        let recent: Vec<_> = stored
            .filter(|old| new.has_producer_id() && old.producer_id() == new.producer_id())
            .take(5)
            .collect();
        if let Some(last) = recent.first() {
            if new.producer_epoch() < last.producer_epoch() {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            let identity = |batch: &BatchHeader<'_>| {
                (batch.producer_epoch(), batch.base_sequence(), batch.count())
            };
            if let Some(original) = recent.iter().find(|old| identity(old) == identity(&new)) {
                return Ok((original.base_offset(), original.max_timestamp()));
            }
            let expected = if new.producer_epoch() == last.producer_epoch() {
                last.last_sequence() + 1
            } else {
                0
            };
            if new.base_sequence() != expected {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
        }
        Ok((self.append(bytes), -1))
    }

    fn read(&self, offset: Offset, max: usize) -> Bytes {
        let mut bytes = Vec::new();
        for stored in &self.batches {
            let batch = BatchIter::new(stored, 0).next().unwrap().unwrap();
            let behind = batch.header().next_offset().unwrap() > offset;
            if behind && (bytes.is_empty() || bytes.len() < max) {
                bytes.extend_from_slice(stored);
            }
        }
        // The size limit may truncate any batch but the first.
        let whole = crate::batch::batch_size(&bytes).ok().flatten().unwrap_or(0);
        bytes.truncate(max.max(whole));
        bytes.into()
    }
}

#[derive(Debug, Default)]
pub(super) struct MockCluster {
    pub(super) brokers: BTreeMap<NodeId, Address>,
    pub(super) down: Vec<i32>,
    /// Brokers that accept connections and ignore requests.
    pub(super) silent: Vec<i32>,
    pub(super) group: ScriptedGroup,
    /// The epoch of new producer ids.
    pub(super) producer_epoch: i16,
    /// Brokers that metadata omits.
    pub(super) fenced: Vec<i32>,
    /// Brokers that always return this metadata.
    pub(super) stale: BTreeMap<NodeId, MetadataResponseData>,
    /// How often the topics were recreated.
    pub(super) recreated: u8,
    pub(super) logs: BTreeMap<TopicPartition, Log>,
    pub(super) faults: VecDeque<(ApiKey, InjectedFault)>,
    pub(super) requests: Vec<(NodeId, Request)>,
    /// The newest version of ApiVersions that is understood.
    pub(super) api_versions_max: i16,
    /// Caps on single APIs, as an older broker has them.
    pub(super) caps: BTreeMap<i16, i16>,
}

pub(super) fn topic_partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition::new(topic, partition)
}

impl MockCluster {
    /// Brokers with these ids, and a topic `t` whose partitions they lead in turn.
    pub(super) fn new(ids: &[i32], partitions: i32) -> Self {
        let mut mock = Self {
            api_versions_max: 4,
            ..Self::default()
        };
        for id in ids {
            let port = 9_000 + u16::try_from(*id).unwrap();
            mock.brokers.insert(NodeId(*id), Address::new("b", port));
        }
        for partition in 0..partitions {
            let leader = ids[usize::try_from(partition).unwrap() % ids.len()];
            let log = Log {
                leader,
                epoch: 3,
                ..Log::default()
            };
            mock.logs.insert(topic_partition("t", partition), log);
        }
        mock
    }

    pub(super) fn bootstrap(&self) -> Vec<Address> {
        self.brokers.values().cloned().collect()
    }

    pub(super) fn listening(&self, to: &Address) -> Option<NodeId> {
        let found = self.brokers.iter().find(|(_, address)| *address == to);
        found
            .map(|(id, _)| *id)
            .filter(|id| !self.down.contains(&id.0))
    }

    pub(super) fn requested(&self, api: ApiKey) -> usize {
        let requests = self.requests.iter();
        requests.filter(|(_, r)| r.header.api == api).count()
    }

    fn topic_id(&self, topic: &str) -> Uuid {
        let mut id = [9 + self.recreated; 16];
        for (at, byte) in topic.bytes().enumerate() {
            id[at % 16] ^= byte;
        }
        Uuid(id)
    }

    pub(super) fn react(&mut self, node: NodeId, frame: &Bytes) -> VecDeque<Reaction> {
        if self.silent.contains(&node.0) {
            return VecDeque::new();
        }
        let respond = |bytes: Bytes| VecDeque::from([Reaction::Respond { after_ms: 0, bytes }]);
        let version = i16::from_be_bytes(*frame[2..].first_chunk().unwrap());
        let id = i32::from_be_bytes(*frame[4..].first_chunk().unwrap());
        if frame.starts_with(&ApiKey::ApiVersions.key().to_be_bytes())
            && version > self.api_versions_max
        {
            return respond(unsupported_api_versions_response(id).slice(4..));
        }
        let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).unwrap();
        self.requests.push((node, request.clone()));
        let api = request.header.api;
        let due = self.faults.front().is_some_and(|(of, _)| *of == api);
        let fault = due.then(|| self.faults.pop_front().unwrap().1);
        let rejection = match fault {
            Some(InjectedFault::HangUp) => return VecDeque::from([Reaction::Hangup]),
            Some(InjectedFault::Garbage(bytes)) => {
                let mut frame = id.to_be_bytes().to_vec();
                frame.extend_from_slice(&bytes);
                return respond(frame.into());
            }
            Some(InjectedFault::Reject(error)) => error,
            _ => ErrorCode::None,
        };
        let acks_none = matches!(&request.body, RequestBody::Produce(body) if body.acks == 0);
        let (after_ms, bytes) = self.respond(node, &request, rejection);
        match fault {
            Some(InjectedFault::DoAndHangUp) => VecDeque::from([Reaction::Hangup]),
            Some(InjectedFault::DoSilently) => VecDeque::new(),
            Some(InjectedFault::DoSlowly(after_ms)) => VecDeque::from([Reaction::Respond {
                after_ms,
                bytes: bytes.slice(4..),
            }]),
            _ if acks_none => VecDeque::new(),
            _ => VecDeque::from([Reaction::Respond {
                after_ms,
                bytes: bytes.slice(4..),
            }]),
        }
    }

    fn respond(&mut self, node: NodeId, request: &Request, rejection: ErrorCode) -> (u64, Bytes) {
        let (version, id) = (request.header.version, request.header.correlation_id);
        let body: ResponseBody = match &request.body {
            RequestBody::ApiVersions(_) => self.versions(rejection).into(),
            RequestBody::Metadata(_) if self.stale.contains_key(&node) => {
                self.stale[&node].clone().into()
            }
            RequestBody::Metadata(body) => self.metadata(body).into(),
            RequestBody::ListOffsets(body) => self.offsets(node, body, rejection).into(),
            RequestBody::Produce(body) => self.produce(node, body, rejection).into(),
            RequestBody::CreateTopics(body) => create_topics(body, rejection).into(),
            RequestBody::DeleteTopics(body) => delete_topics(body, rejection).into(),
            RequestBody::DescribeConfigs(body) => describe_configs(node, body).into(),
            RequestBody::Fetch(body) => return self.fetch(node, (version, id), body, rejection),
            RequestBody::InitProducerId(_) => InitProducerIdResponseData {
                error_code: rejection.code(),
                producer_id: id.into(),
                producer_epoch: self.producer_epoch,
                ..Default::default()
            }
            .into(),
            other => self.group.respond(node, other, rejection),
        };
        (0, encode_response(version, id, body).unwrap())
    }

    fn versions(&self, rejection: ErrorCode) -> ApiVersionsResponseData {
        let mut api_keys = api_versions(Listener::Broker);
        for line in &mut api_keys {
            if let Some(cap) = self.caps.get(&line.api_key) {
                line.max_version = *cap;
            }
        }
        ApiVersionsResponseData {
            error_code: rejection.code(),
            api_keys,
            ..Default::default()
        }
    }

    pub(super) fn metadata(&self, body: &MetadataRequestData) -> MetadataResponseData {
        let brokers = self
            .brokers
            .iter()
            .filter(|(id, _)| !self.fenced.contains(&id.0));
        let brokers = brokers.map(|(id, address)| MetadataResponseBroker {
            node_id: id.0,
            host: KafkaString::from(address.host.to_string()),
            port: i32::from(address.port),
            ..Default::default()
        });
        let topics = body.topics.as_deref().unwrap_or_default().iter();
        let topics = topics.map(|topic| self.topic(topic.name.as_ref().unwrap().as_str()));
        MetadataResponseData {
            brokers: brokers.collect(),
            controller_id: self.brokers.keys().next().unwrap().0,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn topic(&self, name: &str) -> MetadataResponseTopic {
        let logs = self.logs.iter().filter(|(of, _)| of.topic.as_str() == name);
        let partitions: Vec<_> = logs
            .map(|(of, log)| MetadataResponsePartition {
                partition_index: of.partition,
                leader_id: log.leader,
                leader_epoch: log.epoch,
                replica_nodes: vec![log.leader],
                isr_nodes: vec![log.leader],
                ..Default::default()
            })
            .collect();
        let error = if partitions.is_empty() {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::None
        };
        MetadataResponseTopic {
            error_code: error.code(),
            name: Some(KafkaString::from(name.to_owned())),
            topic_id: self.topic_id(name).into(),
            partitions,
            ..Default::default()
        }
    }

    fn led_by(&self, node: NodeId, partition: &TopicPartition) -> ErrorCode {
        match self.logs.get(partition) {
            None => ErrorCode::UnknownTopicOrPartition,
            Some(log) if log.leader != node.0 => ErrorCode::NotLeaderOrFollower,
            Some(_) => ErrorCode::None,
        }
    }

    fn name(&self, name: &KafkaString, id: Uuid) -> TopicName {
        let topics = self.logs.keys().map(|of| &of.topic);
        let by_id = topics
            .clone()
            .find(|topic| self.topic_id(topic.as_str()) == id);
        by_id
            .cloned()
            .unwrap_or_else(|| TopicName::new(name.as_str()))
    }

    fn offsets(
        &self,
        node: NodeId,
        body: &ListOffsetsRequestData,
        rejection: ErrorCode,
    ) -> ListOffsetsResponseData {
        let topics = body.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|requested| {
                let of = topic_partition(topic.name.as_str(), requested.partition_index);
                let error = match rejection {
                    ErrorCode::None => self.led_by(node, &of),
                    rejection => rejection,
                };
                let log = self.logs.get(&of).cloned().unwrap_or_default();
                let offset = match requested.timestamp {
                    _ if error.is_error() => -1,
                    -2 => log.start,
                    -1 => log.end,
                    at => log.by_time(at).unwrap_or(-1),
                };
                ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    error_code: error.code(),
                    offset,
                    ..Default::default()
                }
            });
            ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        ListOffsetsResponseData {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn produce(
        &mut self,
        node: NodeId,
        body: &ProduceRequest,
        rejection: ErrorCode,
    ) -> ProduceResponse {
        let mut topics = Vec::new();
        for topic in &body.topics {
            let name = self.name(&topic.name, topic.topic_id.into());
            let mut partitions = Vec::new();
            for requested in &topic.partitions {
                let of = topic_partition(name.as_str(), requested.index);
                let error = match rejection {
                    ErrorCode::None => self.led_by(node, &of),
                    rejection => rejection,
                };
                let appended = match self.logs.get_mut(&of) {
                    Some(log) if !error.is_error() => {
                        log.produce(requested.records.as_ref().unwrap())
                    }
                    _ => Err(error),
                };
                let ((base_offset, log_append_time_ms), error) = (
                    appended.unwrap_or((-1, -1)),
                    appended.err().unwrap_or_default(),
                );
                partitions.push(ProducePartitionResponse {
                    index: requested.index,
                    error_code: error,
                    error_message: error
                        .is_error()
                        .then(|| KafkaString::from(REASON.to_owned())),
                    base_offset,
                    log_append_time_ms,
                    ..Default::default()
                });
            }
            topics.push(ProduceTopicResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.into_iter().collect(),
            });
        }
        ProduceResponse {
            topics: topics.into_iter().collect(),
            ..Default::default()
        }
    }

    fn fetch(
        &self,
        node: NodeId,
        (version, id): (i16, i32),
        body: &FetchRequest,
        rejection: ErrorCode,
    ) -> (u64, Bytes) {
        let mut slots: Vec<Bytes> = Vec::new();
        let mut wait = true;
        let mut topics = Vec::new();
        for topic in &body.topics {
            let name = self.name(&topic.topic, topic.topic_id.into());
            let mut partitions = Vec::new();
            for requested in &topic.partitions {
                let of = topic_partition(name.as_str(), requested.partition);
                let log = self.logs.get(&of).cloned().unwrap_or_default();
                let error = match (rejection, self.led_by(node, &of)) {
                    (ErrorCode::None, ErrorCode::None) => {
                        if (log.start..=log.end).contains(&requested.fetch_offset) {
                            ErrorCode::None
                        } else {
                            ErrorCode::OffsetOutOfRange
                        }
                    }
                    (ErrorCode::None, error) | (error, _) => error,
                };
                let max = usize::try_from(requested.partition_max_bytes).unwrap();
                let bytes = match error {
                    ErrorCode::None => log.read(requested.fetch_offset, max),
                    _ => Bytes::new(),
                };
                wait &= bytes.is_empty() && !error.is_error();
                let records = FetchRecords {
                    slot: u32::try_from(slots.len()).unwrap(),
                    len: bytes.len(),
                };
                slots.push(bytes);
                let known = |offset| if error.is_error() { -1 } else { offset };
                partitions.push(FetchPartitionResponse {
                    partition_index: requested.partition,
                    error_code: error,
                    high_watermark: known(log.end),
                    last_stable_offset: known(log.end),
                    log_start_offset: known(log.start),
                    records: Some(records),
                    ..Default::default()
                });
            }
            topics.push(FetchTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.into_iter().collect(),
            });
        }
        let topics: SmallArray<FetchTopicResponse> = topics.into_iter().collect();
        let respond = FetchResponse {
            topics,
            ..Default::default()
        };
        let frame = encode_fetch_response(version, id, &respond).unwrap();
        let mut bytes = Vec::new();
        for part in frame.parts {
            match part {
                FramePart::Head(head) => bytes.extend_from_slice(&head),
                FramePart::Records(records) => {
                    bytes.extend_from_slice(&slots[usize::try_from(records.slot).unwrap()]);
                }
            }
        }
        let after = if wait {
            u64::try_from(body.max_wait_ms).unwrap()
        } else {
            0
        };
        (after, bytes.into())
    }
}

fn create_topics(body: &CreateTopicsRequestData, rejection: ErrorCode) -> CreateTopicsResponseData {
    let topics = body.topics.iter().map(|topic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code: rejection.code(),
        num_partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        ..Default::default()
    });
    CreateTopicsResponseData {
        topics: topics.collect(),
        ..Default::default()
    }
}

fn delete_topics(body: &DeleteTopicsRequestData, rejection: ErrorCode) -> DeleteTopicsResponseData {
    let by_state = body.topics.iter().map(|topic| topic.name.clone());
    let names = by_state.chain(body.topic_names.iter().cloned().map(Some));
    let responses = names.map(|name| DeletableTopicResult {
        name,
        error_code: rejection.code(),
        ..Default::default()
    });
    DeleteTopicsResponseData {
        responses: responses.collect(),
        ..Default::default()
    }
}

/// Every resource has one config, which identifies the responding broker.
fn describe_configs(
    node: NodeId,
    body: &DescribeConfigsRequestData,
) -> DescribeConfigsResponseData {
    let results = body.resources.iter().map(|resource| DescribeConfigsResult {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: vec![DescribeConfigsResourceResult {
            name: KafkaString::from_static("answered.by"),
            value: Some(KafkaString::from(node.to_string())),
            ..Default::default()
        }],
        ..Default::default()
    });
    DescribeConfigsResponseData {
        results: results.collect(),
        ..Default::default()
    }
}

impl Log {
    fn by_time(&self, at: i64) -> Option<Offset> {
        self.batches.iter().find_map(|bytes| {
            let records = crate::batch::Records::open(bytes, usize::MAX).unwrap();
            let mut records = records.iter().map(Result::unwrap);
            records
                .find(|record| record.timestamp >= at)
                .map(|record| record.offset)
        })
    }
}
