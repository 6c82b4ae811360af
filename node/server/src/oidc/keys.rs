//! An issuer's public keys (RFC 7517), and the signatures of its tokens.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, Validation, decode, decode_header,
    errors::ErrorKind,
    jwk::{Jwk, KeyOperations, PublicKeyUse},
};
use seedlog_core::security::{Claims, TokenError, TokenVerifier};
use serde_json::{Map, Value};

/// A token without a key id is tried against several keys, on the event loop.
const CANDIDATES_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct KeySet {
    keys: Vec<Key>,
    /// The ids of the other entries, except for encryption keys.
    skipped: Vec<String>,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Skips the keys that are not for signatures, secret or of an unknown type.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        super::signatures::install();
        let document: Value = serde_json::from_str(text).unwrap_or_default();
        let keys = document["keys"].as_array();
        let keys = keys.ok_or("the content is not a JSON Web Key Set")?;
        let mut set = Self {
            keys: Vec::new(),
            skipped: Vec::new(),
        };
        for entry in keys {
            match Key::parse(entry) {
                Some(key) => set.keys.push(key),
                None if entry["use"] == "enc" => {}
                None => set
                    .skipped
                    .push(entry["kid"].as_str().unwrap_or_default().to_owned()),
            }
        }
        Ok(set)
    }

    pub(super) fn skipped(&self) -> &[String] {
        &self.skipped
    }

    pub(super) fn ids(&self) -> Vec<String> {
        let keys = self.keys.iter();
        keys.map(|key| key.id.clone().unwrap_or_default()).collect()
    }
}

impl Key {
    fn parse(value: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(normalized(value)?).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let common = jwk.common;
        let may_verify = common
            .public_key_use
            .is_none_or(|it| it == PublicKeyUse::Signature)
            && common
                .key_operations
                .is_none_or(|it| it.contains(&KeyOperations::Verify));
        // A key set is public, so a shared secret in it would let anyone sign.
        (may_verify && key.family() != AlgorithmFamily::Hmac).then_some(Self {
            id: common.key_id,
            algorithm: common
                .key_algorithm
                .map(Algorithm::try_from)
                .transpose()
                .ok()?,
            key,
        })
    }

    /// The key decides the algorithm, not the token.
    fn allows(&self, algorithm: Algorithm) -> bool {
        self.key.family() == algorithm.family() && self.algorithm.is_none_or(|own| own == algorithm)
    }
}

/// Like Kafka, accepts either base64 alphabet, padding, and the sign byte that Java puts before a modulus.
fn normalized(key: &Value) -> Option<Value> {
    let mut key = key.clone();
    for name in ["n", "e", "x", "y"] {
        let Some(Value::String(text)) = key.get_mut(name) else {
            continue;
        };
        let plain = text
            .replace('+', "-")
            .replace('/', "_")
            .replace(['=', ' ', '\r', '\n'], "");
        let bytes = URL_SAFE_NO_PAD.decode(plain).ok()?;
        let zeros = bytes
            .iter()
            .take_while(|it| **it == 0 && matches!(name, "n" | "e"))
            .count();
        *text = URL_SAFE_NO_PAD.encode(&bytes[zeros..]);
    }
    Some(key)
}

impl TokenVerifier for KeySet {
    fn verify(&self, token: &str, subject_claim: &str) -> Result<Claims, TokenError> {
        let header = decode_header(token).ok();
        let header = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(TokenError::Invalid(
            "the token is malformed, unsigned, or signed with an unsupported algorithm",
        ))?;
        // The core checks the claims, by its own clock.
        let mut validation = Validation::new(header.alg);
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        let named = self
            .keys
            .iter()
            .filter(|key| header.kid.is_none() || key.id == header.kid);
        for key in named
            .clone()
            .filter(|key| key.allows(header.alg))
            .take(CANDIDATES_MAX)
        {
            match decode::<Map<String, Value>>(token, &key.key, &validation) {
                Ok(token) => {
                    return claims(&token.claims, subject_claim)
                        .ok_or(TokenError::Invalid("a claim has the wrong type"));
                }
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
                Err(_) => return Err(TokenError::Invalid("the token is malformed")),
            }
        }
        if header.kid.is_some() && named.count() > 0 {
            return Err(TokenError::Invalid("the token's signature is invalid"));
        }
        Err(TokenError::UnknownKey)
    }
}

fn claims(all: &Map<String, Value>, subject_claim: &str) -> Option<Claims> {
    /// The outer `None` is a claim of another type.
    fn optional<T>(value: Option<&Value>, read: fn(&Value) -> Option<T>) -> Option<Option<T>> {
        value.map_or(Some(None), |value| read(value).map(Some))
    }
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let millis = |value: &Value| Some((value.as_f64()? * 1000.0) as i64);
    let mut claims = Claims::default();
    claims.subject = optional(all.get(subject_claim), text)?;
    claims.issuer = optional(all.get("iss"), text)?;
    claims.issued_ms = optional(all.get("iat"), millis)?;
    claims.not_before_ms = optional(all.get("nbf"), millis)?;
    claims.expires_ms = optional(all.get("exp"), millis)?;
    claims.audiences = match all.get("aud") {
        None => Vec::new(),
        Some(Value::Array(list)) => list.iter().map(text).collect::<Option<_>>()?,
        Some(one) => vec![text(one)?],
    };
    Some(claims)
}
