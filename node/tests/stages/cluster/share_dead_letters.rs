//! The records that a Java share consumer rejects reach the dead-letter topic through `kill -9`.

use seedlog_core::{
    batch::Records,
    protocol::messages::{
        CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequestData,
    },
};
use seedlog_test_support::{
    application::{Applications, wait_until},
    tools,
};
use serde_json::Value;

use crate::{
    kafka_parity::seedlog, raw::Connection, scenarios::Setting, share_groups::leader, trio::Trio,
};

const TOPIC: &str = "jobs";
const LETTERS: &str = "dlq.jobs";
const SETTINGS: &str =
    "offsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1\n";
const CONFIGURE: &str = "config set --group workers share.auto.offset.reset=earliest \
    errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true";

pub(crate) fn rejected_records_arrive(setting: &Setting) -> String {
    let tools = tools::install("client-tools", "clients");
    let directory = |name: &str| setting.directory(0).with_file_name(name);
    let mut trio = Trio::with(&directory("nodes"), 3_000, None, SETTINGS);
    trio.start(&[1, 2, 3]);
    seedlog(trio.addresses()[0], CONFIGURE).expect("the group is configured");
    trio.create(TOPIC, 1, &[]);
    let source = leader(&trio, TOPIC, 0);
    let destination = source % 3 + 1;
    create_letters(&trio, destination);
    let applications = Applications::new(&tools, &trio.addresses(), &directory("clients"));
    let consumer = applications.start("java-rejects", "share", &[TOPIC, "workers"]);
    let address = trio.addresses()[source - 1];
    let process = |value: &str| {
        Connection::to(address)
            .append(TOPIC, value.as_bytes())
            .expect("the leader runs");
        wait_until("a confirmed acknowledgement", || {
            consumer.output_so_far().contains(value)
        });
    };
    let start_offset = || {
        let output = seedlog(address, "group describe workers --json").ok()?;
        serde_json::from_str::<Value>(&output).ok()?[0]["offsets"][0]["start_offset"].as_i64()
    };
    process("poison-0");
    process("good-1");
    wait_until("both records to be complete", || start_offset() == Some(2));

    // The only replica of the dead-letter topic is down, so this letter is still pending when all nodes die.
    trio.kill(&[destination]);
    process("poison-2");
    process("good-3");
    assert_eq!(
        trio.wait_for("the start offset", || start_offset().filter(|it| *it >= 0)),
        2
    );
    trio.kill(&[source, destination % 3 + 1]);
    trio.start(&[1, 2, 3]);

    wait_until("the record to be archived", || start_offset() == Some(4));
    let letters = read_letters(&trio, destination);
    let mut values = letters.clone();
    values.dedup();
    assert_eq!(values, ["poison-0", "poison-2"]);
    assert_eq!(
        consumer.output_so_far(),
        "poison-0\ngood-1\npoison-2\ngood-3\n"
    );
    format!("{} dead letters for 2 rejected records", letters.len())
}

fn create_letters(trio: &Trio, node: usize) {
    let enable = CreatableTopicConfig::default()
        .with_name("errors.deadletterqueue.group.enable".to_owned().into())
        .with_value(Some("true".to_owned().into()));
    let replicas = CreatableReplicaAssignment::default()
        .with_broker_ids(vec![node.try_into().expect("a node id")]);
    let topic = CreatableTopic {
        name: LETTERS.to_owned().into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![replicas],
        configs: vec![enable],
        ..Default::default()
    };
    let response = Connection::to(trio.addresses()[0]).call(
        7,
        &CreateTopicsRequestData::default().with_topics(vec![topic]),
    );
    assert_eq!(response.expect("a response").topics[0].error_code, 0);
}

fn read_letters(trio: &Trio, node: usize) -> Vec<String> {
    let batches = Connection::to(trio.addresses()[node - 1]).read_all(LETTERS, 0, 0);
    let mut values = Vec::new();
    for batch in batches.expect("a response") {
        let records = Records::open(&batch.bytes, 1 << 20).expect("a valid batch");
        values.extend(
            records
                .iter()
                .flatten()
                .map(|it| String::from_utf8_lossy(it.value.unwrap_or_default()).into_owned()),
        );
    }
    values
}
