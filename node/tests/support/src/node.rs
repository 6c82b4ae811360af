//! A node that a test stops and starts again, for clusters of any shape.

use std::{net::SocketAddr, path::Path, process::ExitStatus, time::Duration};

use crate::broker::{Process, Site, free_ports};

/// A site, and its process while it runs.
#[derive(Debug)]
pub struct Node {
    pub site: Site,
    pub(crate) process: Option<Process>,
}

impl Node {
    /// Does not start it.
    pub fn new(site: Site) -> Self {
        Self {
            site,
            process: None,
        }
    }

    /// Sets up nodes that are both broker and controller, with ids from 1 and default settings except for `more`.
    pub fn voters(dir: &Path, count: usize, more: &str) -> Vec<Self> {
        let ports: [SocketAddr; 10] = free_ports();
        let nodes = || (1..).zip(&ports.as_chunks::<2>().0[..count]);
        let voters = nodes().map(|(id, [_, controller])| format!("{id}@{controller}"));
        let voters = voters.collect::<Vec<_>>().join(",");
        let node = |(id, [client, controller]): (usize, &[SocketAddr; 2])| {
            let settings = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://{client},CONTROLLER://{controller}\ncontroller.quorum.voters={voters}\n{more}"
            );
            let dir = dir.join(format!("node-{id}"));
            Self::new(Site::with(&dir, *client, &settings))
        };
        nodes().map(node).collect()
    }

    /// Starts it and waits until it is ready.
    pub fn start(&mut self) {
        self.launch();
        self.await_ready(Duration::from_mins(1));
    }

    /// Starts nodes that need each other, and waits until each is ready.
    pub fn start_together(nodes: &mut [Self]) {
        nodes.iter_mut().for_each(Self::launch);
        for node in nodes {
            node.await_ready(Duration::from_mins(1));
        }
    }

    /// Starts it without waiting, since it may need its peers to become ready.
    pub fn launch(&mut self) {
        assert!(!self.runs(), "{} runs already", self.site.dir.display());
        self.process = Some(self.site.launch());
    }

    pub fn is_ready_within(&mut self, timeout: Duration) -> bool {
        self.process.as_mut().expect("the node runs").ready(timeout)
    }

    pub fn await_ready(&mut self, timeout: Duration) {
        assert!(self.is_ready_within(timeout), "{}", not_ready(&self.site));
    }

    /// Whether it was started, and not stopped or killed since.
    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the node runs")
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) {
        self.process.take().expect("the node runs").kill();
    }

    /// Shuts it down cleanly and waits for its exit.
    pub fn stop(&mut self) -> ExitStatus {
        self.process.take().expect("the node runs").stop()
    }
}

/// Brokers 1 to 3, and dedicated controllers with ids from 11. The listeners have the names of a [`crate::trio::Trio`]'s.
#[derive(Debug)]
pub struct Separate {
    pub controllers: Vec<Node>,
    pub brokers: Vec<Node>,
}

impl Separate {
    /// Sets up the nodes with default settings except for `more`, and does not start them.
    pub fn new(dir: &Path, controllers: usize, more: &str) -> Self {
        let ports: [SocketAddr; 9] = free_ports();
        let (broker_ports, controller_ports) = ports.split_at(6);
        let voters = || (11..).zip(&controller_ports[..controllers]);
        let quorum: Vec<_> = voters().map(|(id, at)| format!("{id}@{at}")).collect();
        let node = |id: usize, address: SocketAddr, role: String| {
            let settings = format!(
                "{role}\nnode.id={id}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters={}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n{more}",
                quorum.join(",")
            );
            Node::new(Site::with(
                &dir.join(format!("node-{id}")),
                address,
                &settings,
            ))
        };
        let controller = |(id, at): (usize, &SocketAddr)| {
            node(
                id,
                *at,
                format!("process.roles=controller\nlisteners=CONTROLLER://{at}"),
            )
        };
        let broker = |(id, [client, inside]): (usize, &[SocketAddr; 2])| {
            let role = format!(
                "process.roles=broker\nlisteners=PLAINTEXT://{client},INSIDE://{inside}\ninter.broker.listener.name=INSIDE"
            );
            node(id, *client, role)
        };
        Self {
            controllers: voters().map(controller).collect(),
            brokers: (1..).zip(broker_ports.as_chunks().0).map(broker).collect(),
        }
    }

    pub fn start(&mut self) {
        Node::start_together(&mut self.controllers);
        Node::start_together(&mut self.brokers);
    }
}

/// Starts nodes together, and waits until each is ready.
pub fn start_all<const N: usize>(sites: [&Site; N], timeout: Duration) -> [Process; N] {
    let mut processes = sites.map(Site::launch);
    for (process, site) in processes.iter_mut().zip(sites) {
        assert!(process.ready(timeout), "{}", not_ready(site));
    }
    processes
}

fn not_ready(site: &Site) -> String {
    let (dir, log) = (site.dir.display(), site.read_log());
    format!("{dir} exited, or was not ready in time:\n{log}")
}
