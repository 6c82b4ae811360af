//! Security protocols, and the settings of one listener.

use super::Mechanism;
use crate::properties::OverrideMap;

/// How a listener is secured; the discriminant is Kafka's id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SecurityProtocol {
    /// `PLAINTEXT`: no encryption or authentication.
    #[default]
    Plaintext = 0,
    /// `SSL`: TLS, optionally with client certificates.
    Ssl = 1,
    /// `SASL_PLAINTEXT`: SASL without encryption.
    SaslPlaintext = 2,
    /// `SASL_SSL`: SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// Reads Kafka's name of a protocol, in any case.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        match name.trim().to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Self::Plaintext),
            "SSL" => Some(Self::Ssl),
            "SASL_PLAINTEXT" => Some(Self::SaslPlaintext),
            "SASL_SSL" => Some(Self::SaslSsl),
            _ => None,
        }
    }

    /// Returns the protocol of a listener: its entry in `listener.security.protocol.map`, else the protocol of the same name.
    #[must_use]
    pub fn of_listener(properties: &OverrideMap, listener: &str) -> Self {
        let mapped =
            protocol_map(properties).rfind(|(name, _)| name.eq_ignore_ascii_case(listener));
        Self::parse(mapped.map_or(listener, |(_, protocol)| protocol)).unwrap_or_default()
    }

    /// Returns whether connections use TLS.
    #[must_use]
    pub const fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Returns whether connections authenticate with SASL.
    #[must_use]
    pub const fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// Returns the listener and protocol names of `listener.security.protocol.map`.
pub fn protocol_map(properties: &OverrideMap) -> impl DoubleEndedIterator<Item = (&str, &str)> {
    let text = properties
        .get("listener.security.protocol.map")
        .map_or("", String::as_str);
    let entries = text.split(',').filter_map(|entry| entry.split_once(':'));
    entries.map(|(name, protocol)| (name.trim(), protocol.trim()))
}

pub(super) fn prefixed(listener: &str, name: &str) -> String {
    format!("listener.name.{}.{name}", listener.to_ascii_lowercase())
}

/// Returns the trimmed value of `listener.name.<listener>.<name>`, else of `name`.
#[must_use]
pub fn listener_setting<'a>(
    properties: &'a OverrideMap,
    listener: &str,
    name: &str,
) -> Option<&'a str> {
    let value = properties
        .get(&prefixed(listener, name))
        .or_else(|| properties.get(name));
    value.map(|value| value.trim())
}

pub fn mechanism_property(listener: &str, mechanism: Mechanism, name: &str) -> String {
    prefixed(
        listener,
        &format!("{}.{name}", mechanism.name().to_ascii_lowercase()),
    )
}

/// Like [`listener_setting`], but the mechanism's prefix comes first.
pub fn mechanism_setting<'a>(
    properties: &'a OverrideMap,
    listener: &str,
    mechanism: Mechanism,
    name: &str,
) -> Option<&'a str> {
    let own = properties.get(&mechanism_property(listener, mechanism, name));
    own.map(|value| value.trim())
        .or_else(|| listener_setting(properties, listener, name))
}
