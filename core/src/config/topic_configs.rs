//! Resolves the configs of one topic: its overrides first, then the broker's layers.

use super::{
    ConfigError, LogConfig, OverrideMap,
    setting::{TopicSetting, Value},
};

/// The configs of one topic, as one broker sees them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicConfigs<'a> {
    /// [`Layers::log_defaults`](super::Layers::log_defaults), which a broker keeps because every topic needs it.
    log_defaults: &'a LogConfig,
    overrides: &'a OverrideMap,
}

impl<'a> TopicConfigs<'a> {
    pub(crate) const fn new(log_defaults: &'a LogConfig, overrides: &'a OverrideMap) -> Self {
        Self {
            log_defaults,
            overrides,
        }
    }

    /// Returns the value that the topic itself sets.
    pub(crate) fn own<T: Value>(&self, setting: TopicSetting<T>) -> Option<T> {
        setting.parse(self.overrides.get(setting.name())?)
    }

    /// Returns the configs that the log needs on its hot path.
    ///
    /// # Errors
    /// If an override is invalid. It was validated before it was stored, so only an older release rejects one.
    pub(crate) fn log(&self) -> Result<LogConfig, ConfigError> {
        self.log_defaults.with_overrides(self.overrides)
    }

    /// Like [`Self::log`], with the defaults in place of an error.
    pub(crate) fn log_or_defaults(&self) -> LogConfig {
        self.log().unwrap_or_else(|_| self.log_defaults.clone())
    }
}
