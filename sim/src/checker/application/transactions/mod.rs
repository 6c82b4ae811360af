//! The checkers of transactions, and their exemptions.

mod history;
#[cfg(test)]
mod tests;

use self::history::History;
use super::{Context, Violation, is_available, is_from_leader, may_have_lost_data};
use crate::{
    checker::Cause,
    history::Place,
    model::ReferenceModel,
    time::SimTime,
    transaction::{LoopPlan, TransactionObservation},
};

#[derive(Debug, Default)]
pub(super) struct Transactions {
    plans: Vec<LoopPlan>,
    history: History,
}

impl Transactions {
    pub(super) fn new(plans: Vec<LoopPlan>) -> Self {
        Self {
            plans,
            history: History::default(),
        }
    }

    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        observation: &TransactionObservation,
        cause: Option<&Cause<'_>>,
    ) {
        if let TransactionObservation::Resumed { index, offset } = *observation
            && !is_from_leader(context.model, self.plans[index].offsets.place, cause)
        {
            self.history.stale_offsets.insert((index, offset));
            context
                .verdict("ExactlyOnce")
                .allow("loop resumed from a deposed coordinator's offset");
        }
        self.history.may_have_expired = context.model.may_have_expired_offsets(context.moment.at);
        let mut observation = observation.clone();
        // A restarted replica reports its checkpointed high watermark, but may know that later markers were committed.
        if let TransactionObservation::Bounds {
            place,
            last_stable,
            high_watermark,
        } = &mut observation
            && last_stable <= high_watermark
        {
            *high_watermark = context.model.committed_end(*place).max(*high_watermark);
        }
        if let Err(violation) = self.history.observe(&observation) {
            self.report(context, violation);
        }
    }

    pub(super) fn have_settled(&self, model: &ReferenceModel) -> bool {
        self.plans.is_empty() || self.history.is_final || !self.are_available(model)
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        if !self.have_settled(context.model) {
            self.report(context, Violation {
                checker: "TxnCompletes",
                guarantee: "once the faults are over, every transaction ends and the last stable offset reaches the high watermark",
                seen: self.history.waiting.clone(),
            });
        } else if !self.plans.is_empty() && !self.history.is_final {
            context
                .verdict("TxnCompletes")
                .allow("transactions not required to end: a fault outlasts the run");
        }
    }

    fn places(&self) -> impl Iterator<Item = Place> {
        let targets = self
            .plans
            .iter()
            .flat_map(|plan| plan.data.iter().chain([&plan.state, &plan.offsets]));
        targets.map(|target| target.place)
    }

    fn are_available(&self, model: &ReferenceModel) -> bool {
        self.places().all(|place| is_available(model, place))
    }

    fn report(&self, context: &mut Context<'_>, violation: Violation) {
        let has_lost = |place| may_have_lost_data(context.model, place, SimTime::START);
        let is_exempt = self.plans.iter().any(|plan| {
            plan.data.iter().any(|target| has_lost(target.place))
                || match violation.checker {
                    // A lost marker leaves a group's offsets pending, or hands them to the next transaction.
                    "TxnCompletes" | "ExactlyOnce" => {
                        has_lost(plan.state.place) || has_lost(plan.offsets.place)
                    }
                    "LsoSound" => false,
                    _ => has_lost(plan.state.place),
                }
        });
        let mut verdict = context.verdict(violation.checker);
        if is_exempt {
            verdict.allow("transactions broken by an allowed loss");
        } else {
            verdict.fail(violation.guarantee, violation.seen);
        }
    }
}
