//! The cluster that a tool addresses, and the `seedlog` commands that it runs there.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Parser;
use seedlog_core::protocol::messages::{
    MetadataRequestData, MetadataResponseData, metadata_request::MetadataRequestTopic,
};

use super::{Flags, ToolError, usage};
use crate::cli::{
    Cli, Command,
    bootstrap::{Bootstrap, block_on},
    extended_session::{ExtendedSession, wire},
};

/// Kafka's `default.api.timeout.ms`. Init containers rely on it to wait for the broker.
const TIMEOUT_MS: u64 = 60_000;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Parser)]
pub(super) struct Target {
    #[command(flatten)]
    pub(super) bootstrap: Bootstrap,
    #[arg(skip)]
    pub(super) is_controller: bool,
    #[arg(skip)]
    words: Vec<String>,
}

impl Target {
    /// Takes the last flags.
    pub(super) fn new(mut flags: Flags) -> Result<Self, ToolError> {
        let controllers = flags.value("bootstrap-controller")?;
        let is_controller = controllers.is_some();
        let servers = controllers.map_or_else(|| flags.required("bootstrap-server"), Ok)?;
        // Kafka's clients skip a listener name, and read an empty host as this one.
        let servers = servers.split(',').map(|server| {
            match server.split_once("://").map_or(server, |it| it.1).trim() {
                port if port.starts_with(':') => format!("localhost{port}"),
                address => address.to_owned(),
            }
        });
        let mut words = flags.forward(&["command-config"]);
        flags.finish()?;
        words.push(format!(
            "--bootstrap-server={}",
            Vec::from_iter(servers).join(",")
        ));
        words.push(format!("--timeout-ms={TIMEOUT_MS}"));
        let Self { bootstrap, .. } = parse("", &words)?;
        Ok(Self {
            bootstrap,
            is_controller,
            words,
        })
    }

    pub(super) fn run(&self, command: &str, words: &[String]) -> Result<(), ToolError> {
        if self.is_controller {
            return Err(usage("this action needs --bootstrap-server"));
        }
        execute(parse::<Cli>(command, &[&self.words, words].concat())?.command)
    }

    /// Returns the metadata of all topics, or only the brokers.
    pub(super) fn metadata(&self, with_topics: bool) -> Result<MetadataResponseData, ToolError> {
        let request = MetadataRequestData::default().with_topics((!with_topics).then(Vec::new));
        self.poll(&request, 0, |_| true)
    }

    /// Waits for `count` live brokers, and returns how many there are.
    pub(super) fn await_brokers(&self, count: usize, timeout_ms: u64) -> Result<usize, ToolError> {
        let request = MetadataRequestData::default().with_topics(Some(Vec::new()));
        let last = self.poll(&request, timeout_ms, |it| it.brokers.len() >= count)?;
        Ok(last.brokers.len())
    }

    /// Waits while a topic is missing, and returns `false` if it stays so. The broker may create it.
    pub(super) fn await_topic(&self, name: &str, timeout_ms: u64) -> Result<bool, ToolError> {
        use seedlog_core::protocol::ErrorCode::{
            self, LeaderNotAvailable, UnknownTopicOrPartition,
        };
        let topic = MetadataRequestTopic::default().with_name(Some(wire(name)));
        let request = MetadataRequestData::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        let is_settled = |response: &MetadataResponseData| {
            let mut errors = response
                .topics
                .iter()
                .filter_map(|it| ErrorCode::from_code(it.error_code));
            !errors.any(|it| matches!(it, UnknownTopicOrPartition | LeaderNotAvailable))
        };
        Ok(is_settled(&self.poll(&request, timeout_ms, is_settled)?))
    }

    /// Returns the first response that `is_done` accepts, or the last one in time.
    fn poll(
        &self,
        request: &MetadataRequestData,
        timeout_ms: u64,
        is_done: impl Fn(&MetadataResponseData) -> bool,
    ) -> Result<MetadataResponseData, ToolError> {
        Ok(block_on(async {
            let (mut session, start) = (ExtendedSession::new(&self.bootstrap)?, Instant::now());
            loop {
                let response = session.request(None, request, |_| Ok(())).await?;
                if is_done(&response) || start.elapsed() >= Duration::from_millis(timeout_ms) {
                    return Ok(response);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })?)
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
