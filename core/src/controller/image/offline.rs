//! How the metadata records an offline replica.

use super::{MetadataImage, PartitionImage};
use crate::ids::{NodeId, Uuid};

/// The directory that a broker assigns an offline replica to.
pub(crate) const LOST_DIRECTORY: Uuid = Uuid(2_u128.to_be_bytes());

/// Returns the id that is stored for an offline replica in `directory`: its complement. Unlike [`LOST_DIRECTORY`] it tells a
/// recovered replica from an empty one on a replaced disk.
pub(crate) const fn offline_marker(directory: Uuid) -> Uuid {
    Uuid((!u128::from_be_bytes(directory.0)).to_be_bytes())
}

impl MetadataImage {
    /// Returns whether a broker has reported its replica as offline.
    pub(crate) fn is_reported_offline(&self, partition: &PartitionImage, node: NodeId) -> bool {
        let replica = self.broker(node).zip(partition.directory(node));
        replica
            .is_some_and(|(broker, directory)| broker.log_dirs.contains(&offline_marker(directory)))
    }
}
