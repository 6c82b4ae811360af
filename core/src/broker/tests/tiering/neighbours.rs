//! Readers of different speeds share one broker's cache of downloads, before a store with latency.
//!
//! Blocks are small, which keeps the tests cheap. Each counts as the cache's least entry, so the cache is sized in blocks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};

use super::{STORE, TIERED, batches, perform};
use crate::{
    broker::{
        Call,
        tests::single::{Disk, Host, produce_request},
    },
    capacity::Capacity,
    ids::ConnectionId,
    planted::{Planted, PlantedSet},
    protocol::{
        KafkaUuid, decode_response, encode_request,
        messages::{
            AlterShareGroupOffsetsRequestData, CreatableTopicConfig, FetchRequestData,
            FindCoordinatorRequestData, ShareFetchRequestData,
            alter_share_group_offsets_request as alter, share_fetch_request as share,
            wire::fetch_request::FetchPartition,
        },
        text,
    },
    remote::{StoreOp, StoreResult},
    test_requests::{creatable_topic, create_topics_request, fetch_topic},
    time::{Instant, Timestamp},
};

const PARTITIONS: i32 = 8;
/// The blocks of each partition.
const BLOCKS: i64 = 100;
/// The records of a block, each in a batch of its own.
const BLOCK_RECORDS: i64 = 2;
const RECORD_BYTES: usize = 2_000;
const LATENCY_MS: u64 = 50;
/// Levels of [`Capacity::RemoteBlockCache`]. The default has 24 blocks.
const CACHE_OF_8: u8 = 1;
const CACHE_OF_16: u8 = 2;

