//! Sends a JSON request to the first URL of a registry that responds.

use std::{cell::Cell, fmt::Display, io, panic, thread, time::Duration};

use seedlog_net::http;
use serde_json::Value;
use tokio::{runtime, time::timeout};
use ureq::http::{Request, Uri};

use super::settings::{Credentials, RegistrySettings};
use crate::tls::Connector;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// An invalid setting, an unreachable registry or its error response.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    message: String,
    pub(super) status: Option<u16>,
    pub(super) code: Option<i64>,
}

impl RegistryError {
    pub(super) fn new(message: impl Display) -> Self {
        Self {
            message: message.to_string(),
            status: None,
            code: None,
        }
    }

    fn of_response(status: u16, body: &Value) -> Self {
        let code = body["error_code"].as_i64();
        let shown = code.unwrap_or_else(|| status.into());
        let text = body["message"].as_str().unwrap_or("no message");
        let advice = match status {
            300..=399 => "; redirects are not followed",
            401 => "; check basic.auth.user.info or bearer.auth.token in --command-config",
            _ => "",
        };
        Self {
            message: format!("schema registry error {shown}: {text:.10000}{advice}"),
            status: Some(status),
            code,
        }
    }
}

#[derive(Debug)]
pub(super) struct Rest {
    servers: Vec<Server>,
    /// The server that responded last.
    current: Cell<usize>,
}

impl Rest {
    pub(super) fn new(
        urls: &str,
        settings: &RegistrySettings,
        timeout: Duration,
    ) -> Result<Self, String> {
        // Errors quote the URLs.
        if urls.contains('@') {
            return Err("a schema registry URL cannot hold credentials; set basic.auth.user.info in --command-config".to_owned());
        }
        let servers = urls
            .split(',')
            .map(|url| Server::new(url.trim(), settings, timeout));
        Ok(Self {
            servers: servers.collect::<Result<_, _>>()?,
            current: Cell::new(0),
        })
    }

    /// Sends a POST if there is a body, and otherwise a GET. The request must be safe to repeat.
    pub(super) fn call(&self, path: &str, body: Option<&Value>) -> Result<Value, RegistryError> {
        let mut failures = Vec::new();
        for _ in &self.servers {
            let server = &self.servers[self.current.get()];
            // The caller's thread may run a runtime, and runtimes do not nest.
            let joined = thread::scope(|scope| scope.spawn(|| server.send(path, body)).join());
            let failure = match joined.unwrap_or_else(|cause| panic::resume_unwind(cause)) {
                Ok((200..300, body)) => return Ok(body),
                Ok((status @ (408 | 429 | 500..), body)) => {
                    RegistryError::of_response(status, &body).message
                }
                Ok((status, body)) => return Err(RegistryError::of_response(status, &body)),
                Err(error) => error.to_string(),
            };
            failures.push(format!("{} ({failure})", server.url));
            self.current
                .set((self.current.get() + 1) % self.servers.len());
        }
        Err(RegistryError::new(format!(
            "no schema registry is available at {}; start one with `seedlog dev --schema-registry localhost:8081`, or name another with --schema-registry",
            failures.join(", ")
        )))
    }
}

#[derive(Debug)]
struct Server {
    url: String,
    tls: Option<Connector>,
    credentials: Option<Credentials>,
    timeout: Duration,
}

impl Server {
    fn new(url: &str, settings: &RegistrySettings, timeout: Duration) -> Result<Self, String> {
        let uri = url
            .parse::<Uri>()
            .ok()
            .filter(|_| !url.contains(['?', '#']));
        let tls =
            match uri.as_ref().and_then(Uri::scheme_str) {
                Some("https") => Some(settings.tls()?),
                Some("http") => None,
                _ => return Err(
                    "a schema registry URL must start with http:// or https://, and have no query"
                        .to_owned(),
                ),
            };
        let credentials = settings.credentials(tls.is_some())?;
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            tls,
            credentials,
            timeout,
        })
    }

    /// Returns the status and the body, which is null unless it is JSON.
    fn send(&self, path: &str, body: Option<&Value>) -> io::Result<(u16, Value)> {
        let mut head = Request::get(format!("{}{path}", self.url)).header("accept", MEDIA_TYPE);
        if let Some(credentials) = &self.credentials {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let header =
                runtime.block_on(async { timeout(self.timeout, credentials.header()).await })??;
            head = head.header("authorization", header);
        }
        if body.is_some() {
            head = head.method("POST").header("content-type", MEDIA_TYPE);
        }

        let body = body.map(Value::to_string);
        let (status, bytes) = http::send(
            head,
            body,
            self.tls.as_ref(),
            self.timeout,
            RESPONSE_BYTES_MAX,
        )?;
        Ok((
            status.as_u16(),
            serde_json::from_slice(&bytes).unwrap_or_default(),
        ))
    }
}
