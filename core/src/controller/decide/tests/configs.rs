use super::*;
use crate::test_requests::creatable_topic;
use crate::{
    controller::messages::{
        AlterConfigsResource, CreateTopicsRequestData, DescribeConfigsRequestData,
        DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
        IncrementalAlterConfigsRequestData,
    },
    protocol::messages::AlterableConfig,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn fixture() -> Fixture {
    let mut fixture = Fixture::alone();
    let topics = vec![creatable_topic("t", 1, 1)];
    let request = CreateTopicsRequestData {
        topics,
        ..CreateTopicsRequestData::default()
    };
    fixture.decide(|image, context, rng| create_topics(image, context, rng, &request));
    fixture
}

fn resource(kind: i8, name: &str, ops: &[(i8, &str, Option<&str>)]) -> AlterConfigsResource {
    let config = |(operation, name, value): &(i8, &str, Option<&str>)| AlterableConfig {
        name: wire_string(name),
        config_operation: *operation,
        value: value.map(wire_string),
        ..AlterableConfig::default()
    };
    AlterConfigsResource {
        resource_type: kind,
        resource_name: wire_string(name),
        configs: ops.iter().map(config).collect(),
        ..AlterConfigsResource::default()
    }
}

fn alter_all(fixture: &mut Fixture, resources: Vec<AlterConfigsResource>) -> Vec<(i16, String)> {
    let request = IncrementalAlterConfigsRequestData {
        resources,
        ..IncrementalAlterConfigsRequestData::default()
    };
    let reply = fixture.decide(|image, context, _| alter_configs(image, context, &request));
    let outcome = |code: i16, message: Option<&KafkaString>| {
        (
            code,
            message.map_or_else(String::new, |m| m.as_str().to_owned()),
        )
    };
    reply
        .responses
        .iter()
        .map(|r| outcome(r.error_code, r.error_message.as_ref()))
        .collect()
}

fn alter(
    fixture: &mut Fixture,
    kind: i8,
    name: &str,
    op: i8,
    config: &str,
    value: &str,
) -> (i16, String) {
    alter_all(
        fixture,
        vec![resource(kind, name, &[(op, config, Some(value))])],
    )
    .remove(0)
}

fn ok() -> (i16, String) {
    (0, String::new())
}

fn describe(
    fixture: &Fixture,
    kind: i8,
    name: &str,
    keys: Option<&[&str]>,
) -> DescribeConfigsResult {
    let resource = DescribeConfigsResource {
        resource_type: kind,
        resource_name: wire_string(name),
        configuration_keys: keys.map(|keys| keys.iter().map(|key| wire_string(key)).collect()),
        ..DescribeConfigsResource::default()
    };
    describe_all(fixture, vec![resource]).remove(0)
}

fn describe_all(
    fixture: &Fixture,
    resources: Vec<DescribeConfigsResource>,
) -> Vec<DescribeConfigsResult> {
    let request = DescribeConfigsRequestData {
        resources,
        include_synonyms: true,
        ..DescribeConfigsRequestData::default()
    };
    let context = DecisionContext {
        node_id: NodeId(1),
        fixed: &fixture.fixed,
        planted: PlantedSet::NONE,
    };
    describe_configs(&fixture.image, &context, &request).results
}

#[test]
fn broker_that_is_named_without_end_is_not_described_without_end() {
    let names = (0..10_000).map(|number| DescribeConfigsResource {
        resource_type: BROKER,
        // All these names parse to broker 1.
        resource_name: wire_string(&format!("{:0>1$}", 1, number % 30 + 1)),
        ..DescribeConfigsResource::default()
    });
    let described = describe_all(&fixture(), names.collect());
    assert_eq!(described.len(), 101);
}

/// One entry as a line: value, source, read-only, sensitive, type, and where it is set.
fn entry(fixture: &Fixture, kind: i8, name: &str, config: &str) -> String {
    let result = describe(fixture, kind, name, Some(&[config]));
    line(result.configs.first().unwrap())
}

fn line(entry: &DescribeConfigsResourceResult) -> String {
    let text = |value: Option<&KafkaString>| value.map_or("null", |v| v.as_str()).to_owned();
    let synonyms: Vec<String> = entry
        .synonyms
        .iter()
        .map(|s| format!("{}:{}={}", s.source, s.name, text(s.value.as_ref())))
        .collect();
    format!(
        "{} src={} ro={} sens={} type={} [{}]",
        text(entry.value.as_ref()),
        entry.config_source,
        entry.read_only,
        entry.is_sensitive,
        entry.config_type,
        synonyms.join(", ")
    )
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn topic_configs_change_as_kafka_changes_them() {
    let mut fixture = fixture();
    let cases = [
        (SET, "retention.ms", " 5000 ", ok()),
        (
            APPEND,
            "retention.ms",
            "1",
            (
                40,
                "Can't APPEND to key retention.ms because its type is not LIST.".into(),
            ),
        ),
        (
            SUBTRACT,
            "nope",
            "1",
            (
                40,
                "Can't SUBTRACT to key nope because its type is not LIST.".into(),
            ),
        ),
        (
            SET,
            "nope",
            "1",
            (40, "Unknown topic config name: nope".into()),
        ),
        (DELETE, "nope", "", ok()),
        (
            SET,
            "retention.ms",
            "-2",
            (
                40,
                "Invalid value -2 for configuration retention.ms: Value must be at least -1".into(),
            ),
        ),
        (
            SET,
            "retention.ms",
            "x",
            (
                40,
                "Invalid value x for configuration retention.ms: Not a number of type LONG".into(),
            ),
        ),
        (APPEND, "cleanup.policy", "compact,delete", ok()),
        (SUBTRACT, "cleanup.policy", "delete", ok()),
        (
            APPEND,
            "cleanup.policy",
            "",
            (
                40,
                "Configuration 'cleanup.policy' values must not be empty.".into(),
            ),
        ),
        (
            9,
            "retention.ms",
            "1",
            (42, "Unknown operations type 9".into()),
        ),
    ];
    for (op, config, value, expected) in cases {
        assert_eq!(
            alter(&mut fixture, TOPIC, "t", op, config, value),
            expected,
            "{op} {config} {value}"
        );
    }
    assert_eq!(
        fixture.image.topic_configs("t")["cleanup.policy"],
        "compact"
    );
    assert_eq!(
        entry(&fixture, TOPIC, "t", "retention.ms"),
        "5000 src=1 ro=false sens=false type=5 [1:retention.ms=5000]"
    );
    assert_eq!(
        alter(&mut fixture, TOPIC, "t", DELETE, "retention.ms", ""),
        ok()
    );
    assert_eq!(
        entry(&fixture, TOPIC, "t", "retention.ms"),
        "604800000 src=5 ro=false sens=false type=5 []"
    );
}

#[test]
fn invalid_resources_are_rejected() {
    let mut fixture = fixture();
    let mut rejected = |kind, name: &str| alter(&mut fixture, kind, name, SET, "retention.ms", "1");
    assert_eq!(
        rejected(TOPIC, "nosuch"),
        (3, "The topic 'nosuch' does not exist.".into())
    );
    assert_eq!(
        rejected(TOPIC, "bad name"),
        (
            17,
            "Topic name is invalid: 'bad name' contains one or more characters other than ASCII alphanumerics, '.', \
             '_' and '-'"
                .into()
        )
    );
    assert_eq!(
        rejected(TOPIC, ""),
        (42, "Default topic resources are not allowed.".into())
    );
    assert_eq!(rejected(0, "x"), (42, "Unknown resource type 0".into()));
    assert_eq!(
        rejected(BROKER, "x"),
        (
            42,
            "Unable to parse broker name as a base 10 number.".into()
        )
    );
    assert_eq!(
        rejected(BROKER, "-7"),
        (42, "Invalid negative broker ID.".into())
    );
    let mut of_seven = alter(&mut fixture, BROKER, "7", SET, "log.retention.ms", "1");
    assert_eq!(of_seven, (102, "No node with id 7 found.".into()));
    // The result must not depend on which node is the controller.
    fixture.replay(&[broker(7, None, false).into()]);
    of_seven = alter(&mut fixture, BROKER, "7", SET, "log.retention.ms", "1");
    assert_eq!(of_seven, ok());
}

#[test]
fn malformed_changes_are_rejected_atomically() {
    let mut fixture = fixture();
    let twice = [
        (SET, "retention.ms", Some("1")),
        (SET, "retention.ms", Some("2")),
    ];
    let nulls = [
        (SET, "retention.ms", None),
        (APPEND, "cleanup.policy", None),
        (DELETE, "segment.ms", None),
    ];
    let good = [(SET, "retention.ms", Some("7"))];
    let outcomes = alter_all(
        &mut fixture,
        vec![
            resource(TOPIC, "t", &good),
            resource(TOPIC, "u", &twice),
            resource(TOPIC, "v", &nulls),
            resource(TOPIC, "t", &good),
        ],
    );
    let once = (42, "Each resource must appear at most once.".to_owned());
    assert_eq!(
        outcomes,
        [
            once.clone(),
            (42, "Error due to duplicate config keys".into()),
            (
                42,
                "Null value not supported for : retention.ms, cleanup.policy".into()
            ),
            once,
        ]
    );
    let long = "x".repeat(32_768);
    assert_eq!(
        alter(
            &mut fixture,
            TOPIC,
            "t",
            SET,
            "leader.replication.throttled.replicas",
            &long
        )
        .1,
        "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes."
    );
    assert!(fixture.image.topic_configs("t").is_empty());
}

/// The expected responses were captured from a Kafka 4.3.1 broker.
#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn broker_configs_change_as_kafka_changes_them() {
    let mut fixture = fixture();
    let dynamic = |list: &str| {
        (
            42,
            format!("Cannot update these configs dynamically: [{list}]"),
        )
    };
    let wrapped = |why: &str| {
        (
            42,
            format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {why} for configuration Invalid dynamic \
                 configuration"
            ),
        )
    };
    let cases = [
        ("1", SET, "log.retention.ms", "1000", ok()),
        ("1", SET, "log.retention.hours", "1", dynamic("log.retention.hours")),
        ("1", SET, "nope", "1", ok()),
        ("", SET, "nope2", "1", ok()),
        ("1", SET, "num.partitions", "3", dynamic("num.partitions")),
        (
            "1",
            SET,
            "min.insync.replicas",
            "1",
            (40, "Broker-level min.insync.replicas cannot be altered while ELR is enabled.".into()),
        ),
        ("", SET, "min.insync.replicas", "2", ok()),
        (
            "",
            DELETE,
            "min.insync.replicas",
            "",
            (40, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.".into()),
        ),
        (
            "",
            SET,
            "log.segment.bytes",
            "5",
            (42, "Invalid value 5 for configuration log.segment.bytes: Value must be at least 1048576".into()),
        ),
        ("", SET, "log.segment.bytes", "2000000", ok()),
        (
            "1",
            SET,
            "ssl.keystore.location",
            "x",
            (
                42,
                "These security configs can be dynamically updated only per-listener using the listener prefix: \
                 [ssl.keystore.location]"
                    .into(),
            ),
        ),
        (
            "",
            SET,
            "listeners",
            "PLAINTEXT://:1",
            (42, "Cannot update these configs at default cluster level, broker id must be specified: [listeners]".into()),
        ),
        ("", APPEND, "log.cleanup.policy", "compact", ok()),
        ("", APPEND, "nope3", "x", (40, "Unknown config name: nope3".into())),
        (
            "",
            APPEND,
            "log.segment.bytes",
            "x",
            (40, "Config value append is not allowed for config key: log.segment.bytes".into()),
        ),
        ("", SET, "leader.replication.throttled.rate", "5", ok()),
        (
            "1",
            SET,
            "log.cleaner.threads",
            "100",
            wrapped("Log cleaner threads cannot be increased to more than double the current value 1"),
        ),
        (
            "1",
            SET,
            "num.io.threads",
            "100",
            wrapped(
                "Dynamic thread count update validation failed for num.io.threads=100, value should not be greater \
                 than double the current value 8",
            ),
        ),
        (
            "1",
            SET,
            "log.retention.ms",
            "0",
            (42, "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1".into()),
        ),
    ];
    for (name, op, config, value, expected) in cases {
        assert_eq!(
            alter(&mut fixture, BROKER, name, op, config, value),
            expected,
            "{name} {op} {config} {value}"
        );
    }
    let seen = |kind, name: &str, config: &str| entry(&fixture, kind, name, config);
    assert_eq!(
        seen(BROKER, "1", "log.retention.ms"),
        "1000 src=2 ro=false sens=false type=5 [2:log.retention.ms=1000, 5:log.retention.hours=168]"
    );
    assert_eq!(
        seen(BROKER, "1", "log.retention.hours"),
        "168 src=5 ro=true sens=false type=3 [5:log.retention.hours=168]"
    );
    assert_eq!(
        seen(BROKER, "1", "nope"),
        "null src=2 ro=true sens=true type=0 [2:nope=null]"
    );
    assert_eq!(
        seen(BROKER, "1", "min.insync.replicas"),
        "2 src=3 ro=false sens=false type=3 [3:min.insync.replicas=2, 5:min.insync.replicas=1]"
    );
    assert_eq!(
        seen(BROKER, "1", "leader.replication.throttled.rate"),
        "5 src=3 ro=false sens=false type=5 [3:leader.replication.throttled.rate=5]"
    );
    assert_eq!(
        seen(TOPIC, "t", "cleanup.policy"),
        "delete,compact src=3 ro=false sens=false type=7 \
         [3:log.cleanup.policy=delete,compact, 5:log.cleanup.policy=delete]"
    );
    let all: Vec<String> = describe(&fixture, BROKER, "", None)
        .configs
        .iter()
        .map(|entry| format!("{}={}", entry.name, line(entry)))
        .collect();
    assert_eq!(
        all,
        [
            "leader.replication.throttled.rate=5 src=3 ro=false sens=false type=5 [3:leader.replication.throttled.rate=5]",
            "log.cleanup.policy=delete,compact src=3 ro=false sens=false type=7 [3:log.cleanup.policy=delete,compact]",
            "log.segment.bytes=2000000 src=3 ro=false sens=false type=3 [3:log.segment.bytes=2000000]",
            "min.insync.replicas=2 src=3 ro=false sens=false type=3 [3:min.insync.replicas=2]",
            "nope2=null src=3 ro=true sens=true type=0 [3:nope2=null]",
        ]
    );
}

#[test]
fn unset_configs_are_described_as_kafka_describes_them() {
    let fixture = fixture();
    let topic = describe(&fixture, TOPIC, "t", None);
    assert_eq!((topic.error_code, topic.configs.len()), (0, 37));
    assert_eq!(topic.error_message.unwrap().as_str(), "");
    let seen = |kind, name: &str, config: &str| entry(&fixture, kind, name, config);
    for (config, expected) in [
        (
            "flush.ms",
            "9223372036854775807 src=5 ro=false sens=false type=5 []",
        ),
        (
            "follower.replication.throttled.replicas",
            " src=5 ro=false sens=false type=7 []",
        ),
        (
            "min.cleanable.dirty.ratio",
            "0.5 src=5 ro=false sens=false type=6 [5:log.cleaner.min.cleanable.ratio=0.5]",
        ),
        (
            "preallocate",
            "false src=5 ro=false sens=false type=1 [5:log.preallocate=false]",
        ),
        (
            "remote.storage.enable",
            "false src=5 ro=false sens=false type=1 []",
        ),
        (
            "retention.ms",
            "604800000 src=5 ro=false sens=false type=5 []",
        ),
        (
            "flush.messages",
            "1 src=5 ro=false sens=false type=5 [5:log.flush.interval.messages=1]",
        ),
    ] {
        assert_eq!(seen(TOPIC, "t", config), expected, "{config}");
    }
    for (config, expected) in [
        (
            "log.retention.ms",
            "null src=5 ro=false sens=false type=5 []",
        ),
        (
            "log.dir",
            "/tmp/kafka-logs src=5 ro=true sens=false type=7 [5:log.dir=/tmp/kafka-logs]",
        ),
        (
            "delegation.token.secret.key",
            "null src=5 ro=true sens=true type=9 []",
        ),
        (
            "cordoned.log.dirs",
            " src=5 ro=false sens=false type=7 [5:cordoned.log.dirs=]",
        ),
        (
            "log.cleaner.io.max.bytes.per.second",
            "1.7976931348623157E308 src=5 ro=false sens=false type=6 \
             [5:log.cleaner.io.max.bytes.per.second=1.7976931348623157E308]",
        ),
    ] {
        assert_eq!(seen(BROKER, "1", config), expected, "{config}");
    }
    // 379 definitions less 29 internal ones: what a Kafka 4.4.0 broker shows.
    assert_eq!(describe(&fixture, BROKER, "1", None).configs.len(), 350);
    assert_eq!(describe(&fixture, BROKER, "", Some(&[])).configs.len(), 0);
    let unknown = describe(&fixture, TOPIC, "t", Some(&["nope"]));
    assert_eq!(unknown.configs.len(), 0);
    assert_eq!(describe(&fixture, TOPIC, "t", Some(&[])).configs.len(), 37);
}

#[test]
fn settings_of_the_file_are_shown_as_such() {
    let mut fixture = fixture().setting("log.retention.hours", "100");
    assert_eq!(
        entry(&fixture, TOPIC, "t", "retention.ms"),
        "360000000 src=5 ro=false sens=false type=5 []"
    );
    fixture.fixed = StaticConfig::new([("some.unknown".to_owned(), "abc".to_owned())]).unwrap();
    assert_eq!(
        entry(&fixture, BROKER, "1", "some.unknown"),
        "null src=4 ro=true sens=true type=0 [4:some.unknown=null]"
    );
}

#[test]
fn descriptions_of_what_is_not_there_are_errors() {
    let mut fixture = fixture();
    let rejection = |fixture: &Fixture, kind, name: &str| {
        let result = describe(fixture, kind, name, None);
        assert!(result.configs.is_empty());
        (
            result.error_code,
            result
                .error_message
                .map_or_else(String::new, |m| m.as_str().to_owned()),
        )
    };
    assert_eq!(rejection(&fixture, TOPIC, "nosuch"), (3, String::new()));
    assert_eq!(
        rejection(&fixture, TOPIC, ""),
        (
            17,
            "Topic name is invalid: the empty string is not allowed".into()
        )
    );
    assert_eq!(
        rejection(&fixture, BROKER, "7"),
        (
            42,
            "Unexpected broker id, expected 1 or empty string, but received 7".into()
        )
    );
    assert_eq!(
        rejection(&fixture, BROKER, "x"),
        (42, "Broker id must be an integer, but it is: x".into())
    );
    assert_eq!(rejection(&fixture, 99, "x").0, 42);
    fixture.set(TOPIC, "t", "internal.segment.bytes", "100");
    assert_eq!(
        entry(&fixture, TOPIC, "t", "internal.segment.bytes"),
        "100 src=1 ro=false sens=false type=3 [1:internal.segment.bytes=100]"
    );
}

#[test]
fn min_isr_change_clears_the_elr_only_where_the_isr_can_commit() {
    const NAME: &str = "min.insync.replicas";
    const DELETE: i8 = 1;
    // The topic's and the cluster's new values; the ISR has one member.
    for (of_topic, of_cluster, eligible) in [
        (Some("3"), "3", 2),
        (Some("2"), "1", 2),
        (Some("1"), "3", 0),
        (None, "2", 2),
        (None, "1", 0),
    ] {
        let mut fixture = elections::fixture(&[1, 2, 3]);
        fixture.set(4, "", NAME, "3");
        fixture.set(2, "t", NAME, "4");
        fixture.fence(2);
        fixture.fence(3);
        let operation = if of_topic.is_some() { 0 } else { DELETE };
        let resources = vec![
            resource(2, "t", &[(operation, NAME, of_topic)]),
            resource(4, "", &[(0, NAME, Some(of_cluster))]),
        ];
        assert!(
            alter_all(&mut fixture, resources)
                .iter()
                .all(|it| it.0 == 0)
        );
        let topic = fixture.image.topic("t").unwrap();
        assert_eq!(
            topic.partitions()[0].elr.len(),
            eligible,
            "{of_topic:?}, {of_cluster}"
        );
    }
}
