//! One HTTP request over a Kafka client's socket, so that all `ssl.*` properties apply. It follows no redirect and uses no proxy.

use std::{convert::Infallible, future::poll_fn, io, pin::Pin};

use hyper::{
    Request, StatusCode, Uri, body::Body as _, client::conn::http1, header, http::request::Builder,
};
use hyper_util::rt::TokioIo;
use seedlog_wire::client::Address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use crate::{
    client::Transport,
    tls::{self, Connector},
};

const CHUNK_BYTES: usize = 16 << 10;

/// Returns the response's status and its body of at most `bytes_max`. `head` has the method and the caller's headers.
pub async fn send(
    uri: &Uri,
    tls: Option<Connector>,
    head: Builder,
    body: String,
    bytes_max: usize,
) -> io::Result<(StatusCode, Vec<u8>)> {
    let authority = uri
        .authority()
        .ok_or_else(|| io::Error::other("the URL has no host"))?;
    let default_port = if tls.is_some() { 443 } else { 80 };
    let address = Address::new(
        authority.host().trim_matches(['[', ']']),
        uri.port_u16().unwrap_or(default_port),
    );
    let request = head
        .uri(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(header::HOST, authority.as_str())
        .header(header::USER_AGENT, "seedlog")
        .body(body)
        .map_err(io::Error::other)?;
    let transport = Transport::connect(&address, tls).await?;
    let (near, far) = tokio::io::duplex(CHUNK_BYTES);
    tokio::select! {
        response = exchange(near, request, bytes_max) => response,
        Err(error) = relay(&transport, far) => Err(error),
    }
}

async fn exchange(
    stream: DuplexStream,
    request: Request<String>,
    bytes_max: usize,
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
            if body.len() > bytes_max {
                return Err(io::Error::other(format!(
                    "the response exceeds {bytes_max} bytes"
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
