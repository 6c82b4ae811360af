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
use crate::{checker::Violation, history::Place, node::Probe, time::SimTime};

#[derive(Debug, Default)]
pub(crate) struct ReplicaSets {
    committed: BTreeMap<Place, PartitionImage>,
    /// The partition epoch in which a reassignment last added a replica.
    added: BTreeMap<(usize, Place), i32>,
    /// Removed replicas. If one was added again, its broker has not seen that and may still delete the log.
    removed: BTreeSet<(usize, Place)>,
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

    pub(crate) fn is_removed(&self, node: usize, place: Place) -> bool {
        self.removed.contains(&(node, place))
    }

    pub(crate) fn removed_from(&self, node: usize) -> impl Iterator<Item = Place> {
        self.removed
            .range((node, Place(0))..(node + 1, Place(0)))
            .map(|(_, place)| *place)
    }

    /// Whether the replica that a node had in a partition epoch may have been replaced by an empty one.
    pub(crate) fn was_added_since(&self, node: usize, place: Place, partition_epoch: i32) -> bool {
        self.added
            .get(&(node, place))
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
        place: Place,
        is_unclean: bool,
        end: i64,
    ) -> Option<()> {
        let image = &self.metadata.image;
        let topic = image.topic_by_id(self.places.topic_id(place)?)?;
        let now = topic
            .partition(self.places.partition(place).partition)?
            .clone();
        let Some(before) = self.replica_sets.committed.insert(place, now.clone()) else {
            let holders = self.nodes_of(&[&now.isr[..], &now.last_known_elr].concat());
            self.partitions[place.0].holders.create(holders);
            return None;
        };
        let (replicas, leader) = (self.nodes_of(&now.replicas), self.node(now.leader));
        let state = &mut self.partitions[place.0];
        state.see_assignment(at, &replicas, leader);
        let factor = now.replicas.len() - now.adding_replicas.len();
        if factor != before.replicas.len() - before.adding_replicas.len() {
            (state.guarantee.copies, state.settings.copies) = (factor, factor);
            let configs = super::metadata::promises(image, topic.name().as_str(), &self.nodes);
            state.configure(&configs, end);
        }
        if let Some(guarantee) = self.broken_by(place, &before, &now).filter(|_| !is_unclean) {
            let ends = self.copies(place).iter();
            let ends: Vec<_> = ends
                .map(|(node, replica)| (node + 1, replica.end))
                .collect();
            let (name, committed) = (self.places.partition(place), self.committed_end(place));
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
                sets.added.insert((node, place), now.partition_epoch);
            } else if !now.replicas.contains(id) {
                sets.removed.insert((node, place));
            } else if is_unclean && *id == now.leader && sets.is_removed(node, place) {
                self.partitions[place.0].replicas.truncate(node, 0);
            }
        }
        Some(())
    }

    /// Forgets a node's removed replicas once it has dropped or replaced them. Until then they are checked like any other.
    pub(super) fn forget_removed(&mut self, at: SimTime, node: usize, probe: &Probe) {
        let places: Vec<Place> = self.replica_sets.removed_from(node).collect();
        for place in places {
            let sets = &mut self.replica_sets;
            if let Some(shown) = probe
                .assigned
                .iter()
                .find(|it| it.partition == *self.places.partition(place))
            {
                let is_assigned = sets.committed[&place].replicas.contains(&self.nodes[node]);
                if !is_assigned || sets.was_added_since(node, place, shown.partition_epoch) {
                    continue;
                }
                sets.removed.remove(&(node, place));
            }
            let state = &mut self.partitions[place.0];
            state.replicas.remove(at, node);
            state.offline.remove(&node);
            state.losses.regain(node, i64::MAX);
        }
    }

    fn broken_by(
        &self,
        place: Place,
        before: &PartitionImage,
        now: &PartitionImage,
    ) -> Option<&'static str> {
        let is_complete = |node: usize| {
            let end = self
                .log_end(node, place)
                .filter(|_| !self.replica_sets.is_removed(node, place));
            // The controller cannot know of a loss before the broker registers again.
            end.unwrap_or(0).max(self.local_start(place)) >= self.committed_end(place)
                || self.has_gap(node, place)
                || self.is_beyond(node)
                || self.is_corrupt_on(node, place)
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
        (shrinks && now.isr.len() < self.partitions[place.0].settings.newest_min_isr())
            .then_some("a reassignment never takes the ISR below the min ISR")
    }
}
