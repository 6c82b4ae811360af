//! Enforces client quotas.
//!
//! A request over a byte rate still succeeds. Its response carries the throttle time, and the connection is muted for that long
//! (KIP-219). A new connection would evade that, so while a quota is deeply overdrawn, new producers share half of it.

mod buckets;
pub(super) mod mutations;
pub(super) mod requests;

use std::{net::IpAddr, sync::Arc, time::Duration};

use self::buckets::Buckets;
pub(super) use self::{buckets::Quota, mutations::Mutations};
use super::{Call, Frontend, RequestContext, Services, connection::Unmuted, fetch::may_replicate};
use crate::{
    boundary::Output,
    config::StaticConfig,
    controller::image::{MetadataImage, QuotaKey},
    event::Event,
    protocol::private::CoordinatorClientId,
    time::Instant,
};

/// Lets a client recover from a quota that was set far too low.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The default `request.timeout.ms`: clients that ignore a longer throttle time reconnect before it is over.
const RECONNECT_AFTER: Duration = Duration::from_secs(30);
/// How long a new connection whose Produce was dropped stays open.
const RETRY_AFTER_MS: u64 = 5_000;

/// The usage of each kind of quota.
#[derive(Debug)]
pub(crate) struct Quotas {
    bytes: Buckets,
    requests: Buckets,
    mutations: Buckets,
    connections: Buckets,
    /// The longest delay of a connection or under `request_percentage`, so that heartbeats get through.
    window: Duration,
}

impl Quotas {
    pub(super) fn new(config: &StaticConfig) -> Self {
        let number = |name: &str, default: u64| {
            config
                .text(name)
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(default)
        };
        let seconds = number("quota.window.size.seconds", 1);
        // Kafka averages over at least all windows but one.
        let burst = Duration::from_secs((number("quota.window.num", 11) - 1).max(1) * seconds);
        let mutation_burst = number("controller.quota.window.num", 11)
            * number("controller.quota.window.size.seconds", 1);
        // A refund is exact only if its charge was not capped.
        Self {
            bytes: Buckets::new(burst, THROTTLE_MAX),
            requests: Buckets::new(burst, burst),
            mutations: Buckets::new(Duration::from_secs(mutation_burst), Duration::MAX),
            connections: Buckets::new(burst, Duration::MAX),
            window: Duration::from_secs(seconds).min(THROTTLE_MAX),
        }
    }

    /// Charges a new connection. One that exceeds the quota is not counted, and must be closed after the returned time.
    pub(crate) fn throttle_connection(
        &mut self,
        image: &MetadataImage,
        address: IpAddr,
        now: Instant,
    ) -> Option<Duration> {
        let quota = Quota::of_address(image, address)?;
        let overdraft =
            Some(self.connections.charge(quota, 1.0, now)).filter(|it| !it.is_zero())?;
        self.connections.refund(quota, 1.0, now);
        Some(overdraft.min(self.window))
    }

    /// Returns whether the first Produce of a connection may be stored. It is stored at once or never: its client might give up
    /// during a wait, which a muted socket does not show, and the quota would go to requests that nobody awaits.
    fn admits_new_producer(&mut self, quota: Quota, bytes: usize, now: Instant) -> bool {
        if self.bytes.overdraft(quota, now) <= RECONNECT_AFTER {
            return true;
        }
        let half = quota.half();
        let has_credit = self.bytes.overdraft(half, now).is_zero();
        if has_credit {
            self.bytes.charge(half, bytes as f64, now);
        }
        has_credit
    }

    /// Returns how many bytes a Fetch may read. One second's worth keeps throttle times short. A deep overdraft allows none,
    /// so that reconnecting does not evade the quota.
    pub(super) fn fetch_allowance(&self, quota: Quota, now: Instant) -> usize {
        if self.bytes.overdraft(quota, now) > self.bytes.burst().min(THROTTLE_MAX / 2) {
            return 0;
        }
        quota.per_second() as usize
    }
}

impl Frontend {
    /// Charges a request's bytes, mutes its connection if needed, and returns the throttle time in milliseconds.
    pub(super) fn throttle(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        quota: Quota,
        bytes: usize,
    ) -> i32 {
        let overdraft = self
            .quotas
            .bytes
            .charge(quota, bytes as f64, services.now.instant);
        delay(self, services, call, overdraft)
    }
}

/// Mutes a request's connection, and returns the longest throttle time of that request so far.
fn delay(frontend: &mut Frontend, services: &mut Services<'_>, call: Call, time: Duration) -> i32 {
    let millis = i32::try_from(time.as_millis()).expect("at most THROTTLE_MAX");
    if millis > 0 {
        (frontend.connections).mute(
            call.token.connection,
            services.now.instant + time,
            services.outputs,
        );
    }
    frontend
        .connections
        .amendments(call.token)
        .map_or(millis, |it| {
            it.throttle_ms = it.throttle_ms.max(millis);
            it.throttle_ms
        })
}

/// Returns whether a client id is that of a broker that looks up offsets or writes dead letters. With ClusterAction it is exempt,
/// because its connection serves all clients.
fn has_broker_id(context: &RequestContext) -> bool {
    CoordinatorClientId::matches(context.client_id.as_bytes())
}

/// Returns false if the request is dropped. One with acks=0 never is: its client would not retry.
pub(super) fn throttle_produce(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    bytes: usize,
    acks: i16,
) -> bool {
    let Some(quota) = Quota::of(services.cluster.image(), context, QuotaKey::PRODUCE) else {
        return true;
    };
    let authorizer = frontend.authorizer.as_ref();
    let subject = || authorizer.and_then(|it| it.subject(&context.principal, call.client, true));
    if has_broker_id(context)
        && may_replicate(
            services,
            &RequestContext {
                subject: subject().map(Arc::new),
                ..context.clone()
            },
        )
    {
        return true;
    }
    let now = services.now.instant;
    if frontend.connections.is_first_produce(call.token.connection)
        && acks != 0
        && !frontend.quotas.admits_new_producer(quota, bytes, now)
    {
        let until = now.plus_millis(RETRY_AFTER_MS);
        (frontend.connections).drop_produce(call.token, until, services.outputs);
        return false;
    }
    frontend.throttle(services, call, quota, bytes);
    true
}

pub(super) fn end_throttles(frontend: &mut Frontend, services: &mut Services<'_>) {
    let now = services.now.instant;
    while let Some(unmuted) = frontend.connections.unmute(now, services.outputs) {
        match unmuted {
            Unmuted::Runnable(connection) => frontend.make_runnable(connection),
            Unmuted::MustClose(connection) => {
                services
                    .outputs
                    .push_back(Output::Event(Event::ConnectionRefused {
                        connection,
                        reason: "its first Produce found producer_byte_rate over 30 s overdrawn"
                            .to_owned(),
                    }));
                frontend.disconnect(connection, services.outputs);
            }
        }
    }
}
