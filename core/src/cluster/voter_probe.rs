//! Finds out which feature levels the other voters support. Voters do not register as brokers do, so the leader sends them ApiVersions.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::ControllerRequestId;
use crate::{
    controller::{
        features::VoterFeatures,
        records::{ELIGIBLE_LEADER_REPLICAS_VERSION, FeatureRangeV1, METADATA_VERSION},
    },
    ids::NodeId,
    peer::{Call, CallError},
    protocol::{ApiKey, decode_body, encode_body, messages::ApiVersionsRequestData},
};

/// The first version that lists features whose lowest level is 0.
const VERSION: i16 = 4;
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// One round of requests. Nothing is cached between rounds, since a voter may have been rolled back.
#[derive(Debug, Default)]
pub(super) struct VoterProbe {
    in_flight: BTreeMap<ControllerRequestId, NodeId>,
    found: VoterFeatures,
}

impl VoterProbe {
    pub(super) fn request(
        &mut self,
        id: ControllerRequestId,
        voter: NodeId,
        timeout_ms: u64,
    ) -> Call {
        let previous = self.in_flight.insert(id, voter);
        assert!(previous.is_none(), "a request id is used once");
        let request = ApiVersionsRequestData::default()
            .with_client_software_name("seedlog".to_owned().into())
            .with_client_software_version("controller".to_owned().into());
        Call {
            api_key: ApiKey::ApiVersions.key(),
            version: VERSION,
            body: encode_body(VERSION, &request).expect("the request is a valid constant"),
            timeout_ms,
            response_bytes_max: RESPONSE_BYTES_MAX,
        }
    }

    /// Takes the outcome of a call; returns false if the call is not of this round.
    pub(super) fn on_response(
        &mut self,
        id: ControllerRequestId,
        outcome: &Result<Bytes, CallError>,
    ) -> bool {
        let Some(voter) = self.in_flight.remove(&id) else {
            return false;
        };
        self.found
            .insert(voter, outcome.as_ref().ok().and_then(supported_features));
        true
    }

    pub(super) fn is_complete(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(super) fn into_features(self) -> VoterFeatures {
        self.found
    }
}

fn supported_features(body: &Bytes) -> Option<Vec<FeatureRangeV1>> {
    let response = decode_body::<ApiVersionsRequestData>(VERSION, body.clone())
        .ok()
        .filter(|response| response.error_code == 0)?;
    let range = |name: &str, min: i16, max: i16| {
        Some(FeatureRangeV1 {
            name: name.to_owned(),
            min: min.try_into().ok()?,
            max: max.try_into().ok()?,
        })
    };
    if response.supported_features.is_empty() {
        // The first release supports these but lists no features.
        return Some(vec![
            range(METADATA_VERSION, 1, 1)?,
            range(ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 1)?,
        ]);
    }
    let listed = response.supported_features.iter();
    listed
        .map(|feature| {
            range(
                feature.name.as_str(),
                feature.min_version,
                feature.max_version,
            )
        })
        .collect()
}
