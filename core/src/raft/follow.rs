//! Runs the follower's loop: fetch from the log end offset, fsync, and only then fetch again.

use bytes::{Bytes, BytesMut};

use crate::{
    batch::BatchIter, ids::NodeId, log::AppendBatch, planted::Planted, protocol::ErrorCode,
    storage::Part,
};

use super::{
    Raft,
    config::RaftContext,
    entry::{BATCH_BYTES_MAX, Entry},
    error::RaftError,
    install::Download,
    messages::{FetchLogReply, FetchLogRequest, FetchOutcome, PeerRequest},
    request_manager::RequestKind,
    truncate::voters_of,
};

/// The maximum wait of a Fetch request, as in Kafka.
const FETCH_WAIT_MS: u64 = 500;
/// The maximum bytes of a Fetch request, as in Kafka.
pub(super) const FETCH_BYTES: u32 = 8 * 1024 * 1024;

impl Raft {
    /// Returns whether a follower has committed all that its leader has. A new leader knows that only after a commit in its epoch.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.commits.last_committed().0 == self.epoch()
            && self
                .role
                .leader_high_watermark()
                .is_some_and(|end| self.high_watermark() >= end)
    }

    pub(super) const fn is_truncating_or_installing(&self) -> bool {
        self.log.is_truncating() || self.snapshots.is_installing()
    }

    /// Returns whether the whole log and the epoch are durable, which a Fetch request guarantees to the leader.
    pub(super) fn is_durable_for_fetch(&self, cx: &RaftContext<'_>) -> bool {
        let durable_end = if cx.planted.has(Planted::ACK_BEFORE_FSYNC) {
            self.log.readable_end()
        } else {
            self.log.flushed_end()
        };
        self.log.is_appendable()
            && durable_end == self.log.end()
            && self.bootstrap.is_directory_durable()
            && self.election_store.durable().epoch == self.epoch()
    }

    pub(super) fn maybe_fetch(&mut self, cx: &RaftContext<'_>, leader: NodeId) {
        let is_ready = self.requests.is_ready(leader, cx.now.instant);
        if self.lifecycle.is_closing()
            || self.is_truncating_or_installing()
            || !is_ready
            || !self.is_durable_for_fetch(cx)
        {
            return;
        }
        if let Some(download) = self.role.download() {
            let request = download.next_chunk_request(self);
            return self.send(cx, leader, RequestKind::FetchSnapshot, request);
        }
        let wait = FETCH_WAIT_MS.min(self.config.fetch_timeout_ms / 2);
        let wait = if self.role.expect_follower().begin_fetch(cx.now.instant) {
            0
        } else {
            wait
        };
        let request = self.fetch_request(wait);
        self.send(cx, leader, RequestKind::Fetch, request);
    }

    /// Fetches from the known and configured voters and the bootstrap servers in turn, to find the leader.
    pub(super) fn discover_leader(&mut self, cx: &RaftContext<'_>) {
        if self.lifecycle.is_closing()
            || self.is_truncating_or_installing()
            || self.requests.is_waiting()
            || !self.is_durable_for_fetch(cx)
        {
            return;
        }
        let local = self.local.key.id;
        let former = self
            .config
            .voters
            .iter()
            .filter(|voter| self.voters().get(voter.id).is_none());
        let voters: Vec<NodeId> = self
            .voters()
            .iter()
            .chain(former)
            .map(|voter| voter.id)
            .filter(|id| *id != local)
            .chain(self.peers.bootstrap_servers.iter().copied())
            .collect();
        if let Some(voter) = self.requests.next_peer(&voters, cx.now.instant) {
            let request = self.fetch_request(0);
            self.send(cx, voter, RequestKind::Fetch, request);
        }
    }

    pub(super) fn fetch_request(&self, max_wait_ms: u64) -> PeerRequest {
        PeerRequest::Fetch(FetchLogRequest {
            cluster_id: self.config.cluster_id.clone(),
            replica: self.local.key,
            epoch: self.epoch(),
            fetch: self.last_position(),
            high_watermark: Some(self.high_watermark()),
            max_wait_ms,
            max_bytes: FETCH_BYTES,
        })
    }

    pub(super) fn on_fetch_reply(
        &mut self,
        cx: &mut RaftContext<'_>,
        from: NodeId,
        error: ErrorCode,
        reply: FetchLogReply,
    ) -> Result<(), RaftError> {
        let is_leader = self.leader_id() == Some(from);
        match error {
            ErrorCode::None if is_leader && !self.is_truncating_or_installing() => {}
            ErrorCode::InconsistentClusterId if !self.membership.has_voters() => {
                let cluster = self.config.cluster_id.clone().unwrap_or_default();
                return Err(RaftError::ForeignQuorum { cluster });
            }
            ErrorCode::InconsistentClusterId => {
                // The log proves this node's cluster id, so the peer is the misconfigured one.
                self.outbox.warn_of(from, error);
                self.retry_later(cx, from);
                return Ok(());
            }
            ErrorCode::NotLeaderOrFollower if is_leader => {
                // The leader has resigned, and its preferred successors are unknown.
                self.leave_leader(cx, self.epoch(), 1);
                return Ok(());
            }
            _ => {
                self.retry_later(cx, from);
                return Ok(());
            }
        }

        // An empty log may have lost entries that it acknowledged, so it must not vote before it has the leader's present ones.
        if self.is_empty() && !self.election_store.latest().is_bootstrap_voter {
            self.membership
                .on_fetch_into_empty_log(reply.high_watermark);
        }

        self.role.expect_follower().set_fetched(true);
        self.membership.on_leader_seen();
        self.timing.reset_fetch_timer(cx.now.instant);

        let has_payload = !matches!(&reply.news, FetchOutcome::Records(parts) if parts.iter().all(Part::is_empty));
        if has_payload && self.needs_confirmation() {
            self.request_vote(cx, from, true);
            return Ok(());
        }
        if cx.planted.has(Planted::COMMIT_BEFORE_LOG_MATCH) {
            let committed = reply.high_watermark.min(Some(self.log.end()));
            self.advance(cx, committed);
        }

        match reply.news {
            // The rest of a diverging response describes a different log, so it is ignored.
            FetchOutcome::Diverging(own) => self.truncate_to_leader(cx, own),
            FetchOutcome::Snapshot(id) if id.end_offset > self.high_watermark() => {
                self.role.expect_follower().set_download(Download::new(id));
                Ok(())
            }
            FetchOutcome::Snapshot(_) => {
                self.retry_later(cx, from);
                Ok(())
            }
            FetchOutcome::Records(parts) => {
                if !self.append_fetched(cx, &gather(parts))? {
                    self.retry_later(cx, from);
                }
                let follower = self.role.expect_follower();
                follower.update_high_watermark(reply.high_watermark);
                self.follow_commit(cx);
                Ok(())
            }
        }
    }

    /// Returns false at the first batch that is invalid or cannot be appended.
    fn append_fetched(
        &mut self,
        cx: &mut RaftContext<'_>,
        bytes: &Bytes,
    ) -> Result<bool, RaftError> {
        self.check_history(bytes)?;
        for view in BatchIter::new(bytes, 0).with_size_max(BATCH_BYTES_MAX) {
            let Ok(view) = view else {
                return Ok(false);
            };
            let Ok(entry) = Entry::read(&view, bytes) else {
                return Ok(false);
            };
            let last = self.last_position();
            let fits = entry.base_offset == last.end
                && entry.epoch >= last.epoch
                && entry.epoch <= self.epoch();
            let batch = AppendBatch::split(&bytes.slice_ref(view.bytes()));
            let Some(batch) = batch.filter(|_| fits) else {
                return Ok(false);
            };

            if !self.log.is_appendable() {
                return Ok(false);
            }
            self.log
                .append_fetched(cx, batch)
                .map_err(|error| RaftError::Append { error })?;
            self.take_entry(entry)?;
        }
        Ok(true)
    }

    /// Checks a whole response before any of it is appended, so that a rejected replica's log stays empty.
    fn check_history(&self, bytes: &Bytes) -> Result<(), RaftError> {
        if self.log.end() >= self.membership.history_end() {
            return Ok(());
        }
        let views = BatchIter::new(bytes, 0).with_size_max(BATCH_BYTES_MAX);
        for entry in views.map_while(|view| Entry::read(&view.ok()?, bytes).ok()) {
            if let Some(voters) = voters_of(&entry) {
                self.check_voters(&voters, entry.base_offset)?;
            }
        }
        Ok(())
    }

    /// Advances the high watermark to the leader's, capped at the local flushed offset.
    pub(super) fn follow_commit(&mut self, cx: &mut RaftContext<'_>) {
        if let Some(known) = self.role.leader_high_watermark() {
            self.advance(cx, Some(known.min(self.log.flushed_end())));
        }
    }
}

/// Concatenates the parts of a received response, which never contains file ranges.
pub(super) fn gather(parts: Vec<Part>) -> Bytes {
    let mut parts = parts.into_iter().filter_map(|part| match part {
        Part::Bytes(bytes) => Some(bytes),
        Part::File(_) | Part::Cached(_) => None,
    });
    let Some(first) = parts.next() else {
        return Bytes::new();
    };
    let Some(second) = parts.next() else {
        return first;
    };
    let mut gathered = BytesMut::from(&first[..]);
    gathered.extend_from_slice(&second);
    for part in parts {
        gathered.extend_from_slice(&part);
    }
    gathered.freeze()
}
