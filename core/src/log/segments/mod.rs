//! The segment list: lookup by offset, appends and rolls. Its submodules manage files, indexes and deletion.

mod deletion;
mod files;
mod indexes;

use std::{
    collections::BTreeMap,
    hash::Hasher as _,
    ops::{Deref, Range},
};

use fnv::FnvHasher;

pub use self::deletion::set_aside_name;
pub(super) use self::{
    deletion::Unlink,
    files::{Remover, Truncation},
    indexes::IndexWrite,
};
use super::{
    durability::Durability,
    env::Env,
    memory_index::{IndexSavepoint, relative},
    offset_index::OFFSET_ENTRY_BYTES,
    producers::Producers,
    scan::BatchMetadata,
    segment::{FileKind, Segment, index_batch},
    tail::{Span, Unconfirmed},
    time_index::TIME_ENTRY_BYTES,
};
use crate::{
    event::Event,
    ids::{Offset, TopicPartition},
    storage::{EMPTY, FileOp, Owner, WriteData},
};
use deletion::Deletion;

/// A log's segments and its start offset. Dereferences to the list, whose last entry is the active segment.
///
/// Invariant: base offsets strictly increase.
#[derive(Debug)]
pub(super) struct Segments {
    list: Vec<Segment>,
    start: Offset,
    /// Sealed segments whose rebuilt indexes are still in memory.
    rebuilt: Vec<Offset>,
    deletions: BTreeMap<u64, Deletion>,
    next_deletion: u64,
}

/// The state of a segment to restore if an append fails.
#[derive(Clone, Copy, Debug)]
pub(super) struct Savepoint {
    index: IndexSavepoint,
    first_timestamp: Option<i64>,
}

impl Segments {
    pub(super) fn new(start: Offset) -> Self {
        Self {
            // The first push would reserve four, which adds up over thousands of small logs.
            list: Vec::with_capacity(1),
            start,
            rebuilt: Vec::new(),
            deletions: BTreeMap::new(),
            next_deletion: 0,
        }
    }

    pub(super) fn push(&mut self, segment: Segment) {
        let is_last = self.last().is_none_or(|last| last.base < segment.base);
        assert!(is_last, "base offsets increase");
        self.list.push(segment);
    }

    /// Removes the segments from index `at` on. The caller removes their files.
    pub(super) fn split_off(&mut self, at: usize) -> Vec<Segment> {
        self.list.drain(at..).collect()
    }

    /// Swaps a group of sealed segments for their compacted version, and returns them.
    pub(super) fn replace(&mut self, group: Range<usize>, new: Segment) -> Vec<Segment> {
        assert!(group.end < self.len(), "the active segment is not cleaned");
        assert_eq!(new.base, self[group.start].base, "a swap keeps the base");
        self.list.splice(group, [new]).collect()
    }

    pub(super) fn advance_start(&mut self, start: Offset) {
        assert!(
            start >= self.start,
            "only a full truncation lowers the start"
        );
        self.start = start;
    }

    /// Makes the active segment ready for a batch, rolling where Kafka would.
    pub(super) fn prepare_append(
        &mut self,
        env: &mut Env<'_>,
        producers: &mut Producers,
        facts: &BatchMetadata,
        log_end: Offset,
    ) {
        match self.list.last_mut() {
            Some(active) if !should_roll(env, active, facts) => match active.log.id {
                None if active.size == 0 => active.create_files(env),
                None | Some(_) => _ = active.open(env, FileKind::Log),
            },
            Some(_) | None => {
                // An offset gap goes inside the new segment: between two segments, recovery takes it for a torn write.
                let base = relative(log_end, facts.last).map_or(facts.base, |_| log_end);
                self.roll(env, producers, base);
            }
        }
    }

    /// Seals the active segment, if there is one, and creates the next.
    pub(super) fn roll(&mut self, env: &mut Env<'_>, producers: &mut Producers, base: Offset) {
        self.seal_active(env);
        let mut segment = Segment::new(base, env.now.wall);
        segment.create_files(env);
        self.push(segment);
        if self.len() > 1 {
            producers.take_snapshot(base);
            let partition = env.partition.clone();
            env.emit(Event::SegmentRolled { partition, base });
        }
    }

    pub(super) fn seal_active(&mut self, env: &mut Env<'_>) {
        if let Some(active) = self.list.last_mut() {
            active.seal(env);
        }
    }

    /// Gives a batch its place in the active segment, and indexes it.
    pub(super) fn append(&mut self, env: &mut Env<'_>, facts: &BatchMetadata) -> (Span, Savepoint) {
        let active = self.list.last_mut().expect("the append was prepared");
        let span = Span {
            base: facts.base,
            next: facts.next(),
            segment: active.base,
            position: active.size,
            size: facts.size,
        };
        let first_timestamp = active.first_timestamp;

        active.size = span.position.saturating_add(facts.size);
        active.last_write = Some(env.now.wall);
        if span.position == 0 {
            active.first_timestamp = Some(facts.max_timestamp);
        }

        let index = active
            .memory_mut()
            .expect("the active segment's indexes are in memory");
        let savepoint = Savepoint {
            index: index.savepoint(),
            first_timestamp,
        };
        index_batch(index, facts, span.position, env.config);
        active.maybe_write_index_chunk(env);
        (span, savepoint)
    }

