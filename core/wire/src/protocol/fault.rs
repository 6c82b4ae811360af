//! Encoding and decoding errors, and how a connection reacts to them.

use bytes::Bytes;
use kacrab_protocol::ProtocolError;
use thiserror::Error;

use super::{ApiKey, unsupported_api_versions_response};

/// Why a field cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Fault {
    /// The frame ends inside the field.
    #[error("ends too early: {needed} bytes needed, {available} left")]
    Truncated {
        /// Bytes the field needs at least.
        needed: u64,
        /// Bytes left.
        available: u64,
    },
    /// A null where the schema of this version forbids it.
    #[error("must not be null")]
    Null,
    /// A variable-length integer of more than five bytes.
    #[error("has a length of more than five bytes")]
    Varint,
    /// A length that no Kafka value can have.
    #[error("has an impossible length of {0}")]
    Length(u32),
    /// Text that is not UTF-8.
    #[error("is not UTF-8")]
    Utf8,
    /// An array with more elements than are accepted.
    #[error("has {count} elements, more than the limit of {max}")]
    Elements {
        /// Elements declared.
        count: u64,
        /// Elements accepted.
        max: u64,
    },
    /// More tagged fields than are accepted.
    #[error("has {count} tagged fields, more than the limit of {max}")]
    Tags {
        /// Tagged fields declared.
        count: u64,
        /// Tagged fields accepted.
        max: u64,
    },
    /// A tag that does not ascend.
    #[error("has tag {0} out of order")]
    TagOrder(u32),
    /// A known tag in a version that does not have it.
    #[error("has tag {0}, which this version does not know")]
    TagVersion(u32),
    /// A known tag whose size is not that of its content.
    #[error("has tag {0} of the wrong size")]
    TagSize(u32),
    /// The message would need more memory than is granted.
    #[error("exceeds the memory limit for decoding")]
    Memory,
    /// Bytes are left after the last field.
    #[error("is followed by {0} more bytes")]
    Trailing(u64),
    /// The wire crate rejected a message that passed the schema check.
    #[error("is rejected by the codec")]
    Codec,
}

/// A request that cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The header is malformed.
    #[error("request header (API key {key:?}): {field} {fault}")]
    Header {
        /// The API key, if that much could be read.
        key: Option<i16>,
        /// The field.
        field: &'static str,
        /// Why the field is invalid.
        fault: Fault,
    },
    /// The API is not served on this listener.
    #[error("API key {key} version {version} is not served on this listener")]
    UnknownApi {
        /// The request's API key.
        key: i16,
        /// The version.
        version: i16,
        /// The correlation id.
        correlation_id: i32,
    },
    /// The API is served, in other versions.
    #[error("{api} version {version} is not served")]
    UnsupportedVersion {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The correlation id.
        correlation_id: i32,
    },
    /// The body is malformed.
    #[error("{api} version {version}: {field} {fault}")]
    Body {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The correlation id.
        correlation_id: i32,
        /// The field, in Kafka's spelling.
        field: &'static str,
        /// Why the field is invalid.
        fault: Fault,
    },
}

/// What the connection does after a [`DecodeError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// Send this frame, length prefix included, in request order, and keep the connection open.
    Respond(Bytes),
    /// Close the connection, as Kafka does; the error is the reason to log.
    Close,
}

impl DecodeError {
    /// Returns the action that Kafka 4.3 takes. An unsupported ApiVersions version gets a version 0 response with
    /// UNSUPPORTED_VERSION and the served versions (KIP-511). Any other error closes the connection, because no response can be
    /// encoded.
    #[must_use]
    pub fn action(&self) -> FaultAction {
        match self {
            Self::UnsupportedVersion {
                api: ApiKey::ApiVersions,
                correlation_id,
                ..
            } => FaultAction::Respond(unsupported_api_versions_response(*correlation_id)),
            _ => FaultAction::Close,
        }
    }

    /// Returns the correlation id, unless the frame is too short to have one.
    #[must_use]
    pub const fn correlation_id(&self) -> Option<i32> {
        match self {
            Self::Header { .. } => None,
            Self::UnknownApi { correlation_id, .. }
            | Self::UnsupportedVersion { correlation_id, .. }
            | Self::Body { correlation_id, .. } => Some(*correlation_id),
        }
    }
}

/// An error of the wire crate; opaque, so that the crate can be replaced.
#[derive(Debug, Error)]
#[error(transparent)]
pub struct CodecFault(#[from] ProtocolError);

/// Why an outgoing message cannot be encoded.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The API has no such version.
    #[error("{api} has no version {version}")]
    Version {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
    },
    /// A value overflows its length field.
    #[error("{field} is too long")]
    TooLong {
        /// The field.
        field: &'static str,
    },
    /// The wire crate rejected the message.
    #[error("{api} version {version} cannot be written")]
    Codec {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The wire crate's error.
        source: CodecFault,
    },
}

/// A response that a client cannot read.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ResponseError {
    /// The frame is too short for a header, or its tagged fields are malformed.
    #[error("response header: {fault}")]
    Header {
        /// Why the header is invalid.
        fault: Fault,
    },
    /// The body is malformed.
    #[error("{api} version {version} response cannot be read")]
    Body {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The wire crate's reason.
        source: CodecFault,
    },
    /// Bytes are left after the last field.
    #[error("{api} version {version} response is followed by {count} more bytes")]
    Trailing {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// Bytes left.
        count: usize,
    },
}
