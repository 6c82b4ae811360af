//! The start and the end of a log, as leaders report them, never go back in real time, and the end covers all acknowledgements.
//!
//! As in Kafka, a deposed leader may respond from its own past. It is compared with what was reported up to its epoch.

use std::collections::BTreeMap;

use seedlog_core::ids::Epoch;

use super::{Cause, Check, Checker, Seen, Verdict};
use crate::{
    history::{Acks, Note, Outcome, PartitionRef, WriteId},
    model::ReferenceModel,
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct LogBounds {
    /// When a client first saw each higher offset.
    observed: BTreeMap<(PartitionRef, Bound, Epoch), Vec<(SimTime, i64)>>,
    /// When the losses of a sole broker were last applied to these offsets.
    losses_read: BTreeMap<PartitionRef, SimTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Bound {
    Start,
    End,
    Acknowledged,
}

impl Checker for LogBounds {
    fn name(&self) -> &'static str {
        "HWMonotonicView"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Note { note, cause, .. } = seen {
            let result = self.check(model, note, cause.as_ref(), verdict.at());
            verdict.check(result);
        }
    }
}

impl LogBounds {
    fn check(
        &mut self,
        model: &ReferenceModel,
        note: &Note,
        cause: Option<&Cause<'_>>,
        now: SimTime,
    ) -> Check {
        // A new leader serves records below a stale high watermark, but must not present it as the end.
        let (partition_ref, sent, start, end, is_final) = match *note {
            Note::Polled {
                partition_ref,
                from,
                ref records,
                high_watermark,
                log_start,
                requested,
            } => {
                ensure!(records.iter().all(|it| it.offset < high_watermark), "HWSound": "no consumer gets a record at or above the high watermark",
                    "{}: {:?} with high watermark {high_watermark}", model.partition_table().partition(partition_ref), records.last());
                (
                    partition_ref,
                    requested,
                    Some(log_start).filter(|it| *it >= 0),
                    Some(high_watermark),
                    from == high_watermark,
                )
            }
            Note::Bounds {
                partition_ref,
                start,
                end,
                requested,
            } => (partition_ref, requested, start, end, true),
            Note::Responded {
                write,
                outcome: Outcome::Ok(_),
            } => {
                self.record_acknowledgement(model, write, cause, now);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let Some(epoch) = leader_epoch(model, partition_ref, cause)
            .filter(|_| !model.is_beyond_any() && !model.is_corrupt_everywhere(partition_ref))
        else {
            return Ok(());
        };
        // Only a sole replica is sure to know the log start offset of its previous epoch.
        let is_only = model.nodes() == 1;
        let ends_carry_over = is_only || is_final && !model.is_lossy(partition_ref);
        if is_only && !self.forget_lost(model, partition_ref, cause) {
            return Ok(());
        }
        for (bound, offset, carries_over) in [
            (Bound::Start, start, is_only),
            (Bound::End, end, ends_carry_over),
            (Bound::Acknowledged, end, ends_carry_over),
        ] {
            let Some(offset) = offset else { continue };
            let first = if carries_over { Epoch(0) } else { epoch };
            let name = if bound == Bound::Acknowledged {
                "LinearRead"
            } else {
                "HWMonotonicView"
            };
            for (_, observed) in self
                .observed
                .range((partition_ref, bound, first)..=(partition_ref, bound, epoch))
            {
                let before = observed.partition_point(|(at, _)| at.as_nanos() < sent);
                let (at, known) = observed[..before].last().copied().unwrap_or_default();
                ensure!(offset >= known, name: "the start and the end of a log do not go back",
                    "{}: {offset} in epoch {epoch}, but {bound:?} was {known} at {at}", model.partition_table().partition(partition_ref));
            }
            self.record((partition_ref, bound, epoch), now, offset);
        }
        Ok(())
    }

    /// A sole broker need not start an epoch after an allowed loss, so its known ends fall to the first lost offset. Returns
    /// whether the response is newer than every loss.
    fn forget_lost(
        &mut self,
        model: &ReferenceModel,
        partition_ref: PartitionRef,
        cause: Option<&Cause<'_>>,
    ) -> bool {
        let Some(left) = cause
            .map(|it| it.left)
            .filter(|it| model.lost_since(partition_ref, *it).is_none())
        else {
            return false;
        };
        let since = self
            .losses_read
            .insert(partition_ref, left)
            .unwrap_or_default();
        if let Some(lost) = model.lost_since(partition_ref, since) {
            let ends = self
                .observed
                .iter_mut()
                .filter(|(key, _)| key.0 == partition_ref && key.1 != Bound::Start);
            ends.flat_map(|(_, observed)| observed)
                .for_each(|(_, end)| *end = lost.min(*end));
        }
        true
    }

    fn record_acknowledgement(
        &mut self,
        model: &ReferenceModel,
        id: WriteId,
        cause: Option<&Cause<'_>>,
        now: SimTime,
    ) {
        if let Some(write) = model.write(id).filter(|it| it.acks == Acks::All)
            && let Some(((acked, _), epoch)) =
                write
                    .acked
                    .zip(leader_epoch(model, write.partition_ref, cause))
            && (model.nodes() > 1 || self.forget_lost(model, write.partition_ref, cause))
        {
            let end = acked.base + i64::from(write.values.count);
            self.record((write.partition_ref, Bound::Acknowledged, epoch), now, end);
        }
    }

    fn record(&mut self, key: (PartitionRef, Bound, Epoch), at: SimTime, offset: i64) {
        let observed = self.observed.entry(key).or_default();
        if observed.last().is_none_or(|(_, highest)| offset > *highest) {
            observed.push((at, offset));
        }
    }
}

fn leader_epoch(
    model: &ReferenceModel,
    partition_ref: PartitionRef,
    cause: Option<&Cause<'_>>,
) -> Option<Epoch> {
    model.leadership(cause?.node, partition_ref, cause?.left)
}

/// Whether a node that responded as a leader has a successor by now.
pub(super) fn is_deposed(
    model: &ReferenceModel,
    partition_ref: PartitionRef,
    cause: &Cause<'_>,
) -> bool {
    let mut replicas = model.replicas(partition_ref).values();
    leader_epoch(model, partition_ref, Some(cause))
        .is_some_and(|epoch| replicas.any(|it| it.epoch > epoch))
}
