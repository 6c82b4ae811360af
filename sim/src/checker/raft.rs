//! Raft's safety rules, checked against the metadata logs on the disks.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{
    Check, Checker, Seen, Verdict,
    metadata_log::{Committed, MetadataLogs},
};
use crate::{model::ReferenceModel, node::Probe};

#[derive(Debug, Default)]
pub(super) struct RaftSafety {
    logs: MetadataLogs,
    committed: Committed,
    committed_end: i64,
    leaders: BTreeMap<Epoch, NodeId>,
    /// The epoch that each node led before its last step.
    led: BTreeMap<usize, Option<Epoch>>,
    /// The newest epoch in which a node was seen to lead.
    newest: Epoch,
}

impl Checker for RaftSafety {
    fn name(&self) -> &'static str {
        "CommitRule"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Node { node, change, disk } => {
                self.logs.change(node, &change, disk);
                self.led.remove(&node);
            }
            Seen::Probe { node, probe, disk } => {
                let advance = self.logs.see(node, probe, disk);
                if model.is_quorum_exempt(node) {
                    return;
                }
                let commit = advance.map_or(Ok(()), |(from, _)| {
                    self.check_commit(model, node, probe, from)
                });
                let result = self.check_leader(model, node, probe).and(commit);
                verdict.check(result.map_err(|it| {
                    it.within(format!(
                        "broker {} in quorum epoch {}",
                        node + 1,
                        probe.quorum.epoch
                    ))
                }));
            }
            _ => {}
        }
    }
}

impl RaftSafety {
    fn check_leader(&mut self, model: &ReferenceModel, node: usize, probe: &Probe) -> Check {
        let (epoch, Some(leader)) = (probe.quorum.epoch, probe.quorum.leader) else {
            return Ok(());
        };
        let known = *self.leaders.entry(epoch).or_insert(leader);
        ensure!(known == leader, "ElectionSafety": "the quorum has at most one leader in an epoch", "{leader} and {known} lead");
        let leads = model.node(leader) == Some(node);
        self.led.insert(node, leads.then_some(epoch));
        if leads && epoch > self.newest {
            self.newest = epoch;
            for batch in self.committed.from(probe.quorum.log_start) {
                ensure!(self.logs.holds(node, batch), "LeaderCompleteness": "a new leader of the quorum has every committed entry",
                    "it lacks {batch}");
            }
        }
        Ok(())
    }

    fn check_commit(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        probe: &Probe,
        from: i64,
    ) -> Check {
        let (quorum, end) = (probe.quorum, probe.committed_metadata);
        let applied = self.logs.between(node, from.max(quorum.log_start), end);
        let conflict = self.committed.add(applied);
        ensure!(conflict.is_none(), "ReplayEqual": "all nodes apply the same metadata in the same order", "{conflict:?} differ");

        let Some(last) = applied.last().filter(|it| it.last + 1 == end) else {
            return Ok(());
        };
        // A follower may learn of a commit in the step in which it is elected.
        let has_led = self.led.get(&node) == Some(&Some(quorum.epoch));
        ensure!(!has_led || last.epoch == quorum.epoch.0, "CommitRule": "a leader of the quorum commits by an entry of its own epoch",
            "it commits by {last}");
        if has_led || end > self.committed_end {
            self.committed_end = self.committed_end.max(end);
            let holders = self.logs.holders(last);
            // CommitRule is for a leader that counts a voter with another entry at that offset.
            let is_diverged = |it| {
                self.logs
                    .between(it, 0, i64::MAX)
                    .last()
                    .is_some_and(|own| own.last >= last.base)
                    && !self.logs.holds(it, last)
            };
            let name = if (0..model.nodes()).any(is_diverged) {
                "CommitRule"
            } else {
                "CommitDurable"
            };
            ensure!(model.is_held_by_majority(end, |it| holders.contains(&it)), name: "a majority of the voters has fsynced what is committed",
                "only {} replicas have fsynced {last}", holders.len());
        }
        Ok(())
    }
}
