//! The Kafka wire protocol: a thin layer over the generated messages of `kacrab_protocol` (the "wire crate").
//!
//! Everything outside this module sees only what is exported here, so the wire crate can be
//! replaced. What the layer adds to generated message structs:
//!
//! - the table of served and advertised versions ([`ApiKey`], [`advertised`]);
//! - checked decoding ([`decode_request`]): element counts, tag counts and memory are bounded
//!   before anything is allocated and null is rejected where the schema forbids it;
//!   a fault names API, version and field, and says what to do ([`DecodeError::action`]);
//! - own codecs for the hot messages: [`ProduceRequest`] and [`FetchRequest`] are read with records
//!   as slices of the frame and without an allocation for one partition of one topic;
//!   [`ProduceResponse`] is written with one allocation; [`FetchResponse`] is written as a head with
//!   gaps ([`FetchFrame`]), into which the driver sends log bytes without copying them;
//! - response fields gated by version ([`encode_response`]), so that a field a version lacks cannot
//!   fail a response;
//! - the client's side ([`encode_request`], [`decode_response`]) for client machines and peers.
//!
//! Message structs are in [`messages`], errors as values in [`ErrorCode`].
//!
//! A request is accepted wherever Kafka 4.4 accepts it, within [`DecodeLimits`]. That includes bytes after the last field, text that
//! is not UTF-8, tags in any order, and a known tag whose size is not that of its content.

mod api;
pub mod balancing;
mod call;
mod canonical;
mod client;
pub mod consumer;
mod endpoint;
mod error_code;
pub mod extended;
mod fault;
mod fetch_request;
pub mod fetch_response;
mod frame;
mod gate;
mod header;
pub mod health;
pub mod messages;
mod predicates;
pub mod private;
mod produce_request;
mod produce_response;
mod reader;
mod request;
mod response;
mod response_errors;
mod small_array;
// Not a stable interface: tests generate requests from it.
pub mod schema;
mod schemas;
mod share_fetch_response;
mod sink;
pub mod source_fetch;
mod table;
#[cfg(test)]
mod tests;
mod uuid;

pub use kacrab_protocol::{KafkaString, KafkaUuid};

pub(crate) use self::response::unsupported_api_versions_response;
pub use self::{
    api::{Advertised, ApiKey, ApiSpec, Listener, VersionRange, advertised, api_versions},
    call::{encode_call, split_response},
    client::{
        ClientRequest, decode_any_response, decode_body, decode_response, encode_body,
        encode_request,
    },
    endpoint::{LeaderIdAndEpoch, NodeEndpoint},
    error_code::ErrorCode,
    fault::{CodecFault, DecodeError, EncodeError, Fault, FaultAction, ResponseError},
    fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic},
    fetch_response::{
        AbortedTransaction, EpochEndOffset, FetchFrame, FetchPartitionResponse, FetchRecords,
        FetchResponse, FetchTopicResponse, FramePart, SnapshotId, encode_fetch_response,
    },
    frame::{FRAME_PREFIX_BYTES, FrameError, FrameLimits, FrameStage, frame_len},
    header::{ClientId, RequestHeader},
    predicates::names_client_software,
    produce_request::{ProducePartition, ProduceRequest, ProduceTopic},
    produce_response::{
        ProducePartitionResponse, ProduceResponse, ProduceTopicResponse, RecordError,
    },
    request::{DecodeLimits, Request, RequestBody, decode_request},
    response::{ResponseBody, encode_response},
    share_fetch_response::encode_share_fetch_response,
    small_array::SmallArray,
};

pub use self::extended::HasTopicId;

/// Copies a string into a message field.
pub fn text(value: &str) -> KafkaString {
    KafkaString::from(value.to_owned())
}
