//! The work that the frontend has queued for the control plane.

use super::Frontend;
use crate::{
    coordinator::CoordinatorRequest,
    ids::ConnectionId,
    raft::{PeerRequest, PeerTicket, wire::PeerCall},
};

impl Frontend {
    /// Returns whether anything is queued for the cluster or the coordinators. It must cover every `poll_*` method.
    pub(crate) fn has_control_work(&self) -> bool {
        self.peers.has_requests()
            || !self.coordinator_requests.is_empty()
            || !self.evicted.is_empty()
            || self.has_local_responses()
            || self.has_verifications()
            || self.shares.has_work()
    }

    /// Takes the oldest Raft request that has not been passed to the metadata log.
    pub(crate) fn poll_peer_request(&mut self) -> Option<(PeerTicket, PeerRequest, PeerCall)> {
        self.peers.poll()
    }

    pub(crate) fn poll_coordinator_request(&mut self) -> Option<CoordinatorRequest> {
        self.coordinator_requests.pop_front()
    }

    pub(crate) fn poll_evicted(&mut self) -> Option<ConnectionId> {
        self.evicted.pop()
    }
}
