//! A stopped log that a test alters and opens, and a host that records each file operation as text.
//!
//! File names lack their leading zeros here, as in `20.log`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    disk::{Disk, Keep},
    host::{Host, TOPIC_ID, dir, fresh},
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    config::LogConfig,
    event::{Event, OfflineReason},
    ids::{Epoch, Offset},
    log::{
        AppendBatch, EPOCH_FILE, FlushSet, Integrity, Log, LogContext, LogEvent, LogState,
        OpenHint, Replicas,
        checkpoint::{encode_epochs, parse_epochs, with_checksum},
        scan::BatchMetadata,
        segment::parse_name,
    },
    planted::PlantedSet,
    storage::{Completion, FaultKind, FileId, FileOp, FilePath, StorageFault, StorageOp},
};

/// Builds a batch of two records. With a `padding` of 0 it has 100 bytes.
pub(super) fn padded(base: Offset, epoch: i32, timestamp: i64, padding: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(base)
        .leader_epoch(Epoch(epoch));
    for len in [12, 13 + padding] {
        let value = vec![b'v'; len];
        let record = NewRecord::new(timestamp, None, Some(&value));
        builder.append(&record).unwrap();
    }
    builder.build().unwrap()
}

/// Epoch 1 ends at offset 30, where epoch 2 begins.
pub(super) fn batch_at(base: Offset) -> Bytes {
    padded(base, if base < 30 { 1 } else { 2 }, 1000 + base % 1000, 0)
}

pub(super) fn batches_below(end: Offset) -> impl Iterator<Item = Bytes> {
    (0..end).step_by(2).map(batch_at)
}

