//! inconsistent-offsets: one offset of a partition is bound to at most one value, over all acknowledgements and reads.

use std::collections::BTreeMap;

use seedlog_core::ids::Epoch;

use super::{Checker, NodeChange, Seen, Verdict};
use crate::{
    batch::{SeenRecord, ValueId},
    history::{Acks, Note, Outcome, PartitionRef},
    model::ReferenceModel,
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct InconsistentOffsets {
    bound: BTreeMap<(PartitionRef, i64), Binding>,
}

#[derive(Clone, Copy, Debug)]
struct Binding {
    value: ValueId,
    since: SimTime,
    evidence: Evidence,
}

/// The evidence that binds an offset to a value.
#[derive(Clone, Copy, Debug)]
enum Evidence {
    /// An `acks=all` acknowledgement from the leader of this epoch. It may leave the broker after the next election.
    All(Option<Epoch>),
    /// An `acks=1` acknowledgement from the leader of this epoch.
    Leader(Option<Epoch>),
    /// A fetched record.
    Record(SeenRecord),
}

impl Binding {
    fn may_go(&self, model: &ReferenceModel, (partition_ref, offset): (PartitionRef, i64)) -> bool {
        let excuse = match self.evidence {
            Evidence::All(epoch) => model.excuse(partition_ref, offset, self.since, epoch),
            Evidence::Leader(epoch) => {
                model.excuse_of_leader(partition_ref, offset, self.since, epoch)
            }
            Evidence::Record(record) => model.excuse_of_record(partition_ref, &record, self.since),
        };
        excuse.is_some()
    }
}

impl InconsistentOffsets {
    fn bind(
        &mut self,
        model: &ReferenceModel,
        (partition_ref, offset): (PartitionRef, i64),
        now: Binding,
        verdict: &mut Verdict<'_>,
    ) {
        let before = self.bound.insert((partition_ref, offset), now);
        let Some(before) = before else {
            return;
        };
        if before.value == now.value {
            if let (Evidence::Record(first), Evidence::Record(again)) =
                (before.evidence, now.evidence)
            {
                if first != again
                    && !before.may_go(model, (partition_ref, offset))
                    && !now.may_go(model, (partition_ref, offset))
                {
                    let seen = format!(
                        "{}: {again:?} after {first:?}",
                        model.partition_table().partition(partition_ref)
                    );
                    verdict
                        .named("ReadRepeat")
                        .fail("a record keeps its timestamp and leader epoch", seen);
                }
            } else if !matches!(now.evidence, Evidence::Record(_))
                && !matches!(before.evidence, Evidence::Leader(_))
            {
                // A late acknowledgement must not weaken what a read has established.
                self.bound.insert((partition_ref, offset), before);
            }
            return;
        }
        if before.may_go(model, (partition_ref, offset)) {
            verdict.allow("offset used again after an allowed loss");
            return;
        }
        if now.may_go(model, (partition_ref, offset)) {
            verdict.allow("offset of a deposed leader that was used before");
            self.bound.insert((partition_ref, offset), before);
            return;
        }
        let value = now.value;
        verdict.fail_at(
            offset,
            format!(
                "offset {offset} of {} holds {} (seen at {})",
                model.partition_table().partition(partition_ref),
                before.value,
                before.since
            ),
            format!("{value} at the same offset"),
        );
    }
}

impl InconsistentOffsets {
    fn read(
        &mut self,
        model: &ReferenceModel,
        partition_ref: PartitionRef,
        records: &[SeenRecord],
        (left, node): (SimTime, Option<usize>),
        verdict: &mut Verdict<'_>,
    ) {
        for record in records {
            match record.value {
                Some(value) => {
                    let now = Binding {
                        value,
                        since: left,
                        evidence: Evidence::Record(*record),
                    };
                    self.bind(model, (partition_ref, record.offset), now, verdict);
                }
                None if !model.is_strict()
                    && node.is_some_and(|node| model.is_corrupt_on(node, partition_ref)) =>
                {
                    verdict.allow("damaged bytes, which a reader's checksum finds");
                }
                None => verdict.fail_at(
                    record.offset,
                    "a reader gets only bytes that a producer wrote",
                    format!(
                        "unreadable record at offset {} of {}",
                        record.offset,
                        model.partition_table().partition(partition_ref)
                    ),
                ),
            }
        }
    }
}

impl Checker for InconsistentOffsets {
    fn name(&self) -> &'static str {
        "inconsistent-offsets"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Note {
                note:
                    Note::Responded {
                        write,
                        outcome: Outcome::Ok(acked),
                    },
                cause,
                ..
            } => {
                let left = cause.map_or(verdict.at(), |cause| cause.left);
                if let Some(write) = model.write(*write) {
                    let is_leaders = write.acks == Acks::Leader
                        && model.guarantee(write.partition_ref).replication_factor > 1;
                    let evidence = if is_leaders {
                        Evidence::Leader(write.acked_in)
                    } else {
                        Evidence::All(write.acked_in)
                    };
                    for (offset, value) in (acked.base..).zip(write.values.iter()) {
                        let now = Binding {
                            value,
                            since: left,
                            evidence,
                        };
                        self.bind(model, (write.partition_ref, offset), now, verdict);
                    }
                }
            }
            Seen::Note {
                note:
                    Note::Polled {
                        partition_ref,
                        records,
                        ..
                    },
                cause,
                ..
            } => {
                let left = cause.map_or(verdict.at(), |cause| cause.left);
                self.read(
                    model,
                    *partition_ref,
                    records,
                    (left, cause.map(|it| it.node)),
                    verdict,
                );
            }
            // An allowed loss may remove a record that was read but never acknowledged as safe.
            Seen::Node {
                change:
                    NodeChange::LostPower { .. }
                    | NodeChange::LostDirty { .. }
                    | NodeChange::Crashed
                    | NodeChange::Stopped
                    | NodeChange::StopOverdue
                    | NodeChange::GaveUp(_)
                    | NodeChange::Panicked(_),
                ..
            } => {
                self.bound.retain(|(partition_ref, offset), _| {
                    let lost = model.lost_unsynced(*partition_ref);
                    model.is_durable(*partition_ref) || lost.is_none_or(|lost| lost > *offset)
                });
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, log, sound},
        disk::Disk,
        model::Guarantee,
        node::PartitionProbe,
    };

    #[test]
    fn two_values_at_one_offset_are_rejected() {
        let mut bench = Bench::new(InconsistentOffsets::default(), true);
        bench.write(1, Acks::All, 1);
        bench.write(2, Acks::All, 1);
        bench.ack(1, 0);
        bench.read(0, &[1]);
        assert!(bench.is_ok());
        bench.read(0, &[2]);
        assert!(bench.rejects("v2 at the same offset"));
    }

    #[test]
    fn two_acknowledgements_of_one_offset_are_rejected() {
        let mut bench = Bench::new(InconsistentOffsets::default(), true);
        bench.write(1, Acks::All, 2);
        bench.write(5, Acks::All, 1);
        bench.ack(1, 0);
        bench.ack(5, 1);
        assert!(bench.rejects("v5"));
    }

    #[test]
    fn after_an_unclean_election_only_the_deposed_leader_s_acknowledgement_may_go() {
        let (deposed, elected) = (0, 1);
        for first in [deposed, elected] {
            let guarantee = Guarantee {
                unclean: true,
                ..REPLICATED
            };
            let mut bench = Bench::of(InconsistentOffsets::default(), guarantee);
            bench.write(1, Acks::All, 1);
            bench.write(2, Acks::All, 1);
            bench.probe(sound());
            bench.on(elected);
            bench.elect(2, 1);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(1),
                ..sound()
            });
            bench.pass_millis(25);

            bench.on(first);
            bench.caused_ack(1, 0, Some(1));
            bench.on(elected);
            bench.caused_ack(2, 0, Some(2));
            assert_eq!(bench.is_ok(), first == deposed);
        }
    }

    #[test]
    fn invented_bytes_are_rejected() {
        let mut bench = Bench::new(InconsistentOffsets::default(), true);
        let mut records = crate::checker::bench::records(4, &[1]);
        records[0].value = None;
        bench.note(Note::Polled {
            partition_ref: PartitionRef(0),
            from: 4,
            records,
            high_watermark: 5,
            log_start: 0,
            requested: 0,
        });
        assert!(bench.rejects("unreadable record at offset 4"));
    }

    #[test]
    fn what_is_written_behind_the_hole_of_a_failed_sync_may_go_with_it_under_replicated_only() {
        for durable in [true, false] {
            let mut bench = Bench::new(InconsistentOffsets::default(), durable);
            log(&mut bench.disk, &[(0, 5)]);
            let before = bench.view();
            bench.disk = Disk::new(1);
            bench.node(NodeChange::LostDirty { before: &before });
            bench.write(1, Acks::Leader, 1);
            bench.ack(1, 5);
            bench.node(NodeChange::GaveUp("the log directory failed"));
            bench.write(2, Acks::Leader, 1);
            bench.ack(2, 5);
            assert_eq!(bench.is_ok(), !durable);
            // The exemption does not extend to the next process.
            bench.write(3, Acks::Leader, 1);
            bench.ack(3, 5);
            assert!(bench.rejects("v3"));
        }
    }
}
