//! Rebuilds a corrupt metadata log from its intact records when there is no quorum to fetch from. The node becomes the only voter.

use std::collections::BTreeMap;

use super::{
    FileChange, PartitionList, Plan, RecoverError, StoppedNode,
    directory::{self, Perform},
    replay, root,
};
use crate::{
    config::topic_keys,
    controller::{
        features::{VoterFeatures, highest_common_levels},
        image::{ConfigResource, MetadataImage},
        records::{ClusterIdV1, ConfigV1, PartitionV1, Record, RemoveTopicV1, TopicV1},
    },
    ids::{Epoch, TopicPartition, Uuid},
    log::{EPOCH_FILE, checkpoint::parse_epochs, is_log_file, partition_metadata, segment_base},
    logdir::{
        files::MetaProperties,
        names::{self, METADATA_LOG},
    },
    raft::{SnapshotId, StoredLog},
    storage::{EntryKind, FileOp, OpResult, StorageFault},
    time::Now,
};

const SUFFIX: &str = ".corrupt";
const COORDINATOR_TOPICS: [&str; 4] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "_schemas",
];
/// A directory with a higher index is not taken for a partition.
const PARTITIONS_MAX: i32 = 100_000;

/// Plans to replace a metadata log with its intact records. `perform` is as for [`StoppedNode::read`].
///
/// # Errors
/// If a file cannot be read.
pub fn salvage_metadata(
    meta: MetaProperties,
    now: Now,
    perform: &mut dyn FnMut(FileOp) -> Result<OpResult, StorageFault>,
) -> Result<Plan, RecoverError> {
    let dir = root().join(METADATA_LOG);
    let mut listing = directory::list(perform, &dir)?;
    listing.retain(|entry| entry.kind != EntryKind::Dir && !entry.name.ends_with(SUFFIX));
    if listing.is_empty() {
        return Err(directory::failure(&dir, "there is no metadata log"));
    }
    let mut files = BTreeMap::new();
    for entry in &listing {
        files.insert(
            entry.name.clone(),
            directory::read(perform, &dir.join(&entry.name))?,
        );
    }
    let (log, lost) = StoredLog::salvage(&dir, &files).map_err(RecoverError)?;
    let (image, skipped) = rebuild_image(&meta, &log)?;
    let entries = directory::list(perform, &root())?
        .into_iter()
        .filter(|it| it.kind == EntryKind::Dir);
    let mut node = StoppedNode {
        entries: entries.map(|it| it.name).collect(),
        meta,
        log,
        image,
        now,
    };
    let set_aside = node
        .entries
        .iter()
        .find(|name| names::is_corrupt_metadata_log(name));
    if let Some(name) = set_aside.filter(|_| node.log.records.is_empty()) {
        let advice = format!(
            "it is empty, because the corrupt log was set aside; to salvage that one, move {name} in its place"
        );
        return Err(directory::failure(&dir, &advice));
    }
    let adopted = if lost > 0 {
        let adopted = node.adopt_partitions(perform)?;
        node.suspend_retention()?;
        adopted
    } else {
        PartitionList::new()
    };

    let mut plan = node.force_quorum(None)?;
    plan.report.push(match lost + skipped {
        0 => "No fsynced metadata record is known to be lost.".to_owned(),
        count => format!("{count} metadata records are lost. Review topics, configs, users and ACLs before clients connect: a deleted one may exist again."),
    });
    if lost > 0 {
        plan.report.push("Every topic gets retention.ms=-1 and retention.bytes=-1, since a lost record may have raised them.".to_owned());
    }
    plan.list("These partitions had no record. They get a replica on every broker, and are empty if none has their directory:", &adopted);

    // An interrupted run finds the forced snapshot, and skips the batches that it replaces.
    files.retain(|name, _| {
        segment_base(name).is_some() || SnapshotId::from_file_name(name).is_some()
    });
    let copies = files
        .into_iter()
        .map(|(name, content)| FileChange::Replace(dir.join(&(name + SUFFIX)), content));
    let (state_path, state) = node.log.state_without_vote();
    let removals = listing
        .iter()
        .filter(|it| is_log_file(it))
        .map(|it| FileChange::Remove(dir.join(&it.name)));
    plan.changes = copies
        .chain(plan.changes)
        .chain([FileChange::Replace(state_path, state)])
        .chain(removals)
        .collect();
    Ok(plan)
}

