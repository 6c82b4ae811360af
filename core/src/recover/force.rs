//! Makes one survivor the whole quorum.
//!
//! The lost voters may have committed metadata that this node never saw. So the new snapshot skips every counter that they can
//! have advanced, trusts no leader and no ISR, and lets the surviving replicas elect again. The other controllers stay on the
//! roster, and become voters when they have caught up.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{FileChange, PartitionList, Plan, RecoverError, StoppedNode, join, replay};
use crate::{
    controller::{
        Capability,
        image::{
            FORCED_EPOCH_SKIP, MetadataImage, NO_LEADER, PRODUCER_ID_SKIP, ResourceKind,
            offline_marker,
        },
        records::{
            ConfigV1, LeaderRecoveryV1, PartitionV1, ProducerIdsV1, Record, VoterV1, VotersV1,
        },
    },
    deletion::{RESTORED, TAKEOVER},
    ids::{Epoch, NodeId},
    raft::Voter,
};

const TIERED: &str = "Tiered partitions keep their remote records up to the end of their local logs, and later uploads are deleted. \
    If the object store is newer than the surviving disks, use --from-remote instead.";
const READ_ONLY: &str = "The original cluster may still run, so the recovered one only reads the object store. Once the original is gone \
    for good, run the command that `seedlog cluster status` then prints.";

/// The nodes whose disks are not intact.
#[derive(Debug)]
pub(super) struct Disks {
    pub(super) lost: BTreeSet<NodeId>,
    /// A survivor that is known to lack its latest records.
    pub(super) restored: Option<NodeId>,
}

/// The partitions that may lose records.
#[derive(Debug, Default)]
struct Losses {
    out_of_sync: PartitionList,
    without_replica: PartitionList,
    in_sync: usize,
}

impl StoppedNode {
    /// Plans to make this node the only voter. `survivors` are the other nodes that still have their disks; by default, the
    /// brokers that are not controllers.
    ///
    /// # Errors
    /// If a survivor is not a node of the cluster.
    pub fn force_quorum(&self, survivors: Option<&[NodeId]>) -> Result<Plan, RecoverError> {
        let (node, lost) = (self.meta.node_id, self.lost_nodes(survivors)?);
        let report = vec![
            self.describe_log(),
            format!("Node {node} becomes the only voter. Nodes whose disks count as lost: {}.", join(&lost)),
            "Recovery loses every later change of topics, configs, users and ACLs. If another survivor's metadata log ends \
             in a later epoch, or later in this one, recover that node instead. Never force two nodes.".to_owned(),
        ];
        self.force(
            &Disks {
                lost,
                restored: None,
            },
            report,
        )
    }

    /// Plans the forced snapshot, and adds the state of the partitions to `report`.
    pub(super) fn force(
        &self,
        disks: &Disks,
        mut report: Vec<String>,
    ) -> Result<Plan, RecoverError> {
        let mut losses = Losses::default();
        let records = self.forced_records(disks, &mut losses)?;
        let (path, content) = self
            .log
            .forced_snapshot(self.voter(), records, self.now.wall)
            .map_err(RecoverError)?;
        report.push(format!(
            "Partitions with a surviving in-sync replica, which keep its records: {}.",
            losses.in_sync
        ));
        if self.image.remote.has_segments() {
            report.push(TIERED.to_owned());
        }
        if self.image.remote.has_segments() || self.image.remote.claim().sequence > 0 {
            report.push(READ_ONLY.to_owned());
        }
        let mut plan = Plan {
            report,
            loses_data: true,
            changes: vec![FileChange::Replace(path, content)],
            next_step: format!(
                "Start node {} as a controller, then the other nodes. Controllers become voters again when they have caught up.",
                self.meta.node_id
            ),
        };
        plan.list(
            "These partitions lose the records that were written after their surviving replicas left the ISR:",
            &losses.out_of_sync,
        );
        plan.list(
            "These partitions have no surviving replica. They stay offline until a disk returns, or an unclean election empties them:",
            &losses.without_replica,
        );
        Ok(plan)
    }

    fn lost_nodes(&self, survivors: Option<&[NodeId]>) -> Result<BTreeSet<NodeId>, RecoverError> {
        let roster = self.image.voters().iter().map(|voter| voter.node_id);
        let voters = self.log.voters.iter().map(|voter| voter.id);
        let mut lost: BTreeSet<NodeId> = roster.chain(voters).collect();
        if let Some(survivors) = survivors {
            lost.extend(self.image.brokers().keys());
            lost.insert(self.meta.node_id);
            if let Some(unknown) = survivors.iter().find(|id| !lost.contains(id)) {
                return Err(RecoverError(format!(
                    "node {unknown} is not in this cluster, whose nodes are {}",
                    join(&lost)
                )));
            }
            lost.retain(|id| !survivors.contains(id));
        }
        lost.remove(&self.meta.node_id);
        Ok(lost)
    }

    /// A node that was no voter has no endpoints yet; it adds them when it starts.
    fn voter(&self) -> Voter {
        let known = self.log.voters.get(self.meta.node_id);
        Voter {
            id: self.meta.node_id,
            directory: Some(self.meta.directory_id),
            endpoints: known.map_or_else(Vec::new, |voter| voter.endpoints.clone()),
        }
    }

    fn roster(&self) -> VotersV1 {
        let mut voters = self.image.voters().to_vec();
        if let Err(at) = voters.binary_search_by_key(&self.meta.node_id, |voter| voter.node_id) {
            let own = VoterV1 {
                node_id: self.meta.node_id,
                directory_id: self.meta.directory_id,
                endpoints: Vec::new(),
            };
            voters.insert(at, own);
        }
        VotersV1 { voters }
    }

