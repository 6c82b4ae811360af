//! Binds the HTTP listeners.

use std::net::TcpListener;

use seedlog_core::{
    config::{StaticConfig, broker_keys},
    protocol, registry,
};

use super::{BindError, ListenerConfig, NodeConfig, Problems, split_host_port};

const NAME: &str = broker_keys::SEEDLOG_HTTP_LISTENER.name();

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
    pub(crate) fn bind_http(&self) -> Result<Option<TcpListener>, BindError> {
        self.bind_setting(NAME)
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
