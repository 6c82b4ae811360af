//! The first records of a metadata log.

use crate::{
    config::{Layers, broker_keys, topic_keys},
    controller::{
        features::{VoterFeatures, initial_level_max, initial_levels},
        image::{ConfigResource, MetadataImage},
        records::{ClusterIdV1, ConfigV1, Record, VoterV1, VotersV1},
    },
};

/// The inputs from which the first leader builds the bootstrap records.
#[derive(Clone, Debug)]
pub(crate) struct BootstrapContext<'context> {
    /// The cluster id: newly generated, or verbatim from `meta.properties`.
    pub(crate) cluster_id: String,
    /// The voters that reported an empty log.
    pub(crate) voters: Vec<VoterV1>,
    /// The settings of this node.
    pub(crate) layers: Layers<'context>,
}

/// Returns the bootstrap records; none if the cluster is already bootstrapped.
#[must_use]
pub(crate) fn bootstrap_records(
    image: &MetadataImage,
    context: &BootstrapContext<'_>,
) -> Vec<Record> {
    if image.cluster_id().is_some() {
        return Vec::new();
    }
    let all_brokers = ConfigResource::all_brokers();
    let min_isr = context.layers.get(broker_keys::MIN_INSYNC_REPLICAS);
    let mut records = initial_levels(&VoterFeatures::new(), initial_level_max(&context.layers));
    records.extend([
        ClusterIdV1 {
            cluster_id: context.cluster_id.clone(),
        }
        .into(),
        VotersV1 {
            voters: context.voters.clone(),
        }
        .into(),
        // Eligible leader replicas need one min ISR that all nodes agree on, so it moves from the files into the log.
        ConfigV1 {
            resource_type: all_brokers.kind.code(),
            resource_name: all_brokers.name,
            name: topic_keys::MIN_INSYNC_REPLICAS.name().to_owned(),
            value: Some(min_isr.unwrap_or(1).to_string()),
        }
        .into(),
    ]);
    records
}
