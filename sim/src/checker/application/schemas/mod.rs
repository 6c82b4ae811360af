//! The guarantees of the schema registry, within the fault budget of committed offsets.

mod history;
mod subject;
#[cfg(test)]
mod tests;

use self::history::History;
use super::{Context, is_available, may_have_lost_data};
use crate::{
    model::ReferenceModel,
    schemas::{SchemaObservation, partition},
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct Registry {
    history: History,
    last_error: String,
    has_final_read: bool,
}

impl Registry {
    pub(super) fn observe(
        &mut self,
        context: &mut Context<'_>,
        client: usize,
        observation: &SchemaObservation,
    ) {
        let now = context.moment.at;
        match observation {
            SchemaObservation::Sent(command) => self.history.send(now, client, command),
            SchemaObservation::Received(outcome) => {
                if let Err(error) = outcome {
                    self.last_error = error.to_string();
                }
                for (violation, since) in self.history.receive(now, client, outcome) {
                    let is_kept = violation.checker == "SchemaId" && keeps_ids(context.model);
                    if !is_kept && may_have_lost(context.model, since) {
                        context
                            .verdict(violation.checker)
                            .allow("schemas rolled back by an allowed loss in their topic");
                    } else {
                        let violation = violation.within(partition());
                        return context
                            .verdict(violation.checker)
                            .fail(violation.guarantee, violation.seen);
                    }
                }
            }
            SchemaObservation::Unknown(why) => self.last_error.clone_from(why),
            SchemaObservation::Final => self.has_final_read = true,
        }
    }

    pub(super) fn has_settled(&self, model: &ReferenceModel) -> bool {
        self.has_final_read || !must_serve(model)
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        let has_settled = self.has_settled(context.model);
        let mut verdict = context.verdict("SchemaAvailable");
        if !has_settled {
            verdict.fail(
                "a healed cluster serves every subject and schema",
                format!(
                    "{}: the final read is incomplete; last error: {}",
                    partition(),
                    self.last_error
                ),
            );
        } else if !self.has_final_read {
            verdict.allow("schemas not required to be readable: a fault outlasts the run");
        }
    }
}

/// A compacted topic has no model. Its budget is that of the offsets in the compaction audit.
fn may_have_lost(model: &ReferenceModel, since: SimTime) -> bool {
    match model.partition_table().partition_ref(&partition()) {
        Some(partition_ref) => may_have_lost_data(model, partition_ref, since),
        None => model.has_exceeded_one_disk(),
    }
}

/// No id repeats after an unclean election, unless it goes back beyond an earlier one.
fn keeps_ids(model: &ReferenceModel) -> bool {
    model
        .partition_table()
        .partition_ref(&partition())
        .is_some_and(|partition_ref| {
            model.has_only_separate_unclean_elections(partition_ref)
                && !model.is_corrupt_everywhere(partition_ref)
                && !model.is_beyond_any()
        })
}

fn must_serve(model: &ReferenceModel) -> bool {
    match model.partition_table().partition_ref(&partition()) {
        Some(partition_ref) => is_available(model, partition_ref),
        None => model.is_whole() && !model.has_exceeded_one_disk(),
    }
}
