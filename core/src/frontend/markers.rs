//! WriteTxnMarkers: appends commit and abort markers, and responds once they are replicated.

use std::collections::BTreeMap;

use super::{
    Call, Frontend, RequestContext, Services, TopicRef, local::LocalCaller, produce::ProduceError,
};
use crate::{
    batch::Marker,
    capacity::Capacity,
    controller::{
        Capability,
        decide::{OFFSETS_TOPIC, is_internal_topic},
    },
    coordinator::{CoordinatorKind, markers_response},
    id_ranges::MARKER_APPENDS,
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        messages::{
            WriteTxnMarkersRequestData, WriteTxnMarkersResponseData,
            write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
        },
    },
    replication::{AckToken, Acknowledged, Acks, AppendFailure, SequencedBatch},
    time::Instant,
};

const TIMEOUT_MS: u64 = 5_000;

#[derive(Debug)]
struct Pending {
    call: Call,
    response: WriteTxnMarkersResponseData,
    /// In the order of the response's partitions.
    errors: Vec<ErrorCode>,
    waiting: usize,
    deadline: Instant,
}

/// Requests in arrival order, which is also the order of their deadlines.
#[derive(Debug, Default)]
pub(super) struct PendingMarkers {
    pending: BTreeMap<u64, Pending>,
    count: u64,
}

impl PendingMarkers {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.values().next().map(|pending| pending.deadline)
    }
}

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: WriteTxnMarkersRequestData,
) {
    if !services.cluster.image().supports(Capability::Transactions) {
        return frontend.respond(
            services,
            call,
            markers_response(&request, ErrorCode::UnsupportedVersion),
        );
    }
    frontend.markers.count += 1;
    let id = MARKER_APPENDS + frontend.markers.count;
    let mut pending = Pending {
        call,
        response: markers_response(&request, ErrorCode::RequestTimedOut),
        errors: Vec::new(),
        waiting: 0,
        deadline: services.now.instant.plus_millis(TIMEOUT_MS),
    };
    for mut marker in request.markers {
        for topic in std::mem::take(&mut marker.topics) {
            for &index in &topic.partition_indexes {
                if Capacity::Markers.is_full(services.planted, pending.errors.len()) {
                    break;
                }
                let token = AckToken {
                    request: id,
                    topic: 0,
                    partition: u32::try_from(pending.errors.len()).expect("markers are limited"),
                };
                let name = topic.name.as_str();
                let result = if name == OFFSETS_TOPIC {
                    // The group coordinator is the only writer of its log.
                    let topic = WritableTxnMarkerTopic::default()
                        .with_name(topic.name.clone())
                        .with_partition_indexes(vec![index]);
                    let part = WriteTxnMarkersRequestData::default()
                        .with_markers(vec![marker.clone().with_topics(vec![topic])]);
                    services.slot(&TopicRef::Name(name), index).map(|_| {
                        let call = frontend
                            .local
                            .start(LocalCaller::Marker(token), call.version);
                        frontend.coordinate(
                            CoordinatorKind::Group,
                            call,
                            context,
                            RequestBody::WriteTxnMarkers(part),
                            None,
                        );
                    })
                } else {
                    append(services, &marker, (name, index), token)
                };
                pending.waiting += usize::from(result.is_ok());
                pending
                    .errors
                    .push(result.err().unwrap_or(ErrorCode::RequestTimedOut));
            }
        }
    }
    if pending.waiting == 0 {
        return respond(frontend, services, pending);
    }
    frontend.markers.pending.insert(id, pending);
}

/// `Err(ErrorCode::None)` is a success that needs no acknowledgement.
fn append(
    services: &mut Services<'_>,
    marker: &WritableTxnMarker,
    (topic, index): (&str, i32),
    token: AckToken,
) -> Result<(), ErrorCode> {
    let slot = services.slot(&TopicRef::Name(topic), index)?;
    // A producer can add these to a transaction, but never write to them.
    if is_internal_topic(topic) {
        return Err(ErrorCode::None);
    }
    let (partitions, mut context) = services.partitions();
    let partition = partitions
        .get(slot)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let code = |rejection| ProduceError::of_append(rejection, -1).code;
    partition.check_writable(Acks::All).map_err(code)?;
    partition
        .log()
        .producers()
        .check_marker(marker, context.planted)?;
    let batch = Marker::from(marker).to_batch(context.now.wall.as_millis());
    let batch = SequencedBatch::internal(batch);
    partitions
        .append_sequenced(&mut context, slot, batch, Acks::All, token)
        .map_err(code)
}

pub(super) fn on_acknowledged(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    token: AckToken,
    result: Result<Acknowledged, AppendFailure>,
) {
    let error = result
        .err()
        .map_or(ErrorCode::None, |failure| ProduceError::from(failure).code);
    finish(frontend, services, token, error);
}

pub(super) fn on_group_response(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    token: AckToken,
    response: &ResponseBody,
) {
    let ResponseBody::WriteTxnMarkers(response) = response else {
        unreachable!("the request was WriteTxnMarkers");
    };
    let error = match ErrorCode::from_code(response.markers[0].topics[0].partitions[0].error_code) {
        Some(
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress,
        )
        | None => ErrorCode::NotLeaderOrFollower,
        Some(error) => error,
    };
    finish(frontend, services, token, error);
}

fn finish(frontend: &mut Frontend, services: &mut Services<'_>, token: AckToken, error: ErrorCode) {
    // The request may have timed out.
    if let Some(pending) = frontend.markers.pending.get_mut(&token.request) {
        pending.errors[token.partition as usize] = error;
        pending.waiting -= 1;
        if pending.waiting == 0
            && let Some(done) = frontend.markers.pending.remove(&token.request)
        {
            respond(frontend, services, done);
        }
    }
}

pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    while frontend
        .markers
        .deadline()
        .is_some_and(|at| at <= services.now.instant)
        && let Some((_, late)) = frontend.markers.pending.pop_first()
    {
        respond(frontend, services, late);
    }
}

fn respond(frontend: &mut Frontend, services: &mut Services<'_>, mut pending: Pending) {
    let topics = pending
        .response
        .markers
        .iter_mut()
        .flat_map(|marker| &mut marker.topics);
    for (partition, error) in topics
        .flat_map(|topic| &mut topic.partitions)
        .zip(pending.errors)
    {
        partition.error_code = error.code();
    }
    frontend.respond(services, pending.call, pending.response);
}
