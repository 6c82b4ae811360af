//! CommitDurable: records are stored as the flush policy requires before they are committed or acknowledged.
//!
//! `durable` requires an fsync of the data and of the directory entries above it; `replicated` requires the page cache. A batch that
//! the journal has made durable stays so.

use std::collections::BTreeMap;

use super::{Cause, Checker, NodeChange, Seen, Verdict};
use crate::{
    disk::{Disk, JournalCopy, StoredBatch},
    history::{Acked, Acks, Note, Outcome, PartitionRef, WriteId},
    model::{ReferenceModel, Write, safe_ends},
    node::PartitionProbe,
    partition_table,
};

#[derive(Debug, Default)]
pub(super) struct CommitDurable {
    /// The last high watermark checked, and whether the flush policy was `durable`.
    looked: BTreeMap<(usize, PartitionRef), (i64, bool)>,

    /// The step of each node's disk when its present incarnation started.
    started: BTreeMap<usize, u64>,

    /// How many of each disk's destroyed copies were judged.
    judged: BTreeMap<usize, usize>,
}

impl Checker for CommitDurable {
    fn name(&self) -> &'static str {
        "CommitDurable"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Probe { node, probe, disk } => {
                for partition in probe.partitions.iter().filter(|_| !model.is_beyond(*node)) {
                    self.watermark(model, *node, partition, disk, verdict);
                }
                let destroyed = disk.destroyed_copies();
                let judged = self.judged.insert(*node, destroyed.len()).unwrap_or(0);
                for copy in destroyed.iter().skip(judged) {
                    still_recoverable(model, *node, copy, verdict);
                }
            }
            Seen::Note {
                note:
                    Note::Responded {
                        write,
                        outcome: Outcome::Ok(acked),
                    },
                cause: Some(cause),
                ..
            } if !model.is_beyond(cause.node) => {
                // Recovery rewrites the batches that it keeps, which erases their earlier fsync times. The high watermark check
                // covers responses sent before it.
                let started = self.started.get(&cause.node).copied();
                let is_of_present = started.is_none_or(|started| cause.step >= started);
                // The disk also has no record of a replica that was removed while its response waited.
                let known = model.write(*write).filter(|write| {
                    is_of_present
                        && !model
                            .replica_sets
                            .is_removed(cause.node, write.partition_ref)
                });
                if let Some(known) = known {
                    acknowledged(model, (*write, known), *acked, cause, verdict);
                }
            }
            Seen::Node {
                node,
                change: NodeChange::Started,
                disk,
            } => {
                self.looked.retain(|(it, _), _| it != node);
                self.started.insert(*node, disk.step());
            }
            _ => {}
        }
    }
}

impl CommitDurable {
    fn watermark(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        probe: &PartitionProbe,
        disk: &Disk,
        verdict: &mut Verdict<'_>,
    ) {
        let Some(partition_ref) = model.partition_table().partition_ref(&probe.partition) else {
            return;
        };
        // AckHonest covers partitions with several replicas.
        if probe.offline
            || model.guarantee(partition_ref).replication_factor > 1
            || !probe.leads
            || model.is_corrupt_on(node, partition_ref)
        {
            return;
        }
        let now = (probe.high_watermark, probe.durable);
        let looked = self.looked.insert((node, partition_ref), now);
        if looked.is_some_and(|(before, _)| before == probe.high_watermark) {
            return;
        }
        // The flush policy may have changed after the high watermark advanced, in the same step.
        let durable = probe.durable && looked.is_none_or(|(_, durable)| durable);
        // The broker sees a failed fsync only after the page cache has lost the records, and keeps appending after the hole.
        if !durable && model.has_lost_dirty_records(node, partition_ref) {
            return;
        }
        let safe = safe_ends(disk, &partition_table::directory_name(&probe.partition)).by(durable);
        if probe.high_watermark > safe.max(probe.start) {
            verdict.fail_at(
                safe,
                format!(
                    "records below the high watermark are {}",
                    if durable { "durable" } else { "written" }
                ),
                format!(
                    "node {node} {}: high watermark {} but only records below {safe} are",
                    probe.partition, probe.high_watermark
                ),
            );
        }
    }
}

fn still_recoverable(
    model: &ReferenceModel,
    node: usize,
    copy: &JournalCopy,
    verdict: &mut Verdict<'_>,
) {
    let partition = copy
        .directory
        .rsplit_once('-')
        .and_then(|it| it.1.parse().ok());
    let table = model.partition_table();
    let Some(partition_ref) = partition.and_then(|it| table.by_id(copy.topic_id, it)) else {
        return;
    };
    let is_deleted = table.is_gone(partition_ref) || copy.last < model.local_start(partition_ref);
    if !is_deleted && !model.has_lied(node) && !model.is_corrupt_on(node, partition_ref) {
        verdict.fail_at(
            copy.last,
            "a batch stays in the journal until its segment has it durably",
            format!(
                "node {node} {}: the record with offset {} is gone",
                copy.directory, copy.last
            ),
        );
    }
}

