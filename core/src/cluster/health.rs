//! Handles this node's stalled disk, and builds the active controller's health report.

use super::{Cluster, raft_context};
use crate::{
    acl::Authorizer,
    controller::{image::published::is_cordoned, internal_partitions_to_grow},
    protocol::{
        health::{Condition, ConditionKind, HealthReport},
        messages::{DescribeQuorumRequestData, DescribeQuorumResponseData},
        private::{Carrier, ReleaseQuery},
    },
    raft::wire,
    storage::StorageQueue,
    time::{Instant, Now},
};

impl Cluster {
    /// While the disk is stalled, this node does not lead the quorum if others can, and its heartbeats request fencing.
    pub(crate) fn set_disk_stalled(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        is_stalled: bool,
    ) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.set_disk_stalled(&mut context, is_stalled);
        if let Some(registration) = &mut self.registration {
            registration.set_disk_stalled(now.instant, is_stalled);
        }
    }

    /// Returns whether the disk is stalled and other brokers have taken over: the controller said so, or the session has expired.
    pub(crate) fn is_withdrawn(&self, now: Instant) -> bool {
        let session_ms = u64::try_from(self.settings.broker_session_timeout_ms).unwrap_or(0);
        let registration = self.registration.as_ref();
        registration.is_some_and(|it| it.is_stalled_and_fenced(now, session_ms))
            && !self.is_active_controller()
            && self.has_other_brokers()
    }

    /// Describes the quorum as this replica sees it, which only its leader can do.
    pub(crate) fn describe_quorum(
        &self,
        now: Now,
        request: &DescribeQuorumRequestData,
        version: i16,
    ) -> DescribeQuorumResponseData {
        if !wire::requests_metadata_quorum(request) {
            return wire::unknown_quorum(request);
        }
        let description = self.raft.describe_quorum(now.wall);
        let mut response =
            wire::describe_quorum_response(description.as_ref(), self.raft.voters(), version);
        if description.is_some() {
            let mut health = self.health_report();
            // Only Seedlog's own clients send that.
            if request.has_payload::<ReleaseQuery>() {
                let brokers = self.image().brokers().keys().copied();
                health.cordoned = brokers
                    .filter(|id| is_cordoned(self.image(), *id))
                    .collect();
                health.disks = self.controller.disks();
                response.set_payload(&self.controller.releases());
            }
            // A healthy cluster responds as Kafka does.
            if health != HealthReport::default() {
                response.set_payload(&health);
            }
        }
        response
    }

    /// Returns the conditions of the whole cluster, which every node derives for itself.
    pub(super) fn shared_conditions(&self) -> Vec<Condition> {
        let mut conditions = self.agreement.conditions();
        let of_acls = self.image().acls().conditions();
        // Without an authorizer, no ACL applies and none can be removed.
        if !of_acls.is_empty() && Authorizer::of(&self.fixed).is_some() {
            conditions.extend(of_acls);
        }
        conditions
    }

    pub(crate) fn own_conditions(&self) -> Vec<Condition> {
        let mut conditions = self.shared_conditions();
        conditions.extend(self.conditions.local());
        conditions.extend(self.joining.condition());
        if self.raft.live_leader().is_none() {
            conditions.extend(self.watch.condition(self.node_id));
        }
        conditions
    }

    fn health_report(&self) -> HealthReport {
        let mut conditions = self.own_conditions();
        for condition in self.controller.reported_conditions() {
            // Every broker reports that one, each with the claim that it saw last.
            let is_known = |it: &Condition| {
                it == condition
                    || it.kind == condition.kind && it.kind == ConditionKind::StoreNotOwned
            };
            if !conditions.iter().any(is_known) {
                conditions.push(condition.clone());
            }
        }
        let mut report = HealthReport::default();
        report.stalled_disks = self.controller.stalled_disks();
        report.internal_partitions_to_grow =
            internal_partitions_to_grow(self.image(), &self.layers());
        report.conditions = conditions;
        report
    }
}
