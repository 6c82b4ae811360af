//! SASL mechanisms, and the credentials of the connecting side.

use std::fmt;

use super::{Scram, jaas::Jaas};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mechanism {
    Plain,
    Scram(Scram),
}

impl Mechanism {
    const ALL: [Self; 3] = [
        Self::Plain,
        Self::Scram(Scram::Sha256),
        Self::Scram(Scram::Sha512),
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Scram::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Scram::Sha512) => "SCRAM-SHA-512",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL
            .into_iter()
            .find(|mechanism| mechanism.name() == name);
        found.ok_or_else(|| format!("SASL mechanism {name:?} is not supported; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"))
    }
}

/// A value that `Debug` hides.
#[derive(Clone, Default)]
pub(crate) struct Secret<T>(pub(super) T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A SASL mechanism, a user and a password.
#[derive(Clone, Debug)]
pub struct Login {
    pub(super) mechanism: Mechanism,
    pub(super) user: String,
    pub(super) password: Secret<String>,
}

impl Login {
    /// Makes a login for `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    ///
    /// # Errors
    /// If the mechanism is another one, or the user or password is empty.
    pub fn new(mechanism: &str, user: &str, password: &str) -> Result<Self, String> {
        let mechanism = Mechanism::parse(mechanism)?;
        if user.is_empty() || password.is_empty() {
            return Err("a username and a password are required".to_owned());
        }
        Ok(Self {
            mechanism,
            user: user.to_owned(),
            password: Secret(password.to_owned()),
        })
    }

    /// Reads the user and the password from the value of `sasl.jaas.config`.
    ///
    /// # Errors
    /// As [`Self::new`], and if the value is malformed.
    pub fn from_jaas(mechanism: &str, jaas_config: &str) -> Result<Self, String> {
        let Jaas(options) = Jaas::parse(jaas_config)?;
        let option = |name: &str| options.get(name).map_or("", String::as_str);
        if option("tokenauth").eq_ignore_ascii_case("true") {
            return Err("delegation tokens are not supported".to_owned());
        }
        Self::new(mechanism, option("username"), option("password"))
    }
}
