//! A lookup by time after a restart finds its segment from the stored largest timestamps.

use super::{
    disk::Disk,
    host::{Host, batch_of, dir, fresh},
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    ids::Epoch,
    log::{AppendBatch, LookupTarget, OpenHint},
};

const SEGMENTS: i64 = 100;

fn open(disk: Disk, hint: OpenHint, is_enabled: bool) -> Host {
    let config = LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    };
    let mut host = Host::on(disk, config, hint);
    host.log.integrity.stores_max_timestamps = is_enabled;
    host.open();
    host.run();
    host
}

/// Each record fills a segment.
fn write(host: &mut Host, epoch: i32, timestamps: impl Iterator<Item = i64>) {
    for timestamp in timestamps {
        let batch = batch_of(&[timestamp], 0, CompressionType::None);
        let batch = AppendBatch::split(&batch).unwrap();
        host.with(|log, cx| log.append(cx, batch, Epoch(epoch)))
            .unwrap();
        host.flush_all();
    }
}

/// The record at offset `n` has the timestamp `10 * n`.
fn written(is_enabled: bool) -> (Disk, OpenHint) {
    let mut host = open(Disk::new(), fresh(), is_enabled);
    write(&mut host, 1, (0..SEGMENTS).map(|offset| 10 * offset));
    host.stop()
}

/// Returns the offset at a time, and how many files the lookup has opened.
fn find(host: &mut Host, timestamp: i64) -> (i64, usize) {
    let before = host.disk.open_files();
    let found = host.lookup(LookupTarget::Timestamp(timestamp)).unwrap();
    (found.unwrap().offset, host.disk.open_files() - before)
}

#[test]
fn lookup_opens_only_the_segment_with_the_result_after_any_number_of_restarts() {
    let (mut disk, mut hint) = written(true);
    for offset in [90, 50, 97] {
        let mut host = open(disk, hint, true);
        let (found, opened) = find(&mut host, 10 * offset - 5);
        assert!(found == offset && opened <= 3, "{found}, {opened} files");
        (disk, hint) = host.stop();
    }
}

#[test]
fn log_from_below_level_8_gets_its_entries_from_the_first_lookup() {
    let (disk, hint) = written(false);
    assert!(disk.files(&dir()).keys().all(|name| name != "write-times"));
    let mut host = open(disk, hint, true);
    assert!(find(&mut host, 985).1 > 100);

    let (disk, hint) = host.stop();
    let (found, opened) = find(&mut open(disk, hint, true), 905);
    assert!(found == 91 && opened <= 3, "{found}, {opened} files");
}

#[test]
fn entries_of_truncated_records_are_ignored() {
    let (disk, hint) = written(true);
    let stale = disk.files(&dir())["write-times"].clone();
    let mut host = open(disk, hint, true);
    host.with(|log, cx| log.truncate_to(cx, 50));
    host.run();
    write(&mut host, 2, (50..SEGMENTS).map(|offset| 5_000 + offset));

    let (mut disk, hint) = host.stop();
    disk.overwrite(&dir().join("write-times"), Some(stale));
    assert_eq!(find(&mut open(disk, hint, true), 5_060).0, 60);
}

#[test]
fn entry_bytes_are_frozen() {
    let (disk, _) = written(true);
    let entry = &disk.files(&dir())["write-times"][30..50];
    let hex: String = entry.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "0000000000000001bc4b2993000000000000000a");
}
