//! Imports the log directory of a stopped Kafka node that is a whole cluster.
//!
//! [`Import::survey`] reads every record, and finds all that cannot be carried over. [`Import::write`] then builds a Seedlog log
//! directory inside Kafka's, under a temporary name. One rename, to [`DATA_DIR`], completes the import.
//!
//! Kafka's files are only read, so an import that is interrupted anywhere simply begins again. Kafka does not start beside a
//! directory that is not a partition's. The driver guarantees that neither Kafka nor another import runs meanwhile.

mod coordinators;
mod disk;
mod findings;
mod kafka_files;
mod metadata;
mod partition;
mod rewrites;
mod segments;
mod survey;
mod transactions;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use self::{
    disk::{Change, Disk},
    findings::ImportError,
    kafka_files::{KafkaFiles, is_kafka_directory},
};
use self::{
    disk::{Listing, Output, perform},
    findings::{Findings, Progress},
    metadata::Metadata,
    partition::Partition,
    survey::Volume,
};
pub use crate::size::size;
use crate::{
    config::{ConfigSource, OverrideMap, StaticConfig, parse_properties, topic_keys},
    controller::image::MetadataImage,
    ids::{NodeId, Offset, Uuid},
    log::checkpoint,
    logdir::{
        cluster_id,
        files::{self, MetaProperties},
        names::METADATA_LOG,
    },
    raft::{StoredLog, Voter},
    storage::{FilePath, LogDirId},
    time::Timestamp,
};
pub use metadata::format_step_settings;

/// The directory in Kafka's log directory that becomes Seedlog's.
pub const DATA_DIR: &str = "seedlog.imported";
const PARTIAL_DIR: &str = "seedlog.importing";

/// The node must still be able to write its metadata and its journal.
const SPARE_BYTES: u64 = 16 << 20;
/// Records that expired this long before Kafka stopped show that Kafka had a longer retention.
const RETENTION_DELAY_MS: i64 = 3_600_000;
/// Twice the default interval of Kafka's retention check.
const RETENTION_CHECK_MS: u64 = 600_000;

/// The Seedlog node that takes Kafka's place.
#[derive(Clone, Debug)]
pub struct Target {
    /// Its `node.id`.
    pub node_id: NodeId,
    /// Its static settings.
    pub settings: StaticConfig,
    /// Random bytes for its directory id and for the hidden part of its cluster id.
    pub random: [[u8; 16]; 2],
    /// The time of the import.
    pub now: Timestamp,
}

/// A surveyed directory that can be imported.
#[derive(Debug)]
pub struct Import {
    meta: MetaProperties,
    image: MetadataImage,
    partitions: Vec<Partition>,
    kafka_files: KafkaFiles,
    notes: Vec<String>,
    now: Timestamp,
}

impl Import {
    /// Reads Kafka's directory, and changes nothing.
    ///
    /// # Errors
    /// Lists what cannot be carried over.
    pub fn survey(disk: &mut dyn Disk, target: &Target) -> Result<Self, ImportError> {
        let root = Listing::read(disk, "")?;
        let meta = identity(&root.content(disk, files::META_PROPERTIES)?, target)?;
        let kafka_files = KafkaFiles::read(disk)?;
        let metadata = Metadata::read(disk, root.has(files::CLEAN_SHUTDOWN))?;
        metadata.state.check_features()?;
        metadata.check_is_alone(meta.node_id)?;

        // The metadata alone is quick to read, and the segments are not.
        let mut findings = Findings::new(&target.settings);
        let image = (metadata.state).image(&meta, &target.settings, &|_, _| None, &mut findings);
        findings.finish()?;

        let mut findings = Findings::new(&target.settings);
        let mut progress = Progress::new("checked", kafka_files.bytes());
        let volume = Volume::read(disk, &root, &metadata)?;
        let partitions = volume.survey(disk, (&image, target), &mut progress, &mut findings)?;
        volume.report_strays(&kafka_files, &mut findings);
        let mut epochs = BTreeMap::new();
        for partition in &partitions {
            let known = partition.known();
            epochs.insert(
                (known.topic_id, known.name.partition),
                partition.leader_epoch(),
            );
        }
        let epoch_of = |topic_id, index| epochs.get(&(topic_id, index)).copied();
        let image = (metadata.state).image(&meta, &target.settings, &epoch_of, &mut findings);
        for partition in &partitions {
            check_retention(
                partition,
                &image,
                target,
                metadata.last_write_ms,
                &mut findings,
            );
        }

        Ok(Self {
            meta,
            image,
            partitions,
            kafka_files,
            notes: findings.finish()?,
            now: target.now,
        })
    }

