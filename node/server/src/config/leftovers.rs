//! Drops the security settings that Kafka ignores, where that weakens nothing. The core rejects any other that has no effect.

use seedlog_core::{
    config::{OverrideMap, broker_key, broker_keys},
    security::{SecurityProtocol, listener_setting},
};

use super::{
    items,
    misspelt::{is_near, letters},
};

const JAAS: &str = broker_keys::SASL_JAAS_CONFIG.name();
const CLIENT_AUTH: &str = broker_keys::SSL_CLIENT_AUTH.name();
const TRUST_STORE: &str = broker_keys::SSL_TRUSTSTORE_LOCATION.name();
const MECHANISMS: [&str; 5] = [
    "gssapi",
    "oauthbearer",
    "plain",
    "scram-sha-256",
    "scram-sha-512",
];

/// Properties of the Java client and of librdkafka, and those that Confluent's image copies from its own variables.
const OF_OTHERS: [&str; 13] = [
    "sasl.mechanism",
    "sasl.mechanisms",
    "sasl.password",
    "sasl.username",
    "security.protocol",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.credentials",
    "ssl.key.location",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
];

/// Removes those settings, and returns a warning for each.
pub(super) fn take(settings: &mut OverrideMap) -> Vec<String> {
    let leftovers = settings.iter().filter_map(|(name, value)| {
        let reason = Line::parse(name, value, settings)?.reason_to_ignore()?;
        Some((name.clone(), format!("{name} has no effect: {reason}")))
    });
    let (names, notes): (Vec<_>, Vec<_>) = leftovers.unzip();
    settings.retain(|name, _| !names.contains(name));
    notes
}

/// A setting of the form `[listener.name.LISTENER.[MECHANISM.]]BASE`.
struct Line<'a> {
    listener: Option<&'a str>,
    mechanism: Option<&'a str>,
    base: &'a str,
    value: &'a str,
    settings: &'a OverrideMap,
}

impl<'a> Line<'a> {
    /// Returns `None` unless the base is a known security property, since an unknown one may be a typo.
    fn parse(name: &'a str, value: &'a str, settings: &'a OverrideMap) -> Option<Self> {
        let (listener, rest) = match name.strip_prefix("listener.name.") {
            Some(rest) => rest.split_once('.').map(|it| (Some(it.0), it.1))?,
            None => (None, name),
        };
        let (mechanism, base) = match rest.split_once('.') {
            Some((mechanism, base)) if listener.is_some() && MECHANISMS.contains(&mechanism) => {
                (Some(mechanism), base)
            }
            _ => (None, rest),
        };
        let is_security = ["ssl.", "sasl.", "connections.max.reauth.", "principal."]
            .iter()
            .any(|it| base.starts_with(it));
        (is_security && broker_key(base).is_some() || OF_OTHERS.contains(&base)).then_some(Self {
            listener,
            mechanism,
            base,
            value: value.trim(),
            settings,
        })
    }

    fn reason_to_ignore(&self) -> Option<&'static str> {
        let listeners = listener_names(self.settings);
        if let Some(listener) = self.listener
            && !listeners.iter().any(|it| it == listener)
        {
            let is_meant = listeners.iter().any(|it| self.may_be_meant_for(it));
            return (!is_meant).then_some("this node has no such listener");
        }
        if self.base == JAAS && self.mechanism.is_none() {
            return Some("a node reads it only with the prefix listener.name.LISTENER.MECHANISM.");
        }
        if OF_OTHERS.contains(&self.base) {
            return (!self.requests_more()).then_some("it is not a broker setting");
        }
        (self.base.ends_with(".class") && self.has_unused_mechanism())
            .then_some("the listener does not use that mechanism")
    }

    /// Returns whether a setting for a listener that does not exist may have been written to restrict this one.
    fn may_be_meant_for(&self, listener: &str) -> bool {
        let protocol = SecurityProtocol::of_listener(self.settings, listener);
        let mechanism = self.mechanism.map_or(String::new(), |it| format!("{it}."));
        let own = format!("listener.name.{listener}.{mechanism}{}", self.base);
        if protocol == SecurityProtocol::Plaintext || self.settings.contains_key(&own) {
            return false;
        }

        // A listener that was renamed would admit anyone. One that another node has is in the protocol map.
        let written = self.listener.unwrap_or_default();
        let mut mapped = items(text(
            self.settings,
            broker_keys::LISTENER_SECURITY_PROTOCOL_MAP.name(),
        ));
        if !written.eq_ignore_ascii_case(listener)
            && mapped.any(|it| {
                it.split(':')
                    .next()
                    .is_some_and(|it| it.trim().eq_ignore_ascii_case(written))
            })
        {
            return false;
        }
        let admits_anyone =
            protocol == SecurityProtocol::Ssl && text(self.settings, CLIENT_AUTH) != "required";
        if self.base == CLIENT_AUTH && self.value != "none" && admits_anyone {
            return true;
        }

        // Without its login, a listener admits fewer users or does not start, so a typo there does no harm.
        let slips = usize::from(self.base != JAAS);
        is_near(&letters(written), &letters(listener), slips)
    }

    /// Returns whether a client's property names a protocol or a CA that the node does not use.
    fn requests_more(&self) -> bool {
        let listener = self.listener.unwrap_or_default();
        match self.base {
            "security.protocol" => {
                let used = SecurityProtocol::of_listener(self.settings, listener);
                SecurityProtocol::parse(self.value).is_none_or(|it| {
                    it.uses_tls() && !used.uses_tls() || it.uses_sasl() && !used.uses_sasl()
                })
            }
            "ssl.ca.location" | "ssl.truststore.filename" => {
                listener_setting(self.settings, listener, TRUST_STORE).is_none()
            }
            _ => false,
        }
    }

    fn has_unused_mechanism(&self) -> bool {
        let Some((listener, mechanism)) = self.listener.zip(self.mechanism) else {
            return false;
        };
        let names = [
            broker_keys::SASL_ENABLED_MECHANISMS.name(),
            broker_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name(),
        ];
        let used = names.map(|name| listener_setting(self.settings, listener, name).unwrap_or(""));
        let mut used = used.into_iter().flat_map(items);
        !used.any(|it| it.eq_ignore_ascii_case(mechanism))
    }
}

/// Returns the listeners that this node binds or connects to, in lower case.
fn listener_names(settings: &OverrideMap) -> Vec<String> {
    let bound = settings.get(broker_keys::LISTENERS.name());
    let bound = items(bound.map_or("PLAINTEXT", String::as_str));
    let dialled = items(text(
        settings,
        broker_keys::CONTROLLER_LISTENER_NAMES.name(),
    ));
    let names = bound.chain(dialled).filter_map(|it| it.split("://").next());
    names.map(str::to_ascii_lowercase).collect()
}

fn text<'a>(settings: &'a OverrideMap, name: &str) -> &'a str {
    settings.get(name).map_or("", |it| it.trim())
}
