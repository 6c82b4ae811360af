//! The command line. The commands themselves are in `node/commands`, `node/app-test` and `node/kafka-tools`.

use std::{
    io::{self, Write as _},
    process::ExitCode,
};

use clap::{CommandFactory as _, Parser, Subcommand};
use seedlog_app_test as test;
use seedlog_commands::{
    acl, bench,
    bootstrap::{block_on, exit_status},
    broker_config, cluster, consume, dev, dump, format, group, import, interrupts, link, output,
    produce, quota, recover, releases, replay, schema, start, top, topic, transaction, user, voter,
};
use seedlog_commands::{dev::DevArgs, start::StartArgs};

/// A Kafka-compatible replicated log in one small binary.
///
/// Try it: run `seedlog dev`, wait for its `ready` line, then `echo hello | seedlog produce -t greetings`, or connect any Kafka
/// client to the printed address.
#[derive(Debug, Parser)]
#[command(version, long_version = releases::VERSION.as_str(), arg_required_else_help = true, subcommand_required = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a development broker or cluster without configuration
    ///
    /// Prints `ready bootstrap=HOST:PORT[,HOST:PORT...]` when clients can connect, and logs to standard error. Ctrl-C shuts down
    /// cleanly. Data persists across restarts.
    #[command(after_help = "Examples:
  seedlog dev
  seedlog dev --brokers 3 --listen 127.0.0.1:0 --data /tmp/three")]
    Dev(DevArgs),
    /// Prepare a node's log directory for a new cluster
    ///
    /// Run this once on each controller, with the settings of `seedlog start`. A node that joins a cluster does not need it. A
    /// directory that is formatted, or has data, is not changed.
    #[command(after_help = "Example:
  seedlog format --config server.properties")]
    Format(StartArgs),
    /// Run a broker from a Kafka server.properties file or KAFKA_* variables
    ///
    /// A new cluster needs `seedlog format` first. Unknown properties are logged with the closest known name. Unsupported
    /// properties are rejected if ignoring them would be unsafe.
    Start(StartArgs),
    /// Run any Kafka application under faults, and judge it
    ///
    /// Starts brokers on loopback, and instances of the command with KAFKA_BOOTSTRAP_SERVERS and SEEDLOG_INSTANCE set. Exits with
    /// status 0 if the application passed, 1 if it violated a guarantee, and 2 if it could not be judged.
    #[command(after_help = "Examples:
  seedlog test --seed 1 --input in --output out --expect exactly-once -- python app.py
  seedlog test --input orders --template '{\"order\":\"{id}\"}' --check ./check-rows.sh -- ./sink --brokers {bootstrap}")]
    Test(Box<test::TestArgs>),
    /// Show cluster status and feature levels, and finalize an upgrade
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show the busiest clients, topics and partitions, with errors, throttling, lag and disk use
    ///
    /// Refreshes until Ctrl-C. Without a terminal, or with --json, it prints one sample, and exits with status 1 if a broker is missing
    /// from it. It needs Describe on the cluster.
    Top(top::TopArgs),
    /// Create, list, describe, alter, trim, reassign and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// List, describe and delete consumer groups, and reset their offsets
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, show, register and check schemas in a schema registry
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Mirror topics from Kafka or another cluster with the same offsets, cut over, and go back
    #[command(subcommand)]
    Link(link::LinkCommand),
    /// Add, remove and list ACLs
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Set, delete and list SCRAM users
    #[command(subcommand)]
    User(user::UserCommand),
    /// Set, delete and list client quotas
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Set, delete and list the configs of brokers and groups
    #[command(subcommand)]
    Config(broker_config::ConfigCommand),
    /// Add, remove and list the voters of the controller quorum
    #[command(subcommand)]
    Voter(voter::VoterCommand),
    /// List transactions, and abort hanging ones
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Write lines from standard input to a topic, one record per line
    ///
    /// Records keep their order within a partition. With --acks all the producer is idempotent if the cluster supports it, so retries
    /// write no duplicates. Exits with status 0 once every record is acknowledged (with --acks 0: sent), and otherwise with status 1.
    /// A summary goes to standard error.
    #[command(after_help = "Examples:
  echo hello | seedlog produce -t greetings
  seedlog produce -t orders --key-separator : --compression-type zstd < orders.txt")]
    Produce(produce::ProduceArgs),
    /// Write the records of one or more topics to standard output, one line per record
    ///
    /// Starts at the end of each partition by default, and runs until Ctrl-C. With --group it resumes from the group's offsets, commits
    /// only records that it has written to standard output, and leaves the group when it exits.
    #[command(after_help = "Examples:
  seedlog consume -t greetings --from-beginning --exit-at-end
  seedlog consume -t orders,refunds --group billing --from-beginning --print-topic
  seedlog consume -t orders -p 0 --offset 42 -n 1 --print-key --print-headers --print-timestamp")]
    Consume(consume::ConsumeArgs),
    /// Recover a corrupt last replica, a lost controller quorum, a node restored from a backup, or a cluster from tiered storage
    ///
    /// Run this on the node's host. It reads the log directory and states what recovery would lose. If that is anything, it changes
    /// nothing without --accept-data-loss. While a partition has a leader, its other replicas repair themselves and need no command.
    #[command(after_help = "Examples:
  seedlog recover --log-dir /var/lib/seedlog -t orders -p 0
  seedlog recover --log-dir /var/lib/seedlog --force-quorum
  seedlog recover --log-dir /var/lib/seedlog --restored
  seedlog recover --from-remote server.properties")]
    Recover(recover::RecoverArgs),
    /// Import the log directory of a stopped, single Kafka node, or remove Kafka's files afterwards
    ///
    /// Run this on the node's host, with the settings of `seedlog start`. Kafka's files are not changed, so you can go back.
    #[command(after_help = "Examples:
  seedlog import --config server.properties --dry-run
  seedlog import --config server.properties
  seedlog import --config server.properties --remove-kafka")]
    Import(import::ImportArgs),
    /// Run a recorded node again, without a network or a data directory
    ///
    /// Writes the node's log to standard error, at the level of SEEDLOG_LOG. Exits with status 0 if the run was reproduced, 1 if it
    /// was not or the recording is corrupt, and 2 if the file is not a recording that this build can read.
    #[command(after_help = "Examples:
  SEEDLOG_LOG=debug seedlog replay node-1-1769860800000.rec --until 12.5s
  seedlog replay node-1-1769860800000.rec --partition orders-0 --offset 42")]
    Replay(replay::ReplayArgs),
    /// Print the batches of segment files or partition directories; exits with status 1 if one is corrupt or incomplete
    Dump(dump::DumpArgs),
    /// Produce random records, and report throughput and latency percentiles
    #[command(after_help = "Example:
  seedlog bench load --rate 2000 --seconds 30")]
    Bench(bench::BenchArgs),
    /// Print the completion script for a shell
    #[command(after_help = "Example:
  source <(seedlog completions bash)")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

