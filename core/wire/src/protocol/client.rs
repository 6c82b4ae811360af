//! Client-side request encoding and response decoding, using the wire crate.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    ApiKey, CodecFault, EncodeError, ErrorCode, FRAME_PREFIX_BYTES, ResponseError,
    call::split_header, extended::Codec, messages, table::from_table,
};

mod sealed {
    use bytes::{Bytes, BytesMut};
    use kacrab_protocol::Result;

    /// The encoder of a request. As a trait object, it lets all APIs share the framing code.
    #[expect(
        unnameable_types,
        reason = "sealed: nobody else implements or calls it"
    )]
    pub trait Encode {
        fn len(&self, version: i16) -> Result<usize>;
        fn put(&self, buffer: &mut BytesMut, version: i16) -> Result<()>;
    }

    /// The decoder of its response.
    #[expect(
        unnameable_types,
        reason = "sealed: nobody else implements or calls it"
    )]
    pub trait Wire: Encode {
        type Decoded;
        fn decode_response_body(buffer: &mut Bytes, version: i16) -> Result<Self::Decoded>;
    }
}

/// A request that a client can send.
pub trait ClientRequest: sealed::Wire<Decoded = Self::Response> {
    /// Its API.
    const API: ApiKey;
    /// The response to it.
    type Response;
}

macro_rules! client_requests {
    ($($api:ident($request:ident, $response:ident);)*) => {$(
        impl ClientRequest for messages::$request {
            const API: ApiKey = ApiKey::$api;
            type Response = messages::$response;
        }

        impl sealed::Encode for messages::$request {
            fn len(&self, version: i16) -> kacrab_protocol::Result<usize> {
                self.size(version)
            }

            fn put(&self, buffer: &mut BytesMut, version: i16) -> kacrab_protocol::Result<()> {
                self.encode(buffer, version)
            }
        }

        impl sealed::Wire for messages::$request {
            type Decoded = messages::$response;

            fn decode_response_body(buffer: &mut Bytes, version: i16) -> kacrab_protocol::Result<messages::$response> {
                messages::$response::decode(buffer, version)
            }
        }
    )*};
}

from_table!(messages => client_requests);

macro_rules! any_response {
    ($($api:ident($request:ident, $response:ident);)*) => {
        /// Like [`decode_response`] for an API that is known only at run time, to print the response.
        ///
        /// # Errors
        ///
        /// As [`decode_response`].
        // Only its callers compile the `Debug` code of every response.
        #[inline]
        pub fn decode_any_response(
            api: ApiKey,
            version: i16,
            frame: &Bytes,
        ) -> Result<Box<dyn std::fmt::Debug>, ResponseError> {
            Ok(match api {
                $(ApiKey::$api => Box::new(decode_response::<messages::$request>(version, frame)?.1),)*
            })
        }
    };
}

from_table!(messages => any_response);

/// Writes a request frame, length prefix and header included.
///
/// # Errors
///
/// Returns an [`EncodeError`] for an unknown version, a value too long for the wire, or a field
/// set that `version` lacks.
pub fn encode_request<R: ClientRequest>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Result<Bytes, EncodeError> {
    request_frame(R::API, version, correlation_id, client_id, request)
}

fn request_frame(
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &dyn sealed::Encode,
) -> Result<Bytes, EncodeError> {
    if !api.serves(version) {
        return Err(EncodeError::Version { api, version });
    }
    let codec = |source| EncodeError::Codec {
        api,
        version,
        source: CodecFault::from(source),
    };
    let client_id_len =
        i16::try_from(client_id.len()).map_err(|_| EncodeError::TooLong { field: "ClientId" })?;
    let tagged = api.request_header_version(version) == 2;
    let header_len = 10 + client_id.len() + usize::from(tagged);
    let too_long = EncodeError::TooLong { field: "frame" };
    let Some(len) = request.len(version).map_err(codec)?.checked_add(header_len) else {
        return Err(too_long);
    };
    let Ok(prefix) = i32::try_from(len) else {
        return Err(too_long);
    };
    let mut buffer = BytesMut::with_capacity(len + FRAME_PREFIX_BYTES);
    buffer.put_i32(prefix);
    buffer.put_i16(api.key());
    buffer.put_i16(version);
    buffer.put_i32(correlation_id);
    buffer.put_i16(client_id_len);
    buffer.put_slice(client_id.as_bytes());
    if tagged {
        buffer.put_u8(0);
    }
    request.put(&mut buffer, version).map_err(codec)?;
    Ok(buffer.freeze())
}

/// Decodes a response frame, without its length prefix, into the correlation id and the body.
///
/// Also accepts the version 0 response that a broker sends for an unsupported ApiVersions version (KIP-511).
///
/// # Errors
///
/// Returns a [`ResponseError`] for a malformed frame; the connection must then be closed.
pub fn decode_response<R: ClientRequest>(
    version: i16,
    frame: &Bytes,
) -> Result<(i32, R::Response), ResponseError> {
    let (correlation_id, body) = split_header(R::API.response_header_version(version), frame)?;
    let version = if R::API == ApiKey::ApiVersions && is_unsupported_version(&body) {
        0
    } else {
        version
    };
    Ok((correlation_id, decode_body::<R>(version, body)?))
}

/// Writes a request's body alone, for a call between nodes.
///
/// # Errors
///
/// Returns an [`EncodeError`] for an unknown version, a value too long for the wire, or a field
/// set that `version` lacks.
pub fn encode_body<R: ClientRequest>(version: i16, request: &R) -> Result<Bytes, EncodeError> {
    request_body(R::API, version, request)
}

fn request_body(
    api: ApiKey,
    version: i16,
    request: &dyn sealed::Encode,
) -> Result<Bytes, EncodeError> {
    if !api.serves(version) {
        return Err(EncodeError::Version { api, version });
    }
    let codec = |source| EncodeError::Codec {
        api,
        version,
        source: CodecFault::from(source),
    };
    let mut buffer = BytesMut::with_capacity(request.len(version).map_err(codec)?);
    request.put(&mut buffer, version).map_err(codec)?;
    Ok(buffer.freeze())
}

/// Decodes the body of an inter-node response.
///
/// # Errors
///
/// Returns a [`ResponseError`] for a malformed body.
pub fn decode_body<R: ClientRequest>(
    version: i16,
    mut body: Bytes,
) -> Result<R::Response, ResponseError> {
    let api = R::API;
    let response =
        R::decode_response_body(&mut body, version).map_err(|source| ResponseError::Body {
            api,
            version,
            source: source.into(),
        })?;
    match body.len() {
        0 => Ok(response),
        count => Err(ResponseError::Trailing {
            api,
            version,
            count,
        }),
    }
}

fn is_unsupported_version(body: &Bytes) -> bool {
    body.first_chunk().map(|code| i16::from_be_bytes(*code))
        == Some(ErrorCode::UnsupportedVersion.code())
}
