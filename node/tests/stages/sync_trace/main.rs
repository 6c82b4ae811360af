//! Traces the broker's system calls to check that records are fsynced before they are acknowledged.
//!
//! Run it with `cargo test --test sync_trace`; it needs strace. With the flush policy `durable`, each acknowledged batch is
//! fsynced, in its segment or in the journal, between its write and the response, and so is the directory of any file created
//! since the last response. With `replicated`, responses do not wait for an fsync. The responses are parsed from the trace itself.

mod lone_client;
mod portable;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    thread,
};

use bytes::Buf as _;
use seedlog_test_support::{
    broker::Site,
    raw::{self, Batch, Connection},
    strace::{self, Call},
};

const CALLS: &str = "trace=openat,mkdir,mkdirat,rename,renameat,renameat2,write,writev,pwrite64,pwritev,pwritev2,\
                     fsync,fdatasync,sendto,sendmsg";

const PARTITIONS: i32 = 2;
const CONNECTIONS: usize = 3;
const REQUESTS: usize = 150;

fn main() {
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("sync-trace");
    let site = Site::new(&work, None, "");
    let trace = work.join("trace");
    let process = strace::start(&site, CALLS, &trace);
    let mut connection =
        Connection::open(site.address()).expect("a ready broker accepts connections");
    let small = ("segment.bytes", "1048576");
    let never = ("flush.messages", "9223372036854775807");
    for (topic, configs) in [("durable", [small].as_slice()), ("replicated", &[never])] {
        let created = connection
            .create_topic(topic, PARTITIONS, configs)
            .expect("a response");
        assert_eq!(created, 0, "creating {topic}");
    }
    // A broker with one connection fsyncs inline.
    drop(connection);
    let mut ports = HashMap::new();
    for topic in ["durable", "replicated"] {
        // First one request at a time, then a full group commit on one log, then several pipelined connections.
        ports.extend(load(site.address(), topic, 1, PARTITIONS, 20, 1));
        ports.extend(load(site.address(), topic, 1, 1, REQUESTS, 20));
        ports.extend(load(
            site.address(),
            topic,
            CONNECTIONS,
            PARTITIONS,
            REQUESTS,
            5,
        ));
    }
    assert!(process.stop().success(), "the broker ends in good order");
    let text = fs::read_to_string(&trace).expect("strace wrote its output");
    let calls = strace::read(&text);
    println!("{} system calls traced", calls.len());
    check_durable(&site, &calls, &acks(&calls, &ports, "durable"));
    check_replicated(&site, &calls, &acks(&calls, &ports, "replicated"));
    lone_client::every_durable_response_follows_an_fsync();
    lone_client::replicated_response_needs_no_fsync_and_no_other_thread();
    portable::portable_io_serves_a_log_without_linux_calls();
    println!("5 passed, 0 failed");
}

/// Produces on new connections, and returns their ports with the topic.
fn load(
    address: SocketAddr,
    topic: &'static str,
    connections: usize,
    partitions: i32,
    requests: usize,
    in_flight: usize,
) -> Vec<(u16, &'static str)> {
    let producers = (0..connections).map(|number| {
        thread::spawn(move || {
            let mut connection =
                Connection::open(address).expect("a ready broker accepts connections");
            let acks = if number % 2 == 0 { -1 } else { 1 };
            let mut waiting = 0;
            for request in 0..requests {
                let partition =
                    i32::try_from(request).expect("the request count fits") % partitions;
                let values = vec![vec![b'x'; 8000]; if connections == 1 { 1 } else { 2 }];
                let batches = [(partition, Batch::of(&values, 1_000_000_000_000).bytes)];
                connection
                    .send_produce(topic, acks, &batches)
                    .expect("the broker runs");
                waiting += 1;
                while waiting == in_flight || (waiting > 0 && request + 1 == requests) {
                    let (_, ack) = connection.receive().expect("the broker runs");
                    assert!(raw::produced(&ack).iter().all(|ack| ack.error == 0));
                    waiting -= 1;
                }
            }
            (connection.port(), topic)
        })
    });
    #[expect(
        clippy::needless_collect,
        reason = "all of them run before one is waited for"
    )]
    let producers: Vec<_> = producers.collect();
    producers
        .into_iter()
        .map(|producer| producer.join().expect("a producer does not fail"))
        .collect()
}

