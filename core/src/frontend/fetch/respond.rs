//! Builds and sends the Fetch response, and updates the fetch session.

use std::collections::BTreeSet;

use super::{Fetching, PartitionFetch, end};
use crate::{
    frontend::{
        Call, Frontend, Services, quotas,
        usage::{Failure, Flow},
    },
    ids::NodeId,
    protocol::{
        ApiKey, ErrorCode, FetchPartitionResponse, FetchRecords, FetchResponse, FetchTopicResponse,
        LeaderIdAndEpoch, SmallArray, encode_fetch_response,
    },
    replication::FetchContext,
    storage::Part,
};

/// From this version a response names the current leader (KIP-951).
const LEADER_SINCE: i16 = 16;

pub(super) fn respond(frontend: &mut Frontend, services: &mut Services<'_>, fetching: Fetching) {
    let Fetching {
        call,
        sender,
        context,
        mut entries,
        ..
    } = fetching;
    for entry in &mut entries {
        end::mark_if_stale(services, &sender, entry);
    }
    let read: Vec<_> = entries
        .iter()
        .map(|entry| (entry.key.clone(), entry.read(services, sender.reader)))
        .collect();
    let now = services.now.instant;
    let connection = call.token.connection;
    if let Some(node) = frontend.connections.follower(connection) {
        services.partitions.stragglers().on_response(node, now);
    }
    let begins = matches!(context, FetchContext::Full { .. });
    let Frontend {
        fetches,
        session_ids,
        connections,
        ..
    } = frontend;
    let result = fetches
        .sessions
        .finish(now, context, &read, || session_ids.draw());
    if begins && !connections.is_open(connection) {
        fetches.sessions.on_closed(connection);
    }
    let mut included = result.included.into_iter();
    entries.retain(|_| included.next().unwrap_or(true));
    let mut response = FetchResponse {
        session_id: result.session_id,
        ..FetchResponse::default()
    };
    let bytes = entries.iter().map(|entry| entry.bytes).sum();
    if let Some(quota) = sender.quota {
        frontend.throttle(services, call, quota, bytes);
    }
    quotas::requests::charge_response(frontend, services, call, bytes);
    response.throttle_time_ms = quotas::requests::throttle_time(frontend, services, call);
    if call.version >= LEADER_SINCE {
        let leaders = name_leaders(services, &mut entries);
        // A follower knows brokers from the metadata; endpoints are for clients.
        if !leaders.is_empty() && sender.follower().is_none() {
            let listener = frontend.listener_name(call.token.connection);
            response.node_endpoints = services.endpoints(&listener, &leaders);
        }
    }
    let flow = sender
        .follower()
        .map_or(Flow::Consumed, |_| Flow::Replicated);
    count(frontend, services, call, flow, &entries);
    let (topics, slices) = by_topic(entries);
    response.topics = topics.into();
    match encode_fetch_response(call.version, call.correlation_id, &response) {
        Ok(frame) => frontend.send_records(services, call, frame, slices),
        Err(error) => frontend.close(services.outputs, call.token, error.to_string()),
    }
}

fn count(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    flow: Flow,
    entries: &[PartitionFetch],
) {
    let mut is_explained = false;
    for entry in entries {
        if let Ok(slot) = entry.slot {
            let bytes = entry.parts.iter().map(Part::len).sum();
            let size = (
                bytes,
                entry.counted_end.saturating_sub(entry.wanted.fetch_offset),
            );
            (frontend.usage.topics).count(services.partitions, slot, flow, size);
        }

        let (api, error) = (ApiKey::Fetch, entry.response.error_code);
        if error.is_error() {
            frontend.count_error(call, api, error);
            let failure = Failure {
                api,
                error,
                topic: Some(entry.key.topic.named()),
                message: None,
            };
            is_explained = is_explained || frontend.note_failure(services, call, failure).is_some();
        }
    }
}

/// Sets the current leader of rejected partitions, and returns those leaders.
fn name_leaders(services: &Services<'_>, entries: &mut [PartitionFetch]) -> BTreeSet<NodeId> {
    let mut leaders = BTreeSet::new();
    for entry in entries {
        let code = entry.response.error_code;
        if !matches!(
            code,
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
        ) {
            continue;
        }
        if let Some((leader, epoch)) = entry.key.leader(services) {
            entry.response.current_leader = LeaderIdAndEpoch {
                leader_id: leader.0,
                leader_epoch: epoch.0,
            };
            leaders.insert(leader);
        }
    }
    leaders
}

/// Groups adjacent partitions by topic. Also returns their records.
fn by_topic(entries: Vec<PartitionFetch>) -> (Vec<FetchTopicResponse>, Vec<Vec<Part>>) {
    let mut topics = Vec::new();
    let mut slices = Vec::with_capacity(entries.len());
    let mut entries = entries.into_iter().zip(0_u32..).peekable();
    while let Some((entry, number)) = entries.next() {
        let name = entry.key.topic.clone();
        let mut partitions = vec![finished(entry, number, &mut slices)];
        while let Some((entry, number)) = entries.next_if(|(entry, _)| entry.key.topic == name) {
            partitions.push(finished(entry, number, &mut slices));
        }
        let (topic, topic_id) = name.to_wire();
        topics.push(FetchTopicResponse {
            topic,
            topic_id,
            partitions: SmallArray::from(partitions),
        });
    }
    (topics, slices)
}

fn finished(
    entry: PartitionFetch,
    number: u32,
    slices: &mut Vec<Vec<Part>>,
) -> FetchPartitionResponse {
    let mut response = entry.response;
    let len = entry.parts.iter().map(Part::len).sum();
    response.records = Some(FetchRecords { slot: number, len });
    slices.push(entry.parts);
    response
}
