//! Every node dies at the same moment. Then one stays dead, or returns from an old snapshot.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::messages::{
    AlterPartitionReassignmentsRequestData, alter_partition_reassignments_request as alter,
};
use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::Process,
    node::Node,
    paths,
    raw::{Batch, Connection, PartitionMetadata},
    status::Status,
    tools,
    trio::{PARTITIONS, TOPIC, metadata_of},
};

use crate::scenarios::Setting;

const ORDERS_OF_THREE: [[usize; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];
const ORDERS_OF_FIVE: [[usize; 5]; 3] = [[1, 2, 3, 4, 5], [5, 3, 1, 4, 2], [4, 2, 5, 1, 3]];
const PAIR: &str = "pair";
const TOPICS: [&str; 3] = [TOPIC, "__consumer_offsets", "__transaction_state"];

struct Cluster {
    nodes: Vec<Node>,
    replicas: usize,
    tools: PathBuf,
    applications: Applications,
    /// The number of `write` commands that succeeded.
    steps: usize,
}

impl Cluster {
    fn begin(setting: &Setting, (count, replicas): (usize, i16), min_isr: usize) -> Self {
        let settings = format!(
            "min.insync.replicas={min_isr}\ntransaction.state.log.min.isr={min_isr}\n\
             offsets.topic.replication.factor={replicas}\noffsets.topic.num.partitions={PARTITIONS}\n\
             transaction.state.log.replication.factor={replicas}\ntransaction.state.log.num.partitions={PARTITIONS}"
        );
        let nodes = Node::voters(&setting.dir, count, &settings);
        let clients: Vec<_> = nodes.iter().map(|node| node.site.address()).collect();
        let tools = tools::install("client-tools", "clients");
        let mut cluster = Self {
            nodes,
            replicas: replicas.unsigned_abs().into(),
            applications: Applications::new(&tools, &clients, &setting.dir.join("clients")),
            tools,
            steps: 0,
        };
        cluster.start(&Vec::from_iter(1..=count));
        let mut connection = Connection::to(clients[0]);
        wait_until("the topic", || {
            let created = connection.create_replicated(TOPIC, (PARTITIONS, replicas), &[]);
            created.expect("a response") == 0
        });
        cluster.write();
        cluster.await_in_sync();
        cluster
    }

    /// Starts nodes one after the other; returns when the last one was started.
    fn start(&mut self, ids: &[usize]) -> Instant {
        for id in ids {
            thread::sleep(Duration::from_millis(200));
            self.nodes[id - 1].launch();
        }
        let started = Instant::now();
        for id in ids {
            self.nodes[id - 1].await_ready(Duration::from_mins(2));
        }
        started
    }

    /// Freezes every node first, so that none sees another die.
    fn outage(&mut self) {
        self.running().for_each(Process::pause);
        let running = self.nodes.iter_mut().filter(|node| node.runs());
        running.for_each(Node::kill);
    }

    fn running(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter(|it| it.runs()).map(Node::process)
    }

    fn data(&self, id: usize) -> PathBuf {
        self.nodes[id - 1].site.log_dir()
    }

    fn snapshot(&self, id: usize) {
        let process = self.nodes[id - 1].process();
        process.pause();
        let data = self.data(id);
        let mut copy = Command::new("cp");
        let status = copy.arg("-a").arg(&data).arg(data.with_extension("old"));
        assert!(status.status().expect("cp runs").success());
        process.resume();
    }

    fn restore(&self, id: usize) {
        let data = self.data(id);
        fs::remove_dir_all(&data).expect("a data directory");
        fs::rename(data.with_extension("old"), data).expect("a snapshot");
    }

    fn ledger(&self, command: &str) -> String {
        let mut python = Command::new(self.tools.join("python/bin/python"));
        python
            .arg(paths::workspace().join("node/tests/clients/python/confluent_ledger.py"))
            .args([command, self.applications.bootstrap(), TOPIC])
            .arg(self.steps.to_string());
        self.applications.spawn(command, python).finish()
    }

    fn write(&mut self) {
        self.steps += 1;
        self.ledger("write");
    }

    /// Checks for every acknowledged record once, no aborted one, and the latest offsets.
    fn verify(&self) {
        let steps = self.steps;
        let mut expected = vec![format!("offset-0-{steps}"), format!("offset-1-{steps}")];
        for step in 1..=steps {
            expected.extend((0..70).map(|number| format!("plain-{step}-{number}")));
            expected.extend((0..30).map(|number| format!("committed-{step}-{number}")));
        }
        expected.sort();
        let output = self.ledger("read");
        let mut found: Vec<&str> = output.lines().collect();
        found.sort_unstable();
        assert_eq!(found.len(), expected.len(), "after step {steps}");
        assert_eq!(found, expected);
    }

    fn await_partitions(
        &self,
        what: &str,
        topics: &[&str],
        holds: impl Fn(&PartitionMetadata) -> bool,
    ) {
        wait_until(what, || {
            self.running().all(|process| {
                topics.iter().all(|topic| {
                    metadata_of(topic, process.address()).is_ok_and(|it| {
                        !it.partitions.is_empty() && it.partitions.values().all(&holds)
                    })
                })
            })
        });
    }

    fn await_leaders(&self) {
        let runs = |id: i32| self.nodes[id.unsigned_abs() as usize - 1].runs();
        self.await_partitions("leaders", &TOPICS, |it| it.leader.is_some_and(runs));
    }

    fn await_in_sync(&self) {
        self.await_partitions("full ISRs", &TOPICS, |it| it.in_sync.len() == self.replicas);
    }

    /// Returns the time from the last start until every partition had a leader.
    fn lose(&mut self, order: &[usize], dead: usize) -> Duration {
        let (returning, dead) = order.split_at(order.len() - dead);
        self.outage();
        let started = self.start(returning);
        self.await_leaders();
        let waited = started.elapsed();
        self.verify();
        self.write();
        self.start(dead);
        self.await_in_sync();
        self.verify();
        waited
    }

    fn roll_back(&mut self, order: &[usize]) {
        let (first, last) = order.split_at(order.len() - 1);
        self.snapshot(3);
        self.write();
        self.await_in_sync();
        self.outage();
        self.restore(3);
        self.start(first);
        self.await_leaders();
        self.start(last);
        self.await_in_sync();
        self.verify();
    }

    fn log_contains(&self, id: usize, text: &str) -> bool {
        fs::read_to_string(self.nodes[id - 1].site.log()).is_ok_and(|log| log.contains(text))
    }
}

pub(crate) fn node_stays_dead(setting: &Setting) -> String {
    let mut waits = Vec::new();
    for min_isr in [1, 2] {
        let mut three = Cluster::begin(setting, (3, 3), min_isr);
        waits.extend(ORDERS_OF_THREE.map(|order| three.lose(&order, 1)));
        drop(three);
        for (replicas, dead) in [(3, 1), (5, 2)] {
            let mut five = Cluster::begin(setting, (5, replicas), min_isr);
            for order in &ORDERS_OF_FIVE[min_isr - 1..=min_isr] {
                five.lose(order, dead);
            }
        }
    }
    waits.sort();
    format!(
        "leaders {:.1?} (median) and {:.1?} (slowest) after the second node's start",
        waits[waits.len() / 2],
        waits[waits.len() - 1]
    )
}

pub(crate) fn node_restored_from_snapshot(setting: &Setting) -> String {
    for min_isr in [1, 2] {
        let mut three = Cluster::begin(setting, (3, 3), min_isr);
        for order in &ORDERS_OF_THREE {
            three.roll_back(order);
        }
        drop(three);
        let mut five = Cluster::begin(setting, (5, 3), min_isr);
        for order in &ORDERS_OF_FIVE {
            five.roll_back(order);
        }
    }
    "no record, transaction or offset lost".to_owned()
}

/// Beyond the fault budget: the only ISR member is rolled back while the intact replica is down. Returns their ids.
fn roll_back_lone_leader(setting: &Setting) -> (Cluster, usize, usize) {
    let mut cluster = Cluster::begin(setting, (3, 3), 1);
    let mut connection = Connection::to(cluster.nodes[0].site.address());
    let created = connection.create_replicated(PAIR, (1, 2), &[]);
    assert_eq!(created.expect("a response"), 0);
    cluster.await_partitions("the pair", &[PAIR], |it| it.in_sync.len() == 2);
    let placed = metadata_of(PAIR, cluster.nodes[0].site.address()).expect("metadata");
    let [leader, follower] =
        [0, 1].map(|at| placed.partitions[&0].in_sync[at].unsigned_abs() as usize);
    let append = |cluster: &Cluster, value: &str| {
        let mut connection = Connection::to(cluster.nodes[leader - 1].site.address());
        let batch = Batch::of(&[value.into()], -1);
        let produced = connection.produce(PAIR, -1, &[(0, batch.bytes)]);
        assert_eq!(produced.expect("a response")[0].error, 0);
    };
    append(&cluster, "kept");
    cluster.snapshot(leader);
    append(&cluster, "rolled-back");
    // The follower learns the high watermark with its next fetch.
    append(&cluster, "last");
    assert!(cluster.nodes[follower - 1].stop().success());
    cluster.await_partitions("a lone leader", &[PAIR], |it| it.in_sync.len() == 1);
    append(&cluster, "alone");
    cluster.outage();
    cluster.restore(leader);
    cluster.start(&[leader, 6 - leader - follower]);
    cluster.await_partitions("a leader", &[PAIR], |it| it.leader.is_some());
    cluster.start(&[follower]);

    wait_until("the follower's alert", || {
        cluster.log_contains(follower, "not truncating committed records")
    });
    (cluster, leader, follower)
}

pub(crate) fn followers_keep_committed_records(setting: &Setting) -> String {
    let (cluster, _, follower) = roll_back_lone_leader(setting);
    let segment = cluster.nodes[follower - 1].site.partition(PAIR, 0);
    let segment = segment.join(format!("{:020}.log", 0));
    assert_eq!(values(&segment), ["kept", "rolled-back", "last"]);
    let address = cluster.nodes[0].site.address();
    let warning = format!("broker {follower} has committed records that the leader lacks");
    Status::await_failed(address, &["--rolling"], &[&warning, PAIR, "do not wipe"]);
    Connection::to(address).configure_brokers("unclean.leader.election.enable", "true");
    cluster.await_partitions("the pair", &[PAIR], |it| it.in_sync.len() == 2);
    Status::await_passed(address, &[]);
    assert_eq!(values(&segment), ["kept"]);
    let copy = set_aside(&cluster, follower, "-truncated").expect("a copy");
    let copy = copy.join(format!("{:020}.log", 1));
    assert_eq!(values(&copy), ["rolled-back", "last"]);
    drop(cluster);

    for is_down in [false, true] {
        remove_last_intact_replica(setting, is_down);
    }
    "truncated only when allowed, and never erased".to_owned()
}

fn remove_last_intact_replica(setting: &Setting, is_down: bool) {
    let (mut cluster, leader, follower) = roll_back_lone_leader(setting);
    if is_down {
        assert!(cluster.nodes[follower - 1].stop().success());
    }
    let target = vec![i32::try_from(leader).expect("a small id")];
    let partition = alter::ReassignablePartition::default().with_replicas(Some(target));
    let topic = alter::ReassignableTopic::default()
        .with_name(PAIR.to_owned().into())
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    wait_until("the reassignment", || {
        let response = Connection::to(cluster.nodes[leader - 1].site.address()).call(0, &request);
        response.expect("a response").error_code == 0
    });
    if is_down {
        cluster.start(&[follower]);
    }
    wait_until("the removed replica to be kept", || {
        set_aside(&cluster, follower, "-stray").is_some()
    });
    let stray = set_aside(&cluster, follower, "-stray").expect("just found");
    let segment = stray.join(format!("{:020}.log", 0));
    assert_eq!(values(&segment), ["kept", "rolled-back", "last"]);
}

fn set_aside(cluster: &Cluster, id: usize, suffix: &str) -> Option<PathBuf> {
    let entries = fs::read_dir(cluster.data(id)).expect("a data directory");
    let found = entries.flatten().find(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with("pair-0.") && name.ends_with(suffix)
    });
    found.map(|entry| entry.path())
}

fn values(segment: &Path) -> Vec<String> {
    let batches = Batch::split(&fs::read(segment).expect("a segment"));
    let values = batches.iter().flat_map(Batch::values);
    values
        .map(|value| String::from_utf8_lossy(&value).into_owned())
        .collect()
}
