//! A broker that holds many things of one kind, and few of every other.

use bytes::{Buf, Bytes};

use super::{
    Dimension, FEW, MANY,
    requests::{Encoder, Values, values},
    small_slices,
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    broker::{
        Call,
        tests::single::{CLIENT, CONTROLLER, Disk, Host, produce_request},
    },
    controller::image::MetadataImage,
    ids::ConnectionId,
    protocol::{ApiKey, Listener, decode_any_response},
    time::{Instant, Timestamp},
};

/// Nothing expires before minute 5, and nothing is checkpointed before minute 16.
const SETTINGS: &str = "offsets.topic.replication.factor=1 offsets.topic.num.partitions=2
    transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1 transaction.state.log.num.partitions=2
    share.coordinator.state.topic.replication.factor=1 share.coordinator.state.topic.min.isr=1
    share.coordinator.state.topic.num.partitions=2
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer allow.everyone.if.no.acl.found=true
    group.consumer.session.timeout.ms=300000 group.consumer.max.session.timeout.ms=300000
    group.share.session.timeout.ms=300000 group.share.max.session.timeout.ms=300000 group.share.max.size=1000
    seedlog.balance.auto.enable=false offsets.retention.minutes=1 offsets.retention.check.interval.ms=360000
    producer.id.expiration.ms=300000 transactional.id.expiration.ms=300000
    log.flush.offset.checkpoint.interval.ms=960000 replica.high.watermark.checkpoint.interval.ms=960000
    metadata.log.max.snapshot.interval.ms=1080000";

const DEFAULTS: &str = "Topics.Name=orders Topic=orders TopicName=orders TopicId=orders Partitions=0 PartitionIndexes=0
    GroupId=offsets TimeoutMs=1000 timeoutMs=1000 GenerationIdOrMemberEpoch=-1 CurrentLeaderEpoch=-1 ReplicaId=-1
    SessionTimeoutMs=300000 RebalanceTimeoutMs=300000 ProtocolType=test ProtocolName=any Protocols.Name=any
    ResourceType=2 ResourceName=orders Assignments=- TransactionTimeoutMs=300000";

/// The fields of responses that later requests repeat.
const LEARNED: [(&str, &str); 6] = [
    ("producer_id", "ProducerId"),
    ("producer_epoch", "ProducerEpoch"),
    ("member_id", "MemberId"),
    ("member_epoch", "MemberEpoch"),
    ("generation_id", "GenerationId"),
    ("broker_epoch", "BrokerEpoch"),
];

/// Longer than every delay of work that a request leaves behind.
const SETTLE_MS: u64 = 1_200;

pub(super) struct Crowd {
    pub(super) host: Host,
    defaults: Values,
    correlation_id: i32,
    connections: u64,
}

