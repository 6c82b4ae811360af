//! `kafka-topics`.

mod describe;

use std::collections::BTreeMap;

use seedlog_commands::{
    bootstrap::unexpected,
    java,
    output::print,
    session::{check, wire},
    topic::{setting, warn_without_effect},
};
use seedlog_core::{
    client::{AdminCall, AdminResult, NewTopic},
    ids::{NodeId, TopicName},
    protocol::{
        ErrorCode,
        messages::{
            CreatePartitionsAssignment, CreatePartitionsRequestData, CreatePartitionsTopic,
            MetadataResponseTopic,
        },
    },
};

use super::{
    Flags, Tool, ToolError,
    admin::{Admin, topic_pattern},
    failure,
    target::Target,
    usage,
};
use crate::cause;

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-topics",
    operands: "",
    flags: "bootstrap-server= command-config= list create describe alter delete topic= topic-id= partitions= replication-factor= \
            replica-assignment= config= if-exists if-not-exists exclude-internal under-replicated-partitions unavailable-partitions \
            under-min-isr-partitions at-min-isr-partitions topics-with-overrides partition-size-limit-per-response=",
    rejected: &[("--delete-config", "Kafka ignores it; use kafka-configs")],
    run,
};

/// Stands in for the start of a JVM, during which the other brokers of a new cluster register.
const BROKERS_WAIT_MS: u64 = 10_000;

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let outcome = match flags.action(&["list", "create", "describe", "alter", "delete"])? {
        "list" => list(flags),
        "create" => create(flags),
        "describe" => describe::run(flags),
        "alter" => alter(flags),
        _ => delete(flags),
    };
    // Scripts look for "already exists" there.
    if let Err(error @ ToolError::Command(_)) = &outcome {
        print(format_args!(
            "Error while executing topic command : {}",
            cause(error, java::message)
        ))?;
    }
    outcome
}

/// The topics that the flags name.
struct Selection {
    pattern: Option<String>,
    excludes_internal: bool,
    may_be_empty: bool,
}

impl Selection {
    fn new(flags: &mut Flags, pattern: Option<String>) -> Self {
        Self {
            excludes_internal: flags.has("exclude-internal"),
            may_be_empty: flags.has("if-exists") || pattern.as_deref().is_none_or(str::is_empty),
            pattern,
        }
    }

    fn topics(
        &self,
        admin: &mut Admin<'_>,
    ) -> Result<BTreeMap<String, MetadataResponseTopic>, ToolError> {
        let pattern = self.pattern.as_deref().unwrap_or(".*");
        let regex = topic_pattern(pattern)?;
        let mut topics = admin.topics()?;
        topics
            .retain(|name, it| regex.is_match(name) && !(self.excludes_internal && it.is_internal));
        if topics.is_empty() && !self.may_be_empty {
            return Err(failure(format!(
                "Topic '{pattern}' does not exist as expected"
            )));
        }
        Ok(topics)
    }
}

fn list(mut flags: Flags) -> Result<(), ToolError> {
    let pattern = flags.value("topic")?;
    let selection = Selection {
        may_be_empty: true,
        ..Selection::new(&mut flags, pattern)
    };
    let topics = selection.topics(&mut Admin::new(&Target::new(flags)?)?)?;
    if topics.is_empty() {
        print("")?;
    }
    Ok(topics.keys().try_for_each(print)?)
}

