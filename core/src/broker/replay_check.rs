//! Compares each of the broker's machines with a replay of its files, and shows what other brokers must agree with.

use super::{Broker, Stage};
use crate::{
    replay_check::{Comparison, Files, Perform, ReplicaProducers},
    replication::{Partition, PartitionState, Tiers},
};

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

    /// Returns the producers of each replica that has loaded them.
    #[must_use]
    pub fn replica_producers(&self) -> Vec<ReplicaProducers> {
        let partitions = self.replicas.partitions().iter().map(|(_, it)| it);
        let open =
            partitions.filter(|it| it.state() == PartitionState::Open && it.log().is_appendable());
        open.map(producers_of).collect()
    }
}

fn producers_of(partition: &Partition) -> ReplicaProducers {
    let (assignment, producers) = (partition.assignment(), partition.log().producers().iter());
    ReplicaProducers {
        partition: partition.name().clone(),
        topic_id: partition.topic_id(),
        partition_epoch: assignment.partition_epoch,
        led_isr: (partition.leadership()).map_or_else(Vec::new, |_| assignment.isr.clone()),
        committed: Tiers::of(partition).start()..partition.high_watermark(),
        last_batches: (producers.map(|(id, it)| (id, (it.epoch, it.last().last_offset)))).collect(),
    }
}
