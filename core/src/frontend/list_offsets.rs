//! ListOffsets: looks up the earliest offset, the latest offset, or an offset by timestamp.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Call, Frontend, Services, TopicRef};
use crate::{
    capacity::Capacity,
    id_ranges::LIST_OFFSETS_LOOKUPS,
    ids::{Epoch, NodeId},
    log::{FoundOffset, LookupOutcome, LookupTarget, ReadError, ReadId},
    planted::PlantedSet,
    protocol::{
        ErrorCode,
        messages::{
            ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequestData,
            ListOffsetsResponseData, ListOffsetsTopic, ListOffsetsTopicResponse,
        },
        private::{CarriedBy, Carrier, ProducerState},
    },
    replication::{FetchRejection, Partition, SlotId, Tiers},
    request::RequestContext,
    time::Instant,
};

/// Special values of a wanted timestamp (KIP-79, KIP-734, KIP-405, KIP-1005, KIP-1023).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id of a consumer. Any other, such as a follower's, sees up to the log end offset.
const CONSUMER: i32 = -1;
/// Kafka's debugging replica id, which followers serve too.
const DEBUGGING: i32 = -2;

const READ_COMMITTED: i8 = 1;

/// The client does not know the leader epoch. Any lower value is a stale epoch.
const NO_EPOCH: i32 = -1;

/// From this version a client knows OFFSET_NOT_AVAILABLE (KIP-207).
const NOT_AVAILABLE_SINCE: i16 = 5;
/// The first versions that support each special timestamp.
const MAX_TIMESTAMP_SINCE: i16 = 7;
const EARLIEST_LOCAL_SINCE: i16 = 8;
const LATEST_TIERED_SINCE: i16 = 9;
const EARLIEST_PENDING_UPLOAD_SINCE: i16 = 11;

#[derive(Debug)]
struct Pending {
    call: Call,
    is_consumer: bool,
    is_read_committed: bool,
    response: ListOffsetsResponseData,
    waiting: usize,
}

#[derive(Clone, Copy, Debug)]
struct Lookup {
    request: u64,
    topic: usize,
    partition: usize,
    slot: SlotId,
}

/// All look-ups that wait for the disk.
#[derive(Debug, Default)]
pub(super) struct PendingLookups {
    pending: BTreeMap<u64, Pending>,
    lookups: BTreeMap<ReadId, Lookup>,
    next_request: u64,
    next_lookup: u64,
    /// The searches by timestamp that have not started, by request, each with the time when it became due.
    queued: VecDeque<(Instant, Searches)>,
}

type Searches = VecDeque<(ReadId, SlotId, LookupTarget)>;

impl PendingLookups {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.queued.front().map(|(due, _)| *due)
    }
}

/// Runs once every requested log has opened or failed to open.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: ListOffsetsRequestData,
) {
    frontend.lookups.next_request += 1;
    let id = frontend.lookups.next_request;
    let mut response = ListOffsetsResponseData::default();
    let mut waiting = 0;
    let mut searches = Searches::new();
    let is_consumer = request.replica_id == CONSUMER;
    let repeated = repeated_partitions(&request.topics);
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let topic_name = topic.name.as_str();
        let name = TopicRef::Name(topic_name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (partition_at, wanted) in topic.partitions.iter().enumerate() {
            let entry = |slot| Lookup {
                request: id,
                topic: topic_at,
                partition: partition_at,
                slot,
            };
            let mut result = ListOffsetsPartitionResponse {
                partition_index: wanted.partition_index,
                ..ListOffsetsPartitionResponse::default()
            };
            let found = if repeated.contains(&(wanted.partition_index, topic_name)) {
                Err(ErrorCode::InvalidRequest)
            } else if !(0..=1).contains(&request.isolation_level) {
                Err(ErrorCode::UnknownServerError)
            } else {
                look_up(
                    frontend,
                    services,
                    call,
                    &name,
                    (wanted, &request),
                    entry,
                    &mut searches,
                )
            };
            match found {
                Ok(Some(found)) => fill(&mut result, found),
                Ok(None) => waiting += 1,
                Err(code) => result.error_code = code.code(),
            }
            partitions.push(result);
        }
        let result = ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions,
            ..ListOffsetsTopicResponse::default()
        };
        response.topics.push(result);
    }
    attach_producers(services, context, &request, &mut response);
    if waiting == 0 {
        return frontend.respond(services, call, response);
    }
    frontend.lookups.pending.insert(
        id,
        Pending {
            call,
            is_consumer,
            is_read_committed: request.isolation_level == READ_COMMITTED,
            response,
            waiting,
        },
    );
    start_searches(frontend, services, searches);
}

/// Continues the queued requests, round-robin.
pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    if let Some((_, searches)) = frontend.lookups.queued.pop_front() {
        start_searches(frontend, services, searches);
    }
}

