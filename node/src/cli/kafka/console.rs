//! `kafka-console-producer` and `kafka-console-consumer`.

use std::path::PathBuf;

use seedlog_core::config::{OverrideMap, parse_properties};

use super::{
    Flags, Tool, ToolError,
    target::{Target, execute, parse},
    usage,
};
use crate::{
    cli::{Cli, Command, output::print_note, topic::setting},
    config::read_text,
};

pub(super) const PRODUCER: Tool = Tool {
    name: "kafka-console-producer",
    operands: "",
    flags: "bootstrap-server|broker-list= topic= command-config|producer.config= command-property|producer-property= reader-config= \
            reader-property|property= request-required-acks= compression-codec= batch-size= timeout=",
    run: produce,
};
pub(super) const CONSUMER: Tool = Tool {
    name: "kafka-console-consumer",
    operands: "",
    flags: "bootstrap-server= topic= command-config|consumer.config= command-property|consumer-property= formatter-config= \
            formatter-property|property= from-beginning max-messages= timeout-ms= group= partition= offset= isolation-level=",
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
        words.extend(
            flags
                .value(flag)?
                .or(fallback)
                .map(|it| format!("--{own}={it}")),
        );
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
        args.bootstrap = connect(flags, client)?.bootstrap;
    }
    execute(command)
}

fn consume(mut flags: Flags) -> Result<(), ToolError> {
    let mut client = properties(&mut flags, "command")?;
    let topic = flags.required("topic")?;
    let mut words = flags.forward(&["max-messages", "partition", "offset"]);
    words.push(format!("--topic={topic}"));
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
    words.extend(format_words(properties(&mut flags, "formatter")?)?);
    let timeout_ms = flags.value("timeout-ms")?;
    let mut command = parse::<Cli>("consume", &words)?.command;
    let mut target = connect(flags, client)?;
    target.bootstrap.timeout_ms = timeout_ms.or(target.bootstrap.timeout_ms);
    if !target.await_topic(&topic, 0)? {
        print_note(format_args!("waiting for topic {topic} to be created"));
        if !target.await_topic(&topic, timeout_ms.unwrap_or(u64::MAX))? {
            return Ok(());
        }
    }
    if let Command::Consume(args) = &mut command {
        args.bootstrap = target.bootstrap;
        // Here it also ends an idle consumer.
        args.bootstrap.timeout_ms = timeout_ms;
    }
    execute(command)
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
    // These ask for the default.
    formatter.retain(|name, value| match name.as_str() {
        "print.value" => value != "true",
        "key.deserializer" | "value.deserializer" => {
            value != "org.apache.kafka.common.serialization.StringDeserializer"
        }
        _ => true,
    });
    reject_remaining(&formatter).map(|()| words)
}

/// Takes the file of `--KIND-config`, and the values of `--KIND-property`, which win.
fn properties(flags: &mut Flags, kind: &str) -> Result<OverrideMap, ToolError> {
    let mut properties = read_file(flags, &format!("{kind}-config"))?;
    for text in flags.values(&format!("{kind}-property")) {
        properties.extend([
            setting(&text).map_err(|_| usage("a property must have the form NAME=VALUE"))?
        ]);
    }
    Ok(properties)
}

/// Reads the properties file that a flag names, if it is given.
pub(super) fn read_file(flags: &mut Flags, name: &str) -> Result<OverrideMap, ToolError> {
    let Some(path) = flags.value::<PathBuf>(name)? else {
        return Ok(OverrideMap::new());
    };
    let text = read_text(&path)
        .map_err(|error| usage(format!("cannot read {}: {error}", path.display())))?;
    Ok(parse_properties(&text)
        .into_iter()
        .map(|it| (it.name, it.value))
        .collect())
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

fn connect(flags: Flags, client: OverrideMap) -> Result<Target, ToolError> {
    let mut target = Target::new(flags)?;
    if !client.is_empty() {
        target.bootstrap.configure(client).map_err(usage)?;
    }
    Ok(target)
}
