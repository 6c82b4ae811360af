//! Repeatedly kills a broker under load, on one log directory. No acknowledged record may be lost or changed.
//!
//! Run it with `cargo test --test kill_nine`; after `--` a number of rounds (default 50) and a seed. The topics use the default
//! flush policy, `durable`. After some kills the test adds a torn write or removes the indexes. A kill preserves the page cache,
//! so power loss is left to the simulator and to `forced_shutdown`. With `SEEDLOG_OLD_BIN`, that binary runs the first half of the rounds.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    fs::{self, File},
    io::{self, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use seedlog_test_support::{
    broker::Site,
    data::{Rng, now_ms},
    paths,
    raw::{self, Batch, Connection},
};

/// The record ids of acknowledged batches, by topic, partition and base offset.
type Acknowledged = BTreeMap<(String, i32), BTreeMap<i64, Vec<u64>>>;

/// One acknowledged batch: its topic and partition, its base offset, and the ids of its records.
type Ack = ((String, i32), i64, Vec<u64>);

const TOPIC: &str = "load";
const PARTITIONS: i32 = 3;
const PRODUCERS: u64 = 4;
const IN_FLIGHT: usize = 5;

/// The number of acknowledged batches, over all rounds.
static ACKED_BATCHES: AtomicU64 = AtomicU64::new(0);

fn main() {
    let (rounds, seed) = arguments();
    println!("{rounds} rounds with seed {seed}");
    let mut site = Site::new(
        &Path::new(env!("CARGO_TARGET_TMPDIR")).join("kill-nine"),
        None,
        "",
    );
    let mut rng = Rng(seed);
    let mut acknowledged = Acknowledged::new();
    let mut fastest = Duration::MAX;
    for round in 0..rounds {
        site.install(&binary_of(round, rounds));
        let started = Instant::now();
        let process = site.start();
        let start = started.elapsed();
        fastest = fastest.min(start);
        let mut connection =
            Connection::open(site.address()).expect("a ready broker accepts connections");
        if round == 0 {
            // Small segments, so that some kills interrupt a roll.
            let error = connection
                .create_topic(TOPIC, PARTITIONS, &[("segment.bytes", "1048576")])
                .expect("a response");
            assert_eq!(error, 0, "creating the topic");
        }
        let held = verify(&mut connection, &acknowledged);
        let before = ACKED_BATCHES.load(Ordering::Relaxed);
        let load = begin_load(&site, round, &mut rng);
        let fresh = create_and_fill(&mut connection, round).expect("the broker runs");
        let life = Duration::from_millis(20 + rng.roll() % 380);
        await_ack(before);
        thread::sleep(life);
        let gently = round % 8 == 7;
        if gently {
            let status = process.stop();
            assert!(status.success(), "SIGTERM ended the broker with {status}");
        } else {
            process.kill();
            inject_crash_effects(&site, round, &mut rng);
        }
        let responses = load
            .into_iter()
            .flat_map(|producer| producer.join().expect("a producer does not fail"));
        let gained = note(&mut acknowledged, responses.chain([fresh]));
        println!(
            "round {round:2}: {held} records checked, ready after {} ms, {} after {} ms, {gained} acknowledged",
            start.as_millis(),
            if gently { "SIGTERM" } else { "kill -9" },
            life.as_millis()
        );
        assert!(gained > 1, "a round without load shows nothing");
    }
    let process = site.start();
    let mut connection =
        Connection::open(site.address()).expect("a ready broker accepts connections");
    let held = verify(&mut connection, &acknowledged);
    drop(process);
    let acked: usize = acknowledged
        .values()
        .flat_map(BTreeMap::values)
        .map(Vec::len)
        .sum();
    println!(
        "{acked} acknowledged records are all there, of {held}; fastest start {} ms",
        fastest.as_millis()
    );
    println!("{rounds} passed, 0 failed");
}

fn binary_of(round: u64, rounds: u64) -> PathBuf {
    let old = std::env::var_os("SEEDLOG_OLD_BIN").filter(|_| round < rounds / 2);
    old.map_or_else(paths::binary, PathBuf::from)
}

/// Waits for an acknowledgement, so that every round has one even on a slow machine.
fn await_ack(before: u64) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while ACKED_BATCHES.load(Ordering::Relaxed) == before {
        assert!(
            Instant::now() < deadline,
            "no batch was acknowledged for a minute"
        );
        thread::sleep(Duration::from_millis(1));
    }
}

