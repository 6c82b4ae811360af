//! Replays the metadata log as soon as any node reports it committed, to see every ISR change and election in order.
//!
//! Brokers report neither before they register, and all of them may be down or starting at once.

use seedlog_core::{
    batch::Records,
    config::OverrideMap,
    controller::{
        image::{Change, ConfigResource, MetadataImage, PartitionImage, ResourceKind},
        records::Record,
    },
    ids::{Epoch, NodeId, TopicPartition, Uuid},
};

use super::{InSync, ReferenceModel, deletion::Retention};
use crate::{batch::BatchHeader, disk::Disk, history::PartitionRef, time::SimTime};

/// The directory of the metadata log.
pub(crate) const METADATA_DIRECTORY: &str = "__cluster_metadata-0";

/// No batch of the metadata log is larger.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// Reads a disk's metadata records in `from..until`, each with its batch's end offset.
#[must_use]
pub(crate) fn metadata_records(disk: &Disk, from: i64, until: i64) -> Vec<(i64, Record)> {
    let mut found = Vec::new();
    for segment in disk.segments(METADATA_DIRECTORY) {
        let batches = disk.batches(segment);
        let first = batches.partition_point(|stored| stored.last < from);
        let Some((content, _)) = disk.content(segment).filter(|_| first < batches.len()) else {
            continue;
        };
        for stored in batches[first..]
            .iter()
            .take_while(|stored| stored.last < until)
        {
            let batch = &content[stored.at..stored.end];
            let is_control = BatchHeader::read(batch).is_none_or(|header| header.is_control());
            let opened = Records::open(batch, BATCH_BYTES_MAX).ok();
            let Some(opened) = opened.filter(|_| !is_control) else {
                continue;
            };
            let values = opened.iter().filter_map(|record| record.ok()?.value);
            let records = values.filter_map(|value| Record::decode(value).ok());
            found.extend(records.map(|record| (stored.last + 1, record)));
        }
    }
    found
}

#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) image: MetadataImage,
    /// One past the last record that was replayed.
    end: i64,
    /// Those records, each with its batch's end offset.
    history: Vec<(i64, Record)>,
}

enum CommittedChange {
    InSync {
        partition: TopicPartition,
        topic_id: Uuid,
        partition_epoch: i32,
        leader: NodeId,
        epoch: Epoch,
        isr: Vec<NodeId>,
        is_unclean: bool,
    },
    Configs(Uuid),
    BrokerConfigs,
}

impl Metadata {
    /// Reads the newly committed records from a node's disk.
    fn read(&mut self, committed: i64, disk: &Disk) -> Vec<(i64, Record)> {
        if committed <= self.end {
            return Vec::new();
        }
        let records = metadata_records(disk, self.end, committed);
        // The node may still be writing records that other voters have fsynced.
        let held = disk.segments(METADATA_DIRECTORY).into_iter().rev();
        let last = held
            .filter_map(|segment| disk.batches(segment).last())
            .next();
        self.end = committed
            .min(last.map_or(self.end, |batch| batch.last + 1))
            .max(self.end);
        self.history.extend_from_slice(&records);
        records
    }

    fn replay(&mut self, record: &Record) -> Option<CommittedChange> {
        let change = self.image.replay(record).ok()?;
        let is_unclean = matches!(change, Change::LeaderElectedUncleanly { .. });
        match change {
            Change::PartitionCreated {
                topic_id,
                partition_id,
            }
            | Change::PartitionChanged {
                topic_id,
                partition_id,
            }
            | Change::LeaderElectedUncleanly {
                topic_id,
                partition_id,
            } => {
                let topic = self.image.topic_by_id(topic_id)?;
                let partition = topic.partition(partition_id)?;
                Some(CommittedChange::InSync {
                    partition: TopicPartition {
                        topic: topic.name().clone(),
                        partition: partition_id,
                    },
                    topic_id,
                    partition_epoch: partition.partition_epoch,
                    leader: partition.leader,
                    epoch: partition.leader_epoch,
                    isr: partition.isr.clone(),
                    is_unclean,
                })
            }
            Change::Config(resource) if resource.kind == ResourceKind::Topic => Some(
                CommittedChange::Configs(self.image.topic(&resource.name)?.id()),
            ),
            Change::Config(_) | Change::Broker(_) => Some(CommittedChange::BrokerConfigs),
            _ => None,
        }
    }
}

impl ReferenceModel {
    /// Returns the committed records that are replayed, each with its batch's end offset.
    pub(crate) fn metadata_history(&self) -> &[(i64, Record)] {
        &self.metadata.history
    }

    pub(crate) const fn metadata_replayed_end(&self) -> i64 {
        self.metadata.end
    }

