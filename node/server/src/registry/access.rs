//! Authenticates HTTP requests as a Kafka listener does its connections, and applies the cluster's ACLs.
//!
//! The monitoring listener uses this too.

use std::{cell::RefCell, collections::BTreeSet, io, net::IpAddr, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use seedlog_core::{broker::schemas::Permission, security::TokenError};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    Result,
    broker_handle::{BrokerHandle, Workers},
    failure,
};
use crate::{
    Clock,
    logging::escaped,
    oidc::Issuer,
    shard::LogLimiter,
    tls::{Acceptor, ClientCertificate},
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Slows down password guessing.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// How long a token with an unknown key waits for the issuer's new keys.
const KEY_WAIT: Duration = Duration::from_millis(1_500);
const PASSWORDS_MAX: usize = 4_096;
/// Bounds a turn of the event loop.
const SUBJECTS_PER_QUERY: usize = 500;

/// The security of the Kafka listener that an HTTP server follows.
#[derive(Clone, Debug)]
pub(crate) struct Security {
    pub(crate) listener: usize,
    pub(crate) listener_name: String,
    pub(crate) tls: Option<Arc<Acceptor>>,
    pub(crate) issuer: Option<Arc<Issuer>>,
    pub(crate) uses_sasl: bool,
    pub(crate) has_acls: bool,
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) user: String,
    pub(crate) host: IpAddr,
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
}

impl Caller {
    pub(crate) fn anonymous(host: IpAddr) -> Self {
        Self {
            user: "ANONYMOUS".to_owned(),
            host,
            certificate: None,
        }
    }
}

pub(crate) struct Guard {
    /// Names the server in the log.
    server: &'static str,
    security: Security,
    /// The cache keys of accepted passwords, since every request repeats one.
    passwords: RefCell<BTreeSet<Vec<u8>>>,
    hashers: Workers,
    clock: Clock,
    warnings: RefCell<LogLimiter>,
}

impl Guard {
    pub(crate) fn new(server: &'static str, security: Security) -> Self {
        Self {
            server,
            security,
            passwords: RefCell::default(),
            hashers: Workers::new(1),
            clock: Clock::start(),
            warnings: RefCell::default(),
        }
    }

    pub(crate) const fn security(&self) -> &Security {
        &self.security
    }

    /// Runs the TLS handshake, if the listener has one.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        host: IpAddr,
    ) -> Option<(Box<dyn Stream>, Caller)> {
        let Some(tls) = &self.security.tls else {
            return Some((Box::new(stream), Caller::anonymous(host)));
        };
        let handshake = timeout(HANDSHAKE_TIMEOUT, tls.accept_stream(stream));
        match handshake.await.ok()? {
            Ok((stream, client)) => {
                let peer = Caller {
                    user: client.name,
                    host,
                    certificate: client.certificate,
                };
                Some((Box::new(stream), peer))
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    self.warn(host, &format!("TLS: {error}"));
                }
                None
            }
        }
    }

    /// Without SASL, the caller is the `peer` that the connection's certificate names.
    pub(crate) async fn authenticate(
        &self,
        broker_handle: &BrokerHandle,
        peer: &Caller,
        authorization: &str,
    ) -> Result<Caller> {
        if !self.security.uses_sasl {
            return Ok(peer.clone());
        }
        let (scheme, secret) = authorization.split_once(' ').unwrap_or_default();
        let user = match scheme.to_ascii_lowercase().as_str() {
            "basic" => self
                .basic(broker_handle, secret.trim())
                .await?
                .ok_or("unknown user or wrong password"),
            "bearer" => self.bearer(broker_handle, secret.trim()).await?,
            _ => Err("no credentials"),
        };
        match user {
            Ok(user) => Ok(Caller {
                user,
                ..peer.clone()
            }),
            Err(reason) => {
                self.warn(peer.host, reason);
                sleep(FAILURE_DELAY).await;
                Err(failure(401, "Unauthorized"))
            }
        }
    }

    async fn basic(&self, broker_handle: &BrokerHandle, encoded: &str) -> Result<Option<String>> {
        let text = BASE64_STANDARD
            .decode(encoded)
            .ok()
            .and_then(|it| String::from_utf8(it).ok());
        let Some((user, password)) = text.as_ref().and_then(|it| it.split_once(':')) else {
            return Ok(None);
        };
        let (listener, name, password) =
            (self.security.listener, user.to_owned(), password.to_owned());
        let check = broker_handle
            .access(move |access, _| access.password_check(listener, &name))
            .await?;
        let key = check.cache_key(&password);
        if !self.passwords.borrow().contains(&key) {
            if !self.hashers.run(move || check.accepts(&password)).await? {
                return Ok(None);
            }
            let mut passwords = self.passwords.borrow_mut();
            if passwords.len() >= PASSWORDS_MAX {
                passwords.clear();
            }
            passwords.insert(key);
        }
        Ok(Some(user.to_owned()))
    }

    async fn bearer(
        &self,
        broker_handle: &BrokerHandle,
        token: &str,
    ) -> Result<std::result::Result<String, &'static str>> {
        let verify = || {
            let (listener, token) = (self.security.listener, token.to_owned());
            broker_handle.access(move |access, now| access.token_user(now, listener, &token))
        };
        let mut user = verify().await?;
        if let (Err(TokenError::UnknownKey), Some(issuer)) = (&user, &self.security.issuer) {
            issuer.refresh_for(&self.security.listener_name);
            sleep(KEY_WAIT).await;
            user = verify().await?;
        }
        Ok(user.map_err(|error| match error {
            TokenError::Invalid(reason) => reason,
            _ => "no key of the issuer signed the token",
        }))
    }

    /// Returns the subjects on which the caller has a permission. The empty name stands for the cluster.
    pub(crate) async fn permitted(
        &self,
        broker_handle: &BrokerHandle,
        caller: &Caller,
        permission: Permission,
        subjects: Vec<String>,
    ) -> Result<BTreeSet<String>> {
        if !self.security.has_acls {
            return Ok(subjects.into_iter().collect());
        }
        let mut permitted = BTreeSet::new();
        for chunk in subjects.chunks(SUBJECTS_PER_QUERY) {
            let (caller, mut chunk) = (caller.clone(), chunk.to_vec());
            let query = broker_handle.access(move |access, _| {
                access.retain_permitted(&caller.user, caller.host, permission, &mut chunk);
                chunk
            });
            permitted.extend(query.await?);
        }
        Ok(permitted)
    }

    pub(crate) fn warn(&self, peer: IpAddr, reason: &str) {
        if let Some(more) = self.warnings.borrow_mut().admit(self.clock.instant()) {
            tracing::warn!(%peer, more, reason = escaped(reason), "{} request denied", self.server);
        }
    }
}
