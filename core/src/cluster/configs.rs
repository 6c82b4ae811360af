//! Configs in effect, from the static settings and the committed overrides.

use super::Cluster;
use crate::{
    config::{Layers, LogConfig},
    controller::decide::is_internal_topic,
};

impl Cluster {
    pub(crate) fn layers(&self) -> Layers<'_> {
        self.image().layers(&self.fixed, self.node_id)
    }

    /// Returns a topic's config, from its own overrides and every layer below.
    pub(crate) fn topic_config(&self, topic: &str) -> LogConfig {
        let image = self.image();
        let layers = self.layers();
        // Overrides were validated before they were appended; an older release that rejects one uses the defaults.
        let mut config = layers
            .log_config(image.topic_configs(topic))
            .unwrap_or_else(|_| layers.log_defaults());
        // Retention must not delete coordinator state just because the topic was created with the default policy.
        if is_internal_topic(topic) && !config.cleanup_policy.compact {
            config.cleanup_policy.delete = false;
        }
        // The default policy may change after the topic was validated.
        config.cleanup_policy.compact &= !config.remote_storage_enable;
        config
    }
}
