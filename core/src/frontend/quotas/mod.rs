//! Enforces client quotas.
//!
//! A request over a byte rate still succeeds. Its response carries the throttle time, and the connection is muted for that long
//! (KIP-219). The time covers the usage of all clients before it, so those that share a quota take turns. It ends early if the quota
//! changes.

mod buckets;
pub(super) mod mutations;
pub(super) mod requests;

use std::{collections::VecDeque, net::IpAddr, sync::Arc, time::Duration};

use self::buckets::Buckets;
pub(super) use self::{buckets::Quota, mutations::Mutations};
use super::{Call, Frontend, RequestContext, Services, fetch::may_replicate};
use crate::{
    config::{StaticConfig, broker_keys},
    controller::image::{MetadataImage, QuotaKey},
    effect::Effect,
    ids::ConnectionId,
    protocol::private::CoordinatorClientId,
    time::Instant,
};

/// Lets a client recover from a quota that was set far too low.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The usage of each kind of quota.
#[derive(Debug)]
pub(crate) struct Quotas {
    bytes: Buckets,
    requests: Buckets,
    mutations: Buckets,
    /// The longest delay of a connection or under `request_percentage`, so that heartbeats get through.
    window: Duration,
}

/// The recent connections of each address that has a `connection_creation_rate`.
#[derive(Debug, Default)]
pub struct ConnectionRates {
    /// `None` until the first such connection.
    buckets: Option<Buckets>,
}

impl Quotas {
    pub(super) fn new(config: &StaticConfig) -> Self {
        let number = |setting| {
            config
                .get::<i64>(setting)
                .expect("it has a default")
                .unsigned_abs()
        };
        let seconds = number(broker_keys::QUOTA_WINDOW_SIZE_SECONDS);
        // Kafka averages over at least all windows but one.
        let burst =
            Duration::from_secs((number(broker_keys::QUOTA_WINDOW_NUM) - 1).max(1) * seconds);
        let mutation_burst = number(broker_keys::CONTROLLER_QUOTA_WINDOW_NUM)
            * number(broker_keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS);
        // A refund is exact only if its charge was not capped.
        Self {
            bytes: Buckets::new(burst, THROTTLE_MAX),
            requests: Buckets::new(burst, burst),
            mutations: Buckets::new(Duration::from_secs(mutation_burst), Duration::MAX),
            window: Duration::from_secs(seconds).min(THROTTLE_MAX),
        }
    }

    /// Charges a new connection. One that exceeds the quota is not counted, and must be closed after the returned time.
    pub(crate) fn throttle_connection(
        &self,
        rates: &mut ConnectionRates,
        image: &MetadataImage,
        address: IpAddr,
        now: Instant,
    ) -> Option<Duration> {
        let quota = Quota::of_address(image, address)?;
        let new = || Buckets::new(self.bytes.burst(), Duration::MAX);
        let buckets = rates.buckets.get_or_insert_with(new);

        let overdraft = Some(buckets.charge(quota, 1.0, now)).filter(|it| !it.is_zero())?;
        buckets.refund(quota, 1.0, now);
        Some(overdraft.min(self.window))
    }

    /// Returns how many bytes a Fetch may read: one second's worth, and less the more clients wait, which keeps throttle times
    /// short. A deep overdraft allows none to a connection that has not waited, so that reconnecting does not evade the quota.
    pub(super) fn fetch_allowance(&self, quota: Quota, now: Instant) -> usize {
        let overdraft = self.bytes.overdraft(quota, now);
        if !quota.has_waited && overdraft > self.bytes.burst().min(THROTTLE_MAX / 2) {
            return 0;
        }
        (quota.per_second() / overdraft.as_secs_f64().max(1.0)).ceil() as usize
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
        delay(self, services, call, quota, overdraft)
    }
}

/// Mutes a request's connection, and returns the longest throttle time of that request so far.
fn delay(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    quota: Quota,
    time: Duration,
) -> i32 {
    let (connection, connections) = (call.token.connection, &mut frontend.connections);
    let mut millis = i32::try_from(time.as_millis()).expect("at most THROTTLE_MAX");
    // The quota may have changed while the request waited.
    if millis > 0 && connections.has_quota(connection, quota, services.cluster.image()) {
        let (now, until) = (services.now.instant, services.now.instant + time);
        // The throttle times of pipelined requests overlap.
        let from = connections
            .muted_until(connection)
            .map_or(now, |it| it.max(now));
        connections.mute(connection, quota, until, services.outputs);
        frontend.count_throttle(call, from, until);
    } else {
        millis = 0;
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

pub(super) fn throttle_produce(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    bytes: usize,
) {
    let Some(quota) = Quota::of(services.cluster.image(), context, QuotaKey::PRODUCE) else {
        return;
    };
    if !is_from_broker(frontend, services, call, context) {
        frontend.throttle(services, call, quota, bytes);
    }
}

/// Returns whether a request that is not authorized yet comes from a broker's coordinators.
pub(super) fn is_from_broker(
    frontend: &Frontend,
    services: &Services<'_>,
    call: Call,
    context: &RequestContext,
) -> bool {
    let authorizer = frontend.authorizer.as_ref();
    let subject = || authorizer.and_then(|it| it.subject(&context.principal, call.client, true));
    has_broker_id(context)
        && may_replicate(
            services,
            &RequestContext {
                subject: subject().map(Arc::new),
                ..context.clone()
            },
        )
}

impl Frontend {
    pub(super) fn end_throttles(&mut self, services: &mut Services<'_>) {
        let now = services.now.instant;
        while let Some(connection) = self.connections.next_due(now) {
            self.unmute(connection, services.outputs);
        }
    }

    /// Unmutes the connections whose quota has changed. To be called after a batch of metadata.
    pub(crate) fn end_outdated_throttles(&mut self, services: &mut Services<'_>) {
        for connection in self.connections.outdated_mutes(services.cluster.image()) {
            self.unmute(connection, services.outputs);
        }
    }

    fn unmute(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        self.connections.unmute(connection, outputs);
        self.make_runnable(connection);
    }
}
