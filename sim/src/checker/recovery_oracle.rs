//! RecoveryOracle: a log recovers every fsynced record, a prefix of the unsynced ones, and nothing else.
//!
//! A corrupt record below the checkpointed flushed offset is repaired or reported, never silently truncated. A process crash
//! preserves the page cache, and with it every completely written record.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::event::Event;

use super::{Checker, NodeChange, Seen, Verdict, lost_write::past_checkpoint};
use crate::{
    disk::{Disk, StoredBatch},
    history::PartitionRef,
    model::{self, LogView, ReferenceModel},
};

#[derive(Debug, Default)]
pub(super) struct RecoveryOracle {
    left: BTreeMap<usize, LogsAtExit>,
    /// Logs that a fault changed since they last opened. The exemption of a repaired log can end in the step in which it opens.
    corrupted: BTreeSet<(usize, PartitionRef)>,
    /// Logs that opened in this step: start and end.
    opened: Vec<(usize, PartitionRef, i64, i64)>,
}

/// A node's logs when its process ended.
#[derive(Debug)]
struct LogsAtExit {
    logs: LogView,
    /// The page cache was lost too.
    by_power: bool,
}

impl Checker for RecoveryOracle {
    fn name(&self) -> &'static str {
        "RecoveryOracle"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Node { node, change, disk } => self.node(model, *node, change, disk),
            Seen::Event {
                node,
                event:
                    Event::LogOpened {
                        partition,
                        start,
                        end,
                        ..
                    },
            } => {
                if let Some(partition_ref) = model.partition_table().partition_ref(partition) {
                    self.opened.push((*node, partition_ref, *start, *end));
                }
            }
            // The Healing checker decides whether this is allowed.
            Seen::Event {
                node,
                event: Event::ReplicaSetAside { partition, .. },
            } => {
                if let Some((left, partition_ref)) = self
                    .left
                    .get_mut(node)
                    .zip(model.partition_table().partition_ref(partition))
                {
                    left.logs.remove(&partition_ref);
                }
            }
            Seen::Probe { node, disk, .. } => {
                if let Some(left) = self.left.get_mut(node) {
                    for partition_ref in model.replica_sets.removed_from(*node) {
                        left.logs.remove(&partition_ref);
                    }
                }
                let opened = std::mem::take(&mut self.opened);
                for (opener, partition_ref, start, end) in opened {
                    if opener == *node && !model.is_beyond(opener) {
                        self.compare(model, opener, (partition_ref, start, end), disk, verdict);
                    }
                }
            }
            Seen::Phase(_) | Seen::Note { .. } | Seen::Event { .. } => {}
        }
    }
}

impl RecoveryOracle {
    fn node(&mut self, model: &ReferenceModel, node: usize, change: &NodeChange<'_>, disk: &Disk) {
        match change {
            NodeChange::LostPower { before, .. } => {
                let left = LogsAtExit {
                    logs: (*before).clone(),
                    by_power: true,
                };
                self.left.insert(node, left);
            }
            NodeChange::Crashed
            | NodeChange::Stopped
            | NodeChange::StopOverdue
            | NodeChange::GaveUp(_)
            | NodeChange::Panicked(_) => {
                let left = LogsAtExit {
                    logs: model::view(model.partition_table(), disk),
                    by_power: false,
                };
                self.left.insert(node, left);
            }
            NodeChange::Restored { .. } => {
                let logs = model::view(model.partition_table(), disk);
                self.left.insert(
                    node,
                    LogsAtExit {
                        logs,
                        by_power: true,
                    },
                );
            }
            NodeChange::Wiped => {
                self.left.remove(&node);
            }
            NodeChange::Corrupted(_) => {
                let all = model.partition_table().all();
                let corrupt = all.filter(|partition_ref| model.is_corrupt_on(node, *partition_ref));
                self.corrupted
                    .extend(corrupt.map(|partition_ref| (node, partition_ref)));
            }
            NodeChange::Started
            | NodeChange::StopRequested
            | NodeChange::LostDirty { .. }
            | NodeChange::Ready
            | NodeChange::Lied
            | NodeChange::LeftBehind => {}
        }
        self.opened.retain(|(opener, ..)| *opener != node);
    }

