//! Finds what is left of remote segments, and copies it. A filler batch takes the place of lost offsets, so consumers pass them.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

use super::{
    PerformAll, RecoverError,
    store::{KeyRange, list_all, perform_many, put, read_all},
};
use crate::{
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::{Offset, TopicIdPartition},
    log::tiering,
    remote::{
        StoreOp,
        format::{BACKUP_RANGE, Block, BlockEntry, INDEX_RANGE, Index, length},
        keys::{Keys, ObjectName},
    },
};

/// The timestamp of a filler block, by which a resumed copy still names its offsets.
const FILLER: i64 = i64::MIN;
const DOWNLOADS_MAX: usize = 16;

/// Adjacent segments of one partition.
pub(super) struct Salvage<'a> {
    /// In the order of preference. A copy goes to the first.
    clusters: &'a [Keys],
    /// The clusters that have each object.
    objects: BTreeMap<ObjectName, Vec<usize>>,
    /// The index that each segment should have, and whether the first cluster has it.
    indexes: Vec<(Index, bool)>,
}

impl<'a> Salvage<'a> {
    pub(super) fn read(
        clusters: &'a [Keys],
        log: RemoteLogV1,
        segments: &[RemoteSegmentV1],
        perform: PerformAll<'_>,
    ) -> Result<Self, RecoverError> {
        let range = |keys: &Keys| KeyRange {
            prefix: keys.partition(TopicIdPartition::new(log.topic_id, log.partition_id)),
            after: keys.before_segment(&log, segments[0].base),
            before: segments.last().map(|it| keys.before_segment(&log, it.end)),
        };
        let mut objects = BTreeMap::<_, Vec<_>>::new();
        for (at, listing) in list_all(perform, clusters.iter().map(range).collect())?
            .iter()
            .enumerate()
        {
            listing
                .iter()
                .filter_map(|key| clusters[at].parse(key))
                .for_each(|name| objects.entry(name).or_default().push(at));
        }
        let mut it = Self {
            clusters,
            objects,
            indexes: Vec::new(),
        };
        it.indexes = it.plan(log, segments, perform)?;
        // What an earlier copy gave up may be back.
        for (at, segment) in segments.iter().enumerate() {
            let (index, is_stored) = &it.indexes[at];
            if !is_stored || lost_count(index) == 0 || clusters.len() == 1 {
                continue;
            }
            for name in lost(index)
                .map(|it| index.name().chunk(it.start))
                .chain([index.name()])
            {
                let sources = it
                    .objects
                    .remove(&name)
                    .into_iter()
                    .flatten()
                    .filter(|at| *at > 0);
                it.objects
                    .extend(Some((name, Vec::from_iter(sources))).filter(|it| !it.1.is_empty()));
            }
            let again = it.plan(log, &[*segment], perform)?.remove(0);
            if lost_count(&again.0) < lost_count(index) {
                it.indexes[at] = again;
            }
        }
        Ok(it)
    }

    fn plan(
        &self,
        log: RemoteLogV1,
        segments: &[RemoteSegmentV1],
        perform: PerformAll<'_>,
    ) -> Result<Vec<(Index, bool)>, RecoverError> {
        let mut indexes = Vec::new();
        // A repair copy exists because the original failed.
        let versions = |segment: &RemoteSegmentV1| [segment.repair_copy(), *segment];
        let name = |segment| ObjectName::index(&log, &segment);
        let names = Vec::from_iter(
            segments
                .iter()
                .flat_map(versions)
                .map(name)
                .filter(|name| self.objects.contains_key(name)),
        );
        let read = read_all(perform, (&self.keys(&names), INDEX_RANGE.end), |at, it| {
            Index::decode(it, names[at])
        })?;
        let stored = BTreeMap::from_iter(read.into_iter().flatten().map(|it| (it.name(), it)));
        for segment in segments {
            let mut candidates = Vec::from_iter(
                versions(segment)
                    .iter()
                    .filter_map(|it| stored.get(&name(*it)))
                    .cloned(),
            );
            if candidates.is_empty() {
                candidates = versions(segment)
                    .into_iter()
                    .rev()
                    .map(|segment| self.rebuild(log, segment, perform))
                    .collect::<Result<_, _>>()?;
            }
            let filled = candidates.into_iter().map(|index| self.with_fillers(index));
            let index = filled.min_by_key(lost_count).expect("one was rebuilt");
            let is_stored =
                stored.get(&index.name()) == Some(&index) && self.objects[&index.name()][0] == 0;
            indexes.push((index, is_stored));
        }
        Ok(indexes)
    }

