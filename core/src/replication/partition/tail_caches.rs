//! The limit on the tail caches of all partitions together.

use super::Partition;
use crate::{capacity::Capacity, config::MemoryBudget, planted::PlantedSet};

impl Partition {
    /// Frees a partition's cached batches, and with them the requests that they are slices of.
    pub(crate) fn drop_tail_cache(&mut self) {
        self.log.drop_tail_cache();
    }
}

/// Each cache has its own limit, but a slow follower fills those of all its partitions.
#[derive(Debug)]
pub(crate) struct TailCaches {
    limit: usize,
    bytes: usize,
    planted: PlantedSet,
}

impl TailCaches {
    pub(crate) fn new(memory: MemoryBudget, planted: PlantedSet) -> Self {
        Self {
            limit: Capacity::TailCacheMemory.size_within(planted, memory.tail_caches()),
            bytes: 0,
            planted,
        }
    }

    /// Accounts for the batches that a group commit took.
    pub(crate) const fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    /// Accounts for a step before which the partition cached `before` bytes, and drops its cache if that no longer fits.
    pub(crate) fn update(&mut self, partition: &mut Partition, before: usize, is_gone: bool) {
        self.bytes -= before;
        if is_gone {
            partition.log.drop_tail_cache();
        } else if self.bytes + partition.log.tail_cache_bytes() > self.limit {
            Capacity::TailCacheMemory.mark_full(self.planted);
            partition.log.drop_tail_cache();
        }
        self.bytes += partition.log.tail_cache_bytes();
    }
}
