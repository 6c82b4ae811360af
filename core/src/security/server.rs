//! The server side of one SASL exchange, token by token.

use rand_chacha::ChaCha12Rng;

use super::{
    Credential, ListenerSecurity, Mechanism, Scram,
    bearer::{self, INVALID_TOKEN, TokenError},
    login::Secret,
    messages::{self, ClientFinal, ClientFirst},
    scram::{equal_secrets, nonce},
};
use crate::time::Now;

const OTHER_IDENTITY: &str =
    "Authentication failed: Client requested an authorization id that is different from username";

/// The token that the server expects next.
#[derive(Debug)]
pub(crate) enum Exchange {
    First(Mechanism),
    Proof(Challenge),
    /// A bearer token was invalid for this reason. The client acknowledges the error before the exchange fails.
    Acknowledgement(&'static str),
}

#[derive(Debug)]
pub(crate) struct Challenge {
    scram: Scram,
    user: String,
    client_nonce: String,
    nonce: String,
    transcript: Secret<String>,
}

pub(crate) enum Progress {
    Continue(Exchange),
    /// The client is this user, for at most so many milliseconds.
    Authenticated(String, Option<u64>),
}

/// A failed exchange.
pub(crate) struct Rejection {
    /// For the broker's log. It names only existing users, because an unknown name is often a misplaced password.
    pub(crate) reason: String,
    /// For the client, where Kafka has a specific message.
    pub(crate) message: Option<&'static str>,
    /// The client may succeed once the issuer's keys have been fetched again.
    pub(crate) unknown_key: Option<bearer::KeyName>,
    /// The fault is this node's. Clients retry after a lost connection, but not after an error, so none is sent.
    pub(crate) is_retriable: bool,
}

impl Rejection {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            message: None,
            unknown_key: None,
            is_retriable: false,
        }
    }

    pub(crate) fn retriable(reason: impl Into<String>) -> Self {
        Self {
            is_retriable: true,
            ..Self::new(reason)
        }
    }

    const fn with_message(mut self, message: &'static str) -> Self {
        self.message = Some(message);
        self
    }

    fn malformed() -> Self {
        Self::new("malformed SASL token")
    }

    fn wrong_password(user: &str) -> Self {
        Self::new(format!("wrong password for user {user}"))
    }
}

impl Exchange {
    /// Takes the client's token and returns the server's. `stored` looks up a SCRAM credential in the metadata.
    pub(crate) fn step<'a>(
        self,
        now: Now,
        token: &[u8],
        listener: &'a ListenerSecurity,
        mut stored: impl FnMut(&str, Scram) -> Result<Option<&'a Credential>, Rejection>,
        rng: &mut ChaCha12Rng,
    ) -> Result<(String, Progress), Rejection> {
        let token = str::from_utf8(token).map_err(|_| Rejection::malformed())?;
        let mut credential = |user: &str, scram: Scram| {
            let found = match listener.quorum_credential(user, scram) {
                None => stored(user, scram)?,
                own => own,
            };
            found.ok_or_else(|| Rejection::new("the user has no credential for this mechanism"))
        };
        match self {
            Self::First(Mechanism::Plain) => Ok((
                String::new(),
                Progress::Authenticated(plain(token, listener)?, None),
            )),
            Self::First(Mechanism::Bearer) => bearer(now, token, listener),
            Self::Acknowledgement(reason) => {
                Err(Rejection::new(reason).with_message(INVALID_TOKEN))
            }
            Self::First(Mechanism::Scram(scram)) => {
                let first = ClientFirst::parse(token).ok_or_else(Rejection::malformed)?;
                if first.is_delegation_token {
                    return Err(Rejection::new("delegation tokens are not supported"));
                }
                let Credential {
                    salt, iterations, ..
                } = credential(&first.user, scram)?;
                check_identity(&first.authorization_id, &first.user)?;
                let nonce = format!("{}{}", first.nonce, nonce(rng));
                let response = format!("r={nonce},s={},i={iterations}", messages::encode(salt));
                let challenge = Challenge {
                    scram,
                    user: first.user,
                    client_nonce: first.nonce.to_owned(),
                    nonce,
                    transcript: Secret(format!("{},{response}", first.bare)),
                };
                Ok((response, Progress::Continue(Self::Proof(challenge))))
            }
            // Looked up again, so that a credential revoked since the challenge no longer works.
            Self::Proof(challenge) => {
                let response =
                    challenge.verify(token, credential(&challenge.user, challenge.scram)?)?;
                Ok((response, Progress::Authenticated(challenge.user, None)))
            }
        }
    }
}

impl Challenge {
    fn verify(&self, token: &str, credential: &Credential) -> Result<String, Rejection> {
        let last = ClientFinal::parse(token).ok_or_else(Rejection::malformed)?;
        // Older librdkafka repeats its own nonce in front. The proof covers the server's nonce either way.
        let repeated = last.nonce.strip_suffix(&self.nonce);
        if !repeated.is_some_and(|repeated| repeated.is_empty() || repeated == self.client_nonce) {
            return Err(Rejection::new("the SCRAM nonce does not match"));
        }
        let transcript = format!("{},{}", self.transcript.0, last.without_proof);
        let signature = self.scram.verify(credential, &transcript, &last.proof);
        let signature = signature.ok_or_else(|| Rejection::wrong_password(&self.user))?;
        Ok(format!("v={}", messages::encode(&signature)))
    }
}

fn plain(token: &str, listener: &ListenerSecurity) -> Result<String, Rejection> {
    const INVALID: &str = "Authentication failed: Invalid username or password";
    let [authorization_id, user, password] =
        messages::plain(token).ok_or_else(Rejection::malformed)?;
    // Digests have one length, so the comparison does not reveal that of the password.
    let digest = Scram::Sha256.hash(password.as_bytes());
    match listener.plain_digests.0.get(user) {
        None => Err(Rejection::new("unknown user").with_message(INVALID)),
        Some(expected) if password.is_empty() || !equal_secrets(expected, &digest) => {
            Err(Rejection::wrong_password(user).with_message(INVALID))
        }
        Some(_) => check_identity(authorization_id, user).map(|()| user.to_owned()),
    }
}

fn bearer(
    now: Now,
    message: &str,
    listener: &ListenerSecurity,
) -> Result<(String, Progress), Rejection> {
    let (authorization_id, token) = bearer::parse(message).ok_or_else(Rejection::malformed)?;
    let policy = listener
        .tokens
        .as_ref()
        .expect("the listener offers OAUTHBEARER");
    match policy.admit(token, now) {
        Ok((user, lifetime_ms)) => {
            check_identity(&authorization_id, &user)?;
            Ok((
                String::new(),
                Progress::Authenticated(user, Some(lifetime_ms)),
            ))
        }
        Err(TokenError::Invalid(reason)) => Ok((
            INVALID_TOKEN.to_owned(),
            Progress::Continue(Exchange::Acknowledgement(reason)),
        )),
        Err(TokenError::UnknownKey) => Err(Rejection {
            unknown_key: Some(bearer::KeyName::of(token)),
            ..Rejection::retriable("the token's key is unknown; fetching the issuer's keys")
        }),
    }
}

fn check_identity(authorization_id: &str, user: &str) -> Result<(), Rejection> {
    if authorization_id.is_empty() || authorization_id == user {
        return Ok(());
    }
    Err(
        Rejection::new(format!("user {user} requested another authorization id"))
            .with_message(OTHER_IDENTITY),
    )
}
