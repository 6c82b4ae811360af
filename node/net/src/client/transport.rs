//! A client's socket, with or without TLS, which one task reads and writes at the same time.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::BufMut;
use rustix::net::{Shutdown, shutdown};
use seedlog_wire::client::Address;
use tokio::{io::Interest, net::TcpStream};

use crate::{
    resolver, sys,
    tls::{Connector, Tls},
};

#[expect(missing_debug_implementations, reason = "it holds session keys")]
pub struct Transport {
    socket: TcpStream,
    /// Never contended; the lock lets the task move between threads.
    tls: Option<Mutex<Box<Tls>>>,
}

impl Transport {
    pub async fn connect(to: &Address, tls: Option<Connector>) -> io::Result<Self> {
        let socket = resolver::connect(&to.host, to.port).await?;
        let tls = match tls {
            Some(connector) => Some(Mutex::new(connector.connect(&socket, &to.host).await?)),
            None => None,
        };
        Ok(Self { socket, tls })
    }

    pub fn into_parts(self) -> (TcpStream, Option<Box<Tls>>) {
        (
            self.socket,
            self.tls
                .map(|it| it.into_inner().unwrap_or_else(PoisonError::into_inner)),
        )
    }

    /// Reads at least one byte.
    pub async fn read(&self, target: &mut impl BufMut) -> io::Result<()> {
        let count = match &self.tls {
            Some(tls) => {
                poll_fn(|context| lock(tls).poll_read(&self.socket, context, target)).await?
            }
            None => {
                self.socket
                    .async_io(Interest::READABLE, || self.socket.try_read_buf(target))
                    .await?
            }
        };
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    pub async fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let write = || match &self.tls {
            Some(tls) => lock(tls).write(&self.socket, &[IoSlice::new(bytes)]),
            None => sys::send(&self.socket, &[IoSlice::new(bytes)], false),
        };
        self.socket.async_io(Interest::WRITABLE, write).await
    }

    /// Ends the sending direction.
    pub(super) fn finish(&self) -> io::Result<()> {
        if let Some(tls) = &self.tls {
            lock(tls).close(&self.socket);
        }
        Ok(shutdown(&self.socket, Shutdown::Write)?)
    }
}

fn lock(tls: &Mutex<Box<Tls>>) -> MutexGuard<'_, Box<Tls>> {
    tls.lock().unwrap_or_else(PoisonError::into_inner)
}
