//! SASL OAUTHBEARER (RFC 7628): the rules for a token's claims.
//!
//! The driver fetches the issuer's keys and provides them as a [`TokenVerifier`]. Every other check is made here.

use std::{collections::BTreeMap, fmt, panic::RefUnwindSafe, sync::Arc};

pub(super) use seedlog_wire::security::bearer::parse;

use super::{Mechanism, protocol::mechanism_setting};
use crate::{
    config::{OverrideMap, broker_keys},
    time::{Instant, Now},
};

/// The server's challenge after a bad token, and the message of the failure that follows.
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// A key that a fetch did not bring is rejected for this long. The next token with it causes another fetch.
const KEYS_FRESH_MS: u64 = 30_000;
const UNKNOWN_KEYS_MAX: usize = 1_024;

/// Verifies signatures with a fixed set of keys. The result must depend on the arguments alone.
pub trait TokenVerifier: fmt::Debug + Send + Sync + RefUnwindSafe {
    /// Returns the claims of a correctly signed token, with the subject read from the claim `subject_claim`.
    ///
    /// # Errors
    /// If the token is malformed or its signature cannot be verified.
    fn verify(&self, token: &str, subject_claim: &str) -> Result<Claims, TokenError>;
}

/// The claims of a token that decide a login. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Claims {
    /// The user name.
    pub subject: Option<String>,
    /// The issuer claim, `iss`.
    pub issuer: Option<String>,
    /// The audience claim, `aud`.
    pub audiences: Vec<String>,
    /// When the token was issued: `iat`.
    pub issued_ms: Option<i64>,
    /// When the token becomes valid: `nbf`.
    pub not_before_ms: Option<i64>,
    /// When the token expires: `exp`.
    pub expires_ms: Option<i64>,
}

/// Why a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenError {
    /// A key that the issuer has published since the last fetch may have signed it.
    UnknownKey,
    /// The reason, which quotes nothing of the token.
    Invalid(&'static str),
}

/// A checksum of a token's header, which names its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyName(u32);

impl KeyName {
    pub(super) fn of(token: &str) -> Self {
        let header = token.split('.').next().unwrap_or_default();
        Self(crc32c::crc32c(header.as_bytes()))
    }
}

/// The tokens that a listener accepts.
#[derive(Debug)]
pub(crate) struct TokenPolicy {
    issuer: Option<String>,
    audiences: Vec<String>,
    skew_ms: i64,
    subject_claim: String,
    keys: Option<Arc<dyn TokenVerifier>>,
    /// When the first fetch after each unknown key appeared ended.
    unknown_keys: BTreeMap<KeyName, Option<Instant>>,
}

impl TokenPolicy {
    pub(super) fn read(properties: &OverrideMap, listener: &str) -> Result<Self, String> {
        let get = |name: &str| bearer_setting(properties, listener, name);
        if get(broker_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name()).is_none() {
            return Err(format!(
                "listener {listener}: OAUTHBEARER needs sasl.oauthbearer.jwks.endpoint.url; unsigned tokens are not supported"
            ));
        }
        let audiences =
            get(broker_keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE.name()).unwrap_or_default();
        let audiences = audiences.split(',').map(str::trim);
        let skew = get(broker_keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS.name())
            .and_then(|it| it.parse().ok());
        Ok(Self {
            issuer: get(broker_keys::SASL_OAUTHBEARER_EXPECTED_ISSUER.name()).map(str::to_owned),
            audiences: audiences
                .filter(|it| !it.is_empty())
                .map(str::to_owned)
                .collect(),
            skew_ms: i64::from(skew.unwrap_or(30_i32)) * 1_000,
            subject_claim: get(broker_keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME.name())
                .unwrap_or("sub")
                .to_owned(),
            keys: None,
            unknown_keys: BTreeMap::new(),
        })
    }

    pub(crate) fn set_keys(&mut self, keys: Arc<dyn TokenVerifier>, now: Instant) {
        self.keys = Some(keys);
        for fetched in self.unknown_keys.values_mut() {
            fetched.get_or_insert(now);
        }
    }

    /// Notes that the next fetch decides about this key.
    pub(crate) fn on_unknown_key(&mut self, key: KeyName) {
        if self.unknown_keys.len() >= UNKNOWN_KEYS_MAX {
            self.unknown_keys.clear();
        }
        self.unknown_keys.insert(key, None);
    }

    /// Returns the user, and for how many more milliseconds the token is valid.
    pub(crate) fn admit(&self, token: &str, now: Now) -> Result<(String, u64), TokenError> {
        let keys = self.keys.as_ref().ok_or(TokenError::UnknownKey)?;
        let was_sought = || {
            let fetched = self
                .unknown_keys
                .get(&KeyName::of(token))
                .copied()
                .flatten();
            fetched.is_some_and(|at| now.instant < at.plus_millis(KEYS_FRESH_MS))
        };
        match keys.verify(token, &self.subject_claim) {
            Err(TokenError::UnknownKey) if was_sought() => {
                Err(TokenError::Invalid("no key of the issuer signed the token"))
            }
            claims => self
                .check(claims?, now.wall.as_millis())
                .map_err(TokenError::Invalid),
        }
    }

