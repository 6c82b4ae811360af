//! SASL OAUTHBEARER (RFC 7628): the client's message.

use std::collections::BTreeMap;

use super::messages;

pub(super) const SEPARATOR: &str = "\x01";

/// Returns the authorization id and the token of a client's first message. Extensions are ignored.
pub fn parse(message: &str) -> Option<(String, &str)> {
    let (authorization_id, rest) = messages::gs2_header(message)?;
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?;
    let mut values = pairs
        .split(SEPARATOR)
        .filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = values.next()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && values.next().is_none())
        .then(|| (authorization_id, token.trim_start_matches(' ')))
}

pub fn first_message(token: &str, extensions: &BTreeMap<String, String>) -> String {
    let extensions: String = extensions
        .iter()
        .map(|(name, value)| format!("{name}={value}\x01"))
        .collect();
    format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01")
}

/// Returns whether `class` is one of Kafka's classes for `setting` whose behaviour Seedlog has built in.
#[must_use]
pub fn is_built_in_class(setting: &str, class: &str) -> bool {
    let Some(class) = class.strip_prefix("org.apache.kafka.common.security.oauthbearer.") else {
        return false;
    };
    matches!(
        (setting, class.trim_start_matches("secured.")),
        (
            "sasl.server.callback.handler.class",
            "OAuthBearerValidatorCallbackHandler"
        ) | (
            "sasl.login.callback.handler.class",
            "OAuthBearerLoginCallbackHandler"
        ) | (
            "sasl.oauthbearer.jwt.validator.class",
            "DefaultJwtValidator" | "BrokerJwtValidator" | "ClientJwtValidator"
        ) | (
            "sasl.oauthbearer.jwt.retriever.class",
            "DefaultJwtRetriever" | "ClientCredentialsJwtRetriever" | "FileJwtRetriever"
        )
    )
}
