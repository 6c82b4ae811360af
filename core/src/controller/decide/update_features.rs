//! `UpdateFeatures`: all updates of a request succeed or fail together.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::Decision;
use crate::{
    controller::{
        features::{
            FEATURES, KAFKA_METADATA_VERSION, KAFKA_METADATA_VERSION_MIN, VoterFeatures,
            supported_levels,
        },
        image::MetadataImage,
        messages::wire_string,
        records::{FeatureLevelV1, METADATA_VERSION},
    },
    ids::NodeId,
    protocol::{
        ErrorCode,
        messages::{
            UpdateFeaturesRequestData, UpdateFeaturesResponseData,
            update_features_request::FeatureUpdateKey,
            update_features_response::UpdatableFeatureResult,
        },
    },
};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// Changes finalized levels if this controller, the other voters and every registered broker, fenced or not, support them.
pub(crate) fn update_features(
    image: &MetadataImage,
    node_id: NodeId,
    voters: &VoterFeatures,
    request: &UpdateFeaturesRequestData,
) -> Decision<UpdateFeaturesResponseData> {
    let updates = request.feature_updates.iter();
    let proposal = Proposal {
        image,
        node_id,
        voters,
        updates: updates
            .map(|update| (update.feature.as_str(), update))
            .collect(),
    };
    let mut reply = UpdateFeaturesResponseData::default().with_error_message(None);
    for (name, update) in &proposal.updates {
        if let Err(reason) = proposal.check(name, update) {
            // The name is shortened so that the message fits a wire string.
            let message = format!(
                "The update failed for all features since the following feature had an error: \
                 Invalid update version {} for feature {name:.255}. {reason}",
                update.max_version_level
            );
            reply.error_code = ErrorCode::InvalidUpdateVersion.code();
            reply.error_message = Some(wire_string(&message));
            return Decision::reply_only(reply);
        }
    }
    let result = |name: &&str| {
        UpdatableFeatureResult::default()
            .with_feature(wire_string(name))
            .with_error_message(Some(wire_string("NONE")))
    };
    reply.results = proposal.updates.keys().map(result).collect();
    let records = FEATURES.iter().filter_map(|feature| {
        let (name, level) = (feature.name.to_owned(), proposal.level(feature.name));
        (level != image.feature_level(&name)).then(|| FeatureLevelV1 { name, level }.into())
    });
    Decision {
        records: records.collect(),
        reply,
    }
    .unless(request.validate_only)
}

struct Proposal<'a> {
    image: &'a MetadataImage,
    node_id: NodeId,
    voters: &'a VoterFeatures,
    updates: BTreeMap<&'a str, &'a FeatureUpdateKey>,
}

impl Proposal<'_> {
    /// Returns the level that a feature would have afterwards.
    fn level(&self, name: &str) -> u16 {
        let update = self.updates.get(name);
        update
            .and_then(|update| u16::try_from(update.max_version_level).ok())
            .unwrap_or_else(|| self.image.feature_level(name))
    }

    fn check(&self, name: &str, update: &FeatureUpdateKey) -> Result<(), String> {
        let is_downgrade = match update.upgrade_type {
            // Version 0 has this flag instead of a type. It permits a downgrade and does not demand one.
            UPGRADE => update.allow_downgrade && self.level(name) < self.image.feature_level(name),
            SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => true,
            _ => return Err("The controller does not support the given upgrade type.".into()),
        };
        let level = u16::try_from(update.max_version_level)
            .map_err(|_| "A feature version cannot be less than 0.")?;
        let (kafka, release) = KAFKA_METADATA_VERSION;
        if name == kafka && (KAFKA_METADATA_VERSION_MIN..=release).contains(&level) {
            return Ok(());
        }
        let feature = FEATURES.iter().find(|feature| feature.name == name);
        let local = feature.map_or(0..=0, |feature| feature.min..=feature.max);
        check_node("Local controller", self.node_id, &local, level)?;
        let feature = feature.ok_or_else(|| format!("Feature {name:.255} not found."))?;
        let current = self.image.feature_level(name);
        if level < current && !is_downgrade {
            return Err("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.".into());
        }
        if level < current && !feature.can_downgrade {
            return Err("Can't downgrade the version of this feature.".into());
        }
        if level > current {
            if is_downgrade {
                return Err("Can't downgrade to a newer version.".into());
            }
            self.check_other_nodes(name, level)?;
        }
        let needed = feature.metadata_version_for(level);
        if self.level(METADATA_VERSION) < needed {
            return Err(format!(
                "{name} could not be set to {level} because it depends on {METADATA_VERSION} level {needed}"
            ));
        }
        Ok(())
    }

    fn check_other_nodes(&self, name: &str, level: u16) -> Result<(), String> {
        for (id, broker) in self.image.brokers() {
            check_node(
                "Broker",
                *id,
                &supported_levels(&broker.features, name),
                level,
            )?;
        }
        for (id, ranges) in self.voters {
            let Some(ranges) = ranges else {
                return Err(format!(
                    "Controller {id} did not respond, and may not support this feature."
                ));
            };
            check_node("Controller", *id, &supported_levels(ranges, name), level)?;
        }
        Ok(())
    }
}

fn check_node(
    role: &str,
    id: NodeId,
    supported: &RangeInclusive<u16>,
    level: u16,
) -> Result<(), String> {
    match (supported.start(), supported.end()) {
        _ if supported.contains(&level) => Ok(()),
        (_, 0) => Err(format!("{role} {id} does not support this feature.")),
        (min, max) if min == max => Err(format!("{role} {id} only supports versions {min}")),
        (min, max) => Err(format!("{role} {id} only supports versions {min}-{max}")),
    }
}
