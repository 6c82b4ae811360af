//! `kafka-consumer-groups --delete` and `--delete-offsets`.

use std::{collections::BTreeSet, process::ExitCode};

use seedlog_commands::{
    java,
    output::print,
    session::{check, wire},
};
use seedlog_core::{
    client::{AdminCall, ApiError},
    ids::TopicPartition,
    protocol::{
        ErrorCode,
        messages::{
            OffsetDeleteRequestData,
            offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        },
    },
};

use super::{
    Groups, NAME_WIDTH, cell, description, is_missing, named_partitions, print_problem, print_row,
    target, width,
};
use crate::{
    Flags, ToolError,
    admin::{Admin, ByPartition, by_topic},
    cause, usage,
};

pub(super) fn groups(mut flags: Flags) -> Result<(), ToolError> {
    let groups = Groups::new(&mut flags)?;
    let target = target(flags)?;
    let mut admin = Admin::new(&target)?;
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for id in groups.ids(&mut admin)? {
        match admin.group_call(AdminCall::DeleteGroup { group: id.clone() }) {
            Ok(_) => deleted.push(format!("'{id}'")),
            Err(error) if error.rejection().is_some() => failed.push((id, error)),
            Err(error) => return Err(error),
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        return Ok(print(format_args!(
            "Deletion of requested consumer groups ({deleted}) was successful."
        ))?);
    }
    print_problem("Deletion of some consumer groups failed:")?;
    for (id, error) in &failed {
        print(format_args!(
            "* Group '{id}' could not be deleted due to: {}",
            cause(error, java::exception)
        ))?;
    }
    if !deleted.is_empty() {
        print("")?;
        print(format_args!(
            "These consumer groups were deleted successfully: {deleted}"
        ))?;
    }
    match failed.iter().all(|it| is_missing(&it.1)) {
        true => Ok(()),
        false => Err(ToolError::Reported(ExitCode::FAILURE)),
    }
}

pub(super) fn offsets(mut flags: Flags) -> Result<(), ToolError> {
    let (group, topics) = (flags.required("group")?, flags.values("topic"));
    if topics.is_empty() {
        return Err(usage("--topic is required"));
    }
    let target = target(flags)?;
    let mut admin = Admin::new(&target)?;
    let partitions = named_partitions(&mut admin, &topics)?;
    let (results, problem) = match request_deletion(&mut admin, &group, &partitions) {
        Ok(results) => {
            let problem = "Encountered some partition-level error, see the follow-up details.";
            let has_error = results.values().any(Result::is_err);
            (results, has_error.then(|| problem.to_owned()))
        }
        Err(error) => {
            let error = ApiError::from(error.rejection().map(|it| it.code).ok_or(error)?);
            let results = partitions.into_iter().map(|it| (it, Err(error.clone())));
            (results.collect(), Some(java::message(&error)))
        }
    };
    match &problem {
        Some(problem) => print_problem(problem),
        None => print(format_args!(
            "Request succeeded for deleting offsets from group {group}."
        )),
    }?;
    let widths = [
        width(NAME_WIDTH, results.keys().map(|it| it.topic.as_str())),
        10,
        15,
    ];
    print("")?;
    print_row(&["TOPIC", "PARTITION", "STATUS"], &widths)?;
    for (partition, result) in &results {
        let index = cell(Some(partition.partition).filter(|it| *it >= 0));
        let status = result.as_ref().map_or_else(
            |it| format!("Error: {}", java::exception(it)),
            |()| "Successful".to_owned(),
        );
        print_row(&[partition.topic.as_str(), &index, &status], &widths)?;
    }
    let mut errors = results.values().filter_map(|it| it.as_ref().err());
    match errors.all(|it| it.code == ErrorCode::GroupIdNotFound) {
        true => Ok(()),
        false => Err(ToolError::Reported(ExitCode::FAILURE)),
    }
}

fn request_deletion(
    admin: &mut Admin<'_>,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<ByPartition<Result<(), ApiError>>, ToolError> {
    let coordinator = description(admin, group)?.coordinator;
    let entry = |it: &TopicPartition| {
        OffsetDeleteRequestPartition::default().with_partition_index(it.partition)
    };
    let topics = by_topic(partitions.iter().map(|it| (it, entry(it)))).into_iter();
    let topics = topics.map(|(name, partitions)| {
        OffsetDeleteRequestTopic::default()
            .with_name(wire(name))
            .with_partitions(partitions)
    });
    let request = OffsetDeleteRequestData::default()
        .with_group_id(wire(group))
        .with_topics(topics.collect());
    let response = admin.request(Some(coordinator.0), &request, |it| {
        check(it.error_code, None)
    })?;
    let results = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| {
            (
                TopicPartition::new(topic.name.as_str(), it.partition_index),
                check(it.error_code, None),
            )
        })
    });
    Ok(results.collect())
}
