//! Tests tiered storage on three brokers and an in-memory object store.

mod lasting;
mod neighbours;
mod repairs;

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};

use super::{
    Broker,
    cluster::{Net, REPLICA},
    producer::{outcome, request},
};
use crate::{
    batch::BatchIter,
    broker::Call,
    controller::{
        decide::remote_logs::commit_request,
        image::{Manifest, MetadataImage},
    },
    ids::{Epoch, NodeId, TopicIdPartition},
    protocol::{
        ErrorCode,
        health::Condition,
        messages::{
            AlterConfigsResource, AlterableConfig, CreatableReplicaAssignment,
            CreatableTopicConfig, DeleteRecordsPartition, DeleteRecordsRequestData,
            DeleteRecordsTopic, DeleteTopicsRequestData, FetchRequestData,
            IncrementalAlterConfigsRequestData,
            wire::{fetch_request::FetchPartition, fetch_response::PartitionData},
        },
        text,
    },
    remote::{
        StoreError, StoreOp, StoreResult,
        keys::{Keys, ObjectName},
    },
    test_requests::{creatable_topic, create_topics_request, fetch_topic},
};

type Config = (&'static str, &'static str);

const STORE: Config = ("remote.log.storage.system.enable", "true");
const TIERED: &[Config] = &[
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
];

fn perform(objects: &mut BTreeMap<String, Bytes>, op: StoreOp) -> StoreResult {
    match op {
        StoreOp::Put { key, parts } => drop(objects.insert(key, parts.concat().into())),
        StoreOp::Delete { key } => drop(objects.remove(&key)),
        StoreOp::Get { key, range } => {
            let object = objects.get(&key).ok_or(StoreError::Missing)?;
            let clamp = |at: u64| object.len().min(usize::try_from(at).unwrap());
            return Ok(object.slice(clamp(range.start)..clamp(range.end)));
        }
        StoreOp::List { prefix, after } => {
            let keys = objects
                .keys()
                .filter(|it| it.starts_with(&prefix) && **it > after);
            return Ok(keys.flat_map(|it| it.bytes().chain(*b"\n")).collect());
        }
        StoreOp::Copy { .. } => panic!("only a restore copies objects"),
    }
    Ok(Bytes::new())
}

/// The store responds only during [`Self::run`], and hangs otherwise.
struct Cluster {
    net: Net,
    objects: BTreeMap<String, Bytes>,
    is_store_down: bool,
    /// A node that cannot reach the store.
    isolated: Option<usize>,
    /// A part of the keys that cannot be written.
    denied_puts: Option<&'static str>,
    /// Every request with a multiple of this number fails.
    failing_period: Option<usize>,
    store_requests: usize,
}

impl Cluster {
    fn new(properties: &[Config]) -> Self {
        let common = [
            ("min.insync.replicas", "1"),
            ("log.retention.check.interval.ms", "500"),
            ("seedlog.remote.upload.max.wait.ms", "1000"),
            ("unclean.leader.election.interval.ms", "1000"),
        ];
        let mut net = Net::configured(3, &[&common[..], properties].concat());
        net.await_ready();
        net.run(1_000, |_| false);
        Self {
            net,
            objects: BTreeMap::new(),
            is_store_down: false,
            isolated: None,
            denied_puts: None,
            failing_period: None,
            store_requests: 0,
        }
    }

    fn tiered() -> Self {
        let mut cluster = Self::new(&[STORE]);
        assert_eq!(cluster.create("orders", TIERED), 0);
        cluster
    }

    fn run(&mut self, seconds: usize) {
        (0..3)
            .cycle()
            .take(seconds * 100)
            .for_each(|at| self.step(at));
    }

    /// Serves one node, and lets 10 ms pass.
    fn step(&mut self, at: usize) {
        while let Some(broker) = &mut self.net.nodes[at].broker
            && let Some(request) = broker.replicas.poll_store_request()
        {
            self.store_requests += 1;
            let is_denied = matches!((&request.op, self.denied_puts), (StoreOp::Put { key, .. }, Some(part)) if key.contains(part));
            let is_unlucky = (self.failing_period)
                .is_some_and(|period| self.store_requests.is_multiple_of(period));
            let result =
                if is_denied || is_unlucky || self.is_store_down || self.isolated == Some(at) {
                    Err(StoreError::Failed("down".to_owned()))
                } else {
                    perform(&mut self.objects, request.op)
                };
            broker.call(
                self.net.now,
                Call::Store {
                    id: request.id,
                    result,
                },
            );
            self.net.drain(at);
        }
        self.net.run(10, |_| false);
    }

