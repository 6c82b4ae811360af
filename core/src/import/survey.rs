//! Surveys all partitions, and finds those that the volume lacks.
//!
//! Kafka starts on a part of a volume without a word. Its metadata and its checkpoints say what the whole had.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings, ImportError, KafkaFiles, Progress, Target,
    coordinators::Coordinators,
    disk::{Disk, Listing},
    findings::Difference::MissingRecords,
    kafka_files::CLEANER_CHECKPOINT,
    metadata::Metadata,
    partition::{Known, Partition},
    segments, transactions,
};
use crate::{
    controller::{decide::SHARE_STATE_TOPIC, image::MetadataImage},
    ids::{Offset, TopicPartition},
    log::{checkpoint, partition_metadata},
    logdir::{
        files,
        names::{self, METADATA_LOG},
    },
};

/// A killed Kafka may not have acted on metadata of this age. It is twice the interval of the checkpoint of high watermarks.
const RECENT_MS: i64 = 10_000;

type Offsets = BTreeMap<TopicPartition, Offset>;

/// Kafka's log directory, with what it says about the partitions.
#[derive(Debug)]
pub(super) struct Volume<'a> {
    root: &'a Listing,
    metadata: &'a Metadata,
    starts: Offsets,
    /// The higher of each partition's recovery point and high watermark.
    reached: Offsets,
    cleaned: Offsets,
    has_recovery_points: bool,
}

impl<'a> Volume<'a> {
    pub(super) fn read(
        disk: &mut dyn Disk,
        root: &'a Listing,
        metadata: &'a Metadata,
    ) -> Result<Self, ImportError> {
        // Kafka creates the file empty when it starts, and replaces it whole.
        let mut has_recovery_points = root.has(files::RECOVERY_POINT);
        let mut offsets = |name| {
            let content = root.content(disk, name)?;
            let offsets = checkpoint::parse_offsets(&content);
            has_recovery_points &=
                name != files::RECOVERY_POINT || content.is_empty() || offsets.is_ok();
            Ok::<_, ImportError>(offsets.unwrap_or_default())
        };
        let mut reached = offsets(files::RECOVERY_POINT)?;
        for (name, high_watermark) in offsets(files::HIGH_WATERMARK)? {
            let offset = reached.entry(name).or_default();
            *offset = high_watermark.max(*offset);
        }
        Ok(Self {
            root,
            metadata,
            starts: offsets(files::LOG_START)?,
            reached,
            cleaned: offsets(CLEANER_CHECKPOINT)?,
            has_recovery_points,
        })
    }

    /// Reads every record. `image` has the topics' configs.
    pub(super) fn survey(
        &self,
        disk: &mut dyn Disk,
        (image, target): (&MetadataImage, &Target),
        progress: &mut Progress,
        findings: &mut Findings,
    ) -> Result<Vec<Partition>, ImportError> {
        if self.metadata.has_other_directories() {
            findings.note(
                "Kafka had several log directories, and only this one's checkpoints are read; in a partition from another, records that \
                 kafka-delete-records has deleted may come back"
                    .to_owned(),
            );
        }

        let (mut partitions, mut uncreated) = (Vec::new(), Vec::new());
        let mut coordinators = Coordinators::default();
        for known in self.partitions(image, target) {
            let Some(absence) = self.absence(disk, &known)? else {
                match Partition::survey(disk, known, &mut coordinators, progress, findings) {
                    Ok(partition) => partitions.push(partition),
                    Err(error) if error.storage_fault().is_some() => return Err(error),
                    Err(error) => findings.reject(error.to_string()),
                }
                continue;
            };

            // Offsets that clients have seen are not used again.
            let (name, log_start) = (&known.name, known.reached);
            let what = match log_start {
                0 => format!("the directory {name} {absence}"),
                _ => format!(
                    "the directory {name} {absence}, and its log had reached offset {log_start}"
                ),
            };
            uncreated.push((
                what,
                self.may_be_uncreated(&known).then_some(known.created_ms),
            ));
            partitions.push(Partition::empty(Known { log_start, ..known }, log_start));
        }

        // Kafka creates directories in the order of the metadata, so records in one show that it had created all up to that one.
        let used = partitions.iter().filter(|it| it.bytes() > 0);
        let created_until_ms = used.map(|it| it.known().created_ms).max();
        if created_until_ms.is_some() && !self.has_recovery_points {
            let what = format!(
                "{} is missing or corrupt, so nothing shows that the logs are whole",
                files::RECOVERY_POINT
            );
            findings.differ(MissingRecords, &what);
        }
        for (what, created_ms) in uncreated {
            if created_ms > created_until_ms {
                findings.note(format!(
                    "{what}, since Kafka was killed as it created the partition; it starts empty, as in Kafka"
                ));
            } else {
                findings.differ(MissingRecords, &what);
            }
        }

        for partition in partitions.iter().filter(|it| it.changes_epochs()) {
            findings.note(format!(
                "the leader epoch falls within {}, so its earlier batches get the lower one",
                partition.known().name
            ));
        }
        transactions::resolve(disk, &mut partitions, target, findings)?;
        let is_share_state =
            |it: &&mut Partition| it.known().name.topic.as_str() == SHARE_STATE_TOPIC;
        for partition in partitions.iter_mut().filter(is_share_state) {
            coordinators.convert_share_state(partition, target.now.as_millis());
        }
        coordinators.report(findings);
        Ok(partitions)
    }

