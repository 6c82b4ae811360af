//! Routes calls to the broker's components, and messages between them.

use std::time::Duration;

use super::{Broker, Call, Effect, LOG_DIR, RAFT, Stage, mirroring};
use crate::{
    client::ClientInput,
    event::Event,
    frontend::{Frontend, RequestFrame, VolumeSize},
    ids::ConnectionId,
    protocol::{ErrorCode, Listener},
    replica_manager::{Origin, PartitionChange, ReplicaEvent},
    storage::{Completion, Owner, RangeError, StorageFault},
};

impl Broker {
    pub(super) fn route(&mut self, call: Call) {
        let now = self.now.instant;
        match call {
            Call::Connected {
                connection,
                listener,
                peer,
            } => self.frontend.on_connected(connection, listener, peer.ip()),
            Call::PeerCertificate { connection, name } => {
                self.frontend.on_peer_certificate(connection, &name);
            }
            Call::Dialled { connection } => self.route_dialled(connection),
            Call::DialFailed { connection, reason } => self.on_link_failed(connection, &reason),
            Call::Frame { connection, bytes } => self.route_frame(connection, bytes.into()),
            Call::CheckedFrame { connection, frame } => self.route_frame(connection, frame.into()),
            Call::EndOfStream { connection } => self.route_end_of_stream(connection),
            Call::Closed { connection } => self.route_closed(connection),
            Call::Sent { connection } => self.frontend.on_sent(connection, now, &mut self.outputs),

            Call::Storage(completion) => self.route_completion(completion),
            Call::StorageMany(completions) => self.route_completions(completions),
            Call::RangeUnreadable { connection, error } => {
                self.on_range_unreadable(connection, error)
            }
            Call::FsyncProgress { oldest_seq } => self.disk.on_fsync_progress(oldest_seq),
            Call::Volume {
                total_bytes,
                usable_bytes,
            } => {
                self.frontend.volume = Some(VolumeSize {
                    total_bytes,
                    usable_bytes,
                });
                self.load_survey.is_due = true;
            }
            Call::Store { id, result } => {
                let (replicas, env) = self.replicas();
                replicas.on_store_result(&env, id, &result);
            }

            Call::TokenKeys {
                fetched_at,
                listener,
                verifier,
                ..
            } => {
                if let Some(keys) = verifier {
                    self.frontend.set_token_keys(listener, keys, fetched_at);
                }
            }
            Call::Schemas { id, command } => self.submit_schema_command(id, *command),
            Call::RequestsWaited { seconds } => {
                let waited = Duration::from_secs(seconds);
                self.request_waits.on_rejected(now, waited);
            }
            Call::LogLevels(levels) => self.frontend.loggers.start(levels),
            Call::Certificates(certificates) => self.forecasts.certificates = certificates,
            Call::Timeout => self.on_timeout(),
            Call::Stop => self.stop(),
        }
    }

    fn route_dialled(&mut self, connection: ConnectionId) {
        let now = self.now.instant;
        if mirroring::is_source(connection) {
            self.route_to_link(connection, ClientInput::Connected { connection });
        } else if self.liveness.detector.owns(connection) {
            self.liveness.detector.on_dialled(now, connection);
        } else {
            self.outbound.on_dialled(now, connection);
        }
    }

    #[inline]
    fn route_frame(&mut self, connection: ConnectionId, frame: RequestFrame) {
        let now = self.now.instant;
        if mirroring::is_source(connection) {
            let bytes = frame.bytes;
            self.route_to_link(connection, ClientInput::Frame { connection, bytes });
        } else if connection.is_dialled() {
            self.outbound.on_frame(now, connection, &frame.bytes);
        } else if self.is_withdrawn && self.frontend.kind(connection) == Listener::Broker {
            // The client then tries another broker, instead of waiting for this one's disk.
            self.disconnect(connection);
        } else {
            self.frontend
                .on_frame(connection, frame, now, &mut self.outputs);
        }
    }

