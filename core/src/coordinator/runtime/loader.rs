//! Replays a partition's log into a new shard.
//!
//! The load runs to the log end, not to the high watermark: a new leader's high watermark may lag behind records that its
//! predecessor acknowledged, and everything in a leader's log commits unless it loses the leadership.

use super::Replica;
use crate::{
    batch::{BatchIter, HEADER_SIZE, Marker, Records},
    capacity::Capacity,
    coordinator::shard::Shard,
    ids::Offset,
    log::{FetchSlice, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest},
    planted::{Planted, PlantedSet},
    time::Instant,
};

const DECOMPRESSED_BYTES_MAX: usize = 100 << 20;

/// Limits replay to [`Capacity::ShardReplayBytes`] per millisecond. The clock stands still within a turn, so this bounds a turn too.
#[derive(Debug, Default)]
pub(super) struct ReplayBudget {
    used: usize,
    window_end: Option<Instant>,
}

impl ReplayBudget {
    fn admit(&mut self, now: Instant, bytes: usize, planted: PlantedSet) -> bool {
        if self.window_end.is_none_or(|end| end <= now) {
            self.used = 0;
            self.window_end = Some(now.plus_millis(1));
        }
        let has_room = !Capacity::ShardReplayBytes.is_full(planted, self.used);
        self.used = self.used.saturating_add(bytes);
        has_room
    }
}

#[derive(Debug)]
enum Read {
    Idle,
    Pending,
    Done(Result<FetchSlice, ReadError>),
}

#[derive(Debug)]
pub(super) struct Loader {
    next: Offset,
    read: Read,
    records: u64,
}

impl Loader {
    pub(super) const fn new(log_start: Offset) -> Self {
        Self {
            next: log_start,
            read: Read::Idle,
            records: 0,
        }
    }

    pub(super) const fn records(&self) -> u64 {
        self.records
    }

    /// Returns whether only the replay budget holds the load up.
    pub(super) const fn is_throttled(&self) -> bool {
        matches!(self.read, Read::Done(_))
    }

    pub(super) fn on_read(&mut self, result: Result<FetchSlice, ReadError>) {
        assert!(matches!(self.read, Read::Pending), "one read at a time");
        self.read = Read::Done(result);
    }

    /// Replays as much as possible; returns whether the shard has reached the log end.
    pub(super) fn advance(
        &mut self,
        shard: &mut impl Shard,
        replica: &mut Replica<'_, '_>,
        replay_budget: &mut ReplayBudget,
    ) -> Result<bool, String> {
        let planted = replica.env.io.planted;
        loop {
            match std::mem::replace(&mut self.read, Read::Idle) {
                Read::Idle => {
                    if planted.has(Planted::LOAD_STOPS_AT_WATERMARK)
                        && self.next >= replica.partition().high_watermark()
                    {
                        return Ok(true);
                    }
                    let log = replica.partition().log();
                    if self.next == log.readable_end() {
                        // After a failure, appends of the dropped shard may still be in flight.
                        return Ok(self.next == log.end());
                    }
                    self.read = self.start_read(replica);
                }
                Read::Done(Err(error)) => {
                    return Err(format!("cannot read offset {}: {error}", self.next));
                }
                Read::Done(Ok(slice))
                    if replay_budget.admit(replica.now(), slice.size, planted) =>
                {
                    self.replay(shard, &slice)
                        .map_err(|error| format!("cannot replay offset {}: {error}", self.next))?;
                }
                waiting @ (Read::Pending | Read::Done(Ok(_))) => {
                    self.read = waiting;
                    return Ok(false);
                }
            }
        }
    }

    fn start_read(&self, replica: &mut Replica<'_, '_>) -> Read {
        let turn_bytes = Capacity::ShardReplayBytes.size_u32(replica.env.io.planted);
        let request = ReadRequest {
            offset: self.next,
            max_bytes: replica.config.load_buffer_bytes.min(turn_bytes),
            min_one_batch: true,
            limit: replica.partition().log().readable_end(),
            form: ReadForm::Bytes,
            id: ReadId(replica.load),
        };
        match replica.replicas.read(
            &mut replica.env.io,
            replica.config.origin,
            replica.slot,
            request,
        ) {
            Some(ReadOutcome::Pending) => Read::Pending,
            Some(ReadOutcome::Ready(slice)) => Read::Done(Ok(slice)),
            Some(ReadOutcome::Failed(error)) => Read::Done(Err(error)),
            None => Read::Done(Err(ReadError::Offline)),
        }
    }

    fn replay(
        &mut self,
        shard: &mut impl Shard,
        slice: &FetchSlice,
    ) -> Result<(), Box<dyn std::error::Error>> {
        if slice.next_offset <= self.next {
            return Err("the log returned no batch".into());
        }
        self.replay_batches(shard, slice.contiguous())?;
        self.next = slice.next_offset;
        Ok(())
    }

    pub(super) fn replay_batches(
        &mut self,
        shard: &mut impl Shard,
        bytes: &[u8],
    ) -> Result<(), Box<dyn std::error::Error>> {
        for batch in BatchIter::new(bytes, 0) {
            let batch = batch?;
            let header = batch.header();
            if header.attributes().is_control() {
                if let Some(marker) = Marker::read(header, &batch.bytes()[HEADER_SIZE..]) {
                    shard.replay_marker(marker);
                }
                continue;
            }
            for record in &Records::open(batch.bytes(), DECOMPRESSED_BYTES_MAX)? {
                let record = record?;
                self.next = record.offset;
                if let Some(key) = record.key {
                    if header.attributes().is_transactional() {
                        shard.replay_transactional(header.producer_id(), key, record.value)?;
                    } else {
                        shard.replay(key, record.value)?;
                    }
                    self.records += 1;
                }
            }
        }
        Ok(())
    }
}
