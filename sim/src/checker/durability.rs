//! Durability: no broker erases the last intact copy of an `acks=all` record, and no replica is elected without a record that a
//! live one has.
//!
//! It compares the clients' acknowledgements with the disks. It holds beyond the fault budget and after unclean elections too,
//! when a record may leave the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use seedlog_core::ids::Epoch;

use super::{Cause, Checker, Seen, Verdict};
use crate::{
    batch::BatchHeader,
    digest::Digest,
    disk::{
        Disk, StoredBatch,
        oracle::{intact_prefix, recoverable},
    },
    history::{Acks, Note, Outcome, PartitionRef, WriteId},
    model::{ReferenceModel, batches_from},
    time::SimTime,
};

/// How long a replica must have served before an election counts it as live.
const LIVE_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Durability {
    partitions: BTreeMap<PartitionRef, Partition>,
    /// A fault destroyed data since the disks were last read.
    is_after_fault: bool,
    /// The nodes that were fenced then. One commit can hold an election and a later record that unfences them.
    fenced: BTreeSet<usize>,
}

#[derive(Debug, Default)]
struct Partition {
    /// Acknowledged batches that had an intact copy when the disks were last read.
    batches: BTreeMap<BatchId, Acknowledged>,
    leader_epoch: Epoch,
}

/// The base offset and the digest.
type BatchId = (i64, u64);

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    write: WriteId,
    last: i64,
    /// No leader was elected without it.
    is_in_log: bool,
}

impl Checker for Durability {
    fn name(&self) -> &'static str {
        "Durability"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Note {
                note:
                    Note::Responded {
                        write,
                        outcome: Outcome::Ok(acked),
                    },
                cause: Some(cause),
                ..
            } => self.acknowledge(model, *write, acked.base, cause),
            Seen::Node { change, .. } => self.is_after_fault |= change.destroys_data(),
            _ => {}
        }
    }

    fn see_disks(&mut self, model: &ReferenceModel, disks: &[&Disk], verdict: &mut Verdict<'_>) {
        let is_after_fault = std::mem::take(&mut self.is_after_fault);
        let brokers = model.committed_image().brokers().iter();
        let fenced = brokers
            .filter(|(_, it)| it.fenced)
            .filter_map(|(id, _)| model.node(*id));
        let fenced = std::mem::replace(&mut self.fenced, fenced.collect());
        self.partitions
            .retain(|partition_ref, _| !model.partition_table().is_gone(*partition_ref));
        for (&partition_ref, partition) in &mut self.partitions {
            let (deleted, deletable) = (
                model.local_start(partition_ref),
                model.local_deletable(partition_ref),
            );
            partition.batches.retain(|_, batch| batch.last >= deletable);
            let replicas = Replicas {
                model,
                partition_ref,
                disks,
                directory: model.partition_table().directory_name(partition_ref),
                deletable: deleted..deletable,
            };
            partition.find_copies(&replicas, is_after_fault, verdict);
            partition.check_election(&replicas, &fenced, verdict);
        }
    }
}

impl Durability {
    fn acknowledge(&mut self, model: &ReferenceModel, id: WriteId, base: i64, cause: &Cause<'_>) {
        let Some(write) = model.write(id).filter(|write| write.acks == Acks::All) else {
            return;
        };
        let batches = batches_from(
            cause.disk,
            &model.partition_table().directory_name(write.partition_ref),
            base,
        );
        // The disk may have changed while the response was on its way. Then only lost-write follows the record.
        let Some(stored) = batches
            .first()
            .filter(|stored| stored.base == base && stored.written <= cause.step)
        else {
            return;
        };
        let partition = self.partitions.entry(write.partition_ref).or_default();
        let is_in_log = write.acked_in >= Some(partition.leader_epoch);
        let batch = Acknowledged {
            write: id,
            last: stored.last,
            is_in_log,
        };
        partition.batches.insert((base, stored.digest), batch);
    }
}

impl Partition {
    fn find_copies(
        &mut self,
        replicas: &Replicas<'_>,
        is_after_fault: bool,
        verdict: &mut Verdict<'_>,
    ) {
        let Replicas {
            model,
            partition_ref,
            ..
        } = *replicas;
        let mut missing: Vec<BatchId> = self.batches.keys().copied().collect();
        for node in 0..replicas.disks.len() {
            if missing.is_empty() {
                return;
            }
            let log = if is_after_fault {
                let deletable = replicas.deletable.clone();
                recoverable(replicas.disks[node], &replicas.directory, deletable)
            } else {
                replicas.log(node)
            };
            missing.retain(|id| !contains(&log, *id));
        }
        for (id, is_behind_hole) in replicas.not_set_aside(&missing) {
            let Some(batch) = self.batches.remove(&id) else {
                continue;
            };
            if !is_after_fault && !is_behind_hole {
                return verdict.fail_at(
                    id.0,
                    "no broker erases the last intact copy of an acknowledged record",
                    format!(
                        "offsets {}..={} of {} (write {}) are on no disk, and no fault destroyed them",
                        id.0,
                        batch.last,
                        model.partition_table().partition(partition_ref),
                        batch.write.0
                    ),
                );
            }
        }
    }

