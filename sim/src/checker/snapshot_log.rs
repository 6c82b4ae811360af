//! SnapshotLog: there is no gap between the metadata log and its snapshot, and neither claims more than is committed.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::{
    model::{METADATA_DIRECTORY, ReferenceModel, batches_from},
    node::QuorumProbe,
};

#[derive(Debug, Default)]
pub(super) struct SnapshotLog {
    /// The last log start offset, snapshot end offset and epoch checked.
    looked: BTreeMap<usize, (i64, Option<i64>, i32)>,
}

impl Checker for SnapshotLog {
    fn name(&self) -> &'static str {
        "SnapshotLog"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, disk } = seen else {
            return;
        };
        let QuorumProbe {
            log_start,
            log_end,
            flushed,
            snapshot,
            epoch,
            ..
        } = probe.quorum;
        let now = (log_start, snapshot, epoch.0);
        // A node that is still loading has opened its log, but not verified it or read its snapshot and epoch.
        let is_loading = epoch.0 == 0 && probe.committed_metadata == 0;
        if is_loading
            || log_end == 0
            || model.is_quorum_exempt(*node)
            || self.looked.insert(*node, now) == Some(now)
        {
            return;
        }
        let held = snapshot.unwrap_or_default();
        if log_start > held {
            verdict.fail(
                "a snapshot holds what the metadata log no longer does",
                format!("node {node}: the log starts at {log_start}, the snapshot ends at {held}"),
            );
            return;
        }
        // A fetched snapshot is durable before the node adopts its offset.
        if held > model.metadata_committed_end() {
            verdict.fail(
                "a snapshot of the metadata holds only what is committed",
                format!(
                    "node {node}: it ends at {held}, committed up to {}",
                    probe.committed_metadata
                ),
            );
        }
        let batches = batches_from(disk, METADATA_DIRECTORY, log_start);
        let hole = batches
            .windows(2)
            .find(|pair| pair[0].last + 1 != pair[1].base);
        if hole.is_some_and(|pair| (flushed..log_end).contains(&(pair[0].last + 1))) {
            // A write to a new segment may complete before those to the previous one. Each probe reads the disk again, until
            // the records are there or the node calls them flushed.
            self.looked.remove(node);
        } else if let Some(hole) = hole {
            verdict.fail(
                "the metadata log has no hole",
                format!("node {node}: {} follows {}", hole[1].base, hole[0].last),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::bench::{Bench, metadata};

    fn started_at(log_start: i64, snapshot: Option<i64>) -> Bench<SnapshotLog> {
        let mut bench = Bench::new(SnapshotLog::default(), true);
        metadata(&mut bench.disk, &[(0, 5, 1), (5, 9, 1)]);
        bench.committed_metadata = 9;
        bench.quorum(QuorumProbe {
            log_start,
            log_end: 9,
            flushed: 9,
            snapshot,
            ..QuorumProbe::default()
        });
        bench
    }

    #[test]
    fn log_that_starts_behind_its_snapshot_is_rejected() {
        assert!(started_at(5, None).rejects("starts at 5"));
        assert!(started_at(9, Some(5)).rejects("the snapshot ends at 5"));
        assert!(started_at(0, None).is_ok());
        assert!(started_at(5, Some(5)).is_ok());
        assert!(started_at(0, Some(9)).is_ok());
    }

    #[test]
    fn snapshot_of_what_is_not_committed_is_rejected() {
        assert!(started_at(0, Some(12)).rejects("it ends at 12"));
    }

    /// Cluster seed 0x8b0134.
    #[test]
    fn hole_under_writes_in_flight_is_rejected_if_it_outlasts_them() {
        let mut bench = Bench::new(SnapshotLog::default(), true);
        metadata(&mut bench.disk, &[(0, 5, 1), (6, 9, 1)]);
        bench.committed_metadata = 5;
        for flushed in [5, 6] {
            assert!(bench.is_ok());
            bench.quorum(QuorumProbe {
                log_end: 9,
                flushed,
                ..QuorumProbe::default()
            });
        }
        assert!(bench.rejects("6 follows 4"));
    }

    /// Cluster seed 0x760123.
    #[test]
    fn log_with_a_hole_is_rejected_once_the_node_has_loaded_it() {
        let mut bench = Bench::new(SnapshotLog::default(), true);
        metadata(&mut bench.disk, &[(0, 5, 1), (6, 9, 1)]);
        for committed in [0, 5] {
            assert!(bench.is_ok());
            bench.committed_metadata = committed;
            bench.quorum(QuorumProbe {
                log_end: 9,
                flushed: 9,
                ..QuorumProbe::default()
            });
        }
        assert!(bench.rejects("6 follows 4"));
    }
}
