//! AlterConfigs, and the configs of groups.

use serde_json::{Value, json};

use super::{BROKER, Cases, GROUP, TOPIC, describe_configs::describe};
use crate::run::Run;

const API: &str = "AlterConfigs";
const INCREMENTAL: &str = "IncrementalAlterConfigs";
pub(super) const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
const ASSIGNMENT: &str = "consumer.assignment.interval.ms";

pub(crate) fn add(cases: &mut Cases<'_>) {
    topics(cases);
    groups(cases);
}

pub(super) fn resource(kind: i8, name: &str, configs: &[(&str, Option<&str>)]) -> Value {
    let configs = configs
        .iter()
        .map(|(name, value)| json!({ "name": name, "value": value }));
    json!({ "resourceType": kind, "resourceName": name, "configs": Value::from_iter(configs) })
}

fn record_configs(run: &mut Run<'_>, kind: i8, name: &str, keys: &[&str]) {
    run.settle();
    let mut request = describe(kind, name, json!(keys));
    request["includeSynonyms"] = true.into();
    run.send("DescribeConfigs", 4, request);
}

fn topics(cases: &mut Cases<'_>) {
    const VALID: (&str, Option<&str>) = ("segment.ms", Some("600000"));
    for (claim, configs, validate_only) in [
        ("replaces_all_configs", &[VALID][..], false),
        ("validate_only", &[VALID], true),
        ("no_configs", &[], false),
        ("config_named_twice", &[VALID, VALID], false),
        ("null_value", &[("segment.ms", None)], false),
        ("invalid_value", &[("segment.ms", Some("x"))], false),
        ("unknown_config", &[VALID, ("unknown", Some("1"))], false),
    ] {
        cases.every_version(API, claim, move |run, version| {
            let name = run.create_topic_with("t", 1, &[("retention.bytes", "1000")]);
            let resources = [resource(TOPIC, &name, configs)];
            run.send(
                API,
                version,
                json!({ "resources": resources, "validateOnly": validate_only }),
            );
            record_configs(run, TOPIC, &name, &["retention.bytes", "segment.ms"]);
        });
    }
    cases.one(API, 2, "resource_named_twice", |run| {
        let topic = run.create_topic("t", 1);
        let resources = [
            resource(TOPIC, &topic, &[]),
            resource(TOPIC, &topic, &[VALID]),
        ];
        run.send_maybe_ignored(API, 2, &json!({ "resources": resources }));
    });
    cases.every_version(API, "each_resource_has_its_own_result", |run, version| {
        let topic = run.create_topic("t", 1);
        let resources = [
            resource(BROKER, "77", &[]),
            resource(TOPIC, &topic, &[VALID]),
            resource(TOPIC, &run.topic("unknown"), &[VALID]),
            resource(BROKER, "x", &[]),
            resource(BROKER, "1", &[("log.retention.ms", Some("100000"))]),
            resource(BROKER, "", &[]),
            resource(8, "logger", &[]),
        ];
        run.send(
            API,
            version,
            json!({ "resources": resources, "validateOnly": true }),
        );
    });
}

fn groups(cases: &mut Cases<'_>) {
    for (claim, key, value) in [
        ("group_config", HEARTBEAT, "6000"),
        ("group_config_below_the_bound", SESSION, "1"),
        ("group_config_above_the_bound", ASSIGNMENT, "99999999"),
        ("group_config_of_zero", HEARTBEAT, "0"),
        ("group_config_of_the_wrong_type", SESSION, "x"),
        ("unknown_group_config", "retention.ms", "1"),
    ] {
        for api in [API, INCREMENTAL] {
            cases.one(api, 1, claim, move |run| {
                let group = run.topic("g");
                for config in [(SESSION, Some("50000")), (key, Some(value))] {
                    run.send(
                        api,
                        1,
                        json!({ "resources": [resource(GROUP, &group, &[config])] }),
                    );
                }
                record_configs(run, GROUP, &group, &[SESSION, HEARTBEAT, ASSIGNMENT]);
            });
        }
    }
    cases.one(INCREMENTAL, 1, "group_without_a_name", |run| {
        run.send(
            INCREMENTAL,
            1,
            json!({ "resources": [resource(GROUP, "", &[])] }),
        );
        record_configs(run, GROUP, "", &[SESSION]);
    });
}
