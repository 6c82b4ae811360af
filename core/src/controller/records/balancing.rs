//! Bodies of the records about replica placement. Frozen: a change is a new version beside the old one.

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, Uuid};

/// Marks partitions whose replicas an operator chose, or returns them to the balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ManualAssignmentV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// Partitions of the topic.
    pub partitions: Vec<i32>,
    /// Whether the balancer leaves them alone.
    pub is_manual: bool,
}

/// The balancer's goals, whole. The moves are derived from these and the assignments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BalancingV1 {
    /// The default of `seedlog.balance.auto.enable`: true if the cluster was bootstrapped with a balancer.
    pub is_automatic: bool,
    /// Whether a rebalance that an operator requested is in progress.
    pub is_rebalancing: bool,
    /// Brokers that await a rebalance. An automatic one is in progress while one of them is active.
    pub joining: Vec<NodeId>,
    /// Brokers that are being decommissioned.
    pub draining: Vec<NodeId>,
}
