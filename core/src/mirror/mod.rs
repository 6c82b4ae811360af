//! Cluster linking: copies topics from another cluster with a consumer's rights, every batch at its offset.
//!
//! | part | runs on | job |
//! | --- | --- | --- |
//! | [`feed`], [`fetcher`] | each partition's leader | checks the source, and appends its batches |
//! | [`survey`], [`syncer`] | the active broker with the lowest id | topics, configs, ACLs, group offsets, promotion |
//!
//! The promise to users is that no group skips a record after a failover, and none skips or repeats one after a promotion. Three
//! rules keep the first half:
//!
//! 1. A survey reads the group offsets before the ends of the partitions, so the ends cover all that the groups had written.
//! 2. Those offsets are stored only once every mirror has reached those ends, without a gap that arose meanwhile.
//! 3. A mirror deletes what its source has deleted only once offsets from after that deletion are stored.
//!
//! All durable state is in the metadata log. Brokers propose changes, and act on them only once they are committed.
//!
//! The driver completes TLS and SASL before it reports a connection, so no secret reaches the core or a recording.

mod batches;
mod conditions;
mod feed;
mod fetcher;
mod host;
mod link;
#[cfg(test)]
mod model;
mod notes;
mod offsets_poll;
mod patterns;
mod requests;
mod status;
mod survey;
mod syncer;

pub(crate) use self::patterns::check_spec;
use self::{
    host::{Host, Shared},
    link::RunningLink,
};
use crate::{
    client::source::SourceClient,
    controller::{
        image::MetadataImage,
        records::{LinkExclusionsV1, LinkV1},
    },
    coordinator::BrokerCall,
    ids::{ConnectionId, Uuid},
    planted::PlantedSet,
    protocol::{
        ResponseBody,
        private::linking::{LinkSpec, Preview, Proposal},
    },
    replica_manager::{Completed, Env, ReplicaManager},
    replication::SlotId,
    time::Instant,
};

const PREVIEWS_MAX: usize = 4;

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

impl Mirrors {
    pub(crate) const fn new() -> Self {
        Self {
            links: Vec::new(),
            shared: Shared::new(),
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
        let has_ended = |link: &mut RunningLink| !is_serving || link.has_ended(now, image);
        for mut link in self.links.extract_if(.., has_ended) {
            link.disconnect(host);
        }
        let added = host.replicas.partitions().added_count();
        self.is_outdated |= std::mem::replace(&mut self.replicas_added, added) != added;
        if is_serving && std::mem::take(&mut self.is_outdated) {
            host.shared.configure(host.env);
            self.conditions_at = now;
            for record in image.links.all() {
                let mut links = self.links.iter();
                let known = links.position(|link| link.record().id == record.id);
                let position = known.unwrap_or_else(|| {
                    self.links.push(RunningLink::new(record.clone()));
                    self.links.len() - 1
                });
                self.links[position].reconcile(host, record);
            }
        }
        self.links
            .iter_mut()
            .fold(false, |busy, link| link.run(host) | busy)
    }

    /// Returns the proposals of one link. The links take turns.
    pub(crate) fn take_proposals(
        &mut self,
        now: Instant,
        planted: PlantedSet,
    ) -> Option<Vec<Proposal>> {
        let proposals = self
            .links
            .iter_mut()
            .map(|link| link.take_proposals(now, planted))
            .find(|proposals| !proposals.is_empty())?;
        self.links.rotate_left(1);
        Some(proposals)
    }

    /// Starts a preview, or takes its result.
    pub(crate) fn preview(&mut self, now: Instant, name: &str, spec: LinkSpec) -> Option<Preview> {
        let exclusions = LinkExclusionsV1::default().with(&spec);
        let record = LinkV1::new(Uuid::ZERO, name, spec);
        let mut links = self.links.iter_mut();
        if let Some(link) = links.find(|link| link.is_preview_of(&record, &exclusions)) {
            return link.poll_preview(now);
        }
        if self.links.iter().filter(|link| link.is_preview()).count() < PREVIEWS_MAX {
            self.links
                .push(RunningLink::preview(now, record, exclusions));
            self.is_outdated = true;
        }
        None
    }

    pub(crate) fn client_of(&mut self, connection: ConnectionId) -> Option<&mut SourceClient> {
        self.links
            .iter_mut()
            .find_map(|link| link.client_of(connection))
    }

    pub(crate) fn link_of(&self, connection: ConnectionId) -> Option<&LinkV1> {
        let mut links = self.links.iter();
        links
            .find(|link| link.owns(connection))
            .map(RunningLink::record)
    }

    pub(crate) fn on_partition_change(&mut self, slot: SlotId) {
        for link in &mut self.links {
            link.on_partition_change(slot);
        }
    }

    pub(crate) fn on_completed(&mut self, now: Instant, completed: &Completed) {
        if let Completed::Read(id, result) = completed
            && let Some(slot) = self.shared.finish_read(*id)
        {
            for link in &mut self.links {
                link.on_read(now, slot, *id, result.as_ref().ok());
            }
        }
    }

    pub(crate) fn has_calls(&self) -> bool {
        self.shared.has_calls()
    }

    pub(crate) fn poll_call(&mut self) -> Option<BrokerCall> {
        self.shared.poll_call()
    }

    pub(crate) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        for link in &mut self.links {
            link.on_response(call, response);
        }
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        for link in &mut self.links {
            link.on_timeout(now);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.links.iter().filter_map(RunningLink::deadline).min()
    }
}
