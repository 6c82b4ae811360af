//! Finds misspelt security settings. Ignoring them like other unknown settings would leave the node unprotected.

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
    let found = settings.iter().filter(|(name, value)| {
        // The core checks what follows a listener's prefix, if any listener is secured.
        let is_prefixed = name.starts_with("listener.name.") && !name.contains("author");
        // A line such as `export NAME=VALUE` is read as a setting named `export`.
        let mut readings = [(name.as_str(), value.as_str())]
            .into_iter()
            .chain(value.split_once(['=', ':']));
        broker_key(name).is_none()
            && !is_prefixed
            && readings.any(|(name, value)| wants_security(name, value, settings))
    });
    found.map(|(name, _)| name.as_str())
}

/// Returns whether `name` is some spelling of a setting that keeps clients out with this value.
pub(super) fn wants_security(name: &str, value: &str, settings: &OverrideMap) -> bool {
    if name.trim_start_matches("cfg.") == super::lenient::CLIENT_PROTOCOL {
        return false;
    }
    let name = letters(name);
    let mut bare = name.as_str();
    while let Some(rest) = PREFIXES.iter().find_map(|it| bare.strip_prefix(it)) {
        bare = rest;
    }
    GUARDS.iter().any(|&(guard, wants, is_ambiguous)| {
        let slips = guard.len() / 9;
        let is_near =
            bare.len().abs_diff(guard.len()) <= slips && strsim::osa_distance(bare, guard) <= slips;
        (is_near || !is_ambiguous && name.ends_with(guard)) && wants.is_in(value, settings)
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

fn letters(text: &str) -> String {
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
