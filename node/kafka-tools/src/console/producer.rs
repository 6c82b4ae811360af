//! `kafka-console-producer`: turns its flags and properties into the options of `seedlog produce`.

use regex_lite::Regex;
use seedlog_commands::{
    bootstrap::block_on,
    client_options::ClientOptions,
    output::print_note,
    produce,
    produce::{ConsoleProducer, HeaderSyntax, LineReader},
};
use seedlog_core::{
    batch::Compression,
    client::{Acks, ProducerConfig},
    config::OverrideMap,
    ids::TopicName,
};

use super::{assignments, note_remaining, properties, switch};
use crate::{
    Flags, Tool, ToolError,
    admin::Admin,
    client,
    client::{conflict, invalid, take},
    target::{Target, parse, reported},
    usage,
};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    operands: "",
    flags: "bootstrap-server|broker-list= topic= command-config|producer.config= command-property|producer-property= reader-config= \
            reader-property|property= line-reader= sync request-required-acks= compression-codec? batch-size= \
            max-partition-memory-bytes= timeout= max-block-ms= message-send-max-retries= retry-backoff-ms= request-timeout-ms= \
            metadata-expiry-ms= max-memory-bytes= socket-buffer-size=",
    rejected: &[],
    run,
};

/// Each of these flags replaces a property. A later one wins.
const OVERRIDES: [(&str, &str); 11] = [
    ("request-required-acks", "acks"),
    ("timeout", "linger.ms"),
    ("batch-size", "batch.size"),
    ("max-partition-memory-bytes", "batch.size"),
    ("max-block-ms", "max.block.ms"),
    ("message-send-max-retries", "retries"),
    ("retry-backoff-ms", "retry.backoff.ms"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("metadata-expiry-ms", "metadata.max.age.ms"),
    ("max-memory-bytes", "buffer.memory"),
    ("socket-buffer-size", "send.buffer.bytes"),
];

/// The defaults of Kafka's tool that decide which settings conflict.
const REQUEST_TIMEOUT_MS: u64 = 1_500;
const LINGER_MS: u64 = 1_000;

/// The most that an idempotent producer may have in flight.
const IN_FLIGHT_MAX: usize = 5;

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let (topic, reader) = reader(&mut flags)?;
    let mut properties = properties(&mut flags, "command")?;
    for (flag, name) in OVERRIDES {
        properties.extend(flags.value(flag)?.map(|value| (name.to_owned(), value)));
    }
    client::resolve(&mut properties, client::PRODUCER)?;
    let client = client::take_options(&mut properties, "console-producer")?;
    let compression = compression(&mut flags, &mut properties)?;
    let mut config = config(&mut properties, compression, &client)?;
    let is_idempotent = is_idempotent(&mut properties, &config)?;
    config.guarantee_message_order = !is_idempotent;
    let is_sync = flags.has("sync");
    if is_sync {
        config.linger_ms = 0;
    }
    let ignores_keys = take(&mut properties, "partitioner.ignore.keys") == Some(true);
    let is_round_robin = properties.remove("partitioner.class").is_some() || ignores_keys;

    let mut target = Target::with(flags, properties)?;
    target.bootstrap.timeout_ms = Some(config.max_block_ms);
    let round_robin = is_round_robin.then(|| partition_count(&target, &topic));
    let console = ConsoleProducer {
        client,
        config,
        is_idempotent,
        reader,
        round_robin: round_robin.transpose()?,
        is_sync,
    };
    let mut args: produce::ProduceArgs = parse("--quiet", &[format!("--topic={topic}")])?;
    args.bootstrap = target.bootstrap;
    args.console = Some(Box::new(console));
    reported(produce::run(&args))
}

/// Also returns the topic, which is a property of the reader.
fn reader(flags: &mut Flags) -> Result<(String, LineReader), ToolError> {
    const CLASS: &str = "org.apache.kafka.tools.LineMessageReader";
    if flags
        .value::<String>("line-reader")?
        .is_some_and(|it| it != CLASS)
    {
        return Err(usage(format!(
            "--line-reader must be {CLASS}; there are no Java classes"
        )));
    }
    let mut properties = flags.properties("reader-config")?;
    properties.insert("topic".to_owned(), flags.required("topic")?);
    properties.extend(assignments(flags, "reader"));

    let null_marker = properties.remove("null.marker");
    let separators = [
        ("key.separator", "\t"),
        ("headers.delimiter", "\t"),
        ("headers.separator", ","),
        ("headers.key.separator", ":"),
    ]
    .map(|(name, default)| {
        (
            name,
            properties
                .remove(name)
                .unwrap_or_else(|| default.to_owned()),
        )
    });
    let equal = |one: &str, other: &str| usage(format!("{one} and {other} may not be equal"));
    for (one, other) in [(1, 2), (1, 3), (2, 3)] {
        if separators[one].1 == separators[other].1 {
            return Err(equal(separators[one].0, separators[other].0));
        }
    }
    if let Some((name, _)) = separators
        .iter()
        .find(|it| null_marker.as_ref() == Some(&it.1))
    {
        return Err(equal("null.marker", name));
    }

    let [key_separator, delimiter, separator, header_key_separator] = separators.map(|it| it.1);
    let headers = HeaderSyntax {
        delimiter,
        separator: Regex::new(&separator)
            .map_err(|error| usage(format!("headers.separator is an invalid regex: {error}")))?,
        key_separator: header_key_separator,
    };
    let mut is_on = |name| switch(&mut properties, name) == Some(true);
    let reader = LineReader {
        headers: is_on("parse.headers").then_some(headers),
        key_separator: is_on("parse.key").then_some(key_separator),
        ignores_errors: is_on("ignore.error"),
        null_marker,
    };
    let topic = properties.remove("topic").unwrap_or_default();
    note_remaining(&properties, "reader");
    Ok((topic, reader))
}

