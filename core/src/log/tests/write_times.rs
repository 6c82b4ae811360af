//! Retention ages records without timestamps from the last write to their segment.

use super::{
    disk::{Disk, Keep},
    host::{Host, batch_of, dir, fresh},
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    log::{LogEvent, OpenHint},
    time::Timestamp,
};

fn open_at(disk: Disk, hint: OpenHint, now_ms: i64) -> Host {
    let mut host = Host::on(
        disk,
        LogConfig {
            retention_ms: Some(6_000),
            segment_bytes: 200,
            ..LogConfig::default()
        },
        hint,
    );
    host.now.wall = Timestamp::from_millis(now_ms);
    host.open();
    host.run();
    host
}

fn write_at(host: &mut Host, now_ms: i64) {
    host.now.wall = Timestamp::from_millis(now_ms);
    host.append(&batch_of(&[-1], 0, CompressionType::None))
        .unwrap();
    host.flush_all();
}

/// Returns the log start that retention requests at a time.
fn start_at(host: &mut Host, now_ms: i64) -> i64 {
    host.events.clear();
    host.with(|log, cx| log.apply_retention(cx, Timestamp::from_millis(now_ms), log.end()));
    host.run();
    let starts = host.events.iter().map(|event| match event {
        LogEvent::RetentionDue { start, .. } => *start,
        _ => 0,
    });
    starts.max().unwrap_or(0)
}

/// Two segments: offsets 0 and 1, last written at 5000, and offset 2, written at 7000.
fn written() -> Host {
    let mut host = open_at(Disk::new(), fresh(), 0);
    for now_ms in [0, 5_000, 7_000] {
        write_at(&mut host, now_ms);
    }
    host
}

#[test]
fn age_counts_from_the_last_write_across_restarts() {
    for restarts in 0..3 {
        let mut host = written();
        for _ in 0..restarts {
            let (disk, hint) = host.stop();
            host = open_at(disk, hint, 10_000);
        }
        let starts = [11_000, 11_001, 13_000, 13_001].map(|now_ms| start_at(&mut host, now_ms));
        assert_eq!(starts, [0, 2, 2, 3], "{restarts} restarts");
    }
}

#[test]
fn unrecorded_write_ages_from_the_restart() {
    let mut host = written();
    assert_eq!(start_at(&mut host, 8_000), 0);
    write_at(&mut host, 9_000);
    host.disk.crash(Keep::None);
    let mut host = open_at(host.disk, fresh(), 10_000);
    assert_eq!(
        [11_001, 16_000, 16_001].map(|now_ms| start_at(&mut host, now_ms)),
        [2, 2, 4]
    );
}

#[test]
fn corrupt_file_only_delays_deletion() {
    let (mut disk, hint) = written().stop();
    let mut file = disk.files(&dir())["write-times"].clone();
    file[28] = 0;
    disk.overwrite(&dir().join("write-times"), Some(file));
    let mut host = open_at(disk, hint, 10_000);
    assert_eq!(
        [16_000, 16_001].map(|now_ms| start_at(&mut host, now_ms)),
        [0, 3]
    );
}

#[test]
fn file_bytes_are_frozen() {
    let (disk, _) = written().stop();
    let hex: String = disk.files(&dir())["write-times"]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    assert_eq!(
        hex,
        concat!(
            "0001ad9f841e00000002",
            "0000000000000001000000010000000000001388",
            "0000000000000002000000010000000000001b58"
        )
    );
}
