//! Availability: a partition with enough intact live replicas gets a leader within a bound.

use std::collections::BTreeMap;

use seedlog_core::ids::NodeId;

use super::{Checker, Seen, Verdict};
use crate::{history::Place, model::ReferenceModel, time::SimTime};

const SAMPLE_MS: u64 = 500;
/// Covers the election of a controller, which restarts all broker sessions, and reconnect backoffs.
const FAILOVER_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) struct Availability {
    next_sample: SimTime,
    leaderless_since: BTreeMap<Place, SimTime>,
}

impl Checker for Availability {
    fn name(&self) -> &'static str {
        "Availability"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let now = verdict.at();
        if !matches!(seen, Seen::Probe { .. }) || now < self.next_sample || model.is_beyond_any() {
            return;
        }
        self.next_sample = now.plus_millis(SAMPLE_MS);
        let live = || (0..model.nodes()).filter(|node| !model.is_left_behind(*node));
        let healthy_since = live()
            .map(|node| model.health.of(node).healthy_since())
            .max()
            .unwrap_or(SimTime::NEVER);
        let bound_ms = model
            .health
            .of(0)
            .millis("broker.session.timeout.ms", 9_000)
            + FAILOVER_MS;
        for place in model
            .places()
            .all()
            .filter(|place| model.promise(*place).copies > 1)
        {
            let replicas = model.copies(place);
            let elected = model.committed_state(place).map(|state| state.leader);
            let is_led = live().any(|node| leads(model, node, place, elected));
            // A topic whose creation was rejected has no replicas.
            if is_led || replicas.is_empty() || !model.must_have_leader(place) {
                self.leaderless_since.remove(&place);
                continue;
            }
            let since = healthy_since.max(*self.leaderless_since.entry(place).or_insert(now));
            if since.plus_millis(bound_ms) < now {
                let ends: Vec<_> = live()
                    .filter_map(|node| Some((node + 1, model.log_end(node, place)?)))
                    .collect();
                return verdict.fail(
                    "a partition with enough intact live replicas gets a leader",
                    format!(
                        "{} has none since {since}; it is committed up to {}, and (live broker, log end) is {ends:?}; {}",
                        model.places().partition(place),
                        model.committed_end(place),
                        model.describe_holders(place)
                    ),
                );
            }
        }
    }
}

/// A log opens on first use, so an elected leader may not show it yet. ProduceAnswered checks that it then serves.
fn leads(model: &ReferenceModel, node: usize, place: Place, elected: Option<NodeId>) -> bool {
    let is_elected = elected.and_then(|id| model.node(id)) == Some(node);
    let is_usable = model.health.of(node).is_ready() && !model.is_offline_on(node, place);
    let replica = model.copies(place).get(&node);
    replica.is_some_and(|replica| replica.leads || (!replica.runs && is_elected && is_usable))
}
