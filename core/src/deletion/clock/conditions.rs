//! Names the wrong clocks for the operator.

use super::{Clock, comparison::Turnout};
use crate::{
    ids::NodeId,
    protocol::{
        health::{Condition, ConditionKind},
        private::{ClockReading, MajorityTime},
    },
};

impl Clock {
    /// Describes the wrong clocks: on the quorum leader those of all nodes, elsewhere its own.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        match self.majority {
            Some(time) => self.disagreements(time),
            None => Vec::from_iter(self.missing_majority().map(wrong_clock)),
        }
    }

    fn missing_majority(&self) -> Option<String> {
        let (own, comparison) = (self.own?, self.comparison.as_ref()?);
        let Turnout { reporting, nodes } = comparison.turnout();
        comparison.lacks_majority(own.seen_at).then(|| {
            format!(
                "only {reporting} of {nodes} nodes report their wall clocks, so nothing expires by age; start the others, \
                 unregister brokers that are gone, or lower seedlog.clock.jump.wait.ms"
            )
        })
    }

    fn disagreements(&self, time: MajorityTime) -> Vec<Condition> {
        let readings = self
            .comparison
            .iter()
            .flat_map(|comparison| comparison.readings());
        let mut conditions: Vec<Condition> = readings
            .filter(|(id, _)| *id != self.node_id)
            .chain(self.own.map(|own| (self.node_id, own.offsets)))
            .filter_map(|(id, reading)| self.describe(id, reading, time))
            .collect();
        if conditions.is_empty() && self.limits.is_ahead(time.high, time.low) {
            conditions.push(wrong_clock(format!(
                "the wall clocks of the nodes are {} apart and no time has a majority, so records expire by the earlier one; \
                 correct the clocks, and start the nodes that are down",
                span(time.low, time.high)
            )));
        }
        conditions
    }

    fn describe(&self, id: NodeId, reading: ClockReading, time: MajorityTime) -> Option<Condition> {
        let ClockReading { wall, steady } = reading;
        if self.limits.is_ahead(wall, self.latest(time)) {
            Some(wrong_clock(format!(
                "the wall clock of node {id} is {} ahead of the majority's, and is ignored; correct it",
                span(wall, time.high),
            )))
        } else if self.limits.is_ahead(wall, steady) {
            let message = format!(
                "the wall clock of node {id} jumped ahead {}; if that is wrong, correct it before seedlog.clock.jump.wait.ms has \
                 passed, after which records expire by it",
                span(wall, steady),
            );
            Some(Condition::new(ConditionKind::ClockJumped, message))
        } else {
            self.limits.is_ahead(time.reached, wall).then(|| {
                wrong_clock(format!(
                    "the wall clock of node {id} is {} behind the majority's, so records expire that much later there; correct it",
                    span(wall, time.reached),
                ))
            })
        }
    }
}

const fn wrong_clock(message: String) -> Condition {
    Condition::new(ConditionKind::Clock, message)
}

/// Rounds coarsely, so that a message stays the same from one comparison to the next.
fn span(one: i64, other: i64) -> String {
    let millis = one.abs_diff(other);
    let units = [
        (86_400_000, "days"),
        (3_600_000, "hours"),
        (60_000, "minutes"),
    ];
    let unit = units.into_iter().find(|(unit, _)| millis >= unit * 9 / 5);
    let (unit, name) = unit.unwrap_or((1_000, "seconds"));
    format!("{} {name}", millis.saturating_add(unit / 2) / unit)
}
