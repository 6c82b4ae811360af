//! What a node is told at its start: Kafka's property names, read, checked, and turned into what the parts need.
//!
//! Names, types, defaults and bounds are the core's table ([`seedlog_core::config`]); this module adds what only the driver
//! knows: sockets, addresses that clients can use, folders. What Kafka has and this release has not is refused by name when
//! ignoring it could lose data or let somebody in; else it is noted.

use std::{
    collections::BTreeMap,
    fmt, io,
    net::TcpListener,
    path::{Path, PathBuf},
    time::Duration,
};

use seedlog_core::{
    broker::{BrokerConfig, Listener, Voter},
    client::Address,
    config::{BrokerSettings, Layers, MemoryBudget, OverrideMap, StaticConfig},
    ids::NodeId,
    planted::PlantedSet,
    protocol::FrameLimits,
};

use crate::{shard::Limits, tls::NodeSecurity};

mod address;
mod environment;
mod file;
mod http;
mod listeners;
mod misspelt;
mod providers;
mod quorum;
mod security;
mod sources;
mod unsupported;

#[doc(hidden)]
pub use environment::ignored_variables;
#[doc(hidden)]
pub use file::read_text;
#[doc(hidden)]
pub use listeners::split_host_port;
pub use listeners::{BindError, ListenerConfig};
use quorum::Roles;

/// The settings whose defaults need several brokers.
const INTERNAL_TOPIC_REPLICAS: [&str; 5] = [
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

/// Everything a node needs to know to start.
#[derive(Clone)]
pub struct NodeConfig {
    /// This node.
    pub node_id: NodeId,
    /// Where clients, brokers and controllers are accepted.
    pub listeners: Vec<ListenerConfig>,
    /// The controller voters.
    pub voters: Vec<Voter>,
    /// Where the logs are.
    pub log_dirs: Vec<PathBuf>,
    /// What connections may use.
    pub limits: Limits,
    /// What is worth saying to the person who wrote the settings.
    pub notes: Vec<String>,
    pub(crate) security: NodeSecurity,
    pub(crate) network_threads: usize,
    rack: Option<String>,
    properties: BTreeMap<String, String>,
}

/// Why a node cannot start with its settings; all reasons at once, each with its cure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The property file cannot be read.
    #[error("cannot read {}: {cause}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        cause: io::Error,
    },
    /// An override has no `=`.
    #[error("--override {text}: expected NAME=VALUE, for example --override num.partitions=3")]
    Override {
        /// What was given.
        text: String,
    },
    /// Settings are refused.
    #[error("{0}")]
    Refused(Problems),
}

/// Reasons to refuse settings, one line each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems(Vec<String>);

impl Problems {
    fn add(&mut self, problem: impl Into<String>) {
        self.0.push(crate::logging::escaped(problem.into()));
    }

    /// Returns the reasons.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.0
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0[..] {
            [only] => f.write_str(only),
            several => {
                write!(f, "{} settings are invalid:", several.len())?;
                several.iter().try_for_each(|line| write!(f, "\n  {line}"))
            }
        }
    }
}

