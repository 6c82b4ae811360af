//! Starts a node from its configuration and runs it until it exits.

use std::{
    fs::File,
    io::{self, Read, Write},
    net::TcpListener,
};

use seedlog_core::{
    broker::{BrokerConfig, Identity},
    config::{MemoryBudget, StaticConfig, broker_keys},
    event::Event,
    ids::Uuid,
    time::Now,
};

use crate::{
    Clock, cgroup,
    config::{BindError, NodeConfig},
    files::{LogDirError, Space, descriptors_share, ignores_case},
    logging,
    machine::Machine,
    monitor::Monitor,
    shard::{Exit, Limits, Observer, ShardResources, Stop, serve},
};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A listener's address cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A log directory cannot be used.
    #[error(transparent)]
    LogDir(#[from] LogDirError),
    /// The system has no randomness.
    #[error("cannot read random bytes from the system: {0}")]
    Random(#[source] io::Error),
    /// The event loop cannot run.
    #[error("cannot start the event loop: {0}")]
    Loop(#[source] io::Error),
}

/// Runs a node with the machine that `make` builds, until it exits. For `kill`, see [`Bound::kill`].
///
/// Prints `ready bootstrap=HOST:PORT` to standard output when clients can connect. A controller-only node prints `ready
/// controller=HOST:PORT` when it has joined its quorum.
///
/// # Errors
///
/// When the node cannot start.
pub fn run<M: Machine + 'static>(
    config: &NodeConfig,
    make: impl FnOnce(BrokerConfig, Identity, Now) -> M,
    stop: Stop,
    kill: Option<tokio::sync::oneshot::Receiver<()>>,
) -> Result<Exit, StartError> {
    for note in &config.notes {
        tracing::warn!("{}", logging::escaped(note));
    }
    let sockets = config.bind()?;
    let line = match bootstrap(&config.broker_config(&sockets)) {
        (true, address) => format!("ready bootstrap={address}\n"),
        (false, address) => format!("ready controller={address}\n"),
    };
    let bound = Bound {
        config,
        sockets,
        nodes_in_process: 1,
        kill,
    };
    run_bound(bound, make, move || announce_ready(&line), stop)
}

/// A node whose sockets are bound.
#[derive(Debug)]
pub struct Bound<'a> {
    pub config: &'a NodeConfig,
    pub sockets: Vec<TcpListener>,
    /// The number of nodes that share this process's descriptor limit.
    pub nodes_in_process: usize,
    /// Ends the node at once when its sender is dropped.
    pub kill: Option<tokio::sync::oneshot::Receiver<()>>,
}

/// Runs a node on its sockets until it ends; `ready` is called once, when it serves.
pub fn run_bound<M: Machine + 'static>(
    bound: Bound<'_>,
    make: impl FnOnce(BrokerConfig, Identity, Now) -> M,
    ready: impl FnOnce() + 'static,
    stop: Stop,
) -> Result<Exit, StartError> {
    let clock = Clock::start();
    let Bound {
        config,
        sockets,
        nodes_in_process,
        kill,
    } = bound;
    let mut broker_config = config.broker_config(&sockets);
    let mut resources =
        ShardResources::prepare_shared(&config.log_dirs, sockets, nodes_in_process)?;
    resources.security = config.security.clone();
    resources.threads = config.network_threads;
    resources.kill = kill;
    resources.store = config.store.clone();
    let volume = config.log_dirs.first().and_then(|dir| Space::of(dir));
    limit_journal(
        &mut broker_config,
        descriptors_share(nodes_in_process),
        volume,
    );
    let mut limits = config.limits.clone();
    if let Some(bytes) = cgroup::memory_limit() {
        limit_memory(
            &mut broker_config,
            &mut limits,
            bytes / nodes_in_process.max(1) as u64,
        );
    }
    if config.log_dirs.iter().any(|dir| ignores_case(dir)) {
        let name = broker_keys::SEEDLOG_LOG_DIR_IGNORES_CASE.name().to_owned();
        broker_config.properties.insert(name, "true".to_owned());
    }
    let identity = draw_identity().map_err(StartError::Random)?;
    tracing::info!(
        node = broker_config.node_id.0,
        version = env!("CARGO_PKG_VERSION"),
        incarnation = %identity.incarnation,
        log_dirs = ?config.log_dirs,
        io_threads = config.network_threads.io_threads(),
        "starting"
    );
    resources.monitor = Monitor::logging();
    let http = config
        .bind_http()?
        .map(|(listener, policy)| {
            resources
                .monitor
                .serve(listener, policy, config.inter_broker_security())
        })
        .transpose()
        .map_err(StartError::Loop)?;
    let registry = config
        .bind_registry()?
        .map(|(listener, security)| resources.serve_registry(listener, security))
        .transpose()
        .map_err(StartError::Loop)?;
    let machine = Box::new(make(broker_config, identity, clock.now()));
    let exit = serve(resources, limits, clock, machine, observer(ready), stop);
    for thread in http.into_iter().chain(registry) {
        // The port must be free before an embedded node restarts.
        let _ = thread.join();
    }
    exit.map_err(StartError::Loop)
}

