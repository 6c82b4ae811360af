//! An object store in an S3 bucket. Request URLs are signed and error bodies can quote them, so neither may appear in an error.

use std::{
    fmt,
    io::{self, Read},
    ops::Range,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle, actions::ListObjectsV2};
use seedlog_core::{
    config::OverrideMap,
    remote::{StoreError, StoreOp, StoreResult},
};
use ureq::{
    Agent, AsSendBody, Body,
    http::{Request, Response},
    tls::{Certificate, RootCerts, TlsConfig},
};

use super::{
    THREADS, URL, Variables, credentials::Source, failed, fill, flag, is_key, is_name, setting,
};

pub(super) const ENDPOINT: &str = "seedlog.remote.storage.endpoint";
const PATH_STYLE: &str = "seedlog.remote.storage.path.style";
const REGION: &str = "seedlog.remote.storage.region";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(30);
/// A request gets one more second for this many bytes.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// The clock skew that S3 tolerates.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
const XML_BYTES_MAX: u64 = 8 << 20;

pub(super) struct S3 {
    bucket: Bucket,
    /// Empty, or ends with a slash.
    prefix: String,
    credentials: Source,
    /// Lazy, because it reads the system's CA certificates.
    agent: LazyLock<Agent>,
}

impl fmt::Debug for S3 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket.name(), self.prefix)
    }
}

impl S3 {
    pub(super) fn new(
        location: &str,
        properties: &OverrideMap,
        variables: Variables<'_>,
    ) -> Result<Self, String> {
        let location = location.trim_end_matches('/');
        if !is_key(location) {
            return Err(format!(
                "{URL}: expected s3://BUCKET/PREFIX with only letters, digits and /._-, and no user or password"
            ));
        }
        let (name, prefix) = match location.split_once('/') {
            Some((name, prefix)) => (name, format!("{prefix}/")),
            None => (location, String::new()),
        };
        Ok(Self {
            bucket: bucket(name, properties, variables)?,
            prefix,
            credentials: Source::find(properties, variables)?,
            agent: LazyLock::new(agent),
        })
    }

    pub(super) fn perform(&self, op: &StoreOp) -> StoreResult {
        let credentials = &self.credentials.load().map_err(StoreError::Failed)?;
        let object = &self.object(op.describe().1);
        match op {
            StoreOp::Put { parts, .. } => self.put(credentials, object, &parts.concat()),
            StoreOp::Get { range, .. } => self.get(credentials, object, range),
            StoreOp::Delete { .. } => {
                let action = self.bucket.delete_object(Some(credentials), object);
                match read_xml(self.send(action, (), 0)?) {
                    Ok(_) | Err(StoreError::Missing) => Ok(Bytes::new()),
                    Err(error) => Err(error),
                }
            }
            StoreOp::List { after, .. } => self.list(credentials, object, after),
            StoreOp::Copy { to, .. } => self.copy(credentials, object, &self.object(to)),
        }
    }

    fn object(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    fn put(&self, credentials: &Credentials, object: &str, body: &[u8]) -> StoreResult {
        let mut action = self.bucket.put_object(Some(credentials), object);
        let checksum = STANDARD.encode(crc32c::crc32c(body).to_be_bytes());
        action
            .headers_mut()
            .insert("x-amz-checksum-crc32c", checksum);
        let response = self.send(action, body, body.len() as u64)?;
        read_xml(response).map(|_| Bytes::new())
    }

    fn get(&self, credentials: &Credentials, object: &str, range: &Range<u64>) -> StoreResult {
        let length = range.end - range.start;
        let mut action = self.bucket.get_object(Some(credentials), object);
        action
            .headers_mut()
            .insert("range", format!("bytes={}-{}", range.start, range.end - 1));
        let response = self.send(action, (), length)?;
        let status = response.status().as_u16();
        let (skip, expected) = match status {
            // The server ignored the range, and sends the whole object.
            200 => (range.start, 0),
            206 => (
                0,
                partial_length(&response, range)
                    .ok_or_else(|| failed("HTTP 206 with the wrong range"))?,
            ),
            416 => return Ok(Bytes::new()),
            _ => return Err(rejection(status, &read_xml(response)?)),
        };
        let mut body = response.into_body().into_reader();
        io::copy(&mut body.by_ref().take(skip), &mut io::sink()).map_err(transport_error)?;
        if status == 206 {
            return fill(expected, |buffer| body.read_exact(buffer)).map_err(transport_error);
        }
        let bytes = read_at_most(body, length)?;
        // The cache counts lengths, so free the spare capacity.
        Ok(bytes.into_boxed_slice().into())
    }

    fn list(&self, credentials: &Credentials, prefix: &str, after: &str) -> StoreResult {
        let began = Instant::now();
        let mut token: Option<String> = None;
        while began.elapsed() < TIMEOUT {
            let mut action = self.bucket.list_objects_v2(Some(credentials));
            action.with_prefix(prefix);
            if let Some(token) = token.take() {
                action.with_continuation_token(token);
            } else if !after.is_empty() {
                action.with_start_after(self.object(after));
            }
            let xml = read_xml(self.send(action, (), 0)?)?;
            let listing = ListObjectsV2::parse_response(&xml)
                .map_err(|_| failed("the response is not an S3 listing"))?;
            let page: String = listing
                .contents
                .iter()
                .filter(|object| object.key.starts_with(prefix))
                .filter_map(|object| object.key.strip_prefix(self.prefix.as_str()))
                .filter(|key| is_key(key) && *key > after)
                .flat_map(|key| [key, "\n"])
                .collect();
            token = listing.next_continuation_token;
            // An empty page would end the caller's listing.
            if !page.is_empty() || token.is_none() {
                return Ok(page.into());
            }
        }
        Err(failed("the listing timed out"))
    }

    fn copy(&self, credentials: &Credentials, from: &str, to: &str) -> StoreResult {
        let mut action = self.bucket.put_object(Some(credentials), to);
        action.headers_mut().insert(
            "x-amz-copy-source",
            format!("/{}/{from}", self.bucket.name()),
        );
        // S3 sends the status before it copies.
        if read_xml(self.send(action, "", 0)?)?.contains("</CopyObjectResult>") {
            Ok(Bytes::new())
        } else {
            Err(failed("the response does not confirm the copy"))
        }
    }

    fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        body: impl AsSendBody,
        size: u64,
    ) -> Result<Response<Body>, StoreError> {
        let url = action.sign(SIGNATURE_LIFETIME);
        let mut request = Request::builder()
            .method(A::METHOD.to_str())
            .uri(url.as_str());
        for (name, value) in action.headers_mut().iter() {
            request = request.header(name, value);
        }
        let request = request.body(body).map_err(transport_error)?;
        let timeout = TIMEOUT + Duration::from_secs(size / BYTES_PER_SECOND_MIN);
        let request = self
            .agent
            .configure_request(request)
            .timeout_global(Some(timeout))
            .build();
        self.agent.run(request).map_err(transport_error)
    }
}

