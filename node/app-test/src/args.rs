//! The command line of `seedlog test`.

use std::{collections::BTreeSet, ffi::OsString, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{builder::ArgPredicate, value_parser};
use seedlog_core::registry;
use seedlog_server::faults::http::loopback_address;

use super::{
    Options,
    table::{Entry, Incident, Selector},
    template::Text,
};
use crate::{backlog, table};

// The groups of --help. They appear in the order of their first options.
const FIRST: &str = "A first run";
const INPUT: &str = "The input";
const APP: &str = "The application";
const FAULTS: &str = "Faults";
const REPORTS: &str = "Reports";
const BROKERS: &str = "The brokers";

#[derive(Clone, Debug, clap::Args)]
pub struct TestArgs {
    #[command(flatten)]
    pub(crate) workload: Workload,
    #[command(flatten)]
    pub(crate) search: Search,
    /// The number of brokers
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u8).range(1..=9), help_heading = BROKERS)]
    pub(crate) brokers: u8,
    /// The number of processes that run the command
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=16))]
    #[arg(default_value_if("listen", ArgPredicate::IsPresent, "1"), help_heading = APP)]
    pub(crate) instances: u16,
    /// A broker setting; repeatable
    #[arg(long = "override", value_name = "NAME=VALUE", value_parser = seedlog_commands::topic::setting, help_heading = BROKERS)]
    pub(crate) overrides: Vec<(String, String)>,
    /// Also accept the application at this loopback address; implies one instance
    #[arg(long, value_name = "HOST:PORT", value_parser = address, help_heading = APP)]
    pub(crate) listen: Option<SocketAddr>,
    /// Require this login over SASL_PLAINTEXT, with PLAIN or SCRAM
    #[arg(long, value_name = "USER:PASSWORD", help_heading = APP)]
    sasl: Option<String>,
    #[command(flatten)]
    pub(crate) faults: Faults,
    /// A shell command that sends $SEEDLOG_SIGNAL to an instance outside its process group, such as a container
    #[arg(long, value_name = "COMMAND", help_heading = APP)]
    pub(crate) signal: Option<String>,
    /// A shell command to run first; it may create and fill topics
    #[arg(long, value_name = "COMMAND", help_heading = APP)]
    pub(crate) setup: Option<String>,
    /// A shell command to run at the end; any exit status but 0 is a violation
    #[arg(long, value_name = "COMMAND", help_heading = FIRST)]
    pub(crate) check: Option<String>,
    /// How long the application may take to start, to commit, to recover from a fault, and to finish its input
    #[arg(long, value_name = "SECONDS", default_value_t = 90, value_parser = value_parser!(u64).range(1..=3600), help_heading = APP)]
    pub(crate) timeout: u64,
    /// How long to wait for missing ids at the end [default: --timeout]
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(0..=3600), help_heading = APP)]
    pub(crate) settle: Option<u64>,
    #[command(flatten)]
    pub(crate) reports: Reports,
    /// The application, unless the options file has it; {bootstrap} in an argument becomes the brokers' addresses
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Search {
    /// Read options from a TOML file [default without a command: seedlog-test.toml]
    #[arg(long, value_name = "FILE", help_heading = FIRST)]
    config: Option<PathBuf>,
    /// Selects the order, targets and lengths of the faults [default: random]
    #[arg(long, value_name = "N", help_heading = FIRST)]
    pub(crate) seed: Option<u64>,
    /// Inject only the most telling faults, in about a minute
    #[arg(long, help_heading = FIRST)]
    pub(crate) quick: bool,
    /// Run the same faults this many times, and count the failures
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000), help_heading = FAULTS)]
    pub(crate) runs: u16,
    /// Go on with further seeds and the untried faults for this long, such as 90s, 10m or 2h, until one does not pass
    #[arg(long = "for", value_name = "DURATION", value_parser = duration, help_heading = FAULTS)]
    pub(crate) duration: Option<Duration>,
    /// After a violation, look for the fewest faults that repeat it
    #[arg(long, help_heading = FAULTS)]
    pub(crate) shrink: bool,
    #[arg(skip)]
    pub(crate) options: Options,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Faults {
    /// Leave out a fault, or FAULT:TARGET at one call; repeatable
    #[arg(long, value_name = "FAULT", value_delimiter = ',', long_help = format!("Leave out a fault, or FAULT:TARGET at one call; repeatable\n\nA fault at a call has the form FAULT[+long][+backlog][:TARGET].\n\nThe faults: {}", table::names()), help_heading = FAULTS)]
    pub(crate) skip: Vec<Selector>,
    /// Inject only these faults, in this order, or none
    #[arg(long, value_name = "FAULT", value_delimiter = ',', help_heading = FAULTS)]
    pub(crate) only: Vec<Selector>,
    /// How long a +long fault waits for the application to react [default: 32, with --quick 12]
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600), help_heading = FAULTS)]
    patience: Option<u64>,
    /// The size of the long backlog, also with --quick [default: from the application's pace and timeouts]
    #[arg(long, value_name = "RECORDS", requires = "input", value_parser = value_parser!(u32).range(1..=i64::from(backlog::RECORDS_MAX)), help_heading = FAULTS)]
    pub(crate) backlog: Option<u32>,
    /// Also inject faults on the way to a database or service; the variable NAME has the address to use; repeatable
    #[arg(long = "proxy", value_name = "NAME=HOST:PORT", value_parser = proxy, help_heading = FAULTS)]
    pub(crate) proxies: Vec<(String, String)>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Reports {
    /// After a pass, also list what the run saw, tried and left out
    #[arg(long, help_heading = REPORTS)]
    pub(crate) details: bool,
    /// Print the verdict as JSON
    #[arg(long, help_heading = REPORTS)]
    pub(crate) json: bool,
    /// Also write the verdict as JUnit XML
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(crate) junit: Option<PathBuf>,
    /// Also write a timeline
    #[arg(long, value_name = "FILE", help_heading = REPORTS)]
    pub(crate) html: Option<PathBuf>,
    /// Keep the instances' output and the brokers' recordings even if the run passes
    #[arg(long, help_heading = REPORTS)]
    pub(crate) keep: bool,
}

