//! `kafka-console-producer` and `kafka-console-consumer`.

use seedlog_core::{
    config::OverrideMap,
    protocol::messages::{MetadataRequestData, MetadataResponseData},
};

use super::{
    Flags, Tool, ToolError,
    admin::{Admin, whole_match},
    java::decimal,
    target::{Target, execute, parse},
    usage,
};
use crate::cli::{
    Cli, Command,
    consume::{ConsoleFormat, Deserializer},
    output::{print, print_note},
    topic::setting,
};

pub(super) const PRODUCER: Tool = Tool {
    name: "kafka-console-producer",
    operands: "",
    flags: "bootstrap-server|broker-list= topic= command-config|producer.config= command-property|producer-property= reader-config= \
            reader-property|property= request-required-acks= compression-codec? batch-size|max-partition-memory-bytes= timeout= \
            max-block-ms=",
    rejected: &[
        ("--line-reader", "there are no Java classes"),
        (
            "--sync",
            "records keep their order without it, and the exit status tells whether all were acknowledged",
        ),
        (
            "--message-send-max-retries --retry-backoff-ms --request-timeout-ms --metadata-expiry-ms --max-memory-bytes --socket-buffer-size",
            "it tunes Kafka's Java producer; this one retries a record for two minutes",
        ),
    ],
    run: produce,
};
pub(super) const CONSUMER: Tool = Tool {
    name: "kafka-console-consumer",
    operands: "",
    flags: "bootstrap-server= topic= include|whitelist= command-config|consumer.config= command-property|consumer-property= formatter= \
            formatter-config= formatter-property|property= key-deserializer= value-deserializer= skip-message-on-error from-beginning \
            max-messages= timeout-ms= group= partition= offset= isolation-level= enable-systest-events",
    rejected: &[],
    run: consume,
};

fn produce(mut flags: Flags) -> Result<(), ToolError> {
    let mut client = properties(&mut flags, "command")?;
    let mut words = vec![format!("--topic={}", flags.required("topic")?)];
    for (flag, property, own) in [
        ("request-required-acks", "acks", "acks"),
        ("compression-codec", "compression.type", "compression-type"),
        ("batch-size", "batch.size", "batch-size"),
        ("timeout", "linger.ms", "linger-ms"),
    ] {
        let fallback = client.remove(property);
        // Only the codec may lack its value.
        let given = flags
            .take(&[flag])
            .pop()
            .map(|it| it.1.unwrap_or_else(|| "gzip".to_owned()));
        words.extend(given.or(fallback).map(|it| format!("--{own}={it}")));
    }
    if switch(&mut client, "enable.idempotence") == Some(false) {
        words.push("--no-idempotence".to_owned());
    }
    let mut reader = properties(&mut flags, "reader")?;
    let separator = reader.remove("key.separator");
    if switch(&mut reader, "parse.key") == Some(true) {
        words.push(format!(
            "--key-separator={}",
            separator.as_deref().unwrap_or("\t")
        ));
    }
    words.extend(
        reader
            .remove("null.marker")
            .map(|it| format!("--null-literal={it}")),
    );
    reject_remaining(&reader)?;
    let mut command = parse::<Cli>("produce --quiet", &words)?.command;
    if let Command::Produce(args) = &mut command {
        let timeout_ms = flags.value("max-block-ms")?;
        args.bootstrap = Target::with(flags, client)?.bootstrap;
        args.bootstrap.timeout_ms = timeout_ms.or(args.bootstrap.timeout_ms);
    }
    execute(command)
}

