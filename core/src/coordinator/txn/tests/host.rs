//! Drives one shard, with a list of records as its log. After each step, a load of the log must give the shard's state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    config::StaticConfig,
    controller::{
        features::TRANSACTION_VERSION,
        image::MetadataImage,
        records::{
            FeatureLevelV1, METADATA_VERSION, METADATA_VERSION_MAX, PartitionV1, Record, TopicV1,
        },
    },
    coordinator::{
        shard::{Caller, Effects, ReplyToken, Shard, ShardContext, ShardRecord},
        txn::{
            shard::{Task, TransactionShard},
            state::Producer,
        },
    },
    event::Event,
    ids::{ConnectionId, Epoch, NodeId, TopicPartition, Uuid},
    planted::PlantedSet,
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        messages::{
            AddPartitionsToTxnRequestData, EndTxnRequestData, InitProducerIdRequestData,
            add_partitions_to_txn_request::{
                AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
            },
            write_txn_markers_request::WritableTxnMarker,
        },
        text,
    },
    replay_check::StoredState,
    time::{Instant, Now, Timestamp},
};

pub(super) const TIMEOUT_MS: u64 = 10_000;
pub(super) const EXPIRATION_MS: u64 = 200_000;
pub(super) const MAX_BYTES: usize = 1 << 20;
/// What a new instance sends.
pub(super) const NEW: Producer = (-1, -1);
/// The id of topic `t`, which has four partitions.
pub(super) const T: Uuid = Uuid([7; 16]);

/// A request and its version.
pub(super) type Request = (RequestBody, i16);
pub(super) type Partitions = BTreeSet<TopicPartition>;

pub(super) fn partitions(topic: &str, indexes: &[i32]) -> Partitions {
    let name = |index: &i32| TopicPartition::new(topic, *index);
    indexes.iter().map(name).collect()
}

pub(super) fn replay(image: &mut MetadataImage, record: impl Into<Record>) {
    let _ = image.replay(&record.into()).unwrap();
}

/// Brokers 1 and 2 lead the partitions in turn.
pub(super) fn create_topic(image: &mut MetadataImage, name: &str, topic_id: Uuid, count: i32) {
    let name = name.into();
    replay(image, TopicV1 { topic_id, name });
    for partition_id in 0..count {
        let leader = NodeId(1 + partition_id % 2);
        let partition = PartitionV1 {
            topic_id,
            partition_id,
            replicas: vec![leader],
            directories: vec![Uuid::ZERO],
            isr: vec![leader],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader,
            leader_recovering: false,
            leader_epoch: Epoch(0),
            partition_epoch: 0,
        };
        replay(image, partition);
    }
}

pub(super) fn image() -> MetadataImage {
    let mut image = MetadataImage::new();
    for (name, level) in [
        (METADATA_VERSION, METADATA_VERSION_MAX),
        (TRANSACTION_VERSION, 2),
    ] {
        let name = name.into();
        replay(&mut image, FeatureLevelV1 { name, level });
    }
    create_topic(&mut image, "t", T, 4);
    image
}

pub(super) fn config(expiration_ms: u64, max_bytes: usize) -> StaticConfig {
    let settings = [
        ("transactional.id.expiration.ms", expiration_ms.to_string()),
        ("seedlog.transaction.state.max.bytes", max_bytes.to_string()),
    ];
    StaticConfig::new(settings.map(|(name, value)| (name.to_owned(), value))).unwrap()
}

pub(super) fn init(id: &str, (producer_id, epoch): Producer) -> Request {
    let request = InitProducerIdRequestData::default()
        .with_transactional_id(Some(text(id)))
        .with_transaction_timeout_ms(TIMEOUT_MS as i32)
        .with_producer_id(producer_id)
        .with_producer_epoch(epoch);
    (RequestBody::InitProducerId(request), 4)
}

fn topics(indexes: &[i32]) -> Vec<AddPartitionsToTxnTopic> {
    let topic = AddPartitionsToTxnTopic::default().with_name(text("t"));
    vec![topic.with_partitions(indexes.to_vec())]
}

pub(super) fn add(id: &str, (producer_id, epoch): Producer, indexes: &[i32]) -> Request {
    let request = AddPartitionsToTxnRequestData {
        v3_and_below_transactional_id: text(id),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: topics(indexes),
        ..Default::default()
    };
    (RequestBody::AddPartitionsToTxn(request), 3)
}

