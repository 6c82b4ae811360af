//! `request_percentage`: a client's share of the event loop's time. The core cannot measure time, so it estimates it from sizes.

use super::{Quota, delay, has_broker_id};
use crate::{
    controller::image::QuotaKey,
    frontend::{Call, Frontend, RequestContext, Services, fetch::may_replicate},
    protocol::{Listener, RequestBody},
};

const REQUEST_NANOS: usize = 20_000;
const BYTE_NANOS: usize = 5;
const NANOS_PER_PERCENT: f64 = 1e7;

fn cost(requests: usize, bytes: usize) -> f64 {
    (requests * REQUEST_NANOS + bytes * BYTE_NANOS) as f64 / NANOS_PER_PERCENT
}

/// Returns whether a request is part of a login, or comes from a broker, whose connections serve all clients.
fn is_exempt(
    services: &Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &RequestBody,
) -> bool {
    match body {
        // A client repeats it once if its version was too high.
        RequestBody::ApiVersions(_) => call.token.seq <= 2,
        RequestBody::Fetch(request) => request.replica_id >= 0,
        RequestBody::AddPartitionsToTxn(_) => call.version >= 4,
        RequestBody::ListOffsets(request) if request.replica_id >= 0 => {
            may_replicate(services, context)
        }
        RequestBody::ListOffsets(_) | RequestBody::Produce(_) => {
            has_broker_id(context) && may_replicate(services, context)
        }
        RequestBody::SaslHandshake(_)
        | RequestBody::SaslAuthenticate(_)
        | RequestBody::WriteTxnMarkers(_)
        | RequestBody::InitializeShareGroupState(_)
        | RequestBody::ReadShareGroupState(_)
        | RequestBody::WriteShareGroupState(_)
        | RequestBody::DeleteShareGroupState(_)
        | RequestBody::ReadShareGroupStateSummary(_) => true,
        _ => false,
    }
}

/// Charges a request once it is authorized or denied.
pub(in crate::frontend) fn charge(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &RequestBody,
    is_denied: bool,
) {
    let (connection, now) = (call.token.connection, services.now.instant);
    let Some(quota) = Quota::of(services.cluster.image(), context, QuotaKey::REQUESTS) else {
        return;
    };
    if frontend.kind(connection) == Listener::Controller
        || !is_denied && is_exempt(services, call, context, body)
    {
        return;
    }
    let bytes = frontend.connections.request_bytes(call.token);
    let overdraft = frontend.quotas.requests.charge(quota, cost(1, bytes), now);
    if matches!(body, RequestBody::Produce(_)) {
        // The next one would start before the response.
        delay(
            frontend,
            services,
            call,
            quota,
            overdraft.min(frontend.quotas.window),
        );
    } else if let Some(amendments) = frontend.connections.amendments(call.token) {
        amendments.request_quota = Some(quota);
    }
}

/// Returns the throttle time of a response in milliseconds, under all quotas. Muting any earlier would end a long poll.
pub(in crate::frontend) fn throttle_time(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
) -> i32 {
    let Some(amendments) = frontend.connections.amendments(call.token) else {
        return 0;
    };
    let Some(quota) = amendments.request_quota else {
        return amendments.throttle_ms;
    };
    let overdraft = frontend
        .quotas
        .requests
        .overdraft(quota, services.now.instant);
    delay(
        frontend,
        services,
        call,
        quota,
        overdraft.min(frontend.quotas.window),
    )
}

/// Charges a response's bytes to the client's next requests.
pub(in crate::frontend) fn charge_response(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    bytes: usize,
) {
    if let Some(quota) = frontend
        .connections
        .amendments(call.token)
        .and_then(|it| it.request_quota)
    {
        frontend
            .quotas
            .requests
            .charge(quota, cost(0, bytes), services.now.instant);
    }
}
