//! Finds the remote segments of each partition: those in the backups, and the later ones in a listing.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    PerformAll, RecoverError, age,
    store::{KeyRange, list_all, read_all},
};
use crate::{
    controller::{
        image::Manifest,
        records::{Record, RemoteLogV1, RemoteSegmentV1},
    },
    ids::{Epoch, TopicIdPartition},
    remote::{
        chain::Chain,
        format::{INDEX_RANGE, Index},
        keys::{Keys, ObjectName},
    },
    time::Timestamp,
};

pub(super) type Manifests = BTreeMap<TopicIdPartition, Manifest>;

pub(super) fn manifests_of(records: &[Record]) -> Manifests {
    let mut all = Manifests::new();
    for record in records {
        match record {
            Record::RemoteLog(it) => all
                .entry(TopicIdPartition::new(it.topic_id, it.partition_id))
                .or_default()
                .apply(it),
            Record::RemoteSegments(it) => all
                .entry(TopicIdPartition::new(it.topic_id, it.partition_id))
                .or_default()
                .apply_packed(it),
            _ => {}
        }
    }
    all
}

/// Adds the segments that were uploaded after the manifests' backups. `lasts` has the last segments that the metadata knows.
pub(super) fn complete(
    keys: &Keys,
    manifests: &mut [(&TopicIdPartition, &mut Manifest)],
    lasts: &Manifests,
    perform: PerformAll<'_>,
) -> Result<(), RecoverError> {
    let range = |(key, manifest): &(&TopicIdPartition, &mut Manifest)| KeyRange {
        prefix: keys.partition(**key),
        after: keys.before_segment(
            &manifest.header(**key),
            manifest.last().map_or(0, |it| it.base),
        ),
        before: None,
    };
    let listings = list_all(perform, manifests.iter().map(range).collect())?.into_iter();
    let listings = Vec::from_iter(
        listings.map(|it| BTreeSet::from_iter(it.iter().filter_map(|key| keys.parse(key)))),
    );
    // A chain nearly always wants the last index of each upload, so those are read at once.
    let mut names = Vec::from_iter(
        listings
            .iter()
            .flatten()
            .rev()
            .filter(|it| it.is_index)
            .copied(),
    );
    names.dedup_by_key(|it| it.chunk(0));
    let mut indexes = read_indexes(keys, &names, perform)?;
    for ((key, manifest), mut listed) in manifests.iter_mut().zip(listings) {
        let known = lasts.get(*key).unwrap_or(Manifest::EMPTY);
        let generation = listed
            .iter()
            .map(|it| it.generation)
            .fold(known.generation(), u32::max);
        manifest.apply(&RemoteLogV1 {
            generation,
            ..known.header(**key)
        });
        let deposed = manifest.last().map_or(Epoch(0), |it| it.upload_epoch);
        let last = known
            .last()
            .filter(|_| known.generation() == manifest.generation());
        listed.retain(|it| {
            // An upload that overlaps a committed segment was never committed.
            let rivals = |it_end, of: RemoteSegmentV1| {
                it.base < of.end && of.base <= it_end && !of.is_named(it.base, it.attempt)
            };
            it.generation == manifest.generation()
                && it.upload_epoch >= deposed
                && !last
                    .into_iter()
                    .chain(manifest.last())
                    .any(|of| rivals(it.offset, of))
        });
        let mut chain = Chain::new(manifest.header(**key), listed.clone());
        while let Some(name) = chain.next_index(manifest.end()) {
            if !indexes.contains_key(&name) {
                indexes.extend(read_indexes(keys, &[name], perform)?);
            }
            chain.on_index(indexes[&name].as_ref());
        }
        extend((**key, manifest), &chain, last, &listed);
    }
    Ok(())
}

fn extend(
    (key, manifest): (TopicIdPartition, &mut Manifest),
    chain: &Chain,
    last: Option<RemoteSegmentV1>,
    listed: &BTreeSet<ObjectName>,
) {
    let header = RemoteLogV1 {
        start: chain.start(),
        ..manifest.header(key)
    };
    manifest.apply(&header);
    let mut found = Vec::from_iter(chain.segments().chain(last));
    found.sort_by_key(|it| (it.base, it.end));
    for next in found {
        for segment in without_index(manifest, &next, listed)
            .into_iter()
            .chain([next])
        {
            if manifest.accepts(&segment) {
                manifest.apply(&RemoteLogV1 {
                    segment: Some(segment),
                    ..header
                });
            }
        }
    }
}

fn read_indexes(
    keys: &Keys,
    names: &[ObjectName],
    perform: PerformAll<'_>,
) -> Result<BTreeMap<ObjectName, Option<Index>>, RecoverError> {
    let objects = Vec::from_iter(names.iter().map(|it| keys.object(*it)));
    let indexes = read_all(perform, (&objects, INDEX_RANGE.end), |at, it| {
        Index::decode(it, names[at])
    })?;
    Ok(names
        .iter()
        .copied()
        .zip(indexes.into_iter().map(Result::ok))
        .collect())
}

/// Returns segments for the chunks between a manifest and the next index. The copy rebuilds their indexes.
///
/// With the earlier epoch no consumer sees a truncation, and with the later time no record expires early.
fn without_index(
    manifest: &Manifest,
    next: &RemoteSegmentV1,
    listed: &BTreeSet<ObjectName>,
) -> Vec<RemoteSegmentV1> {
    let gap = manifest.end()..next.base;
    if gap.is_empty() {
        return Vec::new();
    }
    let mut chunks = Vec::from_iter(
        listed
            .iter()
            .filter(|it| gap.contains(&it.offset) && it.upload_epoch <= next.upload_epoch),
    );
    // Of the uploads from one base, the longest of the latest leader was committed.
    chunks.sort_by_key(|it| std::cmp::Reverse((it.base, it.upload_epoch, it.offset)));
    chunks.dedup_by_key(|it| it.base);
    let (epoch, mut end) = (manifest.last().map_or(Epoch(0), |it| it.epoch), gap.end);
    let mut segments = Vec::from_iter(chunks.into_iter().map(
        |&ObjectName {
             base,
             upload_epoch,
             attempt,
             ..
         }| {
            RemoteSegmentV1 {
                base,
                end: std::mem::replace(&mut end, base),
                epoch,
                upload_epoch,
                attempt,
                bytes: 0,
                ..*next
            }
        },
    ));
    segments.reverse();
    segments
}

pub(super) fn describe(manifest: &Manifest, now: Timestamp) -> String {
    match manifest.segments().next().zip(manifest.last()) {
        None => "no uploaded records".to_owned(),
        Some((first, last)) => format!(
            "offsets {} to {}, {} bytes, last uploaded {}",
            first.base.max(manifest.start()),
            last.end - 1,
            manifest.bytes(),
            age(now, last.uploaded_ms)
        ),
    }
}