    /// Node 0 leads and node 1 follows; each segment holds one batch. Returns the error code.
    fn create(&mut self, name: &str, configs: &[Config]) -> i16 {
        let common = [("internal.segment.bytes", "120"), ("retention.ms", "-1")];
        let mut topic = creatable_topic(name, -1, -1);
        topic.assignments = vec![CreatableReplicaAssignment::default().with_broker_ids(vec![1, 2])];
        for (name, value) in BTreeMap::from_iter(common.iter().chain(configs).copied()) {
            let config = CreatableTopicConfig::default().with_name(text(name));
            topic.configs.push(config.with_value(Some(text(value))));
        }
        let request = create_topics_request(vec![topic], 10_000);
        let response = self.net.round_trip(0, 7, &request);
        self.run(1);
        response.topics[0].error_code
    }

    fn alter(&mut self, configs: &[Config]) {
        let mut resource = AlterConfigsResource::default().with_resource_type(2);
        resource.resource_name = text("orders");
        for &(name, value) in configs {
            let config = AlterableConfig::default().with_name(text(name));
            resource.configs.push(config.with_value(Some(text(value))));
        }
        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
        let response = self.net.round_trip(0, 1, &request);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
        self.run(5);
    }

    /// Produces idempotent batches at offsets 0, 2 and 4, and a plain record at 6.
    fn fill(&mut self) {
        for sequence in [0, 2, 4] {
            let response = self.net.round_trip(0, 9, &request(0, sequence, 2));
            assert_eq!(outcome(response), Ok(i64::from(sequence)));
        }
        assert_eq!(self.net.produce(0, "orders", "tail"), 6);
        self.run(35);
    }

    fn delete_before(&mut self, offset: i64) {
        let mut topic = DeleteRecordsTopic::default().with_name(text("orders"));
        topic.partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
        let delete = DeleteRecordsRequestData::default().with_topics(vec![topic]);
        let response = self.net.round_trip(0, 2, &delete.with_timeout_ms(5_000));
        assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
    }

    fn fetch(&mut self, at: usize, topics: &[&str], offset: i64) -> Vec<PartitionData> {
        let mut partition = FetchPartition::default().with_fetch_offset(offset);
        partition.partition_max_bytes = 1 << 20;
        let topic = |name: &&str| fetch_topic(name, vec![partition.clone()]);
        let request = FetchRequestData {
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 1 << 20,
            topics: topics.iter().map(topic).collect(),
            ..FetchRequestData::default()
        };
        let topics = self.net.round_trip(at, 11, &request).responses;
        topics.into_iter().flat_map(|it| it.partitions).collect()
    }

    /// Asserts that exactly the offsets `start..end` are readable.
    fn assert_readable(&mut self, at: usize, start: i64, end: i64) {
        let below = self.fetch(at, &["orders"], start - 1).remove(0);
        assert_eq!(below.error_code, ErrorCode::OffsetOutOfRange.code());
        let mut next = start;
        for _ in 0..20 {
            let data = self.fetch(at, &["orders"], next).remove(0);
            let bounds = (data.log_start_offset, data.high_watermark);
            assert_eq!((data.error_code, bounds), (0, (start, end)));
            for (first, last) in batches(&data) {
                assert!((first..=last).contains(&next), "{first} instead of {next}");
                next = last + 1;
            }
            self.run(1);
        }
        assert_eq!(next, end);
    }

    fn broker(&self, at: usize) -> &Broker {
        self.net.nodes[at].broker.as_ref().unwrap()
    }

    fn local_start(&self, at: usize) -> i64 {
        let mut partitions = self.broker(at).replicas.partitions().iter();
        partitions.next().unwrap().1.log().start()
    }

    fn image(&self) -> &MetadataImage {
        self.broker(2).cluster.as_ref().unwrap().image()
    }

    fn key(&self, topic: &str) -> TopicIdPartition {
        TopicIdPartition::new(self.image().topic(topic).unwrap().id(), 0)
    }

    fn segment_keys(&self) -> Vec<&String> {
        Vec::from_iter(self.objects.keys().filter(|it| it.starts_with("segments/")))
    }

    fn manifest(&self) -> &Manifest {
        self.image().remote.get(self.key("orders")).unwrap()
    }
}

/// Returns the first and last offset of each batch.
fn batches(partition: &PartitionData) -> Vec<(i64, i64)> {
    let offsets = |batch: &[u8]| {
        let (base, delta) = ((&batch[..8]).get_i64(), (&batch[23..27]).get_i32());
        (base, base + i64::from(delta))
    };
    let batches = BatchIter::new(partition.records.as_deref().unwrap_or_default(), 0);
    batches.map(|it| offsets(it.unwrap().bytes())).collect()
}

