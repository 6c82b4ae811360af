//! Which rate limit applies to a replica that is catching up.

use super::Cluster;
use crate::{
    config::{OverrideMap, broker_keys, topic_keys},
    ids::{NodeId, TopicIdPartition},
    replication::{Partition, RateLimit},
};

const LEADER_REPLICAS: &str = topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.name();
const FOLLOWER_REPLICAS: &str = topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name();

/// Returns whether a topic's configs put any replica under Kafka's replication throttle.
pub(crate) fn lists_throttled_replicas(configs: &OverrideMap) -> bool {
    let is_set = |name: &&str| {
        configs
            .get(*name)
            .is_some_and(|list| !list.trim().is_empty())
    };
    [LEADER_REPLICAS, FOLLOWER_REPLICAS].iter().any(is_set)
}

impl Cluster {
    /// Returns the limit on replicating a local partition to `follower`, which is this broker on the follower's side.
    pub(crate) fn replication_limit(
        &self,
        local: &Partition,
        follower: NodeId,
    ) -> Option<RateLimit> {
        if local.assignment().isr.contains(&follower) {
            return None;
        }
        let (rate, replicas) = if follower == self.node_id {
            (
                broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE,
                FOLLOWER_REPLICAS,
            )
        } else {
            (
                broker_keys::LEADER_REPLICATION_THROTTLED_RATE,
                LEADER_REPLICAS,
            )
        };
        let limit = |setting, is_balancer: bool| {
            let bytes_per_second = self
                .layers()
                .get::<i64>(setting)
                .filter(|rate| *rate < i64::MAX)?;
            Some(RateLimit {
                bytes_per_second,
                is_balancer,
            })
        };
        let (image, name) = (self.image(), local.name());
        if let Some(listed) = image.topic_configs(name.topic.as_str()).get(replicas)
            && let Some(limit) = limit(rate, false)
            && lists(listed, name.partition, self.node_id)
        {
            return Some(limit);
        }
        let key = TopicIdPartition::new(local.topic_id(), name.partition);
        let partition = image.partition_at(key)?;
        if !partition.adding_replicas.contains(&follower) || !image.is_balancer_move(key, partition)
        {
            return None;
        }
        limit(broker_keys::SEEDLOG_BALANCE_THROTTLED_RATE, true)
    }
}

fn lists(replicas: &str, partition: i32, broker: NodeId) -> bool {
    replicas
        .split(',')
        .map(str::trim)
        .any(|entry| match entry.split_once(':') {
            Some((index, id)) => index.parse() == Ok(partition) && id.parse() == Ok(broker.0),
            None => entry == "*",
        })
}
