//! Follows each partition's replica set through the committed metadata log, and compares every change with the replicas' logs.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    controller::{
        image::{MetadataImage, PartitionImage},
        records::Record,
    },
    ids::NodeId,
};

use super::ReferenceModel;
use crate::{checker::Violation, history::PartitionRef, node::Probe, time::SimTime};

#[derive(Debug, Default)]
pub(crate) struct ReplicaSets {
    committed: BTreeMap<PartitionRef, PartitionImage>,
    /// The partition epoch in which a reassignment last added a replica.
    added: BTreeMap<(usize, PartitionRef), i32>,
    /// Removed replicas. If one was added again, its broker has not seen that and may still delete the log.
    removed: BTreeSet<(usize, PartitionRef)>,
    /// A broker joined, and no operator has changed a topic or an assignment since.
    has_grown: bool,
    pub(crate) has_manual: bool,
    pub(crate) draining: Vec<NodeId>,
    pub(crate) violation: Option<Violation>,
}

impl ReplicaSets {
    pub(super) fn before_replay(&mut self, image: &MetadataImage, record: &Record) {
        let chosen: Vec<&NodeId> = match record {
            Record::Partition(it) => it.isr.iter().collect(),
            Record::PartitionChange(it) => {
                // A record that names the present leader only raises the epoch.
                let topic = image.topic_by_id(it.topic_id);
                let before = topic.and_then(|topic| topic.partition(it.partition_id));
                let elected =
                    (it.leader.iter()).filter(|id| before.is_none_or(|it| it.leader != **id));
                it.isr.iter().flatten().chain(elected).collect()
            }
            _ => Vec::new(),
        };
        if chosen
            .into_iter()
            .filter_map(|id| image.broker(*id))
            .any(|it| !it.is_active())
        {
            self.violation.get_or_insert_with(|| Violation {
                checker: "UncleanExclusion",
                offset: None,
                guarantee: "no fenced or stopping broker is elected or joins an ISR",
                seen: format!("{record:?}"),
            });
        }
        match record {
            Record::RegisterBroker(it) if image.broker(it.broker_id).is_none() => {
                self.has_grown = true
            }
            Record::Partition(_) | Record::RemoveTopic(_) => self.has_grown = false,
            Record::ManualAssignment(_) => self.has_manual = true,
            Record::Balancing(goals) => self.draining.clone_from(&goals.draining),
            _ => {}
        }
    }

    pub(crate) const fn expects_balance(&self) -> bool {
        self.has_grown && !self.has_manual
    }

    pub(crate) fn is_removed(&self, node: usize, partition_ref: PartitionRef) -> bool {
        self.removed.contains(&(node, partition_ref))
    }

    pub(crate) fn removed_from(&self, node: usize) -> impl Iterator<Item = PartitionRef> {
        self.removed
            .range((node, PartitionRef(0))..(node + 1, PartitionRef(0)))
            .map(|(_, partition_ref)| *partition_ref)
    }

    /// Whether the replica that a node had in a partition epoch may have been replaced by an empty one.
    pub(crate) fn was_added_since(
        &self,
        node: usize,
        partition_ref: PartitionRef,
        partition_epoch: i32,
    ) -> bool {
        self.added
            .get(&(node, partition_ref))
            .is_some_and(|added| *added > partition_epoch)
    }
}

impl ReferenceModel {
    pub(crate) const fn committed_image(&self) -> &MetadataImage {
        &self.metadata.image
    }

