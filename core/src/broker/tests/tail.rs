//! Records that are acknowledged and not yet in their segment.

use super::single::{Host, produce_request};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    event::Event,
    ids::Offset,
    log::tests::disk::{Disk, Keep},
    protocol::{
        ErrorCode, KafkaString,
        messages::{ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic},
    },
};

const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError as i16;

fn contains(bytes: &[u8], value: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(value)
}

fn fetched(host: &mut Host, offset: Offset) -> Vec<u8> {
    host.fetch("orders", offset).unwrap_or_default().to_vec()
}

/// The segment lacks `<late>`, at offset 3.
fn with_unwritten_record() -> Host {
    let mut host = Host::start(Disk::new(), 1, &[]);
    host.create("orders");
    for value in ["<first>", "<second>", "<third>", "<late>"] {
        assert_eq!(host.produce("orders", -1, &[value]).0, 0);
    }
    assert!(!contains(&host.content("orders-0"), "<late>"));
    host
}

#[test]
fn consumer_at_the_end_is_served_from_memory_and_the_segment_follows_within_a_second() {
    let mut host = with_unwritten_record();
    assert!(contains(&fetched(&mut host, 3), "<late>"));
    assert!(!contains(&host.content("orders-0"), "<late>"));
    host.wait(1_000);
    assert!(contains(&host.content("orders-0"), "<late>"));
}

#[test]
fn one_fetch_returns_written_and_unwritten_records() {
    let mut host = with_unwritten_record();
    let records = fetched(&mut host, 0);
    assert!(contains(&records, "<first>") && records == host.content("orders-0"));
    assert!(contains(&records, "<late>"));
}

#[test]
fn killed_broker_gets_unwritten_records_from_the_journal() {
    let mut host = Host::start(with_unwritten_record().kill(), 2, &[]);
    assert!(contains(&fetched(&mut host, 0), "<late>"));
}

#[test]
fn lookup_by_time_finds_an_unwritten_record() {
    let mut host = with_unwritten_record();
    let mut request = produce_request("orders", -1, &["replaced"]);
    let mut batch = BatchBuilder::new(Compression::None);
    let time = 1_700_000_000_500;
    (batch.append(&NewRecord::new(time, None, Some(b"newest")))).unwrap();
    request.topic_data[0].partition_data[0].records = batch.build().ok();
    host.round_trip(9, &request);

    // The second asks for the largest timestamp.
    for timestamp in [time - 1, -3] {
        let topic = ListOffsetsTopic {
            name: KafkaString::from("orders".to_owned()),
            partitions: vec![ListOffsetsPartition {
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = ListOffsetsRequestData {
            replica_id: -1,
            topics: vec![topic],
            ..Default::default()
        };
        assert_eq!(
            host.round_trip(7, &request).topics[0].partitions[0].offset,
            4
        );
    }
    assert!(!contains(&host.content("orders-0"), "newest"));
}

#[test]
fn disk_that_fills_after_the_acknowledgement_loses_nothing_and_refuses_appends_until_it_has_room() {
    let mut host = with_unwritten_record();
    host.fill_disk(Some("orders-0"));
    host.wait(1_000);
    assert!(
        host.events
            .iter()
            .any(|it| matches!(it, Event::DiskFull { .. }))
    );
    assert!(contains(&fetched(&mut host, 0), "<first>"));
    assert!(contains(&fetched(&mut host, 3), "<late>"));

    let mut crashed = host.disk().clone();
    crashed.crash(Keep::None);
    crashed.full = None;
    assert!(contains(
        &fetched(&mut Host::start(crashed, 2, &[]), 0),
        "<late>"
    ));

    // The reservation succeeds now, but the batch before it is still not written.
    host.fill_disk(None);
    assert_eq!(host.produce("orders", -1, &["<refused>"]).0, STORAGE_ERROR);
    host.wait(1_000);
    assert_eq!(host.produce("orders", -1, &["<next>"]), (0, 4));
    let records = fetched(&mut host, 0);
    assert!(contains(&records, "<late>") && !contains(&records, "<refused>"));
}

#[test]
fn segment_that_stays_unwritable_stops_the_broker_after_a_minute_and_the_journal_keeps_its_records()
{
    let has_failed = |host: &Host| (host.events.iter()).any(|it| matches!(it, Event::Fatal { .. }));
    for (seconds, fails) in [(50, false), (65, true)] {
        let mut host = with_unwritten_record();
        host.break_disk(Some("orders-0"));
        (0..seconds).for_each(|_| host.wait(1_000));
        host.break_disk(None);
        (0..20).for_each(|_| host.wait(1_000));
        assert_eq!(has_failed(&host), fails);
        assert_eq!(contains(&host.content("orders-0"), "<late>"), !fails);

        let mut host = Host::start(host.kill(), 2, &[]);
        assert!(contains(&fetched(&mut host, 0), "<late>"));
    }
}

#[test]
fn saturated_disk_gets_only_small_appends_through_the_journal_for_a_second() {
    let properties = [
        ("seedlog.journal.append.max.bytes", "4000"),
        ("message.max.bytes", "4000000"),
    ];
    let mut host = Host::start(Disk::new(), 1, &properties);
    host.create("orders");
    let is_journaled = |host: &mut Host, name: &str, len: usize| {
        let value = name.to_owned() + &"x".repeat(len);
        assert_eq!(host.produce("orders", -1, &[&value]).0, 0);
        !contains(&host.content("orders-0"), name)
    };
    for _ in 0..3 {
        is_journaled(&mut host, "<warm>", 10);
    }

    assert!(!is_journaled(&mut host, "<large>", 1 << 20));
    assert!(is_journaled(&mut host, "<medium>", 2_000));
    assert!(!is_journaled(&mut host, "<saturating>", 2 << 20));
    assert!(is_journaled(&mut host, "<small>", 10));
    assert!(!is_journaled(&mut host, "<medium again>", 2_000));
    host.wait(1_000);
    assert!(is_journaled(&mut host, "<medium later>", 2_000));
}

#[test]
fn tails_stay_within_their_share_of_the_budget() {
    let mut host = Host::start(
        Disk::new(),
        1,
        &[("seedlog.memory.budget.bytes", "1048576")],
    );
    host.create("orders");
    let value = "x".repeat(4_000);
    for number in 1..=200 {
        assert_eq!(host.produce("orders", -1, &[&value]).0, 0);
        let written = host.content("orders-0").len();
        assert!(number * value.len() < written + (128 << 10), "{number}");
    }
}
