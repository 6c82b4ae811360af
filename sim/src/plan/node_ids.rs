//! Plans name nodes by their ids, from 1. The simulator keeps its hosts in a list, from 0.

use seedlog_core::ids::NodeId;
use serde_json::Value;

/// The members whose numbers are nodes, in the text of a fault.
pub(super) const NODE_MEMBERS: [&str; 5] = ["Node", "first", "forced", "node", "nodes"];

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

/// Returns whether the text of a fault names a node below 1.
pub(super) fn has_invalid_id(value: &Value, is_node: bool) -> bool {
    match value {
        Value::Number(number) => is_node && number.as_i64().is_some_and(|id| id < 1),
        Value::Array(items) => items.iter().any(|item| has_invalid_id(item, is_node)),
        Value::Object(members) => members
            .iter()
            .any(|(name, value)| has_invalid_id(value, NODE_MEMBERS.contains(&name.as_str()))),
        _ => false,
    }
}
