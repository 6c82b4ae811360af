//! Expiry: no offset or transactional id expires before the run is as old as the retention that the operator intends.

use seedlog_core::event::Event;

use super::{Checker, Seen, Verdict};
use crate::{model::ReferenceModel, time::SimTime};

#[derive(Debug)]
pub(super) struct Expiry;

impl Checker for Expiry {
    fn name(&self) -> &'static str {
        "Expiry"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Event { node, event } = seen else {
            return;
        };
        let (what, limit_ms) = match event {
            Event::GroupOffsetsExpired { .. } => ("offsets", model.health.offsets_retention_ms()),
            Event::TransactionalIdExpired { .. } => (
                "a transactional id",
                model
                    .health
                    .longest("transactional.id.expiration.ms", 7 * 86_400_000),
            ),
            _ => return,
        };
        if !model
            .health
            .clocks
            .may_expire(SimTime::START, verdict.moment.at, limit_ms)
        {
            verdict.fail(
                "state expires only after its retention, in true time",
                format!(
                    "broker {} expired {what} with a retention of {limit_ms} ms",
                    node + 1
                ),
            );
        }
    }
}
