//! TLS produce and fetch with `num.network.threads` of 1 and 2, and the share of CPU time off the event loop.

use std::{
    env, fs,
    io::{Read, Write},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::encode_request;
use seedlog_test_support::{
    broker::{FlushPolicy, Site, free_ports},
    paths,
    raw::{Connection, Input},
    security::{Certificates, TlsStream},
};

use crate::{
    Plan,
    batch::{Request, TOPIC, batch_bytes},
    client::{self, FETCH_VERSION},
    rounds,
};

const ROUND: Duration = Duration::from_secs(3);
const CONNECTIONS: i32 = 4;
const IN_FLIGHT: usize = 5;
const FETCH_BYTES: usize = 1 << 20;
const SIDES: [&str; 4] = [
    "Seedlog, 1 thread",
    "Seedlog, 2 threads",
    "Baseline, 1 thread",
    "Baseline, 2 threads",
];
const COLUMNS: [&str; 6] = [
    "Produce MB/s",
    "CPU s/GB",
    "Off the loop, %",
    "Fetch MB/s",
    "CPU s/GB",
    "Off the loop, %",
];

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let dir = scratch.join(format!("tls-{}", std::process::id()));
    let mut binaries = vec![paths::binary()];
    if let Some(baseline) = env::var_os("SEEDLOG_BENCH_BASELINE") {
        binaries.push(baseline.into());
    }
    let sides = &SIDES[..2 * binaries.len()];
    for &bytes in &plan.tls_request_bytes {
        let title = format!("TLS, requests of {} KiB", bytes >> 10);
        let samples = rounds::compare(&title, plan.rounds, sides, &COLUMNS, |side| {
            measure(&dir, &binaries[side / 2], side % 2 + 1, bytes)
        });
        for (name, [one, two]) in ["Seedlog", "Baseline"]
            .iter()
            .zip(samples.as_chunks::<2>().0)
        {
            let ratio = |at: usize| {
                rounds::summary(one.iter().zip(two).map(|(one, two)| two[at] / one[at]))
            };
            println!(
                "| {name}, two to one | {} | | | {} | | |",
                ratio(0),
                ratio(3)
            );
        }
    }
}

fn measure(dir: &Path, binary: &Path, threads: usize, request_bytes: usize) -> Vec<f64> {
    let certificates = Certificates::generate();
    let [plain, tls] = free_ports();
    let settings = format!(
        "listeners=PLAINTEXT://{plain},SSL://{tls}\nnum.network.threads={threads}\n{}{}",
        certificates.key_store("node"),
        FlushPolicy::Replicated.setting()
    );
    let mut site = Site::with(dir, plain, &settings);
    site.install(binary);
    let broker = site.start();
    let mut admin = Connection::to(plain);
    assert_eq!(admin.create_topic(TOPIC, CONNECTIONS, &[]).unwrap(), 0);
    admin.await_topic(TOPIC);
    let mut clients: Vec<TlsClient> = (0..CONNECTIONS)
        .map(|partition| TlsClient {
            stream: certificates.connect(tls).unwrap(),
            partition,
            request: Request::new(request_bytes, partition as usize, 1),
            buffer: vec![0; 2 * FETCH_BYTES.max(request_bytes)],
        })
        .collect();
    let mut sample = load(broker.pid(), &mut clients, TlsClient::produce);
    // Writeback would compete with the fetches.
    rustix::fs::sync();
    sample.extend(load(broker.pid(), &mut clients, TlsClient::fetch));
    broker.kill();
    fs::remove_dir_all(dir).unwrap();
    rustix::fs::sync();
    sample
}

/// Runs `work`, which returns a byte count, on a thread per client. Returns three of the columns.
fn load(pid: u32, clients: &mut [TlsClient], work: fn(&mut TlsClient) -> usize) -> Vec<f64> {
    // The main thread runs the event loop.
    let usage = || {
        [
            format!("/proc/{pid}/stat"),
            format!("/proc/{pid}/task/{pid}/stat"),
        ]
        .map(|file| cpu_seconds(&file))
    };
    let mut counts = vec![0; clients.len()];
    let (before, begin) = (usage(), Instant::now());
    thread::scope(|scope| {
        for (client, count) in clients.iter_mut().zip(&mut counts) {
            scope.spawn(move || *count = work(client));
        }
    });
    let (after, seconds) = (usage(), begin.elapsed().as_secs_f64());
    let (total, on_loop) = (after[0] - before[0], after[1] - before[1]);
    let bytes = counts.iter().sum::<usize>() as f64;
    vec![
        bytes / 1e6 / seconds,
        total * 1e9 / bytes,
        100.0 * (1.0 - on_loop / total),
    ]
}

/// User and system time. Unlike `schedstat`, a process's `stat` includes threads that have exited.
fn cpu_seconds(file: &str) -> f64 {
    const TICKS_PER_SECOND: f64 = 100.0;
    let text = fs::read_to_string(file).unwrap();
    let fields = text.split(' ').skip(13).take(2);
    fields
        .map(|ticks| ticks.parse::<f64>().unwrap())
        .sum::<f64>()
        / TICKS_PER_SECOND
}

struct TlsClient {
    stream: TlsStream,
    partition: i32,
    request: Request,
    buffer: Vec<u8>,
}

impl TlsClient {
    fn produce(&mut self) -> usize {
        const ERROR_AT: usize = 18 + TOPIC.len();
        let begin = Instant::now();
        let (mut sent, mut completed) = (0_usize, 0_usize);
        loop {
            while sent - completed < IN_FLIGHT && begin.elapsed() < ROUND {
                self.stream.write_all(&self.request.bytes).unwrap();
                sent += 1;
            }
            if completed == sent {
                return sent * self.request.bytes.len();
            }
            assert_eq!(self.receive()[ERROR_AT..ERROR_AT + 2], [0, 0]);
            completed += 1;
        }
    }

    /// Reads the partition repeatedly, with one request in flight, as a consumer does.
    fn fetch(&mut self) -> usize {
        const ERROR_AT: usize = 28 + TOPIC.len();
        let mut request = client::fetch(0, FETCH_BYTES);
        request.topics[0].partitions[0].partition = self.partition;
        let mut request = encode_request(FETCH_VERSION, 1, "bench", &request)
            .unwrap()
            .to_vec();
        // The log start offset, the size limit, the forgotten topics and the rack follow the fetch offset.
        let offset_at = request.len() - 26;
        let batch = &self.request.bytes[self.request.batch_at..];
        let (batch_size, records) = (batch_bytes(batch), i64::from(Input::of(&batch[57..]).i32()));
        let (begin, mut offset, mut bytes) = (Instant::now(), 0_i64, 0);
        while begin.elapsed() < ROUND {
            request[offset_at..offset_at + 8].copy_from_slice(&offset.to_be_bytes());
            self.stream.write_all(&request).unwrap();
            let mut response = Input::of(&self.receive()[ERROR_AT..]);
            assert_eq!(response.i16(), 0, "a fetch was rejected");
            let (end, _other_fields) = (response.i64(), response.take(24));
            let size = usize::try_from(response.i32()).unwrap();
            assert_eq!(response.i64(), offset);
            offset = (offset + (size / batch_size) as i64 * records) % end;
            bytes += size;
        }
        bytes
    }

    fn receive(&mut self) -> &[u8] {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).unwrap();
        let frame = &mut self.buffer[..u32::from_be_bytes(length) as usize];
        self.stream.read_exact(frame).unwrap();
        frame
    }
}
