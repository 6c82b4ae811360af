//! The client side of SASL, shared by the links between nodes and by client machines.
//!
//! It sits between a machine and its driver. The machine sees a connection only once it is authenticated, so its own connection
//! timeout and backoff cover the exchange. During re-authentication (KIP-368) the machine's requests are held back.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rand_chacha::ChaCha12Rng;

use super::{
    ITERATIONS, Login, Mechanism, Scram, UNAUTHENTICATED_FRAME_BYTES_MAX, bearer,
    login::Secret,
    messages::{self, ServerFirst},
    scram::{equal_secrets, nonce},
};
use crate::{
    ids::ConnectionId,
    protocol::{
        ClientRequest, ErrorCode, KafkaString, decode_response, encode_request,
        messages::{SaslAuthenticateRequestData, SaslHandshakeRequestData},
    },
    time::Instant,
};

/// Machines use no negative correlation ids.
const CORRELATION_ID: i32 = -2;
const VERSION: i16 = 1;
const MALFORMED: &str = "the broker sent a malformed SASL response";
/// Each controller has a salt of its own.
const CACHED_KEYS_MAX: usize = 16;

pub enum ClientStep {
    Send(Bytes),
    /// The first authentication succeeded: report the connection to the machine.
    Ready,
    /// Close the connection and report its loss to the machine.
    Failed(String),
}

/// The response that a connection waits for.
enum Awaiting {
    Handshake,
    Plain,
    /// No response: the driver has yet to provide a bearer token.
    Token,
    Bearer,
    Failure,
    Challenge {
        scram: Scram,
        nonce: String,
        bare: String,
    },
    Signature(Vec<u8>),
}

#[derive(Default)]
struct Session {
    awaiting: Option<Awaiting>,
    is_ready: bool,
    renew_at: Option<Instant>,
    held: Vec<Bytes>,
}

/// By salt and iteration count.
type SaltedPasswords = BTreeMap<(Vec<u8>, u32), Vec<u8>>;

/// Authenticates any number of connections with one login.
#[derive(Debug)]
pub struct SaslClient {
    login: Login,
    rng: Secret<ChaCha12Rng>,
    /// PBKDF2 takes milliseconds: too long to repeat on a broker's event loop for each reconnection.
    keys: Secret<SaltedPasswords>,
    sessions: Secret<BTreeMap<ConnectionId, Session>>,
    steps: Secret<VecDeque<(ConnectionId, ClientStep)>>,
}

impl SaslClient {
    pub fn new(login: Login, rng: ChaCha12Rng) -> Self {
        Self {
            login,
            rng: Secret(rng),
            keys: Secret::default(),
            sessions: Secret::default(),
            steps: Secret::default(),
        }
    }

    /// Starts an exchange on a connection.
    pub fn authenticate(&mut self, connection: ConnectionId) {
        let session = self.sessions.0.entry(connection).or_default();
        session.awaiting = Some(Awaiting::Handshake);
        session.renew_at = None;
        let mechanism = KafkaString::from_static(self.login.mechanism.name());
        self.request(
            connection,
            &SaslHandshakeRequestData::default().with_mechanism(mechanism),
        );
    }

    pub fn on_closed(&mut self, connection: ConnectionId) {
        self.sessions.0.remove(&connection);
    }

    pub fn owns(&self, connection: ConnectionId) -> bool {
        self.sessions.0.contains_key(&connection)
    }

    /// Takes a request of the machine.
    pub fn send(&mut self, now: Instant, connection: ConnectionId, frame: Bytes) {
        let Some(session) = self.sessions.0.get_mut(&connection) else {
            return;
        };
        if session.renew_at.is_some_and(|at| at <= now) {
            session.held.push(frame);
            self.authenticate(connection);
        } else if session.awaiting.is_some() {
            session.held.push(frame);
        } else {
            self.steps
                .0
                .push_back((connection, ClientStep::Send(frame)));
        }
    }

