//! Six share consumers, Java and franz-go, on two partitions, while consumers, leaders and coordinators are killed.

use std::collections::BTreeMap;

use seedlog_core::protocol::messages::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequestData,
};
use seedlog_test_support::{
    application::{Applications, Running, wait_until},
    tools,
};
use serde_json::{Value, json};

use crate::{
    java,
    kafka_parity::seedlog,
    raw::{Batch, Connection, produced},
    scenarios::Setting,
    trio::{Trio, metadata_of},
};

const TOPIC: &str = "jobs";
const GROUP: &str = "workers";
const STATE_TOPIC: &str = "__share_group_state";
const CLIENTS: [&str; 2] = ["java-share", "franz-go"];
const SESSION_TIMEOUT_MS: u64 = 3_000;
const SETTINGS: &str = "offsets.topic.num.partitions=3\nshare.coordinator.state.topic.num.partitions=1\n\
    group.share.min.record.lock.duration.ms=5000\n";
const GROUP_CONFIGS: [(&str, &str); 3] = [
    ("share.auto.offset.reset", "earliest"),
    ("share.record.lock.duration.ms", "5000"),
    // No record may be archived because its holders were killed.
    ("share.delivery.count.limit", "10"),
];
const RECORDS: usize = 100_000;
const BATCH_RECORDS: usize = 50;
/// The records that are produced for each fault.
const ROUND: usize = RECORDS / FAULTS.len();
const FAULTS: [Victim; 10] = [
    Victim::Consumer(0),
    Victim::Consumer(1),
    Victim::Leader(0),
    Victim::ShareCoordinator,
    Victim::Consumer(2),
    Victim::GroupCoordinator,
    Victim::Consumer(3),
    Victim::Leader(1),
    Victim::ShareCoordinator,
    Victim::Leader(0),
];

#[derive(Clone, Copy, Debug)]
enum Victim {
    Consumer(usize),
    Leader(i32),
    ShareCoordinator,
    GroupCoordinator,
}

/// The consumers' reports about one record. Times are microseconds since the Unix epoch.
#[derive(Debug, Default)]
struct Record {
    /// When each poll that delivered it began.
    polls: Vec<u64>,
    is_accepted: bool,
    confirmations: Vec<u64>,
}

struct Consumer {
    process: Running,
    /// The bytes of its output that are in the history.
    read: usize,
    confirmed: usize,
    holds_records: bool,
}

struct Group<'a> {
    applications: &'a Applications,
    consumers: Vec<Consumer>,
    /// By partition and offset.
    history: BTreeMap<(usize, usize), Record>,
    accepted: usize,
}

impl<'a> Group<'a> {
    fn start(applications: &'a Applications) -> Self {
        let consumers = (0..6).map(|index| Consumer::start(applications, index));
        Self {
            applications,
            consumers: consumers.collect(),
            history: BTreeMap::new(),
            accepted: 0,
        }
    }

    /// Adds the consumers' new output to the history.
    fn update(&mut self) {
        for consumer in &mut self.consumers {
            let output = consumer.process.output_so_far();
            let end = output.rfind('\n').map_or(0, |last| last + 1);
            for line in output[consumer.read..end].lines() {
                let mut words = line.split(' ');
                let event = words.next().expect("an event");
                let time = words.next().and_then(|it| it.parse().ok()).expect("a time");
                consumer.holds_records = event == "delivered";
                for word in words {
                    let record = self.history.entry(position(word)).or_default();
                    match event {
                        "delivered" => record.polls.push(time),
                        "accepted" => {
                            self.accepted += usize::from(!record.is_accepted);
                            record.is_accepted = true;
                        }
                        "confirmed" => {
                            record.confirmations.push(time);
                            consumer.confirmed += 1;
                        }
                        _ => panic!("unknown event: {line}"),
                    }
                }
            }
            consumer.read = end;
        }
    }

