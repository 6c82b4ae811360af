//! The offsets that a replica may delete, and the objects that a sweep may.

use crate::{
    config::tiering::TierConfig,
    controller::{
        image::{Manifest, MetadataImage},
        records::RemoteSegmentV1,
    },
    ids::Offset,
    planted::{Planted, PlantedSet},
    remote::keys::ObjectName,
    time::Timestamp,
};

/// Returns the offset below which a replica's own retention may delete. A follower only adopts its leader's log start.
pub(crate) fn retention_end(
    is_leader: bool,
    high_watermark: Offset,
    remote: Option<&Manifest>,
) -> Offset {
    match remote {
        _ if !is_leader => 0,
        Some(manifest) => manifest.end().min(high_watermark),
        None => high_watermark,
    }
}

/// The next step of a tiered replica towards a new local start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LocalStep {
    /// The records below have left the partition.
    Delete(Offset),
    /// Its records may go once they are read back.
    Prove(RemoteSegmentV1),
    Wait,
}

/// Only whole remote segments go, so that a disk that has part of one can upload all of it again.
pub(crate) fn local_step(
    manifest: &Manifest,
    local_start: Offset,
    wanted: Offset,
    planted: PlantedSet,
) -> LocalStep {
    if local_start < wanted.min(manifest.start()) {
        return LocalStep::Delete(wanted.min(manifest.start()));
    }
    match manifest.segments_from(local_start).next() {
        Some(segment) if segment.end <= wanted => LocalStep::Prove(segment),
        None if planted.has(Planted::LOCAL_START_PASSES_MANIFEST) && local_start < wanted => {
            LocalStep::Delete(wanted)
        }
        _ => LocalStep::Wait,
    }
}

/// Returns the remote segments that `retention.ms` and `retention.bytes` let go. `other_bytes` await their upload.
pub(crate) fn expired_segments(
    manifest: &Manifest,
    config: TierConfig,
    other_bytes: u64,
    now: Timestamp,
) -> impl Iterator<Item = RemoteSegmentV1> {
    let mut bytes = manifest.bytes() + other_bytes;
    manifest.segments().take_while(move |segment| {
        bytes -= segment.bytes;
        expiry_ms(segment, config).is_some_and(|at| now.as_millis() > at)
            || (config.bytes.total).is_some_and(|limit| bytes >= limit.unsigned_abs())
    })
}

/// Returns the time after which `retention.ms` lets a segment go.
pub(crate) fn expiry_ms(segment: &RemoteSegmentV1, config: TierConfig) -> Option<i64> {
    let newest = if segment.max_timestamp < 0 {
        segment.uploaded_ms
    } else {
        segment.max_timestamp
    };
    Some(newest.saturating_add(config.ms.total?))
}

/// No later change makes garbage live, so any committed image may decide, and a late DELETE does no harm. An object above the
/// end of the remote log may belong to an upload in progress.
pub(crate) fn is_garbage(image: &MetadataImage, name: ObjectName, planted: PlantedSet) -> bool {
    let Some(manifest) = image.remote.get(name.partition) else {
        return image.remote.is_deleted(name.partition.topic_id);
    };
    if name.generation != manifest.generation() {
        return name.generation < manifest.generation();
    }
    match owner(manifest, name) {
        Some(owner) => !owner.is_named(name.base, name.attempt),
        None => name.offset < manifest.start() || planted.has(Planted::RUNNING_UPLOAD_IS_GARBAGE),
    }
}

/// Returns whether an object belongs to a segment of the manifest.
pub(super) fn is_committed(image: &MetadataImage, name: ObjectName) -> bool {
    let owner = image
        .remote
        .get(name.partition)
        .and_then(|manifest| owner(manifest, name));
    owner.is_some_and(|segment| segment.is_named(name.base, name.attempt))
}

/// Returns the committed segment that has the offset of an object.
fn owner(manifest: &Manifest, name: ObjectName) -> Option<RemoteSegmentV1> {
    let first = manifest.segments_from(name.offset).next();
    first.filter(|segment| segment.base <= name.offset)
}
