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
        let setting = |name: &str| {
            self.properties
                .get(name)
                .map(|it| it.trim())
                .filter(|it| !it.is_empty())
        };
        let brokers: Vec<(u16, &ListenerConfig)> = (0..)
            .zip(&self.listeners)
            .filter(|(_, it)| !it.is_controller())
            .collect();
        if setting(LISTENER).is_none() || brokers.is_empty() {
            return Ok(None);
        }
        let protocol =
            |it: &ListenerConfig| SecurityProtocol::of_listener(&self.properties, &it.name);
        let has_acls = setting(broker_keys::AUTHORIZER_CLASS_NAME.name()).is_some();
        let is_open = !has_acls
            && brokers
                .iter()
                .all(|(_, it)| protocol(it) == SecurityProtocol::Plaintext);
        let chosen = match setting(SECURITY_LISTENER) {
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
        let issuer = self
            .security
            .issuers()
            .iter()
            .find(|(at, _)| *at == usize::from(index));
        Ok(Some(Security {
            listener: index.into(),
            listener_name: listener.name.clone(),
            tls: self.security.acceptor(index),
            issuer: issuer.map(|(_, issuer)| issuer.clone()),
            uses_sasl: self.security.uses_sasl(index),
            has_acls,
        }))
    }
}
