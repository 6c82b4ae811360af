//! Turns admin responses into call results and retries.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    Admin, AdminCall, AdminResult, ApiError, CallId, ConfigEntry, ConfigResource, CreatedTopic,
    InFlightRequest, Unit, describe, requests::TOPIC_RESOURCE,
};
use crate::{
    client::{Address, network::Peer, offsets},
    ids::{NodeId, TopicName, TopicPartition, Uuid},
    protocol::{
        ApiKey, ErrorCode,
        messages::{
            CreatePartitionsRequestData, CreatePartitionsResponseData, CreateTopicsRequestData,
            CreateTopicsResponseData, DeleteRecordsRequestData, DeleteRecordsResponseData,
            DeleteTopicsRequestData, DeleteTopicsResponseData, DescribeClusterRequestData,
            DescribeClusterResponseData, DescribeConfigsRequestData, DescribeConfigsResponseData,
            DescribeQuorumRequestData, IncrementalAlterConfigsRequestData,
            IncrementalAlterConfigsResponseData, ListOffsetsRequestData, ListOffsetsResponseData,
            MetadataRequestData, MetadataResponseData,
        },
        private::Carrier,
    },
};

/// The per-unit results of one response; the error code decides whether to retry.
pub(super) type UnitResults = Vec<(Unit, ErrorCode, Write)>;

/// Stores one unit's result in the call's result.
pub(super) type Write = Box<dyn FnOnce(&mut AdminResult)>;

impl Admin {
    pub(super) fn on_response(
        &mut self,
        peer: Peer,
        requested: InFlightRequest,
        version: i16,
        frame: &Bytes,
    ) {
        let now = self.now;
        macro_rules! decode {
            ($request:ty, $read:expr) => {
                self.network
                    .decode::<$request>(now, peer, version, frame)
                    .map($read)
            };
        }
        let mut throttle_ms = 0;
        macro_rules! decode_throttled {
            ($request:ty, $read:expr) => {
                decode!($request, |response| {
                    throttle_ms = u64::try_from(response.throttle_time_ms).unwrap_or(0);
                    $read(response)
                })
            };
        }
        let unit_results: Option<UnitResults> = match requested.api {
            ApiKey::CreateTopics => decode_throttled!(CreateTopicsRequestData, created),
            ApiKey::DeleteTopics => decode_throttled!(DeleteTopicsRequestData, deleted),
            ApiKey::CreatePartitions => decode_throttled!(CreatePartitionsRequestData, grown),
            ApiKey::DescribeConfigs => decode!(DescribeConfigsRequestData, configs),
            ApiKey::IncrementalAlterConfigs => {
                decode!(IncrementalAlterConfigsRequestData, altered)
            }
            ApiKey::DeleteRecords => decode!(DeleteRecordsRequestData, records_deleted),
            ApiKey::ListOffsets => decode!(ListOffsetsRequestData, listed),
            ApiKey::DescribeCluster if self.wants_brokers(requested.call) => {
                decode!(DescribeClusterRequestData, |reply| describe::brokers(
                    reply, version
                ))
            }
            ApiKey::DescribeCluster => decode!(DescribeClusterRequestData, cluster),
            ApiKey::DescribeQuorum => decode!(DescribeQuorumRequestData, |response| {
                self.health = response.payload().unwrap_or_default();
                self.health.releases = response.payload();
                describe::quorum(response)
            }),
            ApiKey::Metadata => decode!(MetadataRequestData, metadata),
            _ => None,
        };
        match unit_results {
            Some(unit_results) => self.take(requested, unit_results, throttle_ms),
            None => self.on_lost(requested),
        }
    }

