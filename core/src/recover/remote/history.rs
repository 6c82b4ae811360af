//! Copies the remote segments of a restored cluster while it already runs.
//!
//! Two kinds of [`Link`] in the store last as long as the copy. With the first, the new cluster reads what it lacks under the old
//! prefix; it also holds the manifests, from which a copy resumes. With the second, the old cluster deletes nothing.

use std::{collections::BTreeMap, fmt, ops::Range};

use bytes::Bytes;

use super::{
    PerformAll, RecoverError, TRIES_MAX,
    backups::records,
    join,
    salvage::Salvage,
    segments::{Manifests, manifests_of},
    store::{list, perform_many, put, read_all},
};
use crate::{
    config::skips::merged,
    controller::records::{Record, RemoteLogV1, RemoteSegmentV1, TopicV1},
    ids::{Offset, TopicName, TopicPartition, Uuid},
    remote::{
        StoreOp,
        format::{BACKUP_RANGE, decode_fields, encode_fields},
        keys::{Keys, Link},
    },
};

/// The segments and the bytes of one step.
const STEP_MAX: (usize, u64) = (256, 4 << 30);

/// Takes the finished part of a task, and its whole.
#[doc(hidden)]
pub type Progress<'a> = &'a mut dyn FnMut(usize, usize);

/// Uploaded offsets that the store no longer has.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: offsets {} to {} are missing",
            self.partition,
            self.offsets.start,
            self.offsets.end - 1
        )
    }
}

/// The remote segments that a restore takes over.
#[doc(hidden)]
#[derive(Debug)]
pub struct RemoteHistory {
    /// The cluster that should have the segments, and then those that it takes them from.
    pub(super) clusters: Vec<Keys>,
    pub(super) topics: BTreeMap<Uuid, String>,
    pub(super) manifests: Manifests,
    pub(super) is_linked: bool,
}

impl RemoteHistory {
    /// Returns the unfinished copy of a restored cluster.
    pub fn resume(cluster_id: &str, perform: PerformAll<'_>) -> Result<Option<Self>, RecoverError> {
        let keys = Keys::new(cluster_id);
        let mut links = list(perform, &keys.marks())?;
        links.retain(|it| keys.parse_link(Link::Source, it).is_some());
        if links.is_empty() {
            return Ok(None);
        }
        let fields = read_all(perform, (&links, BACKUP_RANGE.end), |_, it| {
            decode_fields(it)
        })?
        .into_iter()
        .flatten()
        .next();
        let records = records(&fields.ok_or_else(|| {
            RecoverError(format!(
                "{} is corrupt, or the copy has just ended",
                links[0]
            ))
        })?)?;
        let topics = records.iter().filter_map(|record| match record {
            Record::Topic(it) => Some((it.topic_id, it.name.clone())),
            _ => None,
        });
        let sources = links
            .iter()
            .filter_map(|it| keys.parse_link(Link::Source, it));
        let clusters = [keys.clone()].into_iter().chain(sources).collect();
        Ok(Some(Self {
            clusters,
            topics: topics.collect(),
            manifests: manifests_of(&records),
            is_linked: true,
        }))
    }

    /// Returns whether the new cluster may start before the copy has ended.
    #[must_use]
    pub const fn is_read_in_place(&self) -> bool {
        self.is_linked
    }

    /// Lists the directories that the new cluster needs until the copy has ended.
    #[must_use]
    pub fn old_prefixes(&self) -> String {
        join(
            self.clusters[1..]
                .iter()
                .flat_map(|it| [it.segments(), it.backups(), it.marks()]),
        )
    }

    pub(super) fn link(&mut self, perform: PerformAll<'_>) -> Result<(), RecoverError> {
        let mut fields: Vec<Bytes> = Vec::new();
        let emit =
            &mut |it: Record| fields.push(it.encode().expect("the record was decoded").into());
        self.topics.iter().for_each(|(&topic_id, name)| {
            emit(
                TopicV1 {
                    topic_id,
                    name: name.clone(),
                }
                .into(),
            )
        });
        for (key, manifest) in &self.manifests {
            emit(manifest.header(*key).into());
            manifest.for_each_record(*key, true, emit);
        }
        for (keys, content) in self
            .links()
            .into_iter()
            .zip([&[][..], &fields].map(encode_fields))
        {
            perform_many(
                perform,
                keys.into_iter()
                    .map(|key| put(key, content.clone()))
                    .collect(),
            )?;
        }
        self.is_linked = true;
        Ok(())
    }

