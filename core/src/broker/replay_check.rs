//! Compares each of the broker's machines with a replay of its files.

use super::{Broker, Stage};
use crate::replay_check::{Comparison, Files, Perform};

impl Broker {
    /// Changes nothing. The driver must have taken all effects.
    pub fn compare_with_replay(&mut self, perform: &mut Perform<'_>) -> Vec<Comparison> {
        let (Stage::Running, Some(cluster)) = (&self.stage, &self.cluster) else {
            return Vec::new();
        };
        let mut results = Vec::from_iter(cluster.compare_with_replay(self.now, perform));

        let files = &mut Files::new(perform);
        let (coordinators, replicas, env) = self.coordinator();
        results.extend(replicas.compare_with_replay(env.cluster().image(), files));

        let groups = &coordinators.groups;
        results.extend(groups.compare_with_replay(replicas, &env, files));
        let transactions = &coordinators.transactions.shards;
        results.extend(transactions.compare_with_replay(replicas, &env, files));
        let shares = &coordinators.shares.shards;
        results.extend(shares.compare_with_replay(replicas, &env, files));
        let schemas = &coordinators.schemas.shards;
        results.extend(schemas.compare_with_replay(replicas, &env, files));
        results
    }
}
