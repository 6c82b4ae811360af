//! Logs with a regular layout, for tests that name exact positions, and a driver that steps through their operations.
//!
//! A batch has two records and 100 bytes, unless a test scales it. A segment has ten batches, with index entries at its batches
//! 2, 4, 6 and 8.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    disk::Disk,
    host::{Host, fresh},
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    capacity::Capacity,
    config::LogConfig,
    event::{Event, OfflineReason},
    ids::Offset,
    log::{
        FetchSlice, Listing, Log, LogContext, LogEvent, LookupTarget, RangeOptions, ReadError,
        ReadForm, ReadRequest, TailPolicy,
    },
    planted::PlantedSet,
    storage::{Completion, FaultKind, FileOp, StorageFault, StorageOp},
};

/// Turns an endless loop of operations into a failure.
const OPERATIONS_MAX: u64 = 20_000;

/// The position of a batch's format version, and of its checksum.
pub(super) const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;

/// Returns the timestamp of the record at `offset`.
pub(super) const fn time_of(offset: Offset) -> i64 {
    1000 + 5 * offset
}

/// Builds a batch of exactly this size, with records at `timestamp` and 5 ms later.
pub(super) fn sized(timestamp: i64, bytes: u32) -> Bytes {
    let build = |longer_varints: u32| {
        let value = vec![1; (bytes - 75 - longer_varints) as usize];
        let mut builder = BatchBuilder::new(Compression::None);
        for (timestamp, value) in [(timestamp, Some(&value[..])), (timestamp + 5, None)] {
            let record = NewRecord::new(timestamp, None, value);
            builder.append(&record).unwrap();
        }
        builder.build().unwrap()
    };
    let mut batches = (0..5).map(build);
    batches.find(|it| it.len() == bytes as usize).unwrap()
}

pub(super) fn layout(batch_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes: 10 * batch_bytes,
        index_interval_bytes: 3 * batch_bytes / 2,
        retention_ms: Some(0),
        ..LogConfig::default()
    }
}

pub(super) fn log_of(config: LogConfig, batches: impl IntoIterator<Item = Bytes>) -> Host {
    let mut host = Host::opened(Disk::new(), config, fresh());
    host.budget = OPERATIONS_MAX;
    for batch in batches {
        host.append(&batch).unwrap();
    }
    assert!(host.run());
    host
}

pub(super) fn extend(host: &mut Host, batches: usize, bytes: u32) {
    for _ in 0..batches {
        host.append(&sized(time_of(host.log.end()), bytes)).unwrap();
    }
    assert!(host.run());
}

/// Returns a log that is not flushed.
pub(super) fn scaled(batches: usize, bytes: u32) -> Host {
    let mut host = log_of(layout(bytes), []);
    extend(&mut host, batches, bytes);
    host
}

pub(super) fn written(batches: usize) -> Host {
    scaled(batches, 100)
}

/// Returns a restarted log with segments at 0, 20, 40 and 60, which ends at 70.
pub(super) fn stored() -> Host {
    restart(written(35))
}

/// Makes the following appends stay in the tail.
pub(super) fn use_journal(host: &mut Host) {
    host.log.tail_mut().set_policy(TailPolicy {
        journal_bytes_max: 1 << 20,
        bypasses_cache: false,
    });
}

/// Returns a log whose offsets 36 to 39 are only in the tail.
pub(super) fn partly_written() -> Host {
    let mut host = written(18);
    use_journal(&mut host);
    extend(&mut host, 2, 100);
    assert_eq!(host.log.written_end(), 36);
    host
}

pub(super) fn restart(host: Host) -> Host {
    restart_after(host, |_| {})
}

/// Stops a log, and lets `change` alter the disk or the settings before it opens again.
pub(super) fn restart_after(host: Host, change: impl FnOnce(&mut Host)) -> Host {
    let (config, integrity) = (LogConfig::clone(host.log.config()), host.log.integrity);
    let (disk, hint) = host.stop();
    let mut host = Host::on(disk, config, hint);
    (host.budget, host.log.integrity) = (OPERATIONS_MAX, integrity);
    change(&mut host);
    host.open();
    assert!(host.run());
    host
}

/// Gives every kind of read its smallest size.
pub(super) fn shrink_reads(host: &mut Host) {
    let capacities = [
        Capacity::HeaderReadBytes,
        Capacity::FetchReadBytes,
        Capacity::IndexSearchEntries,
        Capacity::LookupChunkBytes,
        Capacity::RebuildChunkBytes,
    ];
    let shrink = |planted, capacity: Capacity| capacity.shrunk(planted, 1);
    host.planted = capacities.into_iter().fold(PlantedSet::NONE, shrink);
}

pub(super) fn path(base: Offset, extension: &str) -> String {
    format!("orders-0/{base:020}.{extension}")
}

