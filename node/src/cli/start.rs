//! `seedlog start`: a broker with Kafka's configuration file.

use std::{fmt::Display, process::ExitCode};

use super::{
    StartArgs,
    output::{complain, remark},
};
use crate::{
    config::{NodeConfig, ignored_variables},
    logging,
    node::{self, StartError},
    shard::{Exit, Stop},
};

pub(super) fn run(args: &StartArgs) -> ExitCode {
    let loaded = match &args.config {
        Some(file) => NodeConfig::load(file, &args.overrides)
            .and_then(NodeConfig::check_ignored_variables)
            .map(without_environment),
        None => NodeConfig::from_environment(&args.overrides),
    };
    match loaded {
        Ok(config) => run_node(&config),
        Err(error) => refused(error),
    }
}

/// Adds a warning that names the `KAFKA_*` variables, if there are any.
pub(super) fn without_environment(mut config: NodeConfig) -> NodeConfig {
    config.notes.extend(ignored_variables());
    config
}

/// Runs a node until it ends.
pub(super) fn run_node(config: &NodeConfig) -> ExitCode {
    logging::end_on_panic();
    logging::start();
    let ended = node::run(config, seedlog_core::broker::Broker::new, Stop::Signals);
    exit_code(ended)
}

/// Says why the settings do not do.
pub(super) fn refused(error: impl Display) -> ExitCode {
    // A configuration error lists its problems on indented lines.
    let text = error.to_string();
    let mut lines = text.split("\n  ");
    complain(lines.next().unwrap_or_default());
    lines.for_each(|line| remark(format_args!("  {line}")));
    ExitCode::from(USAGE)
}

/// Says how a node ended, to a shell.
pub(super) fn exit_code(ended: Result<Exit, StartError>) -> ExitCode {
    match ended {
        Ok(Exit::Clean) => ExitCode::SUCCESS,
        Ok(Exit::Forced) => ExitCode::from(FORCED),
        Ok(Exit::Fatal(message)) => {
            complain(message);
            ExitCode::FAILURE
        }
        Err(error) => {
            complain(error);
            ExitCode::FAILURE
        }
    }
}

/// As the command line's own errors.
const USAGE: u8 = 2;

/// As a shell reports a process that ended by SIGINT.
const FORCED: u8 = 130;
