//! Stops a start whose settings do not fit the cluster's metadata: another cluster id, or ACLs without an authorizer.

use super::{Cluster, ClusterEvent, conditions::Source};
use crate::{
    config::broker_keys,
    logdir::cluster_id,
    protocol::health::{Condition, ConditionKind},
};

impl Cluster {
    /// Checks the id that a new node has read from the metadata log, before it stores that id.
    pub(super) fn check_cluster_id(&self, stored: &str) -> Result<(), String> {
        let Some(chosen) = cluster_id::other_chosen(self.fixed.values(), stored) else {
            return Ok(());
        };
        Err(format!(
            "this node is configured or formatted for cluster {chosen}, but its controllers belong to cluster {}: correct the \
             controllers' addresses or the id ({}, CLUSTER_ID or --cluster-id), and empty this node's log directory",
            cluster_id::reported(stored),
            cluster_id::CHOSEN
        ))
    }

    /// The image must be current, since the ACLs of an earlier one may have been deleted.
    pub(super) fn check_authorizer(&self) -> Result<(), String> {
        // With an authorizer, a cluster without ACLs admits only its super users.
        let is_unset = self
            .fixed
            .text_of(broker_keys::AUTHORIZER_CLASS_NAME)
            .is_none();
        let super_users = self.fixed.text_of(broker_keys::SUPER_USERS);
        let restriction = if self.has_unenforced_acls() {
            "the cluster has ACLs"
        } else if is_unset && super_users.is_some_and(|it| !it.trim().is_empty()) {
            "super.users is set"
        } else {
            return Ok(());
        };
        Err(format!(
            "{restriction}, but without authorizer.class.name this node would let anyone do anything; set it to \
             org.apache.kafka.metadata.authorizer.StandardAuthorizer, or to the empty string to allow that"
        ))
    }

    /// The metadata is current for the first time since the start. That makes a controller-only node ready.
    pub(super) fn on_caught_up(&mut self) -> Result<(), String> {
        self.check_authorizer()?;
        self.has_caught_up = true;
        if self.registration.is_none() {
            self.events.push_back(ClusterEvent::Unfenced);
        }
        Ok(())
    }

    /// Reports ACLs that appear while this node runs. An exit would stop a cluster whose nodes get their authorizer one by one.
    pub(super) fn report_unenforced_acls(&mut self) {
        let condition = (self.has_caught_up && self.has_unenforced_acls()).then(|| {
            let message = format!(
                "node {} has no authorizer, so the cluster's ACLs deny nothing there; set authorizer.class.name, and restart it",
                self.node_id
            );
            Condition::new(ConditionKind::DenyIneffective, message)
        });
        self.conditions
            .set(Source::Authorizer, Vec::from_iter(condition));
    }

    /// An empty setting says that the operator wants no authorizer.
    fn has_unenforced_acls(&self) -> bool {
        let setting = self.fixed.text_of(broker_keys::AUTHORIZER_CLASS_NAME);
        setting.is_none() && !self.image().acls().all().is_empty()
    }
}
