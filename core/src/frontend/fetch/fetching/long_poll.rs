//! Decides when a long poll ends. An update of one partition must not scan the others: a group commit updates thousands.

use super::{Fetching, Key, PartitionFetch};
use crate::{
    config::broker_keys,
    frontend::Services,
    log::{ReadId, ReadRequest},
    protocol::FetchPartition,
    replication::{FetchGrant, FetchSessions, SlotId},
};

/// The cache forgets a reader that does not ask again within 30 s.
const DOWNLOAD_WAIT_MS_MAX: u64 = 20_000;

impl Fetching {
    /// Lets a fetch that found only records to download wait for `remote.fetch.max.wait.ms`, as in Kafka.
    pub(in crate::frontend::fetch) fn await_downloads(&mut self, services: &mut Services<'_>) {
        if self.bytes == 0
            && self.sender.follower().is_none()
            && self.entries.iter().any(|it| it.is_remote(services))
        {
            let wait_ms = services
                .cluster
                .layers()
                .get(broker_keys::REMOTE_FETCH_MAX_WAIT_MS)
                .map_or(0, i64::unsigned_abs);
            let now = services.now.instant;
            let deadline = self.deadline.max(now.plus_millis(wait_ms));
            self.deadline = deadline.min(now.plus_millis(DOWNLOAD_WAIT_MS_MAX));
            self.last_round = false;
        }
        if !self.is_enough(services.reads_near) {
            (services.partitions).await_downloads(self.fetch_id(), self.deadline);
        }
    }

    /// Returns whether to respond now instead of waiting for more records.
    pub(in crate::frontend::fetch) fn is_enough(&self, reads_near: bool) -> bool {
        let is_empty = self.entries.is_empty() && self.session().is_none();
        self.last_round
            || self.must_respond
            || is_empty
            || self.bytes + self.padding >= self.effective_min_bytes()
            || (reads_near && self.has_new_high_watermark(&self.entries))
    }

    /// Returns whether the response would give a follower a new high watermark. As in Kafka, that ends a long poll only if
    /// consumers may fetch from followers.
    fn has_new_high_watermark(&self, entries: &[PartitionFetch]) -> bool {
        self.sender.follower().is_some()
            && entries.iter().any(|entry| {
                let readable = entry.response.high_watermark.min(entry.wanted.fetch_offset);
                readable > entry.wanted.high_watermark
            })
    }

    /// Returns `min_bytes`, capped at the maximum response size.
    fn effective_min_bytes(&self) -> usize {
        let effective_min_bytes = self.sender.least_bytes.min(self.sender.most_bytes);
        if self.entries.is_empty() {
            return effective_min_bytes;
        }
        let mut room: usize = 0;
        for entry in &self.entries {
            room =
                room.saturating_add(usize::try_from(entry.wanted.partition_max_bytes).unwrap_or(0));
            if room >= effective_min_bytes {
                return effective_min_bytes;
            }
        }
        room
    }

    /// Returns a partition's position in `entries`. One that was not due in the last round is added from the session.
    pub(in crate::frontend::fetch) fn locate(
        &mut self,
        sessions: &FetchSessions<Key, FetchPartition>,
        slot: SlotId,
        keys: &[Key],
    ) -> Option<usize> {
        if self.by_slot.is_empty() {
            let entries = self.entries.iter().enumerate().rev();
            self.by_slot
                .extend(entries.filter_map(|(at, entry)| Some((entry.slot.ok()?, at))));
        }
        if !self.by_slot.contains_key(&slot) {
            let session = self.session()?;
            let (key, wanted) = keys
                .iter()
                .find_map(|key| Some((key, sessions.wanted(session, key)?)))?;
            self.by_slot.insert(slot, self.entries.len());
            // The round that builds the response authorises it.
            self.entries.push(PartitionFetch::new(
                Ok(slot),
                key.clone(),
                wanted.clone(),
                self.sender.is_read_committed,
            ));
        }
        self.by_slot.get(&slot).copied()
    }

    /// Returns whether the request would complete now that the partition at `at` has more.
    pub(in crate::frontend::fetch) fn would_be_enough(
        &mut self,
        services: &Services<'_>,
        slot: SlotId,
        at: usize,
    ) -> bool {
        let Some(partition) = services.partitions.get(slot) else {
            return true;
        };
        let claim = self.entries[at].claim(self.sender.reader);
        let Ok(FetchGrant::Read { limit }) = partition.check_fetch(&claim, services.planted) else {
            return true;
        };
        let limit = self.entries[at].isolate(partition, limit);
        self.entries[at].set_positions(partition, self.sender.reader);
        if self.effective_min_bytes() <= 1 && claim.fetch_offset < limit {
            // Any record will do: the next round reads it.
            return true;
        }
        let log = partition.log();
        if claim.fetch_offset < log.start() || log.is_in_earlier_segment(claim.fetch_offset, limit)
        {
            return true;
        }

        // Only the batches that have arrived since the last count are measured, by their positions.
        let whole = self.read_request(at, ReadId(0));
        let entry = &mut self.entries[at];
        let partition_room = usize::try_from(entry.wanted.partition_max_bytes)
            .unwrap_or(0)
            .saturating_sub(entry.bytes);
        let request = ReadRequest {
            offset: entry.counted_end,
            max_bytes: u32::try_from(partition_room)
                .unwrap_or(0)
                .min(whole.max_bytes),
            limit,
            ..whole
        };
        // A partition that has filled its part may be any number of batches behind.
        let is_full = entry.padding > 0 || (entry.bytes > 0 && partition_room == 0);
        let unchanged = is_full.then_some((0, entry.counted_end));
        let Some((size, end)) = unchanged.or_else(|| log.measure(&request)) else {
            return true;
        };
        (entry.bytes, entry.counted_end) = (entry.bytes + size, end);
        self.bytes += size;
        self.padding -= std::mem::take(&mut entry.padding);
        if self.bytes > 0 && end < limit {
            entry.padding = (request.max_bytes as usize).saturating_sub(size);
            self.padding += entry.padding;
        }

        self.bytes + self.padding >= self.effective_min_bytes()
            || (services.reads_near && self.has_new_high_watermark(&self.entries[at..=at]))
    }
}
