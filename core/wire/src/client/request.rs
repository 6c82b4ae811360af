//! Sending a request in the negotiated version, and the ways in which it can fail.

use bytes::Bytes;

use super::{
    ApiError,
    backoff::Backoff,
    network::{Network, Peer, Reply, Tag},
};
pub(super) use crate::protocol::text as wire;
use crate::{
    protocol::{ApiKey, ClientRequest, EncodeError, ErrorCode, KafkaString, encode_call},
    time::Instant,
};

/// Why an operation of a [`GroupConsumer`](super::GroupConsumer) or an [`Admin`](super::Admin) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The broker returned a non-retriable error.
    #[error(transparent)]
    Rejected(#[from] ApiError),
    /// The timeout passed; with the last retriable error, if any.
    #[error("timed out{}", .0.as_ref().map_or_else(String::new, |error| format!("; last error: {error}")))]
    TimedOut(Option<ApiError>),
    /// The broker supports no usable version of the API.
    #[error("the broker does not support {0}")]
    Unsupported(ApiKey),
    /// A name is too long, or the broker's version of the API lacks a field.
    #[error("cannot encode the {0} request: a name exceeds 32767 bytes, or the broker is too old")]
    Unencodable(ApiKey),
    /// The group leader sent an assignment that is not in the consumer protocol's format.
    #[error("the group leader sent a malformed assignment")]
    MalformedAssignment,
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }
}

/// An undecoded response.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) peer: Peer,
    pub(super) version: i16,
    pub(super) frame: Bytes,
}

impl<T> Network<T> {
    /// Builds a request for the highest common version and sends it to a ready peer.
    pub(super) fn request<R: ClientRequest>(
        &mut self,
        now: Instant,
        peer: Peer,
        tag: T,
        build: impl FnOnce(i16) -> R,
    ) -> Result<(), RequestError> {
        // Later versions identify topics by id.
        let cap = if matches!(R::API, ApiKey::OffsetCommit | ApiKey::OffsetFetch) {
            9
        } else {
            i16::MAX
        };
        self.request_up_to(now, peer, tag, cap, build)
    }

    pub(super) fn request_up_to<R: ClientRequest>(
        &mut self,
        now: Instant,
        peer: Peer,
        tag: T,
        cap: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Result<(), RequestError> {
        let version = self
            .version(peer, R::API, cap)
            .ok_or(RequestError::Unsupported(R::API))?;
        self.send(now, peer, version, &build(version), tag)
            .map_err(|_| RequestError::Unencodable(R::API))
    }

    /// Like [`Self::send`], for a request that is already encoded.
    pub(super) fn send_body(
        &mut self,
        now: Instant,
        peer: Peer,
        (api, version): (ApiKey, i16),
        body: &[u8],
        tag: T,
    ) -> Result<(), EncodeError> {
        let id = self.correlation_id();
        let frame = encode_call((api.key(), version), id, &self.config.client_id, body)?;
        self.enqueue(now, peer, (api, version, id), frame, Tag::Caller(tag));
        Ok(())
    }

    /// Returns a retry backoff that starts short: a first attempt often only triggers what the second needs, such as a block of
    /// producer ids or the offsets topic.
    pub(super) fn quick_backoff_ms(&mut self, failures: u32) -> u64 {
        const FIRST_MS: u64 = 10;
        let backoff = Backoff {
            first_ms: FIRST_MS,
            max_ms: self.config.retry_backoff_max_ms.max(FIRST_MS),
        };
        backoff.wait_ms(failures, &mut self.rng)
    }

    /// Decodes a response. One that is lost (`None`) or malformed becomes NETWORK_EXCEPTION.
    pub(super) fn read<R: ClientRequest>(
        &mut self,
        now: Instant,
        response: Option<&Response>,
    ) -> Result<R::Response, ApiError> {
        let decoded = response.and_then(|response| {
            self.decode::<R>(now, response.peer, response.version, &response.frame)
        });
        decoded.ok_or_else(|| ErrorCode::NetworkException.into())
    }

    /// Returns the next request that has ended, with its response unless that was lost.
    pub(super) fn poll_response(&mut self) -> Option<(T, Option<Response>)> {
        Some(match self.poll_reply()? {
            Reply::Response {
                peer,
                tag,
                version,
                frame,
            } => (
                tag,
                Some(Response {
                    peer,
                    version,
                    frame,
                }),
            ),
            Reply::Lost { tag, .. } => (tag, None),
        })
    }
}

/// Converts the error fields of a response.
pub(super) fn check(code: i16, message: Option<&KafkaString>) -> Result<(), ApiError> {
    ApiError::of(
        code,
        message
            .map(KafkaString::as_str)
            .filter(|text| !text.is_empty()),
    )
}

pub(super) fn wire_millis(millis: u64) -> i32 {
    i32::try_from(millis).unwrap_or(i32::MAX)
}
