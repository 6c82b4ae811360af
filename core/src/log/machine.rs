//! The log's components, its lifecycle, and the routing of completions.

use std::sync::Arc;

use super::{
    Integrity,
    append::Writer,
    cleaner::Cleaner,
    durability::Durability,
    env::{Env, Pending, PendingOps},
    epochs::Epochs,
    event::{LogContext, LogEvent, ReadError},
    flush_set::{FlushSet, PendingFlush},
    open_hint::OpenHint,
    probe::LogState,
    producers::Producers,
    read::{Reader, verify_batches},
    recovery::{Progress, Recovery},
    segments::{Segments, Unlink},
    side_files::{Failure, Io, SideFiles},
    tail::{Tail, Writing},
    write_times::WriteTimes,
};
use crate::{
    config::LogConfig,
    event::{Event, OfflineReason},
    ids::{Epoch, Offset, TopicPartition, Uuid},
    planted::PlantedSet,
    storage::{Completion, FaultKind, FilePath, OpResult, Owner, StorageFault, StorageQueue},
};

/// The lifecycle state; the [module documentation](super) lists the transitions.
#[derive(Debug)]
enum State {
    Closed(OpenHint),
    Opening(Box<Recovery>),
    Open,
    Offline,
    Deleted,
}

#[derive(Debug)]
struct Identity {
    partition: TopicPartition,
    dir: FilePath,
    owner: Owner,
    topic_id: Option<Uuid>,
}

/// One partition's log.
#[derive(Debug)]
pub struct Log {
    identity: Identity,
    config: Arc<LogConfig>,
    planted: PlantedSet,
    pub(crate) integrity: Integrity,
    state: State,
    pending: PendingOps,
    segments: Segments,
    durability: Durability,
    tail: Tail,
    reader: Reader,
    epochs: Epochs,
    producers: Producers,
    write_times: WriteTimes,
    cleaner: Cleaner,
}

impl Log {
    /// Creates a closed log; nothing is read before [`Log::open`].
    #[must_use]
    pub fn new(
        partition: TopicPartition,
        dir: FilePath,
        owner: Owner,
        config: Arc<LogConfig>,
        hint: OpenHint,
    ) -> Self {
        Self {
            identity: Identity {
                partition,
                dir,
                owner,
                topic_id: hint.fresh,
            },
            config,
            planted: PlantedSet::NONE,
            integrity: Integrity::default(),
            state: State::Closed(hint),
            pending: PendingOps::default(),
            segments: Segments::new(hint.log_start),
            durability: Durability::new(&hint),
            tail: Tail::default(),
            reader: Reader::default(),
            epochs: Epochs::default(),
            producers: Producers::default(),
            write_times: WriteTimes::default(),
            cleaner: Cleaner::default(),
        }
    }

    /// Starts recovery; [`LogEvent::Opened`] or [`LogEvent::Offline`] follows.
    pub fn open(&mut self, cx: &mut LogContext<'_>) {
        if let State::Closed(hint) = self.state {
            self.planted = cx.planted;
            self.state = State::Opening(Recovery::open(&mut self.writer(cx).env, hint));
        }
    }

    /// As [`Self::open`], for a partition whose current leader epoch is known.
    pub(crate) fn open_in_epoch(&mut self, cx: &mut LogContext<'_>, epoch: Epoch) {
        self.open(cx);
        if let State::Opening(recovery) = &mut self.state {
            recovery.set_leader_epoch(epoch);
        }
    }

    /// Handles the completion of one of this log's operations.
    pub fn on_completion(&mut self, cx: &mut LogContext<'_>, completion: Completion) {
        let id = completion.id;
        let result = if let Some(append) = self.tail.find_unconfirmed(id.seq) {
            self.on_append_done(cx, append, completion.result)
        } else if self.tail.awaits_write(id.seq) {
            self.on_tail_written(cx, completion.result)
        } else if self.producers.awaits(id) || self.write_times.awaits(id) {
            self.on_side_file(cx, completion)
        } else if self.cleaner.awaits(id) {
            self.on_cleaner_completion(cx, completion)
        } else if self.reader.scrub_awaits(id) {
            return self.on_scrub_completion(cx, completion);
        } else if let Some(pending) = self.pending.take(id.seq) {
            let result = self.on_pending(cx, pending, completion.result);
            self.pending.free_if_empty();
            self.reader.free_if_empty();
            result
        } else {
            // Abandoned by a truncation, or when the log went offline.
            return;
        };
        if let Err(failure) = result {
            self.go_offline(cx, failure);
        }
    }

