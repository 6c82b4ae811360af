//! The client properties that Kafka's console tools pass to `produce` and `consume`.

use seedlog_core::client::ClientConfig;

/// The default changes nothing.
#[derive(Debug, Default)]
pub struct ClientOptions {
    /// Quotas depend on it.
    pub id: Option<String>,
    pub request_timeout_ms: Option<u64>,
    pub retry_backoff_ms: Option<u64>,
    pub metadata_max_age_ms: Option<u64>,
}

impl ClientOptions {
    pub(crate) fn apply(&self, config: &mut ClientConfig) {
        if let Some(id) = &self.id {
            config.client_id = id.as_str().into();
        }
        config.request_timeout_ms = self.request_timeout_ms.unwrap_or(config.request_timeout_ms);
        config.retry_backoff_ms = self.retry_backoff_ms.unwrap_or(config.retry_backoff_ms);
        config.metadata_max_age_ms = self
            .metadata_max_age_ms
            .unwrap_or(config.metadata_max_age_ms);
    }
}
