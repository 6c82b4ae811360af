//! Compares the replicas' disks with the committed log.
//!
//! A replica is compared while its own disk is intact. A fault on one replica changes nothing for the others.

use std::collections::BTreeMap;

use seedlog_core::ids::Epoch;

use super::{Check, Checker, NodeChange, Seen, Verdict};
use crate::{
    disk::{Disk, StoredBatch},
    history::PartitionRef,
    model::{ReferenceModel, batches_from},
    node::PartitionProbe,
};

#[derive(Debug, Default)]
pub(super) struct Replicas {
    checked: BTreeMap<(usize, PartitionRef), Checked>,
}

/// How far a replica has been checked.
#[derive(Clone, Copy, Debug, Default)]
struct Checked {
    led_in: Option<Epoch>,
    partition_epoch: i32,
    metadata_end: i64,
    high_watermark: i64,
    /// Its batches below this offset were compared.
    compared: i64,
    /// It had the committed log up to this offset.
    held: i64,
}

impl Checker for Replicas {
    fn name(&self) -> &'static str {
        "ReplicaMoves"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Probe { node, probe, disk } => {
                verdict.check(model.replica_sets.violation.clone().map_or(Ok(()), Err));
                for partition_ref in model.replica_sets.removed_from(node) {
                    self.checked.entry((node, partition_ref)).or_default().held = 0;
                }
                for probe in probe.partitions.iter().filter(|it| !it.offline) {
                    if let Some(partition_ref) = probe
                        .partition_ref
                        .filter(|it| model.guarantee(*it).replication_factor > 1)
                    {
                        let replica = Replica {
                            model,
                            node,
                            partition_ref,
                            probe,
                            disk,
                        };
                        replica.check(
                            self.checked.entry((node, partition_ref)).or_default(),
                            verdict,
                        );
                    }
                }
            }
            Seen::Node { node, change, disk } => {
                let is_start = matches!(change, NodeChange::Started);
                for ((_, partition_ref), checked) in
                    self.checked.iter_mut().filter(|(key, _)| key.0 == node)
                {
                    // A failed fsync may have taken the topic id of a log that was never flushed, and with it the replica.
                    if change.destroys_data()
                        || is_start && !model.partition_table().is_own(*partition_ref, disk)
                    {
                        checked.held = 0;
                    }
                    if is_start {
                        checked.compared = 0;
                    }
                }
            }
            _ => {}
        }
    }
}

struct Replica<'a> {
    model: &'a ReferenceModel,
    node: usize,
    partition_ref: PartitionRef,
    probe: &'a PartitionProbe,
    disk: &'a Disk,
}