    fn on_pending(
        &mut self,
        cx: &mut LogContext<'_>,
        pending: Pending,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        let (recovery, mut w) = self.split(cx);
        match pending {
            Pending::Recovery(slot) => {
                let recovery = recovery.expect("recovery ends after its operations");
                recovery.on_completion(&mut w, slot, result)?;
                self.run_recovery(cx)?;
            }
            Pending::Open {
                segment,
                kind,
                create,
            } => {
                let file = (segment, kind);
                let failed = w
                    .segments
                    .on_opened(&w.env, w.durability, file, create, result)?;
                if let Some((fault, append)) = failed.zip(w.tail.first_unconfirmed_in(segment)) {
                    self.fail_appends(cx, append, fault)?;
                }
            }
            Pending::IndexWrite(write) => w.segments.on_index_written(&mut w.env, write, result)?,
            Pending::Truncation(op) => w.segments.on_truncated(&w.env, w.durability, op, result)?,
            Pending::Orphan(path, remover) => remover.remove(&mut w.env, path),
            Pending::Removal(path) => w.durability.on_removed(path, result)?,
            Pending::Job(id) => self.run_reader(cx, |reader, src| reader.on_read(src, id, result)),
            Pending::Epochs => self.on_epoch_write_step(cx, result)?,
            Pending::Deletion(id) => {
                w.segments
                    .on_deletion_step(&mut w.env, w.durability, w.producers, id, result)?;
            }
            Pending::Ignored => {}
        }
        Ok(())
    }

    /// Takes the open log out of service until `truncation` is complete.
    pub(super) fn start_truncation(&mut self, cx: &mut LogContext<'_>, truncation: Box<Recovery>) {
        assert!(self.is_open(), "only an open log is truncated");
        self.state = State::Opening(truncation);
        if let Err(failure) = self.run_recovery(cx) {
            self.go_offline(cx, failure);
        }
    }

    fn run_recovery(&mut self, cx: &mut LogContext<'_>) -> Result<(), Failure> {
        let (recovery, mut w) = self.split(cx);
        let recovery = recovery.expect("the log is opening");
        let progress = recovery.run(&mut w);
        self.identity.topic_id = recovery.topic_id();
        match progress? {
            Progress::Waiting => {}
            Progress::Identified(listing, cleaner_checkpoint) => {
                self.side_files(cx).load(&listing, cleaner_checkpoint);
                return self.run_recovery(cx);
            }
            Progress::Verify(offsets) => verify_batches(self, cx, &offsets),
            Progress::Foreign { is_empty } => {
                self.state = State::Deleted;
                self.pending.abandon_all();
                let owner = self.identity.topic_id;
                cx.events.push(LogEvent::Foreign { owner, is_empty });
            }
            Progress::Done {
                end,
                is_listing_durable,
            } => {
                self.producers
                    .reload(&self.segments, end, is_listing_durable, cx.planted);
                self.poll_producers(cx);
                self.maybe_finish_recovery(cx);
            }
        }
        Ok(())
    }

    pub(super) fn on_boundary_read(&mut self, cx: &mut LogContext<'_>, has_wrong_epoch: bool) {
        let recovery = self.split(cx).0.expect("the log is opening");
        recovery.on_boundary_read(has_wrong_epoch);
        if let Err(failure) = self.run_recovery(cx) {
            self.go_offline(cx, failure);
        }
    }

    /// Puts the log in service once the producer state is loaded.
    pub(super) fn maybe_finish_recovery(&mut self, cx: &mut LogContext<'_>) {
        match std::mem::replace(&mut self.state, State::Open) {
            State::Opening(recovery) if !self.producers.is_loading() => {
                recovery.finish(&mut self.writer(cx));
                self.restore_max_timestamps(cx);
            }
            state => self.state = state,
        }
    }

    /// Takes the log offline because its log directory failed.
    pub fn fail(&mut self, cx: &mut LogContext<'_>, fault: StorageFault) {
        self.go_offline(cx, Failure::Fault(self.dir().clone(), fault));
    }

