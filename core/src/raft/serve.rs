//! Handles Fetch and FetchSnapshot requests on the leader.
//!
//! A replica has fsynced its log up to its fetch offset. The leader counts that offset towards a commit only if the logs do not
//! diverge, and only in this epoch.

use crate::{
    capacity::Capacity,
    ids::Offset,
    log::{FetchSlice, ReadError, ReadId, ReadOutcome},
    planted::Planted,
    protocol::ErrorCode,
    storage::Completion,
    time::Instant,
};

use super::{
    Raft,
    config::RaftContext,
    error::RaftError,
    messages::{
        FetchLogReply, FetchLogRequest, FetchOutcome, FetchSnapshotRequest, LogPosition,
        PeerTicket, ReplyBody, SnapshotPiece,
    },
    purgatory::{DelayedFetch, FetchPurgatory},
    role::Role,
    snapshot::SnapshotId,
};

fn response_bytes(cx: &RaftContext<'_>, requested: u32) -> u32 {
    requested.min(Capacity::MetadataFetchBytes.size_u32(cx.planted))
}

impl Raft {
    /// Returns an error unless this replica is the leader of `epoch`.
    fn validate_leader_epoch(&self, epoch: crate::ids::Epoch) -> Option<ErrorCode> {
        if epoch < self.epoch() {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.epoch() {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else if !matches!(self.role, Role::Leader(_)) {
            Some(ErrorCode::NotLeaderOrFollower)
        } else {
            None
        }
    }

    pub(super) fn on_fetch_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        ticket: PeerTicket,
        request: FetchLogRequest,
    ) -> Result<(), RaftError> {
        let error = self
            .validate_leader_epoch(request.epoch)
            .or_else(|| (request.fetch.end < 0).then_some(ErrorCode::InvalidRequest));
        let outcome = self.compare(request.fetch);
        let log_end = self.log.end();
        let Role::Leader(leader) = &mut self.role else {
            let error = error.unwrap_or(ErrorCode::NotLeaderOrFollower);
            self.respond_to_fetch(ticket, error, FetchOutcome::default());
            return Ok(());
        };
        if let Some(error) = error {
            self.respond_to_fetch(ticket, error, FetchOutcome::default());
            return Ok(());
        }

        // The fetch offset acknowledges the entries below it only if the follower's log matches up to there.
        let now = cx.now.instant;
        leader.on_contact(self.membership.voters(), request.replica, now);
        let counts = outcome.is_none() || cx.planted.has(Planted::DIVERGING_FETCH_COUNTS);
        if counts {
            debug_assert!(
                outcome.is_some() || request.fetch.end <= log_end,
                "a follower acknowledges only entries of this log"
            );
            let (replica, end) = (request.replica, request.fetch.end);
            leader.on_durable(self.membership.voters(), replica, end);
            if cx.planted.has(Planted::WIPED_VOTER_COUNTS)
                && let Some(old) = self.membership.voters().get(replica.id)
            {
                leader.on_durable(self.membership.voters(), old.key(), end);
            }
            leader.on_fetched(replica, end, log_end, (now, cx.now.wall));
        }
        self.commit_by_majority(cx);

        if let Some(outcome) = outcome {
            self.respond_to_fetch(ticket, ErrorCode::None, outcome);
            return Ok(());
        }

        self.maybe_begin(cx)?;
        let due = now.plus_millis(request.max_wait_ms);
        self.drop_older_fetch(&request);
        self.serve(
            cx,
            DelayedFetch {
                ticket,
                request,
                due,
            },
        );
        Ok(())
    }

    /// Validates a fetch offset and epoch. Returns `None` if the replica's log is a prefix of the leader's.
    fn compare(&self, fetch: LogPosition) -> Option<FetchOutcome> {
        let (start, end) = (self.known_start(), self.log.end());
        let is_whole_snapshot = self
            .snapshots
            .len_of(SnapshotId {
                end_offset: fetch.end,
                epoch: fetch.epoch,
            })
            .is_some();
        if fetch.end == start && (start == 0 || is_whole_snapshot) {
            return None;
        }
        if fetch.end <= start
            && let Some(latest) = self.snapshots.latest()
        {
            return Some(FetchOutcome::Snapshot(latest));
        }
        let own = self.log.end_of(fetch.epoch).map_or_else(
            || self.last_position(),
            |(epoch, end)| LogPosition { epoch, end },
        );
        let is_same = own.epoch == fetch.epoch && fetch.end <= own.end && fetch.end <= end;
        (!is_same).then_some(FetchOutcome::Diverging(own))
    }

    /// Returns the first offset with a known epoch. After a restart the first segment may hold earlier entries, which are served
    /// only through a snapshot.
    fn known_start(&self) -> Offset {
        // Epoch 0 has no entries, so it ends where the first known epoch begins.
        let first = self.log.end_of(crate::ids::Epoch(0));
        let first = first.map_or_else(|| self.log.end(), |(_, first)| first);
        first.max(self.log.start())
    }

    /// A replica has one fetch in flight, so an older one has timed out or lost its connection.
    fn drop_older_fetch(&mut self, request: &FetchLogRequest) {
        while let Some(older) = self.purgatory().take_from(request.replica) {
            self.respond_to_fetch(older.ticket, ErrorCode::None, FetchOutcome::default());
        }
    }

    /// Responds if there are new records or a higher high watermark, and otherwise delays the fetch.
    fn serve(&mut self, cx: &mut RaftContext<'_>, fetch: DelayedFetch) {
        let request = &fetch.request;
        if self.log.readable_end() > request.fetch.end {
            let max_bytes = response_bytes(cx, request.max_bytes);
            let (id, outcome) = self.log.begin_read(cx, request.fetch.end, max_bytes);
            match outcome {
                ReadOutcome::Ready(slice) => self.respond_with_slice(cx, &fetch, Ok(slice)),
                ReadOutcome::Failed(error) => self.respond_with_slice(cx, &fetch, Err(error)),
                ReadOutcome::Pending => self.purgatory().await_read(id, fetch),
            }
            return;
        }
        let is_behind = request
            .high_watermark
            .is_some_and(|known| self.high_watermark() > known);
        if is_behind || fetch.due <= cx.now.instant {
            self.respond_to_fetch(fetch.ticket, ErrorCode::None, FetchOutcome::default());
        } else {
            self.purgatory().delay(fetch);
        }
    }

    pub(super) fn retry_delayed_fetches(&mut self, cx: &mut RaftContext<'_>) {
        if let Role::Leader(leader) = &mut self.role {
            for fetch in leader.purgatory_mut().take_waiting() {
                self.serve(cx, fetch);
            }
        }
    }

    pub(super) fn reject_delayed_fetches(&mut self, purgatory: &mut FetchPurgatory) {
        for fetch in purgatory.drain() {
            self.respond_to_fetch(
                fetch.ticket,
                ErrorCode::NotLeaderOrFollower,
                FetchOutcome::default(),
            );
        }
    }

    pub(super) fn fetches_due(&self) -> Option<Instant> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        leader.purgatory().deadline()
    }

