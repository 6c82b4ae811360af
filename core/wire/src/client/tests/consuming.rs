//! The consumer's positions, fetches and events.

use bytes::Bytes;

use super::{
    broker::{InjectedFault, MockCluster, topic_partition},
    world::World,
};
use crate::{
    batch::{BatchBuilder, Compression, CompressionType, NewRecord, RecordHeader},
    client::{
        ClientConfig, ClientMachine, ClientOutput, ConsumeFault, ConsumedRecord, Consumer,
        ConsumerConfig, ConsumerEvent, OffsetReset, StartAt,
    },
    ids::{Epoch, Offset},
    protocol::{ApiKey, ErrorCode},
    time::Timestamp,
};

fn batch(codec: CompressionType, from: i64, count: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::of(codec));
    for at in from..from + count {
        let value = format!("value {at}");
        let headers = [RecordHeader {
            key: b"h",
            value: None,
        }];
        let record = NewRecord {
            timestamp: 1_000 + at,
            key: Some(b"k"),
            value: Some(value.as_bytes()),
            headers: &headers,
        };
        builder.append(&record).unwrap();
    }
    builder.build().unwrap()
}

/// A topic `t` with batches of five records in each partition, one codec each.
fn filled(partitions: i32) -> MockCluster {
    let mut mock = MockCluster::new(&[1], partitions);
    for log in mock.logs.values_mut() {
        for (at, codec) in [
            CompressionType::None,
            CompressionType::Gzip,
            CompressionType::Snappy,
            CompressionType::Lz4,
            CompressionType::Zstd,
        ]
        .into_iter()
        .enumerate()
        {
            log.append(&batch(codec, i64::try_from(at).unwrap() * 5, 5));
        }
    }
    mock
}

fn world_with(mock: MockCluster, config: ConsumerConfig) -> World<Consumer> {
    let client = ClientConfig::new(mock.bootstrap(), "test", 1);
    World::new(Consumer::new(client, config), mock)
}

fn reading(mock: MockCluster, start: StartAt) -> World<Consumer> {
    let mut world = world_with(mock, ConsumerConfig::default());
    world.machine.assign(topic_partition("t", 0), start);
    world
}

fn records(world: &World<Consumer>) -> Vec<&ConsumedRecord> {
    let events = world.events.iter();
    events
        .filter_map(|event| match event {
            ConsumerEvent::Batch(batch) => Some(&batch.records),
            _ => None,
        })
        .flatten()
        .collect()
}

fn offsets(world: &World<Consumer>) -> Vec<Offset> {
    records(world).iter().map(|record| record.offset).collect()
}

fn stop(world: &World<Consumer>) -> Option<(Option<Offset>, ConsumeFault)> {
    world.events.iter().find_map(|event| match event {
        ConsumerEvent::Stopped { offset, fault, .. } => Some((*offset, *fault)),
        _ => None,
    })
}

fn is_stop(event: &ConsumerEvent) -> bool {
    matches!(event, ConsumerEvent::Stopped { .. })
}

#[test]
fn all_codecs_are_read_from_the_beginning_to_the_end() {
    let mut world = reading(filled(1), StartAt::Beginning);
    world.run_for(2_000);
    assert_eq!(offsets(&world), (0..25).collect::<Vec<_>>());
    for (at, record) in records(&world).iter().enumerate() {
        let at = i64::try_from(at).unwrap();
        assert_eq!(record.value, Some(Bytes::from(format!("value {at}"))));
        assert_eq!(record.key, Some(Bytes::from_static(b"k")));
        assert_eq!(record.timestamp, Timestamp::from_millis(1_000 + at));
        assert_eq!(&record.headers[0].key[..], b"h");
        assert_eq!(record.headers[0].value, None);
    }
    let ends = world.events.iter().filter_map(|event| match event {
        ConsumerEvent::EndOfPartition { offset, .. } => Some(*offset),
        _ => None,
    });
    assert_eq!(ends.collect::<Vec<_>>(), [25], "reported once");
    let epochs = world.events.iter().filter_map(|event| match event {
        ConsumerEvent::Batch(batch) => Some((batch.leader_epoch, batch.high_watermark)),
        _ => None,
    });
    assert!(epochs.into_iter().all(|seen| seen == (Epoch(3), 25)));
}

