//! What the links of a broker share, and what they borrow from it.

use std::collections::{BTreeMap, VecDeque};

use rand::Rng;

use crate::{
    config::{MemoryBudget, broker_keys},
    controller::image::MetadataImage,
    coordinator::{BrokerCall, BrokerCaller},
    ids::NodeId,
    log::ReadId,
    planted::Planted,
    protocol::RequestBody,
    replica_manager::{Env, ReplicaManager},
    replication::{ByteRateLimiter, RateLimit, SlotId},
    time::Instant,
};

/// The settings and resources that all links use.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) sync_interval_ms: u64,
    /// Older group offsets fail the status.
    pub(super) offsets_age_ms_max: u64,
    /// For the Fetch responses of one link.
    pub(super) memory_bytes: usize,
    limit: Option<RateLimit>,
    throttle: ByteRateLimiter,
    /// The number of source clients so far, which keeps their connection ids apart.
    clients: u64,
    last_id: u64,
    /// The local reads in flight.
    reads: BTreeMap<u64, SlotId>,
    calls: VecDeque<BrokerCall>,
}

/// What a link borrows for one step.
pub(super) struct Host<'step, 'broker> {
    pub(super) replicas: &'step mut ReplicaManager,
    pub(super) env: &'step mut Env<'broker>,
    pub(super) shared: &'step mut Shared,
}

impl Shared {
    pub(super) const fn new() -> Self {
        Self {
            sync_interval_ms: 0,
            offsets_age_ms_max: 0,
            memory_bytes: 0,
            limit: None,
            throttle: ByteRateLimiter::NEW,
            clients: 0,
            last_id: 0,
            reads: BTreeMap::new(),
            calls: VecDeque::new(),
        }
    }

    pub(super) fn configure(&mut self, env: &Env<'_>) {
        let layers = env.cluster().layers();
        let number = |setting| layers.get(setting).expect("the setting has a default");
        self.sync_interval_ms = number(broker_keys::SEEDLOG_LINK_SYNC_INTERVAL_MS).unsigned_abs();
        // Healthy offsets are up to one interval old, so a lower limit would fail the status all the time.
        self.offsets_age_ms_max = number(broker_keys::SEEDLOG_LINK_OFFSETS_MAX_AGE_MS)
            .unsigned_abs()
            .max(self.sync_interval_ms.saturating_mul(3));
        let bytes_per_second = number(broker_keys::SEEDLOG_LINK_FETCH_MAX_BYTES_PER_SECOND);
        self.limit = (bytes_per_second < i64::MAX).then_some(RateLimit {
            bytes_per_second,
            is_balancer: false,
        });
        self.memory_bytes = MemoryBudget::of(layers.fixed()).reads()
            / env.cluster().image().links.all().count().max(1);
    }

    pub(super) const fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) const fn next_client(&mut self) -> u64 {
        self.clients += 1;
        self.clients
    }

    pub(super) fn start_read(&mut self, id: ReadId, slot: SlotId) {
        let earlier = self.reads.insert(id.0, slot);
        assert!(earlier.is_none(), "each read has an id of its own");
    }

    pub(super) fn finish_read(&mut self, id: ReadId) -> Option<SlotId> {
        self.reads.remove(&id.0)
    }

    /// Sends a request to a broker of this cluster, and returns the number of its response. Exactly one comes, or word of its loss.
    pub(super) fn call(&mut self, node: NodeId, version: i16, request: RequestBody) -> u64 {
        let number = self.next_id();
        self.calls.push_back(BrokerCall {
            id: (BrokerCaller::Links, number),
            node,
            version,
            request,
        });
        number
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    pub(super) fn poll_call(&mut self) -> Option<BrokerCall> {
        self.calls.pop_front()
    }

    /// Returns how many bytes a fetch may ask for, or when to try again.
    pub(super) fn credit(&mut self, now: Instant) -> Result<usize, Instant> {
        let Some(limit) = self.limit else {
            return Ok(usize::MAX);
        };
        // The overdraft keeps a throttled link from fetching one batch at a time.
        let least = usize::try_from(limit.bytes_per_second / 10).unwrap_or(usize::MAX);
        Ok(least.max(self.throttle.credit(now, limit)? as usize))
    }

    pub(super) fn charge(&mut self, now: Instant, bytes: usize) {
        if let Some(limit) = self.limit {
            self.throttle.charge(now, limit, bytes);
        }
    }
}

impl<'broker> Host<'_, 'broker> {
    pub(super) fn image(&self) -> &'broker MetadataImage {
        self.env.cluster().image()
    }

    pub(super) fn node_id(&self) -> NodeId {
        self.env.cluster().node_id()
    }

    pub(super) const fn now(&self) -> Instant {
        self.env.io.now.instant
    }

    pub(super) const fn wall_ms(&self) -> i64 {
        self.env.io.now.wall.as_millis()
    }

    pub(super) fn has_planted(&self, bug: Planted) -> bool {
        self.env.io.planted.has(bug)
    }

    pub(super) fn random(&mut self) -> usize {
        self.env.rng.next_u32() as usize
    }
}