fn create(mut flags: Flags) -> Result<(), ToolError> {
    let name = flags.required("topic")?;
    let configs = flags.values("config").into_iter().map(|it| {
        let (name, value) = setting(&it).map_err(usage)?;
        Ok((name.trim().to_owned(), value.trim().to_owned()))
    });
    let configs = configs.collect::<Result<Vec<_>, ToolError>>()?;
    warn_without_effect(&configs);
    let assignments = assignments(&mut flags)?;
    let (partitions, replication_factor): (Option<i32>, Option<i16>) = match assignments.is_empty()
    {
        true => (
            flags.value("partitions")?,
            flags.value("replication-factor")?,
        ),
        false => (None, None),
    };
    let may_exist = flags.has("if-not-exists");
    let target = Target::new(flags)?;
    if name.contains(['.', '_']) {
        print(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid \
             issues it is best to use either, but not both.",
        )?;
    }
    if replication_factor.is_some_and(|it| it < 1) {
        return Err(failure(
            "The replication factor must be between 1 and 32767 inclusive",
        ));
    }
    if partitions.is_some_and(|it| it < 1) {
        return Err(failure("The partitions must be greater than 0"));
    }
    let mut admin = Admin::new(&target)?;
    let replicas = replication_factor.map_or(1, i16::unsigned_abs);
    admin.await_brokers(replicas.into(), BROKERS_WAIT_MS)?;
    let assignments = assignments
        .into_iter()
        .map(|ids| ids.into_iter().map(NodeId).collect());
    let topic = NewTopic {
        name: TopicName::new(&name),
        partitions,
        replication_factor,
        assignments: (0..).zip(assignments).collect(),
        configs: configs
            .into_iter()
            .map(|(name, value)| (name, Some(value)))
            .collect(),
    };
    let outcome = admin.call(AdminCall::CreateTopics {
        topics: vec![topic],
        validate_only: false,
    })?;
    let AdminResult::Created(mut created) = outcome.response else {
        return Err(unexpected().into());
    };
    match created.pop_first().ok_or_else(unexpected)?.1 {
        Ok(_) => Ok(print(format_args!("Created topic {name}."))?),
        // An attempt whose response was lost may have created it.
        Err(error)
            if error.code == ErrorCode::TopicAlreadyExists
                && (may_exist || outcome.repeats > 0) =>
        {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads `1:2,2:3`: the replicas of each partition.
fn assignments(flags: &mut Flags) -> Result<Vec<Vec<i32>>, ToolError> {
    let partitions = flags.list::<String>("replica-assignment")?.into_iter();
    let parsed = partitions.map(|it| it.split(':').map(|id| id.trim().parse().ok()).collect());
    let parsed: Option<_> = parsed.collect();
    parsed.ok_or_else(|| usage("--replica-assignment must have the form ID:ID,ID:ID"))
}

fn alter(mut flags: Flags) -> Result<(), ToolError> {
    let pattern = flags.required("topic")?;
    let selection = Selection::new(&mut flags, Some(pattern));
    let count = flags
        .value("partitions")?
        .ok_or_else(|| usage("--partitions is required"))?;
    let assignments = assignments(&mut flags)?;
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let topics = selection
        .topics(&mut admin)?
        .into_iter()
        .map(|(name, topic)| {
            // The flag lists the existing partitions too.
            let added = assignments.iter().skip(topic.partitions.len());
            let added =
                added.map(|ids| CreatePartitionsAssignment::default().with_broker_ids(ids.clone()));
            CreatePartitionsTopic::default()
                .with_name(wire(&name))
                .with_count(count)
                .with_assignments((!assignments.is_empty()).then(|| added.collect()))
        });
    let request = CreatePartitionsRequestData::default()
        .with_topics(topics.collect())
        .with_timeout_ms(admin.request_timeout_ms());
    let response = admin.request(None, &request, |response| {
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.map(drop)
}

fn delete(mut flags: Flags) -> Result<(), ToolError> {
    let pattern = flags.required("topic")?;
    let selection = Selection::new(&mut flags, Some(pattern));
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let topics = Vec::from_iter(
        selection
            .topics(&mut admin)?
            .keys()
            .map(|it| TopicName::new(it)),
    );
    if topics.is_empty() {
        return Ok(());
    }
    let AdminResult::Deleted(deleted) = admin.call(AdminCall::DeleteTopics { topics })?.response
    else {
        return Err(unexpected().into());
    };
    // Each existed a moment ago.
    let mut errors = deleted.into_values().filter_map(Result::err);
    let error = errors.find(|it| it.code != ErrorCode::UnknownTopicOrPartition);
    error.map_or(Ok(()), |it| Err(it.into()))
}