/// Parses the arguments or exits. Clap echoes a bad argument raw, so the error comes from an escaped copy.
fn parse() -> Cli {
    let (mut arguments, mut options) = (
        Vec::from_iter(std::env::args_os()),
        test::Options::default(),
    );
    if arguments.get(1).is_some_and(|it| it == "test") {
        options = test::Options::read(arguments.drain(2..)).unwrap_or_else(|error| {
            clap::Error::raw(
                clap::error::ErrorKind::InvalidValue,
                output::escaped(error) + "\n",
            )
            .exit()
        });
        arguments.extend(options.words());
    }
    let mut cli = Cli::try_parse_from(&arguments).unwrap_or_else(|error| {
        let escaped = arguments
            .iter()
            .map(|argument| output::escaped(argument.display()));
        Cli::try_parse_from(escaped).err().unwrap_or(error).exit()
    });
    if let Command::Test(args) = &mut cli.command {
        args.set_options(options);
    }
    cli
}

/// Runs the command that the process was started with.
pub(crate) fn main() -> ExitCode {
    interrupts::exit_by_default();
    seedlog_kafka_tools::run().unwrap_or_else(|| execute(parse().command))
}

fn execute(command: Command) -> ExitCode {
    match command {
        Command::Dev(args) => dev::run(&args),
        Command::Format(args) => format::run(&args),
        Command::Start(args) => start::run(&args),
        Command::Test(args) => test::run(&args),
        Command::Cluster(command) => cluster::run(&command),
        Command::Topic(command) => topic::run(&command),
        Command::Group(command) => group::run(&command),
        Command::Produce(args) => produce::run(&args),
        Command::Consume(args) => consume::run(&args),
        Command::Recover(args) => recover::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Replay(args) => replay::run(&args),
        Command::Schema(command) => exit_status(schema::run(&command)),
        Command::Top(args) => exit_status(block_on(top::run(&args))),
        Command::Link(command) => exit_status(block_on(link::run(&command))),
        Command::Acl(command) => exit_status(block_on(acl::run(&command))),
        Command::User(command) => exit_status(block_on(user::run(&command))),
        Command::Quota(command) => exit_status(block_on(quota::run(&command))),
        Command::Config(command) => exit_status(block_on(broker_config::run(&command))),
        Command::Voter(command) => exit_status(block_on(voter::run(&command))),
        Command::Transaction(command) => exit_status(block_on(transaction::run(&command))),
        Command::Bench(args) => exit_status(block_on(bench::run(&args))),
        Command::Dump(args) => exit_status(dump::run(&args)),
        Command::Completions { shell } => {
            // The generator panics if it cannot write.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "seedlog", &mut script);
            exit_status(io::stdout().write_all(&script).map_err(Into::into))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use clap::error::ErrorKind;

    use super::*;

    #[test]
    fn argument_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    /// A sentence such as "Run `seedlog …`" gives a whole command. Capitals stand for values, so only the flags are checked.
    #[test]
    fn commands_that_the_book_says_to_run_have_valid_flags() {
        let book = Path::new(env!("CARGO_MANIFEST_DIR")).join("../book/src");
        let instruction = regex_lite::Regex::new(r"[Rr]un\s+`(seedlog [^`]* --[^`]*)`").unwrap();
        let (mut checked, mut problems) = (0, Vec::new());
        let parts = fs::read_dir(book).unwrap().map(|it| it.unwrap().path());
        for page in parts.filter_map(|it| fs::read_dir(it).ok()).flatten() {
            let text = fs::read_to_string(page.unwrap().path()).unwrap_or_default();
            for found in instruction.captures_iter(&text) {
                checked += 1;
                let error = Cli::try_parse_from(found[1].split_whitespace()).err();
                let error = error.filter(|it| {
                    !matches!(
                        it.kind(),
                        ErrorKind::ValueValidation | ErrorKind::DisplayHelp
                    )
                });
                problems.extend(error.map(|it| format!("{}: {it}", &found[1])));
            }
        }
        assert!(
            checked > 5 && problems.is_empty(),
            "{checked}: {problems:#?}"
        );
    }
}
