//! The shard's part in security: TLS handshakes, and reloads of certificates and token keys.

use std::{
    cell::{Cell, RefCell},
    io,
    net::SocketAddr,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use seedlog_core::broker::Call;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::{spawn_blocking, yield_now},
    time::{sleep, timeout},
};

use super::{Shard, tasks::spawn};
use crate::tls::{Acceptor, HandshakeStep, Tls, TlsClient, UNTRUSTED, is_rejection, rejection};

const TICK: Duration = Duration::from_secs(1);
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const ALERT_LINGER: Duration = Duration::from_secs(1);
const ALERT_DRAIN_BYTES: u64 = 64 * 1024;

pub(super) async fn handshake(
    shard: &RefCell<Shard>,
    acceptor: &Acceptor,
    stream: &mut TcpStream,
    peer: SocketAddr,
) -> Option<(Box<Tls>, TlsClient)> {
    let (silence, has_begun, is_computing) = <(Cell<Duration>, Cell<bool>, Cell<bool>)>::default();
    let on_step = |step| {
        is_computing.set(step == HandshakeStep::Computing);
        if step == HandshakeStep::Replying {
            silence.take();
            has_begun.set(true);
        }
    };
    // The time in which the peer waits for this node does not count.
    let expiry = async {
        loop {
            sleep(TICK).await;
            silence.update(|it| it + TICK * u32::from(!is_computing.get()));
            let shard = &mut *shard.borrow_mut();
            let progress = (silence.get(), has_begun.get());
            if shard.logins.expires(peer, progress, shard.clock.instant()) {
                return;
            }
        }
    };
    let error = tokio::select! {
        biased;
        accepted = acceptor.accept(stream, on_step) => match accepted {
            Ok(accepted) => return Some(accepted),
            Err(error) => error,
        },
        () = expiry => return None,
    };
    if !is_rejection(&error) {
        tracing::debug!(%peer, %error, "TLS handshake abandoned");
        return None;
    }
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

pub(super) async fn reload_certificates(shard: Rc<RefCell<Shard>>) {
    let mut reported = Vec::new();
    while shard.borrow().security.uses_tls() {
        let security = shard.borrow().security.clone();
        let certificates = security.certificates();
        if certificates != reported {
            reported.clone_from(&certificates);
            let shard = &mut *shard.borrow_mut();
            shard
                .machine
                .call(shard.now, Call::Certificates(certificates));
        }

        sleep(RELOAD_INTERVAL).await;
        let dynamic = shard.borrow().machine.dynamic_tls_settings();
        match spawn_blocking(move || security.reload(&dynamic)).await {
            Ok(true) => drop_untrusted(&shard).await,
            Ok(false) => {}
            Err(_) => return,
        }
    }
}

/// Closes the connections whose client certificate a reloaded trust store does not admit.
async fn drop_untrusted(shard: &RefCell<Shard>) {
    let mut clients =
        Vec::from_iter(
            shard.borrow().connections.iter().filter_map(|(id, it)| {
                Some((*id, it.peer(), Arc::clone(it.certificate.as_ref()?)))
            }),
        );
    let verify = move || {
        clients.retain(|(.., certificate)| !certificate.is_trusted());
        clients.sort_by_key(|(id, ..)| *id);
        clients
    };
    for (id, peer, _) in spawn_blocking(verify).await.unwrap_or_default() {
        shard.borrow_mut().turn(|shard| {
            shard.log_tls_failure(None, &peer.to_string(), &rejection(UNTRUSTED.to_owned()));
            shard.drop_connection(id);
        });
        yield_now().await;
    }
}

/// Starts one task for each OAUTHBEARER listener, which gives the broker its issuer's keys.
pub(super) fn follow_issuers(shard: &Rc<RefCell<Shard>>) {
    for (listener, issuer) in shard.borrow().security.issuers().iter().cloned() {
        let shard = Rc::clone(shard);
        let apply = move |key_set| {
            let shard = &mut *shard.borrow_mut();
            let call = Call::TokenKeys {
                fetched_at: shard.clock.instant(),
                listener,
                key_set,
                verifier: None,
            };
            shard.machine.call(shard.now, call);
        };
        spawn(async move { issuer.follow(apply).await });
    }
}

impl Shard {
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
}
