//! `kafka-console-consumer`: turns its flags and properties into the options of `seedlog consume`.

use std::{io, process::ExitCode};

use seedlog_commands::{
    bootstrap::{CommandError, block_on},
    consume::{ConsoleConsumer, ConsumeArgs, consume},
    interrupts::Interrupts,
    java,
    output::{print, print_error, print_note},
    times,
};
use seedlog_core::{
    client::OffsetReset,
    config::OverrideMap,
    protocol::messages::{MetadataRequestData, MetadataResponseData},
    time::Timestamp,
};
use tokio::task;

use super::{assignments, formatter};
use crate::{
    Flags, Tool, ToolError,
    admin::{Admin, whole_match},
    client,
    client::{conflict, invalid, take},
    groups::duration_ms,
    target::{Target, parse},
    usage,
};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    operands: "",
    flags: "bootstrap-server= topic= include|whitelist= command-config|consumer.config= command-property|consumer-property= formatter= \
            formatter-config= formatter-property|property= key-deserializer= value-deserializer= skip-message-on-error from-beginning \
            max-messages= timeout-ms= group= partition= offset= isolation-level= enable-systest-events",
    rejected: &[],
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let mut properties = properties(&mut flags)?;
    let topics = Topics::new(&mut flags, &mut properties)?;
    let (format, mut words) = formatter::take(&mut flags)?;
    let console = position(&mut flags, &mut properties, &mut words)?;
    // Kafka reads -1 as no limit, and stops at once below that.
    let count = flags.value::<i32>("max-messages")?.filter(|it| *it != -1);
    words.extend(count.map(|it| format!("--max-messages={}", it.max(0))));
    let timeout_ms = flags
        .value::<i64>("timeout-ms")?
        .and_then(|it| u64::try_from(it).ok());
    let timeout_ms = timeout_ms.map(|it| it.min(u32::MAX.into()));
    let reports_end = flags.has("enable-systest-events");
    let mut target = Target::with(flags, properties)?;
    target.bootstrap.timeout_ms = timeout_ms.or(target.bootstrap.timeout_ms);

    // Mistakes in the flags must not wait for the topic.
    let mut args: ConsumeArgs = parse("--quiet --topic=t", &words)?;
    args.bootstrap = target.bootstrap.clone();
    // Here it also ends an idle consumer.
    args.bootstrap.timeout_ms = timeout_ms;
    (args.console, args.format.console) = (Box::new(console), format);

    let ended = block_on(async { Ok(read(&mut args, topics, target).await) })?;
    if let Err(error @ ToolError::Usage(_)) = ended {
        return Err(error);
    }
    let status = report(ended, &args);
    if reports_end {
        print("shutdown_complete")?;
    }
    match status == ExitCode::SUCCESS {
        true => Ok(()),
        false => Err(ToolError::Reported(status)),
    }
}

/// Takes the client's properties, with the flags that stand for one.
fn properties(flags: &mut Flags) -> Result<OverrideMap, ToolError> {
    let (mut properties, assigned) = (
        flags.properties("command-config")?,
        assignments(flags, "command"),
    );
    let flag = flags.value::<String>("group")?;
    let sources = [
        flag.as_ref(),
        properties.get("group.id"),
        assigned.get("group.id"),
    ];
    let ids = Vec::from_iter(sources.into_iter().flatten());
    if ids.iter().any(|it| *it != ids[0]) {
        return Err(usage(format!(
            "The group ids provided in different places do not match. Detected group ids: {}",
            java::joined(ids.iter().map(|it| format!("'{it}'")), ", ")
        )));
    }
    properties.extend(assigned);
    for (name, value) in [
        ("group.id", flag),
        ("isolation.level", flags.value("isolation-level")?),
    ] {
        properties.extend(value.map(|it| (name.to_owned(), it)));
    }
    client::resolve(&mut properties, client::CONSUMER)?;

    let protocol = properties
        .get("group.protocol")
        .map(|it| it.trim().to_lowercase());
    let (protocol, excluded) = match protocol.as_deref() {
        Some("consumer") => (
            "consumer",
            "partition.assignment.strategy heartbeat.interval.ms session.timeout.ms",
        ),
        _ => ("classic", "group.remote.assignor"),
    };
    if let Some(name) = excluded.split(' ').find(|it| properties.contains_key(*it)) {
        return Err(conflict(&format!(
            "{name} cannot be set when group.protocol={protocol}"
        )));
    }
    let millis = |name: &str, default: u32| {
        properties
            .get(name)
            .and_then(|it| it.trim().parse().ok())
            .unwrap_or(default)
    };
    if millis("heartbeat.interval.ms", 3_000) >= millis("session.timeout.ms", 45_000) {
        return Err(conflict(
            "Heartbeat must be set lower than the session timeout",
        ));
    }
    Ok(properties)
}

