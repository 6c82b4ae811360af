//! Authorizes every request from a connection or an envelope before its handler runs.
//!
//! | module | job |
//! | --- | --- |
//! | `permissions` | the permissions that each API needs; removes denied entries from the request |
//! | `rejections` | the error response for a request, or for its removed entries |
//! | `responses` | hides resources that the client may not describe, and adds the removed entries |
//!
//! Some handlers also check [`RequestContext::subject`](super::RequestContext::subject), because their requests do not name all
//! their topics: Fetch, DescribeTopicPartitions, ConsumerGroupHeartbeat with a regex, and those for the records and offsets of share
//! groups.

mod check;
mod permissions;
mod rejections;
mod responses;

use std::sync::Arc;

use self::check::Check;
pub(super) use self::{
    rejections::rejection,
    responses::{ResponseFilter, merge},
};
use super::{Call, Decoded, Frontend, Services, fetch, opening::is_acks_zero, quotas};
use crate::{
    effect::Effect,
    protocol::{ApiKey, ErrorCode, Listener, RequestBody, ResponseBody},
};

/// Without a response, closing the connection is the only way to report the error.
const ACKS_ZERO_DENIED: &str = "a Produce with acks=0 was denied";

pub(super) const fn is_login(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

/// Why no part of a request may run.
pub(super) enum Denial {
    /// The ACLs may be outdated.
    Stale,
    /// The ACLs deny it, with this error.
    Error(ErrorCode),
}

impl Frontend {
    /// Reduces a request to its permitted part, and notes what its response must hide or add.
    pub(super) fn authorize(
        &mut self,
        services: &mut Services<'_>,
        request: &mut Decoded,
        listener: Listener,
    ) -> Result<(), Denial> {
        let Decoded {
            call,
            context,
            body,
            ..
        } = request;

        // A broker listener serves only after the broker has replayed its own registration.
        let is_loaded = listener == Listener::Broker || services.cluster.has_caught_up();
        let subject = self
            .authorizer
            .as_ref()
            .and_then(|authorizer| authorizer.subject(&context.principal, call.client, is_loaded));
        context.subject = subject.map(Arc::new);
        let Some(subject) = &context.subject else {
            return Ok(());
        };
        let stored = &self.authenticator.stored;
        if is_loaded && stored.is_stale(services.now.instant) && !is_login(body.api()) {
            return Err(Denial::Stale);
        }

        let mut check = Check::new(subject, services.cluster, call.version, listener);
        let outcome = check.request(body);
        if outcome.is_err() || !check.removed.is_empty() {
            self.audit.on_denial(call.token, &check.removed);
        }
        services
            .outputs
            .extend(check.event(body.api()).map(Effect::Event));
        if let Some(filter) = ResponseFilter::new(check, body.api())
            && let Some(amendments) = self.connections.amendments(call.token)
        {
            amendments.filter = Some(Box::new(filter));
        }
        outcome.map_err(Denial::Error)
    }

    #[cold]
    pub(super) fn deny(&mut self, services: &mut Services<'_>, request: Decoded, denial: Denial) {
        let Decoded {
            call,
            context,
            body,
            ..
        } = request;

        // Clients treat an authorization error as final, but retry after a lost connection.
        let Denial::Error(error) = denial else {
            self.audit.on_denial(call.token, &[]);
            self.audit.finish(services, call.token, None);
            let reason = self.authenticator.stored.stale_reason();
            return self.close(services.outputs, call.token, reason);
        };

        quotas::requests::charge(self, services, call, &context, &body, true);
        match body {
            RequestBody::Fetch(_) => fetch::reject(self, services, call, error),
            _ if is_acks_zero(&body) => {
                self.count_errors(services, call, &rejection(body, call.version, error));
                self.close(services.outputs, call.token, ACKS_ZERO_DENIED.to_owned())
            }
            _ => self.respond(services, call, rejection(body, call.version, error)),
        }
    }

    /// Applies ACLs and quotas to a handler's response. Returns whether a request quota applies to it.
    pub(super) fn amend(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        response: &mut ResponseBody,
    ) -> bool {
        let Some(amendments) = self.connections.amendments(call.token) else {
            return false;
        };
        if let Some(filter) = amendments.filter.take() {
            filter.apply(services.cluster.image(), response);
        }
        let has_request_quota = amendments.request_quota.is_some();
        let mut throttle_ms = amendments.throttle_ms;
        let mutations = amendments.mutations.take();
        if has_request_quota || mutations.is_some() {
            if let Some(mutations) = mutations {
                quotas::mutations::settle(self, services, call, *mutations, response);
            }
            throttle_ms = quotas::requests::throttle_time(self, services, call);
        }
        response.set_throttle_time(throttle_ms);
        has_request_quota
    }
}
