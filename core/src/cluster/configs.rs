//! Configs in effect, from the static settings and the committed overrides.

use std::collections::BTreeSet;

use super::Cluster;
use crate::{
    config::{Layers, LogConfig, TopicConfigs},
    controller::{
        decide::is_internal_topic,
        image::{Change, ConfigResource, ResourceKind},
    },
    registry,
};

impl Cluster {
    pub(crate) fn layers(&self) -> Layers<'_> {
        self.image().layers(&self.fixed, self.node_id)
    }

    /// Drops the config changes of a batch that this node need not apply: those of other brokers, and all but the first of each
    /// resource. The image has the whole batch by the time that the first is applied.
    pub(super) fn skip_needless_configs(&self, changes: &mut Vec<Change>) {
        let (own, mut seen) = (ConfigResource::broker(self.node_id), BTreeSet::new());
        changes.retain(|change| {
            let Change::Config(resource) = change else {
                return true;
            };
            let applies = resource.kind == ResourceKind::Topic
                || resource.name.is_empty()
                || *resource == own;
            applies && seen.insert(resource.clone())
        });
    }

    /// Returns whether only a coordinator may change a topic's records.
    pub(crate) fn is_coordinated(&self, topic: &str) -> bool {
        is_internal_topic(topic)
            || topic == registry::TOPIC && registry::owns(&self.layers(), topic)
    }

    /// Returns a topic's configs, from its own overrides and every layer below.
    pub(crate) fn configs_of(&self, topic: &str) -> TopicConfigs<'_> {
        let overrides = self.image().topic_configs(topic);
        TopicConfigs::new(&self.log_defaults, overrides)
    }

    /// Returns the config of a topic's logs, without the policies that would harm this kind of topic.
    pub(crate) fn topic_config(&self, topic: &str) -> LogConfig {
        let image = self.image();
        let layers = self.layers();
        let mut config = self.configs_of(topic).log_or_defaults();

        // Retention must not delete coordinator state just because the topic was created with the default policy.
        if is_internal_topic(topic) && !config.cleanup_policy.compact {
            config.cleanup_policy.delete = false;
        }
        config.cleanup_policy.delete &= !registry::owns(&layers, topic);
        // The default policy may change after the topic was validated.
        config.cleanup_policy.compact &= !config.remote_storage_enable;
        // A mirror deletes only what its source has deleted.
        if image.mirror_phase(topic).is_some() {
            (config.retention_ms, config.retention_bytes) = (None, None);
        }
        config
    }
}
