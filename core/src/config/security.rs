//! The names of authentication settings, and debug output that hides secrets.

use std::fmt;

use super::{OverrideMap, broker_key, broker_keys, topic_key};

const PREFIXES: [&str; 8] = [
    "connection.failed.authentication.",
    "connections.max.reauth.",
    "delegation.token.secret.",
    "principal.builder.",
    "sasl.",
    "security.",
    "seedlog.scram.",
    "ssl.",
];

/// The parts of `[listener.name.<listener>.[<mechanism>.]]<base>`.
pub(crate) struct SecurityName<'a> {
    pub(crate) listener: Option<&'a str>,
    pub(crate) mechanism: Option<&'a str>,
    pub(crate) base: &'a str,
}

/// These tune logins that a node never makes, or Java's TLS implementation. Ignoring them weakens nothing.
const HARMLESS: [&str; 7] = [
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.oauthbearer.",
    "ssl.allow.",
    broker_keys::SSL_KEYMANAGER_ALGORITHM.name(),
    broker_keys::SSL_SECURE_RANDOM_IMPLEMENTATION.name(),
    broker_keys::SSL_TRUSTMANAGER_ALGORITHM.name(),
];

impl<'a> SecurityName<'a> {
    /// Whether the setting can be ignored safely.
    pub(crate) fn is_harmless(&self) -> bool {
        !self.base.ends_with(".class")
            && HARMLESS.iter().any(|prefix| self.base.starts_with(prefix))
    }

    /// Returns `None` for a setting that is not about authentication.
    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let is_security = |name: &str| PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let Some(rest) = name.strip_prefix("listener.name.") else {
            return is_security(name).then_some(Self {
                listener: None,
                mechanism: None,
                base: name,
            });
        };
        let (listener, base) = rest.split_once('.')?;
        let listener = Some(listener);
        if is_security(base) {
            return Some(Self {
                listener,
                mechanism: None,
                base,
            });
        }
        let (mechanism, base) = base.split_once('.')?;
        is_security(base).then_some(Self {
            listener,
            mechanism: Some(mechanism),
            base,
        })
    }

    pub(super) fn is_honoured(name: &str) -> bool {
        SecurityName::parse(name)
            .and_then(|name| broker_key(name.base))
            .is_some_and(|key| key.is_honoured())
    }
}

/// Returns the value, unless the setting is a password or unknown and so possibly one.
pub(crate) fn redact<'a>(name: &str, value: &'a str) -> &'a str {
    match broker_key(name).or_else(|| topic_key(name)) {
        Some(key) if !key.kind().is_sensitive() => value,
        _ => "[hidden]",
    }
}

/// Returns settings for debug output, without the values that may be secret.
#[must_use]
pub fn redacted(settings: &OverrideMap) -> impl fmt::Debug {
    fmt::from_fn(move |f| {
        f.debug_map()
            .entries(
                settings
                    .iter()
                    .map(|(name, value)| (name, redact(name, value))),
            )
            .finish()
    })
}
