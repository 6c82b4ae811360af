//! The exact system calls between a write and its response, for one client with one request in flight.

use std::{fs, thread, time::Duration};

use seedlog_test_support::{
    broker::{FlushPolicy, Site},
    paths::temp_dir,
    raw::Connection,
    strace,
};

const FILTER: &str =
    "trace=pwritev,pwrite64,pwritev2,fdatasync,fsync,sendmsg,sendto,write,writev,futex";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    /// A write to the topic's log.
    Write,
    /// An fsync of the topic's log.
    Flush,
    /// A write of the record to the journal.
    JournalWrite,
    /// The same with `O_DIRECT`, the only use of `pwrite64`.
    DirectJournalWrite,
    JournalFlush,
    /// A write to a socket.
    Response,
    /// A thread woke another, or waited to be woken.
    HandOff,
}

/// Only the writes of the record with this number count.
fn classify(call: &strace::Call, number: usize) -> Option<Call> {
    let is_log = call
        .file()
        .is_some_and(|file| file.ends_with("traced-0/00000000000000000000.log"));
    let is_journal = call.file().is_some_and(|file| file.ends_with("journal"));
    let has_record = || String::from_utf8_lossy(&call.bytes()).contains(&value(number));
    match call.name.as_str() {
        "pwrite64" if is_journal && has_record() && call.result() > 0 => {
            Some(Call::DirectJournalWrite)
        }
        "pwritev" | "pwritev2" if is_journal && has_record() => Some(Call::JournalWrite),
        "fdatasync" | "fsync" if is_journal => Some(Call::JournalFlush),
        "pwritev" | "pwrite64" | "pwritev2" if is_log && has_record() => Some(Call::Write),
        "fdatasync" | "fsync" if is_log => Some(Call::Flush),
        "sendmsg" | "sendto" | "write" | "writev" if call.socket().is_some() => {
            Some(Call::Response)
        }
        "futex" => Some(Call::HandOff),
        "write" if call.is_on_eventfd() => Some(Call::HandOff),
        _ => None,
    }
}

/// Produces records one at a time and returns the calls after the warm-up, in order of completion.
fn produce_traced(policy: FlushPolicy, records: usize) -> Vec<Call> {
    let dir = temp_dir();
    // A node that has I/O threads must not use them for this client.
    let settings = format!("{}num.network.threads=3", policy.setting());
    let site = Site::standalone(dir.path(), &settings);
    let output = dir.path().join("trace");
    let broker = strace::start(&site, FILTER, &output);
    let mut client = Connection::to(broker.address());
    client.await_topic("traced");
    for number in 0..WARM_UP + records {
        (client.append("traced", value(number).as_bytes())).expect("a response");
        // Separates the work that follows a response from the next request.
        thread::sleep(Duration::from_millis(20));
    }
    assert!(broker.stop().success());
    let mut trace = strace::read(&fs::read_to_string(&output).expect("strace wrote its output"));
    trace.sort_by_key(|call| call.end);

    // From the first record's write on, each response answers one Produce request.
    let first = (trace.iter()).position(|call| classify(call, 0) == Some(Call::Write));
    let (mut calls, mut answered) = (Vec::new(), 0);
    for call in &trace[first.expect("the log was written to")..] {
        let call = classify(call, answered);
        calls.extend(call.filter(|_| answered >= WARM_UP));
        answered += usize::from(call == Some(Call::Response));
    }
    calls
}

fn value(number: usize) -> String {
    format!("<value {number}>")
}

/// The first record of a leader epoch also writes the epoch checkpoint.
const WARM_UP: usize = 2;

pub(crate) fn every_durable_response_follows_an_fsync() {
    let calls = produce_traced(FlushPolicy::Durable, 20);
    assert!(calls.contains(&Call::DirectJournalWrite), "{calls:?}");
    let requests = calls.split_inclusive(|call| *call == Call::Response);
    let answered = Vec::from_iter(requests.filter(|calls| calls.ends_with(&[Call::Response])));
    for (number, calls) in answered.iter().enumerate() {
        let follows = |write: Call, flush: Call| {
            let last_write = calls.iter().rposition(|call| *call == write);
            last_write.is_some_and(|at| calls[at..].contains(&flush))
        };
        assert!(
            follows(Call::DirectJournalWrite, Call::JournalFlush)
                || follows(Call::JournalWrite, Call::JournalFlush)
                || follows(Call::Write, Call::Flush),
            "response {number} left before its bytes were flushed: {calls:?}"
        );
    }
    assert_eq!(answered.len(), 20);
}

pub(crate) fn replicated_response_needs_no_fsync_and_no_other_thread() {
    let calls = produce_traced(FlushPolicy::Replicated, 20);
    let mut responses = 0;
    let mut since_write: Option<Vec<Call>> = None;
    for call in calls {
        match (call, &mut since_write) {
            (Call::Write, between) => *between = Some(Vec::new()),
            (Call::Response, Some(between)) => {
                assert_eq!(*between, [], "between the write and response {responses}");
                responses += 1;
                since_write = None;
            }
            (other, Some(between)) => between.push(other),
            (_, None) => {}
        }
    }
    assert_eq!(responses, 20);
}
