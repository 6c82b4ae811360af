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

/// Returns the time by which state expires. `has_own_limit` says whether its limit is independent of the brokers' defaults.
pub(crate) fn expiry_time(
    cluster: &Cluster,
    now: Now,
    has_own_limit: impl FnOnce() -> bool,
) -> Timestamp {
    if cluster.planted.has(Planted::OWN_CLOCK_DELETES) {
        return now.wall;
    }
    if cluster.agreement.awaits_defaults(now.instant) && !has_own_limit() {
        return Timestamp::NONE;
    }
    if cluster.planted.has(Planted::VOTERS_REPLACE_CLOCK) {
        return cluster.agreement.clock.reached_time(now.instant);
    }
    cluster.agreement.clock.expiry_time(now.instant)
}

pub(crate) fn on_request(
    cluster: &mut Cluster,
    now: Instant,
    request: &PeerRequest,
    call: PeerCall,
) {
    if let PeerRequest::Fetch(fetch) = request
        && (fetch.cluster_id.is_none() || fetch.cluster_id == cluster.cluster_id)
    {
        let id = fetch.replica.id;
        let is_voter = || cluster.raft.voters().iter().any(|voter| voter.id == id);
        if !cluster.planted.has(Planted::VOTERS_REPLACE_CLOCK) || is_voter() {
            cluster
                .agreement
                .clock
                .on_follower(now, id, call.report.clock);
        }
        cluster.controller.on_release(id, call.report.release);
    }
}

/// Takes the time in a successful Fetch response.
pub(super) fn on_fetched(
    cluster: &mut Cluster,
    now: Instant,
    from: NodeId,
    time: Option<LeaderTime>,
) {
    match time {
        _ if cluster.raft.leader_id() != Some(from) => {}
        Some(LeaderTime(Some(time))) => cluster.agreement.clock.on_leader(now, time),
        Some(LeaderTime(None)) => {}
        None => cluster.agreement.clock.on_older_leader(),
    }
}

/// Updates the members and logs the conditions. Timeouts and changes of leadership call this often enough.
pub(super) fn review(cluster: &mut Cluster, now: Instant) {
    let members = cluster.controller.leading_epoch().map(|_| {
        let voters = cluster.raft.voters().iter().map(|voter| voter.id);
        let brokers = cluster.image().brokers().keys().copied();
        let counts_brokers = !cluster.planted.has(Planted::VOTERS_REPLACE_CLOCK);
        voters.chain(brokers.filter(|_| counts_brokers)).collect()
    });
    cluster.agreement.clock.set_members(now, members);
    // The history that a node replays at startup is not logged.
    if cluster.has_caught_up {
        let events = (cluster.conditions).take_events(cluster.agreement.conditions());
        (cluster.events).extend(events.into_iter().map(ClusterEvent::Emit));
    }
}

pub(super) fn report(cluster: &Cluster, request: &mut BrokerHeartbeatRequestData) {
    let report = BrokerReport {
        defaults: super::publishing::with_facts(cluster, cluster.agreement.defaults.own().clone()),
        conditions: cluster.conditions.local().collect(),
    };
    let mut health: BrokerHealth = request.payload().unwrap_or_default();
    health.report = Some(report);
    request.set_payload(&health);
}

pub(super) fn on_heartbeat(cluster: &mut Cluster, response: &BrokerHeartbeatResponseData) {
    if let Some(RelayedDefaults(defaults)) = response.payload()
        && cluster.agreement.defaults.on_relayed(defaults)
    {
        resolve_defaults(cluster);
    }
}

pub(super) fn on_changes(cluster: &mut Cluster, changes: &[Change]) {
    let affects_defaults = |change: &Change| match change {
        Change::Config(resource) => resource.kind != ResourceKind::Topic,
        change => matches!(change, Change::Broker(_)),
    };
    if changes.iter().any(affects_defaults) {
        resolve_defaults(cluster);
    }
}

/// Applies the broker configs. A change of the agreed defaults takes effect as that of a cluster-wide default does.
pub(super) fn resolve_defaults(cluster: &mut Cluster) {
    let layers = (cluster.controller.committed()).layers(&cluster.fixed, cluster.node_id);
    cluster.agreement.clock.configure(&layers);
    let agreed = (cluster.agreement.defaults).resolve(cluster.controller.committed());
    if agreed != *cluster.fixed.agreed() && !cluster.planted.has(Planted::OWN_DEFAULT_DELETES) {
        cluster.fixed.set_agreed(agreed.clone());
        cluster.controller.set_agreed(agreed);
        let change = Change::Config(ConfigResource::all_brokers());
        cluster.events.push_back(ClusterEvent::Changed(change));
    }
}