#[derive(Clone, Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("source").args(["input", "feed"]).multiple(true)))]
pub(crate) struct Workload {
    /// Create this topic, and feed it records with unique ids; A,B take turns, and each repeated --input gets every id
    #[arg(long = "input", id = "input", value_name = "TOPIC", value_parser = topics, help_heading = FIRST)]
    pub(crate) inputs: Vec<Topics>,
    /// Create this topic, and look for the ids in it; A,B means either topic, and a repeated --output means each
    #[arg(long = "output", id = "output", value_name = "TOPIC", value_parser = topics, help_heading = FIRST)]
    pub(crate) outputs: Vec<Topics>,
    /// The application's guarantee; with --output, how often each input id must be there [default with --output: at-least-once]
    #[arg(long, value_name = "GUARANTEE", help_heading = FIRST)]
    #[arg(default_value_if("output", ArgPredicate::IsPresent, "at-least-once"))]
    pub(crate) expect: Option<Guarantee>,
    /// The records of each key must reach the output in their order
    #[arg(long, requires_all = ["input", "output"], help_heading = INPUT)]
    pub(crate) ordered: bool,
    /// Use N keys in turn, instead of the id [default with --ordered: 10]
    #[arg(long, value_name = "N", requires = "input", value_parser = value_parser!(u32).range(1..))]
    #[arg(default_value_if("ordered", "true", "10"), help_heading = INPUT)]
    pub(crate) keys: Option<u32>,
    /// A shell command that writes the input: it reads one id per line, and prints those that were accepted
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["template", "keys"], help_heading = INPUT)]
    pub(crate) feed: Option<String>,
    /// Also write such records among the input [default without a value: all kinds]
    #[arg(
        long,
        value_name = "KINDS",
        value_delimiter = ',',
        requires = "input",
        conflicts_with = "feed"
    )]
    #[arg(num_args = 0..=1, default_missing_value = "tombstone,undecodable,duplicate", help_heading = INPUT)]
    pub(crate) bad_input: Vec<BadInput>,
    /// Create a further topic; repeatable
    #[arg(long = "topic", value_name = "TOPIC", help_heading = INPUT)]
    pub(crate) topics: Vec<String>,
    /// The number of partitions of each created topic
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(i32).range(1..=100), help_heading = INPUT)]
    pub(crate) partitions: i32,
    /// The value of an input record; {id} becomes its id, {int:1..9} a number, and {one-of:a|b} one of those texts
    #[arg(long, value_name = "TEXT", default_value = "{id}", requires = "input", help_heading = INPUT)]
    pub(crate) template: Text,
    /// Encode --template from JSON: with a schema file, or a subject that --setup registers; implies --schema-registry
    #[arg(
        long,
        value_name = "FILE|SUBJECT",
        requires = "template",
        conflicts_with = "feed",
        help_heading = INPUT)]
    pub(crate) schema: Option<String>,
    /// The Protobuf message of --schema [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema", help_heading = INPUT)]
    pub(crate) message: Option<String>,
    /// Start a schema registry, and set SCHEMA_REGISTRY_URL for the application and the commands
    #[arg(long, help_heading = INPUT)]
    schema_registry: bool,
    /// Input records per second; fewer while the application lags
    #[arg(long, value_name = "N", default_value_t = 50, requires = "source", value_parser = value_parser!(u32).range(1..=1000), help_heading = INPUT)]
    pub(crate) rate: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum BadInput {
    Tombstone,
    Undecodable,
    Duplicate,
}

