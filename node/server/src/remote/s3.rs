//! An object store in an S3 bucket. Request URLs are signed, so they must not appear in an error.

use std::{
    fmt,
    io::{self, Read},
    ops::Range,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use seedlog_core::{
    config::{OverrideMap, broker_keys},
    remote::StoreOp,
};
use ureq::{
    AsSendBody, Body,
    http::{Request, Response},
};

use super::{
    URL, Variables,
    credentials::Source,
    failure::Failure,
    fill, flag,
    http::{Client, Timeouts, read_at_most, read_text},
    is_key, is_name, joined, setting,
    xml::Document,
};

pub(super) const ENDPOINT: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_ENDPOINT.name();
const PATH_STYLE: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_PATH_STYLE.name();
const REGION: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_REGION.name();

const TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a copy is unknown, and some servers are silent until it is done.
const COPY_TIMEOUTS: Timeouts = Timeouts::fixed(Duration::from_secs(300));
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
    client: Client,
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
            client: Client::new(variables)?,
        })
    }

    pub(super) fn perform(&self, op: &StoreOp) -> Result<Bytes, Failure> {
        let credentials = &self.credentials.load(&self.client)?;
        let object = &self.object(op.describe().1);
        match op {
            StoreOp::Put { parts, .. } => {
                let body = joined(parts).map_err(Failure::transport)?;
                self.put(credentials, object, &body)
            }
            StoreOp::Get { range, .. } => self.get(credentials, object, range),
            StoreOp::Delete { .. } => {
                let action = self.bucket.delete_object(Some(credentials), object);
                match read_xml(self.send(action, (), timeouts(0))?, credentials) {
                    Ok(_) | Err(Failure::Missing) => Ok(Bytes::new()),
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

    fn put(&self, credentials: &Credentials, object: &str, body: &[u8]) -> Result<Bytes, Failure> {
        let mut action = self.bucket.put_object(Some(credentials), object);
        let checksum = STANDARD.encode(crc32c::crc32c(body).to_be_bytes());
        action
            .headers_mut()
            .insert("x-amz-checksum-crc32c", checksum);
        let response = self.send(action, body, timeouts(body.len() as u64))?;
        read_xml(response, credentials).map(|_| Bytes::new())
    }

    fn get(
        &self,
        credentials: &Credentials,
        object: &str,
        range: &Range<u64>,
    ) -> Result<Bytes, Failure> {
        let length = range.end - range.start;
        let mut action = self.bucket.get_object(Some(credentials), object);
        action
            .headers_mut()
            .insert("range", format!("bytes={}-{}", range.start, range.end - 1));
        let response = self.send(action, (), timeouts(length))?;
        let status = response.status().as_u16();
        let (skip, expected) = match status {
            // The server ignored the range, and sends the whole object.
            200 => (range.start, 0),
            206 => (
                0,
                partial_length(&response, range).ok_or("HTTP 206 with the wrong range")?,
            ),
            416 => return Ok(Bytes::new()),
            _ => {
                read_xml(response, credentials)?;
                return Err(Failure::Other(format!("HTTP {status}")));
            }
        };
        let mut body = response.into_body().into_reader();
        io::copy(&mut body.by_ref().take(skip), &mut io::sink()).map_err(Failure::transport)?;
        if status == 206 {
            return fill(expected, |buffer| body.read_exact(buffer)).map_err(Failure::transport);
        }
        let bytes = read_at_most(body, length)?;
        // The cache counts lengths, so free the spare capacity.
        Ok(bytes.into_boxed_slice().into())
    }

    fn list(&self, credentials: &Credentials, prefix: &str, after: &str) -> Result<Bytes, Failure> {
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
            let listing = read_xml(self.send(action, (), timeouts(0))?, credentials)?;
            token = continuation(&listing)?.map(str::to_owned);
            let is_encoded = listing.text("/EncodingType") == Some("url");
            let mut page = String::new();
            for object in listing.all("/Contents/Key") {
                let object = match is_encoded {
                    true => percent_decode_str(object).decode_utf8_lossy(),
                    false => object.into(),
                };
                if object.starts_with(prefix)
                    && let Some(key) = object.strip_prefix(self.prefix.as_str())
                    && is_key(key)
                    && key > after
                {
                    page.extend([key, "\n"]);
                }
            }
            // An empty page would end the caller's listing.
            if !page.is_empty() || token.is_none() {
                return Ok(page.into());
            }
        }
        Err("the listing timed out".into())
    }

    fn copy(&self, credentials: &Credentials, from: &str, to: &str) -> Result<Bytes, Failure> {
        let mut action = self.bucket.put_object(Some(credentials), to);
        action.headers_mut().insert(
            "x-amz-copy-source",
            format!("/{}/{from}", self.bucket.name()),
        );
        // S3 sends the status before it copies.
        if read_xml(self.send(action, "", COPY_TIMEOUTS)?, credentials)?.has("/CopyObjectResult") {
            Ok(Bytes::new())
        } else {
            Err("the response does not confirm the copy".into())
        }
    }

    fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        body: impl AsSendBody,
        timeouts: Timeouts,
    ) -> Result<Response<Body>, Failure> {
        let url = action.sign(SIGNATURE_LIFETIME);
        let mut request = Request::builder()
            .method(A::METHOD.to_str())
            .uri(url.as_str());
        for (name, value) in action.headers_mut().iter() {
            request = request.header(name, value);
        }
        self.client.send(request, body, timeouts)
    }
}

pub(super) fn timeouts(size: u64) -> Timeouts {
    Timeouts {
        total: TIMEOUT + Duration::from_secs(size / BYTES_PER_SECOND_MIN),
        idle: TIMEOUT,
    }
}

pub(super) fn region(properties: &OverrideMap, variables: Variables<'_>) -> Result<String, String> {
    let region = setting(properties, REGION)
        .or_else(|| variables("AWS_REGION"))
        .or_else(|| variables("AWS_DEFAULT_REGION"))
        .unwrap_or_else(|| "us-east-1".to_owned());
    if !is_name(&region) {
        return Err(format!(
            "{REGION} or AWS_REGION: expected a name such as us-east-1"
        ));
    }
    Ok(region)
}

fn bucket(
    name: &str,
    properties: &OverrideMap,
    variables: Variables<'_>,
) -> Result<Bucket, String> {
    let region = region(properties, variables)?;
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

/// Returns the token of the next page. Nothing else may pass for the last one, or a restore would miss objects.
fn continuation(listing: &Document) -> Result<Option<&str>, Failure> {
    if !listing.has("/ListBucketResult") {
        return Err("the response is not an S3 listing".into());
    }
    match (
        listing.text("/IsTruncated"),
        listing.text("/NextContinuationToken"),
    ) {
        (Some("false" | "0"), _) => Ok(None),
        (Some(_), None) => Err("the listing is truncated, and has no continuation token".into()),
        (_, token) => Ok(token),
    }
}

/// Returns the expected length of a partial response, or `None` if it starts at the wrong position.
fn partial_length(response: &Response<Body>, range: &Range<u64>) -> Option<u64> {
    let header = response.headers().get("content-range")?.to_str().ok()?;
    let (first, rest) = header.strip_prefix("bytes ")?.split_once('-')?;
    let size: u64 = rest.split_once('/')?.1.parse().ok()?;
    (first.parse::<u64>().ok()? == range.start)
        .then(|| range.end.min(size).saturating_sub(range.start))
}

/// Returns the body of a successful response. An error can also come with status 200.
fn read_xml(response: Response<Body>, credentials: &Credentials) -> Result<Document, Failure> {
    let (head, body) = response.into_parts();
    let xml = read_text(body, XML_BYTES_MAX)?;
    let body = Document::parse(&xml).unwrap_or_default();
    // A malformed error is still an error.
    if head.status.is_success() && !body.has("/Error") && !xml.contains("</Error>") {
        return Ok(body);
    }
    let region = head.headers.get("x-amz-bucket-region");
    let region = region.and_then(|it| it.to_str().ok());
    let token = credentials.token().unwrap_or_default();
    let secrets = [credentials.key(), credentials.secret(), token];
    Err(Failure::rejection(
        head.status.as_u16(),
        &body,
        region,
        &secrets,
    ))
}
