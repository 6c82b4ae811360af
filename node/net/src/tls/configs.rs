//! Builds rustls configurations. Sessions are not resumed, so every connection is verified against the current trust store.

use std::sync::Arc;

use rustls::{
    ClientConfig, InconsistentKeys, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion,
    client::Resumption,
    crypto::{CryptoProvider, ring},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{
    stores::{Identity, Sources},
    stream::explain,
    trust::{Side, Trust},
    verifier::{BrokerVerifier, ClientVerifier},
};

pub fn server(sources: &Sources) -> Result<ServerConfig, String> {
    let provider = provider(sources)?;
    let verifier = match sources.get("ssl.client.auth") {
        None | Some("none") => WebPkiClientVerifier::no_client_auth(),
        Some(mode) => {
            // The system's roots would admit any holder of a public certificate.
            let trust = sources.trust()?.ok_or(
                "ssl.client.auth needs ssl.truststore.location or ssl.truststore.certificates",
            )?;
            Arc::new(ClientVerifier {
                trust,
                is_required: mode != "requested",
            })
        }
    };
    let identity = sources.identity(Side::Server)?.ok_or(
        "TLS needs ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain",
    )?;
    let certified = certified_key(identity, &provider)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(sources)?)
        .map_err(|_| NO_COMBINATION)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(certified);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

pub(super) fn client(sources: &Sources) -> Result<ClientConfig, String> {
    client_with(sources, Trust::system)
}

/// Like [`client`], but without a trust store it rejects every server.
pub(super) fn client_trusting_nobody(sources: &Sources) -> Result<ClientConfig, String> {
    client_with(sources, || Ok(Trust::empty()))
}

fn client_with(
    sources: &Sources,
    default_trust: fn() -> Result<Trust, String>,
) -> Result<ClientConfig, String> {
    let provider = provider(sources)?;
    let checks_host = match sources
        .settings
        .get("ssl.endpoint.identification.algorithm")
        .map(String::as_str)
    {
        Some("") => false,
        Some(other) if !other.eq_ignore_ascii_case("https") => {
            return Err("ssl.endpoint.identification.algorithm must be https, or empty to skip hostname verification".to_owned());
        }
        _ => true,
    };
    let verifier = BrokerVerifier {
        trust: sources.trust()?.map_or_else(default_trust, Ok)?,
        checks_host,
    };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(sources)?)
        .map_err(|_| NO_COMBINATION)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match sources.identity(Side::Client)? {
        Some(identity) => builder.with_client_cert_resolver(certified_key(identity, &provider)?),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}

const NO_COMBINATION: &str =
    "no suite in ssl.cipher.suites fits a version in ssl.enabled.protocols";

/// Checks that the key is the certificate's. rustls would do that too, but cannot parse X.509 v1, which Java and OpenSSL accept.
fn certified_key(
    (chain, key): Identity,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, String> {
    let unusable = |reason: String| format!("the key store is unusable: {reason}");
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| unusable(explain(&error)))?;
    let first = chain.first().map_or(&[][..], |first| first);
    let (_, certificate) =
        X509Certificate::from_der(first).map_err(|error| unusable(error.to_string()))?;
    if key
        .public_key()
        .is_some_and(|own| *own != *certificate.public_key().raw)
    {
        return Err(unusable(explain(&InconsistentKeys::KeyMismatch.into())));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

fn lists(list: &str, name: &str) -> bool {
    list.split(',').any(|item| item.trim() == name)
}

/// Listed suites that rustls lacks are left out, which only narrows the choice.
fn provider(sources: &Sources) -> Result<Arc<CryptoProvider>, String> {
    let mut provider = ring_provider();
    if let Some(list) = sources.get("ssl.cipher.suites") {
        let name =
            |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
        let supported: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider
            .cipher_suites
            .retain(|suite| lists(list, &name(suite)));
        if provider.cipher_suites.is_empty() {
            return Err(format!(
                "ssl.cipher.suites lists none of {}",
                supported.join(", ")
            ));
        }
    }
    Ok(Arc::new(provider))
}

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but is the lighter provider to build"
)]
pub fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

fn versions(sources: &Sources) -> Result<Vec<&'static SupportedProtocolVersion>, &'static str> {
    let default = match sources.get("ssl.protocol") {
        None | Some("TLS" | "TLSv1.3") => "TLSv1.2,TLSv1.3",
        Some("TLSv1.2") => "TLSv1.2",
        Some(_) => return Err("ssl.protocol must be TLSv1.3, TLSv1.2 or TLS"),
    };
    let list = sources.get("ssl.enabled.protocols").unwrap_or(default);
    let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions: Vec<_> = all
        .filter_map(|(name, version)| lists(list, name).then_some(version))
        .collect();
    if versions.is_empty() {
        return Err("ssl.enabled.protocols must include TLSv1.2 or TLSv1.3");
    }
    Ok(versions)
}
