//! Background load: one acks=all producer per partition, which follows leader changes.
//!
//! A request without a response is not retried, so no record may appear twice.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

pub(crate) use seedlog_test_support::data::Rng;
use seedlog_test_support::data::now_ms;

use crate::{
    raw::{self, Batch, Connection},
    trio::{Addresses, PARTITIONS, TOPIC, metadata_at},
};

const IN_FLIGHT: usize = 5;

/// How long a producer waits for a response before checking for a new leader.
const TIMEOUT: Duration = Duration::from_millis(250);

/// The record ids of acknowledged batches, by partition and base offset.
pub(crate) type Acknowledged = BTreeMap<i32, BTreeMap<i64, Vec<u64>>>;

#[derive(Debug, Default)]
struct ProducerResults {
    partition: i32,
    batches: Vec<(i64, Vec<u64>)>,
    times: Vec<Instant>,
    rejected: BTreeMap<i16, u64>,
    lost: u64,
}

#[derive(Debug)]
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    acks: Vec<Arc<AtomicU64>>,
    producers: Vec<JoinHandle<ProducerResults>>,
    begun: Instant,
}

/// The combined results of all producers.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// How many batches were acknowledged.
    pub(crate) batches: usize,
    /// The longest time for which a partition acknowledged nothing.
    pub(crate) gap: Duration,
    /// The number of rejected batches, by error code.
    pub(crate) rejected: BTreeMap<i16, u64>,
    /// The number of batches without a response.
    pub(crate) lost: u64,
}

impl Load {
    /// Starts the producers. `round` makes record ids unique across rounds.
    pub(crate) fn begin(addresses: &Addresses, round: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut acks = Vec::new();
        let mut producers = Vec::new();
        for partition in 0..PARTITIONS {
            let count = Arc::new(AtomicU64::new(0));
            acks.push(Arc::clone(&count));
            let number = round << 8 | u64::try_from(partition).expect("the partition count fits");
            let mut producer = Producer {
                addresses: addresses.clone(),
                number,
                rng: Rng(number),
                next: 0,
                stop: Arc::clone(&stop),
                count,
                results: ProducerResults {
                    partition,
                    ..ProducerResults::default()
                },
            };
            producers.push(thread::spawn(move || {
                producer.run();
                producer.results
            }));
        }
        Self {
            stop,
            acks,
            producers,
            begun: Instant::now(),
        }
    }