    /// Returns the keys under the old prefixes, and those under the new one.
    fn links(&self) -> [Vec<String>; 2] {
        let (new, sources) = (&self.clusters[0], &self.clusters[1..]);
        [
            sources
                .iter()
                .map(|it| it.link(Link::Reader, new))
                .collect(),
            sources
                .iter()
                .map(|it| new.link(Link::Source, it))
                .collect(),
        ]
    }

    /// Copies the objects that are still to be copied, and returns what is missing.
    pub fn copy(
        &self,
        perform: PerformAll<'_>,
        progress: Progress<'_>,
    ) -> Result<Vec<Gap>, RecoverError> {
        let gaps = self.walk(true, perform, progress)?;
        for keys in self.links().into_iter().filter(|_| self.is_linked) {
            perform_many(
                perform,
                keys.into_iter()
                    .map(|key| StoreOp::Delete { key })
                    .collect(),
            )?;
        }
        Ok(gaps)
    }

    pub(super) fn walk(
        &self,
        copies: bool,
        perform: PerformAll<'_>,
        progress: Progress<'_>,
    ) -> Result<Vec<Gap>, RecoverError> {
        let (mut gaps, mut done, total) = (
            Vec::new(),
            0,
            self.manifests.values().map(|it| it.len()).sum(),
        );
        for (key, manifest) in &self.manifests {
            let (mut lost, mut step, mut end) = (Vec::new(), Vec::new(), manifest.start());
            for segment in manifest.segments() {
                lost.push(std::mem::replace(&mut end, segment.end)..segment.base);
                step.push(segment);
                if end == manifest.end()
                    || step.len() == STEP_MAX.0
                    || step.iter().map(|it| it.bytes).sum::<u64>() >= STEP_MAX.1
                {
                    let salvage = self.step(manifest.header(*key), &step, copies, perform)?;
                    lost.extend(
                        salvage
                            .lost()
                            .map(|it| it.start.max(manifest.start())..it.end),
                    );
                    done += std::mem::take(&mut step).len();
                    progress(done, total);
                }
            }
            let topic = TopicName::new(self.topics.get(&key.0).map_or("", |it| it));
            let partition = TopicPartition {
                topic,
                partition: key.1,
            };
            gaps.extend(merged(lost).into_iter().map(|offsets| Gap {
                partition: partition.clone(),
                offsets,
            }));
        }
        Ok(gaps)
    }

    fn step(
        &self,
        log: RemoteLogV1,
        segments: &[RemoteSegmentV1],
        copies: bool,
        perform: PerformAll<'_>,
    ) -> Result<Salvage<'_>, RecoverError> {
        for _ in 0..TRIES_MAX {
            let salvage = Salvage::read(&self.clusters, log, segments, perform)?;
            // With a lost mount or a moved prefix, everything would be given up for good.
            if copies && salvage.lost().next().is_some() {
                self.check_sources(perform)?;
            }
            if !copies || salvage.copy(perform)? {
                return Ok(salvage);
            }
        }
        Err(RecoverError(format!(
            "the old objects changed during {TRIES_MAX} copies; repeat the command"
        )))
    }

    fn check_sources(&self, perform: PerformAll<'_>) -> Result<(), RecoverError> {
        let ops = self.clusters[1..].iter().map(|it| StoreOp::List {
            prefix: it.backups(),
            after: String::new(),
        });
        if perform_many(perform, ops.collect())?
            .iter()
            .flatten()
            .all(Bytes::is_empty)
        {
            let prefix = self.clusters[1].backups();
            return Err(RecoverError(format!(
                "objects are missing, and so is {prefix}; bring the old cluster's objects back, or to give them up, put any object there"
            )));
        }
        Ok(())
    }
}
