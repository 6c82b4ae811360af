//! `KAFKA_*` variables, as Apache's, Confluent's and Bitnami's container images read them.

use std::{collections::BTreeMap, env, path::Path};

use seedlog_core::config::{OverrideMap, broker_keys, parse_properties};
use seedlog_net::text_file::bare;

use super::{
    NodeConfig, Problems, SettingsError,
    formatting::{ARGUMENTS, ID_VARIABLES},
    image::Image,
    items, jaas_file, misspelt, read_text,
};

const PREFIX: &str = "KAFKA_";
const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// Variables that name a file in [`SECRETS_DIR`], and the setting that gets its path or, for a password, its content.
const SECRETS: [(&str, &str); 5] = [
    (
        "KAFKA_SSL_KEYSTORE_FILENAME",
        broker_keys::SSL_KEYSTORE_LOCATION.name(),
    ),
    (
        "KAFKA_SSL_TRUSTSTORE_FILENAME",
        broker_keys::SSL_TRUSTSTORE_LOCATION.name(),
    ),
    (
        "KAFKA_SSL_KEY_CREDENTIALS",
        broker_keys::SSL_KEY_PASSWORD.name(),
    ),
    (
        "KAFKA_SSL_KEYSTORE_CREDENTIALS",
        broker_keys::SSL_KEYSTORE_PASSWORD.name(),
    ),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        broker_keys::SSL_TRUSTSTORE_PASSWORD.name(),
    ),
];

/// Bitnami's older names, which apply if the setting has no other variable.
const ALIASES: [(&str, &str); 3] = [
    ("logs.dirs", broker_keys::LOG_DIRS.name()),
    ("segment.bytes", broker_keys::LOG_SEGMENT_BYTES.name()),
    ("max.message.bytes", broker_keys::MESSAGE_MAX_BYTES.name()),
];

pub(super) fn variables() -> BTreeMap<String, String> {
    let all = env::vars_os().map(|(name, value)| {
        (
            name.to_string_lossy().into_owned(),
            value.to_string_lossy().into_owned(),
        )
    });
    let mut variables: BTreeMap<_, _> = all.filter(|(name, _)| name.starts_with(PREFIX)).collect();
    // Kubernetes injects variables for each Service, such as KAFKA_SSL_PORT for one named kafka-ssl.
    let services = variables
        .keys()
        .filter_map(|name| name.strip_suffix("SERVICE_HOST"));
    let services: Vec<String> = services.map(str::to_owned).collect();
    variables.retain(|name, _| {
        let mut rests = services
            .iter()
            .filter_map(|service| name.strip_prefix(service));
        !rests
            .any(|rest| rest == "PORT" || rest.starts_with("PORT_") || rest.starts_with("SERVICE_"))
    });
    variables
}

fn setting_name(variable: &str) -> String {
    let name = variable[PREFIX.len()..].to_lowercase().replace('_', ".");
    name.replace("...", "-").replace("..", "_")
}

impl NodeConfig {
    /// Rejects variables that enable a security setting which the file omits, since a file replaces the environment.
    pub fn check_ignored_variables(self) -> Result<Self, SettingsError> {
        let mut problems = Problems::default();
        for (variable, value) in variables() {
            let name = setting_name(&variable);
            if !self
                .properties
                .contains_key(name.trim_start_matches("cfg."))
                && misspelt::wants_security(&name, &value, &self.properties)
            {
                problems.add(format!("{variable} asks for security, but --config makes the node ignore it; move it to the file or unset it"));
            }
        }
        if problems.lines().is_empty() {
            Ok(self)
        } else {
            Err(SettingsError::Rejected(problems))
        }
    }
}

/// Names the variables, if any, for a command that does not read them.
pub fn ignored_variables() -> Option<String> {
    let mut names: Vec<String> = variables().into_keys().collect();
    let unprefixed = [ID_VARIABLES[0], ARGUMENTS].into_iter();
    names.extend(
        unprefixed
            .filter(|it| env::var_os(it).is_some())
            .map(str::to_owned),
    );
    names.retain(|name| name != jaas_file::VARIABLE || !jaas_file::is_named());
    (!names.is_empty()).then(|| format!("ignoring {}: only `seedlog start` without --config reads settings from the environment", names.join(", ")))
}