    fn keys(&self, names: &[ObjectName]) -> Vec<String> {
        names
            .iter()
            .map(|it| self.clusters[self.objects[it][0]].object(*it))
            .collect()
    }

    /// Makes an index from the chunks whose batches are intact.
    fn rebuild(
        &self,
        log: RemoteLogV1,
        segment: RemoteSegmentV1,
        perform: PerformAll<'_>,
    ) -> Result<Index, RecoverError> {
        let name = ObjectName::index(&log, &segment);
        let listed = self
            .objects
            .range(name.chunk(segment.base)..)
            .map(|it| *it.0)
            .take_while(|it| *it < name);
        let (mut blocks, mut end) = (Vec::new(), segment.base);
        for names in Vec::from_iter(listed.filter(|it| !it.is_index)).chunks(DOWNLOADS_MAX) {
            let chunks = read_all(perform, (&self.keys(names), BACKUP_RANGE.end), |at, it| {
                Block::entries(it, names[at].offset)
            })?;
            for entries in chunks.into_iter().flatten() {
                let (first, last) = (entries[0].chunk, entries[entries.len() - 1].end);
                if end <= first && last <= segment.end {
                    blocks.extend((end < first).then(|| filler(&segment, end..first).0));
                    blocks.extend(entries);
                    end = last;
                }
            }
        }
        blocks.extend((end < segment.end).then(|| filler(&segment, end..segment.end).0));
        Ok(Index {
            log,
            segment,
            blocks,
            producers: Bytes::new(),
        })
    }

    fn with_fillers(&self, index: Index) -> Index {
        let chunks = index
            .blocks
            .chunk_by(|a, b| a.chunk == b.chunk)
            .flat_map(|blocks| {
                if self
                    .objects
                    .contains_key(&index.name().chunk(blocks[0].chunk))
                {
                    blocks.to_vec()
                } else {
                    vec![
                        filler(
                            &index.segment,
                            blocks[0].chunk..blocks[blocks.len() - 1].end,
                        )
                        .0,
                    ]
                }
            });
        Index {
            blocks: chunks.collect(),
            ..index
        }
    }

    pub(super) fn lost(&self) -> impl Iterator<Item = Range<Offset>> {
        self.indexes.iter().flat_map(|it| lost(&it.0))
    }

    /// Returns false if a chunk was deleted after it was listed.
    pub(super) fn copy(&self, perform: PerformAll<'_>) -> Result<bool, RecoverError> {
        let (to, mut copies, mut indexes, mut fillers) =
            (&self.clusters[0], Vec::new(), Vec::new(), Vec::new());
        for (index, is_stored) in &self.indexes {
            indexes.extend((!is_stored).then(|| put(to.object(index.name()), index.encode())));
            for block in index.blocks.iter().filter(|it| it.position == 0) {
                let name = index.name().chunk(block.chunk);
                if block.max_timestamp == FILLER {
                    fillers.push(put(
                        to.object(name),
                        filler(&index.segment, block.chunk..block.end).1,
                    ));
                } else if let Some(from @ 1..) = self.objects.get(&name).map(|it| it[0]) {
                    copies.push(StoreOp::Copy {
                        from: self.clusters[from].object(name),
                        to: to.object(name),
                    });
                }
            }
        }
        if perform_many(perform, copies)?.contains(&None) {
            return Ok(false);
        }
        // Without its index, a resumed copy would take a filler for the lost chunk.
        perform_many(perform, indexes)?;
        perform_many(perform, fillers).map(|_| true)
    }
}

fn lost(index: &Index) -> impl Iterator<Item = Range<Offset>> {
    index
        .blocks
        .iter()
        .filter(|it| it.max_timestamp == FILLER)
        .map(|it| it.chunk..it.end)
}

fn lost_count(index: &Index) -> Offset {
    lost(index).map(|it| it.end - it.start).sum()
}

/// Returns the entry and the content of a chunk without records.
fn filler(segment: &RemoteSegmentV1, offsets: Range<Offset>) -> (BlockEntry, Bytes) {
    let batches = tiering::fillers(segment.epoch, offsets.clone());
    let content = [Block::header(std::iter::empty(), batches.len()), batches].concat();
    let (len, crc) = (length(content.len()), crc32c::crc32c(&content));
    (
        BlockEntry {
            end: offsets.end,
            max_timestamp: FILLER,
            chunk: offsets.start,
            position: 0,
            len,
            crc,
        },
        content.into(),
    )
}