    fn partitions(&self, image: &MetadataImage, target: &Target) -> Vec<Known> {
        let layers = image.layers(&target.settings, target.node_id);
        let mut partitions = Vec::new();
        for (topic_id, topic) in &self.metadata.state.topics {
            let config = layers.log_config(image.topic_configs(&topic.name));
            let is_compacted = config.is_ok_and(|it| it.cleanup_policy.compact);
            let had_namesake = self.metadata.state.removed_topics.contains(&topic.name);

            for (index, kafka) in &topic.partitions {
                // The checkpoints have only names, and may still describe the deleted topic.
                let name = TopicPartition::new(&topic.name, *index);
                let is_stale = had_namesake && self.is_recent(kafka.created_ms);
                let offset = |offsets: &Offsets| offsets.get(&name).map_or(0, |it| 0.max(*it));
                let (log_start, cleaned) = (offset(&self.starts), offset(&self.cleaned));
                let reached = offset(&self.reached).max(log_start);
                partitions.push(Known {
                    topic_id: *topic_id,
                    leader_epoch: kafka.leader_epoch,
                    created_ms: kafka.created_ms,
                    leaderless_ms: kafka.leaderless_ms,
                    log_start,
                    reached: if is_stale { 0 } else { reached },
                    is_checkpointed: !is_stale && self.reached.contains_key(&name),
                    is_clean: self.root.has(files::CLEAN_SHUTDOWN),
                    compacted_until: if is_compacted { Offset::MAX } else { cleaned },
                    name,
                });
            }
        }
        partitions
    }

    fn is_recent(&self, ms: i64) -> bool {
        let age_ms = self.metadata.last_write_ms.saturating_sub(ms);
        !self.root.has(files::CLEAN_SHUTDOWN) && age_ms <= RECENT_MS
    }

    /// Returns why a partition has no log, if it has none.
    fn absence(
        &self,
        disk: &mut dyn Disk,
        known: &Known,
    ) -> Result<Option<&'static str>, ImportError> {
        let name = known.name.to_string();
        if !self.root.has(&name) {
            return Ok(Some("is missing"));
        } else if !self.root.has_directory(&name) {
            return Ok(Some("is a link whose target cannot be reached, or a file"));
        }

        let listing = Listing::read(disk, &name)?;
        let topic_id = listing.content(disk, partition_metadata::FILE_NAME)?;
        if partition_metadata::parse(&topic_id).is_some_and(|id| id != known.topic_id) {
            return Ok(Some("belongs to another topic of the same name"));
        }
        Ok((!segments::has_any(&listing)).then_some("has no segments"))
    }

    /// Returns whether Kafka may have been killed before it created a partition's log.
    fn may_be_uncreated(&self, known: &Known) -> bool {
        // A directory without checkpoints has only held the metadata.
        let name = known.name.to_string();
        self.root.has(files::RECOVERY_POINT)
            && !self.metadata.has_other_directories()
            && self.is_recent(known.created_ms)
            && !known.is_checkpointed
            && self.root.has(&name) == self.root.has_directory(&name)
    }

    /// Names the directories that belong to none of Kafka's topics.
    pub(super) fn report_strays(&self, files: &KafkaFiles, findings: &mut Findings) {
        let state = &self.metadata.state;
        let mut known = BTreeSet::from([METADATA_LOG.to_owned()]);
        for topic in state.topics.values() {
            let indexes = topic.partitions.keys();
            known.extend(indexes.map(|index| format!("{}-{index}", topic.name)));
        }

        for name in files.names().iter().filter(|it| !known.contains(*it)) {
            let Some(partition) = names::partition(name) else {
                continue;
            };
            let was_used = self.reached.get(&partition).is_some_and(|it| *it > 0);
            if was_used && !state.removed_topics.contains(partition.topic.as_str()) {
                findings.differ(MissingRecords, &format!(
                    "Kafka has served {name}, but {METADATA_LOG} does not have that partition, so the end of the metadata is missing"
                ));
            } else {
                findings.note(format!(
                    "{name} belongs to none of Kafka's topics, so it is not imported; --remove-kafka deletes it with Kafka's files"
                ));
            }
        }
    }
}
