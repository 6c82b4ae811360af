//! How the metadata records an offline replica.

use super::{MetadataImage, PartitionImage};
use crate::{
    ids::{NodeId, Uuid},
    protocol::private::IoErrorMarker,
};

/// The directory that a broker assigns an offline replica to.
pub(crate) const LOST_DIRECTORY: Uuid = Uuid(2_u128.to_be_bytes());

/// Returns the id that is stored for an offline replica in `directory`: its complement. Unlike [`LOST_DIRECTORY`] it tells a
/// recovered replica from an empty one on a replaced disk.
pub(crate) const fn offline_marker(directory: Uuid) -> Uuid {
    Uuid((!u128::from_be_bytes(directory.0)).to_be_bytes())
}

/// Like [`offline_marker`], for a replica that had an I/O error.
pub(crate) const fn io_error_marker(directory: Uuid) -> Uuid {
    IoErrorMarker { directory }.encode()
}

/// Returns whether `assigned` marks an offline replica in `directory`.
pub(crate) fn is_offline_in(assigned: Uuid, directory: Uuid) -> bool {
    assigned == offline_marker(directory) || assigned == io_error_marker(directory)
}

impl MetadataImage {
    /// Returns whether a broker has reported its replica as offline.
    pub(crate) fn is_reported_offline(&self, partition: &PartitionImage, node: NodeId) -> bool {
        let replica = self.broker(node).zip(partition.directory(node));
        replica.is_some_and(|(broker, assigned)| {
            let mut directories = broker.log_dirs.iter();
            directories.any(|directory| is_offline_in(assigned, *directory))
        })
    }

    /// Returns whether a replica still has the log that it acknowledged records with.
    pub(crate) fn has_log(&self, partition: &PartitionImage, node: NodeId) -> bool {
        let replica = self.broker(node).zip(partition.directory(node));
        replica.is_some_and(|(broker, assigned)| {
            broker.is_online(assigned) || broker.log_dirs.contains(&io_error_marker(assigned))
        })
    }
}
