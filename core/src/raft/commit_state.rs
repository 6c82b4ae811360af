//! Tracks the high watermark and the uncommitted entries above it.

use std::collections::VecDeque;

use super::{
    SnapshotId,
    entry::{Content, Entry},
};
use crate::{
    ids::{Epoch, Offset},
    time::Timestamp,
};

#[derive(Debug)]
pub(super) struct CommitState {
    uncommitted: VecDeque<Entry>,
    high_watermark: Offset,
    last_committed: (Epoch, Timestamp),
    has_committed_data: bool,
}

impl CommitState {
    pub(super) const fn new() -> Self {
        Self {
            uncommitted: VecDeque::new(),
            high_watermark: 0,
            last_committed: (Epoch(0), Timestamp::NONE),
            has_committed_data: false,
        }
    }

    pub(super) const fn uncommitted(&self) -> &VecDeque<Entry> {
        &self.uncommitted
    }

    pub(super) const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub(super) const fn last_committed(&self) -> (Epoch, Timestamp) {
        self.last_committed
    }

    /// Returns whether the log or a snapshot contains a metadata record.
    pub(super) fn has_data(&self) -> bool {
        self.has_committed_data || self.uncommitted.iter().any(is_data)
    }

    pub(super) fn append(&mut self, entry: Entry) {
        let end = self.uncommitted.back().map(|last| last.next_offset);
        assert!(end <= Some(entry.base_offset), "log entries overlap");
        self.uncommitted.push_back(entry);
    }

    /// Commits the oldest uncommitted entry if all of it is below `end`.
    pub(super) fn commit_next(&mut self, end: Offset) -> Option<Entry> {
        let entry = self
            .uncommitted
            .pop_front_if(|entry| entry.next_offset <= end)?;
        assert!(
            entry.next_offset > self.high_watermark,
            "a committed entry is committed again"
        );
        self.high_watermark = entry.next_offset;
        self.last_committed = (entry.epoch, entry.timestamp);
        self.has_committed_data |= is_data(&entry);
        Some(entry)
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        self.uncommitted.retain(|entry| entry.next_offset <= end);
    }

    pub(super) fn restore(&mut self, snapshot: SnapshotId, timestamp: Timestamp) {
        self.uncommitted.clear();
        self.high_watermark = snapshot.end_offset;
        self.last_committed = (snapshot.epoch, timestamp);
        self.has_committed_data = true;
    }
}

const fn is_data(entry: &Entry) -> bool {
    matches!(entry.content, Content::Data(_))
}