fn bucket(
    name: &str,
    properties: &OverrideMap,
    variables: Variables<'_>,
) -> Result<Bucket, String> {
    let region = setting(properties, REGION)
        .or_else(|| variables("AWS_REGION"))
        .or_else(|| variables("AWS_DEFAULT_REGION"))
        .unwrap_or_else(|| "us-east-1".to_owned());
    if !is_name(&region) {
        return Err(format!(
            "{REGION} or AWS_REGION: expected a name such as us-east-1"
        ));
    }
    let endpoint = setting(properties, ENDPOINT)
        .or_else(|| variables("AWS_ENDPOINT_URL_S3"))
        .or_else(|| variables("AWS_ENDPOINT_URL"));
    // Amazon's wildcard certificate does not cover a bucket name with dots.
    let prefers_path = endpoint.is_some() || name.contains('.');
    let style = if flag(properties, PATH_STYLE).unwrap_or(prefers_path) {
        UrlStyle::Path
    } else {
        UrlStyle::VirtualHost
    };
    let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let invalid = || {
        format!(
            "{ENDPOINT} or AWS_ENDPOINT_URL: expected http[s]://HOST[:PORT] with no user or password"
        )
    };
    if endpoint.contains(['@', '?', '#']) {
        return Err(invalid());
    }
    let endpoint = endpoint.parse().map_err(|_| invalid())?;
    Bucket::new(endpoint, style, name.to_owned(), region).map_err(|error| match error {
        rusty_s3::BucketError::ParseError(_) => {
            format!("{PATH_STYLE}: the bucket and endpoint do not form a host name; set it to true")
        }
        _ => invalid(),
    })
}

#[expect(deprecated, reason = "ring is the provider that TLS already links")]
fn agent() -> Agent {
    let authorities = rustls_native_certs::load_native_certs().certs;
    let authorities = authorities
        .iter()
        .map(|der| Certificate::from_der(der).to_owned());
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(RootCerts::from(authorities))
        .build();
    Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .max_idle_connections(THREADS)
        .max_idle_connections_per_host(THREADS)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        // A range can be far larger than its object, so a stalled read must not wait for the whole timeout.
        .timeout_per_read(Some(TIMEOUT))
        .build()
        .new_agent()
}

/// Returns the expected length of a partial response, or `None` if it starts at the wrong position.
fn partial_length(response: &Response<Body>, range: &Range<u64>) -> Option<u64> {
    let header = response.headers().get("content-range")?.to_str().ok()?;
    let (first, rest) = header.strip_prefix("bytes ")?.split_once('-')?;
    let size: u64 = rest.split_once('/')?.1.parse().ok()?;
    (first.parse::<u64>().ok()? == range.start)
        .then(|| range.end.min(size).saturating_sub(range.start))
}

fn read_at_most(body: impl Read, limit: u64) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::new();
    body.take(limit)
        .read_to_end(&mut bytes)
        .map_err(transport_error)?;
    Ok(bytes)
}

/// Returns the body of a successful response. An error can also come with status 200.
fn read_xml(response: Response<Body>) -> Result<String, StoreError> {
    let status = response.status();
    let bytes = read_at_most(response.into_body().into_reader(), XML_BYTES_MAX)?;
    let xml = String::from_utf8_lossy(&bytes);
    if status.is_success() && !xml.contains("</Error>") {
        Ok(xml.into_owned())
    } else {
        Err(rejection(status.as_u16(), &xml))
    }
}

fn rejection(status: u16, xml: &str) -> StoreError {
    match xml
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once("</Code>"))
    {
        Some(("NoSuchKey", _)) => StoreError::Missing,
        Some((code, _)) if code.len() <= 64 && is_name(code) => {
            failed(format!("HTTP {status} {code}"))
        }
        _ => failed(format!("HTTP {status}")),
    }
}

fn transport_error(error: impl Into<ureq::Error>) -> StoreError {
    match error.into() {
        ureq::Error::Io(error) => failed(error.to_string()),
        ureq::Error::Rustls(error) => failed(error.to_string()),
        ureq::Error::Timeout(_) => failed("the request timed out"),
        ureq::Error::HostNotFound => failed("host not found"),
        ureq::Error::ConnectionFailed => failed("connection failed"),
        // The others can quote the URL or the response.
        _ => failed("invalid HTTP request or response"),
    }
}