fn start_searches(frontend: &mut Frontend, services: &mut Services<'_>, mut searches: Searches) {
    let count = Capacity::TimestampSearches.fit(services.planted, searches.len());
    for (id, slot, target) in searches.drain(..count) {
        let (partitions, mut context) = services.partitions();
        let result = match partitions.look_up(&mut context, slot, id, target) {
            Some(LookupOutcome::Pending) => continue,
            Some(LookupOutcome::Ready(found)) => Ok(found),
            Some(LookupOutcome::Failed(error)) => Err(error),
            None => Err(ReadError::NotOpen),
        };
        on_found(frontend, services, id, result);
    }
    if !searches.is_empty() {
        frontend
            .lookups
            .queued
            .push_back((services.now.instant, searches));
    }
}

/// Returns the partitions that a request names more than once.
fn repeated_partitions(topics: &[ListOffsetsTopic]) -> BTreeSet<(i32, &str)> {
    let mut seen = BTreeSet::new();
    let named = topics.iter().flat_map(|topic| {
        let (name, partitions) = (topic.name.as_str(), topic.partitions.iter());
        partitions.map(move |partition| (partition.partition_index, name))
    });
    named.filter(|partition| !seen.insert(*partition)).collect()
}

/// Looks one partition up; `None` if the disk is needed.
fn look_up(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    name: &TopicRef<'_>,
    (wanted, request): (&ListOffsetsPartition, &ListOffsetsRequestData),
    entry: impl FnOnce(SlotId) -> Lookup,
    searches: &mut Searches,
) -> Result<Option<FoundOffset>, ErrorCode> {
    let replica_id = request.replica_id;
    let is_consumer = replica_id == CONSUMER;
    // Every broker rejects a timestamp that the version does not support, whether or not it leads.
    let target = target(wanted.timestamp, call.version)?;
    let slot = services.slot(name, wanted.partition_index)?;
    let planted = services.planted;
    let (partitions, mut context) = services.partitions();
    let partition = partitions
        .get(slot)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if wanted.current_leader_epoch < NO_EPOCH {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    let known = (wanted.current_leader_epoch >= 0).then_some(Epoch(wanted.current_leader_epoch));
    partition.check_epoch(known, replica_id != DEBUGGING)?;
    if let Some(found) = tier_boundary(partition, wanted.timestamp) {
        return Ok(Some(found));
    }
    let Some(target) = target else {
        return Ok(Some(NOTHING));
    };
    if target == LookupTarget::Latest {
        // Consumers get the high watermark; followers get the log end offset.
        let mut offset = partition
            .latest_offset(known, is_consumer, planted)
            .map_err(|rejection| not_available(rejection, call.version))?;
        if is_consumer && request.isolation_level == READ_COMMITTED {
            offset = partition.last_stable_offset();
        }
        return Ok(Some(FoundOffset {
            offset,
            timestamp: -1,
            epoch: partition.leader_epoch(),
        }));
    }
    frontend.lookups.next_lookup += 1;
    let id = ReadId(LIST_OFFSETS_LOOKUPS + frontend.lookups.next_lookup);
    if target != LookupTarget::Earliest {
        frontend.lookups.lookups.insert(id, entry(slot));
        searches.push_back((id, slot, target));
        return Ok(None);
    }
    match partitions.look_up(&mut context, slot, id, target) {
        Some(LookupOutcome::Ready(found)) if !is_consumer => Ok(Some(found.unwrap_or(NOTHING))),
        Some(LookupOutcome::Ready(found)) => {
            visible(partitions.get(slot), found, call.version, planted).map(Some)
        }
        Some(LookupOutcome::Failed(error)) => Err(failed(error)),
        Some(LookupOutcome::Pending) => {
            frontend.lookups.lookups.insert(id, entry(slot));
            Ok(None)
        }
        None => Err(ErrorCode::NotLeaderOrFollower),
    }
}

pub(super) fn on_found(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    id: ReadId,
    result: Result<Option<FoundOffset>, ReadError>,
) {
    let Some(lookup) = frontend.lookups.lookups.remove(&id) else {
        return;
    };
    let Some(pending) = frontend.lookups.pending.get_mut(&lookup.request) else {
        return;
    };
    let entry = pending
        .response
        .topics
        .get_mut(lookup.topic)
        .and_then(|topic| topic.partitions.get_mut(lookup.partition));
    if let Some(entry) = entry {
        match result {
            Ok(found) if !pending.is_consumer => fill(entry, found.unwrap_or(NOTHING)),
            Ok(found) => {
                let partition = services.partitions.get(lookup.slot);
                let stable = partition.map_or(0, Partition::last_stable_offset);
                let found = found.filter(|found| {
                    !pending.is_read_committed || found.offset < stable || found.timestamp < 0
                });
                match visible(partition, found, pending.call.version, services.planted) {
                    Ok(found) => fill(entry, found),
                    Err(code) => entry.error_code = code.code(),
                }
            }
            Err(error) => entry.error_code = failed(error).code(),
        }
    }
    pending.waiting -= 1;
    if pending.waiting == 0
        && let Some(done) = frontend.lookups.pending.remove(&lookup.request)
    {
        frontend.respond(services, done.call, done.response);
    }
}

/// No offset matches, which is not an error (KIP-79).
const NOTHING: FoundOffset = FoundOffset {
    offset: -1,
    timestamp: -1,
    epoch: None,
};

/// Hides offsets that consumers cannot read yet. A new leader whose high watermark lags gives no result above it, since an earlier
/// leader may have exposed those records (KIP-207).
fn visible(
    partition: Option<&Partition>,
    found: Option<FoundOffset>,
    version: i16,
    planted: PlantedSet,
) -> Result<FoundOffset, ErrorCode> {
    let readable = partition.map_or(0, Partition::high_watermark);
    let is_visible = |found: &FoundOffset| found.offset < readable || found.timestamp < 0;
    if let Some(found) = found.filter(is_visible) {
        return Ok(found);
    }
    if let Some(partition) = partition {
        partition
            .latest_offset(None, true, planted)
            .map_err(|rejection| not_available(rejection, version))?;
    }
    Ok(NOTHING)
}

/// Older clients do not know OFFSET_NOT_AVAILABLE (as in Kafka).
fn not_available(rejection: FetchRejection, version: i16) -> ErrorCode {
    match ErrorCode::from(rejection) {
        ErrorCode::OffsetNotAvailable if version < NOT_AVAILABLE_SINCE => {
            ErrorCode::LeaderNotAvailable
        }
        code => code,
    }
}

fn fill(response: &mut ListOffsetsPartitionResponse, found: FoundOffset) {
    response.offset = found.offset;
    response.timestamp = found.timestamp;
    response.leader_epoch = found.epoch.map_or(-1, |epoch| epoch.0);
}

fn failed(error: ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::NotOpen => ErrorCode::NotLeaderOrFollower,
        ReadError::Offline => ErrorCode::KafkaStorageError,
        ReadError::Unreadable => ErrorCode::CorruptMessage,
    }
}