/// Returns a partition leader's request.
pub(super) fn verify(id: &str, (producer_id, producer_epoch): Producer, index: i32) -> Request {
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: text(id),
        producer_id,
        producer_epoch,
        verify_only: true,
        topics: topics(&[index]),
        ..Default::default()
    };
    let request = AddPartitionsToTxnRequestData::default().with_transactions(vec![transaction]);
    (RequestBody::AddPartitionsToTxn(request), 4)
}

pub(super) fn end(id: &str, (producer_id, epoch): Producer, is_commit: bool) -> Request {
    let request = EndTxnRequestData::default()
        .with_transactional_id(text(id))
        .with_producer_id(producer_id)
        .with_producer_epoch(epoch)
        .with_committed(is_commit);
    (RequestBody::EndTxn(request), 5)
}

/// Returns the first error, or else the producer of a response that has one.
fn outcome(response: ResponseBody) -> Result<Option<Producer>, ErrorCode> {
    let (code, producer) = match response {
        ResponseBody::InitProducerId(it) => {
            (it.error_code, Some((it.producer_id, it.producer_epoch)))
        }
        ResponseBody::EndTxn(it) => (it.error_code, Some((it.producer_id, it.producer_epoch))),
        ResponseBody::AddOffsetsToTxn(it) => (it.error_code, None),
        ResponseBody::AddPartitionsToTxn(it) => {
            let batched = it.results_by_transaction.first();
            let topics = batched.map_or(&it.results_by_topic_v3_and_below, |it| &it.topic_results);
            (topics[0].results_by_partition[0].partition_error_code, None)
        }
        other => panic!("{other:?}"),
    };
    match ErrorCode::from_code(code).unwrap() {
        ErrorCode::None => Ok(producer),
        error => Err(error),
    }
}

/// What the shard sees of its broker.
pub(super) struct Broker {
    pub(super) config: StaticConfig,
    pub(super) image: MetadataImage,
    pub(super) millis: u64,
    /// How far the time of expiry trails the wall clock.
    pub(super) lag_ms: i64,
    pub(super) max_record_bytes: usize,
    pub(super) other_shards_bytes: usize,
}

impl Broker {
    fn context(&self) -> ShardContext<'_> {
        let wall_ms = 1_800_000_000_000 + self.millis as i64;
        ShardContext {
            now: Now {
                instant: Instant::ORIGIN.plus_millis(self.millis),
                wall: Timestamp::from_millis(wall_ms),
            },
            expiry_time: Timestamp::from_millis(wall_ms - self.lag_ms),
            image: &self.image,
            topics_version: 0,
            layers: self.image.layers(&self.config, NodeId(1)),
            max_record_bytes: self.max_record_bytes,
            other_shards_bytes: self.other_shards_bytes,
            is_writable: true,
            uncommitted: (0, 0),
            running_shards: 1,
        }
    }

    pub(super) fn load(&self, log: &[ShardRecord]) -> TransactionShard {
        let context = self.context();
        let mut shard = TransactionShard::new(context.layers, [0; 32], PlantedSet::NONE);
        for record in log {
            shard.replay(&record.key, record.value.as_deref()).unwrap();
        }
        shard.on_loaded(&context, &mut Effects::default());
        shard
    }
}

pub(super) fn difference(one: &TransactionShard, other: &TransactionShard) -> Option<String> {
    let [one, other] = [one, other].map(|shard| {
        let mut state = StoredState::default();
        shard.stored_state(&mut state);
        state
    });
    one.difference(&other)
}

pub(super) struct Host {
    pub(super) broker: Broker,
    pub(super) shard: TransactionShard,
    pub(super) log: Vec<ShardRecord>,
    pub(super) events: Vec<Event>,
    pub(super) next_producer_id: i64,
    pub(super) allocations: Vec<Arc<str>>,
    markers: Vec<(Arc<str>, WritableTxnMarker, Partitions)>,
    responses: BTreeMap<ReplyToken, ResponseBody>,
    last_token: u64,
}

