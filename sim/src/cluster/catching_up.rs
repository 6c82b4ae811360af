//! Bounds the time that followers need to catch up with their leaders.

use std::collections::BTreeMap;

use seedlog_core::ids::{NodeId, TopicPartition};

use super::{Cluster, Surroundings};
use crate::node::{PartitionProbe, Probe};

/// Returns the longest fault-free fetch round: request, response, read, write and fsync, with all three completions delayed.
pub(super) fn round_nanos(surroundings: &Surroundings) -> u64 {
    let (link, disk) = (&surroundings.links, &surroundings.disks);
    2 * link.delay.1 + 2 * disk.op.1 + 4 * disk.sync.1
}

impl Cluster {
    /// Returns the number of fetches from an offset to the leader's log end, plus one to report that position.
    fn rounds_from(&self, leader: usize, partition: &TopicPartition, from: i64) -> u64 {
        let disk = &self.hosts[leader].device.disk;
        let asked = self.hosts[leader].seat.config.properties.get(FETCH_SIZE);
        let asked = asked.and_then(|bytes| bytes.parse().ok());
        let asked: usize = asked.unwrap_or(FETCH_BYTES);
        let mut rounds = 1;
        for segment in disk.segments(&partition.to_string()).into_iter().rev() {
            let batches = disk.batches(segment);
            if batches.last().is_none_or(|batch| batch.last < from) {
                continue;
            }
            let mut room = 0;
            for batch in batches.iter().filter(|batch| batch.last >= from) {
                let size = batch.end - batch.at;
                if size > room {
                    // A response includes its first batch regardless of size.
                    rounds += 1;
                    room = asked;
                }
                room = room.saturating_sub(size);
            }
        }
        rounds
    }
}

/// Returns each partition's leader: its node and its replica.
///
/// During a handover the old leader may resign before the new one learns of its election. The elected replica counts then, or the
/// partition would seem to have no lag.
fn leaders(
    probes: &[(usize, Vec<PartitionProbe>)],
    id_of: impl Fn(usize) -> NodeId,
) -> BTreeMap<&TopicPartition, (usize, &PartitionProbe)> {
    let mut replicas: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (node, partitions) in probes {
        for replica in partitions {
            let entry = replicas.entry(&replica.partition).or_default();
            entry.push((*node, replica));
        }
    }
    let leaders = replicas.into_iter().filter_map(|(partition, replicas)| {
        let (_, newest) = replicas
            .iter()
            .max_by_key(|(_, replica)| (replica.leads, replica.leader_epoch))?;
        let leader = replicas
            .iter()
            .find(|(node, replica)| newest.leader == Some(id_of(*node)) && !replica.offline)?;
        Some((partition, *leader))
    });
    leaders.collect()
}

/// The config for a follower's fetch size, and its default.
const FETCH_SIZE: &str = "replica.fetch.max.bytes";
const FETCH_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use seedlog_core::ids::{Epoch, Uuid};

    use super::*;

    /// Returns the leading node, given the leader epoch and the leader that each node knows.
    fn leader(views: &[(i32, Option<usize>)]) -> Option<usize> {
        let id_of = |node| NodeId(i32::try_from(node).unwrap() + 1);
        let probes = views.iter().enumerate().map(|(node, (epoch, leader))| {
            let replica = PartitionProbe {
                partition: crate::partition_table::topic_partition("orders", 0),
                topic_id: Uuid::ZERO,
                place: None,
                start: 0,
                end: 10,
                written: 10,
                flushed: 10,
                high_watermark: 10,
                leader_epoch: Epoch(*epoch),
                leads: *leader == Some(node),
                leader: leader.map(id_of),
                partition_epoch: *epoch,
                isr: Vec::new(),
                maximal_isr: Vec::new(),
                is_isr_changing: false,
                follower_ends: Vec::new(),
                epochs: Vec::new(),
                offline: false,
                durable: true,
            };
            (node, vec![replica])
        });
        let probes: Vec<_> = probes.collect();
        leaders(&probes, id_of).pop_first().map(|(_, led)| led.0)
    }

    #[test]
    fn lag_is_measured_at_every_step_of_a_handover() {
        let (old, new) = ((9, Some(1)), (10, Some(0)));
        assert_eq!(leader(&[old, old, new]), Some(1));
        assert_eq!(leader(&[old, new, old]), Some(0), "neither leads");
        assert_eq!(leader(&[new, old, old]), Some(0), "both lead");
        assert_eq!(leader(&[new, new, new]), Some(0));
    }

    #[test]
    fn partition_without_a_running_leader_gets_no_extra_time() {
        assert_eq!(leader(&[(9, Some(1)), (10, None)]), None);
        assert_eq!(leader(&[(10, Some(2)), (10, Some(2))]), None);
    }
}
