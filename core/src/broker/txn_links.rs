//! Connections to other brokers for verifications and markers.

use std::collections::BTreeMap;

use crate::{
    client::Address,
    coordinator::BrokerCall,
    ids::NodeId,
    peer::{Call, CallId, Lane, PeerConfig, Peers},
    protocol::{
        RequestBody, ResponseBody, decode_body, encode_body,
        messages::{AddPartitionsToTxnRequestData, WriteTxnMarkersRequestData},
    },
    time::Instant,
};

/// A verification may wait for a marker, so they need separate connections. These lanes only lend their settings.
const VERIFICATIONS: Lane = Lane::Clients;
const MARKERS: Lane = Lane::Controller;
/// Keeps the connection ids apart from those of the broker's other links.
const FIRST_CONNECTION: u64 = 1 << 40;
/// Longer than the other broker waits for replication.
const TIMEOUT_MS: u64 = 7_000;
const RESPONSE_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct TxnLinks {
    pub(super) peers: Peers,
    calls: BTreeMap<CallId, (Lane, i16)>,
}

impl TxnLinks {
    pub(super) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            peers: Peers::new(
                PeerConfig::new(&format!("broker-{node}-txn")),
                seed,
                FIRST_CONNECTION,
            ),
            calls: BTreeMap::new(),
        }
    }

    pub(super) fn call(&mut self, now: Instant, address: Option<Address>, call: &BrokerCall) {
        let (id, version) = (CallId(call.id), call.version);
        let (lane, body) = match &call.request {
            RequestBody::AddPartitionsToTxn(request) => {
                (VERIFICATIONS, encode_body(version, request))
            }
            RequestBody::WriteTxnMarkers(request) => (MARKERS, encode_body(version, request)),
            other => unreachable!("{:?} is only called locally", other.api()),
        };
        // Without an address the call fails at once.
        self.peers
            .set_address(now, call.node, lane, address.filter(|_| body.is_ok()));
        let request = Call {
            api_key: call.request.api().key(),
            version,
            body: body.unwrap_or_default(),
            timeout_ms: TIMEOUT_MS,
            answer_bytes_max: RESPONSE_BYTES_MAX,
        };
        self.calls.insert(id, (lane, version));
        self.peers.call(now, call.node, lane, id, request);
    }

    pub(super) fn poll_response(&mut self) -> Option<(u64, Option<ResponseBody>)> {
        let answer = self.peers.poll_answer()?;
        let (lane, version) = self
            .calls
            .remove(&answer.id)
            .expect("one response per call");
        let response = answer.outcome.ok().and_then(|body| match lane {
            MARKERS => decode_body::<WriteTxnMarkersRequestData>(version, body)
                .ok()
                .map(Into::into),
            _ => decode_body::<AddPartitionsToTxnRequestData>(version, body)
                .ok()
                .map(Into::into),
        });
        Some((answer.id.0, response))
    }
}