    /// Returns `false` if the response is for the machine.
    pub fn on_frame(&mut self, now: Instant, connection: ConnectionId, frame: &Bytes) -> bool {
        let Some(session) = self.sessions.0.get_mut(&connection) else {
            return false;
        };
        let is_ours = !session.is_ready || frame.starts_with(&CORRELATION_ID.to_be_bytes());
        let Some(awaiting) = session.awaiting.take_if(|_| is_ours) else {
            return false;
        };
        if let Err(reason) = self.advance(now, connection, awaiting, frame) {
            self.fail(connection, reason);
        }
        true
    }

    pub fn poll(&mut self) -> Option<(ConnectionId, ClientStep)> {
        self.steps.0.pop_front()
    }

    /// Returns when the next session becomes due for re-authentication.
    pub(super) fn next_renewal(&self, after: Instant) -> Option<Instant> {
        let renewals = self
            .sessions
            .0
            .values()
            .filter_map(|session| session.renew_at);
        renewals.filter(|at| *at > after).min()
    }

    fn advance(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        awaiting: Awaiting,
        frame: &Bytes,
    ) -> Result<(), String> {
        let (token, next) = match awaiting {
            Awaiting::Handshake => match self.first_token(frame)? {
                Some(first) => first,
                None => {
                    self.sessions.0.entry(connection).or_default().awaiting = Some(Awaiting::Token);
                    return Ok(());
                }
            },
            Awaiting::Token | Awaiting::Failure => {
                return Err(server_token(frame)
                    .err()
                    .unwrap_or_else(|| MALFORMED.to_owned()));
            }
            // A challenge describes an error. The broker fails the exchange once that is acknowledged.
            Awaiting::Bearer if !server_token(frame)?.0.is_empty() => {
                (bearer::SEPARATOR.to_owned(), Awaiting::Failure)
            }
            Awaiting::Challenge { scram, nonce, bare } => {
                self.proof(scram, &nonce, &bare, &server_token(frame)?.0)?
            }
            Awaiting::Plain | Awaiting::Bearer | Awaiting::Signature(_) => {
                let (token, lifetime_ms) = server_token(frame)?;
                if let Awaiting::Signature(expected) = awaiting
                    && !messages::server_signature(&token)
                        .is_some_and(|found| equal_secrets(&found, &expected))
                {
                    return Err("the broker's SCRAM signature is invalid".to_owned());
                }
                self.complete(now, connection, lifetime_ms);
                return Ok(());
            }
        };
        self.send_token(connection, token, next);
        Ok(())
    }

    fn send_token(&mut self, connection: ConnectionId, token: String, next: Awaiting) {
        self.sessions.0.entry(connection).or_default().awaiting = Some(next);
        self.request(
            connection,
            &SaslAuthenticateRequestData::default().with_auth_bytes(Bytes::from(token)),
        );
    }

    /// Returns the connections that wait for a bearer token.
    pub(super) fn awaiting_token(&self) -> impl Iterator<Item = ConnectionId> {
        let sessions = self.sessions.0.iter();
        sessions
            .filter(|(_, session)| matches!(session.awaiting, Some(Awaiting::Token)))
            .map(|(connection, _)| *connection)
    }

    pub(super) fn on_bearer_token(&mut self, token: Result<&str, &str>) {
        let waiting: Vec<ConnectionId> = self.awaiting_token().collect();
        for connection in waiting {
            match token {
                Ok(token) => {
                    let message = bearer::first_message(token, &self.login.extensions.0);
                    self.send_token(connection, message, Awaiting::Bearer);
                }
                Err(reason) => self.fail(connection, reason.to_owned()),
            }
        }
    }

    fn fail(&mut self, connection: ConnectionId, reason: String) {
        self.on_closed(connection);
        self.steps
            .0
            .push_back((connection, ClientStep::Failed(reason)));
    }

