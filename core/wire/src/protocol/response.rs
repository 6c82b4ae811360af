//! Encoding of responses.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    ApiKey, EncodeError, ErrorCode, FRAME_PREFIX_BYTES, ProduceResponse, extended::Codec, gate,
    messages, sink::HotMessage, table::from_table,
};

/// Expands to the assignment, except for the responses without a throttle time.
macro_rules! if_throttled {
    (DeleteShareGroupState, $set:expr) => {};
    (InitializeShareGroupState, $set:expr) => {};
    (ReadShareGroupState, $set:expr) => {};
    (ReadShareGroupStateSummary, $set:expr) => {};
    (WriteShareGroupState, $set:expr) => {};
    (BeginQuorumEpoch, $set:expr) => {};
    (EndQuorumEpoch, $set:expr) => {};
    (DescribeQuorum, $set:expr) => {};
    (Envelope, $set:expr) => {};
    (Vote, $set:expr) => {};
    (SaslAuthenticate, $set:expr) => {};
    (SaslHandshake, $set:expr) => {};
    (WriteTxnMarkers, $set:expr) => {};
    ($name:ident, $set:expr) => {
        $set
    };
}

macro_rules! bodies {
    ($($name:ident($data:ident $(, $gate:ident)?);)*) => {
        /// The body of any response but Fetch, which uses [`encode_fetch_response`](super::encode_fetch_response).
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum ResponseBody {
            /// Produce, by the encoder of this crate.
            Produce(ProduceResponse),
            $(
                #[doc = concat!(stringify!($name), ".")]
                $name(messages::$data),
            )*
        }

        impl ResponseBody {
            /// Returns the API of the body.
            #[must_use]
            pub const fn api(&self) -> ApiKey {
                match self {
                    Self::Produce(_) => ApiKey::Produce,
                    $(Self::$name(_) => ApiKey::$name,)*
                }
            }

            pub const fn set_throttle_time(&mut self, millis: i32) {
                match self {
                    Self::Produce(body) => body.throttle_time_ms = millis,
                    $(Self::$name(_body) => { if_throttled!($name, _body.throttle_time_ms = millis); })*
                }
            }
        }

        impl From<ProduceResponse> for ResponseBody {
            fn from(body: ProduceResponse) -> Self {
                Self::Produce(body)
            }
        }

        $(
            impl From<messages::$data> for ResponseBody {
                fn from(body: messages::$data) -> Self {
                    Self::$name(body)
                }
            }
        )*

        /// Writes a response frame, length prefix and header included.
        ///
        /// The body may be filled for the newest version: what `version` lacks is left out.
        ///
        /// # Errors
        ///
        /// Returns an [`EncodeError`] for an unknown version, or a value too long for the wire.
        pub fn encode_response(
            version: i16,
            correlation_id: i32,
            body: ResponseBody,
        ) -> Result<Bytes, EncodeError> {
            match body {
                ResponseBody::Produce(body) => body.frame_without_gaps(version, correlation_id),
                $(ResponseBody::$name(body) => {
                    $(
                        let mut body = body;
                        gate::$gate(&mut body, version);
                    )?
                    let around = ResponseFraming { api: ApiKey::$name, version, correlation_id };
                    around.frame(
                        &|| body.size(version),
                        &|buffer| body.encode(buffer, version),
                    )
                })*
            }
        }
    };
}

from_table!(responses => bodies);

/// The framing for a body that the wire crate encodes.
struct ResponseFraming {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl ResponseFraming {
    /// Takes trait objects, so that it is not compiled again for each API.
    fn frame(
        &self,
        body_len: &dyn Fn() -> kacrab_protocol::Result<usize>,
        write: &dyn Fn(&mut BytesMut) -> kacrab_protocol::Result<()>,
    ) -> Result<Bytes, EncodeError> {
        let Self {
            api,
            version,
            correlation_id,
        } = *self;
        if !api.serves(version) {
            return Err(EncodeError::Version { api, version });
        }
        let codec = |source| EncodeError::Codec {
            api,
            version,
            source: super::CodecFault::from(source),
        };
        let header_len = if api.response_header_version(version) == 1 {
            5
        } else {
            4
        };
        let too_long = EncodeError::TooLong { field: "frame" };
        let Some(len) = body_len().map_err(codec)?.checked_add(header_len) else {
            return Err(too_long);
        };
        let Ok(prefix) = i32::try_from(len) else {
            return Err(too_long);
        };
        let mut buffer = BytesMut::with_capacity(len + FRAME_PREFIX_BYTES);
        buffer.put_i32(prefix);
        buffer.put_i32(correlation_id);
        if header_len == 5 {
            buffer.put_u8(0);
        }
        write(&mut buffer).map_err(codec)?;
        debug_assert_eq!(
            buffer.len(),
            len + FRAME_PREFIX_BYTES,
            "the length was foretold"
        );
        Ok(buffer.freeze())
    }
}

/// Encodes the version 0 response to an unsupported ApiVersions version: UNSUPPORTED_VERSION and the served versions of
/// ApiVersions itself (KIP-511).
#[must_use]
pub(crate) fn unsupported_api_versions_response(correlation_id: i32) -> Bytes {
    let api = ApiKey::ApiVersions;
    let versions = api.spec().advertised;
    let mut buffer = BytesMut::with_capacity(20);
    buffer.put_i32(16);
    buffer.put_i32(correlation_id);
    buffer.put_i16(ErrorCode::UnsupportedVersion.code());
    buffer.put_i32(1);
    buffer.put_i16(api.key());
    buffer.put_i16(versions.min);
    buffer.put_i16(versions.max);
    buffer.freeze()
}
