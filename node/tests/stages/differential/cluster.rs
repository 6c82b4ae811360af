//! The clusters under comparison: Apache Kafka from its jars, Seedlog's binary, or a broker that already runs. A cluster has
//! one node or three, each a broker and a controller.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use crate::{
    broker::{Process, Site, free_ports},
    raw::Connection,
};

/// Aligns the defaults of Kafka and Seedlog. The cases' fixed timestamps are past retention, so its check never runs.
const SETTINGS: &str = "\
process.roles=broker,controller
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
transaction.state.log.replication.factor=1
transaction.state.log.num.partitions=3
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.num.partitions=3
share.coordinator.state.topic.min.isr=1
group.share.assignment.interval.ms=0
group.share.min.record.lock.duration.ms=1000
log.flush.interval.messages=1
log.initial.task.delay.ms=86400000
log.retention.check.interval.ms=86400000
num.partitions=2
auto.create.topics.enable=true
";

/// Multi-node settings under which only a case changes state, never a timer. Brokers are stopped cleanly and never killed, so no
/// case waits for a session to expire.
const MULTI_NODE_SETTINGS: &str = "\
inter.broker.listener.name=INSIDE
auto.leader.rebalance.enable=false
broker.session.timeout.ms=600000
broker.heartbeat.interval.ms=100
replica.lag.time.max.ms=600000
controller.quorum.fetch.timeout.ms=15000
replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
";

/// Reduces Kafka's memory for a feature that no case uses.
const KAFKA_SETTINGS: &str = "log.cleaner.dedupe.buffer.size=4194304\n";

/// How long nodes may take to start and to find each other.
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Debug, Clone)]
pub(crate) enum Software {
    /// Apache Kafka, from the directory of `.ci/kafka-jars`.
    Kafka(PathBuf),
    Seedlog,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    Clients,
    /// The inter-broker listener; only in multi-node clusters.
    Brokers,
    Controllers,
}

/// Some nodes of the same software; their ids begin at 1.
#[derive(Debug)]
pub(crate) struct Cluster {
    name: String,
    nodes: Vec<Node>,
    _separate_controller: Option<Process>,
}

#[derive(Debug)]
struct Node {
    clients: SocketAddr,
    brokers: SocketAddr,
    controllers: SocketAddr,
    /// `None` for an externally started broker.
    started_by: Option<(Software, Site)>,
    process: Option<Process>,
}

impl Cluster {
    /// Starts nodes concurrently on empty directories, and waits until each lists all brokers.
    pub(crate) fn start(
        name: &str,
        software: &Software,
        work: &Path,
        size: usize,
        more: &str,
    ) -> Self {
        let mut cluster = Self::set_up(name, software, work, size, more);
        cluster.launch(&(1..=size).collect::<Vec<_>>());
        cluster
    }

    /// Starts one broker, and a controller that has none of its settings but the bound that it checks group configs against.
    pub(crate) fn with_separate_controller(name: &str, software: &Software, work: &Path) -> Self {
        let mut cluster = Self::set_up(name, software, work, 1, "");
        let Node {
            clients,
            controllers,
            started_by,
            ..
        } = &cluster.nodes[0];
        let quorum = format!(
            "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=9@{controllers}\n"
        );
        let (_, broker) = started_by.as_ref().expect("the node is ours");
        broker.configure(&format!(
            "{quorum}process.roles=broker\nlisteners=PLAINTEXT://{clients}"
        ));
        let settings = format!(
            "{quorum}process.roles=controller\nnode.id=9\nlisteners=CONTROLLER://{controllers}\nlog.flush.interval.messages=1\n\
            group.share.min.record.lock.duration.ms=1000"
        );
        let site = Site::with(&work.join("controller"), *controllers, &settings);
        cluster._separate_controller = Some(match software {
            Software::Kafka(distribution) => site.launch_kafka(distribution),
            Software::Seedlog => site.launch(),
        });
        cluster.launch(&[1]);
        cluster
    }

