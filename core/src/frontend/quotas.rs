//! Enforces produce and fetch quotas with one token bucket per entity.
//!
//! A request over the quota still succeeds. Its response carries the throttle time, and the connection is muted for that long
//! (KIP-219). A new connection would evade that, so while a quota is deeply overdrawn, new producers share half of it.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    hash::{Hash, Hasher},
    time::Duration,
};

use siphasher::sip::SipHasher13;

use super::{Call, Frontend, RequestContext, Services, connection::Unmuted};
use crate::{
    boundary::Output,
    config::StaticConfig,
    controller::image::{MetadataImage, QuotaKey},
    event::Event,
    time::Instant,
};

/// Clients choose their ids, and under a default quota each id has a bucket.
const BUCKETS_MAX: usize = 100_000;
/// Lets a client recover from a quota that was set far too low.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The default `request.timeout.ms`: clients that ignore a longer throttle time reconnect before it is over.
const RECONNECT_AFTER: Duration = Duration::from_secs(30);
/// How long a new connection whose Produce was dropped stays open.
const RETRY_AFTER_MS: u64 = 5_000;

/// The quota that applies to a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota {
    /// A hash of the entity and the rate, so a changed quota starts with a full bucket.
    bucket: u64,
    bytes_per_second: u64,
}

impl Quota {
    pub(super) fn of(image: &MetadataImage, context: &RequestContext, key: &str) -> Option<Self> {
        if image.quotas().is_empty() {
            return None;
        }
        let client_id = String::from_utf8_lossy(context.client_id.as_bytes());
        let (user, client_id) = (Some(context.principal.name.as_str()), Some(&*client_id));
        // Kafka's precedence: named before default before omitted, and the user before the client id.
        for user_rule in [user, Some(""), None] {
            for client_rule in [client_id, Some(""), None] {
                let rule = QuotaKey {
                    user: user_rule.map(Cow::Borrowed),
                    client_id: client_rule.map(Cow::Borrowed),
                    key: key.into(),
                };
                if let Some(&rate) = image.quotas().get(&rule) {
                    let mut hasher = SipHasher13::new();
                    (user_rule.and(user), client_rule.and(client_id), key, rate).hash(&mut hasher);
                    return Some(Self {
                        bucket: hasher.finish(),
                        bytes_per_second: rate.max(1),
                    });
                }
            }
        }
        None
    }
}

#[derive(Debug, Default)]
pub(super) struct Buckets {
    /// When each bucket is full again. A missing bucket is full.
    full_at: BTreeMap<u64, Instant>,
    prune_at_len: usize,
    /// A bucket holds the bytes of this much time.
    burst: Duration,
}

impl Buckets {
    pub(super) fn new(config: &StaticConfig) -> Self {
        let number = |name: &str, default: u64| {
            config
                .text(name)
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(default)
        };
        // Kafka averages over at least all windows but one.
        let windows = (number("quota.window.num", 11) - 1).max(1);
        let seconds = (windows * number("quota.window.size.seconds", 1)).min(u32::MAX.into());
        Self {
            burst: Duration::from_secs(seconds),
            ..Self::default()
        }
    }

    /// Takes `bytes` from a bucket and returns the throttle time.
    fn charge(&mut self, quota: Quota, bytes: usize, now: Instant) -> Duration {
        if self.full_at.len() >= self.prune_at_len {
            self.full_at.retain(|_, full_at| *full_at > now);
            while self.full_at.len() > BUCKETS_MAX / 2 {
                self.full_at.pop_last();
            }
            self.prune_at_len = (2 * self.full_at.len()).max(64);
        }
        let cost = Duration::from_nanos(
            (bytes as u64).saturating_mul(1_000_000_000) / quota.bytes_per_second,
        );
        let full_at = self.full_at.entry(quota.bucket).or_insert(now);
        let used = (full_at.since(now) + cost).min(self.burst + THROTTLE_MAX);
        *full_at = now + used;
        used.saturating_sub(self.burst)
    }

    /// Returns whether the first Produce of a connection may be stored. It is stored at once or never: its client might give up
    /// during a wait, which a muted socket does not show, and the quota would go to requests that nobody awaits.
    fn admits_new_producer(&mut self, quota: Quota, bytes: usize, now: Instant) -> bool {
        if self.charge(quota, 0, now) <= RECONNECT_AFTER {
            return true;
        }
        let half = Quota {
            bucket: !quota.bucket,
            bytes_per_second: quota.bytes_per_second.div_ceil(2),
        };
        let has_credit = self.charge(half, 0, now).is_zero();
        if has_credit {
            self.charge(half, bytes, now);
        }
        has_credit
    }

    /// Returns how many bytes a Fetch may read. One second's worth keeps throttle times short. A deep overdraft allows none,
    /// so that reconnecting does not evade the quota.
    pub(super) fn fetch_allowance(&mut self, quota: Quota, now: Instant) -> usize {
        if self.charge(quota, 0, now) > self.burst.min(THROTTLE_MAX / 2) {
            return 0;
        }
        usize::try_from(quota.bytes_per_second).unwrap_or(usize::MAX)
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
        let now = services.now.instant;
        let delay = self.buckets.charge(quota, bytes, now);
        let millis = i32::try_from(delay.as_millis()).expect("at most THROTTLE_MAX");
        if millis > 0 {
            (self.connections).mute(call.token.connection, now + delay, services.outputs);
        }
        millis
    }

    /// Returns false if the request is dropped. One with acks=0 never is: its client would not retry.
    pub(super) fn throttle_produce(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
        (bytes, acks): (usize, i16),
    ) -> bool {
        let Some(quota) = Quota::of(services.cluster.image(), context, QuotaKey::PRODUCE) else {
            return true;
        };
        let now = services.now.instant;
        if self.connections.is_first_produce(call.token.connection)
            && acks != 0
            && !self.buckets.admits_new_producer(quota, bytes, now)
        {
            let until = now.plus_millis(RETRY_AFTER_MS);
            (self.connections).drop_produce(call.token, until, services.outputs);
            return false;
        }
        let throttle_ms = self.throttle(services, call, quota, bytes);
        if let Some(amendments) = self.connections.amendments(call.token) {
            amendments.throttle_ms = throttle_ms;
        }
        true
    }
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
