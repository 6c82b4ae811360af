//! Changes a partition's ISR, ELR and leader together (KIP-966).
//!
//! | proposed ISR | ELR | leader |
//! | --- | --- | --- |
//! | at least min ISR | empty | the present one while it is in the ISR and fit, else the first fit ISR member |
//! | smaller | its members and those that left the ISR, except after an unclean restart | as above |
//! | empty | as above | an ELR member, which becomes the ISR; else the winner of a [log comparison](super::log_election); else none |
//!
//! A replica that leaves both sets joins the last known ELR. It stays there until the leader confirms an ISR without it, and
//! the leader commits nothing before that. An ISR that shrinks onto a dead leader therefore strands no intact replica.
//!
//! Below feature level 4 no logs are compared: the last leader is elected once the ELR is empty.

use super::{
    DecisionContext,
    election_config::ElectionConfig,
    log_election::{self, Comparison, LogReports},
    partitions::moved_directories,
};
use crate::{
    controller::{
        Capability,
        image::{MetadataImage, NO_LEADER, PartitionImage},
        records::PartitionChangeV1,
    },
    ids::{NodeId, TopicIdPartition, Uuid},
    planted::{Planted, PlantedSet},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Any replica that can lead without data loss, preferring the current leader.
    Online,
    /// As [`Self::Online`], but the preferred replica if it can lead.
    Preferred,
    /// As [`Self::Online`], but falls back to any live replica.
    Unclean,
}

/// Why a replica leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElectionBasis {
    /// It is in the ISR or the ELR.
    Eligible,
    /// It has the best log, and enough replicas have reported.
    BestLog,
    /// It may lack committed records.
    Unclean,
}

/// A proposed change of one partition.
pub(super) struct Proposal<'image> {
    pub(super) image: &'image MetadataImage,
    pub(super) planted: PlantedSet,
    /// The reported logs, if the caller has them.
    pub(super) reports: Option<&'image LogReports>,
    /// Whether the leader proposes this ISR, which shows that it is alive.
    pub(super) is_from_leader: bool,
    pub(super) partition: &'image PartitionImage,
    /// The proposed ISR.
    pub(super) isr: Vec<NodeId>,
    /// The proposed leader recovery state.
    pub(super) leader_recovering: bool,
    /// A replica that may have lost records.
    pub(super) restarted_uncleanly: Option<NodeId>,
    pub(super) election: Election,
    /// The leader to use if an unclean election finds no usable replica.
    pub(super) last_resort: Option<NodeId>,
    /// The effective `min.insync.replicas`.
    pub(super) min_isr: usize,
    /// Whether a broker may lead the partition at all.
    pub(super) may_lead: &'image dyn Fn(NodeId) -> bool,
}

impl<'image> Proposal<'image> {
    /// Proposes a new election. Members that cannot lead leave the ISR together, so that all become ELR members if none remains.
    pub(super) fn new(
        (image, context): (&'image MetadataImage, &DecisionContext<'_>),
        partition: &'image PartitionImage,
        election_config: ElectionConfig,
        may_lead: &'image dyn Fn(NodeId) -> bool,
    ) -> Self {
        let election = if election_config.unclean {
            Election::Unclean
        } else {
            Election::Online
        };
        Self {
            image,
            planted: context.planted,
            reports: None,
            is_from_leader: false,
            partition,
            isr: partition
                .isr
                .iter()
                .copied()
                .filter(|id| may_lead(*id))
                .collect(),
            leader_recovering: partition.leader_recovering,
            restarted_uncleanly: None,
            election,
            last_resort: None,
            min_isr: election_config.min_isr.min(partition.replication_factor()),
            may_lead,
        }
    }

    pub(super) fn without(mut self, broker: NodeId) -> Self {
        self.isr.retain(|id| *id != broker);
        self
    }

    /// Returns the resulting change, if any.
    pub(super) fn decide(&self, topic_id: Uuid, partition_id: i32) -> Option<PartitionChangeV1> {
        let partition = self.partition;
        let mut change = PartitionChangeV1::none(topic_id, partition_id);
        let mut isr = self.isr.clone();
        let mut elr = self.eligible();
        let (leader, grounds) = self.elect(&elr, TopicIdPartition::new(topic_id, partition_id));
        let mut recovering = self.leader_recovering;
        if leader != partition.leader {
            change.leader = Some(leader);
            if grounds != ElectionBasis::Eligible || elr.contains(&leader) {
                isr = vec![leader];
                elr.retain(|id| *id != leader && grounds != ElectionBasis::Unclean);
                recovering |= grounds == ElectionBasis::Unclean;
                change.directories = moved_directories(self.image, partition, &isr);
            }
        }
        // The new leader alone may satisfy a min ISR that was lowered while the partition was leaderless. The others then fall
        // behind.
        if isr.len() >= self.min_isr {
            elr.clear();
        }
        let last_known = self.last_known_elr((leader, grounds), &isr, &elr);
        // This list follows the replicas' order, which a reassignment changes. A new order alone is not worth a record.
        change.last_known_elr =
            (!has_same_members(&last_known, &partition.last_known_elr)).then_some(last_known);
        change.isr = (isr != partition.isr).then_some(isr);
        change.elr = (elr != partition.elr).then_some(elr);
        // Replay recognises an unclean election by this field.
        change.leader_recovering = (recovering != partition.leader_recovering
            || grounds == ElectionBasis::Unclean && self.compares_logs())
        .then_some(recovering);
        (!change.is_none()).then_some(change)
    }

