//! The dynamic quorum on real processes, with Kafka's `kafka-metadata-quorum`.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use seedlog_core::{
    ids::Uuid,
    protocol::messages::{
        AddRaftVoterRequestData, DescribeQuorumRequestData, DescribeQuorumResponseData,
        add_raft_voter_request::Listener,
        describe_quorum_request::{PartitionData, TopicData},
        describe_quorum_response::ReplicaState,
    },
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    node::Node,
    tools,
};

use crate::{raw::Connection, scenarios::Setting};

const COMBINED: &str = "broker,controller";
const TIMEOUT: Duration = Duration::from_secs(60);

struct Member {
    id: i32,
    dir: PathBuf,
    node: Node,
    controller: SocketAddr,
}

impl Member {
    fn new(setting: &Setting, id: i32, roles: &str, controller: SocketAddr, quorum: &str) -> Self {
        let listeners = match roles {
            "broker" => "PLAINTEXT://127.0.0.1:0".to_owned(),
            "controller" => format!("CONTROLLER://{controller}"),
            _ => format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}"),
        };
        let settings = format!(
            "node.id={id}\nprocess.roles={roles}\nlisteners={listeners}\ncontroller.listener.names=CONTROLLER\n{quorum}\n"
        );
        let dir = setting.dir.join(format!("node-{id}"));
        let mut node = Node::new(Site::with(&dir, controller, &settings));
        node.launch();
        Self {
            id,
            dir,
            node,
            controller,
        }
    }

    fn await_ready(&mut self) {
        self.node.await_ready(TIMEOUT);
    }

    fn wipe(&mut self) {
        if self.node.runs() {
            self.node.kill();
        }
        fs::remove_dir_all(self.dir.join("data")).expect("a data directory");
    }

    fn address(&self) -> SocketAddr {
        self.node.process().address()
    }

    fn directory(&self) -> Uuid {
        let text = fs::read_to_string(self.dir.join("data/meta.properties")).expect("an identity");
        text.lines()
            .find_map(|line| Uuid::from_base64(line.strip_prefix("directory.id=")?))
            .expect("a directory id")
    }

    fn edit_config(&self, from: SocketAddr, to: SocketAddr) {
        let path = self.dir.join("server.properties");
        let text = fs::read_to_string(&path).expect("a config");
        fs::write(path, text.replace(&from.to_string(), &to.to_string()))
            .expect("a writable config");
    }

    fn describe(&self) -> DescribeQuorumResponseData {
        let topic = TopicData::default()
            .with_topic_name("__cluster_metadata".to_owned().into())
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
        Connection::to(self.address())
            .call(2, &request)
            .expect("a response")
    }

    /// Waits until exactly these are the voters, with their current disks and ports, and the change is committed.
    fn await_voters(&self, voters: &[Self]) {
        let ports: BTreeMap<i32, u16> = voters
            .iter()
            .map(|node| (node.id, node.controller.port()))
            .collect();
        let keys: Vec<_> = voters
            .iter()
            .map(|node| (node.id, node.directory()))
            .collect();
        wait_until(&format!("voters {keys:?} at {ports:?}"), || {
            let response = self.describe();
            let state = &response.topics[0].partitions[0];
            let listed = response
                .nodes
                .iter()
                .map(|node| (node.node_id, node.listeners[0].port));
            keys_of(&state.current_voters) == keys
                && listed.eq(ports.clone())
                && state
                    .current_voters
                    .iter()
                    .all(|voter| voter.log_end_offset == state.high_watermark)
        });
        // Commits behind a change that no voter has fsynced yet.
        Connection::to(self.address()).configure_brokers("log.retention.ms", "86400000");
    }

    /// Returns the error code and message of an AddRaftVoter request.
    fn add(&self, node: &Self) -> (i16, String) {
        let listener = Listener::default()
            .with_name("CONTROLLER".to_owned().into())
            .with_host("127.0.0.1".to_owned().into())
            .with_port(node.controller.port());
        let request = AddRaftVoterRequestData::default()
            .with_cluster_id(None)
            .with_timeout_ms(30_000)
            .with_voter_id(node.id)
            .with_voter_directory_id(node.directory().into())
            .with_listeners(vec![listener]);
        let response = Connection::to(self.address())
            .call(0, &request)
            .expect("a response");
        (
            response.error_code,
            response
                .error_message
                .map(|text| text.as_str().to_owned())
                .unwrap_or_default(),
        )
    }
}

fn keys_of(replicas: &[ReplicaState]) -> Vec<(i32, Uuid)> {
    replicas
        .iter()
        .map(|replica| (replica.replica_id, replica.replica_directory_id.into()))
        .collect()
}

fn bootstrap_servers(addresses: &[SocketAddr]) -> String {
    let servers: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    format!("controller.quorum.bootstrap.servers={}", servers.join(","))
}

/// Free addresses, of which the first becomes the initial voter.
fn sorted_ports<const N: usize>() -> [SocketAddr; N] {
    let mut ports = free_ports();
    ports.sort_by_key(ToString::to_string);
    ports
}

fn start_all(setting: &Setting, roles: &str, ports: &[SocketAddr], quorum: &str) -> Vec<Member> {
    let mut nodes: Vec<Member> = (1..)
        .zip(ports)
        .map(|(id, port)| Member::new(setting, id, roles, *port, quorum))
        .collect();
    nodes.iter_mut().for_each(Member::await_ready);
    nodes
}

fn create_topic(node: &Member, topic: &str) {
    assert_eq!(
        Connection::to(node.address())
            .create_topic(topic, 1, &[])
            .expect("a response"),
        0
    );
}