    fn take(&mut self, request: InFlightRequest, unit_results: UnitResults, throttle_ms: u64) {
        let Some(open) = self.calls.get_mut(&request.call) else {
            return;
        };
        let mut retry: BTreeSet<Unit> = request.units;
        // A hedged request to another broker may have completed first.
        retry.retain(|unit| open.in_flight.contains(unit) || open.left.contains(unit));
        let mut error = None;
        // The broker would read a retry only after the call has timed out, and might still apply it.
        let is_too_late = self.now.plus_millis(throttle_ms) >= open.deadline;
        for (unit, code, write) in unit_results {
            if !retry.contains(&unit) {
                continue;
            }
            if should_retry(request.api, code)
                && !(is_too_late && code == ErrorCode::ThrottlingQuotaExceeded)
            {
                error = Some(code);
                continue;
            }
            retry.remove(&unit);
            open.in_flight.remove(&unit);
            open.left.remove(&unit);
            write(&mut open.result);
        }
        if !retry.is_empty() {
            // Units missing from the response are still unresolved.
            open.last_error = Some(error.unwrap_or(ErrorCode::UnknownServerError).into());
            self.retry(request.call, retry);
        }
        self.conclude(request.call);
    }

    fn wants_brokers(&self, id: CallId) -> bool {
        let open = self.calls.get(&id);
        open.is_some_and(|open| open.call == AdminCall::DescribeBrokers)
    }

    fn conclude(&mut self, id: CallId) {
        let over = self
            .calls
            .get(&id)
            .is_some_and(|open| open.left.is_empty() && open.in_flight.is_empty());
        if over {
            self.finish(id, None);
        }
    }
}

/// Returns whether the error calls for a retry, later or on another broker.
fn should_retry(api: ApiKey, error: ErrorCode) -> bool {
    match api {
        ApiKey::ListOffsets | ApiKey::DeleteRecords => error.is_retriable(),
        // If the broker does not forward to the quorum leader, the client must find the leader.
        ApiKey::DescribeQuorum => error.is_retriable(),
        _ => matches!(
            error,
            ErrorCode::NotController
                | ErrorCode::ThrottlingQuotaExceeded
                | ErrorCode::CoordinatorLoadInProgress
        ),
    }
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap_or(ErrorCode::UnknownServerError)
}

fn created(response: CreateTopicsResponseData) -> UnitResults {
    let topics = response.topics.into_iter().map(|topic| {
        let name = TopicName::new(topic.name.as_str());
        let message = topic.error_message.as_ref().map(|text| text.as_str());
        let result = ApiError::of(topic.error_code, message).map(|()| CreatedTopic {
            id: Uuid::from(topic.topic_id),
            partitions: topic.num_partitions,
            replication_factor: topic.replication_factor,
        });
        unit_results(Unit::Topic(name.clone()), topic.error_code, |response| {
            if let AdminResult::Created(map) = response {
                map.insert(name, result);
            }
        })
    });
    topics.collect()
}

fn deleted(response: DeleteTopicsResponseData) -> UnitResults {
    let topics = response.responses.into_iter().filter_map(|topic| {
        let name = TopicName::new(topic.name?.as_str());
        let message = topic.error_message.as_ref().map(|text| text.as_str());
        let result = ApiError::of(topic.error_code, message);
        let unit = Unit::Topic(name.clone());
        Some(unit_results(unit, topic.error_code, |response| {
            if let AdminResult::Deleted(map) = response {
                map.insert(name, result);
            }
        }))
    });
    topics.collect()
}

fn grown(response: CreatePartitionsResponseData) -> UnitResults {
    let topics = response.results.into_iter().map(|topic| {
        let name = TopicName::new(topic.name.as_str());
        let message = topic.error_message.as_ref().map(|text| text.as_str());
        let result = ApiError::of(topic.error_code, message);
        unit_results(Unit::Topic(name.clone()), topic.error_code, |response| {
            if let AdminResult::Grown(map) = response {
                map.insert(name, result);
            }
        })
    });
    topics.collect()
}

