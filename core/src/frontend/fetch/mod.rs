//! Fetch: reads each partition up to the offset that the reader may see, or long-polls until there is enough data.
//!
//! A request runs in rounds: on arrival, and again when one of its partitions has new records or a new leader, or its wait
//! expires. Each round reads the due partitions of its session (KIP-227), or all that it names. A follower's position is recorded
//! only in the first round, since a parked request is no new evidence of its progress.

mod disk_reads;
mod empty_batches;
mod end;
mod fetching;
mod key;
mod parked;
mod partition_fetch;
mod preferred;
mod respond;
mod throttling;

use self::{
    disk_reads::DiskRead,
    fetching::{Fetching, Progress, Room, Sender, Turn},
    key::{Key, TopicKey},
    partition_fetch::PartitionFetch,
};
pub(super) use self::{key::is_by_id, parked::ParkedFetches};
use super::{
    Call, Frontend, RequestContext, Services, delete_records,
    quotas::{self, Quota},
    response_queue::{SMALL_BYTES, Waiter},
};
use crate::{
    acl::{CLUSTER, Operation, Resource},
    capacity::Capacity,
    controller::image::QuotaKey,
    ids::{ConnectionId, NodeId},
    log::{FetchSlice, ReadError, ReadId},
    planted::Planted,
    protocol::{ErrorCode, FetchPartition, FetchRequest, FetchResponse, encode_fetch_response},
    replication::{SessionError, SessionRequest, SlotId},
};

const READ_COMMITTED: i8 = 1;
const READ_UNCOMMITTED: i8 = 0;

const SESSIONLESS_EPOCH: i32 = -1;

/// Runs once every requested log has opened or failed to open.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    client: &RequestContext,
    request: &FetchRequest,
) {
    if !(READ_UNCOMMITTED..=READ_COMMITTED).contains(&request.isolation_level) {
        return reject(frontend, services, call, ErrorCode::UnknownServerError);
    }
    let mut session = session_request(call, request);
    // A follower's session evicts others, so a client that only claims a replica id gets none.
    if session.is_follower && session.session_epoch == 0 && !may_replicate(services, client) {
        session.session_epoch = SESSIONLESS_EPOCH;
    }
    let now = services.now.instant;
    let context = match frontend.fetches.sessions.begin(now, session) {
        Ok(context) => context,
        Err(error) => {
            let code = match error {
                SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
                SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
                SessionError::TopicId => ErrorCode::FetchSessionTopicIdError,
            };
            return reject(frontend, services, call, code);
        }
    };
    let connection = call.token.connection;
    let may_wait = !frontend.connections.is_paused(connection);
    let mut wait =
        (frontend.responses).wait_ms(connection, now, request.max_wait_ms) * u64::from(may_wait);
    if request.replica_id >= 0 {
        wait = wait.min(frontend.fetches.follower_wait_ms_max(now));
    }
    let deadline = now.plus_millis(wait);
    if let Some(node) = follower(frontend, services, call, client, request) {
        (services.partitions.stragglers()).on_request(node, now, deadline);
    }
    let mut sender = Sender::new(call, request, frontend.fetches.response_bytes_max);
    sender.subject.clone_from(&client.subject);
    if sender.follower().is_none()
        && let Some(quota) = Quota::of(services.cluster.image(), client, QuotaKey::FETCH)
    {
        sender.limit(quota, frontend.quotas.fetch_allowance(quota, now));
    }
    let mut fetching = Fetching::new(call, sender, context, deadline, wait == 0);
    let id = frontend.fetches.new_id();
    fetching.start_over(services, &frontend.fetches.sessions);
    advance(frontend, services, id, fetching);
}

pub(super) fn may_replicate(services: &Services<'_>, client: &RequestContext) -> bool {
    let acls = services.cluster.image().acls();
    (client.subject.as_ref())
        .is_none_or(|it| it.may(acls, Operation::ClusterAction, Resource::Cluster, CLUSTER))
}

/// Returns the broker that replicates over this connection. It must have named its registered epoch.
fn follower(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    client: &RequestContext,
    request: &FetchRequest,
) -> Option<NodeId> {
    let node = Some(NodeId(request.replica_id)).filter(|it| it.0 >= 0)?;
    let connection = call.token.connection;
    if frontend.connections.follower(connection) != Some(node) {
        let registered = services.cluster.image().broker(node)?;
        if registered.epoch != request.replica_epoch || !may_replicate(services, client) {
            return None;
        }
        frontend.connections.set_follower(connection, node);
    }
    Some(node)
}

