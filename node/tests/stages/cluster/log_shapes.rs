//! Every client reads a compacted log of every shape, from every offset.
//!
//! All partitions get the same log, and each group starts partition N at offset N. One consumer then covers all offsets.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    thread,
    time::{Duration, Instant, SystemTime},
};

use seedlog_core::{
    batch::{BatchBuilder, BatchIter, Compression, NewRecord, ProducerState},
    protocol::messages::{
        OffsetCommitRequestData, ProduceRequestData, WriteTxnMarkersRequestData,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
};
use seedlog_test_support::{
    application::{Delivery, wait_until},
    broker::Site,
};

use self::Step::{Abort, Commit, Idempotent, Plain, Restart, Transactional};
use crate::{
    kafka_parity::{Subject, seedlog},
    raw::Connection,
};

const CLIENTS: [&str; 9] = [
    "java",
    "confluent-kafka",
    "kafka-python",
    "aiokafka",
    "franz-go",
    "sarama",
    "kafka-go",
    "kafkajs",
    "kcat",
];
const SETTINGS: &str = "log.cleaner.backoff.ms=200\nlog.initial.task.delay.ms=0\ntransaction.partition.verification.enable=false\n";
/// Two or three batches fill a segment.
const VALUE_BYTES: usize = 300;

/// A batch has one record per key letter. Only the last record of `x` survives.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    Plain(&'static str),
    /// With the producer id and the base sequence.
    Idempotent(i64, i32, &'static str),
    Transactional(i64, &'static str),
    Commit(i64),
    Abort(i64),
    /// Starts a new leader epoch.
    Restart,
}

const LOG: &[Step] = &[
    // Emptied first segments, and a segment whose last batch is emptied.
    Plain("x"),
    Plain("x"),
    Plain("x"),
    Plain("a"),
    Plain("b"),
    Plain("x"),
    // Batches that lose their first, middle and last records.
    Plain("xc"),
    Plain("dxe"),
    Plain("fx"),
    // The last batches of producers.
    Idempotent(1, 0, "x"),
    Idempotent(1, 1, "x"),
    Idempotent(1, 2, "x"),
    Plain("g"),
    Idempotent(2, 0, "xx"),
    Restart,
    Plain("x"),
    Restart,
    Plain("h"),
    // Markers with and without their records.
    Transactional(3, "i"),
    Commit(3),
    Transactional(4, "x"),
    Commit(4),
    Transactional(5, "z"),
    Abort(5),
    Plain("j"),
    Plain("x"),
    Plain("x"),
    Plain("x"),
    // Two batches that take a segment each, so that all others can be cleaned.
    Plain("xkl"),
    Plain("mno"),
];

pub(crate) fn send(broker: SocketAddr, topic: &str, partitions: i32, step: Step) {
    let mut client = Connection::to(broker);
    let (producer_id, base_sequence, keys) = match step {
        Plain(keys) => (-1, -1, keys),
        Idempotent(id, sequence, keys) => (id, sequence, keys),
        Transactional(id, keys) => (id, 0, keys),
        Commit(id) | Abort(id) => {
            let topic = WritableTxnMarkerTopic::default()
                .with_name(topic.to_owned().into())
                .with_partition_indexes((0..partitions).collect());
            let marker = WritableTxnMarker::default()
                .with_producer_id(id)
                .with_transaction_result(matches!(step, Commit(_)))
                .with_topics(vec![topic]);
            let response = client.call(
                1,
                &WriteTxnMarkersRequestData::default().with_markers(vec![marker]),
            );
            let results = &response.expect("a response").markers[0].topics[0].partitions;
            return assert!(results.iter().all(|it| it.error_code == 0), "{results:?}");
        }
        Restart => unreachable!("a restart is no request"),
    };
    let is_transactional = matches!(step, Transactional(..));
    let producer_epoch = if producer_id < 0 { -1 } else { 0 };
    let producer = ProducerState {
        producer_id,
        producer_epoch,
        base_sequence,
    };
    let mut batch = BatchBuilder::new(Compression::None)
        .producer(producer)
        .transactional(is_transactional);
    let now = SystemTime::UNIX_EPOCH
        .elapsed()
        .expect("the clock is past 1970")
        .as_millis();
    for key in keys.bytes() {
        let record = NewRecord {
            timestamp: now as i64,
            key: Some(&[key]),
            value: Some(&[key; VALUE_BYTES]),
            headers: &[],
        };
        batch.append(&record).expect("a small record");
    }
    let batch = batch.build().expect("a batch");
    let data = (0..partitions).map(|index| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(batch.clone()))
    });
    let request = ProduceRequestData::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_transactional_id(is_transactional.then(|| "shapes".to_owned().into()))
        .with_topic_data(vec![
            TopicProduceData::default()
                .with_name(topic.to_owned().into())
                .with_partition_data(data.collect()),
        ]);
    let results = &client.call(9, &request).expect("a response").responses[0].partition_responses;
    assert!(results.iter().all(|it| it.error_code == 0), "{results:?}");
}

