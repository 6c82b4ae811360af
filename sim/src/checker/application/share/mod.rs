//! The checkers of a share group, and their exemptions.

mod dead_letters;
mod history;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::{
    dead_letters::DeadLetters,
    history::{Delivery, History},
};
use super::{Context, StateCheck, Violation, is_available, may_have_lost_data};
use crate::{
    checker::Cause,
    history::PartitionRef,
    model::ReferenceModel,
    share::{ShareObservation, SharePlan},
    time::SimTime,
    transaction::FinalState,
};
use seedlog_core::ids::Epoch;

#[derive(Debug)]
pub(super) struct ShareGroup {
    plan: SharePlan,
    histories: BTreeMap<PartitionRef, History>,
    /// The offsets of committed records in the partitions that transactions write, once they are known.
    committed: BTreeMap<PartitionRef, BTreeSet<i64>>,
    dead_letters: DeadLetters,
    waiting: String,
    is_final: bool,
}

impl ShareGroup {
    pub(super) fn new(plan: SharePlan) -> Self {
        Self {
            plan,
            histories: BTreeMap::new(),
            committed: BTreeMap::new(),
            dead_letters: DeadLetters::default(),
            waiting: String::new(),
            is_final: false,
        }
    }

    fn history(&mut self, partition_ref: PartitionRef) -> &mut History {
        self.histories.entry(partition_ref).or_default()
    }

