//! The `group.*` and `offsets.*` broker settings.

use std::{ops::RangeInclusive, time::Duration};

use super::{consumer::Assignor, responses::Rejection};
use crate::{
    batch::{Compression, CompressionType},
    config::{Layers, broker_keys, group_keys, group_keys::GroupSetting},
    controller::{Capability, image::MetadataImage},
    coordinator::state_limit,
    protocol::ErrorCode,
};

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) classic_session_timeout_ms: RangeInclusive<i32>,
    pub(super) classic_max_size: usize,
    pub(super) initial_rebalance_delay_ms: i32,
    consumer_protocol: bool,
    pub(super) consumer: ProtocolSettings,
    pub(super) share: ProtocolSettings,
    /// Never empty; the first is the default.
    pub(super) assignors: Vec<Assignor>,
    pub(super) migration: MigrationPolicy,
    pub(super) max_offset_metadata: usize,
    pub(super) retention_check_interval: Duration,
    pub(super) max_state_bytes: usize,
    pub(super) compression: Compression,
}

/// The directions in which a group may change its protocol.
#[derive(Clone, Copy, Debug)]
pub(super) struct MigrationPolicy {
    pub(super) upgrade: bool,
    pub(super) downgrade: bool,
}

pub(in crate::coordinator) fn compression(layers: &Layers<'_>) -> Compression {
    let id = layers.get(broker_keys::OFFSETS_TOPIC_COMPRESSION_CODEC);
    let codec = id.and_then(|id| CompressionType::from_id(id.try_into().ok()?));
    Compression::of(codec.expect("the setting is a codec id with a default"))
}

impl Settings {
    pub(super) fn read(layers: Layers<'_>) -> Self {
        let long = |setting| layers.get(setting).unwrap_or(0);
        let int = |setting| i32::try_from(long(setting)).unwrap_or(i32::MAX);
        let size = |setting| usize::try_from(long(setting)).unwrap_or(0);
        let text = |setting| layers.get::<String>(setting).unwrap_or_default();
        let per_group = |setting| GroupSetting::new(&layers, setting);

        let names = text(broker_keys::GROUP_CONSUMER_ASSIGNORS);
        let mut assignors: Vec<Assignor> =
            names.split(',').filter_map(Assignor::configured).collect();
        if assignors.is_empty() {
            assignors.push(Assignor::Uniform);
        }
        let policy = text(broker_keys::GROUP_CONSUMER_MIGRATION_POLICY).to_ascii_lowercase();
        Self {
            classic_session_timeout_ms: int(broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS)
                ..=int(broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS),
            classic_max_size: size(broker_keys::GROUP_MAX_SIZE),
            initial_rebalance_delay_ms: int(broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
            consumer_protocol: text(broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS)
                .contains("consumer"),
            consumer: ProtocolSettings {
                max_size: size(broker_keys::GROUP_CONSUMER_MAX_SIZE),
                session_timeout: per_group(group_keys::CONSUMER_SESSION_TIMEOUT_MS),
                heartbeat_interval: per_group(group_keys::CONSUMER_HEARTBEAT_INTERVAL_MS),
                assignment_interval: per_group(group_keys::CONSUMER_ASSIGNMENT_INTERVAL_MS),
            },
            share: ProtocolSettings {
                max_size: size(broker_keys::GROUP_SHARE_MAX_SIZE),
                session_timeout: per_group(group_keys::SHARE_SESSION_TIMEOUT_MS),
                heartbeat_interval: per_group(group_keys::SHARE_HEARTBEAT_INTERVAL_MS),
                assignment_interval: per_group(group_keys::SHARE_ASSIGNMENT_INTERVAL_MS),
            },
            assignors,
            migration: MigrationPolicy {
                upgrade: matches!(policy.as_str(), "bidirectional" | "upgrade"),
                downgrade: matches!(policy.as_str(), "bidirectional" | "downgrade"),
            },
            max_offset_metadata: size(broker_keys::OFFSET_METADATA_MAX_BYTES),
            retention_check_interval: Duration::from_millis(
                long(broker_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS)
                    .unsigned_abs()
                    .max(1),
            ),
            max_state_bytes: state_limit(&layers, broker_keys::SEEDLOG_GROUP_STATE_MAX_BYTES),
            compression: compression(&layers),
        }
    }

    pub(super) fn assignor(&self, name: &str) -> Option<Assignor> {
        self.assignors
            .iter()
            .copied()
            .find(|assignor| assignor.name() == name)
    }

    /// Checks that the cluster's feature levels allow share groups.
    pub(super) fn require_share_groups(image: &MetadataImage) -> Result<(), Rejection> {
        let allowed = image.require(Capability::ShareGroups);
        allowed.map_err(|message| Rejection::new(ErrorCode::UnsupportedVersion, message))
    }

    /// Checks that both this broker and the cluster's feature levels allow KIP-848.
    pub(super) fn require_consumer_protocol(&self, image: &MetadataImage) -> Result<(), Rejection> {
        let allowed = if self.consumer_protocol {
            image.require(Capability::ConsumerProtocol)
        } else {
            Err("group.coordinator.rebalance.protocols does not include consumer.".to_owned())
        };
        allowed.map_err(|message| Rejection::new(ErrorCode::UnsupportedVersion, message))
    }
}

/// The settings that exist for both consumer groups (KIP-848) and share groups.
#[derive(Debug)]
pub(super) struct ProtocolSettings {
    pub(super) max_size: usize,
    pub(super) session_timeout: GroupSetting,
    pub(super) heartbeat_interval: GroupSetting,
    pub(super) assignment_interval: GroupSetting,
}