/// Takes what decides which records are read. Adds to `words` what `seedlog consume` has flags for.
fn position(
    flags: &mut Flags,
    properties: &mut OverrideMap,
    words: &mut Vec<String>,
) -> Result<ConsoleConsumer, ToolError> {
    let from_beginning = flags.has("from-beginning");
    let (offset_reset, reset_time) = offset_reset(properties, from_beginning)?;
    let partition = flags.value::<i32>("partition")?;
    let offset = flags.value::<String>("offset")?.map(|it| it.to_lowercase());
    let group = properties.remove("group.id");
    words.extend(partition.map(|it| format!("--partition={it}")));
    words.extend(offset.map(|it| format!("--offset={it}")));
    words.extend(
        take::<String>(properties, "isolation.level").map(|it| format!("--isolation-level={it}")),
    );
    words.extend(from_beginning.then(|| "--from-beginning".to_owned()));

    if let Some(group) = group {
        words.push(format!("--group={}", group.trim()));
        words.extend(
            take::<u32>(properties, "session.timeout.ms")
                .map(|it| format!("--session-timeout-ms={it}")),
        );
    } else if partition.is_none() && !from_beginning {
        // Kafka's tool joins a new group, which has no offsets.
        match (offset_reset, reset_time) {
            (_, Some(time)) => words.push(format!("--timestamp={}", time.as_millis())),
            (OffsetReset::Earliest, None) => words.push("--from-beginning".to_owned()),
            (OffsetReset::Latest, None) => {}
            (OffsetReset::None, None) => {
                return Err(usage(
                    "NoOffsetForPartitionException: auto.offset.reset=none needs --group or --partition",
                ));
            }
        }
    }
    Ok(ConsoleConsumer {
        client: client::take_options(properties, "console-consumer")?,
        offset_reset: Some(offset_reset),
        reset_time,
        never_commits: take(properties, "enable.auto.commit") == Some(false),
        skips_checksums: take(properties, "check.crcs") == Some(false),
    })
}

/// Also returns the time of `by_duration`.
fn offset_reset(
    properties: &mut OverrideMap,
    from_beginning: bool,
) -> Result<(OffsetReset, Option<Timestamp>), ToolError> {
    let given = properties.remove("auto.offset.reset");
    match given.as_deref().map(str::trim) {
        None | Some("earliest") if from_beginning => Ok((OffsetReset::Earliest, None)),
        Some(other) if from_beginning => Err(usage(format!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={other}', please remove one option"
        ))),
        None | Some("latest") => Ok((OffsetReset::Latest, None)),
        Some("earliest") => Ok((OffsetReset::Earliest, None)),
        Some("none") => Ok((OffsetReset::None, None)),
        Some(other) => {
            let millis = other.strip_prefix("by_duration:").and_then(duration_ms);
            let millis = millis.ok_or_else(|| {
                invalid(
                    "auto.offset.reset",
                    other,
                    "earliest, latest, none or by_duration:PnDTnHnMnS",
                )
            })?;
            let time = Timestamp::from_millis(times::now_ms().saturating_sub(millis).max(0));
            Ok((OffsetReset::Earliest, Some(time)))
        }
    }
}

