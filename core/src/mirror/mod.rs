//! Cluster linking: copies topics from another cluster with a consumer's rights, every batch at its offset.
//!
//! | part | runs on | job |
//! | --- | --- | --- |
//! | [`feed`], [`fetcher`] | each partition's leader | checks the source, and appends its batches |
//! | [`survey`], [`offsets`], [`syncer`] | the active broker with the lowest id | topics, configs, group offsets, promotion |
//!
//! All durable state is in the metadata log. Brokers propose changes, and act on them only once they are committed.
//!
//! The driver completes TLS and SASL before it reports a connection, so no secret reaches the core or a recording.

mod batches;
mod feed;
mod fetcher;
mod link;
mod notes;
mod offsets;
mod requests;
mod status;
mod survey;
mod syncer;

use std::collections::{BTreeMap, VecDeque};

use rand::Rng;

use self::link::RunningLink;
use crate::{
    client::{Address, source::SourceClient},
    config::MemoryBudget,
    controller::{decide::mirrors::Proposal, image::MetadataImage, records::LinkV1},
    coordinator::{BrokerCall, CoordinatorKind, Matcher},
    ids::{ConnectionId, NodeId, Uuid},
    protocol::{
        RequestBody, ResponseBody,
        linking::{LinkSpec, Preview},
    },
    replica_manager::{Completed, Env, ReplicaManager},
    replication::{RateLimit, SlotId, Throttle},
    time::Instant,
};

/// The group coordinator calls no broker, so the calls of links go by its name.
pub(crate) const CALLER: CoordinatorKind = CoordinatorKind::Group;
const PREVIEWS_MAX: usize = 4;
/// A preview ends this long after its client last asked for it.
const PREVIEW_MS: u64 = 3_000;

/// The links on this broker.
#[derive(Debug)]
pub(crate) struct Mirrors {
    links: Vec<RunningLink>,
    shared: Shared,
    /// The metadata has changed since the last run.
    is_outdated: bool,
    /// A replica that waits for its predecessor's deletion is added without a metadata change.
    replicas_added: usize,
    conditions_at: Instant,
}

/// The settings and resources that all links use.
#[derive(Debug)]
struct Shared {
    sync_interval_ms: u64,
    /// For the Fetch responses of one link.
    memory_bytes: usize,
    limit: Option<RateLimit>,
    throttle: Throttle,
    clients: u64,
    last_id: u64,
    reads: BTreeMap<u64, SlotId>,
    calls: VecDeque<BrokerCall>,
}

/// What a link borrows for one step.
struct Host<'step, 'broker> {
    replicas: &'step mut ReplicaManager,
    env: &'step mut Env<'broker>,
    shared: &'step mut Shared,
}

impl Mirrors {
    pub(crate) const fn new() -> Self {
        let shared = Shared {
            sync_interval_ms: 0,
            memory_bytes: 0,
            limit: None,
            throttle: Throttle::NEW,
            clients: 0,
            last_id: 0,
            reads: BTreeMap::new(),
            calls: VecDeque::new(),
        };
        Self {
            links: Vec::new(),
            shared,
            is_outdated: false,
            replicas_added: 0,
            conditions_at: Instant::ORIGIN,
        }
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.is_outdated || !self.links.is_empty()
    }

    pub(crate) fn on_metadata(&mut self, image: &MetadataImage) {
        self.is_outdated = !self.links.is_empty() || image.links.all().next().is_some();
    }

    /// Returns whether there was work. A broker that does not serve runs no link.
    pub(crate) fn run(
        &mut self,
        replicas: &mut ReplicaManager,
        env: &mut Env<'_>,
        is_serving: bool,
    ) -> bool {
        let host = &mut Host {
            replicas,
            env,
            shared: &mut self.shared,
        };
        let (image, now) = (host.image(), host.now());
        let has_ended = |link: &mut RunningLink| {
            !is_serving
                || link.trial.as_ref().map_or_else(
                    || image.links.get(link.record.id).is_none(),
                    |it| it.expires <= now,
                )
        };
        self.links
            .extract_if(.., has_ended)
            .for_each(|mut it| it.disconnect(host));
        let added = host.replicas.partitions().added_count();
        self.is_outdated |= std::mem::replace(&mut self.replicas_added, added) != added;
        if is_serving && std::mem::take(&mut self.is_outdated) {
            host.shared.configure(host.env);
            self.conditions_at = now;
            for record in image.links.all() {
                let at = self
                    .links
                    .iter()
                    .position(|it| it.record.id == record.id)
                    .unwrap_or_else(|| {
                        self.links.push(RunningLink::new(record.clone(), None));
                        self.links.len() - 1
                    });
                self.links[at].reconcile(host, record);
            }
        }
        self.links
            .iter_mut()
            .fold(false, |busy, link| link.run(host) | busy)
    }

    /// Returns the proposals of one link. The links take turns.
    pub(crate) fn take_proposals(&mut self, now: Instant) -> Option<Vec<Proposal>> {
        let proposals = self
            .links
            .iter_mut()
            .map(|it| it.take_proposals(now))
            .find(|it| !it.is_empty())?;
        self.links.rotate_left(1);
        Some(proposals)
    }

