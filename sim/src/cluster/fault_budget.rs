//! Keeps a strict run within the fault budget, so that its checkers need not excuse a disk fault or an outage.

use seedlog_core::{controller::image::PartitionImage, ids::NodeId};

use super::{Cluster, Status};
use crate::{
    disk::oracle::intact_end,
    history::PartitionRef,
    plan::{Audit, Fault, Order, node_id},
    transaction::INPUT_TOPIC,
    workload::AUDIT_PREFIX,
};

pub(crate) const STRICT_RUN: &str = "strict-run";

impl Cluster {
    pub(crate) fn enforce_fault_budget(&mut self, compares_clocks: bool) {
        self.plan.clocks.has_majority = compares_clocks;
        self.checkers.model_mut().make_strict();
        self.tally.events.insert(STRICT_RUN, 1);
    }

    /// Whether a fault may destroy any of a node's logs now: every committed batch must stay intact on another replica that is in sync.
    pub(super) fn may_destroy(&self, node: usize) -> bool {
        let model = self.checkers.model();
        let is_complete = |other: usize, partition_ref: PartitionRef| {
            let (disk, directory) = (
                self.disk(other),
                model.partition_table().directory_name(partition_ref),
            );
            intact_end(
                disk,
                &directory,
                model.local_start(partition_ref),
                model.is_durable(partition_ref),
            ) >= model.committed_end(partition_ref)
        };
        let survives = |partition_ref: PartitionRef| {
            let mut others = model
                .in_sync_at_last_commit(partition_ref)
                .into_iter()
                .filter(|it| *it != node);
            model.guarantee(partition_ref).replication_factor > 1
                && others.any(|it| is_complete(it, partition_ref))
        };
        !model.is_strict()
            || self.plan.lossy == 0
                && model.partition_table().all().all(survives)
                && !self.is_sole_holder(node)
    }

    /// The model does not follow the topics of audits, links and a compacted registry, so the metadata says who holds their records.
    fn is_sole_holder(&self, node: usize) -> bool {
        let id = self.hosts[node].seat.id;
        let topics = self.checkers.model().committed_image().topics();
        topics.flat_map(|topic| topic.partitions()).any(|state| {
            let mut holders = (state.isr.iter().chain(&state.elr)).chain(&state.last_known_elr);
            state.replicas.contains(&id) && holders.all(|holder| *holder == id)
        })
    }

    /// Whether, in a strict run, a power loss would leave unflushed records only on a replica that a reassignment has removed. That
    /// is beyond the budget, and the replica's broker deletes it before the loss can show in the metadata.
    pub(super) fn is_last_assigned_holder(&self, node: usize) -> bool {
        let model = self.checkers.model();
        let end = |host: usize, partition_ref: PartitionRef, only_durable: bool| {
            let (directory, start) = (
                model.partition_table().directory_name(partition_ref),
                model.local_start(partition_ref),
            );
            intact_end(self.disk(host), &directory, start, only_durable)
        };
        let depends_on_removed = |partition_ref: PartitionRef| {
            let Some(state) = model.committed_state(partition_ref) else {
                return false;
            };
            let (assigned, removed): (Vec<usize>, Vec<usize>) = (0..self.hosts.len())
                .partition(|it| state.replicas.contains(&self.hosts[*it].seat.id));
            let surviving = assigned
                .iter()
                .map(|it| end(*it, partition_ref, *it == node))
                .max();
            let is_ahead = |it: &usize| {
                let end = end(*it, partition_ref, false).min(model.committed_end(partition_ref));
                self.hosts[*it].is_running() && Some(end) > surviving
            };
            assigned.contains(&node) && removed.iter().any(is_ahead)
        };
        model.is_strict() && model.partition_table().all().any(depends_on_removed)
    }

    /// Corruption may stay unnoticed, so no later request may leave its replica as the only one in sync.
    pub(super) fn may_corrupt(&self, node: usize) -> bool {
        let may_leave_one = self.plan.faults.iter().any(|it| match &it.planned.what {
            Fault::Ordered {
                order: Order::Configure { name, value, .. },
            } => name == "min.insync.replicas" && value == "1",
            Fault::Audit { audit, .. } => matches!(audit, Audit::Reassignment | Audit::MinIsr),
            _ => false,
        });
        !(self.checkers.model().is_strict() && may_leave_one) && self.may_destroy(node)
    }

    /// Pauses a node that was corrupted while it runs, in place of any pause that it is in.
    pub(super) fn age_recent_writes(&mut self, node: usize) {
        if self.checkers.model().is_strict() && self.hosts[node].is_running() {
            self.hosts[node].paused_until = None;
            let for_ms = UNVERIFIED_MS;
            self.inject(&Fault::Pause {
                node: node_id(node),
                for_ms,
            });
        }
    }

    /// Lets such a pause end before healing does.
    pub(crate) fn finish_aging(&mut self) {
        if self.checkers.model().is_strict() && self.plan.lossy > 0 {
            self.run(self.now().plus_millis(UNVERIFIED_MS), |_| false);
        }
    }

    /// Whether a permanent fault of a strict run has hit a node that some partition cannot do without.
    pub(crate) fn needs_lost_node(&self) -> bool {
        let model = self.checkers.model();
        model.is_strict()
            && self.hosts.iter().any(|host| host.is_left_behind)
            && (!model.partition_table().all().all(|it| model.can_go_on(it))
                || self.blocks_a_transaction())
    }

    /// A transaction cannot end while one of its partitions takes no marker. An audit may have left one open on its own topic, which the
    /// model does not follow, and the loops wait until no transaction is open.
    fn blocks_a_transaction(&self) -> bool {
        let image = self.checkers.model().committed_image();
        let is_present = |id: &&NodeId| {
            let mut hosts = self.hosts.iter();
            !hosts.any(|host| host.seat.id == **id && host.is_left_behind)
        };
        let is_unwritable = |state: &PartitionImage| {
            let has_no_leader = !(state.isr.iter().chain(&state.elr)).any(|id| is_present(&id));
            let present = state.replicas.iter().filter(is_present).count();
            present < state.replicas.len() && (has_no_leader || present < 2)
        };
        let has_loops = image.topics().any(|it| it.name().as_str() == INPUT_TOPIC);
        let audited = (image.topics()).filter(|it| it.name().as_str().starts_with(AUDIT_PREFIX));
        has_loops && audited.flat_map(|it| it.partitions()).any(is_unwritable)
    }

    /// Ends the permanent faults, and restarts their nodes.
    pub(crate) fn return_lost_nodes(&mut self) {
        let now = self.now();
        self.network.heal();
        self.release_blocked_packets();
        for node in 0..self.hosts.len() {
            if std::mem::take(&mut self.hosts[node].is_left_behind) {
                self.crash(node, 0);
                let host = &mut self.hosts[node];
                (host.device.outage, host.returning, host.status) =
                    (Default::default(), false, Status::Down);
                self.disasters.allow_start(node);
                self.checkers.model_mut().see_return(now, node);
                self.return_after(node, 0);
                *self.tally.events.entry("lost-node-returned").or_default() += 1;
            }
        }
    }
}

/// Consumers get a broker's writes of this age unverified, so their corruption is beyond the budget.
const UNVERIFIED_MS: u64 = 2_500;
