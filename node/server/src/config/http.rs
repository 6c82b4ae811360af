//! Binds the HTTP listeners, and chooses the logins of the one for monitoring.

use std::net::TcpListener;

use seedlog_core::{
    config::{StaticConfig, broker_keys},
    protocol, registry,
    security::SecurityProtocol,
};

use super::{BindError, ListenerConfig, NodeConfig, Problems, split_host_port};
use crate::monitor::Policy;

const NAME: &str = broker_keys::SEEDLOG_HTTP_LISTENER.name();
const SECURITY_LISTENER: &str = broker_keys::SEEDLOG_HTTP_SECURITY_LISTENER.name();

pub(super) fn check(settings: &StaticConfig, problems: &mut Problems) {
    for (name, port) in [(NAME, 9644), (registry::LISTENER, 8081)] {
        if let Some(text) = settings.text(name)
            && !text.is_empty()
            && split_host_port(text).is_none()
        {
            problems.add(format!("{name}: {text} is not of the form HOST:PORT, for example 127.0.0.1:{port}, or :{port} for all interfaces"));
        }
    }
}

impl NodeConfig {
    pub(crate) fn bind_http(&self) -> Result<Option<(TcpListener, Policy)>, BindError> {
        Ok(self.bind_setting(NAME)?.map(|it| (it, self.http.clone())))
    }

    pub(super) fn http_policy(&self, inter_broker_listener: &str) -> Result<Policy, String> {
        let mut listeners = (0..).zip(&self.listeners);
        if let Some(name) = self.non_empty(SECURITY_LISTENER) {
            let Some((index, named)) = listeners.find(|(_, it)| it.name.eq_ignore_ascii_case(name))
            else {
                // Controllers may share their settings with the brokers.
                if self.listeners.iter().all(ListenerConfig::is_controller) {
                    return Ok(Policy::Closed);
                }
                let names = Vec::from_iter(self.listeners.iter().map(|it| it.name.as_str()));
                return Err(format!(
                    "{SECURITY_LISTENER}: name one of this node's listeners: {}",
                    names.join(", ")
                ));
            };
            let hosts = self.listeners.iter().map(|it| it.advertised_host.clone());
            return Ok(Policy::Logins {
                security: self.security_of(index, named),
                anonymous_hosts: Some(hosts.collect()),
            });
        }
        if !self.has_authorizer() {
            return Ok(Policy::Open);
        }

        // The listener on which applications log in. `User:ANONYMOUS` does not count here: it is often a super user, for the sake
        // of a listener that few can reach.
        let protocol =
            |it: &ListenerConfig| SecurityProtocol::of_listener(&self.properties, &it.name);
        let chosen = listeners
            .filter(|(_, it)| protocol(it) != SecurityProtocol::Plaintext)
            .min_by_key(|(_, it)| {
                let is_of_brokers = it.name.eq_ignore_ascii_case(inter_broker_listener.trim());
                let (has_sasl, has_tls) = (protocol(it).uses_sasl(), protocol(it).uses_tls());
                (it.is_controller(), is_of_brokers, !has_sasl, !has_tls)
            });
        Ok(chosen.map_or(Policy::Closed, |(index, it)| Policy::Logins {
            security: self.security_of(index, it),
            anonymous_hosts: None,
        }))
    }

    pub(super) fn bind_setting(&self, name: &str) -> Result<Option<TcpListener>, BindError> {
        let Some((host, port)) = self
            .properties
            .get(name)
            .and_then(|text| split_host_port(text))
        else {
            return Ok(None);
        };
        let listener = ListenerConfig {
            name: name.to_owned(),
            host: host.to_owned(),
            port,
            advertised_host: String::new(),
            advertised_port: 0,
            kind: protocol::Listener::Broker,
        };
        listener.bind(&self.properties).map(Some)
    }
}
