//! Queues events and responses until the host polls them.

use std::collections::{BTreeSet, VecDeque};

use super::{PeerReply, PeerTicket, RaftEvent};
use crate::{
    ids::{Epoch, NodeId},
    protocol::ErrorCode,
};

#[derive(Debug, Default)]
pub(super) struct Outbox {
    events: VecDeque<RaftEvent>,
    replies: VecDeque<(PeerTicket, PeerReply)>,
    notified_leader: Option<(Epoch, NodeId)>,
    warned: BTreeSet<(NodeId, ErrorCode)>,
}

impl Outbox {
    pub(super) fn emit(&mut self, event: RaftEvent) {
        self.events.push_back(event);
    }

    pub(super) fn poll_event(&mut self) -> Option<RaftEvent> {
        self.events.pop_front()
    }

    pub(super) fn respond(&mut self, ticket: PeerTicket, reply: PeerReply) {
        self.replies.push_back((ticket, reply));
    }

    pub(super) fn poll_reply(&mut self) -> Option<(PeerTicket, PeerReply)> {
        self.replies.pop_front()
    }

    /// Emits [`RaftEvent::LeaderChanged`] unless the host already knows this leader.
    pub(super) fn notify_leader(&mut self, epoch: Epoch, leader: Option<NodeId>) {
        let current = leader.map(|leader| (epoch, leader));
        if std::mem::replace(&mut self.notified_leader, current) != current {
            self.emit(RaftEvent::LeaderChanged { epoch, leader });
        }
    }

    /// Warns of an identity mismatch, once per peer and error.
    pub(super) fn warn_of(&mut self, peer: NodeId, error: ErrorCode) {
        if !self.warned.insert((peer, error)) {
            return;
        }
        let what = match error {
            ErrorCode::InconsistentClusterId => "belongs to another cluster",
            ErrorCode::InvalidVoterKey => {
                "has a different directory id than the voter set records: its disk was wiped or replaced"
            }
            ErrorCode::InconsistentVoterSet => {
                "does not recognise this node and its directory id as a voter"
            }
            _ => "rejects this node",
        };
        let peer = if peer.0 < 0 {
            "a bootstrap server".to_owned()
        } else {
            format!("node {peer}")
        };
        let remedy = if error == ErrorCode::InvalidVoterKey {
            "it does not vote until it has caught up and replaced its entry"
        } else {
            "check the controller.quorum settings and the disks of both nodes"
        };
        self.events.push_back(RaftEvent::Warning {
            message: format!("{peer} {what} ({error}); {remedy}"),
        });
    }
}
