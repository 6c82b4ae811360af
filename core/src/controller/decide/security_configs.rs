//! Dynamic security configs. Only the key store and trust store of a TLS listener take effect.

use super::ApiError;
use crate::{
    config::{SecurityName, StaticConfig, broker_keys, is_dynamic_store_setting},
    controller::{image::MetadataImage, records::ConfigV1},
    ids::NodeId,
    protocol::ErrorCode,
    security::SecurityProtocol::{self, Plaintext, SaslSsl, Ssl},
};

/// The lower-case names and protocol ids of the listeners that use TLS or SASL.
pub(crate) struct SecuredListeners(Vec<(String, i16)>);

impl SecuredListeners {
    /// Covers one broker or all. Controller listeners are not registered, so they come from this node's settings.
    pub(crate) fn of(image: &MetadataImage, fixed: &StaticConfig, broker: Option<NodeId>) -> Self {
        let brokers = image
            .brokers()
            .values()
            .filter(|it| broker.is_none_or(|id| id == it.id));
        let registered = brokers
            .flat_map(|it| it.endpoints.iter())
            .map(|it| (it.name.as_str(), it.security_protocol));
        let names = fixed
            .text_of(broker_keys::CONTROLLER_LISTENER_NAMES)
            .unwrap_or_default();
        let controllers = names.split(',').map(str::trim).map(|name| {
            (
                name,
                SecurityProtocol::of_listener(fixed.values(), name) as i16,
            )
        });
        let secured = registered
            .chain(controllers)
            .filter(|(_, protocol)| *protocol != Plaintext as i16);
        Self(
            secured
                .map(|(name, protocol)| (name.to_ascii_lowercase(), protocol))
                .collect(),
        )
    }

    /// Returns whether `name` is a store setting of a TLS listener.
    pub(crate) fn reloads(&self, name: &str) -> bool {
        let named = SecurityName::parse(name).and_then(|name| name.listener);
        is_dynamic_store_setting(name)
            && self.0.iter().any(|(listener, protocol)| {
                named == Some(listener.as_str()) && [Ssl as i16, SaslSsl as i16].contains(protocol)
            })
    }

    /// Rejects a new value that would only seem to protect a secured listener.
    pub(super) fn check(&self, record: &ConfigV1, stored: Option<&String>) -> Result<(), ApiError> {
        let name = &record.name;
        if self.0.is_empty()
            || record.value.is_none()
            || record.value.as_ref() == stored
            || SecurityName::parse(name).is_none_or(|name| name.is_harmless())
            || self.reloads(name)
        {
            return Ok(());
        }
        let message = match is_dynamic_store_setting(name) {
            true => format!(
                "{name:.200} names no TLS listener; the prefix takes the name in lower case"
            ),
            false => {
                format!("{name:.200} can be changed only in server.properties, with a restart")
            }
        };
        Err(ApiError::new(ErrorCode::InvalidRequest, message))
    }
}