    fn route_end_of_stream(&mut self, connection: ConnectionId) {
        if self.is_serving() {
            self.frontend
                .on_end_of_stream(connection, &mut self.outputs);
        } else {
            // Its requests may not start for a long time, and clients that give up would use up the descriptors.
            self.outputs.push_back(Effect::Close { connection });
            self.route_closed(connection);
        }
    }

    fn route_closed(&mut self, connection: ConnectionId) {
        let now = self.now.instant;
        if mirroring::is_source(connection) {
            self.route_to_link(connection, ClientInput::Disconnected { connection });
        } else if self.liveness.detector.owns(connection) {
            self.liveness.detector.on_closed(now, connection);
        } else if connection.is_dialled() {
            self.outbound.on_closed(now, connection);
        } else {
            self.coordinators.on_closed(connection);
            self.frontend.on_closed(connection, &mut self.outputs);
        }
    }

    fn route_completions(&mut self, completions: Vec<Completion>) {
        for completion in completions {
            if matches!(self.stage, Stage::Failed) {
                return;
            }
            self.route_completion(completion);
        }
    }

    fn route_completion(&mut self, completion: Completion) {
        self.disk.on_completed(completion.id);
        match completion.id.owner {
            Owner::NOBODY => {}
            RAFT => self.on_raft_completion(completion),
            LOG_DIR => self.on_log_dir_completion(completion),
            _ => self.on_replica_completion(completion),
        }
    }

    /// The driver's word takes no log offline: the range may have been truncated or deleted meanwhile.
    fn on_range_unreadable(&mut self, connection: ConnectionId, error: RangeError) {
        self.frontend.on_response_failed(connection);
        if let Some(fault) = error.fault {
            let file = error.file;
            self.emit(Event::RangeUnreadable { file, fault });
        }
        let (replicas, mut env) = self.replicas();
        replicas.recheck(&mut env, error);
    }

    pub(super) fn on_replica_completion(&mut self, completion: Completion) {
        let (replicas, mut env) = self.replicas();
        replicas.on_completion(&mut env, completion);
        while let Some(event) = self.replicas.logs().poll_event() {
            self.route_replica_event(event);
        }
    }

    /// After a failed fsync or a device error it is unknown which bytes are durable.
    fn on_log_dir_failure(&mut self, path: crate::storage::FilePath, fault: StorageFault) {
        let message = format!(
            "the log directory failed ({path}: {fault}); writes since the last fsync may be lost, but none of them was \
             acknowledged on topics with flush.messages=1; check the disk and restart"
        );
        self.emit(Event::LogDirFailed { path, fault });
        self.fail(message);
    }

    fn on_timeout(&mut self) {
        self.watch_disk();
        let (replicas, mut env) = self.replicas();
        replicas.on_timeout(&mut env);
        self.with_frontend(|frontend, services| frontend.on_timeout(services));
        self.coordinators.on_timeout(self.now.instant);
        self.outbound.on_timeout(self.now.instant);
        self.report_state_limits();
        self.report_full_budgets();
        self.report_forecasts();
        self.survey_load();
        self.report_stuck_partitions();
        self.on_raft_timeout();
        let (replicas, mut env) = self.replicas();
        replicas.run_housekeeping(&mut env);
    }

    /// Routes the results and changes of partitions.
    #[inline]
    pub(super) fn settle_partitions(&mut self) -> bool {
        self.replicas.partitions().has_outcomes() && self.route_outcomes()
    }

    #[inline(never)]
    fn route_outcomes(&mut self) -> bool {
        let mut busy = false;
        while self.replicas.partitions().has_outcomes() && !matches!(self.stage, Stage::Failed) {
            let (replicas, mut env) = self.replicas();
            let Some(event) = replicas.poll_event(&mut env) else {
                break;
            };
            busy = true;
            self.route_replica_event(event);
        }
        busy
    }

