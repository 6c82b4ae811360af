//! Fetch: locates each partition's batches up to the offset that the reader may see, or long-polls until there are enough.
//!
//! A request runs in rounds: on arrival, and again when one of its partitions has new records or a new leader, or its wait
//! expires. Each round reads the due partitions of its session (KIP-227), or all that it names. A follower's position is recorded
//! only in the first round, since a parked request is no new evidence of its progress.
//!
//! A round reads no records of a local log: the response has [file ranges](crate::storage::RangeReader).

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
    fetching::{Fetching, Progress, Sender},
    key::{Key, TopicKey},
    partition_fetch::PartitionFetch,
};
pub(super) use self::{key::is_by_id, parked::ParkedFetches};
use super::{
    Call, Frontend, RequestContext, Services, delete_records,
    quotas::{self, Quota},
};
use crate::{
    acl::{CLUSTER, Operation, Resource},
    controller::image::QuotaKey,
    ids::NodeId,
    log::{FetchSlice, ReadError, ReadId},
    planted::Planted,
    protocol::{
        ApiKey, ErrorCode, FetchPartition, FetchRequest, FetchResponse, encode_fetch_response,
    },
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
    let mut wait = u64::try_from(request.max_wait_ms).unwrap_or(0) * u64::from(may_wait);
    if request.replica_id >= 0 {
        wait = wait.min(frontend.fetches.follower_wait_ms_max(now));
    }
    let deadline = now.plus_millis(wait);
    let mut sender = Sender::new(call, request, frontend.fetches.response_bytes_max);
    sender.memory_bytes_max = frontend.connections.record_bytes_max();
    if let Some(node) = follower(frontend, services, call, client, request) {
        (services.partitions.stragglers()).on_request(node, now, deadline);
        sender.is_broker = true;
    }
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
    frontend.count_error(call, ApiKey::Fetch, code);
    let response = FetchResponse {
        error_code: code,
        throttle_time_ms: quotas::requests::throttle_time(frontend, services, call),
        ..FetchResponse::default()
    };
    match encode_fetch_response(call.version, call.correlation_id, &response) {
        Ok(frame) => frontend.send_records(services, call, frame, Vec::new()),
        Err(error) => frontend.close(services.outputs, call.token, error.to_string()),
    }
}

/// Reads partitions until the response is complete, a disk read is needed, or the request is parked.
fn advance(frontend: &mut Frontend, services: &mut Services<'_>, id: u64, mut fetching: Fetching) {
    let connection = fetching.call.token.connection;
    let listener =
        (fetching.sender.wants_near_replica()).then(|| frontend.listener_name(connection));
    while !fetching.is_read() {
        let throttle = &mut frontend.fetches.throttle;
        match fetching.read_partition(services, ReadId(id), listener.as_deref(), throttle) {
            Progress::Done => fetching.next_partition(services.now.instant, throttle),
            Progress::Reading => return frontend.fetches.put(id, fetching),
        }
    }
    end_round(frontend, services, id, fetching);
}

/// Responds, starts another round, or parks the request.
fn end_round(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    id: u64,
    mut fetching: Fetching,
) {
    let (connection, now) = (fetching.call.token.connection, services.now.instant);
    let is_first_round = !fetching.first_round_is_over();
    if is_first_round && !frontend.connections.is_paused(connection) {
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
        fetching.drop_stale_records(services);
        return respond::respond(frontend, services, fetching);
    }
    if fetching.is_outdated(services, &frontend.fetches.sessions) {
        fetching.start_over(services, &frontend.fetches.sessions);
        return advance(frontend, services, id, fetching);
    }
    if let Some(node) = fetching
        .sender
        .follower()
        .and_then(|_| frontend.connections.follower(connection))
    {
        services.partitions.stragglers().on_parked(node, now);
    }
    frontend.fetches.park(id, fetching);
}

pub(super) fn on_read(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    read: ReadId,
    result: Result<FetchSlice, ReadError>,
) {
    let ReadId(id) = read;
    // Its connection may have closed.
    if let Some(mut fetching) = frontend.fetches.take(id) {
        fetching.fill(services, result);
        fetching.has_waited = true;
        fetching.next_partition(services.now.instant, &mut frontend.fetches.throttle);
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
