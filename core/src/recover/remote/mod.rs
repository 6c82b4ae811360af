//! Restores a cluster from its object store alone.
//!
//! The new cluster has a new id and its own copy of every object. The old one may therefore go on writing and deleting.

mod bootstrap;
mod segments;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{RecoverError, join, replay};
use crate::{
    config::tiering::is_set,
    controller::{
        decide::is_internal_topic,
        image::{MetadataImage, TopicImage},
        records::Record,
    },
    coordinator::RestoredOffset,
    ids::Uuid,
    registry,
    remote::{
        StoreError, StoreOp, StoreResult,
        chain::Chain,
        format::{BACKUP_RANGE, decode_fields},
        keys::{BACKUPS, Keys, backup_series},
    },
    time::Timestamp,
};

/// Performs operations in any order, with retries, and returns their results in the order given.
pub type PerformAll<'a> = &'a mut dyn FnMut(Vec<StoreOp>) -> Vec<StoreResult>;

/// How often to read again what a running cluster keeps replacing.
const TRIES_MAX: usize = 10;

#[derive(Debug)]
struct Backup {
    fields: Vec<Bytes>,
    uploaded_ms: i64,
}

/// Everything that a cluster has uploaded.
#[derive(Debug)]
pub struct RemoteBackup {
    keys: Keys,
    /// Without remote segments.
    image: MetadataImage,
    uploaded_ms: i64,
    partitions: BTreeMap<(Uuid, i32), Chain>,
    groups: Vec<Backup>,
    schemas: Option<Backup>,
}

impl RemoteBackup {
    /// Reads the backups and the indexes, and changes nothing. A store with several clusters needs a `cluster_id`.
    ///
    /// # Errors
    /// If the store fails, the cluster is not unique, or a backup is corrupt.
    pub fn read(
        cluster_id: Option<&str>,
        now: Timestamp,
        perform: PerformAll<'_>,
    ) -> Result<Self, RecoverError> {
        let listing = list(perform, BACKUPS)?;
        let series: BTreeSet<&str> = listing
            .iter()
            .filter_map(|key| backup_series(key))
            .collect();
        let cluster = choose_cluster(&series, cluster_id, now, perform)?;
        // Offsets first: while the cluster runs, later reads see more, so fewer offsets are clamped.
        let groups = series
            .iter()
            .filter(|it| it.starts_with(&format!("{cluster}/groups-")));
        let groups = groups
            .map(|it| latest(perform, it))
            .collect::<Result<_, _>>()?;
        let metadata = latest(perform, &format!("{cluster}/metadata"))?;
        let mut image = MetadataImage::new();
        for field in &metadata.fields {
            replay(
                &mut image,
                &Record::decode(field).map_err(|error| RecoverError(error.to_string()))?,
            )?;
        }
        let (keys, mut partitions) = (
            Keys::new(image.cluster_id().unwrap_or_default()),
            BTreeMap::new(),
        );
        for topic in image.topics().filter(|it| {
            is_set(
                image.topic_configs(it.name().as_str()),
                "remote.storage.enable",
            )
        }) {
            for key in (0..topic.partition_count()).map(|index| (topic.id(), index)) {
                partitions.insert(key, segments::read(&keys, &image, key, perform)?);
            }
        }
        // Schemas last, so that they cover as many of the records as possible.
        let schemas = series
            .get(format!("{cluster}/schemas").as_str())
            .map(|it| latest(perform, it))
            .transpose()?;
        Ok(Self {
            keys,
            image,
            uploaded_ms: metadata.uploaded_ms,
            partitions,
            groups,
            schemas,
        })
    }

