//! Chooses the security of the schema registry, which is never weaker than the node's by accident.

use std::net::TcpListener;

use seedlog_core::{config::broker_keys, registry::LISTENER, security::SecurityProtocol};

use super::{BindError, ListenerConfig, NodeConfig};
use crate::registry::Security;

const SECURITY_LISTENER: &str = broker_keys::SEEDLOG_SCHEMA_REGISTRY_SECURITY_LISTENER.name();

impl NodeConfig {
    pub(crate) fn bind_registry(&self) -> Result<Option<(TcpListener, Security)>, BindError> {
        match &self.registry {
            Some(security) => Ok(self.bind_setting(LISTENER)?.zip(Some(security.clone()))),
            None => Ok(None),
        }
    }

    /// Returns `None` if the registry is off, or the node is only a controller.
    pub(super) fn registry_security(&self) -> Result<Option<Security>, String> {
        let brokers: Vec<(u16, &ListenerConfig)> = (0..)
            .zip(&self.listeners)
            .filter(|(_, it)| !it.is_controller())
            .collect();
        if self.non_empty(LISTENER).is_none() || brokers.is_empty() {
            return Ok(None);
        }
        let protocol =
            |it: &ListenerConfig| SecurityProtocol::of_listener(&self.properties, &it.name);
        let is_open = !self.has_authorizer()
            && brokers
                .iter()
                .all(|(_, it)| protocol(it) == SecurityProtocol::Plaintext);
        let chosen = match self.non_empty(SECURITY_LISTENER) {
            Some(name) => brokers
                .iter()
                .find(|(_, it)| it.name.eq_ignore_ascii_case(name)),
            None => brokers
                .first()
                .filter(|(_, it)| is_open || brokers.len() == 1 && protocol(it).uses_tls()),
        };
        let Some(&(index, listener)) = chosen else {
            let names: Vec<&str> = brokers.iter().map(|(_, it)| it.name.as_str()).collect();
            return Err(format!(
                "{SECURITY_LISTENER}: name the listener whose TLS settings and users the schema registry uses: {}. Without TLS, HTTP clients send their passwords unencrypted",
                names.join(", ")
            ));
        };
        Ok(Some(self.security_of(index, listener)))
    }

    /// Returns the security of an HTTP server that follows a listener.
    pub(super) fn security_of(&self, index: u16, listener: &ListenerConfig) -> Security {
        let issuer = self
            .security
            .issuers()
            .iter()
            .find(|(at, _)| *at == usize::from(index));
        Security {
            listener: index.into(),
            listener_name: listener.name.clone(),
            tls: self.security.acceptor(index),
            issuer: issuer.map(|(_, issuer)| issuer.clone()),
            uses_sasl: self.security.uses_sasl(index),
            has_acls: self.has_authorizer(),
        }
    }

    pub(super) fn has_authorizer(&self) -> bool {
        self.non_empty(broker_keys::AUTHORIZER_CLASS_NAME.name())
            .is_some()
    }

    pub(super) fn non_empty(&self, name: &str) -> Option<&str> {
        let value = self.properties.get(name)?.trim();
        Some(value).filter(|it| !it.is_empty())
    }
}
