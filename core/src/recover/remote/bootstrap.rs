//! Builds the log directory of a restored cluster's first node. The other nodes join it as they would a forced quorum.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::SeedableRng;
use rand_chacha::ChaCha12Rng;

use super::{PerformAll, RemoteBackup, RemoteHistory};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    boundary::BrokerConfig,
    config::StaticConfig,
    controller::{
        Capability,
        decide::{OFFSETS_TOPIC, invalid_topic_name, replication_defaults::REDUNDANT_BROKERS},
        image::{
            FORCED_EPOCH_SKIP, LOST_DIRECTORY, MetadataImage, NO_LEADER, PRODUCER_ID_SKIP,
            ResourceKind,
            formation::{self, AWAITS_VOTERS, REPLICATION_FACTOR},
        },
        records::{
            BalancingV1, BrokerDefaultsV1, ClusterIdV1, ConfigV1, PartitionV1, ProducerIdsV1,
            Record, ScramCredentialV1, VoterV1, VotersV1,
        },
    },
    coordinator::partition_for,
    deletion::{longer_retention, retention_defaults},
    ids::{Epoch, NodeId, TopicIdPartition, Uuid},
    log::{partition_metadata, segment_name},
    logdir::{
        files::{self, MetaProperties},
        names::METADATA_LOG,
    },
    raft::{StoredLog, Voter},
    recover::{FileChange, Plan, RecoverError, force::unclean_elections, join, replay, root},
    registry,
    remote::keys::Keys,
    replica_manager::random_id,
    security::initial_users,
    time::Timestamp,
};

impl RemoteBackup {
    /// Copies the objects for a new cluster, and plans the files of its first node, whose log directory is empty. The caller
    /// creates the directories of those files.
    ///
    /// `brokers` get the replicas; by default the voters of `config`, or with only bootstrap servers the old ones. `seed` is random.
    ///
    /// # Errors
    /// If the store fails, or the node is not both a broker and a controller.
    pub fn restore(
        self,
        config: &BrokerConfig,
        brokers: Option<&[NodeId]>,
        seed: [u8; 32],
        now: Timestamp,
        perform: PerformAll<'_>,
    ) -> Result<Plan, RecoverError> {
        let (mut plan, history) = self.prepare(config, brokers, seed, now, perform)?;
        plan.report.extend(
            history
                .copy(perform, &mut |_, _| {})?
                .iter()
                .map(ToString::to_string),
        );
        Ok(plan)
    }

    /// As [`Self::restore`], but leaves the copy to the caller. The same seed gives the same new cluster.
    pub fn prepare(
        mut self,
        config: &BrokerConfig,
        brokers: Option<&[NodeId]>,
        seed: [u8; 32],
        now: Timestamp,
        perform: PerformAll<'_>,
    ) -> Result<(Plan, RemoteHistory), RecoverError> {
        let node = config.node_id;
        if !config.is_broker()
            || !(config.is_alone() || config.listeners.iter().any(|it| it.is_controller()))
        {
            return Err(RecoverError(
                "the first node of a restored cluster needs process.roles=broker,controller"
                    .to_owned(),
            ));
        }
        if let Some(problem) = self
            .image
            .topics()
            .find_map(|it| invalid_topic_name(it.name().as_str()))
        {
            return Err(RecoverError(problem));
        }
        let rng = &mut ChaCha12Rng::from_seed(seed);
        rng.set_stream(
            crc32c::crc32c(self.image.cluster_id().unwrap_or_default().as_bytes()).into(),
        );
        // A node does not start with another id than the one in its settings.
        let cluster_id = crate::logdir::cluster_id::generate(&config.properties, random_id(rng));
        let directory_id = random_id(rng);
        let meta = MetaProperties {
            cluster_id: Some(cluster_id.clone()),
            node_id: node,
            directory_id,
        };
        let peers = self.peers(config, brokers);
        let mut image = self.new_image(&meta, &peers)?;
        for record in first_records(&image, config, &meta, seed, now)
            .into_iter()
            .chain(formation_records(config, peers.len() + 1))
        {
            replay(&mut image, &record)?;
        }
        let mut report = self.keep_retention(&mut image, config)?;
        let offsets = self.offsets(&image, now);
        let offsets = offsets
            .iter()
            .map(|it| (it.group.as_str(), &it.key, &it.value));
        let mut changes = coordinator_logs(&image, OFFSETS_TOPIC, offsets.collect(), now)?;
        changes.extend(self.schema_log(&image, now)?);

        changes.extend(snapshot(&image, &meta, now)?);
        // The identity goes last: no node starts on data without it.
        changes.push(FileChange::Replace(
            root().join(files::META_PROPERTIES),
            meta.encode(),
        ));
        report.push(format!(
            "The new cluster is {cluster_id}. Its replicas are on brokers {}.",
            join([node].iter().chain(&peers))
        ));
        let plan = Plan {
            report,
            loses_data: true,
            changes,
            next_step: format!(
                "Start node {node}, then any other nodes with empty log directories."
            ),
        };
        self.history.clusters.insert(0, Keys::new(&cluster_id));
        if image.supports(Capability::ManifestBackups) {
            self.history.write_pointers(perform)?;
        }
        Ok((plan, self.history))
    }