async fn read(
    args: &mut ConsumeArgs,
    topics: Topics,
    target: Target,
) -> Result<ExitCode, ToolError> {
    let mut interrupts = Interrupts::listen()?;
    let timeout_ms = args.bootstrap.timeout_ms.unwrap_or(u64::MAX);
    let names =
        task::spawn_blocking(move || topics.await_names(&mut Admin::new(&target)?, timeout_ms));
    args.topics = tokio::select! {
        status = interrupts.first() => return Ok(status),
        names = names => names.map_err(io::Error::other)??,
    };
    if args.topics.is_empty() {
        args.tally.on_timeout();
        return Ok(ExitCode::SUCCESS);
    }
    Ok(consume(args).await?)
}

/// Prints the lines with which Kafka's tool ends. Scripts take the count from the last one.
fn report(ended: Result<ExitCode, ToolError>, args: &ConsumeArgs) -> ExitCode {
    const TERMINATING: &str = "ERROR Error processing message, terminating consumer process:";
    let tally = &args.tally;
    if tally.has_timed_out() {
        print_note(TERMINATING);
        print_note(format_args!("{}TimeoutException", java::ERRORS));
    }
    let status = ended.unwrap_or_else(|error| match error {
        ToolError::Command(CommandError::Io(error))
            if error.kind() == io::ErrorKind::BrokenPipe =>
        {
            print_note("Unable to write to standard out, closing consumer.");
            ExitCode::SUCCESS
        }
        error => {
            let text = args.bootstrap.explain_denial(error, "Read");
            if !tally.has_timed_out() {
                print_note(TERMINATING);
            }
            if let Some((_, exception)) = EXCEPTIONS.iter().find(|it| text.contains(it.0)) {
                print_note(format_args!("{}{exception}", java::ERRORS));
            }
            print_error(text);
            ExitCode::FAILURE
        }
    });
    print_note(format_args!(
        "Processed a total of {} messages",
        tally.records()
    ));
    status
}

/// A part of our message, and what Kafka logs for that failure.
const EXCEPTIONS: [(&str, &str); 3] = [
    (
        "TOPIC_AUTHORIZATION_FAILED",
        "TopicAuthorizationException: Not authorized to access topics",
    ),
    (
        "GROUP_AUTHORIZATION_FAILED",
        "GroupAuthorizationException: Not authorized to access group",
    ),
    ("no broker responded", "TimeoutException"),
];

enum Topics {
    Named { topic: String, may_create: bool },
    Matching { pattern: String, has_internal: bool },
}

impl Topics {
    fn new(flags: &mut Flags, properties: &mut OverrideMap) -> Result<Self, ToolError> {
        let may_create = take(properties, "allow.auto.create.topics").unwrap_or(true);
        let has_internal = take(properties, "exclude.internal.topics") == Some(false);
        Ok(match flags.value("include")? {
            Some(pattern) => Self::Matching {
                pattern,
                has_internal,
            },
            None => Self::Named {
                topic: flags.required("topic")?,
                may_create,
            },
        })
    }

    /// Waits until there is a topic to read, and returns none if the time is up.
    fn await_names(self, admin: &mut Admin<'_>, timeout_ms: u64) -> Result<Vec<String>, ToolError> {
        match self {
            Self::Named { topic, may_create } => {
                if !admin.await_topic(&topic, may_create, 0)? {
                    print_note(format_args!("waiting for topic {topic} to be created"));
                }
                Ok(Vec::from_iter(
                    admin
                        .await_topic(&topic, may_create, timeout_ms)?
                        .then_some(topic),
                ))
            }
            Self::Matching {
                pattern,
                has_internal,
            } => {
                let regex = whole_match(&pattern)?;
                let matching = |metadata: &MetadataResponseData| {
                    let names = metadata
                        .topics
                        .iter()
                        .filter(|it| has_internal || !it.is_internal)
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