    /// Returns `None` for OAUTHBEARER.
    fn first_token(&mut self, frame: &Bytes) -> Result<Option<(String, Awaiting)>, String> {
        let Login {
            mechanism,
            user,
            password,
            ..
        } = &self.login;
        let response = decode::<SaslHandshakeRequestData>(frame)?;
        if response.error_code == ErrorCode::IllegalSaslState.code() {
            return Err("the listener does not use SASL".to_owned());
        }
        if response.error_code != 0 {
            let enabled: Vec<&str> = response
                .mechanisms
                .iter()
                .map(KafkaString::as_str)
                .collect();
            return Err(format!(
                "SASL mechanism {} is not enabled; the listener offers {}",
                mechanism.name(),
                enabled.join(", ")
            ));
        }
        Ok(Some(match *mechanism {
            Mechanism::Bearer => return Ok(None),
            Mechanism::Plain => (format!("\0{user}\0{}", password.0), Awaiting::Plain),
            Mechanism::Scram(scram) => {
                let nonce = nonce(&mut self.rng.0);
                let bare = format!("n={},r={nonce}", messages::escape(user));
                (
                    format!("n,,{bare}"),
                    Awaiting::Challenge { scram, nonce, bare },
                )
            }
        }))
    }

    fn proof(
        &mut self,
        scram: Scram,
        nonce: &str,
        bare: &str,
        token: &str,
    ) -> Result<(String, Awaiting), String> {
        let challenge =
            ServerFirst::parse(token).filter(|challenge| challenge.nonce.starts_with(nonce));
        let ServerFirst {
            nonce,
            salt,
            iterations,
        } = challenge.ok_or(MALFORMED)?;
        if !ITERATIONS.contains(&iterations) {
            return Err(format!(
                "the broker requested {iterations} SCRAM iterations; the allowed range is {ITERATIONS:?}"
            ));
        }
        if self.keys.0.len() > CACHED_KEYS_MAX {
            self.keys.0.clear();
        }
        let key = self.keys.0.entry((salt, iterations));
        let key = key.or_insert_with_key(|(salt, _)| {
            scram.salted_password(&self.login.password.0, salt, iterations)
        });
        // "biws" is the header "n,," in base64.
        let last = format!("c=biws,r={nonce}");
        let (proof, signature) = scram.prove(key, &format!("{bare},{token},{last}"));
        Ok((
            format!("{last},p={}", messages::encode(&proof)),
            Awaiting::Signature(signature),
        ))
    }

    fn complete(&mut self, now: Instant, connection: ConnectionId, lifetime_ms: u64) {
        let session = self.sessions.0.entry(connection).or_default();
        // The last quarter is for requests that wait behind a long poll.
        session.renew_at = (lifetime_ms > 0).then(|| now.plus_millis(lifetime_ms / 4 * 3));
        if !std::mem::replace(&mut session.is_ready, true) {
            self.steps.0.push_back((connection, ClientStep::Ready));
        }
        self.steps.0.extend(
            session
                .held
                .drain(..)
                .map(|frame| (connection, ClientStep::Send(frame))),
        );
    }

    fn request(&mut self, connection: ConnectionId, request: &impl ClientRequest) {
        let frame = encode_request(VERSION, CORRELATION_ID, "seedlog", request)
            .expect("a SASL request fits a frame");
        self.steps
            .0
            .push_back((connection, ClientStep::Send(frame)));
    }
}

fn decode<R: ClientRequest>(frame: &Bytes) -> Result<R::Response, &'static str> {
    if frame.len() > UNAUTHENTICATED_FRAME_BYTES_MAX {
        return Err(MALFORMED);
    }
    match decode_response::<R>(VERSION, frame) {
        Ok((CORRELATION_ID, response)) => Ok(response),
        _ => Err(MALFORMED),
    }
}

/// Returns the token and the session lifetime in milliseconds.
fn server_token(frame: &Bytes) -> Result<(String, u64), String> {
    let response = decode::<SaslAuthenticateRequestData>(frame)?;
    if response.error_code != 0 {
        let message = response.error_message.as_ref();
        return Err(message
            .map_or("Authentication failed", KafkaString::as_str)
            .to_owned());
    }
    let token = String::from_utf8(response.auth_bytes.to_vec()).map_err(|_| MALFORMED)?;
    Ok((
        token,
        u64::try_from(response.session_lifetime_ms).unwrap_or(0),
    ))
}
