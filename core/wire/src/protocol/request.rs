//! Decoding of requests.

use bytes::Bytes;

use super::{
    ApiKey, DecodeError, FetchRequest, Listener, ProduceRequest, RequestHeader,
    extended::Codec,
    messages,
    reader::{FieldFault, Read, Reader},
    schemas,
    table::from_table,
};

/// The decoding limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct DecodeLimits {
    /// The listener, which decides which APIs are served.
    pub listener: Listener,
    /// The most elements of one array (Kafka 4.4: 1,000,000).
    pub elements_max: u64,
    /// The most tagged fields of one struct (Kafka 4.4: 10,000).
    pub tags_max: u64,
    /// The memory limit of the decoded message, excluding the frame that its strings and records share. Growing arrays may reach
    /// twice this.
    pub memory_max: u64,
}

impl DecodeLimits {
    /// The defaults on a listener.
    #[must_use]
    pub const fn new(listener: Listener) -> Self {
        Self {
            listener,
            elements_max: 1_000_000,
            tags_max: 10_000,
            memory_max: 64 << 20,
        }
    }
}

/// A decoded request.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// Its header.
    pub header: RequestHeader,
    /// Its body.
    pub body: RequestBody,
}

macro_rules! bodies {
    ($($name:ident($data:ident, $module:ident::$schema:ident);)*) => {
        /// The body of a request.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum RequestBody {
            /// Produce, by the decoder of this crate.
            Produce(ProduceRequest),
            /// Fetch, by the decoder of this crate.
            Fetch(FetchRequest),
            $(
                #[doc = concat!(stringify!($name), ".")]
                $name(messages::$data),
            )*
        }

        impl RequestBody {
            /// Returns the API of the body.
            #[must_use]
            pub const fn api(&self) -> ApiKey {
                match self {
                    Self::Produce(_) => ApiKey::Produce,
                    Self::Fetch(_) => ApiKey::Fetch,
                    $(Self::$name(_) => ApiKey::$name,)*
                }
            }
        }

        fn body(api: ApiKey, reader: &mut Reader<'_>, version: i16) -> Read<RequestBody> {
            match api {
                ApiKey::Produce => ProduceRequest::read(reader, version).map(RequestBody::Produce),
                ApiKey::Fetch => FetchRequest::read(reader, version).map(RequestBody::Fetch),
                $(ApiKey::$name => {
                    let body = schemas::$module::$schema.decode(reader, version, messages::$data::decode)?;
                    Ok(RequestBody::$name(body))
                })*
            }
        }

        pub(super) const SCHEMAS: &[(ApiKey, super::schema::Schema)] = &[$((ApiKey::$name, schemas::$module::$schema),)*];
    };
}

from_table!(requests => bodies);

/// Decodes one frame, without its length prefix.
///
/// Strings and records are slices of `frame`. Other allocations are bounded by [`DecodeLimits::memory_max`].
///
/// # Errors
///
/// Returns a [`DecodeError`], which determines whether to respond or close the connection.
pub fn decode_request(frame: &Bytes, limits: &DecodeLimits) -> Result<Request, DecodeError> {
    let (header, at) = RequestHeader::read(frame, limits)?;
    let RequestHeader {
        api,
        version,
        correlation_id,
        ..
    } = header;
    let mut reader = Reader::new(frame, at, api.is_flexible(version), limits);
    let body = body(api, &mut reader, version).map_err(|FieldFault { field, fault }| {
        DecodeError::Body {
            api,
            version,
            correlation_id,
            field,
            fault,
        }
    })?;
    Ok(Request { header, body })
}
