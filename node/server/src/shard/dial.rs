//! Opens outbound connections to other nodes, and to the sources of cluster links.

use std::{
    cell::RefCell,
    collections::{HashMap, VecDeque},
    future::poll_fn,
    io,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use seedlog_core::{
    broker::{
        Call,
        mirroring::{self, DialledLink},
    },
    client::Address,
    ids::ConnectionId,
};
use tokio::{net::TcpStream, task::AbortHandle};

use super::{
    Shard,
    connection::Connection,
    socket::{Origin, Socket},
    tasks::spawn,
};
use crate::{
    client::LinkFiles,
    resolver,
    tls::{Connector, Tls},
};

#[derive(Debug)]
struct DialRequest {
    id: ConnectionId,
    host: String,
    port: u16,
    frame_bytes_max: usize,
    tls: Option<Connector>,
    link: Option<(LinkFiles, DialledLink)>,
}

/// Connection attempts in progress.
#[derive(Debug, Default)]
pub(super) struct Dials {
    requests: VecDeque<DialRequest>,
    under_way: HashMap<ConnectionId, AbortHandle>,
    waker: Option<Waker>,
}

/// Spawns a task per requested connection, which connects and then serves it. The machine enforces the connect timeout.
pub(super) async fn dial(shard: Rc<RefCell<Shard>>) {
    loop {
        let request = poll_fn(|context| shard.borrow_mut().dials.poll_dial_request(context)).await;
        let id = request.id;
        let task = spawn(connect(Rc::clone(&shard), request));
        let mut shard = shard.borrow_mut();
        shard.dials.under_way.insert(id, task.abort_handle());
    }
}

async fn connect(shard: Rc<RefCell<Shard>>, request: DialRequest) {
    let id = request.id;
    let connected = open(&request).await;
    let admitted = connected.and_then(|(stream, tls)| admit(&shard, stream, tls, &request));
    if let Err(error) = admitted {
        tracing::debug!(%error, host = request.host, port = request.port, "cannot connect to node");
        let mut shard = shard.borrow_mut();
        shard.log_tls_failure(None, &format!("{}:{}", request.host, request.port), &error);
        if shard.dials.under_way.remove(&id).is_some() {
            if request.link.is_some() {
                let reason = error.to_string();
                shard.turn(|shard| {
                    shard.feed(Call::DialFailed {
                        connection: id,
                        reason,
                    })
                });
            }
            shard.turn(|shard| shard.feed(Call::Closed { connection: id }));
        }
        return;
    }
    poll_fn(|context| shard.borrow_mut().poll_connection(id, context)).await;
}

async fn open(request: &DialRequest) -> io::Result<(TcpStream, Option<Box<Tls>>)> {
    if mirroring::is_source(request.id) {
        let (files, link) = request
            .link
            .as_ref()
            .ok_or(io::ErrorKind::ConnectionAborted)?;
        let transport = files
            .connect(link, Address::new(&request.host, request.port))
            .await;
        return Ok(transport.map_err(io::Error::other)?.into_parts());
    }
    let stream = resolver::connect(&request.host, request.port).await?;
    let tls = match &request.tls {
        Some(connector) => Some(connector.connect(&stream, &request.host).await?),
        None => None,
    };
    Ok((stream, tls))
}

fn admit(
    shard: &Rc<RefCell<Shard>>,
    stream: TcpStream,
    tls: Option<Box<Tls>>,
    request: &DialRequest,
) -> io::Result<()> {
    let peer = stream.peer_addr()?;
    let id = request.id;
    shard.borrow_mut().turn(|shard| {
        shard.dials.under_way.remove(&id);
        let now = shard.now.instant;
        let socket = Socket::new(stream, tls, shard.memory.open_account(id));
        let connection =
            Connection::new(socket, peer, Origin::Dialled(request.frame_bytes_max), now);
        shard.connections.insert(id, connection);
        shard.feed(Call::Dialled { connection: id });
    });
    Ok(())
}

impl Dials {
    fn poll_dial_request(&mut self, context: &Context<'_>) -> Poll<DialRequest> {
        if let Some(request) = self.requests.pop_front() {
            return Poll::Ready(request);
        }
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Shard {
    pub(super) fn on_dial(
        &mut self,
        id: ConnectionId,
        host: String,
        port: u16,
        frame_bytes_max: usize,
    ) {
        let link = self
            .machine
            .broker()
            .and_then(|it| mirroring::dialled_link(it, id));
        self.dials.requests.push_back(DialRequest {
            link: link.map(|it| (self.security.link_files.clone(), it)),
            id,
            host,
            port,
            frame_bytes_max,
            tls: self
                .machine
                .dialled_listener(id)
                .and_then(|kind| self.security.connector(kind)),
        });
        if let Some(waker) = self.dials.waker.take() {
            waker.wake();
        }
    }

    /// Cancels a connection attempt. Returns whether there was one.
    pub(super) fn stop_dialling(&mut self, id: ConnectionId) -> bool {
        if let Some(task) = self.dials.under_way.remove(&id) {
            task.abort();
            return true;
        }
        let before = self.dials.requests.len();
        self.dials.requests.retain(|request| request.id != id);
        self.dials.requests.len() < before
    }
}
