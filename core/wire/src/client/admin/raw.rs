//! Requests of any API, for tools that read the response themselves.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;

use crate::{
    client::RequestError,
    ids::NodeId,
    protocol::{ApiKey, ClientRequest, ErrorCode, decode_response, encode_body},
};

/// A request, encoded in each version that can express it.
#[derive(Clone, PartialEq, Eq)]
pub struct RawRequest {
    pub(super) broker: Option<NodeId>,
    pub(super) api: ApiKey,
    pub(super) bodies: BTreeMap<i16, Bytes>,
}

impl RawRequest {
    /// Addresses a request to a broker, or to any.
    #[must_use]
    pub fn new<R: ClientRequest>(broker: Option<NodeId>, request: &R) -> Self {
        let versions = R::API.spec().served;
        let bodies = (versions.min..=versions.max)
            .filter_map(|version| Some((version, encode_body(version, request).ok()?)));
        Self {
            broker,
            api: R::API,
            bodies: bodies.collect(),
        }
    }
}

/// The body may hold credentials.
impl fmt::Debug for RawRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {:?}", self.api, self.broker)
    }
}

/// The response to a [`RawRequest`]. Its error codes have caused no retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawResponse {
    pub(super) version: i16,
    pub(super) frame: Bytes,
}

impl RawResponse {
    /// Decodes the response to a request of type `R`.
    ///
    /// # Errors
    /// CORRUPT_MESSAGE if it is malformed.
    pub fn decode<R: ClientRequest>(&self) -> Result<R::Response, RequestError> {
        let decoded = decode_response::<R>(self.version, &self.frame);
        let (_, response) =
            decoded.map_err(|_| RequestError::Rejected(ErrorCode::CorruptMessage.into()))?;
        Ok(response)
    }
}
