//! SASL mechanisms, and the credentials of the connecting side.

use std::{collections::BTreeMap, fmt};

use super::{ITERATIONS, Scram, jaas::Jaas};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    Plain,
    Scram(Scram),
    Bearer,
}

impl Mechanism {
    const ALL: [Self; 4] = [
        Self::Plain,
        Self::Scram(Scram::Sha256),
        Self::Scram(Scram::Sha512),
        Self::Bearer,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Scram::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Scram::Sha512) => "SCRAM-SHA-512",
            Self::Bearer => "OAUTHBEARER",
        }
    }

    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL
            .into_iter()
            .find(|mechanism| mechanism.name() == name);
        found.ok_or_else(|| format!("SASL mechanism {name:?} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"))
    }
}

/// A value that `Debug` hides.
#[derive(Clone, Default)]
pub struct Secret<T>(pub T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A SASL mechanism with its user and password, or OAUTHBEARER.
#[derive(Clone, Debug)]
pub struct Login {
    pub mechanism: Mechanism,
    pub user: String,
    pub password: Secret<String>,
    pub extensions: Secret<BTreeMap<String, String>>,
}

impl Login {
    /// Returns the user name, which is empty for OAUTHBEARER.
    #[must_use]
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Makes a login for `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    ///
    /// # Errors
    /// If the mechanism is another one, or the user or password is empty.
    pub fn new(mechanism: &str, user: &str, password: &str) -> Result<Self, String> {
        let mechanism = Mechanism::parse(mechanism)?;
        if mechanism == Mechanism::Bearer {
            return Err("OAUTHBEARER takes a token, not a password".to_owned());
        }
        if user.is_empty() || password.is_empty() {
            return Err("a username and a password are required".to_owned());
        }
        Ok(Self {
            mechanism,
            user: user.to_owned(),
            password: Secret(password.to_owned()),
            extensions: Secret::default(),
        })
    }

    /// Makes an OAUTHBEARER login with SASL extensions. The driver provides the tokens: see
    /// [`Authenticated::wants_token`](super::Authenticated::wants_token).
    ///
    /// # Errors
    /// If an extension's name is `auth` or not alphabetic, or its value is not printable ASCII.
    pub fn bearer(extensions: BTreeMap<String, String>) -> Result<Self, String> {
        for (name, value) in &extensions {
            let is_word = !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphabetic());
            let is_text = value.bytes().all(|it| it == b' ' || it.is_ascii_graphic());
            if !is_word || name == "auth" || !is_text {
                return Err(format!("SASL extension {name:?} is invalid"));
            }
        }
        Ok(Self {
            mechanism: Mechanism::Bearer,
            user: String::new(),
            password: Secret::default(),
            extensions: Secret(extensions),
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

/// Derives the salted password of an AlterUserScramCredentials request. `mechanism` is the code of that API.
///
/// # Errors
/// If the mechanism is unknown, or brokers would reject the number of iterations.
pub fn salted_password(
    mechanism: i8,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Result<Vec<u8>, String> {
    let scram = Scram::from_code(mechanism).ok_or("unknown SCRAM mechanism")?;
    if !ITERATIONS.contains(&iterations) {
        return Err(format!(
            "the number of iterations must be in {ITERATIONS:?}"
        ));
    }
    Ok(scram.salted_password(password, salt, iterations))
}
