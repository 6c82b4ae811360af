//! Time-based retention as clients observe it.

use std::{collections::BTreeSet, thread, time::Duration, time::Instant};

use super::{Verdict, each, error_text, expect};
use crate::{
    client::{Consume, Start},
    raw::{Batch, Connection},
    suite::{Suite, now_ms},
};

/// A timestamp years ahead would keep its segment from expiring. It is rejected by default, and ignored with `LogAppendTime`.
pub(super) fn far_future(suite: &mut Suite) -> Verdict {
    suite.topic("far.future", 1, &[]);
    suite.topic(
        "append.time",
        1,
        &[
            ("message.timestamp.type", "LogAppendTime"),
            ("retention.ms", "1000"),
        ],
    );
    let batch = Batch::of(&[b"2100".to_vec()], 4_102_444_800_000).bytes;
    let mut connection = suite.raw();
    let rejected = connection
        .produce("far.future", -1, &[(0, batch.clone())])
        .map_err(error_text)?;
    expect("error of a date in 2100", &rejected[0].error, &32)?;
    let taken = connection
        .produce("append.time", -1, &[(0, batch)])
        .map_err(error_text)?;
    expect("error under LogAppendTime", &taken[0].error, &0)?;
    let produced = Instant::now();
    loop {
        let (error, _, start) = connection
            .offset_at("append.time", 0, -2)
            .map_err(error_text)?;
        expect("error of the look-up", &error, &0)?;
        if start == 1 {
            return Ok(format!(
                "removed after {:.1} s",
                produced.elapsed().as_secs_f32()
            ));
        }
        if produced.elapsed() > Duration::from_secs(30) {
            return Err("the record is still there after 30 s".to_owned());
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until all records have expired.
fn await_empty(connection: &mut Connection, topic: &str) -> Result<(), String> {
    let started = Instant::now();
    loop {
        let (_, _, start) = connection.offset_at(topic, 0, -2).map_err(error_text)?;
        let (_, _, end) = connection.offset_at(topic, 0, -1).map_err(error_text)?;
        if start == end {
            return Ok(());
        }
        if started.elapsed() > Duration::from_secs(30) {
            return Err(format!("records {start}..{end} are still there after 30 s"));
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// Produces bursts of records that expire after a second, while a consumer repeatedly requests the earliest offset.
pub(super) fn retention(suite: &mut Suite) -> Verdict {
    suite.topic(
        "expiring",
        1,
        &[("retention.ms", "1000"), ("segment.ms", "1000")],
    );
    let mut connection = suite.raw();
    let from = Instant::now();
    let (mut reads, mut raced, mut starts) = (0, 0, BTreeSet::new());
    while from.elapsed() < Duration::from_secs(8) {
        let batch = Batch::of(&[vec![b'x'; 1000], vec![b'y'; 1000]], now_ms());
        expect(
            "produced",
            &connection
                .produce("expiring", 1, &[(0, batch.bytes)])
                .map_err(error_text)?[0]
                .error,
            &0,
        )?;
        let (error, _, earliest) = connection
            .offset_at("expiring", 0, -2)
            .map_err(error_text)?;
        expect("error of the look-up", &error, &0)?;
        let fetched = connection
            .fetch("expiring", 0, earliest, 0)
            .map_err(error_text)?;
        match Batch::split(&fetched.records).first() {
            _ if fetched.error == 1 => raced += 1,
            Some(batch)
                if fetched.error == 0
                    && batch.base_offset() <= earliest
                    && earliest < batch.next_offset() => {}
            None if fetched.error == 0 && earliest == fetched.high_watermark => {}
            _ => {
                return Err(format!(
                    "fetch at the earliest offset {earliest}: {fetched:?}"
                ));
            }
        }
        reads += 1;
        starts.insert(earliest);
        thread::sleep(Duration::from_millis(5));
    }
    if starts.len() < 3 {
        return Err(format!("the start moved to {starts:?} only"));
    }
    suite.restart_after_kill();
    suite.await_leaders("expiring", 1);
    // An offset that expires between a client's lookup and its first fetch would be out of range, as with Kafka.
    await_empty(&mut suite.raw(), "expiring")?;
    each(suite, |suite, client| {
        // A slightly future timestamp keeps the record from expiring during the case.
        let batch = Batch::of(&[b"new".to_vec()], now_ms() + AHEAD_MS);
        let response = suite
            .raw()
            .produce("expiring", -1, &[(0, batch.bytes)])
            .map_err(error_text)?[0];
        expect("produced", &response.error, &0)?;
        let got = client
            .consume(&Consume::of("expiring", 0, Start::Beginning, 1))
            .map_err(|e| e.message)?;
        expect("records", &got.len(), &1)
    })?;
    Ok(format!(
        "{reads} reads, {} different starts, {raced} races",
        starts.len()
    ))
}

/// Less than the hour that `message.timestamp.after.max.ms` allows.
const AHEAD_MS: i64 = 600_000;
