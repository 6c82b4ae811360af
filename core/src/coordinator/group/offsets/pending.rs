//! Offsets that are committed within a transaction (KIP-447).
//!
//! Of two commits for a partition the later record wins, whichever marker comes last: compaction keeps that one too.

use std::collections::{BTreeMap, BTreeSet};

use super::Offsets;
use crate::{
    batch::Marker,
    coordinator::group::{
        Id,
        records::{CommittedOffset, Key},
        step::Step,
    },
};

/// The groups in which each producer has pending offsets.
pub(in crate::coordinator::group) type OpenTransactions = BTreeMap<i64, BTreeSet<Id>>;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct PendingOffset {
    producer_id: i64,
    offset: CommittedOffset,
    /// A later record has been committed.
    is_superseded: bool,
}

impl Offsets {
    pub(super) fn is_pending(&self, topic: &str, partition: i32) -> bool {
        !self.pending.is_empty() && self.pending.contains_key(&(topic.into(), partition))
    }

    pub(in crate::coordinator::group) fn insert_pending(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        offset: CommittedOffset,
    ) {
        let topic = Id::from(topic);
        self.changed_topics.insert(topic.clone());
        let commits = self.pending.entry((topic, partition)).or_default();
        for old in commits.extract_if(.., |old| old.producer_id == producer_id) {
            self.bytes -= old.offset.bytes();
        }
        self.bytes += offset.bytes();
        commits.push(PendingOffset {
            producer_id,
            offset,
            is_superseded: false,
        });
    }

    pub(super) fn supersede_pending(&mut self, topic: &str, partition: i32) {
        if !self.pending.is_empty()
            && let Some(commits) = self.pending.get_mut(&(topic.into(), partition))
        {
            supersede(commits);
        }
    }

    pub(super) fn remove_pending(
        &mut self,
        topic: &str,
        partition: i32,
    ) -> Option<CommittedOffset> {
        let mut commits = self.pending.remove(&(topic.into(), partition))?;
        self.changed_topics.insert(topic.into());
        self.bytes -= commits
            .iter()
            .map(|commit| commit.offset.bytes())
            .sum::<usize>();
        commits.pop().map(|commit| commit.offset)
    }

    /// Removes the partitions whose pending and committed offsets all satisfy `condition`, and writes their tombstones.
    pub(in crate::coordinator::group) fn purge(
        &mut self,
        step: &mut Step<'_>,
        condition: impl Fn(&str, &CommittedOffset) -> bool,
    ) {
        let selected = self.pending.iter().filter(|((topic, partition), commits)| {
            let pending = commits.iter().map(|commit| &commit.offset);
            pending
                .chain(self.get(topic, *partition))
                .all(|offset| condition(topic, offset))
        });
        let keys: Vec<(Id, i32)> = selected.map(|(key, _)| key.clone()).collect();
        for (topic, partition) in keys {
            self.remove(&topic, partition);
            step.tombstone(Key::Offset(&topic, partition));
        }
        self.remove_if(step, condition);
    }

    pub(in crate::coordinator::group) fn end_transaction(&mut self, marker: Marker) {
        let mut pending = std::mem::take(&mut self.pending);
        pending.retain(|(topic, partition), commits| {
            if let Some(at) = commits
                .iter()
                .position(|commit| commit.producer_id == marker.producer_id)
            {
                let ended = commits.remove(at);
                self.changed_topics.insert(topic.clone());
                self.bytes -= ended.offset.bytes();
                if marker.is_commit && !ended.is_superseded {
                    supersede(&mut commits[..at]);
                    self.insert(topic, *partition, ended.offset);
                }
            }
            !commits.is_empty()
        });
        self.pending = pending;
    }
}

fn supersede(commits: &mut [PendingOffset]) {
    for commit in commits {
        commit.is_superseded = true;
    }
}
