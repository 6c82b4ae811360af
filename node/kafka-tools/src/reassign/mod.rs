//! `kafka-reassign-partitions`.
//!
//! A broker has one log directory, so a plan may name only that one, and no replica ever moves between directories.

mod plan;
mod throttles;

use std::{collections::BTreeSet, process::ExitCode};

use seedlog_commands::{
    java,
    java::joined,
    output::{print, write_text},
    session::{check, wire},
};
use seedlog_core::protocol::messages::{
    AlterPartitionReassignmentsRequestData,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
};

use self::plan::{LogDirs, Plan};
use super::{
    Flags, Tool, ToolError,
    admin::{Admin, ByPartition, by_topic},
    failure,
    target::Target,
};
use crate::cause;

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-reassign-partitions",
    operands: "",
    flags: "bootstrap-server= bootstrap-controller= command-config= list generate execute verify cancel reassignment-json-file= \
            topics-to-move-json-file= broker-list= disable-rack-aware throttle= additional preserve-throttles \
            disallow-replication-factor-change timeout=",
    rejected: &[(
        "--replica-alter-log-dirs-throttle",
        "a broker has one log directory",
    )],
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    // It limits the wait for moves between log directories.
    flags.value::<u64>("timeout")?;
    let outcome = match flags.action(&["list", "generate", "execute", "verify", "cancel"])? {
        "list" => list(flags),
        "generate" => plan::generate(flags),
        "execute" => execute(flags),
        "verify" => verify(flags),
        _ => cancel(flags),
    };
    if let Err(error @ ToolError::Command(_)) = &outcome {
        print(format_args!("Error: {}", cause(error, java::exception)))?;
    }
    outcome
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn list(flags: Flags) -> Result<(), ToolError> {
    let ongoing = Admin::new(&Target::new(flags)?)?.reassignments()?;
    if ongoing.is_empty() {
        return Ok(print("No partition reassignments found.")?);
    }
    print("Current partition reassignments:")?;
    for (partition, it) in ongoing {
        let parts = [
            ("replicas", it.replicas),
            ("adding", it.adding_replicas),
            ("removing", it.removing_replicas),
        ];
        let parts = parts.iter().filter(|it| !it.1.is_empty());
        let parts = parts.map(|(label, ids)| format!("{label}: {}.", joined(ids, ",")));
        print(format_args!("{partition}: {}", joined(parts, " ")))?;
    }
    Ok(())
}

fn execute(mut flags: Flags) -> Result<(), ToolError> {
    let plan = Plan::new(&mut flags)?;
    let (is_additional, keeps_factor) = (
        flags.has("additional"),
        flags.has("disallow-replication-factor-change"),
    );
    let rate = flags.value::<i64>("throttle")?.filter(|it| *it >= 0);
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let (targets, ongoing) = (plan.replicas(), admin.reassignments()?);
    if targets.is_empty()
        || targets
            .values()
            .any(|it| it.is_empty() || BTreeSet::from_iter(it).len() < it.len())
    {
        return Err(failure(
            "the plan needs partitions, each with replicas on distinct brokers",
        ));
    }
    if !is_additional && !ongoing.is_empty() {
        return Err(failure(
            "Cannot execute because there is an existing partition assignment. --additional starts this one too, or changes the throttle.",
        ));
    }
    let live = admin.node_ids()?;
    if let Some(id) = targets.values().flatten().find(|it| !live.contains(it)) {
        return Err(failure(format!("Unknown broker id {id}")));
    }
    let current = current_replicas(&mut admin, &targets)?;
    let dirs = LogDirs::fetch(&mut admin)?;
    if let Some((id, _, dir)) = plan
        .named_dirs()
        .find(|(id, _, dir)| dirs.of_broker(*id) != Some(dir))
    {
        return Err(failure(format!(
            "{dir} is not the log directory of broker {id}"
        )));
    }
    for line in [
        "Current partition replica assignment",
        "",
        &dirs.json(&current),
        "",
    ] {
        print(line)?;
    }
    print("Save this to use as the --reassignment-json-file option during rollback")?;
    if let Some(rate) = rate {
        print(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        )?;
        throttles::set(&mut admin, rate, &ongoing, &current, &targets)?;
    }
    let changes = targets
        .iter()
        .map(|(it, ids)| (it.clone(), Some(ids.clone())));
    alter(&mut admin, changes.collect(), keeps_factor)?;
    print(format_args!(
        "Successfully started partition reassignment{} for {}",
        plural(targets.len()),
        joined(targets.keys(), ",")
    ))?;
    for (id, partition, dir) in plan.named_dirs() {
        print(format_args!(
            "Successfully started moving log directory to {dir} for replica {partition} with broker {id} "
        ))?;
    }
    Ok(())
}

