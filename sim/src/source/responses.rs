//! The responses of one of the source's brokers. It serves only what a consumer may request.

use bytes::Bytes;
use seedlog_core::protocol::{
    ApiKey, ErrorCode, FetchPartition, FetchPartitionResponse, FetchRecords, FetchRequest,
    FetchResponse, FetchTopic, FetchTopicResponse, FramePart, KafkaString, Listener, Request,
    RequestBody, ResponseBody, api_versions, encode_fetch_response, encode_response, messages as m,
};

use super::{
    BROKERS, Era, Source,
    log::SourceLog,
    server::{HOST, PORT_BASE},
};
use crate::{
    batch::HEADER,
    group::OFFSETS_TOPIC,
    linking::{BatchKind, OUTPUT, PARTITIONS, Record, SourceEvent, TABLE, index_of},
    time::SimTime,
};

/// The highest version of each API in each [`Era`].
const VERSIONS: [(ApiKey, [i16; 3]); 11] = [
    (ApiKey::ApiVersions, [i16::MAX; 3]),
    (ApiKey::DescribeAcls, [1, 2, 3]),
    (ApiKey::DescribeConfigs, [1, 2, 4]),
    (ApiKey::DescribeGroups, [1, 5, 6]),
    (ApiKey::Fetch, [6, 11, 17]),
    (ApiKey::FindCoordinator, [1, 3, 6]),
    (ApiKey::ListGroups, [1, 3, 5]),
    (ApiKey::ListOffsets, [2, 5, 9]),
    (ApiKey::Metadata, [5, 9, 13]),
    (ApiKey::OffsetFetch, [3, 7, 9]),
    (ApiKey::OffsetForLeaderEpoch, [-1, 3, 4]),
];
const EARLIEST: i64 = -2;
const THROTTLE_MS: i32 = 300;

pub(super) struct Broker<'a> {
    pub(super) source: &'a mut Source,
    pub(super) id: i32,
    pub(super) now: SimTime,
}

