//! Constructed metadata logs.

use super::*;
use crate::checker::{bench::metadata, raft::RaftSafety};

/// Each voter has an entry at offset 5 of this epoch, and node 0 leads in epoch 2.
fn voters(epochs: [i32; 3]) -> Bench<RaftSafety> {
    let mut bench = Bench::of(RaftSafety::default(), REPLICATED);
    for node in [1, 2, 0] {
        bench.on(node);
        metadata(&mut bench.disk, &[(0, 5, 1), (5, 6, epochs[node])]);
        bench.quorum_of((2, 1), 6, 0);
    }
    bench
}

#[test]
fn commit_needs_an_entry_of_the_leaders_epoch_on_a_majority() {
    for (epochs, is_ok) in [([2, 2, 1], true), ([2, 1, 1], false), ([1, 1, 1], false)] {
        let mut bench = voters(epochs);
        bench.quorum_of((2, 1), 6, 6);
        assert_eq!(bench.failed_checker(), (!is_ok).then_some("CommitRule"));
    }
}

#[test]
fn commit_may_rest_on_a_disk_that_was_replaced_since() {
    let mut bench = voters([2, 2, 1]);
    bench.on(1);
    bench.node(NodeChange::Crashed);
    bench.node(NodeChange::Wiped);
    bench.on(0);
    bench.quorum_of((2, 1), 6, 6);
    assert!(bench.is_ok());
}

#[test]
fn voter_with_another_entry_neither_applies_it_nor_leads() {
    for (leader, committed, expected) in [
        ((2, 1), 5, None),
        ((2, 1), 6, Some("ReplayEqual")),
        ((2, 3), 5, Some("ElectionSafety")),
        ((3, 3), 5, Some("LeaderCompleteness")),
    ] {
        let mut bench = voters([2, 2, 1]);
        bench.quorum_of((2, 1), 6, 6);
        bench.on(2);
        bench.quorum_of(leader, 6, committed);
        assert_eq!(bench.failed_checker(), expected);
    }
}
