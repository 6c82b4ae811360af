//! A ShareFetch or ShareAcknowledge in progress, and its response.

use std::collections::{BTreeMap, BTreeSet};

use super::{partition::Wait, search::Search, sessions::SessionKey};
use crate::{
    frontend::{Call, Services, TopicRef, quotas::Quota},
    ids::{NodeId, TopicIdPartition},
    protocol::{
        ErrorCode, KafkaString, ResponseBody,
        messages::{
            ShareAcknowledgeResponseData, ShareFetchResponseData,
            share_acknowledge_response as acknowledged, share_fetch_response as fetched,
        },
    },
    share::Acquired,
    storage::Part,
};

pub(super) type Failure = (ErrorCode, Option<&'static str>);

/// The records that a fetch has reserved in one share partition.
#[derive(Debug)]
pub(super) struct Delivery {
    /// The share partition.
    pub(super) id: u64,
    pub(super) records: Vec<Part>,
    pub(super) acquired: Vec<Acquired>,
    /// No write for it has failed.
    pub(super) is_confirmed: bool,
}

#[derive(Debug, Default)]
struct PartitionResult {
    error: Option<ErrorCode>,
    acknowledge_error: Option<Failure>,
    delivery: Option<Delivery>,
}

/// The partitions of a response.
#[derive(Debug, Default)]
pub(super) struct Results {
    partitions: BTreeMap<TopicIdPartition, PartitionResult>,
    /// The writes that it waits for.
    writes: usize,
}

impl Results {
    /// Adds a partition to the response.
    pub(super) fn name(&mut self, partition: TopicIdPartition) {
        self.partitions.entry(partition).or_default();
    }

    pub(super) fn error(&self, partition: TopicIdPartition) -> Option<ErrorCode> {
        self.partitions.get(&partition)?.error
    }

    pub(super) fn fail(&mut self, partition: TopicIdPartition, error: ErrorCode) {
        self.partitions.entry(partition).or_default().error = Some(error);
    }

    /// Takes the result of applying acknowledgements. After a success, [`Self::on_written`] follows.
    pub(super) fn acknowledge(&mut self, partition: TopicIdPartition, result: Result<(), Failure>) {
        let entry = self.partitions.entry(partition).or_default();
        entry.acknowledge_error = entry.acknowledge_error.or_else(|| result.err());
        self.writes += usize::from(result.is_ok());
    }

    /// Returns where records go that wait for one more write.
    pub(super) fn deliver(&mut self, partition: TopicIdPartition, id: u64) -> &mut Delivery {
        self.writes += 1;
        let new = || Delivery {
            id,
            records: Vec::new(),
            acquired: Vec::new(),
            is_confirmed: true,
        };
        self.partitions
            .entry(partition)
            .or_default()
            .delivery
            .get_or_insert_with(new)
    }

    pub(super) fn delivery(&mut self, partition: TopicIdPartition) -> Option<&mut Delivery> {
        self.partitions.get_mut(&partition)?.delivery.as_mut()
    }

    pub(super) fn on_written(
        &mut self,
        partition: TopicIdPartition,
        wait: Wait,
        result: Result<(), ErrorCode>,
    ) {
        self.writes -= 1;
        let entry = self
            .partitions
            .get_mut(&partition)
            .expect("the partition waits");
        match (wait, result, &mut entry.delivery) {
            (Wait::Acknowledgement, Err(error), _) => {
                _ = entry.acknowledge_error.get_or_insert((error, None))
            }
            (Wait::Delivery, Err(_), Some(delivery)) => delivery.is_confirmed = false,
            _ => {}
        }
    }

    /// Drops the deliveries that `persist` rejects.
    pub(super) fn retain_deliveries(&mut self, mut keep: impl FnMut(&Delivery) -> bool) {
        for result in self.partitions.values_mut() {
            result.delivery.take_if(|delivery| !keep(delivery));
        }
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        let deliveries = self.partitions.values().flat_map(|it| &it.delivery);
        deliveries.flat_map(|delivery| &delivery.records)
    }

    pub(super) fn record_bytes(&self) -> usize {
        self.parts().map(Part::len).sum()
    }

    pub(super) fn downloaded_bytes(&self) -> usize {
        self.parts()
            .filter_map(Part::bytes)
            .map(|it| it.len())
            .sum()
    }

    /// Takes the records of each partition that has any, in the order of the partitions.
    pub(super) fn take_records(&mut self) -> (Vec<TopicIdPartition>, Vec<Vec<Part>>) {
        let records = self.partitions.iter_mut().filter_map(|(name, result)| {
            Some((
                *name,
                std::mem::take(&mut result.delivery.as_mut()?.records),
            ))
        });
        records.unzip()
    }
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) call: Call,
    pub(super) is_fetch: bool,
    pub(super) session: SessionKey,
    /// `None` if the request has closed its session.
    pub(super) session_id: Option<u64>,
    pub(super) quota: Option<Quota>,
    pub(super) search: Option<Search>,
    pub(super) results: Results,
    /// Fails the whole request once its search is over.
    pub(super) failure: Option<Failure>,
}

