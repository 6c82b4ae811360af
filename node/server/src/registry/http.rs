//! Admits one request, reads its body and encodes its response.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Response,
    body::{Body, Incoming},
    header::{self, HeaderName},
    http::request::Parts,
};
use percent_encoding::percent_decode_str;
use seedlog_core::registry::{
    Code,
    api::{Api, HttpRequest},
};
use serde_json::{Value, json};
use tokio::{sync::Semaphore, time::timeout};

use super::{
    Result, Security,
    access::{Caller, Guard},
    audit::Audit,
    broker_handle::{BrokerHandle, Workers},
    failure,
    host::NodeHost,
};

const MEDIA_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];
const BODY_BYTES_MAX: u32 = 2 << 20;
const ALL_BODIES_BYTES_MAX: usize = 64 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The state that all connections share.
pub(super) struct Server {
    pub(super) broker_handle: BrokerHandle,
    pub(super) guard: Guard,
    pub(super) parsers: Workers,
    api: Api,
    body_bytes: Semaphore,
    /// Requests in progress. Lookups count separately, since they wait for no commit.
    lookups: Semaphore,
    reads: Semaphore,
    writes: Semaphore,
}

impl Server {
    pub(super) fn new(broker_handle: BrokerHandle, security: Security) -> Self {
        Self {
            broker_handle,
            guard: Guard::new("schema registry", security),
            parsers: Workers::new(2),
            api: Api::default(),
            body_bytes: Semaphore::new(ALL_BODIES_BYTES_MAX),
            lookups: Semaphore::new(24),
            reads: Semaphore::new(32),
            writes: Semaphore::new(8),
        }
    }

    pub(super) async fn respond(
        &self,
        peer: &Caller,
        request: hyper::Request<Incoming>,
        on_authenticated: &dyn Fn(),
    ) -> Response<String> {
        let (head, body) = request.into_parts();
        let media_type = negotiate(field(&head, &header::ACCEPT));
        let result = timeout(REQUEST_TIMEOUT, async {
            let caller = self
                .guard
                .authenticate(
                    &self.broker_handle,
                    peer,
                    field(&head, &header::AUTHORIZATION),
                )
                .await?;
            on_authenticated();
            media_type.ok_or_else(|| failure(406, "HTTP 406 Not Acceptable"))?;
            self.execute(caller, &head, body).await
        });
        let timed_out = |_| {
            Err(Code::Timeout.because(format!(
                "The request exceeded the limit of {REQUEST_TIMEOUT:?}."
            )))
        };
        let (status, body) = match result.await.unwrap_or_else(timed_out) {
            // Only a schema's own text is returned as a string.
            Ok(Value::String(text)) => (200, text),
            Ok(value) => (200, value.to_string()),
            Err(error) => (
                status(error.code),
                json!({ "error_code": error.code, "message": error.message }).to_string(),
            ),
        };
        let mut response = Response::builder()
            .status(status)
            .header(header::CONTENT_TYPE, media_type.unwrap_or(MEDIA_TYPES[0]))
            .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        if status == 401 {
            response = response.header(header::WWW_AUTHENTICATE, "Basic realm=\"seedlog\"");
        }
        response.body(body).expect("the headers are constants")
    }

    async fn execute(&self, caller: Caller, head: &Parts, body: Incoming) -> Result<Value> {
        if ![Method::POST, Method::PUT].contains(&head.method) {
            let _turn = if is_lookup(head) {
                &self.lookups
            } else {
                &self.reads
            }
            .acquire()
            .await;
            return self.handle(&caller, head, Value::Null).await;
        }
        let declared = body
            .size_hint()
            .upper()
            .and_then(|it| u32::try_from(it).ok());
        let _memory = self
            .body_bytes
            .acquire_many(declared.unwrap_or(u32::MAX).min(BODY_BYTES_MAX))
            .await;
        let late = |_| {
            failure(
                408,
                format!("The body did not arrive within {BODY_TIMEOUT:?}."),
            )
        };
        let text = timeout(BODY_TIMEOUT, read(body)).await.map_err(late)??;
        check_content_type(head)?;
        let _turn = self.writes.acquire().await;
        let body = match serde_json::from_str(&text) {
            Err(_) if text.is_empty() => Value::Null,
            parsed => {
                parsed.map_err(|error| failure(400, format!("The body is not JSON: {error}")))?
            }
        };
        self.handle(&caller, head, body).await
    }

