//! Availability: a partition with enough intact live replicas gets a leader within a bound.

use std::collections::BTreeMap;

use seedlog_core::ids::NodeId;

use super::{Checker, Seen, Verdict};
use crate::{history::PartitionRef, model::ReferenceModel, time::SimTime};

const SAMPLE_MS: u64 = 500;
/// Covers the election of a controller, which restarts all broker sessions, and reconnect backoffs.
const FAILOVER_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) struct Availability {
    next_sample: SimTime,
    leaderless_since: BTreeMap<PartitionRef, SimTime>,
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
        for partition_ref in model
            .partition_table()
            .all()
            .filter(|partition_ref| model.guarantee(*partition_ref).replication_factor > 1)
        {
            let replicas = model.replicas(partition_ref);
            let elected = model
                .committed_state(partition_ref)
                .map(|state| state.leader);
            let is_led = live().any(|node| leads(model, node, partition_ref, elected));
            // A topic whose creation was rejected has no replicas.
            if is_led || replicas.is_empty() || !model.must_have_leader(partition_ref) {
                self.leaderless_since.remove(&partition_ref);
                continue;
            }
            let since =
                healthy_since.max(*self.leaderless_since.entry(partition_ref).or_insert(now));
            if since.plus_millis(bound_ms) < now {
                let ends: Vec<_> = live()
                    .filter_map(|node| Some((node + 1, model.log_end(node, partition_ref)?)))
                    .collect();
                return verdict.fail(
                    "a partition with enough intact live replicas gets a leader",
                    format!(
                        "{} has none since {since}; it is committed up to {}, and (live broker, log end) is {ends:?}; {}",
                        model.partition_table().partition(partition_ref),
                        model.committed_end(partition_ref),
                        model.describe_holders(partition_ref)
                    ),
                );
            }
        }
    }
}

/// A log opens on first use, so an elected leader may not show it yet. ProduceAnswered checks that it then serves.
fn leads(
    model: &ReferenceModel,
    node: usize,
    partition_ref: PartitionRef,
    elected: Option<NodeId>,
) -> bool {
    let is_elected = elected.and_then(|id| model.node(id)) == Some(node);
    let is_usable = model.health.of(node).is_ready() && !model.is_offline_on(node, partition_ref);
    let replica = model.replicas(partition_ref).get(&node);
    replica.is_some_and(|replica| replica.leads || (!replica.runs && is_elected && is_usable))
}
