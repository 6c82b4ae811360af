//! Rebuilds a partition's remote log from a listing, which also has the uploads that were never committed.
//!
//! An upload starts at a committed end, and has only committed records. So the longest upload of the latest leader is valid, and
//! so is the latest upload that ends where a valid one starts.

use std::collections::BTreeSet;

use bytes::Bytes;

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
    /// The latest first, each with its objects.
    segments: Vec<(RemoteSegmentV1, Vec<ObjectName>)>,
    corrupt_indexes: usize,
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
            corrupt_indexes: 0,
        }
    }

    /// Takes the index to read next, of those that reach `from`.
    pub(crate) fn next_index(&mut self, from: Offset) -> Option<ObjectName> {
        let missing = from.max(self.header.start)
            ..self
                .segments
                .last()
                .map_or(Offset::MAX, |(next, _)| next.base);
        std::iter::from_fn(|| self.candidates.pop()).find(|it| missing.contains(&it.offset))
    }

    pub(crate) fn on_index(&mut self, name: ObjectName, object: &Bytes) {
        match Index::decode(object, name) {
            Some(index) if index.chunks().all(|it| self.listed.contains(&it)) => {
                self.header.start = self.header.start.max(index.log.start);
                // A listing cannot show which of the two is intact.
                let copy = ObjectName::index(&index.log, &index.segment.repair_copy());
                let copy = self.listed.range(copy.chunk(copy.base)..=copy).copied();
                let objects = index.chunks().chain([name]).chain(copy);
                self.segments.push((index.segment, objects.collect()));
            }
            Some(_) => {}
            None => self.corrupt_indexes += 1,
        }
    }

    /// Returns the highest log start offset that was known to be committed.
    pub(crate) const fn start(&self) -> Offset {
        self.header.start
    }

    pub(crate) const fn corrupt_indexes(&self) -> usize {
        self.corrupt_indexes
    }

    pub(crate) fn segments(&self) -> impl DoubleEndedIterator<Item = RemoteSegmentV1> {
        self.segments.iter().rev().map(|(segment, _)| *segment)
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = ObjectName> {
        self.segments
            .iter()
            .rev()
            .flat_map(|(_, names)| names)
            .copied()
    }

    /// Returns the records that build a manifest of these segments alone.
    pub(crate) fn records(&self) -> impl Iterator<Item = RemoteLogV1> {
        let start = self
            .segments()
            .next()
            .map_or(0, |first| first.base)
            .max(self.header.start);
        self.segments()
            .map(Some)
            .chain([None])
            .map(move |segment| RemoteLogV1 {
                segment,
                start,
                ..self.header
            })
    }
}
