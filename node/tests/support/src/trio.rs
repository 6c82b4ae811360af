//! A test cluster of three processes, each a broker and a controller.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::ExitStatus,
    thread,
    time::{Duration, Instant},
};

use crate::{
    broker::{Site, free_ports},
    links::Links,
    node::Node,
    raw::{Connection, PartitionMetadata, TopicMetadata},
};

pub const TOPIC: &str = "load";
pub const PARTITIONS: i32 = 3;
/// Settings under which clients log in as `alice` or the super user `admin`, both with the password `secret`.
pub const WITH_ACLS: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
    sasl.enabled.mechanisms=PLAIN\nlistener.name.plaintext.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"secret\" user_alice=\"secret\";\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin;User:ANONYMOUS\n";

/// Three nodes; their ids are 1, 2 and 3.
#[derive(Debug)]
pub struct Trio {
    nodes: Vec<Node>,
    /// The created topics and their partition counts.
    topics: Vec<(String, i32)>,
}

/// The client addresses of the nodes, in order of id from 1.
pub type Addresses = Vec<SocketAddr>;

impl Trio {
    /// Sets the nodes up, with proxies between them if there are any, and does not start them.
    pub fn new(dir: &Path, session_timeout_ms: u64, links: Option<&Links>) -> Self {
        Self::with(dir, session_timeout_ms, links, "")
    }

