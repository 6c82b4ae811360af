//! lost-write, and loss-budget for `acks=1`: every acknowledged value is found by the final drain.

use super::{Checker, Seen, Verdict};
use crate::{
    history::{Acks, PartitionRef, WriteId},
    model::{AllowedLoss, ReferenceModel, ReplicaState, Write, uploads::Uploads},
};

/// Returns the exemption for corruption above the checkpointed flushed offset. `replicated` guarantees no fsync.
pub(super) fn past_checkpoint(model: &ReferenceModel, partition_ref: PartitionRef) -> &'static str {
    if model.is_durable(partition_ref) {
        "durable record gone bad past the synced mark"
    } else {
        "unsynced record gone bad"
    }
}

#[derive(Debug)]
pub(super) struct LostWrite;

impl Checker for LostWrite {
    fn name(&self) -> &'static str {
        "lost-write"
    }

    fn see(&mut self, _model: &ReferenceModel, _seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {}

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        for (id, write) in model.writes() {
            let name = if write.acks == Acks::All {
                "lost-write"
            } else {
                "loss-budget"
            };
            find(model, id, write, &mut verdict.named(name));
        }
    }
}

/// Whether a leader still has a record that it cannot commit because too few replicas remain.
fn waits(model: &ReferenceModel, partition_ref: PartitionRef, offset: i64) -> bool {
    let bounds = model.drained_bounds(partition_ref);
    let has = |replica: &ReplicaState| replica.runs && replica.leads && replica.end > offset;
    !model.can_go_on(partition_ref)
        && bounds.is_none_or(|(_, end)| offset >= end)
        && model.replicas(partition_ref).values().any(has)
}

/// Whether a fault that outlasts the run kept the final read from a record. A replicated one must still be on a disk,
/// or in an object of the committed remote log.
fn is_unreadable(model: &ReferenceModel, write: &Write, offset: i64) -> bool {
    let partition_ref = write.partition_ref;
    let is_replicated =
        write.acks == Acks::All && model.guarantee(partition_ref).replication_factor > 1;
    let uploads = Uploads::of(model, partition_ref);
    model.drained_bounds(partition_ref).is_none()
        && (!model.can_go_on(partition_ref) || model.is_offline(partition_ref))
        && (!is_replicated
            || offset < uploads.committed_end().min(uploads.first_missing(offset))
            || model
                .replicas(partition_ref)
                .values()
                .any(|replica| replica.safe.written > offset))
}

