//! Keeps expired objects until a backup of their manifest has the new log start, so that a restore or a forced quorum does not take
//! them for lost.
//!
//! A full store rejects that backup, and only their deletion makes room. So a backup that keeps failing releases them too.

use std::collections::BTreeMap;

use crate::{
    ids::{Offset, TopicIdPartition},
    time::Instant,
};

/// A backup is tried once per tick. Both limits must be reached, so that neither sporadic errors nor a short outage count.
const FAILURES_MIN: u32 = 3;
const FAILING_MS_MIN: u64 = 15_000;

/// The failed backups of one manifest since its last successful one.
#[derive(Debug)]
struct Failures {
    since: Instant,
    count: u32,
    /// Holds from a failure to the next tick, so that a store that has recovered gets the backup first.
    releases: bool,
}

#[derive(Debug, Default)]
pub(super) struct Retained {
    /// Where each remote log starts in this broker's last backup of its manifest.
    starts: BTreeMap<TopicIdPartition, Offset>,
    failures: BTreeMap<TopicIdPartition, Failures>,
}

impl Retained {
    pub(super) fn tick(&mut self) {
        for failures in self.failures.values_mut() {
            failures.releases = false;
        }
    }

    pub(super) fn on_backup(&mut self, partition: TopicIdPartition, start: Offset) {
        self.starts.insert(partition, start);
        self.failures.remove(&partition);
    }

    /// Returns whether the partition's expired objects may go without the backup.
    pub(super) fn on_failure(&mut self, now: Instant, partition: TopicIdPartition) -> bool {
        let failures = self.failures.entry(partition).or_insert(Failures {
            since: now,
            count: 0,
            releases: false,
        });
        failures.count = failures.count.saturating_add(1);
        failures.releases =
            failures.count >= FAILURES_MIN && failures.since.plus_millis(FAILING_MS_MIN) <= now;
        failures.releases
    }

    /// Forgets the partitions for which `exists` is false.
    pub(super) fn prune(&mut self, exists: impl Fn(TopicIdPartition) -> bool) {
        self.starts.retain(|partition, _| exists(*partition));
        self.failures.retain(|partition, _| exists(*partition));
    }

    /// Returns the base offset from which expired objects stay.
    pub(super) fn start(&self, partition: TopicIdPartition) -> Offset {
        match self.failures.get(&partition) {
            Some(failures) if failures.releases => Offset::MAX,
            _ => self.starts.get(&partition).copied().unwrap_or(0),
        }
    }
}
