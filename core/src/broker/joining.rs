//! The second half of startup: replays the metadata log, registers the broker and starts its partitions.

use rand_chacha::rand_core::Rng;

use super::{Broker, RAFT, Stage, outbound::Caller};
use crate::{
    cluster::{Cluster, ClusterConfig, ClusterEvent, Tracked},
    controller::image::Change,
    event::Event,
    frontend::Frontend,
    logdir::files::MetaProperties,
    peer::Lane,
    planted::Planted,
    protocol::ApiKey,
    storage::Completion,
};

impl Broker {
    /// Opens the metadata log. `is_new` means that the identity is not on disk yet. `cluster_data` names an entry of the log
    /// directory that shows it has been part of a cluster.
    pub(super) fn join(
        &mut self,
        meta: &MetaProperties,
        is_new: bool,
        cluster_data: Option<String>,
    ) {
        let logs = self.replicas.logs();
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        let config = ClusterConfig {
            broker: &self.config,
            fixed: &self.fixed,
            meta,
            is_new,
            cluster_data,
            bootstrap_denial: self.bootstrap_denial.clone(),
            incarnation: self.identity.incarnation,
            seed,
            recovery_point: logs.metadata_recovery_point(),
            clean_epoch: logs.clean_epoch().unwrap_or(-1),
            owner: RAFT,
        };
        let mut cluster = Tracked::new(Cluster::new(&config));
        cluster.reports_load = self.frontend.volume.is_some();
        cluster.agreement.clock.observe(self.now);
        cluster.start(self.now, &mut self.storage);
        self.cluster = Some(cluster);
        self.stage = Stage::Joining;
    }

    pub(super) fn on_raft_completion(&mut self, completion: Completion) {
        if let Some(cluster) = &mut self.cluster {
            cluster.on_completion(self.now, &mut self.storage, completion);
        }
    }

    pub(super) fn on_raft_timeout(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            cluster.on_timeout(self.now, &mut self.storage);
        }
    }

    /// Applies committed metadata, and sends the responses that waited for it.
    pub(super) fn settle_cluster(&mut self) -> bool {
        let mut busy = false;
        while let Some(event) = self
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.poll(self.now, &mut self.storage))
        {
            busy = true;
            match event {
                // Before the broker is registered there are no partitions to keep up to date.
                ClusterEvent::Changed(change) if self.serves_partitions() => self.apply(&change),
                ClusterEvent::Changed(_) => {}
                ClusterEvent::Bootstrapping => self.write_first_identity(),
                ClusterEvent::Reloaded => self.reload(),
                ClusterEvent::Credential(user) => {
                    (self.frontend.authenticator.stored).on_credential_changed(&user);
                }
                ClusterEvent::RemoteLog(id, index) => self.on_remote_logs_committed(id, index),
                ClusterEvent::Mirror(id, index) => self.on_mirrors_committed(id, index),
                ClusterEvent::Bootstrapped(cluster_id) => {
                    self.replicas
                        .logs()
                        .write_cluster_id(&mut self.storage, cluster_id);
                }
                ClusterEvent::Registered => self.on_registered(),
                ClusterEvent::Unfenced => self.on_unfenced(),
                ClusterEvent::HandOver(requests) => {
                    let (replicas, mut env) = self.replicas();
                    replicas.hand_over(&mut env, requests);
                }
                ClusterEvent::MayStop => self.on_may_stop(),
                ClusterEvent::CallReplica(node, (id, kind), call) => {
                    let caller = Caller::Replica(id, kind);
                    let way = (node, Lane::Quorum);
                    self.call_controller(way, caller, call);
                }
                ClusterEvent::CallController(node, id, call) => {
                    self.call_controller((node, lane(call.api_key)), Caller::Controller(id), call);
                }
                ClusterEvent::IsrChange(number, response) => {
                    let (replicas, mut env) = self.replicas();
                    replicas.on_alter_partition(&mut env, number, response);
                }
                ClusterEvent::Reply(to, reply) => {
                    self.with_frontend(|frontend: &mut Frontend, services| {
                        frontend.on_reply(services, to, reply);
                    });
                }
                ClusterEvent::ProducerIds(block) => {
                    self.with_frontend(|frontend, services| {
                        frontend.on_producer_ids(services, block);
                    });
                }
                ClusterEvent::ReplicasReported(ok) => {
                    self.replicas.on_reported(self.now.instant, ok)
                }
                ClusterEvent::Closed => self.on_metadata_closed(),
                ClusterEvent::Emit(event) => self.emit(event),
                ClusterEvent::Fatal(message) => {
                    self.on_metadata_failure(message);
                    return false;
                }
            }
        }
        if busy {
            self.with_frontend(Frontend::end_outdated_throttles);
        }
        busy
    }

    /// The registration is committed and replayed, so this start can no longer be rejected.
    fn on_registered(&mut self) {
        if !matches!(self.stage, Stage::Joining) {
            return;
        }
        if !self.config.planted.has(Planted::STALE_CLEAN_SHUTDOWN)
            && let Some(removal) = self.replicas.logs().remove_marker(&mut self.storage)
        {
            self.stage = Stage::Unmarking {
                removal,
                is_unfenced: false,
            };
        } else {
            self.start_partitions(false);
        }
    }

    /// Starts all assigned partitions. Every later assignment belongs to this incarnation.
    pub(super) fn start_partitions(&mut self, is_unfenced: bool) {
        self.stage = Stage::Registered;
        self.refresh_settings();
        self.address_brokers();
        let (replicas, mut env) = self.replicas();
        replicas.start(&mut env);
        self.notify_metadata(None);
        if is_unfenced {
            self.on_unfenced();
        }
    }

    fn on_unfenced(&mut self) {
        if let Stage::Unmarking { is_unfenced, .. } = &mut self.stage {
            *is_unfenced = true;
        }
        if matches!(self.stage, Stage::Registered)
            || matches!(self.stage, Stage::Joining) && !self.config.is_broker()
        {
            self.stage = Stage::Running;
            self.start_reporting();
            self.emit(Event::Ready);
            self.back_up_identity();
        }
    }

    /// A snapshot replaced all metadata.
    fn reload(&mut self) {
        self.frontend.authenticator.stored.on_snapshot();
        if !self.serves_partitions() {
            return;
        }

        self.refresh_settings();
        self.address_brokers();
        let (replicas, mut env) = self.replicas();
        replicas.reload(&mut env);
        self.back_up_identity();
        self.notify_metadata(None);
    }

    fn apply(&mut self, change: &Change) {
        if let Change::Config(resource) = change {
            self.apply_config(resource);
        }
        if let Change::FeatureLevel(_) = change {
            self.back_up_identity();
        }
        if let Change::Broker(node) = change {
            self.address_broker(*node);
        }
        let (replicas, mut env) = self.replicas();
        replicas.apply(&mut env, change);
        self.notify_metadata(Some(change));
    }
}

/// Requests that may wait at the controller must not hold up heartbeats.
fn lane(api_key: i16) -> Lane {
    let slow = [
        ApiKey::Envelope,
        ApiKey::AddRaftVoter,
        ApiKey::UpdateRaftVoter,
    ];
    if slow.iter().any(|api| api.key() == api_key) {
        Lane::Clients
    } else {
        Lane::Controller
    }
}
