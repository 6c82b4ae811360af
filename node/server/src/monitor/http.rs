//! The HTTP listener: read-only, with a bounded number of short-lived connections.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    convert::Infallible,
    io,
    net::{self, IpAddr},
    rc::{Rc, Weak},
    sync::Arc,
    thread,
    time::Duration,
};

use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
    http::request::Parts,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime,
    sync::{OnceCell, mpsc, oneshot},
    task::{JoinHandle, LocalSet, spawn_local},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Query, Snapshot,
    access::{Denial, Gate, Peer, View},
    exposition::{self, Scrape},
    lag::Lags,
    meters::Meters,
    page::Page,
    stop_check::{self, StopCheck},
};
use crate::client::ClientSecurity;

/// A further connection replaces one, so idle connections cannot lock health checks out.
const CONNECTIONS_MAX: usize = 16;
/// How long a connection has to send its request before it can be replaced.
const REQUEST_GRACE: Duration = Duration::from_millis(20);
/// The same for the response, which may wait for a snapshot.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);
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
    gate: Gate,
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
    let thread = thread::Builder::new()
        .name("seedlog-http".to_owned())
        .spawn(move || {
            let server = Server {
                gate,
                queries,
                meters,
                security,
                next_snapshot: RefCell::default(),
                next_snapshot_at: Cell::new(Instant::now()),
            };
            LocalSet::new().block_on(&runtime, Rc::new(server).accept(listener));
            runtime.shutdown_background();
        })?;
    Ok((receiver, thread))
}

struct Server {
    gate: Gate,
    queries: mpsc::Sender<Query>,
    meters: Arc<Meters>,
    /// For lag queries.
    security: ClientSecurity,
    /// All requests of one interval share it.
    next_snapshot: RefCell<Weak<OnceCell<Option<Snapshot>>>>,
    next_snapshot_at: Cell<Instant>,
}

struct Connection {
    task: JoinHandle<()>,
    accepted_at: Instant,
    /// Whether it waits for the node, and not the node for it.
    is_served: Rc<Cell<bool>>,
}

/// Waits until one more connection fits, or can replace another.
async fn make_room(connections: &mut VecDeque<Connection>) {
    loop {
        connections.retain(|connection| !connection.task.is_finished());
        if connections.len() < CONNECTIONS_MAX {
            return;
        }

        let (index, grace) = match connections.iter().position(|it| !it.is_served.get()) {
            Some(idle) => (idle, REQUEST_GRACE),
            None => (0, RESPONSE_GRACE),
        };
        if connections[index].accepted_at.elapsed() < grace {
            sleep(REQUEST_GRACE).await;
        } else if let Some(Connection { task, .. }) = connections.remove(index) {
            task.abort();
            // Frees its descriptor before the next accept.
            let _ = task.await;
        }
    }
}

impl Server {
    async fn accept(self: Rc<Self>, listener: TcpListener) {
        let mut connections: VecDeque<Connection> = VecDeque::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.queries.closed() => return,
            };
            let Ok((stream, peer)) = accepted else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            make_room(&mut connections).await;

