//! Sends one prebuilt batch again and again, with `acks=all` and without idempotence.

use std::time::{Duration, Instant};

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};

use super::{Topic, in_parallel};
use crate::raw::{Connection, Output, count, framed, produced};

/// The defaults of the Java producer.
const IN_FLIGHT: usize = 5;
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// How much to write.
#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// In all. Each connection rounds its share up to whole requests.
    Bytes(usize),
    Time(Duration),
}

impl Topic<'_> {
    /// Writes over `connections` connections to each leader, and returns the bytes of the acknowledged batches.
    pub fn produce(&self, connections: usize, batch: &[u8], amount: Amount) -> u64 {
        let mut producers = Vec::new();
        for leader in &self.leaders {
            for number in 0..connections {
                // Their starts are spread, so that the partitions grow evenly even if each gets only a few batches.
                let mut partitions = leader.partitions.clone();
                partitions.rotate_left(number * leader.partitions.len() / connections);
                let connection = self.connect(leader.address);
                producers.push(Producer::new(connection, self.name, partitions, batch));
            }
        }

        let slots: usize = producers.iter().map(|it| it.partitions.len()).sum();
        let begin = Instant::now();
        in_parallel(&mut producers, |producer| {
            let own = producer.partitions.len();
            let batches = producer.run(|batches| match amount {
                Amount::Bytes(bytes) => batches * batch.len() < bytes * own / slots,
                Amount::Time(time) => begin.elapsed() < time,
            });
            (batches * batch.len()) as u64
        })
    }
}

struct Producer {
    connection: Connection,
    partitions: Vec<i32>,
    request: Vec<u8>,
    /// Where the request has the partition index of each batch. No other bytes change between requests.
    index_positions: Vec<usize>,
}

impl Producer {
    fn new(connection: Connection, topic: &str, partitions: Vec<i32>, batch: &[u8]) -> Self {
        let batches = (REQUEST_BYTES_MAX / batch.len()).clamp(1, partitions.len());
        let mut frame = Output::default();
        frame.i16(0).i16(7).i32(0).text("load");
        frame.i16(-1).i16(-1).i32(30_000);
        frame.i32(1).text(topic).i32(count(batches));

        let mut index_positions = Vec::new();
        for _ in 0..batches {
            index_positions.push(size_of::<i32>() + frame.bytes.len());
            frame.i32(0).i32(count(batch.len())).bytes.extend(batch);
        }
        Self {
            connection,
            partitions,
            request: framed(&frame.bytes),
            index_positions,
        }
    }

    /// Writes to the partitions in turn while `goes_on` accepts the number of batches so far, and returns that number.
    fn run(&mut self, goes_on: impl Fn(usize) -> bool) -> usize {
        let (mut batches, mut in_flight) = (0, 0);
        loop {
            while in_flight < IN_FLIGHT && goes_on(batches) {
                for &at in &self.index_positions {
                    let partition = self.partitions[batches % self.partitions.len()];
                    self.request[at..at + 4].copy_from_slice(&partition.to_be_bytes());
                    batches += 1;
                }
                let sent = self.connection.send_bytes(&self.request);
                sent.expect("the broker reads the request");
                in_flight += 1;
            }
            if in_flight == 0 {
                return batches;
            }

            let (_, response) = self.connection.receive().expect("a Produce response");
            let rejected = produced(&response).into_iter().find(|it| it.error != 0);
            assert_eq!(rejected, None, "a batch was rejected");
            in_flight -= 1;
        }
    }
}

/// Makes a batch whose request is about `request_bytes` long, in records of one kibibyte.
pub fn batch(request_bytes: usize, timestamp: i64) -> Vec<u8> {
    let records = (request_bytes / 1024).max(1);
    // A record has about ten bytes around its value, a batch and a request about 150.
    let value_bytes = (request_bytes - 150) / records - 10;
    let value: Vec<u8> = (0..=250).cycle().take(value_bytes).collect();

    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..records {
        let record = NewRecord {
            timestamp,
            key: None,
            value: Some(&value),
            headers: &[],
        };
        builder.append(&record).expect("the record fits");
    }
    builder.build().expect("it has records").into()
}