impl Broker<'_> {
    /// Returns `None` for a Fetch that waits.
    pub(super) fn respond(
        &mut self,
        Request { header, body }: &Request,
        may_wait: bool,
    ) -> Option<Bytes> {
        let (version, id) = (header.version, header.correlation_id);
        assert!(
            version <= self.version_max(header.api.key()),
            "a link sends only what its source advertises: {header:?}"
        );
        let body = match body {
            RequestBody::Fetch(request) => {
                let (response, records) = self.fetch(request, may_wait)?;
                let frame =
                    encode_fetch_response(version, id, &response).expect("the version is served");
                let parts = frame.parts.iter().map(|part| match part {
                    FramePart::Head(bytes) => &bytes[..],
                    FramePart::Records(it) => &records[it.slot as usize],
                });
                return Some(Vec::from_iter(parts).concat().into());
            }
            RequestBody::Metadata(request) => self.metadata(request),
            RequestBody::DescribeConfigs(request) => self.configs(request),
            RequestBody::DescribeAcls(_) => message!(m::DescribeAclsResponseData {
                error_code: ErrorCode::SecurityDisabled.code()
            })
            .into(),
            RequestBody::ListOffsets(request) => self.list_offsets(request),
            RequestBody::OffsetForLeaderEpoch(request) => self.epoch_ends(request),
            RequestBody::ListGroups(_) => self.groups(version),
            RequestBody::DescribeGroups(request) => self.members(request),
            RequestBody::OffsetFetch(request) => self.offsets(request),
            RequestBody::FindCoordinator(_) => {
                let node_id = self.source.coordinator;
                message!(m::FindCoordinatorResponseData {
                    node_id,
                    host: text(HOST),
                    port: PORT_BASE + node_id
                })
                .into()
            }
            _ => {
                let mut api_keys = api_versions(Listener::Broker);
                api_keys.retain_mut(|it| {
                    it.max_version = it.max_version.min(self.version_max(it.api_key));
                    it.max_version >= 0
                });
                message!(m::ApiVersionsResponseData { api_keys }).into()
            }
        };
        Some(encode_response(version, id, body).expect("the version is served"))
    }

    fn version_max(&self, key: i16) -> i16 {
        VERSIONS
            .iter()
            .find(|(api, _)| api.key() == key)
            .map_or(-1, |(_, it)| it[self.source.era as usize])
    }

    fn partitions(&self) -> impl Iterator<Item = usize> {
        (0..self.source.logs.len())
            .filter(|it| *it != OUTPUT || self.source.outages.deleted <= self.now)
    }

    /// Returns the index of a partition that this broker leads in the client's epoch.
    fn led(&self, topic: &str, partition: i32, epoch: i32) -> Result<usize, ErrorCode> {
        let index = self
            .partitions()
            .find(|it| Some(*it) == index_of(topic, partition))
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match &self.source.logs[index] {
            log if (0..log.epoch()).contains(&epoch) => Err(ErrorCode::FencedLeaderEpoch),
            log if epoch > log.epoch() => Err(ErrorCode::UnknownLeaderEpoch),
            log if log.leader != self.id => Err(ErrorCode::NotLeaderOrFollower),
            _ => Ok(index),
        }
    }

    fn metadata(&self, request: &m::MetadataRequestData) -> ResponseBody {
        let names: Vec<KafkaString> = match &request.topics {
            Some(topics) => topics.iter().filter_map(|it| it.name.clone()).collect(),
            None => self
                .partitions()
                .map(|it| PARTITIONS[it])
                .filter(|it| it.1 == 0)
                .map(|it| text(it.0))
                .collect(),
        };
        let topics = names.into_iter().map(|name| {
            if name.as_str() == OFFSETS_TOPIC {
                return self.offsets_topic();
            }
            let mut topic = message!(m::MetadataResponseTopic {
                error_code: ErrorCode::UnknownTopicOrPartition.code()
            });
            for index in self
                .partitions()
                .filter(|it| PARTITIONS[*it].0 == name.as_str())
            {
                let log = &self.source.logs[index];
                (topic.error_code, topic.topic_id) = (0, self.source.topic_id(index).into());
                topic
                    .partitions
                    .push(message!(m::MetadataResponsePartition {
                        partition_index: PARTITIONS[index].1,
                        leader_id: log.leader,
                        leader_epoch: log.epoch(),
                        // With more, a mirror in a cluster of one broker would be weaker than its source.
                        replica_nodes: vec![log.leader],
                        isr_nodes: vec![log.leader]
                    }));
            }
            topic.with_name(Some(name))
        });
        let brokers = (1..=BROKERS).map(|node_id| {
            message!(m::MetadataResponseBroker {
                node_id,
                host: text(HOST),
                port: PORT_BASE + node_id
            })
        });
        let cluster_id = Some(text(if self.now < self.source.outages.impostor {
            "impostor"
        } else {
            "source"
        }));
        message!(m::MetadataResponseData {
            brokers: brokers.collect(),
            cluster_id,
            topics: topics.collect()
        })
        .into()
    }

    fn configs(&self, request: &m::DescribeConfigsRequestData) -> ResponseBody {
        let retention_ms = self.source.delete_retention_ms.to_string();
        let results = request.resources.iter().map(|resource| {
            let mut configs = vec![
                ("retention.ms", "-1"),
                ("segment.ms", "4000"),
                // A broker's clock may be far behind.
                ("message.timestamp.after.max.ms", "9223372036854775807"),
            ];
            if resource.resource_name.as_str() == PARTITIONS[TABLE].0 {
                configs.extend([
                    ("cleanup.policy", "compact,delete"),
                    ("min.cleanable.dirty.ratio", "0.01"),
                    ("delete.retention.ms", &retention_ms),
                ]);
            }
            let configs = configs.iter().map(|(name, value)| {
                message!(m::DescribeConfigsResourceResult {
                    name: text(name),
                    value: Some(text(value))
                })
            });
            message!(m::DescribeConfigsResult {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                configs: configs.collect()
            })
        });
        message!(m::DescribeConfigsResponseData {
            results: results.collect()
        })
        .into()
    }

    fn list_offsets(&self, request: &m::ListOffsetsRequestData) -> ResponseBody {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|row| {
                let led = self.led(
                    topic.name.as_str(),
                    row.partition_index,
                    row.current_leader_epoch,
                );
                let (error, offset) = match led.map(|it| &self.source.logs[it]) {
                    Ok(log) if row.timestamp == EARLIEST => (ErrorCode::None, log.start),
                    Ok(log) if log.high_watermark(self.now) == log.end => {
                        (ErrorCode::None, log.end)
                    }
                    Ok(_) if self.source.era == Era::WithoutEpochs => {
                        (ErrorCode::LeaderNotAvailable, -1)
                    }
                    Ok(_) => (ErrorCode::OffsetNotAvailable, -1),
                    Err(error) => (error, -1),
                };
                message!(m::ListOffsetsPartitionResponse {
                    partition_index: row.partition_index,
                    error_code: error.code(),
                    offset
                })
            });
            message!(m::ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect()
            })
        });
        message!(m::ListOffsetsResponseData {
            topics: topics.collect()
        })
        .into()
    }

    fn epoch_ends(&self, request: &m::OffsetForLeaderEpochRequestData) -> ResponseBody {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|row| {
                let led = self.led(
                    topic.topic.as_str(),
                    row.partition,
                    row.current_leader_epoch,
                );
                let (leader_epoch, end_offset) = led.map_or((-1, -1), |it| {
                    self.source.logs[it].epoch_end(row.leader_epoch)
                });
                message!(m::EpochEnd {
                    partition: row.partition,
                    error_code: led.err().map_or(0, ErrorCode::code),
                    leader_epoch,
                    end_offset
                })
            });
            message!(m::OffsetForLeaderTopicResult {
                topic: topic.topic.clone(),
                partitions: partitions.collect()
            })
        });
        message!(m::OffsetForLeaderEpochResponseData {
            topics: topics.collect()
        })
        .into()
    }

    /// Returns the response and the records of its slots.
    fn fetch(
        &mut self,
        request: &FetchRequest,
        mut may_wait: bool,
    ) -> Option<(FetchResponse, Vec<Vec<u8>>)> {
        let (mut response, mut records) = (FetchResponse::default(), Vec::new());
        if self.now < self.source.outages.throttled {
            response.throttle_time_ms = THROTTLE_MS;
            return Some((response, records));
        }
        let mut room = self
            .source
            .stream
            .magnitude(100..=20_000)
            .min(request.max_bytes.unsigned_abs().into()) as usize;
        let mut topics = Vec::new();
        for topic in &request.topics {
            let partitions = topic.partitions.iter().map(|row| {
                let (mut found, bytes) = self.read(topic, row, room).unwrap_or_else(|error_code| {
                    (message!(FetchPartitionResponse { error_code }), Vec::new())
                });
                may_wait &= bytes.is_empty() && found.error_code == ErrorCode::None;
                room = room.saturating_sub(bytes.len());
                found.partition_index = row.partition;
                found.records = Some(FetchRecords {
                    slot: records.len() as u32,
                    len: bytes.len(),
                });
                records.push(bytes);
                found
            });
            topics.push(FetchTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
        response.topics = topics.into_iter().collect();
        (!may_wait).then_some((response, records))
    }

    fn read(
        &mut self,
        topic: &FetchTopic,
        row: &FetchPartition,
        room: usize,
    ) -> Result<(FetchPartitionResponse, Vec<u8>), ErrorCode> {
        let is_named = |it: &usize| {
            PARTITIONS[*it].0 == topic.topic.as_str()
                || self.source.topic_id(*it) == topic.topic_id.into()
        };
        let name = PARTITIONS[self
            .partitions()
            .find(is_named)
            .ok_or(ErrorCode::UnknownTopicId)?]
        .0;
        let index = self.led(name, row.partition, row.current_leader_epoch)?;
        let (mut log, now) = (&mut self.source.logs[index], self.now);
        let mut foreign;
        if now < self.source.outages.impostor {
            foreign = SourceLog::new(row.fetch_offset, self.id, Some(log.epoch()));
            foreign.append(
                now,
                -1,
                BatchKind::Plain,
                &[Record {
                    key: 0,
                    value: Some(0),
                }],
            );
            log = &mut foreign;
        }
        if !(log.start..=log.end).contains(&row.fetch_offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let mut bytes = if room > 0 {
            log.read(now, row.fetch_offset, room)
        } else {
            Vec::new()
        };
        if let Some(byte) = bytes
            .get_mut(HEADER + 8)
            .filter(|_| now < self.source.outages.garbled)
        {
            *byte ^= 1;
        }
        let found = message!(FetchPartitionResponse {
            high_watermark: log.high_watermark(now),
            log_start_offset: log.start
        });
        if !bytes.is_empty() {
            let event = SourceEvent::Fetched(self.source.logs[index].fetched_end);
            self.source.report(index, event);
        }
        Ok((found, bytes))
    }
}

pub(super) fn text(text: &str) -> KafkaString {
    text.to_owned().into()
}
