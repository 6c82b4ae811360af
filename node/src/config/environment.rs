//! `KAFKA_*` variables, as the `apache/kafka` container image reads them.

use std::{collections::BTreeMap, env, path::Path};

use seedlog_core::config::{OverrideMap, parse_properties};

use super::{Problems, file::read_text, items};

const PREFIX: &str = "KAFKA_";
const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// Variables that name a file in [`SECRETS_DIR`], and the setting that gets its path or, for a password, its content.
const SECRETS: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        "ssl.truststore.password",
    ),
];

fn variables() -> BTreeMap<String, String> {
    let all = env::vars_os().map(|(name, value)| {
        (
            name.to_string_lossy().into_owned(),
            value.to_string_lossy().into_owned(),
        )
    });
    all.filter(|(name, _)| name.starts_with(PREFIX)).collect()
}

/// Names the variables, if any, for a command that does not read them.
pub(crate) fn ignored_variables() -> Option<String> {
    let names: Vec<String> = variables().into_keys().collect();
    (!names.is_empty()).then(|| format!("ignoring {}: only `seedlog start` without --config reads settings from the environment", names.join(", ")))
}

pub(super) fn read(problems: &mut Problems, notes: &mut Vec<String>) -> OverrideMap {
    let (mut settings, mut secrets) = (OverrideMap::new(), OverrideMap::new());
    for (variable, value) in variables() {
        if variable == "KAFKA_VERSION"
            || variable.ends_with("_OPTS")
            || variable.contains("_LOG4J_")
            || variable.contains("_JMX_")
        {
            notes.push(format!(
                "{variable} has no effect: it configures Kafka's Java process"
            ));
        } else if let Some((_, name)) = SECRETS.iter().find(|(known, _)| *known == variable) {
            let path = Path::new(SECRETS_DIR).join(&value);
            let secret = if name.ends_with(".password") {
                read_text(&path)
            } else {
                Ok(path.display().to_string())
            };
            match secret {
                Ok(secret) => secrets.extend([((*name).to_owned(), secret)]),
                // The value may be the password itself, by mistake.
                Err(error) => problems.add(format!(
                    "{variable} must name a file in {SECRETS_DIR}: {error}"
                )),
            }
        } else {
            let name = variable[PREFIX.len()..].to_lowercase().replace('_', ".");
            settings.insert(name.replace("...", "-").replace("..", "_"), unescape(value));
        }
    }
    settings.append(&mut secrets);
    settings.retain(|name, value| {
        !(value.is_empty() && matches!(name.as_str(), "listeners" | "advertised.listeners"))
    });
    if let Some(listeners) = settings
        .get("advertised.listeners")
        .map(|advertised| on_all_interfaces(advertised))
    {
        settings.entry("listeners".to_owned()).or_insert(listeners);
    }
    if env::var_os("CLUSTER_ID").is_some() {
        notes.push("CLUSTER_ID has no effect: a new cluster generates its own id".to_owned());
    }
    settings
}

/// The image writes values into a properties file, so escapes apply. A value of several lines, such as a PEM text, is kept.
fn unescape(value: String) -> String {
    match <[_; 1]>::try_from(parse_properties(&format!("name={value}"))) {
        Ok([property]) => property.value,
        Err(_) => value,
    }
}

fn on_all_interfaces(advertised: &str) -> String {
    let listeners: Vec<String> = items(advertised)
        .map(
            |item| match (item.split_once("://"), item.rsplit_once(':')) {
                (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
                _ => item.to_owned(),
            },
        )
        .collect();
    listeners.join(",")
}
