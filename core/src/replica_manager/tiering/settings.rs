//! The broker settings of tiered storage, as of the last tick.

use crate::{config::Layers, replication::RateLimit};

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
        let number = |name| {
            layers
                .broker_number(name)
                .expect("the setting has a default")
        };
        let millis = |name| number(name).unsigned_abs();
        let rate = |name| {
            Some(RateLimit {
                bytes_per_second: number(name),
                is_balancer: false,
            })
            .filter(|it| it.bytes_per_second < i64::MAX)
        };
        let wait_ms = millis("seedlog.remote.upload.max.wait.ms");
        Self {
            interval_ms: millis("remote.log.manager.task.interval.ms").min(wait_ms / 4),
            wait_ms,
            sweep_interval_ms: millis("seedlog.remote.sweep.interval.ms"),
            lookup_timeout_ms: millis("remote.list.offsets.request.timeout.ms"),
            audit_requests: number("seedlog.remote.audit.max.requests"),
            copy_rate: rate("remote.log.manager.copy.max.bytes.per.second"),
            fetch_rate: rate("remote.log.manager.fetch.max.bytes.per.second"),
        }
    }
}
