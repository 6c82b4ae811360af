//! consume-skip and unseen: a group processes every record at least once.

use super::{Violation, is_available};
use crate::{
    application::{GroupObservation, Offsets},
    ghost::Ghost,
    history::Place,
};

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The end of what any member has processed.
    consumed: Offsets,
}

impl Progress {
    /// Returns the first offset that is neither processed nor deleted.
    fn next(&self, ghost: &Ghost, place: Place) -> i64 {
        self.consumed
            .get(&place)
            .copied()
            .unwrap_or(0)
            .max(ghost.start(place))
    }

    pub(super) fn observe(
        &mut self,
        ghost: &Ghost,
        client: usize,
        observation: &GroupObservation,
    ) -> Result<(), Violation> {
        let GroupObservation::Consumed { place, from, to } = *observation else {
            return Ok(());
        };
        let next = self.next(ghost, place);
        self.consumed.insert(place, next.max(to));
        if from <= next || ghost.is_corrupt_everywhere(place) {
            return Ok(());
        }
        Err(Violation {
            checker: "consume-skip",
            guarantee: "a group skips no record",
            seen: format!(
                "client {client} consumed {} from {from}, but no member processed {next}",
                ghost.places().partition(place)
            ),
        })
    }

    pub(super) fn check_complete(&self, ghost: &Ghost) -> Result<(), Violation> {
        for place in ghost
            .places()
            .of_clients()
            .filter(|place| is_available(ghost, *place))
        {
            let next = self.next(ghost, place);
            if let Some((_, end)) = ghost.drained_bounds(place).filter(|(_, end)| next < *end) {
                return Err(Violation {
                    checker: "unseen",
                    guarantee: "once the faults are over, a group consumes every record",
                    seen: format!(
                        "{} is consumed up to {next} of {end}",
                        ghost.places().partition(place)
                    ),
                });
            }
        }
        Ok(())
    }
}