    pub(super) fn see_final_read(&mut self, state: &FinalState) {
        let offsets = state
            .records
            .iter()
            .map(|(partition_ref, records)| (*partition_ref, records.keys().copied().collect()));
        self.committed = offsets.collect();
    }

    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        client: usize,
        observation: &ShareObservation,
        cause: Option<&Cause<'_>>,
    ) {
        let (now, limit) = (context.moment.at, self.plan.delivery_limit);
        match observation.clone() {
            ShareObservation::Fetching(partition_table, sent) => partition_table
                .iter()
                .for_each(|partition_ref| self.history(*partition_ref).start_fetch(sent)),
            ShareObservation::Fetched(partition_table, sent) => partition_table
                .iter()
                .for_each(|partition_ref| self.history(*partition_ref).end_fetch(sent)),
            ShareObservation::Delivered {
                partition_ref,
                offsets,
                count,
                sent,
            } => {
                let leader_epoch = cause.and_then(|cause| {
                    context
                        .model
                        .leadership(cause.node, partition_ref, cause.left)
                });
                let delivery = Delivery {
                    client,
                    leader_epoch,
                    count,
                    sent,
                    received: now,
                };
                let result = self
                    .history(partition_ref)
                    .deliver(offsets, delivery, limit);
                self.report(context, partition_ref, result);
            }
            ShareObservation::Acknowledging(acknowledgements) => {
                for (partition_ref, offsets, kind) in acknowledgements {
                    self.history(partition_ref).send(offsets, kind);
                }
            }
            ShareObservation::Acknowledged {
                acknowledgement: (partition_ref, offsets, kind),
                code,
                sent,
            } => {
                let result = self.history(partition_ref).respond(
                    client,
                    (offsets, kind),
                    code,
                    &(sent..now),
                );
                self.report(context, partition_ref, result);
            }
            ShareObservation::Wrong { guarantee, seen } => {
                context.verdict("ShareDelivery").fail(guarantee, seen)
            }
            ShareObservation::StartOffset(partition_ref, start) => {
                let topic = self
                    .dead_letter_partition()
                    .expect("only such a group is watched");
                let end = context.model.high_watermark(topic);
                self.dead_letters.see_start(partition_ref, start, end);
            }
            ShareObservation::DeadLetters(letters) => self.dead_letters.see_topic(letters),
            ShareObservation::Waiting(why) => self.waiting = why,
            ShareObservation::Final => self.is_final = true,
        }
    }

    pub(super) fn has_settled(&self, model: &ReferenceModel) -> bool {
        self.is_final || self.is_stuck(model)
    }

    /// Whether a fault outlasts the run, or has destroyed records that the group cannot do without.
    fn is_stuck(&self, model: &ReferenceModel) -> bool {
        let coordinators = [
            self.plan.state.partition_ref,
            self.plan.offsets.partition_ref,
        ];
        let data = self.plan.data.iter().map(|target| target.partition_ref);
        // An open transaction holds the group back too.
        let mut needed = data
            .chain(coordinators)
            .chain(self.plan.transactions)
            .chain(self.dead_letter_partition());
        needed.any(|partition_ref| {
            !is_available(model, partition_ref) || model.is_corrupt_everywhere(partition_ref)
        }) || coordinators
            .iter()
            .any(|partition_ref| may_have_lost_data(model, *partition_ref, SimTime::START))
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        let (model, limit) = (context.model, self.plan.delivery_limit);
        if !self.is_final {
            let mut verdict = context.verdict("ShareDelivery");
            return if self.is_stuck(model) {
                verdict.allow("share group not required to finish: a fault outlasts the run");
            } else {
                verdict.fail(
                    "once the faults are over, a share group works off its lag",
                    self.waiting.clone(),
                );
            };
        }
        let empty = History::default();
        for partition_ref in self.plan.data.iter().map(|target| target.partition_ref) {
            let history = self.histories.get(&partition_ref).unwrap_or(&empty);
            self.judge_dead_letters(context, partition_ref, history);
            let result = match (
                self.committed.get(&partition_ref),
                model.drained_bounds(partition_ref),
            ) {
                (Some(committed), _) => history
                    .check_complete(committed.iter().copied(), limit)
                    .and_then(|()| history.check_committed(|offset| committed.contains(&offset))),
                (None, Some((start, end))) => {
                    let history = history.without_lost(|offset| {
                        Some(Epoch(
                            model.drained(partition_ref).get(&offset)?.leader_epoch,
                        ))
                    });
                    let result =
                        history.check_complete(start.max(model.start(partition_ref))..end, limit);
                    // The records that are in the log must be delivered, even at the offsets of lost ones.
                    if model.is_strict() && !model.is_lossy(self.plan.state.partition_ref) {
                        context.verdict("ShareDelivery").check(result.map_err(|it| {
                            it.within(model.partition_table().partition(partition_ref))
                        }));
                        continue;
                    }
                    result
                }
                (None, None) => Ok(()),
            };
            self.report(
                context,
                partition_ref,
                result.map_err(|violation| (violation, SimTime::START)),
            );
        }
    }

    fn dead_letter_partition(&self) -> Option<PartitionRef> {
        self.plan
            .dead_letters
            .as_ref()
            .map(|target| target.partition_ref)
    }

    fn judge_dead_letters(
        &self,
        context: &mut Context<'_>,
        partition_ref: PartitionRef,
        history: &History,
    ) {
        if self.plan.dead_letters.is_some() {
            let mut records = context
                .model
                .drained(partition_ref)
                .range(context.model.start(partition_ref)..);
            let result = records.try_for_each(|(offset, record)| {
                self.dead_letters.check(
                    (partition_ref, *offset),
                    record.value,
                    history,
                    self.plan.delivery_limit,
                )
            });
            self.report(
                context,
                partition_ref,
                result.map_err(|violation| (violation, SimTime::START)),
            );
        }
    }

    fn report(&self, context: &mut Context<'_>, partition_ref: PartitionRef, result: StateCheck) {
        let Err((
            Violation {
                checker,
                offset,
                guarantee,
                seen,
            },
            since,
        )) = result
        else {
            return;
        };
        let model = context.model;
        let mut verdict = context.verdict(checker);
        if may_have_lost_data(model, partition_ref, SimTime::START) {
            verdict.allow("share partition whose offsets may be reused after an allowed loss");
        } else if may_have_lost_data(model, self.plan.state.partition_ref, since) {
            verdict.allow("share state rolled back by an allowed loss");
        } else {
            verdict.fail_at(
                offset,
                guarantee,
                format!(
                    "{}: {seen}",
                    model.partition_table().partition(partition_ref)
                ),
            );
        }
    }
}
