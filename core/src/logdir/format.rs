//! Decides whether a node may bootstrap a new cluster.
//!
//! An empty log directory may be a volume that is not mounted, or a mistyped path. A cluster that began there would acknowledge
//! writes that vanish when the real directory returns. A node that may not bootstrap still votes, and joins a cluster.

use super::{
    Found,
    files::{BOOTSTRAP_PROPERTIES, META_PROPERTIES},
};
use crate::config::{StaticConfig, broker_keys};

/// Why a node does not bootstrap a cluster. Each variant has the value of `log.dirs`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BootstrapDenial {
    #[error(
        "the log directory {0} holds no cluster and is not formatted, so this node starts no new one. If it has had data, mount \
         its volume or correct log.dirs while it is stopped. For a new cluster, run `seedlog format --config FILE` with the \
         settings of this start"
    )]
    Unformatted(String),
    #[error(
        "seedlog.import.kafka is set, but Kafka has not run on {0}, so this node starts no new cluster. Mount Kafka's volume or \
         correct log.dirs while the node is stopped. For a new cluster, remove the setting (KAFKA_SEEDLOG_IMPORT_KAFKA)"
    )]
    NothingToImport(String),
}

impl BootstrapDenial {
    /// The result matters only while the metadata log is empty, which it never is after an import.
    pub(crate) fn of(fixed: &StaticConfig, found: &Found) -> Option<Self> {
        let dir = fixed.text_of(broker_keys::LOG_DIRS);
        let dir = dir.or_else(|| fixed.text_of(broker_keys::LOG_DIR));
        let dir = dir.unwrap_or("in log.dirs").to_owned();

        if fixed.get(broker_keys::SEEDLOG_IMPORT_KAFKA) == Some(true) {
            return Some(Self::NothingToImport(dir));
        }
        let is_required = fixed.get(broker_keys::SEEDLOG_FORMAT_REQUIRED) == Some(true);
        (is_required && !is_formatted(found)).then_some(Self::Unformatted(dir))
    }
}

fn is_formatted(found: &Found) -> bool {
    // Kafka's format step stores a cluster id. A node that only waits for its cluster has an identity without one. A torn identity
    // stems from a single voter's bootstrap.
    let has_cluster = match &found.meta {
        Some(meta) => meta.cluster_id.is_some(),
        None => found.has(META_PROPERTIES),
    };
    has_cluster || found.has(BOOTSTRAP_PROPERTIES)
}
