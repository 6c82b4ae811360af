//! Copies the remote segments of a restored cluster while it already runs.
//!
//! Two kinds of [`RestorePointer`] in the store last as long as the copy. With the first, the new cluster reads what it lacks under the old
//! prefix; it also holds the manifests, from which a copy resumes. With the second, the old cluster deletes nothing.

use std::{collections::BTreeMap, fmt, ops::Range};

use bytes::Bytes;

use super::{
    PerformAll, RecoverError, RemoteBackup, TRIES_MAX,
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
        keys::{Keys, RestorePointer},
    },
    time::Timestamp,
};

/// The segments and the bytes of one step.
const STEP_MAX: (usize, u64) = (256, 4 << 30);

/// Takes the finished part of a task, and its whole.
pub type Progress<'a> = &'a mut dyn FnMut(usize, usize);

/// Uploaded offsets that the store no longer has.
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
#[derive(Debug)]
pub struct RemoteHistory {
    /// The cluster that should have the segments, and then those that it takes them from.
    pub(super) clusters: Vec<Keys>,
    pub(super) topics: BTreeMap<Uuid, String>,
    pub(super) manifests: Manifests,
    pub(super) problems: Vec<String>,
    pub(super) has_pointers: bool,
}

impl RemoteHistory {
    /// Returns the copy of a restored cluster, if it is unfinished or has left gaps.
    pub fn resume(cluster_id: &str, perform: PerformAll<'_>) -> Result<Option<Self>, RecoverError> {
        match Self::from_pointers(
            cluster_id,
            &[RestorePointer::Source, RestorePointer::Gaps],
            perform,
        )? {
            // The pointer is corrupt, and the cluster's own backups have the manifests too.
            Some(Self {
                has_pointers: false,
                clusters,
                ..
            }) => {
                let history =
                    RemoteBackup::read(Some(cluster_id), Timestamp::NONE, perform)?.history;
                Ok(Some(Self {
                    clusters,
                    has_pointers: true,
                    ..history
                }))
            }
            history => Ok(history),
        }
    }

    /// Reads the first of these kinds of pointer that a cluster has. If they are corrupt, it has only the clusters.
    pub(super) fn from_pointers(
        cluster_id: &str,
        kinds: &[RestorePointer],
        perform: PerformAll<'_>,
    ) -> Result<Option<Self>, RecoverError> {
        let keys = Keys::new(cluster_id);
        let markers = list(perform, &keys.markers())?;
        let of_kind = |kind: &RestorePointer| -> (Vec<_>, Vec<_>) {
            markers
                .iter()
                .filter_map(|it| Some((it.clone(), keys.parse_pointer(*kind, it)?)))
                .collect()
        };
        let Some((pointers, sources)) = kinds.iter().map(of_kind).find(|it| !it.0.is_empty())
        else {
            return Ok(None);
        };
        let mut fields = read_all(perform, (&pointers, BACKUP_RANGE.end), |_, it| {
            decode_fields(it)
        })?
        .into_iter()
        .flatten()
        .next()
        .unwrap_or_default();
        let (problems, records) = (fields.pop(), records(&fields)?);
        let topics = records.iter().filter_map(|record| match record {
            Record::Topic(it) => Some((it.topic_id, it.name.clone())),
            _ => None,
        });
        Ok(Some(Self {
            clusters: [keys].into_iter().chain(sources).collect(),
            topics: topics.collect(),
            manifests: manifests_of(&records),
            has_pointers: problems.is_some(),
            problems: String::from_utf8_lossy(&problems.unwrap_or_default())
                .lines()
                .map(str::to_owned)
                .collect(),
        }))
    }

    /// Describes the backups and the topics that are missing.
    #[must_use]
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    #[must_use]
    pub fn has_source(&self, cluster_id: &str) -> bool {
        self.clusters[1..].iter().any(|it| it.is_named(cluster_id))
    }

