//! BoundedProgress: a step that needs only healthy nodes happens within a bound, whatever faults the others have.

use std::collections::BTreeMap;

use seedlog_core::{event::Event, ids::Epoch};

use super::{Checker, Seen, Verdict};
use crate::{history::PartitionRef, model::ReferenceModel, node::PartitionProbe, time::SimTime};

const SAMPLE_MS: u64 = 250;
/// Covers fetch and reconnect backoffs.
const SLACK_MS: u64 = 5_000;
/// Covers the election of a controller, which restarts all broker sessions.
const FAILOVER_MS: u64 = 10_000;

/// A step that a replica waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    /// The high watermark moves on from this offset.
    Commit(i64),
    /// The same while a follower outside the ISR is no further. As in Kafka, it counts until its lag time is over.
    CommitPastFollower(i64),
    /// The follower's log end moves on from this offset.
    Replicate(usize, i64),
    /// The same for a replica that its leader has not learned of. As in Kafka, the leader rejects its fetches until then.
    ReplicateToNew(usize, i64),
    /// The leader proposes to drop a follower that stays at this offset.
    Shrink(usize, i64),
    /// A dead broker leaves the ISR.
    Fence(usize),
}

/// Since when each step has been due.
type Waits = BTreeMap<(PartitionRef, Epoch, Wait), SimTime>;

#[derive(Debug, Default)]
pub(super) struct BoundedProgress {
    /// By node, with the time of its next sample.
    nodes: BTreeMap<usize, (SimTime, Waits)>,
}

impl Checker for BoundedProgress {
    fn name(&self) -> &'static str {
        "BoundedProgress"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Probe { node, probe, .. } => self.sample(model, node, &probe.partitions, verdict),
            Seen::Event {
                node,
                event: Event::IsrProposed { partition, .. },
            } => {
                let proposed = model.partition_table().partition_ref(partition);
                let (_, waits) = self.nodes.entry(node).or_default();
                waits.retain(|(partition_ref, _, wait), _| {
                    Some(*partition_ref) != proposed || !matches!(wait, Wait::Shrink(..))
                });
            }
            _ => {}
        }
    }
}

impl BoundedProgress {
    fn sample(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        replicas: &[PartitionProbe],
        verdict: &mut Verdict<'_>,
    ) {
        let now = verdict.at();
        let (next, waits) = self.nodes.entry(node).or_default();
        if now < *next || model.is_beyond_any() {
            return;
        }
        *next = now.plus_millis(SAMPLE_MS);
        let before = std::mem::take(waits);
        for replica in replicas.iter().filter(|replica| !replica.offline) {
            let Some(partition_ref) = replica.partition_ref else {
                continue;
            };
            for (wait, healthy_since) in due(model, node, partition_ref, replica, now) {
                let key = (partition_ref, replica.leader_epoch, wait);
                let since = before.get(&key).copied().unwrap_or(now);
                waits.insert(key, since);
                let since = since.max(healthy_since);
                let (bound_ms, guarantee, state) = bound(model, node, wait);
                if since
                    .plus_millis(bound_ms + SLACK_MS)
                    .plus_nanos(4 * model.health.round_nanos)
                    < now
                {
                    let stuck_at = match wait {
                        Wait::Commit(offset) | Wait::CommitPastFollower(offset) => Some(offset),
                        _ => None,
                    };
                    verdict.fail_at(
                        stuck_at,
                        guarantee,
                        format!(
                            "{} on broker {}: {state} since {since}",
                            replica.partition,
                            node + 1
                        ),
                    );
                } else if matches!(wait, Wait::CommitPastFollower(_))
                    && since.plus_millis(SLACK_MS) < now
                {
                    verdict.allow("high watermark held by a follower outside the ISR");
                }
            }
        }
    }
}

fn bound(model: &ReferenceModel, node: usize, wait: Wait) -> (u64, &'static str, String) {
    let health = model.health.of(node);
    match wait {
        Wait::Commit(offset) => (
            0,
            "the high watermark advances while the ISR is healthy",
            format!("stuck at {offset}"),
        ),
        Wait::CommitPastFollower(offset) => (
            health.millis("replica.lag.time.max.ms", 30_000),
            "a follower outside the ISR holds the high watermark for the lag time at most",
            format!("stuck at {offset}"),
        ),
        Wait::Replicate(follower, end) | Wait::ReplicateToNew(follower, end) => (
            0,
            "a healthy follower fetches from a healthy leader",
            format!("broker {} is at {end}", follower + 1),
        ),
        Wait::Shrink(follower, end) => (
            health.millis("replica.lag.time.max.ms", 30_000) * 3 / 2,
            "a leader proposes to drop a lagging follower from the ISR",
            format!("broker {} is at {end}", follower + 1),
        ),
        Wait::Fence(dead) => (
            health.millis("broker.session.timeout.ms", 9_000) + FAILOVER_MS,
            "a healthy quorum removes a dead broker from the ISR",
            format!("broker {} is down", dead + 1),
        ),
    }
}

fn dead_members(model: &ReferenceModel, isr: &[usize]) -> Vec<(Wait, SimTime)> {
    let wait = |&member: &usize| {
        let down = model
            .health
            .of(member)
            .down_since
            .filter(|_| model.has_quorum_without(member))?;
        let others = (0..model.nodes()).filter(|other| *other != member);
        let since = others.map(|other| model.health.of(other).healthy_since());
        Some((Wait::Fence(member), since.fold(down, SimTime::max)))
    };
    isr.iter()
        .filter(|_| isr.len() > 1)
        .filter_map(wait)
        .collect()
}

