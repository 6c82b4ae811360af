//! Topics that are deleted and recreated under the same name before the deletion reaches a broker's disk.

use crate::test_requests::{creatable_topic, create_topics_request, fetch_topic};
use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    Broker, Effect, Input, RAFT,
    single::{CLIENT, lone_broker, produce_request},
};
use crate::{
    event::Event,
    log::tests::disk::{Disk, Keep},
    protocol::{
        ClientRequest, ErrorCode, KafkaString, KafkaUuid, decode_response, encode_request,
        messages::{
            DeleteTopicsRequestData, FetchRequestData,
            wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
        },
    },
    storage::{Completion, FilePath, LogDirId, StorageOp},
    time::{Instant, Now, Timestamp},
};

/// A broker on a disk that simulates power loss.
pub(super) struct Machine {
    broker: Broker,
    pub(super) disk: Disk,
    now: Now,
    waiting: VecDeque<(u64, StorageOp)>,
    pub(super) sent: VecDeque<Bytes>,
    pub(super) events: Vec<Event>,
    /// How many operations may still be performed before the machine dies.
    pub(super) budget: u64,
    /// Whether only the metadata log gets through to the disk.
    is_stalled: bool,
    /// Whether the driver assembles journal records, as a node does.
    pub(super) takes_records: bool,
    next_call: i32,
}

impl Machine {
    fn start(disk: Disk, seed: u8, budget: u64) -> Self {
        Self::start_with(disk, seed, budget, &[])
    }

    pub(super) fn start_with(
        disk: Disk,
        seed: u8,
        budget: u64,
        properties: &[(&str, &str)],
    ) -> Self {
        let now = Now {
            instant: Instant::ORIGIN,
            wall: Timestamp::from_millis(1_700_000_000_000),
        };
        let broker = lone_broker(now, seed, properties);
        let mut machine = Self {
            broker,
            disk,
            now,
            waiting: VecDeque::new(),
            sent: VecDeque::new(),
            events: Vec::new(),
            budget,
            is_stalled: false,
            takes_records: false,
            next_call: 0,
        };
        machine.run();
        let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5000));
        machine.handle(Input::connected(CLIENT, peer));
        machine
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.broker.handle(self.now, input);
        self.run();
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        match self.takes_records {
            true => Some(self.broker.poll_effect()?.assemble(&mut Default::default())),
            false => self.broker.poll_output().map(Effect::from),
        }
    }

    fn run(&mut self) {
        loop {
            while let Some(effect) = self.poll_effect() {
                match effect {
                    Effect::Storage(op) => self.waiting.push_back((self.disk.tick, op)),
                    Effect::Send { frame, .. } => {
                        let bytes = self.disk.bytes(frame);
                        self.sent.push_back(bytes);
                    }
                    Effect::Event(event) => self.events.push(event),
                    _ => {}
                }
            }
            let may_run = |(_, op): &(u64, StorageOp)| !self.is_stalled || op.id.owner == RAFT;
            let next = self.waiting.iter().position(may_run);
            let Some((submitted, op)) = next.and_then(|at| self.waiting.remove(at)) else {
                return;
            };
            if self.budget == 0 {
                return;
            }
            self.budget -= 1;
            let result = self.disk.perform(&op.op, submitted);
            let completion = Completion { id: op.id, result };
            self.broker.handle(self.now, Input::Storage(completion));
        }
    }

    fn round_trip<R: ClientRequest>(&mut self, version: i16, request: &R) -> R::Response {
        self.next_call += 1;
        let frame = encode_request(version, self.next_call, "test", request).unwrap();
        self.handle(Input::request(CLIENT, &frame));
        let response = self.sent.pop_front().expect("a response");
        decode_response::<R>(version, &response.slice(4..))
            .unwrap()
            .1
    }

    pub(super) fn wait(&mut self, millis: u64) {
        self.now.instant = self.now.instant.plus_millis(millis);
        while self
            .broker
            .deadline()
            .is_some_and(|at| at <= self.now.instant)
        {
            self.handle(Input::Timeout);
        }
    }

    pub(super) fn create(&mut self) -> KafkaUuid {
        let topic = creatable_topic("orders", 1, 1);
        let request = create_topics_request(vec![topic], 1000);
        let response = self.round_trip(7, &request);
        assert_eq!(response.topics[0].error_code, 0);
        response.topics[0].topic_id
    }

    pub(super) fn delete(&mut self) {
        let request = DeleteTopicsRequestData {
            topic_names: vec![KafkaString::from("orders".to_owned())],
            timeout_ms: 1000,
            ..DeleteTopicsRequestData::default()
        };
        assert_eq!(self.round_trip(3, &request).responses[0].error_code, 0);
    }

    fn produce(&mut self, value: &str) -> (i16, i64) {
        let response = self.round_trip(9, &produce_request("orders", -1, &[value]));
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    /// Returns the values that a consumer reads from the first offset on, and the high watermark.
    pub(super) fn read(&mut self) -> (Vec<String>, i64) {
        let partition = FetchPartition {
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = fetch_topic("orders", vec![partition]);
        let request = FetchRequestData {
            max_bytes: 1 << 20,
            topics: vec![topic],
            ..FetchRequestData::default()
        };
        let response = self.round_trip(11, &request);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0, "{:?}", self.events);
        let records = partition.records.clone().unwrap_or_default();
        let text = String::from_utf8_lossy(&records);
        let values = ["old-1", "old-2", "old-3", "new-1", "new-2"];
        let found = values.iter().filter(|value| text.contains(**value));
        let found = found.map(|value| (*value).to_owned()).collect();
        (found, partition.high_watermark)
    }

    /// Returns the topic's directories, including stray ones.
    fn directories(&self) -> Vec<String> {
        let names = self.disk.names(&FilePath::root(LogDirId(0)));
        let own = |name: &String| name.starts_with("orders-0");
        names.into_iter().filter(own).collect()
    }

    pub(super) fn content(&self, folder: &str) -> Vec<u8> {
        let files = self.disk.files(&FilePath::root(LogDirId(0)).join(folder));
        let logs = files.into_iter().filter(|(name, _)| name.ends_with(".log"));
        logs.flat_map(|(_, bytes)| bytes).collect()
    }

    pub(super) fn lose_power(mut self, keep: Keep) -> Disk {
        self.disk.crash(keep);
        self.disk
    }
}

