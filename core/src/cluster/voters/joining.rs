//! Keeps this controller's own entry in the voter set current, and reports changes of the set.

use super::plan::KRAFT_VERSION;
use crate::{
    boundary::{BrokerConfig, Listener},
    cluster::{Cluster, ClusterEvent, Purpose},
    config::broker_keys,
    controller::{AnyRequest, Capability, VoterRequest},
    event::Event,
    protocol::{
        health::{Condition, ConditionKind},
        messages::{add_raft_voter_request as add, update_raft_voter_request as update},
    },
    raft::{ReplicaKey, VoterSet},
    time::Instant,
};

/// The minimum time between two requests. The quorum's fetches wake this node, so it needs no deadline.
const BACKOFF_MS: u64 = 250;
/// How long a controller may be an observer, or its configuration out of date, before a warning.
const WARN_AFTER_MS: u64 = 10_000;

/// When a controller that is not a voter adds itself.
#[derive(Clone, Copy, Debug)]
enum AutoJoin {
    Always,
    /// While a new cluster waits for the controllers that its files list.
    WhileForming,
    Never,
}

impl AutoJoin {
    fn of(config: &BrokerConfig) -> Self {
        let setting = broker_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name();
        // A list may have another name for this host, which only a lookup could tell. The port rules out other local nodes.
        let is_listed = |own: &Listener| {
            let port = format!(":{}", own.advertised_port);
            own.is_controller() && config.bootstrap_servers().any(|it| it.ends_with(&port))
        };
        match config.properties.get(setting) {
            Some(text) if text.trim().eq_ignore_ascii_case("true") => Self::Always,
            None if config.listeners.iter().any(is_listed) => Self::WhileForming,
            Some(_) | None => Self::Never,
        }
    }
}

#[derive(Debug)]
pub(in crate::cluster) struct Joining {
    is_controller: bool,
    /// With an empty disk this node would bootstrap a cluster without contacting any peer.
    pub(super) is_standalone: bool,
    auto_join: AutoJoin,
    /// The number of controllers that the settings name.
    listed: usize,
    next_request: Instant,
    reported: VoterSet,
    /// When to look for reasons to warn; set by each change of the voter set.
    review_at: Option<Instant>,
}

impl Joining {
    pub(in crate::cluster) fn new(config: &BrokerConfig) -> Self {
        Self {
            is_controller: config
                .listeners
                .iter()
                .any(|listener| listener.is_controller()),
            is_standalone: config.is_alone(),
            auto_join: AutoJoin::of(config),
            listed: config.listed_controllers(),
            next_request: Instant::ORIGIN,
            reported: VoterSet::default(),
            review_at: None,
        }
    }

    /// Reports that the quorum is less redundant than this node's settings make it look.
    pub(in crate::cluster) fn condition(&self) -> Option<Condition> {
        let (voters, listed) = (self.reported.len(), self.listed);
        (1..listed).contains(&voters).then(|| {
            let message = format!(
                "the voter set has {voters} of the {listed} controllers that a node's settings list; add the others with \
                 `seedlog voter add` or controller.quorum.auto.join.enable=true, or remove them from controller.quorum.voters \
                 and controller.quorum.bootstrap.servers"
            );
            Condition::new(ConditionKind::TooFewVoters, message)
        })
    }
}

impl Cluster {
    /// Emits a change of the voter set; returns whether there was one.
    pub(in crate::cluster) fn report_voters(&mut self, now: Instant) -> bool {
        if !self.raft.take_voters_changed() || *self.raft.voters() == self.joining.reported {
            return false;
        }
        self.joining.reported = self.raft.voters().clone();
        self.joining.review_at = Some(now.plus_millis(WARN_AFTER_MS));
        let voters = self
            .raft
            .voters()
            .iter()
            .map(|voter| (voter.id, voter.key().directory))
            .collect();
        self.events
            .push_back(ClusterEvent::Emit(Event::VotersChanged { voters }));
        true
    }