/// An acknowledgement, with the trace line at which the broker began to send it.
#[derive(Debug)]
struct Ack {
    partition: i32,
    base_offset: i64,
    line_number: usize,
}

/// Parses a topic's Produce responses from the bytes that the broker sent to the producers' ports.
fn acks(calls: &[Call], ports: &HashMap<u16, &str>, topic: &str) -> Vec<Ack> {
    let mut streams: BTreeMap<u16, Vec<(usize, Vec<u8>)>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.result() > 0) {
        let port = call
            .socket()
            .and_then(|socket| socket.rsplit(':').next()?.parse().ok());
        if let Some(port) = port.filter(|port| ports.get(port) == Some(&topic)) {
            streams
                .entry(port)
                .or_default()
                .push((call.start, call.bytes()));
        }
    }
    let mut out = Vec::new();
    for pieces in streams.into_values() {
        let line_numbers: Vec<usize> = pieces
            .iter()
            .flat_map(|(line_number, bytes)| vec![*line_number; bytes.len()])
            .collect();
        let bytes: Vec<u8> = pieces.into_iter().flat_map(|(_, bytes)| bytes).collect();
        let mut at = 0;
        while let Some(size) = bytes.get(at..at + 4) {
            let size = u32::from_be_bytes(size.try_into().expect("four bytes"));
            let end = at + 4 + usize::try_from(size).expect("a size");
            // Size and correlation id come first.
            for ack in raw::produced(&bytes[at + 8..end]) {
                let (partition, base_offset) = (ack.partition, ack.base_offset);
                out.push(Ack {
                    partition,
                    base_offset,
                    line_number: line_numbers[at],
                });
            }
            at = end;
        }
    }
    let wanted = 20 + REQUESTS + CONNECTIONS * REQUESTS;
    assert_eq!(
        out.len(),
        wanted,
        "the trace shows each response on {topic}"
    );
    out
}

/// Maps each batch of a partition to its file and the trace line at which its write completed.
fn appends(calls: &[Call], dir: &Path) -> BTreeMap<i64, (PathBuf, usize)> {
    let mut out = BTreeMap::new();
    for call in calls
        .iter()
        .filter(|call| call.name.contains("write") && call.result() > 0)
    {
        let log = call
            .file()
            .filter(|file| file.parent() == Some(dir) && is_log(file));
        if let Some(file) = log {
            for batch in Batch::split(&call.bytes()) {
                out.insert(batch.base_offset(), (file.clone(), call.end));
            }
        }
    }
    out
}

/// Maps each batch in the journal, by directory and base offset, to the end of its write and its record's sequence number.
fn journaled(calls: &[Call], journal: &Path) -> HashMap<(String, i64), (usize, u64)> {
    let mut batches = HashMap::new();
    let writes = calls
        .iter()
        .filter(|call| call.name.contains("write") && call.result() > 0);
    for call in writes.filter(|call| call.file().as_deref() == Some(journal)) {
        let bytes = call.bytes();
        if bytes.starts_with(b"SLJRNL") {
            continue;
        }
        let mut record = &bytes[4..];
        let size = record.get_u32() as usize;
        let copy = (call.end, (&bytes[16..]).get_u64());
        let mut entries = &bytes[24..size];
        while !entries.is_empty() {
            entries.advance(16);
            let len = entries.get_u16().into();
            let directory = String::from_utf8_lossy(&entries.copy_to_bytes(len)).into_owned();
            entries.advance(12);
            let len = entries.get_u32() as usize;
            for batch in Batch::split(&entries.copy_to_bytes(len)) {
                batches.insert((directory.clone(), batch.base_offset()), copy);
            }
        }
    }
    batches
}

/// Returns the start of each write of the journal's header, and the sequence number of the first record that it leaves live.
fn headers(calls: &[Call], journal: &Path) -> Vec<(usize, u64)> {
    let writes = calls.iter().filter(|call| call.name.contains("write"));
    writes
        .filter(|call| call.file().as_deref() == Some(journal))
        .map(|call| (call.start, call.bytes()))
        .filter(|(_, bytes)| bytes.starts_with(b"SLJRNL"))
        .map(|(start, bytes)| (start, (&bytes[16..]).get_u64()))
        .collect()
}

fn is_log(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "log")
}

