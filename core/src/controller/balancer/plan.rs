//! The moves that lead from the image to the balancer's goals.

use std::collections::BTreeMap;

use super::{
    growth, is_active,
    layout::{Assignment, Brokers, Disk, Layout, Weight},
    loads::{Loads, room},
    name, rebalances_automatically,
    slices::{Budget, Sliced},
};
use crate::{
    controller::{
        decide::DecisionContext,
        image::{MetadataImage, NO_LEADER, published::is_cordoned, without},
        records::BalancingV1,
    },
    ids::{NodeId, TopicIdPartition},
    protocol::private::DiskUse,
};

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The moves that have not started.
    pub(super) moves: Vec<Assignment>,
    obstacle: Option<Obstacle>,
    /// The draining brokers that have no replica left.
    pub(super) drained: Vec<NodeId>,
    /// Each reported disk, before and after the moves.
    pub(super) disks: Vec<(NodeId, DiskUse, DiskUse)>,
}

/// Why a partition cannot leave a draining broker.
#[derive(Clone, Copy, Debug)]
enum Obstacle {
    Leaderless(TopicIdPartition),
    /// The partition, its replication factor, and the number of brokers that remain.
    Stranded(TopicIdPartition, usize, usize),
}

/// What a plan is for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Purpose<'a> {
    pub(super) goals: &'a BalancingV1,
    pub(super) include_manual: bool,
    /// Whether bytes move even if the goals ask for no rebalance.
    pub(super) relieves_disks: bool,
}

impl Plan {
    /// Copies the assignments, and plans as if the reassignments in progress had completed.
    pub(super) fn begin(
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        loads: &Loads,
        purpose: Purpose<'_>,
    ) -> Sliced<Self> {
        let goals = purpose.goals.clone();
        let is_rebalancing =
            goals.is_rebalancing || rebalances_automatically(image, context, &goals);
        let mut plan = Self {
            drained: goals.draining.clone(),
            ..Self::default()
        };
        let is_movable = |key: TopicIdPartition| {
            (is_rebalancing || purpose.relieves_disks)
                && (purpose.include_manual || !image.is_manual(key))
        };
        let assignments = plan.copy_assignments(image, loads, &goals, is_movable);

        let brokers = brokers(image, loads, &goals);
        let left = brokers.sharing.len();
        let factors = growth::wanted_factors(image, &context.layers(image), left);
        let disks = Vec::from_iter(loads.disks(image));
        let budget = Budget::new(context.planted);
        Sliced::new(async move {
            let mut layout = Layout::new(assignments, brokers, budget).await;
            let before = Vec::from_iter(disks.iter().map(|it| planned_use(&layout, *it)));
            for broker in &goals.draining {
                if let Some((key, factor)) = layout.drain(*broker).await {
                    plan.obstacle = Some(Obstacle::Stranded(key, factor, left));
                }
            }

            if is_rebalancing {
                layout.grow(&factors).await;
            }
            if !goals.is_rebalancing {
                layout.pin_single_replicas();
            }
            level(&mut layout, is_rebalancing).await;

            let both = disks.into_iter().zip(before);
            plan.disks =
                Vec::from_iter(both.map(|(it, before)| (it.0, before, planned_use(&layout, it))));
            plan.moves = layout.into_moves().await;
            plan
        })
    }

    /// Returns why a decommission cannot finish, as of this plan.
    pub(super) fn obstacle(&self, image: &MetadataImage) -> Option<String> {
        Some(match self.obstacle? {
            Obstacle::Leaderless(key) => format!(
                "{} has no leader to replicate from; bring it online or delete its topic",
                name(image, key)?
            ),
            Obstacle::Stranded(key, factor, left) if factor > left => format!(
                "{} has replication factor {factor}, but only {left} live broker(s) would remain; add a broker or lower the replication factor",
                name(image, key)?
            ),
            Obstacle::Stranded(key, ..) => format!(
                "every broker that could take {} is cordoned or lacks the disk space; uncordon one, add space or add a broker",
                name(image, key)?
            ),
        })
    }

    fn copy_assignments(
        &mut self,
        image: &MetadataImage,
        loads: &Loads,
        goals: &BalancingV1,
        is_movable: impl Fn(TopicIdPartition) -> bool,
    ) -> Vec<Assignment> {
        let mut assignments = Vec::with_capacity(image.partition_count());
        for topic in image.topics() {
            for (index, partition) in (0..).zip(topic.partitions()) {
                let key = TopicIdPartition::new(topic.id(), index);
                let from = partition.target_replicas();
                self.drained.retain(|id| !partition.replicas.contains(id));
                let is_online = partition.leader != NO_LEADER;
                if !is_online && from.iter().any(|id| goals.draining.contains(id)) {
                    self.obstacle = Some(Obstacle::Leaderless(key));
                }
                assignments.push(Assignment {
                    key,
                    to: from.clone(),
                    from,
                    is_movable: is_online && is_movable(key),
                    load: loads.of(key),
                });
            }
        }
        assignments
    }
}

/// Counts come first, since the steps by weight keep them.
pub(super) async fn level(layout: &mut Layout, is_rebalancing: bool) {
    if is_rebalancing {
        layout.level_replicas().await;
    }
    if layout.level(Weight::Bytes).await || is_rebalancing {
        layout.level_leaders().await;
    }
    if is_rebalancing {
        layout.level(Weight::Traffic).await;
    }
}

fn planned_use(layout: &Layout, (broker, disk): (NodeId, DiskUse)) -> DiskUse {
    let bytes = layout.replica_bytes(broker);
    DiskUse::new(
        bytes,
        disk.capacity_bytes.saturating_sub(bytes),
        disk.capacity_bytes,
    )
}

fn brokers(image: &MetadataImage, loads: &Loads, goals: &BalancingV1) -> Brokers {
    let (mut brokers, mut racks) = (Brokers::default(), BTreeMap::new());
    for (&id, broker) in image.brokers() {
        if is_active(image, id) && !goals.draining.contains(&id) {
            brokers.sharing.push(id);
        }
        if is_cordoned(image, id) {
            brokers.cordoned.insert(id);
        }
        if let Some(rack) = &broker.rack {
            let next = racks.len();
            brokers.racks.insert(id, *racks.entry(rack).or_insert(next));
        }
    }

    brokers.lacks_sizes = !loads.is_complete(image);
    let copying = bytes_being_copied(image, loads);
    for (id, disk) in loads.disks(image) {
        let disk = Disk {
            capacity_bytes: disk.capacity_bytes,
            room_bytes: room(disk).saturating_sub(copying.get(&id).copied().unwrap_or(0)),
        };
        brokers.disks.insert(id, disk);
    }
    brokers
}

/// Returns the whole size of the replicas that each broker is still copying, for anyone's reassignment.
pub(super) fn bytes_being_copied(image: &MetadataImage, loads: &Loads) -> BTreeMap<NodeId, u64> {
    let mut bytes: BTreeMap<NodeId, u64> = BTreeMap::new();
    for (key, partition) in image.reassignments() {
        for broker in without(&partition.incoming_replicas(), &partition.isr) {
            let sum = bytes.entry(broker).or_default();
            *sum = sum.saturating_add(loads.of(key).bytes);
        }
    }
    bytes
}
