//! Lets a test see, delay and fail the file operations of a [`Host`] one by one.
//!
//! They wait in `host.queue`, in order. The host's own methods take over whatever is left there.

use super::{
    disk::{Disk, Keep},
    host::Host,
};
use crate::{
    config::LogConfig,
    event::Event,
    ids::Offset,
    log::{Log, LogContext, LogEvent, OpenHint},
    storage::{Completion, FaultKind, FileOp, StorageFault, StorageOp},
};

/// As [`Host::with`], but the operations stay in the queue.
pub(super) fn call<T>(host: &mut Host, call: impl FnOnce(&mut Log, &mut LogContext<'_>) -> T) -> T {
    let mut cx = LogContext {
        now: host.now,
        storage: &mut host.queue,
        events: &mut host.events,
        planted: host.planted,
    };
    call(&mut host.log, &mut cx)
}

pub(super) fn perform(host: &mut Host, op: StorageOp) {
    let (id, result) = (op.id, host.disk.run(op.op));
    call(host, |log, cx| {
        log.on_completion(cx, Completion { id, result })
    });
}

pub(super) fn fail(host: &mut Host, op: &StorageOp, kind: FaultKind) {
    let (id, result) = (op.id, Err(StorageFault::new(kind)));
    call(host, |log, cx| {
        log.on_completion(cx, Completion { id, result })
    });
}

/// Takes the next operation. Time passes while a cleaner pass waits for it.
pub(super) fn next_op(host: &mut Host) -> Option<StorageOp> {
    for _ in 0..20 {
        if !host.queue.is_empty() || !host.log.is_compacting() {
            break;
        }
        host.now.instant = host.log.deadline()?;
        call(host, |log, cx| log.on_timeout(cx));
    }
    host.queue.pop()
}

/// Performs up to `count` operations, and returns them.
pub(super) fn steps(host: &mut Host, count: usize) -> Vec<FileOp> {
    let step = |_: usize| {
        let op = next_op(host)?;
        let performed = op.op.clone();
        perform(host, op);
        Some(performed)
    };
    (0..count).map_while(step).collect()
}

/// Performs operations until there are none, and returns them.
pub(super) fn trace(host: &mut Host) -> Vec<FileOp> {
    let ops = steps(host, 1000);
    assert!(ops.len() < 1000, "the work does not end");
    ops
}

/// Performs operations up to the first that matches, and returns that one unperformed.
pub(super) fn hold(host: &mut Host, is_wanted: impl Fn(&FileOp) -> bool) -> StorageOp {
    for _ in 0..1000 {
        let op = next_op(host).expect("the operation is submitted");
        if is_wanted(&op.op) {
            return op;
        }
        perform(host, op);
    }
    panic!("the work does not end");
}

/// Returns whether an operation opens a file, or renames one to a name, that ends with `suffix`.
pub(super) fn names(op: &FileOp, suffix: &str) -> bool {
    matches!(op, FileOp::Open { path, .. } | FileOp::Rename { to: path, .. } if path.name().ends_with(suffix))
}

/// Returns whether an operation is an append or writes a cleaner's output. No other write leaves the disk's reserve.
pub(super) fn writes_batches(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { data, .. } if data.leaves_reserve)
}

pub(super) fn count_named(ops: &[FileOp], suffix: &str) -> usize {
    ops.iter().filter(|op| names(op, suffix)).count()
}

pub(super) fn read_lengths(ops: &[FileOp]) -> Vec<u32> {
    let length = |op: &FileOp| match op {
        FileOp::Read { len, .. } => Some(*len),
        _ => None,
    };
    ops.iter().filter_map(length).collect()
}

/// Returns the offsets in the names of the files that end with `suffix`.
pub(super) fn file_offsets(host: &Host, suffix: &str) -> Vec<Offset> {
    let names = host.disk.names(host.log.dir());
    let offset = |name: &String| name.strip_suffix(suffix)?.get(..20)?.parse::<Offset>().ok();
    names.iter().filter_map(offset).collect()
}

pub(super) fn path_of(offset: Offset, suffix: &str) -> String {
    format!("orders-0/{offset:020}{suffix}")
}

pub(super) fn count_notices(host: &Host, is_wanted: impl Fn(&Event) -> bool) -> usize {
    let events = host.events.iter();
    events
        .filter(|it| matches!(it, LogEvent::Notice(event) if is_wanted(event)))
        .count()
}

pub(super) fn has_failed_directory(host: &Host) -> bool {
    let mut events = host.events.iter();
    events.any(|it| matches!(it, LogEvent::SyncFailed { .. }))
}

/// Starts to open a log.
pub(super) fn opening(disk: Disk, config: LogConfig, hint: OpenHint) -> Host {
    let mut host = Host::on(disk, config, hint);
    call(&mut host, |log, cx| log.open(cx));
    host
}

pub(super) fn restarted(host: Host) -> Host {
    let (config, now) = (LogConfig::clone(host.log.config()), host.now);
    let (disk, hint) = host.stop();
    let mut host = Host::opened(disk, config, hint);
    host.now = now;
    host
}

/// Opens a copy of the log as a crash would leave it now.
pub(super) fn crashed(host: &Host, keep: Keep) -> Host {
    let mut disk = host.disk.clone();
    disk.crash(keep);
    let hint = OpenHint {
        log_start: host.log.start(),
        ..OpenHint::default()
    };
    Host::opened(disk, LogConfig::clone(host.log.config()), hint)
}

/// Lets all delays pass, and checks that only the files of the log's segments are still open.
pub(super) fn check_no_leak(host: &mut Host, context: &str) {
    for _ in 0..20 {
        trace(host);
        let Some(deadline) = host.log.deadline() else {
            break;
        };
        host.now.instant = deadline;
        call(host, |log, cx| log.on_timeout(cx));
    }
    let owned = host.log.segments().iter().flat_map(|it| it.open_files());
    assert_eq!(
        host.disk.open_files(),
        owned.count(),
        "open files: {context}"
    );
}