fn acknowledged(
    model: &ReferenceModel,
    (id, write): (WriteId, &Write),
    acked: Acked,
    cause: &Cause<'_>,
    verdict: &mut Verdict<'_>,
) {
    let partition_ref = write.partition_ref;
    if write.acks == Acks::None
        || model.is_corrupt_on(cause.node, partition_ref)
        || acked.base < model.local_start(partition_ref)
    {
        return;
    }
    let directory = model.partition_table().directory_name(partition_ref);
    let found = find(cause.disk, &directory, acked.base);
    // A leader that was deposed may hold other records there by now.
    let is_other = |batch: &StoredBatch| {
        write
            .acked_in
            .is_some_and(|epoch| batch.leader_epoch != epoch.0)
    };
    if model.guarantee(partition_ref).replication_factor > 1 && found.as_ref().is_none_or(is_other)
    {
        return;
    }
    let durable = write.on_disks;
    let (since, wanted) = match found {
        Some(batch) if durable => (batch.durable, "durable"),
        Some(batch) => (Some(batch.written), "written"),
        None if durable => (None, "durable"),
        // It was written, and may have been lost since by a power loss.
        None => return,
    };
    if since.is_none_or(|since| since > cause.step) {
        verdict.fail_at(
            acked.base,
            format!("the answer to write {} leaves after its records are {wanted}", id.0),
            format!(
                "offset {} of {directory}: answered at {} at step {} of the disk, {wanted} since step {since:?}",
                acked.base, cause.left, cause.step
            ),
        );
    }
}

fn find(disk: &Disk, directory: &str, offset: i64) -> Option<StoredBatch> {
    disk.segments_in(directory).rev().find_map(|segment| {
        let batches = disk.batches(segment);
        batches
            .iter()
            .rev()
            .find(|batch| batch.base <= offset && offset <= batch.last)
            .copied()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, log, sound},
        disk::Survival,
        random::Streams,
    };

    #[test]
    fn high_watermark_past_the_disk_is_rejected_under_durable_only() {
        for durable in [true, false] {
            let mut bench = Bench::new(CommitDurable::default(), durable);
            log(&mut bench.disk, &[(0, 10)]);
            let probe = PartitionProbe { durable, ..sound() };
            bench.probe(probe);
            assert_eq!(bench.is_ok(), !durable);
        }
    }

    #[test]
    fn high_watermark_past_what_is_written_is_rejected() {
        let mut bench = Bench::new(CommitDurable::default(), false);
        log(&mut bench.disk, &[(0, 9)]);
        bench.probe(PartitionProbe {
            durable: false,
            ..sound()
        });
        assert!(bench.rejects("only records below 9 are"));
    }

    #[test]
    fn failed_fsync_excuses_only_a_written_high_watermark_of_a_log_that_lost_records() {
        for (durable, left) in [(false, 5), (false, 9), (true, 5)] {
            let mut bench = Bench::new(CommitDurable::default(), durable);
            log(&mut bench.disk, &[(0, 5), (5, 9)]);
            let before = bench.view();
            if left == 5 {
                bench.disk = Disk::new(1);
                log(&mut bench.disk, &[(0, 5)]);
            }
            bench.node(NodeChange::LostDirty { before: &before });
            bench.probe(PartitionProbe { durable, ..sound() });
            assert_eq!(bench.is_ok(), !durable && left == 5);
        }
    }

    #[test]
    fn high_watermark_on_the_disk_is_accepted() {
        let mut bench = Bench::new(CommitDurable::default(), true);
        log(&mut bench.disk, &[(0, 10)]);
        let mut stream = Streams::new(1).stream("loss");
        bench.disk.lose_power(Survival::Everything, &mut stream);
        bench.probe(sound());
        assert!(bench.is_ok());
    }

    #[test]
    fn response_before_the_fsync_is_rejected() {
        let mut bench = Bench::new(CommitDurable::default(), true);
        bench.write(1, Acks::Leader, 1);
        log(&mut bench.disk, &[(0, 1)]);
        let early = bench.disk.step();
        bench.caused_ack(1, 0, Some(early));
        assert!(bench.rejects("answered at"));

        let mut bench = Bench::new(CommitDurable::default(), true);
        bench.write(1, Acks::Leader, 1);
        log(&mut bench.disk, &[(0, 1)]);
        let mut stream = Streams::new(1).stream("loss");
        bench.disk.lose_power(Survival::Everything, &mut stream);
        bench.caused_ack(1, 0, Some(bench.disk.step()));
        assert!(bench.is_ok());
        bench.write(2, Acks::Leader, 1);
        bench.caused_ack(2, 0, Some(early));
        assert!(
            bench.rejects("write 2") || !bench.is_ok(),
            "surviving by chance does not meet the guarantee"
        );
    }
}