pub(super) struct Sent {
    pub(super) api: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl Crowd {
    pub(super) fn of(large: Option<Dimension>) -> Self {
        let settings = values(SETTINGS);
        let settings: Vec<_> = settings.iter().map(|(key, it)| (&**key, &**it)).collect();
        let mut crowd = Self {
            host: Host::start_planted(Disk::default(), 1, &settings, small_slices()),
            defaults: values(DEFAULTS),
            correlation_id: 0,
            connections: 10,
        };
        let cluster_id = crowd.image().cluster_id().unwrap().to_owned();
        crowd.defaults.insert("ClusterId".to_owned(), cluster_id);
        let size = |dimension| if large == Some(dimension) { MANY } else { FEW };

        crowd.add_topics(size(Dimension::Topics), size(Dimension::Partitions));
        crowd.add_groups(size(Dimension::Groups), size(Dimension::Offsets));
        crowd.add_producers(size(Dimension::Producers));
        for at in 0..size(Dimension::Users) {
            crowd.send_all(&format!(
                "CreateAcls ResourceName=r{at} ResourcePatternType=3 Principal=User:u{at} Host=* Operation=3 PermissionType=3
                 AlterClientQuotas EntityType=user EntityName=u{at} Key=producer_byte_rate Value=1000.0
                 AlterUserScramCredentials Deletions=- Name=u{at} Mechanism=1 Iterations=4096 Salt=s SaltedPassword={}",
                "p".repeat(32)
            ));
        }
        crowd.add_members(size(Dimension::Members));
        crowd.run_until_ms(30_000);
        crowd
    }

    fn add_topics(&mut self, topics: usize, partitions: usize) {
        let others = (0..topics).map(|at| (format!("t{at}"), 1));
        let named = [("orders", partitions), ("doomed", 1), ("wide", MANY)];
        for (name, count) in others.chain(named.map(|(name, count)| (name.to_owned(), count))) {
            self.send_all(&format!(
                "CreateTopics Topics.Name={name} NumPartitions={count} ReplicationFactor=1 Configs.Name=segment.ms Value=7000000"
            ));
            let mut request = produce_request(&name, -1, &["value"]);
            let data = &mut request.topic_data[0].partition_data;
            let written = if name == "wide" { 1 } else { count as i32 };
            *data = Vec::from_iter((0..written).map(|at| data[0].clone().with_index(at)));
            self.host.poll(9, &request);
        }
    }

    fn add_groups(&mut self, groups: usize, offsets: usize) {
        self.send_all(
            "FindCoordinator CoordinatorKeys=g\nFindCoordinator CoordinatorKeys=g KeyType=1",
        );
        self.settle();
        for at in 0..groups {
            self.send_all(&format!(
                "OffsetCommit GroupId=g{at} MemberId=-
                 OffsetCommit GroupId=g{at} MemberId=- TopicId=doomed
                 ShareGroupHeartbeat GroupId=s{at} MemberId=m MemberEpoch=0 SubscribedTopicNames=doomed
                 IncrementalAlterConfigs ResourceType=32 ResourceName=g{at} Name=share.auto.offset.reset Value=earliest"
            ));
        }
        for at in 0..offsets {
            self.send_all(&format!(
                "OffsetCommit MemberId=- TopicId=wide PartitionIndex={at}"
            ));
        }
        self.send_all("OffsetCommit MemberId=- TopicId=doomed");
    }

    fn add_producers(&mut self, producers: usize) {
        for at in 0..producers {
            self.send_all(&format!(
                "InitProducerId TransactionalId=x{at} ProducerId=-1 ProducerEpoch=-1
                 AddPartitionsToTxn TransactionalId=x{at}"
            ));
            self.produce_idempotently(1_000_000 + at as i64);
        }
    }

    pub(super) fn produce_idempotently(&mut self, id: i64) {
        let producer = ProducerState {
            producer_id: id,
            producer_epoch: 0,
            base_sequence: 0,
        };
        let mut batch = BatchBuilder::new(Compression::None).producer(producer);
        let record = NewRecord::new(self.host.now.wall.as_millis(), None, None);
        batch.append(&record).unwrap();

        let mut request = produce_request("orders", -1, &["value"]);
        request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap());
        let response = self.host.round_trip(9, &request);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    /// The cases act as the leader of the classic group.
    fn add_members(&mut self, members: usize) {
        for at in 0..members {
            self.send_all(&format!(
                "ConsumerGroupHeartbeat GroupId=consumer MemberId=m{at} MemberEpoch=0 SubscribedTopicNames=orders TopicPartitions=-
                 ShareGroupHeartbeat GroupId=share MemberId=m{at} MemberEpoch=0 SubscribedTopicNames=orders"
            ));
        }

        let join = |instance: usize| {
            format!("JoinGroup GroupId=classic MemberId=- GroupInstanceId=i{instance}")
        };
        let joins: Vec<Sent> = (0..=members).map(|at| self.send(&join(at))).collect();
        self.run_for_ms(10_000);
        assert_eq!(self.errors(&joins[0]), [0; 0]);
    }

    pub(super) fn image(&self) -> &MetadataImage {
        self.host.broker.cluster.as_ref().unwrap().image()
    }

    /// Sends one request per line. Each must succeed at once.
    fn send_all(&mut self, lines: &str) {
        for line in lines.lines() {
            let sent = self.send(line);
            self.host.wait(0);
            assert_eq!(self.errors(&sent), [0; 0], "{line}");
        }
    }

    pub(super) fn send(&mut self, line: &str) -> Sent {
        let name = line.split_whitespace().next().unwrap();
        let api = ApiKey::ALL.iter().find(|api| api.spec().name == name);
        let api = *api.unwrap_or_else(|| panic!("{name} is no API"));
        let own = values(line);
        let version = api.spec().served.max;

        self.correlation_id += 1;
        let encoder = Encoder {
            api,
            version,
            values: [&own, &self.defaults],
            image: self.image(),
            bytes: Vec::new(),
        };
        let bytes = encoder.frame(self.correlation_id);
        let connection = match api {
            // These block their connection, or may close it.
            ApiKey::JoinGroup | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => self.connect(),
            _ if api.serves_on(Listener::Broker) && !own.contains_key("listener") => CLIENT,
            _ => CONTROLLER,
        };
        self.host.handle(Call::Frame { connection, bytes });
        Sent {
            api,
            version,
            correlation_id: self.correlation_id,
        }
    }

    fn connect(&mut self) -> ConnectionId {
        self.connections += 1;
        let connection = ConnectionId(self.connections);
        (self.host).handle(Call::connected(connection, ([127, 0, 0, 1], 5001).into()));
        connection
    }

    /// Returns the error codes at any depth of a response, or -1 if there is no response. Drops all other responses.
    pub(super) fn errors(&mut self, sent: &Sent) -> Vec<i16> {
        let mut frames = self.host.sent.drain(..).map(|frame| frame.slice(4..));
        let is_it = |frame: &Bytes| frame.clone().get_i32() == sent.correlation_id;
        let Some(frame) = frames.find(is_it) else {
            return vec![-1];
        };
        let text = format!(
            "{:?}",
            decode_any_response(sent.api, sent.version, &frame).unwrap()
        );
        let fields = |name: &str| {
            let prefix = format!(" {name}: ");
            let values = text
                .split(&prefix)
                .skip(1)
                .map(|it| it.split(',').next().unwrap());
            Vec::from_iter(values).into_iter()
        };

        let errors = fields("error_code").map(|code| code.parse().unwrap());
        let errors: Vec<i16> = errors.filter(|code| *code != 0).collect();
        for (field, key) in LEARNED.into_iter().filter(|_| errors.is_empty()) {
            if let Some(value) = fields(field).next().filter(|it| *it != "-1") {
                let value = value.split('"').nth(1).unwrap_or(value);
                self.defaults.insert(key.to_owned(), value.to_owned());
            }
        }
        errors
    }

    pub(super) fn settle(&mut self) {
        self.run_for_ms(SETTLE_MS);
    }

    fn run_for_ms(&mut self, millis: u64) {
        self.run_until(self.host.now.instant.plus_millis(millis));
    }

    pub(super) fn run_until_ms(&mut self, millis: u64) {
        self.run_until(Instant::ORIGIN.plus_millis(millis));
    }

    fn run_until(&mut self, end: Instant) {
        assert!(self.host.now.instant <= end, "the schedule has slipped");
        while self.host.now.instant < end {
            let now = self.host.now;
            let due = self
                .host
                .broker
                .deadline()
                .unwrap_or(end)
                .clamp(now.instant, end);
            let millis = due.since(now.instant).as_nanos().div_ceil(1_000_000) as u64;
            self.host.now.wall = Timestamp::from_millis(now.wall.as_millis() + millis as i64);
            self.host.wait(millis);
        }
    }
}
