//! The state that a healed cluster must reach. A run waits for it as long as the remaining work changes, so no bound depends on
//! the speed of disks and links.

use std::collections::BTreeMap;

use seedlog_core::{controller::decide::is_internal_topic, event::Event, ids::NodeId, registry};

use super::{Check, Checker, Phase, Seen, Verdict};
use crate::{disk::Disk, history::PartitionRef, model::ReferenceModel};

/// Kafka's default for internal topics, which no scenario changes.
const REPLICATION_FACTOR: usize = 3;

/// Fails if work remains at the final check, or if the healed cluster keeps repeating a step.
#[derive(Debug, Default)]
pub(super) struct Convergence {
    repeats: BTreeMap<String, usize>,
    /// A removed replica that still had its segments when the disks were last read.
    undeleted: Option<(usize, PartitionRef)>,
}

impl Checker for Convergence {
    fn name(&self) -> &'static str {
        "ReplicaMoves"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Event { node, event } = *seen
            && model.phase().0 >= Phase::Settle
            && !model.is_left_behind(node)
            && !model.is_beyond_any()
        {
            verdict.check(self.count(model, node, event));
        }
    }

    fn see_disks(&mut self, model: &ReferenceModel, disks: &[&Disk], _: &mut Verdict<'_>) {
        let partition_table = model.partition_table();
        self.undeleted = disks.iter().enumerate().find_map(|(node, disk)| {
            let mut removed = model.replica_sets.removed_from(node);
            Some((
                node,
                removed.find(|it| {
                    !partition_table.is_gone(*it)
                        && !disk
                            .segments(&partition_table.directory_name(*it))
                            .is_empty()
                })?,
            ))
        });
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        verdict.check(check_converged(model));
        if let Some((node, partition_ref)) = self.undeleted.filter(|_| model.is_whole()) {
            verdict.fail(
                "a removed replica is deleted",
                format!(
                    "broker {} has {}",
                    node + 1,
                    model.partition_table().partition(partition_ref)
                ),
            );
        }
    }
}

impl Convergence {
    fn count(&mut self, model: &ReferenceModel, node: usize, event: &Event) -> Check {
        let (name, max, step) = match event {
            Event::BecameController { .. } => {
                ("StableLeader", 12, "elections of the quorum".to_owned())
            }
            Event::BecameLeader { partition, .. }
                if model.partition_table().partition_ref(partition).is_some() =>
            {
                ("StableLeader", 12, format!("elections of {partition}"))
            }
            Event::LogDiverged { partition, .. } => (
                "NoLivelock",
                20,
                format!("truncations of {partition} on broker {}", node + 1),
            ),
            Event::IsrChanging {
                partition,
                from,
                to,
                ..
            } if to.len() < from.len() => ("NoLivelock", 30, format!("ISR shrinks of {partition}")),
            _ => return Ok(()),
        };
        let count = self.repeats.entry(step.clone()).or_default();
        *count += 1;
        ensure!(*count <= max, name: "a healed cluster does not repeat itself", "{count} {step}");
        Ok(())
    }
}

/// Returns the first piece of work that is left. Its text changes with every offset, ISR and epoch that it depends on.
pub(crate) fn check_converged(model: &ReferenceModel) -> Check {
    if model.is_beyond_any() || model.nodes() == 1 {
        return Ok(());
    }
    let end = model.metadata_committed_end();
    for node in (0..model.nodes()).filter(|it| serves(model, *it)) {
        let read = model.health.of(node).metadata_end;
        ensure!(read >= end, "CommitReachesEnd": "every node reads the metadata log to its end", "broker {} is at {read} of {end}", node + 1);
    }
    for partition_ref in model
        .partition_table()
        .all()
        .filter(|it| model.guarantee(*it).replication_factor > 1)
    {
        check_partition(model, partition_ref).map_err(|mut it| {
            let logs = model.replicas(partition_ref).iter();
            let logs: Vec<_> = logs
                .map(|(node, log)| (node + 1, log.high_watermark, log.end))
                .collect();
            it.seen += &format!("; (broker, high watermark, log end) is {logs:?}");
            it.within(model.partition_table().partition(partition_ref))
        })?;
    }
    // After a loss, that partition's move may wait for an operator to choose a history, and the balancer with it.
    let has_lost =
        model.partition_table().all().any(|it| model.is_lossy(it)) || model.has_exceeded_one_disk();
    if model.is_whole() && !has_lost {
        check_assignments(model)?;
    } else if model.is_whole() {
        for partition_ref in model.partition_table().all().filter(|it| {
            !model.is_lossy(*it) && model.must_have_leader(*it) && model.can_go_on(*it)
        }) {
            let state = model.committed_state(partition_ref);
            ensure!(state.is_none_or(|it| it.adding_replicas.is_empty()), "ReplicaMoves": "a reassignment completes", "{state:?}");
        }
    }
    Ok(())
}