    /// Replays the metadata log up to a node's high watermark.
    pub(super) fn see_metadata(&mut self, at: SimTime, committed: i64, disk: &Disk) {
        for (end, record) in self.metadata.read(committed, disk) {
            self.replica_sets
                .before_replay(&self.metadata.image, &record);
            if let Record::RemoteLog(record) = &record {
                self.see_remote_commit(record);
            }
            match self.metadata.replay(&record) {
                Some(CommittedChange::InSync {
                    partition,
                    topic_id,
                    partition_epoch,
                    leader,
                    epoch,
                    isr,
                    is_unclean,
                }) => {
                    let partition_ref = self.admit(&partition, topic_id);
                    let Some(partition_ref) = partition_ref
                        .filter(|partition_ref| !self.partition_table.is_gone(*partition_ref))
                    else {
                        continue;
                    };
                    self.see_retention(partition_ref, topic_id, end);
                    self.see_replicas(at, partition_ref, is_unclean, end);
                    if is_unclean {
                        self.elect_uncleanly(at, partition_ref, leader, epoch);
                    }
                    self.see_in_sync(partition_ref, (partition_epoch, epoch), &isr);
                }
                Some(CommittedChange::Configs(topic_id)) => {
                    for partition_ref in self.partition_table.all() {
                        if self.partition_table.topic_id(partition_ref) == Some(topic_id) {
                            self.see_configs(partition_ref, topic_id, end);
                            self.see_retention(partition_ref, topic_id, end);
                        }
                    }
                }
                Some(CommittedChange::BrokerConfigs) => {
                    for partition_ref in self.partition_table.all() {
                        if let Some(topic_id) = self.partition_table.topic_id(partition_ref) {
                            self.see_configs(partition_ref, topic_id, end);
                            self.see_retention(partition_ref, topic_id, end);
                        }
                    }
                }
                None => {}
            }
        }
    }

    /// Returns a partition's committed leader, ISR and ELR.
    pub(crate) fn committed_state(&self, partition_ref: PartitionRef) -> Option<&PartitionImage> {
        let topic = self
            .metadata
            .image
            .topic_by_id(self.partition_table.topic_id(partition_ref)?)?;
        topic.partition(self.partition_table.partition(partition_ref).partition)
    }

    /// Whether the metadata puts a replica in a directory that is not online.
    pub(crate) fn is_listed_offline(&self, node: usize, partition_ref: PartitionRef) -> bool {
        let id = self.nodes[node];
        let directory = self
            .committed_state(partition_ref)
            .and_then(|state| state.directory(id));
        self.metadata
            .image
            .broker(id)
            .zip(directory)
            .is_some_and(|(broker, directory)| !broker.is_online(directory))
    }

    pub(crate) fn elect_uncleanly(
        &mut self,
        at: SimTime,
        partition_ref: PartitionRef,
        leader: NodeId,
        epoch: Epoch,
    ) {
        let leader = self.node(leader);
        self.partitions[partition_ref.0].elect_uncleanly(at, leader, epoch);
    }

    /// Records an observed ISR with its partition epoch and leader epoch.
    pub(super) fn see_in_sync(
        &mut self,
        partition_ref: PartitionRef,
        (partition_epoch, epoch): (i32, Epoch),
        isr: &[NodeId],
    ) {
        let members = self.nodes_of(isr);
        let state = &mut self.partitions[partition_ref.0];
        let newest = state
            .replicas
            .agreed_epoch()
            .and_then(|epoch| state.replicas.isr_under(epoch));
        // Before any ISR is known, an empty one means that the node does not know the partition.
        if newest.map_or(!members.is_empty(), |isr| {
            isr.partition_epoch < partition_epoch
        }) {
            if members.len() >= state.settings.newest_min_isr() {
                state.holders.leave(&members);
            }
            state.replicas.agree(
                epoch,
                InSync {
                    partition_epoch,
                    members,
                },
            );
        }
    }

    fn see_configs(&mut self, partition_ref: PartitionRef, topic_id: Uuid, end: i64) {
        let image = &self.metadata.image;
        if let Some(topic) = image.topic_by_id(topic_id) {
            let configs = guarantees(image, topic.name().as_str(), &self.nodes);
            self.partitions[partition_ref.0].configure(&configs, end);
        }
    }

    fn see_retention(&mut self, partition_ref: PartitionRef, topic_id: Uuid, end: i64) {
        let image = &self.metadata.image;
        let Some(topic) = image.topic_by_id(topic_id) else {
            return;
        };
        for (node, id) in self.nodes.iter().enumerate() {
            // No node's defaults are the operator's intent while another's keep more. Of the dynamic ones, only those of
            // registered brokers count.
            let by_defaults_of = |peer: usize| {
                let mut broker = self.health.of(peer).properties.clone();
                let registered = Some(self.nodes[peer]).filter(|it| image.broker(*it).is_some());
                let of_one = ConfigResource::broker(registered.unwrap_or(*id));
                for resource in [ConfigResource::all_brokers(), of_one] {
                    broker.extend(image.configs(&resource).clone());
                }
                Retention::of(image.topic_configs(topic.name().as_str()), &broker)
            };
            let peers = (0..self.nodes.len()).map(by_defaults_of);
            let retention = peers.reduce(Retention::max_of).expect("there is a node");
            self.partitions[partition_ref.0]
                .deletion
                .configure(node, retention, end);
        }
    }
}

/// Returns a topic's configs, with the min ISR and the flush policy that it inherits. That policy is `durable` only if it is so on
/// every broker.
pub(super) fn guarantees(image: &MetadataImage, topic: &str, nodes: &[NodeId]) -> OverrideMap {
    const FLUSH: &str = "log.flush.interval.messages";
    let of_all = image.configs(&ConfigResource::all_brokers());
    let mut configs = of_all.clone();
    configs.retain(|name, _| name == "min.insync.replicas");
    let mut policies = nodes.iter().filter_map(|id| {
        let of_one = image.configs(&ConfigResource::broker(*id));
        of_one.get(FLUSH).or_else(|| of_all.get(FLUSH))
    });
    let weakest = policies.find(|it| *it != "1");
    configs.extend(weakest.map(|it| ("flush.messages".to_owned(), it.clone())));
    configs.extend(image.topic_configs(topic).clone());
    configs
}
