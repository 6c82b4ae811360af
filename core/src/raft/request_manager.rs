//! Tracks in-flight requests, at most one per peer, with their timeouts and retry backoffs.
//!
//! A response is accepted only while its request id is in flight. A role change clears all requests, so late and duplicate
//! responses are ignored.

use std::collections::{BTreeMap, VecDeque};

use crate::{ids::NodeId, time::Instant};

use super::messages::{CallId, PeerRequest};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Vote,
    Begin,
    End,
    Fetch,
    FetchSnapshot,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct InFlightRequest {
    pub(super) to: NodeId,
    pub(super) kind: RequestKind,
    due: Instant,
}

#[derive(Debug)]
pub(super) struct RequestManager {
    next: u64,
    open: BTreeMap<CallId, InFlightRequest>,
    backoff_until: BTreeMap<NodeId, Instant>,
    unsent: VecDeque<(NodeId, CallId, PeerRequest)>,
    /// The round-robin index of leader discovery, which outlives role changes.
    next_peer: usize,
}

impl RequestManager {
    pub(super) const fn new(first: u64) -> Self {
        Self {
            next: first,
            open: BTreeMap::new(),
            backoff_until: BTreeMap::new(),
            unsent: VecDeque::new(),
            next_peer: 0,
        }
    }

    pub(super) fn send(
        &mut self,
        to: NodeId,
        kind: RequestKind,
        due: Instant,
        request: PeerRequest,
    ) {
        let id = self.open(to, kind, due);
        self.unsent.push_back((to, id, request));
    }

    pub(super) fn poll_send(&mut self) -> Option<(NodeId, CallId, PeerRequest)> {
        self.unsent.pop_front()
    }

    /// Picks the next peer in round-robin order, once it is ready for a request.
    pub(super) fn next_peer(&mut self, peers: &[NodeId], now: Instant) -> Option<NodeId> {
        let index = self.next_peer.checked_rem(peers.len())?;
        self.is_ready(peers[index], now).then(|| {
            self.next_peer = index + 1;
            peers[index]
        })
    }

    pub(super) fn is_ready(&self, to: NodeId, now: Instant) -> bool {
        self.open.values().all(|call| call.to != to)
            && self
                .backoff_until
                .get(&to)
                .is_none_or(|until| now >= *until)
    }

    fn open(&mut self, to: NodeId, kind: RequestKind, due: Instant) -> CallId {
        let id = CallId(self.next);
        self.next = self.next.wrapping_add(1);
        self.backoff_until.remove(&to);
        self.open.insert(id, InFlightRequest { to, kind, due });
        id
    }

    pub(super) fn close(&mut self, from: NodeId, id: CallId) -> Option<InFlightRequest> {
        let call = self.open.get(&id).filter(|call| call.to == from).copied()?;
        self.open.remove(&id);
        Some(call)
    }

    pub(super) fn expire(&mut self, now: Instant) -> Vec<InFlightRequest> {
        self.open
            .extract_if(.., |_, call| call.due <= now)
            .map(|(_, call)| call)
            .collect()
    }

    pub(super) fn back_off(&mut self, peer: NodeId, until: Instant) {
        self.backoff_until.insert(peer, until);
    }

    pub(super) fn forget(&mut self) {
        self.open.clear();
        self.backoff_until.clear();
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns the next request timeout or end of a backoff.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let requests = self.open.values().map(|call| call.due);
        requests.chain(self.backoff_until.values().copied()).min()
    }

    pub(super) fn expire_backoffs(&mut self, now: Instant) {
        self.backoff_until.retain(|_, until| *until > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn at(millis: u64) -> Instant {
        Instant::ORIGIN.plus_millis(millis)
    }

    #[test]
    fn reply_counts_once_and_only_from_the_peer_that_was_called() {
        let mut requests = RequestManager::new(u64::MAX);
        let id = requests.open(PEER, RequestKind::Vote, at(10));
        assert!(!requests.is_ready(PEER, at(0)));
        assert!(requests.close(NodeId(3), id).is_none());
        assert!(requests.close(PEER, id).is_some());
        assert!(requests.close(PEER, id).is_none());
        assert!(requests.is_ready(PEER, at(0)));
    }

    #[test]
    fn reply_after_its_deadline_or_another_role_is_ignored() {
        let mut requests = RequestManager::new(7);
        let late = requests.open(PEER, RequestKind::Fetch, at(10));
        assert_eq!(requests.expire(at(9)).len(), 0);
        assert_eq!(requests.expire(at(10)).len(), 1);
        assert!(requests.close(PEER, late).is_none());
        let old = requests.open(PEER, RequestKind::Fetch, at(20));
        requests.forget();
        assert!(requests.close(PEER, old).is_none());
    }

    #[test]
    fn peer_is_ready_after_its_backoff() {
        let mut requests = RequestManager::new(7);
        requests.back_off(PEER, at(5));
        assert!(!requests.is_ready(PEER, at(4)));
        assert_eq!(requests.deadline(), Some(at(5)));
        assert!(requests.is_ready(PEER, at(5)));
        requests.expire_backoffs(at(5));
        assert_eq!(requests.deadline(), None);
    }
}
