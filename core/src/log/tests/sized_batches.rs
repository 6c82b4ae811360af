//! Logs of one-record batches with exact sizes, so that a test can name every offset and position.

use bytes::Bytes;

use super::{
    disk::Disk,
    host::{Host, fresh},
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    config::LogConfig,
    ids::Offset,
    log::{LogEvent, TailPolicy},
    storage::{FaultKind, FileOp, StorageFault},
};

pub(super) const FIRST_SEGMENT: &str = "orders-0/00000000000000000000.log";
/// A segment size that no test reaches.
pub(super) const LARGE: u32 = 1 << 30;
pub(super) const NO_SPACE: StorageFault = StorageFault::new(FaultKind::NoSpace);
pub(super) const IO_ERROR: StorageFault = StorageFault::new(FaultKind::Io);

pub(super) fn sized(size: usize) -> Bytes {
    let mut candidates = (68..=72).map(|overhead| {
        let mut builder = BatchBuilder::new(Compression::None);
        let value = vec![b'v'; size - overhead];
        builder
            .append(&NewRecord::new(1000, None, Some(&value)))
            .unwrap();
        builder.build().unwrap()
    });
    candidates.find(|it| it.len() == size).unwrap()
}

/// Returns the bytes of a log that has batches of these sizes.
pub(super) fn stored(sizes: &[usize]) -> Vec<u8> {
    let batches = (0..).zip(sizes).flat_map(|(offset, size)| {
        let mut bytes = sized(*size).to_vec();
        bytes[..8].copy_from_slice(&Offset::to_be_bytes(offset));
        bytes[12..16].copy_from_slice(&1_i32.to_be_bytes());
        bytes
    });
    batches.collect()
}

/// Returns a log with one flushed batch of 100 bytes. Each later batch gets an index entry.
pub(super) fn flushed_log(segment_bytes: u32) -> Host {
    let config = LogConfig {
        segment_bytes,
        index_interval_bytes: 1,
        ..LogConfig::default()
    };
    let mut host = Host::opened(Disk::new(), config, fresh());
    add(&mut host, &[100]);
    assert!(host.flush_all());
    host.events.clear();
    host
}

/// As [`flushed_log`], but the journal takes its next batches.
pub(super) fn journaled_log(segment_bytes: u32) -> Host {
    let mut host = flushed_log(segment_bytes);
    set_policy(&mut host, 1 << 20, false);
    host
}

pub(super) fn set_policy(host: &mut Host, journal_bytes_max: usize, bypasses_cache: bool) {
    host.log.tail_mut().set_policy(TailPolicy {
        journal_bytes_max,
        bypasses_cache,
    });
}

pub(super) fn enable_compaction(host: &mut Host) {
    let mut config = LogConfig::clone(host.log.config());
    config.cleanup_policy.compact = true;
    host.log.set_config(config.into());
}

/// Appends a batch, and leaves its operations pending.
pub(super) fn submit(host: &mut Host, size: usize) {
    host.append(&sized(size)).unwrap();
}

/// Appends batches, and performs the operations of each.
pub(super) fn add(host: &mut Host, sizes: &[usize]) {
    for size in sizes {
        submit(host, *size);
        host.run();
    }
}

pub(super) fn write_tail(host: &mut Host) {
    host.with(|log, cx| log.write_tail(cx.storage, cx.now.instant));
}

pub(super) fn is_batch_write(op: &FileOp) -> bool {
    op.parts().iter().any(|it| !it.head.as_slice().is_empty())
}

/// Returns the base offsets of the batches in memory, and checks that the tail's usage accounts for exactly those.
pub(super) fn cached(host: &Host) -> Vec<Offset> {
    let (tail, usage) = (host.log.tail(), host.log.tail().usage());
    let batches = tail.batches_from(Offset::MIN);
    let size: usize = batches.clone().map(|it| it.data.len()).sum();
    assert!(
        (size..=size + 200 * batches.len()).contains(&usage.bytes),
        "{usage:?}"
    );
    if host.unperformed().count() == 0 {
        assert_eq!(usage.writing_bytes, 0);
    }
    batches.map(|it| it.span.base).collect()
}

pub(super) fn count_events(host: &Host, is_wanted: impl Fn(&LogEvent) -> bool) -> usize {
    host.events.iter().filter(|it| is_wanted(it)).count()
}