/// A topic with three checkpointed records and an advanced log start offset, on a disk that then stalls.
fn with_old_topic() -> Machine {
    let mut machine = Machine::start(Disk::new(), 1, u64::MAX);
    machine.create();
    for value in ["old-1", "old-2", "old-3"] {
        assert_eq!(machine.produce(value).0, 0);
    }
    // The first interval fsyncs the segment, and the second checkpoints that.
    machine.wait(61_000);
    machine.wait(61_000);
    let root = machine.disk.files(&FilePath::root(LogDirId(0)));
    for name in [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        assert!(String::from_utf8_lossy(&root[name]).contains("orders 0 3"));
    }
    machine.is_stalled = true;
    machine
}

/// Starts a broker on `disk`, and checks that the new topic exists and that the old one's data is neither lost nor mixed in.
fn check(disk: Disk, what: &str) {
    let mut machine = Machine::start(disk, 3, u64::MAX);
    machine.wait(1);
    assert_eq!(machine.read(), (vec![], 0), "{what}");
    let aside: Vec<String> = machine.directories();
    let old: Vec<&String> = aside.iter().filter(|name| *name != "orders-0").collect();
    assert_eq!(old.len(), 1, "{what}: {aside:?}");
    assert!(old[0].ends_with("-stray"), "{what}: {aside:?}");
    let retained = machine.content(old[0]);
    let text = String::from_utf8_lossy(&retained);
    for value in ["old-1", "old-2", "old-3"] {
        assert!(text.contains(value), "{what}: {value}");
    }
    assert_eq!(machine.produce("new-1"), (0, 0), "{what}");
    // The old topic's checkpoints must not apply to the new one.
    let mut machine = Machine::start(machine.lose_power(Keep::None), 4, u64::MAX);
    assert_eq!(machine.read(), (vec!["new-1".to_owned()], 1), "{what}");
    assert_eq!(machine.produce("new-2"), (0, 1), "{what}");
}

#[test]
fn topic_recreated_while_its_broker_was_down_starts_empty_and_leaves_a_stray_log() {
    for times in 1..=3 {
        let mut machine = with_old_topic();
        for _ in 0..times {
            machine.delete();
            machine.create();
        }
        check(machine.lose_power(Keep::All), &format!("{times} times"));
    }
}

