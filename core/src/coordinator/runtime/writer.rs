//! Appends a shard's records, and holds its responses until the state that they reveal is committed.

use std::collections::{BTreeMap, VecDeque};

use super::{Replica, Reply};
use crate::{
    batch::{Batch, BatchBuilder, Compression, HEADER_SIZE, ProducerState},
    coordinator::shard::{Effects, ReplyToken, ShardRecord},
    ids::Offset,
    planted::Planted,
    protocol::{ErrorCode, ResponseBody},
    replication::{AckToken, Acks, Partition},
    time::Instant,
};

/// A shard with this many uncommitted bytes takes no further request until some are committed.
const UNCOMMITTED_BYTES_MAX: usize = 8 << 20;
/// An upper bound on a record's framing: its lengths, attributes, deltas and header count.
const RECORD_OVERHEAD: usize = 32;

/// A response that waits for the high watermark.
#[derive(Debug)]
struct Held {
    token: ReplyToken,
    offset: Offset,
    deadline: Instant,
}

/// A batch that waits for the high watermark.
#[derive(Debug)]
struct Uncommitted {
    end: Offset,
    bytes: usize,
    appended_at: Instant,
}

/// The write path of a loaded shard.
#[derive(Debug)]
pub(super) struct Writer<Task> {
    /// The log end that the shard's memory reflects.
    end: Offset,
    uncommitted: VecDeque<Uncommitted>,
    uncommitted_bytes: usize,
    /// Requests that the shard has seen, with their response once there is one.
    started: BTreeMap<ReplyToken, Option<ResponseBody>>,
    /// Ordered by offset and by deadline.
    held: VecDeque<Held>,
    /// Each waits for the high watermark to reach its offset, without a timeout.
    tasks: VecDeque<(Offset, Task)>,
}

impl<Task> Writer<Task> {
    pub(super) const fn new(end: Offset) -> Self {
        Self {
            end,
            uncommitted: VecDeque::new(),
            uncommitted_bytes: 0,
            started: BTreeMap::new(),
            held: VecDeque::new(),
            tasks: VecDeque::new(),
        }
    }

    pub(super) const fn end(&self) -> Offset {
        self.end
    }

    pub(super) const fn is_full(&self) -> bool {
        self.uncommitted_bytes >= UNCOMMITTED_BYTES_MAX
    }

    /// Returns when a request stops waiting for room. Once a batch has missed the commit timeout, no room is in sight.
    pub(super) fn wait_deadline(&self, arrived_at: Instant, timeout_ms: u64) -> Instant {
        let oldest = self.uncommitted.front();
        let since = oldest.map_or(arrived_at, |batch| batch.appended_at.min(arrived_at));
        since.plus_millis(timeout_ms)
    }

    pub(super) fn start(&mut self, token: ReplyToken) {
        self.started.insert(token, None);
    }

    pub(super) fn cancel(&mut self, token: ReplyToken) {
        self.started.remove(&token);
    }

    pub(super) fn started(&self) -> impl Iterator<Item = ReplyToken> {
        self.started.keys().copied()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.held.front().map(|held| held.deadline)
    }

    /// Carries out the effects of a step. After an error the shard holds state that the log lacks, and must be dropped.
    pub(super) fn write(
        &mut self,
        replica: &mut Replica<'_, '_>,
        effects: &mut Effects<Task>,
    ) -> Result<(), String> {
        let Effects {
            records,
            responses,
            events,
            producer,
            marker,
            tasks,
            is_committed,
        } = std::mem::take(effects);
        self.check_log_end(replica)?;
        self.append_all(replica, &records, producer)?;
        if let Some(marker) = marker {
            self.append_batch(
                replica,
                marker.to_batch(replica.env.io.now.wall.as_millis()),
            )?;
        }
        self.tasks
            .extend(tasks.into_iter().map(|task| (self.end, task)));
        let deadline = replica.now().plus_millis(replica.config.commit_timeout_ms);
        for (token, response) in responses {
            if let Some(entry) = self.started.get_mut(&token) {
                assert!(entry.is_none(), "a shard responds once per request");
                *entry = Some(response);
                let held = |offset| Held {
                    token,
                    offset,
                    deadline,
                };
                if is_committed {
                    self.held.push_front(held(0));
                } else {
                    self.held.push_back(held(self.end));
                }
            }
        }
        for event in events {
            replica.env.emit(event);
        }
        Ok(())
    }

