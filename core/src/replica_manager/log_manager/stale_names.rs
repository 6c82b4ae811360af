//! Blocks the name of a deleted partition until no file refers to it.
//!
//! Checkpoints are keyed by topic name and partition. After a crash, a recreated topic would inherit the old entries: the flushed
//! offset would make recovery report corruption, and the high watermark would commit uncommitted records. A new partition
//! therefore waits until three checkpoints are rewritten and the old directory is durably renamed.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    ids::{TopicIdPartition, TopicPartition},
    logdir::CheckpointKind,
    storage::FULL_DISK_PAUSE_MS,
    time::Instant,
};

/// A checkpoint lists all partitions, so one rewrite serves all deletions of this period.
const DELAY_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// May still be on disk.
    There,
    /// A replacement without it is being written.
    Leaving,
    /// Durably gone.
    Gone,
}

#[derive(Debug)]
struct Stale {
    recovery_point: Presence,
    log_start: Presence,
    high_watermark: Presence,
    directory: Presence,
    /// The new partition of that name, if one waits.
    successor: Option<TopicIdPartition>,
}

#[derive(Debug, Default)]
pub(super) struct StaleNames {
    names: BTreeMap<TopicPartition, Stale>,
    /// The checkpoints that some name is still in. This and `free` are read after every input, so they are not computed.
    wanted: Vec<CheckpointKind>,
    free: BTreeSet<TopicPartition>,
    retry_at: Option<Instant>,
    /// The number of names that a new partition waits for.
    successors: usize,
}

impl StaleNames {
    pub(super) fn add(&mut self, name: TopicPartition) {
        let (there, successor) = (Presence::There, None);
        let stale = Stale {
            recovery_point: there,
            log_start: there,
            high_watermark: there,
            directory: there,
            successor,
        };
        self.wanted = vec![
            CheckpointKind::RecoveryPoint,
            CheckpointKind::LogStart,
            CheckpointKind::HighWatermark,
        ];
        self.free.remove(&name);
        let replaced = self.names.insert(name, stale);
        self.successors -= usize::from(replaced.is_some_and(|it| it.successor.is_some()));
    }

    /// Puts the checkpoints off, unless or until a new partition waits for a name.
    pub(super) fn defer(&mut self, now: Instant) {
        if self.successors == 0 && !self.wanted.is_empty() {
            self.retry_at
                .get_or_insert_with(|| now.plus_millis(DELAY_MS));
        }
    }

    /// Makes a new partition wait for its name; returns false if the name is free.
    pub(super) fn hold(&mut self, name: &TopicPartition, successor: TopicIdPartition) -> bool {
        let Some(stale) = self.names.get_mut(name) else {
            return false;
        };
        self.successors += usize::from(stale.successor.replace(successor).is_none());
        self.retry_at = None;
        true
    }

    /// Returns whether a new partition waits for a name.
    pub(super) fn is_wanted(&self, name: &TopicPartition) -> bool {
        let stale = self.names.get(name);
        stale.is_some_and(|stale| stale.successor.is_some())
    }

    /// Iterates over the names whose old directory is not durably renamed yet.
    pub(super) fn still_linked(&self) -> impl Iterator<Item = &TopicPartition> {
        let names = self.names.iter();
        names.filter_map(|(name, stale)| (stale.directory != Presence::Gone).then_some(name))
    }

    /// Returns whether a checkpoint must be rewritten to free a name.
    pub(super) fn wants(&self, kind: CheckpointKind) -> bool {
        self.retry_at.is_none() && self.wanted.contains(&kind)
    }

    pub(super) fn writing(&mut self, kind: CheckpointKind) {
        self.wanted.retain(|wanted| *wanted != kind);
        for stale in self.names.values_mut() {
            stale.advance(kind, Presence::There, Presence::Leaving);
        }
    }

    pub(super) fn written(&mut self, kind: CheckpointKind) {
        for (name, stale) in &mut self.names {
            stale.advance(kind, Presence::Leaving, Presence::Gone);
            self.free.extend(stale.is_free().then(|| name.clone()));
        }
    }