    #[track_caller]
    fn wait_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        wait_until(what, || {
            for consumer in &mut self.consumers {
                let process = &mut consumer.process;
                assert!(process.is_running(), "{}", process.errors());
            }
            self.update();
            holds(self)
        });
    }

    /// Kills a consumer while it works on records, unless the others leave it none, and starts another.
    fn replace(&mut self, index: usize, total: usize) {
        self.wait_until("the victim to hold records", |group| {
            group.consumers[index].holds_records || group.accepted >= total
        });
        self.consumers[index].process.kill();
        self.update();
        self.consumers[index] = Consumer::start(self.applications, index);
    }

    fn verify(&self) -> String {
        assert_eq!((self.history.len(), self.accepted), (RECORDS, RECORDS));
        for (position, record) in &self.history {
            assert!(position.1 < RECORDS / 2, "{position:?} was never produced");
            if let Some(confirmed) = record.confirmations.iter().min() {
                assert!(
                    record.polls.iter().all(|began| began <= confirmed),
                    "{position:?} was delivered after its confirmed accept: {record:?}"
                );
            }
            assert!(
                record.confirmations.len() <= 1,
                "{position:?} has several confirmed accepts: {record:?}"
            );
        }
        let count = |holds: fn(&&Record) -> bool| self.history.values().filter(holds).count();
        let repeated = count(|record| record.polls.len() > 1);
        let confirmed = count(|record| !record.confirmations.is_empty());
        assert!(repeated > 0, "no kill has interrupted a delivery");
        assert!(
            confirmed > RECORDS * 9 / 10,
            "{confirmed} confirmed accepts"
        );
        format!(
            "{RECORDS} records accepted, {confirmed} with a confirmation; {repeated} delivered again, none after its confirmation"
        )
    }
}

impl Consumer {
    fn start(applications: &Applications, index: usize) -> Self {
        Self {
            process: applications.start(CLIENTS[index % 2], "share", &[TOPIC, GROUP]),
            read: 0,
            confirmed: 0,
            holds_records: false,
        }
    }
}

/// Parses `partition:offset:value`, and checks that the value is the one produced there.
fn position(word: &str) -> (usize, usize) {
    let numbers: Vec<usize> = word.split(':').flat_map(str::parse).collect();
    let [partition, offset, value] = numbers[..] else {
        panic!("not a record: {word}");
    };
    assert_eq!(value, 2 * offset + partition, "{word}");
    (partition, offset)
}

pub(crate) fn consumers_leaders_and_coordinators_killed(setting: &Setting) -> String {
    let tools = tools::install("client-tools", "clients");
    let directory = |name: &str| setting.directory(0).with_file_name(name);
    let mut trio = Trio::with(&directory("nodes"), SESSION_TIMEOUT_MS, None, SETTINGS);
    trio.start(&[1, 2, 3]);
    configure_group(&trio);
    // A node that knows the topic also knows the group's configs.
    trio.create(TOPIC, 2, &[]);
    let applications = Applications::new(&tools, &trio.addresses(), &directory("clients"));
    let mut group = Group::start(&applications);
    await_assignments(&trio, &mut group);

    for (round, victim) in FAULTS.into_iter().enumerate() {
        produce(&trio, round);
        let total = (round + 1) * ROUND;
        group.wait_until("the round to begin", |group| {
            group.accepted >= round * ROUND + ROUND / 10
        });
        let node = match victim {
            Victim::Consumer(index) => {
                group.replace(index, total);
                None
            }
            Victim::Leader(partition) => Some(leader(&trio, TOPIC, partition)),
            Victim::ShareCoordinator => Some(leader(&trio, STATE_TOPIC, 0)),
            Victim::GroupCoordinator => Some(java::coordinator(&trio, GROUP)),
        };
        trio.kill(node.as_slice());
        let accepted = group.accepted;
        println!("  killed {victim:?} (node {node:?}) after {accepted} accepted records");
        group.wait_until("every record to be accepted", |group| {
            group.accepted >= total
        });
        await_completion(&trio, &mut group, total);
        trio.start(node.as_slice());
        await_in_sync(&trio);
    }
    group.update();
    let idle = group.consumers.iter().position(|it| it.confirmed == 0);
    assert_eq!(idle, None, "every consumer takes part");
    group.verify()
}

