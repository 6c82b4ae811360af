//! Fetches a snapshot in chunks, validates it, and replaces the log with it once it is durable (KIP-630).

use bytes::BytesMut;

use crate::{ids::NodeId, protocol::ErrorCode};

use super::{
    Raft,
    config::RaftContext,
    error::RaftError,
    follow::{FETCH_BYTES, gather},
    messages::{FetchSnapshotRequest, PeerRequest, SnapshotPiece},
    snapshot::{Snapshot, SnapshotId},
    truncate::Truncation,
};

/// A snapshot being fetched. Its bytes are gathered in memory, where the metadata will be anyway.
#[derive(Debug)]
pub(super) struct Download {
    id: SnapshotId,
    size: Option<u64>,
    bytes: BytesMut,
}

impl Download {
    pub(super) fn new(id: SnapshotId) -> Self {
        Self {
            id,
            size: None,
            bytes: BytesMut::new(),
        }
    }

    fn position(&self) -> u64 {
        u64::try_from(self.bytes.len()).unwrap_or(u64::MAX)
    }

    pub(super) fn next_chunk_request(&self, raft: &Raft) -> PeerRequest {
        PeerRequest::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: raft.config.cluster_id.clone(),
            replica: raft.local.key,
            epoch: raft.epoch(),
            snapshot: self.id,
            position: self.position(),
            max_bytes: raft.peers.snapshot_chunk_bytes.unwrap_or(FETCH_BYTES),
        })
    }

    /// Appends a chunk, or returns false if it is not the expected one.
    fn add(&mut self, piece: SnapshotPiece) -> bool {
        let fits = piece.snapshot == self.id
            && piece.position == self.position()
            && self.size.is_none_or(|size| size == piece.size);
        let bytes = gather(piece.bytes);
        let end = self
            .position()
            .saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        if !fits || bytes.is_empty() || end > piece.size {
            return false;
        }
        self.size = Some(piece.size);
        self.bytes.extend_from_slice(&bytes);
        true
    }

    fn is_complete(&self) -> bool {
        self.size == Some(self.position())
    }
}

impl Raft {
    /// Handles a FetchSnapshot response. An unexpected chunk aborts the download, and the follower returns to fetching the log.
    pub(super) fn on_snapshot_chunk(
        &mut self,
        cx: &mut RaftContext<'_>,
        from: NodeId,
        error: ErrorCode,
        piece: SnapshotPiece,
    ) -> Result<(), RaftError> {
        if self.leader_id() != Some(from) {
            return Ok(());
        }
        if error == ErrorCode::NotLeaderOrFollower {
            self.leave_leader(cx, self.epoch(), 1);
            return Ok(());
        }
        let follower = self.role.expect_follower();
        let Some(mut download) = follower.take_download() else {
            return Ok(());
        };
        if error != ErrorCode::None || !download.add(piece) {
            self.retry_later(cx, from);
            return Ok(());
        }
        follower.set_fetched(true);
        self.timing.reset_fetch_timer(cx.now.instant);
        if !download.is_complete() {
            follower.set_download(download);
            return Ok(());
        }
        let (id, bytes) = (download.id, download.bytes.freeze());
        let Ok(snapshot) = Snapshot::decode(id, &bytes) else {
            self.retry_later(cx, from);
            return Ok(());
        };
        if id.end_offset <= self.high_watermark() {
            return Ok(());
        }
        self.check_voters(&snapshot.voters, self.log.end())?;
        self.check_records(&snapshot.records)?;
        self.snapshots.install(id, snapshot, bytes);
        Ok(())
    }

    /// Starts to replace the log if the snapshot that just became durable was fetched, and returns whether it did.
    pub(super) fn maybe_replace_log(&mut self, cx: &mut RaftContext<'_>) -> bool {
        let Some((id, snapshot)) = self.snapshots.take_fetched() else {
            return false;
        };
        self.log.begin_truncation(cx, Truncation::All(id, snapshot));
        true
    }
}
