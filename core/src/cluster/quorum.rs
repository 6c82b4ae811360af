//! Drives Raft: passes its requests and responses, and applies committed records.

use bytes::Bytes;

use super::{
    Cluster, ClusterEvent, Purpose, decode, encode, quorum_wire, raft_context,
    registration::RegistrationChange,
};
use crate::{
    controller::{features::Capability, image::Change, records::Record},
    event::Event,
    ids::{NodeId, Offset},
    peer::{self, CallError},
    planted::Planted,
    raft::{self, LinkLost, PeerReply, PeerRequest, PeerTicket, RaftEvent},
    storage::StorageQueue,
    time::Now,
};

pub(crate) use super::quorum_wire::RaftApi;

/// The size limit of a Raft response: a full fetch plus one oversized batch.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

impl Cluster {
    /// Handles a Raft request from another node; [`Self::poll_peer_reply`] returns the response.
    pub(crate) fn on_peer_request(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        ticket: PeerTicket,
        request: PeerRequest,
    ) {
        let mut context = raft_context(self.planted, now, storage);
        let announced = match &request {
            PeerRequest::BeginQuorumEpoch(begin)
                if begin.cluster_id == self.cluster_id || self.cluster_id.is_none() =>
            {
                self.addresses
                    .select(&begin.endpoints)
                    .map(|address| (begin.epoch, begin.leader, address))
            }
            _ => None,
        };
        self.raft.on_peer_request(&mut context, request, ticket);
        if let Some((epoch, leader, address)) = announced
            && (epoch, Some(leader)) == (self.raft.epoch(), self.raft.leader_id())
        {
            self.addresses.on_leader(leader, epoch, leader, address);
        }
    }

    /// Returns whether the image has been current at some time since the start.
    pub(crate) const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    pub(crate) fn poll_peer_reply(&mut self) -> Option<(PeerTicket, PeerReply)> {
        self.raft.poll_reply()
    }

    /// Handles the response to a Raft request, or its loss.
    pub(crate) fn on_peer_response(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        from: NodeId,
        (id, kind): (raft::CallId, RaftApi),
        outcome: Result<Bytes, CallError>,
    ) {
        let reply = outcome.map_err(|_| LinkLost).and_then(|body| {
            // A malformed response is treated as lost.
            let (reply, address, time) = quorum_wire::decode(kind, body).map_err(|_| LinkLost)?;
            if kind == RaftApi::Fetch && !reply.error.is_error() {
                self.on_leader_time(now.instant, from, time);
            }
            if let (Some(epoch), Some(leader), Some(address)) = (reply.epoch, reply.leader, address)
            {
                self.addresses.on_leader(from, epoch, leader, address);
            }
            Ok(reply)
        });
        let mut context = raft_context(self.planted, now, storage);
        self.raft.on_peer_reply(&mut context, from, id, reply);
    }

