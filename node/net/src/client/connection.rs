//! One connection of a client: a task that reads and a task that writes.

use std::{convert::Infallible, io, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_wire::{
    client::{Address, ClientInput},
    ids::ConnectionId,
    protocol::{FRAME_PREFIX_BYTES, frame_len},
};
use tokio::{sync::mpsc, task::JoinHandle};

use super::{transport::Transport, unsent::Frame};
use crate::{
    oidc::TokenSource,
    tls::{Connector, is_rejection, rejection},
};

pub(super) enum ConnectionEvent {
    Input(ClientInput),
    CannotConnect {
        connection: ConnectionId,
        to: Address,
        error: io::Error,
    },
    Token(Arc<TokenSource>, io::Result<String>),
}

/// Closes when dropped.
#[derive(Debug)]
pub(super) struct Connection {
    /// Unbounded: the machine limits requests in flight, and with acks=0 the caller limits the unsent bytes.
    frames: Option<mpsc::UnboundedSender<Frame>>,
    task: JoinHandle<()>,
}

impl Connection {
    /// Connects in the background and reports the result.
    pub(super) fn open(
        connection: ConnectionId,
        to: Address,
        tls: Option<Connector>,
        reporter: mpsc::Sender<ConnectionEvent>,
        frame_bytes_max: usize,
    ) -> Self {
        let (frames, to_write) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let last = run(connection, &to, tls, to_write, &reporter, frame_bytes_max).await;
            let event = last.unwrap_or_else(|error| ConnectionEvent::CannotConnect {
                connection,
                to,
                error,
            });
            // Fails only if the driver was dropped.
            let _ = reporter.send(event).await;
        });
        Self {
            frames: Some(frames),
            task,
        }
    }

    pub(super) fn send(&self, frame: Frame) {
        // The writer exits only with the connection, whose loss is reported separately.
        if let Some(frames) = &self.frames {
            let _ = frames.send(frame);
        }
    }

    /// Closes the connection once all queued frames are sent.
    pub(super) fn end(&mut self) {
        self.frames = None;
    }

    pub(super) async fn ended(&mut self) {
        // The task is not aborted elsewhere and does not panic.
        let _ = (&mut self.task).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Fails if it cannot connect; otherwise returns why the connection ended.
async fn run(
    connection: ConnectionId,
    to: &Address,
    tls: Option<Connector>,
    frames: mpsc::UnboundedReceiver<Frame>,
    reporter: &mpsc::Sender<ConnectionEvent>,
    frame_bytes_max: usize,
) -> io::Result<ConnectionEvent> {
    let transport = Transport::connect(to, tls).await?;
    let connected = ConnectionEvent::Input(ClientInput::Connected { connection });
    if reporter.send(connected).await.is_ok() {
        let error = tokio::select! {
            // Keep reading after the last write: the broker closes its side once it has read everything.
            Err(error) = write(&transport, frames) => error,
            Err(error) = read(connection, &transport, reporter, frame_bytes_max) => error,
        };
        // With TLS 1.3, a rejected client certificate shows only after the handshake.
        if is_rejection(&error) {
            return Err(error);
        }
    }
    Ok(ConnectionEvent::Input(ClientInput::Disconnected {
        connection,
    }))
}

/// Writes frames until the channel closes, then shuts down the sending side.
async fn write(
    transport: &Transport,
    mut frames: mpsc::UnboundedReceiver<Frame>,
) -> io::Result<()> {
    while let Some(frame) = frames.recv().await {
        frame.write(transport).await?;
    }
    transport.finish()
}

async fn read(
    connection: ConnectionId,
    transport: &Transport,
    reporter: &mpsc::Sender<ConnectionEvent>,
    frame_bytes_max: usize,
) -> io::Result<Infallible> {
    loop {
        let bytes = read_frame(transport, frame_bytes_max).await?;
        let event = ConnectionEvent::Input(ClientInput::Frame { connection, bytes });
        // Keep reading while the driver finishes: closing a socket with unread input discards its unsent output.
        let _ = reporter.send(event).await;
    }
}

pub async fn read_frame(transport: &Transport, frame_bytes_max: usize) -> io::Result<Bytes> {
    let mut prefix = [0; FRAME_PREFIX_BYTES];
    let mut missing = &mut prefix[..];
    while !missing.is_empty() {
        transport.read(&mut missing).await?;
    }
    let len = frame_len(prefix, frame_bytes_max).map_err(|error| match prefix {
        // The header of a TLS alert.
        [0x15, 0x03, ..] => rejection(
            "the listener requires TLS; set security.protocol to SSL or SASL_SSL".to_owned(),
        ),
        _ => io::Error::other(error),
    })?;
    // The buffer grows with the received bytes, not with the announced length.
    let mut frame = BytesMut::with_capacity(len.min(GROWTH));
    while frame.len() < len {
        let left = len - frame.len();
        if frame.capacity() == frame.len() {
            frame.reserve(left.min(frame.len().max(GROWTH)));
        }
        transport.read(&mut (&mut frame).limit(left)).await?;
    }
    Ok(frame.freeze())
}

const GROWTH: usize = 1 << 20;
