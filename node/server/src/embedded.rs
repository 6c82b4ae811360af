//! A real cluster inside a test process, for any Kafka client.
//!
//! ```
//! # use seedlog_server as seedlog;
//! let mut cluster = seedlog::embedded::Cluster::start(1)?;
//! let bootstrap_servers = cluster.bootstrap();
//! cluster.kill(1)?;
//! cluster.restart(1)?;
//! assert_eq!(cluster.bootstrap(), bootstrap_servers);
//! # Ok::<(), seedlog::embedded::Error>(())
//! ```

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, TcpListener},
    path::Path,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use seedlog_core::{broker::Voter, ids::NodeId};
use tempfile::TempDir;

use crate::{
    StartError,
    config::{NodeConfig, SettingsError},
    faults::{
        Fault, FaultId, InvalidFault, Observer, Registry, Reservation, SchemaPorts, Supervisor,
        reserve_ports,
    },
    shard::Exit,
};

const HOST: &str = "127.0.0.1";
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The client listener comes first, and the controller listener last.
#[doc(hidden)]
pub const FIRST_EXTRA_LISTENER: u16 = 1;
/// The properties that the cluster chooses.
#[doc(hidden)]
pub const RESERVED: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
];

/// Why an operation on an embedded cluster failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Zero brokers were requested.
    #[error("a cluster needs at least one broker")]
    NoBrokers,
    /// No broker has this id; the second field is the number of brokers.
    #[error("unknown broker {0}: the ids are 1 to {1}")]
    UnknownBroker(i32, usize),
    /// The cluster chooses this property itself.
    #[error("{0} cannot be set on an embedded cluster")]
    Reserved(String),
    /// A property is invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A broker could not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A broker exited by itself, or did not become ready.
    #[error("broker {0} failed: {1}")]
    Failed(NodeId, String),
    /// The system denied the temporary directory or a thread.
    #[error("cannot set up the cluster: {0}")]
    Io(#[from] io::Error),
    /// A fault is invalid.
    #[error(transparent)]
    Fault(#[from] InvalidFault),
}

/// The options of a [`Cluster`].
#[derive(Debug)]
#[must_use]
pub struct Builder<'a> {
    brokers: u8,
    properties: Vec<(&'a str, &'a str)>,
}

impl<'a> Builder<'a> {
    /// Sets a property on every broker.
    pub fn setting(mut self, name: &'a str, value: &'a str) -> Self {
        self.properties.push((name, value));
        self
    }

    /// Serves a schema registry at [`Cluster::schema_registry_url`].
    pub fn schema_registry(self) -> Self {
        self.setting(SchemaPorts::PROPERTY, "127.0.0.1:0")
    }

    /// Starts the brokers and waits until all are ready.
    pub fn start(self) -> Result<Cluster, Error> {
        Cluster::start_with(self.brokers, &self.properties)
    }
}

/// Brokers with the ids 1 to N, each on its own thread and free loopback port. Dropping it kills them and deletes their data.
///
/// Its methods block, and need no async runtime.
#[derive(Debug)]
pub struct Cluster {
    brokers: Vec<Broker>,
    registry: Registry,
    directory: TempDir,
    schema_ports: SchemaPorts,
}

impl Cluster {
    /// Describes a cluster with this many brokers.
    pub const fn builder<'a>(brokers: u8) -> Builder<'a> {
        let properties = Vec::new();
        Builder {
            brokers,
            properties,
        }
    }

    /// Starts brokers in a temporary directory and waits until all are ready.
    pub fn start(brokers: u8) -> Result<Self, Error> {
        Self::start_with(brokers, &[])
    }

    /// Like [`Self::start`], with properties for every broker.
    pub fn start_with(brokers: u8, properties: &[(&str, &str)]) -> Result<Self, Error> {
        Self::start_observed(brokers, properties, 0, None)
    }

    #[doc(hidden)]
    pub fn start_observed(
        brokers: u8,
        properties: &[(&str, &str)],
        extra_listeners: u16,
        observer: Option<Arc<dyn Observer>>,
    ) -> Result<Self, Error> {
        if brokers == 0 {
            return Err(Error::NoBrokers);
        }
        if let Some((name, _)) = properties.iter().find(|(name, _)| RESERVED.contains(name)) {
            return Err(Error::Reserved((*name).to_owned()));
        }
        let first = properties.iter().rfind(|it| it.0 == SchemaPorts::PROPERTY);
        let schema_ports = first.map(|it| SchemaPorts::choose(it.1, brokers.into()));
        let mut cluster = Self {
            brokers: Vec::new(),
            registry: Registry::new(brokers.into()),
            directory: TempDir::with_prefix("seedlog-")?,
            schema_ports: schema_ports.transpose()?.unwrap_or_default(),
        };
        let mut sockets = Vec::new();
        for id in 1..=brokers {
            let address = cluster.schema_addresses().get(usize::from(id - 1));
            let address = address.map(ToString::to_string);
            let own = address.as_deref().map(|it| (SchemaPorts::PROPERTY, it));
            let config = config(
                id,
                brokers,
                extra_listeners,
                cluster.directory(),
                &[properties, own.as_slice()].concat(),
            )?;
            let (broker, bound) = Broker::bind(config, cluster.registry.clone(), observer.clone())?;
            cluster.brokers.push(broker);
            sockets.push(bound);
        }
        let voter = |broker: &Broker| Voter {
            node_id: broker.config.node_id,
            host: HOST.to_owned(),
            port: broker.addresses[usize::from(FIRST_EXTRA_LISTENER + extra_listeners)].port(),
        };
        let voters: Vec<Voter> = cluster.brokers.iter().map(voter).collect();
        for (broker, sockets) in cluster.brokers.iter_mut().zip(sockets) {
            broker.config.join_quorum(&voters);
            broker.launch(sockets, voters.len())?;
        }
        cluster.await_ready()?;
        Ok(cluster)
    }

