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
        let messages = match self.majority {
            Some(time) => self.disagreements(time),
            None => Vec::from_iter(self.missing_majority()),
        };
        let condition = |message| Condition::new(ConditionKind::Clock, message);
        messages.into_iter().map(condition).collect()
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

    fn disagreements(&self, time: MajorityTime) -> Vec<String> {
        let readings = self
            .comparison
            .iter()
            .flat_map(|comparison| comparison.readings());
        let mut messages: Vec<String> = readings
            .filter(|(id, _)| *id != self.node_id)
            .chain(self.own.map(|own| (self.node_id, own.offsets)))
            .filter_map(|(id, reading)| self.describe(id, reading, time))
            .collect();
        if messages.is_empty() && self.limits.is_ahead(time.high, time.reached) {
            messages.push(format!(
                "the wall clocks of the nodes are {} apart and no time has a majority, so records expire by the earlier one; \
                 correct the clocks, and start the nodes that are down",
                span(time.reached, time.high)
            ));
        }
        messages
    }

    fn describe(&self, id: NodeId, reading: ClockReading, time: MajorityTime) -> Option<String> {
        let ClockReading { wall, steady } = reading;
        if self.limits.is_ahead(wall, steady) {
            Some(format!(
                "the wall clock of node {id} jumped ahead {}; correct it, or if it is right, wait for \
                 seedlog.clock.jump.wait.ms or lower that",
                span(wall, steady),
            ))
        } else if self.limits.is_ahead(wall, time.high) {
            Some(format!(
                "the wall clock of node {id} is {} ahead of the majority's, and is ignored; correct it",
                span(wall, time.high),
            ))
        } else {
            self.limits.is_ahead(time.reached, wall).then(|| {
                format!(
                    "the wall clock of node {id} is {} behind the majority's, so records expire that much later there; correct it",
                    span(wall, time.reached),
                )
            })
        }
    }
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
