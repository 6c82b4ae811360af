//! One address for the schema registry that hides broker faults: many registry clients take a single URL and never retry.
//!
//! Forwarding TCP would not do, because a kill also fails the requests in flight, and all brokers can be down at once.

use std::{future::poll_fn, io, net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use hyper::{
    Request, Response,
    body::{Body as _, Incoming},
    client, server,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{self, Instant},
};

const BODY_BYTES_MAX: usize = 16 << 20;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const BACKOFF: Duration = Duration::from_millis(50);

/// Serves until it is dropped. `brokers` must not be empty.
pub async fn serve(listener: TcpListener, brokers: Arc<[SocketAddr]>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            time::sleep(BACKOFF).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let brokers = Arc::clone(&brokers);
        let service = service_fn(move |request| forward(Arc::clone(&brokers), request));
        let connection =
            server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        connections.spawn(connection);
    }
}

/// Tries the brokers in turn until one responds without a server error.
async fn forward(
    brokers: Arc<[SocketAddr]>,
    request: Request<Incoming>,
) -> io::Result<Response<String>> {
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, read(body).await?);
    let (deadline, mut index) = (Instant::now() + REQUEST_TIMEOUT, 0);
    loop {
        let attempt =
            time::timeout(ATTEMPT_TIMEOUT, exchange(brokers[index], request.clone())).await;
        let is_served = matches!(&attempt, Ok(Ok(it)) if !it.status().is_server_error());
        if is_served || Instant::now() >= deadline {
            return attempt?;
        }
        index = (index + 1) % brokers.len();
        time::sleep(BACKOFF).await;
    }
}

async fn exchange(broker: SocketAddr, request: Request<String>) -> io::Result<Response<String>> {
    let stream = TokioIo::new(TcpStream::connect(broker).await?);
    let (mut sender, connection) = client::conn::http1::handshake::<_, String>(stream)
        .await
        .map_err(io::Error::other)?;
    // Dropping the set closes the connection.
    let mut task = JoinSet::new();
    task.spawn(connection);
    let response = sender
        .send_request(request)
        .await
        .map_err(io::Error::other)?;
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, read(body).await?))
}

async fn read(mut body: Incoming) -> io::Result<String> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        bytes.extend(
            frame
                .map_err(io::Error::other)?
                .into_data()
                .unwrap_or_default(),
        );
        if bytes.len() > BODY_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the body exceeds the limit of {BODY_BYTES_MAX} bytes"
            )));
        }
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}
