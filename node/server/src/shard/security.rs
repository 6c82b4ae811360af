//! The shard's part in security: TLS handshakes, the deadline for SASL, and reloads of certificates and token keys.

use std::{cell::RefCell, io, net::SocketAddr, rc::Rc, time::Duration};

use seedlog_core::ids::ConnectionId;
use seedlog_core::recording::Call;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::{spawn_blocking, spawn_local},
    time::{sleep, timeout},
};

use super::Shard;
use crate::{
    machine::Machine,
    tls::{Acceptor, Tls, is_rejection},
};

/// For the TLS handshake, and again for SASL.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(10);
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const ALERT_LINGER: Duration = Duration::from_secs(1);
const ALERT_DRAIN_BYTES: u64 = 64 * 1024;

/// Returns the session and the peer's principal. Health checks, which connect and send nothing, are not logged.
pub(super) async fn handshake<M: Machine>(
    shard: &RefCell<Shard<M>>,
    acceptor: &Acceptor,
    stream: &mut TcpStream,
    peer: SocketAddr,
) -> Option<(Box<Tls>, String)> {
    let error = match timeout(AUTHENTICATION_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(accepted)) => return Some(accepted),
        Ok(Err(error)) if is_rejection(&error) => error,
        _ => {
            tracing::debug!(%peer, limit = ?AUTHENTICATION_TIMEOUT, "TLS handshake abandoned or timed out");
            return None;
        }
    };
    shard
        .borrow_mut()
        .log_tls_failure(Some(acceptor.listener()), &peer.to_string(), &error);
    // Closing with unread input would reset the connection, and the peer might miss the alert.
    stream.shutdown().await.ok()?;
    let _ = timeout(
        ALERT_LINGER,
        tokio::io::copy(&mut stream.take(ALERT_DRAIN_BYTES), &mut tokio::io::sink()),
    )
    .await;
    None
}

pub(super) async fn reload_certificates<M: Machine>(shard: Rc<RefCell<Shard<M>>>) {
    while shard.borrow().security.uses_tls() {
        sleep(RELOAD_INTERVAL).await;
        let security = shard.borrow().security.clone();
        let dynamic = shard.borrow().machine.dynamic_tls_settings();
        if spawn_blocking(move || security.reload(&dynamic))
            .await
            .is_err()
        {
            return;
        }
    }
}

/// Starts one task for each OAUTHBEARER listener, which gives the broker its issuer's keys.
pub(super) fn follow_issuers<M: Machine + 'static>(shard: &Rc<RefCell<Shard<M>>>) {
    for (listener, issuer) in shard.borrow().security.issuers().iter().cloned() {
        let shard = Rc::clone(shard);
        let apply = move |keys| {
            let shard = &mut *shard.borrow_mut();
            shard
                .machine
                .update(Call::TokenKeys(shard.clock.instant(), listener, keys));
        };
        spawn_local(async move { issuer.follow(apply).await });
    }
}

impl<M: Machine> Shard<M> {
    /// Logs an error if it is a TLS rejection.
    pub(super) fn log_tls_failure(
        &mut self,
        listener: Option<&str>,
        peer: &str,
        error: &io::Error,
    ) {
        if is_rejection(error)
            && let Some(more) = self.peer_logs.tls_failures.admit(self.clock.instant())
        {
            tracing::warn!(
                listener,
                peer,
                more,
                reason = error.to_string(),
                "TLS connection failed"
            );
        }
    }

    pub(super) fn drop_unauthenticated(&mut self) {
        let overdue = self.connections.iter().filter(|(id, connection)| {
            let since = connection.unauthenticated_since;
            since.is_some_and(|since| self.now.instant.since(since) > AUTHENTICATION_TIMEOUT)
                && !self.machine.is_authenticated(**id)
        });
        let mut overdue: Vec<(ConnectionId, SocketAddr)> = overdue
            .map(|(id, connection)| (*id, connection.peer()))
            .collect();
        overdue.sort_unstable();
        for (id, peer) in overdue {
            tracing::debug!(%peer, limit = ?AUTHENTICATION_TIMEOUT, "SASL authentication timed out");
            self.drop_connection(id);
        }
    }
}
