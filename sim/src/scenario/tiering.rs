//! Tiered storage in a scenario.

use super::Scenario;

pub(crate) const ENABLE_STORE: &str = "remote.log.storage.system.enable";

impl Scenario {
    /// Gives the cluster an object store, and tiers all topics except the internal and the compacted ones. Segments are deleted
    /// locally soon after their upload.
    #[must_use]
    pub fn tiered(self) -> Self {
        self.property(ENABLE_STORE, "true")
            .property("log.local.retention.bytes", "0")
            .property("log.retention.check.interval.ms", "1000")
            .property("remote.log.manager.task.interval.ms", "500")
            .property("seedlog.remote.sweep.interval.ms", "15000")
            .property("remote.list.offsets.request.timeout.ms", "1000")
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.properties.contains_key(ENABLE_STORE)
    }

    pub(super) fn with_tiered_topics(mut self) -> Self {
        for (topic, _) in self
            .topics
            .iter_mut()
            .filter(|_| self.properties.contains_key(ENABLE_STORE))
        {
            if !topic.name.starts_with("__")
                && topic
                    .configs
                    .iter()
                    .all(|(_, value)| !value.contains("compact"))
            {
                topic
                    .configs
                    .push(("remote.storage.enable".to_owned(), "true".to_owned()));
            }
        }
        self
    }
}
