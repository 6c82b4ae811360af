//! Kafka's command-line tools, for health checks and init containers. The binary acts as one if it is run under that name.
//!
//! A tool translates its flags into `seedlog` commands. It prints Kafka's format itself only where no command has it.

mod acls;
mod cluster;
mod configs;
mod console;
mod direct;
mod flags;
mod groups;
mod server;
mod target;
mod topics;

use std::{env, io, path::Path, process::ExitCode};

use self::flags::Flags;
use super::{
    bootstrap::{CommandError, exit_status},
    output::{print, print_note},
};

const TOOLS: [Tool; 12] = [
    acls::TOOL,
    cluster::API_VERSIONS,
    cluster::CLUSTER,
    cluster::CUB,
    cluster::QUORUM,
    configs::TOOL,
    console::CONSUMER,
    console::PRODUCER,
    groups::TOOL,
    server::START,
    server::STORAGE,
    topics::TOOL,
];

struct Tool {
    name: &'static str,
    /// What the help shows before the flags.
    operands: &'static str,
    /// Separated by blanks. `|` joins a flag's names, and a final `=` says that it takes a value.
    flags: &'static str,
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

fn usage(text: impl Into<Box<str>>) -> ToolError {
    ToolError::Usage(text.into())
}

fn failure(text: impl Into<Box<str>>) -> ToolError {
    CommandError::Message(text.into()).into()
}

/// Runs the tool that the process is named after, if there is one.
pub(super) fn run() -> Option<ExitCode> {
    let program = env::args_os().next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let tool = TOOLS.iter().find(|tool| tool.name == name)?;
    Some(match run_tool(tool) {
        Ok(()) => ExitCode::SUCCESS,
        Err(ToolError::Usage(text)) => {
            print_note(format_args!("{name} (Seedlog): {text}"));
            ExitCode::from(super::start::USAGE)
        }
        Err(ToolError::Command(error)) => exit_status(Err(error)),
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
            flag.replace('|', ", --").replace('=', " VALUE")
        ))?;
    }
    Ok(())
}