    fn purgatory(&mut self) -> &mut FetchPurgatory {
        let Role::Leader(leader) = &mut self.role else {
            unreachable!("only the leader serves fetches");
        };
        leader.purgatory_mut()
    }

    pub(super) fn on_served(
        &mut self,
        cx: &RaftContext<'_>,
        id: ReadId,
        result: Result<FetchSlice, ReadError>,
    ) -> Result<(), RaftError> {
        let Role::Leader(leader) = &mut self.role else {
            return Ok(());
        };
        let Some(fetch) = leader.purgatory_mut().take_read(id) else {
            return Ok(());
        };
        if let Err(error @ ReadError::Unreadable) = result {
            let offset = fetch.request.fetch.end;
            if let Some(id) = self.snapshots.latest().filter(|id| id.end_offset > offset) {
                self.respond_to_fetch(fetch.ticket, ErrorCode::None, FetchOutcome::Snapshot(id));
                return Ok(());
            }
            if offset >= self.high_watermark() {
                return Err(RaftError::Read { error });
            }
            self.snapshots.make_due();
            self.maybe_request_snapshot(cx);
        }
        self.respond_with_slice(cx, &fetch, result);
        Ok(())
    }

    fn respond_with_slice(
        &mut self,
        cx: &RaftContext<'_>,
        fetch: &DelayedFetch,
        result: Result<FetchSlice, ReadError>,
    ) {
        let (error, outcome) = match result {
            Ok(slice) => {
                if slice.next_offset < self.log.readable_end() {
                    Capacity::MetadataFetchBytes.mark_if_batches_fill(cx.planted, slice.size);
                }
                (ErrorCode::None, FetchOutcome::Records(slice.parts))
            }
            // The log start has moved meanwhile.
            Err(ReadError::OutOfRange { .. }) => (
                ErrorCode::None,
                self.compare(fetch.request.fetch).unwrap_or_default(),
            ),
            Err(ReadError::NotOpen | ReadError::Offline | ReadError::Unreadable) => {
                (ErrorCode::KafkaStorageError, FetchOutcome::default())
            }
        };
        self.respond_to_fetch(fetch.ticket, error, outcome);
    }

