//! Enables the journal once the cluster has finalized a feature level at which every release replays it.

use rand_chacha::rand_core::Rng;

use super::{Env, ReplicaManager};
use crate::{config::broker_keys, controller::Capability, logdir::JournalConfig};

/// A smaller ring is rounded up to this.
const BYTES_MIN: usize = 16 << 10;

impl ReplicaManager {
    pub(super) fn enable_journal(&mut self, env: &mut Env<'_>) {
        let cluster = env.cluster();
        let size = |setting| {
            let value = cluster.layers().get(setting).unwrap_or(0);
            usize::try_from(value).unwrap_or(0)
        };
        let bytes = size(broker_keys::SEEDLOG_JOURNAL_BYTES);
        if bytes == 0 || !cluster.image().supports(Capability::Journal) {
            return;
        }
        self.partitions
            .group_commit()
            .enable_journal(|| JournalConfig {
                root: self.logs.root().clone(),
                bytes: bytes.max(BYTES_MIN),
                logs_max: size(broker_keys::SEEDLOG_JOURNAL_MAX_PARTITIONS),
                append_bytes_max: size(broker_keys::SEEDLOG_JOURNAL_APPEND_MAX_BYTES),
                salt: env.rng.next_u64(),
                planted: env.io.planted,
            });
    }
}