/// Reports the values of an acknowledged write that are missing from the final read without an exemption.
fn find(model: &ReferenceModel, id: WriteId, write: &Write, verdict: &mut Verdict<'_>) {
    let Some((acked, at)) = write.acked else {
        return;
    };
    let partition_ref = write.partition_ref;
    let read = model.drained(partition_ref);
    let mut missing = Vec::new();
    for (offset, value) in (acked.base..).zip(write.values.iter()) {
        if read
            .get(&offset)
            .is_some_and(|record| record.value == Some(value))
        {
            continue;
        }
        match model.excuse_of(write, offset) {
            Some(AllowedLoss::Unsynced) => verdict.allow("unsynced record lost by power loss"),
            Some(AllowedLoss::Trimmed) => {
                verdict.allow("record deleted by retention or DeleteRecords")
            }
            Some(AllowedLoss::Corrupted) => verdict.allow("record of a damaged partition"),
            Some(AllowedLoss::PastCheckpoint) => {
                verdict.allow(past_checkpoint(model, partition_ref))
            }
            Some(AllowedLoss::Beyond) => verdict.allow("record on a disk that broke every promise"),
            Some(AllowedLoss::Failover) => {
                verdict.allow("record of a deposed leader that nobody else had")
            }
            Some(AllowedLoss::Unclean) => verdict.allow("record lost by an unclean election"),
            None if waits(model, partition_ref, offset) => {
                verdict.allow("record that waits for a node that never comes back");
            }
            None if is_unreadable(model, write, offset) => {
                verdict.allow("record of a partition that a lasting fault keeps unreadable");
            }
            None if model.drained_bounds(partition_ref).is_none() => {
                let replicas = model.replicas(partition_ref).iter();
                let ends: Vec<_> = replicas
                    .map(|(node, replica)| (node + 1, replica.safe.written))
                    .collect();
                verdict.unknown_at(Some(offset), "acknowledged values are found by the drain",
                    format!("{} could not be drained; offset {offset} is acknowledged, and (broker, log end) is {ends:?}", model.partition_table().partition(partition_ref)),
                );
                return;
            }
            None => missing.push((offset, value)),
        }
    }
    if let Some((offset, value)) = missing.first() {
        let there = read.get(offset).map(|record| record.value);
        let elsewhere = read.values().find(|record| record.value == Some(*value));
        verdict.fail_at(
            *offset,
            format!(
                "write {} (acks={}) acknowledged at {at} with offset {} stays in {}",
                id.0,
                write.acks.wire(),
                acked.base,
                model.partition_table().partition(partition_ref)
            ),
            format!(
                "{} of {} values missing; first {value} at offset {offset}: the drain found {there:?} there, \
                 the value at {:?}",
                missing.len(),
                write.values.count,
                elsewhere.map(|record| record.offset)
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::{
        event::{Event, OfflineReason},
        storage::{FilePath, LogDirId},
    };

    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, log_of_epochs, partition, sound},
        disk::StoredBatch,
        history::PartitionRef,
        model::Guarantee,
        node::PartitionProbe,
    };

    #[test]
    fn acknowledged_value_missing_from_the_drain_is_rejected() {
        let mut bench = Bench::new(LostWrite, true);
        bench.write(1, Acks::All, 2);
        bench.ack(1, 0);
        bench.drain(&[1]);
        assert!(bench.rejects("1 of 2 values missing"));
    }

    #[test]
    fn offline_record_on_no_disk_must_be_in_a_committed_object() {
        for (stored, committed, is_ok) in [(2, 2, true), (1, 2, false), (2, 1, false)] {
            let mut bench = Bench::of(LostWrite, REPLICATED);
            bench.write(1, Acks::All, 2);
            bench.ack(1, 0);
            bench.upload(stored, committed);
            for node in 0..3 {
                bench.on(node);
                bench.event(Event::PartitionOffline {
                    partition: partition(),
                    file: FilePath::root(LogDirId(0)),
                    at: None,
                    reason: OfflineReason::Corrupt,
                });
            }
            bench.judge();
            assert_eq!(
                bench.is_ok(),
                is_ok,
                "{stored} stored, {committed} committed"
            );
        }
    }

    #[test]
    fn unknown_and_unacknowledged_values_may_be_missing() {
        let mut bench = Bench::new(LostWrite, true);
        bench.write(1, Acks::All, 2);
        bench.ack(1, 0);
        bench.write(9, Acks::All, 1);
        bench.drain(&[1, 2]);
        assert!(bench.is_ok());
    }

    #[test]
    fn unsynced_loss_excuses_replicated_but_not_durable() {
        for durable in [true, false] {
            let mut bench = Bench::new(LostWrite, durable);
            bench.write(1, Acks::All, 1);
            bench.ack(1, 0);
            let lost = StoredBatch {
                base: 0,
                last: 0,
                leader_epoch: 0,
                at: 0,
                end: 70,
                digest: 1,
                written: 1,
                durable: None,
            };
            bench.lose_power(&[(PartitionRef(0), vec![lost])].into());
            bench.drain(&[]);
            assert_eq!(bench.is_ok(), !durable);
            assert_eq!(bench.allowed(), u64::from(!durable));
        }
    }
    #[test]
    fn unclean_election_may_lose_only_records_that_the_new_leader_lacked() {
        for left in [5, 4] {
            let unclean = true;
            let guarantee = Guarantee {
                unclean,
                ..REPLICATED
            };
            let mut bench = Bench::of(LostWrite, guarantee);
            bench.write(1, Acks::All, 10);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
            bench.probe(sound());
            bench.ack(1, 0);
            bench.on(1);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
            bench.probe(PartitionProbe {
                leads: false,
                end: 5,
                written: 5,
                flushed: 5,
                high_watermark: 5,
                ..sound()
            });
            bench.elect(2, 1);
            let values: Vec<u64> = (1..=left).collect();
            bench.drain(&values);
            assert_eq!(bench.is_ok(), left == 5);
            assert_eq!(bench.allowed(), 5);
        }
    }
}