    fn forced_records(
        &self,
        disks: &Disks,
        losses: &mut Losses,
    ) -> Result<Vec<Bytes>, RecoverError> {
        let mut image = MetadataImage::new();
        for mut record in self.image.to_snapshot_records() {
            match &mut record {
                Record::RegisterBroker(broker) => {
                    (broker.fenced, broker.in_controlled_shutdown) = (true, false);
                }
                Record::Partition(partition) => self.reset_partition(partition, disks, losses)?,
                // The lost metadata may have had a cutover.
                Record::Link(link) => link.is_paused = true,
                _ => {}
            }
            replay(&mut image, &record)?;
        }
        if image.supports(Capability::LogComparison) {
            for record in unclean_elections(&image) {
                replay(&mut image, &record)?;
            }
        }
        replay(&mut image, &self.roster().into())?;
        // Below level 6 nothing shows whether the brokers have a store for their backups.
        let may_have_store = image.remote.claim().sequence > 0
            || image.remote.has_segments()
            || image.supports(Capability::TieredStorage)
                && !image.supports(Capability::StoreClaims);
        if may_have_store {
            let record = ConfigV1 {
                resource_type: ResourceKind::Broker.code(),
                resource_name: String::new(),
                name: TAKEOVER.to_owned(),
                value: Some(RESTORED.to_string()),
            };
            replay(&mut image, &record.into())?;
        }
        if image.supports(Capability::ProducerIds) {
            // The clock keeps ids unique when one backup is restored twice.
            let skipped = image.next_producer_id().saturating_add(PRODUCER_ID_SKIP);
            let next_producer_id = skipped.max(self.now.wall.as_millis());
            replay(&mut image, &ProducerIdsV1 { next_producer_id }.into())?;
        }
        let records = image.to_snapshot_records();
        let encoded = records
            .iter()
            .map(|record| record.encode().map(Bytes::from));
        let encoded: Result<Vec<Bytes>, _> = encoded.collect();
        encoded.map_err(|error| RecoverError(error.to_string()))
    }

    /// Leaves the partition without a leader, and all surviving replicas as the last known ELR: the ISR may be outdated.
    fn reset_partition(
        &self,
        partition: &mut PartitionV1,
        disks: &Disks,
        losses: &mut Losses,
    ) -> Result<(), RecoverError> {
        let topic = self.image.topic_by_id(partition.topic_id);
        let topic = topic.expect("the record is of this image").name();
        let index = partition.partition_id;
        if self.entries.contains(&format!("{topic}-{index}")) {
            self.claim_replica(partition);
        }
        let was_in_sync = |id: &NodeId| {
            let sets = [&partition.isr, &partition.elr, &partition.last_known_elr];
            sets.iter().any(|set| set.contains(id))
        };
        let replicas = partition.replicas.iter().zip(&partition.directories);
        let mut candidates: Vec<NodeId> = replicas
            .filter(|(id, directory)| {
                let is_online = self
                    .image
                    .broker(**id)
                    .is_some_and(|it| it.is_online(**directory));
                !disks.lost.contains(id) && (is_online || **directory == self.meta.directory_id)
            })
            .map(|(id, _)| *id)
            .collect();
        let note = |list: &mut PartitionList| list.entry(topic.clone()).or_default().push(index);
        if candidates.is_empty() {
            note(&mut losses.without_replica);
            candidates.extend(partition.replicas.iter().copied().filter(was_in_sync));
        } else if candidates.iter().any(was_in_sync) {
            losses.in_sync += 1;
        } else {
            note(&mut losses.out_of_sync);
        }
        if !self.image.supports(Capability::LogComparison) {
            // The controller cannot compare logs, and elects the only member.
            candidates.sort_by_key(|id| {
                (
                    disks.restored == Some(*id),
                    !was_in_sync(id),
                    *id != partition.leader,
                )
            });
            candidates.truncate(1);
        }
        let skip = |epoch: i32| {
            let skipped = epoch.checked_add(FORCED_EPOCH_SKIP);
            skipped.ok_or_else(|| {
                RecoverError(format!(
                    "the epochs of {topic}-{index} have reached their maximum"
                ))
            })
        };
        partition.leader_epoch = Epoch(skip(partition.leader_epoch.0)?);
        partition.partition_epoch = skip(partition.partition_epoch)?;
        partition.leader = NO_LEADER;
        (partition.isr, partition.elr) = (Vec::new(), Vec::new());
        partition.last_known_elr = candidates;
        Ok(())
    }

    /// Makes the local replica electable although the directory id has changed, unless it was reported as corrupt.
    fn claim_replica(&self, partition: &mut PartitionV1) {
        let (node, own) = (self.meta.node_id, self.meta.directory_id);
        let registered = self.image.broker(node).map_or(&[][..], |it| &it.log_dirs);
        let replicas = partition.replicas.iter().zip(&mut partition.directories);
        for (_, directory) in replicas.filter(|(id, _)| **id == node) {
            if !registered.contains(&offline_marker(*directory)) {
                *directory = own;
            }
        }
    }
}

/// Records the operator's consent: a replica that returns with more records sets them aside instead of blocking its partition.
pub(super) fn unclean_elections(image: &MetadataImage) -> Vec<Record> {
    let mut records = Vec::new();
    for topic in image.topics() {
        for (partition_id, partition) in (0..).zip(topic.partitions()) {
            records.push(Record::from(LeaderRecoveryV1 {
                topic_id: topic.id(),
                partition_id,
                epoch: partition.leader_epoch,
                unclean_epoch: partition.leader_epoch,
            }));
        }
    }
    records
}
