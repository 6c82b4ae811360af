//! The records that the object store holds, read from the objects themselves. Each counts as a copy.

use std::{collections::BTreeMap, ops::Range};

use seedlog_core::{
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::Uuid,
};

use super::ReferenceModel;
use crate::{batch::BatchHeader, history::Place};

#[derive(Clone, Debug, Default)]
pub(crate) struct Uploads {
    /// The offsets in each chunk that exists.
    chunks: BTreeMap<String, Range<i64>>,
    /// Every record below was uploaded, or may be deleted.
    pub(super) end: i64,
    /// The highest local start of any replica, up to `end`.
    pub(crate) local_start: i64,
    /// The log start offset in the committed metadata.
    pub(crate) committed_start: i64,
    /// The committed segments, by base offset.
    segments: BTreeMap<i64, RemoteSegmentV1>,
}

impl Uploads {
    pub(crate) fn of(model: &ReferenceModel, place: Place) -> &Self {
        &model.partitions[place.0].deletion.uploads
    }

    /// Returns the first offset at or above `from` that no object has.
    pub(crate) fn first_missing(&self, from: i64) -> i64 {
        let mut chunks: Vec<&Range<i64>> = self.chunks.values().collect();
        chunks.sort_by_key(|it| it.start);
        chunks.into_iter().fold(
            from,
            |next, it| if it.contains(&next) { it.end } else { next },
        )
    }

    pub(crate) fn committed_end(&self) -> i64 {
        self.segments
            .values()
            .last()
            .map_or(self.committed_start, |it| it.end)
    }
}

/// Returns the offset below which replicas have rightly dropped their records.
pub(crate) fn local_start(model: &ReferenceModel, place: Place) -> i64 {
    model
        .start(place)
        .max(Uploads::of(model, place).local_start)
}

/// Returns the offset below which a replica may drop its records.
pub(crate) fn local_deletable(model: &ReferenceModel, place: Place) -> i64 {
    model.deletable(place).max(Uploads::of(model, place).end)
}

fn partition_of(key: &str) -> Option<(Uuid, i32)> {
    let mut path = key.strip_prefix("segments/")?.split('/').skip(1);
    Some((Uuid::from_base64(path.next()?)?, path.next()?.parse().ok()?))
}

/// An object was stored or deleted. Returns its partition if it has records.
pub(crate) fn see_object(
    model: &mut ReferenceModel,
    key: &str,
    content: Option<&[u8]>,
) -> Option<Place> {
    let (topic_id, index) = partition_of(key).filter(|_| key.ends_with(".chunk"))?;
    let place = model.places.by_id(topic_id, index)?;
    let deletion = &mut model.partitions[place.0].deletion;
    let uploads = &mut deletion.uploads;
    match content.and_then(offsets_in) {
        Some(offsets) => uploads.chunks.insert(key.to_owned(), offsets),
        None => uploads.chunks.remove(key),
    };
    uploads.end = uploads.first_missing(uploads.end.max(deletion.bound));
    Some(place)
}

/// A block is its aborted transactions and its batches, each after its length. Returns `None` if offsets are missing.
fn offsets_in(mut chunk: &[u8]) -> Option<Range<i64>> {
    let fields = std::iter::from_fn(|| {
        let len = u32::from_be_bytes(*chunk.split_off(..4)?.first_chunk()?);
        chunk.split_off(..len as usize)
    });
    let mut offsets = None;
    for mut batches in fields.skip(1).step_by(2) {
        while let Some(header) = BatchHeader::read(batches) {
            Some(offsets.get_or_insert(header.base..header.base))
                .filter(|it| it.end == header.base)?
                .end = header.last + 1;
            batches = &batches[header.size..];
        }
    }
    offsets
}

pub(super) fn see_commit(model: &mut ReferenceModel, record: &RemoteLogV1) {
    let Some(place) = model.places.by_id(record.topic_id, record.partition_id) else {
        return;
    };
    let state = &mut model.partitions[place.0];
    state.start = state.start.max(record.start.min(state.deletion.bound));
    let uploads = &mut state.deletion.uploads;
    uploads.committed_start = uploads.committed_start.max(record.start);
    uploads
        .segments
        .extend(record.segment.map(|it| (it.base, it)));
    uploads
        .segments
        .retain(|_, it| it.end > uploads.committed_start);
}

/// Whether an object is of a deleted topic, or lies below the end of the remote log without being part of it.
pub(crate) fn is_orphan(model: &ReferenceModel, key: &str) -> bool {
    let Some((topic_id, index)) = partition_of(key) else {
        return false;
    };
    let offset: i64 = key
        .rsplit(['-', '.'])
        .nth(1)
        .and_then(|it| it.parse().ok())
        .expect("a key ends with an offset");
    model.committed_image().topic_by_id(topic_id).is_none()
        || model.places.by_id(topic_id, index).is_some_and(|place| {
            let uploads = Uploads::of(model, place);
            let owner = uploads.segments.range(..=offset).next_back();
            offset < uploads.committed_end()
                && owner.is_none_or(|(_, it)| !key.contains(&format!("{:016x}", it.attempt)))
        })
}

/// Sets the end of the first partition's only object, and of its committed remote log.
#[cfg(test)]
pub(crate) fn set_ends(model: &mut ReferenceModel, stored: i64, committed: i64) {
    let segment = serde_json::json!({
        "base": 0, "end": committed, "epoch": 0, "upload_epoch": 0,
        "attempt": 0, "bytes": 0, "max_timestamp": 0, "uploaded_ms": 0,
    });
    let uploads = &mut model.partitions[0].deletion.uploads;
    uploads.chunks = [(String::new(), 0..stored)].into();
    uploads.segments = [(0, serde_json::from_value(segment).unwrap())].into();
}
