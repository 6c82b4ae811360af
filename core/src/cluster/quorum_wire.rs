//! Encodes Raft requests and decodes their responses.

use bytes::Bytes;

use crate::{
    client::Address,
    controller::records::METADATA_VERSION_MAX,
    protocol::{
        ApiKey, ClientRequest, EncodeError, ResponseError, decode_body, encode_body,
        messages::{
            BeginQuorumEpochRequestData, EndQuorumEpochRequestData, FetchRequestData,
            FetchSnapshotRequestData, VoteRequestData,
        },
        private::{Carrier, ClockReading, LeaderTime, NodeReport, Release},
    },
    raft::{PeerReply, PeerRequest, wire},
};

/// The kind of a sent request, which is needed to decode its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RaftApi {
    Vote,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch,
    FetchSnapshot,
}

/// Why a response could not be decoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeFault {
    #[error(transparent)]
    Response(#[from] ResponseError),
    #[error(transparent)]
    Wire(#[from] wire::WireFault),
}

/// An encoded request: kind, API, version and body.
pub(super) type EncodedRequest = (RaftApi, ApiKey, i16, Bytes);

fn write<R: ClientRequest>(
    kind: RaftApi,
    version: i16,
    request: &R,
) -> Result<EncodedRequest, EncodeError> {
    Ok((kind, R::API, version, encode_body(version, request)?))
}

pub(super) fn encode(
    request: &PeerRequest,
    clock: Option<ClockReading>,
) -> Result<EncodedRequest, EncodeError> {
    match request {
        PeerRequest::Vote(request) => {
            write(RaftApi::Vote, wire::VOTE, &wire::vote_request(request))
        }
        PeerRequest::BeginQuorumEpoch(request) => write(
            RaftApi::BeginQuorumEpoch,
            wire::BEGIN_QUORUM_EPOCH,
            &wire::begin_request(request),
        ),
        PeerRequest::EndQuorumEpoch(request) => write(
            RaftApi::EndQuorumEpoch,
            wire::END_QUORUM_EPOCH,
            &wire::end_request(request),
        ),
        PeerRequest::Fetch(request) => {
            let release = Some(Release::own(METADATA_VERSION_MAX));
            let mut request = wire::fetch_request(request);
            NodeReport { clock, release }.write(&mut request);
            write(RaftApi::Fetch, wire::FETCH, &request)
        }
        PeerRequest::FetchSnapshot(request) => write(
            RaftApi::FetchSnapshot,
            wire::FETCH_SNAPSHOT,
            &wire::fetch_snapshot_request(request),
        ),
    }
}

/// Decodes a response, with the leader's address and time if it has them.
pub(super) fn decode(
    kind: RaftApi,
    body: Bytes,
) -> Result<(PeerReply, Option<Address>, Option<LeaderTime>), DecodeFault> {
    macro_rules! read {
        ($request:ty, $version:ident, $read:ident) => {
            read!($request, $version, $read, |_| None)
        };
        ($request:ty, $version:ident, $read:ident, $time:expr) => {{
            let response = decode_body::<$request>(wire::$version, body)?;
            let leader = response.node_endpoints.first();
            let address = leader.and_then(|at| address(at.host.as_str(), at.port));
            (wire::$read(&response)?, address, $time(&response))
        }};
    }
    Ok(match kind {
        RaftApi::Vote => read!(VoteRequestData, VOTE, read_vote_response),
        RaftApi::BeginQuorumEpoch => read!(
            BeginQuorumEpochRequestData,
            BEGIN_QUORUM_EPOCH,
            read_begin_response
        ),
        RaftApi::EndQuorumEpoch => read!(
            EndQuorumEpochRequestData,
            END_QUORUM_EPOCH,
            read_end_response
        ),
        RaftApi::Fetch => read!(
            FetchRequestData,
            FETCH,
            read_fetch_response,
            Carrier::payload
        ),
        RaftApi::FetchSnapshot => read!(
            FetchSnapshotRequestData,
            FETCH_SNAPSHOT,
            read_fetch_snapshot_response
        ),
    })
}

fn address(host: &str, port: impl TryInto<u16>) -> Option<Address> {
    Some(Address::new(host, port.try_into().ok()?))
}
