//! consume-skip and unseen: a group processes every record at least once.

use super::{Violation, is_available};
use crate::{
    application::{GroupObservation, Offsets},
    history::Place,
    model::ReferenceModel,
};

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The end of what any member has processed.
    consumed: Offsets,
}

impl Progress {
    /// Returns the first offset that is neither processed nor deleted.
    fn next(&self, model: &ReferenceModel, place: Place) -> i64 {
        self.consumed
            .get(&place)
            .copied()
            .unwrap_or(0)
            .max(model.start(place))
    }

    pub(super) fn observe(
        &mut self,
        model: &ReferenceModel,
        client: usize,
        observation: &GroupObservation,
    ) -> Result<(), Violation> {
        let GroupObservation::Consumed { place, from, to } = *observation else {
            return Ok(());
        };
        let next = self.next(model, place);
        self.consumed.insert(place, next.max(to));
        if from <= next || model.is_corrupt_everywhere(place) {
            return Ok(());
        }
        Err(Violation {
            checker: "consume-skip",
            offset: None,
            guarantee: "a group skips no record",
            seen: format!(
                "client {client} consumed {} from {from}, but no member processed {next}",
                model.places().partition(place)
            ),
        })
    }

    pub(super) fn check_complete(&self, model: &ReferenceModel) -> Result<(), Violation> {
        for place in model
            .places()
            .of_applications()
            .filter(|place| is_available(model, *place))
        {
            let next = self.next(model, place);
            if let Some((_, end)) = model.drained_bounds(place).filter(|(_, end)| next < *end) {
                return Err(Violation {
                    checker: "unseen",
                    offset: None,
                    guarantee: "once the faults are over, a group consumes every record",
                    seen: format!(
                        "{} is consumed up to {next} of {end}",
                        model.places().partition(place)
                    ),
                });
            }
        }
        Ok(())
    }
}
