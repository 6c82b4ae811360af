//! The parameters for adding a partition to the table.

use std::sync::Arc;

use super::{LeaderAssignment, TopicSettings};
use crate::{
    ids::{TopicPartition, Uuid},
    log::OpenHint,
    storage::FilePath,
};

/// A partition to be added.
#[derive(Debug)]
pub struct NewPartition {
    /// The topic name and partition index.
    pub name: TopicPartition,
    /// Its topic's id.
    pub topic_id: Uuid,
    /// The log directory.
    pub root: FilePath,
    /// The checkpointed state to open the log with.
    pub hint: OpenHint,
    /// The topic's configs.
    pub settings: Arc<TopicSettings>,
    /// The committed leader, replicas and ISR.
    pub assignment: LeaderAssignment,
    /// Whether the log was shut down cleanly or is new, so that a clean shutdown need not open it.
    pub vouched: bool,
}
