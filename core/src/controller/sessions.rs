//! Broker heartbeat sessions, which the active controller keeps in memory only.

use std::collections::BTreeMap;

use super::{decide::BrokerSession, image::MetadataImage};
use crate::{
    ids::{NodeId, Offset},
    time::Instant,
};

/// The failure detector's evidence about a broker's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// It closed its connection.
    Reset,
    /// It also refused the next one.
    Dead,
    /// It is a voter, and has refused every connection from this process.
    Absent,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    /// The broker epoch.
    epoch: i64,
    expires: Instant,
    /// Whether this controller got a heartbeat, and saw no reset since.
    is_confirmed: bool,
    is_inherited: bool,
    /// Whether the registration began it, and no heartbeat has followed.
    is_new: bool,
    /// The last metadata offset that the broker reported.
    metadata_offset: Offset,
    /// The last record of its controlled shutdown, once its partitions are moved.
    shutdown_offset: Option<Offset>,
    /// Whether the last heartbeat reported a stalled disk.
    is_disk_stalled: bool,
}

/// The sessions of all brokers, fenced ones too: a second process under one id must not register while the first lives.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    by_broker: BTreeMap<NodeId, Session>,
}

impl Sessions {
    /// Gives every unfenced broker a full session, since a new controller has received no heartbeats yet.
    pub(super) fn begin(image: &MetadataImage, expires: Instant) -> Self {
        let mut sessions = Self::default();
        for broker in image.brokers().values().filter(|broker| !broker.fenced) {
            sessions.touch(broker.id, broker.epoch, expires, -1);
        }
        for session in sessions.by_broker.values_mut() {
            (session.is_confirmed, session.is_inherited) = (false, true);
        }
        sessions
    }

    /// Renews a broker's session.
    pub(super) fn touch(
        &mut self,
        broker: NodeId,
        epoch: i64,
        expires: Instant,
        metadata_offset: Offset,
    ) {
        let known = self.by_broker.get(&broker);
        let shutdown_offset = known
            .filter(|session| session.epoch == epoch)
            .and_then(|session| session.shutdown_offset);
        let session = Session {
            epoch,
            expires,
            is_confirmed: true,
            is_inherited: false,
            is_new: false,
            metadata_offset,
            shutdown_offset,
            is_disk_stalled: false,
        };
        self.by_broker.insert(broker, session);
    }

    /// Starts the session of a new incarnation.
    pub(super) fn register(&mut self, broker: NodeId, epoch: i64, expires: Instant) {
        self.touch(broker, epoch, expires, -1);
        self.by_broker
            .entry(broker)
            .and_modify(|it| it.is_new = true);
    }

    pub(super) fn is_new(&self, broker: NodeId) -> bool {
        self.by_broker.get(&broker).is_some_and(|it| it.is_new)
    }

    /// Records, once, the offset of the last record of a broker's controlled shutdown.
    pub(super) fn shuts_down(&mut self, broker: NodeId, offset: Offset) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.shutdown_offset.get_or_insert(offset);
        }
    }

    /// Notes that the process may be gone, until its next heartbeat.
    pub(super) fn doubt(&mut self, broker: NodeId) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.is_confirmed = false;
        }
    }

    pub(super) fn is_confirmed(&self, broker: NodeId) -> bool {
        self.by_broker
            .get(&broker)
            .is_some_and(|session| session.is_confirmed)
    }

    /// Returns whether the session was inherited from an earlier controller, with no heartbeat since.
    pub(super) fn is_inherited(&self, broker: NodeId) -> bool {
        self.by_broker
            .get(&broker)
            .is_some_and(|session| session.is_inherited)
    }

    /// Notes a stalled disk, until the next heartbeat.
    pub(super) fn stall(&mut self, broker: NodeId) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.is_disk_stalled = true;
        }
    }

    pub(super) fn stalled_disks(&self) -> Vec<NodeId> {
        let stalled = self.by_broker.iter().filter(|(_, it)| it.is_disk_stalled);
        stalled.map(|(broker, _)| *broker).collect()
    }

    pub(super) fn forget(&mut self, broker: NodeId) {
        self.by_broker.remove(&broker);
    }

    /// Extends expired sessions to `expires`: this node was paused, and may have unread heartbeats.
    pub(super) fn extend(&mut self, now: Instant, expires: Instant) {
        for session in self.by_broker.values_mut() {
            if session.expires <= now {
                session.expires = expires;
            }
        }
    }

    /// Returns the session state that request handlers need.
    pub(super) fn of(&self, image: &MetadataImage, broker: NodeId, now: Instant) -> BrokerSession {
        let session = self.by_broker.get(&broker).filter(|session| {
            image
                .broker(broker)
                .is_some_and(|broker| broker.epoch == session.epoch)
        });
        let others = self.by_broker.iter().filter(|(id, _)| {
            **id != broker && image.broker(**id).is_some_and(|other| other.is_active())
        });
        let lowest = others.map(|(_, other)| other.metadata_offset).min();
        let shutdown = session.and_then(|session| session.shutdown_offset);
        BrokerSession {
            is_valid: session.is_some_and(|session| now < session.expires),
            shutdown_seen: match (shutdown, lowest) {
                (Some(shutdown), Some(lowest)) => shutdown <= lowest,
                (Some(_), None) => true,
                (None, _) => false,
            },
        }
    }

    pub(super) fn expired(&self, now: Instant) -> Option<NodeId> {
        let over = self
            .by_broker
            .iter()
            .find(|(_, session)| session.expires <= now);
        over.map(|(broker, _)| *broker)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.by_broker.values().map(|session| session.expires).min()
    }
}
