//! FailedDisk: a cluster stops relying on a disk that hangs or rejects writes, and a node blames its disk only if that hung.

use std::collections::BTreeMap;

use seedlog_core::event::Event;

use super::{Checker, Seen, Verdict};
use crate::{
    history::PartitionRef,
    model::{METADATA_DIRECTORY, ReferenceModel},
    time::SimTime,
};

const SAMPLE_MS: u64 = 250;
/// The default stall timeout on a slow clock, an election of the quorum with its longest timeouts, and a heartbeat.
const BOUND_MS: u64 = 20_000;
/// A node may notice a stall just before it sees the late completion.
const LATE_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct FailedDisk {
    next_sample: SimTime,
    /// Since when a node with a failed disk has been in an ISR together with another replica.
    relied_on: BTreeMap<(usize, PartitionRef), SimTime>,
}

impl Checker for FailedDisk {
    fn name(&self) -> &'static str {
        "FailedDisk"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let now = verdict.at();
        match *seen {
            Seen::Event {
                node,
                event: Event::DiskStalled { .. },
            } => {
                let health = model.health.of(node);
                let until = health.disk.last_hung_until();
                if until
                    .is_none_or(|until| until.max(health.paused_until).plus_millis(LATE_MS) < now)
                {
                    verdict.fail(
                        "a working disk is not reported as stalled",
                        format!("broker {} reported a stall", node + 1),
                    );
                }
            }
            Seen::Probe { node, probe, .. } => {
                let leads = probe.quorum.leader.and_then(|id| model.node(id)) == Some(node);
                if leads && let Some(since) = overdue_since(model, node, METADATA_DIRECTORY, now) {
                    verdict.fail(
                        "a node whose disk has failed gives up the lead of the quorum",
                        format!("broker {} leads; its disk fails since {since}", node + 1),
                    );
                }
                if now >= self.next_sample {
                    self.next_sample = now.plus_millis(SAMPLE_MS);
                    self.sample(model, verdict);
                }
            }
            _ => {}
        }
    }
}

impl FailedDisk {
    fn sample(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        let (now, before) = (verdict.at(), std::mem::take(&mut self.relied_on));
        for partition_ref in model
            .partition_table()
            .all()
            .filter(|it| !model.partition_table().is_gone(*it))
        {
            let Some(state) = model
                .committed_state(partition_ref)
                .filter(|it| it.isr.len() > 1)
            else {
                continue;
            };
            let directory = model.partition_table().directory_name(partition_ref);
            for node in state.isr.iter().filter_map(|id| model.node(*id)) {
                let shared = before.get(&(node, partition_ref)).copied().unwrap_or(now);
                self.relied_on.insert((node, partition_ref), shared);
                if shared.plus_millis(BOUND_MS) < now
                    && let Some(since) = overdue_since(model, node, &directory, now)
                {
                    verdict.fail(
                        "a replica whose disk has failed leaves the ISR to the others",
                        format!(
                            "the disk of broker {} fails {directory} since {since}: {state:?}",
                            node + 1
                        ),
                    );
                }
            }
        }
    }
}

/// Returns since when a node's disk has been failing a log, if the other nodes, with a majority, have had the time to take over.
fn overdue_since(
    model: &ReferenceModel,
    node: usize,
    directory: &str,
    now: SimTime,
) -> Option<SimTime> {
    let health = model.health.of(node);
    let failing = health.disk.failing_since(directory, now)?;
    let others = (0..model.nodes()).filter(|other| *other != node);
    let since = others
        .map(|other| model.health.of(other).healthy_since())
        .fold(failing.max(health.responsive_since()), SimTime::max);
    (since.plus_millis(BOUND_MS) < now && model.has_quorum_without(node)).then_some(failing)
}
