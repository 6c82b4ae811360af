//! A test host for one log: performs its file operations in any order that the storage contract allows, and records its
//! events.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    batch::{BatchBuilder, Compression, CompressionType, NewRecord},
    config::LogConfig,
    ids::{Epoch, Offset, TopicPartition, Uuid},
    log::{
        AppendBatch, AppendError, Appended, FetchSlice, FlushSet, FoundOffset, Log, LogContext,
        LogEvent, LookupOutcome, LookupTarget, OpenHint, PendingFlush, RangeOptions, ReadError,
        ReadForm, ReadId, ReadOutcome, ReadRequest,
    },
    planted::PlantedSet,
    storage::{
        Completion, FaultKind, FileOp, FilePath, LogDirId, Owner, StorageFault, StorageOp,
        StorageQueue,
    },
    time::{Instant, Now, Timestamp},
};

use super::disk::{Disk, Draw, Keep};

pub(super) const TOPIC_ID: Uuid = Uuid([7; 16]);

pub(super) type FailPredicate = fn(&FileOp) -> bool;

pub(super) struct Host {
    pub(super) log: Log,
    pub(super) disk: Disk,
    pub(super) queue: StorageQueue,
    pub(super) events: Vec<LogEvent>,
    pub(super) now: Now,
    pub(super) planted: PlantedSet,
    /// Operations submitted and not performed, with the tick of their submission.
    waiting: Vec<(u64, StorageOp)>,
    pending_flush: Option<(PendingFlush, u64)>,
    /// Randomizes the order of operations; FIFO if `None`.
    pub(super) order: Option<Draw>,
    /// How many operations may still be performed.
    pub(super) budget: u64,
    pub(super) performed: u64,
    pub(super) reads: u64,
    pub(super) read_bytes: u64,
    pub(super) fail: Option<(FailPredicate, FaultKind)>,
    /// Operations that `fail` selected.
    pub(super) failed: u64,
    next_id: u64,
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

pub(super) fn dir() -> FilePath {
    FilePath::root(LogDirId(0)).join("orders-0")
}

pub(super) fn small_config() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

pub(super) fn fresh() -> OpenHint {
    OpenHint {
        fresh: Some(TOPIC_ID),
        ..OpenHint::default()
    }
}

/// Builds a batch of records with these timestamps. The values contain `seed`.
pub(super) fn batch_of(timestamps: &[i64], seed: i64, codec: CompressionType) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::of(codec));
    for (at, timestamp) in timestamps.iter().enumerate() {
        let value = format!("value {seed} {at}");
        builder
            .append(&NewRecord::new(*timestamp, None, Some(value.as_bytes())))
            .unwrap();
    }
    builder.build().unwrap()
}

pub(super) fn batch(seed: i64) -> Bytes {
    batch_of(&[1000 + seed, 1001 + seed], seed, CompressionType::None)
}

impl Host {
    pub(super) fn new(config: LogConfig, hint: OpenHint) -> Self {
        Self::on(Disk::new(), config, hint)
    }

    pub(super) fn on(disk: Disk, config: LogConfig, hint: OpenHint) -> Self {
        Self {
            log: Log::new(partition(), dir(), Owner(1), Arc::new(config), hint),
            disk,
            queue: StorageQueue::default(),
            events: Vec::new(),
            now: Now {
                instant: Instant::ORIGIN,
                wall: Timestamp::from_millis(1_000_000),
            },
            planted: PlantedSet::NONE,
            waiting: Vec::new(),
            pending_flush: None,
            order: None,
            budget: u64::MAX,
            performed: 0,
            reads: 0,
            read_bytes: 0,
            fail: None,
            failed: 0,
            next_id: 0,
        }
    }

    /// Opens a log on this disk and completes its recovery.
    pub(super) fn opened(disk: Disk, config: LogConfig, hint: OpenHint) -> Self {
        let mut host = Self::on(disk, config, hint);
        host.open();
        host.run();
        host
    }