    fn check(&self, claims: Claims, now_ms: i64) -> Result<(String, u64), &'static str> {
        let (expires, _) = claims
            .expires_ms
            .zip(claims.issued_ms)
            .ok_or("the token lacks exp or iat")?;
        let left = expires.saturating_sub(now_ms);
        let left_with_skew = left.saturating_add(self.skew_ms);
        if left_with_skew <= 0 {
            return Err("the token has expired");
        }
        if claims.not_before_ms > Some(now_ms.saturating_add(self.skew_ms)) {
            return Err("the token is not valid yet");
        }
        if self.issuer.is_some() && claims.issuer != self.issuer {
            return Err("the token's issuer is not sasl.oauthbearer.expected.issuer");
        }
        // As in Kafka, a token for some audience fails even if none is expected.
        let is_for_anyone = self.audiences.is_empty() && claims.audiences.is_empty();
        if !is_for_anyone
            && !self
                .audiences
                .iter()
                .any(|it| claims.audiences.contains(it))
        {
            return Err("the token's audience is not in sasl.oauthbearer.expected.audience");
        }
        let user = claims.subject.filter(|user| !user.trim().is_empty());
        let user = user.ok_or("the token lacks the claim of sasl.oauthbearer.sub.claim.name")?;
        let lifetime = if left > 0 { left } else { left_with_skew };
        Ok((user, lifetime.unsigned_abs()))
    }
}

/// Returns a non-empty `sasl.oauthbearer.*` setting of a listener, with Kafka's precedence of prefixes.
#[must_use]
pub fn bearer_setting<'a>(
    properties: &'a OverrideMap,
    listener: &str,
    name: &str,
) -> Option<&'a str> {
    mechanism_setting(properties, listener, Mechanism::Bearer, name).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use seedlog_wire::security::bearer::first_message;

    use super::*;
    use crate::time::Timestamp;

    const NOW: i64 = 1_000_000;

    fn policy(audience: &str) -> TokenPolicy {
        let properties = [
            ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys"),
            ("sasl.oauthbearer.expected.issuer", "overridden"),
            (
                "listener.name.a.oauthbearer.sasl.oauthbearer.expected.issuer",
                "idp",
            ),
            (
                "listener.name.a.sasl.oauthbearer.expected.audience",
                audience,
            ),
        ];
        let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
        TokenPolicy::read(&properties.into(), "A").unwrap()
    }

    fn lifetime(policy: &TokenPolicy, change: fn(&mut Claims)) -> Option<u64> {
        let mut claims = Claims {
            subject: Some("alice".to_owned()),
            issuer: Some("idp".to_owned()),
            audiences: vec!["web".to_owned(), "kafka".to_owned()],
            issued_ms: Some(0),
            not_before_ms: None,
            expires_ms: Some(NOW + 5_000),
        };
        change(&mut claims);
        Some(policy.check(claims, NOW).ok()?.1)
    }

    #[test]
    fn each_claim_is_checked_with_the_clock_skew() {
        let (strict, open) = (&policy("other, kafka"), &policy(""));
        assert_eq!(lifetime(strict, |_| {}), Some(5_000));
        assert_eq!(
            lifetime(strict, |it| it.not_before_ms = Some(NOW + 30_000)),
            Some(5_000)
        );
        assert_eq!(
            lifetime(strict, |it| it.expires_ms = Some(NOW - 29_999)),
            Some(1)
        );
        let flaws: [fn(&mut Claims); 10] = [
            |it| it.expires_ms = Some(NOW - 30_000),
            |it| it.expires_ms = Some(i64::MIN),
            |it| it.expires_ms = None,
            |it| it.issued_ms = None,
            |it| it.not_before_ms = Some(NOW + 30_001),
            |it| it.issuer = None,
            |it| it.issuer = Some("overridden".to_owned()),
            |it| it.audiences.truncate(1),
            |it| it.audiences.clear(),
            |it| it.subject = Some(" ".to_owned()),
        ];
        assert_eq!(flaws.map(|flaw| lifetime(strict, flaw)), [None; 10]);
        assert_eq!(lifetime(open, |_| {}), None);
        assert_eq!(lifetime(open, |it| it.audiences.clear()), Some(5_000));
    }

    #[test]
    fn unknown_key_is_final_only_after_a_fetch_that_sought_it() {
        #[derive(Debug)]
        struct NoKeys;
        impl TokenVerifier for NoKeys {
            fn verify(&self, _: &str, _: &str) -> Result<Claims, TokenError> {
                Err(TokenError::UnknownKey)
            }
        }
        let may_retry = |policy: &TokenPolicy, millis| {
            let now = Now {
                instant: Instant::ORIGIN.plus_millis(millis),
                wall: Timestamp::from_millis(NOW),
            };
            policy.admit("token", now).unwrap_err() == TokenError::UnknownKey
        };
        let mut policy = policy("");
        assert!(may_retry(&policy, 0));
        policy.set_keys(Arc::new(NoKeys), Instant::ORIGIN);
        policy.on_unknown_key(KeyName::of("retired.claims"));
        policy.set_keys(Arc::new(NoKeys), Instant::ORIGIN);
        policy.on_unknown_key(KeyName::of("token"));
        assert!(may_retry(&policy, 0));
        policy.set_keys(Arc::new(NoKeys), Instant::ORIGIN);
        assert!(!may_retry(&policy, 29_999) && may_retry(&policy, 30_000));
    }

    #[test]
    fn first_message_has_exactly_one_bearer_token() {
        let extensions = [("cluster".to_owned(), "x".to_owned())].into();
        let own = first_message("a.b.c", &extensions);
        assert_eq!(parse(&own), Some((String::new(), "a.b.c")));
        let named = "n,a=bob,\x01host=h\x01auth=bearer  t\x01\x01";
        assert_eq!(parse(named), Some(("bob".to_owned(), "t")));
        for pairs in ["auth=Basic t", "host=h", "auth=Bearer t\x01auth=Bearer u"] {
            assert_eq!(parse(&format!("n,,\x01{pairs}\x01\x01")), None);
        }
    }
}
