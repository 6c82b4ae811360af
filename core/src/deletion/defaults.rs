//! The broker settings that decide what is kept or acknowledged. While brokers differ in one, the value that keeps more applies.

use std::{collections::BTreeMap, sync::LazyLock};

use crate::{
    config::{
        ConfigKey, KeepRule, Layers, OverrideMap, StaticConfig, broker_keys, topic_key, topic_keys,
        topic_synonyms,
    },
    controller::{Capability, image::MetadataImage},
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
};

/// A setting in which brokers may differ.
#[derive(Clone, Copy, Debug)]
struct Setting {
    /// The name of the topic config, where there is one.
    name: &'static str,
    rule: KeepRule,
}

const DELETE_TOPICS: Setting =
    Setting::of(broker_keys::DELETE_TOPIC_ENABLE.key()).expect("its row has a rule");

/// Sorted by name. `min.insync.replicas` has no rule, because it is always cluster-wide.
static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let keys = topic_keys().iter().chain(broker_keys());
    let mut settings = Vec::from_iter(keys.filter_map(Setting::of));
    settings.sort_by_key(|setting| setting.name);
    settings
});

/// By the bits of [`KeepRule::parse`]: 1 for `delete`, 2 for `compact`.
const POLICIES: [&str; 4] = ["", "delete", "compact", "compact,delete"];

impl KeepRule {
    /// Maps a value to a number that [`Self::merge`] can compare.
    fn parse(self, text: &str) -> Option<i64> {
        match self {
            Self::Larger | Self::Smaller => text.parse().ok(),
            Self::LargerOrUnlimited(_) => text.parse().ok().map(|limit: i64| limit.max(-1)),
            Self::False => Some((text == "true").into()),
            Self::TimestampType => Some((text == "LogAppendTime").into()),
            Self::CommonPolicies => {
                Some(i64::from(text.contains("delete")) | i64::from(text.contains("compact")) << 1)
            }
        }
    }

    /// Returns `None` if each broker keeps its own value.
    fn merge(self, values: impl Iterator<Item = i64>) -> Option<i64> {
        match self {
            Self::Larger => values.max(),
            // Without its sign, -1 is the largest number.
            Self::LargerOrUnlimited(_) => values.max_by_key(|limit| limit.cast_unsigned()),
            Self::Smaller => values.min(),
            Self::False | Self::CommonPolicies => values.reduce(|one, other| one & other),
            Self::TimestampType => None,
        }
    }

    fn text(self, value: i64) -> String {
        match self {
            Self::LargerOrUnlimited(unlimited) if value < 0 => unlimited.to_string(),
            Self::Larger | Self::LargerOrUnlimited(_) | Self::Smaller => value.to_string(),
            Self::False => (value == 1).to_string(),
            Self::TimestampType => {
                ["CreateTime", "LogAppendTime"][usize::from(value == 1)].to_owned()
            }
            Self::CommonPolicies => POLICIES[value.unsigned_abs() as usize].to_owned(),
        }
    }
}

impl Setting {
    const fn of(key: &ConfigKey) -> Option<Self> {
        match key.keep_rule() {
            Some(rule) => Some(Self {
                name: key.name(),
                rule,
            }),
            None => None,
        }
    }

    /// Returns the broker settings behind this one, strongest first.
    fn broker_names(self) -> Vec<&'static str> {
        match topic_synonyms(self.name) {
            [] => vec![self.name],
            synonyms => synonyms.iter().map(|(name, _)| *name).collect(),
        }
    }

    /// Returns the broker setting that overrides all its synonyms.
    fn broker_name(self) -> &'static str {
        self.broker_names()[0]
    }

    fn value(self, layers: &Layers<'_>) -> Option<i64> {
        self.rule.parse(&match topic_key(self.name) {
            Some(key) => layers.topic_default_plain(key)?,
            None => layers.broker_value(self.name).text?,
        })
    }
}

fn retention_settings() -> impl Iterator<Item = Setting> {
    let names = [
        topic_keys::CLEANUP_POLICY.name(),
        topic_keys::RETENTION_BYTES.name(),
        topic_keys::RETENTION_MS.name(),
    ];
    (SETTINGS.iter().copied()).filter(move |setting| names.contains(&setting.name))
}

/// Returns the broker settings by which the records of a topic without configs expire.
pub(crate) fn retention_defaults(layers: &Layers<'_>) -> Vec<(String, String)> {
    let entry = |setting: Setting| {
        let text = setting.rule.text(setting.value(layers)?);
        Some((setting.broker_name().to_owned(), text))
    };
    retention_settings().filter_map(entry).collect()
}

