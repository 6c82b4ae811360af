//! Runs a broker behind an injector, and restarts it when a kill fault ends.

use std::{
    cell::Cell,
    io,
    net::{SocketAddr, TcpListener},
    rc::Rc,
    sync::Arc,
    thread,
};

use super::{
    Observer, Registry,
    injector::{Injector, POLL_INTERVAL},
    reserve_ports,
};
use crate::{
    StartError,
    config::NodeConfig,
    node::{self, Bound},
    recording::RecordedBroker,
    shard::{Exit, Stop},
};

/// Runs one broker, and restarts it on the same ports after a kill.
#[derive(Debug)]
pub struct Supervisor {
    registry: Registry,
    observer: Option<Arc<dyn Observer>>,
    config: NodeConfig,
    sockets: Vec<TcpListener>,
    addresses: Vec<SocketAddr>,
}

impl Supervisor {
    /// `sockets` are those of the config's listeners. Restarts use the same ports.
    pub fn new(
        registry: &Registry,
        observer: Option<Arc<dyn Observer>>,
        mut config: NodeConfig,
        sockets: Vec<TcpListener>,
    ) -> io::Result<Self> {
        let addresses: Vec<SocketAddr> = sockets
            .iter()
            .map(TcpListener::local_addr)
            .collect::<io::Result<_>>()?;
        for (listener, address) in config.listeners.iter_mut().zip(&addresses) {
            listener.port = address.port();
        }
        let listeners = config.broker_config(&sockets).listeners;
        let ports = addresses
            .iter()
            .zip(&listeners)
            .map(|(address, listener)| (address.port(), listener.is_controller()));
        registry.register(config.node_id.0, ports.collect());
        Ok(Self {
            registry: registry.clone(),
            observer,
            config,
            sockets,
            addresses,
        })
    }

    /// Runs until the broker exits by itself, or the registry stops or terminates it. `on_ready` is called at most once.
    pub fn run(
        self,
        nodes_in_process: usize,
        on_ready: Box<dyn FnOnce()>,
    ) -> Result<Exit, StartError> {
        let Self {
            registry,
            observer,
            config,
            sockets,
            addresses,
        } = self;
        let id = config.node_id.0;
        let (mut sockets, mut reservations) = (Some(sockets), Vec::new());
        let on_ready = Rc::new(Cell::new(Some(on_ready)));
        while !registry.is_exiting(id) {
            let Some((kill, stop)) = registry.start(id) else {
                thread::sleep(POLL_INTERVAL);
                continue;
            };
            reservations.clear();
            let sockets = sockets.take().map_or_else(|| config.bind(), Ok)?;
            let bound = Bound {
                config: &config,
                sockets,
                nodes_in_process,
                kill: Some(kill),
            };
            let make = |config, identity, now| {
                Injector::new(
                    id,
                    RecordedBroker::new(config, identity, now),
                    now,
                    registry.clone(),
                    observer.clone(),
                )
            };
            let on_ready = Rc::clone(&on_ready);
            let ready = move || on_ready.take().map_or((), |on_ready| on_ready());
            let exit = node::run_bound(bound, make, ready, Stop::Channel(stop))?;
            // A kill that overlaps the shutdown has not cut it short.
            if exit == Exit::Forced && registry.is_exiting(id) && registry.was_killed(id) {
                break;
            }
            if exit != Exit::Forced || registry.is_exiting(id) {
                return Ok(exit);
            }
            reservations = reserve_ports(&addresses);
        }
        Ok(Exit::Clean)
    }
}