fn configure_group(trio: &Trio) {
    let configs = GROUP_CONFIGS.map(|(name, value)| AlterableConfig {
        name: name.to_owned().into(),
        value: Some(value.to_owned().into()),
        ..Default::default()
    });
    let resource = AlterConfigsResource {
        resource_type: 32,
        resource_name: GROUP.to_owned().into(),
        configs: configs.into(),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    let response = Connection::to(trio.addresses()[0]).call(1, &request);
    assert_eq!(response.expect("a response").responses[0].error_code, 0);
}

/// Appends the records of a round, half to each partition. Requests are pipelined, so that a backlog builds up.
fn produce(trio: &Trio, round: usize) {
    let firsts = (round * ROUND / 2..(round + 1) * ROUND / 2).step_by(BATCH_RECORDS);
    let connections = [0_u8, 1].map(|partition| {
        let address = trio.addresses()[leader(trio, TOPIC, partition.into()) - 1];
        let mut connection = Connection::to(address);
        for first in firsts.clone() {
            let values: Vec<Vec<u8>> = (first..first + BATCH_RECORDS)
                .map(|offset| (2 * offset + usize::from(partition)).to_string().into())
                .collect();
            let batch = (partition.into(), Batch::of(&values, -1).bytes);
            let sent = connection.send_produce(TOPIC, -1, &[batch]);
            sent.expect("the leader runs");
        }
        connection
    });
    for mut connection in connections {
        for first in firsts.clone() {
            let (_, response) = connection.receive().expect("a response");
            let result = produced(&response)[0];
            assert_eq!(
                (result.error, result.base_offset.try_into()),
                (0, Ok(first))
            );
        }
    }
}

pub(crate) fn leader(trio: &Trio, topic: &str, partition: i32) -> usize {
    trio.wait_for("a leader", || {
        let metadata = metadata_of(topic, trio.addresses()[0]).ok()?;
        metadata.partitions.get(&partition)?.leader?.try_into().ok()
    })
}

/// Waits for the internal topics too, so that the next kill leaves two replicas in sync.
fn await_in_sync(trio: &Trio) {
    trio.await_in_sync();
    for topic in [STATE_TOPIC, "__consumer_offsets"] {
        trio.wait_for("the internal topics to be in sync", || {
            let metadata = metadata_of(topic, trio.addresses()[0]).ok()?;
            let mut partitions = metadata.partitions.values();
            partitions.all(|it| it.in_sync.len() == 3).then_some(())
        });
    }
}

/// The result of `seedlog group describe`, or null.
fn describe(trio: &Trio) -> Value {
    let line = format!("group describe {GROUP} --json");
    let running = |address: &_| Connection::open(*address).is_ok();
    let address = trio.addresses().into_iter().find(running);
    let output = seedlog(address.expect("a node runs"), &line).unwrap_or_default();
    let groups: Value = serde_json::from_str(&output).unwrap_or_default();
    groups[0].clone()
}

fn await_assignments(trio: &Trio, group: &mut Group<'_>) {
    group.wait_until("six members with partitions", |_| {
        let description = describe(trio);
        let members = description["members"].as_array();
        let assigned = |member: &Value| !member["assignment"][0].is_null();
        members.is_some_and(|all| all.len() == 6 && all.iter().all(assigned))
    });
}

/// Waits until the stored start offsets are the ends of the partitions.
fn await_completion(trio: &Trio, group: &mut Group<'_>, total: usize) {
    let expected = [0, 1].map(|partition| {
        json!({ "topic": TOPIC, "partition": partition, "start_offset": total / 2, "lag": 0 })
    });
    group.wait_until("the start offsets to reach the ends", |_| {
        describe(trio)["offsets"] == json!(expected)
    });
}
