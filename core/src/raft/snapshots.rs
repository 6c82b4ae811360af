//! Manages a replica's snapshots: scheduling, writing, installing, reading and retention.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    event::Event,
    ids::Offset,
    protocol::ErrorCode,
    storage::{
        AtomicFile, Completion, FileOp, FilePath, OpId, OpResult, Owner, Part, StorageFault,
        StorageQueue,
    },
    time::{Instant, Timestamp},
};

use super::{
    PeerTicket, RaftEvent, SnapshotPiece,
    config::RaftConfig,
    snapshot::{Snapshot, SnapshotId},
    voters::VoterSet,
};

/// The interval of retention checks while there is more than one snapshot.
const CLEAN_INTERVAL_MS: u64 = 60_000;
/// Retention waits this long after a FetchSnapshot, so that the download can end and the log after it is still there.
const HOLD_MS: u64 = 5_000;
/// A replica that downloads for ever must not fill the disk.
const HOLD_MS_MAX: u64 = 600_000;

#[derive(Debug)]
pub(super) struct Snapshots {
    owner: Owner,
    directory: FilePath,
    stored: BTreeMap<SnapshotId, SnapshotInfo>,
    /// Corrupt snapshot files, deleted once a new snapshot is durable.
    corrupt: Vec<FilePath>,
    writing: Option<Writing>,
    requested: Option<Requested>,
    /// Bytes committed since the last snapshot request. Role changes do not reset it, or frequent elections could prevent
    /// snapshots.
    bytes: u64,
    last_at: Instant,
    clean_at: Instant,
    stores_end_offset: bool,
    /// The end offset of the oldest snapshot to retain.
    target_log_start: Offset,
    installing: Option<Installing>,
    reads: Vec<ChunkRead>,
    /// Whether a chunk was read since the last retention check.
    was_read: bool,
    hold: Option<Hold>,
}

/// The time for which retention waits for downloads.
#[derive(Clone, Copy, Debug)]
struct Hold {
    since: Instant,
    until: Instant,
}

/// The installation of a fully fetched snapshot.
#[derive(Debug)]
enum Installing {
    /// Another snapshot may still be being written.
    Waiting(SnapshotId, Box<Snapshot>, Bytes),
    Writing(SnapshotId, Box<Snapshot>),
    /// The log is being truncated.
    Durable,
}

#[derive(Debug)]
struct ChunkRead {
    open: OpId,
    read: OpId,
    ticket: PeerTicket,
    piece: SnapshotPiece,
    len: u32,
}

impl ChunkRead {
    fn awaits(&self, op: OpId) -> bool {
        self.open == op || self.read == op
    }

    fn finish(mut self, completion: Completion) -> (PeerTicket, ErrorCode, SnapshotPiece) {
        let is_valid = |bytes: &Bytes| {
            self.piece.position > 0 || Snapshot::decode(self.piece.snapshot, bytes).is_ok()
        };
        let Some(mut bytes) = completion
            .result
            .ok()
            .map(OpResult::into_data)
            .filter(is_valid)
        else {
            return (self.ticket, ErrorCode::SnapshotNotFound, self.piece);
        };
        bytes.truncate(self.len as usize);
        self.piece.bytes = vec![Part::Bytes(bytes)];
        (self.ticket, ErrorCode::None, self.piece)
    }
}

/// A durable snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotInfo {
    pub(super) len: u64,
    /// Timestamp of the last entry in it.
    pub(super) timestamp: Timestamp,
}

#[derive(Debug)]
struct Writing {
    id: SnapshotId,
    stored: SnapshotInfo,
    file: AtomicFile,
}

/// A snapshot requested from the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Requested {
    pub(super) id: SnapshotId,
    /// Timestamp of the last entry in it.
    pub(super) timestamp: Timestamp,
    /// The voters as of its end.
    pub(super) voters: VoterSet,
}

impl Snapshots {
    pub(super) const fn new(owner: Owner, directory: FilePath) -> Self {
        Self {
            owner,
            directory,
            stored: BTreeMap::new(),
            corrupt: Vec::new(),
            writing: None,
            requested: None,
            bytes: 0,
            last_at: Instant::ORIGIN,
            clean_at: Instant::ORIGIN,
            stores_end_offset: false,
            target_log_start: 0,
            installing: None,
            reads: Vec::new(),
            was_read: false,
            hold: None,
        }
    }

    pub(super) const fn stores_end_offset(&self) -> bool {
        self.stores_end_offset
    }

    pub(super) const fn target_log_start(&self) -> Offset {
        self.target_log_start
    }

    pub(super) const fn store_end_offsets(&mut self) {
        self.stores_end_offset = true;
    }

    pub(super) const fn retain_from(&mut self, offset: Offset) {
        self.target_log_start = offset;
    }

