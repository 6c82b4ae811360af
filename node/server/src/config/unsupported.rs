//! Rejects unsupported Kafka settings that, if ignored, would lose data, weaken security or hide a missing feature.

use seedlog_core::config::{OverrideMap, StaticConfig, broker_keys};

use super::Problems;

/// Rejects plugin classes before validation, which would only report them as not found.
pub(super) fn take_classes(settings: &mut OverrideMap, problems: &mut Problems) {
    for (name, what) in CLASSES {
        let value = settings.remove(*name);
        if value.is_some_and(|value| !value.trim().is_empty()) {
            problems.add(format!(
                "{name}: {what}; remove the setting to start without it"
            ));
        }
    }
}

pub(super) fn check(settings: &StaticConfig, problems: &mut Problems) {
    for (name, what) in SWITCHES {
        if settings
            .text(name)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        {
            problems.add(format!("{name}=true: {what}; set it to false or remove it"));
        }
    }

    // In a KRaft file it is a leftover, with a warning. Otherwise each broker would become a cluster of its own.
    let is_migrating = settings
        .text("zookeeper.metadata.migration.enable")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if settings
        .text("zookeeper.connect")
        .is_some_and(|value| !value.is_empty())
        && (is_migrating || settings.text_of(broker_keys::PROCESS_ROLES).is_none())
    {
        problems.add(
            "zookeeper.connect: ZooKeeper is not supported; remove the setting to use the built-in metadata quorum",
        );
    }
}

/// Plugins that Kafka consults before it allows or performs an operation.
const CLASSES: &[(&str, &str)] = &[
    (
        broker_keys::CREATE_TOPIC_POLICY_CLASS_NAME.name(),
        "policy classes are not supported; the settings seedlog.topic.rule.* limit new topics",
    ),
    (
        broker_keys::ALTER_CONFIG_POLICY_CLASS_NAME.name(),
        "policy classes are not supported; the settings seedlog.topic.rule.* limit changes of topics",
    ),
    (
        broker_keys::CLIENT_QUOTA_CALLBACK_CLASS.name(),
        "quota callbacks are not supported",
    ),
];

const SWITCHES: &[(&str, &str)] = &[(
    broker_keys::UNSTABLE_API_VERSIONS_ENABLE.name(),
    "unstable API versions are not supported",
)];