    /// Like [`Self::new`], with more lines for `server.properties`, in which `$ID` is the node id.
    pub fn with(dir: &Path, session_timeout_ms: u64, links: Option<&Links>, more: &str) -> Self {
        // Six are reserved for proxies, which could otherwise bind a port meant for a node.
        let ports: [SocketAddr; 15] = free_ports();
        let own = |id: usize, listener: usize| ports[3 * (id - 1) + listener];
        let seen = |id: usize, listener: usize| match links {
            None => own(id, listener),
            Some(links) => {
                let proxy = ports[9 + 2 * (id - 1) + listener - 1];
                links.add_proxy((id, own(id, listener)), proxy);
                proxy
            }
        };
        let inside: Vec<SocketAddr> = (1..=3).map(|id| seen(id, 1)).collect();
        let voters: Vec<String> = (1..=3).map(|id| format!("{id}@{}", seen(id, 2))).collect();
        let node = |id: usize| {
            let more = more.replace("$ID", &id.to_string());
            let settings = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
                 listeners=PLAINTEXT://{},INSIDE://{},CONTROLLER://{}\n\
                 advertised.listeners=PLAINTEXT://{},INSIDE://{}\n\
                 inter.broker.listener.name=INSIDE\ncontroller.quorum.voters={}\n\
                 default.replication.factor=3\nmin.insync.replicas=2\nbroker.session.timeout.ms={session_timeout_ms}\n\
                 broker.heartbeat.interval.ms={}\n{more}",
                own(id, 0),
                own(id, 1),
                own(id, 2),
                own(id, 0),
                inside[id - 1],
                voters.join(","),
                // The ratio of the defaults.
                session_timeout_ms * 2 / 9
            );
            Node::new(Site::with(
                &dir.join(format!("node-{id}")),
                own(id, 0),
                &settings,
            ))
        };
        Self {
            nodes: (1..=3).map(node).collect(),
            topics: Vec::new(),
        }
    }

    /// Starts all nodes and creates the load's topic.
    pub fn begin(&mut self) {
        self.start(&[1, 2, 3]);
        // Small segments, so that some failures interrupt a roll.
        self.create(TOPIC, PARTITIONS, &[("segment.bytes", "1048576")]);
    }

    /// Creates a topic with three replicas, and waits for a full ISR.
    pub fn create(&mut self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let mut connection = Connection::open(self.addresses()[0]).expect("a ready broker accepts");
        let error = connection
            .create_replicated(topic, (partitions, 3), configs)
            .expect("a response");
        assert_eq!(error, 0, "creating {topic}");
        self.topics.push((topic.to_owned(), partitions));
        self.await_in_sync();
    }

    pub fn addresses(&self) -> Addresses {
        let nodes = self.nodes.iter();
        nodes.map(|node| node.site.address()).collect()
    }

    /// Sets up a broker-only node with the settings of node 1, and returns its id.
    pub fn add_broker(&mut self) -> usize {
        let (id, [client, inside]) = (self.nodes.len() + 1, free_ports());
        let first = &self.nodes[0].site.dir;
        let shared = fs::read_to_string(first.join("server.properties")).expect("node 1 is set up");
        let listeners = format!("PLAINTEXT://{client},INSIDE://{inside}");
        let settings = format!(
            "{shared}process.roles=broker\nnode.id={id}\nlisteners={listeners}\nadvertised.listeners={listeners}"
        );
        let site = Site::with(
            &first.with_file_name(format!("node-{id}")),
            client,
            &settings,
        );
        self.nodes.push(Node::new(site));
        id
    }

    /// Empties the log directory of a stopped node.
    pub fn replace_disk(&self, id: usize) {
        let data = self.nodes[id - 1].site.dir.join("data");
        fs::remove_dir_all(&data)
            .and_then(|()| fs::create_dir(&data))
            .expect("the directory can be emptied");
    }

    /// Whether a node has a directory for a partition of the load.
    pub fn has_log(&self, id: usize, partition: i32) -> bool {
        self.nodes[id - 1].site.partition(TOPIC, partition).exists()
    }

    pub fn site(&self, id: usize) -> &Site {
        &self.nodes[id - 1].site
    }

    /// The sites of the running nodes, in order of id.
    pub fn running(&self) -> Vec<&Site> {
        let running = self.nodes.iter().filter(|node| node.runs());
        running.map(|node| &node.site).collect()
    }

    pub fn site_mut(&mut self, id: usize) -> &mut Site {
        &mut self.nodes[id - 1].site
    }

    /// Makes a node run another binary from its next start on.
    pub fn install(&mut self, id: usize, binary: &Path) {
        self.nodes[id - 1].site.install(binary);
    }

    /// Starts nodes together, and waits until each is ready.
    pub fn start(&mut self, ids: &[usize]) {
        for id in ids {
            self.nodes[id - 1].launch();
        }
        for id in ids {
            self.nodes[id - 1].await_ready(Duration::from_mins(2));
        }
    }

    /// Starts Apache Kafka instead, on every node that does not run.
    pub fn start_kafka(&mut self, distribution: &Path) {
        for node in self.nodes.iter_mut().filter(|it| !it.runs()) {
            node.process = Some(node.site.launch_kafka(distribution));
        }
        for address in self.addresses() {
            self.wait_for("three Kafka brokers", || {
                (Connection::open(address).ok()?.brokers().ok()? == 3).then_some(())
            });
        }
    }

    /// Kills nodes with SIGKILL.
    pub fn kill(&mut self, ids: &[usize]) {
        for id in ids {
            self.nodes[id - 1].kill();
        }
    }

    /// Shuts a node down cleanly and waits for its exit.
    pub fn stop(&mut self, id: usize) -> ExitStatus {
        self.nodes[id - 1].stop()
    }

    /// Like [`Self::stop`], and runs `meanwhile` during the shutdown.
    pub fn stop_during(&mut self, id: usize, meanwhile: impl FnOnce(&Self)) -> ExitStatus {
        let process = self.nodes[id - 1].process.take().expect("the node runs");
        thread::scope(|scope| {
            let stopping = scope.spawn(|| process.stop());
            meanwhile(self);
            stopping.join().expect("the node stops")
        })
    }

    pub fn pause(&self, id: usize) {
        self.nodes[id - 1].process().pause();
    }

    pub fn resume(&self, id: usize) {
        self.nodes[id - 1].process().resume();
    }

    /// The metadata of the load's topic, from the first node that responds.
    pub fn metadata(&self) -> Option<TopicMetadata> {
        let mut addresses = self.addresses().into_iter();
        addresses.find_map(|address| metadata_at(address).ok())
    }

    /// A partition's leader, once all responding nodes agree on it.
    pub fn leader(&self, partition: i32) -> usize {
        self.wait_for("a leader", || {
            let state = self.metadata()?.partitions.get(&partition)?.clone();
            usize::try_from(state.leader?).ok()
        })
    }

    /// Waits until every running node reports a full ISR for every partition.
    pub fn await_in_sync(&self) {
        let whole = |state: &PartitionMetadata| state.leader.is_some() && state.in_sync.len() == 3;
        self.wait_for("all replicas to be in sync", || {
            let running = self.nodes.iter().filter(|node| node.runs());
            for node in running {
                for (topic, partitions) in &self.topics {
                    let metadata = metadata_of(topic, node.site.address()).ok()?;
                    let all = usize::try_from(*partitions).ok()? == metadata.partitions.len();
                    if !(all && metadata.partitions.values().all(whole)) {
                        return None;
                    }
                }
            }
            Some(())
        });
    }

    /// Polls until the closure returns a value.
    pub fn wait_for<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + Duration::from_secs(120);
        loop {
            if let Some(found) = look() {
                return found;
            }
            assert!(
                Instant::now() < deadline,
                "waited for {what} for two minutes; last known: {:?}; logs: {}",
                self.metadata(),
                self.nodes[0].site.log().display()
            );
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// The bytes of a partition's log on a node, of all its segments.
    pub fn log_bytes(&self, id: usize, partition: i32) -> Vec<u8> {
        let dir = self.nodes[id - 1].site.partition(TOPIC, partition);
        let mut segments: Vec<_> = fs::read_dir(&dir)
            .expect("the partition has a directory")
            .map(|entry| entry.expect("an entry").path())
            .filter(|file| file.extension().is_some_and(|ours| ours == "log"))
            .collect();
        segments.sort();
        let read = |file| fs::read(file).expect("a segment can be read");
        segments.iter().flat_map(read).collect()
    }
}

/// Requests the metadata of the load's topic from one node.
pub fn metadata_at(address: SocketAddr) -> std::io::Result<TopicMetadata> {
    metadata_of(TOPIC, address)
}

/// Requests a topic's metadata from one node.
pub fn metadata_of(topic: &str, address: SocketAddr) -> std::io::Result<TopicMetadata> {
    debug_assert_eq!(address.ip(), Ipv4Addr::LOCALHOST);
    Connection::open(address)?.metadata(topic, Duration::from_millis(500))
}
