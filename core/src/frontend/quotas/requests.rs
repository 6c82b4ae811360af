//! `request_percentage`: a client's share of the event loop's time. The core cannot measure time, so it estimates it from sizes.

use super::Quota;
use crate::{
    controller::image::QuotaKey,
    frontend::{Call, Frontend, RequestContext, Services},
    protocol::{Listener, RequestBody},
    registry,
};

const REQUEST_NANOS: usize = 20_000;
const BYTE_NANOS: usize = 5;
const NANOS_PER_PERCENT: f64 = 1e7;

fn cost(requests: usize, bytes: usize) -> f64 {
    (requests * REQUEST_NANOS + bytes * BYTE_NANOS) as f64 / NANOS_PER_PERCENT
}

/// Returns whether a request is part of a login, or needs the permissions of a broker.
fn is_exempt(call: Call, body: &RequestBody) -> bool {
    match body {
        // A client repeats it once if its version was too high.
        RequestBody::ApiVersions(_) => call.token.seq <= 2,
        RequestBody::Fetch(request) => request.replica_id >= 0,
        RequestBody::AddPartitionsToTxn(_) => call.version >= 4,
        RequestBody::ReadShareGroupState(_) => registry::carried(body).is_none(),
        RequestBody::SaslHandshake(_)
        | RequestBody::SaslAuthenticate(_)
        | RequestBody::WriteTxnMarkers(_)
        | RequestBody::InitializeShareGroupState(_)
        | RequestBody::WriteShareGroupState(_)
        | RequestBody::DeleteShareGroupState(_)
        | RequestBody::ReadShareGroupStateSummary(_) => true,
        _ => false,
    }
}

impl Frontend {
    /// Charges a request once it is authorized or denied.
    pub(in crate::frontend) fn charge_request(
        &mut self,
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
        if self.kind(connection) == Listener::Controller || !is_denied && is_exempt(call, body) {
            return;
        }
        let bytes = self.connections.request_bytes(call.token);
        let overdraft = self.quotas.requests.charge(quota, cost(1, bytes), now);
        if matches!(body, RequestBody::Produce(_)) {
            // The next one would start before the response.
            self.delay(services, call, overdraft.min(self.quotas.window));
        } else if let Some(amendments) = self.connections.amendments(call.token) {
            amendments.request_quota = Some(quota);
        }
    }

    /// Returns the throttle time of a response in milliseconds, under all quotas. Muting any earlier would end a long poll.
    pub(in crate::frontend) fn throttle_response(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
    ) -> i32 {
        let Some(amendments) = self.connections.amendments(call.token) else {
            return 0;
        };
        let Some(quota) = amendments.request_quota else {
            return amendments.throttle_ms;
        };
        let overdraft = self.quotas.requests.overdraft(quota, services.now.instant);
        self.delay(services, call, overdraft.min(self.quotas.window))
    }

    /// Charges a response's bytes to the client's next requests.
    pub(in crate::frontend) fn charge_response(
        &mut self,
        services: &Services<'_>,
        call: Call,
        bytes: usize,
    ) {
        if let Some(quota) = self
            .connections
            .amendments(call.token)
            .and_then(|it| it.request_quota)
        {
            self.quotas
                .requests
                .charge(quota, cost(0, bytes), services.now.instant);
        }
    }
}