            let is_served = Rc::default();
            let connection = Rc::clone(&self).serve(stream, peer.ip(), Rc::clone(&is_served));
            connections.push_back(Connection {
                task: spawn_local(async {
                    let _ = timeout(CONNECTION_TIMEOUT, connection).await;
                }),
                accepted_at: Instant::now(),
                is_served,
            });
        }
    }

    async fn serve(self: Rc<Self>, stream: TcpStream, host: IpAddr, is_served: Rc<Cell<bool>>) {
        let Some((stream, peer)) = self.gate.accept(stream, host).await else {
            return;
        };
        let (server, peer, is_served) = (&*self, &peer, &*is_served);
        let service = service_fn(|request: Request<Incoming>| async move {
            is_served.set(true);
            let response = server.respond(peer, &request.into_parts().0).await;
            is_served.set(false);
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
        if let Err(error) = connection.await {
            tracing::debug!(%error, "HTTP connection failed");
        }
    }

    async fn respond(&self, peer: &Peer, head: &Parts) -> Option<Response<String>> {
        if ![Method::GET, Method::HEAD].contains(&head.method) {
            return Some(plain(
                StatusCode::METHOD_NOT_ALLOWED,
                "this listener is read-only",
            ));
        }
        Some(match head.uri.path() {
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
            "/" | "/login" | "/metrics" | "/may-stop" => self.report(peer, head).await?,
            _ => plain(
                StatusCode::NOT_FOUND,
                "not found; the paths are /, /login, /metrics, /health, /ready, /in-sync and /may-stop",
            ),
        })
    }

    /// Serves the paths whose content depends on the caller.
    async fn report(&self, peer: &Peer, head: &Parts) -> Option<Response<String>> {
        // The snapshot has the time limit that a login lacks, should the event loop hang.
        let snapshot = self.snapshot().await?;
        let view = match head.uri.path() {
            // A browser asks for a password only after a 401.
            "/login" => (self.gate.admit(peer, &head.headers).await).map(|()| View::Names),
            _ => self.gate.view(peer, &head.headers).await,
        };
        let view = match view {
            Ok(view) => view,
            Err(denial) => return Some(denied(&denial)),
        };
        Some(match head.uri.path() {
            "/may-stop" => may_stop(&snapshot, view, head.uri.query().unwrap_or_default()).await,
            "/metrics" => self.metrics(snapshot, view).await,
            _ => self.page(snapshot, view).await,
        })
    }

    async fn page(&self, snapshot: Snapshot, view: View) -> Response<String> {
        let Snapshot {
            status,
            store,
            conditions,
            links,
            ..
        } = snapshot;
        let mut lags = Lags::local(&status);
        if view == View::Names {
            lags.fetch_groups(&status, &self.security).await;
            lags.fetch_high_watermarks(&status, &self.security).await;
        }
        let page = Page {
            view,
            status,
            store,
            links,
            conditions,
            lags,
        };
        response(StatusCode::OK, "text/html; charset=utf-8", page.to_string())
    }

    async fn metrics(&self, snapshot: Snapshot, view: View) -> Response<String> {
        let mut lags = Lags::local(&snapshot.status);
        if view == View::Names {
            lags.fetch_high_watermarks(&snapshot.status, &self.security)
                .await;
            lags.fetch_retained(&snapshot.status, &self.security).await;
        }
        let scrape = Scrape {
            view,
            snapshot,
            lags,
            meters: Arc::clone(&self.meters),
        };
        response(StatusCode::OK, exposition::CONTENT_TYPE, scrape.render())
    }

    async fn snapshot(&self) -> Option<Snapshot> {
        let shared = self.next_snapshot.borrow().upgrade().unwrap_or_default();
        self.next_snapshot.replace(Rc::downgrade(&shared));
        let take = || async {
            sleep_until(self.next_snapshot_at.get()).await;
            self.next_snapshot_at
                .set(Instant::now() + SNAPSHOT_INTERVAL);
            // A later request must not get a snapshot that is older than itself.
            self.next_snapshot.take();
            self.query(Query::Snapshot).await
        };
        shared.get_or_init(take).await.clone()
    }

    async fn query<T>(&self, query: fn(oneshot::Sender<T>) -> Query) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.queries.try_send(query(sender)).ok()?;
        timeout(LOOP_TIMEOUT, receiver).await.ok()?.ok()
    }
}

async fn may_stop(snapshot: &Snapshot, view: View, query: &str) -> Response<String> {
    let Some(leaving) = stop_check::leaving(query) else {
        return plain(
            StatusCode::BAD_REQUEST,
            "the only parameter is without=ID,...",
        );
    };
    let check = StopCheck::probe(&snapshot.status, &leaving).await;
    let (code, verdict) = match check.objection(view) {
        Some(objection) => (StatusCode::SERVICE_UNAVAILABLE, objection),
        None => (StatusCode::OK, "may stop".to_owned()),
    };
    let (brokers, halts) = (check.brokers(), check.halts(view));
    plain(code, &format!("{verdict}\nbrokers: {brokers}{halts}"))
}

fn denied(denial: &Denial) -> Response<String> {
    match denial {
        Denial::NoCredentials | Denial::WrongCredentials => {
            let mut response = plain(StatusCode::UNAUTHORIZED, "missing or wrong credentials");
            let challenge = HeaderValue::from_static("Basic realm=\"seedlog\"");
            let headers = response.headers_mut();
            headers.insert(header::WWW_AUTHENTICATE, challenge);
            response
        }
        Denial::Anonymous(reason) => plain(StatusCode::FORBIDDEN, reason),
        Denial::Forbidden(reason) => plain(StatusCode::FORBIDDEN, reason),
        Denial::Unavailable => plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "the node is starting, stopping, or out of sync with the controller quorum",
        ),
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
