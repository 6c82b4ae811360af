//! Decides whether a connection may send requests, and as which principal.
//!
//! | state of a SASL connection | accepts | anything else |
//! | --- | --- | --- |
//! | new | ApiVersions, SaslHandshake | closed |
//! | in an exchange | SaslAuthenticate, or a bare token after SaslHandshake v0 | closed |
//! | authenticated | any request; SaslHandshake starts a re-authentication (KIP-368) | |
//! | expired | SaslHandshake | closed |
//! | failed | nothing: the error is sent after a delay, then the connection is closed | |

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use rand_chacha::ChaCha12Rng;

use super::{Call, Frontend, RequestToken, Services, stored_access::StoredAccess};
use crate::{
    config::StaticConfig,
    effect::Effect,
    event::Event,
    forwarding::Principal,
    ids::ConnectionId,
    protocol::{
        ApiKey, ErrorCode, KafkaString, ResponseBody,
        messages::{
            SaslAuthenticateRequestData, SaslAuthenticateResponseData, SaslHandshakeRequestData,
            SaslHandshakeResponseData,
        },
    },
    security::{
        Exchange, ListenerSecurity, Mechanism, Progress, Rejection, TokenVerifier,
        UNAUTHENTICATED_FRAME_BYTES_MAX, generator,
    },
    storage::Frame,
    time::Instant,
};

/// ApiVersions with its fallbacks, and the handshake.
const REQUESTS_BEFORE_EXCHANGE_MAX: u8 = 8;

/// The authentication state of one connection.
#[derive(Debug, Default)]
pub(super) struct Session {
    principal: Option<Arc<Principal>>,
    has_tls: bool,
    mechanism: Option<Mechanism>,
    exchange: Option<Box<Exchange>>,
    /// After SaslHandshake v0, tokens travel without a request header.
    has_bare_tokens: bool,
    expires: Option<Instant>,
    early_requests: u8,
    has_failed: bool,
}

/// The settings of all listeners, and the failures that wait for their delay.
#[derive(Debug)]
pub(crate) struct Authenticator {
    listeners: Vec<ListenerSecurity>,
    pub(crate) stored: StoredAccess,
    rng: ChaCha12Rng,
    failures: BTreeMap<(Instant, ConnectionId), Option<(Call, ResponseBody)>>,
}

impl Authenticator {
    pub(crate) fn new(
        fixed: &StaticConfig,
        listeners: Vec<ListenerSecurity>,
        seed: [u8; 32],
    ) -> Self {
        Self {
            stored: StoredAccess::new(fixed, &listeners),
            listeners,
            rng: generator(seed, "server nonces"),
            failures: BTreeMap::new(),
        }
    }

    pub(crate) fn listener(&self, index: usize) -> &ListenerSecurity {
        &self.listeners[index]
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.failures.keys().next().map(|(due, _)| *due)
    }
}

enum Admission {
    Request,
    BareToken,
    Reject(String),
}

impl Session {
    fn admit(&mut self, listener: &ListenerSecurity, now: Instant, frame: &Bytes) -> Admission {
        if listener.protocol.uses_tls() && !self.has_tls {
            return Admission::Reject(
                "the driver reported no TLS handshake on a TLS listener".to_owned(),
            );
        }
        let is_current = self.principal.is_some()
            && self.exchange.is_none()
            && self.expires.is_none_or(|at| now <= at);
        if !listener.protocol.uses_sasl() || is_current {
            return Admission::Request;
        }
        let api = frame
            .first_chunk()
            .and_then(|key| ApiKey::from_i16(i16::from_be_bytes(*key)));
        let in_exchange = self.exchange.is_some();
        let bytes_max = if in_exchange && listener.tokens.is_some() {
            listener.token_bytes_max
        } else {
            UNAUTHENTICATED_FRAME_BYTES_MAX
        };
        Admission::Reject(match api {
            _ if self.principal.is_some() && !in_exchange && api != Some(ApiKey::SaslHandshake) => {
                "the SASL session expired without re-authentication (connections.max.reauth.ms)"
                    .to_owned()
            }
            _ if frame.len() > bytes_max => {
                format!("a request before authentication exceeds {bytes_max} bytes")
            }
            _ if in_exchange && self.has_bare_tokens => return Admission::BareToken,
            Some(ApiKey::SaslAuthenticate) if in_exchange => return Admission::Request,
            Some(ApiKey::ApiVersions | ApiKey::SaslHandshake) if !in_exchange => {
                self.early_requests += 1;
                if self.early_requests <= REQUESTS_BEFORE_EXCHANGE_MAX {
                    return Admission::Request;
                }
                format!(
                    "more than {REQUESTS_BEFORE_EXCHANGE_MAX} requests before the SASL exchange"
                )
            }
            Some(api) => format!(
                "unexpected {api:?} request before SASL authentication; check the client's security.protocol"
            ),
            None => "unknown request before SASL authentication".to_owned(),
        })
    }
}

