//! Feature levels: what this release supports, and what each level enables.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{
    image::MetadataImage,
    records::{
        ELIGIBLE_LEADER_REPLICAS_VERSION, FeatureLevelV1, FeatureRangeV1, METADATA_VERSION,
        METADATA_VERSION_MAX, Record,
    },
};
use crate::{
    acl::SUBNETS_LEVEL,
    config::{Gate, Layers, broker_keys},
    ids::NodeId,
};

/// Kafka's feature whose level 1 enables the consumer rebalance protocol (KIP-848).
pub(crate) const GROUP_VERSION: &str = "group.version";

/// Kafka's feature whose level 2 makes clients use transactions v2 (KIP-890).
pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";

/// Kafka's feature whose level 1 enables share groups (KIP-932), and level 2 their dead-letter topics (KIP-1191).
pub(crate) const SHARE_VERSION: &str = "share.version";

/// The feature from which tools read the Kafka release, at the level of 4.4. It is only reported, and enables nothing.
pub(crate) const KAFKA_METADATA_VERSION: (&str, u16) = ("metadata.version", 33);
/// The level that earlier releases report. A request to finalize it still succeeds.
pub(crate) const KAFKA_METADATA_VERSION_MIN: u16 = 30;

/// The oldest release that may run beside this one.
pub(crate) const PREVIOUS_RELEASE: &str = "0.4.0";
/// The highest level of [`METADATA_VERSION`] that [`PREVIOUS_RELEASE`] supports.
pub(crate) const PEER_LEVEL_MIN: u16 = 8;

/// A feature that this release supports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Feature {
    pub(crate) name: &'static str,
    pub(crate) min: u16,
    pub(crate) max: u16,
    /// The level of [`METADATA_VERSION`] that each level from 1 on depends on. The last also holds for higher levels.
    needs_metadata_version: &'static [u16],
    pub(super) can_downgrade: bool,
}

impl Feature {
    pub(super) fn metadata_version_for(&self, level: u16) -> u16 {
        let needs = self.needs_metadata_version.iter().take(level.into());
        needs.copied().max().unwrap_or(0)
    }
}

/// All supported features. The metadata version is first, since its record must precede those that depend on it.
pub(crate) const FEATURES: [Feature; 5] = [
    Feature {
        name: METADATA_VERSION,
        min: 1,
        max: METADATA_VERSION_MAX,
        needs_metadata_version: &[1],
        can_downgrade: false,
    },
    Feature {
        name: ELIGIBLE_LEADER_REPLICAS_VERSION,
        min: 0,
        max: 1,
        needs_metadata_version: &[1],
        can_downgrade: false,
    },
    Feature {
        name: GROUP_VERSION,
        min: 0,
        max: 1,
        needs_metadata_version: &[2],
        can_downgrade: true,
    },
    Feature {
        name: SHARE_VERSION,
        min: 0,
        max: 2,
        needs_metadata_version: &[4, 6],
        can_downgrade: true,
    },
    Feature {
        name: TRANSACTION_VERSION,
        min: 0,
        max: 2,
        needs_metadata_version: &[2],
        can_downgrade: true,
    },
];

/// The features of each other voter; `None` if it did not respond.
pub(crate) type VoterFeatures = BTreeMap<NodeId, Option<Vec<FeatureRangeV1>>>;

/// Returns the levels of a feature that a node supports.
pub(crate) fn supported_levels(ranges: &[FeatureRangeV1], name: &str) -> RangeInclusive<u16> {
    let range = ranges.iter().find(|range| range.name == name);
    range.map_or(0..=0, |range| range.min..=range.max)
}

/// Returns the records that raise each feature to the highest level that this node, all brokers and all `voters` support.
pub(crate) fn highest_common_levels(image: &MetadataImage, voters: &VoterFeatures) -> Vec<Record> {
    let raise = |feature: &Feature| {
        let brokers = image
            .brokers()
            .values()
            .map(|broker| broker.features.as_slice());
        let voters = voters
            .values()
            .map(|ranges| ranges.as_deref().unwrap_or_default());
        let level = brokers
            .chain(voters)
            .map(|ranges| *supported_levels(ranges, feature.name).end())
            .fold(feature.max, u16::min);
        let name = feature.name.to_owned();
        (level > image.feature_level(&name)).then(|| FeatureLevelV1 { name, level }.into())
    };
    FEATURES.iter().filter_map(raise).collect()
}