fn session_request(call: Call, request: &FetchRequest) -> SessionRequest<Key, FetchPartition> {
    let by_topic_id = is_by_id(call.version);
    let mut wanted = Vec::new();
    for topic in request.topics.iter() {
        let name = TopicKey::new(&topic.topic, &topic.topic_id, by_topic_id);
        wanted.extend(topic.partitions.iter().map(|partition| {
            let key = Key {
                topic: name.clone(),
                partition: partition.partition,
            };
            (key, partition.clone())
        }));
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics.iter() {
        let name = TopicKey::new(&topic.topic, &topic.topic_id, by_topic_id);
        forgotten.extend(topic.partitions.iter().map(|partition| Key {
            topic: name.clone(),
            partition: *partition,
        }));
    }
    SessionRequest {
        reader: call.token.connection,
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        is_follower: request.replica_id >= 0,
        by_topic_id,
        wanted,
        forgotten,
    }
}

pub(super) fn reject(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    code: ErrorCode,
) {
    let response = FetchResponse {
        error_code: code,
        throttle_time_ms: quotas::requests::throttle_time(frontend, services, call),
        ..FetchResponse::default()
    };
    match encode_fetch_response(call.version, call.correlation_id, &response) {
        Ok(frame) => respond::send(frontend, services, call, frame, Vec::new()),
        Err(error) => frontend.close(services.outputs, call.token, error.to_string()),
    }
}

/// Reads partitions until the response is complete, a disk read is needed, or the request is parked.
fn advance(frontend: &mut Frontend, services: &mut Services<'_>, id: u64, mut fetching: Fetching) {
    let (connection, now) = (fetching.call.token.connection, services.now.instant);
    let follower =
        (fetching.sender.follower()).and_then(|_| frontend.connections.follower(connection));
    frontend.responses.stop_waiting(connection);
    let allowance = frontend.connections.fetch_allowance(connection, now);
    while !fetching.is_read() {
        let listener = fetching
            .sender
            .wants_near_replica()
            .then(|| frontend.listener_name(fetching.call.token.connection));
        let read = frontend.fetches.new_read();
        let room = room(frontend, &fetching, follower.is_some(), allowance);
        let throttle = &mut frontend.fetches.throttle;
        match fetching.read_partition(services, read, listener.as_deref(), room, throttle) {
            Progress::Done => fetching.next_partition(services.now.instant, throttle),
            Progress::Reading(buffer_bytes) => {
                // Followers that catch up would take all the memory for as long as that lasts.
                let counted = usize::from(follower.is_none());
                let running = DiskRead {
                    fetch: id,
                    bytes: counted * (fetching.memory + buffer_bytes),
                    response_bytes: counted * fetching.reservation(buffer_bytes),
                };
                frontend.responses.reserve(running.response_bytes);
                return frontend.fetches.read(read, running, fetching);
            }
            Progress::NoMemory => {
                Capacity::ReadMemory.mark_full(services.planted);
                return frontend.fetches.enqueue(id, fetching);
            }
        }
    }
    end_round(frontend, services, id, fetching, follower);
}

/// Each follower has one read at a time, and its responses have a share of their own.
fn room(frontend: &Frontend, fetching: &Fetching, is_follower: bool, allowance: usize) -> Room {
    let (connection, responses) = (fetching.call.token.connection, &frontend.responses);
    let for_disk_read = is_follower || frontend.fetches.disk_reads.has_room();
    if is_follower || responses.has_turn(connection) {
        // A turn never gives less than none would.
        let least = if is_follower { 0 } else { SMALL_BYTES / 2 };
        return Room {
            response_bytes: allowance.max(least),
            for_disk_read,
            turn: Turn::Any,
        };
    }
    let next = fetching.next_read();
    let is_large = next.is_some_and(|(slot, at)| responses.is_large_batch(connection, slot, at));
    Room {
        // The last read may add as much as a small response has.
        response_bytes: SMALL_BYTES / 2,
        for_disk_read,
        turn: if is_large { Turn::Nothing } else { Turn::Small },
    }
}

/// Responds, starts another round, or parks the request.
fn end_round(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    id: u64,
    mut fetching: Fetching,
    follower: Option<NodeId>,
) {
    let (connection, now) = (fetching.call.token.connection, services.now.instant);
    if fetching.usage.is_shrunk {
        frontend.responses.on_shrunk(now);
    }
    for &(slot, offset) in &fetching.usage.large_batches {
        frontend.responses.join(connection, now);
        frontend.responses.add_large_batch(connection, slot, offset);
    }
    let needs_turn = !fetching.usage.large_batches.is_empty();

    let is_first_round = !fetching.first_round_is_over();
    if is_first_round
        && !frontend
            .connections
            .is_paused(fetching.call.token.connection)
    {
        fetching.await_downloads(services);
    }
    if fetching.sender.follower().is_some() && is_first_round {
        // A DeleteRecords request may be waiting for the follower's log start offsets.
        let fetched_slots: Vec<SlotId> = fetching.slots().collect();
        for slot in fetched_slots {
            if frontend.deletes.waits_for(slot) {
                delete_records::try_complete(frontend, services, slot);
            }
        }
    }

    if fetching.is_enough(services.reads_near) {
        // A place is kept until it has brought records: a download may have to come between.
        let is_served =
            fetching.memory > SMALL_BYTES * 3 / 2 || (!needs_turn && fetching.has_records());
        if follower.is_none() && is_served {
            frontend.on_records_sent(connection, fetching.memory);
        }
        return respond::respond(frontend, services, fetching);
    }
    if fetching.is_outdated(services, &frontend.fetches.sessions) {
        fetching.start_over(services, &frontend.fetches.sessions);
        return advance(frontend, services, id, fetching);
    }
    if let Some(node) = follower {
        services.partitions.stragglers().on_parked(node, now);
    }
    if needs_turn {
        frontend.responses.wait(connection, Waiter::Fetch);
    }
    frontend.fetches.park(id, fetching);
}

/// Runs another round of a request that waits for memory for its response.
pub(super) fn on_turn(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    connection: ConnectionId,
) {
    if let Some(id) = frontend.fetches.parked_on(connection) {
        again(frontend, services, id, false);
    }
}

pub(super) fn on_read(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    read: ReadId,
    result: Result<FetchSlice, ReadError>,
) {
    let finished = frontend.fetches.disk_reads.finish(read);
    (frontend.responses).release(finished.map_or(0, |it| it.response_bytes));
    if let Some(DiskRead { fetch: id, .. }) = finished
        && let Some(mut fetching) = frontend.fetches.take(id)
    {
        fetching.fill(services, result);
        fetching.has_waited = true;
        fetching.next_partition(services.now.instant, &mut frontend.fetches.throttle);
        advance(frontend, services, id, fetching);
    }
    while let Some((id, mut fetching)) = frontend.fetches.take_admitted() {
        fetching.has_waited = true;
        advance(frontend, services, id, fetching);
    }
}

/// A change of a partition that may complete parked fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionUpdate {
    /// The high watermark advanced, which concerns consumers and followers.
    Committed,
    /// The log grew: followers may read more.
    Grown,
    /// The leader changed or the log is gone, so parked fetches must respond.
    Changed,
}