    /// Returns the value for a client's `bootstrap.servers`. It stays the same across restarts.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.addresses(0)
    }

    /// Returns the value for `schema.registry.url`, if the registry is on: one URL per broker, comma-separated. Restarts keep them.
    #[must_use]
    pub fn schema_registry_url(&self) -> Option<String> {
        self.schema_ports.url()
    }

    #[doc(hidden)]
    pub fn schema_addresses(&self) -> &[SocketAddr] {
        self.schema_ports.addresses()
    }

    /// Returns the addresses of the listener at this position.
    #[doc(hidden)]
    pub fn addresses(&self, listener: u16) -> String {
        self.brokers
            .iter()
            .map(|broker| broker.addresses[usize::from(listener)].to_string())
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns the temporary directory, which holds `broker-1` and so on.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Stops a broker without a controlled shutdown or a flush, as `kill -9` does. Does nothing if it is down.
    pub fn kill(&mut self, id: i32) -> Result<(), Error> {
        self.broker(id)?.kill()
    }

    /// Starts a broker again on its ports and data, after killing it if it is running.
    ///
    /// Brokers become ready only while a majority runs. If one does, this waits for all that run.
    pub fn restart(&mut self, id: i32) -> Result<(), Error> {
        let count = self.brokers.len();
        let broker = self.broker(id)?;
        broker.kill()?;
        broker.reservations.clear();
        broker.launch(broker.config.bind().map_err(StartError::Bind)?, count)?;
        self.await_ready()
    }

    /// Arms a fault.
    pub fn inject(&self, fault: Fault) -> Result<FaultId, Error> {
        Ok(self.registry.inject(fault)?)
    }

    /// Returns how many requests or responses a fault has hit, or 1 once it has hit its broker.
    #[must_use]
    pub fn hits(&self, fault: FaultId) -> u64 {
        self.registry.status(fault).map_or(0, |status| status.hits)
    }

    /// Ends a fault: what it holds is delivered, and a broker that it killed restarts. This waits for neither.
    pub fn heal(&self, fault: FaultId) {
        self.registry.heal(fault);
    }

    /// Ends all faults.
    pub fn heal_all(&self) {
        self.registry.heal_all();
    }

    #[doc(hidden)]
    pub const fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Fails if a broker has exited by itself.
    #[doc(hidden)]
    pub fn check_alive(&mut self) -> Result<(), Error> {
        let has_exited = |broker: &&mut Broker| {
            broker
                .running
                .as_ref()
                .is_some_and(|running| running.thread.is_finished())
        };
        self.brokers
            .iter_mut()
            .filter(has_exited)
            .try_for_each(Broker::kill)
    }

    fn broker(&mut self, id: i32) -> Result<&mut Broker, Error> {
        let count = self.brokers.len();
        self.brokers
            .iter_mut()
            .find(|broker| broker.config.node_id.0 == id)
            .ok_or(Error::UnknownBroker(id, count))
    }

    fn await_ready(&mut self) -> Result<(), Error> {
        let running = self
            .brokers
            .iter()
            .filter(|broker| broker.running.is_some())
            .count();
        if running * 2 <= self.brokers.len() {
            return Ok(());
        }
        self.brokers.iter_mut().try_for_each(Broker::await_ready)
    }
}

