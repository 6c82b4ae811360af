//! Uploads, commits, retention and sweeps of one partition in drawn order, against a plain set of objects.
//!
//! Sweeps and replicas decide by any earlier committed image, and a deposed leader's uploads go on.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::{
    config::tiering::{TierConfig, TierLimit},
    controller::{
        image::{Manifest, MetadataImage},
        records::{FeatureLevelV1, METADATA_VERSION, Record, RemoteLogV1, RemoteSegmentV1},
    },
    deletion::{LocalStep, expired_segments, is_garbage, local_step},
    ids::{Offset, TopicIdPartition},
    planted::{Planted, PlantedSet},
    remote::{chain::Chain, format::Index, keys::ObjectName, tests::index},
    test_model::{assert_finds, assert_holds, require},
    time::Timestamp,
};

/// An upload, and its objects that are still to be written. The index comes last.
struct Upload {
    index: Index,
    unwritten: Vec<ObjectName>,
}

struct Model {
    key: TopicIdPartition,
    /// Every committed image, the latest last.
    images: Vec<MetadataImage>,
    /// Each object, with its content if it is an index.
    store: BTreeMap<ObjectName, Option<Index>>,
    uploads: Vec<Upload>,
    leader_epoch: i32,
    attempts: u64,
    local_start: Offset,
    planted: PlantedSet,
}

impl Model {
    fn manifest(&self, version: usize) -> &Manifest {
        self.images[version]
            .remote
            .get(self.key)
            .map_or(Manifest::EMPTY, |it| it)
    }

    fn latest(&self) -> &Manifest {
        self.manifest(self.images.len() - 1)
    }

    fn commit(&mut self, record: impl Into<Record>) {
        let mut image = self.images.last().cloned().unwrap_or_default();
        let _ = image.replay(&record.into()).unwrap();
        self.images.push(image);
    }

    fn start_upload(&mut self, version: usize, length: Offset) {
        self.attempts += 1;
        let manifest = self.manifest(version);
        let mut index = index(
            manifest.end()..manifest.end() + length,
            self.leader_epoch,
            self.attempts,
        );
        index.log = manifest.header(self.key);

        let unwritten = [index.name()].into_iter().chain(index.chunks()).collect();
        self.uploads.push(Upload { index, unwritten });
    }

    /// Writes the next object, or else proposes the segment.
    fn continue_upload(&mut self, at: usize) {
        let upload = &mut self.uploads[at];
        if let Some(name) = upload.unwritten.pop() {
            self.store
                .insert(name, name.is_index.then(|| upload.index.clone()));
            return;
        }

        let index = self.uploads.swap_remove(at).index;
        if index.segment.upload_epoch.0 == self.leader_epoch
            && self.latest().accepts(&index.segment)
        {
            self.commit(index.record());
        }
    }

    fn expire(&mut self, retention_bytes: i64) {
        let limit = |total| TierLimit { total, local: None };
        let config = TierConfig {
            is_copy_disabled: false,
            ms: limit(None),
            bytes: limit(Some(retention_bytes)),
        };
        if let Some(last) = expired_segments(self.latest(), config, 0, Timestamp::NONE).last() {
            self.commit(RemoteLogV1 {
                start: last.end,
                ..self.latest().header(self.key)
            });
        }
    }

    fn sweep(&mut self, version: usize) {
        let image = &self.images[version];
        self.store
            .retain(|name, _| !is_garbage(image, *name, self.planted));
    }

    fn delete_locally(&mut self, version: usize, wanted: Offset) {
        match local_step(
            self.manifest(version),
            self.local_start,
            wanted,
            self.planted,
        ) {
            LocalStep::Delete(end) => self.local_start = end,
            LocalStep::Prove(segment) => self.local_start = segment.end,
            LocalStep::Wait => {}
        }
    }

    fn check(&self) -> Result<(), String> {
        let manifest = self.latest();
        let mut next = manifest.start();
        for segment in manifest.segments() {
            require!(segment.base == next, "the manifest has a gap at {next}");
            next = segment.end;

            let index = self
                .store
                .get(&ObjectName::index(&manifest.header(self.key), &segment));
            let index = index.and_then(Option::as_ref);
            let is_whole =
                index.is_some_and(|it| it.chunks().all(|chunk| self.store.contains_key(&chunk)));
            require!(
                is_whole,
                "the store lacks the committed segment at {}",
                segment.base
            );
        }
        require!(self.local_start <= next, "offset {next} is in neither tier");
        Ok(())
    }

    /// Rebuilds the remote log from a listing, as after the loss of the metadata. Returns the offsets that it has without a gap.
    fn rebuild(&self) -> std::ops::Range<Offset> {
        let listed: BTreeSet<ObjectName> = self.store.keys().copied().collect();
        let mut chain = Chain::new(self.latest().header(self.key), listed);
        while let Some(name) = chain.next_index(0) {
            chain.on_index(self.store[&name].as_ref());
        }

        let start = chain.start();
        let extend =
            |end: Offset, next: RemoteSegmentV1| if next.base <= end { next.end } else { end };
        start..chain.segments().fold(start, extend)
    }
}

fn case(rng: &mut ChaCha8Rng, planted: PlantedSet) -> Result<(), String> {
    let mut model = Model {
        key: index(0..1, 0, 0).log.key(),
        images: Vec::new(),
        store: BTreeMap::new(),
        uploads: Vec::new(),
        leader_epoch: 0,
        attempts: 0,
        local_start: 0,
        planted,
    };
    model.commit(FeatureLevelV1 {
        name: METADATA_VERSION.into(),
        level: 6,
    });
    model.commit(Manifest::EMPTY.header(model.key));

    for _ in 0..100 {
        let version = model.images.len() - rng.random_range(1..=model.images.len().min(3));
        match rng.random_range(0..12) {
            0 | 1 => model.start_upload(version, rng.random_range(1..50)),
            2 => model.leader_epoch += i32::from(rng.random_bool(0.3)),
            3 => model.expire(rng.random_range(0..1_000)),
            4 => model.sweep(version),
            5 => model.delete_locally(version, model.local_start + rng.random_range(0..100)),
            _ if model.uploads.is_empty() => {}
            _ => model.continue_upload(rng.random_range(0..model.uploads.len())),
        }
        model.check()?;
    }

    model.sweep(model.images.len() - 1);
    let manifest = model.latest();
    let below_end = model
        .store
        .keys()
        .filter(|name| name.offset < manifest.end());
    require!(
        below_end.count() == 2 * manifest.len(),
        "a sweep leaves garbage"
    );

    let rebuilt = model.rebuild();
    require!(
        rebuilt.start == manifest.start() && rebuilt.end >= manifest.end(),
        "a listing restores only {rebuilt:?}"
    );
    Ok(())
}

#[test]
fn every_record_stays_in_a_tier_and_garbage_goes() {
    assert_holds(case);
}

#[test]
fn planted_bugs_are_found() {
    assert_finds(case, Planted::RUNNING_UPLOAD_IS_GARBAGE, "the store lacks");
    assert_finds(
        case,
        Planted::LOCAL_START_PASSES_MANIFEST,
        "in neither tier",
    );
}
