//! PidUnique, ProducerState, duplicate and nonmonotonic-send: an idempotent producer's records are stored once and in order.

use std::collections::{BTreeMap, BTreeSet};

use super::{Context, is_from_leader, may_have_lost_data, sim_time};
use crate::{application::Observation, batch::ValueId, checker::Cause, history::PartitionRef};

#[derive(Debug, Default)]
pub(super) struct Idempotence {
    producers: BTreeSet<u64>,
    ids: BTreeSet<i64>,
}

impl Idempotence {
    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        observation: &Observation,
        cause: Option<&Cause<'_>>,
    ) {
        let model = context.model;
        match *observation {
            Observation::Idempotent { producer } => {
                self.producers.insert(producer);
            }
            Observation::ProducerId { id } => {
                let is_new = self.ids.insert(id);
                if !is_new && !model.is_beyond_any() {
                    context.verdict("PidUnique").fail(
                        "a producer id is issued once",
                        format!("id {id} was issued again"),
                    );
                }
            }
            Observation::OutOfOrder {
                partition_ref,
                previous,
                since,
            } => {
                let is_deleted = previous.is_some_and(|offset| offset < model.start(partition_ref));
                let mut verdict = context.verdict("ProducerState");
                if is_deleted
                    || may_have_lost_data(model, partition_ref, sim_time(since))
                    || !is_from_leader(model, partition_ref, cause)
                {
                    verdict.allow("sequence rejected by a leader that may lack the previous batch");
                } else {
                    verdict.fail(
                        "the batch after an acknowledged one is appended, or recognised as a duplicate",
                        format!("{}: OUT_OF_ORDER_SEQUENCE_NUMBER after the batch at {previous:?}", model.partition_table().partition(partition_ref)),
                    );
                }
            }
            Observation::Mismatch(_)
            | Observation::Activity(_)
            | Observation::Group(..)
            | Observation::Schema(_)
            | Observation::Link(_)
            | Observation::Share(_)
            | Observation::Transaction(_) => {}
        }
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        for partition_ref in context.model.partition_table().of_applications() {
            self.judge_log(context, partition_ref);
        }
    }

    fn judge_log(&self, context: &mut Context<'_>, partition_ref: PartitionRef) {
        let model = context.model;
        let partition = model.partition_table().partition(partition_ref);
        let mut offsets: BTreeMap<ValueId, i64> = BTreeMap::new();
        let mut latest: BTreeMap<u64, ValueId> = BTreeMap::new();
        for (offset, record) in model.drained(partition_ref) {
            let Some(value) = record
                .value
                .filter(|value| self.producers.contains(&(value.0 >> 32)))
            else {
                continue;
            };
            if let Some(first) = offsets.insert(value, *offset) {
                return context.verdict("duplicate").fail_at(
                    first,
                    "an idempotent producer's record is stored once",
                    format!("{partition} has {value} at offsets {first} and {offset}"),
                );
            }
            // An abandoned batch may arrive after its producer has moved on to a new id.
            let is_acknowledged = model
                .writer_of(value)
                .is_some_and(|(_, write)| write.acked.is_some());
            if is_acknowledged
                && let Some(later) = latest
                    .insert(value.0 >> 32, value)
                    .filter(|before| *before > value)
            {
                let mut verdict = context.verdict("nonmonotonic-send");
                // The producer's state was intact when its preceding record was written.
                let preceding = offsets
                    .range(ValueId(value.0 >> 32 << 32)..value)
                    .next_back();
                let since =
                    preceding.and_then(|(value, _)| Some(model.writer_of(*value)?.1.invoked));
                if !may_have_lost_data(model, partition_ref, since.unwrap_or_default()) {
                    return verdict.fail_at(
                        *offset,
                        "an idempotent producer's records are stored in the order sent",
                        format!("{partition} has {value} at offset {offset}, after {later}"),
                    );
                }
                verdict.allow("records reordered after an allowed loss of producer state");
            }
        }
    }
}
