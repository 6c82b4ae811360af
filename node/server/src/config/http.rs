//! Binds `seedlog.http.listener`.

use std::net::TcpListener;

use seedlog_core::{config::StaticConfig, protocol};

use super::{BindError, ListenerConfig, NodeConfig, Problems, split_host_port};

const NAME: &str = "seedlog.http.listener";

pub(super) fn check(settings: &StaticConfig, problems: &mut Problems) {
    if let Some(text) = settings.text(NAME)
        && !text.is_empty()
        && split_host_port(text).is_none()
    {
        problems.add(format!("{NAME}: {text} is not of the form HOST:PORT, for example 127.0.0.1:9644, or :9644 for all interfaces"));
    }
}

impl NodeConfig {
    pub(crate) fn bind_http(&self) -> Result<Option<TcpListener>, BindError> {
        let Some((host, port)) = self
            .properties
            .get(NAME)
            .and_then(|text| split_host_port(text))
        else {
            return Ok(None);
        };
        let listener = ListenerConfig {
            name: NAME.to_owned(),
            host: host.to_owned(),
            port,
            advertised_host: String::new(),
            advertised_port: 0,
            kind: protocol::Listener::Broker,
        };
        listener.bind(&self.properties).map(Some)
    }
}
