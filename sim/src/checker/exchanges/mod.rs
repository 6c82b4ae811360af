//! Judges requests and responses at the instant that they leave a node, without waiting for a fault to turn a mistake into harm.
//!
//! | module | job |
//! | --- | --- |
//! | `claims` | for each API, what its messages say is stored |
//! | `evidence` | WriteAhead: looks for that on the disks |
//! | `twins` | StaleRequest: for each API, the copies of a request that must be rejected |
//! | `reasons` | why the other APIs need neither |

/// Makes a row of an API table from a function of the request, its response and the output.
macro_rules! row {
    (Produce, $function:expr) => {
        row!(@read Produce, ProduceRequestData, $function)
    };
    (Fetch, $function:expr) => {
        row!(@read Fetch, FetchRequestData, $function)
    };
    // The broker's own types for these two cannot be encoded again.
    (@read $api:ident, $data:ident, $function:expr) => {
        (ApiKey::$api, |exchange, output| {
            let request = m::$data::read(&mut exchange.request.body()?, exchange.request.version);
            exchange.apply(&request.ok()?, output, $function)
        })
    };
    ($api:ident, $function:expr) => {
        (ApiKey::$api, |exchange, output| match exchange.request.decode()? {
            RequestBody::$api(request) => exchange.apply(&request, output, $function),
            _ => None,
        })
    };
}

mod claims;
mod error_codes;
mod evidence;
mod internal_records;
#[cfg(test)]
mod reasons;
mod twins;

use bytes::Bytes;
use seedlog_core::protocol::{
    ApiKey, ClientRequest, DecodeLimits, Listener, RequestBody, decode_request, decode_response,
};

pub use self::twins::twin_event;
pub(crate) use self::{
    claims::{Claim, MetadataClaim, claims_of_request, claims_of_response},
    evidence::{Evidence, WRITE_AHEAD},
    twins::{STALE_REQUEST, Twin, twins_of},
};

/// An API, and the function that reads its exchanges. That returns `None` for a malformed message.
type Row<Output> = (ApiKey, fn(&Exchange, &mut Output) -> Option<()>);

const CLIENT_ID_POSITION: usize = 10;

/// A request frame without its length prefix.
#[derive(Clone, Debug)]
pub(crate) struct RequestFrame {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    bytes: Bytes,
}

impl RequestFrame {
    pub(crate) fn read(bytes: &Bytes) -> Option<Self> {
        let [k0, k1, v0, v1, c0, c1, c2, c3] = *bytes.first_chunk()?;
        Some(Self {
            api: ApiKey::from_i16(i16::from_be_bytes([k0, k1]))?,
            version: i16::from_be_bytes([v0, v1]),
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
            bytes: bytes.clone(),
        })
    }

    pub(crate) const fn api(&self) -> ApiKey {
        self.api
    }

    pub(crate) const fn correlation_id(&self) -> i32 {
        self.correlation_id
    }

    /// Returns whether a claim or a twin may follow from its response.
    pub(crate) fn is_judged(&self) -> bool {
        find(claims::ROWS, self.api).is_some() || find(twins::ROWS, self.api).is_some()
    }

    fn body(&self) -> Option<Bytes> {
        let length = self.bytes.get(CLIENT_ID_POSITION - 2..)?.first_chunk()?;
        let client_id = usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0);
        let tags = usize::from(self.api.is_flexible(self.version));
        let body = self.bytes.get(CLIENT_ID_POSITION + client_id + tags..)?;
        Some(self.bytes.slice_ref(body))
    }

    fn decode(&self) -> Option<RequestBody> {
        let listeners = [Listener::Broker, Listener::Controller];
        let listener = listeners.into_iter().find(|it| self.api.serves_on(*it))?;
        let request = decode_request(&self.bytes, &DecodeLimits::new(listener));
        Some(request.ok()?.body)
    }
}

/// A request and its response.
#[derive(Debug)]
pub(crate) struct Exchange {
    request: RequestFrame,
    response: Bytes,
    /// No time has passed between the two, so the response shows the node's present state.
    is_immediate: bool,
}

impl Exchange {
    pub(crate) const fn new(request: RequestFrame, response: Bytes, is_immediate: bool) -> Self {
        Self {
            request,
            response,
            is_immediate,
        }
    }

    fn apply<Request: ClientRequest, Output>(
        &self,
        request: &Request,
        output: &mut Output,
        function: fn(&Request, &Request::Response, &mut Output),
    ) -> Option<()> {
        let (_, response) =
            decode_response::<Request>(self.request.version, &self.response).ok()?;
        function(request, &response, output);
        Some(())
    }
}

fn find<Output>(rows: &[Row<Output>], api: ApiKey) -> Option<&Row<Output>> {
    rows.iter().find(|(key, _)| *key == api)
}
