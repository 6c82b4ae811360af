//! Negotiates API versions on each new connection.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::network::{Loss, Network, Peer, Tag};
use crate::{
    protocol::{
        ApiKey, ErrorCode, KafkaString, VersionRange,
        messages::{ApiVersionsRequestData, ApiVersionsResponseData},
    },
    time::Instant,
};

/// Returns an ApiVersions request that names this software.
pub fn request() -> ApiVersionsRequestData {
    ApiVersionsRequestData {
        client_software_name: KafkaString::from_static("seedlog"),
        client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
        ..Default::default()
    }
}

impl<T> Network<T> {
    pub(super) fn negotiate(&mut self, now: Instant, peer: Peer, version: i16) {
        let sent = self.transmit(now, peer, version, &request(), Tag::Negotiate);
        if sent.is_err() {
            self.close(now, peer, Loss::NotSent);
        }
    }

    /// Handles the ApiVersions response. An older broker rejects our version and reports its own (KIP-511).
    pub(super) fn on_versions(&mut self, now: Instant, peer: Peer, tried: i16, frame: &Bytes) {
        let response = self.decode::<ApiVersionsRequestData>(now, peer, tried, frame);
        let Some(response) = response else { return };
        let versions = known(&response);
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                let mut features = response.finalized_features.iter();
                if let Some(feature) =
                    features.find(|feature| feature.name.as_str() == "transaction.version")
                {
                    self.transaction_version =
                        self.transaction_version.max(feature.max_version_level);
                }
                if let Some(channel) = self.channels.get_mut(&peer) {
                    channel.negotiated(versions);
                }
            }
            Some(ErrorCode::UnsupportedVersion) if tried > 0 => {
                let named = versions.get(&ApiKey::ApiVersions);
                let next = named.map_or(0, |theirs| theirs.max.clamp(0, tried - 1));
                self.negotiate(now, peer, next);
            }
            _ => self.close(now, peer, Loss::Malformed),
        }
    }
}

/// Keeps only known APIs; a hostile broker may list anything.
fn known(response: &ApiVersionsResponseData) -> BTreeMap<ApiKey, VersionRange> {
    let lines = response.api_keys.iter();
    lines
        .filter_map(|line| {
            let range = VersionRange {
                min: line.min_version,
                max: line.max_version,
            };
            Some((ApiKey::from_i16(line.api_key)?, range))
        })
        .collect()
}
