//! Rejects the inputs that the start scripts of Kafka's images or their JVM act on, and Seedlog does not.
//!
//! An input is rejected only where it would have an effect there. Otherwise it gets the usual warning.

use std::{env, path::Path};

use seedlog_core::{config::broker_keys, security::SecurityProtocol};

use super::{NodeConfig, Problems, environment::variables, image::Image, items};

/// Bitnami's variables for SASL listeners, and their replacements.
const SASL_VARIABLES: [(&str, &str); 4] = [
    ("KAFKA_CLIENT_", USERS),
    ("KAFKA_BROKER_", USERS),
    ("KAFKA_INTER_BROKER_", LOGIN),
    ("KAFKA_CONTROLLER_", LOGIN),
];
const USERS: &str = "list the users in the listener's sasl.jaas.config, or for SCRAM in seedlog.scram.initial.users";
const LOGIN: &str = "put the node's login into the listener's sasl.jaas.config";

/// Java properties that restrict TLS peers.
const TLS_PROPERTIES: [&str; 4] = [
    "com.sun.net.ssl.checkRevocation=true",
    "java.security.properties=",
    "jdk.tls.server.",
    "jdk.tls.namedGroups=",
];

fn given() -> impl Iterator<Item = (String, String)> {
    variables().into_iter().filter(|it| !it.1.trim().is_empty())
}

/// Checks the variables that may hold or select any setting.
pub(super) fn check_sources(image: Option<&Image>, problems: &mut Problems) {
    let legacy = env::var("BROKER_ID_COMMAND")
        .ok()
        .filter(|it| !it.is_empty());
    let legacy = legacy.map(|value| ("BROKER_ID_COMMAND".to_owned(), value));
    for (variable, _) in given().chain(legacy) {
        let remedy = match variable.as_str() {
            "KAFKA_NODE_ID_COMMAND" | "KAFKA_BROKER_ID_COMMAND" | "BROKER_ID_COMMAND" => {
                "set KAFKA_NODE_ID"
            }
            "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND" => "set KAFKA_CONTROLLER_QUORUM_VOTERS",
            "KAFKA_EXTRA_FLAGS" => "pass the flags to `seedlog start`",
            "KAFKA_MOUNTED_CONF_DIR" if image.is_none() => "pass --config FILE",
            "KAFKA_MOUNTED_CONF_DIR_FILE"
            | "KAFKA_OPTS_FILE"
            | "KAFKA_CFG_SASL_ENABLED_MECHANISMS_FILE" => "set the variable without _FILE",
            _ => continue,
        };
        problems.add(format!("{variable} is not supported; {remedy} instead"));
    }
    if let Some(image) = image {
        image.check_scripts(problems);
    }
}

/// Checks the inputs whose effect depends on the listeners and the voters.
pub(super) fn check(config: &NodeConfig, image: Option<&Image>, problems: &mut Problems) {
    let protocol = |name: &str| SecurityProtocol::of_listener(&config.properties, name);
    let protocols = || config.listeners.iter().map(|it| protocol(&it.name));
    if protocols().any(SecurityProtocol::uses_tls) {
        check_tls(config, image, problems);
    }
    let has_sasl = protocols().any(SecurityProtocol::uses_sasl);
    let allows_plaintext = env::var("ALLOW_PLAINTEXT_LISTENER").unwrap_or_default();
    if matches!(
        allows_plaintext.to_lowercase().as_str(),
        "no" | "false" | "0"
    ) && protocols().all(|it| it == SecurityProtocol::Plaintext)
    {
        problems.add("ALLOW_PLAINTEXT_LISTENER forbids a node without TLS or SASL; secure a listener, or unset it");
    }
    let voters = config
        .properties
        .get(broker_keys::CONTROLLER_QUORUM_VOTERS.name());
    let has_voters = voters.is_some_and(|it| items(it).next().is_some());
    for (variable, value) in given() {
        let bare = variable.strip_suffix("_FILE").unwrap_or(&variable);
        for (prefix, remedy) in SASL_VARIABLES {
            let rest = bare.strip_prefix(prefix);
            if has_sasl && matches!(rest, Some("USER" | "USERS" | "PASSWORD" | "PASSWORDS")) {
                problems.add(format!("{variable} is not supported; {remedy} instead"));
            }
        }
        let may_be_several = bare != variable || items(&value).count() > 1;
        if bare == "KAFKA_INITIAL_CONTROLLERS" && may_be_several && !has_voters {
            problems.add(format!(
                "{variable} is not supported, and a new quorum would have one voter; list the voters in \
                 controller.quorum.voters instead, or unset it in an existing cluster"
            ));
        }
    }
}

fn check_tls(config: &NodeConfig, image: Option<&Image>, problems: &mut Problems) {
    let properties = &config.properties;
    let has_trust_store = properties.keys().any(|name| {
        name.ends_with(broker_keys::SSL_TRUSTSTORE_LOCATION.name())
            || name.ends_with(broker_keys::SSL_TRUSTSTORE_CERTIFICATES.name())
    });
    let mut is_bitnami = image.is_some_and(|it| it.has_bitnami_entry("certs"));
    // Outside the image, these are meant for other programs.
    let java = ["JAVA_TOOL_OPTIONS", "EXTRA_ARGS"]
        .into_iter()
        .filter(|_| image.is_some());
    let java = java.filter_map(|name| Some((name.to_owned(), env::var(name).ok()?)));
    for (variable, value) in given().chain(java) {
        is_bitnami |= variable.starts_with("KAFKA_CFG_");
        if variable.starts_with("KAFKA_TLS_") || variable.starts_with("KAFKA_CERTIFICATE_PASSWORD")
        {
            problems.add(format!(
                "{variable} is not supported; use the ssl.keystore.*, ssl.truststore.* and ssl.client.auth settings instead"
            ));
        } else if variable.ends_with("_OPTS") || !variable.starts_with("KAFKA_") {
            let trust = (!has_trust_store).then_some("javax.net.ssl.trustStore=");
            for property in TLS_PROPERTIES.into_iter().chain(trust) {
                if value.contains(property) {
                    problems.add(format!(
                        "{variable} restricts TLS with the Java property {property}, which has no effect; remove it, and use \
                         the ssl.* settings. Certificate revocation is not checked"
                    ));
                }
            }
        }
    }
    const JAVA_SECURITY: &str = "/bitnami/java/extra-security";
    if image.is_some() && Path::new(JAVA_SECURITY).exists() {
        problems.add(format!(
            "{JAVA_SECURITY} is not read; remove the mount, and use the ssl.* settings"
        ));
    }
    for listener in config.listeners.iter().filter(|_| is_bitnami) {
        let own = format!(
            "listener.name.{}.ssl.client.auth",
            listener.name.to_ascii_lowercase()
        );
        if SecurityProtocol::of_listener(properties, &listener.name) == SecurityProtocol::Ssl
            && !properties.contains_key(broker_keys::SSL_CLIENT_AUTH.name())
            && !properties.contains_key(&own)
        {
            problems.add(format!(
                "listener {}: Bitnami's image requires client certificates by default, and Kafka does not; set ssl.client.auth \
                 (KAFKA_SSL_CLIENT_AUTH) to required or none",
                listener.name
            ));
        }
    }
}
