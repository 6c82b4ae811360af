//! A `file`, `http` or `https` URL of an issuer. Errors quote no response, which may hold a token.

use std::{io, path::PathBuf, thread, time::Duration};

use seedlog_wire::properties::OverrideMap;
use tokio::{sync::oneshot, task::spawn_blocking, time::timeout};
use ureq::http::{Request, StatusCode, Uri, header};

use crate::{
    http,
    text_file::read_text,
    tls::{self, Connector, rejection},
};

const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub enum Endpoint {
    File(PathBuf),
    Http(Http),
}

#[derive(Debug)]
pub struct Http {
    uri: Uri,
    tls: Option<Connector>,
}

/// A form to post, with its `Authorization` header.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Form {
    pub(super) authorization: String,
    pub(super) body: String,
}

impl Endpoint {
    /// As in Kafka, the `ssl.*` options of the JAAS entry configure the connection.
    pub fn parse(url: &str, jaas: &OverrideMap) -> Result<Self, String> {
        const FORM: &str =
            "expected a URL that starts with https://, http:// or file:/, without a user name";
        if let Some(path) = url.strip_prefix("file:") {
            let path = path.strip_prefix("//").unwrap_or(path);
            return Ok(Self::File(path.into()));
        }
        let uri: Uri = url.parse().map_err(|_| FORM)?;
        let authority = uri.authority().filter(|it| !it.as_str().contains('@'));
        authority.ok_or(FORM)?;
        let mut names = jaas.keys().filter(|name| name.starts_with("ssl."));
        if let Some(name) = names.find(|name| !tls::SETTINGS.contains(&name.as_str())) {
            return Err(format!("the JAAS option {name} is not supported"));
        }
        let tls = match uri.scheme_str() {
            Some("https") => Some(Connector::load(jaas)?),
            Some("http") => None,
            _ => return Err(FORM.to_owned()),
        };
        Ok(Self::Http(Http { uri, tls }))
    }

    /// Returns the content. The error is a [`rejection`] if the server will not accept the same request later.
    pub async fn read(&self, form: Option<&Form>) -> io::Result<String> {
        let content = async {
            match self {
                Self::File(path) => {
                    let path = path.clone();
                    spawn_blocking(move || read_text(&path)).await?
                }
                Self::Http(http) => http.request(form).await,
            }
        };
        let timed_out = |_| io::Error::other(format!("no response within {TIMEOUT:?}"));
        timeout(TIMEOUT, content).await.map_err(timed_out)?
    }
}

impl Http {
    async fn request(&self, form: Option<&Form>) -> io::Result<String> {
        let mut request = Request::get(&self.uri).header(header::ACCEPT, "application/json");
        if let Some(form) = form {
            request = request
                .method("POST")
                .header(header::AUTHORIZATION, &form.authorization)
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }

        // Not a blocking task, for which a runtime would wait when it shuts down.
        let (body, tls) = (form.map(|it| it.body.clone()), self.tls.clone());
        let (sender, response) = oneshot::channel();
        thread::Builder::new().spawn(move || {
            sender.send(http::send(
                request,
                body,
                tls.as_ref(),
                TIMEOUT,
                BODY_BYTES_MAX,
            ))
        })?;
        let (status, body) = response.await.map_err(io::Error::other)??;

        let text = format!("the issuer responded with status {status}");
        match status {
            StatusCode::OK => String::from_utf8(body).map_err(io::Error::other),
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
                Err(io::Error::other(text))
            }
            _ if status.is_server_error() => Err(io::Error::other(text)),
            _ if status.is_redirection() => Err(rejection(text + "; redirects are not followed")),
            _ => Err(rejection(text)),
        }
    }
}