fn consume(mut flags: Flags) -> Result<(), ToolError> {
    let mut client = properties(&mut flags, "command")?;
    let topics = match flags.value("include")? {
        Some(pattern) => Topics::Matching(pattern),
        None => Topics::Named(flags.required("topic")?),
    };
    let mut words = flags.forward(&["partition", "offset"]);
    let count = flags.value::<i64>("max-messages")?.filter(|it| *it != -1);
    words.extend(count.map(|it| format!("--max-messages={it}")));
    for (flag, property) in [
        ("group", "group.id"),
        ("isolation-level", "isolation.level"),
    ] {
        let fallback = client.remove(property);
        words.extend(
            flags
                .value(flag)?
                .or(fallback)
                .map(|it| format!("--{flag}={it}")),
        );
    }
    let has = |flag: &str| words.iter().any(|it| it.starts_with(flag));
    if switch(&mut client, "enable.auto.commit") == Some(false) && has("--group=") {
        return Err(usage(
            "enable.auto.commit=false is not supported with a group",
        ));
    }
    let is_earliest = match client.remove("auto.offset.reset").as_deref().map(str::trim) {
        None | Some("latest") => false,
        Some("earliest") => !has("--partition="),
        Some(_) => return Err(usage("auto.offset.reset must be earliest or latest")),
    };
    if flags.has("from-beginning") || is_earliest {
        words.push("--from-beginning".to_owned());
    }
    let mut formatter = properties(&mut flags, "formatter")?;
    let console = console_format(&mut flags, &mut formatter)?;
    words.extend(format_words(formatter)?);
    let (timeout_ms, reports_end) = (
        flags.value("timeout-ms")?,
        flags.has("enable-systest-events"),
    );
    let mut target = Target::with(flags, client)?;
    // Mistakes in the flags must not wait for the topic.
    parse::<Cli>("consume --topic=t", &words)?;
    target.bootstrap.timeout_ms = timeout_ms.or(target.bootstrap.timeout_ms);
    let topics = topics.await_names(&mut Admin::new(&target)?, timeout_ms.unwrap_or(u64::MAX))?;
    if !topics.is_empty() {
        words.extend(topics.iter().map(|it| format!("--topic={it}")));
        let mut command = parse::<Cli>("consume", &words)?.command;
        if let Command::Consume(args) = &mut command {
            args.bootstrap = target.bootstrap;
            // Here it also ends an idle consumer.
            args.bootstrap.timeout_ms = timeout_ms;
            args.format.console = console;
        }
        execute(command)?;
    }
    Ok(reports_end
        .then_some("shutdown_complete")
        .map_or(Ok(()), print)?)
}

enum Topics {
    Named(String),
    Matching(String),
}

impl Topics {
    /// Waits until there is a topic to read, and returns none if the time is up.
    fn await_names(self, admin: &mut Admin<'_>, timeout_ms: u64) -> Result<Vec<String>, ToolError> {
        match self {
            Self::Named(topic) => {
                if !admin.await_topic(&topic, 0)? {
                    print_note(format_args!("waiting for topic {topic} to be created"));
                }
                Ok(Vec::from_iter(
                    admin.await_topic(&topic, timeout_ms)?.then_some(topic),
                ))
            }
            Self::Matching(pattern) => {
                let regex = whole_match(&pattern)?;
                let matching = |metadata: &MetadataResponseData| {
                    let names = metadata
                        .topics
                        .iter()
                        .filter(|it| !it.is_internal)
                        .filter_map(|it| it.name.as_ref());
                    Vec::from_iter(
                        names
                            .map(ToString::to_string)
                            .filter(|it| regex.is_match(it)),
                    )
                };
                print_note("--include reads only the topics that exist when the first one matches");
                let request = MetadataRequestData::default().with_topics(None);
                Ok(matching(&admin.poll(&request, timeout_ms, |it| {
                    !matching(it).is_empty()
                })?))
            }
        }
    }
}

