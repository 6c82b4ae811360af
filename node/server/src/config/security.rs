//! Loads a node's security settings, so that a bad one stops the start before any socket is bound.

use std::fmt;

use seedlog_core::{
    broker::{BrokerConfig, Listener},
    config::{broker_keys, redacted},
    protocol,
    security::{
        SecurityProtocol, UNAUTHENTICATED_FRAME_BYTES_MAX, check_settings, inter_broker_login,
    },
};

use super::{NodeConfig, Problems, SettingsError};
use crate::{client::ClientSecurity, tls::NodeSecurity};

impl NodeConfig {
    pub(super) fn with_security(mut self) -> Result<Self, SettingsError> {
        let config = self.unbound_broker_config();
        let loaded = check_settings(&config).and_then(|()| NodeSecurity::load(&config));
        let rejected = |problem| SettingsError::Rejected(Problems(vec![problem]));
        self.security = loaded.map_err(rejected)?;
        self.registry = self.registry_security().map_err(rejected)?;
        self.http = (self.http_policy(config.inter_broker_listener())).map_err(rejected)?;
        const LIMIT: &str = broker_keys::SASL_SERVER_MAX_RECEIVE_SIZE.name();
        let limit = &mut self.limits.frames.unauthenticated_max;
        *limit = self
            .properties
            .get(LIMIT)
            .and_then(|it| it.parse().ok())
            .unwrap_or(*limit);
        if self.security.issuers().is_empty() {
            *limit = UNAUTHENTICATED_FRAME_BYTES_MAX.min(*limit);
        } else {
            // The core applies each listener's own limit.
            let all = self
                .properties
                .iter()
                .filter(|(name, _)| name.ends_with(LIMIT));
            *limit = all
                .filter_map(|(_, it)| it.parse().ok())
                .fold(*limit, usize::max);
        }
        self.notes.extend(notes(&config));
        Ok(self)
    }

    /// Returns the TLS settings and the login with which this node connects to other brokers.
    #[must_use]
    pub(crate) fn inter_broker_security(&self) -> ClientSecurity {
        ClientSecurity::new(
            self.security.connector(protocol::Listener::Broker),
            inter_broker_login(&self.unbound_broker_config()),
        )
    }

    fn unbound_broker_config(&self) -> BrokerConfig {
        let listeners = self.listeners.iter().map(|listener| Listener {
            name: listener.name.clone(),
            advertised_host: listener.advertised_host.clone(),
            advertised_port: listener.advertised_port,
            kind: listener.kind,
        });
        BrokerConfig {
            listeners: listeners.collect(),
            ..self.broker_config(&[])
        }
    }
}

/// Names the settings that do less than they suggest.
fn notes(config: &BrokerConfig) -> Vec<String> {
    let properties = &config.properties;
    let protocol = |listener: &str| SecurityProtocol::of_listener(properties, listener);
    let own = config
        .listeners
        .iter()
        .map(|listener| listener.name.as_str());
    let used = own.clone().chain([config.dialled_controller_listener()]);
    let mut notes = Vec::new();
    for name in properties.keys() {
        let prefixed = name
            .strip_prefix("listener.name.")
            .and_then(|rest| rest.split_once('.'));
        let base = prefixed.map_or(name.as_str(), |(_, base)| base);
        let mut affected = used
            .clone()
            .filter(|it| prefixed.is_none_or(|(listener, _)| it.eq_ignore_ascii_case(listener)))
            .map(protocol);
        if base.starts_with("ssl.") && !affected.any(SecurityProtocol::uses_tls) {
            notes.push(format!(
                "{name} has no effect: it applies to no TLS listener"
            ));
        } else if base.contains("sasl.") && !affected.any(SecurityProtocol::uses_sasl) {
            notes.push(format!(
                "{name} has no effect: it applies to no SASL listener"
            ));
        }
    }
    for listener in own.filter(|listener| protocol(listener) == SecurityProtocol::SaslSsl) {
        let prefixed = format!(
            "listener.name.{}.ssl.client.auth",
            listener.to_ascii_lowercase()
        );
        if properties
            .get(broker_keys::SSL_CLIENT_AUTH.name())
            .is_some_and(|mode| mode != "none")
            && !properties.contains_key(&prefixed)
        {
            notes.push(format!("ssl.client.auth does not apply to SASL_SSL listener {listener}; set {prefixed} for it"));
        }
    }
    notes
}

impl fmt::Debug for NodeConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeConfig")
            .field("node_id", &self.node_id)
            .field("listeners", &self.listeners)
            .field("voters", &self.voters)
            .field("log_dirs", &self.log_dirs)
            .field("limits", &self.limits)
            .field("properties", &redacted(&self.properties))
            .finish_non_exhaustive()
    }
}
