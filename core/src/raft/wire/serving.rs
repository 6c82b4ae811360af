//! Decodes peers' requests, and encodes each response in its request's version.

use crate::{
    protocol::{
        ApiKey, EncodeError, ErrorCode, FetchFrame, FramePart, RequestBody, encode_response,
        fetch_response::encode_with_time,
        private::{LeaderTime, MajorityTime, NodeReport},
    },
    raft::{
        messages::{FetchLogReply, PeerReply, PeerRequest, ReplyBody, SnapshotPiece},
        snapshot::SnapshotId,
        voters::Endpoint,
    },
    storage::{Frame, Part},
};

use super::{
    WireFault, begin_response, end_response, fetch_response, fetch_snapshot_response,
    read_begin_request, read_end_request, read_fetch_request, read_fetch_snapshot_request,
    read_vote_request, vote_response,
};

/// The parts of a peer's request that are needed to encode the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerCall {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    pub(crate) report: NodeReport,
}

impl PeerCall {
    /// Decodes a request from a controller listener; `None` if it is not a Raft request.
    ///
    /// A Fetch there is always for the metadata log. Respond to an invalid request with [`Self::reject`].
    #[must_use]
    pub(crate) fn read(
        version: i16,
        correlation_id: i32,
        body: &RequestBody,
    ) -> Option<(Self, Result<PeerRequest, WireFault>)> {
        let request = match body {
            RequestBody::Vote(data) => read_vote_request(data).map(PeerRequest::Vote),
            RequestBody::BeginQuorumEpoch(data) => {
                read_begin_request(data).map(PeerRequest::BeginQuorumEpoch)
            }
            RequestBody::EndQuorumEpoch(data) => {
                read_end_request(data).map(PeerRequest::EndQuorumEpoch)
            }
            RequestBody::Fetch(data) => read_fetch_request(data).map(PeerRequest::Fetch),
            RequestBody::FetchSnapshot(data) => {
                read_fetch_snapshot_request(data).map(PeerRequest::FetchSnapshot)
            }
            _ => return None,
        };
        let report = match body {
            RequestBody::Fetch(data) => NodeReport::read(data),
            _ => NodeReport::default(),
        };
        let call = Self {
            api: body.api(),
            version,
            correlation_id,
            report,
        };
        Some((call, request))
    }

    /// Encodes the response frame. `leader_at` is the leader's endpoint for this peer.
    ///
    /// # Errors
    ///
    /// Returns an [`EncodeError`] when the response does not fit a frame.
    pub(crate) fn encode_reply(
        self,
        reply: &PeerReply,
        leader_at: Option<&Endpoint>,
    ) -> Result<Frame, EncodeError> {
        self.respond(reply, leader_at, None)
    }

    /// A fetch that had a clock gets the `time`.
    pub(crate) fn respond(
        self,
        reply: &PeerReply,
        leader_at: Option<&Endpoint>,
        time: Option<MajorityTime>,
    ) -> Result<Frame, EncodeError> {
        let leader = reply
            .leader
            .zip(leader_at.filter(|_| self.names_endpoints()));
        let body = match self.api {
            ApiKey::Vote => vote_response(reply, leader).into(),
            ApiKey::BeginQuorumEpoch => begin_response(reply, leader).into(),
            ApiKey::EndQuorumEpoch => end_response(reply, leader).into(),
            ApiKey::FetchSnapshot => fetch_snapshot_response(reply, leader).into(),
            // `read` accepts no other API.
            _ => {
                let (response, parts) = fetch_response(reply, leader);
                let time = self.report.clock.map(|_| LeaderTime(time));
                let frame = encode_with_time(self.version, self.correlation_id, &response, time)?;
                return Ok(filled(frame, parts));
            }
        };
        encode_response(self.version, self.correlation_id, body).map(Frame::Whole)
    }

    /// Returns whether responses of this version include the leader's endpoint (KIP-853).
    const fn names_endpoints(self) -> bool {
        let since = match self.api {
            ApiKey::Fetch => 17,
            _ => 1,
        };
        self.version >= since
    }

    /// Encodes a response with a top-level INVALID_REQUEST, as Kafka does.
    ///
    /// # Errors
    ///
    /// Returns an [`EncodeError`] for a version that is not served.
    pub(crate) fn reject(self, _fault: WireFault) -> Result<Frame, EncodeError> {
        self.encode_reply(&self.rejection(ErrorCode::InvalidRequest), None)
    }

