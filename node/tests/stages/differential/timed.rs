//! Cases that wait for timeouts. They run concurrently with each other and the other cases, on a separate broker with short
//! limits.

use std::thread;

use serde_json::Value;

use crate::{
    cases::Case,
    cluster::{Cluster, Listener, Software},
    schema::Schemas,
    transcript, work_dir,
};

/// Each member needs a connection to each side, within a limit of 1024 file descriptors.
pub(crate) const GROUP_MAX_SIZE: usize = 300;

const SETTINGS: &str = "\
offsets.retention.minutes=1
offsets.retention.check.interval.ms=500
producer.id.expiration.ms=20000
producer.id.expiration.check.interval.ms=500
group.consumer.max.size=2
";

/// Runs the cases on both sides while `other` runs. Returns both transcripts of each case, and the result of `other`.
pub(crate) fn run_alongside<T>(
    schemas: &Schemas,
    cases: &[Case],
    [left, right]: [&Software; 2],
    other: impl FnOnce() -> T,
) -> (Vec<[Vec<Value>; 2]>, T) {
    thread::scope(|scope| {
        let sides = [(left, 'a'), (right, 'b')]
            .map(|(software, side)| scope.spawn(move || run(schemas, cases, software, side)));
        let result = other();
        let [left, right] = sides.map(|side| side.join().expect("the cases ran to their end"));
        (
            left.into_iter().zip(right).map(Into::into).collect(),
            result,
        )
    })
}

/// Starts a broker and returns the transcript of each case.
fn run(schemas: &Schemas, cases: &[Case], software: &Software, side: char) -> Vec<Vec<Value>> {
    if cases.is_empty() {
        return Vec::new();
    }
    let name = format!("timed-{side}");
    let settings = format!("{SETTINGS}group.max.size={GROUP_MAX_SIZE}\n");
    let broker = Cluster::start(&name, software, &work_dir().join(&name), 1, &settings);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (number, case) in cases.iter().enumerate() {
            let mut handle = Cluster::running(&name, broker.address(1, Listener::Clients));
            threads.push(scope.spawn(move || transcript(schemas, &mut handle, case, number, side)));
        }
        let ended = threads.into_iter().map(|thread| thread.join());
        ended
            .map(|result| result.expect("the case ran to its end"))
            .collect()
    })
}