#[test]
fn follower_that_fetched_only_the_tail_deduplicates_an_uploaded_batch_as_leader() {
    let mut cluster = Cluster::tiered();
    cluster.net.kill(1);
    cluster.run(30);
    cluster.fill();
    assert_eq!(cluster.local_start(0), 6);
    cluster.is_store_down = true;
    cluster.net.start(1);
    cluster.run(30);
    assert_eq!(cluster.local_start(1), 6);
    cluster.net.power_off(1);
    cluster.net.start(1);
    cluster.run(60);
    cluster.net.kill(0);
    cluster.run(30);
    assert_eq!(cluster.net.leader(2, "orders"), Some(1));
    let retry = cluster.net.round_trip(1, 9, &request(0, 2, 2));
    assert_eq!(outcome(retry), Ok(2));
    assert_eq!(cluster.net.produce(1, "orders", "next"), 7);
}

/// Node 1 has no record, and is the only replica left.
fn before_an_unclean_election() -> Cluster {
    let mut cluster = Cluster::tiered();
    cluster.alter(&[("unclean.leader.election.enable", "true")]);
    cluster.net.kill(1);
    cluster.run(30);
    cluster.fill();
    assert_eq!(cluster.manifest().end(), 7);
    cluster.net.kill(0);
    cluster.net.start(1);
    cluster
}

#[test]
fn unclean_leader_serves_and_deduplicates_uploaded_records_and_continues_after_them() {
    for is_interrupted in [false, true] {
        let mut cluster = before_an_unclean_election();
        if is_interrupted {
            cluster.is_store_down = true;
            cluster.run(25);
            assert_eq!(cluster.local_start(1), 7);
            cluster.net.power_off(1);
            cluster.net.start(1);
            cluster.is_store_down = false;
        }
        cluster.run(60);
        let retry = cluster.net.round_trip(1, 9, &request(0, 2, 2));
        assert_eq!(outcome(retry), Ok(2));
        assert_eq!(cluster.net.produce(1, "orders", "next"), 7);
        cluster.assert_readable(1, 0, 8);
    }
}

#[test]
fn unclean_leader_takes_writes_while_the_store_stays_down() {
    let mut cluster = before_an_unclean_election();
    cluster.is_store_down = true;
    cluster.run(60);
    assert_eq!(cluster.net.produce(1, "orders", "next"), 7);
}

/// Seed 0x8802c2.
#[test]
fn disabling_deletes_the_uncommitted_upload_of_an_empty_remote_log() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    let mut segment = cluster.manifest().last().unwrap();
    cluster.delete_before(7);
    (segment.base, segment.end) = (7, 9);
    let name = ObjectName::index(&cluster.manifest().header(cluster.key("orders")), &segment);
    let key = Keys::new(cluster.image().cluster_id().unwrap()).object(name);
    cluster.objects.insert(key.clone(), Bytes::new());
    cluster.run(5);
    assert_eq!(cluster.segment_keys(), [&key]);
    cluster.alter(&[
        ("remote.log.delete.on.disable", "true"),
        ("remote.storage.enable", "false"),
    ]);
    assert!(cluster.segment_keys().is_empty());
}

/// Cluster seed 0x89017a.
#[test]
fn expired_objects_stay_until_a_backup_of_the_manifest_has_the_new_start() {
    let mut cluster = Cluster::new(&[STORE, ("seedlog.remote.sweep.interval.ms", "500")]);
    assert_eq!(cluster.create("orders", TIERED), 0);
    cluster.fill();
    let before = cluster.segment_keys().len();
    cluster.denied_puts = Some("/manifest-");
    cluster.delete_before(7);
    cluster.run(10);
    assert!(before > 0 && cluster.segment_keys().len() == before);
    cluster.denied_puts = None;
    cluster.run(5);
    assert!(cluster.segment_keys().is_empty());
}

#[test]
fn controller_ignores_a_commit_from_an_old_leader_epoch_or_with_an_overlap() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    cluster.net.kill(0);
    cluster.run(30);
    let probe = cluster.broker(1).probe();
    let epoch = probe.partitions[0].leader_epoch.unwrap();
    let controller = usize::try_from(probe.quorum.leader.unwrap().0 - 1).unwrap();
    let broker_epoch = cluster.image().brokers()[&NodeId(2)].epoch;
    let mut change = cluster.manifest().header(cluster.key("orders"));
    let mut segment = cluster.manifest().segments().last().unwrap();
    segment.attempt ^= 1;
    // The last commit is valid, and differs from each of the others in one field.
    for (epoch, base, end) in [(Epoch(epoch.0 - 1), 7, 7), (epoch, 6, 7), (epoch, 7, 9)] {
        (segment.base, segment.end) = (base, 9);
        change.segment = Some(segment);
        let commit = commit_request(NodeId(2), broker_epoch, &[(epoch, change.into())]);
        let response = cluster.net.round_trip_on(REPLICA, controller, 0, &commit);
        cluster.net.run(1_000, |_| false);
        assert_eq!((response.error_code, cluster.manifest().end()), (0, end));
    }
}