    fn compares_logs(&self) -> bool {
        self.image.supports(Capability::LogComparison)
            && !self.planted.has(Planted::LAST_LEADER_WINS)
    }

    fn last_known_elr(
        &self,
        (leader, grounds): (NodeId, ElectionBasis),
        isr: &[NodeId],
        elr: &[NodeId],
    ) -> Vec<NodeId> {
        let partition = self.partition;
        if !self.compares_logs() {
            return match (leader, partition.leader) {
                (NO_LEADER, NO_LEADER) => partition.last_known_elr.clone(),
                (NO_LEADER, last) => vec![last],
                _ => Vec::new(),
            };
        }
        // An unchanged ISR is an explicit confirmation, from a leader that may know another min ISR.
        let is_confirmed =
            self.is_from_leader && (isr.len() >= self.min_isr || isr == partition.isr);
        if is_confirmed || grounds == ElectionBasis::Unclean {
            return Vec::new();
        }
        // Once there is a leader, a corrupt log is replaced by an empty one. Until then an operator may restore it.
        let may_have_log = |id| leader == NO_LEADER || self.image.has_log(partition, id);
        partition
            .holders()
            .filter(|id| !isr.contains(id) && !elr.contains(id) && may_have_log(*id))
            .collect()
    }

    /// Returns the ELR for the proposed ISR.
    fn eligible(&self) -> Vec<NodeId> {
        if self.isr.len() >= self.min_isr {
            return Vec::new();
        }
        let partition = self.partition;
        let mut eligible: Vec<NodeId> = partition
            .elr
            .iter()
            .chain(&partition.isr)
            .copied()
            .collect();
        eligible.sort_unstable();
        eligible.dedup();
        eligible.retain(|id| !self.isr.contains(id) && Some(*id) != self.restarted_uncleanly);
        eligible
    }

    fn elect(&self, elr: &[NodeId], key: TopicIdPartition) -> (NodeId, ElectionBasis) {
        let partition = self.partition;
        let is_eligible = |id: &&NodeId| {
            (self.isr.contains(id) || self.isr.is_empty() && elr.contains(id))
                && (self.may_lead)(**id)
        };
        let preferred = partition.replicas.first();
        let preferred = preferred.filter(|_| self.election == Election::Preferred);
        let mut candidates = preferred
            .into_iter()
            .chain([&partition.leader])
            .chain(&partition.replicas);
        if let Some(leader) = candidates.find(is_eligible) {
            return (*leader, ElectionBasis::Eligible);
        }
        let elected = if self.compares_logs() {
            self.elect_by_logs(key)
        } else {
            self.elect_last_leader(elr)
                .map(|leader| (leader, ElectionBasis::Unclean))
        };
        elected.unwrap_or((NO_LEADER, ElectionBasis::Eligible))
    }

    fn elect_by_logs(&self, key: TopicIdPartition) -> Option<(NodeId, ElectionBasis)> {
        let leader = match log_election::compare(self, key) {
            Comparison::Best {
                replica,
                is_complete: true,
            } => return Some((replica, ElectionBasis::BestLog)),
            Comparison::Best { replica, .. } => self.elect_any().and(Some(replica)),
            // An operator's request to a controller that collects no reports.
            Comparison::Pending if self.reports.is_none() && self.last_resort.is_some() => {
                self.elect_any()
            }
            Comparison::Pending => None,
            Comparison::NoLiveReplica => self.elect_any(),
        };
        Some((leader?, ElectionBasis::Unclean))
    }

    fn elect_last_leader(&self, elr: &[NodeId]) -> Option<NodeId> {
        match (self.isr.as_slice(), elr, &self.partition.last_known_elr[..]) {
            ([], [], [last]) if (self.may_lead)(*last) => Some(*last),
            _ => self.elect_any(),
        }
    }

    /// Returns any fit replica, if an unclean election is allowed.
    fn elect_any(&self) -> Option<NodeId> {
        let mut replicas = self.partition.replicas.iter().copied();
        let any = replicas.find(|id| (self.may_lead)(*id));
        any.or(self.last_resort)
            .filter(|_| self.election == Election::Unclean)
    }
}

fn has_same_members(left: &[NodeId], right: &[NodeId]) -> bool {
    left.iter().all(|id| right.contains(id)) && right.iter().all(|id| left.contains(id))
}
