//! An application that writes with `acks=all` and the default retries of the Rust client, while a test disturbs the cluster.

use std::{
    sync::mpsc::{self, TryRecvError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use seedlog::client::{Client, ClientSecurity, Record, connect_with};

const PAUSE: Duration = Duration::from_millis(50);
pub(crate) const RECORD_BYTES: usize = 2_000;

#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) bootstrap: String,
    pub(crate) security: ClientSecurity,
    pub(crate) topic: &'static str,
    pub(crate) partitions: i32,
}

impl Target {
    fn with_client<T>(&self, work: impl AsyncFnOnce(Client) -> T) -> T {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime
            .block_on(async { work(connect_with(&self.bootstrap, &self.security).unwrap()).await })
    }

    /// Asserts that each partition holds exactly the acknowledged records, in order.
    pub(crate) fn assert_holds(&self, written: &Written) {
        let read = self.with_client(async |client| client.read_to_end(self.topic).await.unwrap());
        for partition in 0..self.partitions {
            let records = read.iter().filter(|record| record.partition == partition);
            let mut count = 0;
            for record in records {
                assert!(
                    record.text() == value(count),
                    "record {count} of partition {partition} is {}",
                    record.text().trim()
                );
                count += 1;
            }
            assert_eq!(
                count, written.rounds,
                "the records of partition {partition}"
            );
        }
    }
}

/// Writes one record to each partition per round. It stops when it is dropped.
pub(crate) struct Writer {
    running: mpsc::Sender<()>,
    thread: JoinHandle<Written>,
}

#[derive(Debug, Default)]
pub(crate) struct Written {
    pub(crate) rounds: usize,
    pub(crate) slowest: Duration,
}

impl Writer {
    pub(crate) fn start(target: &Target) -> Self {
        let (running, stopped) = mpsc::channel();
        let target = target.clone();
        let thread = thread::spawn(move || {
            target.with_client(async |client| {
                let producer = client.with("acks", "all").producer().unwrap();
                let mut written = Written::default();
                while stopped.try_recv() == Err(TryRecvError::Empty) {
                    let record =
                        |index| Record::new(target.topic, value(written.rounds)).partition(index);
                    let sent_at = Instant::now();
                    let sent = producer.send_all((0..target.partitions).map(record)).await;
                    sent.expect("no write fails");
                    written.slowest = written.slowest.max(sent_at.elapsed());
                    written.rounds += 1;
                    client.sleep(PAUSE).await;
                }
                written
            })
        });
        Self { running, thread }
    }

    pub(crate) fn finish(self) -> Written {
        drop(self.running);
        let written = self.thread.join().expect("no write fails");
        assert!(written.rounds > 0, "nothing was written");
        written
    }
}

fn value(round: usize) -> String {
    format!("{round:RECORD_BYTES$}")
}
