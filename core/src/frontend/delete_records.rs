//! DeleteRecords: advances log start offsets. The response waits until they are durable and every live replica has followed, so
//! that the next leader cannot bring deleted records back.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Frontend, Services, TopicRef};
use crate::{
    controller::decide::is_protected,
    ids::Offset,
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{
            DeleteRecordsPartitionResult, DeleteRecordsRequestData, DeleteRecordsResponseData,
            DeleteRecordsTopicResult,
        },
    },
    replication::{Partition, SlotId, Tiers},
    time::Instant,
};

const TO_HIGH_WATERMARK: i64 = -1;
const NO_LOW_WATERMARK: i64 = -1;
/// Applies to a request without a timeout, since a deletion takes at least one fsync.
const NO_TIMEOUT_MS: u64 = 30_000;

#[derive(Debug)]
struct Pending {
    call: Call,
    response: DeleteRecordsResponseData,
    waiting: usize,
    deadline: Instant,
}

#[derive(Clone, Copy, Debug)]
struct ResultIndex {
    request: u64,
    topic: usize,
    partition: usize,
}

/// Requests that wait for a new log start offset to be durable and replicated.
#[derive(Debug, Default)]
pub(super) struct PendingDeletes {
    pending: BTreeMap<u64, Pending>,
    by_slot: BTreeMap<SlotId, Vec<(Offset, ResultIndex)>>,
    deadlines: BTreeSet<(Instant, u64)>,
    next: u64,
}

impl PendingDeletes {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    pub(super) fn waits_for(&self, slot: SlotId) -> bool {
        self.by_slot.contains_key(&slot)
    }

    fn take(&mut self, id: u64) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        self.deadlines.remove(&(pending.deadline, id));
        Some(pending)
    }
}

/// Runs once every requested log has opened or failed to open.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: DeleteRecordsRequestData,
) {
    frontend.deletes.next += 1;
    let id = frontend.deletes.next;
    let mut response = DeleteRecordsResponseData::default();
    let mut waiting = 0;
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let mut result = DeleteRecordsTopicResult {
            name: topic.name.clone(),
            ..DeleteRecordsTopicResult::default()
        };
        for (partition_at, wanted) in topic.partitions.iter().enumerate() {
            let mut partition_result = DeleteRecordsPartitionResult {
                partition_index: wanted.partition_index,
                low_watermark: NO_LOW_WATERMARK,
                ..DeleteRecordsPartitionResult::default()
            };
            let name = TopicRef::Name(topic.name.as_str());
            match check(services, &name, wanted.partition_index, wanted.offset) {
                Ok(wanted) if wanted.low >= wanted.offset => {
                    partition_result.low_watermark = wanted.low
                }
                Ok(Deletion { slot, offset, .. }) => {
                    waiting += 1;
                    let result_index = ResultIndex {
                        request: id,
                        topic: topic_at,
                        partition: partition_at,
                    };
                    let waiters = frontend.deletes.by_slot.entry(slot).or_default();
                    waiters.push((offset, result_index));
                    start_deletion(services, slot, offset);
                }
                Err(code) => partition_result.error_code = code.code(),
            }
            result.partitions.push(partition_result);
        }
        response.topics.push(result);
    }
    if waiting == 0 {
        return frontend.respond(services, call, response);
    }
    let timeout = u64::try_from(request.timeout_ms)
        .ok()
        .filter(|timeout| *timeout > 0)
        .unwrap_or(NO_TIMEOUT_MS);
    let deadline = services.now.instant.plus_millis(timeout);
    frontend.deletes.deadlines.insert((deadline, id));
    frontend.deletes.pending.insert(
        id,
        Pending {
            call,
            response,
            waiting,
            deadline,
        },
    );
}

/// A partition's requested log start offset and its current low watermark.
struct Deletion {
    slot: SlotId,
    offset: Offset,
    low: Offset,
}

/// Returns the lowest log start offset among the live replicas, as known to the leader.
fn low_watermark(services: &Services<'_>, partition: &Partition) -> Offset {
    let image = services.cluster.image();
    let is_alive = |node| image.broker(node).is_some_and(|broker| !broker.fenced);
    let followers = partition.leadership().into_iter();
    followers
        .flat_map(|leadership| leadership.followers())
        .filter(|(node, _)| is_alive(*node))
        .map(|(_, follower)| follower.log_start().unwrap_or(NO_LOW_WATERMARK))
        .fold(
            partition.log().start().min(Tiers::of(partition).start()),
            Offset::min,
        )
}

