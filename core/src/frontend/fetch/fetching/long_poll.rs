//! Decides when a long poll ends. An update of one partition must not scan the others: a group commit updates thousands.

use super::{Fetching, Key, Place};
use crate::{
    frontend::Services,
    log::{ReadId, ReadOutcome, ReadRequest},
    protocol::FetchPartition,
    replication::{FetchGrant, FetchSessions, SlotId},
};

impl Fetching {
    /// Returns whether to respond now instead of waiting for more records.
    pub(in crate::frontend::fetch) fn is_enough(&self, reads_near: bool) -> bool {
        let is_empty = self.places.is_empty() && self.session().is_none();
        self.last_round
            || self.is_telling
            || is_empty
            || self.bytes + self.padding >= self.least()
            || (reads_near && self.tells_high_watermark(&self.places))
    }

    /// Returns whether the response would give a follower a new high watermark. As in Kafka, that ends a long poll only if
    /// consumers may fetch from followers.
    fn tells_high_watermark(&self, places: &[Place]) -> bool {
        self.sender.follower().is_some()
            && places.iter().any(|place| {
                let readable = place.response.high_watermark.min(place.wanted.fetch_offset);
                readable > place.wanted.high_watermark
            })
    }

    /// Returns `min_bytes`, capped at the maximum response size.
    fn least(&self) -> usize {
        let least = self.sender.least_bytes.min(self.sender.most_bytes);
        if self.places.is_empty() {
            return least;
        }
        let mut room: usize = 0;
        for place in &self.places {
            room =
                room.saturating_add(usize::try_from(place.wanted.partition_max_bytes).unwrap_or(0));
            if room >= least {
                return least;
            }
        }
        room
    }

    /// Returns a partition's position in `places`. One that was not due in the last round is added from the session.
    pub(in crate::frontend::fetch) fn locate(
        &mut self,
        sessions: &FetchSessions<Key, FetchPartition>,
        slot: SlotId,
        keys: &[Key],
    ) -> Option<usize> {
        if self.by_slot.is_empty() {
            let places = self.places.iter().enumerate().rev();
            self.by_slot
                .extend(places.filter_map(|(at, place)| Some((place.slot.ok()?, at))));
        }
        if !self.by_slot.contains_key(&slot) {
            let session = self.session()?;
            let (key, wanted) = keys
                .iter()
                .find_map(|key| Some((key, sessions.wanted(session, key)?)))?;
            self.by_slot.insert(slot, self.places.len());
            // The round that builds the response authorises it.
            self.places.push(Place::new(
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
        services: &mut Services<'_>,
        slot: SlotId,
        at: usize,
    ) -> bool {
        let planted = services.planted;
        let (partitions, mut context) = services.partitions();
        let Some(partition) = partitions.get(slot) else {
            return true;
        };
        let claim = self.places[at].claim(self.sender.reader);
        let Ok(FetchGrant::Read { limit }) = partition.check_fetch(&claim, planted) else {
            return true;
        };
        let limit = self.places[at].isolate(partition, limit);
        self.places[at].set_positions(partition);
        if self.least() <= 1 && claim.fetch_offset < limit {
            // Any record will do: the next round reads it.
            return true;
        }
        let request = ReadRequest {
            limit,
            settled: partition.high_watermark(),
            ..self.read_request(at, ReadId(0))
        };
        let log = partition.log();
        if log.needs_disk(context.now.instant, &request)
            || log.is_in_earlier_segment(claim.fetch_offset, limit)
        {
            return true;
        }
        let ahead = match partitions.read(&mut context, slot, request) {
            Some(ReadOutcome::Ready(slice)) if slice.size > 0 && slice.next_offset < limit => {
                slice.size.max(request.max_bytes as usize)
            }
            Some(ReadOutcome::Ready(slice)) => slice.size,
            // Any other outcome needs a full round.
            Some(ReadOutcome::Pending | ReadOutcome::Failed(_)) | None => return true,
        };
        self.bytes = self.bytes - self.places[at].bytes + ahead;
        self.places[at].bytes = ahead;
        self.padding -= std::mem::take(&mut self.places[at].padding);
        self.bytes + self.padding >= self.least()
            || (services.reads_near && self.tells_high_watermark(&self.places[at..=at]))
    }
}
