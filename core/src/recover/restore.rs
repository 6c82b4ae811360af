//! Admits a disk that was restored from a backup.
//!
//! Such a disk has forgotten votes and acknowledged records, and nothing on it shows that. With a new directory id the node
//! rejoins as a replaced disk: it neither votes nor leads until it has caught up. It keeps its logs and fetches only the rest.

use std::collections::BTreeSet;

use super::{FileChange, PartitionList, Plan, RecoverError, StoppedNode, force::Disks, root};
use crate::logdir::{
    IDENTITY_BACKUP,
    files::{self, MetaProperties},
};

const WITHOUT_MAJORITY: &str = "Unless a majority of the voters still has its own disk, no quorum forms. To restore a whole cluster, \
    extract the backups again and run `seedlog recover --force-quorum --survivors` instead of --restored.";
const ONLY_REPLICAS: &str = "These partitions have no other replica, and lose every record that was written after the backup:";

impl StoppedNode {
    /// Plans to admit this disk under a directory id made of `random`. The only voter has no quorum to rejoin, so it forces one.
    ///
    /// # Errors
    /// As [`Self::force_quorum`], for the only voter.
    pub fn admit_restored(&self, random: [u8; 16]) -> Result<Plan, RecoverError> {
        let node = self.meta.node_id;
        let mut roster = self.image.voters().iter().map(|voter| voter.node_id);
        if self.log.voters.len() == 1
            && self.log.voters.get(node).is_some()
            && roster.all(|id| id == node)
        {
            return self.restore_only_voter();
        }
        let meta = MetaProperties {
            directory_id: files::restored_directory_id(random),
            ..self.meta.clone()
        };
        // The vote goes last: without it, the old identity could vote twice.
        let (state_path, state) = self.log.state_without_vote();
        let changes = vec![
            FileChange::Remove(root().join(files::CLEAN_SHUTDOWN)),
            FileChange::Remove(root().join(IDENTITY_BACKUP)),
            FileChange::Replace(root().join(files::META_PROPERTIES), meta.encode()),
            FileChange::Replace(state_path, state),
        ];
        let only_replicas = self.only_replicas();
        let mut plan = Plan {
            report: vec![
                self.describe_log(),
                format!(
                    "Node {node} gets a new directory id. It neither votes nor leads until it has caught up with the other nodes."
                ),
            ],
            loses_data: !only_replicas.is_empty(),
            changes,
            next_step: format!(
                "Start node {node}. A majority of the voters must be running without it."
            ),
        };
        plan.list(ONLY_REPLICAS, &only_replicas);
        if !plan.loses_data {
            plan.report.push(
                "Every partition in the backup has another replica. Records after the backup survive only on replicas that were not restored.".to_owned());
        }
        if self.log.voters.get(node).is_some() {
            plan.report.push(WITHOUT_MAJORITY.to_owned());
        }
        Ok(plan)
    }

    fn restore_only_voter(&self) -> Result<Plan, RecoverError> {
        let node = self.meta.node_id;
        let disks = Disks {
            lost: BTreeSet::new(),
            restored: Some(node),
        };
        let report = vec![
            self.describe_log(),
            format!(
                "Node {node} is the only voter, so recovery loses every change of topics, configs, users and ACLs after the backup. \
                 If controllers were added since, empty this directory instead."
            ),
        ];
        let mut plan = self.force(&disks, report)?;
        plan.list(ONLY_REPLICAS, &self.only_replicas());
        plan.next_step = format!("Start node {node}, then restart any other brokers.");
        Ok(plan)
    }

    fn only_replicas(&self) -> PartitionList {
        let mut found = PartitionList::new();
        for topic in self.image.topics() {
            for (index, partition) in (0..).zip(topic.partitions()) {
                if partition.replicas == [self.meta.node_id] {
                    found.entry(topic.name().clone()).or_default().push(index);
                }
            }
        }
        found
    }
}
