//! Plans name nodes by their ids, from 1. The simulator keeps its hosts in a list, from 0.

use seedlog_core::ids::NodeId;

/// Returns the id of the host at this index. In a plan, a host that duplicates another's `node.id` goes by this one too.
#[must_use]
pub const fn node_id(index: usize) -> NodeId {
    assert!(index < i32::MAX as usize, "a cluster is small");
    NodeId(index as i32 + 1)
}

/// The inverse of [`node_id`].
///
/// # Panics
///
/// Panics below 1.
#[must_use]
pub const fn node_index(id: NodeId) -> usize {
    assert!(id.0 >= 1, "node ids begin at 1");
    id.0 as usize - 1
}