    /// Returns why the old prefixes are still needed after a whole copy.
    pub fn reason_to_keep(&self, perform: PerformAll<'_>) -> Result<Option<String>, RecoverError> {
        for keys in &self.clusters[1..] {
            let is_other = |it: &String| {
                keys.parse_pointer(RestorePointer::Reader, it)
                    .is_some_and(|it| {
                        self.clusters
                            .iter()
                            .all(|known| known.markers() != it.markers())
                    })
            };
            if let Some(pointer) = list(perform, &keys.markers())?.into_iter().find(is_other) {
                return Ok(Some(format!(
                    "while another restore reads them, as {pointer} shows"
                )));
            }
        }
        let backups = self.clusters[0].backups();
        Ok(is_empty(backups.clone(), perform)?.then(|| format!("until the old cluster is gone, and the new one has run for a few minutes and written {backups}")))
    }

    /// Returns whether the new cluster may start before the copy has ended.
    #[must_use]
    pub const fn is_read_in_place(&self) -> bool {
        self.has_pointers
    }

    /// Lists the directories that the new cluster needs until the copy has ended.
    #[must_use]
    pub fn old_prefixes(&self) -> String {
        join(
            self.clusters[1..]
                .iter()
                .flat_map(|it| [it.segments(), it.backups(), it.markers()]),
        )
    }

    pub(super) fn write_pointers(&mut self, perform: PerformAll<'_>) -> Result<(), RecoverError> {
        self.set_pointers(RestorePointer::Reader, Some(encode_fields(&[])), perform)?;
        self.set_pointers(RestorePointer::Source, Some(self.encode()), perform)?;
        self.has_pointers = true;
        Ok(())
    }

    fn encode(&self) -> Bytes {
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
        fields.push(self.problems.join("\n").into());
        encode_fields(&fields)
    }

    /// Writes the pointers of a kind, or without a content deletes them.
    fn set_pointers(
        &self,
        kind: RestorePointer,
        content: Option<Bytes>,
        perform: PerformAll<'_>,
    ) -> Result<(), RecoverError> {
        let keys = self.clusters[1..].iter().map(|source| match kind {
            RestorePointer::Reader => source.pointer(kind, &self.clusters[0]),
            RestorePointer::Source | RestorePointer::Gaps => self.clusters[0].pointer(kind, source),
        });
        let ops = keys.map(|key| match &content {
            Some(content) => put(key, content.clone()),
            None => StoreOp::Delete { key },
        });
        perform_many(perform, ops.collect()).map(drop)
    }

    /// Copies the objects that are still to be copied, and returns what is missing.
    pub fn copy(
        &self,
        perform: PerformAll<'_>,
        progress: Progress<'_>,
    ) -> Result<Vec<Gap>, RecoverError> {
        let gaps = self.walk(true, perform, progress)?;
        self.set_pointers(
            RestorePointer::Gaps,
            (!gaps.is_empty()).then(|| self.encode()),
            perform,
        )?;
        if self.has_pointers {
            self.set_pointers(RestorePointer::Reader, None, perform)?;
            self.set_pointers(RestorePointer::Source, None, perform)?;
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
            let topic = TopicName::new(self.topics.get(&key.topic_id).map_or("", |it| it));
            let partition = TopicPartition {
                topic,
                partition: key.partition,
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
            // With a lost mount or a moved prefix, consumers would pass over everything.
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
        for keys in &self.clusters[1..] {
            // A source that was itself restored may have no segments of its own.
            let is_restored = list(perform, &keys.markers())?
                .iter()
                .any(|it| keys.parse_pointer(RestorePointer::Source, it).is_some());
            let prefix = if is_restored {
                keys.backups()
            } else {
                keys.segments()
            };
            if is_empty(prefix.clone(), perform)? {
                return Err(RecoverError(format!(
                    "objects are missing, and {prefix} is empty; bring the old cluster's objects back, or to give them up, put any object there"
                )));
            }
        }
        Ok(())
    }
}

fn is_empty(prefix: String, perform: PerformAll<'_>) -> Result<bool, RecoverError> {
    let page = perform_many(
        perform,
        vec![StoreOp::List {
            prefix,
            after: String::new(),
        }],
    )?;
    Ok(page.iter().flatten().all(Bytes::is_empty))
}
