//! Resolves the topic configs that govern ISRs and leader elections.

use super::DecisionContext;
use crate::{
    config::LogConfig,
    controller::image::{MetadataImage, PartitionImage, TopicImage},
    ids::{NodeId, Uuid},
    planted::Planted,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElectionConfig {
    /// `min.insync.replicas`, which each partition's replication factor caps.
    pub(super) min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub(super) unclean: bool,
}

/// Caches the defaults and the latest topic's values, since a topic's partitions are visited consecutively.
#[derive(Debug)]
pub(super) struct ElectionConfigReader<'image> {
    image: &'image MetadataImage,
    context: &'image DecisionContext<'image>,
    defaults: LogConfig,
    last: Option<(Uuid, ElectionConfig)>,
}

impl<'image> ElectionConfigReader<'image> {
    pub(super) fn new(
        image: &'image MetadataImage,
        context: &'image DecisionContext<'image>,
    ) -> Self {
        Self {
            image,
            context,
            defaults: context.layers(image).log_defaults(),
            last: None,
        }
    }

    pub(super) fn of(&mut self, topic: &TopicImage) -> ElectionConfig {
        if let Some((topic_id, election_config)) = self.last
            && topic_id == topic.id()
        {
            return election_config;
        }
        let election_config = self.read(topic);
        self.last = Some((topic.id(), election_config));
        election_config
    }

    fn read(&self, topic: &TopicImage) -> ElectionConfig {
        let overrides = self.image.topic_configs(topic.name().as_str());
        // Invalid overrides are rejected when they are set; the defaults are the safe fallback.
        let own = if overrides.is_empty() {
            None
        } else {
            self.defaults.with_overrides(overrides).ok()
        };
        let config = own.as_ref().unwrap_or(&self.defaults);
        let requested = usize::try_from(config.min_insync_replicas).unwrap_or(1);
        ElectionConfig {
            min_isr: requested,
            unclean: config.unclean_leader_election_enable
                || self.context.planted.has(Planted::ALWAYS_UNCLEAN_ELECTION),
        }
    }
}

/// Returns whether a broker may lead a partition: it is active, and the directory of its replica is online.
pub(in crate::controller) fn may_lead(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    partition: &PartitionImage,
    id: NodeId,
) -> bool {
    image.broker(id).is_some_and(|broker| {
        let directory = partition.directory(id);
        (broker.is_active() || context.planted.has(Planted::FENCED_BROKER_ELIGIBLE))
            && directory.is_none_or(|directory| broker.is_online(directory))
    })
}
