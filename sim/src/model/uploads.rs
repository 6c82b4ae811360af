//! The records that the object store holds, read from the objects themselves. Each counts as a copy.

use std::{collections::BTreeMap, ops::Range};

use seedlog_core::{
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::{TopicIdPartition, Uuid},
};

use super::ReferenceModel;
use crate::{batch::BatchHeader, history::PartitionRef};

#[derive(Clone, Debug, Default)]
pub(crate) struct Uploads {
    /// The offsets in each chunk and index that exists.
    objects: BTreeMap<String, Range<i64>>,
    /// The same for those that an injected fault removed or kept from the store.
    lost: BTreeMap<String, Range<i64>>,
    /// Every record below is in the store, or may be deleted.
    pub(super) end: i64,
    /// The highest local start of any replica, up to `end`.
    pub(crate) local_start: i64,
    /// The log start offset in the committed metadata.
    pub(crate) committed_start: i64,
    /// The committed segments, by base offset.
    segments: BTreeMap<i64, RemoteSegmentV1>,
}

impl Uploads {
    pub(crate) fn of(model: &ReferenceModel, partition_ref: PartitionRef) -> &Self {
        &model.partitions[partition_ref.0].deletion.uploads
    }

    /// Returns the first offset at or above `from` that lacks a chunk or an index.
    pub(crate) fn first_missing(&self, from: i64) -> i64 {
        first_gap(self.objects.iter(), from)
    }

    /// Like [`Self::first_missing`], if no fault had taken an object.
    pub(crate) fn first_unwritten(&self, from: i64) -> i64 {
        first_gap(self.objects.iter().chain(&self.lost), from)
    }

    /// Once the records of a lost object may be deleted, the objects that follow it count again.
    pub(super) fn see_deletable(&mut self, offset: i64) {
        if offset > self.end && !self.objects.is_empty() {
            self.end = self.first_missing(offset);
        }
    }

    pub(crate) fn segments(&self) -> impl DoubleEndedIterator<Item = &RemoteSegmentV1> {
        self.segments.values()
    }

    pub(crate) fn committed_end(&self) -> i64 {
        self.segments
            .values()
            .last()
            .map_or(self.committed_start, |it| it.end)
    }
}

impl ReferenceModel {
    /// Returns the start of both tiers. Retention may allow more than it has deleted from the store.
    pub(super) fn log_start(&self, partition_ref: PartitionRef) -> i64 {
        let uploads = Uploads::of(self, partition_ref);
        match uploads.segments.is_empty() {
            true => self.start(partition_ref),
            false => self.start(partition_ref).min(uploads.committed_start),
        }
    }

    /// Returns the offset below which replicas have rightly dropped their records.
    pub(crate) fn local_start(&self, partition_ref: PartitionRef) -> i64 {
        self.start(partition_ref)
            .max(Uploads::of(self, partition_ref).local_start)
    }

    /// Returns the offset below which a replica may drop its records.
    pub(crate) fn local_deletable(&self, partition_ref: PartitionRef) -> i64 {
        self.deletable(partition_ref)
            .max(Uploads::of(self, partition_ref).end)
    }

    pub(crate) fn partition_of_object(&self, key: &str) -> Option<PartitionRef> {
        let TopicIdPartition {
            topic_id,
            partition: index,
        } = partition_of(key)?;
        self.partition_table.by_id(topic_id, index)
    }

    /// Returns whether a chunk or an index exists and is intact.
    pub(crate) fn is_intact_object(&self, key: &str) -> bool {
        (self.partition_of_object(key))
            .is_some_and(|it| Uploads::of(self, it).objects.contains_key(key))
    }

    /// An object was stored or deleted. Returns its partition if it has one.
    pub(crate) fn see_object(&mut self, key: &str, content: Option<&[u8]>) -> Option<PartitionRef> {
        let partition_ref = self.partition_of_object(key)?;
        let deletion = &mut self.partitions[partition_ref.0].deletion;
        let uploads = &mut deletion.uploads;
        match content.and_then(|it| offsets_of(key, it)) {
            Some(offsets) => uploads.objects.insert(key.to_owned(), offsets),
            None => uploads.objects.remove(key),
        };
        uploads.end = uploads.first_missing(uploads.end.max(deletion.bound));
        Some(partition_ref)
    }

    /// A write that a broker takes for stored went elsewhere.
    pub(crate) fn see_misdirected(&mut self, key: &str, content: &[u8]) {
        if let Some((partition_ref, offsets)) =
            self.partition_of_object(key).zip(offsets_of(key, content))
        {
            let uploads = &mut self.partitions[partition_ref.0].deletion.uploads;
            uploads.lost.insert(key.to_owned(), offsets);
        }
    }

