//! Kafka's own tools decode `__consumer_offsets`, `__share_group_state` and producer snapshots.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use seedlog_test_support::application::wait_until;
use serde_json::{Value, json};

use super::{
    Target,
    topic::{Topic, await_values},
};
use crate::broker::Process;

const NAME: &str = "formats";
const OFFSETS: &str = "__consumer_offsets";
const RECORDS: usize = 7;

pub(super) fn check(target: &Target, broker: Process, data: &Path) -> String {
    let applications = &target.applications;
    let topic = Topic::create(target, NAME);
    // One key, so one partition.
    let values = vec!["key".to_owned(); RECORDS];
    applications.start("java", "produce", &[NAME]).feed(&values);
    let mut classic = topic.member("kcat");
    wait_until("all records", || classic.deliveries().len() == RECORDS);
    classic.stop();
    let partition = classic.deliveries()[0].partition;
    let mut by_regex =
        [applications.start("confluent-kafka-848", "consume", &["^form.*", "regex"])];
    await_values(&mut by_regex, &values);
    by_regex[0].stop();

    formatter_prints(target, OFFSETS, "Offsets", |key, value| {
        *key == json!({ "group": NAME, "topic": NAME, "partition": partition })
            && value["offset"] == RECORDS
    });
    formatter_prints(target, OFFSETS, "GroupMetadata", |key, value| {
        key["group"] == NAME
            && value["protocol"] == "range"
            && value["members"][0]["clientId"] == "rdkafka"
    });
    let mut share_member = applications.tool(
        "consumer.ConsoleShareConsumer",
        "--topic formats --group shared",
    );
    formatter_prints(
        target,
        "__share_group_state",
        "group.share.ShareGroupState",
        |key, value| {
            key["groupId"] == "shared"
                && key["partition"] == partition
                && value["startOffset"] == RECORDS
        },
    );
    share_member.stop();
    broker.stop();

    let types = record_types(target, data);
    let directory = format!("{NAME}-{partition}");
    let log = dump(target, &[], &files(data, &directory, ".log"));
    let snapshot = dump(
        target,
        &[],
        &files(data, &directory, &format!("{RECORDS:020}.snapshot")),
    );
    let (batch, producer) = (last_fields(&log), last_fields(&snapshot));
    for field in [
        "producerId:",
        "producerEpoch:",
        "lastSequence:",
        "lastOffset:",
    ] {
        assert_eq!(producer[field], batch[field], "{field}\n{snapshot}");
    }
    assert_eq!(producer["firstSequence:"], batch["baseSequence:"]);
    assert_eq!(producer["timestamp:"], batch["CreateTime:"]);
    format!("three formatters, record types {types:?}, a producer snapshot")
}

/// Waits until a formatter of the console consumer prints a matching key and value.
fn formatter_prints(
    target: &Target,
    topic: &str,
    kind: &str,
    matches: impl Fn(&Value, &Value) -> bool,
) {
    let formatter = format!("org.apache.kafka.tools.consumer.{kind}MessageFormatter");
    let arguments = format!("--topic {topic} --from-beginning --formatter {formatter}");
    let mut consumer = target
        .applications
        .tool("consumer.ConsoleConsumer", &arguments);
    wait_until(&formatter, || {
        let output = consumer.output();
        let json = &output[output.find('{').unwrap_or(0)..];
        let mut records = serde_json::Deserializer::from_str(json)
            .into_iter::<Value>()
            .map_while(Result::ok);
        records.any(|record| matches(&record["key"]["data"], &record["value"]["data"]))
    });
    consumer.stop();
}

/// Decodes every record of the offsets topic, and returns the types that occur with a value.
fn record_types(target: &Target, data: &Path) -> BTreeSet<u16> {
    let output = dump(
        target,
        &["--offsets-decoder"],
        &files(data, "__consumer_offsets-", ".log"),
    );
    let decode = |line: &str| {
        let (key, payload) = line.split_once(" key: ")?.1.split_once(" payload: ")?;
        let kind = serde_json::from_str::<Value>(key).ok()?["type"]
            .as_str()?
            .parse()
            .ok()?;
        if payload == "<DELETE>" {
            return Some(None);
        }
        serde_json::from_str::<Value>(payload).ok()?["data"]
            .as_object()
            .map(|_| Some(kind))
    };
    let records = output.lines().filter(|line| line.starts_with("| offset: "));
    let types: BTreeSet<u16> = records
        .filter_map(|line| decode(line).unwrap_or_else(|| panic!("not decoded: {line}")))
        .collect();
    // An offset, a classic group, the five records of a KIP-848 group, the three of a share group, and a resolved regex.
    assert!(
        types.is_superset(&[1, 2, 3, 5, 6, 7, 8, 10, 11, 15, 16].into()),
        "{types:?}"
    );
    types
}

fn dump(target: &Target, options: &[&str], files: &str) -> String {
    let mut tool = target
        .applications
        .offline_tool("DumpLogSegments", &[options, &["--files", files]].concat());
    let output = tool.finish();
    assert_eq!(tool.errors(), "", "dumping {files}");
    output
}

/// The non-empty files with a suffix in the partition directories with a prefix, separated by commas.
fn files(data: &Path, prefix: &str, suffix: &str) -> String {
    let entries = |directory: &Path| {
        fs::read_dir(directory)
            .expect("a directory")
            .map(|entry| entry.expect("an entry"))
    };
    let found: Vec<String> = entries(data)
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .flat_map(|entry| entries(&entry.path()))
        .filter(|entry| entry.metadata().is_ok_and(|file| file.len() > 0))
        .map(|entry| entry.path().display().to_string())
        .filter(|path| path.ends_with(suffix))
        .collect();
    assert!(
        !found.is_empty(),
        "no {prefix}*/*{suffix} in {}",
        data.display()
    );
    found.join(",")
}

/// The `name: value` pairs of the last line.
fn last_fields(output: &str) -> BTreeMap<&str, &str> {
    // A snapshot ends with Seedlog's own entries, which have negative ids.
    let words = output
        .lines()
        .rfind(|it| !it.starts_with("producerId: -"))
        .unwrap_or_default()
        .split(' ');
    words.clone().zip(words.skip(1)).collect()
}
