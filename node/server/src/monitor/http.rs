//! The HTTP listener: read-only, unauthenticated, with a bounded number of short-lived connections.

use std::{
    collections::VecDeque, convert::Infallible, io, net, rc::Rc, sync::Arc, thread, time::Duration,
};

use hyper::{
    Method, Request, Response, StatusCode, Uri, body::Incoming, header, server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime,
    sync::{Mutex, mpsc, oneshot},
    task::{JoinHandle, LocalSet, spawn_local},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Query, Snapshot,
    exposition::{self, Scrape},
    lag::Lags,
    meters::Meters,
    page::Page,
    stop_check::{self, StopCheck},
};
use crate::client::ClientSecurity;

/// A further connection replaces the oldest, so idle connections cannot lock health checks out.
const CONNECTIONS_MAX: usize = 16;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
const HEADER_BYTES_MAX: usize = 32 * 1024;
/// An event loop that does not respond for this long is unhealthy.
const LOOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the event loop time that HTTP clients can take.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(100);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Starts the HTTP thread. It ends when the returned receiver is dropped.
pub(super) fn spawn(
    listener: net::TcpListener,
    meters: Arc<Meters>,
    security: ClientSecurity,
) -> io::Result<(mpsc::Receiver<Query>, thread::JoinHandle<()>)> {
    tracing::info!(address = %listener.local_addr()?, "HTTP listener started");
    listener.set_nonblocking(true)?;
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let listener = {
        let _context = runtime.enter();
        TcpListener::from_std(listener)?
    };
    let (queries, receiver) = mpsc::channel(CONNECTIONS_MAX);
    let server = Server {
        queries,
        meters,
        security,
        next_snapshot: Mutex::new(Instant::now()),
    };
    let thread = thread::Builder::new()
        .name("seedlog-http".to_owned())
        .spawn(move || {
            LocalSet::new().block_on(&runtime, Rc::new(server).accept(listener));
            runtime.shutdown_background();
        })?;
    Ok((receiver, thread))
}

struct Server {
    queries: mpsc::Sender<Query>,
    meters: Arc<Meters>,
    /// For lag queries.
    security: ClientSecurity,
    next_snapshot: Mutex<Instant>,
}

impl Server {
    async fn accept(self: Rc<Self>, listener: TcpListener) {
        let mut connections: VecDeque<JoinHandle<()>> = VecDeque::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.queries.closed() => return,
            };
            let Ok((stream, _)) = accepted else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            connections.retain(|connection| !connection.is_finished());
            if connections.len() == CONNECTIONS_MAX
                && let Some(oldest) = connections.pop_front()
            {
                oldest.abort();
                // Frees its descriptor before the next accept.
                let _ = oldest.await;
            }
            connections.push_back(spawn_local(Rc::clone(&self).serve(stream)));
        }
    }

    async fn serve(self: Rc<Self>, stream: TcpStream) {
        let server = &*self;
        let service = service_fn(|request: Request<Incoming>| async move {
            let response = server.respond(request.method(), request.uri()).await;
            Ok::<_, Infallible>(response.unwrap_or_else(|| {
                plain(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the node is starting or not responding",
                )
            }))
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .max_buf_size(HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        if let Ok(Err(error)) = timeout(CONNECTION_TIMEOUT, connection).await {
            tracing::debug!(%error, "HTTP connection failed");
        }
    }

    async fn respond(&self, method: &Method, uri: &Uri) -> Option<Response<String>> {
        if ![Method::GET, Method::HEAD].contains(method) {
            return Some(plain(
                StatusCode::METHOD_NOT_ALLOWED,
                "this listener is read-only",
            ));
        }
        Some(match uri.path() {
            "/health" => {
                self.query(Query::Ready).await?;
                plain(StatusCode::OK, "ok")
            }
            "/ready" => match self.query(Query::Ready).await? {
                true => plain(StatusCode::OK, "ready"),
                false => plain(StatusCode::SERVICE_UNAVAILABLE, "not ready"),
            },
            "/in-sync" => match self.query(Query::InSync).await? {
                true => plain(StatusCode::OK, "in sync"),
                false => plain(StatusCode::SERVICE_UNAVAILABLE, "not in sync"),
            },
            "/may-stop" => self.may_stop(uri.query().unwrap_or_default()).await?,
            "/metrics" => self.metrics().await?,
            "/" => {
                let Snapshot {
                    status,
                    store,
                    conditions,
                    links,
                    ..
                } = self.snapshot().await?;
                let mut lags = Lags::local(&status);
                lags.fetch_groups(&status, &self.security).await;
                lags.fetch_high_watermarks(&status, &self.security).await;
                response(
                    StatusCode::OK,
                    "text/html; charset=utf-8",
                    Page {
                        status,
                        store,
                        links,
                        conditions,
                        lags,
                    }
                    .to_string(),
                )
            }
            _ => plain(
                StatusCode::NOT_FOUND,
                "not found; the paths are /, /metrics, /health, /ready, /in-sync and /may-stop",
            ),
        })
    }

    async fn may_stop(&self, query: &str) -> Option<Response<String>> {
        let Some(leaving) = stop_check::leaving(query) else {
            return Some(plain(
                StatusCode::BAD_REQUEST,
                "the only parameter is without=ID,...",
            ));
        };
        let status = self.snapshot().await?.status;
        let check = StopCheck::probe(&status, &leaving).await;
        let (code, verdict) = match check.objection() {
            Some(objection) => (StatusCode::SERVICE_UNAVAILABLE, objection),
            None => (StatusCode::OK, "may stop".to_owned()),
        };
        Some(plain(
            code,
            &format!("{verdict}\nbrokers: {}", check.brokers()),
        ))
    }

    async fn metrics(&self) -> Option<Response<String>> {
        let snapshot = self.snapshot().await?;
        let mut lags = Lags::local(&snapshot.status);
        lags.fetch_high_watermarks(&snapshot.status, &self.security)
            .await;
        let scrape = Scrape {
            snapshot,
            lags,
            meters: Arc::clone(&self.meters),
        };
        Some(response(
            StatusCode::OK,
            exposition::CONTENT_TYPE,
            scrape.render(),
        ))
    }

    async fn snapshot(&self) -> Option<Snapshot> {
        let mut next = self.next_snapshot.lock().await;
        sleep_until(*next).await;
        *next = Instant::now() + SNAPSHOT_INTERVAL;
        drop(next);
        self.query(Query::Snapshot).await
    }

    async fn query<T>(&self, query: fn(oneshot::Sender<T>) -> Query) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.queries.try_send(query(sender)).ok()?;
        timeout(LOOP_TIMEOUT, receiver).await.ok()?.ok()
    }
}

fn plain(status: StatusCode, line: &str) -> Response<String> {
    response(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<String> {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, content_type)
        .header(header::ALLOW, "GET, HEAD")
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; img-src data:",
        )
        .body(body)
        .expect("the headers are constants")
}