/// Lowers the journal's defaults on a small machine.
fn limit_journal(config: &mut BrokerConfig, files_max: usize, volume: Option<Space>) {
    // Unsynced segments must stay open, because the kernel may forget the write-back error of a closed file. A segment has three
    // files, and a checkpoint in progress holds as many partitions again.
    let partitions = (files_max as u64 / 6).max(1);
    // Retention cannot free the journal's space.
    let bytes = volume.map_or(u64::MAX, |volume| volume.size / 32);
    for (name, default, limit) in [
        (
            broker_keys::SEEDLOG_JOURNAL_MAX_PARTITIONS.name(),
            1024,
            partitions,
        ),
        (broker_keys::SEEDLOG_JOURNAL_BYTES.name(), 256 << 20, bytes),
    ] {
        if limit < default {
            let setting = config.properties.entry(name.to_owned());
            setting.or_insert_with(|| limit.to_string());
        }
    }
}

/// Lowers the default memory budget to a quarter of a node's memory. The rest is for the program, its state and the page cache.
///
/// The core gets the result as a setting, so a recording replays on any machine.
fn limit_memory(config: &mut BrokerConfig, limits: &mut Limits, memory_limit: u64) {
    const NAME: &str = broker_keys::SEEDLOG_MEMORY_BUDGET_BYTES.name();
    let budget = (memory_limit / 4).max(1 << 20);
    if budget >= 256 << 20 || config.properties.contains_key(NAME) {
        return;
    }
    tracing::info!(
        memory_limit,
        budget,
        "lowered the default of {NAME} to a quarter of the cgroup's memory limit"
    );
    config
        .properties
        .insert(NAME.to_owned(), budget.to_string());
    // The settings were valid without it.
    if let Ok(settings) = StaticConfig::new(config.properties.clone()) {
        limits.partial_bytes_max =
            (limits.partial_bytes_max).min(MemoryBudget::request_limit(&settings));
    }
}

/// Returns whether a node serves clients, and its bootstrap address.
pub fn bootstrap(config: &BrokerConfig) -> (bool, String) {
    let mut listeners = config.listeners.iter();
    let first = listeners.find(|listener| !listener.is_controller());
    let address = first.or_else(|| config.listeners.first()).map(|listener| {
        match &listener.advertised_host {
            host if host.contains(':') => format!("[{host}]:{}", listener.advertised_port),
            host => format!("{host}:{}", listener.advertised_port),
        }
    });
    (first.is_some(), address.unwrap_or_default())
}

/// Reports once that the node is ready.
fn observer(ready: impl FnOnce() + 'static) -> Observer {
    let mut ready = Some(ready);
    Box::new(move |event| {
        if *event == Event::Ready
            && let Some(ready) = ready.take()
        {
            ready();
        }
    })
}

/// Prints the `ready` line, and notifies the service manager.
pub fn announce_ready(line: &str) {
    print(line);
    crate::systemd::notify_ready();
}

/// Prints a line to standard output, ignoring write errors.
pub fn print(line: &str) {
    let mut output = io::stdout().lock();
    let _ = output
        .write_all(line.as_bytes())
        .and_then(|()| output.flush());
}

/// Generates the node's random identity and RNG seed.
fn draw_identity() -> io::Result<Identity> {
    let mut bytes = [0; 48];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    let mut incarnation = [0; 16];
    let mut seed = [0; 32];
    incarnation.copy_from_slice(&bytes[..16]);
    seed.copy_from_slice(&bytes[16..]);
    Ok(Identity {
        incarnation: Uuid::from_random(incarnation),
        seed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns the budget that the core gets, and the memory for requests.
    fn budget_within(memory_mib: u64, settings: &[(&str, &str)]) -> (Option<usize>, usize) {
        let settings = settings.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        let node = NodeConfig::from_settings(settings).unwrap();
        let (mut config, mut limits) = (node.broker_config(&[]), node.limits);
        limit_memory(&mut config, &mut limits, memory_mib << 20);
        let budget = config.properties.get("seedlog.memory.budget.bytes");
        (
            budget.map(|it| it.parse().unwrap()),
            limits.partial_bytes_max,
        )
    }

    #[test]
    fn default_memory_budget_is_a_quarter_of_a_small_limit() {
        assert_eq!(budget_within(128, &[]), (Some(32 * MIB), 16 * MIB));
        assert_eq!(budget_within(2, &[]), (Some(MIB), MIB / 2));
        assert_eq!(budget_within(1024, &[]), (None, 128 * MIB));
    }

    #[test]
    fn explicit_memory_settings_win_over_the_limit() {
        let budget = [("seedlog.memory.budget.bytes", "104857600")];
        assert_eq!(budget_within(128, &budget), (Some(100 * MIB), 50 * MIB));
        let requests = [("queued.max.request.bytes", "209715200")];
        assert_eq!(budget_within(128, &requests), (Some(32 * MIB), 200 * MIB));
    }
}