    /// Fails pending appends and reads, and abandons the operations in flight. Confirmed batches are still written.
    pub(super) fn go_offline(&mut self, cx: &mut LogContext<'_>, failure: Failure) {
        let (file, at, reason) = failure.report(cx.events);
        if matches!(self.state, State::Offline | State::Deleted) {
            return;
        }
        self.state = State::Offline;
        self.pending.abandon_all();
        self.abandon_side_files(cx);
        if self.tail.roll_back_all() {
            let fault = match reason {
                OfflineReason::Fault(fault) => fault,
                OfflineReason::Corrupt | OfflineReason::Missing => StorageFault::new(FaultKind::Io),
            };
            let from = self.readable_end();
            cx.events.push(LogEvent::AppendFailed { from, fault });
        }
        self.reader.fail_jobs(cx.events, ReadError::Offline);
        cx.events.push(LogEvent::Notice(Event::PartitionOffline {
            partition: self.partition().clone(),
            file: file.clone(),
            at,
            reason,
        }));
        cx.events.push(LogEvent::Offline { file, at, reason });
    }

    /// Closes the log and renames its directory, which is removed later only if its new name ends in `-delete`.
    /// A directory that the log never created, or that has another topic's id, stays as it is.
    pub(crate) fn unlink_to(&mut self, cx: &mut LogContext<'_>, to: FilePath) {
        let unlink = Unlink::new(to, self.topic_id(), self.is_uncreated());
        let metadata_file = match std::mem::replace(&mut self.state, State::Deleted) {
            State::Deleted => return,
            State::Opening(recovery) => recovery.open_file(),
            State::Closed(_) | State::Open | State::Offline => None,
        };
        self.pending.abandon_all();
        self.abandon_side_files(cx);
        self.writer(cx).unlink(unlink, metadata_file);
    }

    /// Adds the files that must be fsynced for every readable record to be durable. Returns `None` if there are none, or if batches
    /// must be written first: then call this again once [`Log::is_flush_due`].
    ///
    /// Pass the result to [`Log::flush_done`] once the whole set is fsynced. If that fails, call [`Log::fail`].
    pub(crate) fn flush_set(
        &mut self,
        storage: &mut StorageQueue,
        set: &mut FlushSet,
    ) -> Option<PendingFlush> {
        let (tail, mut io) = self.writing(storage);
        if !tail.prepare_flush(&mut io) {
            return None;
        }

        if self.is_offline() {
            // The journal cannot retire its records before they are durable here.
            self.tail.first_held()?;
            return self.durability.start_segment_flush(set, &self.segments);
        }
        let dir = &self.identity.dir;
        (self.is_open() && self.needs_flush()).then(|| {
            self.durability
                .start_flush(set, &self.segments, dir, self.planted)
        })
    }

    /// Sets whether the tail keeps the uncommitted batches, for followers.
    pub(crate) fn keep_unsettled(&mut self, is_wanted: bool) {
        self.tail.serve_followers(is_wanted);
        self.tail.evict(self.written_end(), self.flushed_end());
    }

    /// Records that the log will never be truncated below `offset`.
    pub(crate) fn settle_below(&mut self, offset: Offset) {
        self.tail.on_high_watermark(offset);
        self.tail.evict(self.written_end(), self.flushed_end());
        self.producers.on_high_watermark(offset);
    }

    /// Forgets the producers whose last append was at or before `cutoff_ms`.
    pub(crate) fn expire_producers(&mut self, cutoff_ms: i64) {
        self.producers.expire(cutoff_ms);
    }

    /// Frees caches and queues if nothing was appended since the last call. Reads then use the index, as after a restart.
    pub(crate) fn shrink_if_idle(&mut self) {
        if self.durability.check_idle() && self.is_open() {
            self.tail.shrink();
            self.producers.shrink();
        }
    }

    /// Replaces the settings; they apply from the next decision on.
    pub(crate) fn set_config(&mut self, config: Arc<LogConfig>) {
        self.config = config;
    }

