//! The properties of Kafka's Java clients. A value outside Kafka's range is an error, also if the property has no effect here.

use std::str::FromStr;

use seedlog_commands::client_options::ClientOptions;
use seedlog_core::{config::OverrideMap, controller::decide::invalid_topic_name};
use seedlog_server::config::resolve_all_placeholders;

use self::Kind::{Boolean, Name, NoClass, Number, OneOf, OneOfAnyCase, SomeOf, Text};
use super::{ToolError, usage};

pub(crate) enum Kind {
    /// With its inclusive bounds.
    Number(i64, i64),
    Boolean,
    /// The choices are separated by blanks.
    OneOf(&'static str),
    OneOfAnyCase(&'static str),
    /// A list of at least one of the choices.
    SomeOf(&'static str),
    /// A text that could name a topic.
    Name,
    /// Anything but the empty string.
    Text,
    /// A list of Java classes that change records, which must be empty.
    NoClass,
}

/// Names, separated by blanks, and their valid values.
type Rules = &'static [(&'static str, Kind)];

const INT: i64 = i32::MAX as i64;

pub(crate) const COMMON: Rules = &[
    (
        "reconnect.backoff.ms reconnect.backoff.max.ms retry.backoff.ms retry.backoff.max.ms metadata.max.age.ms \
         metrics.sample.window.ms metadata.recovery.rebootstrap.trigger.ms bootstrap.resolve.timeout.ms",
        Number(0, i64::MAX),
    ),
    (
        "connections.max.idle.ms socket.connection.setup.timeout.ms socket.connection.setup.timeout.max.ms",
        Number(i64::MIN, i64::MAX),
    ),
    (
        "request.timeout.ms default.api.timeout.ms retries",
        Number(0, INT),
    ),
    ("send.buffer.bytes receive.buffer.bytes", Number(-1, INT)),
    ("metrics.num.samples", Number(1, INT)),
    ("enable.metrics.push metadata.cluster.check.enable", Boolean),
    (
        "client.dns.lookup",
        OneOf("use_all_dns_ips resolve_canonical_bootstrap_servers_only"),
    ),
    ("metrics.recording.level", OneOf("INFO DEBUG TRACE")),
    (
        "metadata.recovery.strategy",
        OneOfAnyCase("none rebootstrap"),
    ),
];

pub(crate) const PRODUCER: Rules = &[
    (
        "buffer.memory linger.ms max.block.ms partitioner.availability.timeout.ms",
        Number(0, i64::MAX),
    ),
    (
        "batch.size delivery.timeout.ms max.request.size",
        Number(0, INT),
    ),
    ("max.in.flight.requests.per.connection", Number(1, INT)),
    ("metadata.max.idle.ms", Number(5_000, i64::MAX)),
    ("transaction.timeout.ms", Number(-INT - 1, INT)),
    ("compression.gzip.level", OneOf("-1 1 2 3 4 5 6 7 8 9")),
    ("compression.lz4.level", Number(1, 17)),
    ("compression.zstd.level", Number(-131_072, 22)),
    ("acks", OneOf("all -1 0 1")),
    (
        "enable.idempotence partitioner.ignore.keys partitioner.adaptive.partitioning.enable partitioner.rack.aware \
         transaction.two.phase.commit.enable",
        Boolean,
    ),
    (
        "partitioner.class",
        OneOf("org.apache.kafka.clients.producer.RoundRobinPartitioner"),
    ),
    ("interceptor.classes", NoClass),
];

pub(crate) const CONSUMER: Rules = &[
    (
        "auto.commit.interval.ms max.partition.fetch.bytes fetch.min.bytes fetch.max.bytes fetch.max.wait.ms",
        Number(0, INT),
    ),
    (
        "max.poll.records max.poll.interval.ms session.timeout.ms heartbeat.interval.ms",
        Number(1, INT),
    ),
    (
        "enable.auto.commit check.crcs exclude.internal.topics allow.auto.create.topics",
        Boolean,
    ),
    ("isolation.level", OneOf("read_committed read_uncommitted")),
    ("group.protocol", OneOfAnyCase("classic consumer")),
    ("group.id", Text),
    ("group.instance.id", Name),
    ("internal.throw.on.fetch.stable.offset.unsupported", Boolean),
    (
        "partition.assignment.strategy",
        SomeOf(
            "org.apache.kafka.clients.consumer.RangeAssignor org.apache.kafka.clients.consumer.RoundRobinAssignor \
             org.apache.kafka.clients.consumer.StickyAssignor org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
        ),
    ),
    ("interceptor.classes", NoClass),
];

/// Replaces the placeholders of config providers, and validates the result.
pub(crate) fn resolve(properties: &mut OverrideMap, rules: Rules) -> Result<(), ToolError> {
    resolve_all_placeholders(properties).map_err(|problem| conflict(&problem))?;
    validate(properties, rules)
}

pub(crate) fn validate(properties: &OverrideMap, rules: Rules) -> Result<(), ToolError> {
    for (names, kind) in rules {
        for (name, value) in names
            .split(' ')
            .filter_map(|it| properties.get_key_value(it))
        {
            if let Some(expected) = kind.unmet(value.trim()) {
                return Err(invalid(name, value, &expected));
            }
        }
    }
    Ok(())
}

/// Has Kafka's wording, up to the reason.
pub(crate) fn invalid(name: &str, value: &str, expected: &str) -> ToolError {
    conflict(&format!(
        "Invalid value {value} for configuration {name}: expected {expected}"
    ))
}

pub(crate) fn conflict(problem: &str) -> ToolError {
    usage(format!(
        "org.apache.kafka.common.config.ConfigException: {problem}"
    ))
}

impl Kind {
    /// Describes the valid values, unless this is one.
    fn unmet(&self, value: &str) -> Option<String> {
        let has = |choices: &str, value: &str| choices.split(' ').any(|it| it == value);
        let one_of = |choices: &str| format!("one of {}", choices.replace(' ', ", "));
        let (is_valid, expected) = match self {
            Number(min, max) => (
                value
                    .parse()
                    .is_ok_and(|it: i64| (*min..=*max).contains(&it)),
                format!("a whole number from {min} to {max}"),
            ),
            Boolean => return OneOfAnyCase("true false").unmet(value),
            OneOf(choices) => (has(choices, value), one_of(choices)),
            OneOfAnyCase(choices) => (has(choices, &value.to_lowercase()), one_of(choices)),
            SomeOf(choices) => (
                value.split(',').all(|it| has(choices, it.trim())),
                format!("a list, each {}", one_of(choices)),
            ),
            Name => (
                invalid_topic_name(value).is_none(),
                "up to 249 ASCII letters, digits, '.', '_' and '-'".to_owned(),
            ),
            Text => (!value.is_empty(), "a name".to_owned()),
            NoClass => (
                value.is_empty(),
                "nothing, since there are no Java classes".to_owned(),
            ),
        };
        (!is_valid).then_some(expected)
    }
}

/// Takes a number or a boolean that was validated.
pub(crate) fn take<T: FromStr>(properties: &mut OverrideMap, name: &str) -> Option<T> {
    properties.remove(name)?.trim().to_lowercase().parse().ok()
}

/// Takes the properties that the console producer and consumer share.
pub(crate) fn take_options(
    properties: &mut OverrideMap,
    default_id: &str,
) -> Result<ClientOptions, ToolError> {
    validate(properties, COMMON)?;
    // The flag replaces it, as in Kafka.
    properties.remove("bootstrap.servers");

    let id = properties.remove("client.id");
    // With 0, no request could succeed, or the client would spin.
    let mut interval = |name| take(properties, name).map(|it: u64| it.clamp(1, INT as u64));
    Ok(ClientOptions {
        id: Some(id.as_deref().unwrap_or(default_id).trim().to_owned()),
        request_timeout_ms: interval("request.timeout.ms"),
        retry_backoff_ms: interval("retry.backoff.ms"),
        metadata_max_age_ms: interval("metadata.max.age.ms"),
    })
}