/// Returns how many rounds to run, and the seed.
fn arguments() -> (u64, u64) {
    let mut arguments = std::env::args().skip(1);
    let rounds: u64 = arguments
        .next()
        .map_or(50, |rounds| rounds.parse().expect("a number of rounds"));
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("the clock is past 1970");
    let seed = arguments
        .next()
        .map_or(now.as_secs(), |seed| seed.parse().expect("a seed"));
    (rounds, seed)
}

/// Starts the producers, which end when the broker does.
fn begin_load(site: &Site, round: u64, rng: &mut Rng) -> Vec<JoinHandle<Vec<Ack>>> {
    let begin = |producer| {
        let (address, rng) = (site.address(), Rng(rng.roll()));
        thread::spawn(move || produce(address, round << 8 | producer, rng))
    };
    (0..PRODUCERS).map(begin).collect()
}

/// Adds a round's batches to `acknowledged`; returns their number of records.
fn note(acknowledged: &mut Acknowledged, responses: impl Iterator<Item = Ack>) -> usize {
    let mut gained = 0;
    for (key, base_offset, ids) in responses {
        gained += ids.len();
        let twice = acknowledged
            .entry(key)
            .or_default()
            .insert(base_offset, ids);
        assert_eq!(twice, None, "offset {base_offset} was acknowledged twice");
    }
    gained
}

/// In some rounds, simulates the effects of a crash: a torn write or missing indexes.
fn inject_crash_effects(site: &Site, round: u64, rng: &mut Rng) {
    for partition in 0..PARTITIONS {
        let dir = site.partition(TOPIC, partition);
        let files = || {
            fs::read_dir(&dir)
                .expect("the partition has a directory")
                .map(|entry| entry.expect("an entry").path())
        };
        let with = |extension: &str| {
            files()
                .filter(|file| file.extension().is_some_and(|ours| ours == extension))
                .collect()
        };
        if round % 3 == 1 {
            let logs: Vec<PathBuf> = with("log");
            let last = logs.into_iter().max().expect("a log has an active segment");
            let torn = batch(&[id(round << 8 | 0xfe, 0)]);
            let kept = 1 + usize::try_from(rng.roll()).expect("64 bits") % (torn.len() - 1);
            let mut last = File::options()
                .append(true)
                .open(last)
                .expect("the segment can be opened");
            last.write_all(&torn[..kept])
                .expect("the segment can be written");
        }
        if round % 4 == 2 {
            let indexes: [Vec<PathBuf>; 2] = ["index", "timeindex"].map(with);
            indexes
                .concat()
                .iter()
                .for_each(|index| fs::remove_file(index).expect("an index can be removed"));
        }
    }
}

/// Creates and fills a topic for this round: a new topic must survive the kill too.
fn create_and_fill(connection: &mut Connection, round: u64) -> io::Result<Ack> {
    let topic = format!("made.{round}");
    assert_eq!(
        connection.create_topic(&topic, 1, &[])?,
        0,
        "creating {topic}"
    );
    let ids = vec![id(round << 8 | 0xff, 0)];
    let response = connection.produce(&topic, -1, &[(0, batch(&ids))])?[0];
    assert_eq!(
        (response.error, response.base_offset),
        (0, 0),
        "the first record of {topic}"
    );
    Ok(((topic, 0), 0, ids))
}

