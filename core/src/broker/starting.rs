//! From an unread directory to a known identity.

use super::{Broker, Stage};
use crate::{
    logdir::{Found, files::MetaProperties},
    replica_manager::random_id,
    storage::Completion,
};

impl Broker {
    pub(super) fn on_log_dir_completion(&mut self, completion: Completion) {
        let Stage::Reading(startup) = &mut self.stage else {
            return self.on_replica_completion(completion);
        };
        match startup.on_completion(&mut self.storage, completion) {
            Ok(None) => {}
            Ok(Some(found)) => self.on_found(found),
            Err(error) => self.fail(format!("the log directory cannot be used: {error}")),
        }
    }

    fn on_found(&mut self, found: Found) {
        let meta = found.meta.clone();
        if let Err(message) = self.replicas.logs().load(found) {
            return self.fail(message);
        }
        match meta {
            Some(meta) if meta.node_id == self.config.node_id => self.join(&meta, false),
            Some(meta) => self.fail(format!(
                "the log directory belongs to node {}, but node.id is {}: restore the original node.id, or set log.dirs to \
                 this node's own directory",
                meta.node_id, self.config.node_id
            )),
            None => self.identify(),
        }
    }

    /// Gives a new directory its identity. Others may hear of this node before it has promised anything, so theirs must be durable
    /// first; a node that is alone writes it beside all else that founds its cluster.
    fn identify(&mut self) {
        // With other voters the first leader names the cluster; this node learns its name from the log.
        let cluster_id = self
            .config
            .is_alone()
            .then(|| random_id(&mut self.rng).to_string());
        let meta = MetaProperties {
            cluster_id,
            node_id: self.config.node_id,
            directory_id: random_id(&mut self.rng),
        };
        self.replicas.logs().set_identity(meta.clone());
        if self.config.is_alone() {
            return self.join(&meta, true);
        }
        self.stage = Stage::Identifying;
        self.replicas.logs().write_identity(&mut self.storage);
    }

    /// The identity is durable: of a new directory, or of one whose cluster has a name now.
    pub(super) fn on_identified(&mut self) {
        let now = self.now;
        match (&mut self.cluster, self.replicas.logs().identity().cloned()) {
            (Some(cluster), _) if self.config.is_alone() => {
                cluster.identity_written(now, &mut self.storage);
            }
            (Some(cluster), Some(meta)) => {
                if let Some(cluster_id) = meta.cluster_id {
                    cluster.join(now, cluster_id);
                }
            }
            (None, Some(meta)) => self.join(&meta, false),
            (_, None) => {}
        }
    }
}