    fn compare(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        (partition_ref, start, end): (PartitionRef, i64, i64),
        disk: &Disk,
        verdict: &mut Verdict<'_>,
    ) {
        let is_corrupt = self.corrupted.remove(&(node, partition_ref))
            || model.is_corrupt_on(node, partition_ref);
        let Some(LogsAtExit { logs, by_power }) = self.left.get_mut(&node) else {
            return;
        };
        let by_power = *by_power;
        // Only the first open is checked: the log changes after that.
        let Some(left) = &logs.remove(&partition_ref) else {
            return;
        };
        let name = model.partition_table().partition(partition_ref);
        // Unsynced records after a corruption are not guaranteed.
        let (only_synced, dropped) = (by_power || is_corrupt, model.local_start(partition_ref));
        let prefix = contiguous_prefix(left, dropped, only_synced);
        let mut now = model::view(model.partition_table(), disk)
            .remove(&partition_ref)
            .unwrap_or_default();
        let there: BTreeSet<u64> = now.iter().map(|batch| batch.digest).collect();
        // A follower may have crashed while it dropped records that retention had deleted on its leader.
        let deleted = start.max(dropped);
        for batch in prefix.iter().filter(|batch| batch.last >= deleted) {
            let truncated = batch.last >= end;
            // If a fault undid a truncation, the log may end inside the range of the batch that it lost.
            if truncated
                && model
                    .opened_past(node, partition_ref)
                    .is_some_and(|from| batch.last >= from)
            {
                // With other replicas the record is fetched again, and lost-write demands it.
                if model.guarantee(partition_ref).replication_factor == 1 {
                    verdict.allow(past_checkpoint(model, partition_ref));
                }
                return;
            }
            if truncated || (!there.contains(&batch.digest) && !is_corrupt) {
                let was = if batch.durable.is_some() {
                    "synced"
                } else {
                    "written"
                };
                verdict.fail_at(
                    batch.base,
                    format!("a log opens with every record that was {was}, or says that it cannot"),
                    format!(
                        "node {node} {name} opened with {start}..{end}; offsets {}..={} were {was} and are {}",
                        batch.base,
                        batch.last,
                        if truncated { "cut" } else { "not what they were" }
                    ),
                );
                return;
            }
        }
        let first = left.first().map_or(start, |batch| batch.base);
        if start > first.max(dropped) {
            let mut trimmed = left.iter().filter(|batch| batch.last < start);
            if trimmed.any(|batch| batch.durable.is_some() && batch.base >= dropped) {
                verdict.unknown(
                    "a log starts where retention or DeleteRecords left it",
                    format!("node {node} {name} starts at {start}"),
                );
            }
        }
        if is_corrupt {
            // Corrupt batches differ from those that were written.
            return;
        }
        // A truncation that was not synced may be undone.
        now.retain(|batch| !model.was_written(partition_ref, batch.digest));
        // The journal may restore a batch that its segment never kept.
        now.retain(|batch| !model.was_appended(node, partition_ref, batch.digest));
        invented(left, &now, (start, end), |batch| {
            let (base, last) = (batch.base, batch.last);
            let seen = format!("node {node} {name}: offsets {base}..={last} were never there");
            verdict.fail_at(base, "a log opens with nothing that was not written", seen);
        });
    }
}

/// Returns the fsynced or written batches that are contiguous from the log start offset. Batches after a hole are unreachable,
/// even if the hole is at the start.
fn contiguous_prefix(left: &[StoredBatch], start: i64, only_synced: bool) -> &[StoredBatch] {
    let Some(first) = left.first().filter(|first| first.base <= start) else {
        return &[];
    };
    let mut next = first.base;
    let reached = left.iter().take_while(|batch| {
        let reached = batch.base == next && (batch.durable.is_some() || !only_synced);
        next = batch.last + 1;
        reached
    });
    &left[..reached.count()]
}

