//! Accepts inputs with which some Kafka releases start, and whose meaning is clear.

use seedlog_core::{
    config::{ConfigType, OverrideMap, broker_key, broker_keys},
    security::SecurityProtocol,
};

use super::{ListenerConfig, items};

/// A client setting that many compose files give to the broker. Kafka ignores it.
pub(super) const CLIENT_PROTOCOL: &str = "security.protocol";

/// Drops the empty items of lists, and puts the modes of `ssl.client.auth` in lower case.
pub(super) fn normalise(settings: &mut OverrideMap) {
    for (name, value) in settings {
        if name.ends_with(broker_keys::SSL_CLIENT_AUTH.name()) {
            value.make_ascii_lowercase();
        } else if broker_key(name).is_some_and(|key| key.kind() == ConfigType::List) {
            let kept = Vec::from_iter(items(value));
            if (1..value.split(',').count()).contains(&kept.len()) {
                *value = kept.join(",");
            }
        }
    }
}

/// Returns the warning about [`CLIENT_PROTOCOL`], whose author may believe that it secures the listeners.
pub(super) fn client_protocol_note(settings: &OverrideMap, listeners: &[ListenerConfig]) -> String {
    let names = listeners.iter().map(|it| it.name.as_str());
    let is_open =
        |name: &&str| SecurityProtocol::of_listener(settings, name) == SecurityProtocol::Plaintext;
    let open = Vec::from_iter(names.filter(is_open)).join(", ");
    let note = format!(
        "{CLIENT_PROTOCOL} is a client setting and has no effect; listener.security.protocol.map secures listeners"
    );
    if open.is_empty() {
        note
    } else {
        format!("{note}. These have neither TLS nor SASL: {open}")
    }
}