    async fn handle(&self, caller: &Caller, head: &Parts, body: Value) -> Result<Value> {
        let decoded = segments(head).map(|it| percent_decode_str(it).decode_utf8().ok());
        let decoded: Option<Vec<_>> = decoded.collect();
        let decoded = decoded.ok_or_else(|| failure(400, "The path is not UTF-8."))?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let request = HttpRequest {
            method: head.method.as_str(),
            path: &Vec::from_iter(decoded.iter().map(AsRef::as_ref)),
            query: query.into_owned().collect(),
            body,
        };
        let audit = Audit::of(caller, head, &request);
        let result = self.api.handle(&NodeHost::new(self, caller), request).await;
        if let Some(audit) = audit {
            audit.finish(&result);
        }
        if let Err(error) = &result
            && error.is(Code::Denied)
        {
            self.guard.warn(caller.host, &error.message);
        }
        result
    }
}

/// Only the outer slashes are dropped: `/subjects//versions` must not name the subject `versions`.
fn segments(head: &Parts) -> impl Iterator<Item = &str> {
    head.uri.path().trim_matches('/').split_terminator('/')
}

fn is_lookup(head: &Parts) -> bool {
    match Vec::from_iter(segments(head))[..] {
        ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"] => true,
        ["subjects", _, "versions", number] | ["subjects", _, "versions", number, "schema"] => {
            head.method == Method::GET && number.parse::<u32>().is_ok()
        }
        _ => false,
    }
}

async fn read(mut body: Incoming) -> Result<String> {
    match Limited::new(&mut body, BODY_BYTES_MAX as usize)
        .collect()
        .await
    {
        Ok(collected) => decode(&collected.to_bytes()),
        Err(error) if error.is::<hyper::Error>() => Err(failure(400, "The body is incomplete.")),
        Err(_) => {
            // A client that is still sending would see a reset instead of the error.
            while let Some(Ok(_)) = body.frame().await {}
            Err(Code::SchemaTooLarge.because(format!(
                "The request exceeds the limit of {BODY_BYTES_MAX} bytes."
            )))
        }
    }
}

/// Honours a byte order mark, as Windows editors and PowerShell write it.
fn decode(body: &[u8]) -> Result<String> {
    match seedlog_net::text_file::decode(body) {
        (text, false) => Ok(text.into_owned()),
        (_, true) => Err(failure(400, "The body is not valid UTF-8.")),
    }
}

/// Rejects every request that a web page can send to another origin without permission.
fn check_content_type(head: &Parts) -> Result<()> {
    match essence(field(head, &header::CONTENT_TYPE)).as_str() {
        "" if !head.headers.contains_key(header::ORIGIN) => Ok(()),
        given if MEDIA_TYPES.contains(&given) || given == "application/octet-stream" => Ok(()),
        _ => Err(failure(415, "HTTP 415 Unsupported Media Type")),
    }
}

/// Returns the acceptable media type with the highest weight.
fn negotiate(accept: &str) -> Option<&'static str> {
    let offers = accept.rsplit(',').filter_map(|range| {
        let weight = range
            .split(';')
            .find_map(|it| it.trim().strip_prefix("q=")?.parse().ok());
        let (essence, weight): (_, f32) = (essence(range), weight.unwrap_or(1.0));
        let is_any = essence.starts_with('*') || matches!(essence.as_str(), "" | "application/*");
        Some((
            MEDIA_TYPES
                .into_iter()
                .find(|it| is_any || *it == essence)?,
            weight,
        ))
    });
    offers
        .max_by(|left, right| left.1.total_cmp(&right.1))
        .map(|(media_type, _)| media_type)
}

fn essence(media_type: &str) -> String {
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

pub(super) fn field<'a>(head: &'a Parts, name: &HeaderName) -> &'a str {
    head.headers
        .get(name)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
}

fn status(code: u32) -> u16 {
    let status = if code < 1_000 { code } else { code / 100 };
    u16::try_from(status)
        .ok()
        .filter(|it| (400..600).contains(it))
        .unwrap_or(500)
}