fn config(
    id: u8,
    brokers: u8,
    extra_listeners: u16,
    directory: &Path,
    properties: &[(&str, &str)],
) -> Result<NodeConfig, SettingsError> {
    let (id, replicas, min_isr) = (
        id.to_string(),
        brokers.min(3).to_string(),
        if brokers < 3 { "1" } else { "2" },
    );
    let extra = (1..=extra_listeners).map(|number| format!("INSTANCE{number}"));
    let names: Vec<String> = ["PLAINTEXT".to_owned()]
        .into_iter()
        .chain(extra)
        .chain(["CONTROLLER".to_owned()])
        .collect();
    let list = |suffix: &str| {
        names
            .iter()
            .map(|name| format!("{name}{suffix}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let (listeners, protocols) = (list(&format!("://{HOST}:0")), list(":PLAINTEXT"));
    let protocols =
        (extra_listeners > 0).then_some(("listener.security.protocol.map", &*protocols));
    // No voter campaigns before its first election timeout, so one gets a short one.
    let election_ms = if id == "1" { "150" } else { "1000" };
    let defaults = [
        ("controller.quorum.election.timeout.ms", election_ms),
        ("process.roles", "broker,controller"),
        ("node.id", &id),
        ("listeners", &listeners),
        ("controller.listener.names", "CONTROLLER"),
        (
            "log.dirs",
            &directory.join(format!("broker-{id}")).display().to_string(),
        ),
        ("seedlog.features.auto.upgrade.enable", "true"),
        ("default.replication.factor", &replicas),
        ("min.insync.replicas", min_isr),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", &replicas),
        ("offsets.topic.replication.factor", &replicas),
        ("share.coordinator.state.topic.num.partitions", &replicas),
        (
            "share.coordinator.state.topic.replication.factor",
            &replicas,
        ),
        ("share.coordinator.state.topic.min.isr", min_isr),
        ("transaction.state.log.num.partitions", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", min_isr),
    ];
    let settings: BTreeMap<&str, &str> = defaults
        .iter()
        .chain(&protocols)
        .chain(properties)
        .copied()
        .collect();
    NodeConfig::from_settings(
        settings
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
    )
}

#[derive(Debug)]
struct Broker {
    config: NodeConfig,
    registry: Registry,
    observer: Option<Arc<dyn Observer>>,
    /// One address per listener.
    addresses: Vec<SocketAddr>,
    running: Option<Running>,
    /// Its ports while it is down.
    reservations: Vec<Reservation>,
}

#[derive(Debug)]
struct Running {
    /// `None` once it is ready. The mutex only makes the cluster `Sync`.
    ready: Option<std::sync::Mutex<mpsc::Receiver<()>>>,
    thread: JoinHandle<Result<Exit, StartError>>,
}

impl Broker {
    fn bind(
        mut config: NodeConfig,
        registry: Registry,
        observer: Option<Arc<dyn Observer>>,
    ) -> Result<(Self, Vec<TcpListener>), Error> {
        config
            .notes
            .iter()
            .for_each(|note| tracing::warn!("{note}"));
        let sockets = config.bind().map_err(StartError::Bind)?;
        let addresses: Vec<SocketAddr> = sockets
            .iter()
            .map(TcpListener::local_addr)
            .collect::<io::Result<_>>()?;
        for (listener, address) in config.listeners.iter_mut().zip(&addresses) {
            listener.port = address.port();
        }
        Ok((
            Self {
                config,
                registry,
                observer,
                addresses,
                running: None,
                reservations: Vec::new(),
            },
            sockets,
        ))
    }

    fn launch(&mut self, sockets: Vec<TcpListener>, nodes_in_process: usize) -> io::Result<()> {
        let supervisor = Supervisor::new(
            &self.registry,
            self.observer.clone(),
            self.config.clone(),
            sockets,
        )?;
        let (id, (on_ready, ready)) = (self.config.node_id.0, mpsc::channel());
        let thread = thread::Builder::new()
            .name(format!("node-{id}"))
            .spawn(move || {
                let _span = tracing::info_span!("node", id).entered();
                let on_ready = move || {
                    let _ = on_ready.send(());
                };
                supervisor.run(nodes_in_process, Box::new(on_ready))
            })?;
        self.running = Some(Running {
            ready: Some(ready.into()),
            thread,
        });
        Ok(())
    }

    fn await_ready(&mut self) -> Result<(), Error> {
        let Some(ready) = self
            .running
            .as_mut()
            .and_then(|running| running.ready.take()?.into_inner().ok())
        else {
            return Ok(());
        };
        let reason = match ready.recv_timeout(READY_TIMEOUT) {
            Ok(()) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => format!("not ready after {READY_TIMEOUT:?}"),
            Err(RecvTimeoutError::Disconnected) => "exited during start-up".to_owned(),
        };
        self.kill()
            .and(Err(Error::Failed(self.config.node_id, reason)))
    }

    fn kill(&mut self) -> Result<(), Error> {
        let Some(Running { thread, .. }) = self.running.take() else {
            return Ok(());
        };
        self.registry.terminate(self.config.node_id.0);
        let exit = thread
            .join()
            .unwrap_or_else(|_| Ok(Exit::Fatal("it panicked".to_owned())));
        self.reservations = reserve_ports(&self.addresses);
        match exit? {
            Exit::Fatal(reason) => Err(Error::Failed(self.config.node_id, reason)),
            Exit::Clean | Exit::Forced => Ok(()),
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            tracing::error!("{error}");
        }
    }
}