    /// The shard is the log's only writer, so any other log end means that an append was undone.
    fn check_log_end(&self, replica: &Replica<'_, '_>) -> Result<(), String> {
        let end = replica.partition().log().end();
        if end == self.end {
            return Ok(());
        }
        Err(format!(
            "a write failed: the log ends at {end} instead of {}",
            self.end
        ))
    }

    fn append_all(
        &mut self,
        replica: &mut Replica<'_, '_>,
        records: &[ShardRecord],
        producer: Option<ProducerState>,
    ) -> Result<(), String> {
        let limit = max_batch_bytes(replica.partition());
        let empty = BatchBuilder::new(Compression::None)
            .producer(producer.unwrap_or(ProducerState::NONE))
            .transactional(producer.is_some());
        let mut batch = empty.clone();
        let now_ms = replica.env.io.now.wall.as_millis().max(0);
        for original in records {
            let record = original.at(now_ms);
            if !batch.has_room_for(&record, limit) {
                self.append(replica, &batch)?;
                batch = empty.clone();
            }
            batch.append(&record).map_err(|error| error.to_string())?;
            if batch.size() > limit {
                let compressed = original.compressed(replica.config.compression, now_ms).ok();
                let Some(compressed) =
                    compressed.filter(|it| it.size() <= limit && producer.is_none())
                else {
                    return Err(format!(
                        "a record needs {} bytes, but the topic's max.message.bytes and segment.bytes allow {limit}",
                        batch.size()
                    ));
                };
                self.append_batch(replica, compressed)?;
                batch = empty.clone();
            }
        }
        if batch.count() > 0 {
            self.append(replica, &batch)?;
        }
        Ok(())
    }

    fn append(
        &mut self,
        replica: &mut Replica<'_, '_>,
        builder: &BatchBuilder,
    ) -> Result<(), String> {
        let batch = builder.build_batch().map_err(|error| error.to_string())?;
        self.append_batch(replica, batch)
    }

    fn append_batch(&mut self, replica: &mut Replica<'_, '_>, batch: Batch) -> Result<(), String> {
        let (count, size) = (batch.header().count(), batch.size());
        let token = AckToken {
            request: replica.load,
            topic: 0,
            partition: replica.partition().name().partition.cast_unsigned(),
        };
        // Responses wait for the high watermark, not for this acknowledgement. With acks=all, a timer that fires while
        // the ISR is too small would fail the append and force a reload.
        let caller = (replica.config.origin, token);
        replica
            .replicas
            .append(
                &mut replica.env.io,
                caller,
                replica.slot,
                batch,
                Acks::Coordinator,
            )
            .map_err(|error| format!("the log rejected an append: {error:?}"))?;
        self.end += Offset::from(count);
        self.uncommitted.push_back(Uncommitted {
            end: self.end,
            bytes: size,
            appended_at: replica.now(),
        });
        self.uncommitted_bytes += size;
        self.check_log_end(replica)
    }

    pub(super) fn poll_task(&mut self, high_watermark: Offset) -> Option<Task> {
        self.tasks
            .front()
            .filter(|(offset, _)| *offset <= high_watermark)?;
        self.tasks.pop_front().map(|(_, task)| task)
    }

    /// Releases the responses that are committed, and fails those that have timed out.
    pub(super) fn release(&mut self, replica: &Replica<'_, '_>, replies: &mut VecDeque<Reply>) {
        let committed = if replica.env.io.planted.has(Planted::COORDINATOR_ACKS_EARLY) {
            self.end
        } else {
            replica.partition().high_watermark()
        };
        while let Some(batch) = self.uncommitted.pop_front_if(|it| it.end <= committed) {
            self.uncommitted_bytes -= batch.bytes;
        }
        while let Some(held) = self.held.front()
            && (held.offset <= committed || held.deadline <= replica.now())
        {
            if let Some(response) = self.started.remove(&held.token) {
                // After a timeout the records stay in the log and in memory: they may still commit.
                let response = response.filter(|_| held.offset <= committed);
                replies.push_back((
                    held.token,
                    response.ok_or(ErrorCode::CoordinatorNotAvailable),
                ));
            }
            self.held.pop_front();
        }
    }
}

fn max_batch_bytes(partition: &Partition) -> usize {
    let rules = &partition.settings().produce_rules;
    rules.max_message_bytes.min(rules.segment_bytes)
}

/// Returns the largest key plus value that fits in a batch.
pub(super) fn max_record_bytes(partition: &Partition) -> usize {
    max_batch_bytes(partition).saturating_sub(HEADER_SIZE + RECORD_OVERHEAD)
}