    /// Describes what a restore would bring back, and how old that is.
    #[must_use]
    pub fn report(&self, now: Timestamp) -> Vec<String> {
        let cluster = self.image.cluster_id().unwrap_or_default().escape_debug();
        let mut lines = vec![format!(
            "Cluster {cluster}: topics and configs were uploaded {}.",
            age(now, self.uploaded_ms)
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
        } else if !self.partitions.contains_key(&(topic.id(), 0)) {
            lines.push(format!(
                "  {name}: not tiered, so it is restored without records"
            ));
        }
        for ((_, index), partition) in self
            .partitions
            .range((topic.id(), 0)..=(topic.id(), i32::MAX))
        {
            lines.push(format!(
                "  {name}-{index}: {}",
                segments::describe(partition, now)
            ));
        }
    }

    fn with_segments(&self) -> MetadataImage {
        let mut image = self.image.clone();
        for record in self.partitions.values().flat_map(Chain::records) {
            // This fails only below the feature level that a tiered topic needs.
            let _ = image.replay(&record.into());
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

fn choose_cluster<'a>(
    series: &BTreeSet<&'a str>,
    wanted: Option<&str>,
    now: Timestamp,
    perform: PerformAll<'_>,
) -> Result<&'a str, RecoverError> {
    let clusters: Vec<&str> = series
        .iter()
        .filter_map(|it| it.strip_suffix("/metadata"))
        .collect();
    match (
        &clusters[..],
        clusters.iter().find(|it| Some(**it) == wanted),
    ) {
        (_, Some(cluster)) => return Ok(cluster),
        ([only], _) if wanted.is_none() => return Ok(only),
        ([], _) => {
            return Err(RecoverError(
                "the store has no backup; check seedlog.remote.storage.url".to_owned(),
            ));
        }
        _ => {}
    }
    let describe = |cluster: &&str| {
        let backup = latest(perform, &format!("{cluster}/metadata"));
        format!(
            "{} ({})",
            cluster.escape_debug(),
            backup.map_or_else(
                |error| error.0,
                |it| format!("uploaded {}", age(now, it.uploaded_ms))
            )
        )
    };
    Err(RecoverError(format!(
        "choose one of the store's clusters with --cluster-id: {}",
        join(clusters.iter().map(describe))
    )))
}

fn latest(perform: PerformAll<'_>, series: &str) -> Result<Backup, RecoverError> {
    let prefix = format!("{BACKUPS}{series}/");
    for _ in 0..TRIES_MAX {
        let Some(key) = list(perform, &prefix)?
            .into_iter()
            .rfind(|it| backup_series(it) == Some(series))
        else {
            continue;
        };
        let Some(object) = perform_one(
            perform,
            StoreOp::Get {
                key: key.clone(),
                range: BACKUP_RANGE,
            },
        )?
        else {
            continue;
        };
        let backup = decode_fields(&object).and_then(|mut fields| {
            Some(Backup {
                uploaded_ms: i64::from_be_bytes(*fields.pop()?.first_chunk()?),
                fields,
            })
        });
        return backup
            .ok_or_else(|| RecoverError(format!("{key} is corrupt, or from a later release")));
    }
    Err(RecoverError(format!(
        "{prefix} changed during {TRIES_MAX} reads; repeat the command"
    )))
}

fn list(perform: PerformAll<'_>, prefix: &str) -> Result<Vec<String>, RecoverError> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let (after, count) = (keys.last().cloned().unwrap_or_default(), keys.len());
        let page = perform_one(
            perform,
            StoreOp::List {
                prefix: prefix.to_owned(),
                after: after.clone(),
            },
        )?
        .unwrap_or_default();
        keys.extend(
            String::from_utf8_lossy(&page)
                .lines()
                .filter(|key| *key > after.as_str())
                .map(str::to_owned),
        );
        if keys.len() == count {
            return Ok(keys);
        }
    }
}

fn perform_one(perform: PerformAll<'_>, op: StoreOp) -> Result<Option<Bytes>, RecoverError> {
    Ok(perform_many(perform, &[op])?.pop().flatten())
}

/// A result is `None` if its object is missing.
fn perform_many(
    perform: PerformAll<'_>,
    ops: &[StoreOp],
) -> Result<Vec<Option<Bytes>>, RecoverError> {
    let results = perform(ops.to_vec());
    assert_eq!(results.len(), ops.len(), "each operation has a result");
    let check = |(result, op): (StoreResult, &StoreOp)| match result {
        Err(StoreError::Failed(text)) => Err(RecoverError(format!(
            "{} {}: {text}",
            op.describe().0,
            op.describe().1
        ))),
        result => Ok(result.ok()),
    };
    results.into_iter().zip(ops).map(check).collect()
}

fn age(now: Timestamp, then_ms: i64) -> String {
    match now.as_millis().saturating_sub(then_ms).max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}
