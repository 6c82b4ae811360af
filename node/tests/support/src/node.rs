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
