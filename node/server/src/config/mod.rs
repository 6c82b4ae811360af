//! Reads and validates a node's static configuration, which uses Kafka's property names.
//!
//! [`seedlog_core::config`] defines names, types, defaults and bounds; this module adds sockets, advertised addresses and
//! directories. An unsupported Kafka setting is rejected if ignoring it could lose data or weaken security, and otherwise gets a
//! note.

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
    config::{
        BrokerSettings, ConfigKey, Layers, MemoryBudget, OverrideMap, StaticConfig, broker_key,
        broker_keys,
    },
    ids::NodeId,
    planted::PlantedSet,
    protocol::FrameLimits,
};
use seedlog_net::settings_file::{check_value, is_invisible};

use crate::{
    files::imported,
    remote::ObjectStore,
    shard::{Limits, ThreadSettings},
    tls::NodeSecurity,
};

mod address;
mod environment;
mod file;
mod formatting;
mod http;
mod image;
mod jaas_file;
mod leftovers;
mod lenient;
mod listeners;
mod misspelt;
mod providers;
mod quorum;
mod registry;
mod retention;
mod scripted;
mod security;
mod sources;
mod tiering;
mod unsupported;

pub use environment::ignored_variables;
pub use formatting::{Format, identity};
pub use jaas_file::add_client_entry;
pub use listeners::split_host_port;
pub use listeners::{BindError, ListenerConfig};
pub use providers::{resolve_all_placeholders, resolve_client_placeholders};
use quorum::Roles;
pub use seedlog_net::text_file::read_text;

/// The settings whose defaults need several brokers.
const INTERNAL_TOPIC_REPLICAS: [&str; 5] = [
    broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name(),
    broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR.name(),
    broker_keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR.name(),
    broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name(),
    broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name(),
];

/// A node's validated startup configuration.
#[derive(Clone)]
pub struct NodeConfig {
    /// The value of `node.id`.
    pub node_id: NodeId,
    /// The broker and controller listeners.
    pub listeners: Vec<ListenerConfig>,
    /// The controller voters.
    pub voters: Vec<Voter>,
    /// The log directories.
    pub log_dirs: Vec<PathBuf>,
    /// The limits on connections and requests.
    pub limits: Limits,
    /// Messages about the settings, for the operator.
    pub notes: Vec<String>,
    pub(crate) security: NodeSecurity,
    pub(crate) network_threads: ThreadSettings,
    pub(crate) store: Option<ObjectStore>,
    registry: Option<crate::registry::Security>,
    http: crate::monitor::Policy,
    rack: Option<String>,
    properties: BTreeMap<String, String>,
}

/// Why a node cannot start with its settings. Lists every problem with its fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The property file cannot be read.
    #[error("cannot read {}: {cause}", .path.display())]
    Unreadable {
        /// The path of the file.
        path: PathBuf,
        /// The read error.
        #[source]
        cause: io::Error,
    },
    /// An override has no `=`.
    #[error("--override {text}: expected NAME=VALUE, for example --override num.partitions=3")]
    Override {
        /// The name with which the override begins, if any. The rest may be a secret.
        text: String,
    },
    /// Settings are invalid or unsupported.
    #[error("{0}")]
    Rejected(Problems),
}

/// Configuration errors, one line each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems(Vec<String>);

impl Problems {
    fn add(&mut self, problem: impl Into<String>) {
        // A value that differs from a valid one only invisibly would make the message absurd.
        let shown = escaped_if(&problem.into(), is_invisible);
        self.0.push(crate::logging::escaped(shown));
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
    /// Validates settings. The last value of a repeated name wins.
    ///
    /// # Errors
    ///
    /// If settings are invalid; the error lists all problems.
    pub fn from_settings(
        settings: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, SettingsError> {
        let mut problems = Problems::default();
        let mut settings: OverrideMap = settings.into_iter().collect();
        check_values(&settings)?;
        lenient::normalise(&mut settings);
        let client_protocol = settings.remove(lenient::CLIENT_PROTOCOL);
        let mut notes = leftovers::take(&mut settings);
        check_unknown_names(&settings, &mut problems);
        unsupported::take_classes(&mut settings, &mut problems);
        let settings = validated(settings, &mut problems)?;
        unsupported::check(&settings, &mut problems);
        http::check(&settings, &mut problems);
        let roles = Roles::read(&settings);
        let store = tiering::read(&settings, roles, &mut problems);
        // Names are ASCII, and a look-alike from another script must be seen to differ.
        let findings = settings.findings().iter();
        notes.extend(findings.map(|it| escaped_if(&it.to_string(), |it| !it.is_ascii())));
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
            return Err(SettingsError::Rejected(problems));
        }
        let mut properties = properties(&settings);
        notes.extend(
            client_protocol.map(|_| lenient::client_protocol_note(&properties, &listeners)),
        );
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
            listeners_of_controllers: listener_indexes(&listeners, ListenerConfig::is_controller),
            ..limits(&settings)
        };
        Self {
            node_id,
            listeners,
            voters,
            log_dirs,
            limits,
            notes,
            rack: settings
                .text_of(broker_keys::BROKER_RACK)
                .map(str::to_owned),
            properties,
            security: NodeSecurity::default(),
            registry: None,
            http: crate::monitor::Policy::Closed,
            network_threads: network_threads(&settings),
            store,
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

    /// Builds the broker's configuration, with the bound ports in place of port 0.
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
        let given = properties
            .get(broker_keys::LISTENERS.name())
            .map_or("", String::as_str);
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
        properties.insert(
            broker_keys::LISTENERS.name().to_owned(),
            own.collect::<Vec<_>>().join(","),
        );
        properties.insert(
            broker_keys::ADVERTISED_LISTENERS.name().to_owned(),
            advertised.collect::<Vec<_>>().join(","),
        );
        properties
    }

    /// Sets the voters, for a quorum whose addresses are known only after all nodes have bound their sockets.
    pub fn join_quorum(&mut self, voters: &[Voter]) {
        let list: Vec<String> = voters
            .iter()
            .map(|voter| format!("{}@{}:{}", voter.node_id, voter.host, voter.port))
            .collect();
        let name = broker_keys::CONTROLLER_QUORUM_VOTERS.name().to_owned();
        self.properties.insert(name, list.join(","));
        self.voters = voters.to_vec();
    }
}

/// Runs first and alone, because the other checks quote values.
fn check_values(settings: &OverrideMap) -> Result<(), SettingsError> {
    let mut problems = Problems::default();
    let known = || broker_keys().map(ConfigKey::name);
    for (name, value) in settings {
        if (broker_key(name).is_some() || name.starts_with("listener.name."))
            && let Err(problem) = check_value(name, value, known())
        {
            problems.add(problem);
        }
    }
    if problems.0.is_empty() {
        Ok(())
    } else {
        Err(SettingsError::Rejected(problems))
    }
}

/// Rejects the unknown names that are meant to guard access or to keep data.
fn check_unknown_names(settings: &OverrideMap, problems: &mut Problems) {
    for name in misspelt::find(settings) {
        problems.add(format!(
            "{}: unknown security setting; correct or remove it. Names are in lower case, with dots and no prefix",
            escaped_if(name, |it| !it.is_ascii())
        ));
    }
    retention::check(settings, problems);
}

fn escaped_if(text: &str, is_escaped: fn(char) -> bool) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        if is_escaped(character) {
            shown.extend(character.escape_unicode());
        } else {
            shown.push(character);
        }
    }
    shown
}

