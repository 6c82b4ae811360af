//! The broker settings of tiered storage, as of the last tick.

use crate::{
    config::{Layers, broker_keys},
    replication::RateLimit,
};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Settings {
    pub(super) interval_ms: u64,
    pub(super) wait_ms: u64,
    pub(super) sweep_interval_ms: u64,
    pub(super) lookup_timeout_ms: u64,
    pub(super) audit_requests: i64,
    pub(super) copy_rate: Option<RateLimit>,
    pub(super) fetch_rate: Option<RateLimit>,
}

impl Settings {
    pub(super) fn read(layers: &Layers<'_>) -> Self {
        let number = |setting| {
            layers
                .get::<i64>(setting)
                .expect("the setting has a default")
        };
        let millis = |setting| number(setting).unsigned_abs();
        let rate = |setting| {
            Some(RateLimit {
                bytes_per_second: number(setting),
                is_balancer: false,
            })
            .filter(|it| it.bytes_per_second < i64::MAX)
        };
        let wait_ms = millis(broker_keys::SEEDLOG_REMOTE_UPLOAD_MAX_WAIT_MS);
        Self {
            interval_ms: millis(broker_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS).min(wait_ms / 4),
            wait_ms,
            sweep_interval_ms: millis(broker_keys::SEEDLOG_REMOTE_SWEEP_INTERVAL_MS),
            lookup_timeout_ms: millis(broker_keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS),
            audit_requests: number(broker_keys::SEEDLOG_REMOTE_AUDIT_MAX_REQUESTS),
            copy_rate: rate(broker_keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND),
            fetch_rate: rate(broker_keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND),
        }
    }
}