impl Replica<'_> {
    fn check(&self, checked: &mut Checked, verdict: &mut Verdict<'_>) {
        let Self {
            model,
            node,
            partition_ref,
            probe,
            ..
        } = *self;
        let now = Checked {
            led_in: probe.leads.then_some(probe.leader_epoch),
            partition_epoch: probe.partition_epoch,
            metadata_end: model.health.of(node).metadata_end,
            high_watermark: probe.high_watermark,
            compared: probe.high_watermark.min(model.committed_end(partition_ref)),
            held: model.holds(node, partition_ref),
        };
        let before = std::mem::replace(checked, now);
        let leads = probe.leads && model.agreed_epoch(partition_ref) <= now.led_in;
        let is_elected = leads && before.led_in != now.led_in;
        let mut report = |check: Check| {
            verdict.check(check.map_err(|it| {
                it.within(format!(
                    "broker {} {} in epoch {}",
                    node + 1,
                    probe.partition,
                    probe.leader_epoch
                ))
            }));
        };
        if is_elected {
            report(self.check_leader());
        }
        if model.is_intact(node, partition_ref) {
            report(self.check_truncation(before.held));
            report(self.check_batches(before.compared, now.compared));
        }
        let has_committed = leads && !is_elected && before.high_watermark < now.high_watermark;
        report(self.check_isr(has_committed));
        if has_committed && before.partition_epoch == now.partition_epoch {
            report(self.check_min_isr(before.metadata_end));
        }
        report(self.check_matching());
    }

    fn batches(&self, from: i64) -> Vec<StoredBatch> {
        batches_from(
            self.disk,
            &self
                .model
                .partition_table()
                .directory_name(self.partition_ref),
            from.max(self.probe.start),
        )
    }

    fn check_min_isr(&self, metadata_end: i64) -> Check {
        let (isr, min_isr) = (
            &self.probe.isr,
            self.model.min_isr(self.partition_ref, metadata_end).0,
        );
        ensure!(isr.len() >= min_isr, "MinIsrCommit": "a commit needs the configured min ISR", "{isr:?} are fewer than {min_isr}");
        Ok(())
    }

    fn check_matching(&self) -> Check {
        let mismatch = self.model.mismatch(self.partition_ref).unwrap_or_default();
        ensure!(mismatch.is_empty(), at self.model.mismatch_offset(self.partition_ref), "LogMatching": "logs that share an epoch and an offset are equal up to there", "{mismatch}");
        Ok(())
    }

    fn check_leader(&self) -> Check {
        let Self {
            model,
            node,
            partition_ref,
            probe,
            ..
        } = *self;
        let is_unclean = model.has_gap(node, partition_ref)
            || model
                .unclean_elections(partition_ref)
                .contains_key(&probe.leader_epoch);
        let name = if is_unclean {
            "UncleanExclusion"
        } else {
            "LeaderCompleteness"
        };
        let mut own = self.batches(0).into_iter();
        for batch in model
            .committed(partition_ref)
            .iter()
            .filter(|it| it.last >= probe.start)
        {
            // Corruption inside a log shows only when it is read.
            let is_held = if model.is_intact(node, partition_ref) {
                own.any(|it| batch.is(&it))
            } else {
                batch.last < probe.end
            };
            ensure!(is_held, at batch.base, name: "a new leader has every committed record", "it lacks offsets {}..={}", batch.base, batch.last);
        }
        Ok(())
    }

    fn check_truncation(&self, held: i64) -> Check {
        let Self {
            model,
            partition_ref,
            probe,
            ..
        } = *self;
        // A replica outside the ISR may still follow a deposed leader, which lacks what its successor committed.
        let (held, end) = (
            held.min(model.committed_under(partition_ref, probe.leader_epoch)),
            probe.end,
        );
        ensure!(held <= end.max(model.local_start(partition_ref)), at end, "TruncBelowHW": "a replica never truncates committed records",
            "the log ends at {end} now, and held committed records up to {held}");
        Ok(())
    }

    fn check_batches(&self, from: i64, until: i64) -> Check {
        let Self {
            model,
            partition_ref,
            ..
        } = *self;
        // A replica keeps records that left the log until a leader makes it truncate.
        let until = until.min(model.first_lost(partition_ref).unwrap_or(until));
        if from >= until {
            return Ok(());
        }
        for batch in self
            .batches(from.max(model.local_start(partition_ref)))
            .iter()
            .take_while(|it| it.last < until)
        {
            let committed = model.committed_at(partition_ref, batch.base);
            ensure!(committed.is_none_or(|it| it.is(batch)), at batch.base, "CommittedAgreement": "replicas are equal below their high watermarks",
                "offsets {}..={} of epoch {} differ from {committed:?}", batch.base, batch.last, batch.leader_epoch);
            let epochs = &self.probe.epochs;
            let cached = epochs.iter().rfind(|(_, start)| *start <= batch.last);
            ensure!(cached.is_some_and(|it| it.0.0 == batch.leader_epoch), at batch.last, "EpochCache": "the leader epoch cache matches the batches",
                "offset {} has epoch {}, but the cache is {epochs:?}", batch.last, batch.leader_epoch);
        }
        Ok(())
    }

    /// Checks the ISR that the controller has committed. `has_committed` says that this replica has just advanced the high watermark.
    fn check_isr(&self, has_committed: bool) -> Check {
        let Self {
            model,
            partition_ref,
            probe,
            ..
        } = *self;
        let (start, committed) = (
            model.local_start(partition_ref),
            model.committed_end(partition_ref),
        );
        let isr = model
            .agreed_epoch(partition_ref)
            .and_then(|epoch| model.isr_under(partition_ref, epoch));
        for &member in isr.iter().flat_map(|isr| &isr.members) {
            // The controller learns of a loss when the broker registers again.
            let is_unreported = model.has_gap(member, partition_ref)
                && (!model.health.of(member).is_ready() || model.has_lost_dirty_pages(member));
            let Some(log) = model
                .replicas(partition_ref)
                .get(&member)
                .filter(|_| model.is_intact(member, partition_ref) && !is_unreported)
            else {
                continue;
            };
            let (broker, end) = (member + 1, log.end.max(log.safe.written).max(start));
            let counted = || {
                probe
                    .follower_ends
                    .iter()
                    .find(|(id, _)| model.node(*id) == Some(member))
            };
            let name = || match counted().filter(|_| has_committed) {
                Some((_, counted)) if *counted > end => "MatchSound",
                Some(_) => "QuorumSuperset",
                None => "StrongIsr",
            };
            ensure!(end >= committed, at end, (name()): "every ISR member has all committed records",
                "broker {broker} is in the ISR and ends at {end}, below {committed}");
            let safe = log.safe.by(model.counts_flushed(partition_ref)).max(start);
            ensure!(!has_committed || safe >= probe.high_watermark, at safe, "AckHonest": "a committed record meets the flush policy on every ISR member",
                "the high watermark is {}, but broker {broker} has it up to {safe}", probe.high_watermark);
        }
        Ok(())
    }
}