pub(in crate::frontend) fn error_response(
    is_fetch: bool,
    (error, message): (ErrorCode, Option<KafkaString>),
) -> ResponseBody {
    if is_fetch {
        ShareFetchResponseData::default()
            .with_error_code(error.code())
            .with_error_message(message)
            .into()
    } else {
        ShareAcknowledgeResponseData::default()
            .with_error_code(error.code())
            .with_error_message(message)
            .into()
    }
}

/// Clients log this error without its cause, and retry.
const NO_STATE: &str = "The group has no state for this partition. Join the group, or set its start offset with AlterShareGroupOffsets.";

impl Request {
    pub(super) const fn is_complete(&self) -> bool {
        self.search.is_none() && self.results.writes == 0
    }

    /// Builds the response without its records.
    pub(super) fn into_response(
        self,
        services: &Services<'_>,
        listener: &str,
        lock_ms: i32,
        throttle_time_ms: i32,
    ) -> ResponseBody {
        if let Some((error, message)) = self.failure {
            return error_response(
                self.is_fetch,
                (error, message.map(KafkaString::from_static)),
            );
        }
        let mut leaders = BTreeSet::new();
        let mut topics: Vec<fetched::ShareFetchableTopicResponse> = Vec::new();
        for (
            TopicIdPartition {
                topic_id: topic,
                partition: index,
            },
            result,
        ) in self.results.partitions
        {
            let codes = [
                result.error,
                result.acknowledge_error.map(|(error, _)| error),
            ];
            let mut partition = partition_data(index, result);
            if codes.contains(&Some(ErrorCode::NotLeaderOrFollower)) {
                let (leader, epoch) = services
                    .leader(&TopicRef::Id(topic), index)
                    .map_or((-1, -1), |(id, epoch)| (id.0, epoch.0));
                (
                    partition.current_leader.leader_id,
                    partition.current_leader.leader_epoch,
                ) = (leader, epoch);
                leaders.insert(NodeId(leader));
            }
            if topics
                .last()
                .is_none_or(|last| last.topic_id != topic.into())
            {
                topics.push(
                    fetched::ShareFetchableTopicResponse::default().with_topic_id(topic.into()),
                );
            }
            topics
                .last_mut()
                .expect("it was pushed")
                .partitions
                .push(partition);
        }
        let endpoints = services
            .endpoints(listener, &leaders)
            .into_iter()
            .map(|it| fetched::NodeEndpoint {
                node_id: it.node_id,
                host: it.host,
                port: it.port,
                rack: it.rack,
                ..Default::default()
            });
        let response = ShareFetchResponseData {
            throttle_time_ms,
            acquisition_lock_timeout_ms: lock_ms,
            responses: topics,
            node_endpoints: endpoints.collect(),
            ..Default::default()
        };
        if self.is_fetch {
            response.into()
        } else {
            acknowledge_response(response).into()
        }
    }
}

fn partition_data(partition_index: i32, result: PartitionResult) -> fetched::PartitionData {
    // Clients ignore the records of a partition with an error, which would leave them locked.
    let error = result
        .error
        .filter(|_| result.delivery.is_none())
        .unwrap_or(ErrorCode::None);
    let (acknowledge_error, acknowledge_message) =
        result.acknowledge_error.unwrap_or((ErrorCode::None, None));
    let acquired = result.delivery.map(|it| it.acquired).unwrap_or_default();
    let acquired = acquired
        .into_iter()
        .map(|(offsets, delivery_count)| fetched::AcquiredRecords {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            delivery_count,
            ..Default::default()
        });
    fetched::PartitionData {
        partition_index,
        error_code: error.code(),
        error_message: (error == ErrorCode::UnknownServerError)
            .then(|| KafkaString::from_static(NO_STATE)),
        acknowledge_error_code: acknowledge_error.code(),
        acknowledge_error_message: acknowledge_message.map(KafkaString::from_static),
        acquired_records: acquired.collect(),
        ..Default::default()
    }
}

/// A ShareAcknowledge response is a ShareFetch response without the records.
fn acknowledge_response(response: ShareFetchResponseData) -> ShareAcknowledgeResponseData {
    let partition = |it: fetched::PartitionData| acknowledged::PartitionData {
        partition_index: it.partition_index,
        error_code: it.acknowledge_error_code,
        error_message: it.acknowledge_error_message,
        current_leader: acknowledged::LeaderIdAndEpoch::default()
            .with_leader_id(it.current_leader.leader_id)
            .with_leader_epoch(it.current_leader.leader_epoch),
        ..Default::default()
    };
    let topics =
        response
            .responses
            .into_iter()
            .map(|topic| acknowledged::ShareAcknowledgeTopicResponse {
                topic_id: topic.topic_id,
                partitions: topic.partitions.into_iter().map(partition).collect(),
                ..Default::default()
            });
    let endpoints = response
        .node_endpoints
        .into_iter()
        .map(|it| acknowledged::NodeEndpoint {
            node_id: it.node_id,
            host: it.host,
            port: it.port,
            rack: it.rack,
            ..Default::default()
        });
    ShareAcknowledgeResponseData {
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: topics.collect(),
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}
