//! Connections to other brokers for the requests of coordinators.

use bytes::Bytes;

use crate::{
    client::Address,
    coordinator::{self, BrokerCall},
    ids::NodeId,
    peer::{Call, CallId, Lane, PeerConfig, Peers},
    protocol::{
        ClientRequest, ErrorCode, ProducePartitionResponse, ProduceRequest, ProduceResponse,
        ProduceTopicResponse, RequestBody, ResponseBody, decode_body, encode_body,
        messages::produce_request::{PartitionProduceData, ProduceRequestData, TopicProduceData},
        private::{CoordinatorClientId, Hop},
    },
    registry::carried,
    sorted::SortedMap,
    time::Instant,
};

/// A verification may wait for a marker, so they need separate connections. These lanes only lend their settings.
const VERIFICATIONS: Lane = Lane::Clients;
const MARKERS: Lane = Lane::Controller;
const SHARE_STATE: Lane = Lane::Replication;
const SCHEMAS: Lane = Lane::Quorum;
/// A slow dead-letter topic must not hold up share state or transactions.
const DEAD_LETTERS: Lane = SCHEMAS;
const CLUSTER_LINKS: Lane = SCHEMAS;
/// Keeps the connection ids apart from those of the broker's other outbound connections.
const FIRST_CONNECTION: u64 = 1 << 40;
/// Longer than the other broker waits for replication.
const TIMEOUT_MS: u64 = 7_000;
const RESPONSE_BYTES_MAX: usize = 16 << 20;

type Decoder = fn(i16, Bytes) -> Option<ResponseBody>;

#[derive(Debug)]
pub(super) struct CoordinatorCalls {
    pub(super) peers: Peers,
    calls: SortedMap<CallId, (coordinator::CallId, i16, Decoder)>,
    last_id: u64,
}

impl CoordinatorCalls {
    pub(super) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            peers: Peers::new(
                PeerConfig::new(&CoordinatorClientId(node).encode()),
                seed,
                FIRST_CONNECTION,
            ),
            calls: SortedMap::new(),
            last_id: 0,
        }
    }

    pub(super) fn call(&mut self, now: Instant, address: Option<Address>, call: &BrokerCall) {
        let version = call.version;
        let (lane, (body, decoder)) = match &call.request {
            RequestBody::AddPartitionsToTxn(request) => (VERIFICATIONS, encode(version, request)),
            RequestBody::WriteTxnMarkers(request) => (MARKERS, encode(version, request)),
            RequestBody::ListOffsets(request) => (SHARE_STATE, encode(version, request)),
            RequestBody::InitializeShareGroupState(request) => {
                (SHARE_STATE, encode(version, request))
            }
            RequestBody::ReadShareGroupState(request) => {
                let lane = match carried(&call.request) {
                    None => SHARE_STATE,
                    // It never waits for a commit, and must not queue behind the commands that do.
                    Some((Hop::Peek, _)) => VERIFICATIONS,
                    Some(_) => SCHEMAS,
                };
                (lane, encode(version, request))
            }
            RequestBody::WriteShareGroupState(request) => (SHARE_STATE, encode(version, request)),
            RequestBody::DeleteShareGroupState(request) => (SHARE_STATE, encode(version, request)),
            RequestBody::ReadShareGroupStateSummary(request) => {
                (SHARE_STATE, encode(version, request))
            }
            RequestBody::Produce(request) => (DEAD_LETTERS, encode_produce(version, request)),
            RequestBody::OffsetCommit(request) => (CLUSTER_LINKS, encode(version, request)),
            RequestBody::ListGroups(request) => (CLUSTER_LINKS, encode(version, request)),
            RequestBody::ListPartitionReassignments(request) => {
                (CLUSTER_LINKS, encode(version, request))
            }
            other => unreachable!("{:?} is only called locally", other.api()),
        };
        // Without an address the call fails at once.
        self.peers
            .set_address(now, call.node, lane, address.filter(|_| body.is_some()));
        let request = Call {
            api_key: call.request.api().key(),
            version,
            body: body.unwrap_or_default(),
            timeout_ms: TIMEOUT_MS,
            answer_bytes_max: RESPONSE_BYTES_MAX,
        };
        self.last_id += 1;
        let id = CallId(self.last_id);
        self.calls.insert(id, (call.id, version, decoder));
        self.peers.call(now, call.node, lane, id, request);
    }

    pub(super) fn poll_response(&mut self) -> Option<(coordinator::CallId, Option<ResponseBody>)> {
        let response = self.peers.poll_answer()?;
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
