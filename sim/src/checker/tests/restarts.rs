//! Which restarts count as clean.

use seedlog_core::storage::{FileId, FileOp, FilePath, LogDirId};

use super::{ALL, Availability, NodeChange, acknowledged, policy};
use crate::history::PartitionRef;

/// Cluster seeds 0x760043, 0x7600be and 0x7600da.
#[test]
fn crash_of_a_starting_process_is_unclean_although_the_marker_is_still_there() {
    for has_crashed in [false, true] {
        let mut bench = acknowledged(Availability::default(), policy(false, 2), ALL);
        let marker = FileOp::Open {
            file: FileId(9),
            path: FilePath::root(LogDirId(0)).join(".kafka_cleanshutdown"),
            create: true,
        };
        for node in [1, 2] {
            bench.on(node);
            bench.node(NodeChange::Crashed);
            bench.node(NodeChange::LeftBehind);
        }
        bench.on(0);
        bench.disk.apply(&marker).unwrap();
        bench.node(NodeChange::Stopped);
        bench.node(NodeChange::Started);
        if has_crashed {
            bench.node(NodeChange::Crashed);
        }
        assert_eq!(
            bench.model().must_have_leader(PartitionRef(0)),
            !has_crashed
        );
    }
}
