//! Expiry: no offset or transactional id expires before the run is as old as the retention that the operator intends. For
//! a mirrored offset, that time counts from the cutover.

use seedlog_core::event::Event;

use super::{Checker, Seen, Verdict};
use crate::{
    linking::{PIPELINE, STRAY_GROUP, UNMATCHED_GROUP},
    model::ReferenceModel,
    time::SimTime,
};

/// The groups that commit nothing in this cluster before the cutover.
const MIRRORED_GROUPS: [&str; 3] = [PIPELINE, STRAY_GROUP, UNMATCHED_GROUP];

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

        let now = verdict.at();
        let since = match event {
            Event::GroupOffsetsExpired { group, .. }
                if MIRRORED_GROUPS.contains(&group.as_str()) =>
            {
                model.cutover_requested.min(now)
            }
            _ => SimTime::START,
        };
        if !model.health.clocks.may_expire(since, now, limit_ms) {
            verdict.fail(
                "state expires only after its retention, in true time",
                format!(
                    "broker {} expired {what} with a retention of {limit_ms} ms from {since}",
                    node + 1
                ),
            );
        }
    }
}