    /// A fault removed an object, so replicas must keep its records.
    pub(crate) fn see_object_loss(&mut self, key: &str, content: &[u8]) {
        self.see_misdirected(key, content);
        if let Some((partition_ref, offsets)) =
            self.partition_of_object(key).zip(offsets_of(key, content))
        {
            let uploads = &mut self.partitions[partition_ref.0].deletion.uploads;
            uploads.end = uploads.end.min(offsets.start);
            self.see_object(key, None);
        }
    }

    /// Returns the first record of a committed remote log that a fault took from the store, and that is not back.
    pub(crate) fn first_lost_remote_offset(&self) -> Option<(PartitionRef, i64)> {
        self.partition_table.all().find_map(|partition_ref| {
            let uploads =
                Some(Uploads::of(self, partition_ref)).filter(|it| !it.lost.is_empty())?;
            let missing =
                uploads.first_missing(uploads.committed_start.max(self.start(partition_ref)));
            (missing < uploads.committed_end() && !self.partition_table.is_gone(partition_ref))
                .then_some((partition_ref, missing))
        })
    }

    pub(super) fn see_remote_commit(&mut self, record: &RemoteLogV1) {
        let Some(partition_ref) = self
            .partition_table
            .by_id(record.topic_id, record.partition_id)
        else {
            return;
        };
        let state = &mut self.partitions[partition_ref.0];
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
    pub(crate) fn is_orphan(&self, key: &str) -> bool {
        let Some(TopicIdPartition {
            topic_id,
            partition: index,
        }) = partition_of(key)
        else {
            return false;
        };
        let offset: i64 = field(key, 1)
            .and_then(|it| it.parse().ok())
            .expect("a key ends with an offset");
        self.committed_image().topic_by_id(topic_id).is_none()
            || self
                .partition_table
                .by_id(topic_id, index)
                .is_some_and(|partition_ref| {
                    let uploads = Uploads::of(self, partition_ref);
                    let owner = uploads.segments.range(..=offset).next_back();
                    offset < uploads.committed_end()
                        && owner
                            .is_none_or(|(_, it)| attempt_of(key) != Some(shared_part(it.attempt)))
                })
    }

    /// Moves the first partition's local start, as after an upload.
    #[cfg(test)]
    pub(crate) fn set_local_start(&mut self, start: i64) {
        self.partitions[0].deletion.uploads.local_start = start;
    }

    /// Sets the end of the first partition's only chunk and index, and of its committed remote log.
    #[cfg(test)]
    pub(crate) fn set_remote_ends(&mut self, stored: i64, committed: i64) {
        let segment = serde_json::json!({
            "base": 0, "end": committed, "epoch": 0, "upload_epoch": 0,
            "attempt": 0, "bytes": 0, "max_timestamp": 0, "uploaded_ms": 0,
        });
        let uploads = &mut self.partitions[0].deletion.uploads;
        uploads.objects = [".chunk", ".index"]
            .map(|kind| (kind.to_owned(), 0..stored))
            .into();
        uploads.segments = [(0, serde_json::from_value(segment).unwrap())].into();
    }
}

fn partition_of(key: &str) -> Option<TopicIdPartition> {
    let mut path = key.strip_prefix("segments/")?.split('/').skip(1);
    Some(TopicIdPartition::new(
        Uuid::from_base64(path.next()?)?,
        path.next()?.parse().ok()?,
    ))
}

fn first_gap<'a>(objects: impl Iterator<Item = (&'a String, &'a Range<i64>)>, from: i64) -> i64 {
    let mut objects: Vec<_> = objects.collect();
    objects.sort_by_key(|(_, it)| it.start);
    let gap = |kind: &str| {
        let ranges = objects.iter().filter(|(key, _)| key.ends_with(kind));
        ranges.fold(
            from,
            |next, (_, it)| if it.contains(&next) { it.end } else { next },
        )
    };
    gap(".chunk").min(gap(".index"))
}

/// Returns a field of a segment's key, from its end: the kind, the offset, the attempt, the upload epoch and the base offset.
fn field(key: &str, nth: usize) -> Option<&str> {
    key.strip_prefix("segments/")?.rsplit(['-', '.']).nth(nth)
}

/// Returns the random number that all objects of one remote segment and its repair copies share.
pub(crate) fn attempt_of(key: &str) -> Option<u64> {
    u64::from_str_radix(field(key, 2)?, 16)
        .ok()
        .map(shared_part)
}

pub(crate) const fn shared_part(attempt: u64) -> u64 {
    attempt & u32::MAX as u64
}

pub(crate) fn offsets_of(key: &str, content: &[u8]) -> Option<Range<i64>> {
    if key.ends_with(".chunk") {
        return offsets_in(content);
    }
    let number = |nth| field(key, nth)?.parse::<i64>().ok();
    Some(number(4)?..number(1)? + 1)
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
