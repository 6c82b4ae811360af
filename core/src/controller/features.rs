//! Feature levels: what this release supports, and what each level enables.

use super::{image::MetadataImage, records::METADATA_VERSION};

/// Kafka's feature whose level 1 enables the consumer rebalance protocol (KIP-848).
pub(crate) const GROUP_VERSION: &str = "group.version";

/// Something that a node may do only once the cluster has finalized a feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capability {
    /// Producer id blocks and producer snapshots.
    ProducerIds,
    /// `__consumer_offsets` and group configs.
    Groups,
    /// The consumer rebalance protocol (KIP-848).
    ConsumerProtocol,
}

impl Capability {
    /// Returns the name for messages, the feature and its lowest level.
    const fn requirement(self) -> (&'static str, &'static str, u16) {
        match self {
            Self::ProducerIds => ("idempotent producers", METADATA_VERSION, 2),
            Self::Groups => ("consumer groups", METADATA_VERSION, 2),
            Self::ConsumerProtocol => ("groups with group.protocol=consumer", GROUP_VERSION, 1),
        }
    }
}

impl MetadataImage {
    /// Returns whether the finalized feature levels enable a capability.
    pub(crate) fn supports(&self, capability: Capability) -> bool {
        let (_, feature, level) = capability.requirement();
        self.feature_level(feature) >= level
    }

    /// Like [`Self::supports`]; the error tells the operator how to enable the capability.
    pub(crate) fn require(&self, capability: Capability) -> Result<(), String> {
        if self.supports(capability) {
            return Ok(());
        }
        let (name, feature, level) = capability.requirement();
        Err(format!(
            "{name} need {feature}={level}, but the cluster is at level {}: upgrade every node, then run `seedlog cluster upgrade`",
            self.feature_level(feature)
        ))
    }
}
