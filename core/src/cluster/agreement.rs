//! Feeds the node's [`Agreement`](crate::deletion::Agreement) from the metadata, the quorum's fetches and heartbeats.

use super::{Cluster, ClusterEvent, Tracked};
use crate::{
    controller::image::{Change, ConfigResource, ResourceKind},
    deletion::without_jump,
    ids::NodeId,
    planted::Planted,
    protocol::{
        messages::{BrokerHeartbeatRequestData, BrokerHeartbeatResponseData},
        private::{BrokerHealth, BrokerReport, Carrier, LeaderTime, RelayedDefaults},
    },
    raft::{PeerRequest, wire::PeerCall},
    time::{Instant, Now, Timestamp},
};

/// Replaces a wall clock that the majority contradicts. It makes no work for the cluster.
///
/// Until there is a cluster, the time runs on from `before`, so that its clock still sees a jump during the start.
pub(crate) fn corrected(cluster: Option<&mut Tracked<Cluster>>, before: Now, now: Now) -> Now {
    match cluster {
        Some(cluster) if !cluster.planted.has(Planted::OWN_CLOCK_DELETES) => {
            cluster.untracked().agreement.clock.observe(now)
        }
        Some(_) => now,
        None => without_jump(before, now),
    }
}

impl Cluster {
    /// Returns the time by which state expires. `has_own_limit` says whether its limit is independent of the brokers' defaults.
    pub(crate) fn expiry_time(&self, now: Now, has_own_limit: impl FnOnce() -> bool) -> Timestamp {
        if self.planted.has(Planted::OWN_CLOCK_DELETES) {
            return now.wall;
        }
        if self.agreement.awaits_defaults(now.instant) && !has_own_limit() {
            return Timestamp::NONE;
        }
        if self.planted.has(Planted::VOTERS_REPLACE_CLOCK) {
            return self.agreement.clock.reached_time(now.instant);
        }
        self.agreement.clock.expiry_time(now.instant)
    }

    pub(crate) fn on_node_report(&mut self, now: Instant, request: &PeerRequest, call: PeerCall) {
        if let PeerRequest::Fetch(fetch) = request
            && (fetch.cluster_id.is_none() || fetch.cluster_id == self.cluster_id)
        {
            let id = fetch.replica.id;
            let is_voter = || self.raft.voters().iter().any(|voter| voter.id == id);
            if let Some(clock) = call.report.clock
                && (!self.planted.has(Planted::VOTERS_REPLACE_CLOCK) || is_voter())
            {
                self.agreement.clock.on_follower(now, id, clock);
            }
            self.controller.on_release(id, call.report.release);
        }
    }

    /// Takes the time in a successful Fetch response.
    pub(super) fn on_leader_time(&mut self, now: Instant, from: NodeId, time: Option<LeaderTime>) {
        if let Some(LeaderTime(Some(time))) = time
            && self.raft.leader_id() == Some(from)
        {
            self.agreement.clock.on_leader(now, time);
        }
    }

    /// Updates the members and logs the conditions. Timeouts and changes of leadership call this often enough.
    pub(super) fn review_agreement(&mut self, now: Instant) {
        let members = self.controller.leading_epoch().map(|_| {
            let voters = self.raft.voters().iter().map(|voter| voter.id);
            let brokers = self.image().brokers().keys().copied();
            let counts_brokers = !self.planted.has(Planted::VOTERS_REPLACE_CLOCK);
            voters.chain(brokers.filter(|_| counts_brokers)).collect()
        });
        self.agreement.clock.set_members(now, members);
        // The history that a node replays at startup is not logged.
        if self.has_caught_up {
            let shared = self.shared_conditions();
            let events = self.conditions.take_events(shared);
            (self.events).extend(events.into_iter().map(ClusterEvent::Emit));
        }
    }

    pub(super) fn add_broker_report(&mut self, request: &mut BrokerHeartbeatRequestData) {
        let report = BrokerReport {
            defaults: self.with_facts(self.agreement.defaults.own().clone()),
            conditions: self.conditions.local().collect(),
        };
        let mut health: BrokerHealth = request.payload().unwrap_or_default();
        health.report = Some(report);
        request.set_payload(&health);
        if let Some(load) = self.load_report.take() {
            request.set_payload(&load);
        }
    }

    pub(super) fn take_relayed_defaults(&mut self, response: &BrokerHeartbeatResponseData) {
        if let Some(RelayedDefaults(defaults)) = response.payload()
            && self
                .agreement
                .defaults
                .on_relayed(defaults.into_iter().collect())
        {
            self.resolve_defaults();
        }
    }

    pub(super) fn update_defaults(&mut self, changes: &[Change]) {
        let affects_defaults = |change: &Change| match change {
            Change::Config(resource) => resource.kind != ResourceKind::Topic,
            change => matches!(change, Change::Broker(_)),
        };
        if changes.iter().any(affects_defaults) {
            self.resolve_defaults();
        }
    }

    /// Applies the broker configs. A change of the agreed defaults takes effect as that of a cluster-wide default does.
    pub(super) fn resolve_defaults(&mut self) {
        let layers = (self.controller.committed()).layers(&self.fixed, self.node_id);
        self.agreement.clock.configure(&layers);
        let agreed = (self.agreement.defaults).resolve(self.controller.committed());
        if agreed != *self.fixed.agreed() && !self.planted.has(Planted::OWN_DEFAULT_DELETES) {
            self.fixed.set_agreed(agreed.clone());
            self.controller.set_agreed(agreed);
            let change = Change::Config(ConfigResource::all_brokers());
            self.events.push_back(ClusterEvent::Changed(change));
        }
        self.log_defaults = self.layers().log_defaults();
    }
}