/// Takes the options that `seedlog consume` has no flags for.
fn console_format(
    flags: &mut Flags,
    formatter: &mut OverrideMap,
) -> Result<ConsoleFormat, ToolError> {
    let class = flags.value::<String>("formatter")?;
    let is_silent = match class.as_deref().and_then(|it| it.rsplit('.').next()) {
        None | Some("DefaultMessageFormatter") => false,
        Some("NoOpMessageFormatter") => true,
        Some(_) => {
            return Err(usage(
                "--formatter must be DefaultMessageFormatter or NoOpMessageFormatter; there are no Java classes",
            ));
        }
    };
    let mut deserializer = |field: &str| {
        let fallback = flags.value::<String>(&format!("{field}-deserializer"))?;
        let class = formatter
            .remove(&format!("{field}.deserializer"))
            .or(fallback);
        class.map_or(Ok(None), |it| deserializer(it.trim()))
    };
    let (key, value) = (deserializer("key")?, deserializer("value")?);
    if deserializer("headers")?.is_some() {
        return Err(usage("headers.deserializer must be StringDeserializer"));
    }
    if is_silent {
        formatter.clear();
    }
    // Kafka's tool drops these values before it formats a record.
    let fields = [
        ("print.delivery", "Delivery:NOT_PRESENT"),
        ("print.epoch", "Epoch:NOT_PRESENT"),
    ];
    let constants = fields
        .into_iter()
        .filter(|it| switch(formatter, it.0) == Some(true));
    Ok(ConsoleFormat {
        constants: constants.map(|it| it.1).collect(),
        hides_value: switch(formatter, "print.value") == Some(false) || is_silent,
        line_separator: formatter.remove("line.separator"),
        headers_separator: formatter.remove("headers.separator"),
        key,
        value,
        skips_errors: flags.has("skip-message-on-error"),
    })
}

/// Returns `None` for text, which is printed as it is.
fn deserializer(class: &str) -> Result<Option<Deserializer>, ToolError> {
    let name = class
        .strip_prefix("org.apache.kafka.common.serialization.")
        .and_then(|it| it.strip_suffix("Deserializer"));
    Ok(Some(match name {
        Some("String" | "UUID") => return Ok(None),
        Some("Short") => |bytes| Some(i16::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Integer") => |bytes| Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Long") => |bytes| Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Float") => |bytes| Some(decimal(f32::from_be_bytes(bytes.try_into().ok()?))),
        Some("Double") => |bytes| Some(decimal(f64::from_be_bytes(bytes.try_into().ok()?))),
        _ => {
            return Err(usage(format!(
                "{class} is not supported; only Kafka's deserializers of strings, UUIDs and numbers are"
            )));
        }
    }))
}

fn format_words(mut formatter: OverrideMap) -> Result<Vec<String>, ToolError> {
    let mut words = Vec::new();
    for field in ["timestamp", "partition", "offset", "headers", "key"] {
        if switch(&mut formatter, &format!("print.{field}")) == Some(true) {
            words.push(format!("--print-{field}"));
        }
    }
    for name in ["key.separator", "null.literal"] {
        words.extend(
            formatter
                .remove(name)
                .map(|it| format!("--{}={it}", name.replace('.', "-"))),
        );
    }
    reject_remaining(&formatter).map(|()| words)
}

/// Takes the file of `--KIND-config`, and the values of `--KIND-property`, which win.
fn properties(flags: &mut Flags, kind: &str) -> Result<OverrideMap, ToolError> {
    let mut properties = flags.properties(&format!("{kind}-config"))?;
    for text in flags.values(&format!("{kind}-property")) {
        properties.extend([
            setting(&text).map_err(|_| usage("a property must have the form NAME=VALUE"))?
        ]);
    }
    Ok(properties)
}

fn switch(properties: &mut OverrideMap, name: &str) -> Option<bool> {
    Some(properties.remove(name)?.trim().eq_ignore_ascii_case("true"))
}

fn reject_remaining(properties: &OverrideMap) -> Result<(), ToolError> {
    match properties.keys().next() {
        Some(name) => Err(usage(format!("--property {name} is not supported"))),
        None => Ok(()),
    }
}
