//! Share sessions: the partitions that each member fetches from this broker. A session ends with the connection that opened it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    ids::{ConnectionId, TopicIdPartition},
    protocol::ErrorCode,
};

pub(super) const OPENING_EPOCH: i32 = 0;
pub(super) const CLOSING_EPOCH: i32 = -1;
/// The partitions of all sessions together.
pub(super) const PARTITIONS_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionKey {
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
}

#[derive(Debug)]
struct Session {
    /// Distinguishes it from an earlier session of the member.
    id: u64,
    next_epoch: i32,
    fetches: usize,
    connection: ConnectionId,
    /// It replaced another connection's session, perhaps by a late request. That one must not continue with these partitions.
    is_exclusive: bool,
    partitions: BTreeSet<TopicIdPartition>,
}

#[derive(Debug)]
pub(super) struct Sessions {
    limit: usize,
    by_key: BTreeMap<SessionKey, Session>,
    by_connection: BTreeMap<ConnectionId, BTreeSet<SessionKey>>,
    partitions: usize,
    last_id: u64,
}

impl Sessions {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            by_key: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            partitions: 0,
            last_id: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn id(&self, key: &SessionKey) -> Option<u64> {
        self.by_key.get(key).map(|session| session.id)
    }

    pub(super) fn partitions(&self, key: &SessionKey) -> impl Iterator<Item = TopicIdPartition> {
        self.by_key
            .get(key)
            .into_iter()
            .flat_map(|session| session.partitions.iter().copied())
    }

    /// Returns the partitions for a fetch. Each fetch starts with another one, so that none starves.
    pub(super) fn rotate(&mut self, key: &SessionKey) -> Vec<TopicIdPartition> {
        let mut partitions: Vec<TopicIdPartition> = self.partitions(key).collect();
        if let Some(session) = self.by_key.get_mut(key).filter(|_| !partitions.is_empty()) {
            partitions.rotate_left(session.fetches % session.partitions.len());
            session.fetches = session.fetches.wrapping_add(1);
        }
        partitions
    }

    /// Replaces the member's session with an empty one.
    pub(super) fn open(
        &mut self,
        key: &SessionKey,
        connection: ConnectionId,
    ) -> Result<(), ErrorCode> {
        let earlier = self.by_key.get(key);
        let is_exclusive = earlier.is_some_and(|it| it.is_exclusive || it.connection != connection);
        self.close(key);
        if self.len() >= self.limit {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.last_id += 1;
        let session = Session {
            id: self.last_id,
            next_epoch: 1,
            fetches: 0,
            connection,
            is_exclusive,
            partitions: BTreeSet::new(),
        };
        self.by_key.insert(key.clone(), session);
        self.by_connection
            .entry(connection)
            .or_default()
            .insert(key.clone());
        Ok(())
    }

    /// Checks the epoch of a request in an open session.
    pub(super) fn advance(
        &mut self,
        key: &SessionKey,
        connection: ConnectionId,
        epoch: i32,
    ) -> Result<(), ErrorCode> {
        if epoch == OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self
            .by_key
            .get_mut(key)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if session.is_exclusive && session.connection != connection {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        if epoch == session.next_epoch {
            session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != CLOSING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(())
    }

    /// Changes the partitions of an open session, and returns the new ones. Over the limit, the session ends.
    pub(super) fn update(
        &mut self,
        key: &SessionKey,
        named: impl Iterator<Item = TopicIdPartition>,
        forgotten: impl Iterator<Item = TopicIdPartition>,
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        let session = self.by_key.get_mut(key).expect("the session is open");
        let others = self.partitions - session.partitions.len();
        let added = named
            .filter(|partition| session.partitions.insert(*partition))
            .take(PARTITIONS_MAX + 1)
            .collect();
        forgotten.for_each(|partition| _ = session.partitions.remove(&partition));
        self.partitions = others + session.partitions.len();
        if self.partitions > PARTITIONS_MAX {
            self.close(key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(added)
    }

    /// Ends a session and returns its partitions.
    pub(super) fn close(&mut self, key: &SessionKey) -> BTreeSet<TopicIdPartition> {
        let Some(session) = self.by_key.remove(key) else {
            return BTreeSet::new();
        };
        let keys = self
            .by_connection
            .get_mut(&session.connection)
            .expect("sessions are indexed");
        keys.remove(key);
        if keys.is_empty() {
            self.by_connection.remove(&session.connection);
        }
        self.partitions -= session.partitions.len();
        session.partitions
    }

    pub(super) fn first_of(&self, connection: ConnectionId) -> Option<SessionKey> {
        self.by_connection.get(&connection)?.first().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Found by seed 0x8c009e of the single-broker swarm.
    #[test]
    fn member_does_not_continue_a_session_that_its_late_request_has_replaced() {
        let (mut sessions, [old, new]) = (Sessions::new(9), [1, 2].map(ConnectionId));
        let key = &SessionKey {
            group: "g".into(),
            member: "m".into(),
        };
        sessions.open(key, new).unwrap();
        sessions.open(key, old).unwrap();
        assert_eq!(
            sessions.advance(key, new, 1),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        sessions.open(key, new).unwrap();
        assert_eq!(sessions.advance(key, new, 1), Ok(()));
    }
}