/// A segment takes ten batches, and its index has entries at the positions 200, 400, 600 and 800.
pub(super) fn ten_batches() -> LogConfig {
    LogConfig {
        segment_bytes: 1000,
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

pub(super) fn path_of(name: &str) -> String {
    let numbered = name.split_once('.');
    match numbered.and_then(|(base, suffix)| Some((base.parse::<Offset>().ok()?, suffix))) {
        Some((base, suffix)) => format!("orders-0/{base:020}.{suffix}"),
        None => format!("orders-0/{name}"),
    }
}

fn short(name: &str) -> String {
    parse_name(name).map_or_else(|| name.to_owned(), |(base, rest)| format!("{base}{rest}"))
}

pub(super) fn files_of(disk: &Disk) -> BTreeMap<String, Vec<u8>> {
    let files = disk.files(&dir()).into_iter();
    files.map(|(name, bytes)| (short(&name), bytes)).collect()
}

/// A partition directory, and all that a broker opens it with. Each method returns an altered copy.
#[derive(Clone)]
pub(super) struct Stored {
    pub(super) disk: Disk,
    pub(super) config: LogConfig,
    pub(super) hint: OpenHint,
    pub(super) integrity: Integrity,
    pub(super) planted: PlantedSet,
    leader_epoch: Option<Epoch>,
    fault: Option<(&'static str, FaultKind)>,
    batches: Vec<Bytes>,
}

impl Stored {
    /// The offsets 0 to 55, in the segments 0, 20 and 40.
    pub(super) fn new() -> Self {
        Self::of(ten_batches(), batches_below(56))
    }

    pub(super) fn of(config: LogConfig, batches: impl IntoIterator<Item = Bytes>) -> Self {
        let batches = Vec::from_iter(batches);
        let integrity = Integrity {
            writes_checksums: true,
            ..Integrity::default()
        };
        let mut host = Host::opened(Disk::new(), config.clone(), fresh());
        host.log.integrity = integrity;
        for bytes in &batches {
            let batch = AppendBatch::split(bytes).unwrap();
            host.with(|log, cx| log.append_as_is(cx, batch)).unwrap();
            host.run();
        }
        let (disk, mut hint) = host.stop();
        (hint.fresh, hint.shared_name) = (Some(TOPIC_ID), true);
        Self {
            disk,
            config,
            hint,
            integrity,
            planted: PlantedSet::NONE,
            leader_epoch: None,
            fault: None,
            batches,
        }
    }

    pub(super) fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut copy = self.clone();
        change(&mut copy);
        copy
    }

    pub(super) fn checkpointed(&self, recovery_point: Offset, synced: Offset) -> Self {
        self.with(|it| (it.hint.recovery_point, it.hint.synced) = (recovery_point, synced))
    }

    pub(super) fn crashed(&self, recovery_point: Offset, synced: Offset) -> Self {
        self.checkpointed(recovery_point, synced)
            .with(|it| it.hint.clean = false)
    }

    pub(super) fn start(&self, log_start: Offset) -> Self {
        self.with(|it| it.hint.log_start = log_start)
    }

    /// As the metadata log, whose name no other topic has had.
    pub(super) fn unshared(&self) -> Self {
        self.with(|it| it.hint.shared_name = false)
    }

    pub(super) fn unverified(&self) -> Self {
        self.with(|it| it.integrity.is_start_unverified = true)
    }

    pub(super) fn compacted(&self) -> Self {
        self.with(|it| it.config.cleanup_policy.compact = true)
    }

    pub(super) fn replicas(&self, count: usize) -> Self {
        self.with(|it| it.integrity.replicas = Some(Replicas::of(count)))
    }

    pub(super) fn in_epoch(&self, epoch: i32) -> Self {
        self.with(|it| it.leader_epoch = Some(Epoch(epoch)))
    }

    /// Fails the first operation whose text starts with `op`.
    pub(super) fn failing(&self, op: &'static str, kind: FaultKind) -> Self {
        self.with(|it| it.fault = Some((op, kind)))
    }

    /// The log of [`Self::new`] at feature level 4, which has no checksums in checkpoints.
    pub(super) fn level_4(&self) -> Self {
        self.with(|it| it.integrity.writes_checksums = false)
            .epochs(&[(1, 0), (2, 30)])
    }

    pub(super) fn epochs(&self, entries: &[(i32, Offset)]) -> Self {
        let entries = Vec::from_iter(entries.iter().map(|&(epoch, at)| (Epoch(epoch), at)));
        let mut text = encode_epochs(&entries);
        if self.integrity.writes_checksums {
            text = with_checksum(&text);
        }
        self.file(EPOCH_FILE, text.as_bytes())
    }

    pub(super) fn file(&self, name: &str, bytes: &[u8]) -> Self {
        self.with(|it| it.disk.put(&path_of(name), bytes))
    }

    pub(super) fn patched(&self, name: &str, at: usize, bytes: &[u8]) -> Self {
        let patch = |file: &mut Vec<u8>| file[at..at + bytes.len()].copy_from_slice(bytes);
        self.with(|it| it.disk.tamper(&path_of(name), patch))
    }

    pub(super) fn resized(&self, name: &str, len: usize) -> Self {
        self.with(|it| it.disk.tamper(&path_of(name), |file| file.resize(len, 0)))
    }

    /// Removes the files whose names start with one of the space-separated `prefixes`.
    pub(super) fn without(&self, prefixes: &str) -> Self {
        let mut copy = self.clone();
        for name in files_of(&self.disk).keys() {
            if prefixes.split(' ').any(|prefix| name.starts_with(prefix)) {
                copy.disk.remove(&path_of(name));
            }
        }
        copy
    }

    pub(super) fn with_empty_segment(&self, base: Offset) -> Self {
        let add = |log: Self, suffix| log.file(&format!("{base}.{suffix}"), b"");
        ["log", "index", "timeindex"]
            .into_iter()
            .fold(self.clone(), add)
    }

    /// Starts the recovery, but performs no operation yet.
    pub(super) fn opening(&self) -> Traced {
        let mut host = Host::on(self.disk.clone(), self.config.clone(), self.hint);
        (host.log.integrity, host.planted) = (self.integrity, self.planted);
        let mut traced = Traced {
            host,
            stored: self.clone(),
            names: BTreeMap::new(),
            waiting: Vec::new(),
            performed: Vec::new(),
            fault: self.fault,
        };
        traced.call(|log, cx| match self.leader_epoch {
            Some(epoch) => log.open_in_epoch(cx, epoch),
            None => log.open(cx),
        });
        traced
    }

    pub(super) fn open(&self) -> Traced {
        let mut traced = self.opening();
        traced.run();
        traced
    }

    /// Opens the log, and forgets the operations and events of its recovery.
    pub(super) fn in_service(&self) -> Traced {
        let mut traced = self.open();
        assert!(traced.host.log.is_open(), "{}", traced.outcome());
        traced.forget();
        traced
    }
}

pub(super) struct Traced {
    pub(super) host: Host,
    /// The start of the text of the next operation to fail.
    pub(super) fault: Option<(&'static str, FaultKind)>,
    stored: Stored,
    names: BTreeMap<FileId, String>,
    /// With the tick of the submission, and the text.
    waiting: Vec<(u64, StorageOp, String)>,
    performed: Vec<String>,
}

impl Traced {
    pub(super) fn call<T>(&mut self, call: impl FnOnce(&mut Log, &mut LogContext<'_>) -> T) -> T {
        let host = &mut self.host;
        let mut cx = LogContext {
            now: host.now,
            storage: &mut host.queue,
            events: &mut host.events,
            planted: host.planted,
        };
        let result = call(&mut host.log, &mut cx);
        while let Some(op) = self.host.queue.pop() {
            if let FileOp::Open { file, path, .. } = &op.op {
                self.names.insert(*file, short(path.name()));
            }
            let text = self.describe(&op.op);
            self.waiting.push((self.host.disk.tick, op, text));
        }
        result
    }

    fn describe(&self, op: &FileOp) -> String {
        let name = |file: &FileId| self.names[file].clone();
        match op {
            FileOp::List { .. } => "list".to_owned(),
            FileOp::CreateDir { .. } => "mkdir".to_owned(),
            FileOp::Open { file, create, .. } if *create => format!("create {}", name(file)),
            FileOp::Open { file, .. } => format!("open {}", name(file)),
            FileOp::Close { file } => format!("close {}", name(file)),
            FileOp::Read { file, at, len } => format!("read {} {at}+{len}", name(file)),
            FileOp::Write { file, at, data } => {
                let len = data.head.as_slice().len() + data.body.len();
                format!("write {} {at}+{len}", name(file))
            }
            FileOp::Truncate { file, len } => format!("truncate {} {len}", name(file)),
            FileOp::Rename { from, .. } => format!("rename {}", short(from.name())),
            FileOp::Remove { path } => format!("remove {}", short(path.name())),
            FileOp::Sync { files, dirs } => {
                let files = files.iter().map(|it| name(&it.file));
                let all = Vec::from_iter(files.chain(dirs.iter().map(|it| format!("{it}/"))));
                format!("sync {}", all.join(" "))
            }
            other => format!("{other:?}"),
        }
    }

    pub(super) fn run(&mut self) {
        self.run_only(|_| true);
    }

    /// Performs the operations whose text `is_due` selects, in order. The others keep waiting.
    pub(super) fn run_only(&mut self, is_due: impl Fn(&str) -> bool) {
        while let Some(at) = self.waiting.iter().position(|it| is_due(&it.2)) {
            let (tick, StorageOp { id, op }, text) = self.waiting.remove(at);
            assert!(self.performed.len() < 500, "{text} repeats endlessly");
            let result = match self.fault.take_if(|it| text.starts_with(it.0)) {
                Some((_, kind)) => Err(StorageFault::new(kind)),
                None => self.host.disk.perform(&op, tick),
            };
            self.performed.push(text);
            self.call(|log, cx| log.on_completion(cx, Completion { id, result }));
        }
    }

    /// Submits an append.
    pub(super) fn append(&mut self, bytes: &Bytes) {
        let batch = AppendBatch::split(bytes).unwrap();
        self.call(|log, cx| log.append_as_is(cx, batch)).unwrap();
    }

    /// Completes one flush, if one is needed, and returns the text of its fsync.
    pub(super) fn flush(&mut self) -> Option<String> {
        let mut set = FlushSet::default();
        let flush = self.call(|log, cx| log.flush_set(cx.storage, &mut set))?;
        let op = set.into_op();
        let text = self.describe(&op);
        self.host.disk.run(op).unwrap();
        self.call(|log, cx| log.flush_done(cx, flush));
        Some(text)
    }

    pub(super) fn close(&mut self) {
        self.call(|log, cx| log.close(cx));
        for _ in 0..5 {
            self.run();
            self.flush();
        }
        assert!(self.host.events.contains(&LogEvent::Closed));
    }

    pub(super) fn forget(&mut self) {
        self.performed.clear();
        self.host.events.clear();
    }

    /// Returns the performed operations whose text `is_wanted` selects.
    pub(super) fn ops(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let all = self.performed.iter().map(String::as_str);
        Vec::from_iter(all.filter(|op| is_wanted(op))).join(", ")
    }

    /// Returns the operations that write to an existing directory.
    pub(super) fn changes(&self) -> String {
        let others = ["mkdir", "list", "open", "read", "close"];
        self.ops(|op| !others.iter().any(|verb| op.starts_with(verb)))
    }

    pub(super) fn syncs(&self) -> String {
        self.ops(|op| op.starts_with("sync"))
    }

    /// Returns the reads of segments, other than of a first header.
    pub(super) fn scans(&self) -> String {
        self.ops(|op| op.starts_with("read") && op.contains(".log") && !op.ends_with(" 0+61"))
            .replace("read ", "")
    }

    /// Returns what the log has reported about its files and offsets.
    pub(super) fn outcome(&self) -> String {
        Vec::from_iter(self.host.events.iter().filter_map(describe_event)).join(", ")
    }

    pub(super) fn bases(&self) -> Vec<Offset> {
        self.host.log.segments().iter().map(|it| it.base).collect()
    }

    pub(super) fn epochs(&self) -> String {
        let entries = self.host.log.epoch_entries().iter();
        Vec::from_iter(entries.map(|(epoch, start)| format!("{epoch}@{start}"))).join(" ")
    }

    pub(super) fn has_durable_epochs(&self) -> bool {
        let file = self.host.disk.durable_content(&path_of(EPOCH_FILE));
        let entries = parse_epochs(file.unwrap_or_default()).unwrap_or_default();
        entries == self.host.log.epoch_entries()
    }

    pub(super) fn has_leaked_a_file(&self) -> bool {
        let log = &self.host.log;
        let owned = log.segments().iter().flat_map(|it| it.open_files());
        self.host.disk.open_files() != owned.count() + usize::from(!log.is_named())
    }

    /// Names the segments that a power loss would change. Then closes the log, and names the segments and indexes that differ
    /// from those of a log that was given only the remaining batches.
    pub(super) fn differences(&mut self) -> String {
        let differing = |one: &Disk, other: &Disk, suffixes: &[&str]| {
            let [one, other] = [one, other].map(files_of);
            let names = one.keys().chain(other.keys());
            let names = names.filter(|name| suffixes.iter().any(|it| name.ends_with(it)));
            let content = |file: Option<&Vec<u8>>| file.cloned().unwrap_or_default();
            let names = names.filter(|name| content(one.get(*name)) != content(other.get(*name)));
            Vec::from_iter(names.map(|name| format!("; {name} differs"))).concat()
        };
        if !self.host.log.is_open() {
            return String::new();
        }
        let mut lost = self.host.disk.clone();
        lost.crash(Keep::None);
        let volatile = differing(&self.host.disk, &lost, &[".log"]);

        self.close();
        let end = self.host.log.end();
        let remains = |batch: &&Bytes| BatchMetadata::read(batch).unwrap().last < end;
        let batches = self.stored.batches.iter().filter(remains).cloned();
        let model = Stored::of(self.stored.config.clone(), batches);
        volatile
            + &differing(
                &self.host.disk,
                &model.disk,
                &[".log", ".index", ".timeindex"],
            )
    }

    /// Checks what holds after every recovery.
    fn violation(&self) -> Option<&'static str> {
        let (log, files) = (&self.host.log, files_of(&self.host.disk));
        if log.state() != LogState::Open {
            let is_kept = |(name, old): (&String, &Vec<u8>)| {
                let new = files.get(name);
                new.is_some_and(|new| new == old || name.ends_with("index"))
            };
            let has_leaked = log.state() == LogState::Deleted && self.has_leaked_a_file();
            let has_changed = !files_of(&self.stored.disk).iter().all(is_kept);
            return (has_leaked || has_changed).then_some("a file is leaked or changed");
        }
        let is_logged = self.host.events.iter().any(
            |it| matches!(it, LogEvent::Notice(Event::LogOpened { end, .. }) if *end == log.end()),
        );
        let segments = files.keys().filter(|name| name.ends_with(".log")).count();
        [
            (self.has_leaked_a_file(), "a file is leaked"),
            (segments != log.segments().len(), "a segment is left behind"),
            (!self.has_durable_epochs(), "the epoch checkpoint is stale"),
            (!is_logged, "the operator's event is missing"),
        ]
        .into_iter()
        .find_map(|(is_violated, text)| is_violated.then_some(text))
    }
}

fn describe_event(event: &LogEvent) -> Option<String> {
    let name = |path: &FilePath| short(path.name());
    Some(match event {
        LogEvent::Opened {
            start,
            end,
            recovered,
            ..
        } => format!(
            "{start}..{end}{}",
            if *recovered { " recovered" } else { "" }
        ),
        LogEvent::Offline { file, at, reason } => {
            let reason = match reason {
                OfflineReason::Corrupt => "corrupt",
                OfflineReason::Missing => "missing",
                OfflineReason::Fault(_) => "failed",
            };
            let at = at.map(|at| format!(" at {at}")).unwrap_or_default();
            format!("offline: {reason} {}{at}", name(file))
        }
        LogEvent::Foreign { is_empty: true, .. } => "foreign and empty".to_owned(),
        LogEvent::Foreign { .. } => "foreign".to_owned(),
        LogEvent::SyncFailed { .. } => "fsync failed".to_owned(),
        LogEvent::Truncated { end } => format!("truncated to {end}"),
        LogEvent::Notice(Event::IndexRebuilt { file, .. }) => format!("rebuilt {}", name(file)),
        LogEvent::Notice(Event::FileCorrupt { file, .. }) => format!("replaced {}", name(file)),
        LogEvent::Notice(Event::TailTruncated {
            file,
            at,
            bytes,
            end,
            ..
        }) => format!("{} at {at} lost {bytes} bytes to {end}", name(file)),
        _ => return None,
    })
}

/// Opens each log, and compares what `show` returns with the expected text.
pub(super) fn check(show: impl Fn(&mut Traced) -> String, cases: &[(Stored, &str)]) {
    let mut failures = Vec::new();
    for (at, (stored, expected)) in cases.iter().enumerate() {
        let mut traced = stored.open();
        let violation = traced.violation();
        let actual = show(&mut traced);
        if actual != *expected || violation.is_some() {
            failures.push(format!("case {at}: {actual:?} {violation:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