fn configs(response: DescribeConfigsResponseData) -> UnitResults {
    let results = response.results.into_iter().filter_map(|result| {
        let resource = resource(result.resource_type, result.resource_name.as_str())?;
        let message = result.error_message.as_ref().map(|text| text.as_str());
        let entries = result.configs.into_iter().map(|entry| ConfigEntry {
            name: entry.name.to_string(),
            value: entry.value.map(|value| value.to_string()),
            source: entry.config_source,
            is_read_only: entry.read_only,
            is_sensitive: entry.is_sensitive,
        });
        let entries: Vec<_> = entries.collect();
        let described = ApiError::of(result.error_code, message).map(|()| entries);
        let unit = Unit::Resource(resource.clone());
        Some(unit_results(unit, result.error_code, |response| {
            if let AdminResult::Configs(map) = response {
                map.insert(resource, described);
            }
        }))
    });
    results.collect()
}

fn altered(response: IncrementalAlterConfigsResponseData) -> UnitResults {
    let results = response.responses.into_iter().filter_map(|result| {
        let resource = resource(result.resource_type, result.resource_name.as_str())?;
        let message = result.error_message.as_ref().map(|text| text.as_str());
        let altered = ApiError::of(result.error_code, message);
        let unit = Unit::Resource(resource.clone());
        Some(unit_results(unit, result.error_code, |response| {
            if let AdminResult::Altered(map) = response {
                map.insert(resource, altered);
            }
        }))
    });
    results.collect()
}

fn records_deleted(response: DeleteRecordsResponseData) -> UnitResults {
    let mut all = UnitResults::new();
    for topic in response.topics {
        let name = TopicName::new(topic.name.as_str());
        for row in topic.partitions {
            let partition = TopicPartition {
                topic: name.clone(),
                partition: row.partition_index,
            };
            let result = match code(row.error_code) {
                ErrorCode::None => Ok(row.low_watermark),
                error => Err(error),
            };
            let unit = Unit::Partition(partition.clone());
            all.push(unit_results(unit, row.error_code, move |response| {
                if let AdminResult::RecordsDeleted(map) = response {
                    map.insert(partition, result);
                }
            }));
        }
    }
    all
}

fn listed(response: ListOffsetsResponseData) -> UnitResults {
    let rows = offsets::results(response).into_iter();
    rows.map(|(partition, offset)| {
        let unit = Unit::Partition(partition.clone());
        unit_results(unit, offset.error.code(), move |response| {
            if let AdminResult::Offsets(map) = response {
                map.insert(partition, offset);
            }
        })
    })
    .collect()
}

fn cluster(response: DescribeClusterResponseData) -> UnitResults {
    let error = response.error_code;
    vec![unit_results(Unit::Whole, error, move |unit_results| {
        if let AdminResult::Cluster(cluster) = unit_results {
            cluster.cluster_id = Some(response.cluster_id.to_string());
            let brokers = response.brokers.iter().filter_map(|broker| {
                let port = u16::try_from(broker.port).ok()?;
                Some((
                    NodeId(broker.broker_id),
                    Address::new(broker.host.as_str(), port),
                ))
            });
            cluster.brokers = brokers.collect();
            let controller = NodeId(response.controller_id);
            cluster.controller = Some(controller).filter(|id| cluster.brokers.contains_key(id));
        }
    })]
}

fn metadata(response: MetadataResponseData) -> UnitResults {
    vec![unit_results(
        Unit::Whole,
        response.error_code,
        move |unit_results| {
            if let AdminResult::Cluster(cluster) = unit_results {
                cluster.update(response);
            }
        },
    )]
}

fn unit_results(
    unit: Unit,
    error: i16,
    write: impl FnOnce(&mut AdminResult) + 'static,
) -> (Unit, ErrorCode, Write) {
    (unit, code(error), Box::new(write))
}

fn resource(kind: i8, name: &str) -> Option<ConfigResource> {
    if kind == TOPIC_RESOURCE {
        return Some(ConfigResource::Topic(TopicName::new(name)));
    }
    if name.is_empty() {
        return Some(ConfigResource::BrokerDefaults);
    }
    Some(ConfigResource::Broker(NodeId(name.parse().ok()?)))
}