    /// Borrows the components that an append, a truncation or a deletion changes together.
    pub(super) fn writer<'a>(&'a mut self, cx: &'a mut LogContext<'_>) -> Writer<'a> {
        self.split(cx).1
    }

    fn split<'a>(
        &'a mut self,
        cx: &'a mut LogContext<'_>,
    ) -> (Option<&'a mut Recovery>, Writer<'a>) {
        let writer = Writer {
            env: Env {
                now: cx.now,
                storage: cx.storage,
                events: cx.events,
                planted: cx.planted,
                is_open: self.is_open(),
                may_have_gaps: self.may_have_gaps(),
                integrity: self.integrity,
                partition: &self.identity.partition,
                dir: &self.identity.dir,
                owner: self.identity.owner,
                config: &self.config,
                pending: &mut self.pending,
            },
            segments: &mut self.segments,
            durability: &mut self.durability,
            tail: &mut self.tail,
            reader: &mut self.reader,
            epochs: &mut self.epochs,
            producers: &mut self.producers,
        };
        match &mut self.state {
            State::Opening(recovery) => (Some(recovery), writer),
            _ => (None, writer),
        }
    }

    pub(super) const fn writing<'a>(
        &'a mut self,
        storage: &'a mut StorageQueue,
    ) -> (&'a mut Tail, Writing<'a>) {
        let io = Writing {
            storage,
            owner: self.identity.owner,
            segments: &self.segments,
            durability: &self.durability,
        };
        (&mut self.tail, io)
    }

    /// Borrows the components that manage their own files.
    pub(super) fn side_files<'a>(&'a mut self, cx: &'a mut LogContext<'_>) -> SideFiles<'a> {
        SideFiles {
            io: Io {
                storage: cx.storage,
                events: cx.events,
                owner: self.identity.owner,
                dir: &self.identity.dir,
                partition: &self.identity.partition,
                segments: &self.segments,
                is_compacted: self.may_have_gaps(),
                writes_checksums: self.integrity.writes_checksums,
                now: cx.now.instant,
                now_ms: cx.now.wall.as_millis(),
                planted: cx.planted,
            },
            producers: &mut self.producers,
            write_times: &mut self.write_times,
            cleaner: &mut self.cleaner,
        }
    }

    /// A cleaner pass reads the whole log while it runs, so it is taken out of the cleaner and put back.
    pub(super) const fn cleaner_mut(&mut self) -> &mut Cleaner {
        &mut self.cleaner
    }

    /// Returns the lifecycle state.
    #[must_use]
    pub const fn state(&self) -> LogState {
        match self.state {
            State::Closed(_) => LogState::Closed,
            State::Opening(_) => LogState::Opening,
            State::Open => LogState::Open,
            State::Offline => LogState::Offline,
            State::Deleted => LogState::Deleted,
        }
    }

    /// Returns whether the log is known to have no directory: it is new, and was never opened.
    pub(crate) const fn is_uncreated(&self) -> bool {
        matches!(self.state, State::Closed(hint) if hint.fresh.is_some() && !hint.shared_name)
    }

    /// Returns the settings.
    #[must_use]
    pub const fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Returns the partition.
    #[must_use]
    pub const fn partition(&self) -> &TopicPartition {
        &self.identity.partition
    }

    /// Returns the partition directory.
    #[must_use]
    pub const fn dir(&self) -> &FilePath {
        &self.identity.dir
    }

    /// Returns the topic id in `partition.metadata`.
    #[must_use]
    pub const fn topic_id(&self) -> Option<Uuid> {
        self.identity.topic_id
    }

    pub(crate) const fn owner(&self) -> Owner {
        self.identity.owner
    }

    pub(crate) const fn planted(&self) -> PlantedSet {
        self.planted
    }

    pub(super) const fn pending(&self) -> &PendingOps {
        &self.pending
    }

    pub(super) const fn segments(&self) -> &Segments {
        &self.segments
    }

    pub(super) const fn durability(&self) -> &Durability {
        &self.durability
    }

    pub(crate) const fn tail(&self) -> &Tail {
        &self.tail
    }

    pub(crate) const fn tail_mut(&mut self) -> &mut Tail {
        &mut self.tail
    }

    pub(super) const fn reader(&self) -> &Reader {
        &self.reader
    }

    pub(super) const fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    pub(super) const fn producer_state(&self) -> &Producers {
        &self.producers
    }

    pub(super) const fn write_times(&self) -> &WriteTimes {
        &self.write_times
    }

    pub(super) const fn cleaner(&self) -> &Cleaner {
        &self.cleaner
    }
}
