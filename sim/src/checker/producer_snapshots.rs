//! ProducerSnapshots: recovery and truncation leave no producer snapshot above the log end.
//!
//! Such a snapshot lists batches that the log lacks, so their retries would be acknowledged as duplicates.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place};

#[derive(Debug, Default)]
pub(super) struct ProducerSnapshots {
    /// The last written end of each replica in its current process.
    written: BTreeMap<(usize, Place), i64>,
}

impl Checker for ProducerSnapshots {
    fn name(&self) -> &'static str {
        "ProducerSnapshots"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let (node, probe, disk) = match *seen {
            Seen::Probe { node, probe, disk } => (node, probe, disk),
            Seen::Node { node, change, .. } if change.ends_process() => {
                return self.written.retain(|(owner, _), _| *owner != node);
            }
            _ => return,
        };
        for replica in probe.partitions.iter().filter(|replica| !replica.offline) {
            let Some(place) = replica.place else { continue };
            // An emptied log removes its snapshots before its first append.
            if replica.start == replica.end {
                self.written.remove(&(node, place));
                continue;
            }
            let before = self.written.insert((node, place), replica.written);
            if before.is_some_and(|before| before <= replica.written) {
                continue;
            }
            let directory = ghost.places().folder(place);
            let newest = disk
                .names_in(&directory)
                .rev()
                .find_map(|name| name.strip_suffix(".snapshot")?.parse::<i64>().ok());
            if let Some(offset) = newest.filter(|offset| *offset > replica.end) {
                verdict.fail(
                    "no producer snapshot lies above the log end",
                    format!(
                        "{directory} ends at {} on broker {} and has a snapshot at {offset}",
                        replica.end,
                        node + 1
                    ),
                );
            }
        }
    }
}
