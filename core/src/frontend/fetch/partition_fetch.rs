//! The state of one partition within a Fetch request.

use super::Key;
use crate::{
    frontend::Services,
    ids::Epoch,
    protocol::{
        AbortedTransaction, EpochEndOffset, ErrorCode, FetchPartition, FetchPartitionResponse,
        private::RemovalOffset,
    },
    replication::{
        EpochEnd, FetchClaim, FetchGrant, Partition, ReadPartition, Reader, SlotId, Tiers,
    },
    storage::Part,
};

/// The requested partition and its response so far.
#[derive(Debug)]
pub(super) struct PartitionFetch {
    pub(super) key: Key,
    pub(super) slot: Result<SlotId, ErrorCode>,
    pub(super) wanted: FetchPartition,
    pub(super) response: FetchPartitionResponse,
    pub(super) parts: Vec<Part>,
    pub(super) bytes: usize,
    /// The unused part of its byte limit, if the next batch exceeded that. It counts towards `min_bytes`, because Kafka fills
    /// it with a partial batch.
    pub(super) padding: usize,
    /// Where the next read starts: the fetch offset, or past the empty batches there.
    pub(super) position: i64,
    /// The offset after the batches that `bytes` counts.
    pub(super) counted_end: i64,
    /// The last read found only empty batches, and another one follows.
    pub(super) reads_on: bool,
    pub(super) hides_empty_batches: bool,
    /// The offset at which reads stop.
    pub(super) limit: i64,
    /// Whether the follower's position was recorded.
    pub(super) is_position_recorded: bool,
    is_read_committed: bool,
}

impl PartitionFetch {
    pub(super) fn new(
        slot: Result<SlotId, ErrorCode>,
        key: Key,
        wanted: FetchPartition,
        is_read_committed: bool,
    ) -> Self {
        let mut entry = Self {
            response: unread(&wanted),
            key,
            slot,
            position: wanted.fetch_offset,
            counted_end: wanted.fetch_offset,
            wanted,
            parts: Vec::new(),
            bytes: 0,
            padding: 0,
            reads_on: false,
            hides_empty_batches: false,
            limit: 0,
            is_position_recorded: false,
            is_read_committed,
        };
        match slot {
            Ok(_) if is_read_committed => entry.response.aborted_transactions = Some(Vec::new()),
            Ok(_) => {}
            Err(code) => {
                entry.response.error_code = code;
                // As in Kafka: null with NOT_LEADER_OR_FOLLOWER, and an empty list with other errors.
                entry.response.aborted_transactions =
                    (code != ErrorCode::NotLeaderOrFollower).then(Vec::new);
            }
        }
        entry
    }

    /// Returns the request's fields for the replica to validate.
    pub(super) fn claim(&self, reader: Reader) -> FetchClaim {
        let known = |epoch: i32| (epoch >= 0).then_some(Epoch(epoch));
        FetchClaim {
            reader,
            current_leader_epoch: known(self.wanted.current_leader_epoch),
            fetch_offset: self.wanted.fetch_offset,
            last_fetched_epoch: known(self.wanted.last_fetched_epoch),
        }
    }

    /// Lowers a read limit to the last stable offset under `read_committed`.
    pub(super) fn isolate(&self, partition: &Partition, limit: i64) -> i64 {
        if self.is_read_committed {
            limit.min(partition.last_stable_offset())
        } else {
            limit
        }
    }

