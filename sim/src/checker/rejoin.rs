//! Rejoin: a restarted node becomes ready or exits with a named error; it does not crash-loop.

use std::collections::BTreeMap;

use super::{Checker, NodeChange, Phase, Seen, Verdict, exemptions::is_rebuilt};
use crate::model::ReferenceModel;

#[derive(Debug, Default)]
pub(super) struct Rejoin {
    nodes: BTreeMap<usize, State>,
}

#[derive(Clone, Debug, Default)]
struct State {
    ready: bool,
    /// Starts in the healed cluster that ended before it was ready.
    failed_starts: u32,
    words: Option<String>,
    corrupted: bool,
}

impl Checker for Rejoin {
    fn name(&self) -> &'static str {
        "Rejoin"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Node { node, change, .. } = seen else {
            return;
        };
        let state = self.nodes.entry(*node).or_default();
        match change {
            NodeChange::Ready => {
                state.ready = true;
                state.failed_starts = 0;
                state.words = None;
            }
            NodeChange::Corrupted(done) => state.corrupted |= !is_rebuilt(&done.path),
            NodeChange::Wiped => state.corrupted |= model.is_quorum_exempt(*node),
            NodeChange::Lied => state.corrupted = true,
            NodeChange::GaveUp(words) => {
                state.ready = false;
                state.words = Some((*words).to_owned());
                if words.is_empty() {
                    verdict.fail(
                        "a broker that cannot go on says why",
                        format!("node {node} stopped without a word"),
                    );
                }
                let (phase, _) = model.phase();
                if phase >= Phase::Settle {
                    state.failed_starts += 1;
                }
                let is_well =
                    !state.corrupted && !model.is_double(*node) && !model.has_lost_majority();
                if state.failed_starts > STARTS_MAX && is_well {
                    verdict.fail(
                        "a node whose disk is well starts once the faults are over",
                        format!(
                            "node {node} gave up {} times: {words:?}",
                            state.failed_starts
                        ),
                    );
                }
            }
            NodeChange::LostDirty { .. } | NodeChange::LeftBehind | NodeChange::Restored { .. } => {
            }
            NodeChange::StopOverdue => {
                state.ready = false;
                let (phase, _) = model.phase();
                if model.majority() > 1 && phase < Phase::Settle {
                    // Controlled shutdown needs a controller, and there may be none.
                    verdict.allow("orderly stop that waited for the controller too long");
                    return;
                }
                verdict.fail(
                    "a broker that is asked to stop in good order does so",
                    format!("node {node} had to be killed"),
                );
            }
            NodeChange::Started
            | NodeChange::Crashed
            | NodeChange::LostPower { .. }
            | NodeChange::StopRequested
            | NodeChange::Stopped
            | NodeChange::Panicked(_) => state.ready = false,
        }
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        for (node, state) in &self.nodes {
            let reported = (state.corrupted || model.is_double(*node)) && state.words.is_some();
            if state.ready || reported || model.is_left_behind(*node) {
                continue;
            }
            verdict.fail(
                "a restarted node is ready in the end, or says by name why it cannot be",
                format!("node {node} is not; its last words: {:?}", state.words),
            );
        }
    }
}

const STARTS_MAX: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checker::bench::Bench, disk::CorruptionSite};

    #[test]
    fn crash_loop_is_rejected() {
        let mut bench = Bench::new(Rejoin::default(), true);
        bench.phase(Phase::Settle);
        for _ in 0..5 {
            bench.node(NodeChange::Started);
            bench.node(NodeChange::GaveUp("recovery failed"));
        }
        assert!(bench.rejects("gave up 4 times"));
    }

    #[test]
    fn silent_stop_is_rejected() {
        let mut bench = Bench::new(Rejoin::default(), true);
        bench.node(NodeChange::GaveUp(""));
        assert!(bench.rejects("without a word"));
    }

    #[test]
    fn stop_without_an_end_is_rejected() {
        let mut bench = Bench::new(Rejoin::default(), true);
        bench.node(NodeChange::StopRequested);
        bench.node(NodeChange::StopOverdue);
        assert!(bench.rejects("had to be killed"));
    }

    #[test]
    fn node_that_never_comes_back_is_rejected() {
        let mut bench = Bench::new(Rejoin::default(), true);
        bench.node(NodeChange::Started);
        bench.judge();
        assert!(bench.rejects("node 0 is not"));
    }

    #[test]
    fn named_fatal_error_is_accepted_after_corruption() {
        let mut bench = Bench::new(Rejoin::default(), true);
        let done = CorruptionSite::new("meta.properties", 3);
        bench.node(NodeChange::Corrupted(&done));
        bench.node(NodeChange::Started);
        bench.node(NodeChange::GaveUp("meta.properties is unreadable"));
        bench.judge();
        assert!(bench.is_ok());
    }

    #[test]
    fn corrupt_index_does_not_excuse_a_failed_restart() {
        let mut bench = Bench::new(Rejoin::default(), true);
        let done = CorruptionSite::new("t-0/00000000000000000000.timeindex", 3);
        bench.node(NodeChange::Corrupted(&done));
        bench.node(NodeChange::Started);
        bench.node(NodeChange::GaveUp("quorum-state is from an older disk"));
        bench.judge();
        assert!(bench.rejects("node 0 is not"));
    }

    #[test]
    fn restart_that_becomes_ready_is_accepted() {
        let mut bench = Bench::new(Rejoin::default(), true);
        bench.node(NodeChange::Started);
        bench.node(NodeChange::Ready);
        bench.node(NodeChange::Crashed);
        bench.node(NodeChange::Started);
        bench.node(NodeChange::Ready);
        bench.judge();
        assert!(bench.is_ok());
    }
}
