//! Runs a development cluster of several nodes in one process.
//!
//! Each node has its own thread, event loop, sockets and directory, and reaches the others over loopback. A shared loop would save
//! two wake-ups per replicated write, but one node's disk wait would delay the others' heartbeats.

use std::{
    fmt::Display,
    io,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use seedlog_core::broker::{BrokerConfig, Voter};
use seedlog_server::{
    config::{BindError, NodeConfig, SettingsError, split_host_port},
    faults::{Registry, SchemaPorts, Supervisor, http},
    logging, monitor, node,
    node::{Bound, StartError},
    recording::RecordedBroker,
    shard::{Exit, Stop},
    signals::SignalRelay,
};
use tokio::{
    runtime,
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

use super::super::{
    output::print_error,
    start::{config_error, exit_code},
};
use crate::dev::DevArgs;

/// A node's configuration, and its bound sockets in listener order.
type Ready = (NodeConfig, Vec<TcpListener>);

type Ended = Result<Exit, StartError>;

#[derive(Debug, thiserror::Error)]
enum SetupError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(
        "--brokers {brokers} needs ports {first} to {last}, but the highest port is 65535: choose a lower one with --listen"
    )]
    Ports { brokers: u16, first: u16, last: u32 },
}

/// Rejects a data directory of a different number of brokers, since replicas and voters are spread over all of them.
pub(super) fn check_data_dir(data: &str, brokers: u16) -> Result<(), String> {
    let data = Path::new(data);
    let is_used = |broker_dir: &Path| broker_dir.join("meta.properties").exists();
    let found = (1..)
        .take_while(|number| is_used(&broker_dir(data, *number)))
        .count();
    let alone = is_used(data);
    let shown = data.display();
    let wanted = usize::from(brokers);
    match (alone, found) {
        (true, _) if brokers > 1 => Err(format!(
            "{shown} holds the data of a single broker: run it without --brokers, or choose another directory with --data"
        )),
        (false, 0) => Ok(()),
        (false, found) if found != wanted => Err(format!(
            "{shown} holds the data of {found} brokers: run it with --brokers {found}, or choose another directory with --data"
        )),
        _ => Ok(()),
    }
}

fn broker_dir(data: &Path, number: u16) -> PathBuf {
    data.join(format!("broker-{number}"))
}

pub(super) fn run(args: &DevArgs, ports: &SchemaPorts) -> ExitCode {
    match set_up(args, ports) {
        // Before any node opens its logs.
        Ok(nodes) => match SignalRelay::start().map(|relay| relay.subscribe()) {
            Ok(Some(signals)) => run_nodes(nodes, args.faults, signals),
            Ok(None) => ExitCode::SUCCESS,
            Err(error) => failed(error),
        },
        Err(SetupError::Settings(error)) => config_error(error),
        Err(SetupError::Bind(error)) => failed(error),
        Err(error) => config_error(error),
    }
}

fn failed(error: impl Display) -> ExitCode {
    print_error(error);
    ExitCode::FAILURE
}

/// Binds all sockets first, because the voter list needs the ports that the system chooses.
fn set_up(args: &DevArgs, ports: &SchemaPorts) -> Result<Vec<Ready>, SetupError> {
    if args.brokers == 1 {
        let config = super::config(args, ports)?;
        let sockets = config.bind()?;
        return Ok(vec![(config, sockets)]);
    }
    let mut nodes = Vec::new();
    let mut voters = Vec::new();
    for number in 1..=args.brokers {
        let config = config(args, ports, number)?;
        let sockets = config.bind()?;
        let broker = config.broker_config(&sockets);
        voters.extend(voter(&broker));
        nodes.push((config, sockets));
    }
    for (config, _) in &mut nodes {
        config.join_quorum(&voters);
    }
    Ok(nodes)
}

fn config(args: &DevArgs, ports: &SchemaPorts, number: u16) -> Result<NodeConfig, SetupError> {
    let brokers = args.brokers;
    let (host, first) = split_host_port(&args.listen).unwrap_or_default();
    let last = u32::from(first) + 2 * u32::from(brokers) - 1;
    if last > u32::from(u16::MAX) {
        return Err(SetupError::Ports {
            brokers,
            first,
            last,
        });
    }
    let port = |index: u16| if first == 0 { 0 } else { first + index };
    let replicas = brokers.min(REPLICAS);
    let in_sync = if replicas < REPLICAS { 1 } else { IN_SYNC };
    let settings = [
        ("process.roles", "broker,controller".to_owned()),
        ("seedlog.features.auto.upgrade.enable", "true".to_owned()),
        ("node.id", number.to_string()),
        (
            "listeners",
            format!(
                "PLAINTEXT://{host}:{},CONTROLLER://{LOOPBACK}:{}",
                port(number - 1),
                port(brokers + number - 1)
            ),
        ),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        (
            "log.dirs",
            broker_dir(Path::new(&args.data), number)
                .display()
                .to_string(),
        ),
        ("default.replication.factor", replicas.to_string()),
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
        ("offsets.topic.replication.factor", replicas.to_string()),
        (
            "transaction.state.log.replication.factor",
            replicas.to_string(),
        ),
        ("transaction.state.log.min.isr", in_sync.to_string()),
        (
            "share.coordinator.state.topic.replication.factor",
            replicas.to_string(),
        ),
        ("share.coordinator.state.topic.min.isr", in_sync.to_string()),
        ("min.insync.replicas", in_sync.to_string()),
    ];
    Ok(super::with_addresses(
        args,
        ports,
        number - 1,
        settings.into(),
    )?)
}

