//! LinearRead: a read that is promised to be linearizable reflects every update that was acknowledged before it began.
//!
//! Of today's reads that is one: ListOffsets for the end of a log, answered by its leader, covers what was acknowledged to acks=-1. A
//! leader that was deposed and has not heard of it may answer from its past, as in Kafka; it is counted. Metadata and configs are answered
//! by any broker from what it has heard, and promise less.

use std::collections::BTreeMap;

use super::{Cause, Checker, Seen, Verdict};
use crate::{
    ghost::Ghost,
    history::{Acks, Note, Outcome, Place},
    time::SimTime,
};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct LinearRead {
    /// Acknowledgements that reach further than all before.
    acknowledged: BTreeMap<Place, Vec<Acknowledged>>,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    /// When a client heard of it.
    heard: SimTime,
    /// When it left the broker.
    left: SimTime,
    /// One past the record.
    end: i64,
}

impl Checker for LinearRead {
    fn name(&self) -> &'static str {
        "LinearRead"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Note { note, cause, .. } = seen else {
            return;
        };
        match note {
            Note::Answered {
                write,
                outcome: Outcome::Ok(acked),
            } => {
                let write = ghost.write(*write).filter(|write| write.acks == Acks::All);
                let Some(write) = write else { return };
                let end = acked.base + i64::from(write.values.count);
                let known = self.acknowledged.entry(write.place).or_default();
                if known.last().is_none_or(|highest| highest.end < end) {
                    let heard = verdict.at();
                    let left = cause.map_or(heard, |cause| cause.left);
                    known.push(Acknowledged { heard, left, end });
                }
            }
            Note::Bounds {
                place,
                end: Some(end),
                asked,
                ..
            } => {
                let asked = SimTime::from_nanos(*asked);
                self.read(ghost, (*place, *end, asked), cause.as_ref(), verdict);
            }
            _ => {}
        }
    }
}

impl LinearRead {
    fn read(
        &self,
        ghost: &Ghost,
        (place, end, asked): (Place, i64, SimTime),
        cause: Option<&Cause<'_>>,
        verdict: &mut Verdict<'_>,
    ) {
        let known = self.acknowledged.get(&place).map_or(&[][..], Vec::as_slice);
        let before = known.partition_point(|known| known.heard < asked);
        let Some(acknowledged) = before.checked_sub(1).map(|last| known[last]) else {
            return;
        };
        let excuse = ghost.excuse(place, end, acknowledged.left);
        if end >= acknowledged.end || excuse.is_some() || ghost.is_corrupt_everywhere(place) {
            return;
        }
        if cause.is_some_and(|cause| is_deposed(ghost, place, cause)) {
            verdict.allow("end of a log told by a leader that did not know it was deposed");
            return;
        }
        verdict.fail(
            "the end of a log, told by its leader, covers what was acknowledged before it was asked",
            format!(
                "{}: {end} answered to a question asked at {asked}; acknowledged up to {} at {}",
                ghost.places().partition(place),
                acknowledged.end,
                acknowledged.heard
            ),
        );
    }
}

/// Whether a node that answered as a leader had a successor, of whom anybody knows by now.
pub(super) fn is_deposed(ghost: &Ghost, place: Place, cause: &Cause<'_>) -> bool {
    let led_in = ghost.leadership(cause.node, place, cause.left);
    let mut copies = ghost.copies(place).values();
    led_in.is_some_and(|epoch| copies.any(|copy| copy.epoch > epoch))
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::Epoch;

    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, sound},
        node::PartitionProbe,
    };

    /// A write that ends at offset 3 is acknowledged; then the end is asked for, of a leader that has a successor or not.
    fn told(end: i64, has_successor: bool) -> Bench<LinearRead> {
        let mut bench = Bench::of(LinearRead::default(), REPLICATED);
        bench.probe(sound());
        bench.write(1, Acks::All, 3);
        bench.ack(1, 0);
        if has_successor {
            bench.on(1);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(1),
                ..sound()
            });
            bench.on(0);
        }
        bench.pass_millis(10);
        let asked = bench.now().as_nanos();
        let note = Note::Bounds {
            place: Place(0),
            start: None,
            end: Some(end),
            asked,
        };
        bench.caused_note(note, Some(0));
        bench
    }

    #[test]
    fn end_that_leaves_out_an_acknowledged_record_is_rejected() {
        assert!(told(3, false).is_ok());
        assert!(told(2, false).rejects("acknowledged up to 3"));
    }

    #[test]
    fn stale_end_of_a_deposed_leader_is_counted() {
        let bench = told(2, true);
        assert!(bench.is_ok());
        assert_eq!(bench.allowed(), 1);
    }
}
