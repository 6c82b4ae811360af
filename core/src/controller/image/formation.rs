//! What the metadata keeps about how a cluster was formed, so that a new cluster gets safe defaults and an existing one keeps its own.
//!
//! The entries are configs of a broker whose name is no node id. No request can name it, and older releases store and ignore it.

use super::{ConfigResource, MetadataImage, ResourceKind};
use crate::{
    config::{OverrideMap, broker_keys},
    controller::records::{ConfigV1, Record},
};

const RESOURCE: &str = "formation";

/// Replaces the built-in default of this setting. Any file that has the setting takes precedence.
pub(crate) const REPLICATION_FACTOR: &str = broker_keys::DEFAULT_REPLICATION_FACTOR.name();
/// Present until the cluster has chosen its default replication.
pub(crate) const AWAITS_BROKERS: &str = "awaits.brokers";
/// Present if an operator has set the cluster-wide min ISR before that choice.
pub(crate) const KEEPS_MIN_ISR: &str = "keeps.min.isr";
/// The size up to which the voter set grows by itself; present until it has that size, or a voter is removed.
pub(crate) const AWAITS_VOTERS: &str = "awaits.voters";

/// Returns the record that sets or removes an entry.
pub(crate) fn record(name: &str, value: Option<String>) -> Record {
    let record = ConfigV1 {
        resource_type: ResourceKind::Broker.code(),
        resource_name: RESOURCE.to_owned(),
        name: name.to_owned(),
        value,
    };
    record.into()
}

impl MetadataImage {
    pub(super) fn formation(&self) -> &OverrideMap {
        self.configs.of(&ConfigResource {
            kind: ResourceKind::Broker,
            name: RESOURCE.to_owned(),
        })
    }

    /// See [`AWAITS_BROKERS`].
    pub(crate) fn awaits_brokers(&self) -> bool {
        self.formation().contains_key(AWAITS_BROKERS)
    }

    /// See [`KEEPS_MIN_ISR`].
    pub(crate) fn keeps_min_isr(&self) -> bool {
        self.formation().contains_key(KEEPS_MIN_ISR)
    }

    /// See [`AWAITS_VOTERS`].
    pub(crate) fn awaited_voters(&self) -> Option<usize> {
        self.formation().get(AWAITS_VOTERS)?.parse().ok()
    }
}
