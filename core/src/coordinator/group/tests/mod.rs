//! Drives one shard through the wire codec, with a list of records as its log.

mod classic;
mod consumer;
mod limits;
mod migration;
mod mirrored_offsets;
mod offset_bounds;
mod offsets;
mod pending_offsets;
mod random;
mod records;
mod requests;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::requests::*;
use super::{Effects, GroupShard, responses::text};
use crate::{
    config::StaticConfig,
    controller::{
        features::GROUP_VERSION,
        image::MetadataImage,
        records::{FeatureLevelV1, METADATA_VERSION, PartitionV1, Record, RemoveTopicV1, TopicV1},
    },
    coordinator::shard::{Caller, ReplyToken, Shard, ShardContext, ShardRecord},
    event::Event,
    ids::{ConnectionId, Epoch, NodeId, Uuid},
    planted::PlantedSet,
    protocol::{
        ClientRequest, DecodeLimits, ErrorCode as E, Listener, RequestBody, ResponseBody,
        decode_request, decode_response, encode_request, encode_response, messages::*,
    },
    time::{Instant, Now, Timestamp},
};

const MINUTE: u64 = 60_000;

/// The id of topic `t`, which has four partitions.
const T: Uuid = Uuid([7; 16]);

struct World {
    shard: GroupShard,
    config: StaticConfig,
    image: MetadataImage,
    millis: u64,
    topics_version: u64,
    max_record_bytes: usize,
    log: Vec<ShardRecord>,
    events: Vec<Event>,
    tokens: u64,
    /// The connection that requests arrive on.
    connection: ConnectionId,
    /// The version of each request that awaits its response.
    held: BTreeMap<ReplyToken, i16>,
    responses: BTreeMap<ReplyToken, (i16, Bytes)>,
}

impl World {
    fn new(settings: &[(&str, &str)]) -> Self {
        let defaults = [
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.consumer.assignment.interval.ms", "0"),
            ("offsets.retention.minutes", "10"),
            ("offsets.retention.check.interval.ms", "60000"),
        ];
        let settings = defaults.iter().chain(settings);
        let config =
            StaticConfig::new(settings.map(|(name, value)| (name.to_string(), value.to_string())))
                .unwrap();
        let mut world = Self::empty(config, MetadataImage::new(), 0);
        world.set_feature(METADATA_VERSION, 2);
        world.set_feature(GROUP_VERSION, 1);
        world.create_topic("t", T, 4);
        world
    }

