//! Classifies and words failures. A server can quote the signed request, so its text is filtered before it is shown.

use seedlog_core::remote::StoreError;

use super::xml::Document;

const FIELD_CHARS_MAX: usize = 300;
/// A run of this many letters and digits may be a signature or part of a token. Error codes are shorter.
const OPAQUE_CHARS_MIN: usize = 40;
const HIDDEN: &str = "[hidden]";
const THROTTLING_CODES: [&str; 6] = [
    "SlowDown",
    "Throttl",
    "RequestThrottled",
    "RequestLimitExceeded",
    "TooManyRequests",
    "ServiceUnavailable",
];

#[derive(Clone, Debug)]
pub(super) enum Failure {
    Missing,
    /// The server asks for a later attempt.
    Throttled(String),
    Other(String),
}

impl Failure {
    /// Words an error response of S3 or STS. `region` is that of its headers.
    pub(super) fn rejection(
        status: u16,
        body: &Document,
        region: Option<&str>,
        secrets: &[&str],
    ) -> Self {
        let code = body.text("/Error/Code");
        if code == Some("NoSuchKey") {
            return Self::Missing;
        }
        // S3 also names the region when it is the right one.
        let region = region.filter(|_| matches!(status, 301 | 307 | 400));
        let mut text = format!("HTTP {status}");
        for (label, field) in [
            (" ", code),
            (": ", body.text("/Error/Message")),
            (" ", body.text("/Error/Details")),
            (
                "; the bucket's region is ",
                body.text("/Error/Region").or(region),
            ),
            ("; its endpoint is ", body.text("/Error/Endpoint")),
        ] {
            if let Some(field) = field {
                text.extend([label, &redact(field, secrets)]);
            }
        }
        match (status, code) {
            // A 503 without a code comes from a proxy, and can mean a wrong address.
            (429, _) | (503, Some(_)) | (200, Some("InternalError")) => Self::Throttled(text),
            (_, Some(code)) if THROTTLING_CODES.iter().any(|it| code.starts_with(it)) => {
                Self::Throttled(text)
            }
            _ => Self::Other(text),
        }
    }

    pub(super) fn transport(error: impl Into<ureq::Error>) -> Self {
        Self::Other(seedlog_net::http::describe(error.into()).to_string())
    }

    /// Names a source of credentials, whose failure must never pass for a missing object.
    pub(super) fn of_source(self, source: &str) -> Self {
        match self {
            Self::Missing => Self::Other(format!("{source}: not found")),
            Self::Throttled(text) => Self::Throttled(format!("{source}: {text}")),
            Self::Other(text) => Self::Other(format!("{source}: {text}")),
        }
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        Self::Other(text.to_owned())
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Missing => Self::Missing,
            StoreError::Failed(text) => Self::Other(text),
        }
    }
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Missing => Self::Missing,
            Failure::Throttled(text) | Failure::Other(text) => Self::Failed(text),
        }
    }
}

/// Returns one short line without the secrets, query parameters, encoded values or signatures.
fn redact(text: &str, secrets: &[&str]) -> String {
    let mut secrets = secrets.to_vec();
    // Longest first, since one can contain another.
    secrets.sort_by_key(|it| std::cmp::Reverse(it.len()));
    let secrets = secrets.into_iter().filter(|it| !it.is_empty());
    let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN));
    let words = text.split_whitespace().map(|word| {
        let mut runs = word.split(|it: char| !it.is_ascii_alphanumeric());
        let is_opaque = word.contains(['=', '%']) || runs.any(|it| it.len() >= OPAQUE_CHARS_MIN);
        if is_opaque { HIDDEN } else { word }
    });
    let characters = words.flat_map(|word| " ".chars().chain(word.chars()));
    characters
        .skip(1)
        .filter(|it| !it.is_control())
        .take(FIELD_CHARS_MAX)
        .collect()
}
