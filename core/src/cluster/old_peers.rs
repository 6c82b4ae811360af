//! Keeps this node from working with one that is older than the previous release. Such a cluster is upgraded with a full stop.
//!
//! | this node | the old node | result |
//! | --- | --- | --- |
//! | follows | is the first leader that it meets | this node exits |
//! | leads | fetches the metadata log, or registers | the request is rejected, and a condition names the node |
//! | leads | is still registered, and sends a heartbeat | it is fenced |
//!
//! A leader never exits, or one forgotten node could stop a whole cluster. From [`PEER_LEVEL_MIN`] on none of this is needed: an old
//! node exits when it reads the level.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Cluster, ClusterEvent, ControllerRequestId, Source, voter_probe::VoterProbe};
use crate::{
    controller::{
        features::{PEER_LEVEL_MIN, PREVIOUS_RELEASE, supported_levels},
        records::METADATA_VERSION,
    },
    ids::NodeId,
    peer::CallError,
    protocol::health::{Condition, ConditionKind},
    raft::{PeerRequest, wire::PeerCall},
    time::Instant,
};

/// The quorum's fetches wake a follower, so the next probe needs no deadline.
const PROBE_BACKOFF_MS: u64 = 100;
/// A rejected node that has not fetched for this long has stopped.
const REJECTED_MS: u64 = 10_000;
/// Any node id may fetch the metadata log.
const REJECTED_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct OldPeers {
    /// Whether this node has followed a leader of a supported release.
    has_joined: bool,
    probe: Option<VoterProbe>,
    next_probe: Instant,
    /// The time of each old node's last fetch.
    rejected: BTreeMap<NodeId, Instant>,
}

impl OldPeers {
    /// Takes the outcome of a call; returns false if the call is not the probe.
    pub(super) fn on_response(
        &mut self,
        id: ControllerRequestId,
        outcome: &Result<Bytes, CallError>,
    ) -> bool {
        self.probe
            .as_mut()
            .is_some_and(|probe| probe.on_response(id, outcome))
    }
}

impl Cluster {
    /// Asks the leader which levels it supports, or acts on its response; returns whether it did either.
    pub(super) fn check_leaders_release(&mut self, now: Instant) -> bool {
        if self.old_peers.has_joined {
            return false;
        }
        if let Some(probe) = self.old_peers.probe.take_if(|probe| probe.is_complete()) {
            self.old_peers.next_probe = now.plus_millis(PROBE_BACKOFF_MS);
            self.on_leader_probed(probe);
            return true;
        }

        // A stored registration cannot tell: after a full stop, it is still that of the old release.
        let level = self.image().feature_level(METADATA_VERSION);
        self.old_peers.has_joined = level >= PEER_LEVEL_MIN;
        let is_due = self.old_peers.probe.is_none() && self.old_peers.next_probe <= now;
        let Some(leader) = self.raft.leader_id().filter(|id| *id != self.node_id) else {
            return false;
        };
        if !is_due || !(1..PEER_LEVEL_MIN).contains(&level) {
            return false;
        }

        let id = self.controller_requests.next_id();
        let probe = self.old_peers.probe.insert(VoterProbe::default());
        let call = probe.request(id, leader, self.quorum_timeout_ms);
        self.events
            .push_back(ClusterEvent::CallController(leader, id, call));
        true
    }

    fn on_leader_probed(&mut self, probe: VoterProbe) {
        let Some((leader, Some(features))) = probe.into_features().pop_first() else {
            return;
        };
        if *supported_levels(&features, METADATA_VERSION).end() >= PEER_LEVEL_MIN {
            self.old_peers.has_joined = true;
        } else {
            self.events.push_back(ClusterEvent::Fatal(too_old(leader)));
        }
    }

    /// Returns whether a request is an old node's fetch from this leader, which the caller must reject.
    pub(crate) fn rejects_old_peer(
        &mut self,
        now: Instant,
        request: &PeerRequest,
        call: PeerCall,
    ) -> bool {
        let PeerRequest::Fetch(fetch) = request else {
            return false;
        };
        if self.raft.leader_id() != Some(self.node_id)
            || self.image().feature_level(METADATA_VERSION) >= PEER_LEVEL_MIN
        {
            return false;
        }

        // Release 0.1.0 reports nothing, and neither does a tool that reads the log.
        let id = fetch.replica.id;
        let is_member =
            || self.image().broker(id).is_some() || self.raft.voters().iter().any(|it| it.id == id);
        let is_old = call
            .report
            .release
            .map_or_else(is_member, |it| it.level_max < PEER_LEVEL_MIN);

        let rejected = &mut self.old_peers.rejected;
        if !is_old {
            rejected.remove(&id);
        } else if rejected.len() < REJECTED_MAX || rejected.contains_key(&id) {
            rejected.insert(id, now);
        }
        self.report_old_peers(now);
        is_old
    }

    pub(super) fn report_old_peers(&mut self, now: Instant) {
        let rejected = &mut self.old_peers.rejected;
        rejected.retain(|_, at| now < at.plus_millis(REJECTED_MS));
        let condition = |id: &NodeId| Condition::new(ConditionKind::ReleaseTooOld, too_old(*id));
        self.conditions
            .set(Source::OldPeers, rejected.keys().map(condition).collect());
    }
}

fn too_old(node: NodeId) -> String {
    format!(
        "node {node} runs a release before {PREVIOUS_RELEASE}, which cannot run beside this one; upgrade the cluster to \
         {PREVIOUS_RELEASE} first, or stop every node and start them all with this release"
    )
}