/// Returns those of some [`retention_defaults`] that keep records which `layers` would delete.
pub(crate) fn longer_retention(
    defaults: &OverrideMap,
    layers: &Layers<'_>,
) -> Vec<(&'static str, String)> {
    let entry = |setting: Setting| {
        let (name, rule) = (setting.broker_name(), setting.rule);
        let old = rule.parse(defaults.get(name)?)?;
        let new = setting.value(layers)?;
        (rule.merge([old, new].into_iter())? != new).then(|| (name, rule.text(old)))
    };
    retention_settings().filter_map(entry).collect()
}

#[derive(Debug)]
pub(crate) struct Defaults {
    node_id: NodeId,
    own: OverrideMap,
    /// Below feature level 6 the metadata has no defaults, and heartbeat responses relay them.
    relayed: BTreeMap<NodeId, OverrideMap>,
    is_complete: bool,
    conditions: Vec<Condition>,
}

impl Defaults {
    pub(crate) fn new(node_id: NodeId, fixed: &StaticConfig) -> Self {
        let names = SETTINGS.iter().copied().flat_map(Setting::broker_names);
        let set = |name: &str| Some((name.to_owned(), fixed.text(name)?.to_owned()));
        Self {
            node_id,
            own: names.filter_map(set).collect(),
            relayed: BTreeMap::new(),
            is_complete: true,
            conditions: Vec::new(),
        }
    }

    /// Returns the static values that this broker publishes.
    pub(crate) const fn own(&self) -> &OverrideMap {
        &self.own
    }

    /// Returns whether any changed. A new controller has yet to hear from some brokers, so their earlier values stay.
    pub(crate) fn on_relayed(&mut self, relayed: BTreeMap<NodeId, OverrideMap>) -> bool {
        let is_known = |(id, values)| self.relayed.get(id) == Some(values);
        let has_changed = !relayed.iter().all(is_known);
        self.relayed.extend(relayed);
        has_changed
    }

    /// Returns the value that applies for each broker setting in which the registered brokers differ. A stopped broker counts.
    pub(crate) fn resolve(&mut self, image: &MetadataImage) -> OverrideMap {
        self.relayed.retain(|id, _| image.broker(*id).is_some());
        let published = |id: &NodeId| {
            let own = (*id == self.node_id).then_some(&self.own);
            let values =
                own.or_else(|| image.broker_defaults(*id).or_else(|| self.relayed.get(id)));
            Some((*id, StaticConfig::unchecked(values?.clone())))
        };
        let brokers: Vec<_> = image.brokers().keys().filter_map(published).collect();
        let layers: Vec<_> = brokers
            .iter()
            .map(|(id, fixed)| (*id, image.layers(fixed, *id)))
            .collect();
        self.conditions.clear();
        self.is_complete =
            brokers.len() == image.brokers().len() || image.supports(Capability::BrokerDefaults);
        let mut agreed = OverrideMap::new();
        // The controller decides this one, and a node that is only a controller may lack what all brokers have.
        if layers
            .iter()
            .any(|(_, layers)| DELETE_TOPICS.value(layers) == Some(0))
        {
            agreed.insert(DELETE_TOPICS.name.to_owned(), "false".to_owned());
        }
        for &setting in &*SETTINGS {
            let mut by_value: BTreeMap<i64, Vec<String>> = BTreeMap::new();
            for (id, layers) in &layers {
                if let Some(value) = setting.value(layers) {
                    by_value.entry(value).or_default().push(id.to_string());
                }
            }
            if by_value.len() > 1 {
                let merged = setting.rule.merge(by_value.keys().copied());
                self.conditions.push(describe(setting, &by_value, merged));
                if let Some(value) = merged {
                    agreed.insert(setting.broker_name().to_owned(), setting.rule.text(value));
                }
            }
        }
        agreed
    }

    /// Returns false while a broker whose defaults have not been relayed may have a default that keeps more.
    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(crate) fn conditions(&self) -> &[Condition] {
        &self.conditions
    }
}

fn describe(
    setting: Setting,
    by_value: &BTreeMap<i64, Vec<String>>,
    merged: Option<i64>,
) -> Condition {
    let shown = |value| match setting.rule.text(value) {
        text if text.is_empty() => "an empty list".to_owned(),
        text => text,
    };
    let groups = by_value.iter().map(|(value, ids)| {
        let plural = if ids.len() > 1 { "s" } else { "" };
        format!("{} on broker{plural} {}", shown(*value), ids.join(","))
    });
    let message = format!(
        "the default of {} is {}, so {} applies; give all brokers the same {}, or unregister one that is gone",
        setting.name,
        groups.collect::<Vec<_>>().join(" and "),
        merged.map_or_else(|| "that of each leader".to_owned(), shown),
        setting.broker_names().join(" or "),
    );
    Condition::new(ConditionKind::DefaultsDiffer, message)
}