#[test]
fn start_inside_a_batch_skips_the_records_before_it() {
    for start in [3, 7, 24] {
        let mut world = reading(filled(1), StartAt::Offset(start));
        world.run_for(1_000);
        assert_eq!(offsets(&world), (start..25).collect::<Vec<_>>());
    }
}

#[test]
fn start_by_time_is_the_first_record_of_that_time_or_the_end() {
    let at = |millis| StartAt::Timestamp(Timestamp::from_millis(millis));
    for (start, first) in [(at(1_012), 12), (at(0), 0), (at(99_999), 25)] {
        let mut world = reading(filled(1), start);
        world.run_for(1_000);
        assert_eq!(offsets(&world), (first..25).collect::<Vec<_>>());
    }
}

#[test]
fn start_at_the_end_sees_only_what_comes_later() {
    let mut world = reading(filled(1), StartAt::End);
    world.run_for(1_000);
    assert!(offsets(&world).is_empty());
    let log = world.mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    log.append(&batch(CompressionType::None, 25, 2));
    world.run_for(1_000);
    assert_eq!(offsets(&world), [25, 26]);
}

#[test]
fn small_responses_are_enough_to_read_everything() {
    let config = ConsumerConfig {
        max_partition_fetch_bytes: 1,
        ..ConsumerConfig::default()
    };
    let mut world = world_with(filled(3), config);
    for partition in 0..3 {
        let partition = topic_partition("t", partition);
        world.machine.assign(partition, StartAt::Beginning);
    }
    world.run_for(5_000);
    assert_eq!(offsets(&world).len(), 75);
    assert_eq!(world.machine.position(&topic_partition("t", 2)), Some(25));
}

#[test]
fn position_outside_of_the_log_is_reset_as_configured() {
    let cases = [
        (OffsetReset::Earliest, (10..25).collect::<Vec<_>>()),
        (OffsetReset::Latest, Vec::new()),
        (OffsetReset::None, Vec::new()),
    ];
    for (offset_reset, expected) in cases {
        let mut mock = filled(1);
        mock.logs.get_mut(&topic_partition("t", 0)).unwrap().start = 10;
        let config = ConsumerConfig {
            offset_reset,
            ..ConsumerConfig::default()
        };
        let mut world = world_with(mock, config);
        let partition = topic_partition("t", 0);
        world.machine.assign(partition.clone(), StartAt::Offset(2));
        world.run_for(1_000);
        assert_eq!(offsets(&world), expected);
        let reported = ConsumerEvent::OutOfRange {
            partition,
            offset: 2,
        };
        assert!(world.events.contains(&reported));
        let stopped = stop(&world).is_some();
        assert_eq!(stopped, offset_reset == OffsetReset::None);
    }
}

#[test]
fn fetch_events_report_high_watermark_and_log_start() {
    let mut mock = filled(1);
    mock.logs.get_mut(&topic_partition("t", 0)).unwrap().start = 3;
    let mut world = reading(mock, StartAt::Offset(5));
    world.run_for(100);
    let response = world.events.iter().find_map(|event| match event {
        ConsumerEvent::Fetched(response) => Some(response),
        _ => None,
    });
    let response = response.unwrap();
    let seen = (
        response.fetch_offset,
        response.log_start_offset,
        response.high_watermark,
    );
    assert_eq!(seen, (5, 3, 25));
}

