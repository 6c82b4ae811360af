//! Checkers of idempotent producers, consumer groups, transactions, share groups, the schema registry and cluster links.
//!
//! They judge what applications sent and received, and never look at producer or coordinator state. The reference model only
//! supplies exemptions: data that the configuration allowed to be lost, and responses from a deposed leader.

mod idempotence;
mod linking;
mod offsets;
mod ownership;
mod progress;
mod schemas;
mod share;
#[cfg(test)]
mod tests;
mod transactions;

use seedlog_core::time::Instant;

use self::{
    idempotence::Idempotence, linking::ClusterLink, offsets::CommittedOffsets,
    ownership::Ownership, progress::Progress, schemas::Registry, share::ShareGroup,
    transactions::Transactions,
};
use super::{Cause, Findings, Moment, Verdict, Violation, log_bounds::is_deposed};
use crate::{
    application::{GroupObservation, Observation},
    history::PartitionRef,
    model::ReferenceModel,
    share::SharePlan,
    time::SimTime,
    transaction::{LoopPlan, TransactionObservation},
};

#[derive(Debug)]
pub(crate) struct ApplicationCheckers {
    idempotence: Idempotence,
    groups: Vec<GroupCheckers>,
    transactions: Transactions,
    share_group: Option<ShareGroup>,
    registry: Option<Registry>,
    link: Option<ClusterLink>,
}

#[derive(Debug)]
struct GroupCheckers {
    id: String,
    /// The group's partition of the offsets topic.
    log: PartitionRef,
    ownership: Ownership,
    offsets: CommittedOffsets,
    progress: Progress,
}

/// The reference model, the current time, and the sink for findings.
pub(super) struct Context<'a> {
    pub(super) model: &'a ReferenceModel,
    pub(super) moment: Moment,
    pub(super) findings: &'a mut Findings,
}

impl Context<'_> {
    const fn verdict(&mut self, checker: &'static str) -> Verdict<'_> {
        self.findings.verdict(checker, self.moment)
    }
}

/// A violation comes with the time of the oldest write that it contradicts. Only a later loss can explain it.
type StateCheck = Result<(), (Violation, SimTime)>;

impl ApplicationCheckers {
    /// Takes each group's id and partition of the offsets topic.
    pub(crate) fn new(groups: Vec<(String, PartitionRef)>) -> Self {
        let group = |(id, log)| GroupCheckers {
            id,
            log,
            ownership: Ownership::default(),
            offsets: CommittedOffsets::default(),
            progress: Progress::default(),
        };
        Self {
            idempotence: Idempotence::default(),
            transactions: Transactions::default(),
            share_group: None,
            registry: None,
            link: None,
            groups: groups.into_iter().map(group).collect(),
        }
    }

    pub(crate) fn with_loops(mut self, loops: Vec<LoopPlan>) -> Self {
        self.transactions = Transactions::new(loops);
        self
    }

    pub(crate) fn with_share_group(mut self, plan: Option<SharePlan>) -> Self {
        self.share_group = plan.map(ShareGroup::new);
        self
    }

    pub(crate) fn with_registry(mut self, is_on: bool) -> Self {
        self.registry = is_on.then(Registry::default);
        self
    }

    pub(crate) fn with_link(mut self, is_on: bool) -> Self {
        self.link = is_on.then(ClusterLink::new);
        self
    }

    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        client: usize,
        observation: &Observation,
        cause: Option<&Cause<'_>>,
    ) {
        match observation {
            Observation::Group(group, observation) => {
                self.groups[*group].observe(context, client, observation, cause)
            }
            Observation::Transaction(observation) => {
                if let (TransactionObservation::Final(state), Some(group)) =
                    (observation, &mut self.share_group)
                {
                    group.see_final_read(state);
                }
                self.transactions.observe(context, observation, cause)
            }
            Observation::Share(observation) => {
                let group = self.share_group.as_mut().expect("a member has a group");
                group.observe(context, client, observation, cause)
            }
            Observation::Schema(observation) => {
                let registry = self.registry.as_mut().expect("a client has a registry");
                registry.observe(context, client, observation)
            }
            Observation::Link(observation) => {
                let link = self.link.as_mut().expect("a client has a link");
                link.observe(context, observation)
            }
            _ => self.idempotence.observe(context, observation, cause),
        }
    }

    /// Whether every group is stable and has consumed what the final read read, no transaction is open, the share group has no lag,
    /// all schemas were read, and the link has cut over.
    pub(super) fn have_settled(&self, model: &ReferenceModel, now: SimTime) -> bool {
        self.groups
            .iter()
            .all(|group| group.is_exempt(model) || group.check_settled(model, now).is_ok())
            && self.transactions.have_settled(model)
            && self.link.as_ref().is_none_or(|it| it.has_settled(model))
            && self
                .share_group
                .as_ref()
                .is_none_or(|group| group.has_settled(model))
            && self
                .registry
                .as_ref()
                .is_none_or(|it| it.has_settled(model))
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        self.idempotence.judge(context);
        self.transactions.judge(context);
        if let Some(group) = &self.share_group {
            group.judge(context);
        }
        if let Some(registry) = &self.registry {
            registry.judge(context);
        }
        if let Some(link) = &self.link {
            link.judge(context);
        }
        for group in &self.groups {
            if group.is_exempt(context.model) {
                context
                    .verdict("GroupStable")
                    .allow("group not required to stabilise: a fault outlasts the run");
            } else if let Err(violation) = group.check_settled(context.model, context.moment.at) {
                group.report(context, &violation);
            }
        }
    }
}