/// Whether an fsync of `path` began and completed between two trace lines.
fn synced(syncs: &[(&Call, PathBuf)], path: &Path, after: usize, before: usize) -> bool {
    syncs
        .iter()
        .any(|(call, synced)| synced == path && call.start > after && call.end < before)
}

fn syncs(calls: &[Call]) -> Vec<(&Call, PathBuf)> {
    let calls = calls
        .iter()
        .filter(|call| ["fsync", "fdatasync"].contains(&call.name.as_str()) && call.result() == 0);
    calls
        .filter_map(|call| Some((call, call.file()?)))
        .collect()
}

fn check_durable(site: &Site, calls: &[Call], acks: &[Ack]) {
    let syncs = syncs(calls);
    let mut files = BTreeSet::new();
    let mut directories = 0;
    let journal = site.log_dir().join("journal");
    let (journaled, mut by_journal) = (journaled(calls, &journal), 0);
    let headers = headers(calls, &journal);
    for partition in 0..PARTITIONS {
        let dir = site.partition("durable", partition);
        let appends = appends(calls, &dir);
        for ack in acks.iter().filter(|ack| ack.partition == partition) {
            let what = format!("durable-{partition} at {}", ack.base_offset);
            let (file, written) = appends
                .get(&ack.base_offset)
                .unwrap_or_else(|| panic!("{what} was never written"));
            let copied = journaled.get(&(format!("durable-{partition}"), ack.base_offset));
            let is_journaled = copied
                .is_some_and(|(copied, _)| synced(&syncs, &journal, *copied, ack.line_number));
            by_journal += usize::from(is_journaled);
            if let Some((_, sequence)) = copied {
                let retired = headers.iter().find(|(_, first)| first > sequence);
                assert!(
                    retired.is_some_and(|(at, _)| synced(&syncs, file, *written, *at)),
                    "{what} left the journal before its segment was synced"
                );
            }
            assert!(
                is_journaled || synced(&syncs, file, *written, ack.line_number),
                "{what} was acknowledged at line {} of the trace, and {} not synced since it was written at line {written}",
                ack.line_number + 1,
                file.display()
            );
            files.insert(file.clone());
        }
        // The first response that depends on a new file or directory must follow the fsync of its parent.
        for (path, made) in made(calls)
            .into_iter()
            .filter(|(path, _)| *path == dir || files.contains(path))
        {
            let rests = |ack: &&Ack| {
                ack.partition == partition && (path == dir || appends[&ack.base_offset].0 == path)
            };
            let parent = path.parent().expect("a parent directory");
            if let Some(first) = acks.iter().filter(rests).map(|ack| ack.line_number).min() {
                assert!(
                    synced(&syncs, parent, made, first),
                    "{} was not synced in {}",
                    path.display(),
                    parent.display()
                );
                directories += 1;
            }
        }
    }
    assert!(
        files.len() >= 4,
        "each partition rolled at least once: {files:?}"
    );
    assert!(
        (1..acks.len()).contains(&by_journal),
        "both paths were taken"
    );
    println!(
        "durable: {} responses after an fsync, {by_journal} of the journal; {directories} new names synced first",
        acks.len()
    );
}

/// Returns the created files and directories, each with the trace line at which the call completed.
fn made(calls: &[Call]) -> Vec<(PathBuf, usize)> {
    let made = calls
        .iter()
        .filter(|call| call.result() >= 0)
        .filter_map(|call| {
            let path = match call.name.as_str() {
                "openat" if call.has("O_CREAT") => call.opened(),
                "mkdir" | "mkdirat" => call.first_path(),
                _ => None,
            };
            Some((path?, call.end))
        });
    made.collect()
}

fn check_replicated(site: &Site, calls: &[Call], acks: &[Ack]) {
    let syncs = syncs(calls);
    let mut without = 0;
    for partition in 0..PARTITIONS {
        let appends = appends(calls, &site.partition("replicated", partition));
        for ack in acks.iter().filter(|ack| ack.partition == partition) {
            let (file, written) = &appends[&ack.base_offset];
            assert!(
                *written < ack.line_number,
                "acknowledged before it was written"
            );
            without += usize::from(!synced(&syncs, file, *written, ack.line_number));
        }
    }
    println!(
        "replicated: {without} of {} answers left without a sync of their log file",
        acks.len()
    );
    assert_eq!(without, acks.len(), "no response waits for an fsync");
}