/// Kafka's tool replaces `compression.type` even if the flag is missing.
fn compression(flags: &mut Flags, properties: &mut OverrideMap) -> Result<Compression, ToolError> {
    let name = match flags.take(&["compression-codec"]).pop() {
        Some((_, name)) => name
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| "gzip".to_owned()),
        None => "none".to_owned(),
    };
    if properties
        .remove("compression.type")
        .is_some_and(|it| it != name)
    {
        print_note("ignoring compression.type, as Kafka's tool does; use --compression-codec");
    }
    let codec = produce::compression(name.trim())
        .map_err(|_| invalid("compression.type", &name, "none, gzip, snappy, lz4 or zstd"))?;
    let mut compression = Compression::of(codec);
    if let Compression::Gzip { level } | Compression::Lz4 { level } | Compression::Zstd { level } =
        &mut compression
    {
        *level = take(properties, &format!("compression.{}.level", codec.name())).unwrap_or(*level);
    }
    Ok(compression)
}

/// Without a setting, it lingers less and retries longer than Kafka's tool.
fn config(
    properties: &mut OverrideMap,
    compression: Compression,
    client: &ClientOptions,
) -> Result<ProducerConfig, ToolError> {
    if properties.contains_key("transactional.id") {
        return Err(conflict(
            "transactional.id is set, but this tool starts no transaction",
        ));
    }
    let linger_ms: Option<u64> = take(properties, "linger.ms");
    let attempt_ms = linger_ms
        .unwrap_or(LINGER_MS)
        .saturating_add(client.request_timeout_ms.unwrap_or(REQUEST_TIMEOUT_MS))
        .min(i32::MAX.unsigned_abs().into());
    let delivery_timeout_ms: Option<u64> = take(properties, "delivery.timeout.ms");
    if delivery_timeout_ms.is_some_and(|it| it < attempt_ms) {
        return Err(conflict(
            "delivery.timeout.ms should be equal to or larger than linger.ms + request.timeout.ms",
        ));
    }

    let default = ProducerConfig::default();
    let acks = take::<String>(properties, "acks").and_then(|it| produce::acks(&it).ok());
    let buffer_memory = take(properties, "buffer.memory").unwrap_or(default.buffer_memory);
    let max_request_size = take(properties, "max.request.size").unwrap_or(default.max_request_size);
    Ok(ProducerConfig {
        acks: acks.unwrap_or(default.acks),
        batch_size: take(properties, "batch.size").unwrap_or(default.batch_size),
        linger_ms: linger_ms.unwrap_or(default.linger_ms).min(attempt_ms),
        compression,
        max_in_flight: take(properties, "max.in.flight.requests.per.connection")
            .unwrap_or(default.max_in_flight),
        retries: take(properties, "retries").unwrap_or(default.retries),
        delivery_timeout_ms: delivery_timeout_ms
            .unwrap_or_else(|| default.delivery_timeout_ms.max(attempt_ms)),
        max_block_ms: take::<u64>(properties, "max.block.ms")
            .map_or(default.max_block_ms, |it| it.min(u32::MAX.into())),
        max_request_size: max_request_size.min(buffer_memory),
        buffer_memory,
        ..default
    })
}

fn is_idempotent(properties: &mut OverrideMap, config: &ProducerConfig) -> Result<bool, ToolError> {
    let is_possible = config.acks == Acks::All && config.retries > 0;
    match take(properties, "enable.idempotence").unwrap_or(is_possible) {
        true if !is_possible => Err(conflict(
            "enable.idempotence=true needs acks=all, and retries above 0",
        )),
        true if config.max_in_flight > IN_FLIGHT_MAX => Err(conflict(
            "an idempotent producer needs max.in.flight.requests.per.connection of at most 5",
        )),
        is_enabled => Ok(is_enabled),
    }
}

/// Lets the broker create the topic first.
fn partition_count(target: &Target, topic: &str) -> Result<u64, ToolError> {
    let bootstrap = &target.bootstrap;
    Admin::new(target)?.await_topic(topic, true, bootstrap.effective_timeout_ms())?;
    let partitions = block_on(bootstrap.partitions(&TopicName::new(topic), &[]))?;
    Ok(partitions.len().max(1) as u64)
}