    /// Requests a change if the voter set has another directory or address for this node, or lacks it.
    pub(in crate::cluster) fn maintain_own_voter(&mut self, now: Instant) {
        // A combined node registers first, which fails while another process has its id.
        let is_unregistered = self.registration.as_ref().is_some_and(|own| !own.is_read());
        if now < self.joining.next_request || is_unregistered || !self.raft.is_current() {
            return;
        }
        self.joining.next_request = now.plus_millis(BACKOFF_MS);
        if self.joining.review_at.take_if(|at| *at <= now).is_some() {
            self.review_membership();
        }
        if self.joining.is_controller
            && self.image().supports(Capability::VoterChanges)
            && !self
                .controller_requests
                .has(|purpose| matches!(purpose, Purpose::OwnVoter))
            && let Some(request) = self.own_voter_request()
        {
            self.controller_requests.add(
                now,
                AnyRequest::Voters(request),
                Purpose::OwnVoter,
                self.quorum_timeout_ms.saturating_mul(3),
            );
        }
    }

    const fn local_key(&self) -> ReplicaKey {
        ReplicaKey {
            id: self.node_id,
            directory: self.directory,
        }
    }

    fn own_voter_request(&self) -> Option<VoterRequest> {
        let (entry, endpoints) = (
            self.raft.voters().get(self.node_id),
            self.raft.local_endpoints(),
        );
        if entry.is_some_and(|entry| entry.is(self.local_key()) && entry.endpoints == endpoints) {
            return None;
        }
        let cluster_id = Some(self.cluster_id.clone()?.into());
        if entry.is_some() || self.is_on_roster(self.node_id) {
            let listeners = endpoints.iter().map(|at| {
                update::Listener::default()
                    .with_name(at.name.clone().into())
                    .with_host(at.host.clone().into())
                    .with_port(at.port)
            });
            return Some(VoterRequest::Update(update::UpdateRaftVoterRequestData {
                cluster_id,
                current_leader_epoch: self.raft.epoch().0,
                voter_id: self.node_id.0,
                voter_directory_id: self.directory.into(),
                listeners: listeners.collect(),
                k_raft_version_feature: update::KRaftVersionFeature::default()
                    .with_max_supported_version(KRAFT_VERSION),
                ..Default::default()
            }));
        }
        let listeners = endpoints.iter().map(|at| {
            add::Listener::default()
                .with_name(at.name.clone().into())
                .with_host(at.host.clone().into())
                .with_port(at.port)
        });
        let joins = match self.joining.auto_join {
            AutoJoin::Always => true,
            AutoJoin::WhileForming => self.image().awaited_voters().is_some(),
            AutoJoin::Never => false,
        };
        joins.then(|| {
            VoterRequest::Add(add::AddRaftVoterRequestData {
                cluster_id,
                voter_id: self.node_id.0,
                voter_directory_id: self.directory.into(),
                listeners: listeners.collect(),
                ack_when_committed: false,
                ..Default::default()
            })
        })
    }

    fn review_membership(&mut self) {
        let voters = self.raft.voters().clone();
        if self.joining.is_controller && !voters.contains(self.local_key()) {
            let remedy = match self.image().require(Capability::VoterChanges) {
                Err(message) => message,
                Ok(()) if self.own_voter_request().is_some() => {
                    "the leader has not accepted it; check that node.id is unique, that the leader can reach this node's controller \
                     listener, and that the leader's configuration names more controllers than itself".to_owned()
                }
                Ok(()) => "add it with `seedlog voter add`, or set controller.quorum.auto.join.enable=true".to_owned(),
            };
            self.warn(format!(
                "this controller is an observer, not a voter: {remedy}"
            ));
        }
        if self.joining.is_standalone && voters.len() > 1 {
            self.warn(
                "this controller is configured without peers and would bootstrap a second cluster if it lost its disk: list all \
                 controllers in controller.quorum.bootstrap.servers".to_owned(),
            );
        }
        let roster = self.image().voters().iter().map(|entry| entry.node_id);
        let absent: Vec<_> = roster.filter(|id| voters.get(*id).is_none()).collect();
        for id in absent {
            self.warn(format!(
                "controller {id} is out of the voter set until it returns; if it is gone for good, remove it with \
                 `seedlog voter remove` and any directory id"
            ));
        }
        for voter in voters.iter() {
            if let Some((dialled, advertised)) = self
                .addresses
                .of(voter)
                .zip(self.addresses.select(&voter.endpoints))
                && dialled != advertised
            {
                self.warn(format!(
                    "controller.quorum.voters has {dialled} for voter {}, but the voter set has {advertised}; this node dials {dialled}",
                    voter.id
                ));
            }
        }
    }
}