    fn check_election(
        &mut self,
        replicas: &Replicas<'_>,
        fenced: &BTreeSet<usize>,
        verdict: &mut Verdict<'_>,
    ) -> Option<()> {
        let Replicas {
            model,
            partition_ref,
            ..
        } = *replicas;
        let state = model
            .committed_state(partition_ref)
            .filter(|state| state.leader_epoch > self.leader_epoch)?;
        let leader = model.node(state.leader)?;
        self.leader_epoch = state.leader_epoch;
        let own = replicas.log(leader);
        let mut first = None;
        for (id, batch) in self
            .batches
            .iter_mut()
            .filter(|(id, _)| !contains(&own, **id))
        {
            if std::mem::take(&mut batch.is_in_log) {
                first = first.or(Some(*id));
            }
        }
        // A leader that has failed since the decision serves nothing in this epoch.
        let lacking = first.filter(|_| replicas.is_live(leader, verdict.at()))?;
        let has_more = |node: &usize| {
            let log = replicas.log(*node);
            contains(&log, lacking)
                && own
                    .last()
                    .is_none_or(|last| contains(&log, (last.base, last.digest)))
        };
        let mut others = state.replicas.iter().filter_map(|id| model.node(*id));
        let since =
            SimTime::from_nanos(verdict.at().as_nanos().saturating_sub(LIVE_MS * 1_000_000));
        let better = others.find(|node| {
            !fenced.contains(node) && replicas.is_live(*node, since) && has_more(node)
        })?;
        verdict.fail_at(
            lacking.0,
            "no replica is elected without an acknowledged record that a live replica has",
            format!(
                "broker {} leads {} in epoch {} without offset {}, which broker {} has",
                leader + 1,
                model.partition_table().partition(partition_ref),
                state.leader_epoch,
                lacking.0,
                better + 1
            ),
        );
        Some(())
    }
}

/// One partition on all disks.
struct Replicas<'a> {
    model: &'a ReferenceModel,
    partition_ref: PartitionRef,
    disks: &'a [&'a Disk],
    directory: String,
    /// From the log start offset to the offset below which records may be deleted.
    deletable: Range<i64>,
}

impl Replicas<'_> {
    fn log(&self, node: usize) -> Vec<StoredBatch> {
        intact_prefix(self.disks[node], &self.directory, self.deletable.end)
    }

    /// Whether a replica has served, unfenced and without a disk fault, since a time.
    fn is_live(&self, node: usize, since: SimTime) -> bool {
        let (model, partition_ref) = (self.model, self.partition_ref);
        let mut brokers = model.committed_image().brokers().iter();
        brokers.any(|(id, broker)| model.node(*id) == Some(node) && broker.is_active())
            && model.health.of(node).running_since() <= since
            && !model.is_corrupt_on(node, partition_ref)
            && !model.is_offline_on(node, partition_ref)
            && !model.has_lost_dirty_pages(node)
    }

    /// Returns the batches that no file outside the logs holds, and whether each is in a log behind a hole, out of reach.
    fn not_set_aside(&self, batches: &[BatchId]) -> BTreeMap<BatchId, bool> {
        let mut missing: BTreeMap<BatchId, bool> = batches.iter().map(|id| (*id, false)).collect();
        let bases: BTreeSet<i64> = batches.iter().map(|(base, _)| *base).collect();
        for disk in self.disks.iter().filter(|_| !batches.is_empty()) {
            let segments = disk.segments(&self.directory);
            for stored in segments.iter().flat_map(|segment| disk.batches(*segment)) {
                missing
                    .entry((stored.base, stored.digest))
                    .and_modify(|is_behind_hole| *is_behind_hole = true);
            }
            // A replica is erased when it is renamed for deletion, not when its files go.
            let files = disk.files().into_iter();
            let files = files.filter(|(path, _)| !path.contains("-delete/"));
            for (_, file) in files
                .filter(|(path, file)| path.contains(&self.directory) && !segments.contains(file))
            {
                let mut rest = disk.content(file).map_or(&[][..], |(bytes, _)| bytes);
                while let Some(header) = BatchHeader::read(rest) {
                    let (batch, after) = rest.split_at(header.size);
                    if bases.contains(&header.base) {
                        missing.remove(&(header.base, Digest::of(batch)));
                    }
                    rest = after;
                }
            }
        }
        missing
    }
}

fn contains(log: &[StoredBatch], (base, digest): BatchId) -> bool {
    let found = log.binary_search_by_key(&base, |batch| batch.base);
    found.is_ok_and(|at| log[at].digest == digest)
}

#[cfg(test)]
mod tests {
    use seedlog_core::storage::{FileId, FileOp, FilePath, LogDirId, WriteData};

    use super::*;
    use crate::checker::bench::log;

    /// Seed 0xa5173.
    #[test]
    fn destroyed_first_batch_is_a_hole_until_it_is_deleted() {
        let mut disk = Disk::new(1);
        log(&mut disk, &[(0, 5), (5, 10)]);
        let segment = disk.segments("t-0")[0];
        let second = disk.content(segment).unwrap().0[disk.batches(segment)[1].at..].to_vec();
        let open = FileOp::Open {
            file: FileId(2),
            path: FilePath::root(LogDirId(0))
                .join("t-0")
                .join("00000000000000000005.log"),
            create: true,
        };
        disk.apply(&open).unwrap();
        for (file, bytes) in [(FileId(2), second), (FileId(1), vec![0xff; 64])] {
            let data = WriteData::from_body(bytes.into());
            disk.apply(&FileOp::Write { file, at: 0, data }).unwrap();
        }
        for (deletable, end) in [(0..5, None), (5..5, Some(9))] {
            let batches = recoverable(&disk, "t-0", deletable);
            assert_eq!(batches.last().map(|batch| batch.last), end);
        }
    }

    #[test]
    fn hole_ends_a_log_unless_the_records_before_it_are_deleted() {
        let mut disk = Disk::new(1);
        log(&mut disk, &[(5, 10), (15, 20)]);
        for (deletable, end) in [(0..0, None), (0..15, Some(9)), (15..15, Some(19))] {
            let batches = recoverable(&disk, "t-0", deletable);
            assert_eq!(batches.last().map(|batch| batch.last), end);
        }
    }
}