/// Keeps requests in flight until the broker dies; returns the acknowledged batches.
fn produce(address: SocketAddr, producer: u64, mut rng: Rng) -> Vec<Ack> {
    let mut acknowledged = Vec::new();
    let mut pending: VecDeque<(i32, BTreeMap<i32, Vec<u64>>)> = VecDeque::new();
    let mut sequence = 0;
    let acks = if producer.is_multiple_of(2) { 1 } else { -1 };
    let Ok(mut connection) = Connection::open(address) else {
        return acknowledged;
    };
    loop {
        while pending.len() < IN_FLIGHT {
            let mut ids: BTreeMap<i32, Vec<u64>> = BTreeMap::new();
            for _ in 0..=rng.roll() % 2 {
                let partition = i32::try_from(rng.roll() % 3).expect("below three");
                let records = 1 + rng.roll() % 8;
                ids.insert(
                    partition,
                    (sequence..sequence + records)
                        .map(|number| id(producer, number))
                        .collect(),
                );
                sequence += records;
            }
            let batches: Vec<(i32, Vec<u8>)> = ids
                .iter()
                .map(|(partition, ids)| (*partition, batch(ids)))
                .collect();
            let Ok(sent) = connection.send_produce(TOPIC, acks, &batches) else {
                return acknowledged;
            };
            pending.push_back((sent, ids));
        }
        let Ok((received, body)) = connection.receive() else {
            return acknowledged;
        };
        let (sent, mut ids) = pending.pop_front().expect("requests are in flight");
        assert_eq!(received, sent, "responses are in request order");
        for response in raw::produced(&body) {
            // A stopping broker may reject a batch, which then has no guarantee.
            let ids = ids
                .remove(&response.partition)
                .expect("a response for each partition");
            if response.error == 0 {
                ACKED_BATCHES.fetch_add(1, Ordering::Relaxed);
                acknowledged.push((
                    (TOPIC.to_owned(), response.partition),
                    response.base_offset,
                    ids,
                ));
            }
        }
    }
}

/// Checks for contiguous offsets, each acknowledged batch unchanged at its offset, and no duplicate or phantom records.
fn verify(connection: &mut Connection, acknowledged: &Acknowledged) -> usize {
    let topics: HashSet<String> = connection
        .topics()
        .expect("a response")
        .into_iter()
        .collect();
    let mut partitions: Vec<(String, i32)> = (0..PARTITIONS)
        .map(|partition| (TOPIC.to_owned(), partition))
        .collect();
    partitions.extend(
        acknowledged
            .keys()
            .filter(|(topic, _)| topic != TOPIC)
            .cloned(),
    );
    let mut seen = HashSet::new();
    for (topic, partition) in partitions {
        assert!(topics.contains(&topic), "{topic} is gone");
        let mut acked = acknowledged
            .get(&(topic.clone(), partition))
            .cloned()
            .unwrap_or_default();
        let mut next = 0;
        for batch in connection
            .read_after_start(&topic, partition, 0)
            .expect("the partition is readable")
        {
            assert_eq!(
                batch.base_offset(),
                next,
                "{topic}-{partition} has a gap or an overlap"
            );
            let ids: Vec<u64> = batch
                .values()
                .iter()
                .map(|value| checked_id(value))
                .collect();
            assert_eq!(
                batch.next_offset(),
                next + i64::try_from(ids.len()).expect("the record count fits")
            );
            if let Some(acked) = acked.remove(&next) {
                assert_eq!(
                    ids, acked,
                    "{topic}-{partition} holds something else at {next}"
                );
            }
            for id in ids {
                assert!(
                    seen.insert(id),
                    "{topic}-{partition} holds record {id:x} twice"
                );
            }
            next = batch.next_offset();
        }
        assert!(
            acked.is_empty(),
            "{topic}-{partition} ends at {next}, and lacks acknowledged {acked:x?}"
        );
        let (error, _, end) = connection
            .offset_at(&topic, partition, -1)
            .expect("a response");
        assert_eq!((error, end), (0, next), "the end of {topic}-{partition}");
    }
    seen.len()
}

/// Returns a unique record id.
fn id(producer: u64, number: u64) -> u64 {
    producer << 32 | number
}

fn batch(ids: &[u64]) -> Vec<u8> {
    let values: Vec<Vec<u8>> = ids.iter().map(|id| value(*id)).collect();
    Batch::of(&values, now_ms()).bytes
}

/// Returns a record's value: its id and up to a kilobyte derived from it.
fn value(id: u64) -> Vec<u8> {
    let mut rng = Rng(id);
    let size = rng.roll() % 1000;
    let mut value = id.to_be_bytes().to_vec();
    value.extend((0..size).map(|_| rng.roll().to_le_bytes()[0]));
    value
}

/// Returns a record's id after verifying its content.
fn checked_id(found: &[u8]) -> u64 {
    let id = u64::from_be_bytes(found[..8].try_into().expect("eight bytes"));
    assert!(found == value(id), "record {id:x} was changed");
    id
}
