//! A registry client's URL, TLS and credentials, with the property names of Confluent's Java client.

use std::{fmt, io};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use seedlog_core::{config::OverrideMap, security::jaas_options};

use crate::{
    oidc::TokenSource,
    tls::{self, Connector},
};

const PREFIX: &str = "schema.registry.";
const URL: &str = "schema.registry.url";
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const USER_INFO: &str = "basic.auth.user.info";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";

/// A client's properties. They are checked only when a registry is used.
#[derive(Clone, Default)]
pub struct RegistrySettings(OverrideMap);

impl fmt::Debug for RegistrySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistrySettings").finish_non_exhaustive()
    }
}

impl RegistrySettings {
    pub const fn new(properties: OverrideMap) -> Self {
        Self(properties)
    }

    /// Returns whether a property is one of the registry client's own.
    pub fn is_known(name: &str) -> bool {
        let short = name.strip_prefix(PREFIX);
        name == URL
            || [BASIC_SOURCE, USER_INFO, BEARER_SOURCE, TOKEN].contains(&short.unwrap_or(name))
            || short.is_some_and(|short| tls::SETTINGS.contains(&short))
    }

    pub fn url(&self) -> Option<&str> {
        self.get(URL)
    }

    fn get(&self, name: &str) -> Option<&str> {
        let value = self
            .0
            .get(&format!("{PREFIX}{name}"))
            .or_else(|| self.0.get(name));
        value.map(|it| it.trim()).filter(|it| !it.is_empty())
    }

    /// Uses `schema.registry.ssl.*` or, without any, `ssl.*`.
    pub(super) fn tls(&self) -> Result<Connector, String> {
        let own = self.0.iter().filter_map(|(name, value)| {
            let name = name
                .strip_prefix(PREFIX)
                .filter(|it| it.starts_with("ssl."))?;
            Some((name.to_owned(), value.clone()))
        });
        let own: OverrideMap = own.collect();
        Connector::load(if own.is_empty() { &self.0 } else { &own })
    }

    /// The Kafka login goes over plain HTTP only if a source property selects it.
    pub(super) fn credentials(&self, is_tls: bool) -> Result<Option<Credentials>, String> {
        let protocol = self.get("security.protocol").unwrap_or_default();
        let inherits = is_tls && protocol.to_ascii_uppercase().starts_with("SASL");
        let source = match self.get(BASIC_SOURCE).or_else(|| self.get(BEARER_SOURCE)) {
            Some(source) => source,
            None if self.get(USER_INFO).is_some() => "USER_INFO",
            None if self.get(TOKEN).is_some() => "STATIC_TOKEN",
            None if !inherits => return Ok(None),
            None if self.get("sasl.mechanism") == Some("OAUTHBEARER") => "SASL_OAUTHBEARER_INHERIT",
            None => "SASL_INHERIT",
        };
        let required = |name: &'static str| {
            self.get(name)
                .ok_or_else(|| format!("{source} needs {name}"))
        };
        let basic = |login: &str| Credentials::Header(format!("Basic {}", STANDARD.encode(login)));
        Ok(Some(match source {
            "USER_INFO" => basic(required(USER_INFO)?),
            "STATIC_TOKEN" => Credentials::Header(format!("Bearer {}", required(TOKEN)?)),
            "SASL_INHERIT" => {
                let options = jaas_options(required("sasl.jaas.config")?)?;
                let login = options.get("username").zip(options.get("password"));
                let (user, password) =
                    login.ok_or("sasl.jaas.config needs a username and a password")?;
                basic(&format!("{user}:{password}"))
            }
            "SASL_OAUTHBEARER_INHERIT" => {
                Credentials::Tokens(Box::new(TokenSource::load(&self.0)?.0))
            }
            _ => {
                return Err(format!(
                    "{BASIC_SOURCE} can be USER_INFO or SASL_INHERIT, and {BEARER_SOURCE} STATIC_TOKEN or SASL_OAUTHBEARER_INHERIT"
                ));
            }
        }))
    }
}

pub(super) enum Credentials {
    Header(String),
    Tokens(Box<TokenSource>),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl Credentials {
    /// Returns the value of `Authorization`.
    pub(super) async fn header(&self) -> io::Result<String> {
        match self {
            Self::Header(header) => Ok(header.clone()),
            Self::Tokens(tokens) => Ok(format!("Bearer {}", tokens.token().await?)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kafka_login_needs_tls_or_a_source_property() {
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";"#;
        for (property, is_tls, expected) in [
            (("client.id", "x"), false, ""),
            (("client.id", "x"), true, "Basic YTpi"),
            ((BASIC_SOURCE, "SASL_INHERIT"), false, "Basic YTpi"),
            ((USER_INFO, "c:d"), true, "Basic Yzpk"),
            (
                ("schema.registry.bearer.auth.token", "t"),
                false,
                "Bearer t",
            ),
        ] {
            let properties = [
                ("security.protocol", "SASL_SSL"),
                ("sasl.jaas.config", jaas),
                property,
            ];
            let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let header = match RegistrySettings::new(properties.into())
                .credentials(is_tls)
                .unwrap()
            {
                Some(credentials) => credentials.header().await.unwrap(),
                None => String::new(),
            };
            assert_eq!(header, expected, "{property:?}");
        }
    }
}