#[test]
fn reading_goes_on_after_disconnects_and_retriable_errors() {
    let mut mock = filled(1);
    let rejections = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::KafkaStorageError,
    ];
    for error in rejections {
        let fault = (ApiKey::Fetch, InjectedFault::Reject(error));
        mock.faults.push_back(fault);
    }
    mock.faults
        .push_back((ApiKey::Fetch, InjectedFault::HangUp));
    let mut world = reading(mock, StartAt::Offset(0));
    world.run_for(5_000);
    assert_eq!(offsets(&world), (0..25).collect::<Vec<_>>());
    world.disconnect(1);
    let log = world.mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    log.append(&batch(CompressionType::None, 25, 1));
    world.run_for(2_000);
    assert_eq!(offsets(&world).last(), Some(&25));
}

#[test]
fn offset_not_available_is_retried() {
    let mut mock = filled(1);
    let fault = InjectedFault::Reject(ErrorCode::OffsetNotAvailable);
    mock.faults.push_back((ApiKey::ListOffsets, fault));
    let mut world = reading(mock, StartAt::Beginning);
    world.run_for(1_000);
    assert_eq!(offsets(&world).len(), 25);
}

#[test]
fn non_retriable_error_stops_the_partition() {
    let mut mock = filled(1);
    let error = ErrorCode::TopicAuthorizationFailed;
    let fault = (ApiKey::Fetch, InjectedFault::Reject(error));
    mock.faults.push_back(fault);
    let mut world = reading(mock, StartAt::Offset(4));
    world.run_for(5_000);
    assert_eq!(stop(&world), Some((Some(4), ConsumeFault::Rejected(error))));
    assert_eq!(world.mock.requested(ApiKey::Fetch), 1);
    let partition = topic_partition("t", 0);
    world.machine.assign(partition, StartAt::Offset(20));
    world.run_for(1_000);
    assert_eq!(offsets(&world), (20..25).collect::<Vec<_>>());
}

#[test]
fn deleted_topic_stops_its_partitions() {
    let mut world = reading(filled(1), StartAt::Offset(0));
    world.run_for(1_000);
    let logs = std::mem::take(&mut world.mock.logs);
    world.run_for(1_000);
    assert_eq!(stop(&world), None, "it may be a broker that lags behind");
    world.mock.logs = logs;
    world.run_for(5_000);
    assert_eq!(stop(&world), None);
    world.mock.logs.clear();
    world.run_for(5_000);
    assert_eq!(stop(&world), Some((Some(25), ConsumeFault::Deleted)));
    assert_eq!(world.events.iter().filter(|e| is_stop(e)).count(), 1);
}

#[test]
fn recreated_topic_is_not_read_at_the_old_position() {
    let mut world = reading(filled(1), StartAt::Offset(0));
    world.run_for(1_000);
    world.mock.recreated = 1;
    let partition = topic_partition("t", 0);
    let log = world.mock.logs.get_mut(&partition).unwrap();
    log.append(&batch(CompressionType::None, 25, 5));
    world.run_for(5_000);
    assert_eq!(offsets(&world), (0..25).collect::<Vec<_>>());
    assert_eq!(stop(&world), Some((Some(25), ConsumeFault::Deleted)));
    world.events.clear();
    world.machine.assign(partition, StartAt::Beginning);
    world.run_for(1_000);
    assert_eq!(offsets(&world), (0..30).collect::<Vec<_>>());
}

#[test]
fn topic_that_is_taken_up_again_may_be_another_one_by_then() {
    let mut world = reading(filled(1), StartAt::Offset(0));
    world.run_for(1_000);
    let partition = topic_partition("t", 0);
    world.machine.unassign(&partition);
    world.run_for(1_000);
    world.mock.recreated = 1;
    world.events.clear();
    world.machine.assign(partition, StartAt::Beginning);
    world.run_for(5_000);
    assert_eq!(offsets(&world), (0..25).collect::<Vec<_>>());
    assert_eq!(stop(&world), None);
}

