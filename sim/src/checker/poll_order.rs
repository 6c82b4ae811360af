//! A consumer neither skips nor rewinds.
//!
//! It resets to the log start on OFFSET_OUT_OF_RANGE. That is right if its position was deleted or lost. As in Kafka, a deposed
//! leader may say so too (KIP-320), but not a follower that lags (KIP-392).

use std::collections::BTreeMap;

use super::{Check, Checker, Phase, Seen, Verdict, log_bounds::is_deposed};
use crate::{
    batch::SeenRecord,
    history::{Note, PartitionRef},
    model::ReferenceModel,
};

#[derive(Debug, Default)]
pub(super) struct PollOrder {
    positions: BTreeMap<(usize, PartitionRef), i64>,
    /// The highest log start offset that any client received.
    starts: BTreeMap<PartitionRef, i64>,
}

impl Checker for PollOrder {
    fn name(&self) -> &'static str {
        "poll-skip"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Note {
            client,
            note,
            cause,
        } = *seen
        else {
            return;
        };
        match *note {
            // The readers of the final read seek.
            _ if model.phase().0 == Phase::Drain => {}
            Note::Bounds {
                partition_ref,
                start: Some(start),
                ..
            } => {
                let highest = self.starts.entry(partition_ref).or_default();
                *highest = start.max(*highest);
            }
            Note::Reset { partition_ref, at }
                if at < model.start(partition_ref)
                    || model
                        .first_lost(partition_ref)
                        .is_some_and(|lost| lost <= at) =>
            {
                self.positions.remove(&(client, partition_ref));
            }
            Note::Reset { partition_ref, .. }
                if cause.is_some_and(|it| is_deposed(model, partition_ref, &it)) =>
            {
                verdict.allow(
                    "reader sent to the log start by a leader that did not know it was deposed",
                );
                self.positions.remove(&(client, partition_ref));
            }
            Note::Polled {
                partition_ref,
                from,
                ref records,
                ..
            } => verdict.check(self.check(model, (client, partition_ref), from, records)),
            _ => {}
        }
    }
}

impl PollOrder {
    fn check(
        &mut self,
        model: &ReferenceModel,
        (client, partition_ref): (usize, PartitionRef),
        from: i64,
        records: &[SeenRecord],
    ) -> Check {
        let position = match records.last() {
            // The end of a corrupt batch is unknown. inconsistent-offsets judges the corruption.
            Some(last) if last.value.is_none() => self.positions.remove(&(client, partition_ref)),
            last => self.positions.insert(
                (client, partition_ref),
                last.map_or(from, |it| it.offset + 1),
            ),
        };
        let position = position.unwrap_or(from);
        let start = self
            .starts
            .get(&partition_ref)
            .copied()
            .unwrap_or(0)
            .max(model.start(partition_ref));
        let name = if from < position {
            "nonmonotonic-poll"
        } else {
            "poll-skip"
        };
        ensure!((position..=position.max(start)).contains(&from), name: "a consumer neither skips nor rewinds",
            "client {client} stood at {position} of {} and went on at {from}", model.partition_table().partition(partition_ref));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::Epoch;

    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, records, sound},
        node::PartitionProbe,
    };

    const RESET: Note = Note::Reset {
        partition_ref: PartitionRef(0),
        at: 2,
    };

    #[test]
    fn poll_that_goes_on_where_the_last_one_ended_is_accepted() {
        let mut bench = Bench::new(PollOrder::default(), true);
        bench.read(0, &[1, 2]);
        bench.read(2, &[]);
        bench.read(2, &[3]);
        assert!(bench.is_ok());
        bench.read(4, &[5]);
        assert!(bench.rejects("stood at 3 of t-0 and went on at 4"));
    }

    #[test]
    fn poll_after_a_corrupt_batch_may_start_at_its_end() {
        let mut bench = Bench::new(PollOrder::default(), true);
        let mut records = records(0, &[1, 2]);
        records[1].value = None;
        bench.note(Note::Polled {
            partition_ref: PartitionRef(0),
            from: 0,
            records,
            high_watermark: 9,
            log_start: 0,
            requested: 0,
        });
        bench.read(3, &[4]);
        assert!(bench.is_ok());
        bench.read(5, &[6]);
        assert!(bench.rejects("stood at 4"));
    }

    #[test]
    fn skipping_what_was_deleted_is_accepted() {
        let mut bench = Bench::new(PollOrder::default(), true);
        bench.read(0, &[1, 2]);
        bench.note(Note::Bounds {
            partition_ref: PartitionRef(0),
            start: Some(4),
            end: None,
            requested: 0,
        });
        bench.read(4, &[5]);
        assert!(bench.is_ok());
    }

    #[test]
    fn reader_sent_back_by_a_replica_that_lags_is_rejected() {
        let mut bench = Bench::new(PollOrder::default(), true);
        bench.read(0, &[1, 2]);
        bench.caused_note(RESET, Some(0));
        bench.read(0, &[1]);
        assert!(bench.rejects("stood at 2 of t-0 and went on at 0"));
    }

    #[test]
    fn reader_sent_back_by_a_leader_that_was_deposed_is_accepted_and_counted() {
        for epoch in [0, 1] {
            let mut bench = Bench::of(PollOrder::default(), REPLICATED);
            bench.probe(sound());
            bench.on(1);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(epoch),
                leads: epoch > 0,
                ..sound()
            });
            bench.on(0);
            bench.read(0, &[1, 2]);
            bench.caused_note(RESET, Some(0));
            bench.read(0, &[1]);
            assert_eq!(bench.is_ok(), epoch > 0);
            assert_eq!(bench.allowed(), u64::from(epoch > 0));
        }
    }
}