fn assert_has_topic(node: &Member, topic: &str) {
    let topics = Connection::to(node.address()).topics().expect("a response");
    assert!(
        topics.iter().any(|name| name == topic),
        "node {} has {topics:?}",
        node.id
    );
}

pub(crate) fn kafka_tool(setting: &Setting) -> String {
    let jars = tools::install("client-tools", "clients").join("jars/*");
    let tool = |arguments: String, expected: &str| {
        let mut java = Command::new("java");
        java.current_dir(&setting.dir)
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
            .arg(&jars);
        let output = java
            .arg("org.apache.kafka.tools.MetadataQuorumCommand")
            .args(arguments.split(' '))
            .output()
            .expect("java starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && text.contains(expected),
            "{arguments}: {output:?}"
        );
    };
    let [ports @ .., unused] = sorted_ports::<4>();
    let quorum = bootstrap_servers(&ports[..2]) + "\ncontroller.quorum.auto.join.enable=false";
    let mut nodes = start_all(setting, "controller", &ports, &quorum);
    let mut broker = Member::new(setting, 4, "broker", unused, &quorum);
    broker.await_ready();
    broker.await_voters(&nodes[..1]);
    let (code, message) = broker.add(&broker);
    assert!(
        code == 7 && message.contains("does not respond"),
        "{message}"
    );

    let via_broker = format!("--bootstrap-server {}", broker.address());
    let via_controller = format!("--bootstrap-controller {}", ports[1]);
    for (via, id) in [(&via_broker, 2), (&via_controller, 3)] {
        tool(
            format!("{via} --command-config node-{id}/server.properties add-controller"),
            &format!("Added controller {id}"),
        );
    }
    broker.await_voters(&nodes);
    tool(
        format!("{via_controller} describe --status"),
        &format!("CONTROLLER://{}", ports[2]),
    );
    tool(
        format!(
            "{via_broker} remove-controller --controller-id 1 --controller-directory-id={}",
            nodes[0].directory()
        ),
        "Removed",
    );
    nodes[0].node.kill();
    create_topic(&broker, "without-the-first-voter");
    nodes[0].node.start();
    broker.wipe();
    broker.node.start();
    tool(
        format!("{via_controller} describe --replication"),
        &broker.directory().to_string(),
    );
    broker.await_voters(&nodes[1..]);
    let observers = keys_of(&broker.describe().topics[0].partitions[0].observers);
    assert_eq!(
        observers,
        [(1, nodes[0].directory()), (4, broker.directory())]
    );
    "grew to three voters and removed the leader, which stayed an observer".to_owned()
}

pub(crate) fn with_voter_list(setting: &Setting) -> String {
    let ports = sorted_ports();
    replace_and_move(
        setting,
        ports,
        &format!(
            "controller.quorum.voters=1@{},2@{},3@{}",
            ports[0], ports[1], ports[2]
        ),
    )
}

pub(crate) fn with_bootstrap_servers(setting: &Setting) -> String {
    let ports = sorted_ports();
    replace_and_move(setting, ports, &bootstrap_servers(&ports[..3]))
}

/// Replaces every disk in turn, changes a port, and then wipes a majority.
fn replace_and_move(setting: &Setting, ports: [SocketAddr; 4], quorum: &str) -> String {
    let mut nodes = start_all(setting, COMBINED, &ports[..3], quorum);
    nodes[0].await_voters(&nodes);
    create_topic(&nodes[0], "first");
    let mut longest = Duration::ZERO;
    for at in 0..3 {
        nodes[at].wipe();
        let started = Instant::now();
        nodes[at].node.start();
        assert_has_topic(&nodes[at], "first");
        nodes[at].await_voters(&nodes);
        longest = longest.max(started.elapsed());
    }
    nodes[2].controller = ports[3];
    // With bootstrap servers, only the node that moves needs the new address.
    let edited = if quorum.contains("quorum.voters") {
        0..3
    } else {
        2..3
    };
    for member in &mut nodes[edited.clone()] {
        member.node.kill();
        member.edit_config(ports[2], ports[3]);
        member.node.launch();
    }
    nodes[edited].iter_mut().for_each(Member::await_ready);
    nodes[2].await_voters(&nodes);
    nodes[1].wipe();
    create_topic(&nodes[0], "needs-the-moved-voter");

    nodes[0].wipe();
    nodes[2].node.kill();
    nodes[..2].iter_mut().for_each(|it| it.node.launch());
    assert!(
        !nodes[0].node.is_ready_within(Duration::from_secs(7)),
        "two empty nodes formed a cluster"
    );
    format!("a wiped node was a voter again within {longest:.1?}")
}

pub(crate) fn lone_controller(setting: &Setting) -> String {
    let [first, second, unused] = free_ports();
    let quorum = bootstrap_servers(&[first]) + "\nbroker.session.timeout.ms=600000";
    let mut nodes = start_all(setting, "controller", &[first, second], &quorum);
    let mut broker = Member::new(setting, 3, "broker", unused, &quorum);
    broker.await_ready();
    // After a clean stop, a new disk does not wait for the old session.
    let mut other = Member::new(setting, 4, "broker", unused, &quorum);
    other.await_ready();
    assert!(other.node.stop().success());
    other.wipe();
    other.node.start();
    assert!(other.node.stop().success());
    let (code, message) = broker.add(&nodes[1]);
    assert!(
        code == 42 && message.contains("second cluster"),
        "{message}"
    );
    assert!(broker.node.stop().success());
    let started = Instant::now();
    assert!(nodes[0].node.stop().success());
    let took = started.elapsed();
    // The shortest timeout that a stop can wait for.
    assert!(took < Duration::from_secs(5), "{took:?}");
    format!("stopped in {took:.1?}")
}