    /// Waits until every partition has acknowledged `more` further batches.
    pub(crate) fn await_acks(&self, more: u64) {
        let counts = || self.acks.iter().map(|count| count.load(Ordering::Acquire));
        let wanted: Vec<u64> = counts().map(|count| count + more).collect();
        let deadline = Instant::now() + Duration::from_secs(120);
        while counts().zip(&wanted).any(|(count, wanted)| count < *wanted) {
            assert!(
                Instant::now() < deadline,
                "a partition acknowledged too little in two minutes: {:?} of {wanted:?}",
                counts().collect::<Vec<_>>()
            );
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Stops the producers and adds their batches to `acknowledged`.
    pub(crate) fn end(self, acknowledged: &mut Acknowledged) -> Outcome {
        self.stop.store(true, Ordering::Release);
        let ended = Instant::now();
        let mut outcome = Outcome::default();
        for producer in self.producers {
            let results = producer.join().expect("a producer does not fail");
            outcome.batches += results.batches.len();
            outcome.lost += results.lost;
            for (error, count) in results.rejected {
                *outcome.rejected.entry(error).or_default() += count;
            }
            let mut last = self.begun;
            for time in results.times.into_iter().chain([ended]) {
                outcome.gap = outcome.gap.max(time.saturating_duration_since(last));
                last = time;
            }
            let state = acknowledged.entry(results.partition).or_default();
            for (base_offset, ids) in results.batches {
                let twice = state.insert(base_offset, ids);
                assert_eq!(
                    twice, None,
                    "offset {base_offset} of partition {} was acknowledged twice",
                    results.partition
                );
            }
        }
        outcome
    }
}

struct Producer {
    addresses: Addresses,
    number: u64,
    rng: Rng,
    next: u64,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
    results: ProducerResults,
}

impl Producer {
    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    fn run(&mut self) {
        while !self.is_over() {
            let Some(leader) = self.find_leader(None) else {
                thread::sleep(Duration::from_millis(20));
                continue;
            };
            let mut pending = VecDeque::new();
            // However the connection ends, the outcome of pending requests stays unknown.
            let _ended = self.produce_to(leader, &mut pending);
            self.results.lost += u64::try_from(pending.len()).expect("the batch count fits");
        }
    }

    /// Looks up the leader at any node except `but`.
    fn find_leader(&mut self, but: Option<usize>) -> Option<usize> {
        let count = u64::try_from(self.addresses.len()).expect("the node count fits");
        let at = usize::try_from(self.rng.roll() % count).expect("the node count fits");
        if Some(at + 1) == but {
            return None;
        }
        let metadata = metadata_at(self.addresses[at]).ok()?;
        let state = metadata.partitions.get(&self.results.partition)?;
        usize::try_from(state.leader?).ok()
    }

    fn produce_to(
        &mut self,
        leader: usize,
        pending: &mut VecDeque<(i32, Vec<u64>)>,
    ) -> io::Result<()> {
        let mut connection = Connection::open(self.addresses[leader - 1])?;
        let mut over_since = None;
        loop {
            if self.is_over() {
                let since = *over_since.get_or_insert_with(Instant::now);
                if pending.is_empty() || since.elapsed() > Duration::from_secs(5) {
                    return Ok(());
                }
            } else {
                while pending.len() < IN_FLIGHT {
                    let (ids, batch) = self.make_batch();
                    let batches = [(self.results.partition, batch)];
                    let sent = connection.send_produce(TOPIC, -1, &batches)?;
                    pending.push_back((sent, ids));
                }
            }
            if !connection.wait(TIMEOUT)? {
                match self.find_leader(Some(leader)) {
                    Some(other) if other != leader => return Ok(()),
                    _ => continue,
                }
            }
            let (received, body) = connection.receive()?;
            let (sent, ids) = pending.pop_front().expect("requests are in flight");
            assert_eq!(received, sent, "responses are in request order");
            let [response] = raw::produced(&body)[..] else {
                panic!("the request had one partition");
            };
            if response.error == 0 {
                self.results.batches.push((response.base_offset, ids));
                self.results.times.push(Instant::now());
                self.count.fetch_add(1, Ordering::AcqRel);
                continue;
            }
            *self.results.rejected.entry(response.error).or_default() += 1;
            thread::sleep(Duration::from_millis(10));
            if !STAY.contains(&response.error) {
                return Ok(());
            }
        }
    }

    fn make_batch(&mut self) -> (Vec<u64>, Vec<u8>) {
        let records = 1 + self.rng.roll() % 8;
        let ids: Vec<u64> = (self.next..self.next + records)
            .map(|number| self.number << 32 | number)
            .collect();
        self.next += records;
        let values: Vec<Vec<u8>> = ids.iter().map(|id| value(*id)).collect();
        let batch = Batch::of(&values, now_ms());
        (ids, batch.bytes)
    }
}

/// Errors after which the leader is still the leader: NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND, REQUEST_TIMED_OUT.
const STAY: [i16; 3] = [19, 20, 7];

/// Returns a record's value: its id and up to half a kilobyte derived from it.
fn value(id: u64) -> Vec<u8> {
    let mut rng = Rng(id);
    let size = rng.roll() % 500;
    let mut value = id.to_be_bytes().to_vec();
    value.extend((0..size).map(|_| rng.roll().to_le_bytes()[0]));
    value
}

/// Returns a record's id after verifying its content.
pub(crate) fn checked_id(found: &[u8]) -> u64 {
    let id = u64::from_be_bytes(found[..8].try_into().expect("eight bytes"));
    assert!(found == value(id), "record {id:x} was changed");
    id
}