impl NodeConfig {
    /// Checks settings; of a name given more than once, the last value counts.
    ///
    /// # Errors
    ///
    /// When settings are refused: all reasons at once.
    pub fn from_settings(
        settings: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, SettingsError> {
        let mut problems = Problems::default();
        let mut settings: OverrideMap = settings.into_iter().collect();
        for name in misspelt::find(&settings) {
            problems.add(format!("{name}: unknown security setting; correct or remove it. Names are in lower case, with dots and no prefix"));
        }
        unsupported::take_classes(&mut settings, &mut problems);
        let settings = match StaticConfig::new(settings) {
            Ok(settings) => settings,
            Err(errors) => {
                errors
                    .iter()
                    .for_each(|error| problems.add(error.message()));
                return Err(SettingsError::Refused(problems));
            }
        };
        unsupported::check(&settings, &mut problems);
        http::check(&settings, &mut problems);
        let roles = Roles::read(&settings);
        let mut notes: Vec<String> = settings
            .findings()
            .iter()
            .map(ToString::to_string)
            .collect();
        let (node_id, mut voters) = quorum::read(&settings, roles, &mut problems);
        let has_peers = voters.len() != 1 || quorum::bootstrap_servers(&settings).len() > 1;
        let listeners = listeners::read(&settings, roles, has_peers, &mut problems, &mut notes);
        let log_dirs = log_dirs(&settings, &mut problems, &mut notes);
        if voters.is_empty() {
            voters.extend(quorum::initial_voter(
                &settings,
                node_id,
                &listeners,
                &log_dirs,
                &mut problems,
            ));
        }
        note_other_port(node_id, &voters, &listeners, &mut notes);
        if !problems.0.is_empty() {
            return Err(SettingsError::Refused(problems));
        }
        let mut properties = properties(&settings);
        if !has_peers
            && voters.iter().all(|voter| voter.node_id == node_id)
            && !listeners.iter().any(ListenerConfig::is_controller)
        {
            // No other broker can join this node, so Kafka's default of 3 could never be met.
            for name in INTERNAL_TOPIC_REPLICAS {
                properties
                    .entry(name.to_owned())
                    .or_insert_with(|| "1".to_owned());
            }
        }
        let limits = Limits {
            listeners_of_nodes: listeners_of_nodes(&settings, &listeners),
            listeners_of_controllers: places(&listeners, ListenerConfig::is_controller),
            ..limits(&settings)
        };
        Self {
            node_id,
            listeners,
            voters,
            log_dirs,
            limits,
            notes,
            rack: settings.text("broker.rack").map(str::to_owned),
            properties,
            security: NodeSecurity::default(),
            network_threads: network_threads(&settings),
        }
        .with_security()
    }

    /// Binds the sockets of all listeners.
    ///
    /// # Errors
    ///
    /// When an address cannot be bound.
    pub fn bind(&self) -> Result<Vec<TcpListener>, BindError> {
        self.listeners
            .iter()
            .map(|it| it.bind(&self.properties))
            .collect()
    }

    /// Says to the broker what it needs to know; ports chosen by the system are those that were bound.
    #[must_use]
    pub fn broker_config(&self, bound: &[TcpListener]) -> BrokerConfig {
        let listeners = self.listeners.iter().zip(bound).map(|(listener, bound)| {
            let bound_port = bound.local_addr().map(|address| address.port());
            Listener {
                name: listener.name.clone(),
                advertised_host: listener.advertised_host.clone(),
                advertised_port: match listener.advertised_port {
                    0 => bound_port.unwrap_or_default(),
                    port => port,
                },
                kind: listener.kind,
            }
        });
        let listeners: Vec<Listener> = listeners.collect();
        BrokerConfig {
            node_id: self.node_id,
            properties: self.with_bound_ports(bound, &listeners),
            listeners,
            voters: self.voters.clone(),
            rack: self.rack.clone(),
            log_dirs: u16::try_from(self.log_dirs.len()).unwrap_or(u16::MAX),
            planted: PlantedSet::default(),
        }
    }

    /// Returns the properties with the addresses in use, if the system chose a port. DescribeConfigs reports them.
    fn with_bound_ports(&self, bound: &[TcpListener], advertised: &[Listener]) -> OverrideMap {
        let mut properties = self.properties.clone();
        let given = properties.get("listeners").map_or("", String::as_str);
        if bound.is_empty() || !items(given).any(|item| item.ends_with(":0")) {
            return properties;
        }
        let own = self.listeners.iter().zip(bound).map(|(listener, socket)| {
            let port = socket.local_addr().map_or(0, |address| address.port());
            format!("{}://{}:{port}", listener.name, listener.host)
        });
        let advertised = advertised.iter().map(|listener| {
            let address = Address::new(&listener.advertised_host, listener.advertised_port);
            format!("{}://{address}", listener.name)
        });
        properties.insert("listeners".to_owned(), own.collect::<Vec<_>>().join(","));
        properties.insert(
            "advertised.listeners".to_owned(),
            advertised.collect::<Vec<_>>().join(","),
        );
        properties
    }

    /// Makes this node one voter of several that are known only once all are bound.
    #[doc(hidden)]
    pub fn join_quorum(&mut self, voters: &[Voter]) {
        let list: Vec<String> = voters
            .iter()
            .map(|voter| format!("{}@{}:{}", voter.node_id, voter.host, voter.port))
            .collect();
        let name = "controller.quorum.voters".to_owned();
        self.properties.insert(name, list.join(","));
        self.voters = voters.to_vec();
    }
}

/// Says that others will look for this voter elsewhere than where it listens, which only a forwarded port makes right.
fn note_other_port(
    node_id: NodeId,
    voters: &[Voter],
    listeners: &[ListenerConfig],
    notes: &mut Vec<String>,
) {
    let own = voters
        .iter()
        .find(|voter| voter.node_id == node_id && voters.len() > 1);
    let mut controllers = listeners.iter().filter(|listener| listener.is_controller());
    if let Some(own) = own
        && let Some(first) = controllers.next()
        && first.port != own.port
        && controllers.all(|listener| listener.port != own.port)
    {
        notes.push(format!(
            "controller.quorum.voters has port {} for this node, but controller listener {} is on port {}; other nodes cannot \
             connect unless that port is forwarded",
            own.port, first.name, first.port
        ));
    }
}

/// The settings as they were given, but for the name of a listener, which the core compares as it stands in the list of them.
fn properties(settings: &StaticConfig) -> BTreeMap<String, String> {
    let mut properties = settings.values().clone();
    if let Some(name) = properties.get_mut("inter.broker.listener.name") {
        *name = name.trim().to_ascii_uppercase();
    }
    // DescribeLogDirs reports an absolute path, and the core does not know the working directory.
    for name in ["log.dirs", "log.dir"] {
        if let Some(text) = properties.get_mut(name)
            && let Some(dir) = { items(text).next().map(PathBuf::from) }
            && dir.is_relative()
        {
            *text = absolute(&dir).display().to_string();
        }
    }
    properties
}

/// Splits a list at commas; Kafka ignores blanks around the items.
fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn log_dirs(
    settings: &StaticConfig,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) -> Vec<PathBuf> {
    let text = settings
        .text("log.dirs")
        .or_else(|| settings.text("log.dir"));
    if text.is_none() {
        notes.push(format!(
            "log.dirs is not set: using {LOG_DIR}, which many systems clear on reboot"
        ));
    }
    let mut dirs: Vec<PathBuf> = Vec::new();
    for item in items(text.unwrap_or(LOG_DIR)) {
        let dir = absolute(Path::new(item));
        if dirs.contains(&dir) {
            problems.add(format!("log.dirs lists {} twice", dir.display()));
        } else {
            dirs.push(dir);
        }
    }
    if dirs.is_empty() {
        problems.add("log.dirs is empty: set it to a directory");
    }
    if dirs.len() > 1 {
        problems.add(format!(
            "log.dirs lists {} directories: more than one is not supported in this release",
            dirs.len()
        ));
    }
    if let Some(metadata) = settings.text("metadata.log.dir")
        && dirs.first() != Some(&absolute(Path::new(metadata)))
    {
        problems.add(
            "metadata.log.dir: a separate metadata directory is not supported in this release; remove the setting",
        );
    }
    dirs
}

/// Makes an absolute path, so that a relative one is named in full wherever it is reported.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Finds the listeners that no client needs: the controllers', and that between brokers where clients have another (as Kafka's
/// protected listener).
fn listeners_of_nodes(settings: &StaticConfig, listeners: &[ListenerConfig]) -> Vec<u16> {
    let of_brokers = listeners
        .iter()
        .filter(|listener| !listener.is_controller());
    let is_shared = of_brokers.count() < 2;
    let between = settings.text("inter.broker.listener.name");
    let is_between = |listener: &ListenerConfig| {
        let named = between.is_some_and(|name| name.trim().eq_ignore_ascii_case(&listener.name));
        named && !is_shared
    };
    places(listeners, |listener| {
        listener.is_controller() || is_between(listener)
    })
}

fn places(listeners: &[ListenerConfig], is_it: impl Fn(&ListenerConfig) -> bool) -> Vec<u16> {
    let numbered = (0..).zip(listeners);
    let found = numbered.filter(|(_, listener)| is_it(listener));
    found.map(|(at, _)| at).collect()
}

fn network_threads(settings: &StaticConfig) -> usize {
    let none = OverrideMap::new();
    let threads = Layers::new(settings, &none, &none).broker_number("num.network.threads");
    threads.and_then(|it| it.try_into().ok()).unwrap_or(1)
}

fn limits(settings: &StaticConfig) -> Limits {
    let none = OverrideMap::new();
    let layers = Layers::new(settings, &none, &none);
    let values = BrokerSettings::resolve(&layers);
    let count = |value: i64| usize::try_from(value).unwrap_or(usize::MAX);
    let defaults = Limits::default();
    let request_max = count(values.socket_request_max_bytes.into());
    Limits {
        frames: FrameLimits {
            request_max,
            first_max: request_max,
            ..defaults.frames
        },
        connections_max: count(values.max_connections.into()),
        connections_per_address_max: count(values.max_connections_per_ip.into()),
        idle_max: values
            .connections_max_idle_ms
            .and_then(|millis| u64::try_from(millis).ok())
            .map(Duration::from_millis),
        partial_bytes_max: match values.queued_max_request_bytes {
            Some(bytes) if bytes > 0 => count(bytes),
            _ => MemoryBudget::of(settings).requests(),
        },
        listeners_of_nodes: Vec::new(),
        listeners_of_controllers: Vec::new(),
    }
}

/// Kafka's default of `log.dir`.
const LOG_DIR: &str = "/tmp/kafka-logs";

#[cfg(test)]
mod tests;
