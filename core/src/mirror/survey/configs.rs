//! Chooses a mirror's configs from its source's, and names those that do not carry over.

use crate::{
    config::{ConfigSource, Layers, OverrideMap, topic_keys, validate_topic_overrides},
    controller::{
        decide::mirrors::is_mirrored,
        image::{MetadataImage, ResourceKind},
    },
    mirror::{Host, notes::Notes},
    protocol::{
        messages::{DescribeConfigsRequestData, DescribeConfigsResource, DescribeConfigsResult},
        private::linking::{NoteKind, shell_word},
        text,
    },
};

const VALUE_BYTES_MAX: usize = 100;
/// Our defaults must not delete the records of a source that does not report these.
const KEEP_ALL: [(&str, &str); 3] = [
    (topic_keys::CLEANUP_POLICY.name(), "delete"),
    (topic_keys::RETENTION_BYTES.name(), "-1"),
    (topic_keys::RETENTION_MS.name(), "-1"),
];
/// Before Kafka 3.6 it was the only limit on timestamps, and until 4.0 it stands in for those that are not set.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = [
    topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.name(),
    topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.name(),
];
const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name();
/// It is not mirrored, although its broker-wide default decides what is kept.
const UNCLEAN_ELECTION: &str = topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name();

/// Only a preview asks for the configs that are not mirrored.
pub(super) fn describe_topics(topics: &[String], wants_all: bool) -> DescribeConfigsRequestData {
    let mirrored = topic_keys().iter().filter(|key| key.is_mirrored());
    let mirrored = mirrored
        .map(|key| key.name())
        .chain([TIMESTAMP_DIFFERENCE, MIN_ISR]);
    let keys = (!wants_all).then(|| Vec::from_iter(mirrored.map(text)));
    let resources = topics.iter().map(|name| DescribeConfigsResource {
        resource_type: ResourceKind::Topic.code(),
        resource_name: text(name),
        configuration_keys: keys.clone(),
        ..Default::default()
    });
    DescribeConfigsRequestData::default().with_resources(resources.collect())
}

/// Returns the configs for the mirror of a described topic.
pub(super) fn choose(
    host: &Host<'_, '_>,
    described: &DescribeConfigsResult,
    notes: &mut Notes,
) -> OverrideMap {
    let (layers, topic) = (
        host.env.cluster().layers(),
        described.resource_name.as_str(),
    );
    let safe = OverrideMap::from(KEEP_ALL.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let (mut all, mut difference) = (safe.clone(), None);
    for config in &described.configs {
        let (name, Some(value)) = (config.name.as_str(), &config.value) else {
            continue;
        };
        let value = value.as_str();
        if value.len() <= VALUE_BYTES_MAX && is_mirrored(name) {
            all.insert(name.to_owned(), value.to_owned());
        } else if value.len() <= VALUE_BYTES_MAX && name == TIMESTAMP_DIFFERENCE {
            difference = Some(value);
        } else if (name, value) == (topic_keys::REMOTE_STORAGE_ENABLE.name(), "true") {
            notes.add(NoteKind::Differs, format!(
                "topic {topic} is tiered at the source, and all of it lands on the disks here unless you set remote.storage.enable=true on the mirror"
            ));
        } else if config.config_source == ConfigSource::Topic.code() && name != MIN_ISR {
            note_left_out(&layers, topic, (name, value), notes);
        } else if name == UNCLEAN_ELECTION {
            note_default(name, value, layers.topic_default(name).text, notes);
        }
    }
    if let Some(difference) = difference {
        for name in TIMESTAMP_LIMITS {
            if all
                .get(name)
                .is_none_or(|limit| limit.parse() == Ok(i64::MAX))
            {
                all.insert(name.to_owned(), difference.to_owned());
            }
        }
    }
    // Validation is slow, and most surveys find nothing new.
    if has_configs(host.image(), topic, &all) || validate_topic_overrides(&layers, &all).is_ok() {
        return all;
    }
    let mut valid = safe;
    for (name, value) in all {
        let mut more = valid.clone();
        more.insert(name.clone(), value.clone());
        match validate_topic_overrides(&layers, &more) {
            Ok(()) => valid = more,
            Err(_) => note_left_out(&layers, topic, (&name, &value), notes),
        }
    }
    valid
}

/// Returns a described topic's `min.insync.replicas`.
pub(super) fn min_isr(described: &DescribeConfigsResult) -> Option<usize> {
    let mut configs = described.configs.iter();
    let config = configs.find(|config| config.name.as_str() == MIN_ISR)?;
    config.value.as_ref()?.as_str().trim().parse().ok()
}

pub(super) fn has_configs(image: &MetadataImage, topic: &str, configs: &OverrideMap) -> bool {
    let own = image.topic_configs(topic);
    configs
        .iter()
        .all(|(name, value)| own.get(name) == Some(value))
}

/// Notes a broker-wide setting, unless it has the same value here.
pub(super) fn note_default(name: &str, theirs: &str, ours: Option<String>, notes: &mut Notes) {
    if let Some(ours) = ours.filter(|ours| ours != theirs) {
        notes.add(NoteKind::Differs, format!(
            "the brokers' {name} is {theirs:.100} at the source, and {ours} here; set it here if the applications rely on it"
        ));
    }
}

fn note_left_out(layers: &Layers<'_>, topic: &str, (name, value): (&str, &str), notes: &mut Notes) {
    let alone = OverrideMap::from([(name.to_owned(), value.to_owned())]);
    let is_settable = !is_mirrored(name) && validate_topic_overrides(layers, &alone).is_ok();
    let remedy = if is_settable {
        let setting = shell_word(&format!("{name}={value}"));
        format!("set it with `seedlog topic alter {topic} --config {setting}`")
    } else {
        "this cluster does not accept it".to_owned()
    };
    notes.add(
        NoteKind::Differs,
        format!("topic {topic}: {name}={value} does not carry over; {remedy}"),
    );
}