pub(super) fn on_partition_update(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    slot: SlotId,
    update: PartitionUpdate,
) {
    if !frontend.fetches.has_readers() {
        return;
    }
    let keys = services.partitions.get(slot).map(Key::both);
    let keys = keys.as_ref().map_or(&[][..], |keys| &keys[..]);
    for key in keys {
        match update {
            PartitionUpdate::Committed
                if services.planted.has(Planted::SESSION_MISSES_WATERMARK) =>
            {
                frontend.fetches.sessions.grew(key)
            }
            PartitionUpdate::Committed | PartitionUpdate::Changed => {
                frontend.fetches.sessions.changed(key)
            }
            PartitionUpdate::Grown => frontend.fetches.sessions.grew(key),
        }
    }
    for id in frontend.fetches.waiting_for(slot, keys) {
        let Some(fetching) = frontend.fetches.get_mut(id) else {
            continue;
        };
        let enough = match update {
            PartitionUpdate::Changed => true,
            PartitionUpdate::Grown if fetching.sender.follower().is_none() => false,
            PartitionUpdate::Committed | PartitionUpdate::Grown => {
                frontend.fetches.would_be_enough(services, id, slot, keys)
            }
        };
        if enough {
            again(frontend, services, id, false);
        }
    }
}

/// Reports a new log start offset in each session's next response. Followers get theirs now, because DeleteRecords waits for them.
pub(super) fn on_start_moved(frontend: &mut Frontend, services: &mut Services<'_>, slot: SlotId) {
    let keys = services.partitions.get(slot).map(Key::both);
    let keys = keys.as_ref().map_or(&[][..], |keys| &keys[..]);
    for key in keys {
        frontend.fetches.sessions.changed(key);
    }
    if !frontend.deletes.waits_for(slot) {
        return;
    }
    for id in frontend.fetches.waiting_for(slot, keys) {
        let waiting = frontend.fetches.get_mut(id);
        if waiting.is_some_and(|fetching| fetching.sender.follower().is_some()) {
            again(frontend, services, id, true);
        }
    }
}

/// Lets followers start on a partition that this broker has taken over.
pub(super) fn on_elected(frontend: &mut Frontend, services: &Services<'_>, slot: SlotId) {
    if let Some(partition) = services.partitions.get(slot)
        && partition.assignment().epoch.0 > 0
        && partition.assignment().isr.len() > 1
    {
        frontend.fetches.on_elected(services.now.instant);
    }
}

pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    while let Some(id) = frontend.fetches.overdue(services.now.instant) {
        again(frontend, services, id, true);
    }
}

/// Completes every long poll now.
pub(super) fn release_all(frontend: &mut Frontend, services: &mut Services<'_>) {
    for id in frontend.fetches.parked() {
        again(frontend, services, id, true);
    }
}

fn again(frontend: &mut Frontend, services: &mut Services<'_>, id: u64, last_round: bool) {
    let Some(mut fetching) = frontend.fetches.take(id) else {
        return;
    };
    fetching.last_round |= last_round;
    fetching.start_over(services, &frontend.fetches.sessions);
    advance(frontend, services, id, fetching);
}