impl Host {
    pub(super) fn new() -> Self {
        let broker = Broker {
            config: config(EXPIRATION_MS, MAX_BYTES),
            image: image(),
            millis: 0,
            lag_ms: 0,
            max_record_bytes: 1 << 20,
            other_shards_bytes: 0,
        };
        Self {
            shard: broker.load(&[]),
            broker,
            log: Vec::new(),
            events: Vec::new(),
            next_producer_id: 1,
            allocations: Vec::new(),
            markers: Vec::new(),
            responses: BTreeMap::new(),
            last_token: 0,
        }
    }

    pub(super) fn step(
        &mut self,
        run: impl FnOnce(&mut TransactionShard, &ShardContext<'_>, &mut Effects<Task>),
    ) {
        let mut effects = Effects::default();
        run(&mut self.shard, &self.broker.context(), &mut effects);
        assert!(!effects.is_committed, "every response waits for the log");
        for record in effects.records {
            let bytes = record.key.len() + record.value.as_deref().map_or(0, <[u8]>::len);
            assert!(bytes <= self.broker.max_record_bytes, "{bytes} bytes");
            self.log.push(record);
        }
        for task in effects.tasks {
            match task {
                Task::WriteMarkers(id, marker, to) => self.markers.push((id, marker, to)),
                Task::AllocateProducerId(id) => self.allocations.push(id),
            }
        }
        self.events.extend(effects.events);
        self.responses.extend(effects.responses);
        assert_eq!(difference(&self.shard, &self.broker.load(&self.log)), None);
    }

    pub(super) fn send(&mut self, (request, version): Request) -> ReplyToken {
        self.last_token += 1;
        let caller = Caller {
            token: ReplyToken(self.last_token),
            version,
            client_id: "app",
            client_host: "/127.0.0.1",
            connection: ConnectionId(0),
            subject: None,
        };
        self.step(|shard, context, effects| shard.handle(context, &caller, &request, effects));
        caller.token
    }

    pub(super) fn is_waiting(&self, token: ReplyToken) -> bool {
        !self.responses.contains_key(&token)
    }

    #[track_caller]
    pub(super) fn take(&mut self, token: ReplyToken) -> Result<Option<Producer>, ErrorCode> {
        outcome(self.responses.remove(&token).expect("a response"))
    }

    /// Allocates producer ids for the request, but writes no marker.
    #[track_caller]
    pub(super) fn call(&mut self, request: Request) -> Result<Option<Producer>, ErrorCode> {
        let token = self.send(request);
        while let Some(id) = self.allocations.pop() {
            let next = self.next_producer_id;
            self.next_producer_id += 1;
            self.step(|shard, context, effects| shard.on_producer_id(context, &id, next, effects));
        }
        self.take(token)
    }

    #[track_caller]
    pub(super) fn start(&mut self, id: &str) -> Producer {
        self.call(init(id, NEW)).unwrap().unwrap()
    }

    /// Starts a producer whose transaction has partition 0.
    pub(super) fn begin(&mut self, id: &str) -> Producer {
        let producer = self.start(id);
        assert_eq!(self.call(add(id, producer, &[0])), Ok(None));
        producer
    }

    /// Completes the only prepared transaction. Returns its marker's producer, outcome and version, and its partitions.
    #[track_caller]
    pub(super) fn write_markers(&mut self) -> (Producer, bool, i8, Partitions) {
        assert_eq!(self.markers.len(), 1, "{:?}", self.markers);
        let (id, marker, partitions) = self.markers.remove(0);
        self.step(|shard, context, effects| shard.on_markers_written(context, &id, effects));
        let producer = (marker.producer_id, marker.producer_epoch);
        (
            producer,
            marker.transaction_result,
            marker.transaction_version,
            partitions,
        )
    }

    pub(super) fn advance(&mut self, millis: u64) {
        self.broker.millis += millis;
        self.step(TransactionShard::on_timeout);
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.shard.deadline().map(|at| at.as_nanos() / 1_000_000)
    }

    /// Takes the events, and returns the ids that have expired.
    pub(super) fn expired(&mut self) -> Vec<String> {
        let ids = self.events.drain(..).map(|event| match event {
            Event::TransactionalIdExpired { transactional_id } => transactional_id,
            other => panic!("{other:?}"),
        });
        ids.collect()
    }
}
