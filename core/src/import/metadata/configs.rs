//! Carries Kafka's dynamic configs over, and names those that would not have their effect here.

use super::State;
use crate::{
    config::{
        Layers, OverrideMap, SecurityName, StaticConfig, broker_keys,
        group_keys::{group_key, validate_group_overrides},
        is_dynamic_store_setting, topic_key, topic_keys, validate_dynamic_broker_configs,
        validate_topic_overrides,
    },
    controller::{
        decide::{ConfigTarget, SHARE_STATE_TOPIC},
        records::{ConfigV1, Record},
    },
    ids::NodeId,
    import::Findings,
};

const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name();
/// The lower bound since Kafka 4.0.
const SEGMENT_BYTES_MIN: u32 = 1 << 20;

impl State {
    fn configs_of(&self, target: ConfigTarget, name: &str) -> OverrideMap {
        let configs = self.configs.get(&(target.code(), name.to_owned()));
        configs.cloned().unwrap_or_default()
    }

    pub(super) fn config_records(
        &self,
        node: NodeId,
        fixed: &StaticConfig,
        findings: &mut Findings,
    ) -> Vec<Record> {
        let mut cluster = self.configs_of(ConfigTarget::Broker, "");
        let mut own = self.configs_of(ConfigTarget::Broker, &node.to_string());

        // Seedlog keeps the min ISR only at the cluster's level.
        let min_isr = Layers::new(fixed, &cluster, &own).get(broker_keys::MIN_INSYNC_REPLICAS);
        cluster.insert(MIN_ISR.to_owned(), min_isr.unwrap_or(1).to_string());
        own.remove(MIN_ISR);
        self.keep_defaults(fixed, (&mut cluster, &own), findings);
        let layers = Layers::new(fixed, &cluster, &own);
        check_broker(&layers, &cluster, false, findings);
        check_broker(&layers, &own, true, findings);

        let mut records = Vec::new();
        let mut add = |target: ConfigTarget, resource: &str, configs: &OverrideMap| {
            records.extend(configs.iter().map(|(name, value)| {
                target.record(ConfigV1 {
                    resource_type: target.code(),
                    resource_name: resource.to_owned(),
                    name: name.clone(),
                    value: Some(value.clone()),
                })
            }));
        };
        add(ConfigTarget::Broker, "", &cluster);
        add(ConfigTarget::Broker, &node.to_string(), &own);

        for ((code, name), configs) in self.configs.iter().filter(|it| !it.1.is_empty()) {
            match ConfigTarget::from_code(*code) {
                Some(ConfigTarget::Broker) => {}
                Some(target @ ConfigTarget::Topic) => {
                    add(target, name, &topic_configs(&layers, name, configs, findings));
                }
                Some(target @ ConfigTarget::Group) => {
                    add(target, name, &group_configs(&layers, name, configs, findings));
                }
                None => findings.reject(format!(
                    "Seedlog has no client metrics; delete the subscription {name} with kafka-client-metrics"
                )),
            }
        }
        records
    }
}

fn check_broker(layers: &Layers<'_>, configs: &OverrideMap, is_own: bool, findings: &mut Findings) {
    const REMEDY: &str = "delete it with kafka-configs, and give it in the properties instead";
    if let Err(error) = validate_dynamic_broker_configs(layers, configs, is_own) {
        findings.reject(format!(
            "a dynamic broker config is invalid here: {}; {REMEDY}",
            error.message()
        ));
    }

    // Seedlog reads these only at its start, and would run with other security than Kafka did.
    for name in configs.keys() {
        let is_security = SecurityName::parse(name).is_some_and(|it| !it.is_harmless());
        if is_security && !is_dynamic_store_setting(name)
            || name.contains("listeners")
            || name == "listener.security.protocol.map"
        {
            findings.reject(format!("{name} cannot be a dynamic config here; {REMEDY}"));
        }
    }
}

fn topic_configs(
    layers: &Layers<'_>,
    topic: &str,
    configs: &OverrideMap,
    findings: &mut Findings,
) -> OverrideMap {
    let mut configs = configs.clone();

    // Kafka prunes this topic by deleting records, and Seedlog by compaction.
    if topic == SHARE_STATE_TOPIC {
        let policy = topic_keys::CLEANUP_POLICY.name();
        configs.insert(policy.to_owned(), "compact".to_owned());
    }

    // Kafka 4.0 has removed these three, and has raised the bound.
    for name in [
        "message.downconversion.enable",
        "message.format.version",
        "message.timestamp.difference.max.ms",
    ] {
        if topic_key(name).is_none() && configs.remove(name).is_some() {
            findings.note(format!(
                "topic {topic} loses its config {name}, as in Kafka 4"
            ));
        }
    }
    if let Some(bytes) = configs.get_mut(topic_keys::SEGMENT_BYTES.name())
        && (bytes.trim().parse()).is_ok_and(|bytes: u32| bytes < SEGMENT_BYTES_MIN)
    {
        *bytes = SEGMENT_BYTES_MIN.to_string();
        findings.note(format!(
            "topic {topic} gets segment.bytes={bytes}, the least that Kafka 4 allows"
        ));
    }

    let tiering = configs.get(topic_keys::REMOTE_STORAGE_ENABLE.name());
    if tiering.is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
        findings.reject(format!(
            "topic {topic} is tiered, and Seedlog cannot read Kafka's remote segments; move with a cluster link"
        ));
    } else if let Err(error) = validate_topic_overrides(layers, &configs) {
        findings.reject(format!(
            "a config of topic {topic} is invalid here: {}; change it with kafka-configs",
            error.message()
        ));
    }
    configs
}

fn group_configs(
    layers: &Layers<'_>,
    group: &str,
    configs: &OverrideMap,
    findings: &mut Findings,
) -> OverrideMap {
    let mut configs = configs.clone();
    for (name, _) in configs.extract_if(.., |name, _| {
        name.starts_with("streams.") && group_key(name).is_none()
    }) {
        findings.note(format!(
            "group {group} loses its config {name}, which only a streams group uses"
        ));
    }
    if let Err(error) = validate_group_overrides(layers, &configs) {
        findings.reject(format!(
            "a config of group {group} is invalid here: {}; change it with kafka-configs",
            error.message()
        ));
    }
    configs
}
