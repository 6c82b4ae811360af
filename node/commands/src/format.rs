//! `seedlog format`: allows the next start to create a new cluster. `kafka-storage format` does the same, with Kafka's flags.

use std::{path::Path, process::ExitCode};

use seedlog_core::logdir::cluster_id;
use seedlog_server::config::{Format, NodeConfig, identity};

use crate::{
    output::{print, print_error},
    start::{self, StartArgs},
};

pub fn run(args: &StartArgs) -> ExitCode {
    let config = match start::load(args) {
        Ok(config) => config,
        Err(error) => return start::config_error(error),
    };
    let dir = log_dir(&config);

    let checked = (config.chosen_cluster_id()).map_or(Ok(()), |id| check_cluster_id(dir, id));
    let line = match checked.and_then(|()| store(&Format::default(), dir)) {
        Ok(true) => format!("Formatted {}.", dir.display()),
        Ok(false) => format!(
            "{} is already formatted. Nothing was changed.",
            dir.display()
        ),
        Err(message) => {
            print_error(message);
            return ExitCode::FAILURE;
        }
    };
    crate::bootstrap::exit_status(print(line).map_err(Into::into))
}

#[must_use]
pub fn log_dir(config: &NodeConfig) -> &Path {
    let dir = config.log_dirs.first();
    dir.expect("valid settings have a log directory")
}

/// Fails if the directory belongs to a cluster with another id.
pub fn check_cluster_id(dir: &Path, chosen: &str) -> Result<(), String> {
    match identity(dir).and_then(|it| it.cluster_id) {
        Some(stored) if !cluster_id::matches(chosen, &stored) => Err(format!(
            "{} belongs to cluster {}, not to {chosen}; mount this node's own volume, or correct log.dirs or the id",
            dir.display(),
            cluster_id::reported(&stored)
        )),
        _ => Ok(()),
    }
}

/// Returns whether the directory was not formatted yet.
pub fn store(format: &Format, dir: &Path) -> Result<bool, String> {
    let stored = format.store(dir);
    stored.map_err(|error| format!("cannot write to {}: {error}", dir.display()))
}