#[test]
fn snapshot_preserves_manifests_and_tombstones() {
    let mut cluster = Cluster::tiered();
    for topic in ["other", "gone"] {
        assert_eq!(cluster.create(topic, TIERED), 0);
        cluster.net.produce(0, topic, "one");
    }
    cluster.fill();
    let TopicIdPartition { topic_id: gone, .. } = cluster.key("gone");
    let delete = DeleteTopicsRequestData::default().with_topic_names(vec![text("gone")]);
    cluster.net.round_trip(0, 5, &delete.with_timeout_ms(5_000));
    cluster.run(2);
    let mut rebuilt = MetadataImage::new();
    for record in cluster.image().to_snapshot_records() {
        let _ = rebuilt.replay(&record).unwrap();
    }
    assert!(rebuilt.remote.has_segments() && rebuilt.remote.is_deleted(gone));
    assert!(!rebuilt.remote.is_deleted(cluster.key("other").topic_id));
    assert_eq!(&rebuilt, cluster.image());
}

#[test]
fn tiered_topic_is_rejected_below_feature_level_5() {
    for (level, code) in [("4", ErrorCode::InvalidConfig.code()), ("5", 0)] {
        let mut cluster = Cluster::new(&[STORE, ("seedlog.initial.metadata.version", level)]);
        assert_eq!(cluster.create("orders", TIERED), code);
    }
}

#[test]
fn hanging_store_does_not_delay_the_local_partition_of_a_fetch() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    assert_eq!(cluster.local_start(0), 6);
    assert_eq!(cluster.create("plain", &[]), 0);
    cluster.net.produce(0, "plain", "one");
    let before = cluster.net.now.instant;
    let both = cluster.fetch(0, &["orders", "plain"], 0);
    assert_eq!(cluster.net.now.instant, before);
    assert_eq!((both[0].error_code, batches(&both[0]).len()), (0, 0));
    assert_eq!(batches(&both[1]), [(0, 0)]);
    cluster.assert_readable(0, 0, 7);
}

#[test]
fn log_start_inside_a_batch_survives_enabling_tiering_and_disabling_uploads() {
    let mut cluster = Cluster::new(&[STORE]);
    assert_eq!(cluster.create("orders", &[]), 0);
    cluster.fill();
    cluster.delete_before(3);
    cluster.alter(TIERED);
    assert_eq!((cluster.local_start(0), cluster.manifest().end()), (6, 7));
    cluster.assert_readable(0, 3, 7);
    cluster.alter(&[
        ("remote.log.copy.disable", "true"),
        ("local.retention.bytes", "-2"),
    ]);
    assert_eq!(cluster.net.produce(0, "orders", "next"), 7);
    cluster.run(5);
    cluster.assert_readable(0, 3, 8);
    assert_eq!((cluster.local_start(0), cluster.manifest().end()), (6, 7));
}

/// Cluster seed 0x730002.
#[test]
fn emptied_follower_restarts_inside_a_batch() {
    let mut cluster = Cluster::new(&[STORE]);
    assert_eq!(cluster.create("orders", &TIERED[..1]), 0);
    cluster.net.kill(1);
    cluster.run(30);
    cluster.fill();
    cluster.delete_before(3);
    cluster.run(5);
    assert_eq!(cluster.local_start(0), 3);
    cluster.net.start(1);
    cluster.run(60);
    let orders = cluster.image().topic("orders").unwrap();
    assert_eq!(orders.partitions()[0].isr.len(), 2);
}

#[test]
fn broker_without_tiering_emits_no_store_request() {
    let mut cluster = Cluster::new(&[]);
    assert_eq!(cluster.create("orders", &[]), 0);
    cluster.fill();
    cluster.assert_readable(0, 0, 7);
    assert_eq!(cluster.store_requests, 0);
}

#[test]
fn ticks_visit_no_idle_partition() {
    let visits = [0, 5].map(|others| {
        let mut cluster = Cluster::tiered();
        cluster.fill();
        for at in 0..5 {
            assert_eq!(
                cluster.create(
                    &format!("idle-{at}"),
                    if at < others { TIERED } else { &[] }
                ),
                0
            );
        }
        cluster.run(2);
        crate::work::visits::take();
        cluster.run(3);
        crate::work::visits::take()
    });
    assert_eq!(visits[0], visits[1]);
}

#[test]
fn follower_sends_a_consumer_of_remote_records_to_the_leader() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    let code = cluster.fetch(1, &["orders"], 0)[0].error_code;
    assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
}