/// Returns the settings of the variables and, in the image, of a mounted file.
pub(super) fn read(
    image: Option<&Image>,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) -> OverrideMap {
    let (mut settings, mut secrets) = (OverrideMap::new(), OverrideMap::new());
    for (variable, value) in variables() {
        if ID_VARIABLES.contains(&variable.as_str()) {
            continue;
        }
        if variable == jaas_file::VARIABLE && jaas_file::is_named() {
            notes.push(format!("{variable} has no effect beyond its JAAS file"));
        } else if variable == "KAFKA_VERSION"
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
                read_text(&path).map(|text| bare(&text).to_owned())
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
            settings.insert(setting_name(&variable), unescape(value));
        }
    }
    settings.append(&mut secrets);
    rename_bitnami_settings(&mut settings, problems, notes);
    settings.retain(|name, value| {
        !(value.is_empty() && matches!(name.as_str(), "listeners" | "advertised.listeners"))
    });
    let listeners = settings
        .get(broker_keys::ADVERTISED_LISTENERS.name())
        .map(|advertised| on_all_interfaces(advertised));
    if let Some(image) = image {
        settings.retain(|name, value| !(name == broker_keys::LOG_DIRS.name() && value.is_empty()));
        image.read_file(&mut settings, problems, notes);
    }
    if let Some(listeners) = listeners {
        settings
            .entry(broker_keys::LISTENERS.name().to_owned())
            .or_insert(listeners);
    }
    settings
}

/// Bitnami's image gives internal topics one replica. That is kept for a broker whose settings show no sign of other nodes.
pub(super) fn add_bitnami_defaults(config: &mut NodeConfig) {
    let is_set = |variable: &str| env::var_os(variable).is_some();
    let (settings, notes) = (&mut config.properties, &mut config.notes);
    let text = |name: &str| settings.get(name).map_or("", |it| it.trim());
    let mut replicas = super::INTERNAL_TOPIC_REPLICAS.into_iter().chain([
        broker_keys::DEFAULT_REPLICATION_FACTOR.name(),
        broker_keys::MIN_INSYNC_REPLICAS.name(),
    ]);
    let is_alone = matches!(&config.voters[..], [only] if only.node_id == config.node_id)
        && items(text(broker_keys::PROCESS_ROLES.name())).count() == 2
        && items(text(
            broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name(),
        ))
        .count()
            <= 1
        && !text(broker_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name())
            .eq_ignore_ascii_case("true")
        && replicas.all(|name| matches!(text(name), "" | "1"));
    // With the plain variable, the service may come from an image that has Kafka's defaults, such as an earlier one of Seedlog.
    if !is_alone || !is_set("KAFKA_CFG_PROCESS_ROLES") || is_set("KAFKA_PROCESS_ROLES") {
        return;
    }
    for name in super::INTERNAL_TOPIC_REPLICAS {
        if name.ends_with(".factor") && !settings.contains_key(name) {
            settings.insert(name.to_owned(), "1".to_owned());
            notes.push(format!(
                "{name} is 1, as in Bitnami's image; set it if the cluster has more brokers"
            ));
        }
    }
}

fn rename_bitnami_settings(
    settings: &mut OverrideMap,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) {
    // Such a service was written for Apache's or Confluent's image, which ignore the prefixed variables.
    let prefers_plain = settings.contains_key(broker_keys::PROCESS_ROLES.name())
        && !settings.contains_key("cfg.process.roles");
    // Bitnami's script completes these with users, key stores and client authentication.
    if misspelt::find(settings).any(|name| name.starts_with("cfg.")) {
        problems.add(
            "KAFKA_CFG_* variables ask for security, but Bitnami's users and certificates are not read; remove CFG_ from their \
             names, and set the sasl.* and ssl.* settings. Bitnami's default of ssl.client.auth is required",
        );
    }
    let prefixed: OverrideMap = settings
        .extract_if(.., |name, _| name.starts_with("cfg."))
        .collect();
    for (name, value) in prefixed {
        let name = name["cfg.".len()..]
            .replace("sasl.ssl", "sasl_ssl")
            .replace("sasl.plaintext", "sasl_plaintext");
        if settings
            .entry(name.clone())
            .or_insert_with(|| value.clone())
            .trim()
            != value.trim()
        {
            let conflict = format!(
                "{name} has one value in a KAFKA_CFG_* variable and another in a KAFKA_* variable"
            );
            if prefers_plain {
                notes.push(format!("{conflict}; the second applies"));
            } else {
                problems.add(format!("{conflict}; unset one of them"));
            }
        }
    }
    for (alias, name) in ALIASES {
        if !settings.contains_key(name)
            && let Some(value) = settings.remove(alias)
        {
            settings.insert(name.to_owned(), value);
        }
    }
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