    fn respond_to_fetch(&mut self, ticket: PeerTicket, error: ErrorCode, outcome: FetchOutcome) {
        let is_leader = matches!(self.role, Role::Leader(_));
        let body = FetchLogReply {
            high_watermark: is_leader.then_some(self.high_watermark()),
            log_start: self.log.start(),
            news: outcome,
        };
        self.respond(ticket, error, ReplyBody::Fetch(body));
    }

    pub(super) fn on_fetch_snapshot_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        ticket: PeerTicket,
        request: &FetchSnapshotRequest,
    ) {
        let mut piece = SnapshotPiece {
            snapshot: request.snapshot,
            size: 0,
            position: request.position,
            bytes: Vec::new(),
        };
        let size = self.snapshots.len_of(request.snapshot);
        let error = match (self.validate_leader_epoch(request.epoch), size) {
            (Some(error), _) => error,
            (None, None) => ErrorCode::SnapshotNotFound,
            (None, Some(size)) if request.position >= size => ErrorCode::PositionOutOfRange,
            (None, Some(_)) => ErrorCode::None,
        };
        if let (ErrorCode::None, Role::Leader(leader)) = (error, &mut self.role) {
            // FetchSnapshot counts for check-quorum, since a download may take long.
            leader.on_contact(self.membership.voters(), request.replica, cx.now.instant);
        }
        let Some(size) = size.filter(|_| error == ErrorCode::None) else {
            return self.respond(ticket, error, ReplyBody::FetchSnapshot(piece));
        };
        piece.size = size;
        let max_bytes = response_bytes(cx, request.max_bytes);
        if size.saturating_sub(request.position) > u64::from(max_bytes) {
            Capacity::MetadataFetchBytes.mark_if_full(cx.planted, max_bytes as usize);
        }
        self.snapshots.read(cx.storage, ticket, piece, max_bytes);
    }

    /// Handles a completion of a snapshot read, and returns any other.
    pub(super) fn on_chunk_read(
        &mut self,
        cx: &RaftContext<'_>,
        completion: Completion,
    ) -> Option<Completion> {
        if !self.snapshots.awaits_read(completion.id) {
            return Some(completion);
        }
        let (ticket, error, piece) = self.snapshots.on_read(completion)?;
        let snapshot = piece.snapshot;
        // An earlier snapshot may just have been removed.
        if error != ErrorCode::None && self.snapshots.latest() == Some(snapshot) {
            self.outbox.emit(
                self.snapshots
                    .report(snapshot, "a new snapshot replaces it"),
            );
            self.snapshots.make_due();
            self.maybe_request_snapshot(cx);
        }
        self.respond(ticket, error, ReplyBody::FetchSnapshot(piece));
        None
    }

    /// Advances the high watermark to the majority's flushed offset.
    pub(super) fn commit_by_majority(&mut self, cx: &mut RaftContext<'_>) {
        if let Role::Leader(leader) = &self.role {
            let committed: Option<Offset> = if cx.planted.has(Planted::COMMIT_OLD_EPOCH) {
                leader.held_by_majority(self.membership.voters())
            } else if cx.planted.has(Planted::QUORUM_OF_COMMITTED_VOTERS) {
                leader.committed(self.membership.committed().unwrap_or_else(|| self.voters()))
            } else if cx.planted.has(Planted::REMOVED_LEADER_COUNTS_ITSELF)
                && !self.voters().contains(self.local.key)
            {
                let mut ends: Vec<Offset> = leader
                    .counted_ends()
                    .into_iter()
                    .map(|(_, end)| end)
                    .collect();
                ends.push(self.log.flushed_end());
                ends.sort_unstable();
                ends.into_iter().nth_back(self.voters().majority() - 1)
            } else {
                leader.committed(self.membership.voters())
            };
            self.advance(cx, committed);
        }
    }
}