    /// Starts a preview, or takes its result.
    pub(crate) fn preview(&mut self, now: Instant, name: &str, spec: LinkSpec) -> Option<Preview> {
        let (record, expires) = (
            LinkV1::new(Uuid::ZERO, name, spec),
            now.plus_millis(PREVIEW_MS),
        );
        if let Some(trial) = self
            .links
            .iter_mut()
            .find(|it| it.record == record)
            .and_then(|it| it.trial.as_mut())
        {
            trial.expires = if trial.result.is_some() { now } else { expires };
            return trial.result.clone();
        }
        if self.links.iter().filter(|it| it.trial.is_some()).count() < PREVIEWS_MAX {
            self.links.push(RunningLink::new(record, Some(expires)));
            self.is_outdated = true;
        }
        None
    }

    pub(crate) fn client_of(&mut self, connection: ConnectionId) -> Option<&mut SourceClient> {
        self.links
            .iter_mut()
            .find_map(|it| it.client_of(connection))
    }

    pub(crate) fn link_of(&self, connection: ConnectionId) -> Option<&LinkV1> {
        Some(&self.links.iter().find(|it| it.owns(connection))?.record)
    }

    pub(crate) fn on_partition_change(&mut self, slot: SlotId) {
        for link in &mut self.links {
            link.is_fetch_due |= link.fetch_client.is_some()
                && link
                    .fetcher
                    .feeds
                    .get(&slot)
                    .is_some_and(feed::Feed::is_waiting);
        }
    }

    pub(crate) fn on_completed(&mut self, now: Instant, completed: &Completed) {
        if let Completed::Read(id, result) = completed
            && let Some(slot) = self.shared.reads.remove(&id.0)
        {
            for link in &mut self.links {
                if let Some(feed) = link.fetcher.feeds.get_mut(&slot) {
                    feed.on_read(now, *id, result.as_ref().ok());
                    link.is_fetch_due = true;
                }
            }
        }
    }

    pub(crate) fn has_calls(&self) -> bool {
        !self.shared.calls.is_empty()
    }

    pub(crate) fn poll_call(&mut self) -> Option<BrokerCall> {
        self.shared.calls.pop_front()
    }

    pub(crate) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        for link in &mut self.links {
            link.syncer
                .iter_mut()
                .for_each(|it| it.on_response(call, response));
            link.is_sync_due = true;
        }
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        self.links.iter_mut().for_each(|it| it.on_timeout(now));
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.links.iter().filter_map(|it| it.deadline).min()
    }
}

impl Shared {
    fn configure(&mut self, env: &Env<'_>) {
        let layers = env.cluster().layers();
        let number = |name| {
            layers
                .broker_number(name)
                .expect("the setting has a default")
        };
        self.sync_interval_ms = number("seedlog.link.sync.interval.ms").unsigned_abs();
        let bytes_per_second = number("seedlog.link.fetch.max.bytes.per.second");
        self.limit = (bytes_per_second < i64::MAX).then_some(RateLimit {
            bytes_per_second,
            is_balancer: false,
        });
        self.memory_bytes = MemoryBudget::of(layers.fixed()).reads()
            / env.cluster().image().links.all().count().max(1);
    }

    const fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Sends a request to a broker of this cluster, and returns the number of its response.
    fn call(&mut self, node: NodeId, version: i16, request: RequestBody) -> u64 {
        let number = self.next_id();
        self.calls.push_back(BrokerCall {
            id: (CALLER, number),
            node,
            version,
            request,
        });
        number
    }

    /// Returns how many bytes a fetch may ask for, or when to try again.
    fn credit(&mut self, now: Instant) -> Result<usize, Instant> {
        self.limit.map_or(Ok(usize::MAX), |it| {
            // The overdraft keeps a throttled link from fetching one batch at a time.
            let least = usize::try_from(it.bytes_per_second / 10).unwrap_or(usize::MAX);
            Ok(least.max(self.throttle.credit(now, it)? as usize))
        })
    }

    fn charge(&mut self, now: Instant, bytes: usize) {
        if let Some(limit) = self.limit {
            self.throttle.charge(now, limit, bytes);
        }
    }
}

impl<'broker> Host<'_, 'broker> {
    fn image(&self) -> &'broker MetadataImage {
        self.env.cluster().image()
    }

    const fn now(&self) -> Instant {
        self.env.io.now.instant
    }

    const fn wall_ms(&self) -> i64 {
        self.env.io.now.wall.as_millis()
    }

    fn random(&mut self) -> usize {
        self.env.rng.next_u32() as usize
    }
}

/// Checks the syntax of a link's settings.
pub(crate) fn check_spec(spec: &LinkSpec) -> Result<(), String> {
    let servers = Address::parse_list(&spec.source).map_err(|error| error.to_string())?;
    if servers.is_empty() && !spec.source.is_empty() {
        return Err("the source has no address".to_owned());
    }
    [&spec.topics, &spec.groups]
        .iter()
        .try_for_each(|it| retain_matches(it, &mut Vec::new(), String::as_str))
}

fn retain_matches<T>(regex: &str, items: &mut Vec<T>, name: fn(&T) -> &str) -> Result<(), String> {
    let Ok(matcher) = Matcher::for_any_text(regex) else {
        items.clear();
        return Err(format!(
            "{regex:?} is not a regular expression in RE2 syntax"
        ));
    };
    matcher
        .retain(items, name)
        .map_err(|_| format!("{regex:?} takes too long to match"))
}
