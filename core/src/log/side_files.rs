//! Connects the log to the two components that keep their own files in its directory: [`Producers`] and [`WriteTimes`].

use super::{
    event::{LogContext, LogEvent},
    machine::{Log, Pending},
    producers::Producers,
    segment::Segment,
    write_times::WriteTimes,
};
use crate::{
    event::{Event, OfflineReason},
    ids::TopicPartition,
    planted::PlantedSet,
    storage::{
        AtomicFile, Completion, FaultKind, FileOp, FilePath, OpId, Owner, StorageFault,
        StorageQueue,
    },
};

/// A component's view of its log.
pub(super) struct Io<'a> {
    pub(super) storage: &'a mut StorageQueue,
    pub(super) owner: Owner,
    pub(super) dir: &'a FilePath,
    pub(super) partition: &'a TopicPartition,
    pub(super) segments: &'a [Segment],
    pub(super) is_compacted: bool,
    pub(super) now_ms: i64,
    pub(super) planted: PlantedSet,
    events: &'a mut Vec<LogEvent>,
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

impl Log {
    pub(super) fn side_files<'a>(
        &'a mut self,
        cx: &'a mut LogContext<'_>,
    ) -> (&'a mut Producers, &'a mut WriteTimes, Io<'a>) {
        let io = Io {
            storage: cx.storage,
            owner: self.owner,
            dir: &self.dir,
            partition: &self.partition,
            segments: &self.segments,
            is_compacted: self.may_have_gaps(),
            now_ms: cx.now.wall.as_millis(),
            planted: cx.planted,
            events: cx.events,
        };
        (&mut self.producers, &mut self.write_times, io)
    }

    /// Lets the producer state submit its file operations, and resumes deletions that waited for a snapshot.
    pub(super) fn poll_producers(&mut self, cx: &mut LogContext<'_>) {
        // A replay opens segments by name.
        let must_wait = self.producers.is_loading() && self.is_swapping();
        if self.producers.is_used() && !self.is_offline() && !must_wait {
            let written_end = self.written_end;
            let (producers, _, mut io) = self.side_files(cx);
            producers.poll(&mut io, written_end);
            self.resume_deletions(cx);
        }
    }

    pub(super) fn on_side_file(&mut self, cx: &mut LogContext<'_>, completion: Completion) {
        let (producers, write_times, mut io) = self.side_files(cx);
        let was_loading = producers.is_loading();
        let result = if producers.awaits(completion.id) {
            producers.on_completion(&mut io, completion)
        } else {
            write_times.on_completion(&mut io, completion)
        };
        match result {
            Ok(()) => {
                self.poll_producers(cx);
                if was_loading {
                    self.finish_if_loaded(cx);
                }
                self.poll_close(cx);
            }
            Err(failure) => self.on_failure(cx, failure),
        }
    }

    pub(super) fn on_failure(&mut self, cx: &mut LogContext<'_>, failure: Failure) {
        match failure {
            Failure::Sync(path, fault) => self.sync_failed(cx, path, fault),
            Failure::Fault(path, fault) => {
                self.go_offline(cx, path, None, OfflineReason::Fault(fault))
            }
            Failure::Corrupt(path, at) => {
                self.go_offline(cx, path, Some(at), OfflineReason::Damaged)
            }
            Failure::Missing(path, at) => {
                self.go_offline(cx, path, Some(at), OfflineReason::Missing)
            }
        }
    }

    pub(super) fn abandon_side_files(&mut self, cx: &mut LogContext<'_>) {
        let files = self.producers.abandon().into_iter().flatten();
        for file in files
            .chain(self.write_times.abandon())
            .chain(self.cleaner.abandon())
        {
            self.submit(cx.storage, FileOp::Close { file }, Pending::Ignored);
        }
    }
}
