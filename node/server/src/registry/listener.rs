//! Accepts connections, up to a limit.

use std::{
    cell::Cell,
    io,
    net::{self, IpAddr},
    rc::Rc,
    thread,
    time::Duration,
};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use seedlog_schema::STACK_BYTES;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime,
    sync::mpsc,
    task::{JoinHandle, LocalSet, spawn_local},
    time::{Instant, sleep},
};

use super::{Message, Security, broker_handle::BrokerHandle, http::Server};
use crate::tls::{UNTRUSTED, rejection};

/// For the next request's header. Longer than clients keep an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const HEADER_BYTES_MAX: usize = 64 << 10;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// When a connection last sent an authenticated request.
type LastUse = Rc<Cell<Option<Instant>>>;

/// Starts the REST thread. It ends when the returned receiver is dropped.
pub(crate) fn spawn(
    listener: net::TcpListener,
    security: Security,
    connections_max: usize,
) -> io::Result<(mpsc::Receiver<Message>, thread::JoinHandle<()>)> {
    tracing::info!(address = %listener.local_addr()?, security = security.listener_name, "schema registry started");
    listener.set_nonblocking(true)?;
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name(super::WORKER_THREAD)
        .thread_stack_size(STACK_BYTES)
        .build()?;
    let listener = {
        let _context = runtime.enter();
        TcpListener::from_std(listener)?
    };
    let (broker_handle, receiver) = BrokerHandle::new();
    let thread = thread::Builder::new()
        .name("seedlog-schemas".to_owned())
        .stack_size(STACK_BYTES)
        .spawn(move || {
            LocalSet::new().block_on(
                &runtime,
                accept(
                    Rc::new(Server::new(broker_handle, security)),
                    listener,
                    connections_max,
                ),
            );
            runtime.shutdown_background();
        })?;
    Ok((receiver, thread))
}

async fn accept(server: Rc<Server>, listener: TcpListener, connections_max: usize) {
    let mut connections: Vec<(LastUse, JoinHandle<()>)> = Vec::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = server.broker_handle.closed() => return,
        };
        let Ok((stream, peer)) = accepted else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        connections.retain(|(_, task)| !task.is_finished());
        if connections.len() >= connections_max {
            let (_, task) = connections.remove(victim(&connections));
            task.abort();
            // Frees its descriptor before the next accept.
            let _ = task.await;
        }
        let last_use = LastUse::default();
        connections.push((
            Rc::clone(&last_use),
            spawn_local(serve(Rc::clone(&server), stream, peer.ip(), last_use)),
        ));
    }
}

/// Chooses the oldest connection of the larger kind, authenticated or not, so that neither kind can lock the other out.
fn victim(connections: &[(LastUse, JoinHandle<()>)]) -> usize {
    let uses = connections.iter().map(|(it, _)| it.get()).zip(0..);
    let has_many_new = uses.clone().filter(|(it, _)| it.is_none()).count() * 2 > connections.len();
    uses.filter(|(it, _)| it.is_none() == has_many_new)
        .min()
        .map_or(0, |(_, index)| index)
}

async fn serve(server: Rc<Server>, stream: TcpStream, host: IpAddr, last_use: LastUse) {
    let _ = stream.set_nodelay(true);
    let Some((stream, peer)) = server.guard.accept(stream, host).await else {
        return;
    };
    let (server, peer, last_use) = (&*server, &peer, &last_use);
    let service = service_fn(|request| async move {
        // The error closes the connection, so that a client with a new certificate opens another.
        if peer.certificate.as_ref().is_some_and(|it| !it.is_trusted()) {
            server.guard.warn(host, UNTRUSTED);
            return Err(rejection(UNTRUSTED.to_owned()));
        }
        Ok(server
            .respond(peer, request, &|| last_use.set(Some(Instant::now())))
            .await)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .half_close(true)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(%error, "schema registry connection failed");
    }
}
