//! The timers of a shard. Every operation is logarithmic, and a cancelled timer leaves nothing behind.

use std::collections::{BTreeMap, BTreeSet};

use super::Id;
use crate::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The end of a classic group's join or sync phase. Sorts first.
    Phase,
    /// A member's session timeout.
    Session(Id),
    /// The time by which a consumer group member must revoke partitions or rejoin.
    Rebalance(Id),
    /// The time by which a classic member of a consumer group must send SyncGroup.
    Sync(Id),
}

type Key = (Id, Timer);

#[derive(Debug, Default)]
pub(super) struct Timers {
    by_key: BTreeMap<Key, Instant>,
    by_time: BTreeSet<(Instant, Key)>,
}

impl Timers {
    pub(super) fn set(&mut self, key: Key, at: Instant) {
        if let Some(old) = self.by_key.insert(key.clone(), at) {
            self.by_time.remove(&(old, key.clone()));
        }
        self.by_time.insert((at, key));
    }

    pub(super) fn is_set(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    pub(super) fn cancel(&mut self, key: Key) {
        if let Some(at) = self.by_key.remove(&key) {
            self.by_time.remove(&(at, key));
        }
    }

    pub(super) fn cancel_group(&mut self, group: &Id) {
        while let Some((key, _)) = self.by_key.range((group.clone(), Timer::Phase)..).next()
            && key.0 == *group
        {
            self.cancel(key.clone());
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Key> {
        self.next().filter(|at| *at <= now)?;
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }
}
