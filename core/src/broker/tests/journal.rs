//! The journal in a whole broker, with a crash at every storage operation.

use bytes::Bytes;

use super::{
    Input,
    recreated::Machine,
    single::{CLIENT, produce_request},
};
use crate::{
    event::Event,
    log::tests::disk::{Disk, Keep},
    protocol::{decode_response, encode_request, messages::ProduceRequestData},
    storage::{FileOp, FilePath, LogDirId, StorageQueue, WriteData},
};

/// Room for six records.
const SMALL: [(&str, &str); 1] = [("seedlog.journal.bytes", "32768")];

fn start(disk: Disk, seed: u8, budget: u64) -> Machine {
    Machine::start_with(disk, seed, budget, &SMALL)
}

fn value(generation: &str, number: usize) -> String {
    format!("<{generation}{number}>")
}

/// Produces until the budget ends; returns how many records were acknowledged.
fn produce(machine: &mut Machine, generation: &str, count: usize) -> usize {
    let is_acknowledged = |number: &usize| {
        let request = produce_request("orders", -1, &[&value(generation, *number)]);
        let bytes = encode_request(9, 0, "test", &request).unwrap().slice(4..);
        let connection = CLIENT;
        machine.handle(Input::Frame { connection, bytes });
        machine.sent.pop_front().is_some_and(|frame: Bytes| {
            let (_, response) =
                decode_response::<ProduceRequestData>(9, &frame.slice(4..)).unwrap();
            response.responses[0].partition_responses[0].error_code == 0
        })
    };
    (0..count).take_while(is_acknowledged).count()
}

/// Asserts that the log is `count` or more records of one generation, and nothing else.
fn assert_log(machine: &mut Machine, generation: &str, count: usize, case: &str) {
    let end = machine.read().1 as usize;
    let log = String::from_utf8_lossy(&machine.content("orders-0")).into_owned();
    assert!(end >= count, "{case}: {end} of {count}");
    assert!(
        (0..end).all(|number| log.contains(&value(generation, number))),
        "{case}"
    );
}