fn user(name: &str) -> Arc<Principal> {
    Arc::new(Principal {
        name: name.to_owned(),
        ..Principal::anonymous()
    })
}

impl Frontend {
    pub(crate) fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        if let Some((listener, session)) = self.session(connection) {
            session.has_tls = true;
            // With SASL_SSL the principal is the SASL user.
            if !listener.protocol.uses_sasl() {
                session.principal = Some(user(name));
            }
        }
    }

    pub(crate) fn set_token_keys(
        &mut self,
        listener: usize,
        keys: Arc<dyn TokenVerifier>,
        now: Instant,
    ) {
        let policy = self
            .authenticator
            .listeners
            .get_mut(listener)
            .and_then(|it| it.tokens.as_mut());
        policy
            .expect("the listener offers OAUTHBEARER")
            .set_keys(keys, now);
    }

    pub(crate) fn is_authenticated(&self, connection: ConnectionId) -> bool {
        self.connections
            .session(connection)
            .is_some_and(|session| session.principal.is_some())
    }

    fn session(&mut self, connection: ConnectionId) -> Option<(&ListenerSecurity, &mut Session)> {
        let (listener, session) = self.connections.session_mut(connection)?;
        Some((self.authenticator.listeners.get(listener)?, session))
    }
}

/// Returns the principal of a request that may be decoded and executed; any other frame is dealt with here.
pub(super) fn admit(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    token: RequestToken,
    frame: &Bytes,
) -> Option<Arc<Principal>> {
    let Some((listener, session)) = frontend.session(token.connection) else {
        frontend.close(services.outputs, token, "unknown listener".to_owned());
        return None;
    };
    if session.has_failed {
        return None;
    }
    match session.admit(listener, services.now.instant, frame) {
        Admission::Request => {
            return Some(
                session
                    .principal
                    .clone()
                    .unwrap_or_else(|| Arc::clone(&frontend.anonymous)),
            );
        }
        Admission::BareToken => match step(frontend, services, token.connection, frame) {
            Ok((response, _)) => {
                let length = u32::try_from(response.len())
                    .expect("tokens are short")
                    .to_be_bytes();
                let frame = Bytes::from([&length[..], response.as_bytes()].concat());
                frontend.send(services.outputs, token, Some(Frame::Whole(frame)));
            }
            Err(rejection) => fail(frontend, services, token.connection, rejection.reason, None),
        },
        Admission::Reject(reason) => reject(frontend, services, token.connection, reason),
    }
    None
}

pub(super) fn handshake(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &SaslHandshakeRequestData,
) {
    let connection = call.token.connection;
    let response = SaslHandshakeResponseData::default();
    let Some((listener, session)) = frontend
        .session(connection)
        .filter(|(listener, _)| listener.protocol.uses_sasl())
    else {
        return frontend.respond(
            services,
            call,
            response.with_error_code(ErrorCode::IllegalSaslState.code()),
        );
    };
    // Re-authentication cannot change the mechanism.
    let mut enabled = listener
        .mechanisms
        .keys()
        .filter(|it| session.mechanism.is_none_or(|first| first == **it));
    let response = response.with_mechanisms(
        enabled
            .clone()
            .map(|it| KafkaString::from_static(it.name()))
            .collect(),
    );
    let Some(&mechanism) = enabled.find(|it| it.name() == request.mechanism.as_str()) else {
        let response = response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code());
        let reason = format!(
            "SASL mechanism {:.20} is not enabled",
            request.mechanism.as_str()
        );
        return fail(
            frontend,
            services,
            connection,
            reason,
            Some((call, response.into())),
        );
    };
    session.mechanism = Some(mechanism);
    session.exchange = Some(Box::new(Exchange::First(mechanism)));
    session.has_bare_tokens = call.version == 0;
    session.early_requests = 0;
    frontend.respond(services, call, response);
}

pub(super) fn authenticate(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &SaslAuthenticateRequestData,
) {
    let connection = call.token.connection;
    let response = |code: ErrorCode, message: &str| {
        SaslAuthenticateResponseData::default()
            .with_error_code(code.code())
            .with_error_message(Some(KafkaString::from(message.to_owned())))
    };
    let Some(Session {
        exchange: Some(_),
        mechanism: Some(mechanism),
        principal,
        ..
    }) = frontend.connections.session(connection)
    else {
        let message = "SaslAuthenticate request received after successful authentication";
        return frontend.respond(
            services,
            call,
            response(ErrorCode::IllegalSaslState, message),
        );
    };
    let (mechanism, again) = (
        mechanism.name(),
        if principal.is_some() { "re-" } else { "" },
    );
    match step(frontend, services, connection, &request.auth_bytes) {
        Ok((token, lifetime_ms)) => {
            let lifetime_ms = if call.version > 0 {
                lifetime_ms.cast_signed()
            } else {
                0
            };
            let response = response(ErrorCode::None, "")
                .with_auth_bytes(Bytes::from(token))
                .with_session_lifetime_ms(lifetime_ms);
            frontend.respond(services, call, response);
        }
        Err(Rejection {
            reason,
            is_retriable: true,
            ..
        }) => fail(
            frontend,
            services,
            connection,
            format!("{mechanism}: {reason}"),
            None,
        ),
        Err(Rejection {
            reason, message, ..
        }) => {
            let general = format!(
                "Authentication failed during {again}authentication due to invalid credentials with SASL mechanism {mechanism}"
            );
            let response = response(
                ErrorCode::SaslAuthenticationFailed,
                message.unwrap_or(&general),
            );
            fail(
                frontend,
                services,
                connection,
                format!("{mechanism}: {reason}"),
                Some((call, response.into())),
            );
        }
    }
}

