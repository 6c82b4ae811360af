//! Lets tests of a task's owner run without a runtime.

use super::ShardId;
use crate::ids::Epoch;

impl ShardId {
    pub(in crate::coordinator) const fn first_load(epoch: Epoch) -> Self {
        Self {
            index: 0,
            epoch,
            load: 1,
            committed: 0,
        }
    }
}