    pub(super) fn on_written(&mut self, base: Offset, end_position: u32) {
        let segment = self
            .find_mut(base)
            .expect("a removed segment's writes are abandoned");
        assert!(end_position <= segment.size, "a write exceeds its segment");
        segment.written = end_position;
    }

    /// Truncates the segment and its indexes to before a failed append.
    pub(super) fn roll_back(&mut self, env: &mut Env<'_>, failed: &Unconfirmed) {
        let Span { position, .. } = failed.span;
        let segment = self
            .find_mut(failed.span.segment)
            .expect("a removed segment's writes are abandoned");
        segment.size = position;
        segment.first_timestamp = failed.savepoint.first_timestamp;

        // The driver may have granted this reservation and later ones.
        if let Some(file) = segment.log.id.filter(|_| failed.is_reserved) {
            let (at, data) = (position.into(), WriteData::from_body(EMPTY));
            env.storage
                .submit(Owner::NOBODY, FileOp::Reserve { file, at, data });
        }

        let (offsets, times) = segment
            .memory_mut()
            .map_or((None, None), |index| index.restore(failed.savepoint.index));
        // Nothing was written behind a reservation, and the file may not even reach it.
        let batches = (!failed.is_reserved).then_some(u64::from(position));
        for (kind, len) in FileKind::ALL.into_iter().zip([batches, offsets, times]) {
            if let Some(len) = len {
                segment.truncate_file(env, kind, len);
            }
        }
    }

    /// Removes the segments after the one at `base`, newest first.
    pub(super) fn discard_after(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        base: Offset,
    ) {
        while let Some(segment) = self.list.pop_if(|last| last.base > base) {
            segment.remove_files(env, durability, Remover::Log);
        }
    }

    /// Removes all segments and sets the start offset.
    pub(super) fn discard_all(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        start: Offset,
    ) {
        for segment in std::mem::take(&mut self.list) {
            segment.remove_files(env, durability, Remover::Log);
        }
        self.start = start;
    }

    pub(super) fn at_mut(&mut self, at: usize) -> &mut Segment {
        &mut self.list[at]
    }

    pub(super) fn find_mut(&mut self, base: Offset) -> Option<&mut Segment> {
        self.index_of(base).map(|at| &mut self.list[at])
    }

    pub(super) fn find(&self, base: Offset) -> Option<&Segment> {
        self.index_of(base).map(|at| &self[at])
    }

    /// Returns the index of the segment with exactly this base offset.
    pub(super) fn index_of(&self, base: Offset) -> Option<usize> {
        self.binary_search_by_key(&base, |segment| segment.base)
            .ok()
    }

    /// Returns the index of the last segment that starts at or below `offset`.
    pub(super) fn floor(&self, offset: Offset) -> Option<usize> {
        self.partition_point(|segment| segment.base <= offset)
            .checked_sub(1)
    }

    /// Returns the offset after the segment at index `at`.
    pub(super) fn end_of(&self, at: usize, log_end: Offset) -> Offset {
        self.get(at + 1).map_or(log_end, |next| next.base)
    }

    pub(super) const fn start(&self) -> Offset {
        self.start
    }
}

impl Deref for Segments {
    type Target = [Segment];

    fn deref(&self) -> &[Segment] {
        &self.list
    }
}

/// Decides as `LogSegment.shouldRoll` does. An empty segment is never rolled: the new one would have its name.
fn should_roll(env: &Env<'_>, segment: &Segment, facts: &BatchMetadata) -> bool {
    if segment.size == 0 {
        return false;
    }
    let config = env.config;
    let is_full = u64::from(segment.size) + u64::from(facts.size) > u64::from(config.segment_bytes);
    let jitter_ms = config.segment_jitter_ms.min(config.segment_ms);
    let jitter = jitter(env.partition, segment.base, jitter_ms);
    let age = match segment.first_timestamp {
        Some(first) if first >= 0 => facts.max_timestamp.saturating_sub(first),
        Some(_) | None => (env.now.wall.as_millis()).saturating_sub(segment.created.as_millis()),
    };
    let is_old = age > config.segment_ms.saturating_sub(jitter);
    let is_index_full = segment.memory().is_none_or(|index| {
        let bytes_max = usize::try_from(config.segment_index_bytes).unwrap_or(usize::MAX);
        // The last slot of the time index is reserved for the entry written at the roll.
        index.offsets().len() >= bytes_max / OFFSET_ENTRY_BYTES
            || index.times().len() + 1 >= bytes_max / TIME_ENTRY_BYTES
    });
    is_full || is_old || is_index_full || relative(segment.base, facts.last).is_none()
}

/// Spreads segment rolls over time, deterministically.
fn jitter(partition: &TopicPartition, base: Offset, jitter_ms: i64) -> i64 {
    if jitter_ms <= 0 {
        return 0;
    }
    let mut hash = FnvHasher::default();
    hash.write(partition.topic.as_str().as_bytes());
    hash.write(&partition.partition.to_be_bytes());
    hash.write(&base.to_be_bytes());
    (hash.finish() % jitter_ms.cast_unsigned()).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_differs_between_topics_partitions_and_segments() {
        let jitters = [("a", 0, 0), ("b", 0, 0), ("a", 1, 0), ("a", 0, 1)]
            .map(|(topic, index, base)| jitter(&TopicPartition::new(topic, index), base, 1 << 20));
        assert!(!jitters[1..].contains(&jitters[0]), "{jitters:?}");
        assert!(jitters.iter().all(|it| (0..1 << 20).contains(it)));
    }
}