/// Advances the exchange of a connection. Returns the server's token and, with the last one, the session lifetime.
fn step(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    connection: ConnectionId,
    token: &[u8],
) -> Result<(String, u64), Rejection> {
    let (listener, session) = frontend
        .connections
        .session_mut(connection)
        .expect("the connection is in an exchange");
    let (exchange, mechanism) = session
        .exchange
        .take()
        .zip(session.mechanism)
        .expect("the connection is in an exchange");
    let Authenticator {
        listeners,
        rng,
        stored: access,
        ..
    } = &mut frontend.authenticator;
    let (listener, stored) = (
        &mut listeners[listener],
        &services.cluster.image().credentials,
    );
    let (now, mut used) = (services.now.instant, None);
    let look_up = |user: &str, scram| {
        if access.is_stale(now) {
            return Err(Rejection::retriable(access.stale_reason()));
        }
        let credential = stored.get(user, scram);
        used = Some(scram).zip(credential);
        Ok(credential)
    };
    // A token's issuer knows nothing of the other nodes' clocks, and a wrong majority must not revive an expired token.
    let own_time = services.cluster.agreement.clock.uncorrected(services.now);
    let stepped = exchange.step(own_time, token, listener, look_up, rng);
    match stepped {
        Ok((token, Progress::Continue(exchange))) => {
            session.exchange = Some(Box::new(exchange));
            Ok((token, 0))
        }
        Ok((token, Progress::Authenticated(name, valid_ms))) => {
            if session.principal.get_or_insert_with(|| user(&name)).name != name {
                return Err(Rejection::new("re-authentication cannot change the user"));
            }
            if let Some(used) = used {
                access.on_login(now, (connection, listener), name, used);
            }
            let configured = Some(listener.mechanisms[&mechanism]).filter(|millis| *millis > 0);
            let lifetime_ms = configured.into_iter().chain(valid_ms).min().unwrap_or(0);
            session.expires = (lifetime_ms > 0).then(|| now.plus_millis(lifetime_ms));
            Ok((token, lifetime_ms))
        }
        Err(mut rejection) => {
            if let Some((key, policy)) = rejection.unknown_key.zip(listener.tokens.as_mut()) {
                policy.on_unknown_key(key);
                let listener = frontend.listener_name(connection);
                services
                    .outputs
                    .push_back(Effect::Event(Event::TokenKeysWanted { listener }));
            }
            if matches!(mechanism, Mechanism::Scram(_))
                && !rejection.is_retriable
                && stored.users().is_empty()
            {
                rejection.reason += "; no SCRAM user is stored (seedlog.scram.initial.users applies only to a new cluster)";
            }
            Err(rejection)
        }
    }
}

/// Delays the response and the close, which slows down password guessing and reconnection loops.
fn fail(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    connection: ConnectionId,
    reason: String,
    response: Option<(Call, ResponseBody)>,
) {
    report(frontend, services, connection, reason);
    let (listener, session) = frontend
        .session(connection)
        .expect("the connection has just sent a request");
    *session = Session {
        has_failed: true,
        ..Session::default()
    };
    let due = services.now.instant.plus_millis(listener.failure_delay_ms);
    frontend
        .authenticator
        .failures
        .insert((due, connection), response);
}

pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    while frontend
        .authenticator
        .deadline()
        .is_some_and(|due| due <= services.now.instant)
        && let Some(((_, connection), response)) = frontend.authenticator.failures.pop_first()
    {
        if let Some((call, response)) = response {
            frontend.respond(services, call, response);
        }
        close(frontend, services, connection);
    }
}

fn reject(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    connection: ConnectionId,
    reason: String,
) {
    report(frontend, services, connection, reason);
    close(frontend, services, connection);
}

fn close(frontend: &mut Frontend, services: &mut Services<'_>, connection: ConnectionId) {
    frontend
        .connections
        .disconnect(connection, services.outputs);
    frontend.on_closed(connection, services.outputs);
}

pub(super) fn report(
    frontend: &Frontend,
    services: &mut Services<'_>,
    connection: ConnectionId,
    reason: String,
) {
    services
        .outputs
        .push_back(Effect::Event(Event::AuthenticationFailed {
            peer: frontend.connections.peer(connection),
            listener: frontend.listener_name(connection),
            reason,
        }));
}