/// Returns the key of each offset; `None` for a marker.
fn offsets() -> Vec<Option<char>> {
    let keys = LOG.iter().flat_map(|step| match step {
        Plain(keys) | Idempotent(_, _, keys) | Transactional(_, keys) => {
            keys.chars().map(Some).collect()
        }
        Commit(_) | Abort(_) => vec![None],
        Restart => Vec::new(),
    });
    keys.collect()
}

/// Returns the numbers of records and of empty batches in a partition's files, unless the cleaner is replacing one.
fn stored(site: &Site, partition: i32) -> Option<(usize, usize)> {
    let (mut records, mut empty) = (0, 0);
    for entry in fs::read_dir(site.partition("t", partition)).ok()? {
        let path = entry.ok()?.path();
        if path.extension().is_some_and(|it| it == "log") {
            for batch in BatchIter::new(&fs::read(path).ok()?, 0) {
                let header = batch.ok()?.header();
                records += header.count() as usize * usize::from(!header.attributes().is_control());
                empty += usize::from(header.count() == 0);
            }
        }
    }
    Some((records, empty))
}

fn start_at_own_index(broker: SocketAddr, group: &str, partitions: i32) {
    let offsets = (0..partitions).map(|index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(index.into())
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name("t".to_owned().into())
        .with_partitions(offsets.collect());
    let request = OffsetCommitRequestData::default()
        .with_group_id(group.to_owned().into())
        .with_topics(vec![topic]);
    let response = Connection::to(broker)
        .call(5, &request)
        .expect("a response");
    assert!(
        response.topics[0]
            .partitions
            .iter()
            .all(|it| it.error_code == 0),
        "{response:?}"
    );
}

pub(crate) fn every_client(subject: &Subject) -> String {
    let (site, keys) = (subject.node(SETTINGS), offsets());
    let (broker, partitions) = (site.address(), keys.len() as i32);
    let mut node = subject.start(&site);
    let serves = || wait_until("all leaders", || seedlog(broker, "consume t -e").is_ok());
    seedlog(broker, &format!("topic create t -p {partitions} --config internal.segment.bytes=1200 --config min.cleanable.dirty.ratio=0"))
        .expect("a topic");
    serves();
    for step in LOG {
        if let Restart = step {
            node.stop();
            node = subject.start(&site);
            serves();
        } else {
            send(broker, "t", partitions, *step);
        }
    }
    seedlog(broker, "topic alter t --config cleanup.policy=compact").expect("a new policy");
    let last_x = keys.iter().rposition(|key| *key == Some('x'));
    let survives =
        |offset: usize, key: &char| *key != 'z' && (*key != 'x' || Some(offset) == last_x);
    let survivors = keys.iter().enumerate().filter_map(|(offset, key)| {
        Some((offset as i64, key.filter(|key| survives(offset, key))?))
    });
    let survivors: Vec<(i64, char)> = survivors.collect();
    wait_until("the cleaner", || {
        (0..partitions)
            .all(|it| stored(&site, it).is_some_and(|(records, _)| records == survivors.len()))
    });
    let expected = (0..partitions).flat_map(|partition| {
        let own = survivors
            .iter()
            .filter(move |(offset, _)| *offset >= partition.into());
        own.map(move |&(offset, key)| Delivery {
            partition,
            offset,
            value: key.to_string().repeat(VALUE_BYTES),
        })
    });
    let expected: Vec<Delivery> = expected.collect();

    seedlog(
        broker,
        "group reset-offsets first -t t --to-earliest --execute",
    )
    .expect("a coordinator");
    let applications = subject.applications(broker);
    let mut failed = BTreeSet::new();
    for client in CLIENTS {
        start_at_own_index(broker, client, partitions);
        let mut consumer = applications.start(client, "consume", &["t", client]);
        let deadline =
            Instant::now() + Duration::from_secs(if subject.is_kafka() { 20 } else { 120 });
        let mut read = Vec::new();
        while read != expected && Instant::now() < deadline && consumer.is_running() {
            thread::sleep(Duration::from_millis(300));
            read = consumer.deliveries_so_far();
            // kafka-go delivers transaction markers as records, in any log and from Kafka too.
            read.retain(|it| client != "kafka-go" || keys[it.offset as usize].is_some());
            read.sort_by_key(|delivery| delivery.partition);
        }
        if read != expected {
            println!(
                "  {client} read {} records of {}",
                read.len(),
                expected.len()
            );
            failed.insert(client);
        }
    }
    // Kafka's result is for comparison: some clients fail on its empty batches.
    assert!(failed.is_empty() || subject.is_kafka(), "{failed:?}");
    let empty = stored(&site, 0).map_or(0, |(_, empty)| empty);
    format!("{partitions} offsets, {empty} empty batches, failed: {failed:?}")
}
