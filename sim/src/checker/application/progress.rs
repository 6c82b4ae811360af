//! consume-skip and unseen: a group processes every record at least once.

use super::{Violation, is_available};
use crate::{
    application::{GroupObservation, Offsets},
    history::PartitionRef,
    model::ReferenceModel,
};

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The end of what any member has processed.
    consumed: Offsets,
}

impl Progress {
    /// Returns the first offset that is neither processed nor deleted.
    fn next(&self, model: &ReferenceModel, partition_ref: PartitionRef) -> i64 {
        self.consumed
            .get(&partition_ref)
            .copied()
            .unwrap_or(0)
            .max(model.start(partition_ref))
    }

    pub(super) fn observe(
        &mut self,
        model: &ReferenceModel,
        client: usize,
        observation: &GroupObservation,
    ) -> Result<(), Violation> {
        let GroupObservation::Consumed {
            partition_ref,
            from,
            to,
        } = *observation
        else {
            return Ok(());
        };
        let next = self.next(model, partition_ref);
        self.consumed.insert(partition_ref, next.max(to));
        if from <= next || model.is_corrupt_everywhere(partition_ref) {
            return Ok(());
        }
        Err(Violation {
            checker: "consume-skip",
            offset: None,
            guarantee: "a group skips no record",
            seen: format!(
                "client {client} consumed {} from {from}, but no member processed {next}",
                model.partition_table().partition(partition_ref)
            ),
        })
    }

    pub(super) fn check_complete(&self, model: &ReferenceModel) -> Result<(), Violation> {
        for partition_ref in model
            .partition_table()
            .of_applications()
            .filter(|partition_ref| is_available(model, *partition_ref))
        {
            let next = self.next(model, partition_ref);
            if let Some((_, end)) = model
                .drained_bounds(partition_ref)
                .filter(|(_, end)| next < *end)
            {
                return Err(Violation {
                    checker: "unseen",
                    offset: None,
                    guarantee: "once the faults are over, a group consumes every record",
                    seen: format!(
                        "{} is consumed up to {next} of {end}",
                        model.partition_table().partition(partition_ref)
                    ),
                });
            }
        }
        Ok(())
    }
}