fn validated(
    settings: OverrideMap,
    problems: &mut Problems,
) -> Result<StaticConfig, SettingsError> {
    StaticConfig::new(settings).map_err(|errors| {
        errors.iter().for_each(|it| problems.add(it.message()));
        SettingsError::Rejected(problems.clone())
    })
}

/// Adds a note if this voter's listed port differs from its listener's, which works only with port forwarding.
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

/// Returns the given settings with listener names normalised, because the core compares them exactly.
fn properties(settings: &StaticConfig) -> BTreeMap<String, String> {
    let mut properties = settings.values().clone();
    if let Some(name) = properties.get_mut(broker_keys::INTER_BROKER_LISTENER_NAME.name()) {
        *name = name.trim().to_ascii_uppercase();
    }
    // DescribeLogDirs reports an absolute path, and the core does not know the working directory.
    for name in [broker_keys::LOG_DIRS.name(), broker_keys::LOG_DIR.name()] {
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
        .text_of(broker_keys::LOG_DIRS)
        .or_else(|| settings.text_of(broker_keys::LOG_DIR));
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
    if let Some(metadata) = settings.text_of(broker_keys::METADATA_LOG_DIR)
        && dirs.first() != Some(&absolute(Path::new(metadata)))
    {
        problems.add(
            "metadata.log.dir: a separate metadata directory is not supported in this release; remove the setting",
        );
    }
    dirs.iter().map(|dir| imported::data_dir(dir)).collect()
}

/// Messages report absolute paths.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the controller listeners, and the inter-broker listener if clients have another (Kafka's protected listener).
fn listeners_of_nodes(settings: &StaticConfig, listeners: &[ListenerConfig]) -> Vec<u16> {
    let of_brokers = listeners
        .iter()
        .filter(|listener| !listener.is_controller());
    let is_shared = of_brokers.count() < 2;
    let between = settings.text_of(broker_keys::INTER_BROKER_LISTENER_NAME);
    let is_between = |listener: &ListenerConfig| {
        let named = between.is_some_and(|name| name.trim().eq_ignore_ascii_case(&listener.name));
        named && !is_shared
    };
    listener_indexes(listeners, |listener| {
        listener.is_controller() || is_between(listener)
    })
}

fn listener_indexes(
    listeners: &[ListenerConfig],
    is_it: impl Fn(&ListenerConfig) -> bool,
) -> Vec<u16> {
    let numbered = (0..).zip(listeners);
    let found = numbered.filter(|(_, listener)| is_it(listener));
    found.map(|(at, _)| at).collect()
}

fn network_threads(settings: &StaticConfig) -> ThreadSettings {
    let number = |setting| settings.get::<i64>(setting)?.try_into().ok();
    let threads = broker_keys::NUM_NETWORK_THREADS;
    ThreadSettings {
        threads: settings.text_of(threads).and_then(|_| number(threads)),
        handoff_bytes_min: number(broker_keys::SEEDLOG_NETWORK_HANDOFF_MIN_BYTES)
            .unwrap_or(usize::MAX),
    }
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
        partial_bytes_max: MemoryBudget::request_limit(settings),
        tail_bytes_max: MemoryBudget::of(settings).tails(),
        listeners_of_nodes: Vec::new(),
        listeners_of_controllers: Vec::new(),
    }
}

/// Kafka's default of `log.dir`.
const LOG_DIR: &str = "/tmp/kafka-logs";

#[cfg(test)]
mod tests;