/// Reports the first batch within bounds that was not on the disk when the process ended.
fn invented(
    left: &[StoredBatch],
    now: &[StoredBatch],
    (start, end): (i64, i64),
    report: impl FnOnce(&StoredBatch),
) {
    let known: BTreeSet<u64> = left.iter().map(|batch| batch.digest).collect();
    let strange = now
        .iter()
        .find(|batch| batch.base >= start && batch.last < end && !known.contains(&batch.digest));
    if let Some(strange) = strange {
        report(strange);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, log, partition, sound},
        disk::Survival,
        model::Guarantee,
        node::PartitionProbe,
        random::Streams,
    };

    fn opened(start: i64, end: i64) -> Event {
        Event::LogOpened {
            partition: partition(),
            start,
            end,
            recovered: true,
        }
    }

    /// A log of two synced batches and one unsynced one.
    fn written() -> Bench<RecoveryOracle> {
        let mut bench = Bench::new(RecoveryOracle::default(), true);
        log(&mut bench.disk, &[(0, 5), (5, 10)]);
        let mut stream = Streams::new(1).stream("loss");
        bench.disk.lose_power(Survival::Everything, &mut stream);
        log(&mut bench.disk, &[(10, 12)]);
        bench
    }

    fn crashed() -> Bench<RecoveryOracle> {
        let mut bench = written();
        bench.node(NodeChange::Crashed);
        bench.node(NodeChange::Started);
        bench
    }

    fn out_of_power() -> Bench<RecoveryOracle> {
        let mut bench = written();
        let before = bench.view();
        bench.lose_power(&before);
        bench.node(NodeChange::Started);
        bench
    }

    #[test]
    fn synced_records_and_any_prefix_of_the_rest_are_accepted_after_a_power_loss() {
        for end in [10, 12] {
            let mut bench = out_of_power();
            bench.event(opened(0, end));
            bench.probe(sound());
            assert!(bench.is_ok(), "end {end}");
        }
    }

    #[test]
    fn crash_recovery_must_retain_the_whole_page_cache() {
        let mut bench = crashed();
        bench.event(opened(0, 12));
        bench.probe(sound());
        assert!(bench.is_ok());
        let mut bench = crashed();
        bench.event(opened(0, 10));
        bench.probe(sound());
        assert!(bench.rejects("offsets 10..=11 were written and are cut"));
    }

    #[test]
    fn unsynced_record_of_a_corrupt_log_may_be_truncated_after_a_crash() {
        let mut bench = crashed();
        let done = crate::disk::CorruptionSite {
            path: format!("{}/00000000000000000000.log", partition()),
            at: 3,
        };
        bench.node(NodeChange::Corrupted(&done));
        bench.event(opened(0, 10));
        bench.probe(sound());
        assert!(bench.is_ok());
    }

    /// Seeds 0xa31c3 and 0xa617b.
    #[test]
    fn only_a_batch_that_the_broker_appended_may_return() {
        for (appender, end, is_ok) in [(0, 12, true), (0, 13, false), (1, 12, false)] {
            let mut bench = Bench::among(RecoveryOracle::default(), Guarantee::single(true), 2);
            bench.on(appender);
            log(&mut bench.disk, &[(0, 5), (5, 10), (10, 12)]);
            bench.submit(2);
            bench.on(0);
            bench.disk = Disk::new(1);
            log(&mut bench.disk, &[(0, 5), (5, 10)]);
            bench.node(NodeChange::Stopped);
            bench.node(NodeChange::Started);
            log(&mut bench.disk, &[(10, end)]);
            bench.event(opened(0, end));
            bench.probe(sound());
            assert_eq!(bench.rejects("were never there"), !is_ok);
        }
    }

    /// Cluster seed 0xb703d.
    #[test]
    fn only_a_disk_fault_may_bring_a_truncated_batch_back_in_place_of_a_synced_one() {
        for is_fault in [false, true] {
            let mut bench = written();
            let before = bench.view();
            bench.disk = Disk::new(1);
            log(&mut bench.disk, &[(0, 5), (5, 6)]);
            bench.lose_power(&before);
            if is_fault {
                let path = format!("{}/00000000000000000000.log", partition());
                bench.node(NodeChange::Corrupted(&crate::disk::CorruptionSite {
                    path,
                    at: 0,
                }));
            }
            bench.node(NodeChange::Started);
            bench.event(opened(0, 6));
            bench.probe(sound());
            assert_eq!(bench.rejects("5..=9 were synced and are cut"), !is_fault);
        }
    }

    #[test]
    fn truncation_of_a_synced_record_is_rejected() {
        for mut bench in [crashed(), out_of_power()] {
            bench.event(opened(0, 5));
            bench.probe(sound());
            assert!(bench.rejects("offsets 5..=9 were synced and are cut"));
        }
    }

    #[test]
    fn changed_synced_record_is_rejected() {
        let mut bench = crashed();
        bench.disk = Disk::new(1);
        log(&mut bench.disk, &[(0, 5)]);
        bench.event(opened(0, 12));
        bench.probe(sound());
        assert!(bench.rejects("not what they were"));
    }

    /// The write was still in flight when the model first read the log at these offsets.
    #[test]
    fn power_loss_may_undo_an_unsynced_truncation() {
        let mut bench = Bench::of(RecoveryOracle::default(), REPLICATED);
        log(&mut bench.disk, &[(0, 5)]);
        let probe = |end, written| PartitionProbe {
            end,
            written,
            flushed: 0,
            high_watermark: 0,
            ..sound()
        };
        bench.probe(probe(10, 5));
        let truncated = bench.disk.clone();
        log(&mut bench.disk, &[(5, 10)]);
        bench.probe(probe(10, 10));
        let whole = std::mem::replace(&mut bench.disk, truncated);
        bench.probe(probe(5, 5));
        let before = bench.view();
        bench.disk = whole;
        bench.lose_power(&before);
        bench.node(NodeChange::Started);
        bench.event(opened(0, 10));
        bench.probe(probe(10, 10));
        assert!(!bench.rejects(""), "{:?}", bench.findings());
    }

    #[test]
    fn invented_record_is_rejected() {
        let mut bench = crashed();
        log(&mut bench.disk, &[(12, 13)]);
        bench.event(opened(0, 13));
        bench.probe(sound());
        assert!(bench.rejects("offsets 12..=12 were never there"));
    }
}
