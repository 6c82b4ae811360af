//! The leader's side of the replication throttle.

use super::Fetching;
use crate::{
    frontend::Services,
    log::ReadRequest,
    replication::{ByteRateLimiter, RateLimit},
};

/// Reads follow the credit down to this size. Small reads barely delay the in-sync partitions that share the fetch.
const READ_BYTES_MIN: u32 = 64 << 10;

impl Fetching {
    /// Shrinks a throttled read to the credit. Without credit, returns false and ends the long poll when there is some.
    pub(super) fn admit_read(
        &mut self,
        services: &Services<'_>,
        throttle: &mut ByteRateLimiter,
        at: usize,
        read: &mut ReadRequest,
    ) -> bool {
        self.limit = self
            .rate_limit(services, at)
            .filter(|_| read.offset < read.limit);
        match self
            .limit
            .map(|limit| throttle.credit(services.now.instant, limit))
        {
            None => true,
            Some(Ok(credit)) => {
                let bytes = credit.max(READ_BYTES_MIN);
                // A batch above the reduced size must not stall the replica.
                read.min_one_batch |= bytes < read.max_bytes;
                read.max_bytes = read.max_bytes.min(bytes);
                true
            }
            Some(Err(retry_at)) => {
                self.deadline = self.deadline.min(retry_at);
                false
            }
        }
    }

    /// A follower that has reached the high watermark may hold it back, so it is exempt.
    fn rate_limit(&self, services: &Services<'_>, at: usize) -> Option<RateLimit> {
        let follower = self.sender.follower()?;
        let partition = services.partitions.get(self.entries[at].slot.ok()?)?;
        let limit = services.cluster.replication_limit(partition, follower)?;
        (self.entries[at].wanted.fetch_offset < partition.high_watermark()).then_some(limit)
    }
}