    /// Schedules a retry after the write found the disk full.
    pub(super) fn failed(&mut self, kind: CheckpointKind, now: Instant) {
        for stale in self.names.values_mut() {
            stale.advance(kind, Presence::Leaving, Presence::There);
            if stale.trace(kind) == Some(Presence::There) && !self.wanted.contains(&kind) {
                self.wanted.push(kind);
            }
        }
        if !self.names.is_empty() {
            self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.retry_at = self.retry_at.filter(|at| *at > now);
    }

    /// Records that the old directory is durably renamed.
    pub(super) fn unlinked(&mut self, name: &TopicPartition) {
        if let Some(stale) = self.names.get_mut(name) {
            stale.directory = Presence::Gone;
            self.free.extend(stale.is_free().then(|| name.clone()));
        }
    }

    /// Takes a new partition whose name is free now; forgets names that are free.
    pub(super) fn pop_free(&mut self) -> Option<TopicIdPartition> {
        while !self.free.is_empty() {
            let name = self.free.pop_first()?;
            if let Some(successor) = self.names.remove(&name)?.successor {
                self.successors -= 1;
                return Some(successor);
            }
        }
        None
    }
}

impl Stale {
    const fn trace(&self, kind: CheckpointKind) -> Option<Presence> {
        match kind {
            CheckpointKind::RecoveryPoint => Some(self.recovery_point),
            CheckpointKind::LogStart => Some(self.log_start),
            CheckpointKind::HighWatermark => Some(self.high_watermark),
            CheckpointKind::CleanShutdown | CheckpointKind::MetaProperties => None,
        }
    }

    fn advance(&mut self, kind: CheckpointKind, from: Presence, to: Presence) {
        if self.trace(kind) != Some(from) {
            return;
        }
        match kind {
            CheckpointKind::RecoveryPoint => self.recovery_point = to,
            CheckpointKind::LogStart => self.log_start = to,
            CheckpointKind::HighWatermark => self.high_watermark = to,
            CheckpointKind::CleanShutdown | CheckpointKind::MetaProperties => {}
        }
    }

    fn is_free(&self) -> bool {
        [
            self.recovery_point,
            self.log_start,
            self.high_watermark,
            self.directory,
        ]
        .iter()
        .all(|trace| *trace == Presence::Gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn successor_waits_for_all_checkpoints_and_the_directory() {
        let name = TopicPartition::new("orders", 0);
        let successor = TopicIdPartition::new(Uuid::from_random([3; 16]), 0);
        let mut stale = StaleNames::default();
        assert!(
            !stale.hold(&name, successor),
            "a name that nobody had is free"
        );
        stale.writing(CheckpointKind::RecoveryPoint);
        stale.add(name.clone());
        assert!(stale.hold(&name, successor));
        stale.written(CheckpointKind::RecoveryPoint);
        assert!(
            stale.wants(CheckpointKind::RecoveryPoint),
            "that one began before the deletion"
        );
        for kind in [
            CheckpointKind::RecoveryPoint,
            CheckpointKind::LogStart,
            CheckpointKind::HighWatermark,
        ] {
            stale.writing(kind);
            assert_eq!(stale.pop_free(), None);
            stale.written(kind);
        }
        assert_eq!(stale.pop_free(), None);
        stale.unlinked(&name);
        assert_eq!(stale.pop_free(), Some(successor));
        assert!(!stale.hold(&name, successor));
    }

    #[test]
    fn checkpoint_that_found_the_disk_full_is_wanted_again_after_a_pause() {
        let (name, kind) = (TopicPartition::new("orders", 0), CheckpointKind::LogStart);
        let mut stale = StaleNames::default();
        stale.add(name.clone());
        assert!(!stale.is_wanted(&name));
        stale.hold(&name, TopicIdPartition::new(Uuid::ZERO, 0));
        assert!(stale.is_wanted(&name));
        stale.writing(kind);
        stale.failed(kind, Instant::ORIGIN);
        assert!(!stale.wants(kind));
        stale.on_timeout(stale.deadline().unwrap());
        assert!(stale.wants(kind));
    }
}
