//! Restores a cluster from its object store alone.
//!
//! The new cluster has a new id, and gets its own copy of every object. The old one may therefore go on.

mod backups;
mod bootstrap;
mod history;
mod salvage;
mod segments;
mod store;
#[cfg(test)]
mod tests;
mod topics;

pub use self::history::{Gap, Progress, RemoteHistory};
use std::collections::BTreeSet;

use self::{
    backups::{Backup, Catalogue, records},
    segments::{Manifests, manifests_of},
};
use super::{RecoverError, join, replay};
use crate::{
    config::tiering::is_set,
    controller::{
        Capability,
        decide::{OFFSETS_TOPIC, is_internal_topic},
        image::{MetadataImage, TopicImage},
        records::{Record, RemoteLogV1},
    },
    coordinator::RestoredOffset,
    ids::TopicIdPartition,
    registry,
    remote::{
        StoreOp, StoreResult,
        keys::{Keys, RestorePointer},
    },
    time::Timestamp,
};

/// Performs operations in any order, with retries, and returns their results in the order given.
pub type PerformAll<'a> = &'a mut dyn FnMut(Vec<StoreOp>) -> Vec<StoreResult>;

/// How often to read again what a running cluster keeps replacing.
const TRIES_MAX: usize = 10;
const PARTITIONS_PER_STEP: usize = 32;

/// Everything that a cluster has uploaded.
#[derive(Debug)]
pub struct RemoteBackup {
    /// Without remote segments.
    image: MetadataImage,
    uploaded_ms: Option<i64>,
    history: RemoteHistory,
    groups: Vec<Backup>,
    schemas: Option<Backup>,
}

impl RemoteBackup {
    /// Reads the backups and the latest indexes, and changes nothing. A store with several clusters needs a `cluster_id`.
    ///
    /// # Errors
    /// If the store fails, the cluster is not unique, or no backup of its topics is intact.
    pub fn read(
        cluster_id: Option<&str>,
        now: Timestamp,
        perform: PerformAll<'_>,
    ) -> Result<Self, RecoverError> {
        Self::read_with_progress(cluster_id, now, perform, &mut |_, _| {})
    }

    /// As [`Self::read`], with its progress in partitions.
    pub fn read_with_progress(
        cluster_id: Option<&str>,
        now: Timestamp,
        perform: PerformAll<'_>,
        progress: Progress<'_>,
    ) -> Result<Self, RecoverError> {
        let (catalogue, mut problems) = (Catalogue::list(perform)?, Vec::new());
        let cluster = catalogue.choose_cluster(cluster_id, now, perform)?;
        // Offsets first: while the cluster runs, later reads see more, so fewer offsets are clamped.
        let groups = catalogue.read(&format!("{cluster}/groups-"), &mut problems, perform)?;
        let metadata = catalogue
            .read(&format!("{cluster}/metadata"), &mut problems, perform)?
            .pop();
        // The listing makes up for a corrupt manifest.
        let manifests =
            catalogue.read(&format!("{cluster}/manifest-"), &mut Vec::new(), perform)?;
        let (image, lasts, mut stored) = load(metadata.as_ref(), manifests, &mut problems)?;
        let id = image.cluster_id().ok_or_else(|| {
            RecoverError(format!(
                "no backup of the metadata or of a manifest of cluster {cluster} is intact"
            ))
        })?;
        let mut clusters = vec![Keys::new(id)];
        // The cluster may itself have been restored, and lost before its copy ended.
        if let Some(earlier) = RemoteHistory::from_pointers(id, &[RestorePointer::Source], perform)?
        {
            (clusters, stored) = (
                earlier.clusters,
                earlier.manifests.into_iter().chain(stored).collect(),
            );
        }
        let tiered = || {
            image
                .topics()
                .filter(|it| is_set(image.topic_configs(it.name().as_str()), topics::ENABLE))
        };
        let keys = tiered().flat_map(|topic| {
            (0..topic.partition_count()).map(|index| TopicIdPartition::new(topic.id(), index))
        });
        let mut manifests =
            Manifests::from_iter(keys.map(|key| (key, stored.remove(&key).unwrap_or_default())));
        let (mut done, total) = (0, manifests.len());
        for step in Vec::from_iter(&mut manifests).chunks_mut(PARTITIONS_PER_STEP) {
            segments::complete(&clusters[0], step, &lasts, perform)?;
            done += step.len();
            progress(done, total);
        }
        note_absences(&clusters[0], (&image, &groups), &mut problems, perform)?;
        // Schemas last, so that they cover as many of the records as possible.
        let schemas = Catalogue::list(perform)?
            .read(&format!("{cluster}/schemas"), &mut problems, perform)?
            .pop();
        let topics = tiered()
            .map(|it| (it.id(), it.name().to_string()))
            .collect();
        let history = RemoteHistory {
            clusters,
            topics,
            manifests,
            problems,
            has_pointers: false,
        };
        Ok(Self {
            image,
            uploaded_ms: metadata.map(|it| it.uploaded_ms),
            history,
            groups,
            schemas,
        })
    }

    /// Returns whether the [`Self::report`] names a backup or a topic that is missing.
    #[must_use]
    pub const fn has_problems(&self) -> bool {
        !self.history.problems.is_empty()
    }

    /// Lists every object, and returns what is missing. Its progress is in segments.
    pub fn check(
        &self,
        perform: PerformAll<'_>,
        progress: Progress<'_>,
    ) -> Result<Vec<Gap>, RecoverError> {
        self.history.walk(false, perform, progress)
    }