    fn empty(config: StaticConfig, image: MetadataImage, tokens: u64) -> Self {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&tokens.to_be_bytes());
        Self {
            shard: GroupShard::new(image.layers(&config, NodeId(1)), seed, PlantedSet::NONE),
            config,
            image,
            millis: 0,
            topics_version: 0,
            max_record_bytes: 1 << 20,
            log: Vec::new(),
            events: Vec::new(),
            tokens,
            connection: ConnectionId(0),
            held: BTreeMap::new(),
            responses: BTreeMap::new(),
        }
    }

    /// Returns another coordinator that has loaded `log`.
    fn load(&self, log: &[ShardRecord]) -> Self {
        let mut next = Self::empty(self.config.clone(), self.image.clone(), self.tokens);
        (next.millis, next.log) = (self.millis, log.to_vec());
        for record in log {
            next.shard
                .replay(&record.key, record.value.as_deref())
                .unwrap();
        }
        next.step(GroupShard::on_loaded);
        next
    }

    fn fail_over(&mut self) {
        *self = self.load(&self.compacted(self.log.len()));
    }

    /// Returns the log without superseded records and tombstones before `end`.
    fn compacted(&self, end: usize) -> Vec<ShardRecord> {
        let last: BTreeMap<_, _> = self.log[..end]
            .iter()
            .map(|record| &record.key)
            .zip(0..)
            .collect();
        let records = self.log.iter().enumerate();
        let kept = records.filter(|(at, record)| {
            *at >= end || (last[&record.key] == *at && record.value.is_some())
        });
        kept.map(|(_, record)| record.clone()).collect()
    }

    fn step(&mut self, run: impl FnOnce(&mut GroupShard, &ShardContext<'_>, &mut Effects)) {
        let context = ShardContext {
            now: Now {
                instant: Instant::ORIGIN.plus_millis(self.millis),
                wall: Timestamp::from_millis(1_800_000_000_000 + self.millis as i64),
            },
            expiry_time: Timestamp::from_millis(1_800_000_000_000 + self.millis as i64),
            image: &self.image,
            layers: self.image.layers(&self.config, NodeId(1)),
            max_record_bytes: self.max_record_bytes,
            other_shards_bytes: 0,
            is_writable: true,
            uncommitted: (0, 0),
            running_shards: 1,
            topics_version: self.topics_version,
        };
        let mut effects = Effects::default();
        run(&mut self.shard, &context, &mut effects);
        for record in effects.records {
            assert!(
                record.key.len() + record.value.as_ref().map_or(0, Bytes::len)
                    <= self.max_record_bytes
            );
            self.log.push(record);
        }
        self.events.extend(effects.events);
        for (token, body) in effects.responses {
            let version = self.held.remove(&token).expect("one response per request");
            self.responses
                .insert(token, (version, encoded(version, body)));
        }
    }

    fn advance(&mut self, millis: u64) {
        let end = self.millis + millis;
        while let Some(due) = self.shard.deadline().map(|at| at.as_nanos() / 1_000_000)
            && due <= end
        {
            self.millis = self.millis.max(due);
            self.step(GroupShard::on_timeout);
        }
        self.millis = end;
    }

    fn send<R: ClientRequest>(&mut self, version: i16, request: &R) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        self.held.insert(token, version);
        let caller = Caller {
            subject: None,
            token,
            version,
            client_id: "app",
            client_host: "/127.0.0.1",
            connection: self.connection,
        };
        self.step(|shard, context, effects| {
            shard.handle(context, &caller, &decoded(version, request), effects)
        });
        token
    }

    fn take<R: ClientRequest>(&mut self, token: ReplyToken) -> Option<R::Response> {
        let (version, frame) = self.responses.remove(&token)?;
        Some(decode_response::<R>(version, &frame).unwrap().1)
    }

    #[track_caller]
    fn call<R: ClientRequest>(&mut self, version: i16, request: &R) -> R::Response {
        let token = self.send(version, request);
        self.take::<R>(token).expect("an immediate response")
    }

    fn apply(&mut self, record: &Record) {
        let change = self.image.replay(record).unwrap();
        self.topics_version += u64::from(change.adds_or_removes_partitions());
        self.step(|shard, context, effects| shard.on_metadata(context, Some(&change), effects));
    }

    fn set_feature(&mut self, name: &str, level: u16) {
        self.apply(&Record::FeatureLevel(FeatureLevelV1 {
            name: name.into(),
            level,
        }));
    }

    fn create_topic(&mut self, name: &str, topic_id: Uuid, partitions: i32) {
        self.apply(&Record::Topic(TopicV1 {
            topic_id,
            name: name.into(),
        }));
        (0..partitions).for_each(|_| self.add_partition(topic_id));
    }

    fn add_partition(&mut self, topic_id: Uuid) {
        self.apply(&Record::Partition(PartitionV1 {
            topic_id,
            partition_id: self.image.topic_by_id(topic_id).unwrap().partition_count(),
            replicas: vec![NodeId(1)],
            directories: vec![Uuid::ZERO],
            isr: vec![NodeId(1)],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader: NodeId(1),
            leader_recovering: false,
            leader_epoch: Epoch(0),
            partition_epoch: 0,
        }));
    }

    fn delete_topic(&mut self, topic_id: Uuid) {
        self.apply(&Record::RemoveTopic(RemoveTopicV1 { topic_id }));
        self.advance(0);
    }

    fn warned(&self, part: &str) -> bool {
        self.events.iter().any(
            |event| matches!(event, Event::GroupWarning { message, .. } if message.contains(part)),
        )
    }

    /// Checks that no group, timer, held request or live record is left.
    #[track_caller]
    fn assert_drained(&self) {
        assert_eq!(
            (
                self.shard.groups.len(),
                self.shard.bytes,
                self.shard.deadline()
            ),
            (0, 0, None)
        );
        assert_eq!(self.held, BTreeMap::new());
        assert_eq!(self.compacted(self.log.len()), []);
    }
}

fn decoded<R: ClientRequest>(version: i16, request: &R) -> RequestBody {
    let frame = encode_request(version, 0, "app", request).unwrap();
    decode_request(&frame.slice(4..), &DecodeLimits::new(Listener::Broker))
        .unwrap()
        .body
}

fn encoded(version: i16, body: ResponseBody) -> Bytes {
    encode_response(version, 0, body).unwrap().slice(4..)
}

fn error(code: i16) -> E {
    E::from_code(code).unwrap()
}
