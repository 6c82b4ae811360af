//! The TLS configurations in force, and their reload.

use std::{
    fmt, io,
    sync::{Arc, Mutex, PoisonError},
};

use rustls::{ClientConfig, ClientConnection, pki_types::ServerName};
use seedlog_wire::{
    properties::OverrideMap,
    security::{CertificateValidity, listener_setting},
};
use tokio::net::TcpStream;

use super::{Tls, TrustWatch, configs, expiry, peers::ReloadedTrust, rejection, stores::Sources};

/// Log filters and JSON logs use the paths `seedlog::…`.
const LOG_TARGET: &str = "seedlog::tls::contexts";

/// A configuration that follows its files.
pub struct Reloading<T> {
    listener: String,
    hosts: Vec<String>,
    properties: OverrideMap,
    build: fn(&Sources) -> Result<T, String>,
    current: Mutex<Arc<T>>,
    trust: ReloadedTrust,
    /// Those of `current`; none for a client that is no node.
    certificates: Mutex<Vec<CertificateValidity>>,
    /// The input of the last attempt, so that a failure is logged once.
    attempted: Mutex<Result<Sources, String>>,
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading")
            .field("listener", &self.listener)
            .finish_non_exhaustive()
    }
}

impl<T> Reloading<T> {
    /// `hosts` are those that this node advertises for the listener.
    pub fn load(
        properties: OverrideMap,
        listener: &str,
        hosts: &[String],
        build: fn(&Sources) -> Result<T, String>,
    ) -> Result<Self, String> {
        let sources = Sources::read(|name| listener_setting(&properties, listener, name), hosts)?;
        Ok(Self {
            listener: listener.to_owned(),
            hosts: hosts.to_vec(),
            properties,
            build,
            current: Mutex::new(Arc::new(build(&sources)?)),
            trust: ReloadedTrust::default(),
            certificates: Mutex::new(match listener {
                "" => Vec::new(),
                _ => expiry::certificates(&sources),
            }),
            attempted: Mutex::new(Ok(sources)),
        })
    }

    pub fn listener(&self) -> &str {
        &self.listener
    }

    pub fn current(&self) -> Arc<T> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn certificates(&self) -> Vec<CertificateValidity> {
        let certificates = self.certificates.lock();
        certificates.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Call this before [`Self::current`], so that no reload falls between the two unnoticed.
    pub fn watch_trust(&self) -> TrustWatch {
        self.trust.watch()
    }

    /// Returns whether the sources have changed.
    pub fn reload(&self, dynamic: &OverrideMap, side: &str) -> bool {
        let listener = self.listener.as_str();
        let setting = |name: &str| {
            [dynamic, &self.properties]
                .into_iter()
                .find_map(|layer| listener_setting(layer, listener, name))
        };
        let sources = Sources::read(setting, &self.hosts);
        let mut attempted = self
            .attempted
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if *attempted == sources {
            return false;
        }
        match sources.as_ref().map_err(String::clone).and_then(self.build) {
            Ok(config) => {
                *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(config);
                let trust = sources.as_ref().ok().and_then(|it| it.trust().ok()?);
                self.trust.replace(trust);
                let certificates = sources.as_ref().map(expiry::certificates);
                *(self.certificates.lock()).unwrap_or_else(PoisonError::into_inner) =
                    certificates.unwrap_or_default();
                tracing::info!(target: LOG_TARGET, listener, side, "reloaded TLS certificates");
            }
            Err(error) => tracing::error!(
                target: LOG_TARGET,
                listener,
                side,
                error,
                "cannot reload TLS certificates; keeping the previous ones"
            ),
        }
        *attempted = sources;
        true
    }
}

/// The client side of TLS.
#[derive(Clone, Debug)]
pub struct Connector(Arc<Reloading<ClientConfig>>);

impl Connector {
    /// Loads a client's settings.
    pub fn load(properties: &OverrideMap) -> Result<Self, String> {
        Self::of_node(properties, "", &[])
    }

    /// Loads the settings with which a node that advertises `hosts` connects to `listener` on other nodes.
    pub fn of_node(
        properties: &OverrideMap,
        listener: &str,
        hosts: &[String],
    ) -> Result<Self, String> {
        Reloading::load(properties.clone(), listener, hosts, configs::client)
            .map(Arc::new)
            .map(Self)
    }

    /// Like [`Self::of_node`], but every server's certificate is rejected.
    pub fn trusting_nobody(
        properties: &OverrideMap,
        listener: &str,
        hosts: &[String],
    ) -> Result<Self, String> {
        Reloading::load(
            properties.clone(),
            listener,
            hosts,
            configs::client_trusting_nobody,
        )
        .map(Arc::new)
        .map(Self)
    }

    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        self.0.current()
    }

    pub fn certificates(&self) -> Vec<CertificateValidity> {
        self.0.certificates()
    }

    pub fn reload(&self, dynamic: &OverrideMap) {
        self.0.reload(dynamic, "client");
    }

    pub async fn connect(&self, socket: &TcpStream, host: &str) -> io::Result<Box<Tls>> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| rejection(format!("{host} is not a valid TLS server name")))?;
        let session = ClientConnection::new(self.0.current(), name).map_err(io::Error::other)?;
        Tls::handshake(session.into(), socket, None, |_| {}).await
    }
}
