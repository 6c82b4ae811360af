//! The TLS and token issuers of a node's listeners, and of its connections to other nodes.

use std::{collections::BTreeSet, io, sync::Arc};

use rustls::{ServerConfig, ServerConnection, pki_types::CertificateDer};
use seedlog_core::{
    broker::BrokerConfig,
    config::{OverrideMap, broker_keys},
    protocol::Listener,
    security::{CertificateValidity, SecurityProtocol, listener_setting, uses_bearer_tokens},
};
pub use seedlog_net::tls::is_rejection;
pub(crate) use seedlog_net::tls::{
    ClientCertificate, Connector, HandshakeStep, RECORDS_BYTES_MAX, SETTINGS, Tls, rejection,
};
use seedlog_net::tls::{
    NO_SYSTEM_CA, PrincipalMapper, Reloading, Threads, TrustWatch, server_config,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::{client::LinkFiles, oidc::Issuer};

pub(crate) const UNTRUSTED: &str = "the trust store no longer admits the client's certificate";

/// The client of a completed handshake.
#[derive(Debug)]
pub(crate) struct TlsClient {
    /// The name of its principal.
    pub(crate) name: String,
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
}

/// The server side of one listener.
#[derive(Debug)]
pub(crate) struct Acceptor {
    config: Reloading<ServerConfig>,
    rules: PrincipalMapper,
    threads: Threads,
}

impl Acceptor {
    fn load(properties: &OverrideMap, listener: &str, hosts: &[String]) -> Result<Self, String> {
        let rules = listener_setting(
            properties,
            listener,
            broker_keys::SSL_PRINCIPAL_MAPPING_RULES.name(),
        )
        .unwrap_or("DEFAULT");
        let mut rules = PrincipalMapper::parse(rules)
            .map_err(|error| format!("ssl.principal.mapping.rules: {error}"))?;
        let mut properties = properties.clone();
        if SecurityProtocol::of_listener(&properties, listener).uses_sasl() {
            // As in Kafka, only the listener's own setting makes SASL clients present a certificate, and it names no principal.
            properties.remove(broker_keys::SSL_CLIENT_AUTH.name());
            rules = PrincipalMapper::parse("DEFAULT")?;
        }
        Ok(Self {
            config: Reloading::load(properties, listener, hosts, server_config)?,
            rules,
            threads: Threads::default(),
        })
    }

    pub(crate) fn listener(&self) -> &str {
        self.config.listener()
    }

    /// Runs the handshake.
    pub(crate) async fn accept(
        &self,
        socket: &TcpStream,
        on_step: impl Fn(HandshakeStep),
    ) -> io::Result<(Box<Tls>, TlsClient)> {
        // A silent peer gets no TLS state.
        socket.readable().await?;
        let watch = self.config.watch_trust();
        let session = ServerConnection::new(self.config.current()).map_err(io::Error::other)?;
        let tls = Tls::handshake(session.into(), socket, Some(&self.threads), on_step).await?;
        let client = self.client(watch, tls.peer_certificates())?;
        Ok((tls, client))
    }

    /// Like [`Self::accept`], for an HTTP connection.
    pub(crate) async fn accept_stream(
        &self,
        socket: TcpStream,
    ) -> io::Result<(TlsStream<TcpStream>, TlsClient)> {
        let watch = self.config.watch_trust();
        let stream = TlsAcceptor::from(self.config.current())
            .accept(socket)
            .await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let client = self.client(watch, chain)?;
        Ok((stream, client))
    }

    fn client(
        &self,
        watch: TrustWatch,
        chain: &[CertificateDer<'static>],
    ) -> io::Result<TlsClient> {
        let name = match chain.first() {
            Some(certificate) => self.rules.principal(certificate).map_err(rejection)?,
            None => "ANONYMOUS".to_owned(),
        };

        // A client may drag its handshake out beyond a reload.
        let certificate = watch.of(chain).map(Arc::new);
        if certificate.as_ref().is_some_and(|it| !it.is_trusted()) {
            return Err(rejection(UNTRUSTED.to_owned()));
        }
        Ok(TlsClient { name, certificate })
    }
}

/// The security of a node's sockets. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeSecurity {
    listeners: Vec<(SecurityProtocol, Option<Arc<Acceptor>>)>,
    to_brokers: Option<Connector>,
    to_controllers: Option<Connector>,
    /// By listener index.
    issuers: Vec<(usize, Arc<Issuer>)>,
    pub(crate) link_files: LinkFiles,
}

impl NodeSecurity {
    pub(crate) fn load(config: &BrokerConfig) -> Result<Self, String> {
        fn for_tls<T>(
            config: &BrokerConfig,
            name: &str,
            load: fn(&OverrideMap, &str, &[String]) -> Result<T, String>,
        ) -> Result<Option<T>, String> {
            let uses_tls = SecurityProtocol::of_listener(&config.properties, name).uses_tls();
            uses_tls
                .then(|| {
                    load(&config.properties, name, &advertised_hosts(config, name))
                        .map_err(|error| format!("listener {name}: {error}"))
                })
                .transpose()
        }
        let mut security = Self {
            link_files: LinkFiles::new(&config.properties),
            ..Self::default()
        };
        for (index, listener) in config.listeners.iter().enumerate() {
            if uses_bearer_tokens(&config.properties, &listener.name) {
                let issuer = Issuer::load(&config.properties, &listener.name)
                    .map_err(|error| format!("listener {}: {error}", listener.name))?;
                security.issuers.push((index, Arc::new(issuer)));
            }
            let acceptor = for_tls(config, &listener.name, Acceptor::load)?.map(Arc::new);
            security.listeners.push((
                SecurityProtocol::of_listener(&config.properties, &listener.name),
                acceptor,
            ));
        }
        let connector = |listener: &str| match for_tls(config, listener, Connector::of_node) {
            // The only voter may never have a peer, so it starts, and trusts none.
            Err(error) if config.is_alone() && error.ends_with(NO_SYSTEM_CA) => {
                for_tls(config, listener, Connector::trusting_nobody)
            }
            loaded => loaded,
        };
        if config.is_broker() {
            security.to_brokers = connector(config.inter_broker_listener())?;
        }
        security.to_controllers = connector(config.dialled_controller_listener())?;
        Ok(security)
    }

    pub(crate) fn acceptor(&self, listener: u16) -> Option<Arc<Acceptor>> {
        self.listeners.get(usize::from(listener))?.1.clone()
    }

    pub(crate) fn issuers(&self) -> &[(usize, Arc<Issuer>)] {
        &self.issuers
    }

    pub(crate) fn uses_sasl(&self, listener: u16) -> bool {
        self.listeners
            .get(usize::from(listener))
            .is_some_and(|(protocol, _)| protocol.uses_sasl())
    }

    pub(crate) fn connector(&self, kind: Listener) -> Option<Connector> {
        match kind {
            Listener::Broker => self.to_brokers.clone(),
            Listener::Controller => self.to_controllers.clone(),
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.to_controllers.is_some()
            || self
                .listeners
                .iter()
                .any(|(protocol, _)| protocol.uses_tls())
    }

    /// Returns the distinct certificates in use, the first to expire first.
    pub(crate) fn certificates(&self) -> Vec<CertificateValidity> {
        let acceptors = self.listeners.iter().filter_map(|(_, it)| it.as_ref());
        let connectors = self.to_brokers.iter().chain(&self.to_controllers);
        let mut all = BTreeSet::from_iter(acceptors.flat_map(|it| it.config.certificates()));
        all.extend(connectors.flat_map(Connector::certificates));
        all.into_iter().collect()
    }

    /// Reads all stores again, and rebuilds the configurations whose sources changed. Blocks.
    ///
    /// Returns whether a listener's sources have changed.
    pub(crate) fn reload(&self, dynamic: &OverrideMap) -> bool {
        let mut has_changed = false;
        for acceptor in self
            .listeners
            .iter()
            .filter_map(|(_, acceptor)| acceptor.as_ref())
        {
            has_changed |= acceptor.config.reload(dynamic, "server");
        }
        for connector in self.to_brokers.iter().chain(&self.to_controllers) {
            connector.reload(dynamic);
        }
        has_changed
    }
}

/// Returns a listener's advertised host. A broker has no controller listener, and connects to one under any of its names.
fn advertised_hosts(config: &BrokerConfig, listener: &str) -> Vec<String> {
    let is_named = |name: &str| name.eq_ignore_ascii_case(listener);
    let is_own = config.listeners.iter().any(|it| is_named(&it.name));
    let listeners = config
        .listeners
        .iter()
        .filter(|it| !is_own || is_named(&it.name));
    listeners.map(|it| it.advertised_host.clone()).collect()
}