    /// Describes what a restore would bring back, and how old that is.
    #[must_use]
    pub fn report(&self, now: Timestamp) -> Vec<String> {
        let cluster = self.image.cluster_id().unwrap_or_default().escape_debug();
        let mut lines = vec![self.uploaded_ms.map_or_else(
            || format!("Cluster {cluster}:"),
            |at| {
                format!(
                    "Cluster {cluster}: topics and configs were uploaded {}.",
                    age(now, at)
                )
            },
        )];
        for topic in self
            .image
            .topics()
            .filter(|it| !is_internal_topic(it.name().as_str()))
        {
            self.report_topic(topic, now, &mut lines);
        }
        let offsets = self.offsets(&self.with_segments(), now);
        lines.push(match self.groups.iter().map(|it| it.uploaded_ms).max() {
            None => "Groups: none.".to_owned(),
            Some(at) => format!(
                "Groups: {}, last uploaded {}. Offsets: {}, of which {} are clamped to the restored records.",
                offsets.iter().map(|it| &it.group).collect::<BTreeSet<_>>().len(), age(now, at), offsets.len(), offsets.iter().filter(|it| it.is_clamped).count()
            ),
        });
        lines.push("Not restored: later records and changes, SCRAM users, the configs of single brokers, transactional ids and share groups.".to_owned());
        lines.extend(
            self.history
                .problems
                .iter()
                .map(|it| format!("Incomplete: {it}.")),
        );
        lines
    }

    fn report_topic(&self, topic: &TopicImage, now: Timestamp, lines: &mut Vec<String>) {
        let name = topic.name().as_str().escape_debug();
        if let Some(schemas) = self
            .schemas
            .as_ref()
            .filter(|_| topic.name().as_str() == registry::TOPIC)
        {
            lines.push(format!(
                "  {name}: the schema registry, last uploaded {}",
                age(now, schemas.uploaded_ms)
            ));
        } else if !self
            .history
            .manifests
            .contains_key(&TopicIdPartition::new(topic.id(), 0))
        {
            lines.push(format!(
                "  {name}: not tiered, so it is restored without records"
            ));
        }
        for (
            TopicIdPartition {
                partition: index, ..
            },
            partition,
        ) in self
            .history
            .manifests
            .range(TopicIdPartition::all_of(topic.id()))
        {
            lines.push(format!(
                "  {name}-{index}: {}",
                segments::describe(partition, now)
            ));
        }
    }

    fn with_segments(&self) -> MetadataImage {
        let mut image = self.image.clone();
        let is_packed = image.supports(Capability::ManifestBackups);
        for (key, manifest) in &self.history.manifests {
            let start = manifest
                .segments()
                .next()
                .map_or(0, |it| it.base)
                .max(manifest.start());
            // This fails only below the feature level that a tiered topic needs.
            let emit = &mut |record| drop(image.replay(&record));
            emit(
                RemoteLogV1 {
                    start,
                    ..manifest.header(*key)
                }
                .into(),
            );
            manifest.for_each_record(*key, is_packed, emit);
        }
        image
    }

    fn offsets(&self, image: &MetadataImage, now: Timestamp) -> Vec<RestoredOffset> {
        let records = self.groups.iter().flat_map(|it| it.fields.as_chunks().0);
        records
            .filter_map(|record| RestoredOffset::new(record, image, now.as_millis()))
            .collect()
    }
}

/// Returns the image, the last segments that the metadata's backup names, and the manifests.
fn load(
    metadata: Option<&Backup>,
    mut backups: Vec<Backup>,
    problems: &mut Vec<String>,
) -> Result<(MetadataImage, Manifests, Manifests), RecoverError> {
    let (mut image, mut manifests) = (MetadataImage::new(), Manifests::new());
    let all = records(metadata.map_or(&[], |it| &it.fields))?;
    let lasts = manifests_of(&all);
    for mut record in all {
        if let Record::RemoteLog(log) = &mut record {
            log.segment = None;
        }
        replay(&mut image, &record)?;
    }
    if metadata.is_none() {
        problems.clear();
        problems.push("no backup of the metadata is intact, so only tiered topics are restored, without ACLs, group offsets or schemas".to_owned());
    }
    backups.sort_by(|a, b| a.version.cmp(&b.version));
    for backup in backups {
        let records = records(&backup.fields)?;
        let own = manifests_of(&records);
        // An older one may be that of a deleted topic.
        if metadata.is_none_or(|it| it.version < backup.version)
            && own.values().any(|it| it.len() > 0)
        {
            let added = topics::add(&mut image, &records)?;
            problems.extend(added.map(|it| {
                format!(
                    "the configs of topic {it} are in no backup, so it gets unlimited retention"
                )
            }));
        }
        manifests.extend(own);
    }
    Ok((image, lasts, manifests))
}

/// Describes what should have a backup, and has none.
fn note_absences(
    keys: &Keys,
    (image, groups): (&MetadataImage, &[Backup]),
    problems: &mut Vec<String>,
    perform: PerformAll<'_>,
) -> Result<(), RecoverError> {
    // Otherwise a topic is in a backup before its first upload.
    if !image.supports(Capability::ManifestBackups) || !problems.is_empty() {
        for id in topics::unknown(keys, image, perform)? {
            problems.push(format!(
                "{} has the records of a topic that is in no backup: it is newer, or was deleted",
                keys.topic(id)
            ));
        }
    }
    if groups.is_empty() && image.topic(OFFSETS_TOPIC).is_some() {
        problems.push(
            "the cluster had groups, and no backup has their offsets, if they committed any"
                .to_owned(),
        );
    }
    Ok(())
}

fn age(now: Timestamp, then_ms: i64) -> String {
    match now.as_millis().saturating_sub(then_ms).max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}