pub(super) fn content(host: &Host, base: Offset, extension: &str) -> Vec<u8> {
    host.disk.content(&path(base, extension)).unwrap().to_vec()
}

pub(super) fn flip(host: &mut Host, base: Offset, at: usize) {
    host.disk.tamper(&path(base, "log"), |it| it[at] ^= 1);
}

pub(super) fn listing(until: Offset, verifies_transactional: bool) -> ReadForm {
    ReadForm::Range(RangeOptions {
        listing: Some(Listing {
            until,
            verifies_transactional,
        }),
        ..RangeOptions::default()
    })
}

pub(super) fn request(
    host: &mut Host,
    offset: Offset,
    form: ReadForm,
    max_bytes: u32,
) -> ReadRequest {
    ReadRequest {
        form,
        max_bytes,
        ..host.request(offset)
    }
}

/// Reads without a driver, so that only the log verifies anything.
pub(super) fn fetch(
    host: &mut Host,
    offset: Offset,
    form: ReadForm,
    max_bytes: u32,
) -> Result<FetchSlice, ReadError> {
    let request = request(host, offset, form, max_bytes);
    host.plan(request)
}

pub(super) fn find(host: &mut Host, timestamp: i64) -> Option<Offset> {
    let found = host.lookup(LookupTarget::Timestamp(timestamp)).unwrap();
    found.map(|it| it.offset)
}

pub(super) fn check_retention(host: &mut Host) {
    let (now, end) = (host.now.wall, host.log.end());
    host.with(|log, cx| log.apply_retention(cx, now, end));
}

/// Also returns the number of reads that `action` has caused, and their size.
pub(super) fn cost<T>(host: &mut Host, action: impl FnOnce(&mut Host) -> T) -> (T, u64, u64) {
    let (reads, bytes) = (host.reads, host.read_bytes);
    let result = action(host);
    assert!(host.run());
    (result, host.reads - reads, host.read_bytes - bytes)
}

pub(super) fn rebuilds(host: &Host) -> usize {
    let is_rebuild = |it: &&LogEvent| matches!(it, LogEvent::Notice(Event::IndexRebuilt { .. }));
    host.events.iter().filter(is_rebuild).count()
}

/// Returns the position and the reason with which the log went offline.
pub(super) fn offline(host: &Host) -> Option<(Option<u64>, OfflineReason)> {
    host.events.iter().find_map(|event| match event {
        LogEvent::Offline { at, reason, .. } => Some((*at, *reason)),
        _ => None,
    })
}

/// Operations that the host does not see, with the tick of their submission.
#[derive(Default)]
pub(super) struct Held(VecDeque<(u64, StorageOp)>);

impl Held {
    pub(super) fn call<T>(
        &mut self,
        host: &mut Host,
        call: impl FnOnce(&mut Log, &mut LogContext<'_>) -> T,
    ) -> T {
        let tick = host.disk.tick;
        host.with(|log, cx| {
            let result = call(log, cx);
            while let Some(op) = cx.storage.pop() {
                self.0.push_back((tick, op));
            }
            result
        })
    }

    /// Performs or fails the oldest operation, and returns its kind.
    pub(super) fn step(
        &mut self,
        host: &mut Host,
        fault: impl FnOnce(&FileOp) -> Option<FaultKind>,
    ) -> Option<&'static str> {
        let (tick, StorageOp { id, op }) = self.0.pop_front()?;
        host.budget -= 1;
        let result = match fault(&op) {
            Some(kind) => Err(StorageFault::new(kind)),
            None => host.disk.perform(&op, tick),
        };
        let completion = Completion { id, result };
        self.call(host, |log, cx| log.on_completion(cx, completion));
        Some(kind_of(&op))
    }

    /// Performs all operations, of which the first of the given kind fails. Returns their kinds.
    pub(super) fn run(
        &mut self,
        host: &mut Host,
        mut fault: Option<(&str, FaultKind)>,
    ) -> Vec<&'static str> {
        let mut select = |op: &FileOp| Some(fault.take_if(|it| it.0 == kind_of(op))?.1);
        std::iter::from_fn(|| self.step(host, &mut select)).collect()
    }
}

const fn kind_of(op: &FileOp) -> &'static str {
    match op {
        FileOp::List { .. } | FileOp::Read { .. } => "read",
        FileOp::CreateDir { .. } | FileOp::Open { .. } => "open",
        FileOp::Write { .. } | FileOp::WriteMany { .. } => "write",
        FileOp::Reserve { .. } => "reserve",
        FileOp::Truncate { .. } => "truncate",
        FileOp::Sync { .. } => "sync",
        FileOp::Rename { .. } => "rename",
        FileOp::Remove { .. } | FileOp::RemoveDir { .. } => "remove",
        FileOp::Close { .. } => "close",
    }
}