    /// Returns a reply that has only this error.
    pub(crate) fn rejection(self, error: ErrorCode) -> PeerReply {
        PeerReply {
            error,
            epoch: None,
            leader: None,
            body: self.empty_body(),
        }
    }

    fn empty_body(self) -> ReplyBody {
        match self.api {
            ApiKey::Vote => ReplyBody::Vote { granted: false },
            ApiKey::BeginQuorumEpoch => ReplyBody::BeginQuorumEpoch,
            ApiKey::EndQuorumEpoch => ReplyBody::EndQuorumEpoch,
            ApiKey::FetchSnapshot => ReplyBody::FetchSnapshot(SnapshotPiece {
                snapshot: SnapshotId {
                    end_offset: 0,
                    epoch: crate::ids::Epoch(0),
                },
                size: 0,
                position: 0,
                bytes: Vec::new(),
            }),
            _ => ReplyBody::Fetch(FetchLogReply::default()),
        }
    }
}

/// Fills the response's records slot.
fn filled(frame: FetchFrame, mut records: Vec<Part>) -> Frame {
    let mut parts = Vec::with_capacity(frame.parts.len() + records.len());
    for part in frame.parts {
        match part {
            FramePart::Head(bytes) => parts.push(Part::Bytes(bytes)),
            // A single-partition response has one records slot.
            FramePart::Records(_) => parts.append(&mut records),
        }
    }
    Frame::Parts(parts)
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};

    use super::*;
    use crate::{
        ids::{Epoch, NodeId, Uuid},
        protocol::{
            DecodeLimits, Listener, decode_request, decode_response, encode_request,
            messages::{
                BeginQuorumEpochRequestData, EndQuorumEpochRequestData, FetchRequestData,
                FetchSnapshotRequestData, VoteRequestData,
            },
        },
        raft::{
            FetchLogRequest, LogPosition, ReplicaKey, VoteRequest,
            messages::{FetchOutcome, FetchSnapshotRequest},
            wire::{self, FETCH, VOTE},
        },
    };

    fn key() -> ReplicaKey {
        ReplicaKey {
            id: NodeId(1),
            directory: Uuid([1; 16]),
        }
    }

    fn vote() -> VoteRequest {
        VoteRequest {
            cluster_id: Some("cluster".into()),
            voter: Some(key()),
            candidate: key(),
            epoch: Epoch(7),
            last: LogPosition {
                epoch: Epoch(6),
                end: 42,
            },
            is_pre_vote: false,
        }
    }

    fn requested(frame: &Bytes) -> (PeerCall, Result<PeerRequest, WireFault>) {
        let limits = DecodeLimits::new(Listener::Controller);
        let request = decode_request(&frame.slice(4..), &limits).expect("a request");
        let header = request.header;
        PeerCall::read(header.version, header.correlation_id, &request.body).expect("a peer's")
    }

    fn whole(frame: Frame) -> Bytes {
        let mut whole = BytesMut::new();
        let parts = match frame {
            Frame::Whole(bytes) => vec![Part::Bytes(bytes)],
            Frame::Parts(parts) => parts,
        };
        for part in parts {
            let Part::Bytes(bytes) = part else {
                panic!("a range of a file");
            };
            whole.extend_from_slice(&bytes);
        }
        let len = i32::from_be_bytes(*whole.first_chunk().expect("a prefix"));
        assert_eq!(usize::try_from(len).unwrap(), whole.len() - 4);
        whole.freeze().slice(4..)
    }

    fn reply(body: ReplyBody) -> PeerReply {
        PeerReply {
            error: ErrorCode::None,
            epoch: Some(Epoch(7)),
            leader: Some(NodeId(3)),
            body,
        }
    }

    #[test]
    fn vote_response_uses_the_request_version() {
        for version in 0..=VOTE {
            let data = wire::vote_request(&vote());
            let mut data = data;
            if version < 1 {
                data.voter_id = -1;
                let partition = &mut data.topics[0].partitions[0];
                partition.replica_directory_id = Uuid::ZERO.into();
                partition.voter_directory_id = Uuid::ZERO.into();
            }
            let frame = encode_request(version, 9, "n", &data).unwrap();
            let (call, request) = requested(&frame);
            let Ok(PeerRequest::Vote(read)) = request else {
                panic!("a vote");
            };
            assert_eq!(read.last, vote().last);
            let granted = reply(ReplyBody::Vote { granted: true });
            let at = Endpoint {
                name: "CONTROLLER".into(),
                host: "leader".into(),
                port: 9093,
            };
            let frame = whole(call.encode_reply(&granted, Some(&at)).unwrap());
            let (id, data) = decode_response::<VoteRequestData>(version, &frame).unwrap();
            assert_eq!(id, 9);
            let reported = data.node_endpoints.iter();
            let reported: Vec<_> = reported
                .map(|node| (node.node_id, node.host.as_str(), node.port))
                .collect();
            let known = [(3, "leader", 9093)];
            assert_eq!(reported, known[..usize::from(version > 0)]);
            assert_eq!(wire::read_vote_response(&data), Ok(granted));
        }
    }

    #[test]
    fn fetch_response_has_its_records_in_their_slot() {
        let request = FetchLogRequest {
            cluster_id: Some("cluster".into()),
            replica: key(),
            epoch: Epoch(7),
            fetch: LogPosition {
                epoch: Epoch(6),
                end: 42,
            },
            high_watermark: Some(40),
            max_wait_ms: 500,
            max_bytes: 8 << 20,
        };
        let frame = encode_request(FETCH, 9, "n", &wire::fetch_request(&request)).unwrap();
        let (call, read) = requested(&frame);
        assert_eq!(read, Ok(PeerRequest::Fetch(request)));
        let outcome = FetchOutcome::Records(vec![
            Part::Bytes(Bytes::from_static(b"one")),
            Part::Bytes(Bytes::from_static(b"two")),
        ]);
        let encode_reply = reply(ReplyBody::Fetch(FetchLogReply {
            high_watermark: Some(42),
            log_start: 0,
            news: outcome,
        }));
        let frame = whole(call.encode_reply(&encode_reply, None).unwrap());
        let (_, data) = decode_response::<FetchRequestData>(FETCH, &frame).unwrap();
        let records = data.responses[0].partitions[0].records.clone();
        assert_eq!(records, Some(Bytes::from_static(b"onetwo")));
    }

    #[test]
    fn request_about_another_partition_is_rejected_for_every_api() {
        let invalid = ErrorCode::InvalidRequest.code();
        let code = |frame: Bytes, version| {
            let (call, request) = requested(&frame);
            let error = whole(call.reject(request.expect_err("a fault")).unwrap());
            match call.api {
                ApiKey::Vote => decode_response::<VoteRequestData>(version, &error)
                    .map(|(_, data)| data.error_code),
                ApiKey::BeginQuorumEpoch => {
                    decode_response::<BeginQuorumEpochRequestData>(version, &error)
                        .map(|(_, data)| data.error_code)
                }
                ApiKey::EndQuorumEpoch => {
                    decode_response::<EndQuorumEpochRequestData>(version, &error)
                        .map(|(_, data)| data.error_code)
                }
                ApiKey::FetchSnapshot => {
                    decode_response::<FetchSnapshotRequestData>(version, &error)
                        .map(|(_, data)| data.error_code)
                }
                _ => decode_response::<FetchRequestData>(version, &error)
                    .map(|(_, data)| data.error_code),
            }
            .unwrap()
        };
        let none = VoteRequestData::default();
        assert_eq!(code(encode_request(2, 1, "", &none).unwrap(), 2), invalid);
        let none = BeginQuorumEpochRequestData::default();
        assert_eq!(code(encode_request(0, 1, "", &none).unwrap(), 0), invalid);
        let none = EndQuorumEpochRequestData::default();
        assert_eq!(code(encode_request(1, 1, "", &none).unwrap(), 1), invalid);
        let none = FetchRequestData::default();
        assert_eq!(code(encode_request(17, 1, "", &none).unwrap(), 17), invalid);
        let snapshot = SnapshotId {
            end_offset: 20,
            epoch: Epoch(4),
        };
        let request = FetchSnapshotRequest {
            cluster_id: None,
            replica: key(),
            epoch: Epoch(7),
            snapshot,
            position: 0,
            max_bytes: 100,
        };
        let mut other = wire::fetch_snapshot_request(&request);
        other.topics[0].partitions[0].partition = 1;
        assert_eq!(code(encode_request(1, 1, "", &other).unwrap(), 1), invalid);
    }

    #[test]
    fn controller_requests_are_not_raft_requests() {
        let body = RequestBody::BrokerHeartbeat(Default::default());
        assert_eq!(PeerCall::read(1, 1, &body), None);
    }
}