impl GroupCheckers {
    fn observe(
        &mut self,
        context: &mut Context<'_>,
        client: usize,
        observation: &GroupObservation,
        cause: Option<&Cause<'_>>,
    ) {
        let (model, now) = (context.model, context.moment.at);
        // As in Kafka, a deposed coordinator serves heartbeats and reads until it learns of its successor.
        let is_read = matches!(
            observation,
            GroupObservation::Confirmed { .. } | GroupObservation::Fetched { .. }
        );
        if is_read && !is_from_leader(model, self.log, cause) {
            return;
        }
        if let Err(violation) = self.progress.observe(model, client, observation) {
            self.report(context, &violation);
        }
        let ownership = self.ownership.observe(now, client, observation);
        let offsets = self
            .offsets
            .observe(&model.health, now, client, observation);
        for (violation, since) in [ownership.err(), offsets.err()].into_iter().flatten() {
            if may_have_lost_data(model, self.log, since) {
                context
                    .verdict(violation.checker)
                    .allow("group state rolled back by an allowed loss in the offsets topic");
            } else {
                self.report(context, &violation);
            }
        }
    }

    /// A partition that corruption has left unavailable stops every consumer that it is assigned to.
    fn is_exempt(&self, model: &ReferenceModel) -> bool {
        !is_available(model, self.log)
            || model
                .partition_table()
                .of_applications()
                .any(|partition_ref| {
                    model.is_corrupt_everywhere(partition_ref)
                        || model.is_corrupted(partition_ref) && !is_available(model, partition_ref)
                })
    }

    fn check_settled(&self, model: &ReferenceModel, now: SimTime) -> Result<(), Violation> {
        self.ownership.check_stable(model, now)?;
        self.progress.check_complete(model)
    }

    fn report(&self, context: &mut Context<'_>, violation: &Violation) {
        let seen = format!("group {}: {}", self.id, violation.seen);
        context
            .verdict(violation.checker)
            .fail(violation.guarantee, seen);
    }
}

const fn sim_time(instant: Instant) -> SimTime {
    SimTime::from_nanos(instant.as_nanos())
}

/// Whether a response came from a leader of the partition that had no successor.
fn is_from_leader(
    model: &ReferenceModel,
    partition_ref: PartitionRef,
    cause: Option<&Cause<'_>>,
) -> bool {
    model.guarantee(partition_ref).replication_factor == 1
        || cause.is_some_and(|cause| {
            model
                .leadership(cause.node, partition_ref, cause.left)
                .is_some()
                && !is_deposed(model, partition_ref, cause)
        })
}

/// Whether faults went beyond what the partition's configuration guarantees to survive, for writes from `since` on.
fn may_have_lost_data(model: &ReferenceModel, partition_ref: PartitionRef, since: SimTime) -> bool {
    model.may_have_lost(partition_ref, since)
        || model.is_corrupt_everywhere(partition_ref)
        || model.is_beyond_any()
}

/// Whether the healed cluster must serve a partition, and no isolated stale leader holds on to its clients.
fn is_available(model: &ReferenceModel, partition_ref: PartitionRef) -> bool {
    let mut replicas = model.replicas(partition_ref).iter();
    let has_stranded_leader = replicas
        .any(|(node, replica)| model.is_left_behind(*node) && replica.runs && replica.leads);
    model.can_go_on(partition_ref)
        && !model.is_offline(partition_ref)
        && !model.is_beyond_any()
        && !has_stranded_leader
}
