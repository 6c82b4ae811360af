//! Applies changed topic and broker configs to the local replicas.

use std::sync::Arc;

use super::{Env, ReplicaManager};
use crate::{
    cluster::{Cluster, lists_throttled_replicas},
    config::{LogConfig, tiering::TierConfig, topic_keys},
    controller::image::{ConfigResource, ResourceKind},
    ids::TopicName,
    replication::{SlotId, TopicSettings},
};

/// The default of each topic config. No other broker config reaches a partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TopicDefaults(Vec<Option<String>>);

impl TopicDefaults {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let layers = cluster.layers();
        let values = topic_keys()
            .iter()
            .map(|key| layers.topic_default_plain(key));
        Self(values.collect())
    }
}

impl ReplicaManager {
    pub(super) fn apply_config(&mut self, env: &mut Env<'_>, resource: &ConfigResource) {
        if resource.kind == ResourceKind::Topic {
            self.apply_topic_config(env, &resource.name);
        } else if self.topic_defaults == TopicDefaults::of(env.cluster()) {
            self.configure_stragglers(env);
        } else {
            self.apply_all_configs(env);
        }
    }

    /// This takes one turn, because the next record may change an ISR that only the new settings make safe.
    pub(super) fn apply_all_configs(&mut self, env: &mut Env<'_>) {
        self.topic_defaults = TopicDefaults::of(env.cluster());
        self.configure_stragglers(env);

        let topics = self.partitions.topics().map(|(name, _)| name.clone());
        let topics: Vec<TopicName> = topics.collect();
        for topic in &topics {
            self.apply_topic_config(env, topic.as_str());
        }
    }

    fn apply_topic_config(&mut self, env: &mut Env<'_>, topic: &str) {
        let slots: Vec<SlotId> = (self.partitions.of_topic(topic).map(|(slot, _)| slot)).collect();
        if slots.is_empty() {
            return;
        }

        let (config, tiers) = local_config(env.cluster(), topic);
        let settings = Arc::new(TopicSettings::new(&config, self.memory));
        let is_throttled = lists_throttled_replicas(env.cluster().image().topic_configs(topic));
        for slot in slots {
            self.tiering.update(env, &mut self.partitions, slot, tiers);
            self.partitions
                .with(&mut env.io, slot, |partition, _, effects| {
                    partition.set_settings(Arc::clone(&settings), effects);
                    partition.allow_unclean_election(config.unclean_leader_election_enable);
                });
            self.note_flush_policy(env, slot);
            (self.partitions.stragglers()).set_throttled(slot, is_throttled);
        }
    }
}

/// Returns the config of a topic's local logs, whose retention limits are the local ones.
pub(super) fn local_config(cluster: &Cluster, topic: &str) -> (LogConfig, Option<TierConfig>) {
    let mut config = cluster.topic_config(topic);
    let tiers = TierConfig::of(&config);
    if let Some(tiers) = tiers {
        (config.retention_ms, config.retention_bytes) = (tiers.ms.local, tiers.bytes.local);
    }
    (config, tiers)
}
