//! Finds misspelt security settings. Ignoring them like other unknown settings would leave the node unprotected.

use std::iter;

use seedlog_core::config::{OverrideMap, broker_key, broker_keys};

/// The kind of value with which a setting enables security.
#[derive(Clone, Copy)]
enum Wants {
    Protocol,
    Certificate,
    Anything,
}

/// Names as [`letters`] leaves them, and whether a plugin may have a setting that ends the same way.
const GUARDS: [(&str, Wants, bool); 11] = [
    ("listenersecurityprotocolmap", Wants::Protocol, false),
    ("securityinterbrokerprotocol", Wants::Protocol, false),
    ("interbrokerlistenername", Wants::Protocol, false),
    (broker_keys::LISTENERS.name(), Wants::Protocol, true),
    ("securityprotocol", Wants::Protocol, true),
    ("authorizerclassname", Wants::Anything, false),
    ("principalbuilderclass", Wants::Anything, false),
    ("sslclientauth", Wants::Certificate, false),
    ("sslenabledprotocols", Wants::Anything, true),
    ("connectionsmaxreauthms", Wants::Anything, false),
    // Bitnami's own variable.
    ("tlsclientauth", Wants::Certificate, false),
];

/// Prefixes that shells, container images and templates add to a name.
const PREFIXES: [&str; 7] = [
    "export", "kafka", "cfg", "config", "server", "broker", "seedlog",
];

/// Returns the unknown settings that are meant to enable security.
pub(super) fn find(settings: &OverrideMap) -> impl Iterator<Item = &str> {
    let found = settings
        .iter()
        .filter(|(name, value)| is_security_line(name, value, settings));
    found.map(|(name, _)| name.as_str())
}

/// Returns whether a setting is unknown, and meant to enable security.
pub(super) fn is_security_line(name: &str, value: &str, settings: &OverrideMap) -> bool {
    // The core checks what follows a listener's prefix, if any listener is secured.
    let is_prefixed = name.starts_with("listener.name.") && !name.contains("author");
    broker_key(name).is_none()
        && !is_prefixed
        && readings(name, value).any(|(name, value)| wants_security(name, value, settings))
}

/// A line such as `export NAME=VALUE` is read as a setting named `export`, so its value is a setting too.
pub(super) fn readings<'a>(
    name: &'a str,
    value: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    iter::once((name, value)).chain(value.split_once(['=', ':']))
}

/// Returns whether a name is within a typo of a setting's.
pub(super) fn resembles_setting(name: &str) -> bool {
    let name = bare_letters(name);
    let mut known = broker_keys().map(|key| bare_letters(key.name()));
    known.any(|it| is_near(&name, &it, it.len() / 9))
}

pub(super) fn is_near(name: &str, other: &str, slips: usize) -> bool {
    name.len().abs_diff(other.len()) <= slips && strsim::osa_distance(name, other) <= slips
}

/// Returns the [`letters`] of a name without its [`PREFIXES`].
pub(super) fn bare_letters(name: &str) -> String {
    let name = letters(name);
    let mut bare = name.as_str();
    while let Some(rest) = PREFIXES.iter().find_map(|it| bare.strip_prefix(it)) {
        bare = rest;
    }
    bare.to_owned()
}

/// Returns whether `name` is some spelling of a setting that keeps clients out with this value.
pub(super) fn wants_security(name: &str, value: &str, settings: &OverrideMap) -> bool {
    if name.trim_start_matches("cfg.") == super::lenient::CLIENT_PROTOCOL {
        return false;
    }
    let bare = bare_letters(name);
    GUARDS.iter().any(|&(guard, wants, is_ambiguous)| {
        (is_near(&bare, guard, guard.len() / 9) || !is_ambiguous && bare.ends_with(guard))
            && wants.is_in(value, settings)
    })
}

impl Wants {
    fn is_in(self, value: &str, settings: &OverrideMap) -> bool {
        let is_secure = |text: &str| {
            ["ssl", "sasl", "tls"]
                .iter()
                .any(|it| letters(text).contains(it))
        };
        match self {
            Self::Anything => !letters(value).is_empty(),
            Self::Certificate => !matches!(letters(value).as_str(), "" | "none" | "false"),
            Self::Protocol => super::items(value).any(|item| {
                let listener = item.split_once("://").map_or(item, |(name, _)| name);
                let map = settings.get(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP.name());
                let mut mapped = super::items(map.map_or("", String::as_str))
                    .filter_map(|it| it.split_once(':'));
                is_secure(listener)
                    || mapped.any(|(name, protocol)| {
                        letters(name) == letters(listener) && is_secure(protocol)
                    })
            }),
        }
    }
}

pub(super) fn letters(text: &str) -> String {
    let kept = text.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|it| it.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use seedlog_core::config::parse_properties;

    use super::*;

    fn is_found(line: &str) -> bool {
        let text = format!("listener.security.protocol.map=CLIENT:SSL,INNER:PLAINTEXT\n{line}");
        let settings: OverrideMap = parse_properties(&text)
            .into_iter()
            .map(|it| (it.name, it.value))
            .collect();
        find(&settings).next().is_some()
    }

    #[test]
    fn misspelt_security_settings_are_found() {
        for line in [
            "LISTENER.SECURITY.PROTOCOL.MAP=PLAINTEXT:SASL_SSL",
            "listener_security_protocol_map=A:PLAINTEXT,B:SSL",
            "listenerSecurityProtocolMap=B:ssl",
            "listener.security.protocols.map=B:SSL",
            "cfg.listeners=SASL_PLAINTEXT://:9092",
            "Listeners=CLIENT://:9092",
            "listener=SSL://:9092",
            "broker.security.protocol=SASL_SSL",
            "KAFKA_CFG_AUTHORIZER_CLASS_NAME=x",
            "export KAFKA_AUTHORIZER_CLASS_NAME=x",
            "- authorizer.class.name: x",
            "authoriser.class.name=x",
            "listener.name.inner.authorizer.class.name=x",
            "LISTENER.NAME.CLIENT.SSL.CLIENT.AUTH=required",
            "\"ssl.client.auth\"=required",
            "ssl.cleint.auth=required",
            "tls.client.auth=required",
        ] {
            assert!(is_found(line), "{line}");
        }
    }

    #[test]
    fn disabled_security_and_plugin_settings_pass() {
        for line in [
            "LISTENERS=INNER://ssl.example.com:9092",
            "cfg.listener.security.protocol.map=A:PLAINTEXT",
            "cfg.authorizer.class.name=",
            "SSL.CLIENT.AUTH=none",
            "listener.name.client.ssl.client.auth=required",
            "metrics.reporter.security.protocol=SASL_SSL",
            "rest.listeners=https://:8090",
            "NUM.PARTITIONS=3",
        ] {
            assert!(!is_found(line), "{line}");
        }
    }
}