    /// Returns the next outgoing Raft request.
    pub(super) fn poll_replica(&mut self) -> Option<ClusterEvent> {
        // Applying the forced quorum's snapshot to open partitions would delete the topics that it lacks.
        let is_superseded = |epoch| self.raft.is_superseded_offset(epoch);
        if self.broker_epoch().is_some_and(is_superseded) {
            return Some(ClusterEvent::Fatal(
                "this broker is registered with a controller quorum that `seedlog recover --force-quorum` has replaced; \
                 restart it to join the recovered cluster"
                    .to_owned(),
            ));
        }
        let (to, id, (kind, api, version, body)) = loop {
            let (to, id, request) = self.raft.poll_send()?;
            // A request that cannot be encoded is dropped, and times out.
            if let Ok(written) = quorum_wire::encode(&request, self.agreement.clock.reading()) {
                break (to, id, written);
            }
        };
        let call = peer::Call {
            api_key: api.key(),
            version,
            body,
            timeout_ms: self.quorum_timeout_ms,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        Some(ClusterEvent::CallReplica(to, (id, kind), call))
    }

    pub(super) fn on_raft_event(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        event: RaftEvent,
    ) -> Result<(), String> {
        match event {
            RaftEvent::SnapshotLoaded {
                end_offset,
                records,
                ..
            } => {
                let mut records = decode(&records)?;
                if self.planted.has(Planted::SNAPSHOT_LOAD_DROPS_RECORD) {
                    records.pop();
                }
                let loaded = self.controller.load_snapshot(end_offset, &records);
                loaded.map_err(|error| format!("cannot load the metadata snapshot: {error}"))?;
                self.topics_version += 1;
                self.resolve_defaults();
                self.refresh_settings();
                self.events.push_back(ClusterEvent::Reloaded);
                self.on_image_changed()?;
            }
            RaftEvent::Committed {
                base_offset,
                records,
                ..
            } => self.on_committed(base_offset, &records)?,
            RaftEvent::Bootstrapping => self.events.push_back(ClusterEvent::Bootstrapping),
            RaftEvent::BecameLeader { epoch } => {
                let log_end = self.raft.probe().log_end;
                self.controller.skip_to(self.raft.high_watermark());
                self.controller.become_leader(now.instant, epoch, log_end);
                let first_records = self.features.take_first_records();
                if self.image().cluster_id().is_none() && !first_records.is_empty() {
                    self.controller.append_own(first_records);
                }
                let notice = Event::BecameController { epoch };
                self.events.push_back(ClusterEvent::Emit(notice));
                self.controller_requests.wake(now.instant, self.node_id);
                self.review_agreement(now.instant);
            }
            RaftEvent::SnapshotNeeded { at } => {
                self.write_snapshot(now, storage, at)?;
            }
            RaftEvent::LostLeadership { .. } => {
                self.controller.resign();
                self.review_agreement(now.instant);
            }
            RaftEvent::LeaderChanged { leader, .. } => {
                if let Some(leader) = leader {
                    self.controller_requests.wake(now.instant, leader);
                }
            }
            RaftEvent::Warning { message } => {
                let warning = Event::QuorumWarning { message };
                self.events.push_back(ClusterEvent::Emit(warning));
            }
            RaftEvent::Notice(event) => self.events.push_back(ClusterEvent::Emit(event)),
            RaftEvent::Closed => self.events.push_back(ClusterEvent::Closed),
            RaftEvent::Fatal { message } => return Err(message),
        }
        Ok(())
    }

    fn on_committed(&mut self, base_offset: Offset, records: &[Bytes]) -> Result<(), String> {
        let records = decode(records)?;
        self.report(base_offset, &records);
        let changes = if self.controller.leading_epoch().is_some() {
            let length = Offset::try_from(records.len()).unwrap_or(Offset::MAX);
            self.controller
                .on_committed(base_offset.saturating_add(length))
        } else {
            self.controller.replay_committed(base_offset, &records)
        };
        let mut changes =
            changes.map_err(|error| format!("cannot replay the metadata log: {error}"))?;

        self.update_defaults(&changes);
        self.skip_needless_configs(&mut changes);
        self.topics_version += u64::from(changes.iter().any(Change::adds_or_removes_partitions));
        self.events
            .extend(changes.into_iter().map(ClusterEvent::Changed));
        self.report_remote_logs(&records);
        self.report_mirrors(&records);
        self.report_credentials(&records);
        self.watch_for_handovers(&records);
        self.on_image_changed()
    }

    fn report_credentials(&mut self, records: &[Record]) {
        let users = records.iter().filter_map(|record| match record {
            Record::ScramCredential(it) => Some(it.user.clone()),
            Record::RemoveScramCredential(it) => Some(it.user.clone()),
            _ => None,
        });
        self.events.extend(users.map(ClusterEvent::Credential));
    }

    /// Checks the committed image for the cluster id and for changes to this broker's registration.
    fn on_image_changed(&mut self) -> Result<(), String> {
        if self.cluster_id.is_none()
            && let Some(cluster_id) = self.controller.committed().cluster_id()
        {
            self.check_cluster_id(cluster_id)?;
            self.cluster_id = Some(cluster_id.to_owned());
            let bootstrapped = ClusterEvent::Bootstrapped(cluster_id.to_owned());
            self.events.push_back(bootstrapped);
        }
        self.report_unenforced_acls();
        let own = self.controller.committed().broker(self.node_id);
        let Some(registration) = &mut self.registration else {
            return Ok(());
        };
        for change in registration.observe(own) {
            match change {
                RegistrationChange::Registered => {
                    // A broker may replay its registration before it knows that it has caught up.
                    self.check_authorizer()?;
                    self.events.push_back(ClusterEvent::Registered);
                }
                RegistrationChange::Unfenced => {
                    self.warn_if_not_finalized();
                    self.events.push_back(ClusterEvent::Unfenced);
                }
                RegistrationChange::Replaced => {
                    return Err(format!(
                        "broker {} was unregistered or replaced by another process; check that node.id is unique",
                        self.node_id
                    ));
                }
            }
        }
        Ok(())
    }

    /// Joins the cluster. Its id must already be durable on this node.
    pub(crate) fn join(&mut self, now: Now, cluster_id: String) {
        self.raft.join_cluster(cluster_id);
        self.begin_registration(now);
    }

    pub(super) fn has_heartbeat_in_flight(&self) -> bool {
        self.controller_requests
            .has(|purpose| matches!(purpose, Purpose::Heartbeat))
    }

    /// Appends records as if the active controller had decided on them.
    #[cfg(test)]
    pub(crate) fn append_records(&mut self, records: Vec<Record>) {
        self.controller.append_own(records);
    }

    fn write_snapshot(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        at: Offset,
    ) -> Result<(), String> {
        if self.image().supports(Capability::Checksums) {
            self.raft.store_snapshot_offsets();
        }
        let records = encode(&self.controller.committed().to_snapshot_records())?;
        let mut context = raft_context(self.planted, now, storage);
        self.raft.write_snapshot(&mut context, at, records);
        Ok(())
    }
}