fn serves(model: &ReferenceModel, node: usize) -> bool {
    model.health.of(node).is_serving() && !model.is_left_behind(node) && !model.is_double(node)
}

fn check_partition(model: &ReferenceModel, partition_ref: PartitionRef) -> Check {
    let Some(state) = model
        .committed_state(partition_ref)
        .filter(|_| model.must_have_leader(partition_ref))
    else {
        return Ok(());
    };
    let is_live = |id: NodeId| model.node(id).is_some_and(|it| serves(model, it));
    ensure!(is_live(state.leader), "Availability": "a partition with enough intact live replicas gets a leader", "{state:?}");
    for &id in state.replicas.iter().filter(|id| is_live(**id)) {
        let node = model.node(id).expect("the node is live");
        ensure!(!model.is_offline_on(node, partition_ref), "Healing": "an offline replica is repaired while its partition has a leader",
            "broker {id} in {state:?}");
        if !model.can_go_on(partition_ref) {
            continue;
        }
        ensure!(state.isr.contains(&id) || model.is_stranded(node, partition_ref), "IsrRegrow": "every live replica rejoins the ISR",
            "broker {id} in {state:?}");
        // A log opens on first use.
        let Some(log) = model
            .replicas(partition_ref)
            .get(&node)
            .filter(|it| it.runs)
        else {
            continue;
        };
        ensure!(log.partition_epoch == state.partition_epoch, "MetadataConverges": "every replica learns the committed state",
            "broker {id} is at partition epoch {} of {state:?}", log.partition_epoch);
        if id == state.leader {
            ensure!(log.leads, "LeaderElected": "an elected replica leads", "{state:?}");
            ensure!(!log.is_isr_changing, "AlterPartitionClears": "every proposed ISR gets a response", "{state:?}");
            // Applications keep writing to their own topics.
            let is_quiet = model
                .partition_table()
                .of_clients()
                .any(|it| it == partition_ref);
            ensure!(!is_quiet || log.high_watermark == log.end || state.isr.len() < model.min_isr_now(partition_ref).1,
                "HWProgress": "the high watermark reaches the log end", "{state:?}");
        }
    }
    Ok(())
}

fn check_assignments(model: &ReferenceModel) -> Check {
    let (image, sets) = (model.committed_image(), &model.replica_sets);
    let is_automatic = !model
        .health
        .of(0)
        .properties
        .contains_key("seedlog.balance.auto.enable")
        && !sets.has_manual;
    let brokers = image
        .brokers()
        .keys()
        .filter(|id| !sets.draining.contains(id));
    let mut counts: BTreeMap<NodeId, usize> = brokers.map(|id| (*id, 0)).collect();
    for topic in image.topics() {
        let name = topic.name().as_str();
        let is_internal = is_internal_topic(name)
            || name == registry::TOPIC
                && model
                    .health
                    .of(0)
                    .properties
                    .contains_key(registry::LISTENER);
        for it in topic.partitions() {
            ensure!(it.adding_replicas.is_empty() && it.removing_replicas.is_empty(), "ReplicaMoves": "a reassignment completes", "{name}: {it:?}");
            ensure!(!is_automatic || !is_internal || it.replicas.len() >= REPLICATION_FACTOR.min(counts.len()),
                "Redundancy": "internal topics grow to their replication factor", "{name}: {it:?}");
            for id in &it.replicas {
                ensure!(!sets.draining.contains(id), "ReplicaMoves": "a decommissioned broker ends without replicas", "{name}: {it:?}");
                *counts.entry(*id).or_default() += 1;
            }
        }
    }
    // Racks of different sizes have different shares.
    let rack = |id: &NodeId| image.broker(*id).map(|broker| &broker.rack);
    let is_even = counts.iter().all(|(id, count)| {
        counts
            .iter()
            .all(|(other, fewer)| rack(id) != rack(other) || *count <= fewer + 1)
    });
    ensure!(is_even || !is_automatic || !sets.expects_balance(),
        "ReplicaMoves": "after a broker has joined, replica counts in a rack end within one of each other", "{counts:?}");
    Ok(())
}
