//! DescribeQuorum and DescribeCluster: quorum status and registered brokers.

use super::{AdminResult, ApiError, Unit, responses::UnitResults};
use crate::{
    client::Address,
    ids::{Epoch, NodeId, Offset, Uuid},
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            DescribeClusterRequestData, DescribeClusterResponseData, DescribeQuorumRequestData,
            DescribeQuorumResponseData,
            quorum::{
                describe_quorum_request as wire_request, describe_quorum_response as wire_response,
            },
        },
        private::{Carrier, ReleaseQuery},
    },
    time::Timestamp,
};

const METADATA_TOPIC: &str = "__cluster_metadata";

/// The controller quorum, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The quorum leader.
    pub leader: NodeId,
    /// The leader's epoch.
    pub leader_epoch: Epoch,
    /// One past the last offset of the metadata log that is committed.
    pub high_watermark: Offset,
    /// The voters' replication state.
    pub voters: Vec<QuorumReplica>,
    /// The observers' replication state.
    pub observers: Vec<QuorumReplica>,
}

/// The replication state of one replica of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node id.
    pub id: NodeId,
    /// The directory id; zero if the response omits it.
    pub directory: Uuid,
    /// The log end offset; -1 if the leader does not know it.
    pub log_end: Offset,
    /// When it last fetched from the leader.
    pub last_fetch: Option<Timestamp>,
    /// When it was last caught up with the leader.
    pub last_caught_up: Option<Timestamp>,
}

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerStatus {
    /// The broker id.
    pub id: NodeId,
    /// The advertised address.
    pub address: Address,
    /// Its `broker.rack`, if set.
    pub rack: Option<String>,
    /// Whether the controller has fenced it: it missed heartbeats or is not ready.
    pub is_fenced: bool,
}

/// The registered brokers, including fenced ones if the API version supports that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokersStatus {
    /// The cluster's id.
    pub cluster_id: String,
    /// The brokers, by id.
    pub brokers: Vec<BrokerStatus>,
    /// Whether the list includes fenced brokers (Kafka 4.0 and later).
    pub lists_fenced: bool,
}

/// The first version of DescribeCluster that can list fenced brokers.
const FENCED_FROM: i16 = 2;

pub(super) fn brokers_request(version: i16) -> DescribeClusterRequestData {
    DescribeClusterRequestData {
        // Brokers, not controllers.
        endpoint_type: 1,
        include_fenced_brokers: version >= FENCED_FROM,
        ..Default::default()
    }
}

pub(super) fn brokers(response: DescribeClusterResponseData, version: i16) -> UnitResults {
    let error = response.error_code;
    let message = response.error_message.as_ref().map(|text| text.as_str());
    let checked = ApiError::of(error, message);
    let status = checked.map(|()| {
        let brokers = response.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some(BrokerStatus {
                id: NodeId(broker.broker_id),
                address: Address::new(broker.host.as_str(), port),
                rack: broker.rack.as_ref().map(ToString::to_string),
                is_fenced: broker.is_fenced,
            })
        });
        let mut brokers: Vec<_> = brokers.collect();
        brokers.sort_by_key(|broker| broker.id);
        BrokersStatus {
            cluster_id: response.cluster_id.to_string(),
            brokers,
            lists_fenced: version >= FENCED_FROM,
        }
    });
    let write = |response: &mut AdminResult| *response = AdminResult::Brokers(Some(status));
    vec![(Unit::Whole, code(error), Box::new(write))]
}

pub(super) fn quorum_request() -> DescribeQuorumRequestData {
    let partition = wire_request::PartitionData::default().with_partition_index(0);
    let topic = wire_request::TopicData::default()
        .with_topic_name(KafkaString::from(METADATA_TOPIC.to_owned()))
        .with_partitions(vec![partition]);
    let mut request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
    request.set_payload(&ReleaseQuery);
    request
}

pub(super) fn quorum(response: DescribeQuorumResponseData) -> UnitResults {
    let message = |text: &Option<KafkaString>| text.as_ref().map(ToString::to_string);
    let partition = response
        .topics
        .first()
        .and_then(|topic| topic.partitions.first());
    let (error, error_message) = match partition {
        Some(partition) if response.error_code == 0 => {
            (partition.error_code, message(&partition.error_message))
        }
        None if response.error_code == 0 => (ErrorCode::UnknownServerError.code(), None),
        _ => (response.error_code, message(&response.error_message)),
    };
    let described = match (ApiError::of(error, error_message.as_deref()), partition) {
        (Ok(()), Some(partition)) => Ok(status(partition)),
        (Err(rejection), _) => Err(rejection),
        // Without a partition there is an error, so this is never seen.
        (Ok(()), None) => return Vec::new(),
    };
    let write = |response: &mut AdminResult| *response = AdminResult::Quorum(Some(described));
    vec![(Unit::Whole, code(error), Box::new(write))]
}

fn status(partition: &wire_response::PartitionData) -> QuorumStatus {
    let replicas = |states: &[wire_response::ReplicaState]| states.iter().map(replica).collect();
    QuorumStatus {
        leader: NodeId(partition.leader_id),
        leader_epoch: Epoch(partition.leader_epoch),
        high_watermark: partition.high_watermark,
        voters: replicas(&partition.current_voters),
        observers: replicas(&partition.observers),
    }
}

fn replica(state: &wire_response::ReplicaState) -> QuorumReplica {
    let time = |millis: i64| (millis >= 0).then(|| Timestamp::from_millis(millis));
    QuorumReplica {
        id: NodeId(state.replica_id),
        directory: Uuid::from(state.replica_directory_id),
        log_end: state.log_end_offset,
        last_fetch: time(state.last_fetch_timestamp),
        last_caught_up: time(state.last_caught_up_timestamp),
    }
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap_or(ErrorCode::UnknownServerError)
}
