//! Rebuilds a partition's remote log from a listing, which also has the uploads that were never committed.
//!
//! An upload starts at a committed end, and has only committed records. So the longest upload of the latest leader is valid, and
//! so is the latest upload that ends where a valid one starts.

use std::collections::BTreeSet;

use super::{format::Index, keys::ObjectName};
use crate::{
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::Offset,
};

#[derive(Debug)]
pub(crate) struct Chain {
    header: RemoteLogV1,
    listed: BTreeSet<ObjectName>,
    /// Indexes, the best one last.
    candidates: Vec<ObjectName>,
    /// The latest first.
    segments: Vec<RemoteSegmentV1>,
}

impl Chain {
    pub(crate) fn new(header: RemoteLogV1, listed: BTreeSet<ObjectName>) -> Self {
        let mut candidates: Vec<ObjectName> = listed
            .iter()
            .filter(|it| it.is_index && it.generation == header.generation)
            .copied()
            .collect();
        candidates.sort_by_key(|it| (it.upload_epoch, it.offset));
        Self {
            header,
            listed,
            candidates,
            segments: Vec::new(),
        }
    }

    /// Takes the index to read next, of those that reach `from`.
    pub(crate) fn next_index(&mut self, from: Offset) -> Option<ObjectName> {
        let missing =
            from.max(self.header.start)..self.segments.last().map_or(Offset::MAX, |next| next.base);
        std::iter::from_fn(|| self.candidates.pop()).find(|it| missing.contains(&it.offset))
    }

    /// Takes that index, if it is intact. An upload that lacks a chunk yields to another from its base, since it may be garbage.
    pub(crate) fn on_index(&mut self, index: Option<&Index>) {
        let Some(index) = index else { return };
        let name = index.name();
        let is_rival = |it: &ObjectName| {
            (it.base, it.upload_epoch) == (name.base, name.upload_epoch)
                && it.attempt != name.attempt
                && it.offset >= name.offset
        };
        if index.chunks().all(|it| self.listed.contains(&it))
            || !self.candidates.iter().any(is_rival)
        {
            self.header.start = self.header.start.max(index.log.start);
            self.segments.push(index.segment);
        }
    }

    /// Returns the highest log start offset that was known to be committed.
    pub(crate) const fn start(&self) -> Offset {
        self.header.start
    }

    pub(crate) fn segments(&self) -> impl Iterator<Item = RemoteSegmentV1> {
        self.segments.iter().rev().copied()
    }
}
