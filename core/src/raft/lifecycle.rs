//! Tracks the progress of a replica's bootstrap and shutdown, and whether its disk is stalled.

use crate::{storage::OpId, time::Instant};

/// The steps that must finish before the contents of the metadata directory are relied on.
#[derive(Debug, Default)]
pub(super) struct BootstrapState {
    /// The in-flight fsync of the parent directory.
    directory_sync: Option<OpId>,
    /// Whether a single-voter bootstrap is in progress.
    is_active: bool,
    awaits_identity: bool,
    /// Whether a new cluster waits for [`Raft::bootstrap`](super::Raft::bootstrap).
    is_deferred: bool,
}

impl BootstrapState {
    pub(super) const fn is_active(&self) -> bool {
        self.is_active
    }

    pub(super) const fn is_deferred(&self) -> bool {
        self.is_deferred
    }

    pub(super) const fn set_deferred(&mut self, is_deferred: bool) {
        self.is_deferred = is_deferred;
    }

    pub(super) const fn await_directory_sync(&mut self, op: OpId) {
        self.directory_sync = Some(op);
    }

    pub(super) fn awaits(&self, op: OpId) -> bool {
        self.directory_sync == Some(op)
    }

    pub(super) const fn on_directory_synced(&mut self) {
        self.directory_sync = None;
    }

    pub(super) const fn is_directory_durable(&self) -> bool {
        self.directory_sync.is_none()
    }

    pub(super) const fn begin(&mut self, awaits_identity: bool) {
        self.is_active = true;
        self.awaits_identity = awaits_identity;
    }

    pub(super) const fn on_identity_written(&mut self) {
        self.awaits_identity = false;
    }

    /// Ends an active bootstrap if the identity and the directory are durable, and returns whether it did.
    pub(super) fn try_finish(&mut self) -> bool {
        !self.awaits_identity && self.is_directory_durable() && std::mem::take(&mut self.is_active)
    }
}

/// Conditions that take a running replica out of service.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    is_disk_stalled: bool,
    is_closing: bool,
    /// When the shutdown stops waiting for EndQuorumEpoch responses.
    close_deadline: Option<Instant>,
    is_log_closed: bool,
}

impl Lifecycle {
    pub(super) const fn is_disk_stalled(&self) -> bool {
        self.is_disk_stalled
    }

    pub(super) const fn is_closing(&self) -> bool {
        self.is_closing
    }

    pub(super) const fn close_deadline(&self) -> Option<Instant> {
        self.close_deadline
    }

    pub(super) const fn set_disk_stalled(&mut self, is_stalled: bool) {
        self.is_disk_stalled = is_stalled;
    }

    pub(super) fn begin_close(&mut self, deadline: Option<Instant>) {
        self.is_closing = true;
        self.close_deadline = deadline.or(self.close_deadline);
    }

    pub(super) const fn on_log_closed(&mut self) {
        self.is_log_closed = true;
    }

    /// Returns true once: when the log is closed, and the voters have acknowledged the resignation or timed out.
    pub(super) fn try_finish_close(&mut self, now: Instant, is_acknowledged: bool) -> bool {
        let is_over = |deadline: &mut Instant| is_acknowledged || now >= *deadline;
        self.is_log_closed && self.close_deadline.take_if(is_over).is_some()
    }
}
