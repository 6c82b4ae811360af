//! `${provider:[path:]key}` placeholders, for the three config providers that Kafka ships (KIP-421).

use std::path::Path;

use regex_lite::{Captures, Regex};
use seedlog_core::config::{OverrideMap, broker_key, broker_keys, parse_properties};
use seedlog_net::text_file::{bare, read_properties, read_variable};

use super::{Problems, items, read_text};

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Replaces the placeholders in a client's security properties, as Kafka's Java client does.
///
/// # Errors
/// If a declared provider cannot resolve one.
pub fn resolve_client_placeholders(properties: &mut OverrideMap) -> Result<(), String> {
    let is_relevant = |name: &str| {
        [
            broker_keys::CONFIG_PROVIDERS.name(),
            "security.",
            "ssl.",
            "sasl.",
        ]
        .iter()
        .any(|prefix| name.starts_with(prefix))
    };
    let relevant = properties.iter().filter(|(name, _)| is_relevant(name));
    let mut relevant: OverrideMap = relevant
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    resolve_all_placeholders(&mut relevant)?;
    properties.retain(|name, _| !is_relevant(name));
    properties.extend(relevant);
    Ok(())
}

/// Like [`resolve_client_placeholders`], for a client that acts on other properties too.
///
/// # Errors
/// If a declared provider cannot resolve one.
pub fn resolve_all_placeholders(properties: &mut OverrideMap) -> Result<(), String> {
    let mut problems = Problems::default();
    resolve(properties, &mut problems, &mut Vec::new());
    match problems.0.is_empty() {
        true => Ok(()),
        false => Err(problems.0.join("; ")),
    }
}

/// Replaces all placeholders, and removes the settings that declare providers. No message contains a resolved value.
pub(super) fn resolve(
    settings: &mut OverrideMap,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) {
    let aliases = settings
        .remove(broker_keys::CONFIG_PROVIDERS.name())
        .unwrap_or_default();
    let classes: OverrideMap = items(&aliases)
        .filter_map(|alias| {
            Some((
                alias.to_owned(),
                settings.remove(&format!("config.providers.{alias}.class"))?,
            ))
        })
        .collect();
    for (name, value) in settings
        .iter_mut()
        .filter(|(_, value)| value.contains("${"))
    {
        let variable = Regex::new(r"\$\{[A-Z_][A-Z0-9_]*\}").expect("a valid pattern");
        if defines_passwords(name) && variable.is_match(value) {
            problems.add(format!(
                "{name}: a ${{NAME}} is not expanded, and would be a password that anyone can guess; write ${{env:NAME}}, and \
                 declare that provider in config.providers"
            ));
        }

        let placeholder =
            Regex::new(r"\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}").expect("a valid pattern");
        let mut number = 0;
        let resolved = placeholder.replace_all(value, |found: &Captures<'_>| {
            number += 1;
            let path = Path::new(found.get(2).map_or("", |path| path.as_str()));
            let cause = match classes.get(&found[1]).map(|class| look_up(class.trim(), path, &found[3])) {
                Some(Ok(value)) => return bare(&value).to_owned(),
                Some(Err(cause)) => cause,
                None if is_security(name) || matches!(name.as_str(), "log.dirs" | "log.dir") => {
                    "config.providers does not declare its provider and class".to_owned()
                }
                None => {
                    notes.push(format!("{name} contains a placeholder of an undeclared config provider, and is used literally"));
                    return found[0].to_owned();
                }
            };
            // It may be part of a password, or have one as its default.
            if broker_key(name).is_some_and(|key| !key.kind().is_sensitive()) {
                problems.add(format!("{name}: cannot resolve {}: {cause}", &found[0]));
            } else {
                problems.add(format!("{name}: cannot resolve placeholder {number}: {cause}"));
            }
            String::new()
        });
        *value = resolved.into_owned();
    }
}

fn defines_passwords(name: &str) -> bool {
    name == broker_keys::SEEDLOG_SCRAM_INITIAL_USERS.name()
        || name.starts_with("listener.name.")
            && name.ends_with(broker_keys::SASL_JAAS_CONFIG.name())
}

/// Returns whether a setting holds a secret, or decides who gets in.
fn is_security(name: &str) -> bool {
    let is_prefixed = name.starts_with("listener.name.");
    name == broker_keys::SUPER_USERS.name()
        || broker_key(name).is_some_and(|key| key.kind().is_sensitive())
        || ["ssl.", "sasl."]
            .iter()
            .any(|it| name.starts_with(it) || is_prefixed && name.contains(it))
}

fn look_up(class: &str, path: &Path, key: &str) -> Result<String, String> {
    match class.strip_prefix(PACKAGE) {
        Some("EnvVarConfigProvider") => {
            read_variable(key).ok_or_else(|| "the variable is unset or not UTF-8".to_owned())
        }
        Some("FileConfigProvider") => {
            let text = read_properties(path).map_err(|error| error.to_string())?;
            let found = parse_properties(&text)
                .into_iter()
                .rfind(|it| it.name == key);
            found
                .map(|it| it.value)
                .ok_or_else(|| "the file has no such property".to_owned())
        }
        Some("DirectoryConfigProvider") => {
            read_text(&path.join(key)).map_err(|error| error.to_string())
        }
        _ => Err(format!(
            "{class} is not supported; use Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
        )),
    }
}