    pub(super) fn with<T>(&mut self, call: impl FnOnce(&mut Log, &mut LogContext<'_>) -> T) -> T {
        let mut cx = LogContext {
            now: self.now,
            storage: &mut self.queue,
            events: &mut self.events,
            planted: self.planted,
        };
        let result = call(&mut self.log, &mut cx);
        let tick = self.disk.tick;
        while let Some(op) = self.queue.pop() {
            self.waiting.push((tick, op));
        }
        result
    }

    pub(super) fn open(&mut self) {
        self.with(|log, cx| log.open(cx));
    }

    /// Performs all pending operations; returns false if the budget is exhausted first.
    pub(super) fn run(&mut self) -> bool {
        while !self.waiting.is_empty() {
            if self.budget == 0 {
                return false;
            }
            self.step();
        }
        true
    }

    /// Performs one operation. Operations on the same file stay in order.
    pub(super) fn step(&mut self) {
        let at = self.pick();
        let (submitted, op) = self.waiting.remove(at);
        self.budget -= 1;
        self.performed += 1;
        if let FileOp::Read { len, .. } = op.op {
            self.reads += 1;
            self.read_bytes += u64::from(len);
        }
        let result = match self.fail {
            Some((predicate, kind)) if predicate(&op.op) => {
                self.failed += 1;
                Err(StorageFault::new(kind))
            }
            _ => self.disk.perform(&op.op, submitted),
        };
        if let Some((flush, seq)) = self.pending_flush
            && seq == op.id.seq
        {
            self.pending_flush = None;
            match result {
                Ok(_) => self.with(|log, cx| log.flush_done(cx, flush)),
                Err(fault) => self.with(|log, cx| log.fail(cx, fault)),
            }
            return;
        }
        let completion = Completion { id: op.id, result };
        self.with(|log, cx| log.on_completion(cx, completion));
    }

    /// Performs the pending operations in order, except those that `is_held` selects and later ones on the same files.
    pub(super) fn run_all_but(&mut self, is_held: impl Fn(&StorageOp) -> bool) {
        assert!(self.order.is_none(), "the order is not random");
        let mut held = 0;
        while let Some((_, op)) = self.waiting.get(held) {
            let is_behind = op.op.file().is_some_and(|file| {
                let mut older = self.waiting[..held].iter();
                older.any(|(_, older)| older.op.file() == Some(file))
            });
            if is_held(op) || is_behind {
                held += 1;
            } else {
                self.waiting[..=held].rotate_right(1);
                self.step();
            }
        }
    }

    /// Iterates over the operations that are submitted and not performed.
    pub(super) fn unperformed(&self) -> impl Iterator<Item = &StorageOp> {
        self.waiting.iter().map(|(_, op)| op)
    }

    fn pick(&mut self) -> usize {
        let Some(order) = &mut self.order else {
            return 0;
        };
        let choices: Vec<usize> = (0..self.waiting.len())
            .filter(|at| {
                let file = self.waiting[*at].1.op.file();
                file.is_none()
                    || self.waiting[..*at]
                        .iter()
                        .all(|(_, older)| older.op.file() != file)
            })
            .collect();
        let max = u64::try_from(choices.len()).unwrap();
        choices[usize::try_from(order.below(max)).unwrap()]
    }

    pub(super) fn append(&mut self, bytes: &Bytes) -> Result<Appended, AppendError> {
        let batch = AppendBatch::split(bytes).unwrap();
        self.with(|log, cx| log.append(cx, batch, Epoch(1)))
    }

    /// Submits a flush, if one is needed and none is in flight.
    pub(super) fn flush(&mut self) {
        if self.pending_flush.is_some() {
            return;
        }
        let mut set = FlushSet::default();
        let Some(flush) = self.log.flush_set(&mut self.queue, &mut set) else {
            // The log may have submitted the write that the flush waits for.
            return self.with(|_, _| {});
        };
        let id = self.queue.submit(Owner(99), set.into_op());
        self.pending_flush = Some((flush, id.seq));
        self.with(|_, _| {});
    }

    /// Flushes until the log is durable; returns false if the budget is exhausted first.
    pub(super) fn flush_all(&mut self) -> bool {
        for _ in 0..1000 {
            if !self.run() {
                return false;
            }
            if !self.log.needs_flush() || !self.log.is_open() {
                return true;
            }
            self.flush();
        }
        panic!("flushing does not terminate");
    }

    /// Reads as a consumer does, with a driver that verifies a file range and reports its failure.
    pub(super) fn read(&mut self, request: ReadRequest) -> Result<FetchSlice, ReadError> {
        let slice = self.plan(request)?;
        let Err(error) = self.disk.send(&slice.parts) else {
            return Ok(slice);
        };
        self.with(|log, cx| log.recheck(cx, error.start..error.end));
        assert!(self.run());
        assert!(!self.log.is_open(), "the log confirms {error:?}");
        Err(ReadError::Offline)
    }

    pub(super) fn plan(&mut self, request: ReadRequest) -> Result<FetchSlice, ReadError> {
        match self.with(|log, cx| log.read(cx, request)) {
            ReadOutcome::Ready(slice) => Ok(slice),
            ReadOutcome::Failed(error) => Err(error),
            ReadOutcome::Pending => {
                assert!(self.run());
                let done = self.events.iter().rev().find_map(|event| match event {
                    LogEvent::ReadDone { id, result } if *id == request.id => Some(result.clone()),
                    _ => None,
                });
                done.expect("a pending read completes")
            }
        }
    }

    pub(super) fn request(&mut self, offset: Offset) -> ReadRequest {
        self.next_id += 1;
        ReadRequest {
            offset,
            max_bytes: 1 << 20,
            min_one_batch: true,
            limit: Offset::MAX,
            form: RANGE,
            id: ReadId(self.next_id),
        }
    }

    pub(super) fn bytes(&self, slice: &FetchSlice) -> Vec<u8> {
        let bytes = self.disk.send(&slice.parts).unwrap();
        assert_eq!(bytes.len(), slice.size);
        bytes
    }

    /// Reads from the log start offset to the log end offset.
    pub(super) fn read_all(&mut self) -> Result<Vec<u8>, ReadError> {
        let mut all = Vec::new();
        let mut offset = self.log.start();
        while offset < self.log.end() {
            let request = self.request(offset);
            let slice = self.read(request)?;
            assert!(slice.next_offset > offset, "no progress at {offset}");
            all.extend(self.bytes(&slice));
            offset = slice.next_offset;
        }
        Ok(all)
    }

    pub(super) fn lookup(
        &mut self,
        target: LookupTarget,
    ) -> Result<Option<FoundOffset>, ReadError> {
        self.next_id += 1;
        let id = ReadId(self.next_id);
        match self.with(|log, cx| log.lookup_time(cx, id, target)) {
            LookupOutcome::Ready(found) => Ok(found),
            LookupOutcome::Failed(error) => Err(error),
            LookupOutcome::Pending => {
                assert!(self.run());
                let done = self.events.iter().rev().find_map(|event| match event {
                    LogEvent::LookupDone { id: done, result } if *done == id => Some(*result),
                    _ => None,
                });
                done.expect("a pending lookup completes")
            }
        }
    }

    /// Shuts down cleanly, and returns the disk and the hint for reopening.
    pub(super) fn stop(mut self) -> (Disk, OpenHint) {
        self.with(|log, cx| log.close(cx));
        assert!(self.flush_all());
        assert!(
            self.events.contains(&LogEvent::Closed),
            "the close completes"
        );
        let hint = OpenHint {
            log_start: self.log.start(),
            recovery_point: self.log.recovery_point(),
            synced: self.log.flushed_end(),
            clean: true,
            fresh: None,
            shared_name: false,
        };
        assert_eq!(hint.recovery_point, self.log.end());
        let mut disk = self.disk;
        disk.crash(Keep::All);
        (disk, hint)
    }

    pub(super) fn files(&self) -> BTreeMap<String, Vec<u8>> {
        self.disk.files(&dir())
    }
}

/// The form of a consumer's read of committed records.
pub(crate) const RANGE: ReadForm = ReadForm::Range(RangeOptions {
    settled: Offset::MAX,
    memory_bytes_max: 0,
    hides_empty_batches: false,
    listing: None,
});
