//! `kafka-storage` and `kafka-server-start`, which custom start scripts call.

use std::path::{Path, PathBuf};

use seedlog_core::ids::Uuid;

use super::{Flags, Tool, ToolError, target::execute, usage};
use crate::{
    cli::{Command, StartArgs, output::print, start},
    sys,
};

pub(super) const STORAGE: Tool = Tool {
    name: "kafka-storage",
    operands: "random-uuid|format ",
    flags: "config|c= cluster-id|t= ignore-formatted|g standalone|s no-initial-controllers|N",
    run: storage,
};
pub(super) const START: Tool = Tool {
    name: "kafka-server-start",
    operands: "FILE ",
    flags: "override=",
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
        _ => Err(usage("only random-uuid and format are supported")),
    }
}

/// A node formats its own directory, so this only validates the settings.
fn format(mut flags: Flags) -> Result<(), ToolError> {
    let path = flags.required("config")?;
    let is_generated = GENERATED.contains(&path.as_str()) && !Path::new(&path).exists();
    let config = (!is_generated).then(|| existing(&path)).transpose()?;
    flags.take(&[
        "cluster-id",
        "ignore-formatted",
        "standalone",
        "no-initial-controllers",
    ]);
    flags.finish()?;
    let overrides = Vec::new();
    start::load(&StartArgs { config, overrides })
        .map_err(|error| ToolError::Reported(start::config_error(error)))?;
    Ok(print(
        "The settings are valid. Nothing is formatted: a new Seedlog cluster generates its id, and takes its voters from the settings.",
    )?)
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
    execute(Command::Start(StartArgs { config, overrides }))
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
