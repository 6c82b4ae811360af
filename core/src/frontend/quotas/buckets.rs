//! Finds the quota of a client, and keeps one token bucket per entity.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    hash::{Hash, Hasher},
    net::IpAddr,
    time::Duration,
};

use siphasher::sip::SipHasher13;

use crate::{
    controller::image::{MetadataImage, QuotaKey},
    request::RequestContext,
    time::Instant,
};

/// Clients choose their ids, and under a default quota each id has a bucket.
const BUCKETS_MAX: usize = 100_000;
/// Keeps the arithmetic in range under a tiny rate.
const COST_MAX: Duration = Duration::from_secs(365 * 86_400);

/// The quota that applies to a request or a connection.
#[derive(Clone, Copy, Debug)]
pub(in crate::frontend) struct Quota {
    /// A hash of the entity and the rate, so a changed quota starts with a full bucket.
    bucket: u64,
    per_second: f64,
    pub(in crate::frontend) key: &'static str,
    /// See [`RequestContext::has_waited`].
    pub(super) has_waited: bool,
}

impl Quota {
    pub(in crate::frontend) fn of(
        image: &MetadataImage,
        context: &RequestContext,
        key: &'static str,
    ) -> Option<Self> {
        if image.quotas().is_empty() {
            return None;
        }
        let client_id = String::from_utf8_lossy(context.client_id.as_bytes());
        let (user, client_id) = (Some(context.principal.name.as_str()), Some(&*client_id));
        // Kafka's precedence: named before default before omitted, and the user before the client id.
        let quota = [user, Some(""), None].into_iter().find_map(|user_rule| {
            [client_id, Some(""), None]
                .into_iter()
                .find_map(|client_rule| {
                    let rule = QuotaKey {
                        user: user_rule.map(Cow::Borrowed),
                        client_id: client_rule.map(Cow::Borrowed),
                        ip: None,
                        key: key.into(),
                    };
                    Self::by_rule(
                        image,
                        &rule,
                        key,
                        (user_rule.and(user), client_rule.and(client_id)),
                    )
                })
        })?;
        Some(Self {
            has_waited: context.has_waited,
            ..quota
        })
    }

    /// Returns whether it is still the client's quota.
    pub(in crate::frontend) fn applies(
        self,
        image: &MetadataImage,
        client: &RequestContext,
    ) -> bool {
        Self::of(image, client, self.key).is_some_and(|it| it.bucket == self.bucket)
    }

    pub(super) fn of_address(image: &MetadataImage, address: IpAddr) -> Option<Self> {
        if image.quotas().is_empty() {
            return None;
        }
        let name = address.to_canonical().to_string();
        [&name, ""].into_iter().find_map(|ip| {
            let rule = QuotaKey {
                ip: Some(ip.into()),
                key: QuotaKey::CONNECTIONS.into(),
                ..QuotaKey::default()
            };
            Self::by_rule(image, &rule, QuotaKey::CONNECTIONS, &name)
        })
    }

    fn by_rule(
        image: &MetadataImage,
        rule: &QuotaKey<'_>,
        key: &'static str,
        entity: impl Hash,
    ) -> Option<Self> {
        let stored = *image.quotas().get(rule)?;
        let mut hasher = SipHasher13::new();
        (entity, &rule.key, stored).hash(&mut hasher);
        Some(Self {
            bucket: hasher.finish(),
            per_second: rule.rate(stored),
            key,
            has_waited: false,
        })
    }

    pub(super) const fn per_second(self) -> f64 {
        self.per_second
    }

    fn cost(self, amount: f64) -> Duration {
        Duration::from_nanos((amount * 1e9 / self.per_second) as u64).min(COST_MAX)
    }
}

#[derive(Debug)]
pub(super) struct Buckets {
    /// When each bucket is full again. A missing bucket is full.
    full_at: BTreeMap<u64, Instant>,
    prune_at_len: usize,
    /// A bucket holds the quota of this much time.
    burst: Duration,
    overdraft_max: Duration,
}

impl Buckets {
    pub(super) fn new(burst: Duration, overdraft_max: Duration) -> Self {
        Self {
            full_at: BTreeMap::new(),
            prune_at_len: 0,
            burst: burst.min(COST_MAX),
            overdraft_max: overdraft_max.min(2 * COST_MAX),
        }
    }

    pub(super) const fn burst(&self) -> Duration {
        self.burst
    }

    /// Takes an amount from a bucket and returns the overdraft.
    pub(super) fn charge(&mut self, quota: Quota, amount: f64, now: Instant) -> Duration {
        if self.full_at.len() >= self.prune_at_len {
            self.full_at.retain(|_, full_at| *full_at > now);
            while self.full_at.len() > BUCKETS_MAX / 2 {
                self.full_at.pop_last();
            }
            self.prune_at_len = (2 * self.full_at.len()).max(64);
        }
        let full_at = self.full_at.entry(quota.bucket).or_insert(now);
        let used = (full_at.since(now) + quota.cost(amount)).min(self.burst + self.overdraft_max);
        *full_at = now + used;
        used.saturating_sub(self.burst)
    }

    pub(super) fn refund(&mut self, quota: Quota, amount: f64, now: Instant) {
        if let Some(full_at) = self.full_at.get_mut(&quota.bucket) {
            *full_at = now + full_at.since(now).saturating_sub(quota.cost(amount));
        }
    }

    /// Returns the time until a bucket is no longer overdrawn.
    pub(super) fn overdraft(&self, quota: Quota, now: Instant) -> Duration {
        let full_at = self.full_at.get(&quota.bucket);
        full_at.map_or(Duration::ZERO, |it| {
            it.since(now).saturating_sub(self.burst)
        })
    }
}