fn voter(broker: &BrokerConfig) -> Option<Voter> {
    let mut listeners = broker.listeners.iter();
    let own = listeners.find(|listener| listener.is_controller())?;
    Some(Voter {
        node_id: broker.node_id,
        host: own.advertised_host.clone(),
        port: own.advertised_port,
    })
}

/// Runs until all nodes have exited. If one exits by itself, the others are stopped.
fn run_nodes(
    nodes: Vec<Ready>,
    faults: Option<SocketAddr>,
    signals: UnboundedReceiver<()>,
) -> ExitCode {
    logging::end_on_panic();
    logging::start();
    for note in nodes.iter().take(1).flat_map(|(config, _)| &config.notes) {
        tracing::warn!(target: LOG_TARGET, "{note}");
    }
    let count = nodes.len();
    let registry = Registry::new(count);
    if let Some(address) = faults {
        match http::serve(address, registry.clone()) {
            Ok(address) => node::print(&format!("faults url=http://{address}\n")),
            Err(error) => {
                return failed(format_args!(
                    "--faults: cannot listen on {address}: {error}"
                ));
            }
        }
    }
    let addresses: Vec<String> = nodes
        .iter()
        .map(|(config, sockets)| node::bootstrap(&config.broker_config(sockets)).1)
        .collect();
    let line = Arc::new(format!("ready bootstrap={}\n", addresses.join(",")));
    let left = Arc::new(AtomicUsize::new(count));
    let (sender, ends) = unbounded_channel();
    let mut stops = Vec::new();
    for (config, sockets) in nodes {
        let (stop, wishes) = unbounded_channel();
        stops.push(stop);
        let (line, left, sender) = (Arc::clone(&line), Arc::clone(&left), sender.clone());
        let ready = move || {
            if left.fetch_sub(1, Ordering::AcqRel) == 1 {
                node::announce_ready(&line);
            }
        };
        let id = config.node_id.0;
        let run_node: Box<dyn FnOnce() -> Ended + Send> = if faults.is_some() {
            match Supervisor::new(&registry, None, config, sockets) {
                Ok(supervisor) => Box::new(move || supervisor.run(count, Box::new(ready))),
                Err(error) => return failed(error),
            }
        } else {
            Box::new(move || {
                let bound = Bound {
                    config: &config,
                    sockets,
                    nodes_in_process: count,
                    kill: None,
                };
                node::run_bound(bound, RecordedBroker::new, ready, Stop::Channel(wishes))
            })
        };
        let run = move || {
            let _span = tracing::info_span!(target: LOG_TARGET, "node", id).entered();
            let ended = run_node();
            // After a second signal the receiver may be gone.
            let _ = sender.send(ended);
        };
        if let Err(error) = thread::Builder::new().name(format!("node-{id}")).spawn(run) {
            return failed(format_args!("cannot start a thread: {error}"));
        }
    }
    drop(sender);
    match wait_for_all(&stops, &registry, ends, signals) {
        Ok(ended) => exit_code(ended),
        Err(error) => failed(error),
    }
}

/// Forwards signals until every node has exited.
fn wait_for_all(
    stops: &[UnboundedSender<()>],
    registry: &Registry,
    mut ends: UnboundedReceiver<Ended>,
    mut signals: UnboundedReceiver<()>,
) -> io::Result<Ended> {
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut worst = Ok(Exit::Clean);
        let mut is_stopping = false;
        loop {
            let ended = tokio::select! {
                ended = ends.recv() => match ended {
                    None => return Ok(worst),
                    Some(ended) => Some(ended),
                },
                Some(()) = signals.recv() => None,
            };
            // Only the first exit stops the other nodes; later exits result from it.
            if ended.is_none() || !is_stopping {
                request_shutdown(stops);
                registry.stop_all();
            }
            is_stopping = true;
            if let Some(ended) = ended {
                worst = worse(worst, ended);
            }
        }
    })
}

/// Requests a shutdown of every running node. A second call forces it.
fn request_shutdown(stops: &[UnboundedSender<()>]) {
    monitor::expect_outage();
    for stop in stops {
        let _ = stop.send(());
    }
}

/// Chooses the result for the exit status: the first failure, else a forced exit.
fn worse(one: Ended, other: Ended) -> Ended {
    let rank = |ended: &Ended| match ended {
        Ok(Exit::Clean) => 0,
        Ok(Exit::Forced) => 1,
        Ok(Exit::Fatal(_)) | Err(_) => 2,
    };
    if rank(&other) > rank(&one) {
        other
    } else {
        one
    }
}

const LOG_TARGET: &str = "seedlog::cli::dev";

/// Controllers are reached only from within this process.
const LOOPBACK: &str = "127.0.0.1";

/// The replication factor that tolerates the loss of one broker.
const REPLICAS: u16 = 3;

/// `min.insync.replicas`.
const IN_SYNC: u16 = 2;
