//! The configs that a partition's leader applies to a share group.

use crate::{
    config::{
        Layers, OverrideMap, group_keys,
        group_keys::{
            DEAD_LETTER_TOPIC, GroupSetting, ISOLATION_LEVEL, OFFSET_RESET, OffsetReset,
            RENEW_ENABLE,
        },
    },
    time::Instant,
};

/// The broker's defaults and bounds, which never change while it runs.
#[derive(Debug)]
pub(crate) struct ShareDefaults {
    lock_duration: GroupSetting,
    delivery_limit: GroupSetting,
    max_locks: GroupSetting,
}

/// The values in force for one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) lock_ms: i32,
    pub(crate) delivery_limit: i16,
    pub(crate) max_locks: i64,
    pub(crate) offset_reset: OffsetReset,
    pub(crate) is_read_committed: bool,
    pub(crate) may_renew: bool,
    pub(crate) has_dead_letters: bool,
}

impl ShareDefaults {
    pub(crate) fn new(layers: &Layers<'_>) -> Self {
        Self {
            lock_duration: GroupSetting::new(layers, group_keys::SHARE_RECORD_LOCK_DURATION_MS),
            delivery_limit: GroupSetting::new(layers, group_keys::SHARE_DELIVERY_COUNT_LIMIT),
            max_locks: GroupSetting::new(layers, group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS),
        }
    }

    pub(crate) fn resolve(
        &self,
        overrides: &OverrideMap,
        supports_dead_letters: bool,
    ) -> ShareSettings {
        let text = |name: &str| overrides.get(name).map_or("", |text| text.trim());
        ShareSettings {
            lock_ms: self.lock_duration.resolve(overrides),
            delivery_limit: i16::try_from(self.delivery_limit.resolve(overrides))
                .unwrap_or(i16::MAX),
            max_locks: self.max_locks.resolve(overrides).into(),
            offset_reset: OffsetReset::parse(text(OFFSET_RESET)).unwrap_or(OffsetReset::Latest),
            is_read_committed: text(ISOLATION_LEVEL) == "read_committed",
            may_renew: !text(RENEW_ENABLE).eq_ignore_ascii_case("false"),
            has_dead_letters: supports_dead_letters && !text(DEAD_LETTER_TOPIC).is_empty(),
        }
    }
}

impl ShareSettings {
    pub(crate) fn lock_expiry(&self, now: Instant) -> Instant {
        now.plus_millis(self.lock_ms.unsigned_abs().into())
    }
}