/// Returns the setting that limits the metadata version of a new cluster.
pub(crate) fn initial_level_max(layers: &Layers<'_>) -> u16 {
    let level = layers.get(broker_keys::SEEDLOG_INITIAL_METADATA_VERSION);
    level
        .and_then(|it| it.try_into().ok())
        .unwrap_or(METADATA_VERSION_MAX)
}

/// Returns the feature levels of a new cluster.
pub(crate) fn initial_levels(voters: &VoterFeatures, level_max: u16) -> Vec<Record> {
    let mut records = highest_common_levels(&MetadataImage::new(), voters);
    if let Some(Record::FeatureLevel(first)) = records.first_mut() {
        first.level = first.level.min(level_max);
    }
    // The releases that such a cluster must admit lack the higher levels.
    for record in &mut records {
        if let Record::FeatureLevel(it) = record
            && let Some(feature) = FEATURES.iter().find(|feature| feature.name == it.name)
            && feature.metadata_version_for(it.level)
                > level_max.max(feature.metadata_version_for(1))
        {
            it.level = 1;
        }
    }
    records
}

/// Something that a node may do only once the cluster has finalized a feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capability {
    /// ACL and client quota records.
    AccessControl,
    /// Replica sets that change, and the balancer's records.
    Reassignment,
    /// Producer id blocks and producer snapshots.
    ProducerIds,
    /// Voter sets after the first, on which earlier releases may exit.
    VoterChanges,
    /// AssignReplicasToDirs and the directory id that marks an offline replica.
    ReplicaRepair,
    /// `__consumer_offsets` and group configs.
    Groups,
    /// SCRAM credentials in the metadata log.
    ScramCredentials,
    /// The consumer rebalance protocol (KIP-848).
    ConsumerProtocol,
    /// `__transaction_state`, markers and `.txnindex`.
    Transactions,
    /// An epoch bump with every marker (KIP-890).
    TransactionsV2,
    /// Offset gaps, segment swaps and the cleaner checkpoint.
    Compaction,
    /// Log reports, a last known ELR that lists all former ISR members, and the epochs of unclean elections.
    LogComparison,
    /// The removal offset in the cleaner checkpoint.
    RemovalOffset,
    /// Acknowledged records that are durable only in the journal.
    Journal,
    /// Share groups, their configs and `__share_group_state`.
    ShareGroups,
    /// Dead-letter topics, their group configs, and the delivery state "archiving".
    DeadLetters,
    /// Checksums in checkpoints, offsets in snapshots, filler batches and the backup of `meta.properties`.
    Checksums,
    /// Remote segments, and local logs that start above the log start offset.
    TieredStorage,
    /// Seedlog's records in `_schemas`, and registry commands between brokers.
    SchemaRegistry,
    /// The brokers' static defaults in the metadata log.
    BrokerDefaults,
    /// Claims and markers in the object store.
    StoreClaims,
    /// Repair copies of remote segments, which earlier releases sweep away.
    RepairCopies,
    /// Producer state in the indexes of remote segments.
    RemoteProducers,
    /// Quotas other than byte rates.
    RateQuotas,
    /// Packed remote segments, backups of manifests, and links between a restored cluster and its source.
    ManifestBackups,
    /// `seedlog.remote.skip.offsets`.
    SkippedOffsets,
    /// Links, mirror topics, and their marks in producer snapshots and committed offsets.
    ClusterLinks,
    /// What a link has seen of a group's commits, in that group's committed offsets.
    LinkSightings,
    /// The topics and groups that a link leaves out.
    LinkExclusions,
    /// The progress of copies between a link's clusters after its cutover.
    LinkCheckpoints,
    /// The ACLs that a link has created, and the operator's consent to weaker mirrors.
    LinkAcls,
    /// A mirror that replaces an unused `_schemas`.
    SchemasMirror,
    /// New ACLs whose host is a subnet, which earlier releases store and ignore.
    SubnetAcls,
    /// The largest timestamps of segments in `write-times`.
    StoredMaxTimestamps,
}