/// Reads the wanted timestamp; `None` where nothing can be found without tiered storage.
fn target(timestamp: i64, version: i16) -> Result<Option<LookupTarget>, ErrorCode> {
    let since = |first: i16, target| {
        if version >= first {
            Ok(target)
        } else {
            Err(ErrorCode::UnsupportedVersion)
        }
    };
    match timestamp {
        LATEST => Ok(Some(LookupTarget::Latest)),
        EARLIEST => Ok(Some(LookupTarget::Earliest)),
        MAX_TIMESTAMP => since(MAX_TIMESTAMP_SINCE, Some(LookupTarget::MaxTimestamp)),
        EARLIEST_LOCAL => since(EARLIEST_LOCAL_SINCE, Some(LookupTarget::Earliest)),
        LATEST_TIERED => since(LATEST_TIERED_SINCE, None),
        EARLIEST_PENDING_UPLOAD => since(EARLIEST_PENDING_UPLOAD_SINCE, None),
        time if time < 0 => Err(ErrorCode::UnsupportedVersion),
        time => Ok(Some(LookupTarget::Timestamp(time))),
    }
}

/// Serves the timestamps whose result depends on the remote log.
fn tier_boundary(partition: &Partition, timestamp: i64) -> Option<FoundOffset> {
    let tiers = Tiers::of(partition);
    let offset = match timestamp {
        // A follower serves only its local log, and its metadata may predate a deletion.
        EARLIEST if tiers.was_ever_tiered() && partition.leadership().is_some() => tiers.start(),
        LATEST_TIERED => tiers.manifest().last()?.end - 1,
        EARLIEST_PENDING_UPLOAD if tiers.is_tiered() => tiers.pending_start(),
        _ => return None,
    };
    Some(FoundOffset {
        offset,
        timestamp: -1,
        epoch: tiers.epoch_at(offset),
    })
}

/// Adds the producer state for a follower that restarts at the local start, so that it does not depend on the object store.
fn attach_producers(
    services: &Services<'_>,
    context: &RequestContext,
    request: &ListOffsetsRequestData,
    response: &mut ListOffsetsResponseData,
) {
    if let [topic] = &request.topics[..]
        && let [wanted] = &topic.partitions[..]
        && wanted.timestamp == EARLIEST_LOCAL
        && let Some(slot) = services
            .partitions
            .slot(topic.name.as_str(), wanted.partition_index)
        && let Some(partition) = services.partitions.get(slot)
        && Tiers::of(partition).is_tiered()
        && partition.leads_for(NodeId(request.replica_id))
        && context.subject.as_ref().is_none_or(|subject| {
            subject.holds(
                services.cluster.image().acls(),
                ProducerState::permission(response),
            )
        })
    {
        response.set_payload(&ProducerState(partition.log().export_producers()));
    }
}