    /// A record that ends at `end` changed a partition.
    pub(super) fn see_replicas(
        &mut self,
        at: SimTime,
        partition_ref: PartitionRef,
        is_unclean: bool,
        end: i64,
    ) -> Option<()> {
        let image = &self.metadata.image;
        let topic = image.topic_by_id(self.partition_table.topic_id(partition_ref)?)?;
        let now = topic
            .partition(self.partition_table.partition(partition_ref).partition)?
            .clone();
        let Some(before) = self
            .replica_sets
            .committed
            .insert(partition_ref, now.clone())
        else {
            let holders = self.nodes_of(&[&now.isr[..], &now.last_known_elr].concat());
            self.partitions[partition_ref.0].holders.create(holders);
            return None;
        };
        let (replicas, leader) = (self.nodes_of(&now.replicas), self.node(now.leader));
        let state = &mut self.partitions[partition_ref.0];
        state.see_assignment(at, &replicas, leader);
        let factor = now.replicas.len() - now.adding_replicas.len();
        if factor != before.replicas.len() - before.adding_replicas.len() {
            (
                state.guarantee.replication_factor,
                state.settings.replication_factor,
            ) = (factor, factor);
            let configs = super::metadata::guarantees(image, topic.name().as_str(), &self.nodes);
            state.configure(&configs, end);
        }
        if let Some(guarantee) = self
            .broken_by(partition_ref, &before, &now)
            .filter(|_| !is_unclean)
        {
            let ends = self.replicas(partition_ref).iter();
            let ends: Vec<_> = ends
                .map(|(node, replica)| (node + 1, replica.end))
                .collect();
            let (name, committed) = (
                self.partition_table.partition(partition_ref),
                self.committed_end(partition_ref),
            );
            let seen = format!(
                "{name} is committed up to {committed}, (broker, log end) is {ends:?}, and it changes from {before:?} to {now:?}"
            );
            self.replica_sets.violation.get_or_insert(Violation {
                checker: "ReplicaMoves",
                offset: None,
                guarantee,
                seen,
            });
        }
        for id in before.replicas.iter().chain(&now.replicas) {
            let node = self.node(*id)?;
            let sets = &mut self.replica_sets;
            if !before.replicas.contains(id) {
                sets.added
                    .insert((node, partition_ref), now.partition_epoch);
            } else if !now.replicas.contains(id) {
                sets.removed.insert((node, partition_ref));
            } else if is_unclean && *id == now.leader && sets.is_removed(node, partition_ref) {
                self.partitions[partition_ref.0].replicas.truncate(node, 0);
            }
        }
        Some(())
    }

    /// Forgets a node's removed replicas once it has dropped or replaced them. Until then they are checked like any other.
    pub(super) fn forget_removed(&mut self, at: SimTime, node: usize, probe: &Probe) {
        let partition_refs: Vec<PartitionRef> = self.replica_sets.removed_from(node).collect();
        for partition_ref in partition_refs {
            let sets = &mut self.replica_sets;
            if let Some(shown) = probe
                .assigned
                .iter()
                .find(|it| it.partition == *self.partition_table.partition(partition_ref))
            {
                let is_assigned = sets.committed[&partition_ref]
                    .replicas
                    .contains(&self.nodes[node]);
                if !is_assigned || sets.was_added_since(node, partition_ref, shown.partition_epoch)
                {
                    continue;
                }
                sets.removed.remove(&(node, partition_ref));
            }
            let state = &mut self.partitions[partition_ref.0];
            state.replicas.remove(at, node);
            state.offline.remove(&node);
            state.losses.regain(node, i64::MAX);
        }
    }

    fn broken_by(
        &self,
        partition_ref: PartitionRef,
        before: &PartitionImage,
        now: &PartitionImage,
    ) -> Option<&'static str> {
        let is_complete = |node: usize| {
            let end = self
                .log_end(node, partition_ref)
                .filter(|_| !self.replica_sets.is_removed(node, partition_ref));
            // The controller cannot know of a loss before the broker registers again.
            end.unwrap_or(0).max(self.local_start(partition_ref))
                >= self.committed_end(partition_ref)
                || self.has_gap(node, partition_ref)
                || self.is_beyond(node)
                || self.is_corrupt_on(node, partition_ref)
        };
        let mut admitted = before
            .adding_replicas
            .iter()
            .filter(|id| now.isr.contains(id) && !before.isr.contains(id));
        if !admitted.all(|id| self.node(*id).is_some_and(is_complete)) {
            return Some("an added replica joins the ISR only with all committed records");
        }
        if before.replicas.iter().all(|id| now.replicas.contains(id)) {
            return None;
        }
        if before
            .adding_replicas
            .iter()
            .any(|id| now.replicas.contains(id) && !now.isr.contains(id))
        {
            return Some("old replicas are removed only after the new ones have joined the ISR");
        }
        let shrinks = before
            .isr
            .iter()
            .chain(&before.elr)
            .any(|id| !now.replicas.contains(id));
        (shrinks && now.isr.len() < self.partitions[partition_ref.0].settings.newest_min_isr())
            .then_some("a reassignment never takes the ISR below the min ISR")
    }
}
