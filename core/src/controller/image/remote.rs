//! The committed remote segments of each tiered partition.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use super::Change;
use crate::{
    controller::records::{Record, RemoteLogV1, RemoteSegmentV1, RemoteTombstoneV1, StoreClaimV1},
    ids::{Offset, Uuid},
};

/// Every node holds all remote segments of the cluster in memory.
pub(crate) const REMOTE_SEGMENTS_MAX: usize = 500_000;
const TOMBSTONES_MAX: usize = 10_000;
const TOKENS_MAX: usize = 16;

/// One partition's remote log. Within a generation, its start and end only rise, and an offset never changes its segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    generation: u32,
    start: Offset,
    /// In offset order. A gap follows a loss that an operator accepted.
    segments: Vec<RemoteSegmentV1>,
    bytes: u64,
}

impl Manifest {
    pub(crate) const EMPTY: &Self = &Self {
        generation: 0,
        start: 0,
        segments: Vec::new(),
        bytes: 0,
    };

    pub(crate) const fn generation(&self) -> u32 {
        self.generation
    }

    pub(crate) const fn start(&self) -> Offset {
        self.start
    }

    /// Returns the offset from which records await their upload.
    pub(crate) fn end(&self) -> Offset {
        self.segments.last().map_or(self.start, |last| last.end)
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn segments(&self) -> &[RemoteSegmentV1] {
        &self.segments
    }

    /// Returns the segments that end above `offset`.
    pub(crate) fn segments_from(&self, offset: Offset) -> &[RemoteSegmentV1] {
        &self.segments[self.segments.partition_point(|it| it.end <= offset)..]
    }

    pub(crate) fn accepts(&self, segment: &RemoteSegmentV1) -> bool {
        let extends = self
            .segments
            .last()
            .is_some_and(|last| is_same(last, segment));
        segment.end > segment.base.max(self.end()) && (extends || segment.base >= self.end())
    }

    /// Returns a record that changes nothing.
    pub(crate) const fn header(&self, (topic_id, partition_id): (Uuid, i32)) -> RemoteLogV1 {
        RemoteLogV1 {
            topic_id,
            partition_id,
            generation: self.generation,
            segment: None,
            start: self.start,
        }
    }

    fn apply(&mut self, record: &RemoteLogV1) {
        if record.generation > self.generation {
            *self = Self {
                generation: record.generation,
                start: self.start,
                ..Self::default()
            };
        }
        if let Some(segment) = record.segment {
            self.bytes -= self
                .segments
                .pop_if(|last| is_same(last, &segment))
                .map_or(0, |last| last.bytes);
            self.bytes += segment.bytes;
            self.segments.push(segment);
        }
        self.start = self.start.max(record.start);
        let expired = self.segments.len() - self.segments_from(self.start).len();
        self.bytes -= self
            .segments
            .drain(..expired)
            .map(|it| it.bytes)
            .sum::<u64>();
    }
}

fn is_same(one: &RemoteSegmentV1, other: &RemoteSegmentV1) -> bool {
    one.is_named(other.base, other.attempt)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteLogs {
    manifests: BTreeMap<(Uuid, i32), Arc<Manifest>>,
    segments: usize,
    /// An unknown topic may be newer than this image, so only a tombstone lets its objects be deleted.
    tombstones: VecDeque<Uuid>,
    /// The last claim of each recent token, in order.
    claims: VecDeque<StoreClaimV1>,
}

impl RemoteLogs {
    pub(crate) fn get(&self, partition: (Uuid, i32)) -> Option<&Arc<Manifest>> {
        self.manifests.get(&partition)
    }

    pub(crate) fn is_deleted(&self, topic_id: Uuid) -> bool {
        self.tombstones.iter().rev().any(|id| *id == topic_id)
    }

    /// Returns the current claim to the store. Its number is 0 before the first.
    pub(crate) fn claim(&self) -> StoreClaimV1 {
        self.claims.back().copied().unwrap_or_default()
    }

    /// Returns whether this cluster made the claim, or has made too many since to tell.
    pub(crate) fn knows(&self, claim: StoreClaimV1) -> bool {
        let is_forgotten =
            self.claims.len() == TOKENS_MAX && claim.sequence < self.claims[0].sequence;
        let covers = |it: &StoreClaimV1| it.token == claim.token && it.sequence >= claim.sequence;
        is_forgotten || self.claims.iter().any(covers)
    }

    pub(super) fn replay_claim(&mut self, claim: StoreClaimV1) -> Change {
        self.claims.pop_back_if(|it| it.token == claim.token);
        if self.claims.len() == TOKENS_MAX {
            self.claims.pop_front();
        }
        self.claims.push_back(claim);
        Change::None
    }

    pub(crate) fn has_manifests(&self) -> bool {
        !self.manifests.is_empty()
    }

    pub(crate) const fn has_segments(&self) -> bool {
        self.segments > 0
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.segments >= REMOTE_SEGMENTS_MAX
    }

    pub(super) fn replay(&mut self, record: &RemoteLogV1) -> Change {
        let manifest = Arc::make_mut(
            self.manifests
                .entry((record.topic_id, record.partition_id))
                .or_default(),
        );
        self.segments -= manifest.segments.len();
        manifest.apply(record);
        self.segments += manifest.segments.len();
        Change::None
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        let removed = self
            .manifests
            .extract_if((topic_id, 0)..=(topic_id, i32::MAX), |_, _| true);
        if let Some(segments) = removed
            .map(|(_, it)| it.segments.len())
            .reduce(|sum, count| sum + count)
        {
            self.segments -= segments;
            let _ = self.add_tombstone(topic_id);
        }
    }

    pub(super) fn add_tombstone(&mut self, topic_id: Uuid) -> Change {
        if self.tombstones.len() == TOMBSTONES_MAX {
            self.tombstones.pop_front();
        }
        self.tombstones.push_back(topic_id);
        Change::None
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = Record> {
        self.manifests
            .iter()
            .map(|(partition, manifest)| manifest.header(*partition).into())
    }

    /// Emits the rest of a snapshot, after the [`Self::headers`].
    pub(super) fn for_each_record(&self, emit: &mut dyn FnMut(Record)) {
        for (partition, manifest) in &self.manifests {
            for segment in &manifest.segments {
                emit(
                    RemoteLogV1 {
                        segment: Some(*segment),
                        ..manifest.header(*partition)
                    }
                    .into(),
                );
            }
        }
        for &topic_id in &self.tombstones {
            emit(RemoteTombstoneV1 { topic_id }.into());
        }
        self.claims.iter().for_each(|claim| emit((*claim).into()));
    }
}
