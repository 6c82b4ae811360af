//! Selects a consumer's preferred read replica by rack (KIP-392).

use super::{FollowerProgress, Leadership};
use crate::{
    ids::{NodeId, Offset},
    time::Instant,
};

/// A replica that a consumer could read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableReplica<'a> {
    /// The replica's broker id.
    pub node: NodeId,
    /// Its rack; empty if it names none.
    pub rack: &'a str,
    /// One past its last record.
    pub end: Offset,
    /// When the replica was last caught up; `None` for the leader.
    pub caught_up: Option<Instant>,
}

impl Leadership {
    /// Returns the followers that may serve a consumer at this offset. A follower outside the ISR may lag for ever, and one
    /// that does not hold the offset cannot serve it.
    pub(crate) fn readable_followers(
        &self,
        fetch_offset: Offset,
    ) -> impl Iterator<Item = (NodeId, &FollowerProgress)> {
        let isr = self.isr();
        self.followers().filter(move |(node, follower)| {
            isr.contains(node)
                && follower.end().is_some_and(|end| end >= fetch_offset)
                && follower
                    .log_start()
                    .is_some_and(|start| start <= fetch_offset)
        })
    }
}

/// Selects like Kafka's `RackAwareReplicaSelector`: the leader if it is in the consumer's rack, otherwise that rack's most
/// caught-up follower. With `None` the consumer stays with the leader.
#[must_use]
pub fn preferred_read_replica(
    client_rack: &str,
    leader_rack: &str,
    followers: &[ReadableReplica<'_>],
) -> Option<NodeId> {
    if client_rack.is_empty() || client_rack == leader_rack {
        return None;
    }
    followers
        .iter()
        .filter(|replica| replica.rack == client_rack)
        .max_by_key(|replica| (replica.end, replica.caught_up, replica.node))
        .map(|replica| replica.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: i32, rack: &'static str, end: Offset) -> ReadableReplica<'static> {
        ReadableReplica {
            node: NodeId(node),
            rack,
            end,
            caught_up: Some(Instant::ORIGIN),
        }
    }

    #[test]
    fn consumer_reads_from_its_rack_and_there_from_whoever_has_most() {
        let followers = [
            replica(2, "a", 10),
            replica(3, "b", 10),
            replica(4, "b", 12),
        ];
        let preferred = |rack, leader| preferred_read_replica(rack, leader, &followers);
        assert_eq!(preferred("b", "c"), Some(NodeId(4)));
        assert_eq!(preferred("a", "c"), Some(NodeId(2)));
        assert_eq!(preferred("b", "b"), None, "the leader is as near");
        assert_eq!(preferred("d", "c"), None, "nobody is near");
        assert_eq!(preferred("", ""), None, "the consumer names no rack");
    }

    #[test]
    fn consumer_without_a_rack_is_not_sent_to_a_follower_without_one() {
        assert_eq!(preferred_read_replica("", "a", &[replica(2, "", 10)]), None);
    }
}
