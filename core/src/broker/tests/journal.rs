//! The journal in a whole broker, with a crash at every storage operation.

use bytes::Bytes;

use super::{
    Call,
    single::{CLIENT, Host, produce_request},
};
use crate::{
    event::Event,
    log::tests::disk::{Disk, Keep},
    protocol::{decode_response, encode_request, messages::ProduceRequestData},
    storage::{FileOp, FilePath, LogDirId, StorageQueue, WriteData},
};

/// Room for six records.
const SMALL: [(&str, &str); 1] = [("seedlog.journal.bytes", "32768")];

fn start(disk: Disk, seed: u8, budget: u64) -> Host {
    Host::start_serial(disk, seed, budget, &SMALL)
}

fn value(generation: &str, number: usize) -> String {
    format!("<{generation}{number}>")
}

/// Produces until the budget ends; returns how many records were acknowledged.
fn produce(host: &mut Host, generation: &str, count: usize) -> usize {
    let is_acknowledged = |number: &usize| {
        let request = produce_request("orders", -1, &[&value(generation, *number)]);
        let bytes = encode_request(9, 0, "test", &request).unwrap().slice(4..);
        let connection = CLIENT;
        host.handle(Call::Frame { connection, bytes });
        host.sent.pop_front().is_some_and(|frame: Bytes| {
            let (_, response) =
                decode_response::<ProduceRequestData>(9, &frame.slice(4..)).unwrap();
            response.responses[0].partition_responses[0].error_code == 0
        })
    };
    (0..count).take_while(is_acknowledged).count()
}

/// Asserts that the log is `count` or more records of one generation, and nothing else.
fn assert_log(host: &mut Host, generation: &str, count: usize, case: &str) {
    let end = host.read_orders().1 as usize;
    let log = String::from_utf8_lossy(&host.content("orders-0")).into_owned();
    assert!(end >= count, "{case}: {end} of {count}");
    assert!(
        (0..end).all(|number| log.contains(&value(generation, number))),
        "{case}"
    );
}

fn replayed(host: &Host) -> Option<(u64, bool)> {
    host.events.iter().find_map(|event| match event {
        Event::JournalReplayed { bytes, is_corrupt } => Some((*bytes, *is_corrupt)),
        _ => None,
    })
}

fn losses(seed: u64) -> [Keep; 4] {
    [
        Keep::All,
        Keep::None,
        Keep::Some(seed),
        Keep::Some(seed + 1000),
    ]
}

/// A log whose last two records are durable only in the journal.
fn with_journaled_records() -> Host {
    let mut host = start(Disk::new(), 1, u64::MAX);
    host.create_orders();
    assert_eq!(produce(&mut host, "old", 4), 4);
    let mut disk = host.disk.clone();
    disk.crash(Keep::None);
    let files = disk.files(&FilePath::root(LogDirId(0)).join("orders-0"));
    let segment = String::from_utf8_lossy(&files["00000000000000000000.log"]).into_owned();
    assert!(segment.contains("<old1>") && !segment.contains("<old2>"));
    host
}

#[test]
fn acknowledged_records_survive_a_crash_at_every_operation_while_the_ring_wraps() {
    for budget in 0.. {
        let mut host = start(Disk::new(), 1, u64::MAX);
        host.create_orders();
        host.serial().budget = budget;
        let acknowledged = produce(&mut host, "old", 20);
        for keep in losses(budget) {
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let case = format!("operation {budget}, {keep:?}");
            assert_log(&mut start(disk, 2, u64::MAX), "old", acknowledged, &case);
        }
        if host.serial().budget > 0 {
            let journal = &host.disk.files(&FilePath::root(LogDirId(0)))["journal"];
            assert!(acknowledged == 20 && journal.len() <= 32768);
            break;
        }
    }
}

#[test]
fn large_and_small_batches_are_replayed() {
    let mut host = Host::start_serial(Disk::new(), 1, u64::MAX, &[]);
    host.create_orders();
    assert_eq!(produce(&mut host, &"x".repeat(5_000), 5), 5);
    assert_eq!(produce(&mut host, "small", 2), 2);
    let mut disk = host.disk.clone();
    disk.crash(Keep::None);
    let mut restarted = start(disk, 2, u64::MAX);
    assert_eq!(restarted.read_orders().1, 7);
    host.wait(1_000);
    assert!(restarted.content("orders-0") == host.content("orders-0"));
    assert!(matches!(replayed(&restarted), Some((10_000.., false))));
}

