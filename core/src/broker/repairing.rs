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

pub(super) fn back_up_identity(broker: &mut Broker) {
    if let (Stage::Running, Some(cluster)) = (&broker.stage, &broker.cluster)
        && cluster.image().supports(Capability::Checksums)
    {
        let meta = MetaProperties {
            cluster_id: cluster.image().cluster_id().map(str::to_owned),
            node_id: broker.config.node_id,
            directory_id: cluster.directory(),
        };
        let backup = broker.replicas.logs().identity_backup();
        backup.write_if_missing(&mut broker.storage, LOG_DIR, &meta);
    }
}

pub(super) fn write_first_identity(broker: &mut Broker) {
    broker
        .replicas
        .logs()
        .write_identity_and_backup(&mut broker.storage);
}

/// Compares the identity with its backup. Returns `None` if it must be restored first.
pub(super) fn check_identity(
    broker: &mut Broker,
    mut found: Found,
    backup: Option<MetaProperties>,
) -> Option<Found> {
    if let Some(backup) = backup {
        if found.meta.as_ref() != Some(&backup) && backup.node_id == broker.config.node_id {
            restore_identity(broker, &backup);
            return None;
        }
        found.meta = Some(backup);
        *broker.replicas.logs().identity_backup() = IdentityBackup::Done;
    }
    Some(found)
}

/// Returns the name of a metadata log that was set aside.
pub(super) fn set_aside_log(found: &Found) -> Option<String> {
    let mut entries = found.entries.iter().map(|entry| &entry.name);
    entries
        .find(|name| names::is_corrupt_metadata_log(name))
        .cloned()
}

fn restore_identity(broker: &mut Broker, backup: &MetaProperties) {
    let remedy = "it is restored from meta.properties.backup".to_owned();
    start(
        broker,
        Repair::restore_identity(backup),
        files::META_PROPERTIES,
        remedy,
    );
}

/// Fetches a corrupt metadata log again if a quorum can do without this node. Any other failure ends the process.
pub(super) fn on_metadata_failure(broker: &mut Broker, message: String) {
    let raft = broker
        .cluster
        .as_ref()
        .expect("the cluster has failed")
        .raft();
    let config = &broker.config;
    let Some(meta) = broker
        .replicas
        .logs()
        .identity()
        .filter(|_| raft.is_corrupt())
    else {
        return broker.fail(message);
    };
    let is_controller = config.is_alone()
        || config
            .listeners
            .iter()
            .any(|it| it.kind == Listener::Controller);
    let configured = config.voters.len().max(config.bootstrap_servers().count());
    let voters = if raft.is_founded() {
        raft.voters().len().min(configured)
    } else {
        configured
    };
    if is_controller && voters < VOTERS_MIN {
        return broker.fail(format!("{message}; without a backup or another controller, run `seedlog recover --salvage-metadata`"));
    }
    let mut random = [0; 16];
    broker.rng.fill_bytes(&mut random);
    let (repair, to) =
        Repair::reset_metadata_log(meta, files::restored_directory_id(random), is_controller);
    let cause = message.split(';').next().unwrap_or_default();
    broker.cluster = None;
    start(
        broker,
        repair,
        METADATA_LOG,
        format!("it is set aside as {to} and fetched from the quorum ({cause})"),
    );
}

/// Reads the repaired directory.
pub(super) fn start_over(broker: &mut Broker) {
    let (root, config) = (FilePath::root(LogDirId(0)), &broker.config);
    broker.replicas = ReplicaManager::new(
        config.node_id,
        root.clone(),
        MemoryBudget::of(&broker.fixed),
    );
    let startup = Startup::start(
        &mut broker.storage,
        LOG_DIR,
        root,
        config.planted,
        config.is_alone(),
    );
    broker.stage = Stage::Reading(Box::new(startup));
}

fn start(broker: &mut Broker, mut repair: Repair, name: &str, remedy: String) {
    let file = FilePath::root(LogDirId(0)).join(name);
    broker.emit(Event::FileCorrupt { file, remedy });
    repair.advance(&mut broker.storage, LOG_DIR);
    broker.stage = Stage::Repairing(Box::new(repair));
}