fn replayed(machine: &Machine) -> Option<(u64, bool)> {
    machine.events.iter().find_map(|event| match event {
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
fn with_journaled_records() -> Machine {
    let mut machine = start(Disk::new(), 1, u64::MAX);
    machine.create();
    assert_eq!(produce(&mut machine, "old", 4), 4);
    let mut disk = machine.disk.clone();
    disk.crash(Keep::None);
    let files = disk.files(&FilePath::root(LogDirId(0)).join("orders-0"));
    let segment = String::from_utf8_lossy(&files["00000000000000000000.log"]).into_owned();
    assert!(segment.contains("<old1>") && !segment.contains("<old2>"));
    machine
}

#[test]
fn acknowledged_records_survive_a_crash_at_every_operation_while_the_ring_wraps() {
    for budget in 0.. {
        let mut machine = start(Disk::new(), 1, u64::MAX);
        machine.create();
        machine.budget = budget;
        let acknowledged = produce(&mut machine, "old", 20);
        for keep in losses(budget) {
            let mut disk = machine.disk.clone();
            disk.crash(keep);
            let case = format!("operation {budget}, {keep:?}");
            assert_log(&mut start(disk, 2, u64::MAX), "old", acknowledged, &case);
        }
        if machine.budget > 0 {
            let journal = &machine.disk.files(&FilePath::root(LogDirId(0)))["journal"];
            assert!(acknowledged == 20 && journal.len() <= 32768);
            break;
        }
    }
}

#[test]
fn large_and_small_batches_are_replayed_whoever_assembles_their_record() {
    let generation = "x".repeat(5_000);
    let [by_core, by_driver] = [false, true].map(|takes_records| {
        let mut machine = Machine::start_with(Disk::new(), 1, u64::MAX, &[]);
        machine.takes_records = takes_records;
        machine.create();
        assert_eq!(produce(&mut machine, &generation, 5), 5);
        assert_eq!(produce(&mut machine, "small", 2), 2);
        let mut disk = machine.disk.clone();
        disk.crash(Keep::None);
        let mut restarted = start(disk, 2, u64::MAX);
        assert_eq!(restarted.read().1, 7);
        assert!(restarted.content("orders-0") == machine.content("orders-0"));
        assert!(matches!(replayed(&restarted), Some((10_000.., false))));
        machine.disk.files(&FilePath::root(LogDirId(0)))["journal"].clone()
    });
    assert!(by_core == by_driver);
}

#[test]
fn replay_survives_a_crash_at_every_operation() {
    let disk = with_journaled_records().lose_power(Keep::None);
    for budget in 0.. {
        let machine = start(disk.clone(), 2, budget);
        for keep in losses(budget) {
            let mut disk = machine.disk.clone();
            disk.crash(keep);
            let case = format!("operation {budget}, {keep:?}");
            assert_log(&mut start(disk, 3, u64::MAX), "old", 4, &case);
        }
        if machine.budget > 0 {
            assert!(matches!(replayed(&machine), Some((1.., false))));
            break;
        }
    }
}

#[test]
fn recreated_topic_gets_no_record_of_its_predecessor() {
    let mut machine = with_journaled_records();
    machine.delete();
    machine.create();
    assert_eq!(produce(&mut machine, "new", 4), 4);
    machine.wait(200);
    let mut disk = machine.lose_power(Keep::None);
    // Even if the topic id cannot tell the two apart.
    let metadata = FilePath::root(LogDirId(0)).join("orders-0/partition.metadata");
    disk.overwrite(&metadata, Some(b"corrupt".to_vec()));
    let machine = start(disk, 2, u64::MAX);
    let log = String::from_utf8_lossy(&machine.content("orders-0")).into_owned();
    assert!(log.contains("<new3>") && !log.contains("old"));
}

/// Found by seed 0x860113 of the cluster swarm.
#[test]
fn power_loss_restores_no_flushed_offset_that_a_start_did_not_see() {
    for full in [None, Some("synced-marks")] {
        let mut machine = with_journaled_records();
        machine.wait(200);
        let mut disk = machine.lose_power(Keep::None);
        let file = StorageQueue::default().new_file();
        let (path, create) = (FilePath::root(LogDirId(0)).join("synced-marks"), false);
        let data = WriteData::from_body(Bytes::from_static(b"#torn"));
        disk.run(FileOp::Open { file, path, create }).unwrap();
        disk.run(FileOp::Write { file, at: 0, data }).unwrap();
        disk.kill();
        disk.full = full;
        let mut machine = start(disk, 2, u64::MAX);
        assert_log(&mut machine, "old", 4, "with a torn line");
        let disk = machine.lose_power(Keep::None);
        assert!(disk.content("synced-marks").unwrap().starts_with(b"#torn"));
    }
}

#[test]
fn clean_shutdown_leaves_the_journal_empty() {
    let mut machine = with_journaled_records();
    machine.handle(Input::Stop);
    machine.wait(1);
    let mut disk = machine.lose_power(Keep::None);
    let root = FilePath::root(LogDirId(0));
    assert!(disk.files(&root).contains_key(".kafka_cleanshutdown"));
    assert_eq!(replayed(&start(disk.clone(), 2, u64::MAX)), None);
    disk.overwrite(&root.join(".kafka_cleanshutdown"), None);
    let mut machine = start(disk, 2, u64::MAX);
    assert_eq!(replayed(&machine), Some((0, false)));
    assert_log(&mut machine, "old", 4, "after a clean shutdown");
}

#[test]
fn corrupt_or_lost_journal_takes_the_log_offline_instead_of_shortening_it() {
    let mut machine = with_journaled_records();
    // The flushed offsets become durable.
    machine.wait(200);
    let disk = machine.lose_power(Keep::None);
    let root = FilePath::root(LogDirId(0));
    let mut flipped = disk.files(&root).remove("journal").unwrap();
    flipped[8192 + 100] ^= 1;
    for (journal, is_reported) in [(Some(flipped), true), (None, false)] {
        let mut disk = disk.clone();
        disk.overwrite(&root.join("journal"), journal);
        let machine = start(disk, 2, u64::MAX);
        assert_eq!(
            replayed(&machine).is_some_and(|(_, is_corrupt)| is_corrupt),
            is_reported
        );
        let is_offline = |event: &Event| matches!(event, Event::PartitionOffline { .. });
        assert!(
            machine.events.iter().any(is_offline),
            "{:?}",
            machine.events
        );
    }
}
