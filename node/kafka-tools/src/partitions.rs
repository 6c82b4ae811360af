//! `kafka-leader-election` and `kafka-delete-records`, and the JSON files that list partitions.

use std::process::ExitCode;

use seedlog_commands::{
    bootstrap::unexpected,
    java,
    output::{print, print_fields},
    session::{check, wire},
};
use seedlog_core::{
    client::{AdminCall, AdminResult, ApiError},
    ids::TopicPartition,
    protocol::{
        ErrorCode,
        messages::{ElectLeadersRequestData, elect_leaders_request::TopicPartitions},
    },
};
use serde_json::Value;

use super::{
    Flags, Tool, ToolError,
    admin::{Admin, ByPartition, by_topic},
    target::Target,
    usage,
};

pub(crate) const LEADER_ELECTION: Tool = Tool {
    name: "kafka-leader-election",
    operands: "",
    flags: "bootstrap-server= command-config|admin.config= election-type= all-topic-partitions topic= partition= path-to-json-file=",
    rejected: &[],
    run: elect,
};
pub(crate) const DELETE_RECORDS: Tool = Tool {
    name: "kafka-delete-records",
    operands: "",
    flags: "bootstrap-server= command-config= offset-json-file=",
    rejected: &[],
    run: delete_records,
};

/// Takes a flag that names a JSON file, and returns the array under `key`.
pub(crate) fn json_list(flags: &mut Flags, flag: &str, key: &str) -> Result<Vec<Value>, ToolError> {
    let text = flags
        .file(flag)?
        .ok_or_else(|| usage(format!("--{flag} is required")))?;
    // Kafka ignores what follows the document.
    let first = serde_json::Deserializer::from_str(&text)
        .into_iter::<Value>()
        .next();
    let mut document = first
        .unwrap_or(Ok(Value::Null))
        .map_err(|error| usage(format!("--{flag}: the file is not JSON: {error}")))?;
    if let Some(version) = document.get("version").filter(|it| **it != 1) {
        return Err(usage(format!(
            "--{flag}: the version must be 1, not {version}"
        )));
    }
    match document.get_mut(key).map(Value::take) {
        Some(Value::Array(entries)) => Ok(entries),
        _ => Err(usage(format!("--{flag}: the file has no array \"{key}\""))),
    }
}

/// Takes a flag that names a list of partitions, and reads the further `fields` of each with `read`.
pub(crate) fn json_partitions<T>(
    flags: &mut Flags,
    flag: &str,
    fields: &str,
    read: fn(&Value) -> Option<T>,
) -> Result<ByPartition<T>, ToolError> {
    let mut partitions = ByPartition::new();
    for (number, entry) in (1..).zip(json_list(flags, flag, "partitions")?) {
        let index = entry["partition"]
            .as_i64()
            .and_then(|it| it.try_into().ok());
        let Some(((topic, index), value)) = entry["topic"].as_str().zip(index).zip(read(&entry))
        else {
            return Err(usage(format!(
                "--{flag}: entry {number} needs a topic, a partition{fields}, with whole numbers that have no quotes: {entry}"
            )));
        };
        if partitions
            .insert(TopicPartition::new(topic, index), value)
            .is_some()
        {
            return Err(usage(format!("--{flag}: {topic}-{index} is listed twice")));
        }
    }
    Ok(partitions)
}

fn elect(mut flags: Flags) -> Result<(), ToolError> {
    let kind = flags.required("election-type")?.to_ascii_uppercase();
    let code = (0..).zip(["PREFERRED", "UNCLEAN"]).find(|it| it.1 == kind);
    let (code, _) = code.ok_or_else(|| usage("--election-type must be preferred or unclean"))?;
    let partitions = if flags.has("all-topic-partitions") {
        None
    } else if let Some(topic) = flags.value::<String>("topic")? {
        let index = flags
            .value("partition")?
            .ok_or_else(|| usage("--topic needs --partition"))?;
        Some([(TopicPartition::new(&topic, index), ())].into())
    } else {
        Some(json_partitions(
            &mut flags,
            "path-to-json-file",
            "",
            |_| Some(()),
        )?)
    };
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let topics = partitions.map(|partitions| {
        let topics = by_topic(partitions.keys().map(|it| (it, it.partition))).into_iter();
        topics
            .map(|(name, indexes)| {
                TopicPartitions::default()
                    .with_topic(wire(name))
                    .with_partitions(indexes)
            })
            .collect()
    });
    let request = ElectLeadersRequestData::default()
        .with_election_type(code)
        .with_topic_partitions(topics)
        .with_timeout_ms(admin.request_timeout_ms());
    let response = admin.request(None, &request, |it| check(it.error_code, None))?;

    let (mut elected, mut unchanged, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            let name = format!("{}-{}", topic.topic, result.partition_id);
            match check(result.error_code, result.error_message.as_ref()) {
                Ok(()) => elected.push(name),
                Err(error) if error.code == ErrorCode::ElectionNotNeeded => unchanged.push(name),
                Err(error) => failed.push(format!("{name}: {}", java::exception(&error))),
            }
        }
    }
    if !elected.is_empty() {
        print(format_args!(
            "Successfully completed leader election ({kind}) for partitions {}",
            elected.join(", ")
        ))?;
    }
    if !unchanged.is_empty() {
        print(format_args!(
            "Valid replica already elected for partitions {}",
            unchanged.join(", ")
        ))?;
    }
    for problem in &failed {
        print(format_args!(
            "Error completing leader election ({kind}) for partition: {problem}"
        ))?;
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(ToolError::Reported(ExitCode::FAILURE)),
    }
}

/// Unlike Kafka's tool, this fails if a partition does.
fn delete_records(mut flags: Flags) -> Result<(), ToolError> {
    let before = json_partitions(&mut flags, "offset-json-file", " and an offset", |it| {
        it["offset"].as_i64()
    })?;
    let target = Target::new(flags)?;
    print("Executing records delete operation")?;
    let AdminResult::RecordsDeleted(results) = Admin::new(&target)?
        .call(AdminCall::DeleteRecords { before })?
        .response
    else {
        return Err(unexpected().into());
    };
    print("Records delete operation completed:")?;
    for (partition, result) in &results {
        let outcome = match result {
            Ok(start) => format!("low_watermark: {start}"),
            Err(code) => format!("error: {}", java::exception(&ApiError::from(*code))),
        };
        print_fields(&[format!("partition: {partition}"), outcome])?;
    }
    match results.values().all(Result::is_ok) {
        true => Ok(()),
        false => Err(ToolError::Reported(ExitCode::FAILURE)),
    }
}
