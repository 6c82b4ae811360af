//! Decides whether a caller of the HTTP listener sees names, or only figures.
//!
//! Names need Describe on the cluster, with which Kafka's protocol also lists every topic's logs, every group and every ACL.
//! Probes use plain HTTP, so a port whose logins need TLS serves both, and tells them apart by the first byte.

use std::net::IpAddr;

use hyper::{HeaderMap, header, http::uri::Authority};
use seedlog_core::broker::schemas::Permission;
use tokio::net::TcpStream;

use crate::registry::{BrokerHandle, Caller, Guard, Security, Stream};

/// The content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 22;

const NO_LOGINS: &str = "this node has no listener with logins; see seedlog.http.security.listener";

/// Who sees names.
#[derive(Clone, Debug)]
pub(crate) enum Policy {
    /// Everyone.
    Open,
    /// Nobody.
    Closed,
    /// The principals of a Kafka listener whom the ACLs permit.
    Logins {
        security: Security,
        /// If `User:ANONYMOUS` counts as one: this node's host names.
        anonymous_hosts: Option<Vec<String>>,
    },
}

/// What a response may show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// Numbers, node ids and Seedlog's own words.
    Figures,
    /// Also topics, groups, links, addresses, and the messages that may name them.
    Names,
}

/// Why a caller does not see names.
pub(super) enum Denial {
    /// It may log in with a password or a token, and has sent none.
    NoCredentials,
    WrongCredentials,
    /// It is anonymous, and cannot log in like this.
    Anonymous(&'static str),
    Forbidden(String),
    /// The node cannot check logins now.
    Unavailable,
}

/// The other end of a connection.
pub(super) struct Peer {
    caller: Caller,
    has_tls: bool,
}

pub(super) struct Gate {
    is_open: bool,
    guard: Option<Guard>,
    anonymous_hosts: Option<Vec<String>>,
    broker_handle: BrokerHandle,
}

impl Gate {
    pub(super) fn new(policy: Policy, broker_handle: BrokerHandle) -> Self {
        let is_open = matches!(policy, Policy::Open);
        let (guard, anonymous_hosts) = match policy {
            Policy::Open => (None, None),
            Policy::Closed => {
                tracing::info!("the HTTP listener shows no names: {NO_LOGINS}");
                (None, None)
            }
            Policy::Logins {
                security,
                anonymous_hosts,
            } => {
                let (listener, tls) = (&security.listener_name, security.tls.is_some());
                tracing::info!(listener, tls, "the HTTP listener shows names after a login");
                (Some(Guard::new("HTTP", security)), anonymous_hosts)
            }
        };
        Self {
            is_open,
            guard,
            anonymous_hosts,
            broker_handle,
        }
    }

    pub(super) async fn accept(
        &self,
        stream: TcpStream,
        host: IpAddr,
    ) -> Option<(Box<dyn Stream>, Peer)> {
        let mut first = [0];
        stream.peek(&mut first).await.ok()?;
        let guard = self.guard.as_ref();
        let tls = guard.filter(|it| it.security().tls.is_some() && first == [TLS_HANDSHAKE]);
        let (stream, caller) = match tls {
            Some(guard) => guard.accept(stream, host).await?,
            None => (Box::new(stream) as Box<dyn Stream>, Caller::anonymous(host)),
        };
        let has_tls = tls.is_some();
        Some((stream, Peer { caller, has_tls }))
    }

    /// Returns what a request may see. Only a login that fails is an error, so that its sender notices.
    pub(super) async fn view(&self, peer: &Peer, headers: &HeaderMap) -> Result<View, Denial> {
        match self.admit(peer, headers).await {
            Ok(()) => Ok(View::Names),
            // The figures of a node without a quorum are those that alerts need most.
            Err(Denial::NoCredentials | Denial::Anonymous(_) | Denial::Unavailable) => {
                Ok(View::Figures)
            }
            Err(denial) => Err(denial),
        }
    }

    /// Succeeds if a request may see names.
    pub(super) async fn admit(&self, peer: &Peer, headers: &HeaderMap) -> Result<(), Denial> {
        if self.is_open {
            return Ok(());
        }
        let guard = self.guard.as_ref().ok_or(Denial::Anonymous(NO_LOGINS))?;
        let (security, authorization) = (guard.security(), headers.get(header::AUTHORIZATION));

        // Accepting the password would let a scraper send it unencrypted for ever.
        if security.tls.is_some() && !peer.has_tls {
            const USE_TLS: &str = "a login needs TLS; use https:// on this port";
            return Err(match authorization {
                Some(_) => Denial::Forbidden(USE_TLS.to_owned()),
                None => Denial::Anonymous(USE_TLS),
            });
        }
        if security.uses_sasl && authorization.is_none() {
            return Err(Denial::NoCredentials);
        }
        let is_anonymous = !security.uses_sasl && peer.caller.certificate.is_none();
        if is_anonymous {
            self.check_anonymous(headers)?;
        }

        let authorization = authorization.and_then(|it| it.to_str().ok());
        let (broker, authorization) = (&self.broker_handle, authorization.unwrap_or_default());
        let caller = guard.authenticate(broker, &peer.caller, authorization);
        let caller = caller.await.map_err(|error| match error.code {
            401 => Denial::WrongCredentials,
            _ => Denial::Unavailable,
        })?;

        let cluster = vec![String::new()];
        let permitted = guard.permitted(broker, &caller, Permission::Describe, cluster);
        if !permitted.await.map_err(|_| Denial::Unavailable)?.is_empty() {
            return Ok(());
        }
        if is_anonymous {
            return Err(Denial::Anonymous(
                "User:ANONYMOUS lacks Describe on the cluster",
            ));
        }
        let reason = format!("User:{} lacks Describe on the cluster", caller.user);
        guard.warn(caller.host, &reason);
        Err(Denial::Forbidden(reason))
    }

    /// A web page can point a name of its own at this node, and read it from a trusted address. It has no credentials, so only
    /// anonymous callers need this check.
    fn check_anonymous(&self, headers: &HeaderMap) -> Result<(), Denial> {
        let own = self.anonymous_hosts.as_ref();
        let own = own.ok_or(Denial::Anonymous("a login needs a client certificate"))?;
        let Some(host) = headers.get(header::HOST) else {
            return Ok(());
        };
        let is_own = Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
            let host = authority.host().trim_matches(['[', ']']);
            let mut names = own.iter().map(String::as_str).chain(["localhost"]);
            host.parse::<IpAddr>().is_ok() || names.any(|it| it.eq_ignore_ascii_case(host))
        });
        is_own.then_some(()).ok_or(Denial::Anonymous(
            "without a login, the URL must name an IP address, localhost or an advertised host",
        ))
    }
}
