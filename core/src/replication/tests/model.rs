//! A fault-free model controller for one partition. Each broker reads its metadata log at its own pace.

use std::collections::BTreeMap;

use crate::ids::{Epoch, NodeId};

#[derive(Clone, Debug)]
pub(super) enum Record {
    Partition(Assigned),
    Broker {
        node: NodeId,
        epoch: i64,
        is_active: bool,
    },
}

/// The partition as committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assigned {
    pub(super) leader: Option<NodeId>,
    pub(super) epoch: Epoch,
    pub(super) partition_epoch: i32,
    pub(super) isr: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug)]
struct Member {
    epoch: i64,
    is_active: bool,
}

pub(super) struct Controller {
    pub(super) log: Vec<Record>,
    pub(super) partition: Assigned,
    elr: Vec<NodeId>,
    members: BTreeMap<NodeId, Member>,
    replicas: Vec<NodeId>,
    min_isr: usize,
}

impl Controller {
    pub(super) fn new(replicas: &[NodeId], min_isr: usize) -> Self {
        let partition = Assigned {
            leader: None,
            epoch: Epoch(0),
            partition_epoch: 0,
            isr: replicas.to_vec(),
        };
        Self {
            log: vec![Record::Partition(partition.clone())],
            partition,
            elr: Vec::new(),
            members: BTreeMap::new(),
            replicas: replicas.to_vec(),
            min_isr,
        }
    }

    pub(super) fn replicas(&self) -> &[NodeId] {
        &self.replicas
    }

    /// Registers a new incarnation. Returns its broker epoch and its position in the metadata log.
    pub(super) fn register(&mut self, node: NodeId) -> (i64, usize) {
        let epoch = i64::try_from(self.log.len()).unwrap();
        self.members.insert(
            node,
            Member {
                epoch,
                is_active: false,
            },
        );
        self.log.push(Record::Broker {
            node,
            epoch,
            is_active: false,
        });
        self.fenced(node);
        (epoch, self.log.len())
    }

    /// Unfences a broker that has applied its own registration.
    pub(super) fn heartbeat(&mut self, node: NodeId, epoch: i64, applied: usize) {
        let Some(member) = self.members.get_mut(&node) else {
            return;
        };
        if member.epoch != epoch {
            return;
        }
        if !member.is_active && applied >= self.log.len() {
            member.is_active = true;
            self.log.push(Record::Broker {
                node,
                epoch,
                is_active: true,
            });
            self.elect();
        }
    }

    fn active<'a>(&'a self, nodes: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
        nodes.iter().copied().filter(|node| self.is_active(*node))
    }

    fn is_active(&self, node: NodeId) -> bool {
        self.members
            .get(&node)
            .is_some_and(|member| member.is_active)
    }

    fn fenced(&mut self, node: NodeId) {
        let partition = self.partition.clone();
        let mut isr = partition.isr.clone();
        if isr.len() > 1 {
            isr.retain(|member| *member != node);
        }
        if partition.leader == Some(node) {
            let next = self.active(&isr).find(|next| *next != node);
            self.commit(isr, Some(next));
            self.elect();
        } else if isr != partition.isr {
            self.commit(isr, None);
        }
    }

    /// Elects a leader if there is none: of the ISR, else of the ELR.
    fn elect(&mut self) {
        if self.partition.leader.is_some() {
            return;
        }
        let isr = self.partition.isr.clone();
        let in_sync = self.active(&isr).next();
        let eligible = self.active(&self.elr).next();
        if let Some(next) = in_sync {
            self.commit(isr, Some(Some(next)));
        } else if let Some(next) = eligible {
            // The old ISR's members stay electable until the new leader commits without them.
            self.commit(vec![next], Some(Some(next)));
        }
    }

    fn commit(&mut self, isr: Vec<NodeId>, leader: Option<Option<NodeId>>) {
        let partition = &mut self.partition;
        let left = partition.isr.iter().filter(|node| !isr.contains(node));
        self.elr.extend(left);
        self.elr.retain(|node| !isr.contains(node));
        if isr.len() >= self.min_isr {
            self.elr.clear();
        }
        partition.isr = isr;
        partition.partition_epoch += 1;
        if let Some(leader) = leader {
            partition.leader = leader;
            partition.epoch = Epoch(partition.epoch.0 + 1);
        }
        self.log.push(Record::Partition(self.partition.clone()));
    }
}
