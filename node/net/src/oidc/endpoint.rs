//! A `file`, `http` or `https` URL of an issuer. Errors quote no response, which may hold a token.

use std::{convert::Infallible, future::poll_fn, io, path::PathBuf, pin::Pin, time::Duration};

use hyper::{Request, StatusCode, Uri, body::Body as _, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use seedlog_wire::{client::Address, properties::OverrideMap};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
    task::spawn_blocking,
    time::timeout,
};

use crate::{
    client::Transport,
    text_file::read_text,
    tls::{self, Connector, rejection},
};

const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 1 << 20;
const CHUNK_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub enum Endpoint {
    File(PathBuf),
    Http(Http),
}

#[derive(Debug)]
pub struct Http {
    uri: Uri,
    address: Address,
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
        let host = authority.ok_or(FORM)?.host().trim_matches(['[', ']']);
        let mut names = jaas.keys().filter(|name| name.starts_with("ssl."));
        if let Some(name) = names.find(|name| !tls::SETTINGS.contains(&name.as_str())) {
            return Err(format!("the JAAS option {name} is not supported"));
        }
        let (port, tls) = match uri.scheme_str() {
            Some("https") => (443, Some(Connector::load(jaas, "")?)),
            Some("http") => (80, None),
            _ => return Err(FORM.to_owned()),
        };
        let address = Address::new(host, uri.port_u16().unwrap_or(port));
        Ok(Self::Http(Http { uri, address, tls }))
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
        let authority = self.uri.authority().expect("the URL was checked");
        let mut request = Request::builder()
            .uri(self.uri.path_and_query().map_or("/", |it| it.as_str()))
            .header(header::HOST, authority.as_str())
            .header(header::USER_AGENT, "seedlog")
            .header(header::ACCEPT, "application/json");
        if let Some(form) = form {
            request = request
                .method("POST")
                .header(header::AUTHORIZATION, &form.authorization)
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = request.body(form.map(|it| it.body.clone()).unwrap_or_default());
        let transport = Transport::connect(&self.address, self.tls.clone()).await?;
        let (near, far) = tokio::io::duplex(CHUNK_BYTES);
        let (status, body) = tokio::select! {
            response = exchange(near, request.map_err(io::Error::other)?) => response?,
            Err(error) = relay(&transport, far) => return Err(error),
        };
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

async fn exchange(
    stream: DuplexStream,
    request: Request<String>,
) -> io::Result<(StatusCode, Vec<u8>)> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    let response = async {
        let mut response = sender
            .send_request(request)
            .await
            .map_err(io::Error::other)?;
        let mut body = Vec::new();
        while let Some(frame) =
            poll_fn(|context| Pin::new(response.body_mut()).poll_frame(context)).await
        {
            body.extend(
                frame
                    .map_err(io::Error::other)?
                    .into_data()
                    .unwrap_or_default(),
            );
            if body.len() > BODY_BYTES_MAX {
                return Err(io::Error::other(format!(
                    "the response exceeds {BODY_BYTES_MAX} bytes"
                )));
            }
        }
        Ok((response.status(), body))
    };
    tokio::select! {
        biased;
        response = response => response,
        Err(error) = connection => Err(io::Error::other(error)),
    }
}

/// Moves bytes between hyper and the socket, whose TLS is not a tokio stream.
async fn relay(transport: &Transport, stream: DuplexStream) -> io::Result<Infallible> {
    let (mut requests, mut responses) = tokio::io::split(stream);
    let send = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let count @ 1.. = requests.read(&mut chunk).await? {
            let mut rest = &chunk[..count];
            while !rest.is_empty() {
                rest = &rest[transport.write(rest).await?..];
            }
        }
        Ok(())
    };
    let receive = async {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            match transport.read(&mut chunk).await {
                Err(error) if tls::is_rejection(&error) => return Err(error),
                // hyper decides whether the response was complete.
                Err(_) => return responses.shutdown().await,
                Ok(()) if responses.write_all(&chunk).await.is_err() => return Ok(()),
                Ok(()) => {}
            }
        }
    };
    tokio::try_join!(send, receive)?;
    std::future::pending().await
}
