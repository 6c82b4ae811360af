//! Recovery and decompression within a small memory budget.

use std::collections::VecDeque;

use super::{
    Call, Effect,
    single::{Disk, Host, poll_local_effect, produce_request},
};
use crate::{
    batch::{BatchBuilder, Compression, CompressionType, NewRecord},
    event::Event,
    protocol::ErrorCode,
    storage::{Completion, FileOp, Owner, StorageOp},
};

const LOGS: usize = 12;
const BUDGET: &str = "seedlog.memory.budget.bytes";
/// The share for reads of the smallest budget.
const SHARE: usize = 128 << 10;

/// The most that was in flight at once during a start.
#[derive(Debug, Default)]
struct Peaks {
    bytes: usize,
    fsyncs: usize,
}

/// Kills a broker whose logs have two batches of this size each, and starts it on a disk whose fsyncs are slower than all else.
fn recover(batch_bytes: usize) -> Peaks {
    let mut host = Host::start(
        Disk::default(),
        1,
        &[("seedlog.journal.append.max.bytes", "0")],
    );
    for topic in (0..LOGS).map(|number| format!("t{number}")) {
        host.create(&topic);
        for offset in 0..2 {
            let produced = host.produce(&topic, -1, &[&"x".repeat(batch_bytes)]);
            assert_eq!(produced, (0, offset));
        }
    }
    let (now, mut disk) = (host.now, host.kill());
    disk.kill();

    let mut broker = super::single::lone_broker(now, 2, &[(BUDGET, "1048576")]);
    let (mut waiting, mut peaks, mut opened) = (VecDeque::<StorageOp>::new(), Peaks::default(), 0);
    let is_sync = |op: &StorageOp| matches!(op.op, FileOp::Sync { .. });
    while opened < LOGS {
        while let Some(effect) = poll_local_effect(&mut broker) {
            match effect {
                Effect::Storage(op) => waiting.push_back(op),
                Effect::Event(Event::LogOpened { partition, end, .. })
                    if partition.topic.as_str().starts_with('t') =>
                {
                    assert_eq!(end, 2);
                    opened += 1;
                }
                _ => {}
            }
        }
        let of_logs = || waiting.iter().filter(|op| is_of_a_log(op.id.owner));
        peaks.bytes = peaks.bytes.max(of_logs().map(bytes_of).sum());
        peaks.fsyncs = peaks.fsyncs.max(of_logs().filter(|op| is_sync(op)).count());

        let next = waiting.iter().position(|op| !is_sync(op)).unwrap_or(0);
        let Some(op) = waiting.remove(next) else {
            break;
        };
        let (id, result) = (op.id, disk.run(op.op));
        broker.call(now, Call::Storage(Completion { id, result }));
    }
    assert_eq!(opened, LOGS);
    peaks
}

fn is_of_a_log(owner: Owner) -> bool {
    crate::replication::SlotId::of(owner).is_some()
}

fn bytes_of(op: &StorageOp) -> usize {
    match &op.op {
        FileOp::Read { len, .. } => *len as usize,
        FileOp::Write { data, .. } => data.len(),
        _ => 0,
    }
}

#[test]
fn recoveries_stay_within_the_share_for_reads_and_overlap_their_fsyncs() {
    let peaks = recover(SHARE / 5);
    assert!((SHARE / 2..=SHARE).contains(&peaks.bytes), "{peaks:?}");
    assert_eq!(peaks.fsyncs, LOGS);
}

#[test]
fn batches_above_the_share_are_recovered_one_log_at_a_time() {
    let peaks = recover(2 * SHARE);
    assert!((4 * SHARE..5 * SHARE).contains(&peaks.bytes), "{peaks:?}");
    assert_eq!(peaks.fsyncs, LOGS);
}

#[test]
fn decompressed_batch_may_have_half_of_the_budget_or_four_times_the_largest_message() {
    let too_large = ErrorCode::MessageTooLarge.code();
    for (budget, message_bytes, error) in [
        ("16777216", "1000000", 0),
        ("8388608", "1000000", too_large),
        ("8388608", "2000000", 0),
    ] {
        let mut host = Host::start(Disk::default(), 1, &[(BUDGET, budget)]);
        host.create_with("t", &[("max.message.bytes", message_bytes)]);
        let mut batch = BatchBuilder::new(Compression::of(CompressionType::Zstd));
        let value = vec![0; 5 << 20];
        batch
            .append(&NewRecord::new(1_700_000_000_000, None, Some(&value)))
            .unwrap();
        let mut request = produce_request("t", -1, &["replaced"]);
        request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap());

        let response = host.poll(9, &request);
        assert_eq!(
            response.responses[0].partition_responses[0].error_code, error,
            "{budget}"
        );
    }
}
