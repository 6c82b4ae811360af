//! Fails requests between nodes. Each API gets the same share, so that a rare request fails as surely as a Fetch.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::{
    broker::Call,
    ids::ConnectionId,
    protocol::{
        ApiKey, DecodeLimits, ErrorCode, FRAME_PREFIX_BYTES, Listener, RequestBody, ResponseBody,
        decode_request, encode_request, encode_response,
        messages::{
            self as m,
            write_txn_markers_response::{
                WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
                WritableTxnMarkerTopicResult,
            },
        },
    },
};

use super::{Cluster, ClusterEvent, inject::Effect};
use crate::{network::LinkId, plan::REQUEST_FAILURE, time::SimTime, trace::What};

/// How many requests of one API a fault hits at most.
const FAILURES_MAX: u8 = 3;
const ERRORS: [ErrorCode; 2] = [ErrorCode::RequestTimedOut, ErrorCode::NotController];

#[derive(Debug, Default)]
pub(super) struct RequestFaults {
    /// By sender: when its fault ends, and the failures of each API so far.
    armed: BTreeMap<usize, (SimTime, BTreeMap<i16, u8>)>,
    /// By link and correlation id, the responses that are lost (`None`) or replaced.
    doomed: BTreeMap<(LinkId, i32), Option<Bytes>>,
    pub(super) late: super::late_requests::LateRequests,
}

impl RequestFaults {
    /// Returns a response as its receiver gets it; `None` if the connection breaks first.
    fn intercept_response(&mut self, link: LinkId, frame: Bytes) -> Option<Bytes> {
        let id = frame.first_chunk().copied().map_or(-1, i32::from_be_bytes);
        let doomed = self.doomed.remove(&(link, id));
        doomed.unwrap_or(Some(frame))
    }

    pub(super) fn heal(&mut self) {
        *self = Self::default();
    }
}

impl Cluster {
    pub(super) fn fail_requests(&mut self, node: usize, for_ms: u64) -> Effect {
        let until = self.now().plus_millis(for_ms);
        let armed = (until, BTreeMap::new());
        self.request_faults.armed.insert(node, armed);
        Effect::Later
    }

    /// Decides the fate of a request that `node` is about to send; returns what is sent, or `None` if the connection breaks first.
    pub(super) fn intercept_request(
        &mut self,
        node: usize,
        link: LinkId,
        frame: Bytes,
    ) -> Option<Bytes> {
        let now = self.now();
        let armed = self.request_faults.armed.get_mut(&node);
        let Some((until, failures)) = armed.filter(|(until, _)| now < *until) else {
            return Some(frame);
        };
        let Some(&[k0, k1, v0, v1, c0, c1, c2, c3]) = frame[FRAME_PREFIX_BYTES..].first_chunk()
        else {
            return Some(frame);
        };
        let (key, until) = (i16::from_be_bytes([k0, k1]), *until);
        let count = failures.entry(key).or_default();
        let api = ApiKey::from_i16(key).filter(|_| *count < FAILURES_MAX);
        let Some(api) = api.filter(|_| self.chance.one_in(2)) else {
            return Some(frame);
        };
        *count += 1;
        self.tally.fault(REQUEST_FAILURE).effective += 1;
        let id = i32::from_be_bytes([c0, c1, c2, c3]);
        let error = *self.chance.pick(&ERRORS);
        let (fate, sent) = match (self.chance.below(6), error_response(api, &frame, error)) {
            (draw @ 0..=2, Some(body)) => {
                let response = Some(encoded(i16::from_be_bytes([v0, v1]), id, body));
                self.request_faults.doomed.insert((link, id), response);
                if draw == 0 {
                    ("gets an error after it took effect", Some(frame))
                } else {
                    // A request without effect keeps the responses on this connection in order.
                    let idle = encode_request(0, id, "", &m::ApiVersionsRequestData::default());
                    ("gets an error and has no effect", idle.ok())
                }
            }
            (0 | 3, _) => {
                self.request_faults.doomed.insert((link, id), None);
                ("loses its response", Some(frame))
            }
            (1 | 4, _) => {
                let late = now.plus_millis(self.chance.magnitude(10..=10_000));
                self.network.stall_link(link, late.min(until));
                self.engine
                    .schedule(late.min(until), ClusterEvent::NetworkHealed);
                ("is delayed", Some(frame))
            }
            _ => ("is lost", None),
        };
        let (name, id) = (api.spec().name, self.hosts[node].seat.id);
        self.trace_line(|| What::Fault(format!("a {name} request of broker {id} {fate}")));
        sent
    }

    /// Closes a connection that a node has dialled. The node learns of it after its current step.
    pub(super) fn break_connection(&mut self, node: usize, connection: ConnectionId) {
        self.hang_up(node, connection);
        let incarnation = self.hosts[node].incarnation;
        let closed = ClusterEvent::Unreachable {
            node,
            incarnation,
            connection,
        };
        self.engine.schedule_in(0, closed);
    }

    pub(super) fn deliver_response(&mut self, node: usize, link: LinkId, bytes: Bytes) {
        let connection = self.links_of_nodes[&link];
        match self.request_faults.intercept_response(link, bytes) {
            Some(bytes) => self.feed(node, Call::Frame { connection, bytes }),
            None => self.break_connection(node, connection),
        }
    }
}

fn encoded(version: i16, id: i32, body: ResponseBody) -> Bytes {
    let frame = encode_response(version, id, body).expect("the sender knows this version");
    frame.slice(FRAME_PREFIX_BYTES..)
}

/// The response of a node that lost its leadership, or timed out, before the request's records were committed.
fn error_response(api: ApiKey, frame: &Bytes, error: ErrorCode) -> Option<ResponseBody> {
    macro_rules! failed {
        ($response:ident) => {
            Some(m::$response::default().with_error_code(error.code()).into())
        };
    }
    match api {
        ApiKey::AlterPartition => failed!(AlterPartitionResponseData),
        ApiKey::AllocateProducerIds => failed!(AllocateProducerIdsResponseData),
        ApiKey::AssignReplicasToDirs => failed!(AssignReplicasToDirsResponseData),
        ApiKey::BrokerHeartbeat => failed!(BrokerHeartbeatResponseData),
        ApiKey::BrokerRegistration => failed!(BrokerRegistrationResponseData),
        ApiKey::WriteTxnMarkers => timed_out_markers(frame),
        _ => None,
    }
}

fn timed_out_markers(frame: &Bytes) -> Option<ResponseBody> {
    let limits = DecodeLimits::new(Listener::Broker);
    let request = decode_request(&frame.slice(FRAME_PREFIX_BYTES..), &limits).ok()?;
    let RequestBody::WriteTxnMarkers(request) = request.body else {
        return None;
    };
    let partition = |index: &i32| {
        WritableTxnMarkerPartitionResult::default()
            .with_partition_index(*index)
            .with_error_code(ErrorCode::RequestTimedOut.code())
    };
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(topic.partition_indexes.iter().map(partition).collect())
        });
        WritableTxnMarkerResult::default()
            .with_producer_id(marker.producer_id)
            .with_topics(topics.collect())
    });
    let response = m::WriteTxnMarkersResponseData::default().with_markers(markers.collect());
    Some(response.into())
}
