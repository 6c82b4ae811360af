//! Availability: a partition with enough intact live replicas gets a leader within a bound.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place, time::SimTime};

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

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let now = verdict.at();
        if !matches!(seen, Seen::Probe { .. }) || now < self.next_sample || ghost.is_beyond_any() {
            return;
        }
        self.next_sample = now.plus_millis(SAMPLE_MS);
        let live = || (0..ghost.nodes()).filter(|node| !ghost.is_left_behind(*node));
        let healthy_since = live()
            .map(|node| ghost.health.of(node).healthy_since())
            .max()
            .unwrap_or(SimTime::NEVER);
        let bound_ms = ghost
            .health
            .of(0)
            .millis("broker.session.timeout.ms", 9_000)
            + FAILOVER_MS;
        for place in ghost
            .places()
            .all()
            .filter(|place| ghost.promise(*place).copies > 1)
        {
            let replicas = ghost.copies(place);
            let is_led =
                live().any(|node| replicas.get(&node).is_some_and(|replica| replica.leads));
            // A topic whose creation was rejected has no replicas.
            if is_led || replicas.is_empty() || !ghost.must_have_leader(place) {
                self.leaderless_since.remove(&place);
                continue;
            }
            let since = healthy_since.max(*self.leaderless_since.entry(place).or_insert(now));
            if since.plus_millis(bound_ms) < now {
                let ends: Vec<_> = live()
                    .filter_map(|node| Some((node + 1, ghost.log_end(node, place)?)))
                    .collect();
                return verdict.fail(
                    "a partition with enough intact live replicas gets a leader",
                    format!(
                        "{} has none since {since}; it is committed up to {}, and (live broker, log end) is {ends:?}",
                        ghost.places().partition(place),
                        ghost.committed_end(place)
                    ),
                );
            }
        }
    }
}
