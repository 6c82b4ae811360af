//! The command line of `seedlog test`.

use std::{ffi::OsString, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{
    builder::{ArgPredicate, PossibleValuesParser},
    value_parser,
};
use seedlog_core::registry;

use super::plan;
use crate::faults::http::loopback_address;

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct TestArgs {
    /// Selects the order, targets and lengths of the faults [default: random]
    #[arg(long, value_name = "N")]
    pub(super) seed: Option<u64>,
    /// Run the same faults this many times, and count the failures
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000))]
    pub(super) runs: u16,
    #[command(flatten)]
    pub(super) workload: Workload,
    /// The number of brokers
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u8).range(1..=9))]
    pub(super) brokers: u8,
    /// The number of processes that run the command
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=16))]
    #[arg(default_value_if("listen", ArgPredicate::IsPresent, "1"))]
    pub(super) instances: u16,
    /// A broker setting; repeatable
    #[arg(long = "override", value_name = "NAME=VALUE", value_parser = crate::cli::topic::setting)]
    pub(super) overrides: Vec<(String, String)>,
    /// Also accept the application at this loopback address; implies one instance
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub(super) listen: Option<SocketAddr>,
    /// Require this login over SASL_PLAINTEXT, with PLAIN or SCRAM
    #[arg(long, value_name = "USER:PASSWORD")]
    sasl: Option<String>,
    /// Leave out a fault; repeatable
    #[arg(long, value_name = "FAULT", value_delimiter = ',', value_parser = PossibleValuesParser::new(plan::names()))]
    pub(super) skip: Vec<String>,
    /// A shell command that sends $SEEDLOG_SIGNAL to an instance outside its process group, such as a container
    #[arg(long, value_name = "COMMAND")]
    pub(super) signal: Option<String>,
    /// A shell command to run first; it may create and fill topics
    #[arg(long, value_name = "COMMAND")]
    pub(super) setup: Option<String>,
    /// A shell command to run at the end; any exit status but 0 is a violation
    #[arg(long, value_name = "COMMAND")]
    pub(super) check: Option<String>,
    /// How long the application may take to start, to recover from a fault, and to finish its input
    #[arg(long, value_name = "SECONDS", default_value_t = 90, value_parser = value_parser!(u64).range(1..=3600))]
    pub(super) timeout: u64,
    #[command(flatten)]
    pub(super) reports: Reports,
    /// The application; {bootstrap} in an argument becomes the brokers' addresses
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(super) command: Vec<OsString>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Reports {
    /// Print the verdict as JSON
    #[arg(long)]
    pub(super) json: bool,
    /// Also write the verdict as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub(super) junit: Option<PathBuf>,
    /// Also write a timeline
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("source").args(["input", "feed"]).multiple(true)))]
pub(super) struct Workload {
    /// Create this topic, and feed it records with unique ids; A,B take turns, and each repeated --input gets every id
    #[arg(long = "input", id = "input", value_name = "TOPIC", value_parser = topics)]
    pub(super) inputs: Vec<Topics>,
    /// Create this topic, and look for the ids in it; A,B means either topic, and a repeated --output means each
    #[arg(long = "output", id = "output", value_name = "TOPIC", value_parser = topics)]
    pub(super) outputs: Vec<Topics>,
    /// The application's guarantee; with --output, how often each input id must be there
    #[arg(long, value_name = "GUARANTEE")]
    pub(super) expect: Option<Guarantee>,
    /// The records of each key must reach the output in their order
    #[arg(long, requires_all = ["input", "output"])]
    pub(super) ordered: bool,
    /// Use N keys in turn, instead of the id [default with --ordered: 10]
    #[arg(long, value_name = "N", requires = "input", value_parser = value_parser!(u32).range(1..))]
    #[arg(default_value_if("ordered", "true", "10"))]
    pub(super) keys: Option<u32>,
    /// A shell command that writes the input: it reads one id per line, and prints those that were accepted
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["template", "keys"])]
    pub(super) feed: Option<String>,
    /// Create a further topic; repeatable
    #[arg(long = "topic", value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// The number of partitions of each created topic
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(i32).range(1..=100))]
    pub(super) partitions: i32,
    /// The value of an input record; {id} becomes its id
    #[arg(long, value_name = "TEXT", default_value = "{id}", requires = "input", value_parser = template)]
    pub(super) template: String,
    /// Encode --template from JSON: with a schema file, or a subject that --setup registers; implies --schema-registry
    #[arg(
        long,
        value_name = "FILE|SUBJECT",
        requires = "template",
        conflicts_with = "feed"
    )]
    pub(super) schema: Option<String>,
    /// The Protobuf message of --schema [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    pub(super) message: Option<String>,
    /// Start a schema registry, and set SCHEMA_REGISTRY_URL for the application and the commands
    #[arg(long)]
    schema_registry: bool,
    /// Input records per second; fewer while the application lags
    #[arg(long, value_name = "N", default_value_t = 50, requires = "source", value_parser = value_parser!(u32).range(1..=1000))]
    pub(super) rate: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

impl TestArgs {
    pub(super) const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Returns the user and the password.
    pub(super) fn login(&self) -> Option<(&str, &str)> {
        self.sasl
            .as_ref()?
            .split_once(':')
            .filter(|(user, password)| !user.is_empty() && !password.is_empty())
    }

    pub(super) fn validate(&self) -> Result<(), &'static str> {
        let it = &self.workload;
        if it
            .input_topics()
            .iter()
            .any(|topic| it.output_topics().contains(topic))
        {
            Err("--input and --output must be different topics")
        } else if it.expect.is_some() && !it.outputs.is_empty() && !it.is_fed() {
            Err("--expect with --output needs --input or --feed")
        } else if it.has_registry() && it.all_topics().any(|topic| topic == registry::TOPIC) {
            Err("the topic _schemas belongs to the schema registry")
        } else if self.listen.is_some() && self.instances > 1 {
            Err("--listen needs --instances 1, because their addresses tell instances apart")
        } else if self.sasl.is_some() && self.login().is_none() {
            Err("--sasl needs USER:PASSWORD")
        } else {
            Ok(())
        }
    }
}

impl Workload {
    pub(super) fn all_topics(&self) -> impl Iterator<Item = &str> {
        self.inputs
            .iter()
            .chain(&self.outputs)
            .flatten()
            .chain(&self.topics)
            .map(String::as_str)
    }

    pub(super) fn input_topics(&self) -> Topics {
        self.inputs.concat()
    }

    pub(super) fn output_topics(&self) -> Topics {
        self.outputs.concat()
    }

    pub(super) const fn has_registry(&self) -> bool {
        self.schema_registry || self.schema.is_some()
    }

    pub(super) const fn is_fed(&self) -> bool {
        !self.inputs.is_empty() || self.feed.is_some()
    }
}

/// The topics of one --input or --output.
pub(super) type Topics = Vec<String>;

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

fn template(text: &str) -> Result<String, &'static str> {
    if !text.contains("{id}") {
        return Err(r#"expected a text that contains {id}, such as '{"order":"{id}"}'"#);
    }
    Ok(text.to_owned())
}