const SETTINGS: &[(&str, &str)] = &[
    STORE,
    ("log.retention.check.interval.ms", "500"),
    ("remote.log.manager.task.interval.ms", "1000"),
    // Its reads would count as downloads.
    ("seedlog.remote.audit.max.requests", "0"),
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

#[derive(Clone, Debug)]
struct Reader {
    /// Its partitions and their next offsets. As in Kafka's consumer, those that have waited longest come first.
    positions: Vec<(i32, i64)>,
    /// The time from any response to its next request; `None` if it never comes back.
    pause_ms: Option<u64>,
    max_bytes: i32,
    max_wait_ms: i32,
    /// The next epoch of its session, if it is the member of a share group.
    share_epoch: Option<i32>,
    fetches: i64,
    records: i64,
}

impl Reader {
    /// Returns a consumer of whole blocks. Readers with different numbers start at different places.
    fn new(number: u64, partitions: i32, pause_ms: Option<u64>) -> Self {
        let position = |at| {
            let partition = (number as i32 + at) % PARTITIONS;
            (partition, number as i64 * 7 % (BLOCKS - 1) * BLOCK_RECORDS)
        };
        Self {
            positions: (0..partitions).map(position).collect(),
            pause_ms,
            max_bytes: 1 << 20,
            max_wait_ms: 500,
            share_epoch: None,
            fetches: 0,
            records: 0,
        }
    }

    /// It takes one record of a block at a time.
    fn of_small_pieces(self) -> Self {
        Self {
            max_bytes: 1,
            ..self
        }
    }

    fn fetch_request(&self) -> FetchRequestData {
        let partition = |&(partition, offset): &(i32, i64)| {
            let wanted = FetchPartition::default().with_partition(partition);
            (wanted.with_fetch_offset(offset)).with_partition_max_bytes(self.max_bytes)
        };
        FetchRequestData {
            max_wait_ms: self.max_wait_ms,
            min_bytes: 1,
            max_bytes: 50 << 20,
            topics: vec![fetch_topic(
                "orders",
                self.positions.iter().map(partition).collect(),
            )],
            ..FetchRequestData::default()
        }
    }

    fn share_request(
        &self,
        number: usize,
        topic_id: KafkaUuid,
        epoch: i32,
    ) -> ShareFetchRequestData {
        let partition = share::FetchPartition::default().with_partition_index(self.positions[0].0);
        let topic = share::FetchTopic::default().with_topic_id(topic_id);
        ShareFetchRequestData {
            group_id: Some(format!("group-{number}").into()),
            member_id: Some(text("member")),
            share_session_epoch: epoch,
            max_wait_ms: self.max_wait_ms,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            max_records: 500,
            topics: vec![topic.with_partitions(vec![partition])],
            ..ShareFetchRequestData::default()
        }
    }

    fn on_response(&mut self, frame: &Bytes) {
        self.fetches += 1;
        if let Some(epoch) = &mut self.share_epoch {
            let (_, response) = decode_response::<ShareFetchRequestData>(1, frame).unwrap();
            assert_eq!(response.error_code, 0);
            let found = response.responses.iter().flat_map(|it| &it.partitions);
            let acquired = found.flat_map(|it| &it.acquired_records);
            self.records += acquired
                .map(|it| it.last_offset + 1 - it.first_offset)
                .sum::<i64>();
            *epoch += 1;
            return;
        }

        let (_, response) = decode_response::<FetchRequestData>(11, frame).unwrap();
        for found in response.responses.iter().flat_map(|it| &it.partitions) {
            assert_eq!(found.error_code, 0);
            let batches = batches(found);
            let Some(&(_, last)) = batches.last() else {
                continue;
            };
            self.records += batches.len() as i64;
            self.positions.retain(|it| it.0 != found.partition_index);
            // It starts over, so that it never reaches the local log.
            let next = (last + 1) % (BLOCKS * BLOCK_RECORDS);
            self.positions.push((found.partition_index, next));
        }
    }
}

/// A broker whose topic is in the store, and its readers.
struct Replay {
    host: Host,
    objects: BTreeMap<String, Bytes>,
    latency_ms: u64,
    /// The results of the store, by the time of their arrival and their id.
    in_flight: BTreeMap<(Instant, u64), StoreResult>,
    downloaded_blocks: i64,
    readers: Vec<Reader>,
    /// When each reader sends its next request.
    due: BTreeSet<(Instant, usize)>,
}

impl Replay {
    fn new(cache_level: u8, planted: PlantedSet) -> Self {
        let planted = Capacity::RemoteBlockBytes.shrunk(planted, 3);
        let planted = Capacity::RemoteBlockCache.shrunk(planted, cache_level);
        let mut replay = Self {
            host: Host::start_planted(Disk::default(), 1, SETTINGS, planted),
            objects: BTreeMap::new(),
            latency_ms: 0,
            in_flight: BTreeMap::new(),
            downloaded_blocks: 0,
            readers: Vec::new(),
            due: BTreeSet::new(),
        };
        replay.fill();
        replay.run_for(60_000);

        let partitions = replay.host.broker.replicas.partitions().iter();
        let starts = Vec::from_iter(partitions.map(|it| it.1.log().start()));
        assert_eq!(starts, [BLOCKS * BLOCK_RECORDS; PARTITIONS as usize]);
        (replay.latency_ms, replay.downloaded_blocks) = (LATENCY_MS, 0);
        replay
    }

    /// Writes four segments to each partition, and one more record that closes the last.
    fn fill(&mut self) {
        let mut request = produce_request("orders", -1, &[&"x".repeat(RECORD_BYTES)]);
        let data = &mut request.topic_data[0].partition_data;
        let batch_bytes = data[0].records.as_ref().unwrap().len() as i64;
        *data = Vec::from_iter((0..PARTITIONS).map(|at| data[0].clone().with_index(at)));

        let segment_bytes = (BLOCKS / 4 * BLOCK_RECORDS * batch_bytes).to_string();
        let own = [
            ("internal.segment.bytes", &*segment_bytes),
            ("retention.ms", "-1"),
        ];
        let mut topic = creatable_topic("orders", PARTITIONS, 1);
        for (name, value) in own.iter().chain(TIERED) {
            let config = CreatableTopicConfig::default().with_name(text(name));
            (topic.configs).push(config.with_value(Some(value.to_string().into())));
        }
        (self.host).round_trip(7, &create_topics_request(vec![topic], 1_000));
        for _ in 0..=BLOCKS * BLOCK_RECORDS {
            self.host.poll(9, &request);
        }
    }

    /// Returns the reader's number. It sends its first request at once.
    fn add(&mut self, reader: Reader) -> usize {
        let number = self.readers.len();
        let peer = ([127, 0, 0, 1], 5001).into();
        self.host.handle(Call::connected(connection(number), peer));
        self.readers.push(reader);
        self.due.insert((self.host.now.instant, number));
        number
    }

    /// Adds a reader as the only member of a share group, which starts at the reader's first position.
    fn add_member(&mut self, reader: Reader) {
        let group = format!("group-{}", self.readers.len());
        let (partition, offset) = reader.positions[0];
        let partition = alter::AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(partition)
            .with_start_offset(offset);
        let topic = alter::AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(text("orders"))
            .with_partitions(vec![partition]);
        let request = AlterShareGroupOffsetsRequestData::default()
            .with_group_id(group.clone().into())
            .with_topics(vec![topic]);

        let find = FindCoordinatorRequestData::default().with_key(group.into());
        self.host.poll(3, &find);
        assert_eq!(self.host.poll(0, &request).error_code, 0);
        self.add(Reader {
            share_epoch: Some(0),
            ..reader
        });
    }

    /// Returns how long a new reader that always comes back at once takes for as many blocks as a partition has.
    fn time_fast_reader(&mut self, reader: Reader) -> u128 {
        let (number, began) = (self.add(reader), self.host.now.instant);
        while self.readers[number].records < BLOCKS * BLOCK_RECORDS {
            assert!(
                self.host.now.instant < began.plus_millis(60_000),
                "it starves"
            );
            self.step();
        }
        self.readers[number].pause_ms = None;
        let millis = self.host.now.instant.since(began).as_millis();

        // The next fast reader should not compete with this one's read-ahead.
        self.run_for(500);
        millis
    }

    fn run_for(&mut self, millis: u64) {
        let end = self.host.now.instant.plus_millis(millis);
        while self.host.now.instant < end {
            self.step();
        }
    }

    /// Moves to the next event, and handles it.
    fn step(&mut self) {
        let now = self.host.now;
        let arrival = self.in_flight.keys().next().map(|it| it.0);
        let times = [
            arrival,
            self.due.first().map(|it| it.0),
            self.host.broker.deadline(),
        ];
        let next = times.into_iter().flatten().min().unwrap();
        let millis = next
            .max(now.instant)
            .since(now.instant)
            .as_nanos()
            .div_ceil(1_000_000) as u64;
        self.host.now.wall = Timestamp::from_millis(now.wall.as_millis() + millis as i64);
        self.host.wait(millis);

        let now = self.host.now.instant;
        if arrival.is_some_and(|at| at <= now) {
            let ((_, id), result) = self.in_flight.pop_first().unwrap();
            self.host.handle(Call::Store { id, result });
        } else if self.due.first().is_some_and(|it| it.0 <= now) {
            let (_, number) = self.due.pop_first().unwrap();
            self.send(number);
        }

        while let Some(request) = self.host.broker.replicas.poll_store_request() {
            let is_block =
                matches!(&request.op, StoreOp::Get { key, .. } if key.ends_with(".chunk"));
            self.downloaded_blocks += i64::from(is_block);
            let arrival = (now.plus_millis(self.latency_ms), request.id);
            (self.in_flight).insert(arrival, perform(&mut self.objects, request.op));
        }
        while let Some(frame) = self.host.sent.pop_front() {
            let number = frame.slice(4..).get_i32() as usize;
            self.readers[number].on_response(&frame.slice(4..));
            let pause_ms = self.readers[number].pause_ms;
            (self.due).extend(pause_ms.map(|it| (now.plus_millis(it), number)));
        }
    }

    /// The correlation id is the reader's number.
    fn send(&mut self, number: usize) {
        let (reader, id) = (&self.readers[number], number as i32);
        let frame = if let Some(epoch) = reader.share_epoch {
            let image = self.host.broker.cluster.as_ref().unwrap().image();
            let topic_id = image.topic("orders").unwrap().id().into();
            encode_request(
                1,
                id,
                "test",
                &reader.share_request(number, topic_id, epoch),
            )
        } else {
            encode_request(11, id, "test", &reader.fetch_request())
        };
        (self.host).handle(Call::request(connection(number), &frame.unwrap()));
    }

    fn delivered_blocks(&self) -> i64 {
        self.readers.iter().map(|it| it.records).sum::<i64>() / BLOCK_RECORDS
    }
}

const fn connection(number: usize) -> ConnectionId {
    ConnectionId(100 + number as u64)
}

/// Returns one of a crowd with every mix of partitions and sizes.
fn neighbour(number: u64, pause_ms: Option<u64>) -> Reader {
    let reader = Reader::new(number, [1, 1, PARTITIONS][number as usize % 3], pause_ms);
    if number % 5 < 2 {
        reader.of_small_pieces()
    } else {
        reader
    }
}

/// Times fast readers of one partition, of all, and of small pieces: alone, and then beside a crowd.
fn assert_fast_readers_are_not_held_up(add_crowd: impl Fn(&mut Replay)) -> Replay {
    let mut replay = Replay::new(CACHE_OF_16, PlantedSet::NONE);
    let one = Reader::new(0, 1, Some(1));
    let fast = [
        one.clone(),
        Reader::new(0, PARTITIONS, Some(1)),
        one.of_small_pieces(),
    ];
    let alone = fast.clone().map(|reader| replay.time_fast_reader(reader));
    let without_read_ahead = BLOCKS as u128 * u128::from(LATENCY_MS);
    assert!(
        alone.iter().all(|it| *it < without_read_ahead / 3),
        "{alone:?}"
    );

    add_crowd(&mut replay);
    let beside = fast.map(|reader| replay.time_fast_reader(reader));
    println!("{alone:?} ms alone, {beside:?} ms beside the crowd");
    assert!(
        alone
            .iter()
            .zip(beside)
            .all(|(alone, beside)| beside <= 2 * alone)
    );
    replay
}

#[test]
fn paused_readers_do_not_hold_up_a_fast_one() {
    assert_fast_readers_are_not_held_up(|replay| {
        (0..20).for_each(|number| replay.add_member(neighbour(number, None)));
        (20..200).for_each(|number| _ = replay.add(neighbour(number, None)));
    });
}

#[test]
fn slow_and_paused_readers_do_not_hold_up_a_fast_one_and_are_all_served() {
    let mut replay = assert_fast_readers_are_not_held_up(|replay| {
        let slow = |it: u64| {
            neighbour(
                it,
                Some([200, 200, 300, 500, 1_000, 3_000, 10_000][it as usize % 7]),
            )
        };
        (0..20).for_each(|number| replay.add_member(slow(number)));
        (20..200).for_each(|number| _ = replay.add(slow(number)));
        (200..400).for_each(|number| _ = replay.add(neighbour(number, None)));
        replay.run_for(2_000);
    });

    // These readers ask for more than the store can give.
    let end = replay.host.now.instant.plus_millis(60_000);
    while (replay.readers.iter()).any(|it| it.pause_ms.is_some() && it.records == 0) {
        assert!(replay.host.now.instant < end, "a slow reader starves");
        replay.run_for(100);
    }
    let fetches: i64 = replay.readers.iter().map(|it| it.fetches).sum();
    let (downloaded, delivered) = (replay.downloaded_blocks, replay.delivered_blocks());
    println!("{downloaded} blocks downloaded for {delivered}, in {fetches} fetches");
    assert!(downloaded <= fetches + delivered);
}

#[test]
fn readers_of_whole_blocks_waste_few_downloads() {
    for (readers, pause_ms) in [(20, 500), (20, 5_000), (48, 1), (48, 100)] {
        let mut replay = Replay::new(CACHE_OF_16, PlantedSet::NONE);
        for number in 0..readers {
            replay.add(Reader::new(
                number,
                1 + number as i32 % PARTITIONS,
                Some(pause_ms),
            ));
        }
        replay.run_for(3_000 + 6 * pause_ms);

        let (downloaded, delivered) = (replay.downloaded_blocks, replay.delivered_blocks());
        println!(
            "{readers} readers, {pause_ms} ms: {downloaded} blocks downloaded for {delivered}"
        );
        assert!(downloaded <= 2 * delivered);
    }
}

/// The store is slower than any fetch waits, and busy readers turn the cache over before the slow ones are back.
#[test]
fn readers_that_are_never_there_when_their_blocks_arrive_make_progress() {
    let mut replay = Replay::new(CACHE_OF_8, PlantedSet::NONE);
    replay.latency_ms = 600;
    let hasty = |number| Reader {
        max_wait_ms: 0,
        ..Reader::new(number, 1, Some(3_000))
    };
    (0..3).for_each(|number| replay.add_member(hasty(number)));
    (3..12).for_each(|number| _ = replay.add(hasty(number)));
    (12..32).for_each(|number| _ = replay.add(Reader::new(number, 1, Some(1))));

    replay.run_for(60_000);
    let records = Vec::from_iter(replay.readers.iter().map(|it| it.records));
    assert!(!records.contains(&0), "{records:?}");
}

#[test]
#[should_panic(expected = "the entry was just read")]
fn b241_read_ahead_evicts_the_block_that_is_being_read() {
    let mut replay = Replay::new(CACHE_OF_8, PlantedSet::only(Planted::B241));
    (0..4).for_each(|number| _ = replay.add(Reader::new(number, 1, Some(300))));
    replay.run_for(5_000);
}
