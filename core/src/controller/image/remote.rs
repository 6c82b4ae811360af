//! The committed remote segments of each tiered partition.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use super::{Change, Manifest, MetadataImage};
use crate::{
    controller::{
        Capability,
        records::{Record, RemoteTombstoneV1, StoreClaimV1},
    },
    ids::{TopicIdPartition, Uuid},
};

const TOMBSTONES_MAX: usize = 10_000;
const TOKENS_MAX: usize = 16;

/// Every node holds all remote segments of the cluster in memory.
pub(crate) fn remote_segments_max(image: &MetadataImage) -> usize {
    if image.supports(Capability::ManifestBackups) {
        25_000_000
    } else {
        500_000
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteLogs {
    manifests: BTreeMap<TopicIdPartition, Arc<Manifest>>,
    segments: usize,
    /// An unknown topic may be newer than this image, so only a tombstone lets its objects be deleted.
    tombstones: VecDeque<Uuid>,
    /// The last claim of each recent token, in order.
    claims: VecDeque<StoreClaimV1>,
}

impl RemoteLogs {
    pub(crate) fn get(&self, partition: TopicIdPartition) -> Option<&Arc<Manifest>> {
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

    pub(crate) const fn segment_count(&self) -> usize {
        self.segments
    }

    pub(super) fn replay(
        &mut self,
        partition: TopicIdPartition,
        apply: impl FnOnce(&mut Manifest),
    ) -> Change {
        let manifest = Arc::make_mut(self.manifests.entry(partition).or_default());
        self.segments -= manifest.len();
        apply(manifest);
        self.segments += manifest.len();
        Change::None
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        let removed = self
            .manifests
            .extract_if(TopicIdPartition::all_of(topic_id), |_, _| true);
        if let Some(segments) = removed
            .map(|(_, it)| it.len())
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
    pub(super) fn for_each_record(&self, is_packed: bool, emit: &mut dyn FnMut(Record)) {
        for (partition, manifest) in &self.manifests {
            manifest.for_each_record(*partition, is_packed, emit);
        }
        for &topic_id in &self.tombstones {
            emit(RemoteTombstoneV1 { topic_id }.into());
        }
        self.claims.iter().for_each(|claim| emit((*claim).into()));
    }
}