    pub(super) fn settle_replica_actions(&mut self) -> bool {
        let (replicas, mut env) = self.replicas();
        let mut busy = replicas.truncate_logs(&mut env);
        while let Some(event) = self.replicas.poll_action(&mut busy) {
            self.route_replica_event(event);
        }
        busy
    }

    pub(super) fn settle_repairs(&mut self) -> bool {
        if let Some(cluster) = &self.cluster {
            self.replicas.on_quorum_epoch(cluster.raft().epoch());
        }
        if !self.replicas.has_repair_work()
            || !matches!(self.stage, Stage::Registered | Stage::Running)
        {
            return false;
        }
        let (replicas, mut env) = self.replicas();
        if let Some(request) = replicas.repair(&mut env)
            && let Some(cluster) = &mut self.cluster
        {
            cluster.report_replicas(self.now, request);
        }
        true
    }

    fn route_replica_event(&mut self, event: ReplicaEvent) {
        match event {
            ReplicaEvent::Completed(Origin::Client, completed) => {
                self.with_frontend(|frontend, services| frontend.on_completed(services, completed));
            }
            ReplicaEvent::Completed(Origin::Mirror, it) => {
                self.outbound.mirrors.on_completed(self.now.instant, &it)
            }
            ReplicaEvent::Completed(origin, completed) => {
                self.coordinators.on_completed(origin, completed)
            }
            ReplicaEvent::Partition(slot, change) => {
                self.outbound.mirrors.on_partition_change(slot);
                self.coordinators.on_partition_change(&self.replicas, slot);
                self.with_frontend(|frontend, services| {
                    frontend.on_partition_change(services, slot, change);
                });
                if matches!(change, PartitionChange::Opened) {
                    self.on_opened_late(slot);
                }
            }
            ReplicaEvent::SizesKnown => drop(self.with_frontend(Frontend::on_sizes_known)),
            ReplicaEvent::LogClosed(slot) => self.on_log_closed(slot),
            ReplicaEvent::IdentityWritten => self.on_identified(),
            ReplicaEvent::LogDirFailed(path, fault) => self.on_log_dir_failure(path, fault),
            ReplicaEvent::MarkedClean => self.on_marked_clean(),
        }
    }

    /// Passes incoming Raft requests to the local replica, and its responses back.
    pub(super) fn settle_peers(&mut self) -> bool {
        let Some(cluster) = self.cluster.as_deref_mut() else {
            return false;
        };
        let mut busy = false;
        while let Some((ticket, request, call)) = self.frontend.poll_peer_request() {
            busy = true;
            cluster.on_node_report(self.now.instant, &request, call);
            if cluster.rejects_old_peer(self.now.instant, &request, call) {
                let reply = call.rejection(ErrorCode::UnsupportedVersion);
                self.frontend
                    .on_peer_reply(&mut self.outputs, ticket, &reply, &[], None);
                continue;
            }
            cluster.on_peer_request(self.now, &mut self.storage, ticket, request);
        }
        while let Some((ticket, reply)) = cluster.poll_peer_reply() {
            busy = true;
            let endpoints = reply
                .leader
                .map(|id| cluster.leader_endpoints(id))
                .unwrap_or_default();
            let time = cluster.agreement.clock.majority_time(self.now.instant);
            self.frontend
                .on_peer_reply(&mut self.outputs, ticket, &reply, &endpoints, time);
        }
        busy
    }

    /// Runs queued requests: quorum requests once the metadata log is loading, client requests once the broker is serving.
    pub(super) fn run_requests(&mut self) -> bool {
        let may_run = [
            (Listener::Controller, self.cluster.is_some()),
            (Listener::Broker, self.is_serving()),
        ];
        let mut busy = false;
        for (kind, may_run) in may_run {
            if may_run && self.frontend.is_runnable(kind) {
                self.with_frontend(|frontend, services| frontend.run(services, kind));
                busy = true;
            }
        }
        busy
    }
}
