//! Resolves a fault's target role to a node.

use seedlog_core::ids::{Epoch, TopicName, TopicPartition};

use super::Cluster;
use crate::{
    aim::Aim,
    history::PartitionRef,
    linking::{OUTPUT, PARTITIONS},
    node::Probe,
    partition_table, schemas,
};

impl Cluster {
    /// Returns the node that has a role now. A stale leader counts until a probe shows a newer one.
    pub(super) fn aim(&self, at: Aim) -> Option<usize> {
        match at {
            Aim::Controller => {
                let host = |node: usize| self.hosts[node].seat.id;
                self.newest(|node, probe| {
                    let quorum = probe.quorum;
                    (quorum.leader == Some(host(node))).then_some(quorum.epoch)
                })
            }
            Aim::SchemaRegistry => self.leader(&schemas::partition()),
            Aim::Mirror => self.leader(&TopicPartition {
                topic: TopicName::new(PARTITIONS[OUTPUT].0),
                partition: 0,
            }),
            Aim::Leader { partition_ref } => self.leader(&self.partition_ref(partition_ref)?),

            Aim::Follower { partition_ref, nth } => {
                let partition = self.partition_ref(partition_ref)?;
                let leader = self.leader(&partition)?;
                let mut followers = (0..self.hosts.len()).filter(|node| {
                    let probe = self.probe_of(*node).unwrap_or_default();
                    let mut replicas = probe.partitions.iter();
                    *node != leader && replicas.any(|replica| replica.partition == partition)
                });
                followers.nth(nth)
            }
        }
    }

    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<usize> {
        self.newest(|_, probe| {
            let mut partitions = probe.partitions.iter();
            let led = partitions.find(|known| known.leads && known.partition == *partition);
            led.map(|known| known.leader_epoch)
        })
    }

    /// Returns the first node with the highest epoch.
    fn newest(&self, epoch: impl Fn(usize, &Probe) -> Option<Epoch>) -> Option<usize> {
        let mut found: Option<(Epoch, usize)> = None;
        for node in 0..self.hosts.len() {
            let probe = self.probe_of(node).filter(|_| !self.hosts[node].is_double);
            if let Some(epoch) = probe.and_then(|probe| epoch(node, &probe))
                && found.is_none_or(|(newest, _)| epoch > newest)
            {
                found = Some((epoch, node));
            }
        }
        found.map(|(_, node)| node)
    }

    pub(super) fn probe_of(&self, node: usize) -> Option<Probe> {
        let mut probe = Probe::default();
        self.hosts[node].machine.as_ref()?.probe(&mut probe);
        Some(probe)
    }

    /// Returns the broker-visible partition at an index, modulo the partition count.
    fn partition_ref(&self, partition_ref: usize) -> Option<TopicPartition> {
        let partition_table = self.checkers.model().partition_table();
        let partition_ref = partition_ref.checked_rem(partition_table.len())?;
        Some(partition_table::real(
            partition_table.partition(PartitionRef(partition_ref)),
        ))
    }
}
