//! The moves that lead from the image to the balancer's goals.

use super::{
    growth, is_active,
    layout::{Assignment, Layout},
    name, rebalances_automatically,
};
use crate::{
    controller::{
        decide::DecisionContext,
        image::{MetadataImage, NO_LEADER},
        records::BalancingV1,
    },
    ids::{NodeId, TopicIdPartition},
};

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The moves that have not started.
    pub(super) moves: Vec<Assignment>,
    /// Why a decommission cannot finish in the present state.
    pub(super) obstacle: Option<String>,
    /// The draining brokers that have no replica left.
    pub(super) drained: Vec<NodeId>,
}

impl Plan {
    /// Plans as if the reassignments in progress had completed.
    pub(super) fn new(
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        goals: &BalancingV1,
        include_manual: bool,
    ) -> Self {
        let mut plan = Self {
            drained: goals.draining.clone(),
            ..Self::default()
        };
        let is_rebalancing =
            goals.is_rebalancing || rebalances_automatically(image, context, goals);
        let mut assignments = Vec::with_capacity(image.partition_count());
        for topic in image.topics() {
            for (index, partition) in (0..).zip(topic.partitions()) {
                let key = TopicIdPartition::new(topic.id(), index);
                let from = partition.target_replicas();
                plan.drained.retain(|id| !partition.replicas.contains(id));
                let is_online = partition.leader != NO_LEADER;
                if !is_online && from.iter().any(|id| goals.draining.contains(id)) {
                    plan.obstacle = Some(format!(
                        "{} has no leader to replicate from; bring it online or delete its topic",
                        name(image, key)
                    ));
                }
                let is_movable =
                    is_rebalancing && is_online && (include_manual || !image.is_manual(key));
                assignments.push(Assignment {
                    key,
                    to: from.clone(),
                    from,
                    is_movable,
                });
            }
        }
        let registered = image.brokers();
        let brokers: Vec<NodeId> = registered
            .keys()
            .copied()
            .filter(|id| is_active(image, *id) && !goals.draining.contains(id))
            .collect();
        let left = brokers.len();
        let racks = registered
            .values()
            .filter_map(|broker| Some((broker.id, broker.rack.as_deref()?)));
        let mut layout = Layout::new(assignments, brokers, racks.collect());
        for broker in &goals.draining {
            if let Some(key) = layout.drain(*broker) {
                let factor = image
                    .partition_at(key)
                    .map_or(0, |it| it.target_replicas().len());
                plan.obstacle = Some(format!(
                    "{} has replication factor {factor}, but only {left} live broker(s) would remain; add a broker or lower the replication factor",
                    name(image, key)
                ));
            }
        }
        layout.grow(&growth::wanted_factors(image, &context.layers(image), left));
        if !goals.is_rebalancing {
            layout.pin_single_replicas();
        }
        layout.level_replicas();
        layout.level_leaders();
        plan.moves = layout.into_moves();
        plan
    }
}
