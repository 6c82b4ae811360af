//! Kafka's command-line tools, for health checks and init containers. The binary acts as one if it is run under that name.
//!
//! Scripts parse their output, so each prints what the tool of Kafka 4.4 prints. `tests/stages/kafka_tools` compares the two.
//!
//! This crate is internal: any release may change it.

mod acls;
mod admin;
mod client;
mod cluster;
mod configs;
mod console;
mod direct;
mod flags;
mod groups;
mod log_dirs;
mod offsets;
mod partitions;
mod quorum;
mod reassign;
mod server;
mod target;
mod topics;

use std::{env, io, path::Path, process::ExitCode};

use seedlog_commands::{
    bootstrap::{CommandError, exit_status},
    java,
    output::{print, print_note},
};
use seedlog_core::client::{ApiError, RequestError};

use self::flags::Flags;

const TOOLS: [Tool; 17] = [
    acls::TOOL,
    cluster::API_VERSIONS,
    cluster::CLUSTER,
    cluster::CUB,
    configs::TOOL,
    console::CONSUMER,
    console::PRODUCER,
    groups::TOOL,
    log_dirs::TOOL,
    offsets::TOOL,
    partitions::DELETE_RECORDS,
    partitions::LEADER_ELECTION,
    quorum::TOOL,
    reassign::TOOL,
    server::START,
    server::STORAGE,
    topics::TOOL,
];

struct Tool {
    name: &'static str,
    /// What the help shows before the flags.
    operands: &'static str,
    /// Separated by blanks. `|` joins a flag's names. A final `=` says that it takes a value, and `?` that it may.
    flags: &'static str,
    /// The other flags and subcommands of Kafka's tool, and why they are errors.
    rejected: &'static [(&'static str, &'static str)],
    run: fn(Flags) -> Result<(), ToolError>,
}

#[derive(Debug, thiserror::Error)]
enum ToolError {
    #[error("{0}")]
    Usage(Box<str>),
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the command has reported its failure")]
    Reported(ExitCode),
}

impl From<ApiError> for ToolError {
    fn from(error: ApiError) -> Self {
        Self::Command(RequestError::from(error).into())
    }
}

impl ToolError {
    /// Returns the error with which the cluster responded.
    const fn rejection(&self) -> Option<&ApiError> {
        match self {
            Self::Command(CommandError::Request(RequestError::Rejected(error))) => Some(error),
            _ => None,
        }
    }
}

/// Describes a tool's failure, with `describe` if it is the cluster's response.
fn cause(error: &ToolError, describe: fn(&ApiError) -> String) -> String {
    error
        .rejection()
        .map_or_else(|| error.to_string(), describe)
}

fn usage(text: impl Into<Box<str>>) -> ToolError {
    ToolError::Usage(text.into())
}

fn failure(text: impl Into<Box<str>>) -> ToolError {
    CommandError::Message(text.into()).into()
}

/// Runs the tool that the process is named after, if there is one.
pub fn run() -> Option<ExitCode> {
    let program = env::args_os().next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let tool = TOOLS.iter().find(|tool| tool.name == name)?;
    Some(match run_tool(tool) {
        Ok(()) => ExitCode::SUCCESS,
        Err(ToolError::Usage(text)) => {
            print_note(format_args!("{name} (Seedlog): {text}"));
            ExitCode::from(seedlog_commands::start::USAGE)
        }
        Err(ToolError::Command(error)) => {
            // Scripts search for the class.
            if let CommandError::Request(RequestError::Rejected(rejection)) = &error {
                print_note(java::exception(rejection));
            }
            exit_status(Err(error))
        }
        Err(ToolError::Io(error)) => exit_status(Err(error.into())),
        Err(ToolError::Reported(status)) => status,
    })
}

fn run_tool(tool: &Tool) -> Result<(), ToolError> {
    let words: Result<_, _> = env::args_os().skip(1).map(|it| it.into_string()).collect();
    let words = words.map_err(|_| usage("an argument is not UTF-8"))?;
    let mut flags = Flags::parse(tool, words)?;
    if flags.has("version") {
        return Ok(print(concat!("seedlog ", env!("CARGO_PKG_VERSION")))?);
    }
    if !flags.has("help") {
        return (tool.run)(flags);
    }
    print(format_args!(
        "Usage: {} {}[FLAGS]",
        tool.name, tool.operands
    ))?;
    print(
        "Seedlog supports these flags of the original tool; `seedlog --help` lists its own commands.",
    )?;
    for flag in tool.flags.split(' ') {
        print(format_args!(
            "  --{}",
            flag.replace('|', ", --")
                .replace('=', " VALUE")
                .replace('?', " [VALUE]")
        ))?;
    }
    for (names, reason) in tool.rejected {
        print(format_args!("Not supported: {names}: {reason}"))?;
    }
    Ok(())
}