/// Returns the replicas that the planned partitions have now.
fn current_replicas(
    admin: &mut Admin<'_>,
    targets: &ByPartition<Vec<i32>>,
) -> Result<ByPartition<Vec<i32>>, ToolError> {
    let (mut existing, mut current) = (admin.partitions()?, ByPartition::new());
    for partition in targets.keys() {
        let found = existing
            .remove(partition)
            .ok_or_else(|| failure(format!("Unable to find partition: {partition}")))?;
        current.insert(partition.clone(), found.replica_nodes);
    }
    Ok(current)
}

/// Starts reassignments, and cancels those without replicas.
fn alter(
    admin: &mut Admin<'_>,
    targets: ByPartition<Option<Vec<i32>>>,
    keeps_factor: bool,
) -> Result<(), ToolError> {
    let changes = targets.iter().map(|(it, replicas)| {
        (
            it,
            ReassignablePartition::default()
                .with_partition_index(it.partition)
                .with_replicas(replicas.clone()),
        )
    });
    let topics = by_topic(changes).into_iter();
    let topics = topics.map(|(name, changes)| {
        ReassignableTopic::default()
            .with_name(wire(name))
            .with_partitions(changes)
    });
    let request = AlterPartitionReassignmentsRequestData::default()
        .with_allow_replication_factor_change(!keeps_factor)
        .with_topics(topics.collect());
    let response = admin.request(None, &request, |it| {
        check(it.error_code, it.error_message.as_ref())
    })?;
    let errors = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|it| {
            let error = check(it.error_code, it.error_message.as_ref()).err()?;
            Some(format!(
                "{}-{}: {}",
                topic.name,
                it.partition_index,
                java::message(&error)
            ))
        })
    });
    let errors = Vec::from_iter(errors);
    if errors.is_empty() {
        return Ok(());
    }
    match targets.values().all(Option::is_none) {
        true => print(format_args!(
            "Error cancelling partition reassignment{} for:",
            plural(errors.len())
        )),
        false => print("Error reassigning partition(s):"),
    }?;
    errors.iter().try_for_each(print)?;
    Err(ToolError::Reported(ExitCode::FAILURE))
}

fn verify(mut flags: Flags) -> Result<(), ToolError> {
    let (plan, keeps_throttles) = (Plan::new(&mut flags)?, flags.has("preserve-throttles"));
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let (targets, ongoing, existing) =
        (plan.replicas(), admin.reassignments()?, admin.partitions()?);
    print("Status of partition reassignment:")?;
    for (partition, wanted) in &targets {
        let current = existing
            .get(partition)
            .map_or(&[][..], |it| &it.replica_nodes);
        print(if ongoing.contains_key(partition) {
            format!("Reassignment of partition {partition} is still in progress.")
        } else if current == wanted {
            format!("Reassignment of partition {partition} is completed.")
        } else {
            format!(
                "There is no active reassignment of partition {partition}, but replica set is {} rather than {}.",
                joined(current, ","),
                joined(wanted, ",")
            )
        })?;
    }
    let are_placed = plan.verify_dirs(&mut admin)?;
    if ongoing.is_empty() && are_placed && !keeps_throttles {
        throttles::clear(&mut admin, &targets, "")?;
    }
    Ok(())
}

fn cancel(mut flags: Flags) -> Result<(), ToolError> {
    const NO_MOVES: &str = "None of the specified partition moves are active.";
    let (targets, keeps_throttles) = (
        Plan::new(&mut flags)?.replicas(),
        flags.has("preserve-throttles"),
    );
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let ongoing = Vec::from_iter(
        admin
            .reassignments()?
            .into_keys()
            .filter(|it| targets.contains_key(it)),
    );
    if ongoing.is_empty() {
        print("None of the specified partition reassignments are active.")?;
    } else {
        alter(
            &mut admin,
            ongoing.iter().map(|it| (it.clone(), None)).collect(),
            false,
        )?;
        print(format_args!(
            "Successfully cancelled partition reassignment{} for: {}",
            plural(ongoing.len()),
            joined(&ongoing, ",")
        ))?;
    }
    // Kafka does not end that line.
    match keeps_throttles {
        true => Ok(write_text(NO_MOVES)?),
        false => throttles::clear(&mut admin, &targets, NO_MOVES),
    }
}
