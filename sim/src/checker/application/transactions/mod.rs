//! The checkers of transactions, and their exemptions.

mod history;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::history::History;
use super::{Context, Violation, is_available, is_from_leader, may_have_lost_data};
use crate::{
    checker::Cause,
    history::PartitionRef,
    model::ReferenceModel,
    time::SimTime,
    transaction::{LoopPlan, TransactionId, TransactionObservation},
};

#[derive(Debug, Default)]
pub(super) struct Transactions {
    plans: Vec<LoopPlan>,
    history: History,
    /// The loop of each requested commit, and when it sent its offset.
    commits: BTreeMap<TransactionId, (usize, SimTime)>,
    /// That time for each loop's last acknowledged commit.
    committed_at: BTreeMap<usize, SimTime>,
}

impl Transactions {
    pub(super) fn new(plans: Vec<LoopPlan>) -> Self {
        Self {
            plans,
            ..Self::default()
        }
    }

    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        observation: &TransactionObservation,
        cause: Option<&Cause<'_>>,
    ) {
        if let TransactionObservation::Resumed { index, offset } = *observation
            && !is_from_leader(
                context.model,
                self.plans[index].offsets.partition_ref,
                cause,
            )
        {
            self.history.stale_offsets.insert((index, offset));
            context
                .verdict("ExactlyOnce")
                .allow("loop resumed from a deposed coordinator's offset");
        }
        self.see_expiry(context, observation);
        let mut observation = observation.clone();
        // A restarted replica reports its checkpointed high watermark, but may know that later markers were committed.
        if let TransactionObservation::Bounds {
            partition_ref,
            last_stable,
            high_watermark,
        } = &mut observation
            && last_stable <= high_watermark
        {
            *high_watermark = context
                .model
                .committed_end(*partition_ref)
                .max(*high_watermark);
        }
        if let Err(violation) = self.history.observe(&observation) {
            self.report(context, violation);
        }
    }

    /// A loop whose offset has outlived its retention starts again at 0.
    fn see_expiry(&mut self, context: &mut Context<'_>, observation: &TransactionObservation) {
        let now = context.moment.at;
        let mut may_expire = |index: usize| {
            let may_expire = (self.committed_at.get(&index))
                .is_some_and(|sent| context.model.may_offset_expire(*sent, now));
            if may_expire {
                (context.verdict("ExactlyOnce")).allow("loop restarted after its offset expired");
            }
            may_expire
        };
        match observation {
            TransactionObservation::Committing {
                id,
                index,
                input,
                offset_sent,
                ..
            } => {
                if input.start == 0 && may_expire(*index) {
                    self.history.restarts.insert(*id);
                }
                self.commits.insert(*id, (*index, *offset_sent));
            }
            TransactionObservation::Ended {
                id,
                is_committed: true,
            } => {
                self.committed_at.extend(self.commits.remove(id));
            }
            TransactionObservation::Final(state) => {
                let mut loops = Vec::from_iter(0..state.offsets.len());
                loops.retain(|index| state.offsets[*index] == 0 && may_expire(*index));
                self.history.expired.extend(loops);
            }
            _ => {}
        }
    }

    pub(super) fn have_settled(&self, model: &ReferenceModel) -> bool {
        self.plans.is_empty() || self.history.is_final || !self.are_available(model)
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        if !self.have_settled(context.model) {
            self.report(context, Violation {
                checker: "TxnCompletes",
                offset: None,
                guarantee: "once the faults are over, every transaction ends and the last stable offset reaches the high watermark",
                seen: self.history.waiting.clone(),
            });
        } else if !self.plans.is_empty() && !self.history.is_final {
            context
                .verdict("TxnCompletes")
                .allow("transactions not required to end: a fault outlasts the run");
        }
    }

    fn partition_refs(&self) -> impl Iterator<Item = PartitionRef> {
        let targets = self
            .plans
            .iter()
            .flat_map(|plan| plan.data.iter().chain([&plan.state, &plan.offsets]));
        targets.map(|target| target.partition_ref)
    }

    fn are_available(&self, model: &ReferenceModel) -> bool {
        self.partition_refs()
            .all(|partition_ref| is_available(model, partition_ref))
    }

    fn report(&self, context: &mut Context<'_>, violation: Violation) {
        let has_lost =
            |partition_ref| may_have_lost_data(context.model, partition_ref, SimTime::START);
        let is_exempt = self.plans.iter().any(|plan| {
            plan.data
                .iter()
                .any(|target| has_lost(target.partition_ref))
                || match violation.checker {
                    // A lost marker leaves a group's offsets pending, or hands them to the next transaction.
                    "TxnCompletes" | "ExactlyOnce" => {
                        has_lost(plan.state.partition_ref) || has_lost(plan.offsets.partition_ref)
                    }
                    "LsoSound" => false,
                    _ => has_lost(plan.state.partition_ref),
                }
        });
        let mut verdict = context.verdict(violation.checker);
        if is_exempt {
            verdict.allow("transactions broken by an allowed loss");
        } else {
            verdict.fail_at(violation.offset, violation.guarantee, violation.seen);
        }
    }
}