/// Returns the steps that a replica waits for, each with the time since which the nodes that it needs are healthy.
fn due(
    model: &ReferenceModel,
    node: usize,
    partition_ref: PartitionRef,
    replica: &PartitionProbe,
    now: SimTime,
) -> Vec<(Wait, SimTime)> {
    let health = |node| model.health.of(node);
    let isr: Vec<usize> = replica
        .isr
        .iter()
        .filter_map(|id| model.node(*id))
        .collect();
    let mut waits = dead_members(model, &isr);
    if !replica.leads {
        return waits;
    }
    let linked_since = |other| linked_since(model, (node, other), partition_ref, replica);
    let lags = |other: usize, end: i64| {
        other != node
            && model
                .log_end(other, partition_ref)
                .is_some_and(|own| own < end)
    };
    for (&follower, state) in model
        .replicas(partition_ref)
        .iter()
        .filter(|(other, _)| lags(**other, replica.written))
    {
        let (since, sets) = (linked_since(follower), &model.replica_sets);
        if sets.was_added_since(follower, partition_ref, replica.partition_epoch) {
            let since = since.max(has_controller_since(model, node));
            waits.push((Wait::ReplicateToNew(follower, state.end), since));
        } else {
            waits.push((Wait::Replicate(follower, state.end), since));
        }
        // The leader cannot know what a follower lost after its last fetch.
        let counted = replica
            .follower_ends
            .iter()
            .find(|(id, _)| model.node(*id) == Some(follower));
        if isr.contains(&follower)
            && !replica.is_isr_changing
            && counted.is_none_or(|(_, end)| *end < replica.written)
        {
            waits.push((
                Wait::Shrink(follower, state.end),
                health(node).running_since(),
            ));
        }
    }
    let min_isr = model.min_isr(partition_ref, health(node).metadata_end).1;
    let members = || replica.maximal_isr.iter().filter_map(|id| model.node(*id));
    if replica.high_watermark < replica.end
        && isr.len() >= min_isr
        && !members().any(|member| lags(member, replica.high_watermark))
    {
        let wait = if is_held_by_follower(model, node, replica, now) {
            Wait::CommitPastFollower
        } else {
            Wait::Commit
        };
        let mut since = members().map(linked_since).max().unwrap_or(SimTime::START);
        if replica.is_isr_changing
            && model.has_dropped_holder(partition_ref, &members().collect::<Vec<_>>())
        {
            since = since.max(has_controller_since(model, node));
        }
        waits.push((wait(replica.high_watermark), since));
    }
    waits.retain(|(_, since)| *since != SimTime::NEVER);
    waits
}

/// Returns since when a leader and another replica, which may be the leader itself, can exchange records.
fn linked_since(
    model: &ReferenceModel,
    (node, other): (usize, usize),
    partition_ref: PartitionRef,
    leader: &PartitionProbe,
) -> SimTime {
    let health = |node| model.health.of(node);
    let follows = model
        .replicas(partition_ref)
        .get(&other)
        .is_some_and(|replica| replica.runs && replica.epoch == leader.leader_epoch);
    if other == node {
        health(node).running_since()
    } else if follows
        && !model.is_offline_on(other, partition_ref)
        && !model.is_stranded(other, partition_ref)
    {
        health(node)
            .healthy_since()
            .max(health(other).healthy_since())
    } else {
        SimTime::NEVER
    }
}

/// Returns since when a node can reach a controller, which it needs after a replica is added or removed.
fn has_controller_since(model: &ReferenceModel, node: usize) -> SimTime {
    let since = |node| model.health.of(node).healthy_since();
    let times = (0..model.nodes()).map(since);
    let quorum = times
        .filter(|time| model.is_quorum(|voter| since(voter) <= *time))
        .min();
    quorum
        .unwrap_or(SimTime::NEVER)
        .max(since(node))
        .plus_millis(FAILOVER_MS)
}

/// Whether a follower outside the ISR may hold the high watermark. One that has been down for the lag time cannot.
fn is_held_by_follower(
    model: &ReferenceModel,
    node: usize,
    replica: &PartitionProbe,
    now: SimTime,
) -> bool {
    let leader = model.health.of(node);
    let lag_ms = leader.millis("replica.lag.time.max.ms", 30_000);
    replica.follower_ends.iter().any(|(id, end)| {
        let down_since = model
            .node(*id)
            .and_then(|follower| model.health.of(follower).down_since);
        *end <= replica.high_watermark
            && !replica.maximal_isr.contains(id)
            && down_since
                .is_none_or(|since| now <= since.max(leader.healthy_since()).plus_millis(lag_ms))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{
        NodeChange,
        bench::{Bench, sound},
    };

    #[test]
    fn a_stuck_high_watermark_fails_only_on_a_healthy_node() {
        for (change, later, is_ok) in [
            (NodeChange::Ready, 5, false),
            (NodeChange::Ready, 6, true),
            (NodeChange::Started, 5, true),
        ] {
            let mut bench = Bench::new(BoundedProgress::default(), true);
            bench.node(change);
            bench.probe(PartitionProbe {
                high_watermark: 5,
                ..sound()
            });
            bench.pass_millis(6_000);
            bench.probe(PartitionProbe {
                high_watermark: later,
                ..sound()
            });
            assert_eq!(bench.is_ok(), is_ok);
        }
    }
}