    fn set_up(name: &str, software: &Software, work: &Path, size: usize, more: &str) -> Self {
        let free = free_ports::<9>();
        let (ports, _) = free.as_chunks::<3>();
        let ports = &ports[..size];
        let voters: Vec<String> = (1..)
            .zip(ports)
            .map(|(id, [_, _, controllers])| format!("{id}@{controllers}"))
            .collect();
        let node = |(id, &[clients, brokers, controllers]): (usize, &[SocketAddr; 3])| {
            let mut served = format!("PLAINTEXT://{clients}");
            if size > 1 {
                served += &format!(",INSIDE://{brokers}");
            }
            let mut settings = format!(
                "{SETTINGS}{more}node.id={id}\ncontroller.quorum.voters={}\n\
                 listeners={served},CONTROLLER://{controllers}\nadvertised.listeners={served}\n",
                voters.join(",")
            );
            if size > 1 {
                settings += MULTI_NODE_SETTINGS;
                settings += &multi_node_settings(id);
            }
            if matches!(software, Software::Kafka(_)) {
                settings += KAFKA_SETTINGS;
            }
            let site = Site::with(&work.join(format!("node-{id}")), clients, &settings);
            Node {
                clients,
                brokers,
                controllers,
                started_by: Some((software.clone(), site)),
                process: None,
            }
        };
        Self {
            name: name.to_owned(),
            nodes: (1..).zip(ports).map(node).collect(),
            _separate_controller: None,
        }
    }

    /// Wraps an externally started broker.
    pub(crate) fn running(name: &str, address: SocketAddr) -> Self {
        let node = Node {
            clients: address,
            brokers: address,
            controllers: address,
            started_by: None,
            process: None,
        };
        Self {
            name: name.to_owned(),
            nodes: vec![node],
            _separate_controller: None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// How many nodes it has, running or not.
    pub(crate) fn size(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn address(&self, id: usize, listener: Listener) -> SocketAddr {
        let node = &self.nodes[id - 1];
        match listener {
            Listener::Clients => node.clients,
            Listener::Brokers => node.brokers,
            Listener::Controllers => node.controllers,
        }
    }

    /// The ids of the nodes that run.
    pub(crate) fn up(&self) -> Vec<usize> {
        let nodes = (1..).zip(&self.nodes);
        nodes
            .filter(|(_, node)| node.process.is_some() || node.started_by.is_none())
            .map(|(id, _)| id)
            .collect()
    }

    /// Returns a node whose process exited unexpectedly.
    pub(crate) fn lost(&mut self) -> Option<usize> {
        let mut nodes = (1..).zip(&mut self.nodes);
        nodes.find_map(|(id, node)| {
            let gone = !node.process.as_mut()?.alive();
            gone.then_some(id)
        })
    }

    /// Starts nodes again, and waits until all that run know each other.
    pub(crate) fn launch(&mut self, ids: &[usize]) {
        // In parallel, because Kafka takes seconds to format its directory and seconds more to start.
        thread::scope(|scope| {
            for (id, node) in (1..).zip(&mut self.nodes) {
                if ids.contains(&id) {
                    scope.spawn(|| node.launch());
                }
            }
        });
        let up = self.up();
        let deadline = Instant::now() + TIMEOUT;
        for &id in &up {
            while !self.nodes[id - 1].knows(up.len()) {
                assert!(
                    self.lost().is_none() && Instant::now() < deadline,
                    "{}: node {id} does not know all {} nodes; see its broker.log",
                    self.name,
                    up.len()
                );
                thread::sleep(Duration::from_millis(50));
            }
        }
    }

    /// Shuts a node down cleanly and waits for its exit.
    pub(crate) fn stop(&mut self, id: usize) {
        let process = self.nodes[id - 1].process.take();
        process.expect("the node runs").stop();
    }
}

impl Node {
    fn launch(&mut self) {
        assert!(self.process.is_none(), "the node runs already");
        self.process = match &self.started_by {
            Some((Software::Kafka(distribution), site)) => Some(site.launch_kafka(distribution)),
            Some((Software::Seedlog, site)) => Some(site.launch()),
            None => None,
        };
    }

    /// Whether the node responds and lists this many live brokers.
    fn knows(&self, brokers: usize) -> bool {
        Connection::open(self.clients)
            .and_then(|mut connection| connection.brokers())
            .is_ok_and(|known| known == brokers)
    }
}

/// Each broker has a rack of its own. Node 1 stands for election long before the others do, so that it leads the quorum.
fn multi_node_settings(id: usize) -> String {
    let election_timeout_ms = if id == 1 { 1_000 } else { 60_000 };
    format!("broker.rack=rack-{id}\ncontroller.quorum.election.timeout.ms={election_timeout_ms}\n")
}
