//! The offsets in Produce responses: each is valid, and they follow real time and the order of a producer's pipeline.

use std::collections::BTreeMap;

use super::{Check, Checker, Seen, Verdict};
use crate::{
    history::{Acked, Acks, Note, Outcome, PartitionRef, WriteId},
    model::ReferenceModel,
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    /// By client, the last write that was acknowledged without a retry, and its offset.
    last: BTreeMap<(usize, PartitionRef), (WriteId, i64)>,
}

impl Checker for Acknowledgements {
    fn name(&self) -> &'static str {
        "AckOffset"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Note {
            client,
            note:
                Note::Responded {
                    write,
                    outcome: Outcome::Ok(acked),
                },
            ..
        } = *seen
        {
            verdict.check(self.check(model, client, *write, *acked));
        }
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        verdict.check(check_real_time_order(model));
    }
}

impl Acknowledgements {
    fn check(&mut self, model: &ReferenceModel, client: usize, id: WriteId, acked: Acked) -> Check {
        let write = model
            .write(id)
            .filter(|it| it.transmissions > 0 && it.acks != Acks::None);
        ensure!(write.is_some(), "AckOffset": "only a request that awaits a response gets one", "write {}", id.0);
        let write = write.expect("just checked");
        // The first copy of a duplicate may have been deleted since.
        let starts = -1..=acked.base.max(model.deletable(write.partition_ref));
        ensure!(acked.base >= 0 && acked.append_time >= -1 && starts.contains(&acked.log_start),
            "AckOffset": "a Produce response has a valid offset, log start offset and append time", "write {}: {acked:?}", id.0);
        if write.transmissions == 1
            && let Some((before, offset)) = self
                .last
                .insert((client, write.partition_ref), (id, acked.base))
            && let Some(earlier) = model
                .write(before)
                .filter(|it| before < id && it.acked_in == write.acked_in)
        {
            ensure!(offset < acked.base || model.excuse_of(earlier, offset).is_some(), at offset,
                "PipelineOrder": "pipelined produce requests are appended in the order sent",
                "{}: write {} got offset {offset}, and write {} got {}", model.partition_table().partition(write.partition_ref), before.0, id.0, acked.base);
        }
        Ok(())
    }
}

/// Writes that may be lost have no order.
fn check_real_time_order(model: &ReferenceModel) -> Check {
    let mut writes: Vec<_> = model
        .writes()
        .filter_map(|(id, write)| Some((id, write, write.acked?)))
        .collect();
    writes.retain(|(_, write, (acked, _))| model.excuse_of(write, acked.base).is_none());
    writes.sort_by_key(|(_, _, (acked, _))| acked.base);
    let mut latest: BTreeMap<PartitionRef, (SimTime, WriteId)> = BTreeMap::new();
    for (id, write, (acked, at)) in writes {
        let lower = latest
            .entry(write.partition_ref)
            .or_insert((write.invoked, id));
        ensure!(lower.0 <= at, at acked.base, "RealTimeOrder": "a write that was acknowledged before another began has the lower offset",
            "{}: write {} got offset {} before write {} began", model.partition_table().partition(write.partition_ref), id.0, acked.base, lower.1.0);
        *lower = (write.invoked, id).max(*lower);
    }
    Ok(())
}
