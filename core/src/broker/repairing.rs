//! Keeps a node running whose identity or metadata log is corrupt: it repairs the log directory, and then starts over.

use rand::Rng;

use super::{Broker, Stage};
use crate::{
    config::MemoryBudget,
    controller::features::Capability,
    event::Event,
    logdir::{
        Found, IdentityBackup, Repair, Startup,
        files::{self, MetaProperties},
        names::{self, METADATA_LOG},
    },
    protocol::Listener,
    replica_manager::{LOG_DIR, ReplicaManager},
    storage::{FilePath, LogDirId},
};

/// A smaller quorum has no majority without one of its voters.
const VOTERS_MIN: usize = 3;

impl Broker {
    pub(super) fn back_up_identity(&mut self) {
        if let (Stage::Running, Some(cluster)) = (&self.stage, &self.cluster)
            && cluster.image().supports(Capability::Checksums)
        {
            let meta = MetaProperties {
                cluster_id: cluster.image().cluster_id().map(str::to_owned),
                node_id: self.config.node_id,
                directory_id: cluster.directory(),
            };
            let backup = self.replicas.logs().identity_backup();
            backup.write_if_missing(&mut self.storage, LOG_DIR, &meta);
        }
    }

    pub(super) fn write_first_identity(&mut self) {
        self.replicas
            .logs()
            .write_identity_and_backup(&mut self.storage);
    }

    /// Compares the identity with its backup. Returns `None` if it must be restored first.
    pub(super) fn check_identity(
        &mut self,
        mut found: Found,
        backup: Option<MetaProperties>,
    ) -> Option<Found> {
        if let Some(backup) = backup {
            if found.meta.as_ref() != Some(&backup) && backup.node_id == self.config.node_id {
                self.restore_identity(&backup);
                return None;
            }
            found.meta = Some(backup);
            *self.replicas.logs().identity_backup() = IdentityBackup::Done;
        }
        Some(found)
    }

    fn restore_identity(&mut self, backup: &MetaProperties) {
        let remedy = "it is restored from meta.properties.backup".to_owned();
        self.start_repair(
            Repair::restore_identity(backup),
            files::META_PROPERTIES,
            remedy,
        );
    }

    /// Fetches a corrupt metadata log again if a quorum can do without this node. Any other failure ends the process.
    pub(super) fn on_metadata_failure(&mut self, message: String) {
        let raft = self
            .cluster
            .as_ref()
            .expect("the cluster has failed")
            .raft();
        let config = &self.config;
        let Some(meta) = self
            .replicas
            .logs()
            .identity()
            .filter(|_| raft.is_corrupt())
        else {
            return self.fail(message);
        };
        let is_controller = config.is_alone()
            || config
                .listeners
                .iter()
                .any(|it| it.kind == Listener::Controller);
        let configured = config.listed_controllers();
        let voters = if raft.is_founded() {
            raft.voters().len().min(configured)
        } else {
            configured
        };
        if is_controller && voters < VOTERS_MIN {
            return self.fail(format!("{message}; without a backup or another controller, run `seedlog recover --salvage-metadata`"));
        }
        let mut random = [0; 16];
        self.rng.fill_bytes(&mut random);
        let (repair, to) =
            Repair::reset_metadata_log(meta, files::restored_directory_id(random), is_controller);
        let cause = message.split(';').next().unwrap_or_default();
        self.cluster = None;
        self.start_repair(
            repair,
            METADATA_LOG,
            format!("it is set aside as {to} and fetched from the quorum ({cause})"),
        );
    }

    /// Reads the repaired directory.
    pub(super) fn start_over(&mut self) {
        let (root, config) = (FilePath::root(LogDirId(0)), &self.config);
        self.replicas = ReplicaManager::new(
            config.node_id,
            root.clone(),
            MemoryBudget::of(&self.fixed),
            config.planted,
        );
        let startup = Startup::start(
            &mut self.storage,
            LOG_DIR,
            root,
            config.planted,
            config.is_alone(),
        );
        self.stage = Stage::Reading(Box::new(startup));
    }

    fn start_repair(&mut self, mut repair: Repair, name: &str, remedy: String) {
        let file = FilePath::root(LogDirId(0)).join(name);
        self.emit(Event::FileCorrupt { file, remedy });
        repair.advance(&mut self.storage, LOG_DIR);
        self.stage = Stage::Repairing(Box::new(repair));
    }
}

/// Returns the name of a metadata log that was set aside.
pub(super) fn set_aside_log(found: &Found) -> Option<String> {
    let mut entries = found.entries.iter().map(|entry| &entry.name);
    entries
        .find(|name| names::is_corrupt_metadata_log(name))
        .cloned()
}
