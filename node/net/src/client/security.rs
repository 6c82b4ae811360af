//! A client's TLS and SASL settings, with the property names of Kafka's Java client.

use std::{path::Path, sync::Arc};

use seedlog_wire::{
    properties::OverrideMap,
    security::{Login, SecurityProtocol, bearer::is_built_in_class},
};

use crate::{
    oidc::TokenSource,
    settings_file::read_client_properties,
    tls::{self, Connector},
};

const SETTINGS: [&str; 3] = ["security.protocol", "sasl.mechanism", "sasl.jaas.config"];

/// How a client secures its connections. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    #[doc(hidden)]
    pub tls: Option<Connector>,
    #[doc(hidden)]
    pub login: Option<Login>,
    #[doc(hidden)]
    pub tokens: Option<Arc<TokenSource>>,
    ignored: Vec<String>,
    subject: Option<String>,
}

/// A security setting that is invalid, unsupported or unreadable.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SecurityError(String);

impl ClientSecurity {
    #[doc(hidden)]
    pub const fn new(tls: Option<Connector>, login: Option<Login>) -> Self {
        Self {
            tls,
            login,
            tokens: None,
            ignored: Vec::new(),
            subject: None,
        }
    }

    /// Reads a properties file such as Kafka's tools take with `--command-config`.
    ///
    /// # Errors
    /// If the file is unreadable, and as [`Self::from_properties`].
    pub fn load(path: impl AsRef<Path>) -> Result<Self, SecurityError> {
        Self::from_properties(read_client_properties(path.as_ref()).map_err(SecurityError)?)
    }

    /// Reads `security.protocol`, `sasl.mechanism`, `sasl.jaas.config`, `sasl.oauthbearer.*` and `ssl.*`, and loads the stores that they name.
    ///
    /// # Errors
    /// If one of them is invalid or unreadable, or another security property is set.
    pub fn from_properties<K: Into<String>, V: Into<String>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, SecurityError> {
        let properties = properties
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self::read(&properties.collect()).map_err(SecurityError)
    }

    /// Returns the names of the given properties that have no effect.
    #[must_use]
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Returns the principal under a broker's default mapping rules; `None` if a token decides it.
    #[must_use]
    pub fn principal(&self) -> Option<String> {
        let name = self
            .login
            .as_ref()
            .map(Login::user)
            .or(self.subject.as_deref());
        self.tokens
            .is_none()
            .then(|| format!("User:{}", name.unwrap_or("ANONYMOUS")))
    }

    fn read(properties: &OverrideMap) -> Result<Self, String> {
        let get = |name: &str| properties.get(name).map(|value| value.trim());
        let protocol = SecurityProtocol::parse(get("security.protocol").unwrap_or("PLAINTEXT"));
        let protocol = protocol
            .ok_or("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")?;
        let mut security = Self::default();
        for (name, value) in properties {
            let is_used = match name.split_once('.') {
                Some(("security", _)) => true,
                Some(("ssl" | "sasl", _)) if get("security.protocol").is_none() => {
                    return Err(format!("{name} is set, but security.protocol is not"));
                }
                // These tune Java's background refresh of tokens.
                Some(("sasl", rest)) if rest.starts_with("login.") && !rest.ends_with(".class") => {
                    false
                }
                Some(("ssl", _)) => protocol.uses_tls(),
                Some(("sasl", _)) => protocol.uses_sasl(),
                _ => false,
            };
            if !is_used {
                security.ignored.push(name.clone());
            } else if !SETTINGS
                .iter()
                .chain(&tls::SETTINGS)
                .chain(&TokenSource::SETTINGS)
                .any(|known| known == name)
                && !is_built_in_class(name, value.trim())
            {
                return Err(format!(
                    "{name} is not supported; the property names are those of Kafka's Java client"
                ));
            }
        }
        if protocol.uses_tls() {
            security.tls = Some(Connector::load(properties)?);
            security.subject = tls::own_subject(get);
        }
        if protocol.uses_sasl() && get("sasl.mechanism") == Some("OAUTHBEARER") {
            let (tokens, login) = TokenSource::load(properties)?;
            (security.tokens, security.login) = (Some(Arc::new(tokens)), Some(login));
        } else if protocol.uses_sasl() {
            let (mechanism, jaas) = get("sasl.mechanism")
                .zip(get("sasl.jaas.config"))
                .ok_or("SASL needs sasl.mechanism and sasl.jaas.config")?;
            security.login = Some(
                Login::from_jaas(mechanism, jaas)
                    .map_err(|error| format!("sasl.mechanism or sasl.jaas.config: {error}"))?,
            );
        }
        Ok(security)
    }
}