    /// Returns the space that [`Self::write`] takes, roughly.
    #[must_use]
    pub fn needed_bytes(&self) -> u64 {
        SPARE_BYTES
            + self
                .partitions
                .iter()
                .map(Partition::needed_bytes)
                .sum::<u64>()
    }

    /// Returns what is imported, and what will differ. The lines may quote names that clients have chosen.
    #[must_use]
    pub fn report(&self) -> Vec<String> {
        let total = |of: fn(&Partition) -> u64| size(self.partitions.iter().map(of).sum());
        let cluster = cluster_id::reported(self.meta.cluster_id.as_deref().unwrap_or_default());
        let mut lines = vec![
            format!("Kafka cluster {cluster}, node {}", self.meta.node_id),
            format!(
                "Topics: {}; partitions: {}; ACLs: {}; SCRAM users: {}; quotas: {}",
                self.image.topics().count(),
                self.partitions.len(),
                self.image.acls().all().len(),
                self.image.credentials.users().len(),
                self.image.quotas().len()
            ),
            format!(
                "Records: {}, of which {} are shared with Kafka's files; space needed: {}",
                total(Partition::bytes),
                total(Partition::shared_bytes),
                size(self.needed_bytes())
            ),
        ];
        lines.extend(self.notes.iter().map(|note| format!("Note: {note}")));
        lines
    }

    /// Removes what an interrupted import has left.
    pub fn clear(disk: &mut dyn Disk) -> Result<(), ImportError> {
        perform(disk, Change::Remove(PARTIAL_DIR))?;
        perform(disk, Change::SyncDir(""))
    }

    /// Writes [`DATA_DIR`], which must not exist.
    ///
    /// # Errors
    /// If the disk fails, or Kafka's files have changed. Kafka can then start as before.
    pub fn write(&self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        Self::clear(disk)?;
        let built = self.build(disk);
        if built.is_err() {
            // The first error is the one to report, and the next import clears again.
            let _ = Self::clear(disk);
        }
        built?;
        perform(disk, Change::Rename(PARTIAL_DIR, DATA_DIR))?;
        perform(disk, Change::SyncDir(""))
    }

    fn build(&self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        let mut output = Output::create(disk, PARTIAL_DIR)?;
        let mut progress = Progress::new(
            "imported",
            self.partitions.iter().map(Partition::bytes).sum(),
        );
        for partition in &self.partitions {
            partition.write(disk, &mut output, self.now.as_millis(), &mut progress)?;
        }

        output.create_dir(disk, METADATA_LOG)?;
        for (path, content) in self.metadata_log()? {
            output.write(disk, path.relative(), 0, &content)?;
        }
        let (starts, ends) = (
            self.checkpoint(|it| it.known().log_start),
            self.checkpoint(Partition::end),
        );
        let (marker, checksums) = (self.kafka_files.marker(), self.kafka_files.checksums());
        for (name, content) in [
            (files::LOG_START, starts.as_bytes()),
            (files::RECOVERY_POINT, ends.as_bytes()),
            (files::HIGH_WATERMARK, ends.as_bytes()),
            (files::META_PROPERTIES, &self.meta.encode()),
            (&marker, checksums.as_bytes()),
        ] {
            output.write(disk, name, 0, content)?;
        }
        output.sync(disk)?;

        // No lock excludes a Kafka that began to start just before the import.
        if KafkaFiles::read(disk)?.marker() != marker {
            return Err(ImportError::changed("a partition"));
        }
        Ok(())
    }

    fn checkpoint(&self, offset: fn(&Partition) -> Offset) -> String {
        let mut offsets = BTreeMap::new();
        offsets.extend((self.partitions.iter()).map(|it| (it.known().name.clone(), offset(it))));
        checkpoint::with_checksum(&checkpoint::encode_offsets(&offsets))
    }