fn check(
    services: &Services<'_>,
    name: &TopicRef<'_>,
    index: i32,
    offset: Offset,
) -> Result<Deletion, ErrorCode> {
    if matches!(name, TopicRef::Name(name) if services.cluster.is_coordinated(name)) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let slot = services.slot(name, index)?;
    let partition = services
        .partitions
        .get(slot)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if partition.leader_epoch().is_none() {
        return Err(super::unavailable(partition));
    }
    let is_protected = is_protected(services.cluster.image(), partition.name().topic.as_str());
    if !partition.settings().log.cleanup_policy.delete || partition.is_mirror() || is_protected {
        return Err(ErrorCode::PolicyViolation);
    }
    let high_watermark = partition.high_watermark();
    // A new leader's high watermark may be below acknowledged records. Clients retry after this error.
    if (offset == TO_HIGH_WATERMARK
        || (high_watermark + 1..=partition.log().end()).contains(&offset))
        && partition
            .latest_offset(None, true, services.planted)
            .is_err()
    {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let offset = if offset == TO_HIGH_WATERMARK {
        high_watermark
    } else {
        offset
    };
    if offset < 0 || offset > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let offset = high_watermark
        .min(offset + i64::from(services.planted.has(Planted::DELETE_RECORDS_OVERSHOOTS)));
    let low = low_watermark(services, partition);
    Ok(Deletion { slot, offset, low })
}

/// Fails the waiting requests: the log start offset could not be made durable.
pub(super) fn on_start_failed(frontend: &mut Frontend, services: &mut Services<'_>, slot: SlotId) {
    let waiting = frontend.deletes.by_slot.remove(&slot);
    for (_, result_index) in waiting.into_iter().flatten() {
        let rejected = Err(ErrorCode::KafkaStorageError);
        conclude(frontend, services, result_index, rejected);
    }
}

/// Tries to complete the waiting requests after a log start checkpoint, a follower's fetch or a leader change.
pub(super) fn try_complete(frontend: &mut Frontend, services: &mut Services<'_>, slot: SlotId) {
    let Some(waiting) = frontend.deletes.by_slot.remove(&slot) else {
        return;
    };
    let partition = services.partitions.get(slot);
    let led = partition.filter(|partition| partition.leader_epoch().is_some());
    let result = led
        .map(|partition| low_watermark(services, partition))
        .ok_or_else(|| partition.map_or(ErrorCode::NotLeaderOrFollower, super::unavailable));
    let is_done = |(offset, _): &(Offset, ResultIndex)| {
        result.is_ok_and(|low| low >= *offset) || result.is_err()
    };
    let (done, later): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_done);
    if !later.is_empty() {
        frontend.deletes.by_slot.insert(slot, later);
    }
    for (_, result_index) in done {
        conclude(frontend, services, result_index, result);
    }
}

fn conclude(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    result_index: ResultIndex,
    result: Result<Offset, ErrorCode>,
) {
    let pending = frontend.deletes.pending.get_mut(&result_index.request);
    let pending = pending.expect("a request with a waiting partition is pending");
    if let Some(partition_result) = pending.partition_result(result_index) {
        match result {
            Ok(low) => partition_result.low_watermark = low,
            Err(code) => partition_result.error_code = code.code(),
        }
    }
    pending.waiting -= 1;
    if pending.waiting == 0
        && let Some(done) = frontend.deletes.take(result_index.request)
    {
        frontend.respond(services, done.call, done.response);
    }
}

/// Expires requests whose deletion not every replica has confirmed.
pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    while let Some((deadline, id)) = frontend.deletes.deadlines.first().copied() {
        if deadline > services.now.instant {
            break;
        }
        let late = frontend.deletes.take(id);
        let mut late = late.expect("a request with a deadline is pending");
        frontend.deletes.by_slot.retain(|_, waiting| {
            waiting.retain(|(_, result_index)| {
                let is_late = result_index.request == id;
                if let Some(partition_result) =
                    late.partition_result(*result_index).filter(|_| is_late)
                {
                    partition_result.error_code = ErrorCode::RequestTimedOut.code();
                }
                !is_late
            });
            !waiting.is_empty()
        });
        frontend.respond(services, late.call, late.response);
    }
}

impl Pending {
    fn partition_result(
        &mut self,
        result_index: ResultIndex,
    ) -> Option<&mut DeleteRecordsPartitionResult> {
        let topic = self.response.topics.get_mut(result_index.topic)?;
        topic.partitions.get_mut(result_index.partition)
    }
}

/// The local log of a tiered partition follows once the controller has committed the offset.
fn start_deletion(services: &mut Services<'_>, slot: SlotId, offset: Offset) {
    if services
        .partitions
        .get(slot)
        .is_some_and(|it| Tiers::of(it).is_tiered())
    {
        services.partitions.delete_remote(slot, offset);
    } else {
        services.log_starts.want(slot, offset);
    }
}