/// Also returns the number of records that depend on a lost one.
fn rebuild_image(
    meta: &MetaProperties,
    log: &StoredLog,
) -> Result<(MetadataImage, i64), RecoverError> {
    let records: Result<Vec<Record>, _> = log
        .records
        .iter()
        .map(|bytes| Record::decode(bytes))
        .collect();
    let records = records.map_err(|error| RecoverError(error.to_string()))?;
    let mut image = MetadataImage::new();
    if !records
        .iter()
        .any(|record| matches!(record, Record::ClusterId(_)))
    {
        let cluster_id = meta
            .cluster_id
            .clone()
            .ok_or_else(|| RecoverError("this node has never joined a cluster".to_owned()))?;
        let mut first = highest_common_levels(&image, &VoterFeatures::new());
        first.extend([
            ClusterIdV1 { cluster_id }.into(),
            config(
                ConfigResource::all_brokers(),
                topic_keys::MIN_INSYNC_REPLICAS.name(),
                "1",
            ),
        ]);
        first
            .iter()
            .try_for_each(|record| replay(&mut image, record))?;
    }
    let skipped = records
        .iter()
        .map(|record| i64::from(image.replay(record).is_err()))
        .sum();
    Ok((image, skipped))
}

impl StoppedNode {
    /// Adds the partitions that have a directory but no record.
    fn adopt_partitions(&mut self, perform: Perform<'_>) -> Result<PartitionList, RecoverError> {
        let directories = self.entries.iter().filter(|name| *name != METADATA_LOG);
        let mut found: Vec<TopicPartition> = directories
            .filter_map(|name| names::partition(name))
            .filter(|name| name.partition < PARTITIONS_MAX)
            .collect();
        found.sort();
        let mut adopted = PartitionList::new();
        for name in found {
            let dir = root().join(&name.to_string());
            let Some(topic_id) = partition_metadata::parse(&directory::read(
                perform,
                &dir.join(partition_metadata::FILE_NAME),
            )?) else {
                continue;
            };
            let count = match self.image.topic_by_id(topic_id) {
                // A manual copy of another topic's directory.
                Some(topic) if *topic.name() != name.topic => continue,
                Some(topic) => topic.partition_count(),
                None => self
                    .adopt_topic(name.topic.as_str(), topic_id)
                    .map(|()| 0)?,
            };
            let epochs =
                parse_epochs(&directory::read(perform, &dir.join(EPOCH_FILE))?).unwrap_or_default();
            for partition_id in count..=name.partition {
                let record = self.partition_on_all_brokers(
                    topic_id,
                    partition_id,
                    epochs.last().map_or(Epoch(0), |it| it.0),
                );
                replay(&mut self.image, &record.into())?;
                adopted
                    .entry(name.topic.clone())
                    .or_default()
                    .push(partition_id);
            }
        }
        Ok(adopted)
    }

    fn suspend_retention(&mut self) -> Result<(), RecoverError> {
        let unlimited = |name: &str| {
            [
                topic_keys::RETENTION_MS.name(),
                topic_keys::RETENTION_BYTES.name(),
            ]
            .map(|key| config(ConfigResource::topic(name), key, "-1"))
        };
        let records: Vec<Record> = self
            .image
            .topics()
            .flat_map(|topic| unlimited(topic.name().as_str()))
            .collect();
        records
            .iter()
            .try_for_each(|record| replay(&mut self.image, record))
    }

    /// The topic's configs are unknown, so it is compacted only if it is a coordinator's.
    fn adopt_topic(&mut self, name: &str, topic_id: Uuid) -> Result<(), RecoverError> {
        let predecessor = self
            .image
            .topic(name)
            .map(|it| RemoveTopicV1 { topic_id: it.id() }.into());
        let policy = if COORDINATOR_TOPICS.contains(&name) {
            "compact"
        } else {
            "delete"
        };
        let policy = config(
            ConfigResource::topic(name),
            topic_keys::CLEANUP_POLICY.name(),
            policy,
        );
        let topic = TopicV1 {
            topic_id,
            name: name.to_owned(),
        }
        .into();
        let mut records = predecessor.into_iter().chain([topic, policy]);
        records.try_for_each(|record| replay(&mut self.image, &record))
    }

    /// A broker that is left out would remove its replica, which may be the longest.
    fn partition_on_all_brokers(
        &self,
        topic_id: Uuid,
        partition_id: i32,
        leader_epoch: Epoch,
    ) -> PartitionV1 {
        let leader = self.meta.node_id;
        let others = self.image.brokers().iter().filter(|(id, _)| **id != leader);
        let others = others.filter_map(|(id, broker)| Some((*id, *broker.log_dirs.first()?)));
        let (replicas, directories): (Vec<_>, Vec<_>) = [(leader, self.meta.directory_id)]
            .into_iter()
            .chain(others)
            .unzip();
        PartitionV1 {
            topic_id,
            partition_id,
            isr: replicas.clone(),
            replicas,
            directories,
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader,
            leader_recovering: false,
            leader_epoch,
            partition_epoch: 0,
        }
    }
}

fn config(resource: ConfigResource, name: &str, value: &str) -> Record {
    Record::from(ConfigV1 {
        resource_type: resource.kind.code(),
        resource_name: resource.name,
        name: name.to_owned(),
        value: Some(value.to_owned()),
    })
}