impl Capability {
    /// Returns the name for messages, the feature and its lowest level.
    const fn requirement(self) -> (&'static str, &'static str, u16) {
        match self {
            Self::VoterChanges => ("voter changes", METADATA_VERSION, 3),
            Self::AccessControl => ("ACLs and client quotas", METADATA_VERSION, 3),
            Self::Reassignment => ("reassignments", METADATA_VERSION, 3),
            Self::ProducerIds => ("idempotent producers", METADATA_VERSION, 2),
            Self::ReplicaRepair => ("replica repairs", METADATA_VERSION, 3),
            Self::ScramCredentials => ("SCRAM credentials", METADATA_VERSION, 3),
            Self::Transactions => ("transactions", METADATA_VERSION, 2),
            Self::TransactionsV2 => ("v2 transactions", TRANSACTION_VERSION, 2),
            Self::Compaction => ("compacted logs", METADATA_VERSION, 2),
            Self::LogComparison => ("elections by log comparison", METADATA_VERSION, 4),
            Self::RemovalOffset => ("removal offsets", METADATA_VERSION, 4),
            Self::Journal => ("journaled appends", METADATA_VERSION, 4),
            Self::Checksums => ("checksummed checkpoints", METADATA_VERSION, 5),
            Self::TieredStorage => ("tiered topics", METADATA_VERSION, 5),
            Self::SchemaRegistry => ("schemas", METADATA_VERSION, 5),
            Self::BrokerDefaults => ("published defaults", METADATA_VERSION, 6),
            Self::RemoteProducers => ("uploaded producer state", METADATA_VERSION, 6),
            Self::RateQuotas => ("quotas other than byte rates", METADATA_VERSION, 6),
            Self::RepairCopies => ("repair copies of remote segments", METADATA_VERSION, 6),
            Self::ManifestBackups => ("backups of manifests", METADATA_VERSION, 6),
            Self::SkippedOffsets => ("skipped remote offsets", METADATA_VERSION, 6),
            Self::ClusterLinks => ("cluster links", METADATA_VERSION, 6),
            Self::LinkSightings => ("a link's sightings", METADATA_VERSION, 8),
            Self::LinkExclusions => ("a link's exclusions", METADATA_VERSION, 7),
            Self::LinkCheckpoints => ("a link's checkpoints", METADATA_VERSION, 7),
            Self::LinkAcls => ("a link's ACLs and its --force", METADATA_VERSION, 9),
            Self::SchemasMirror => ("mirrors of a registry's topic", METADATA_VERSION, 7),
            Self::SubnetAcls => ("subnets in ACLs", METADATA_VERSION, SUBNETS_LEVEL),
            Self::StoredMaxTimestamps => ("stored timestamps of segments", METADATA_VERSION, 8),
            Self::StoreClaims => ("claims to the object store", METADATA_VERSION, 6),
            Self::ShareGroups => ("share groups", SHARE_VERSION, 1),
            Self::DeadLetters => ("dead-letter topics", SHARE_VERSION, 2),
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
        let (name, feature, level) = capability.requirement();
        self.require_level(name, feature, level)
    }

    /// Like [`Self::require`], for a config.
    pub(crate) fn pass_gate(&self, gate: Gate) -> Result<(), String> {
        self.require_level(gate.subject, METADATA_VERSION, gate.level)
    }

    fn require_level(&self, name: &str, feature: &str, level: u16) -> Result<(), String> {
        if self.feature_level(feature) >= level {
            return Ok(());
        }
        Err(format!(
            "{name} need {feature}={level}, but the cluster is at level {}: upgrade every node, then run `seedlog cluster upgrade`",
            self.feature_level(feature)
        ))
    }
}
