//! Record validation and deduplication, with real files and restarts.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use seedlog_core::batch::{
    Batch, BatchBuilder, Compression, NewRecord, ProducerState, TimestampType,
};
use seedlog_test_support::{broker::Site, data::now_ms, paths::temp_dir, raw::Connection};

fn batch(producer: ProducerState, timestamps: &[i64]) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None).producer(producer);
    for &timestamp in timestamps {
        builder
            .append(&NewRecord {
                timestamp,
                ..NewRecord::default()
            })
            .unwrap();
    }
    builder.build_batch().unwrap()
}

/// Returns the error code and the base offset.
fn produce(client: &mut Connection, topic: &str, batch: &Batch) -> (i16, i64) {
    client.await_topic(topic);
    let produced = client
        .produce(topic, -1, &[(0, batch.to_bytes().to_vec())])
        .unwrap();
    (produced[0].error, produced[0].base_offset)
}

#[test]
fn retention_keeps_a_fresh_record_under_an_old_max_timestamp() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "log.retention.check.interval.ms=50\n").start();
    let mut client = Connection::to(broker.address());
    let now = now_ms();
    let old = now - 8 * 86_400_000;
    let mut mixed = batch(ProducerState::NONE, &[old, now, old]);
    mixed.restamp(TimestampType::CreateTime, old);
    assert_eq!(produce(&mut client, "mixed", &mixed), (0, 0));
    // The deletion of this later batch shows that retention has run.
    assert_eq!(
        produce(&mut client, "old", &batch(ProducerState::NONE, &[old])),
        (0, 0)
    );
    let deadline = Instant::now() + Duration::from_secs(30);
    while client.offset_at("old", 0, -2).unwrap() != (0, -1, 1) {
        assert!(Instant::now() < deadline, "retention did not run");
        thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(client.offset_at("mixed", 0, now).unwrap(), (0, now, 1));
}

#[test]
fn retries_are_recognised_after_every_kind_of_restart() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let endings = [
        "kill",
        "stop",
        "kill",
        "corrupt",
        "remove",
        "delete records",
        "kill",
    ];
    for (ending, next) in endings.into_iter().zip((0_i32..).step_by(3)) {
        let broker = site.start();
        let mut client = Connection::to(broker.address());
        for base_sequence in (next - 5).max(0)..next + 3 {
            let producer = ProducerState {
                producer_id: 1,
                producer_epoch: 0,
                base_sequence,
            };
            assert_eq!(
                produce(&mut client, "orders", &batch(producer, &[now_ms()])),
                (0, base_sequence.into())
            );
        }
        if ending == "delete records" {
            assert_eq!(
                client.delete_records("orders", 0, -1).unwrap(),
                (i64::from(next) + 3, 0)
            );
        }
        if matches!(ending, "kill" | "delete records") {
            broker.kill();
            continue;
        }
        assert!(broker.stop().success());
        let files = fs::read_dir(site.partition("orders", 0))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let snapshots: Vec<_> = files
            .filter(|path| path.extension().is_some_and(|suffix| suffix == "snapshot"))
            .collect();
        assert!(!snapshots.is_empty());
        for path in snapshots {
            match ending {
                "corrupt" => fs::write(path, "not a snapshot").unwrap(),
                "remove" => fs::remove_file(path).unwrap(),
                _ => {}
            }
        }
    }
}
