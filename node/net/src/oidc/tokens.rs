//! A client's bearer tokens: from a file, or from the issuer's client credentials grant (RFC 6749, section 4.4).

use std::{
    fmt, io,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jsonwebtoken::dangerous::insecure_decode_claims;
use seedlog_wire::{
    properties::OverrideMap,
    security::{Login, jaas_options},
};
use serde_json::Value;

use super::endpoint::{Endpoint, Form};
use crate::tls::{is_rejection, rejection};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
const LIFETIME_MAX: Duration = Duration::from_secs(86_400);

pub struct TokenSource {
    endpoint: Endpoint,
    /// `None` for a file, which is read for each login.
    form: Option<Form>,
    cached: Mutex<Option<Token>>,
}

#[derive(Clone)]
struct Token {
    value: String,
    fetched: Instant,
    lifetime: Duration,
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenSource").finish_non_exhaustive()
    }
}

impl TokenSource {
    pub const SETTINGS: [&str; 5] = [URL, CLIENT_ID, CLIENT_SECRET, SCOPE, URLENCODE];

    /// Reads the properties of Kafka's Java client. They take precedence over the older JAAS options.
    pub fn load(properties: &OverrideMap) -> Result<(Self, Login), String> {
        let get = |name: &str| {
            properties
                .get(name)
                .map(|it| it.trim())
                .filter(|it| !it.is_empty())
        };
        let jaas = get("sasl.jaas.config").map(jaas_options).transpose();
        let jaas = jaas
            .map_err(|error| format!("sasl.jaas.config: {error}"))?
            .unwrap_or_default();
        let either =
            |name: &str, option: &str| get(name).or_else(|| jaas.get(option).map(String::as_str));
        let url = get(URL)
            .ok_or_else(|| format!("OAUTHBEARER needs {URL}; unsigned tokens are not supported"))?;
        let endpoint = Endpoint::parse(url, &jaas).map_err(|error| format!("{URL}: {error}"))?;
        let mut form = None;
        if matches!(endpoint, Endpoint::Http(_)) {
            let (id, secret) = either(CLIENT_ID, "clientId")
                .zip(either(CLIENT_SECRET, "clientSecret"))
                .ok_or_else(|| format!("{URL} needs {CLIENT_ID} and {CLIENT_SECRET}"))?;
            let encode = |text: &str| match get(URLENCODE) {
                Some(yes) if yes.eq_ignore_ascii_case("true") => {
                    form_urlencoded::byte_serialize(text.as_bytes()).collect()
                }
                _ => text.to_owned(),
            };
            form = Some(Form {
                authorization: format!(
                    "Basic {}",
                    STANDARD.encode(format!("{}:{}", encode(id), encode(secret)))
                ),
                body: form_urlencoded::Serializer::new(String::new())
                    .append_pair("grant_type", "client_credentials")
                    .extend_pairs(either(SCOPE, "scope").map(|scope| ("scope", scope)))
                    .finish(),
            });
        }
        let extensions = jaas.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("extension_")?.to_owned(), value.clone()))
        });
        let source = Self {
            endpoint,
            form,
            cached: Mutex::new(None),
        };
        Ok((source, Login::bearer(extensions.collect())?))
    }

    /// Returns a token. One is reused for the first half of its lifetime, and to its end while the issuer is down.
    pub async fn token(&self) -> io::Result<String> {
        let cache = || self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = |share: u32| {
            let token = cache().clone();
            token
                .filter(|it| it.fetched.elapsed() < it.lifetime / share)
                .map(|it| it.value)
        };
        if let Some(value) = cached(2) {
            return Ok(value);
        }
        match self.fetch().await {
            Ok(token) => Ok(cache().insert(token).value.clone()),
            Err(error) => cached(1).ok_or_else(|| {
                let text = format!("cannot get a token from {URL}: {error}");
                if is_rejection(&error) || self.form.is_none() {
                    rejection(text)
                } else {
                    io::Error::other(text)
                }
            }),
        }
    }

    async fn fetch(&self) -> io::Result<Token> {
        let fetched = Instant::now();
        let text = self.endpoint.read(self.form.as_ref()).await?;
        let response: Value = serde_json::from_str(&text).unwrap_or_default();
        let (value, lifetime) = if self.form.is_some() {
            let value = response["access_token"].as_str().unwrap_or_default();
            let stated = response["expires_in"].as_u64().map(Duration::from_secs);
            (value, stated.or_else(|| time_left(value)))
        } else {
            (text.trim(), None)
        };
        if value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(rejection("the content is not an access token".to_owned()));
        }
        Ok(Token {
            value: value.to_owned(),
            fetched,
            lifetime: lifetime.unwrap_or_default().min(LIFETIME_MAX),
        })
    }
}

/// The token is the client's own, so its signature need not be checked.
fn time_left(token: &str) -> Option<Duration> {
    let claims: Value = insecure_decode_claims(token).ok()?;
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?;
    Duration::from_secs(claims["exp"].as_u64()?).checked_sub(now)
}
