//! `kafka-storage` and `kafka-server-start`, which custom start scripts call.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use seedlog_commands::{
    format::{check_cluster_id, log_dir, store},
    output::{print, print_error},
    start,
    start::StartArgs,
};
use seedlog_core::{
    ids::{NodeId, Uuid},
    logdir::cluster_id,
};
use seedlog_server::{
    config::{Format, identity},
    sys,
};

use super::{Flags, Tool, ToolError, flags::unsupported, target::reported, usage};

pub(crate) const STORAGE: Tool = Tool {
    name: "kafka-storage",
    operands: "random-uuid|format|info ",
    flags: "config|c= cluster-id|t= add-scram|S= initial-controllers|I= ignore-formatted|g standalone|s no-initial-controllers|N",
    rejected: &[(
        "--release-version -r --feature -f version-mapping feature-dependencies",
        "Seedlog has its own feature levels; see seedlog.initial.metadata.version and `seedlog cluster features`",
    )],
    run: storage,
};
pub(crate) const START: Tool = Tool {
    name: "kafka-server-start",
    operands: "FILE ",
    flags: "override=",
    rejected: &[],
    run: server_start,
};

/// The files that Kafka's images write from the variables.
const GENERATED: [&str; 3] = [
    "/etc/kafka/kafka.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/kafka/config/server.properties",
];

fn storage(mut flags: Flags) -> Result<(), ToolError> {
    match flags.operand().as_deref() {
        Some("format") => format(flags),
        Some("info") => info(flags),
        Some("random-uuid") => {
            flags.finish()?;
            loop {
                let id = Uuid::from_random(sys::random()?).to_string();
                // Other tools would read it as a flag.
                if !id.starts_with('-') {
                    return Ok(print(id)?);
                }
            }
        }
        other => Err(unsupported(
            &STORAGE,
            other.unwrap_or("a missing subcommand"),
        )),
    }
}

/// Takes the last flags, and validates the settings. Returns the log directory and the node id.
fn node(mut flags: Flags) -> Result<(PathBuf, NodeId), ToolError> {
    let path = flags.required("config")?;
    flags.finish()?;
    let is_generated = GENERATED.contains(&path.as_str()) && !Path::new(&path).exists();
    let config = (!is_generated).then(|| existing(&path)).transpose()?;
    let overrides = Vec::new();
    let config = start::load(&StartArgs { config, overrides })
        .map_err(|error| ToolError::Reported(start::config_error(error)))?;
    Ok((log_dir(&config).to_owned(), config.node_id))
}

fn format(mut flags: Flags) -> Result<(), ToolError> {
    let mut format = Format::default();
    let id = flags.value::<String>("cluster-id")?;
    if let Some(id) = &id {
        format.set_cluster_id(id);
    }
    if let Some(list) = flags.value::<String>("initial-controllers")? {
        format.set_controllers(&list).map_err(usage)?;
    }
    for entry in flags.values("add-scram") {
        format.add_user(&entry).map_err(usage)?;
    }
    for (name, _) in flags.take(&["standalone", "no-initial-controllers"]) {
        format.note_first_voter(&format!("--{name}"));
    }
    let ignores_formatted = flags.has("ignore-formatted");
    for note in format.notes() {
        print_error(format_args!("warning: {note}"));
    }
    let (dir, _) = node(flags)?;
    match id.map_or(Ok(()), |id| check_cluster_id(&dir, &id)) {
        // Start scripts pass a new random id each time.
        Err(problem) if ignores_formatted => print_error(format_args!("warning: {problem}")),
        checked => checked.map_err(super::failure)?,
    }
    let is_new = store(&format, &dir).map_err(super::failure)?;
    Ok(match is_new {
        true => print(format_args!(
            "Formatting metadata directory {}.",
            dir.display()
        )),
        false => print("All of the log directories are already formatted."),
    }?)
}

fn info(flags: Flags) -> Result<(), ToolError> {
    let (dir, node_id) = node(flags)?;
    let mut lines = Vec::new();
    if dir.is_dir() {
        lines.extend([
            "Found log directory:".to_owned(),
            format!("  {}", dir.display()),
            String::new(),
        ]);
    }
    let of_member = identity(&dir).and_then(|meta| {
        let id = cluster_id::reported(meta.cluster_id.as_deref()?);
        Some(format!(
            "cluster.id={id}, directory.id={}, node.id={}",
            meta.directory_id, meta.node_id
        ))
    });
    // The directory id is generated at the first start.
    let meta = of_member.or_else(|| {
        Some(format!(
            "cluster.id={}, node.id={node_id}",
            Format::stored_cluster_id(&dir)?
        ))
    });
    match &meta {
        Some(fields) => lines.push(format!("Found metadata: {{{fields}, version=1}}")),
        None => {
            let problem = if dir.is_dir() {
                "is not formatted."
            } else {
                "does not exist"
            };
            lines.extend([
                "Found problem:".to_owned(),
                format!("  {} {problem}", dir.display()),
            ]);
        }
    }
    lines
        .iter()
        .map(String::as_str)
        .chain([""])
        .try_for_each(print)?;
    meta.map(drop).ok_or(ToolError::Reported(ExitCode::FAILURE))
}

fn server_start(mut flags: Flags) -> Result<(), ToolError> {
    let file = flags
        .operand()
        .ok_or_else(|| usage("name a properties file"))?;
    // The variables never stand in for a missing file: a script may have failed to write its security settings there.
    let (config, overrides) = (Some(existing(&file)?), flags.values("override"));
    if flags.operand().is_some() {
        return Err(usage(
            "each setting after the file needs its own --override",
        ));
    }
    flags.finish()?;
    reported(start::run(&StartArgs { config, overrides }))
}

fn existing(path: &str) -> Result<PathBuf, ToolError> {
    match Path::new(path).try_exists() {
        Ok(false) => Err(usage(format!(
            "{path} does not exist, and the image has no sample files; mount it, or remove the container's command to start from \
             the KAFKA_* variables"
        ))),
        _ => Ok(path.into()),
    }
}
