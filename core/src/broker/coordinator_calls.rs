//! Connections to other brokers for the requests of coordinators.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    client::Address,
    coordinator::{self, BrokerCall},
    id_ranges::COORDINATOR_CONNECTIONS,
    ids::NodeId,
    peer::{Call, CallId, LaneConfig, Peers},
    protocol::{
        ClientRequest, ErrorCode, ProducePartitionResponse, ProduceRequest, ProduceResponse,
        ProduceTopicResponse, RequestBody, ResponseBody, decode_body, encode_body,
        messages::produce_request::{PartitionProduceData, ProduceRequestData, TopicProduceData},
        private::{CoordinatorClientId, Hop},
    },
    registry::carried,
    time::Instant,
};

/// Longer than the other broker waits for replication.
const TIMEOUT_MS: u64 = 7_000;
const RESPONSE_BYTES_MAX: usize = 16 << 20;

type Decoder = fn(i16, Bytes) -> Option<ResponseBody>;

/// The connections to one broker. It responds in order, so requests that may wait for each other need different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CoordinatorLane {
    /// Schema commands, dead letters and cluster links, which must not hold up share state or transactions.
    Background,
    ShareState,
    Markers,
    /// A verification may wait for a marker.
    Verifications,
}

impl CoordinatorLane {
    fn all() -> Vec<(Self, LaneConfig)> {
        let background = LaneConfig {
            backoff_ms: 20,
            backoff_max_ms: 200,
            setup_timeout_ms: 2_000,
            ..LaneConfig::DEFAULT
        };
        // Each call has its own limit.
        let share_state = LaneConfig {
            response_bytes_max: i32::MAX as usize,
            ..LaneConfig::DEFAULT
        };
        // Every transactional producer may need one at the same time.
        let verifications = LaneConfig {
            waiting_max: 1_000,
            ..LaneConfig::DEFAULT
        };
        vec![
            (Self::Background, background),
            (Self::ShareState, share_state),
            (Self::Markers, LaneConfig::DEFAULT),
            (Self::Verifications, verifications),
        ]
    }

    fn of(request: &RequestBody) -> Self {
        match request {
            RequestBody::AddPartitionsToTxn(_) => Self::Verifications,
            RequestBody::WriteTxnMarkers(_) => Self::Markers,
            RequestBody::ReadShareGroupState(_) => match carried(request) {
                None => Self::ShareState,
                // It never waits for a commit, and must not queue behind the schema commands that do.
                Some((Hop::Peek, _)) => Self::Verifications,
                Some(_) => Self::Background,
            },
            RequestBody::ListOffsets(_)
            | RequestBody::InitializeShareGroupState(_)
            | RequestBody::WriteShareGroupState(_)
            | RequestBody::DeleteShareGroupState(_)
            | RequestBody::ReadShareGroupStateSummary(_) => Self::ShareState,
            _ => Self::Background,
        }
    }
}

#[derive(Debug)]
pub(super) struct CoordinatorCalls {
    pub(super) peers: Peers<CoordinatorLane>,
    calls: BTreeMap<CallId, (coordinator::CallId, i16, Decoder)>,
    last_id: u64,
}

impl CoordinatorCalls {
    pub(super) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            peers: Peers::with_lanes(
                CoordinatorClientId(node).encode(),
                CoordinatorLane::all(),
                seed,
                COORDINATOR_CONNECTIONS,
            ),
            calls: BTreeMap::new(),
            last_id: 0,
        }
    }

    pub(super) fn call(&mut self, now: Instant, address: Option<Address>, call: &BrokerCall) {
        let version = call.version;
        let (body, decoder) = match &call.request {
            RequestBody::AddPartitionsToTxn(request) => encode(version, request),
            RequestBody::WriteTxnMarkers(request) => encode(version, request),
            RequestBody::ListOffsets(request) => encode(version, request),
            RequestBody::InitializeShareGroupState(request) => encode(version, request),
            RequestBody::ReadShareGroupState(request) => encode(version, request),
            RequestBody::WriteShareGroupState(request) => encode(version, request),
            RequestBody::DeleteShareGroupState(request) => encode(version, request),
            RequestBody::ReadShareGroupStateSummary(request) => encode(version, request),
            RequestBody::OffsetCommit(request) => encode(version, request),
            RequestBody::ListGroups(request) => encode(version, request),
            RequestBody::ListPartitionReassignments(request) => encode(version, request),
            RequestBody::Produce(request) => encode_produce(version, request),
            other => unreachable!("{:?} is only called locally", other.api()),
        };

        // Without an address the call fails at once.
        let lane = CoordinatorLane::of(&call.request);
        self.peers
            .set_address(now, call.node, lane, address.filter(|_| body.is_some()));

        let request = Call {
            api_key: call.request.api().key(),
            version,
            body: body.unwrap_or_default(),
            timeout_ms: TIMEOUT_MS,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        self.last_id += 1;
        let id = CallId(self.last_id);
        self.calls.insert(id, (call.id, version, decoder));
        self.peers.call(now, call.node, lane, id, request);
    }

    pub(super) fn poll_response(&mut self) -> Option<(coordinator::CallId, Option<ResponseBody>)> {
        let response = self.peers.poll_result()?;
        let (id, version, decode) = self
            .calls
            .remove(&response.id)
            .expect("one response per call");
        Some((
            id,
            response.outcome.ok().and_then(|body| decode(version, body)),
        ))
    }
}

fn encode<R: ClientRequest<Response: Into<ResponseBody>>>(
    version: i16,
    request: &R,
) -> (Option<Bytes>, Decoder) {
    let decode: Decoder = |version, body| decode_body::<R>(version, body).ok().map(Into::into);
    (encode_body(version, request).ok(), decode)
}

/// The broker's own Produce types have no client-side codec.
fn encode_produce(version: i16, request: &ProduceRequest) -> (Option<Bytes>, Decoder) {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            PartitionProduceData::default()
                .with_index(it.index)
                .with_records(it.records.clone())
        });
        TopicProduceData::default()
            .with_topic_id(topic.topic_id)
            .with_partition_data(partitions.collect())
    });
    let request = ProduceRequestData {
        acks: request.acks,
        timeout_ms: request.timeout_ms,
        topic_data: topics.collect(),
        ..Default::default()
    };
    (encode_body(version, &request).ok(), decode_produce)
}

/// Keeps only the errors.
fn decode_produce(version: i16, body: Bytes) -> Option<ResponseBody> {
    let response = decode_body::<ProduceRequestData>(version, body).ok()?;
    let topics = response.responses.into_iter().map(|topic| {
        let partitions = topic
            .partition_responses
            .into_iter()
            .map(|it| ProducePartitionResponse {
                index: it.index,
                error_code: ErrorCode::from_code(it.error_code)
                    .unwrap_or(ErrorCode::UnknownServerError),
                error_message: it.error_message,
                ..Default::default()
            });
        ProduceTopicResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect::<Vec<_>>().into(),
        }
    });
    Some(ResponseBody::Produce(ProduceResponse {
        topics: topics.collect::<Vec<_>>().into(),
        ..Default::default()
    }))
}
