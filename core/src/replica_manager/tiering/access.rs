//! Runs the broker's [`Ownership`] of the store, and collects the conditions of tiered storage.

use rand::Rng;

use super::{audit::Losses, is_housekeeper};
use crate::{
    config::broker_keys,
    controller::records::StoreClaimV1,
    deletion::{Ownership, Permission, Standing},
    planted::Planted,
    protocol::health::{Condition, ConditionKind},
    remote::{Store, StoreResult},
    replica_manager::Env,
};

#[derive(Debug, Default)]
pub(super) struct Access {
    ownership: Ownership,
    conditions: Vec<Condition>,
    /// The heartbeats have yet to get the conditions.
    has_changed: bool,
    /// The conditions need another look.
    is_outdated: bool,
}

impl Access {
    pub(super) fn start(&mut self, env: &mut Env<'_>) {
        self.ownership = Ownership::new(env.cluster().image(), env.rng.next_u64());
    }

    /// The interval is `None` below the feature level of tiered storage.
    pub(super) const fn tick(&mut self, interval_ms: Option<u64>) {
        self.is_outdated = true;
        if let Some(interval_ms) = interval_ms {
            self.ownership.tick(interval_ms);
        }
    }

    /// Returns whether there is work.
    pub(super) fn on_metadata(&mut self, env: &Env<'_>) -> bool {
        self.ownership.on_metadata(env.cluster().image())
    }

    /// Returns what this broker may now do in the store.
    pub(super) fn run(&mut self, env: &Env<'_>, store: &mut Store) -> Permission {
        if store.keys().is_none() {
            return Permission::Read;
        }
        if self.ownership.is_due() {
            self.ownership.run(&standing(env), store);
        }
        let has = |bug| env.io.planted.has(bug);
        match self.ownership.permission(env.io.now.instant) {
            _ if has(Planted::STATUS_CODE_IS_PROOF) || has(Planted::COPY_WRITES_TO_STORE) => {
                Permission::Upload
            }
            Permission::Maintain if has(Planted::DELETION_NEEDS_PUT) => Permission::Read,
            permission => permission,
        }
    }

    pub(super) fn on_result(
        &mut self,
        env: &Env<'_>,
        store: &mut Store,
        id: u64,
        result: &StoreResult,
    ) {
        if self.ownership.awaits(id) {
            self.is_outdated = true;
            self.ownership.on_result(&standing(env), store, id, result);
        }
    }

    pub(super) const fn has_reader(&self) -> bool {
        self.ownership.has_reader()
    }

    pub(super) const fn has_claim(&self) -> bool {
        self.ownership.has_claim()
    }

    pub(super) const fn take_claim(&mut self) -> Option<StoreClaimV1> {
        self.ownership.take_claim()
    }

    pub(super) fn update_conditions(&mut self, env: &Env<'_>, store: &Store, losses: &mut Losses) {
        if !(std::mem::take(&mut self.is_outdated) | losses.take_change()) {
            return;
        }
        let node = env.cluster().node_id();
        let failure = store.status().and_then(|it| it.error).map(|error| {
            let message = format!(
                "tiered storage fails on broker {node}, and local retention waits; check the store, its URL, endpoint and \
                 credentials: {error}"
            );
            Condition::new(ConditionKind::StoreFailed, message)
        });
        let ownership = self.ownership.condition(&standing(env));
        let all: Vec<_> = (ownership.into_iter().chain(failure))
            .chain(self.ownership.restore_conditions())
            .chain(losses.conditions(node, env.cluster().image()))
            .collect();
        if all != self.conditions {
            (self.conditions, self.has_changed) = (all, true);
        }
    }

    pub(super) fn take_conditions(&mut self) -> Option<Vec<Condition>> {
        std::mem::take(&mut self.has_changed).then(|| self.conditions.clone())
    }
}

fn standing<'a>(env: &Env<'a>) -> Standing<'a> {
    let cluster = env.cluster();
    Standing {
        now: env.io.now.instant,
        node_id: cluster.node_id(),
        broker_epoch: cluster.broker_epoch().unwrap_or(-1),
        image: cluster.image(),
        image_end: cluster.committed_end(),
        is_current: cluster.is_metadata_current() && cluster.raft().live_leader().is_some(),
        takeover: cluster
            .layers()
            .get(broker_keys::SEEDLOG_REMOTE_STORAGE_TAKEOVER),
        is_housekeeper: is_housekeeper(env),
    }
}
