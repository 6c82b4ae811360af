//! The CA certificates, connections and timeouts with which the store and the sources of its credentials are reached.

use std::{
    io::Read,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use rustls::{ClientConfig, RootCertStore, pki_types::CertificateDer};
use ureq::{
    Agent, AsSendBody, Body,
    http::{Response, request::Builder},
};

use super::{THREADS, Variables, failure::Failure};
use seedlog_net::tls::ring_provider;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) total: Duration,
    /// Ends a stalled transfer long before the total of a large one.
    pub(super) idle: Duration,
}

impl Timeouts {
    pub(super) const fn fixed(total: Duration) -> Self {
        Self { total, idle: total }
    }
}

#[derive(Default)]
pub(super) struct Client {
    /// Replaces the system's CA certificates.
    bundle: Option<Vec<CertificateDer<'static>>>,
    /// Lazy, because it reads the system's CA certificates.
    agent: OnceLock<Agent>,
}

impl Client {
    pub(super) fn new(variables: Variables<'_>) -> Result<Self, String> {
        let Some(path) = variables("AWS_CA_BUNDLE") else {
            return Ok(Self::default());
        };
        let found = rustls_native_certs::load_certs_from_paths(Some(Path::new(&path)), None);
        if found.certs.is_empty() {
            return Err(format!(
                "AWS_CA_BUNDLE: cannot read a PEM certificate from {path}"
            ));
        }
        Ok(Self {
            bundle: Some(found.certs),
            agent: OnceLock::new(),
        })
    }

    pub(super) fn send(
        &self,
        request: Builder,
        body: impl AsSendBody,
        timeouts: Timeouts,
    ) -> Result<Response<Body>, Failure> {
        let agent = self.agent.get_or_init(|| match &self.bundle {
            Some(bundle) => agent(bundle),
            None => agent(&rustls_native_certs::load_native_certs().certs),
        });
        let request = agent
            .configure_request(request.body(body).map_err(Failure::transport)?)
            .timeout_global(Some(timeouts.total))
            .timeout_per_read(Some(timeouts.idle))
            .timeout_per_write(Some(timeouts.idle))
            .build();
        agent.run(request).map_err(Failure::transport)
    }
}

fn agent(authorities: &[CertificateDer<'_>]) -> Agent {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let tls = ClientConfig::builder_with_provider(Arc::new(ring_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();

    let settings = Agent::config_builder()
        .max_idle_connections(THREADS)
        .max_idle_connections_per_host(THREADS)
        .timeout_connect(Some(CONNECT_TIMEOUT));
    seedlog_net::http::agent(settings, Some(Arc::new(tls)))
}

pub(super) fn read_at_most(body: impl Read, limit: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    body.take(limit)
        .read_to_end(&mut bytes)
        .map_err(Failure::transport)?;
    Ok(bytes)
}

pub(super) fn read_text(body: Body, limit: u64) -> Result<String, Failure> {
    let bytes = read_at_most(body.into_reader(), limit)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