impl TestArgs {
    /// Keeps the options as they were given, for the commands that a report prints.
    pub fn set_options(&mut self, options: Options) {
        self.search.options = options;
    }

    pub(crate) fn settle(&self) -> Duration {
        Duration::from_secs(self.settle.unwrap_or(self.timeout))
    }

    pub(crate) fn skips(&self, entry: &Entry) -> bool {
        self.faults.skip.iter().any(|it| entry.is_skipped_by(it))
    }

    /// Returns whether neither --skip nor --only leaves out a fault.
    pub(crate) fn allows(&self, incident: Incident) -> bool {
        let (entry, only) = (Entry::of_incident(incident), &self.faults.only);
        !self.skips(&entry) && (only.is_empty() || only.contains(&entry.name))
    }

    /// Returns the command for one seed, and for these faults if there are any. It has the options of the file too.
    pub(crate) fn repeat(&self, seed: u64, only: &[String]) -> String {
        let mut options = self
            .search
            .options
            .clone()
            .without(&["config", "for", "shrink"]);
        if !only.is_empty() {
            options = options.without(&["only"]).with("only", only.join(","));
            if !only.iter().any(|it| it == Incident::LongBacklog.name()) {
                options = options.without(&["backlog"]);
            }
        }
        options
            .with("seed", seed)
            .command(self.login().map(|it| it.1))
    }

    /// Just above the common timeouts of 10 and 30 s.
    pub(crate) const fn default_patience(&self) -> Duration {
        Duration::from_secs(if self.search.quick { 12 } else { 32 })
    }

    pub(crate) fn patience(&self) -> Duration {
        self.faults
            .patience
            .map_or_else(|| self.default_patience(), Duration::from_secs)
    }