    /// The first node starts alone, so a shorter default in its file would delete the restored records. Returns what to report.
    fn keep_retention(
        &self,
        image: &mut MetadataImage,
        config: &BrokerConfig,
    ) -> Result<Vec<String>, RecoverError> {
        let fixed = StaticConfig::new(config.properties.clone()).unwrap_or_default();
        let layers = self.image.layers(&fixed, config.node_id);
        let Some(old) = self.image.broker_defaults(BrokerDefaultsV1::AGREED) else {
            let own = retention_defaults(&layers)
                .into_iter()
                .map(|(name, value)| format!("{name}={value}"));
            return Ok(vec![format!(
                "The backup lacks the old cluster's default retention. Before you start the node, check that its own keeps enough: {}.",
                Vec::from_iter(own).join(", ")
            )]);
        };
        let mut report = Vec::new();
        for (name, value) in longer_retention(old, &layers) {
            report.push(format!("This node's file would delete records that the old cluster kept, so {name}={value} is now a cluster-wide config."));
            let record = ConfigV1 {
                resource_type: ResourceKind::Broker.code(),
                resource_name: String::new(),
                name: name.to_owned(),
                value: Some(value),
            };
            replay(image, &record.into())?;
        }
        Ok(report)
    }

    fn schema_log(
        &self,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<Vec<FileChange>, RecoverError> {
        if image.topic(registry::TOPIC).is_some_and(|it| {
            self.history
                .manifests
                .contains_key(&TopicIdPartition::new(it.id(), 0))
        }) {
            return Ok(Vec::new());
        }
        let fields = self.schemas.as_ref().map_or(&[][..], |it| &it.fields);
        // The empty key belongs to partition 0.
        let records = fields
            .as_chunks()
            .0
            .iter()
            .map(|[key, value]| ("", key, value));
        coordinator_logs(image, registry::TOPIC, records.collect(), now)
    }

    fn peers(&self, config: &BrokerConfig, brokers: Option<&[NodeId]>) -> Vec<NodeId> {
        let all: BTreeSet<NodeId> = match brokers {
            Some(brokers) => brokers.iter().copied().collect(),
            None if config.is_alone() || config.voters.len() > 1 => {
                config.voters.iter().map(|it| it.node_id).collect()
            }
            None => self
                .image
                .topics()
                .flat_map(|it| it.partitions())
                .flat_map(|it| &it.replicas)
                .copied()
                .collect(),
        };
        all.into_iter().filter(|id| *id != config.node_id).collect()
    }

    fn new_image(
        &self,
        meta: &MetaProperties,
        peers: &[NodeId],
    ) -> Result<MetadataImage, RecoverError> {
        let (old, mut image) = (self.with_segments(), MetadataImage::new());
        for mut record in old.to_snapshot_records() {
            match &mut record {
                Record::ClusterId(ClusterIdV1 { cluster_id }) => {
                    *cluster_id = meta.cluster_id.clone().unwrap_or_default()
                }
                Record::Partition(partition) => {
                    reassign(partition, image.partition_count(), meta, peers)?
                }
                Record::BrokerDefaults(_) => continue,
                // The lost metadata may have had a cutover.
                Record::Link(link) => link.is_paused = true,
                _ => {}
            }
            replay(&mut image, &record)?;
        }
        Ok(image)
    }
}

/// Only the first node can be elected, since only its directory id is known. The others count as replaced disks.
fn reassign(
    partition: &mut PartitionV1,
    turn: usize,
    meta: &MetaProperties,
    peers: &[NodeId],
) -> Result<(), RecoverError> {
    let followers = partition
        .replicas
        .len()
        .saturating_sub(partition.adding_replicas.len() + 1)
        .min(peers.len());
    let mut replicas = vec![meta.node_id];
    replicas.extend((0..followers).map(|at| peers[(turn + at) % peers.len()]));
    replicas.sort_unstable();
    replicas.rotate_left(turn % (followers + 1));
    let leader_epoch = partition
        .leader_epoch
        .0
        .checked_add(FORCED_EPOCH_SKIP)
        .ok_or_else(|| RecoverError("a leader epoch has reached its maximum".to_owned()))?;
    *partition = PartitionV1 {
        directories: replicas
            .iter()
            .map(|id| {
                if *id == meta.node_id {
                    meta.directory_id
                } else {
                    LOST_DIRECTORY
                }
            })
            .collect(),
        replicas,
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: vec![meta.node_id],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: NO_LEADER,
        leader_recovering: false,
        leader_epoch: Epoch(leader_epoch),
        ..*partition
    };
    Ok(())
}

fn first_records(
    image: &MetadataImage,
    config: &BrokerConfig,
    meta: &MetaProperties,
    seed: [u8; 32],
    now: Timestamp,
) -> Vec<Record> {
    let roster: BTreeSet<NodeId> = config
        .voters
        .iter()
        .map(|it| it.node_id)
        .chain([meta.node_id])
        .collect();
    let voter = |node_id| VoterV1 {
        node_id,
        directory_id: if node_id == meta.node_id {
            meta.directory_id
        } else {
            Uuid::ZERO
        },
        endpoints: Vec::new(),
    };
    let next_producer_id = image
        .next_producer_id()
        .saturating_add(PRODUCER_ID_SKIP)
        .max(now.as_millis());
    let mut records = unclean_elections(image);
    records.extend([
        VotersV1 {
            voters: roster.into_iter().map(voter).collect(),
        }
        .into(),
        ProducerIdsV1 { next_producer_id }.into(),
        BalancingV1 {
            is_automatic: true,
            ..BalancingV1::default()
        }
        .into(),
    ]);
    for (user, scram, credential) in initial_users(&config.properties, seed) {
        records.push(ScramCredentialV1::new(user, scram.code(), credential).into());
    }
    records
}

/// A restored cluster is a new one, and gets the voters and the replicas of one. The backup has the old cluster's min ISR.
fn formation_records(config: &BrokerConfig, brokers: usize) -> Vec<Record> {
    let listed = config.listed_controllers();
    let entries = [
        (config.voters.len().max(1) < listed).then_some((AWAITS_VOTERS, listed)),
        (brokers >= REDUNDANT_BROKERS).then_some((REPLICATION_FACTOR, REDUNDANT_BROKERS)),
    ];
    let entries = entries.into_iter().flatten();
    Vec::from_iter(entries.map(|(name, value)| formation::record(name, Some(value.to_string()))))
}

/// Returns the files of a coordinator's topic. Each record has the key that selects its partition, its own key and its value.
fn coordinator_logs(
    image: &MetadataImage,
    name: &str,
    records: Vec<(&str, &Bytes, &Bytes)>,
    now: Timestamp,
) -> Result<Vec<FileChange>, RecoverError> {
    let Some(topic) = image.topic(name) else {
        return Ok(Vec::new());
    };
    let mut logs: BTreeMap<i32, (i64, Vec<u8>)> = BTreeMap::new();
    for (owner, key, value) in records {
        let (end, segment) = logs
            .entry(partition_for(owner, topic.partition_count()))
            .or_default();
        let mut batch = BatchBuilder::new(Compression::None)
            .base_offset(*end)
            .leader_epoch(Epoch(0));
        let built = batch
            .append(&NewRecord::new(
                now.as_millis().max(0),
                Some(key),
                Some(value),
            ))
            .and_then(|()| batch.build());
        segment.extend_from_slice(&built.map_err(|error| RecoverError(error.to_string()))?);
        *end += 1;
    }
    let files = logs.into_iter().flat_map(|(index, (_, segment))| {
        let dir = root().join(&format!("{name}-{index}"));
        [
            FileChange::Replace(
                dir.join(partition_metadata::FILE_NAME),
                partition_metadata::encode(topic.id()).into(),
            ),
            FileChange::Replace(dir.join(&segment_name(0)), segment.into()),
        ]
    });
    Ok(files.collect())
}

fn snapshot(
    image: &MetadataImage,
    meta: &MetaProperties,
    now: Timestamp,
) -> Result<[FileChange; 2], RecoverError> {
    let records: Result<Vec<Bytes>, _> = image
        .to_snapshot_records()
        .iter()
        .map(|it| it.encode().map(Bytes::from))
        .collect();
    let records = records.map_err(|error| RecoverError(error.to_string()))?;
    let voter = Voter {
        id: meta.node_id,
        directory: Some(meta.directory_id),
        endpoints: Vec::new(),
    };
    let log = StoredLog::empty(&root().join(METADATA_LOG));
    let snapshot = log
        .forced_snapshot(voter, records, now)
        .map_err(RecoverError)?;
    Ok([log.state_without_vote(), snapshot]
        .map(|(path, content)| FileChange::Replace(path, content)))
}
