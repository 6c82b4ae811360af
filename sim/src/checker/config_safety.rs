//! ConfigSafety: the voter set changes one committed step at a time, every node uses the set that its log holds, and a wiped
//! controller votes again, but only under its new directory id.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    event::Event,
    ids::{Epoch, Uuid},
};

use super::{Checker, NodeChange, Seen, Verdict};
use crate::{
    model::{ReferenceModel, Voters},
    node::Probe,
    time::SimTime,
};

/// How long a ready controller may take to become a voter.
const REJOIN_MS: u64 = 8_000;

#[derive(Debug, Default)]
pub(super) struct ConfigSafety {
    processes: BTreeMap<usize, Process>,
    /// Every directory that a voter set has ever listed.
    listed: BTreeSet<Uuid>,
}

#[derive(Debug, Default)]
struct Process {
    voters: Option<Voters>,
    /// The voter sets that it has replaced since its last probe.
    replaced: Vec<Voters>,
    committed: i64,
    log_end: i64,
    /// The epoch that it leads, and its log end before that.
    leads: Option<(Epoch, i64)>,
    ready_at: Option<SimTime>,
}

impl Checker for ConfigSafety {
    fn name(&self) -> &'static str {
        "ConfigSafety"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Event {
                node,
                event: Event::VotersChanged { voters },
            } => {
                self.listed
                    .extend(voters.iter().map(|(_, directory)| *directory));
                let process = self.processes.entry(node).or_default();
                process
                    .replaced
                    .extend(process.voters.replace(voters.iter().copied().collect()));
            }
            Seen::Node {
                node,
                change: NodeChange::Ready,
                ..
            } => {
                self.processes.entry(node).or_default().ready_at = Some(verdict.at());
            }
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.processes.remove(&node);
            }
            Seen::Probe { node, probe, .. } if !model.is_quorum_exempt(node) => {
                self.processes
                    .entry(node)
                    .or_default()
                    .see(model, node, probe, verdict);
                if probe.quorum.voted.is_some()
                    && model.health.of(node).was_wiped
                    && model
                        .directory_id(node)
                        .is_some_and(|directory| !self.listed.contains(&directory))
                {
                    verdict.fail(
                        "a wiped node votes only after its new directory was added",
                        format!(
                            "broker {} voted in epoch {}",
                            node + 1,
                            probe.quorum.voted_epoch
                        ),
                    );
                }
            }
            _ => {}
        }
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        let sets: Vec<&Voters> = model.voter_sets(i64::MAX).collect();
        for pair in sets
            .windows(2)
            .filter(|pair| pair[0].symmetric_difference(pair[1]).count() > 1)
        {
            verdict.fail(
                "consecutive voter sets differ by at most one voter",
                format!("{} follows {}", list(pair[0]), list(pair[1])),
            );
        }
        let Some(last) = sets
            .first()
            .filter(|_| model.majority() > 1 && !model.is_beyond_any())
        else {
            return;
        };
        for (&node, process) in &self.processes {
            let is_due = process
                .ready_at
                .is_some_and(|at| at.plus_millis(REJOIN_MS) < verdict.at());
            let is_missing = match last.iter().find(|(id, _)| model.node(*id) == Some(node)) {
                Some((_, directory)) => model.is_wiped_directory(*directory),
                None => model.is_voter(node) && !model.expects_voter_removals(),
            };
            if is_due && is_missing && !model.is_left_behind(node) {
                verdict.fail(
                    "every controller is a voter once the faults are over",
                    format!("broker {} is not: {}", node + 1, list(last)),
                );
            }
        }
    }
}

impl Process {
    fn see(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        probe: &Probe,
        verdict: &mut Verdict<'_>,
    ) {
        let (quorum, committed) = (probe.quorum, probe.committed_metadata);
        let in_log = model.voter_sets(committed).next();
        let leads = quorum.leader.and_then(|id| model.node(id)) == Some(node);
        let led = self
            .leads
            .filter(|(epoch, _)| leads && *epoch == quorum.epoch);
        for replaced in self.replaced.drain(..) {
            if led.is_some_and(|(_, start)| committed <= start || in_log != Some(&replaced)) {
                verdict.fail(
                    "a leader changes the voter set only after its epoch and the previous change are committed",
                    format!("broker {} replaced {} in epoch {} at high watermark {committed}", node + 1, list(&replaced), quorum.epoch),
                );
            }
        }
        if committed > self.committed
            && committed == quorum.log_end
            && let Some(used) = self.voters.as_ref().filter(|used| Some(*used) != in_log)
        {
            verdict.fail(
                "a node uses the latest voter set of its log or snapshot",
                format!(
                    "broker {} at offset {committed} uses {} instead of {}",
                    node + 1,
                    list(used),
                    in_log.map(list).unwrap_or_default()
                ),
            );
        }
        self.leads = led.or_else(|| leads.then_some((quorum.epoch, self.log_end)));
        (self.committed, self.log_end) = (committed, quorum.log_end);
    }
}

fn list(voters: &Voters) -> String {
    let voters: Vec<String> = voters
        .iter()
        .map(|(id, directory)| format!("{id}:{:.4}", directory.to_string()))
        .collect();
    format!("[{}]", voters.join(", "))
}