#[test]
fn replay_survives_a_crash_at_every_operation() {
    let disk = with_journaled_records().lose_power(Keep::None);
    for budget in 0.. {
        let mut host = start(disk.clone(), 2, budget);
        for keep in losses(budget) {
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let case = format!("operation {budget}, {keep:?}");
            assert_log(&mut start(disk, 3, u64::MAX), "old", 4, &case);
        }
        if host.serial().budget > 0 {
            assert!(matches!(replayed(&host), Some((1.., false))));
            break;
        }
    }
}

#[test]
fn recreated_topic_gets_no_record_of_its_predecessor() {
    let mut host = with_journaled_records();
    host.delete_orders();
    host.create_orders();
    assert_eq!(produce(&mut host, "new", 4), 4);
    host.wait(200);
    let mut disk = host.lose_power(Keep::None);
    // Even if the topic id cannot tell the two apart.
    let metadata = FilePath::root(LogDirId(0)).join("orders-0/partition.metadata");
    disk.overwrite(&metadata, Some(b"corrupt".to_vec()));
    let host = start(disk, 2, u64::MAX);
    let log = String::from_utf8_lossy(&host.content("orders-0")).into_owned();
    assert!(log.contains("<new3>") && !log.contains("old"));
}

/// Found by seed 0x860113 of the cluster swarm.
#[test]
fn power_loss_restores_no_flushed_offset_that_a_start_did_not_see() {
    for full in [None, Some("synced-marks")] {
        let mut host = with_journaled_records();
        host.wait(200);
        let mut disk = host.lose_power(Keep::None);
        let file = StorageQueue::default().new_file();
        let (path, create) = (FilePath::root(LogDirId(0)).join("synced-marks"), false);
        let data = WriteData::from_body(Bytes::from_static(b"#torn"));
        disk.run(FileOp::Open { file, path, create }).unwrap();
        disk.run(FileOp::Write { file, at: 0, data }).unwrap();
        disk.kill();
        disk.full = full;
        let mut host = start(disk, 2, u64::MAX);
        assert_log(&mut host, "old", 4, "with a torn line");
        let disk = host.lose_power(Keep::None);
        assert!(disk.content("synced-marks").unwrap().starts_with(b"#torn"));
    }
}

#[test]
fn clean_shutdown_leaves_the_journal_empty() {
    let mut host = with_journaled_records();
    host.handle(Call::Stop);
    host.wait(1);
    let mut disk = host.lose_power(Keep::None);
    let root = FilePath::root(LogDirId(0));
    assert!(disk.files(&root).contains_key(".kafka_cleanshutdown"));
    assert_eq!(replayed(&start(disk.clone(), 2, u64::MAX)), None);
    disk.overwrite(&root.join(".kafka_cleanshutdown"), None);
    let mut host = start(disk, 2, u64::MAX);
    assert_eq!(replayed(&host), Some((0, false)));
    assert_log(&mut host, "old", 4, "after a clean shutdown");
}

#[test]
fn corrupt_or_lost_journal_takes_the_log_offline_instead_of_shortening_it() {
    let mut host = with_journaled_records();
    // The flushed offsets become durable.
    host.wait(200);
    let disk = host.lose_power(Keep::None);
    let root = FilePath::root(LogDirId(0));
    let mut flipped = disk.files(&root).remove("journal").unwrap();
    flipped[8192 + 100] ^= 1;
    for (journal, is_reported) in [(Some(flipped), true), (None, false)] {
        let mut disk = disk.clone();
        disk.overwrite(&root.join("journal"), journal);
        let host = start(disk, 2, u64::MAX);
        assert_eq!(
            replayed(&host).is_some_and(|(_, is_corrupt)| is_corrupt),
            is_reported
        );
        let is_offline = |event: &Event| matches!(event, Event::PartitionOffline { .. });
        assert!(host.events.iter().any(is_offline), "{:?}", host.events);
    }
}