    /// Returns the files of a metadata log that consists of one snapshot.
    fn metadata_log(&self) -> Result<[(FilePath, Bytes); 2], ImportError> {
        let records = self.image.to_snapshot_records();
        let records = records.iter().map(|it| it.encode().map(Bytes::from));
        let records: Result<Vec<Bytes>, _> = records.collect();
        let records = records.map_err(|error| ImportError::new(error.to_string()))?;
        let voter = Voter {
            id: self.meta.node_id,
            directory: Some(self.meta.directory_id),
            endpoints: Vec::new(),
        };

        let log = StoredLog::empty(&FilePath::root(LogDirId(0)).join(METADATA_LOG));
        let snapshot = log.forced_snapshot(voter, records, self.now);
        Ok([
            log.state_without_vote(),
            snapshot.map_err(ImportError::new)?,
        ])
    }
}

/// Returns the new directory's identity, from Kafka's `meta.properties`.
fn identity(file: &[u8], target: &Target) -> Result<MetaProperties, ImportError> {
    let mut kafka = OverrideMap::new();
    let properties = parse_properties(&String::from_utf8_lossy(file));
    kafka.extend(properties.into_iter().map(|it| (it.name, it.value)));
    let value = |name: &str| kafka.get(name).map_or("", |it| it.trim());
    let (cluster, node) = (value("cluster.id"), value("node.id"));

    let problem = if value("version") == "0" || !value("broker.id").is_empty() {
        "Kafka keeps its metadata in ZooKeeper; migrate it to KRaft, or move with a cluster link"
            .to_owned()
    } else if value("version") != "1" || cluster.is_empty() {
        "meta.properties is missing or corrupt, or has an unknown version; restore it".to_owned()
    } else if !cluster_id::is_valid(cluster) {
        format!(
            "{}, but Kafka's is {cluster}; move with a cluster link",
            cluster_id::FORM
        )
    } else if node != target.node_id.to_string() {
        format!(
            "Kafka's node has the id {node}, and this one {}; set node.id={node}",
            target.node_id
        )
    } else {
        let [directory_id, hidden] = target.random.map(Uuid::from_random);
        let chosen = [(cluster_id::CHOSEN.to_owned(), cluster.to_owned())].into();
        return Ok(MetaProperties {
            cluster_id: Some(cluster_id::generate(&chosen, hidden)),
            node_id: target.node_id,
            directory_id,
        });
    };
    Err(ImportError::new(problem))
}

/// Kafka's directory does not say what its static retention was, but records that it has kept do.
fn check_retention(
    partition: &Partition,
    image: &MetadataImage,
    target: &Target,
    stopped_ms: i64,
    findings: &mut Findings,
) {
    const RETENTION: &str = topic_keys::RETENTION_MS.name();
    let topic = partition.known().name.topic.as_str();
    let (layers, overrides) = (
        image.layers(&target.settings, target.node_id),
        image.topic_configs(topic),
    );
    let Some(config) = (layers.log_config(overrides).ok()).filter(|it| it.cleanup_policy.delete)
    else {
        return;
    };
    if let Some(bytes) = config
        .retention_bytes
        .filter(|it| it.unsigned_abs() < partition.bytes())
    {
        findings.note(format!(
            "topic {topic} exceeds its retention of {bytes} bytes, so Seedlog may delete records soon after its start"
        ));
    }
    let Some((oldest_ms, retention_ms)) = partition.oldest_ms().zip(config.retention_ms) else {
        return;
    };

    let expires_ms = oldest_ms.saturating_add(retention_ms);
    let is_chosen = overrides.contains_key(RETENTION)
        || layers.topic_default(RETENTION).source != ConfigSource::Default;
    // Such records look decades old. If Kafka has had no time to check them, that it has kept them shows nothing.
    let is_recent_in_seconds =
        |stamp: i64| stamp.saturating_mul(1000).abs_diff(stopped_ms) < RETENTION_CHECK_MS;
    if partition.first_ms().is_some_and(is_recent_in_seconds) && expires_ms < stopped_ms {
        findings.note(format!(
            "topic {topic} has timestamps in seconds, not milliseconds, so retention deletes its records soon, as it would in Kafka"
        ));
    } else if !is_chosen && expires_ms.saturating_add(RETENTION_DELAY_MS) < stopped_ms {
        findings.reject(format!(
            "the default retention of 7 days would at once delete records of topic {topic}, from timestamp {oldest_ms} ms; set \
             log.retention.ms and log.cleanup.policy as in Kafka, or log.retention.ms=604800000 if Kafka had the default and had \
             not yet deleted them"
        ));
    } else if expires_ms < target.now.as_millis() {
        findings.note(format!(
            "topic {topic} has records older than its retention of {retention_ms} ms, which Seedlog deletes soon after its start"
        ));
    }
}
