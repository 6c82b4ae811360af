//! Connects the log to the components that manage their own files: [`Producers`], [`WriteTimes`] and [`Cleaner`].

use bytes::Bytes;

use super::{
    Log, LogContext, LogEvent, cleaner::Cleaner, producers::Producers, segments::Segments,
    write_times::WriteTimes,
};
use crate::{
    event::{Event, OfflineReason},
    ids::TopicPartition,
    planted::PlantedSet,
    storage::{
        AtomicFile, Completion, DirEntry, FaultKind, FileOp, FilePath, OpId, Owner, StorageFault,
        StorageQueue,
    },
    time::Instant,
};

/// Those components, borrowed for one step.
pub(super) struct SideFiles<'a> {
    pub(super) io: Io<'a>,
    pub(super) producers: &'a mut Producers,
    pub(super) write_times: &'a mut WriteTimes,
    pub(super) cleaner: &'a mut Cleaner,
}

/// A component's view of its log.
pub(super) struct Io<'a> {
    pub(super) storage: &'a mut StorageQueue,
    pub(super) owner: Owner,
    pub(super) dir: &'a FilePath,
    pub(super) partition: &'a TopicPartition,
    pub(super) segments: &'a Segments,
    pub(super) is_compacted: bool,
    pub(super) writes_checksums: bool,
    pub(super) now: Instant,
    pub(super) now_ms: i64,
    pub(super) planted: PlantedSet,
    pub(super) events: &'a mut Vec<LogEvent>,
}

/// An error that takes the log offline.
pub(super) enum Failure {
    /// A failed fsync, which also fails the log directory.
    Sync(FilePath, StorageFault),
    Fault(FilePath, StorageFault),
    /// An invalid batch at this position of a segment.
    Corrupt(FilePath, u64),
    /// The records after this position of a segment are missing.
    Missing(FilePath, u64),
    /// Any reason, with the position if it is known.
    Offline(FilePath, Option<u64>, OfflineReason),
}

impl Failure {
    /// Reports a failed fsync to the host, and returns the file, position and reason.
    pub(super) fn report(
        self,
        events: &mut Vec<LogEvent>,
    ) -> (FilePath, Option<u64>, OfflineReason) {
        match self {
            Self::Sync(path, fault) => {
                events.push(LogEvent::SyncFailed {
                    path: path.clone(),
                    fault,
                });
                (path, None, OfflineReason::Fault(fault))
            }
            Self::Fault(path, fault) => (path, None, OfflineReason::Fault(fault)),
            Self::Corrupt(path, at) => (path, Some(at), OfflineReason::Corrupt),
            Self::Missing(path, at) => (path, Some(at), OfflineReason::Missing),
            Self::Offline(path, at, reason) => (path, at, reason),
        }
    }
}

/// Classifies a failed operation on a file that must exist.
pub(super) const fn offline_reason(fault: StorageFault) -> OfflineReason {
    match fault.kind {
        FaultKind::NotFound => OfflineReason::Missing,
        FaultKind::NoSpace | FaultKind::Denied | FaultKind::Io => OfflineReason::Fault(fault),
    }
}

/// The progress of an [`AtomicFile`].
pub(super) enum Written {
    Pending,
    Durable,
    NoSpace,
}

impl Io<'_> {
    pub(super) fn submit(&mut self, op: FileOp) -> OpId {
        self.storage.submit(self.owner, op)
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.events.push(LogEvent::Notice(event));
    }

    pub(super) fn advance(
        &mut self,
        file: &mut AtomicFile,
        completion: Completion,
    ) -> Result<Written, Failure> {
        match file.on_completion(self.storage, completion) {
            Ok(false) => Ok(Written::Pending),
            Ok(true) => Ok(Written::Durable),
            Err(fault) if file.is_syncing() => Err(Failure::Sync(file.path().clone(), fault)),
            Err(fault) if fault.kind == FaultKind::NoSpace => Ok(Written::NoSpace),
            Err(fault) => Err(Failure::Fault(file.path().clone(), fault)),
        }
    }
}

impl SideFiles<'_> {
    pub(super) fn load(&mut self, listing: &[DirEntry], cleaner_checkpoint: Option<Bytes>) {
        self.producers.on_listing(listing);
        self.write_times.on_listing(&mut self.io, listing);
        if let Some(content) = cleaner_checkpoint {
            self.cleaner.load(&content);
        }
    }
}

impl Log {
    /// Lets the producer state submit its file operations, and resumes deletions that waited for a snapshot.
    pub(super) fn poll_producers(&mut self, cx: &mut LogContext<'_>) {
        // A replay opens segments by name.
        let must_wait = self.producer_state().is_loading() && self.is_swapping();
        if self.producer_state().is_used() && !self.is_offline() && !must_wait {
            let readable_end = self.readable_end();
            let mut side = self.side_files(cx);
            side.producers.poll(&mut side.io, readable_end);
            let mut w = self.writer(cx);
            w.segments
                .resume_deletions(&mut w.env, w.durability, w.producers);
        }
    }

    pub(super) fn on_side_file(
        &mut self,
        cx: &mut LogContext<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut side = self.side_files(cx);
        let was_loading = side.producers.is_loading();
        if side.producers.awaits(completion.id) {
            side.producers.on_completion(&mut side.io, completion)?;
        } else {
            side.write_times.on_completion(&mut side.io, completion)?;
            if side.write_times.is_idle() {
                self.restore_max_timestamps(cx);
            }
        }
        self.poll_producers(cx);
        if was_loading {
            self.maybe_finish_recovery(cx);
        }
        self.poll_close(cx);
        Ok(())
    }

    pub(super) fn abandon_side_files(&mut self, cx: &mut LogContext<'_>) {
        let side = self.side_files(cx);
        let files = side.producers.abandon().into_iter().flatten();
        for file in files
            .chain(side.write_times.abandon())
            .chain(side.cleaner.abandon())
        {
            self.writer(cx).env.close(file);
        }
    }
}
