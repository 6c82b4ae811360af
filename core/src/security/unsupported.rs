//! Fails closed: a secured node does not start with a security setting that it would ignore.

use super::{SecurityProtocol, protocol::protocol_map};
use crate::{
    boundary::BrokerConfig,
    config::{SecurityName, broker_key, broker_keys},
};

const UNKNOWN: &str = "unknown security setting; correct or remove it";

pub(super) fn check(config: &BrokerConfig) -> Result<(), String> {
    let properties = &config.properties;
    let own = config
        .listeners
        .iter()
        .map(|listener| listener.name.as_str());
    let used = own.chain([config.dialled_controller_listener()]);
    if used
        .clone()
        .all(|name| SecurityProtocol::of_listener(properties, name) == SecurityProtocol::Plaintext)
    {
        return Ok(());
    }
    let mapped = protocol_map(properties).map(|(name, _)| name);
    let listeners: Vec<String> = used.chain(mapped).map(str::to_ascii_lowercase).collect();
    for (name, value) in properties {
        let Some(parts) = SecurityName::parse(name) else {
            if is_misspelt(name) {
                return Err(format!("{name}: {UNKNOWN}"));
            }
            continue;
        };
        let problem = if parts
            .listener
            .is_some_and(|name| !listeners.iter().any(|listener| listener == name))
        {
            Some("no listener has this name; the prefix takes it in lower case".to_owned())
        } else if has_placeholder(value) {
            Some(
                "an unresolved placeholder would be used as the value; declare its provider in config.providers"
                    .to_owned(),
            )
        } else {
            problem(&parts, value.trim())
        };
        if let Some(problem) = problem {
            return Err(format!("{name}: {problem}"));
        }
    }
    Ok(())
}

/// Finds a misnamed authorizer, and a security setting behind a malformed listener prefix, such as
/// `listener.name.ssl.client.auth` for a listener named SSL.
fn is_misspelt(name: &str) -> bool {
    let is_authorizer =
        |name: &str| name.starts_with("authorizer") || name.starts_with("authoriser");
    let is_security = |name: &str| {
        broker_key(name).is_some() && (is_authorizer(name) || SecurityName::parse(name).is_some())
    };
    let mut suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    broker_key(name).is_none()
        && (is_authorizer(name) || (name.starts_with("listener") && suffixes.any(is_security)))
}

fn problem(name: &SecurityName<'_>, value: &str) -> Option<String> {
    let Some(key) = broker_key(name.base) else {
        return Some(UNKNOWN.to_owned());
    };
    if name.base == broker_keys::SASL_JAAS_CONFIG.name() && name.mechanism.is_none() {
        return Some(
            "a broker needs the prefix listener.name.LISTENER.MECHANISM., in lower case".to_owned(),
        );
    }
    let has_token_prefix = name.mechanism == Some("oauthbearer");
    let is_for_tokens = has_token_prefix && name.base.starts_with("sasl.oauthbearer.");
    // Seedlog does what these classes do, but only for OAUTHBEARER.
    if key.is_built_in_class(value) && (has_token_prefix || name.mechanism.is_none()) {
        return None;
    }
    if key.is_honoured() {
        if name.mechanism.is_some()
            && !matches!(name.base, "sasl.jaas.config" | "connections.max.reauth.ms")
            && !is_for_tokens
        {
            return Some("this setting takes no mechanism prefix".to_owned());
        }
        return key.parse(value).err().map(|error| error.to_string());
    }
    (!name.is_harmless() && value != key.default_text().unwrap_or(""))
        .then(|| "this security setting is not supported; remove it".to_owned())
}

/// Finds `${provider:key}`, which would make a guessable password.
fn has_placeholder(value: &str) -> bool {
    let mut providers = value
        .split("${")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0.split_once(':')?.0));
    providers.any(|name| {
        !name.is_empty()
            && name
                .chars()
                .all(|next| next.is_ascii_alphanumeric() || "-_".contains(next))
    })
}
