//! The cluster that a tool addresses.

use std::process::ExitCode;

use clap::Parser;
use seedlog_core::config::OverrideMap;

use super::{Flags, ToolError, client, usage};
use crate::{
    cli::{Command, bootstrap::Bootstrap},
    config::add_client_entry,
};

/// Kafka's default. Init containers rely on it to wait for the broker.
const TIMEOUT_MS: u64 = 60_000;
const TIMEOUT: &str = "default.api.timeout.ms";

#[derive(Parser)]
pub(super) struct Target {
    #[command(flatten)]
    pub(super) bootstrap: Bootstrap,
    #[arg(skip)]
    pub(super) is_controller: bool,
}

impl Target {
    /// Takes the last flags.
    pub(super) fn new(mut flags: Flags) -> Result<Self, ToolError> {
        let client = flags.properties("command-config")?;
        Self::with(flags, client)
    }

    /// Takes the last flags, with the client's properties already read.
    pub(super) fn with(mut flags: Flags, mut client: OverrideMap) -> Result<Self, ToolError> {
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
        let Self { mut bootstrap, .. } = parse("", &words)?;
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

/// An error omits clap's usage, which is not the tool's.
pub(super) fn parse<T: Parser>(command: &str, words: &[String]) -> Result<T, ToolError> {
    let head = ["seedlog"].into_iter().chain(command.split_whitespace());
    T::try_parse_from(head.chain(words.iter().map(String::as_str))).map_err(|error| {
        let text = error.to_string();
        let lines = text.trim_start_matches("error: ").lines().map(str::trim);
        usage(Vec::from_iter(lines.take_while(|it| !it.is_empty())).join(" "))
    })
}

pub(super) fn execute(command: Command) -> Result<(), ToolError> {
    match crate::cli::execute(command) {
        status if status == ExitCode::SUCCESS => Ok(()),
        status => Err(ToolError::Reported(status)),
    }
}