    /// Registers a snapshot found at startup, whether or not it was read.
    pub(super) fn found(&mut self, id: SnapshotId, stored: SnapshotInfo) {
        self.stored.insert(id, stored);
    }

    pub(super) fn corrupt(&mut self, path: FilePath) {
        self.corrupt.push(path);
    }

    pub(super) fn report(&self, id: SnapshotId, remedy: &str) -> RaftEvent {
        let (file, remedy) = (self.directory.join(&id.file_name()), remedy.to_owned());
        RaftEvent::Notice(Event::FileCorrupt { file, remedy })
    }

    pub(super) const fn started(&mut self, now: Instant) {
        self.last_at = now;
        self.clean_at = now.plus_millis(CLEAN_INTERVAL_MS);
    }

    /// Makes a snapshot due, to stand in for a corrupt file.
    pub(super) const fn make_due(&mut self) {
        if self.requested.is_none() && self.writing.is_none() {
            self.bytes = u64::MAX;
        }
    }

    pub(super) const fn committed(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Returns when the next snapshot is due because of time, if it is not due because of size.
    pub(super) fn deadline(&self, config: &RaftConfig) -> Option<Instant> {
        let by_time = self
            .is_wanted(config)
            .then(|| self.last_at.plus_millis(config.max_snapshot_interval_ms));
        let cleaning = (self.stored.len() > 1).then_some(self.clean_at);
        by_time.into_iter().chain(cleaning).min()
    }

    pub(super) fn cleaning_is_due(&self, now: Instant) -> bool {
        self.stored.len() > 1 && now >= self.clean_at
    }

    fn is_wanted(&self, config: &RaftConfig) -> bool {
        self.bytes > 0
            && self.requested.is_none()
            && self.writing.is_none()
            && config.max_snapshot_interval_ms > 0
    }

    pub(super) fn is_due(&self, config: &RaftConfig, now: Instant) -> bool {
        let is_large = self.bytes >= config.max_record_bytes_between_snapshots;
        let is_old = self.is_wanted(config)
            && now >= self.last_at.plus_millis(config.max_snapshot_interval_ms);
        self.requested.is_none() && self.writing.is_none() && (is_large || is_old)
    }

    pub(super) fn request(&mut self, now: Instant, requested: Requested) {
        self.requested = Some(requested);
        self.bytes = 0;
        self.last_at = now;
    }

    pub(super) fn take_requested(&mut self, end_offset: Offset) -> Option<Requested> {
        self.requested
            .take_if(|requested| requested.id.end_offset == end_offset)
    }

    pub(super) fn write(
        &mut self,
        storage: &mut StorageQueue,
        (id, timestamp): (SnapshotId, Timestamp),
        content: Bytes,
    ) {
        let stored = SnapshotInfo {
            len: u64::try_from(content.len()).unwrap_or(u64::MAX),
            timestamp,
        };
        let file = AtomicFile::start_under(
            storage,
            self.owner,
            self.directory.join(&id.file_name()),
            self.directory.join(&id.partial_file_name()),
            content,
        );
        self.writing = Some(Writing { id, stored, file });
    }

    pub(super) const fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    pub(super) fn install(&mut self, id: SnapshotId, snapshot: Snapshot, bytes: Bytes) {
        self.installing = Some(Installing::Waiting(id, Box::new(snapshot), bytes));
    }

    /// Starts to write the fetched snapshot once no other write is in flight. It supersedes a pending snapshot request.
    pub(super) fn write_fetched(&mut self, storage: &mut StorageQueue) {
        match self.installing.take() {
            Some(Installing::Waiting(id, snapshot, bytes)) if self.writing.is_none() => {
                self.requested = None;
                self.write(storage, (id, snapshot.last_timestamp), bytes);
                self.installing = Some(Installing::Writing(id, snapshot));
            }
            other => self.installing = other,
        }
    }

    /// Returns the fetched snapshot if the write that just completed was its own.
    pub(super) fn take_fetched(&mut self) -> Option<(SnapshotId, Box<Snapshot>)> {
        match self.installing.replace(Installing::Durable) {
            Some(Installing::Writing(id, snapshot)) => Some((id, snapshot)),
            other => {
                self.installing = other;
                None
            }
        }
    }

    pub(super) fn finish_install(&mut self, storage: &mut StorageQueue, id: SnapshotId) {
        self.installing = None;
        self.retain_from(id.end_offset);
        self.remove_before(storage, id.end_offset);
    }

    /// Starts to read the bytes of a FetchSnapshot response.
    pub(super) fn read(
        &mut self,
        storage: &mut StorageQueue,
        ticket: PeerTicket,
        piece: SnapshotPiece,
        max_bytes: u32,
    ) {
        self.was_read = true;
        let left = u32::try_from(piece.size - piece.position).unwrap_or(u32::MAX);
        let len = left.min(max_bytes);
        let file = storage.new_file();
        let open = FileOp::Open {
            file,
            path: self.directory.join(&piece.snapshot.file_name()),
            create: false,
        };
        let read = FileOp::Read {
            file,
            at: piece.position,
            // The first chunk is sent only if the whole file is valid.
            len: if piece.position == 0 { left } else { len },
        };
        let open = storage.submit(self.owner, open);
        let read = storage.submit(self.owner, read);
        storage.submit(Owner::NOBODY, FileOp::Close { file });
        self.reads.push(ChunkRead {
            open,
            read,
            ticket,
            piece,
            len,
        });
    }

    pub(super) fn awaits_read(&self, op: OpId) -> bool {
        self.reads.iter().any(|read| read.awaits(op))
    }

    /// Returns the response once its read has completed or failed.
    pub(super) fn on_read(
        &mut self,
        completion: Completion,
    ) -> Option<(PeerTicket, ErrorCode, SnapshotPiece)> {
        let op = completion.id;
        let index = self.reads.iter().position(|read| read.awaits(op))?;
        if self.reads[index].open == op && completion.result.is_ok() {
            return None;
        }
        Some(self.reads.swap_remove(index).finish(completion))
    }

    pub(super) fn len_of(&self, id: SnapshotId) -> Option<u64> {
        self.stored.get(&id).map(|stored| stored.len)
    }

    /// Drops the pending request, which a loaded snapshot has superseded.
    pub(super) fn restarted(&mut self) {
        self.requested = None;
        self.bytes = 0;
    }

    pub(super) fn awaits(&self, op: OpId) -> bool {
        self.writing
            .as_ref()
            .is_some_and(|writing| writing.file.awaits(op))
    }

    /// Returns the file being written, or the directory.
    pub(super) fn path(&self) -> &FilePath {
        self.writing
            .as_ref()
            .map_or(&self.directory, |writing| writing.file.path())
    }

    /// Returns true once the snapshot is durable.
    pub(super) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StorageFault> {
        let Some(writing) = &mut self.writing else {
            return Ok(false);
        };
        if !writing.file.on_completion(storage, completion)? {
            return Ok(false);
        }
        self.stored.insert(writing.id, writing.stored);
        // The new snapshot may have taken the name of a corrupt one.
        self.corrupt.retain(|path| path != writing.file.path());
        self.writing = None;
        for path in self.corrupt.drain(..) {
            storage.submit(Owner::NOBODY, FileOp::Remove { path });
        }
        Ok(true)
    }

    /// Applies retention, and returns the new log start offset: the end of the oldest retained snapshot.
    ///
    /// As in Kafka, the oldest snapshot expires while log and snapshots exceed `metadata.max.retention.bytes`, or once it is older
    /// than `metadata.max.retention.ms`. The latest never expires.
    pub(super) fn clean(
        &mut self,
        config: &RaftConfig,
        (now, wall): (Instant, Timestamp),
        log_bytes: u64,
    ) -> Option<Offset> {
        if std::mem::take(&mut self.was_read) {
            let since = self.hold.map_or(now, |hold| hold.since);
            let until = now.plus_millis(HOLD_MS).min(since.plus_millis(HOLD_MS_MAX));
            self.hold = Some(Hold { since, until });
        }
        self.hold.take_if(|hold| hold.until <= now);
        if let Some(hold) = self.hold {
            self.clean_at = hold.until;
            return None;
        }
        self.clean_at = now.plus_millis(CLEAN_INTERVAL_MS);
        let bytes_max = u64::try_from(config.max_retention_bytes).ok();
        let age_max = (config.max_retention_ms >= 0).then_some(config.max_retention_ms);
        let mut total = self
            .stored
            .values()
            .fold(log_bytes, |sum, stored| sum.saturating_add(stored.len));
        let mut start = None;
        let ids: Vec<_> = self
            .stored
            .iter()
            .map(|(id, stored)| (*id, *stored))
            .collect();
        for pair in ids.windows(2) {
            let &[(_, oldest), (next, _)] = pair else {
                break;
            };
            let age = wall
                .as_millis()
                .saturating_sub(oldest.timestamp.as_millis());
            let is_large = bytes_max.is_some_and(|max| total > max);
            if !is_large && age_max.is_none_or(|max| age <= max) {
                break;
            }
            total = total.saturating_sub(oldest.len);
            start = Some(next.end_offset);
        }
        start
    }

    pub(super) fn remove_before(&mut self, storage: &mut StorageQueue, log_start: Offset) {
        let gone: Vec<_> = self
            .stored
            .keys()
            .copied()
            .filter(|id| id.end_offset < log_start)
            .collect();
        for id in gone {
            self.stored.remove(&id);
            let path = self.directory.join(&id.file_name());
            // The next start retries a failed deletion.
            storage.submit(Owner::NOBODY, FileOp::Remove { path });
        }
    }

    pub(super) fn latest(&self) -> Option<SnapshotId> {
        self.stored.keys().next_back().copied()
    }
}
