//! Notices that the disk is full, from the operations that fail for lack of space.
//!
//! A small write may succeed on a full disk, so only time ends that state. A follower retries every `replica.fetch.backoff.ms`.

use crate::{
    cluster::Cluster,
    config::broker_keys,
    protocol::health::{Condition, ConditionKind},
    replication::{Partitions, SlotId},
    storage::{Completion, FaultKind},
    time::Instant,
};

/// How long one failure shows that the disk is full.
const FULL_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    until: Option<Instant>,
    /// The same, by the failures of follower replicas alone.
    follower_until: Option<Instant>,
    reported: DiskSpace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DiskSpace {
    #[default]
    Enough,
    Full,
    /// It is full, and a follower replica falls behind because of that.
    FullForFollower,
}

impl FullDisk {
    /// Returns the state of the disk, if it has changed.
    pub(crate) fn take_change(&mut self, now: Instant) -> Option<DiskSpace> {
        let space = if self.follower_until > Some(now) {
            DiskSpace::FullForFollower
        } else if self.until > Some(now) {
            DiskSpace::Full
        } else {
            DiskSpace::Enough
        };
        (std::mem::replace(&mut self.reported, space) != space).then_some(space)
    }

    pub(super) fn on_completion(
        &mut self,
        now: Instant,
        partitions: &Partitions,
        completion: &Completion,
    ) {
        if !matches!(completion.result, Err(fault) if fault.kind == FaultKind::NoSpace) {
            return;
        }
        let until = Some(now.plus_millis(FULL_MS));
        self.until = until;
        let replica = SlotId::of(completion.id.owner).and_then(|slot| partitions.get(slot));
        if replica.is_some_and(|replica| replica.following().is_some()) {
            self.follower_until = until;
        }
    }
}

impl DiskSpace {
    pub(crate) fn condition(self, cluster: &Cluster) -> Option<Condition> {
        if self == Self::Enough {
            return None;
        }
        let fixed = cluster.layers().fixed();
        let path = fixed
            .text_of(broker_keys::LOG_DIRS)
            .or_else(|| fixed.text_of(broker_keys::LOG_DIR));
        let message = format!(
            "the disk of broker {} is full{}, so its replicas cannot append records; add space, shorten retention, or delete \
             records or topics",
            cluster.node_id(),
            path.map_or_else(String::new, |path| format!(" ({path})")),
        );
        Some(Condition::new(ConditionKind::DiskFull, message))
    }
}