#[test]
fn corrupt_batch_is_never_handed_out() {
    let mut mock = filled(1);
    let log = mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    let mut bytes = log.batches[1].to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    log.batches[1] = bytes.into();
    let mut world = reading(mock, StartAt::Offset(0));
    world.run_for(1_000);
    assert_eq!(offsets(&world), [0, 1, 2, 3, 4]);
    let (offset, fault) = stop(&world).unwrap();
    assert_eq!(offset, Some(5));
    assert!(matches!(fault, ConsumeFault::Corrupt(_)));
}

#[test]
fn bomb_stops_the_partition_within_the_bound() {
    let mut builder = BatchBuilder::new(Compression::of(CompressionType::Zstd));
    let value = vec![0; 1 << 20];
    let record = NewRecord {
        value: Some(&value),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    let mut mock = MockCluster::new(&[1], 1);
    let log = mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    log.append(&builder.build().unwrap());
    let config = ConsumerConfig {
        unpacked_bytes_max: 1 << 16,
        ..ConsumerConfig::default()
    };
    let mut world = world_with(mock, config);
    world
        .machine
        .assign(topic_partition("t", 0), StartAt::Offset(0));
    world.run_for(1_000);
    assert!(matches!(
        stop(&world),
        Some((Some(0), ConsumeFault::Unreadable(_)))
    ));
}

#[test]
fn control_batches_move_the_position_and_are_not_handed_out() {
    let mut mock = MockCluster::new(&[1], 1);
    let log = mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    let mut marker = BatchBuilder::new(Compression::None).control(true);
    let record = NewRecord {
        key: Some(&[0, 0, 0, 1]),
        value: Some(&[0, 0, 0, 0, 0, 0]),
        ..NewRecord::default()
    };
    marker.append(&record).unwrap();
    log.append(&marker.build().unwrap());
    log.append(&batch(CompressionType::None, 1, 1));
    let mut world = reading(mock, StartAt::Offset(0));
    world.run_for(1_000);
    assert_eq!(offsets(&world), [1]);
}

#[test]
fn host_that_takes_nothing_holds_back_the_consumer() {
    let mut world = reading(filled(1), StartAt::Offset(0));
    world.run_for(0);
    // The first fetch completes, but the application polls only one batch.
    let mut taken = 0;
    while taken == 0 {
        world.run_for(1);
        taken = offsets(&world).len();
    }
    assert_eq!(taken, 25, "the world takes all");
    let log = world.mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
    log.append(&batch(CompressionType::None, 25, 1));
    world.machine.set_paused(&topic_partition("t", 0), true);
    world.run_for(2_000);
    let requested = world.mock.requested(ApiKey::Fetch);
    world.run_for(5_000);
    assert_eq!(world.mock.requested(ApiKey::Fetch), requested);
    world.machine.set_paused(&topic_partition("t", 0), false);
    world.run_for(1_000);
    assert_eq!(offsets(&world).len(), 26);
}

#[test]
fn seek_discards_earlier_fetches() {
    let mut world = reading(filled(1), StartAt::Offset(0));
    world.run_for(6);
    let partition = topic_partition("t", 0);
    world.machine.assign(partition, StartAt::Offset(22));
    while let Some(output) = world.machine.poll_output() {
        assert!(!matches!(
            output,
            ClientOutput::Event(ConsumerEvent::Batch(_))
        ));
    }
    world.events.clear();
    world.run_for(1_000);
    assert_eq!(offsets(&world).last(), Some(&24));
    assert!(offsets(&world).ends_with(&[22, 23, 24]));
}

#[test]
fn idle_partition_does_not_slow_one_that_was_positioned_later() {
    let config = ConsumerConfig {
        max_partition_fetch_bytes: 1,
        ..ConsumerConfig::default()
    };
    let mut world = world_with(filled(2), config);
    world.machine.assign(topic_partition("t", 0), StartAt::End);
    world.run_for(100);
    world
        .machine
        .assign(topic_partition("t", 1), StartAt::Offset(0));
    world.run_for(800);
    assert_eq!(
        offsets(&world).len(),
        25,
        "five fetches after one long poll"
    );
}