    pub(crate) const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Returns the user and the password.
    pub(crate) fn login(&self) -> Option<(&str, &str)> {
        self.sasl
            .as_ref()?
            .split_once(':')
            .filter(|(user, password)| !user.is_empty() && !password.is_empty())
    }

    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        let it = &self.workload;
        let Faults { skip, only, .. } = &self.faults;
        let proxies = Vec::from_iter(self.faults.proxies.iter().map(|(name, _)| &**name));
        skip.iter()
            .chain(only)
            .try_for_each(|it| it.check_target(&proxies))?;
        if it
            .input_topics()
            .iter()
            .any(|topic| it.output_topics().contains(topic))
        {
            Err("--input and --output must be different topics")
        } else if it.has_registry() && it.all_topics().any(|topic| topic == registry::TOPIC) {
            Err("the topic _schemas belongs to the schema registry")
        } else if !it.outputs.is_empty() && !it.is_fed() {
            Err("--output needs --input or --feed; without an input, name the topic with --topic")
        } else if self.listen.is_some() && self.instances > 1 {
            Err("--listen needs --instances 1, because their addresses tell instances apart")
        } else if self.sasl.is_some() && self.login().is_none() {
            Err("--sasl needs USER:PASSWORD")
        } else if BTreeSet::from_iter(&proxies).len() < proxies.len() {
            Err("each --proxy needs its own NAME")
        } else if self.faults.only.iter().any(|fault| {
            fault.is_proxied() && self.faults.proxies.is_empty()
                || fault.is_bad_input() && it.bad_input.is_empty()
        }) {
            Err("a fault of --only needs its --proxy or --bad-input")
        } else if only
            .iter()
            .any(|fault| skip.iter().any(|it| it.covers(fault)))
        {
            Err("--skip leaves out a fault of --only")
        } else if self.faults.backlog.is_some() && !self.allows(Incident::LongBacklog) {
            Err(
                "--backlog sets the size of the fault long-backlog, which --only or --skip leaves out",
            )
        } else if !it.bad_input.is_empty() && self.check.is_none() && it.outputs.is_empty() {
            Err(
                "--bad-input needs --output or --check, to see whether the good records get through",
            )
        } else {
            Ok(())
        }
    }
}

impl Workload {
    pub(crate) fn all_topics(&self) -> impl Iterator<Item = &str> {
        self.inputs
            .iter()
            .chain(&self.outputs)
            .flatten()
            .chain(&self.topics)
            .map(String::as_str)
    }

    pub(crate) fn input_topics(&self) -> Topics {
        self.inputs.concat()
    }

    pub(crate) fn output_topics(&self) -> Topics {
        self.outputs.concat()
    }

    pub(crate) const fn has_registry(&self) -> bool {
        self.schema_registry || self.schema.is_some()
    }

    pub(crate) const fn is_fed(&self) -> bool {
        !self.inputs.is_empty() || self.feed.is_some()
    }
}

/// The topics of one --input or --output.
pub(crate) type Topics = Vec<String>;

fn topics(text: &str) -> Result<Topics, &'static str> {
    let name = |name: &str| (!name.is_empty()).then(|| name.to_owned());
    text.split(',')
        .map(name)
        .collect::<Option<_>>()
        .ok_or("expected topics such as out or out,dead-letters")
}

fn address(text: &str) -> Result<SocketAddr, &'static str> {
    loopback_address(text)
        .ok()
        .filter(|it| it.port() > 0)
        .ok_or("expected a loopback address such as localhost:9092")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let seconds = [('s', 1), ('m', 60), ('h', 3600)]
        .into_iter()
        .find_map(|(unit, seconds)| {
            text.strip_suffix(unit)?
                .parse::<u64>()
                .ok()?
                .checked_mul(seconds)
        });
    seconds
        .filter(|it| (1..=168 * 3600).contains(it))
        .map(Duration::from_secs)
        .ok_or("expected a duration from 1s to 168h, such as 90s, 10m or 2h")
}

fn proxy(text: &str) -> Result<(String, String), &'static str> {
    let is_name = |it: &str| {
        it.starts_with(|it: char| it.is_ascii_alphabetic())
            && it.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
    };
    let is_address = |it: &str| {
        it.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(['/', '@']) && port.parse::<u16>().is_ok()
        })
    };
    let (name, address) = text
        .split_once('=')
        .filter(|(name, address)| is_name(name) && is_address(address))
        .ok_or("expected a variable and an address, such as DB=localhost:5432")?;
    if name.starts_with("SEEDLOG_")
        || ["KAFKA_BOOTSTRAP_SERVERS", "PATH", "bootstrap"].contains(&name)
    {
        return Err("that name is in use");
    }
    Ok((name.to_owned(), address.to_owned()))
}
