//! Verifies the certificate of an open connection again after a reload, so that a removal from the trust store ends its access.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicU64, Ordering},
};

use rustls::pki_types::{CertificateDer, UnixTime};

use super::trust::{Side, Trust};

/// The number of a listener's reloads, and its trust store since the last one.
#[derive(Clone, Debug, Default)]
pub(super) struct ReloadedTrust(Arc<Mutex<(u64, Option<Arc<Trust>>)>>);

impl ReloadedTrust {
    pub(super) fn replace(&self, trust: Option<Trust>) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *state = (state.0 + 1, trust.map(Arc::new));
    }

    pub(super) fn watch(&self) -> TrustWatch {
        TrustWatch {
            reloads: AtomicU64::new(self.get().0),
            trust: self.clone(),
        }
    }

    fn get(&self) -> (u64, Option<Arc<Trust>>) {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.clone()
    }
}

/// Notices the reloads that follow the start of a handshake.
#[derive(Debug)]
pub struct TrustWatch {
    trust: ReloadedTrust,
    /// The reloads that the client's certificate has been verified against.
    reloads: AtomicU64,
}

impl TrustWatch {
    /// Takes the chain that the handshake has accepted; returns `None` if the client has presented none.
    pub fn of(self, chain: &[CertificateDer<'static>]) -> Option<ClientCertificate> {
        let (own, intermediates) = chain.split_first()?;
        Some(ClientCertificate {
            own: own.clone(),
            intermediates: intermediates.to_vec(),
            accepted_at: UnixTime::now(),
            watch: self,
        })
    }
}

/// The certificate with which a client has connected.
#[derive(Debug)]
pub struct ClientCertificate {
    own: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    accepted_at: UnixTime,
    watch: TrustWatch,
}

impl ClientCertificate {
    /// Returns whether the current trust store admits it. The first call after a reload verifies signatures.
    pub fn is_trusted(&self) -> bool {
        let (reloads, trust) = self.watch.trust.get();
        if self.watch.reloads.load(Ordering::Relaxed) == reloads {
            return true;
        }

        // As of the handshake: the renewal of a node's certificate must not close connections whose own has expired since.
        let is_trusted = trust.is_some_and(|trust| {
            let (chain, at) = (&self.intermediates, self.accepted_at);
            trust.verify(&self.own, chain, Side::Client, at).is_ok()
        });
        if is_trusted {
            self.watch.reloads.store(reloads, Ordering::Relaxed);
        }
        is_trusted
    }
}