    /// Lists the aborted transactions of the records below `end`. Fails if the log has dropped them since the read began.
    pub(super) fn list_aborted(
        &mut self,
        services: &Services<'_>,
        end: i64,
    ) -> Result<(), ErrorCode> {
        if !self.is_read_committed {
            return Ok(());
        }
        let slot = self.slot?;
        services
            .partitions
            .get(slot)
            .filter(|it| it.log().is_open())
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let aborted = services
            .partitions
            .aborted(slot, self.position..end)
            .ok_or(ErrorCode::OffsetOutOfRange)?;
        let aborted = aborted.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
        });
        self.response.aborted_transactions = Some(aborted.collect());
        Ok(())
    }

    pub(super) fn set_positions(&mut self, partition: &Partition, reader: Reader) {
        self.response.high_watermark = partition.high_watermark();
        self.response.last_stable_offset = partition.last_stable_offset();
        self.response.log_start_offset = log_start(partition, reader);
    }

    /// Gives the removal offset to a follower that fetches from below it; returns whether that changes the response.
    pub(super) fn set_removals(&mut self, partition: &Partition, reader: Reader) -> bool {
        let removals = partition.log().removals();
        let is_needed =
            matches!(reader, Reader::Follower(_)) && self.wanted.fetch_offset < removals.end;
        let removal = is_needed.then_some(RemovalOffset {
            end: removals.end,
            swaps: removals.swaps,
        });
        RemovalOffset::write(removal, &mut self.response)
    }

    /// Sets the diverging epoch, from which the reader's log differs from this one.
    pub(super) fn diverge(&mut self, partition: &Partition, reader: Reader, end: EpochEnd) {
        self.set_positions(partition, reader);
        self.response.diverging_epoch = EpochEndOffset {
            epoch: end.epoch.0,
            end_offset: end.end_offset,
        };
    }

    /// Returns whether the next records are only in the remote tier.
    pub(super) fn is_remote(&self, services: &Services<'_>) -> bool {
        let partition = self
            .slot
            .ok()
            .and_then(|slot| services.partitions.get(slot));
        partition.is_some_and(|it| Tiers::of(it).is_remote(self.position))
    }

    /// Replaces the response with an error.
    pub(super) fn reject(&mut self, code: ErrorCode) {
        self.response = unread(&self.wanted);
        self.response.error_code = code;
        self.parts = Vec::new();
        self.bytes = 0;
    }

    /// Returns whether the partition has changed since it was read.
    pub(super) fn has_moved(&self, services: &Services<'_>, reader: Reader) -> bool {
        let Ok(slot) = self.slot else {
            return false;
        };
        let Some(partition) = services.partitions.get(slot) else {
            return true;
        };
        let grant = partition.check_fetch(&self.claim(reader), services.planted);
        let Ok(FetchGrant::Read { limit }) = grant else {
            return true;
        };
        let limit = self.isolate(partition, limit);
        let positions = (
            limit,
            partition.high_watermark(),
            log_start(partition, reader),
        );
        let response = &self.response;
        positions
            != (
                self.limit,
                response.high_watermark,
                response.log_start_offset,
            )
    }

    /// Returns the response fields that the fetch session tracks.
    pub(super) fn read(&self, services: &Services<'_>, reader: Reader) -> ReadPartition {
        let response = &self.response;
        ReadPartition {
            high_watermark: response.high_watermark,
            log_start: response.log_start_offset,
            has_records: self.bytes > 0,
            has_more: self.bytes == 0
                && (self.wanted.fetch_offset < self.limit || self.has_moved(services, reader)),
            is_telling: response.error_code != ErrorCode::None
                || response.diverging_epoch != EpochEndOffset::default()
                || response.preferred_read_replica >= 0,
        }
    }
}

fn unread(wanted: &FetchPartition) -> FetchPartitionResponse {
    FetchPartitionResponse {
        partition_index: wanted.partition,
        ..FetchPartitionResponse::default()
    }
}

/// Followers replicate only the local tier.
fn log_start(partition: &Partition, reader: Reader) -> i64 {
    match reader {
        Reader::Follower(_) => partition.log().start(),
        Reader::Consumer { .. } => Tiers::of(partition).start(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{frontend::fetch::key::TopicKey, ids::Uuid, protocol::KafkaUuid};

    #[test]
    fn non_local_partition_is_rejected_with_null_aborted_transactions() {
        let aborted = |code| {
            let key = Key {
                topic: TopicKey::Id(Uuid::ZERO),
                partition: 0,
            };
            let wanted = FetchPartition {
                partition: 0,
                current_leader_epoch: -1,
                fetch_offset: 0,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                partition_max_bytes: 1,
                replica_directory_id: KafkaUuid::ZERO,
                high_watermark: i64::MAX,
            };
            let entry = PartitionFetch::new(Err(code), key, wanted, true);
            entry.response.aborted_transactions
        };
        assert_eq!(aborted(ErrorCode::NotLeaderOrFollower), None);
        let unknown = aborted(ErrorCode::UnknownTopicOrPartition);
        assert_eq!(unknown, Some(Vec::new()));
    }
}
