//! `seedlog start`: a broker with Kafka's configuration file.

use std::{fmt::Display, process::ExitCode, sync::mpsc, thread, time::Duration};

use seedlog_core::config::broker_keys;
use seedlog_server::{
    config::{NodeConfig, SettingsError, ignored_variables},
    logging, node,
    node::StartError,
    recording::RecordedBroker,
    shard::{Exit, Stop},
    signals::SignalRelay,
};
use tokio::sync::oneshot;

use super::output::{print_error, print_note};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

pub fn run(args: &StartArgs) -> ExitCode {
    let mut config = match load(args) {
        Ok(config) => config,
        Err(error) => return config_error(error),
    };
    if let Some(dir) = config
        .log_dirs
        .iter()
        .find(|it| super::recover::is_half_restored(it))
    {
        print_error(format_args!(
            "{} holds an unfinished restore: repeat seedlog recover --from-remote, or empty it",
            dir.display()
        ));
        return ExitCode::FAILURE;
    }
    start_logging();

    // An import moves the log directory, so the settings are read again.
    let args = &match super::import::before_start(&config) {
        Ok(None) => args.with_override(None),
        Ok(Some(bytes)) => {
            let name = broker_keys::SEEDLOG_IMPORT_KAFKA_BYTES.name();
            let args = args.with_override(Some(format!("{name}={bytes}")));
            config = match load(&args) {
                Ok(config) => config,
                Err(error) => return config_error(error),
            };
            args
        }
        Err(failure) => return failure.print(),
    };

    // A single voter has nobody to wait for.
    if config.is_formatted_while_new().is_none() || config.broker_config(&[]).is_alone() {
        return exit_code(node::run(&config, RecordedBroker::new, Stop::Signals, None));
    }
    let relay = match SignalRelay::start() {
        Ok(relay) => relay,
        Err(error) => {
            print_error(error);
            return ExitCode::FAILURE;
        }
    };
    while let Some(stop) = relay.subscribe() {
        let (killed, cause) = watch_new_controller(config.clone());
        let ended = node::run(
            &config,
            RecordedBroker::new,
            Stop::Channel(stop),
            Some(killed),
        );
        let (Ok(Exit::Forced), Ok(cause)) = (&ended, cause.try_recv()) else {
            return exit_code(ended);
        };
        tracing::info!(target: "seedlog::cli::start", "{cause}; starting again");
        config = match load(args) {
            Ok(config) => config,
            Err(error) => return config_error(error),
        };
    }
    ExitCode::SUCCESS
}

pub fn load(args: &StartArgs) -> Result<NodeConfig, SettingsError> {
    let config = match &args.config {
        Some(file) => NodeConfig::load(file, &args.overrides)
            .and_then(NodeConfig::check_ignored_variables)
            .map(without_environment),
        None => NodeConfig::from_environment(&args.overrides),
    };
    config?.require_format()
}

/// Kills a controller without a cluster once a new start could bootstrap one. The second channel has the cause.
fn watch_new_controller(
    config: NodeConfig,
) -> (oneshot::Receiver<()>, mpsc::Receiver<&'static str>) {
    let ((kill, killed), (report, reported)) = (oneshot::channel(), mpsc::channel());
    let was_formatted = config.is_formatted_while_new() == Some(true);
    thread::spawn(move || {
        while config.is_formatted_while_new().is_some() {
            thread::sleep(LOOKUP_INTERVAL);
            // The lookup blocks, and the node may join a cluster meanwhile.
            let is_first = config.voters.is_empty() && config.is_first_server();
            let cause = match config.is_formatted_while_new() {
                Some(true) if !was_formatted => "the log directory is now formatted",
                Some(_) if is_first => {
                    "the first of controller.quorum.bootstrap.servers now resolves to this node"
                }
                _ => continue,
            };
            let _node_has_ended = report.send(cause);
            return;
        }
        // Dropping it would kill the node.
        std::mem::forget(kill);
    });
    (killed, reported)
}

/// Adds a warning that names the `KAFKA_*` variables, if there are any.
pub(crate) fn without_environment(mut config: NodeConfig) -> NodeConfig {
    config.notes.extend(ignored_variables());
    config
}

pub(crate) fn run_node(config: &NodeConfig) -> ExitCode {
    if let Err(failure) = super::import::check_imported(config) {
        return failure.print();
    }
    start_logging();
    exit_code(node::run(config, RecordedBroker::new, Stop::Signals, None))
}

fn start_logging() {
    logging::end_on_panic();
    logging::start();
}

/// Prints a configuration error and returns the usage status.
pub fn config_error(error: impl Display) -> ExitCode {
    // A configuration error lists its problems on indented lines.
    let text = error.to_string();
    let mut lines = text.split("\n  ");
    print_error(lines.next().unwrap_or_default());
    lines.for_each(|line| print_note(format_args!("  {line}")));
    ExitCode::from(USAGE)
}

pub(crate) fn exit_code(ended: Result<Exit, StartError>) -> ExitCode {
    match ended {
        Ok(Exit::Clean) => ExitCode::SUCCESS,
        Ok(Exit::Forced) => ExitCode::from(FORCED),
        Ok(Exit::Fatal(message)) => {
            print_error(message);
            ExitCode::FAILURE
        }
        Err(error) => {
            print_error(error);
            ExitCode::FAILURE
        }
    }
}

/// Options of `seedlog start` and `seedlog format`.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// The configuration file, with Kafka's property names [default: KAFKA_* variables, as in Kafka's container image]
    #[arg(long, value_name = "FILE")]
    pub config: Option<std::path::PathBuf>,
    /// A property that overrides the file; repeatable
    #[arg(long = "override", value_name = "NAME=VALUE")]
    pub overrides: Vec<String>,
}

impl StartArgs {
    pub(crate) fn with_override(&self, last: Option<String>) -> Self {
        Self {
            config: self.config.clone(),
            overrides: self.overrides.iter().cloned().chain(last).collect(),
        }
    }
}

/// The same status as for invalid arguments.
pub const USAGE: u8 = 2;

/// The status that a shell reports after SIGINT.
const FORCED: u8 = 130;
