//! The cluster that a tool addresses.

use std::process::ExitCode;

use clap::{Args, Parser};
use seedlog_commands::bootstrap::Bootstrap;
use seedlog_core::config::OverrideMap;
use seedlog_server::config::add_client_entry;

use super::{Flags, ToolError, client, usage};

/// Kafka's default. Init containers rely on it to wait for the broker.
const TIMEOUT_MS: u64 = 60_000;
const TIMEOUT: &str = "default.api.timeout.ms";

pub(crate) struct Target {
    pub(crate) bootstrap: Bootstrap,
    pub(crate) is_controller: bool,
}

impl Target {
    /// Takes the last flags.
    pub(crate) fn new(mut flags: Flags) -> Result<Self, ToolError> {
        let client = flags.properties("command-config")?;
        Self::with(flags, client)
    }

    /// Takes the last flags, with the client's properties already read.
    pub(crate) fn with(mut flags: Flags, mut client: OverrideMap) -> Result<Self, ToolError> {
        let controllers = flags.value("bootstrap-controller")?;
        let is_controller = controllers.is_some();
        let servers = controllers.map_or_else(|| flags.required("bootstrap-server"), Ok)?;
        flags.finish()?;
        client::validate(&client, client::COMMON)?;
        // Kafka's clients skip a listener name, and read an empty host as this one.
        let servers = servers.split(',').map(|server| {
            match server.split_once("://").map_or(server, |it| it.1).trim() {
                port if port.starts_with(':') => format!("localhost{port}"),
                address => address.to_owned(),
            }
        });
        let timeout_ms = client
            .remove(TIMEOUT)
            .unwrap_or_else(|| TIMEOUT_MS.to_string());
        let words = [
            format!("--bootstrap-server={}", Vec::from_iter(servers).join(",")),
            format!("--timeout-ms={}", timeout_ms.trim()),
        ];
        let mut bootstrap: Bootstrap = parse("", &words)?;
        if !client.is_empty() {
            add_client_entry(&mut client).map_err(usage)?;
            bootstrap.configure(client).map_err(usage)?;
        }
        Ok(Self {
            bootstrap,
            is_controller,
        })
    }
}

#[derive(Parser)]
struct Flattened<T: Args> {
    #[command(flatten)]
    args: T,
}

/// Parses the arguments of one of Seedlog's own commands. An error omits clap's usage, which is not the tool's.
pub(crate) fn parse<T: Args>(flags: &str, words: &[String]) -> Result<T, ToolError> {
    let head = ["seedlog"].into_iter().chain(flags.split_whitespace());
    let parsed = Flattened::try_parse_from(head.chain(words.iter().map(String::as_str)));
    parsed.map(|it| it.args).map_err(|error| {
        let text = error.to_string();
        let lines = text.trim_start_matches("error: ").lines().map(str::trim);
        usage(Vec::from_iter(lines.take_while(|it| !it.is_empty())).join(" "))
    })
}

/// Takes the exit status of one of Seedlog's own commands, which has reported its error itself.
pub(crate) fn reported(status: ExitCode) -> Result<(), ToolError> {
    match status {
        status if status == ExitCode::SUCCESS => Ok(()),
        status => Err(ToolError::Reported(status)),
    }
}