#[test]
fn name_changes_hands_again_and_again_while_old_files_are_still_on_their_way_out() {
    let mut machine = Machine::start(Disk::new(), 1, u64::MAX);
    for _ in 0..4 {
        machine.create();
        assert_eq!(machine.produce("new-1"), (0, 0));
        assert_eq!(machine.read(), (vec!["new-1".to_owned()], 1));
        machine.delete();
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn old_log_is_put_aside_whatever_operation_the_machine_dies_at() {
    let mut machine = with_old_topic();
    machine.delete();
    machine.create();
    let disk = machine.lose_power(Keep::None);
    for budget in 0.. {
        let machine = Machine::start(disk.clone(), 2, budget);
        let is_over = machine.budget > 0;
        for keep in [
            Keep::All,
            Keep::None,
            Keep::Some(budget),
            Keep::Some(budget + 1000),
        ] {
            let mut disk = machine.disk.clone();
            disk.crash(keep);
            check(disk, &format!("operation {budget}, {keep:?}"));
        }
        if is_over {
            assert!(budget > 60, "there is something to die at: {budget}");
            break;
        }
    }
}

#[test]
fn topic_deleted_while_its_broker_was_away_leaves_nothing_to_a_later_one_of_its_name() {
    let mut machine = with_old_topic();
    machine.delete();
    let mut machine = Machine::start(machine.lose_power(Keep::None), 2, u64::MAX);
    let aside = machine.events.iter().any(|event| {
        matches!(event, Event::FolderPutAside { folder, .. } if folder.name().ends_with("-stray"))
    });
    assert!(aside, "{:?}", machine.events);
    machine.create();
    check(machine.lose_power(Keep::All), "after a kill");
}

#[test]
fn interrupted_deletion_leaves_no_checkpoint_to_the_new_topic() {
    let mut machine = with_old_topic();
    machine.delete();
    machine.create();
    // The directory's rename is durable; the checkpoints were not rewritten.
    let from = FilePath::root(LogDirId(0)).join("orders-0");
    let rename = crate::storage::FileOp::Rename {
        to: FilePath::root(LogDirId(0)).join("orders-0.00-stray"),
        from,
    };
    machine.disk.perform(&rename, 0).unwrap();
    check(machine.lose_power(Keep::All), "checkpoints alone are left");
}

/// Fetches by topic id in a session; returns the session id, and each partition's error code and record bytes.
fn fetch_by_id(
    machine: &mut Machine,
    (session_id, session_epoch): (i32, i32),
    topics: &[KafkaUuid],
    forgotten: &[KafkaUuid],
) -> (i32, Vec<(KafkaUuid, i16, usize)>) {
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topics = topics.iter().map(|topic_id| FetchTopic {
        topic_id: *topic_id,
        partitions: vec![partition.clone()],
        ..FetchTopic::default()
    });
    let forgotten = forgotten.iter().map(|topic_id| ForgottenTopic {
        topic_id: *topic_id,
        partitions: vec![0],
        ..ForgottenTopic::default()
    });
    let request = FetchRequestData {
        max_bytes: 1 << 20,
        session_id,
        session_epoch,
        topics: topics.collect(),
        forgotten_topics_data: forgotten.collect(),
        ..FetchRequestData::default()
    };
    let response = machine.round_trip(13, &request);
    assert_eq!(response.error_code, 0);
    let reported = response.responses.iter().map(|topic| {
        let partition = &topic.partitions[0];
        let size = partition.records.as_ref().map_or(0, Bytes::len);
        (topic.topic_id, partition.error_code, size)
    });
    (response.session_id, reported.collect())
}

fn produce_by_id(machine: &mut Machine, topic_id: KafkaUuid, value: &str) -> (i16, i64) {
    let mut request = produce_request("", -1, &[value]);
    request.topic_data[0].topic_id = topic_id;
    let response = machine.round_trip(13, &request);
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn deleted_topic_id_fails_while_its_name_reaches_the_new_topic() {
    let unknown = ErrorCode::UnknownTopicId.code();
    let mut machine = Machine::start(Disk::new(), 1, u64::MAX);
    let old = machine.create();
    assert_eq!(produce_by_id(&mut machine, old, "old-1"), (0, 0));
    let (session, reported) = fetch_by_id(&mut machine, (0, 0), &[old], &[]);
    assert!(session > 0 && reported[0].2 > 0, "{reported:?}");
    machine.delete();
    let none = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(machine.produce("old-2"), (none, -1));
    let new = machine.create();
    assert_ne!(old, new);
    assert_eq!(produce_by_id(&mut machine, old, "old-2"), (unknown, -1));
    // The session keeps reporting the partition until the client removes it.
    let (_, reported) = fetch_by_id(&mut machine, (session, 1), &[], &[]);
    assert_eq!(reported, [(old, unknown, 0)]);
    assert_eq!(produce_by_id(&mut machine, new, "new-1"), (0, 0));
    let (_, reported) = fetch_by_id(&mut machine, (session, 2), &[new], &[old]);
    assert_eq!((reported.len(), reported[0].0, reported[0].1), (1, new, 0));
    assert!(reported[0].2 > 0);
    // Older clients address topics by name only.
    assert_eq!(machine.produce("new-2"), (0, 1));
    assert_eq!(
        machine.read(),
        (vec!["new-1".to_owned(), "new-2".to_owned()], 2)
    );
}
