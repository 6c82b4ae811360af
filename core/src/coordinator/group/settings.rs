//! The `group.*` and `offsets.*` broker settings.

use std::{ops::RangeInclusive, time::Duration};

use super::{consumer::Assignor, responses::Rejection};
use crate::{
    batch::{Compression, CompressionType},
    config::{Layers, group_keys::GroupSetting},
    controller::{Capability, image::MetadataImage},
    coordinator::{GROUP_STATE_LIMIT, state_limit},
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
    let id = layers.broker_number("offsets.topic.compression.codec");
    let codec = id.and_then(|id| CompressionType::from_id(id.try_into().ok()?));
    Compression::of(codec.expect("the setting is a codec id with a default"))
}

impl Settings {
    pub(super) fn read(layers: Layers<'_>) -> Self {
        let long = |name: &str| layers.broker_number(name).unwrap_or(0);
        let int = |name: &str| i32::try_from(long(name)).unwrap_or(i32::MAX);
        let size = |name: &str| usize::try_from(long(name)).unwrap_or(0);
        let text = |name: &str| layers.broker_value(name).text.unwrap_or_default();
        let protocol = |kind: &str| {
            let per_group = |name: &str| GroupSetting::new(&layers, &format!("{kind}.{name}"));
            ProtocolSettings {
                max_size: size(&format!("group.{kind}.max.size")),
                session_timeout: per_group("session.timeout.ms"),
                heartbeat_interval: per_group("heartbeat.interval.ms"),
                assignment_interval: per_group("assignment.interval.ms"),
            }
        };
        let names = text("group.consumer.assignors");
        let mut assignors: Vec<Assignor> =
            names.split(',').filter_map(Assignor::configured).collect();
        if assignors.is_empty() {
            assignors.push(Assignor::Uniform);
        }
        let policy = text("group.consumer.migration.policy").to_ascii_lowercase();
        Self {
            classic_session_timeout_ms: int("group.min.session.timeout.ms")
                ..=int("group.max.session.timeout.ms"),
            classic_max_size: size("group.max.size"),
            initial_rebalance_delay_ms: int("group.initial.rebalance.delay.ms"),
            consumer_protocol: text("group.coordinator.rebalance.protocols").contains("consumer"),
            consumer: protocol("consumer"),
            share: protocol("share"),
            assignors,
            migration: MigrationPolicy {
                upgrade: matches!(policy.as_str(), "bidirectional" | "upgrade"),
                downgrade: matches!(policy.as_str(), "bidirectional" | "downgrade"),
            },
            max_offset_metadata: size("offset.metadata.max.bytes"),
            retention_check_interval: Duration::from_millis(
                long("offsets.retention.check.interval.ms")
                    .unsigned_abs()
                    .max(1),
            ),
            max_state_bytes: state_limit(&layers, GROUP_STATE_LIMIT),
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
